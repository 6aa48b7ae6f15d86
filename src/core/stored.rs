//! The records that passes store in annotations. Every later release must read them: a new field needs a default, and
//! an older form is converted in `earlier`.

pub mod anchors;
pub mod canary;
pub(crate) mod drift;
mod earlier;
pub(crate) mod encoded;
pub(crate) mod failed_attempt;
pub mod history;
pub mod last_failure;
pub mod moved;
pub(crate) mod rejections;
pub mod rollouts;
pub(crate) mod shortage;
pub mod slow_drains;
pub mod totals;
pub(crate) mod watch;
