//! The records that passes store in annotations. Every later release must read them: a new field needs a default, and
//! an older form is converted in `earlier`.

pub mod anchors;
pub mod canary;
pub mod drift;
mod earlier;
pub mod encoded;
pub mod failed_attempt;
pub mod history;
pub mod last_failure;
pub mod marks;
pub mod moved;
pub mod rejections;
pub mod rollouts;
pub mod shortage;
pub mod totals;
pub mod watch;
