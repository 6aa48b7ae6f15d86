//! Writes on a NodePool: the anchor of a rotation, its mirror, its outcome with the durable totals.

use chrono::TimeDelta;

use super::{
    Patch, Verdict,
    guard::{self, Guard},
};
use crate::api::{
    karpenter::NodePool,
    keys,
    meta::Meta,
    state::{State, anchor},
    time::{Time, format_duration, parse_duration, to_annotation},
    totals::Totals,
};

#[derive(Debug, Clone, PartialEq)]
pub enum PoolWrite {
    /// Anchors a rotation. If the NodeClaim had failed at `failed_at`, the pause after that failure stays. A forceful
    /// fallback is also counted, and drains from now on.
    Anchor { claim: String, at: Time, failed_at: Option<Time>, is_fallback: bool },
    /// Mirrors `draining`. `surge` says how long the surge took, and where it found room.
    MirrorDraining { claim: String, at: Time, surge: Option<(TimeDelta, SurgePath)> },
    /// Removes the anchor with all that belongs to it, and counts the outcome.
    Release { claim: String, end: End, at: Time },
    /// Notes in `to` up to when closed windows have been judged, and counts the missed ones. `from` is the note that
    /// was judged.
    SettleWindows { from: Option<String>, to: String, missed: u64 },
    /// Notes that the attempt on `claim` got no node at all.
    NoteNoNode { claim: String, at: Time },
    /// Removes keys of a rotation that have no anchor.
    DropOrphans,
    /// Removes `written-by`.
    ForgetWriter,
}

/// Where the surge found its room (`surge-path`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SurgePath {
    /// On a node that came after the attempt began.
    Provisioned,
    /// On an older node.
    Absorbed,
}

impl SurgePath {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Provisioned => "provisioned",
            Self::Absorbed => "absorbed",
        }
    }
}

/// Why a rotation ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The NodeClaim is gone: a success if the mirror says `draining`, else expired.
    Gone,
    /// The NodeClaim is marked `expired`.
    Expired,
    /// The NodeClaim is `failed`, and that is not counted yet.
    Failed {
        /// Its `failed-at`.
        failed_at: Time,
    },
    /// The NodeClaim is `failed`, that is counted, and no retry is due.
    NoRetry,
    /// Nothing is counted: a refusal after the anchor, governance lost, or an anchor that names nothing of this pool.
    WithoutOutcome,
}

/// The outcome that a release counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ended {
    Success,
    Failure,
    /// Somebody else deleted the NodeClaim.
    Expired,
    Nothing,
}

impl End {
    /// The outcome that the release of this pool's anchor counts.
    pub fn counts(self, pool: &NodePool) -> Ended {
        match self {
            Self::Failed { .. } => Ended::Failure,
            Self::Gone if is_draining(&pool.metadata) => Ended::Success,
            Self::Gone | Self::Expired => Ended::Expired,
            Self::NoRetry | Self::WithoutOutcome => Ended::Nothing,
        }
    }
}

impl PoolWrite {
    pub(super) fn words(&self, pool: &str) -> (String, String) {
        let words = match self {
            Self::Anchor { claim, is_fallback, .. } => {
                format!("anchor the {} of {claim}, if nothing is anchored", if *is_fallback { "forceful fallback" } else { "rotation" })
            }
            Self::MirrorDraining { claim, .. } => format!("note that {claim} drains"),
            Self::Release { claim, .. } => format!("release the anchor on {claim} and count the outcome"),
            Self::SettleWindows { missed, .. } => format!("note that closed windows are judged, {missed} missed"),
            Self::NoteNoNode { .. } => "note that no node came".into(),
            Self::DropOrphans => "remove leftovers of a rotation".into(),
            Self::ForgetWriter => "remove the signature of the last pass".into(),
        };
        (format!("NodePool {pool}: {words}"), guard::words(&self.guards()))
    }

    fn guards(&self) -> Vec<Guard<'_>> {
        match self {
            Self::Anchor { at, .. } => vec![Guard::Unanchored, Guard::Open(*at)],
            Self::MirrorDraining { claim, .. } | Self::Release { claim, .. } | Self::NoteNoNode { claim, .. } => {
                vec![Guard::AnchoredOn(claim)]
            }
            Self::SettleWindows { from, .. } => vec![Guard::Unanchored, Guard::Settled(from.as_deref())],
            Self::DropOrphans | Self::ForgetWriter => vec![Guard::Unanchored],
        }
    }

    /// Whether a repeated request finds its own write, after which the guards need not hold.
    fn is_done(&self, meta: &Meta, pass: &str) -> bool {
        match self {
            Self::Anchor { claim, is_fallback, .. } => {
                anchor(meta) == Some(claim) && *is_fallback == (meta.annotation(keys::ROTATION_MODE) == Some(keys::MODE_FORCEFUL_FALLBACK))
            }
            Self::Release { .. } => anchor(meta).is_none() && meta.is_signed(pass),
            Self::SettleWindows { to, .. } => meta.annotation(keys::WINDOW_SETTLED_AT) == Some(to),
            Self::NoteNoNode { at, .. } => meta.annotation(keys::NO_NODE_AT) == Some(&to_annotation(*at)),
            Self::ForgetWriter => meta.annotation(keys::WRITTEN_BY).is_none(),
            Self::MirrorDraining { .. } | Self::DropOrphans => false,
        }
    }

    pub(super) fn judge(&self, pool: &NodePool, pass: &str) -> Verdict {
        let meta = &pool.metadata;
        if self.is_done(meta, pass) {
            return Verdict::Already;
        }
        if let Some(verdict) = guard::check(&self.guards(), meta) {
            return verdict;
        }
        Verdict::from(match self {
            Self::Anchor { claim, at, failed_at, is_fallback } => {
                let patch = if *is_fallback { start_fallback(meta, claim, *at, pass) } else { start(meta, claim, pass) };
                keep_pause(meta, patch, *failed_at, *at)
            }
            Self::MirrorDraining { at, surge, .. } => mirror(meta, *at, *surge, pass),
            Self::Release { end, at, .. } => release(pool, *end, *at, pass),
            Self::SettleWindows { to, missed, .. } => settle_windows(meta, to, *missed),
            Self::NoteNoNode { at, .. } => Patch::of(meta).set(keys::NO_NODE_AT, to_annotation(*at)),
            Self::DropOrphans => Patch::of(meta).clear_all(meta, &keys::ROTATION_SCOPED),
            Self::ForgetWriter => Patch::of(meta).clear(keys::WRITTEN_BY),
        })
    }
}

/// Whether the mirror says that the anchored rotation's NodeClaim was draining.
fn is_draining(pool: &Meta) -> bool {
    pool.annotation(keys::ACTIVE_ROTATION_STATE) == Some(State::Draining.as_str())
}

/// Leftovers of an earlier rotation would falsify the outcome of this one, so the same write removes them.
fn start(meta: &Meta, claim: &str, pass: &str) -> Patch {
    Patch::signed(meta, pass).clear_all(meta, &keys::ROTATION_SCOPED).set(keys::ACTIVE_ROTATION, claim)
}

fn start_fallback(meta: &Meta, claim: &str, at: Time, pass: &str) -> Patch {
    let mut totals = Totals::of(meta).unwrap_or_default();
    totals.outcomes.fallback = totals.outcomes.fallback.saturating_add(1);
    start(meta, claim, pass)
        .set(keys::ROTATION_MODE, keys::MODE_FORCEFUL_FALLBACK)
        .set(keys::ACTIVE_ROTATION_STATE, State::Draining.as_str())
        .set(keys::DRAINING_AT, to_annotation(at))
        .set(keys::TOTALS, totals.to_annotation())
}

fn keep_pause(meta: &Meta, patch: Patch, failed_at: Option<Time>, at: Time) -> Patch {
    match failed_at {
        None => patch,
        Some(failed_at) => patch.set(keys::LAST_FAILURE_AT, to_annotation(last_failure(meta, failed_at, at))),
    }
}

/// The pause began at the later of the two. A stored time from a wrong clock would keep the pause off for good.
fn last_failure(meta: &Meta, failed_at: Time, at: Time) -> Time {
    meta.stamp(keys::LAST_FAILURE_AT).time().filter(|stored| *stored <= at).map_or(failed_at, |stored| stored.max(failed_at))
}

fn mirror(meta: &Meta, at: Time, surge: Option<(TimeDelta, SurgePath)>, pass: &str) -> Patch {
    let is_dated = meta.stamp(keys::DRAINING_AT).time().is_some_and(|since| since <= at);
    if is_draining(meta) && is_dated {
        return Patch::of(meta);
    }
    let patch = Patch::signed(meta, pass).set(keys::ACTIVE_ROTATION_STATE, State::Draining.as_str());
    let patch = if is_dated { patch } else { patch.set(keys::DRAINING_AT, to_annotation(at)) };
    match (surge, meta.annotation(keys::SURGE_WAIT)) {
        (Some((wait, path)), None) => patch.set(keys::SURGE_WAIT, format_duration(wait)).set(keys::SURGE_PATH, path.as_str()),
        _ => patch,
    }
}

/// One write removes the anchor and counts the outcome, so each outcome counts once.
fn release(pool: &NodePool, end: End, at: Time, pass: &str) -> Patch {
    let meta = &pool.metadata;
    let mut totals = Totals::of(meta).unwrap_or_default();
    let mut patch = Patch::signed(meta, pass).clear_all(meta, &keys::ROTATION_SCOPED);
    let ended = end.counts(pool);
    match ended {
        Ended::Success => {
            totals.outcomes.success = totals.outcomes.success.saturating_add(1);
            if let Some(wait) = meta.annotation(keys::SURGE_WAIT).and_then(parse_duration) {
                totals.surge_wait.observe(wait);
            }
            // A `draining-at` that can't be used costs the histogram its sample, not the outcome.
            if let Some(since) = meta.stamp(keys::DRAINING_AT).time().filter(|since| *since <= at) {
                totals.drain.observe(at - since);
            }
            patch = patch.set(keys::LAST_ROTATION_AT, to_annotation(at)).clear_all(meta, &[keys::NO_NODE_AT]);
        }
        Ended::Failure => totals.outcomes.failure = totals.outcomes.failure.saturating_add(1),
        Ended::Expired => totals.outcomes.expired = totals.outcomes.expired.saturating_add(1),
        Ended::Nothing => {}
    }
    if let End::Failed { failed_at } = end {
        patch = patch.set(keys::LAST_FAILURE_AT, to_annotation(last_failure(meta, failed_at, at)));
    }
    if ended == Ended::Nothing { patch } else { patch.set(keys::TOTALS, totals.to_annotation()) }
}

/// One write moves the note and the total, so each window counts once.
fn settle_windows(meta: &Meta, to: &str, missed: u64) -> Patch {
    let patch = Patch::of(meta).set(keys::WINDOW_SETTLED_AT, to);
    if missed == 0 {
        return patch;
    }
    let mut totals = Totals::of(meta).unwrap_or_default();
    totals.window_missed = totals.window_missed.saturating_add(missed);
    patch.set(keys::TOTALS, totals.to_annotation())
}
