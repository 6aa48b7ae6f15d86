//! Ends a program that runs a control plane.

use std::process::ExitCode;

use tokio::signal::unix::{SignalKind, signal};

use crate::error::Error;

/// Does the work of a program. A signal drops the work, and that ends its control plane.
pub async fn until_signal(program: &str, last_words: &str, work: impl Future<Output = Result<(), Error>>) -> ExitCode {
    let outcome = tokio::select! {
        outcome = work => outcome,
        () = asked_to_end() => Ok(()),
    };
    if let Err(error) = outcome {
        eprintln!("{program}: {error:?}");
        return ExitCode::FAILURE;
    }
    println!("{program}: {last_words}");
    ExitCode::SUCCESS
}

/// Returns when this process gets Ctrl-C or SIGTERM.
async fn asked_to_end() {
    let (Ok(mut interrupt), Ok(mut terminate)) = (signal(SignalKind::interrupt()), signal(SignalKind::terminate())) else {
        return std::future::pending().await; // no handler: the signals end this process, and the kernel its children
    };
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
}
