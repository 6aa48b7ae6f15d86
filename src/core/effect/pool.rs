//! Writes on a NodePool: anchors (its records of rotations in flight), the record of slow drains, and outcomes.

use chrono::{SubsecRound, TimeDelta};

use super::{
    Patch, Verdict,
    guard::{self, Guard},
};
use crate::{
    api::{
        karpenter::NodePool,
        keys,
        meta::Meta,
        state::State,
        time::{Time, format_duration, parse_duration, to_annotation},
    },
    stored::{
        anchors::{Anchor, aborted, cooldowns},
        history::{History, Unsolved},
        last_failure::last_counted_at,
        slow_drains::SlowDrain,
        totals::Totals,
    },
};

#[derive(Debug, Clone, PartialEq)]
pub enum PoolWrite {
    /// Records the start of a rotation. If the NodeClaim had failed at `failed_at`, the pause after that failure stays.
    /// A forceful fallback is also counted, and recorded as draining.
    Anchor {
        claim: String,
        at: Time,
        failed_at: Option<Time>,
        is_fallback: bool,
        /// The rotations in flight that the decision has counted.
        beside: Vec<String>,
    },
    /// Copies the state `draining` to the anchor. `surge` is the wait for the replacement, and where it found room.
    MirrorDraining { claim: String, at: Time, surge: Option<(TimeDelta, SurgePath)> },
    /// Removes the anchor with all that belongs to it, and counts the outcome.
    Release {
        claim: String,
        end: End,
        at: Time,
        /// How long the slot stays occupied after a success. Zero in a NodePool with one slot.
        cooldown: TimeDelta,
    },
    /// Moves `window-settled-at` from `from` to `to`, and counts the missed windows.
    SettleWindows { from: Option<String>, to: String, missed: u64 },
    /// Records that the attempt on `claim` got no node at all.
    NoteNoNode { claim: String, at: Time },
    /// Records why the attempt on `claim` failed. It replaces any earlier cause, so several rollbacks can share a pass.
    NoteFailure { claim: String, record: String },
    /// Removes leftover annotations of a rotation when none is in flight.
    DropOrphans,
    /// Removes `written-by`.
    ForgetWriter,
    /// Replaces the record of slow drains, and counts those that have `finished` as successes.
    SlowDrains { from: Option<String>, to: Option<String>, finished: Vec<(String, SlowDrain)>, at: Time },
    /// Replaces the history, and counts the nodes that Karpenter has expired or ended by force since `from`.
    History { from: Option<String>, to: String, expired: u32, forced: u32 },
    /// Changes one annotation; `None` is its absence.
    Note { key: &'static str, from: Option<String>, to: Option<String> },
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
    /// The NodeClaim is gone: a success if the anchor says `draining`, otherwise expired.
    Gone,
    /// The NodeClaim has the state `expired`.
    Expired,
    /// The NodeClaim is `failed`, and that is not counted yet.
    Failed {
        /// Its `failed-at`.
        failed_at: Time,
    },
    /// The attempt failed for lack of capacity, in a NodePool with several slots. It is counted, but starts no pause.
    Shortage { failed_at: Time },
    /// The NodeClaim is `failed`, that is counted, and no retry is due.
    NoRetry,
    /// Nothing is counted: a write was rejected, the policy was lost, or the anchor names no NodeClaim of this
    /// NodePool.
    WithoutOutcome,
}

/// The outcome that a release counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ended {
    Success,
    Failure,
    /// Something other than noderotation deleted the NodeClaim.
    Expired,
    Nothing,
}

impl End {
    /// Returns the outcome to count when the rotation that `anchor` records ends for this reason.
    pub fn counts(self, anchor: &Anchor) -> Ended {
        match self {
            Self::Failed { .. } | Self::Shortage { .. } => Ended::Failure,
            Self::Gone if anchor.is_draining() => Ended::Success,
            Self::Gone | Self::Expired => Ended::Expired,
            Self::NoRetry | Self::WithoutOutcome => Ended::Nothing,
        }
    }
}

impl PoolWrite {
    /// Returns descriptions of the write and of its precondition.
    pub(super) fn describe(&self, pool: &str) -> (String, String) {
        let message = match self {
            Self::Anchor { claim, is_fallback, beside, .. } => {
                let kind = if *is_fallback { "forceful fallback" } else { "rotation" };
                match beside.len() {
                    0 => format!("record the start of the {kind} of {claim}"),
                    others => format!("record the start of the {kind} of {claim}, with {others} already in flight"),
                }
            }
            Self::MirrorDraining { claim, .. } => format!("record that {claim} is draining"),
            Self::Release { claim, .. } => format!("end the rotation of {claim} and count the outcome"),
            Self::SettleWindows { missed, .. } => format!("record the closed windows, {missed} missed"),
            Self::NoteNoNode { .. } => "record that no node was launched".into(),
            Self::NoteFailure { .. } => format!("write {}", keys::LAST_FAILURE),
            Self::DropOrphans => "remove leftover annotations of a rotation".into(),
            Self::ForgetWriter => "remove noderotation.io/written-by".into(),
            Self::SlowDrains { finished, .. } if finished.is_empty() => "record whether Nodes are tainted, and the slow drains".into(),
            Self::SlowDrains { finished, .. } => format!("count the slow drains that have finished: {}", finished.len()),
            Self::History { expired, .. } => format!("add to the history, and count {expired} expired nodes"),
            Self::Note { key, to, .. } => format!("{} {key}", if to.is_some() { "write" } else { "remove" }),
        };
        (format!("NodePool {pool}: {message}"), guard::describe_all(&self.guards()))
    }

    /// Returns the preconditions of the write.
    fn guards(&self) -> Vec<Guard<'_>> {
        match self {
            Self::Anchor { at, beside, .. } => vec![Guard::OnlyBeside(beside), Guard::Open(*at)],
            Self::MirrorDraining { claim, .. }
            | Self::Release { claim, .. }
            | Self::NoteNoNode { claim, .. }
            | Self::NoteFailure { claim, .. } => {
                vec![Guard::AnchoredOn(claim)]
            }
            Self::SettleWindows { from, .. } => vec![Guard::Unanchored, Guard::Settled(from.as_deref())],
            Self::DropOrphans | Self::ForgetWriter => vec![Guard::Unanchored],
            Self::SlowDrains { from, .. } => vec![Guard::Unchanged(keys::MARKS, from.as_deref())],
            Self::History { from, .. } => vec![Guard::Unchanged(keys::HISTORY, from.as_deref())],
            Self::Note { key, from, .. } => vec![Guard::Unchanged(key, from.as_deref())],
        }
    }

    /// Whether the NodePool already shows this write, as after a retried request. The guards then need not hold.
    fn is_done(&self, meta: &Meta, pass: &str) -> bool {
        match self {
            Self::Anchor { claim, is_fallback, .. } => Anchor::of(meta, claim).is_some_and(|anchor| anchor.is_fallback() == *is_fallback),
            Self::Release { claim, .. } => Anchor::of(meta, claim).is_none() && meta.is_signed(pass),
            Self::SettleWindows { to, .. } => meta.annotation(keys::WINDOW_SETTLED_AT) == Some(to),
            Self::NoteNoNode { at, .. } => meta.annotation(keys::NO_NODE_AT) == Some(&to_annotation(*at)),
            Self::NoteFailure { record, .. } => meta.annotation(keys::LAST_FAILURE) == Some(record),
            Self::ForgetWriter => meta.annotation(keys::WRITTEN_BY).is_none(),
            Self::SlowDrains { to, .. } => meta.annotation(keys::MARKS) == to.as_deref(),
            Self::History { to, .. } => meta.annotation(keys::HISTORY) == Some(to),
            Self::Note { key, to, .. } => meta.annotation(key) == to.as_deref(),
            Self::MirrorDraining { .. } | Self::DropOrphans => false,
        }
    }

    /// Returns the patch that applies this write to the NodePool, or why none is sent. `pass` is the current pass's ID.
    pub(super) fn evaluate(&self, pool: &NodePool, pass: &str) -> Verdict {
        let meta = &pool.metadata;
        if self.is_done(meta, pass) {
            return Verdict::Already;
        }
        if let Some(verdict) = guard::check(&self.guards(), meta) {
            return verdict;
        }
        Verdict::from(match self {
            Self::Anchor { claim, at, failed_at, is_fallback, .. } => {
                let patch = if *is_fallback {
                    start_fallback(meta, claim, *at, pass)
                } else {
                    start(meta, Anchor { claim: claim.clone(), ..Anchor::default() }, pass)
                };
                keep_pause(meta, patch, *failed_at, *at)
            }
            Self::MirrorDraining { claim, at, surge } => record_draining(meta, claim, *at, *surge, pass),
            Self::Release { claim, end, at, cooldown } => release(meta, claim, *end, (*at, *cooldown), pass),
            Self::SettleWindows { to, missed, .. } => settle_windows(meta, to, *missed),
            Self::NoteNoNode { at, .. } => Patch::of(meta).set(keys::NO_NODE_AT, to_annotation(*at)),
            Self::NoteFailure { record, .. } => Patch::of(meta).set(keys::LAST_FAILURE, record),
            Self::DropOrphans => Patch::of(meta).clear_all(meta, &keys::ROTATION_SCOPED),
            Self::ForgetWriter => Patch::of(meta).clear(keys::WRITTEN_BY),
            Self::SlowDrains { to, finished, at, .. } => {
                finish_slow_drains(meta, Patch::of(meta).note(meta, keys::MARKS, to.clone()), finished, *at)
            }
            Self::History { to, expired, forced, .. } => add_to_history(meta, to, *expired, *forced),
            Self::Note { key, to, .. } => Patch::of(meta).note(meta, key, to.clone()),
        })
    }
}

/// Builds the patch that makes `anchors` the NodePool's list of rotations in flight.
fn store(meta: &Meta, anchors: &[Anchor], pass: &str) -> Patch {
    Anchor::annotations(anchors).fold(Patch::signed(meta, pass), |patch, (key, value)| patch.note(meta, key, value))
}

/// Builds the patch that adds a rotation to the NodePool. It also removes leftovers of earlier rotations, which would
/// falsify the outcome.
fn start(meta: &Meta, new: Anchor, pass: &str) -> Patch {
    let mut anchors = Anchor::all(meta);
    let still_aborted = aborted_among(meta, &anchors);
    anchors.push(new);
    store(meta, &anchors, pass).note(meta, keys::ABORT, still_aborted)
}

/// Returns the `abort` annotation reduced to the NodeClaims of these rotations, or `None` if it names none of them.
fn aborted_among(meta: &Meta, anchors: &[Anchor]) -> Option<String> {
    let names = Vec::from_iter(aborted(meta).filter(|name| anchors.iter().any(|anchor| anchor.claim == *name)));
    (!names.is_empty()).then(|| names.join(","))
}

/// Builds the patch that records and counts a forceful fallback: a rotation that drains at `at`, without a surge.
fn start_fallback(meta: &Meta, claim: &str, at: Time, pass: &str) -> Patch {
    let mut totals = Totals::of(meta).unwrap_or_default();
    totals.outcomes.fallback = totals.outcomes.fallback.saturating_add(1);
    let new = Anchor {
        claim: claim.into(),
        state: Some(State::Draining.as_str().into()),
        draining_at: Some(to_annotation(at)),
        mode: Some(keys::MODE_FORCEFUL_FALLBACK.into()),
        ..Anchor::default()
    };
    start(meta, new, pass).set(keys::TOTALS, totals.to_annotation())
}

/// Extends the patch so that the NodePool's `failurePause` covers the NodeClaim's failure at `failed_at`, if any.
fn keep_pause(meta: &Meta, patch: Patch, failed_at: Option<Time>, at: Time) -> Patch {
    match failed_at {
        None => patch,
        Some(failed_at) => patch.set(keys::LAST_FAILURE_AT, to_annotation(last_failure(meta, failed_at, at))),
    }
}

/// Returns when `failurePause` starts: the later of `failed_at` and the stored time. A stored time after `at` (now)
/// comes from a wrong clock, and is ignored.
fn last_failure(meta: &Meta, failed_at: Time, at: Time) -> Time {
    meta.stamp(keys::LAST_FAILURE_AT).time().filter(|stored| *stored <= at).map_or(failed_at, |stored| stored.max(failed_at))
}

/// Builds the patch that records in the NodePool that `claim` is draining since `at`, with its surge's duration and
/// path.
fn record_draining(meta: &Meta, claim: &str, at: Time, surge: Option<(TimeDelta, SurgePath)>, pass: &str) -> Patch {
    let mut anchors = Anchor::all(meta);
    let Some(anchor) = anchors.iter_mut().find(|anchor| anchor.claim == claim) else { return Patch::of(meta) };
    let is_dated = anchor.drains_since().is_some_and(|since| since <= at);
    if anchor.is_draining() && is_dated {
        return Patch::of(meta);
    }
    anchor.state = Some(State::Draining.as_str().into());
    if !is_dated {
        anchor.draining_at = Some(to_annotation(at));
    }
    if let (Some((wait, path)), None) = (surge, &anchor.surge_wait) {
        anchor.surge_wait = Some(format_duration(wait));
        anchor.surge_path = Some(path.as_str().into());
    }
    store(meta, &anchors, pass)
}

/// Builds the patch that removes the rotation of `claim` from the NodePool and counts its outcome. One write does both,
/// so each outcome counts once.
fn release(meta: &Meta, claim: &str, end: End, (at, cooldown): (Time, TimeDelta), pass: &str) -> Patch {
    let mut anchors = Anchor::all(meta);
    let Some(released) = anchors.extract_if(.., |anchor| anchor.claim == claim).next() else { return Patch::of(meta) };
    let ended = end.counts(&released);
    if ended == Ended::Failure {
        let before = to_annotation(last_counted_at(meta).unwrap_or(Time::UNIX_EPOCH));
        for other in &mut anchors {
            other.failures_counted_at.get_or_insert_with(|| before.clone());
        }
    }
    let mut patch = store(meta, &anchors, pass).note(meta, keys::ABORT, aborted_among(meta, &anchors));
    if let End::Failed { failed_at } = end {
        patch = patch.set(keys::LAST_FAILURE_AT, to_annotation(last_failure(meta, failed_at, at)));
    }
    if let End::Shortage { failed_at } = end {
        patch = patch.set(keys::LAST_SHORTAGE_AT, to_annotation(failed_at));
    }
    if ended == Ended::Success {
        patch = patch.set(keys::LAST_ROTATION_AT, to_annotation(at)).note(meta, keys::COOLDOWNS, cooldowns_with(meta, claim, at, cooldown));
    }
    let times = (released.surge_wait.as_deref().and_then(parse_duration), released.drains_since());
    let patch = count_outcome(meta, patch, &mut Totals::of(meta).unwrap_or_default(), ended, times, at);
    add_outcomes_to_history(meta, patch, [(claim, ended)], at)
}

/// Extends the patch to count these slow drains as successes. For `last-rotation-at`, a drain counts from its beginning if
/// an attempt has failed since then, because it says nothing about the AMI of that attempt.
fn finish_slow_drains(meta: &Meta, mut patch: Patch, finished: &[(String, SlowDrain)], at: Time) -> Patch {
    let mut totals = Totals::of(meta).unwrap_or_default();
    for (_, drain) in finished {
        patch = count_outcome(meta, patch, &mut totals, Ended::Success, (Some(drain.deleted - drain.begun), Some(drain.deleted)), at);
    }
    let failed_at = meta.stamp(keys::LAST_FAILURE_AT).time();
    if let Some(latest) = finished.iter().map(|(_, drain)| if Some(drain.deleted) < failed_at { drain.deleted } else { at }).max() {
        let stored = meta.stamp(keys::LAST_ROTATION_AT).time().unwrap_or(latest);
        patch = patch.set(keys::LAST_ROTATION_AT, to_annotation(latest.max(stored).min(at)));
    }
    add_outcomes_to_history(meta, patch, finished.iter().map(|(claim, _)| (claim.as_str(), Ended::Success)), at)
}

/// Returns the `cooldowns` annotation with this success added and finished cooldowns removed, or `None` if it is empty.
fn cooldowns_with(meta: &Meta, claim: &str, at: Time, cooldown: TimeDelta) -> Option<String> {
    let mut successes = cooldowns(meta);
    successes.insert(claim.into(), at.trunc_subsecs(0));
    successes.retain(|_, success| (at - *success).abs() < cooldown);
    serde_json::to_string(&successes).ok().filter(|_| !successes.is_empty())
}

/// Adds an outcome to `totals` and to the patch. A success also records the surge's duration (`wait`), and the time
/// since the drain began (`drain`).
fn count_outcome(
    meta: &Meta,
    mut patch: Patch,
    totals: &mut Totals,
    ended: Ended,
    (wait, drain): (Option<TimeDelta>, Option<Time>),
    at: Time,
) -> Patch {
    let counter = match ended {
        Ended::Success => {
            wait.into_iter().for_each(|wait| totals.surge_wait.observe(wait));
            // A time that can't be used costs the histogram its sample, not the outcome.
            drain.into_iter().filter(|since| *since <= at).for_each(|since| totals.drain.observe(at - since));
            patch = patch.clear_all(meta, &[keys::NO_NODE_AT]);
            &mut totals.outcomes.success
        }
        Ended::Failure => &mut totals.outcomes.failure,
        Ended::Expired => &mut totals.outcomes.expired,
        Ended::Nothing => return patch,
    };
    *counter = counter.saturating_add(1);
    patch.set(keys::TOTALS, totals.to_annotation())
}

/// Adds outcomes to the NodePool's history in the patch, if it has a history.
fn add_outcomes_to_history<'a>(meta: &Meta, patch: Patch, outcomes: impl IntoIterator<Item = (&'a str, Ended)>, at: Time) -> Patch {
    let Some(mut history) = History::of(meta) else { return patch };
    for (claim, ended) in outcomes {
        match ended {
            Ended::Success => {
                history.current.replaced.add(claim, at);
                history.record_replacement(claim, at);
                history.deadlines.remove(claim);
            }
            Ended::Failure if aborted(meta).any(|name| name == claim) => history.current.aborted.add(claim, at),
            Ended::Failure => history.current.failed.add(claim, at),
            // Only its deadline tells whether Karpenter has expired a node.
            Ended::Expired | Ended::Nothing => {}
        }
    }
    patch.note(meta, keys::HISTORY, Some(history.into_annotation(&Unsolved::of(meta))))
}

/// Builds the patch that replaces the history with `to`, and adds the expired nodes and forced drains to the totals.
/// One write does both, so each counts once.
fn add_to_history(meta: &Meta, to: &str, expired: u32, forced: u32) -> Patch {
    let patch = Patch::of(meta).set(keys::HISTORY, to);
    if expired == 0 && forced == 0 {
        return patch;
    }
    let mut totals = Totals::of(meta).unwrap_or_default();
    totals.nodes_expired = totals.nodes_expired.saturating_add(expired.into());
    totals.drains_forced = totals.drains_forced.saturating_add(forced.into());
    patch.set(keys::TOTALS, totals.to_annotation())
}

/// Builds the patch that sets `window-settled-at`, and adds the missed windows to the totals. One write does both, so
/// each window counts once.
fn settle_windows(meta: &Meta, to: &str, missed: u64) -> Patch {
    let patch = Patch::of(meta).set(keys::WINDOW_SETTLED_AT, to);
    if missed == 0 {
        return patch;
    }
    let mut totals = Totals::of(meta).unwrap_or_default();
    totals.window_missed = totals.window_missed.saturating_add(missed);
    patch.set(keys::TOTALS, totals.to_annotation())
}
