//! Assigns slots to the nodes that one pass starts. A node also needs room in `spec.limits`, in its PDBs and workloads,
//! and in the record of moved workloads.

use super::{
    canary,
    count::{self, Method},
    limits, nodepool_budget,
    pdb::PdbUse,
    surge,
};
use crate::{
    api::{events::Reason, karpenter::NodeClaim},
    headroom::Spare,
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, BlockerKind},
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

/// The capacity that is left for starts in one NodePool, while a pass selects its nodes.
pub(crate) struct Slots<'a> {
    context: &'a PoolContext<'a>,
    state: &'a PoolState,
    placeholders: usize,
    marks: usize,
    /// The number of marks that this pass has added.
    marked: usize,
    /// Whether nodes with a workload must wait, because another such node is the canary.
    is_canary_taken: bool,
    spare: Spare,
    /// The headroom after the rotations by placeholder, or `None` if none is in flight.
    beside_placeholders: Option<Spare>,
    pdbs: PdbUse,
    /// The Pods that the starts of this pass take from each workload.
    workload_shares: Shares,
    /// The bytes that are left in the record of moved workloads.
    room: usize,
    /// The Event to report if other disruptions leave no slot for a mark.
    pub used_up: Option<Notice>,
}

impl<'a> Slots<'a> {
    /// Computes the NodePool's free slots and headroom before this pass starts anything.
    pub(crate) fn new(context: &'a PoolContext<'a>, state: &'a PoolState) -> Result<Self, Missing> {
        let would_mark = state.marks.in_flight() == 0 && surge::count_advancing(context) == 0 && state.blockers.allow(Act::GoByMarks);
        Ok(Self {
            context,
            state,
            placeholders: count::free_slots(context, state, Method::Placeholder)?,
            marks: count::free_slots(context, state, Method::Mark)?,
            marked: 0,
            is_canary_taken: canary::is_taken_for_workloads(context, state)?,
            spare: limits::headroom_after_marks(context, &state.marks),
            beside_placeholders: (context.taken_slots() > 0).then(|| limits::headroom_after_placeholders(context)),
            pdbs: PdbUse::default(),
            workload_shares: Shares::default(),
            room: state.recovery.moved.room(),
            used_up: if would_mark { nodepool_budget::exhausted_event(context, &state.marks) } else { None },
        })
    }

    /// Returns how many more nodes this pass can mark.
    pub(crate) fn free_marks(&self) -> usize {
        self.marks - self.marked
    }

    /// Whether a slot and headroom are available for marking this node. An idle NodePool gets one mark even without
    /// headroom: its Pods may fit on the other nodes, and only Karpenter knows that.
    pub(crate) fn admit_mark(&self, claim: &NodeClaim) -> bool {
        let is_idle = self.is_first_mark() && surge::count_advancing(self.context) == 0;
        self.free_marks() > 0 && (is_idle || self.spare.holds(claim))
    }

    /// Whether a slot is free for this node's placeholder, with headroom after the nodes that Karpenter is replacing.
    /// The placeholder's own check of `spec.limits` doesn't count those.
    pub(crate) fn admit_placeholder(&self, claim: &NodeClaim) -> bool {
        let stored = self.context.marks;
        self.placeholders > 0 && (stored.in_flight() == 0 || limits::headroom_after_marks(self.context, stored).holds(claim))
    }

    /// Whether the rotations by placeholder in flight leave a slot and headroom for this node.
    pub(crate) fn admit_beside_placeholders(&self, claim: &NodeClaim) -> bool {
        let has_room = |spare: &Spare| limits::has_room(self.context, spare, claim) || self.context.may_fall_back(claim);
        self.beside_placeholders.as_ref().is_none_or(|spare| self.placeholders > 0 && has_room(spare))
    }

    /// Whether `spec.limits` has room for two more nodes like this one.
    pub(crate) fn has_headroom_for_two(&self, claim: &NodeClaim) -> bool {
        let mut spare = self.beside_placeholders.as_ref().unwrap_or(&self.spare).clone();
        let pools = pools_for(self.context, claim);
        spare.take_in(&pools, claim);
        spare.holds_in(&pools, claim)
    }

    /// Whether a new mark would have to wait, because other nodes are drifted or exhaust the NodePool disruption
    /// budgets.
    pub(crate) fn is_karpenter_behind(&self) -> bool {
        self.used_up.is_some() || self.context.drifted().any(|claim| !claim.metadata.is_deleting())
    }

    /// Returns a blocker if the node must wait for a PDB that it shares with nodes in flight.
    pub(crate) fn shared_pdb_blocker(&mut self, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
        let is_beside_marks = self.state.marks.in_flight() > 0 && self.admit_mark(claim);
        if !is_beside_marks && !self.is_beside_placeholders() {
            return Ok(None);
        }
        let fits = self.pdbs.shares_if_allowed(self.context, &self.state.marks, claim)?.is_some();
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

    /// Reserves a slot for marking this node, or returns a blocker if its PDBs, its workloads or the record of moved
    /// workloads have no room.
    pub(crate) fn reserve_mark(&mut self, claim: &NodeClaim) -> Result<Result<(), Blocker>, Missing> {
        let pods = self.context.view.pods_of_claim(claim)?;
        let bytes = baseline::bytes_to_record(self.context, claim)?;
        let fits_record = bytes <= self.room || self.is_first_mark();
        let shares = ready_replicas::shares(self.context, claim)?;
        if !fits_record || !self.workload_shares.admit(&shares) || !self.pdbs.try_reserve(self.context, &self.state.marks, claim)? {
            return Ok(Err(own_drains_blocker()));
        }
        self.workload_shares.extend(shares);
        self.room = self.room.saturating_sub(bytes);
        self.spare.take(claim);
        self.marked += 1;
        self.is_canary_taken |=
            !pods.ready_workloads().is_empty() && canary::has_passed_without_workload(&self.state.recovery.canary.verdict);
        Ok(Ok(()))
    }

    /// Returns what this node's placeholder needs of PDBs and workloads, in place of all marks of this pass, or the blocker
    /// that makes it wait. It adds a warning if the drain will queue behind other drains for a PDB.
    pub(crate) fn check_placeholder(&self, claim: &NodeClaim) -> Result<Result<(Shares, Option<Notice>), Blocker>, Missing> {
        let (context, marks) = (self.context, &self.state.marks);
        if !self.fits_record_beside_placeholders(claim)? {
            return Ok(Err(own_drains_blocker()));
        }
        let mut pdbs = PdbUse::default();
        let can_wait = self.can_wait(claim, BlockerKind::SharedBudget)?;
        if can_wait && !pdbs.try_reserve(context, marks, claim)? {
            return Ok(Err(own_drains_blocker()));
        }
        let queues = !can_wait && self.is_beside_placeholders() && pdbs.shares_if_allowed(context, marks, claim)?.is_none();
        let mut shares = pdbs.started;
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

    /// Returns the disruptions of PDBs and workloads that this pass's marks have reserved.
    pub(crate) fn shares(&self) -> Shares {
        let mut shares = self.pdbs.started.clone();
        shares.extend(self.workload_shares.clone());
        shares
    }

    /// Whether the NodePool has no mark in flight, and this pass has added none.
    fn is_first_mark(&self) -> bool {
        self.state.marks.in_flight() + self.marked == 0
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
