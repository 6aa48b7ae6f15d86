//! A step: the writes of one pass on one pool, in their order, and the report about the pool.

use crate::{
    api::{history::History, state::State},
    candidates::Candidate,
    rotation::{blockers::blocker::Blocker, notice::Notice},
    schedule::window::Occurrence,
};

mod action;
mod assessment;
mod planned;
mod shares;
mod wait;

pub use action::Action;
pub use assessment::{Assessment, Drain, Drift, InFlight};
pub use planned::{OnLanded, OnRefused, Planned};
pub use shares::{Share, Shares};
pub use wait::{Awaited, Wait};

/// The fields with writes stand in the order in which they are sent.
#[derive(Debug, Clone, PartialEq)]
pub struct Step {
    /// Only real passes have one. It stands alone.
    pub history: Option<Box<Entry>>,
    /// Bookkeeping, and all that stops Karpenter. Each write stands alone.
    pub before: Vec<Planned>,
    /// One list for each of [`Assessment::in_flight`]. A write needs the earlier ones of its list, and the start needs all.
    pub running: Vec<Vec<Planned>>,
    pub start: Option<Start>,
    /// Writes that launch nodes ahead. They and `opening` are left out if an earlier write has failed.
    pub after: Vec<Planned>,
    pub opening: Option<Opening>,
    pub assessment: Box<Assessment>,
    pub action: Action,
    /// The action as a sentence.
    pub detail: String,
    /// Recorded even if no write lands. [`Step::events`] adds those of the start.
    pub events: Vec<Notice>,
    pub wait: Wait,
    /// Why the pool counts as failed in this pass although its writes may land.
    pub error: Option<String>,
}

/// The part that a pass adds to the history of a pool.
#[derive(Debug, Clone, PartialEq)]
pub struct Entry {
    /// The history after the write.
    pub history: History,
    /// The last window that the write closes.
    pub closed: Option<Occurrence>,
    /// `None` if there is nothing to add.
    pub write: Option<Planned>,
    /// Recorded before the write, because a pass may die after it. The API server refuses a second one.
    pub events: Vec<Notice>,
}

/// The beginning of one rotation by placeholder, or of several by Karpenter.
#[derive(Debug, Clone, PartialEq)]
pub struct Start {
    /// The most urgent one.
    pub candidate: Candidate,
    /// The number of rotations that begin.
    pub slots: usize,
    /// Of the PodDisruptionBudgets, beside the nodes in flight.
    pub shares: Shares,
    pub command: Command,
}

/// The write that lets Karpenter replace more drifted nodes. Karpenter begins at once, so it comes last.
#[derive(Debug, Clone, PartialEq)]
pub struct Opening {
    /// The slots of `--max-in-flight` that it takes.
    pub slots: usize,
    pub write: Planned,
}

/// The next writes of one rotation.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Command {
    pub action: Action,
    pub detail: String,
    pub effects: Vec<Planned>,
    pub events: Vec<Notice>,
    pub wait: Wait,
    pub error: Option<String>,
    /// Why the rotation doesn't go on yet.
    pub waiting_for: String,
    pub drain: Drain,
}

/// A rule's bookkeeping beside the rotations. Each write stands alone.
#[derive(Debug, Clone, PartialEq)]
pub struct Bookkeeping {
    pub writes: Vec<Planned>,
    pub events: Vec<Notice>,
    pub wait: Wait,
}

impl Step {
    /// The writes of the rotations: those of the ones in flight, then those of the start.
    pub fn effects(&self) -> impl Iterator<Item = &Planned> {
        let start = self.start.iter().flat_map(|start| &start.command.effects);
        self.running.iter().flatten().chain(start)
    }

    /// The writes after those of the rotations.
    pub fn last_writes(&self) -> impl Iterator<Item = &Planned> {
        self.after.iter().chain(self.opening.iter().map(|opening| &opening.write))
    }

    pub fn writes(&self) -> impl Iterator<Item = &Planned> {
        self.before.iter().chain(self.effects()).chain(self.last_writes())
    }

    pub fn events(&self) -> impl Iterator<Item = &Notice> {
        let start = self.start.iter().flat_map(|start| &start.command.events);
        start.chain(&self.events)
    }

    /// The part that is safe while no clock can be trusted. A rotation that has begun needs no window, and a wrong time
    /// can only roll it back early. But a wrong time could end a freeze, begin a retry, open a budget, or allow a
    /// deletion without a replacement.
    pub fn without_clock(&self) -> Option<Self> {
        let has_begun = |flight: &InFlight| matches!(flight.state, State::Pending | State::Draining);
        let is_safe = |flight: &InFlight| match flight.next {
            Action::Complete | Action::Rollback | Action::AwaitDrain => true,
            Action::AwaitSurge | Action::Drain => has_begun(flight) && self.assessment.freeze_until.is_none(),
            Action::Idle | Action::Ungoverned | Action::Gated | Action::Undecided | Action::AwaitKarpenter => false,
            Action::Start | Action::ForcefulFallback | Action::Retry => false,
            Action::Account | Action::Release | Action::Expire | Action::GovernanceLost => false,
        };
        let safe = self.only(is_safe);
        safe.assessment.in_flight.iter().any(is_safe).then_some(Self { before: Vec::new(), ..safe })
    }

    /// The bookkeeping, and the writes of these rotations by placeholder. Nothing starts.
    pub fn only(&self, is_wanted: impl Fn(&InFlight) -> bool) -> Self {
        let flights = self.assessment.in_flight.iter().zip(&self.running);
        let running = flights.map(|(flight, writes)| if is_wanted(flight) { writes.clone() } else { Vec::new() }).collect();
        Self { history: None, running, start: None, after: Vec::new(), opening: None, ..self.clone() }
    }
}

impl Command {
    /// Has no writes yet.
    pub fn new(action: Action, detail: impl Into<String>) -> Self {
        Self { action, detail: detail.into(), ..Self::default() }
    }

    /// Starts nothing, because of this gate.
    pub fn gated(gate: &Blocker) -> Self {
        Self::new(Action::Gated, format!("no rotation can start ({}): {}", gate.code, gate.detail))
    }

    /// The same command, which waits for this.
    pub fn waiting(mut self, detail: String) -> Self {
        self.waiting_for.clone_from(&detail);
        self.detail = detail;
        self
    }

    /// The same, with an Event.
    pub fn waiting_on(mut self, notice: Notice) -> Self {
        let detail = notice.message.clone();
        self.events.push(notice);
        self.waiting(detail)
    }
}

impl Default for Bookkeeping {
    fn default() -> Self {
        Self { writes: Vec::new(), events: Vec::new(), wait: Wait::NOTHING }
    }
}

impl Bookkeeping {
    pub fn append(&mut self, other: Self) {
        self.writes.extend(other.writes);
        self.events.extend(other.events);
        self.wait = std::mem::take(&mut self.wait).and(other.wait);
    }
}
