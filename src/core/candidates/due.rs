//! Determines why a NodeClaim is due, and from when. The census decides whether it can be replaced then.

use chrono::TimeDelta;

use super::{Candidate, Rules, soonest};
use crate::{
    api::{
        karpenter::{NodeClaim, NodeClaimSpec},
        keys,
        state::Due,
        time::{Time, later},
    },
    policy::AgeThreshold,
    schedule::derive::Derivation,
};

/// Returns the time from which a reason applies, or `None` for never.
type Since = fn(&Rules<'_>, &Life<'_>) -> Option<Time>;

/// A claim is due for the first reason that holds.
const REASONS: [(Due, Since); 5] = [
    // First, because such a claim goes before all others, whatever its age.
    (Due::Asked, |_, life| requested_at(life.claim)),
    (Due::Restart, |rules, life| rules.restart.filter(|at| life.claim.metadata.creation_timestamp < Some(*at))),
    (Due::Age, |_, life| soonest(life.old_at(), life.turn_by_age)),
    // A blackout only brings forward what age would do.
    (Due::Blackout, before_blackout),
    // Last, because with `driftInWindows` only the other reasons let this program start.
    (Due::Drift, |rules, life| rules.settings.holds_drift().then(|| life.claim.drifted_at())?),
];

/// The time and reason for which a NodeClaim becomes due.
#[derive(Debug, Clone, Copy)]
pub(super) struct Trigger {
    /// The earliest time of any reason.
    pub at: Time,
    /// The first reason that holds now, else the one that will hold first.
    pub due: Due,
    pub is_past: bool,
}

impl Trigger {
    /// Combines two triggers. The result has the earlier time, and keeps this reason if it already applies or is
    /// earlier.
    fn or(self, next: Self) -> Self {
        if self.is_past || self.at <= next.at { Self { at: self.at.min(next.at), ..self } } else { next }
    }
}

/// The limit before which a NodeClaim must be replaced. Both make it due by the same rules.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Expiry,
    MaxAge,
}

/// A NodeClaim with the times at which it becomes due and expires. `None` means never.
pub(super) struct Life<'c> {
    pub claim: &'c NodeClaim,
    pub deadline: Option<Time>,
    pub is_short_lead: bool,
    pub trigger: Option<Trigger>,
    age_threshold: Option<TimeDelta>,
    cautious_age: Option<TimeDelta>,
    t_rot: TimeDelta,
    /// The time at which it must start so that later NodeClaims also fit into the windows before a blackout.
    turn: Option<Time>,
    /// The time at which it must start so that many NodeClaims of the same age all fit into their windows.
    turn_by_age: Option<Time>,
}

impl Life<'_> {
    pub fn is_due(&self) -> bool {
        self.trigger.is_some_and(|trigger| trigger.is_past)
    }

    /// Returns the NodeClaim as a candidate, if it has a Node and ever becomes due.
    pub fn candidate(&self, now: Time) -> Option<Candidate> {
        self.claim.node().and(self.upcoming(now))
    }

    /// Returns the NodeClaim as a candidate if it ever becomes due, even if it has no Node yet.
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

    /// Returns the time at which the NodeClaim reaches its age threshold.
    fn old_at(&self) -> Option<Time> {
        Some(later(self.claim.metadata.creation_timestamp?, self.age_threshold?))
    }

    /// Returns the latest start of a rotation that still finishes before the deadline.
    fn latest_start(&self) -> Option<Time> {
        Some(later(self.deadline?, -self.t_rot))
    }
}

impl Rules<'_> {
    /// Returns a candidate for each NodeClaim that is due now or will be later.
    pub fn upcoming(&self, claims: &[&NodeClaim]) -> Vec<Candidate> {
        self.lives(claims).iter().filter_map(|life| life.upcoming(self.now)).collect()
    }

    /// Returns whether a user has requested this NodeClaim's rotation, for now or an earlier time.
    pub fn is_asked_for(&self, claim: &NodeClaim) -> bool {
        requested_at(claim).is_some_and(|from| from <= self.now)
    }

    /// Computes when each NodeClaim becomes due, by expiration or `maxAge`. The result has the order of `claims`.
    pub(super) fn lives<'c>(&self, claims: &[&'c NodeClaim]) -> Vec<Life<'c>> {
        let mut lives = self.lives_until(claims, End::Expiry);
        if self.settings.max_age.is_some() {
            for (life, limited) in lives.iter_mut().zip(self.lives_until(claims, End::MaxAge)) {
                life.trigger = life.trigger.into_iter().chain(limited.trigger).reduce(Trigger::or);
            }
        }
        lives
    }

    /// Returns the NodeClaim's derivation, with `maxAge` in place of `expireAfter` if `end` says so.
    fn derivation_until(&self, claim: &NodeClaim, end: End) -> Derivation {
        let derivation = self.derivation(claim);
        match end {
            End::Expiry => derivation,
            End::MaxAge => Derivation { expire_after: derivation.max_age, ..derivation },
        }
    }

    /// Computes when each NodeClaim becomes due with respect to one limit, expiration or `maxAge`.
    fn lives_until<'c>(&self, claims: &[&'c NodeClaim], end: End) -> Vec<Life<'c>> {
        let is_same = |one: &NodeClaimSpec, other: &NodeClaimSpec| {
            one.expire_after == other.expire_after && one.termination_grace_period == other.termination_grace_period
        };
        let mut lives = Vec::with_capacity(claims.len());
        // Most claims have the same lifetime.
        for alike in claims.chunk_by(|one, other| is_same(&one.spec, &other.spec)) {
            let derivation @ Derivation { expire_after, age_threshold, cautious_age, t_rot, .. } = self.derivation_until(alike[0], end);
            let is_short_lead = derivation.is_short_lead();
            // No window replaces its own new nodes.
            let cautious_age = cautious_age.zip(expire_after).map(|(age, life)| age.max(self.schedule.youngest_due(life) * 2));
            lives.extend(alike.iter().map(|claim| {
                let at = |age: Option<TimeDelta>| Some(later(claim.metadata.creation_timestamp?, age?));
                Life {
                    claim,
                    deadline: at(expire_after),
                    is_short_lead,
                    trigger: None,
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

    /// Evaluates all [`REASONS`] for a NodeClaim, and returns when and why it is due.
    fn trigger(&self, life: &Life<'_>) -> Option<Trigger> {
        let triggers = REASONS.iter().filter_map(|(due, since)| {
            let at = since(self, life)?;
            // An age counts past its instant, an event at it.
            Some(Trigger { at, due: *due, is_past: at < self.now || (at == self.now && !matches!(due, Due::Age | Due::Blackout)) })
        });
        triggers.reduce(Trigger::or)
    }

    /// Assigns each NodeClaim a start time (`turn`) if a blackout lies ahead. All NodeClaims that would expire during
    /// it need the windows before it, so the times are counted back from the one with the last deadline.
    fn assign_blackout_turns(&self, lives: &mut [Life<'_>], end: End) -> Option<()> {
        let blackout = self.schedule.blackouts.ahead(self.now).next()?;
        let queue = by_latest_start(lives);
        let (last, youngest) = queue.last().filter(|(latest, _)| blackout.start < *latest)?;
        let derivation = self.derivation_until(youngest.claim, end).in_pool(self.settings, self.schedule, self.pool, queue.len());
        // No turn saves a node from a blackout that is longer than its life.
        if self.schedule.outlasting_gap(self.now, derivation.expire_after? - derivation.t_rot).is_some_and(|gap| gap.from < *last) {
            return None;
        }
        let (pace, mut next) = (derivation.throughput(self.settings, self.settings.by).turn(self.schedule), Time::MAX_UTC);
        for (latest, life) in queue.into_iter().rev() {
            next = self.schedule.open_time_before(next.min(latest), pace);
            life.turn = Some(next);
        }
        Some(())
    }

    /// Assigns each NodeClaim a start time (`turn_by_age`), so that the last of many with the same age still gets all
    /// its windows.
    ///
    /// This applies in three cases: if drift is limited to the windows, because a new AMI gives all nodes the same age;
    /// under uneven windows, where a long wait follows the last one; and for `maxAge`, which no expiration enforces.
    fn assign_age_turns(&self, lives: &mut [Life<'_>], end: End) -> Option<()> {
        let Self { settings, schedule, cadence, .. } = *self;
        let is_uneven = schedule.rhythm.is_uneven();
        if end == End::Expiry && !settings.holds_drift() && !(is_uneven && settings.age_threshold == AgeThreshold::Auto) {
            return None;
        }
        let queue = by_latest_start(lives);
        let (_, youngest) = queue.last()?;
        let derivation = self.derivation_until(youngest.claim, end).in_pool(settings, schedule, self.pool, queue.len());
        derivation.lead_time?;
        let pace = derivation.throughput(settings, settings.by).turn(schedule);
        let spare = (settings.min_rotation_chances - 1).max(0);
        let mut with_spare = Time::MAX_UTC;
        let mut without_spare = Time::MAX_UTC;
        for (latest, life) in queue.into_iter().rev() {
            with_spare = schedule.open_time_before(with_spare.min(schedule.windows_before(latest, spare, cadence)), pace);
            life.turn_by_age = self.not_too_young(life, with_spare, life.age_threshold);
            // A younger node goes only if it would otherwise be too late.
            if is_uneven {
                without_spare = schedule.open_time_before(without_spare.min(latest), pace);
                life.turn_by_age = soonest(life.turn_by_age, self.not_too_young(life, without_spare, life.cautious_age));
            }
        }
        Some(())
    }

    /// Delays `turn` until the NodeClaim has the lowest age at which it may be replaced early.
    fn not_too_young(&self, life: &Life<'_>, turn: Time, age_threshold: Option<TimeDelta>) -> Option<Time> {
        let youngest = self.schedule.earliest_turn(age_threshold?, self.settings.max_age);
        Some(turn.max(later(life.claim.metadata.creation_timestamp?, youngest)))
    }
}

/// Returns the NodeClaims that have a deadline and aren't being deleted, each with its latest start, earliest first.
fn by_latest_start<'l, 'c>(lives: &'l mut [Life<'c>]) -> Vec<(Time, &'l mut Life<'c>)> {
    let staying = lives.iter_mut().filter(|life| !life.claim.metadata.is_deleting());
    let mut queue: Vec<_> = staying.filter_map(|life| Some((life.latest_start()?, life))).collect();
    queue.sort_by_key(|(latest, _)| *latest);
    queue
}

/// Returns the time from which a user has requested this NodeClaim's rotation.
fn requested_at(claim: &NodeClaim) -> Option<Time> {
    claim.metadata.stamp(keys::ROTATE_REQUESTED).time()
}

/// Returns the time from which a blackout makes the NodeClaim due: when only `minRotationChances` windows are left, or
/// at its turn if that is earlier.
///
/// It is never due before its replacement would gain a window. Otherwise new nodes would be replaced again and again.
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
