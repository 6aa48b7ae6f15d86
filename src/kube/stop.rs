//! Handles SIGINT and SIGTERM. After a signal, a pass starts no write, releases its Lease, and exits.

use std::{future, io};

use tokio::{
    signal::unix::{SignalKind, signal},
    sync::watch,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    Interrupt,
    Terminate,
}

/// Reports whether SIGINT or SIGTERM has been received.
#[derive(Debug, Clone)]
pub struct Stop(watch::Receiver<Option<Signal>>);

impl Stop {
    /// Starts listening for SIGINT and SIGTERM. Requires a Tokio runtime.
    pub fn on_signals() -> io::Result<Self> {
        let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        let (sender, stop) = Self::by_hand();
        tokio::spawn(async move {
            let signal = tokio::select! {
                _ = interrupt.recv() => Signal::Interrupt,
                _ = terminate.recv() => Signal::Terminate,
            };
            sender.send_replace(Some(signal));
        });
        Ok(stop)
    }

    /// Creates a `Stop` that is triggered only through the returned sender, for tests.
    pub fn by_hand() -> (watch::Sender<Option<Signal>>, Self) {
        let (sender, receiver) = watch::channel(None);
        (sender, Self(receiver))
    }

    /// Creates a `Stop` that is never triggered.
    pub fn never() -> Self {
        Self::by_hand().1
    }

    /// Returns the signal that has been received, if any.
    pub fn requested(&self) -> Option<Signal> {
        *self.0.borrow()
    }

    /// Waits until a signal has been received.
    pub async fn wait(&self) {
        // No signal comes once the sender is gone.
        if self.0.clone().wait_for(Option::is_some).await.is_err() {
            future::pending().await
        }
    }
}
