//! Says where the replacement nodes of a NodePool come from. Every rule about a new node reads this, and never the NodePool's
//! own template or limits: `tests/tidy.rs` checks that.

use crate::{
    api::karpenter::{NodeClaim, NodePool},
    headroom::{self, Shortfall, Spare},
    view::View,
};

/// The NodePool in which replacement nodes launch: the old node's own, or its successor.
pub struct Destination<'a> {
    pub pool: &'a NodePool,
    /// Its NodeClaims, sorted by name.
    pub claims: Vec<&'a NodeClaim>,
    pub is_successor: bool,
}

impl<'a> Destination<'a> {
    /// Returns the destination of a NodePool that has these NodeClaims.
    pub(super) fn of(view: &'a View, own: &'a NodePool, claims: &[&'a NodeClaim]) -> Self {
        let pool = view.destination(own);
        let is_successor = pool.metadata.name != own.metadata.name;
        Self { pool, claims: if is_successor { view.claims_of(&pool.metadata.name).collect() } else { claims.into() }, is_successor }
    }

    pub fn name(&self) -> &'a str {
        &self.pool.metadata.name
    }

    /// Names it in a message about the old node's NodePool.
    pub(super) fn describe(&self) -> String {
        if self.is_successor { format!("the successor {}", self.name()) } else { "the NodePool".into() }
    }

    /// Returns its NodeClaim whose Node has this name.
    pub(super) fn claim_on(&self, node: &str) -> Option<&'a NodeClaim> {
        self.claims.iter().copied().find(|claim| claim.node() == Some(node))
    }

    /// Returns the room in its limits for whole nodes.
    pub(super) fn spare(&self) -> Spare {
        Spare::of(self.pool, &self.claims)
    }

    /// Returns a limit that leaves it no room for any node.
    pub(super) fn full(&self) -> Option<Shortfall> {
        headroom::full(self.pool, self.claims.len())
    }
}
