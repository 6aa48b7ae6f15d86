//! Judges all holds of one node, once for passes and screens. A held node is only replaced if they are overridden.

use std::cmp::Reverse;

use super::{
    checks,
    jobs::{self, Outlook},
    last_resort::LastResort,
    overrides, pods,
    primaries::{self, Switchover},
};
use crate::{
    api::karpenter::NodeClaim,
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, BlockerKind, Check, Then, Urgency},
        context::PoolContext,
        rollouts,
    },
    view::Missing,
};

/// The holds of a node against one action. Only [`Holds::of`] reads facts.
pub(crate) struct Holds {
    /// In the order of their checks, including those that an override lifts.
    pub all: Vec<Hold>,
    /// What a cordon can do, if young Jobs are among the holds.
    pub jobs: Option<Outlook>,
    /// When the node is cordoned, if primaries are its only lasting hold.
    pub switchover: Option<Switchover>,
}

pub(crate) struct Hold {
    pub blocker: Blocker,
    /// Whether it is expected to end soon by itself.
    pub is_brief: bool,
    /// The urgency that overrides it now.
    pub overridden_by: Option<Urgency>,
    pub last_resort: LastResort,
}

impl Hold {
    pub(crate) fn of(context: &PoolContext<'_>, claim: &NodeClaim, blocker: Blocker) -> Result<Self, Missing> {
        let overridden_by = overrides::reason_against(context, claim, &blocker)?;
        let is_brief = checks::is_brief(context, claim, &blocker);
        Ok(Self { is_brief, overridden_by, last_resort: LastResort::of(claim, &blocker), blocker })
    }

    /// Whether it is overridden with this effect.
    fn is_overridden(&self, effect: Then) -> bool {
        self.overridden_by.is_some() && self.blocker.kind.override_effect() == Some(effect)
    }

    /// Whether it forbids a drain now: it isn't overridden, or the drain would never finish.
    fn forbids_drain(&self) -> bool {
        self.overridden_by.is_none() || !self.last_resort.can_drain()
    }
}

impl Holds {
    /// Finds and judges the holds. The dry runs of rollouts come last, and only for a node that can go ahead.
    pub(crate) fn of(context: &PoolContext<'_>, claim: &NodeClaim, act: Act) -> Result<Self, Missing> {
        let mut all = Missing::all(checks::find_all(context, claim, act)?.into_iter().map(|hold| Hold::of(context, claim, hold)))?;
        let is_of_jobs = |hold: &Hold| hold.blocker.kind == BlockerKind::Work;
        let jobs = if all.iter().any(is_of_jobs) { jobs::outlook(context, claim) } else { None };
        let is_time_to_cordon = jobs.as_ref().is_some_and(|jobs| jobs.cordon_at <= context.now);
        let mut switchover = primaries::switchover(context, claim, &all)?;
        let may_end = |hold: &Hold| hold.overridden_by.is_some() || (is_of_jobs(hold) && is_time_to_cordon);
        if (switchover == Some(Switchover::Now) || all.iter().all(may_end))
            && Check::Rollouts.may_stop(act)
            && let Err(missing) = rollouts::request_dry_runs(context, claim)
        {
            all.push(Hold::of(context, claim, pods::hold_for_unreadable_fact(context, claim, missing)?)?);
            switchover = None;
        }
        Ok(Self { all, jobs, switchover })
    }

    /// Returns the holds that no override lifts.
    pub(crate) fn remaining(&self) -> impl DoubleEndedIterator<Item = &Hold> {
        self.all.iter().filter(|hold| !hold.is_overridden(Then::Lifted))
    }

    /// Returns the hold that screens and Events name, or `None` if the node is free. Its last resort is the node's. Of those
    /// that forbid a drain, a lasting one with the worst last resort decides, and otherwise the first.
    pub(crate) fn decisive(&self) -> Option<&Hold> {
        self.remaining().min_by_key(|hold| Reverse(hold.forbids_drain().then_some((!hold.is_brief, hold.last_resort))))
    }

    /// Returns the hold that forbids a retry or a drain now. Every deletion of an old NodeClaim checks this. It picks one
    /// that is not overridden, then a lasting one, then the one with the fewest possible overrides, and otherwise the first.
    pub(crate) fn veto(&self) -> Option<&Hold> {
        self.remaining().filter(|hold| hold.forbids_drain()).min_by_key(|hold| match hold.overridden_by {
            None => (false, hold.is_brief, hold.blocker.kind.overridden_by().len()),
            Some(_) => (true, false, 0),
        })
    }

    /// Returns the first hold if all are overridden.
    pub(crate) fn overridden(&self) -> Option<&Hold> {
        self.remaining().next().filter(|_| self.all.iter().all(|hold| hold.overridden_by.is_some()))
    }

    /// Returns the holds that let the node expire rather than lose a Pod, its work or its data. Young Jobs are only waited for.
    pub(crate) fn against_losses(&self) -> impl Iterator<Item = &Hold> {
        self.all.iter().filter(|hold| match hold.blocker.kind {
            _ if hold.is_brief || hold.overridden_by.is_some() => false,
            BlockerKind::Work => hold.last_resort.spares_jobs_until().is_some() && self.jobs.is_none(),
            BlockerKind::LocalVolume | BlockerKind::UnusedVolume | BlockerKind::NoOwner | BlockerKind::FailedRollout => true,
            kind => matches!(kind, BlockerKind::PodPinned | BlockerKind::PodSkewed),
        })
    }

    /// Returns what a cordon can do, if Jobs are the only lasting hold, and nothing overrides that.
    pub(crate) fn only_jobs(&self) -> Option<&Outlook> {
        let is_of_jobs = |hold: &Hold| hold.blocker.kind == BlockerKind::Work && hold.overridden_by.is_none();
        let mut lasting = self.remaining().filter(|hold| !hold.is_brief);
        self.jobs.as_ref().filter(|_| lasting.next().is_some_and(is_of_jobs) && lasting.next().is_none())
    }

    /// Whether the node is to be cordoned in its turn, so that operators move its primaries.
    pub(crate) fn may_switch_over(&self) -> bool {
        self.switchover == Some(Switchover::Now)
    }

    /// Whether a switchover may still end the holds, so that no user has to act.
    pub(crate) fn awaits_switchover(&self) -> bool {
        self.switchover.is_some_and(|switchover| switchover != Switchover::Tried)
    }

    /// Whether the node is to be cordoned now, so that its Jobs finish and it gets no new ones.
    pub(crate) fn needs_cordon(&self) -> bool {
        self.only_jobs().is_some_and(|jobs| jobs.needs_cordon)
    }
}
