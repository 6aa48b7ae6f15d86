//! Replacement by Karpenter: many nodes of a pool at a time. A NodeClaim with another hash than its NodePool is
//! `Drifted`. Karpenter launches nodes for its Pods, waits until they are initialized, and drains it.
//!
//! | File | Job |
//! |---|---|
//! | [`phase`] | The state machine of one NodeClaim |
//! | `mark` | The writes that mark NodeClaims, and take marks back |
//! | `follow` | The bookkeeping of a pass: marks that may not stay, and the record on the NodePool |
//! | `prelaunch` | Placeholders for marks that queue |

mod follow;
mod mark;
mod outcome;
pub mod phase;
mod prelaunch;

pub use follow::{Followed, follow};
pub use mark::start;
