//! Waits until the cluster has the state that a test needs.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::control_plane::ControlPlane;
use crate::error::Error;

const PAUSE: Duration = Duration::from_millis(500);

impl ControlPlane {
    /// Calls `check` twice a second until it returns true. Errors of the API are tried again. After `timeout`, the
    /// last error and the state of the cluster are part of the message. If a program has ended, so does the wait.
    pub async fn wait_for(&self, what: &str, timeout: Duration, mut check: impl AsyncFnMut() -> Result<bool, Error>) -> Result<(), Error> {
        let start = Instant::now();
        loop {
            self.still_running()?;
            let answer = check().await;
            if let Ok(true) = answer {
                return Ok(());
            }
            if start.elapsed() > timeout {
                let last = answer.err().map(|error| format!("the last answer: {error:?}\n")).unwrap_or_default();
                return Err(Error(format!("{what}: not within {timeout:?}\n{last}{}", self.describe_state().await)));
            }
            sleep(PAUSE).await;
        }
    }
}
