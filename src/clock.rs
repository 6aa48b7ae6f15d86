//! Reads the wall clock of this machine.

use noderotation_core::api::time::Time;

/// Returns the current time by this machine's clock.
#[allow(clippy::disallowed_methods, reason = "this is the one reader of the wall clock")]
pub fn wall() -> Time {
    std::time::SystemTime::now().into()
}
