//! The slots for the starts of one pass. A node also needs room in `spec.limits`, in its PodDisruptionBudgets and workloads, and in the
//! record of moved workloads.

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
    pods::workload::Workload,
    rotation::{
        blockers::{
            self,
            blocker::Blocker,
            services,
            table::{Act, BlockerCode},
            yielding,
        },
        context::PoolContext,
        notice::Notice,
        state::PoolState,
        step::Shares,
    },
    view::Missing,
};

pub struct Slots<'a> {
    context: &'a PoolContext<'a>,
    state: &'a PoolState,
    placeholders: usize,
    marks: usize,
    /// The marks of this pass.
    marked: usize,
    /// Whether nodes with a workload wait for one of their kind that is the canary.
    is_canary_taken: bool,
    spare: Spare,
    /// `None` without a rotation by placeholder in flight.
    beside_placeholders: Option<Spare>,
    pdbs: PdbUse,
    /// The Pods that the starts of this pass take from each workload.
    services: Shares,
    /// The bytes that are left in the record of moved workloads.
    room: usize,
    /// The Event about drains of others that leave no slot for a mark.
    pub used_up: Option<Notice>,
}

impl<'a> Slots<'a> {
    pub fn of(context: &'a PoolContext<'a>, state: &'a PoolState) -> Result<Self, Missing> {
        let would_mark = state.marks.in_flight() == 0 && surge::advancing(context) == 0 && state.blockers.allow(Act::GoByMarks);
        Ok(Self {
            context,
            state,
            placeholders: count::free(context, state, Method::Placeholder)?,
            marks: count::free(context, state, Method::Mark)?,
            marked: 0,
            is_canary_taken: canary::is_taken_for_workloads(context, state)?,
            spare: limits::spare(context, &state.marks),
            beside_placeholders: (!context.anchors.is_empty()).then(|| limits::beside_placeholders(context)),
            pdbs: PdbUse::default(),
            services: Shares::default(),
            room: state.recovery.moved.room(),
            used_up: if would_mark { nodepool_budget::used_up(context, &state.marks) } else { None },
        })
    }

    pub fn free_marks(&self) -> usize {
        self.marks - self.marked
    }

    /// A pool at its limits gets one mark at a time. Its Pods may fit the other nodes, and only Karpenter knows that.
    pub fn admit_mark(&self, claim: &NodeClaim) -> bool {
        let is_idle = self.is_first_mark() && surge::advancing(self.context) == 0;
        self.free_marks() > 0 && (is_idle || self.spare.holds(claim))
    }

    /// The placeholder checks the limits itself, but not against nodes that Karpenter is replacing.
    pub fn admit_placeholder(&self, claim: &NodeClaim) -> bool {
        let stored = self.context.marks;
        self.placeholders > 0 && (stored.in_flight() == 0 || limits::spare(self.context, stored).holds(claim))
    }

    /// Whether the rotations by placeholder in flight leave a slot for this one, and room in the limits.
    pub fn admit_beside_placeholders(&self, claim: &NodeClaim) -> bool {
        let has_room = |spare: &Spare| spare.holds(claim) || self.context.may_fall_back(claim);
        self.beside_placeholders.as_ref().is_none_or(|spare| self.placeholders > 0 && has_room(spare))
    }

    /// Whether a new mark would wait behind other work of Karpenter's.
    pub fn is_karpenter_behind(&self) -> bool {
        self.used_up.is_some() || self.context.drifted().any(|claim| !claim.metadata.is_deleting())
    }

    /// The wait of a node that could get a slot, for a PodDisruptionBudget that it shares with nodes in flight.
    pub fn behind_own_drains(&mut self, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
        let is_beside_marks = self.state.marks.in_flight() > 0 && self.admit_mark(claim);
        if !is_beside_marks && !self.is_beside_placeholders() {
            return Ok(None);
        }
        let fits = self.pdbs.fitting(self.context, &self.state.marks, claim)?.is_some();
        let waits = !fits && self.can_wait(claim, BlockerCode::OwnDrains)?;
        Ok(waits.then(own_drains))
    }

    /// Returns the wait of a node with a workload, after a canary without one has opened the slots.
    pub fn behind_canary(&self, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
        if !self.is_canary_taken || yielding::to(self.context, claim, BlockerCode::CanaryPending)?.is_some() {
            return Ok(None);
        }
        blockers::canary::wait(self.context, &self.state.recovery, claim)
    }

    /// Gives the node a slot for a mark, or says why it waits.
    pub fn take_mark(&mut self, claim: &NodeClaim) -> Result<Result<(), Blocker>, Missing> {
        let pods = self.context.view.pods_of_claim(claim)?;
        let bytes: usize = pods.ready_workloads().iter().map(Workload::bytes).sum();
        let fits_record = bytes <= self.room || self.is_first_mark();
        let shares = services::shares(self.context, claim)?;
        if !fits_record || !self.services.admit(&shares) || !self.pdbs.take(self.context, &self.state.marks, claim)? {
            return Ok(Err(own_drains()));
        }
        self.services.extend(shares);
        self.room = self.room.saturating_sub(bytes);
        self.spare.take(claim);
        self.marked += 1;
        self.is_canary_taken |=
            !pods.ready_workloads().is_empty() && canary::has_passed_without_workload(&self.state.recovery.canary.verdict);
        Ok(Ok(()))
    }

    /// The same for the placeholder. Its start replaces all marks of this pass. The Event is about a drain that queues
    /// behind those of other slots.
    pub fn take_placeholder(&mut self, claim: &NodeClaim) -> Result<Result<Option<Notice>, Blocker>, Missing> {
        let (context, marks) = (self.context, &self.state.marks);
        let mut pdbs = PdbUse::default();
        let can_wait = self.can_wait(claim, BlockerCode::SharedBudget)?;
        if (can_wait && !pdbs.take(context, marks, claim)?) || !self.fits_record_beside_placeholders(claim)? {
            return Ok(Err(own_drains()));
        }
        let queues = !can_wait && self.is_beside_placeholders() && pdbs.fitting(context, marks, claim)?.is_none();
        self.services = services::shares(context, claim)?;
        self.pdbs = pdbs;
        Ok(Ok(queues.then(|| force_expected(context, claim))))
    }

    /// Whether the node waits for a PodDisruptionBudget that it shares. `code` is its row unless other slots are in use.
    fn can_wait(&self, claim: &NodeClaim, code: BlockerCode) -> Result<bool, Missing> {
        let code = if self.is_beside_placeholders() { BlockerCode::OtherSlots } else { code };
        Ok(yielding::to(self.context, claim, code)?.is_none())
    }

    /// The workloads of a rotation enter the record with its drain.
    fn fits_record_beside_placeholders(&self, claim: &NodeClaim) -> Result<bool, Missing> {
        if !self.is_beside_placeholders() {
            return Ok(true);
        }
        let view = self.context.view;
        let coming = self.context.anchored().filter(|other| !other.metadata.is_deleting()).chain([claim]);
        let pods = Missing::all(coming.map(|claim| view.or_default(view.pods_of_claim(claim))))?;
        Ok(pods.iter().flat_map(|pods| pods.ready_workloads()).map(Workload::bytes).sum::<usize>() <= self.room)
    }

    fn is_beside_placeholders(&self) -> bool {
        self.context.has_several() && !self.context.anchors.is_empty()
    }

    /// The shares of PodDisruptionBudgets and workloads that the starts have taken.
    pub fn shares(&self) -> Shares {
        let mut shares = self.pdbs.started.clone();
        shares.extend(self.services.clone());
        shares
    }

    fn is_first_mark(&self) -> bool {
        self.state.marks.in_flight() + self.marked == 0
    }
}

fn own_drains() -> Blocker {
    Blocker::new(BlockerCode::OwnDrains, "other nodes are being replaced")
}

fn force_expected(context: &PoolContext<'_>, claim: &NodeClaim) -> Notice {
    let name = &claim.metadata.name;
    let message = format!(
        "NodeClaim {name} shares a PDB with nodes that are being replaced, and expires too soon to wait for them. The drains will queue \
         behind that PDB, and Karpenter forcibly deletes the Pods that remain after terminationGracePeriod. Relax the PDB, or add \
         maintenance windows."
    );
    context.notice(Reason::ForceExpected, message).on(format!("{name}: shared budget"))
}
