//! Computes why and from when each NodeClaim is due. The census decides whether it can be replaced then.

use chrono::TimeDelta;

use super::{Candidate, Rules, soonest};
use crate::{
    api::{
        karpenter::{NodeClaim, NodeClaimSpec},
        keys,
        state::Due,
        time::{Time, later},
    },
    policy::{AgeThreshold, drift::keeps_node},
    schedule::derive::Derivation,
};

/// A function that returns the time from which a reason makes a NodeClaim due, or `None` if it never does.
type Since = fn(&Rules<'_>, &Life<'_>) -> Option<Time>;

/// The reasons for being due, in order of precedence.
const REASONS: [(Due, Since); 6] = [
    // This is first, because a requested NodeClaim is replaced before all others, whatever its age.
    (Due::Asked, |_, life| requested_at(life.claim)),
    (Due::Restart, |rules, life| rules.restart.filter(|at| life.claim.metadata.creation_timestamp < Some(*at))),
    (Due::Age, |_, life| soonest(life.old_at(), life.turn_by_age)),
    // A blackout only brings a replacement for age forward.
    (Due::Blackout, before_blackout),
    (Due::Repair, |rules, life| rules.failing?.get(&life.claim.metadata.name).copied()),
    // This is last, because endless drift only stops the rotations for this reason.
    (Due::Drift, due_by_drift),
];

/// When and why a NodeClaim becomes due.
#[derive(Debug, Clone, Copy)]
pub(super) struct Trigger {
    /// The earliest time at which any reason applies.
    pub at: Time,
    /// The first reason that applies now, or else the one that will apply soonest.
    pub due: Due,
    /// Whether the NodeClaim is already due.
    pub is_past: bool,
}

impl Trigger {
    /// Merges two triggers into one with the earlier time. It keeps this trigger's reason, unless that doesn't apply
    /// yet and `next` is earlier.
    fn or(self, next: Self) -> Self {
        if self.is_past || self.at <= next.at { Self { at: self.at.min(next.at), ..self } } else { next }
    }
}

/// The limit before which a NodeClaim must be replaced. The same rules apply to both.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Expiry,
    MaxAge,
}

/// A NodeClaim with its deadline, and the times that decide when it is due. `None` means never.
pub(super) struct Life<'c> {
    pub claim: &'c NodeClaim,
    pub deadline: Option<Time>,
    /// Whether its lifetime is no longer than its lead time.
    pub is_short_lead: bool,
    pub trigger: Option<Trigger>,
    /// Whether drift makes it due.
    follows_drift: bool,
    age_threshold: Option<TimeDelta>,
    cautious_age: Option<TimeDelta>,
    /// The maximum length of its rotation.
    t_rot: TimeDelta,
    /// When its rotation must start so that the NodeClaims queued behind it are also in time, despite a blackout.
    turn: Option<Time>,
    /// When its rotation must start so that many NodeClaims of the same age all get their windows.
    turn_by_age: Option<Time>,
}

impl Life<'_> {
    pub(super) fn is_due(&self) -> bool {
        self.trigger.is_some_and(|trigger| trigger.is_past)
    }

    /// Returns the NodeClaim as a rotation candidate, or `None` if it has no Node or never becomes due.
    pub(super) fn candidate(&self, now: Time) -> Option<Candidate> {
        self.claim.node().and(self.upcoming(now))
    }

    /// Returns the NodeClaim as a current or future rotation candidate, or `None` if it never becomes due. It needs no
    /// Node yet, because a launching NodeClaim will have one by then.
    fn upcoming(&self, now: Time) -> Option<Candidate> {
        let Trigger { at, due, .. } = self.trigger?;
        Some(Candidate {
            claim: self.claim.metadata.name.clone(),
            node: self.claim.node().unwrap_or_default().to_owned(),
            created: self.claim.metadata.creation_timestamp.unwrap_or(now),
            deadline: self.deadline,
            triggered_at: at,
            due,
        })
    }

    /// Returns when the NodeClaim reaches its age threshold.
    fn old_at(&self) -> Option<Time> {
        Some(later(self.claim.metadata.creation_timestamp?, self.age_threshold?))
    }

    /// Returns the latest time at which a rotation can start and still finish before the deadline.
    pub(super) fn latest_start(&self) -> Option<Time> {
        Some(later(self.deadline?, -self.t_rot))
    }
}

impl Rules<'_> {
    /// Returns a candidate for each of a NodePool's NodeClaims that is due now or will be later.
    pub fn upcoming(&self, claims: &[&NodeClaim]) -> Vec<Candidate> {
        self.lives(claims).iter().filter_map(|life| life.upcoming(self.now)).collect()
    }

    /// Whether a user has requested this NodeClaim's replacement, for a time that is not in the future.
    pub fn is_asked_for(&self, claim: &NodeClaim) -> bool {
        requested_at(claim).is_some_and(|from| from <= self.now)
    }

    /// Whether a user has requested this NodeClaim's replacement after that time.
    pub(crate) fn is_requested_after(&self, claim: &NodeClaim, time: Time) -> bool {
        self.is_asked_for(claim) && requested_at(claim) > Some(time)
    }

    /// Computes the deadline of each of a NodePool's NodeClaims, and when and why it is due, considering both
    /// expiration and `maxAge`. The order is kept.
    pub(super) fn lives<'c>(&self, claims: &[&'c NodeClaim]) -> Vec<Life<'c>> {
        let mut lives = self.lives_until(claims, End::Expiry);
        if self.settings.max_age.is_some() {
            for (life, limited) in lives.iter_mut().zip(self.lives_until(claims, End::MaxAge)) {
                life.trigger = life.trigger.into_iter().chain(limited.trigger).reduce(Trigger::or);
            }
        }
        lives
    }

    /// Returns the NodeClaim's derived timing values, with `expireAfter` or `maxAge` as its lifetime, as `end` selects.
    fn derivation_until(&self, claim: &NodeClaim, end: End) -> Derivation {
        let derivation = self.derivation(claim);
        match end {
            End::Expiry => derivation,
            End::MaxAge => Derivation { expire_after: derivation.max_age, ..derivation },
        }
    }

    /// Computes the deadline of each NodeClaim, and when and why it is due, for one limit: expiration or `maxAge`.
    fn lives_until<'c>(&self, claims: &[&'c NodeClaim], end: End) -> Vec<Life<'c>> {
        let is_same = |one: &NodeClaimSpec, other: &NodeClaimSpec| {
            one.expire_after == other.expire_after && one.termination_grace_period == other.termination_grace_period
        };
        let mut lives = Vec::with_capacity(claims.len());
        // Most NodeClaims have the same lifetime, so they share one derivation.
        for alike in claims.chunk_by(|one, other| is_same(&one.spec, &other.spec)) {
            let derivation @ Derivation { expire_after, age_threshold, cautious_age, t_rot, .. } = self.derivation_until(alike[0], end);
            let is_short_lead = derivation.is_short_lead();
            // A window must not replace the nodes that it has just launched.
            let cautious_age = cautious_age.zip(expire_after).map(|(age, life)| age.max(self.schedule.youngest_due(life) * 2));
            let follows_drift = self.settings.replace_drifted && !keeps_node(self.pool, self.settings, alike[0]);
            lives.extend(alike.iter().map(|claim| {
                let at = |age: Option<TimeDelta>| Some(later(claim.metadata.creation_timestamp?, age?));
                Life {
                    claim,
                    deadline: at(expire_after),
                    is_short_lead,
                    trigger: None,
                    follows_drift,
                    age_threshold,
                    cautious_age,
                    t_rot,
                    turn: None,
                    turn_by_age: None,
                }
            }));
        }
        self.assign_blackout_turns(&mut lives, end);
        self.assign_age_turns(&mut lives, end);
        for life in &mut lives {
            life.trigger = self.trigger(life);
        }
        lives
    }

    /// Returns when and why the NodeClaim becomes due, or `None` if it never does.
    fn trigger(&self, life: &Life<'_>) -> Option<Trigger> {
        let triggers = REASONS.iter().filter_map(|(due, since)| {
            let at = since(self, life)?;
            // A time that follows from age applies after its instant. A request or drift applies at it.
            Some(Trigger { at, due: *due, is_past: at < self.now || (at == self.now && !matches!(due, Due::Age | Due::Blackout)) })
        });
        triggers.reduce(Trigger::or)
    }

    /// Sets each NodeClaim's `turn`, the time at which it must start if a blackout is ahead. Returns `None` if no turns
    /// are assigned.
    ///
    /// All nodes that would expire in the blackout need the windows before it, one rotation after another. So start
    /// times are counted back from the NodeClaim with the last deadline.
    fn assign_blackout_turns(&self, lives: &mut [Life<'_>], end: End) -> Option<()> {
        let blackout = self.schedule.blackouts.ahead(self.now).next()?;
        let queue = by_latest_start(lives);
        let (last, youngest) = queue.last().filter(|(latest, _)| blackout.start < *latest)?;
        let derivation = self.derivation_until(youngest.claim, end).in_pool(self.settings, self.schedule, queue.len());
        // An earlier start can't save a node from a blackout that is longer than its lifetime.
        if self.schedule.outlasting_gap(self.now, derivation.expire_after? - derivation.t_rot).is_some_and(|gap| gap.from < *last) {
            return None;
        }
        let (pace, mut next) = (derivation.throughput(self.settings).turn(self.schedule), Time::MAX_UTC);
        for (latest, life) in queue.into_iter().rev() {
            next = self.schedule.open_time_before(next.min(latest), pace);
            life.turn = Some(next);
        }
        Some(())
    }

    /// Sets each NodeClaim's `turn_by_age`, a start time early enough that the last of many nodes of the same age still
    /// gets all its windows. Returns `None` if no turns are assigned.
    ///
    /// This is needed if drift is restricted to windows, because a new AMI gives all nodes the same age. It is also
    /// needed for uneven windows, where a long wait follows the last one, and for `maxAge`, because a late node doesn't
    /// expire then.
    fn assign_age_turns(&self, lives: &mut [Life<'_>], end: End) -> Option<()> {
        let Self { settings, schedule, cadence, .. } = *self;
        let is_uneven = schedule.rhythm.is_uneven();
        if end == End::Expiry && !settings.replace_drifted && !(is_uneven && settings.age_threshold == AgeThreshold::Auto) {
            return None;
        }
        let queue = by_latest_start(lives);
        let (_, youngest) = queue.last()?;
        let derivation = self.derivation_until(youngest.claim, end).in_pool(settings, schedule, queue.len());
        derivation.lead_time?;
        let pace = derivation.throughput(settings).turn(schedule);
        let spare = (settings.min_rotation_chances - 1).max(0);
        let mut with_spare = Time::MAX_UTC;
        let mut without_spare = Time::MAX_UTC;
        for (latest, life) in queue.into_iter().rev() {
            with_spare = schedule.open_time_before(with_spare.min(schedule.windows_before(latest, spare, cadence)), pace);
            life.turn_by_age = self.not_too_young(life, with_spare, life.age_threshold);
            // A younger node is replaced only if it would otherwise be too late.
            if is_uneven {
                without_spare = schedule.open_time_before(without_spare.min(latest), pace);
                life.turn_by_age = soonest(life.turn_by_age, self.not_too_young(life, without_spare, life.cautious_age));
            }
        }
        Some(())
    }

    /// Returns the start time `turn`, postponed if necessary until the node has the minimum age for a rotation. Returns
    /// `None` if there is no age threshold.
    fn not_too_young(&self, life: &Life<'_>, turn: Time, age_threshold: Option<TimeDelta>) -> Option<Time> {
        let youngest = self.schedule.earliest_turn(age_threshold?, self.settings.max_age);
        Some(turn.max(later(life.claim.metadata.creation_timestamp?, youngest)))
    }
}

/// Returns the NodeClaims that have a deadline and aren't being deleted, each with the latest time at which its
/// rotation can start, sorted by that time.
fn by_latest_start<'l, 'c>(lives: &'l mut [Life<'c>]) -> Vec<(Time, &'l mut Life<'c>)> {
    let staying = lives.iter_mut().filter(|life| !life.claim.metadata.is_deleting());
    let mut queue: Vec<_> = staying.filter_map(|life| Some((life.latest_start()?, life))).collect();
    queue.sort_by_key(|(latest, _)| *latest);
    queue
}

/// Returns the time from which a user has requested this NodeClaim's replacement, if any.
fn requested_at(claim: &NodeClaim) -> Option<Time> {
    claim.metadata.stamp(keys::ROTATE_REQUESTED).time()
}

/// Returns since when drift has made the NodeClaim due, if it has.
fn due_by_drift(_: &Rules<'_>, life: &Life<'_>) -> Option<Time> {
    life.follows_drift.then(|| life.claim.drifted_at())?
}

/// Returns when a blackout makes the NodeClaim due: once at most `minRotationChances` windows are left for it, or at
/// its `turn` if that is earlier. Returns `None` if no blackout affects it.
///
/// It is not due until its replacement would live to a window that the NodeClaim itself doesn't reach. Otherwise new
/// nodes would be replaced again and again.
fn before_blackout(rules: &Rules<'_>, life: &Life<'_>) -> Option<Time> {
    let Rules { settings, schedule, cadence, now, .. } = rules;
    if schedule.blackouts.is_empty() {
        return None;
    }
    let (created, latest) = (life.claim.metadata.creation_timestamp?, life.latest_start()?);
    let low = soonest(schedule.chances_run_low(*now, latest, settings.min_rotation_chances, *cadence), life.turn)?;
    let gains = later(created, schedule.opening_after(latest)? - latest);
    Some(low.max(gains))
}
