//! Reads the wall clock of this machine.

use crate::api::time::Time;

/// Returns the current time of the local system clock.
#[allow(clippy::disallowed_methods, reason = "this is the one reader of the wall clock")]
pub fn wall() -> Time {
    std::time::SystemTime::now().into()
}
