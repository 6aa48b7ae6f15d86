//! SIGINT and SIGTERM. After a signal, a pass begins no write, gives its Lease back, and ends.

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

/// Tells whether a signal has come.
#[derive(Debug, Clone)]
pub struct Stop(watch::Receiver<Option<Signal>>);

impl Stop {
    /// Listens for SIGINT and SIGTERM from now on. Needs a runtime.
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

    /// Listens to the sender alone, for tests.
    pub fn by_hand() -> (watch::Sender<Option<Signal>>, Self) {
        let (sender, receiver) = watch::channel(None);
        (sender, Self(receiver))
    }

    pub fn never() -> Self {
        Self::by_hand().1
    }

    pub fn requested(&self) -> Option<Signal> {
        *self.0.borrow()
    }

    pub async fn wait(&self) {
        // No signal comes once the sender is gone.
        if self.0.clone().wait_for(Option::is_some).await.is_err() {
            future::pending().await
        }
    }
}
