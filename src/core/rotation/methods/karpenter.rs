//! Replaces many nodes of a NodePool at a time by marking them for Karpenter. A mark changes the NodeClaim's hash, so
//! that Karpenter considers it drifted (`pkg/controllers/nodeclaim/disruption/drift.go`). Karpenter then launches nodes
//! for its Pods, waits until they are initialized, and drains it (`pkg/controllers/disruption/queue.go`).
//!
//! `placeholder/ending.rs` lists the ways in which such a rotation ends.
//!
//! | File | Job |
//! |---|---|
//! | [`phase`] | The state machine of one NodeClaim |
//! | `mark` | The writes that add and remove marks |
//! | `follow` | The bookkeeping of a pass: marks that must be removed, and the record on the NodePool |
//! | `outcome` | How a NodeClaim that is gone has ended |
//! | `prelaunch` | Placeholders for marks that queue |

mod follow;
mod mark;
mod outcome;
pub(crate) mod phase;
mod prelaunch;

pub(crate) use follow::{Followed, follow, withdraw};
pub(crate) use mark::start;
