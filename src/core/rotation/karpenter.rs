//! Replacement by Karpenter: many nodes of a pool at a time. A NodeClaim with another hash than its NodePool is
//! `Drifted`. Karpenter launches nodes for its Pods, waits until they are initialized, and drains it.
//!
//! ```text
//!           start            Karpenter begins           it deletes             claim gone
//!  (none) ────────► marked ──────────────────► begun ─────────────► draining ────────────► success, expired or neither
//!                     │                          └─ it gives up ─► failure
//!                     └─ a gate closes, the node is held, readyTimeout, no answer ─► taken back
//! ```
//!
//! [`start`] marks NodeClaims, [`follow`] keeps their record on the NodePool, and [`taints`] keeps moving Pods off
//! the nodes that are next.

mod follow;
mod outcome;
mod room;
mod start;
mod taints;

pub use follow::{Followed, follow};
pub use start::next;
