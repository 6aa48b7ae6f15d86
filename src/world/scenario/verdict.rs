//! Decides whether the forecast of a NodePool is safe. This verdict determines the first line of `simulate` and of
//! `init`, and the exit code of `init`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::Range,
};

use chrono::TimeDelta;
use noderotation_core::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        keys,
        safe_text::list_first,
        time::{Time, later},
    },
    candidates::is_opted_out,
    policy::drift::{is_built_in, keeps_nodes},
    rotation::notice::{CORDONED_FOR_PRIMARIES, Notice},
    schedule::findings::{Code, Finding, Level},
};
use serde::Serialize;

use super::{Played, Rule, Scenario};
use crate::world::history::{Entry, Event};

/// How long after a window a drain for drift still counts as inside it. Karpenter may start a replacement in the
/// window's last minute, and drains once the new node is Ready.
pub(crate) const AFTER_WINDOW: TimeDelta = TimeDelta::minutes(30);
/// An expiration is excused only within this much of the first window. A window of several days would excuse too many.
const LONGEST_FIRST_WINDOW: TimeDelta = TimeDelta::days(1);
/// The maximum number of NodeClaims that a message lists.
const NAMED: usize = 3;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Verdict {
    /// The avoidable problem; `None` if the NodePool is safe.
    pub trouble: Option<Trouble>,
    /// The problems that no policy can fix, each with its message.
    pub exceptions: BTreeMap<Exception, String>,
    /// The Pod that the message about held nodes gives as an example.
    pub holding_pod: Option<String>,
}

/// A problem that other settings or other windows could fix.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trouble {
    DriftOutside(usize),
    Finding(Code),
    Expired(usize),
    TooOld(usize),
    /// Only `init` reports this: it simulates the NodePool as if it were repaired.
    NoLaunches,
    /// Only `init` reports this: the NodePool is at its limits, although no node expires in the forecast.
    NoRoom,
}

/// A problem that no policy can fix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Exception {
    WorkloadNotBack,
    ForcedDrains,
    HeldNodes,
    BeforeFirstWindow,
    OldAlready,
    StaticPool,
    BuiltInDrift,
    /// The policy has `suspend`. Only `init` reports this: it keeps the field, but simulates the policy without it.
    Suspended,
    /// Only `init` reports this: placeholders can't serve the NodePool, so no generated policy selects it.
    LeftToKarpenter,
}

impl fmt::Display for Trouble {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DriftOutside(nodes) => write!(formatter, "{nodes} of its nodes are replaced for drift outside the windows"),
            Self::Finding(Code::MaxAgeNotKept) => formatter.write_str("its windows can't keep nodes younger than maxAge"),
            Self::Finding(Code::StaticNodePool) => formatter.write_str("it is static, so none of its nodes is rotated"),
            Self::Finding(code) if code.level() == Level::Fatal => formatter.write_str("a fatal finding blocks all of its rotations"),
            Self::Finding(Code::ThroughputBelowArrival | Code::ThroughputBurstShortfall) => {
                formatter.write_str("its windows are too short to replace all nodes")
            }
            Self::Finding(code) => write!(formatter, "it has the finding {}", code.name()),
            Self::Expired(nodes) => write!(formatter, "Karpenter expires {nodes} of its nodes"),
            Self::TooOld(nodes) => write!(formatter, "{nodes} of its nodes exceed maxAge"),
            Self::NoLaunches => formatter.write_str("it can't launch nodes. The figures assume that you fix that"),
            Self::NoRoom => formatter.write_str("its spec.limits leaves no room for a replacement node"),
        }
    }
}

impl Verdict {
    /// Merges the verdict of another forecast for the same NodePool into this one. Existing entries take precedence.
    pub(crate) fn add(&mut self, other: &Self) {
        self.trouble = self.trouble.or(other.trouble);
        if !self.exceptions.contains_key(&Exception::HeldNodes) {
            self.holding_pod.clone_from(&other.holding_pod);
        }
        for (kind, message) in &other.exceptions {
            self.exceptions.entry(*kind).or_insert_with(|| message.clone());
        }
    }
}

/// Decides from a NodePool's simulated run and its findings whether it is safe, and which unavoidable problems remain.
pub(super) fn evaluate(scenario: &Scenario, rule: &Rule<'_>, played: &Played, findings: &[Finding]) -> Verdict {
    let case = VerdictInput { scenario, rule, played, held: held_claims(rule, played) };
    let trouble = case.trouble(findings);
    Verdict { trouble, exceptions: case.exceptions(trouble), holding_pod: case.example_hold().and_then(|event| event.pod.clone()) }
}

/// Whether the forecast shows that a finding about throughput is harmless. That requires simulating a whole node
/// lifetime; for a burst, one that starts with a new node image, which gives all nodes the same age.
pub(super) fn disproves(scenario: &Scenario, rule: &Rule<'_>, verdict: &Verdict, finding: &str) -> bool {
    let life = rule.derivation.expire_after.into_iter().chain(rule.derivation.max_age).min();
    let lasts_a_life = |since: Time| life.is_some_and(|life| later(since, life) <= scenario.until);
    let is_simulated = (finding == Code::ThroughputBelowArrival.name() && lasts_a_life(scenario.from))
        || (finding == Code::ThroughputBurstShortfall.name() && scenario.model.drift_at.is_some_and(lasts_a_life));
    is_simulated && verdict.trouble.is_none()
}

/// Returns the period in which each NodeClaim exists, cut off at `until`.
pub(super) fn lifetimes<'a>(rule: &Rule<'a>, history: &'a [Entry], until: Time) -> BTreeMap<&'a str, Range<Time>> {
    let mut lives: BTreeMap<&str, Range<Time>> = rule.pool.claims().map(|(claim, created)| (claim, created..until)).collect();
    lives.extend(rule.pool.hanging.iter().map(|(claim, created)| (claim.as_str(), *created..until)));
    for entry in history {
        match entry.event {
            Event::Launched => drop(lives.insert(&entry.claim, entry.at..until)),
            Event::Gone | Event::LaunchFailed => lives.get_mut(entry.claim.as_str()).into_iter().for_each(|life| life.end = entry.at),
            _ => {}
        }
    }
    lives
}

/// Returns the NodeClaims that no policy gets replaced: those that opted out, are not Ready, are stuck draining, or
/// were held in the run.
fn held_claims<'a>(rule: &Rule<'a>, played: &'a Played) -> BTreeSet<&'a str> {
    let is_unready = |claim: &NodeClaim| claim.is("Initialized") && !claim.is("Ready");
    let left_alone = rule.pool.given.iter().filter(|given| is_opted_out(&given.node) || is_unready(&given.claim));
    let hanging = rule.pool.hanging.iter().map(|(claim, _)| claim);
    left_alone.map(|given| &given.claim.metadata.name).chain(hanging).chain(played.held.keys()).map(String::as_str).collect()
}

/// Everything that the verdict on one NodePool is based on.
struct VerdictInput<'a> {
    scenario: &'a Scenario,
    rule: &'a Rule<'a>,
    played: &'a Played,
    held: BTreeSet<&'a str>,
}

impl VerdictInput<'_> {
    /// Returns the NodePool's most important problem that other settings or windows could fix, or `None` if it is safe.
    fn trouble(&self, findings: &[Finding]) -> Option<Trouble> {
        let pool = &self.rule.pool.pool;
        let is_near_window = |at: Time| self.rule.open.iter().any(|window| (window.start..later(window.end, AFTER_WINDOW)).contains(&at));
        let strays = self.events(Event::Drifted).filter(|entry| !is_near_window(entry.at) && !is_built_in(pool)).count();
        let is_fatal = |code: &Code| match code {
            Code::MaxAgeNotKept => true,
            // Each AMI update gives all its nodes the same age, so a forecast without an expiration was only lucky.
            Code::ThroughputBelowArrival | Code::ThroughputBurstShortfall => is_built_in(pool),
            _ => code.level() == Level::Fatal,
        };
        let is_avoidable = |entry: &&Entry| !self.held.contains(entry.claim.as_str()) && !self.is_before_first_window_closes(entry);
        let expired = self.events(Event::Expired).filter(is_avoidable).count();
        let too_old = self.too_old().filter(|created| !self.is_due_at_first(*created)).count();
        if strays > 0 {
            Some(Trouble::DriftOutside(strays))
        } else if pool.spec.replicas.is_some() {
            None
        } else if let Some(code) = findings.iter().map(|finding| finding.code).find(is_fatal) {
            Some(Trouble::Finding(code))
        } else if expired > 0 {
            Some(Trouble::Expired(expired))
        } else {
            (too_old > 0).then_some(Trouble::TooOld(too_old))
        }
    }

    /// Returns the NodePool's problems that no policy can fix, each with its message.
    fn exceptions(&self, trouble: Option<Trouble>) -> BTreeMap<Exception, String> {
        let pool = &self.rule.pool.pool;
        let mut found = BTreeMap::new();
        let mut add = |kind, message: &str| drop(found.insert(kind, message.to_owned()));
        if is_built_in(pool) {
            add(
                Exception::BuiltInDrift,
                "After an AMI update, its nodes are replaced at any hour, because EKS manages its disruption budgets. Use your own NodePool.",
            );
        }
        if let Some(met) = self.played.conditions.get(Reason::WorkloadNotBack.about().name) {
            add(Exception::WorkloadNotBack, &met.message);
        }
        // An avoidable problem may be the cause of forced drains.
        if let (forced @ 1.., None) = (self.events(Event::Forced).count(), trouble) {
            add(
                Exception::ForcedDrains,
                &format!("Karpenter forcibly deletes Pods in {forced} of its drains, because of terminationGracePeriod."),
            );
        }
        if pool.spec.replicas.is_some() && !self.rule.policy.is_some_and(|policy| keeps_nodes(pool, &policy.settings)) {
            let message = "It is a static NodePool, so Karpenter launches no replacement node in advance, and its nodes expire.";
            add(Exception::StaticPool, message);
            return found;
        }
        if !self.held.is_empty() {
            let unmovable = || format!("A Node that has {} or is not Ready is not rotated.", keys::DO_NOT_DISRUPT);
            let hanging = self
                .rule
                .pool
                .hanging
                .first()
                .map(|(claim, _)| format!("{claim} has expired, and its drain is stuck: `noderotation status` shows why."));
            let example = hanging.or_else(|| self.example_hold().map(|event| event.message.clone())).unwrap_or_else(unmovable);
            let claims = list_first(self.named_held(), NAMED);
            let end = if self.rule.derivation.expire_after.is_some() { "expire" } else { "keep their node image (AMI) for good," };
            let mut message = format!("These nodes are held, so they may {end} or be forcibly drained: {claims}. {example}");
            if self.events(Event::Started).any(|entry| entry.detail.contains(CORDONED_FOR_PRIMARIES)) {
                message += " The forecast assumes that no operator moves a primary when its node is cordoned. If yours does, as \
                    CloudNativePG does, its node is replaced when it is due.";
            }
            add(Exception::HeldNodes, &message);
        }
        if let early @ 1.. = self.events(Event::Expired).filter(|entry| self.is_before_first_window_closes(entry)).count() {
            let message =
                format!("Karpenter expires {early} of its nodes before the first window closes. `noderotation open` opens a window now.");
            add(Exception::BeforeFirstWindow, &message);
        }
        if let old @ 1.. = self.too_old().filter(|created| self.is_due_at_first(*created)).count() {
            add(Exception::OldAlready, &format!("{old} of its nodes are already so old that they exceed maxAge before they are replaced."));
        }
        found
    }

    /// Returns the held NodeClaims in the order in which a message names them.
    fn named_held(&self) -> Vec<&str> {
        // The successors of a held node are held as well, but exist only in the simulation.
        let is_launched = |claim: &&str| self.events(Event::Launched).any(|entry| entry.claim == *claim);
        let (launched, given): (Vec<&str>, Vec<&str>) = self.held.iter().copied().partition(is_launched);
        let mut named = if given.is_empty() { launched } else { given };
        // Nodes that expire come first, so that they are named and explained.
        named.sort_by_cached_key(|claim| self.events(Event::Expired).position(|entry| entry.claim == *claim).unwrap_or(usize::MAX));
        named
    }

    /// Returns the Event that serves as the example of a held node. There is none if a stuck drain is the example.
    fn example_hold(&self) -> Option<&Notice> {
        self.named_held().into_iter().find_map(|claim| self.played.held.get(claim)).filter(|_| self.rule.pool.hanging.is_empty())
    }

    /// Returns the history entries of this kind of event.
    fn events(&self, event: Event) -> impl Iterator<Item = &Entry> {
        self.played.history.iter().filter(move |entry| entry.event == event)
    }

    /// Returns whether an event happens before the first window closes. No setting can give its node a whole window.
    fn is_before_first_window_closes(&self, entry: &Entry) -> bool {
        let Some(first) = self.rule.open.first() else { return false };
        let longest = if self.rule.schedule.always_open { TimeDelta::zero() } else { LONGEST_FIRST_WINDOW };
        entry.at < first.end.min(later(first.start, longest))
    }

    /// Returns the creation time of each node that exceeds `maxAge` and is not held.
    fn too_old(&self) -> impl Iterator<Item = Time> {
        let lives = self.rule.derivation.max_age.map(|most| (most, lifetimes(self.rule, &self.played.history, self.scenario.until)));
        let too_old = lives.into_iter().flat_map(|(most, lives)| lives.into_iter().filter(move |(_, life)| life.end - life.start > most));
        too_old.filter(|(claim, _)| !self.held.contains(claim)).map(|(_, life)| life.start)
    }

    /// Whether a node created at this time was already past its age threshold when the forecast starts, and so misses
    /// windows that the policy would give it.
    fn is_due_at_first(&self, created: Time) -> bool {
        self.rule.derivation.age_threshold.is_some_and(|age| later(created, age) < self.scenario.from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_finding_about_throughput_blames_the_length_of_the_windows() {
        let blames_windows = |code| Trouble::Finding(code).to_string().contains("too short");
        assert!(blames_windows(Code::ThroughputBelowArrival) && blames_windows(Code::ThroughputBurstShortfall));
        assert!(!blames_windows(Code::StaticNodePool));
    }
}
