//! Takes the census of a NodePool: counts its NodeClaims by state, and lists those that can be rotated now.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;

use super::{Bucket, Candidate, Rules, due::Life, soonest, urgency};
use crate::{
    api::{
        karpenter::{Node, NodeClaim},
        keys,
        shared::Shared,
        state::{Due, State, retry_count},
        time::{Time, later},
    },
    stored::{anchors::Anchor, slow_drains::SlowDrains},
};

const WEEK: TimeDelta = TimeDelta::days(7);

/// What a census needs besides the NodeClaims: the NodePool's Nodes, and its replacements in flight.
#[derive(Clone, Copy)]
pub struct Around<'a> {
    /// The metadata of the NodePool's Nodes, if it was read. It is used only if a NodeClaim is due.
    pub nodes: Option<&'a BTreeMap<String, Shared<Node>>>,
    pub anchors: &'a [Anchor],
    pub slow_drains: &'a SlowDrains,
}

impl Around<'_> {
    /// Whether this NodeClaim is being rotated with a placeholder.
    fn is_anchored(&self, claim: &str) -> bool {
        self.anchors.iter().any(|anchor| anchor.claim == claim)
    }
}

/// The NodeClaims of one NodePool, counted by state, with the candidates for rotation.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Census {
    pub claims: usize,
    pub buckets: BTreeMap<Bucket, usize>,
    /// The eligible NodeClaims, sorted by [`urgency`] and then by name.
    pub candidates: Vec<Candidate>,
    /// The names of the NodeClaims whose lifetime is no longer than their lead time, except those being deleted.
    pub short_lead: BTreeSet<String>,
    /// The names of the due NodeClaims, even if they are blocked.
    pub triggered: BTreeSet<String>,
    /// The number of due NodeClaims, except those in the buckets `Deleting`, `Terminal` and `Disrupting`.
    pub due: usize,
    /// The number of due NodeClaims for each reason, except those being deleted.
    pub reasons: BTreeMap<Due, usize>,
    /// Why each NodeClaim with a rotation is due, by name.
    pub anchored: BTreeMap<String, Due>,
    /// The names of the due NodeClaims whose Nodes a user has protected with `do-not-disrupt`.
    pub opted_out: BTreeSet<String>,
    /// The sorted times at which the NodeClaims that are eligible or in backoff became due. They decide whether a
    /// window was missed.
    pub outstanding: Vec<Time>,
    /// The latest starts of the NodeClaims that [are waiting](Self::is_waiting) and expire, sorted.
    pub latest_starts: Vec<Time>,
    /// The earliest deadline of a NodeClaim that isn't being deleted.
    pub next_deadline: Option<Time>,
    /// The next time at which a NodeClaim becomes due or leaves its backoff.
    pub next_change: Option<Time>,
    /// The highest retry count of any NodeClaim.
    pub retry_count: u32,
    /// The creation time of the oldest NodeClaim, even if it is draining.
    pub oldest: Option<Time>,
}

impl Census {
    /// Whether the NodeClaim is due, isn't draining yet, and is not protected by `do-not-disrupt`.
    pub fn is_waiting(&self, claim: &NodeClaim) -> bool {
        let name = &claim.metadata.name;
        self.triggered.contains(name) && !self.opted_out.contains(name) && !claim.metadata.is_deleting()
    }
}

impl Rules<'_> {
    /// Counts the NodePool's NodeClaims by state, and lists those that can be rotated now, most urgent first.
    pub fn census(&self, claims: &[&NodeClaim], mut around: Around<'_>) -> Census {
        let lives = self.lives(claims);
        if !lives.iter().any(Life::is_due) {
            around.nodes = None;
        }
        let triggered = lives.iter().filter(|life| life.is_due()).map(|life| life.claim.metadata.name.clone()).collect();
        let mut census = Census { claims: claims.len(), triggered, ..Census::default() };
        for life in &lives {
            self.count(&mut census, life, around);
        }
        census.outstanding.sort();
        census.latest_starts.sort();
        census.candidates.sort_by(|a, b| (urgency(a), &a.claim).cmp(&(urgency(b), &b.claim)));
        self.spread(&mut census, claims);
        census
    }

    /// Postpones candidates before a blackout that is longer than a node's lifetime, so that each window replaces an
    /// equal part of the NodePool. Returns `None` if no such blackout is near, or no window is open.
    ///
    /// Otherwise all nodes would be created in the last windows, and expire in the same night of the blackout.
    fn spread(&self, census: &mut Census, claims: &[&NodeClaim]) -> Option<()> {
        if self.schedule.blackouts.is_empty() || self.schedule.always_open || census.candidates.is_empty() {
            return None;
        }
        let longest = claims.iter().map(|claim| self.derivation(claim)).max_by_key(|derivation| derivation.expire_after)?;
        let life = longest.expire_after? - longest.t_rot;
        let gap = self.schedule.outlasting_gap(self.now, life)?;
        let window = self.schedule.open_at(self.now).filter(|_| gap.from < later(self.now, life))?;
        // The number of windows in a node's lifetime is extrapolated from one week: the schedule reaches back no
        // further.
        let in_week = self.schedule.chances(later(gap.from, -WEEK), gap.from, self.cadence)?.max(1);
        let windows = (in_week * life.num_seconds() / WEEK.num_seconds()).max(1);
        let per_window = claims.len().div_ceil(usize::try_from(windows).unwrap_or(usize::MAX));
        let created = |claim: &&&NodeClaim| claim.metadata.creation_timestamp.is_some_and(|created| window.start <= created);
        let mut left = per_window.saturating_sub(claims.iter().filter(created).count());
        let all = census.candidates.len();
        census.candidates.retain(|candidate| {
            let is_kept = !matches!(candidate.due, Due::Age | Due::Blackout)
                || left > 0
                || self.avoids_an_expiration(candidate, longest.t_rot, gap.to);
            left = left.saturating_sub(usize::from(is_kept));
            is_kept
        });
        let waiting = all - census.candidates.len();
        if waiting > 0 {
            *census.buckets.entry(Bucket::Eligible).or_default() -= waiting;
            *census.buckets.entry(Bucket::NotTriggered).or_default() += waiting;
            census.buckets.retain(|_, count| *count > 0);
            census.next_change = soonest(census.next_change, self.schedule.next_start(self.now));
        }
        Some(())
    }

    /// Whether replacing this node now saves one expiration before `until`, and at most `minRotationChances` windows
    /// are left to do so.
    fn avoids_an_expiration(&self, candidate: &Candidate, t_rot: TimeDelta, until: Time) -> bool {
        let Some(deadline) = candidate.deadline else { return false };
        let chances = self.schedule.chances(self.now, later(deadline, -t_rot), self.cadence);
        // Without rotations, this node and its successors expire at this interval.
        let life = (deadline - candidate.created).num_seconds().max(1);
        chances.is_none_or(|chances| chances <= self.settings.min_rotation_chances)
            && (deadline - self.now).num_seconds() <= (until - self.now).num_seconds() % life
    }

    /// Adds one NodeClaim to the counts and lists of the census.
    fn count(&self, census: &mut Census, life: &Life<'_>, around: Around<'_>) {
        let (claim, trigger) = (life.claim, life.trigger.map(|trigger| trigger.at));
        let name = &claim.metadata.name;
        let is_triggered = life.is_due();
        let bucket = self.bucket(claim, is_triggered, around);
        *census.buckets.entry(bucket).or_default() += 1;
        census.retry_count = census.retry_count.max(retry_count(&claim.metadata));
        census.oldest = soonest(census.oldest, claim.metadata.creation_timestamp);
        if is_triggered {
            census.due += usize::from(!matches!(bucket, Bucket::Deleting | Bucket::Terminal | Bucket::Disrupting));
            census.opted_out.extend((bucket == Bucket::OptedOut).then(|| name.clone()));
        }
        let due = life.trigger.filter(|_| is_triggered).map(|trigger| trigger.due);
        if around.is_anchored(name) {
            census.anchored.extend(due.map(|due| (name.clone(), due)));
        }
        if claim.metadata.is_deleting() {
            return;
        }
        if let Some(due) = due {
            *census.reasons.entry(due).or_default() += 1;
            census.latest_starts.extend(life.latest_start().filter(|_| bucket != Bucket::OptedOut));
        }
        census.next_deadline = soonest(census.next_deadline, life.deadline);
        census.short_lead.extend(life.is_short_lead.then(|| name.clone()));
        let change = match bucket {
            // A NodeClaim is due after that instant, not at it.
            Bucket::NotTriggered => trigger.map(|at| later(at, TimeDelta::seconds(1))),
            Bucket::InBackoff => self.backoff_until(claim),
            _ => None,
        };
        census.next_change = soonest(census.next_change, change);
        if matches!(bucket, Bucket::Eligible | Bucket::InBackoff) {
            census.outstanding.extend(trigger);
        }
        if bucket == Bucket::Eligible {
            census.candidates.extend(life.candidate(self.now));
        }
    }

    /// Classifies a NodeClaim by its state, for example as in flight, not Ready or eligible for rotation.
    fn bucket(&self, claim: &NodeClaim, is_triggered: bool, around: Around<'_>) -> Bucket {
        let meta = &claim.metadata;
        let state = State::of(meta);
        if around.is_anchored(&meta.name) || around.slow_drains.claims.contains_key(&meta.name) {
            return Bucket::InFlight;
        }
        if meta.is_deleting() {
            return Bucket::Deleting;
        }
        if state == State::Expired {
            return Bucket::Terminal;
        }
        if claim.is("DisruptionReason") {
            return Bucket::Disrupting;
        }
        let node = claim.node().and_then(|node| around.nodes?.get(node));
        if node.is_some_and(|node| is_opted_out(node)) {
            return Bucket::OptedOut;
        }
        let has_node = claim.node().is_some() && (around.nodes.is_none() || node.is_some());
        if !has_node || !claim.is("Ready") {
            return Bucket::NotReady;
        }
        if !is_triggered {
            return Bucket::NotTriggered;
        }
        let in_backoff = state == State::Failed && self.backoff_until(claim).is_some();
        // The sweep fails a NodeClaim that is `pending` or `draining` without an anchor on the NodePool.
        if in_backoff || matches!(state, State::Pending | State::Draining) {
            return Bucket::InBackoff;
        }
        Bucket::Eligible
    }
}

/// Whether a user, rather than noderotation, has set `do-not-disrupt` on this Node. The value must be exactly `true`.
pub fn is_opted_out(node: &Node) -> bool {
    node.metadata.annotation(keys::DO_NOT_DISRUPT) == Some("true") && node.metadata.annotation(keys::DO_NOT_DISRUPT_OWNED) != Some("true")
}
