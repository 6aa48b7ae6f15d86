//! Assigns a slot to the node that one pass starts. A node also needs room in `spec.limits`, in its PDBs and workloads,
//! and in the record of moved workloads.

use super::{canary, limits, pdb::PdbUse, surge};
use crate::{
    api::{events::Reason, karpenter::NodeClaim},
    headroom::Spare,
    rotation::{
        blocker::Blocker,
        blocker_table::BlockerKind,
        blockers::{self, overrides, ready_replicas},
        context::PoolContext,
        notice::Notice,
        recovery::baseline,
        state::PoolState,
        step::Shares,
        surge::size::pools_for,
    },
    view::Missing,
};

/// The capacity that is left for a start in one NodePool, while a pass selects its node.
pub(crate) struct Slots<'a> {
    context: &'a PoolContext<'a>,
    state: &'a PoolState,
    pub is_any_free: bool,
    /// Whether nodes with a workload must wait, because another such node is the canary.
    is_canary_taken: bool,
    /// The headroom after the rotations in flight.
    spare: Spare,
    pdbs: PdbUse,
    /// The bytes that are left in the record of moved workloads.
    room: usize,
}

impl<'a> Slots<'a> {
    /// Computes the NodePool's free slots and headroom before this pass starts anything.
    pub(crate) fn new(context: &'a PoolContext<'a>, state: &'a PoolState) -> Result<Self, Missing> {
        Ok(Self {
            context,
            state,
            is_any_free: surge::free_slots(context, state) > 0,
            is_canary_taken: canary::is_taken_for_workloads(context, state)?,
            spare: limits::headroom_after_placeholders(context),
            pdbs: PdbUse::default(),
            room: state.recovery.moved.room(),
        })
    }

    /// Whether the rotations in flight leave a slot and headroom for this node.
    pub(crate) fn admit_beside_placeholders(&self, claim: &NodeClaim) -> bool {
        self.context.taken_slots() == 0
            || (self.is_any_free && (limits::has_room(self.context, &self.spare, claim) || self.context.may_fall_back(claim)))
    }

    /// Whether `spec.limits` has room for two more nodes like this one.
    pub(crate) fn has_headroom_for_two(&self, claim: &NodeClaim) -> bool {
        let mut spare = self.spare.clone();
        let pools = pools_for(self.context, claim);
        spare.take_in(&pools, claim);
        spare.holds_in(&pools, claim)
    }

    /// Returns a blocker if the node must wait for a PDB that it shares with nodes in flight.
    pub(crate) fn shared_pdb_blocker(&mut self, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
        if !self.is_beside_placeholders() {
            return Ok(None);
        }
        let fits = self.pdbs.shares_if_allowed(self.context, claim)?.is_some();
        let waits = !fits && self.can_wait(claim, BlockerKind::OwnDrains)?;
        Ok(waits.then(own_drains_blocker))
    }

    /// Returns a blocker if this node has a workload and must wait for the canary, after a canary without one has
    /// opened the slots.
    pub(crate) fn canary_blocker(&self, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
        if !self.is_canary_taken || overrides::reason_for(self.context, claim, BlockerKind::CanaryPending)?.is_some() {
            return Ok(None);
        }
        blockers::canary::pending_blocker(self.context, &self.state.recovery, claim)
    }

    /// Returns what this node's placeholder needs of PDBs and workloads, or the blocker
    /// that makes it wait. It adds a warning if the drain will queue behind other drains for a PDB.
    pub(crate) fn check_placeholder(&self, claim: &NodeClaim) -> Result<Result<(Shares, Option<Notice>), Blocker>, Missing> {
        let context = self.context;
        if !self.fits_record_beside_placeholders(claim)? {
            return Ok(Err(own_drains_blocker()));
        }
        let can_wait = self.can_wait(claim, BlockerKind::SharedBudget)?;
        let allowed = || PdbUse::default().shares_if_allowed(context, claim);
        let Some(mut shares) = (if can_wait { allowed()? } else { Some(Shares::default()) }) else { return Ok(Err(own_drains_blocker())) };
        let queues = !can_wait && self.is_beside_placeholders() && allowed()?.is_none();
        shares.extend(ready_replicas::shares(context, claim)?);
        Ok(Ok((shares, queues.then(|| force_expected(context, claim)))))
    }

    /// Whether the node has time to wait for a shared PDB, that is, no urgency overrides `code`. `OtherSlots` is used
    /// instead of `code` while other slots are in use.
    fn can_wait(&self, claim: &NodeClaim, kind: BlockerKind) -> Result<bool, Missing> {
        let kind = if self.is_beside_placeholders() { BlockerKind::OtherSlots } else { kind };
        Ok(overrides::reason_for(self.context, claim, kind)?.is_none())
    }

    /// Whether the record of moved workloads has room for this node beside the rotations in flight.
    fn fits_record_beside_placeholders(&self, claim: &NodeClaim) -> Result<bool, Missing> {
        Ok(!self.is_beside_placeholders() || baseline::bytes_to_record(self.context, claim)? <= self.room)
    }

    /// Whether the NodePool allows several placeholders and already has a rotation in flight.
    fn is_beside_placeholders(&self) -> bool {
        self.context.has_several() && self.context.taken_slots() > 0
    }
}

/// Returns the quiet blocker for a node that waits for other rotations.
fn own_drains_blocker() -> Blocker {
    Blocker::new(BlockerKind::OwnDrains, "other nodes are being replaced")
}

/// Builds the `ForceExpected` warning for a node that can't wait for the other drains behind its PDB.
fn force_expected(context: &PoolContext<'_>, claim: &NodeClaim) -> Notice {
    let name = &claim.metadata.name;
    let message = format!(
        "NodeClaim {name} shares a PDB with nodes that are being replaced, and expires too soon to wait for them. The drains will queue \
         behind that PDB, and Karpenter forcibly deletes the Pods that remain after terminationGracePeriod. Relax the PDB, or add \
         maintenance windows."
    );
    context.notice(Reason::ForceExpected, message).on(format!("{name}: shared budget"))
}
