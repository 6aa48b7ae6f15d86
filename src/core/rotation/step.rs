//! A step: the state of a pool, the writes in their order, and the message about each.

use std::{collections::BTreeMap, fmt};

use serde::Serialize;

use super::notice::{Notice, Regarding};
use crate::{
    api::{
        events::Reason,
        karpenter::NodePool,
        shared::Shared,
        state::{Due, State},
        time::Time,
        totals::Totals,
    },
    candidates::{Bucket, Candidate},
    effect::{Effect, PoolWrite},
    policy::Way,
    schedule::{derive::Derivation, findings::Finding, window::Occurrence},
};

#[derive(Debug, Clone, PartialEq)]
pub struct Step {
    /// The state of the pool, with the discoveries of the move.
    pub assessment: Box<Assessment>,
    /// A word and a sentence for people.
    pub action: Action,
    /// Bookkeeping beside the rotation: each write by itself, before the others.
    pub aside: Vec<Planned>,
    pub effects: Vec<Planned>,
    /// The candidate, if the step starts a rotation.
    pub starts: Option<Candidate>,
    /// Conditions to tell, even if no write lands.
    pub conditions: Vec<Notice>,
    /// The next moment at which time alone can change the step; `None` for never.
    pub wake_at: Option<Time>,
    /// Why the pool counts as failed in this pass although its effects may land, such as an object that can't be read.
    pub error: Option<String>,
}

/// The answer of one state's function: the writes about one rotation, and discoveries about the pool. Fields that
/// [`Step`] has, too, are the same there.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Move {
    pub action: Action,
    pub effects: Vec<Planned>,
    pub conditions: Vec<Notice>,
    pub starts: Option<Candidate>,
    pub wake_at: Option<Time>,
    pub error: Option<String>,
    pub gate: Option<Gate>,
    /// Candidates that this pass found to be none, with their right bucket.
    pub left_out: BTreeMap<String, Bucket>,
    /// Why the rotation in flight doesn't go on yet.
    pub waiting_for: String,
    pub drain: Drain,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Drain {
    #[default]
    AsExpected,
    /// Longer than estimated.
    Blocked,
    /// Past its bound.
    Stuck,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Action {
    /// Kebab-case code, such as `start`, `hold`, `await-surge`, `rollback`, `await-drain`, `complete`, `idle`.
    pub code: &'static str,
    pub detail: String,
}

/// A write in a step, with the continuation after each result.
#[derive(Debug, Clone, PartialEq)]
pub struct Planned {
    pub effect: Effect,
    /// Told when it lands, and only then.
    pub say: Option<Say>,
    /// Whether the next effect follows if the object is gone. Else the rest is left for the next pass.
    pub gone_is_fine: bool,
    /// In [`Step::aside`]: whether it is left out after an earlier write has failed.
    pub needs_earlier: bool,
    pub on_refused: OnRefused,
}

/// The consequences of a refusal. The notice is told with the server's words added.
#[derive(Debug, Clone, PartialEq)]
pub enum OnRefused {
    /// The other writes don't need this one.
    GoOn(Box<Notice>),
    /// These writes take the place of the rest; most undo the earlier ones. The pool counts as failed in this pass.
    Instead(Option<Box<Notice>>, Vec<Planned>),
}

/// The Events or the log line about a write that landed.
#[derive(Debug, Clone, PartialEq)]
#[allow(unpredictable_function_pointer_comparisons, reason = "only tests compare steps")]
pub enum Say {
    Notices(Vec<Notice>),
    Log(String),
    /// An Event that depends on the NodePool as the write found it.
    Found(fn(&NodePool, &Effect) -> Option<Notice>),
}

impl From<Notice> for Say {
    fn from(notice: Notice) -> Self {
        Self::Notices(vec![notice])
    }
}

#[derive(Debug, Clone, PartialEq, Default)]
pub struct Assessment {
    pub pool: String,
    pub policy: Option<String>,
    pub conflict: Vec<String>,
    /// Whether any policy matches: ungoverned pools have no series.
    pub governed: bool,
    /// Whether it can't be judged. Its counters are pushed all the same, because the Pushgateway would forget them.
    pub unjudged: bool,
    pub census: BTreeMap<Bucket, usize>,
    /// Eligible ones, in order.
    pub candidates: Vec<Candidate>,
    /// When the NodeClaims that are eligible or in backoff were triggered.
    pub outstanding: Vec<Time>,
    /// By the template of the pool.
    pub derivation: Option<Derivation>,
    pub findings: Vec<Shared<Finding>>,
    pub gates: Vec<Gate>,
    /// The occurrence that is open now.
    pub window: Option<Occurrence>,
    pub next_window: Option<Time>,
    /// `None` if the freeze can't be read, too.
    pub freeze_until: Option<Time>,
    /// NodeClaims whose lifetime is no longer than their lead time.
    pub short_lead: usize,
    /// The earliest deadline of a NodeClaim that is not being deleted.
    pub next_deadline: Option<Time>,
    pub retry_count: u32,
    /// The next moment at which a NodeClaim changes its bucket by time alone.
    pub next_change: Option<Time>,
    /// The rotation by placeholder.
    pub in_flight: Option<InFlight>,
    /// The rotations by Karpenter.
    pub marked: Vec<InFlight>,
    /// The worst of them all.
    pub drain: Drain,
    /// NodeClaims that are due and not being deleted, by their reason.
    pub due: BTreeMap<Due, usize>,
    pub is_mark_ignored: bool,
    pub drift: Drift,
    /// The durable totals as they were read.
    pub totals: Totals,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Gate {
    pub code: GateCode,
    pub detail: String,
    /// When it opens by itself, where that is known.
    pub until: Option<Time>,
}

/// `gates::closed` collects them in this order. Their names for people are in kebab case.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum GateCode {
    Conflict,
    InvalidPolicy,
    Finding,
    Suspended,
    Deleting,
    PoolNotReady,
    StaticPool,
    StillDraining,
    MaxInFlight,
    WindowClosed,
    Blackout,
    Frozen,
    Cooldown,
    FailurePause,
    Staggered,
    /// This one and the next are found by a try to start.
    Refused,
    Headroom,
    PodStranded,
    NoLaunches,
}

impl fmt::Display for GateCode {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}

impl Gate {
    /// One that doesn't open by itself.
    pub fn new(code: GateCode, detail: String) -> Self {
        Self { code, detail, until: None }
    }

    /// Whether it takes marks back. The other gates only space out starts.
    pub fn stops_karpenter(&self) -> bool {
        !matches!(self.code, GateCode::StillDraining | GateCode::MaxInFlight | GateCode::Cooldown | GateCode::Staggered)
    }

    /// Karpenter replaces drifted nodes of static pools, too.
    pub fn stops_drift(&self) -> bool {
        self.stops_karpenter() && self.code != GateCode::StaticPool
    }

    /// Whether it stays closed until somebody acts. No forecast counts on a window behind it, and none counts as missed.
    pub fn is_lasting(&self) -> bool {
        self.until.is_none() && !matches!(self.code, GateCode::StillDraining | GateCode::MaxInFlight | GateCode::NoLaunches)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct InFlight {
    pub claim: String,
    pub node: Option<String>,
    pub state: State,
    /// Since when it is in that state.
    pub since: Option<Time>,
    /// When the rotation began; none in the pass that begins it.
    #[serde(skip)]
    pub begun: Option<Time>,
    pub waiting_for: String,
    pub by: Way,
    #[serde(rename = "reason")]
    pub due: Option<Due>,
    #[serde(skip)]
    pub drain: Drain,
}

/// The state of `driftInWindows`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Drift {
    #[default]
    Off,
    Open,
    Closed,
    /// Closed, because new nodes drift, too.
    Endless,
    /// The budgets can't be written.
    NotHeld,
}

impl Assessment {
    pub fn flights(&self) -> impl Iterator<Item = &InFlight> {
        self.in_flight.iter().chain(&self.marked)
    }

    /// Moves these candidates to their right bucket.
    fn leave_out(&mut self, left_out: &BTreeMap<String, Bucket>) {
        self.candidates.retain(|candidate| !left_out.contains_key(&candidate.claim));
        for bucket in left_out.values() {
            *self.census.entry(*bucket).or_default() += 1;
            if let Some(eligible) = self.census.get_mut(&Bucket::Eligible) {
                *eligible = eligible.saturating_sub(1);
            }
        }
        self.census.retain(|_, count| *count > 0);
    }
}

impl Step {
    /// The step that makes this move on a pool as it was seen.
    pub fn new(mut seen: Box<Assessment>, aside: Vec<Planned>, made: Move) -> Self {
        let Move { action, effects, conditions, starts, wake_at, error, gate, left_out, waiting_for, drain } = made;
        seen.gates.extend(gate);
        seen.leave_out(&left_out);
        if let Some(in_flight) = &mut seen.in_flight {
            (in_flight.waiting_for, in_flight.drain) = (waiting_for, drain);
        }
        seen.drain = seen.flights().map(|flight| flight.drain).max().unwrap_or_default();
        Self { assessment: seen, action, aside, effects, starts, conditions, wake_at, error }
    }

    /// Takes the start back, for this reason.
    pub fn hold_back(&mut self, gate: Gate) {
        let Move { action, gate, .. } = Move::gated(gate);
        self.assessment.gates.extend(gate);
        (self.action, self.starts, self.wake_at, self.error) = (action, None, None, None);
        self.aside.retain(|planned| !matches!(planned.effect, Effect::Pool(_, PoolWrite::SettleWindows { .. })));
        self.effects.clear();
    }
}

impl Move {
    /// Does nothing yet.
    pub fn new(code: &'static str, detail: impl Into<String>) -> Self {
        Self { action: Action { code, detail: detail.into() }, ..Self::default() }
    }

    /// Can't be decided: the pool counts as failed in this pass.
    pub fn failed(error: String) -> Self {
        Self { error: Some(error.clone()), ..Self::new("hold", error) }
    }

    /// Starts nothing, for this reason.
    pub fn gated(gate: Gate) -> Self {
        Self { gate: Some(gate.clone()), ..Self::new("gated", format!("no start ({}): {}", gate.code, gate.detail)) }
    }

    pub fn idle() -> Self {
        Self::new("idle", "no eligible candidate")
    }

    /// Leaves out the candidate that is the subject of this notice.
    pub fn passing(notice: Notice, bucket: Bucket) -> Self {
        let passing = Self::new("idle", &notice.message);
        Self { left_out: [(notice.subject.clone(), bucket)].into(), conditions: vec![notice], ..passing }
    }

    /// A start would be refused: nothing is touched, and the pool has not failed.
    pub fn refused(notice: Notice) -> Self {
        let gate = Gate::new(GateCode::Refused, notice.message.clone());
        Self { conditions: vec![notice], ..Self::gated(gate) }
    }

    /// Takes over the discoveries about a candidate that passed, unless this move starts with it after all.
    pub fn absorb(&mut self, passed: Self) {
        if self.starts.as_ref().is_some_and(|started| passed.left_out.contains_key(&started.claim)) {
            return;
        }
        self.error = self.error.take().or(passed.error);
        self.left_out.extend(passed.left_out);
        for notice in passed.conditions {
            if !self.conditions.iter().any(|told| (told.reason, &told.subject) == (notice.reason, &notice.subject)) {
                self.tell(notice);
            }
        }
    }

    /// The same move, which waits for this.
    pub fn waiting(mut self, detail: String) -> Self {
        self.waiting_for.clone_from(&detail);
        self.action.detail = detail;
        self
    }

    /// The same, and tells it.
    pub fn waiting_on(mut self, notice: Notice) -> Self {
        let detail = notice.message.clone();
        self.tell(notice);
        self.waiting(detail)
    }

    pub fn tell(&mut self, notice: Notice) {
        self.conditions.push(notice);
    }
}

impl Planned {
    /// An effect after which only `Landed` and `Already` go on.
    pub fn new(effect: Effect) -> Self {
        Self { effect, say: None, gone_is_fine: false, needs_earlier: false, on_refused: OnRefused::Instead(None, Vec::new()) }
    }

    /// A write on the NodePool. While the API server refuses it, no other rotation can be noted there.
    pub fn on_pool(pool: &NodePool, write: PoolWrite) -> Self {
        let name = &pool.metadata.name;
        let message = format!("No node of NodePool {name} can be replaced, because the API server refuses to have the NodePool annotated");
        let notice = Notice::new(Reason::NodePoolRefused, Regarding::pool(&pool.metadata), name, message);
        Self::new(Effect::Pool(name.clone(), write)).refused(Some(notice), Vec::new())
    }

    pub fn say(self, say: impl Into<Say>) -> Self {
        Self { say: Some(say.into()), ..self }
    }

    /// Goes on where the object is gone: there is nothing to undo.
    pub fn gone_is_fine(self) -> Self {
        Self { gone_is_fine: true, ..self }
    }

    /// If it is refused: tells the one, and does the other in place of the rest.
    pub fn refused(self, tell: Option<Notice>, instead: Vec<Self>) -> Self {
        Self { on_refused: OnRefused::Instead(tell.map(Box::new), instead), ..self }
    }

    /// The writes in place of the rest if it is refused.
    pub fn instead(&self) -> &[Self] {
        if let OnRefused::Instead(_, writes) = &self.on_refused { writes } else { &[] }
    }

    /// If it is refused: tells that, and goes on with the rest.
    pub fn dispensable(self, tell: Notice) -> Self {
        Self { on_refused: OnRefused::GoOn(tell.into()), ..self }
    }
}
