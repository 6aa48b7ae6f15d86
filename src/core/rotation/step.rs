//! Defines a step: the ordered writes of one pass for one NodePool, and the report about that NodePool.

use crate::{
    api::state::State,
    candidates::Candidate,
    rotation::{blocker::Blocker, notice::Notice},
    schedule::window::Occurrence,
    stored::history::History,
};

mod action;
mod assessment;
mod intent;
mod planned;
mod shares;
mod wait;

pub use action::Action;
pub use assessment::{Assessment, Drain, Drift, InFlight, WaitKind};
pub(crate) use intent::{Intent, Next};
pub use planned::{OnLanded, OnRefused, Planned};
pub use shares::{Share, Shares};
pub use wait::{Awaited, Wait};

/// What one pass does and reports for one NodePool. The fields with writes are in the order in which they are sent.
#[derive(Debug, Clone, PartialEq)]
pub struct Step {
    /// The update of the NodePool's history, which no other write depends on. Forecasts and commands have none.
    pub history: Option<Box<Entry>>,
    /// The bookkeeping, in which each write is independent of the others.
    pub before: Vec<Planned>,
    /// The writes of each rotation in [`Assessment::in_flight`]. A write is only sent if the earlier ones in its list
    /// succeeded, and the start only if all lists did.
    pub running: Vec<Vec<Planned>>,
    /// The rotation that starts in this pass.
    pub start: Option<Start>,
    pub assessment: Box<Assessment>,
    pub action: Action,
    /// A sentence that describes the action.
    pub detail: String,
    /// Events that are recorded even if no write succeeds. [`Step::events`] adds those of the start.
    pub events: Vec<Notice>,
    pub wait: Wait,
    /// The reason why the NodePool counts as failed in this pass, even if its writes succeed.
    pub error: Option<String>,
    /// Whether the error only says that the NodePool was not checked.
    pub is_standstill: bool,
}

/// What a pass adds to the history of a NodePool.
#[derive(Debug, Clone, PartialEq)]
pub struct Entry {
    /// The history after the write.
    pub history: History,
    /// The last window that the write closes.
    pub closed: Option<Occurrence>,
    /// The write that stores the history; `None` if there is nothing to add.
    pub write: Option<Planned>,
    /// Events that are recorded before the write, because a pass may die after it. The API server rejects duplicates.
    pub events: Vec<Notice>,
}

/// The start of one rotation. It takes a slot, even for a wait for Jobs, because the pass could be killed halfway.
#[derive(Debug, Clone, PartialEq)]
pub struct Start {
    pub candidate: Candidate,
    /// What its node needs of each PDB and workload, out of what the rotations in flight leave.
    pub shares: Shares,
    pub command: Command,
}

/// The next action of one rotation, with its writes, Events and wait.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Command {
    pub action: Action,
    pub detail: String,
    pub effects: Vec<Planned>,
    pub events: Vec<Notice>,
    pub wait: Wait,
    pub error: Option<String>,
    /// What the rotation is waiting for, as a message; empty if it isn't waiting.
    pub waiting_for: String,
    pub wait_kind: WaitKind,
    pub drain: Drain,
}

/// Writes and Events of a rule that belong to no single rotation. Each write is independent of the others.
#[derive(Debug, Clone, PartialEq)]
pub struct Bookkeeping {
    pub writes: Vec<Planned>,
    pub events: Vec<Notice>,
    pub wait: Wait,
}

impl Step {
    /// Returns the writes of the rotations in flight, followed by those of the start.
    pub fn effects(&self) -> impl Iterator<Item = &Planned> {
        let start = self.start.iter().flat_map(|start| &start.command.effects);
        self.running.iter().flatten().chain(start)
    }

    /// Returns all writes in order, except the update of the history.
    pub fn writes(&self) -> impl Iterator<Item = &Planned> {
        self.before.iter().chain(self.effects())
    }

    /// Returns the Events of the start, followed by the step's other Events.
    pub fn events(&self) -> impl Iterator<Item = &Notice> {
        let start = self.start.iter().flat_map(|start| &start.command.events);
        start.chain(&self.events)
    }

    /// Returns the part of this step that is safe to perform when the clock can't be trusted; `None` if no part is.
    ///
    /// A rotation that has started needs no window, and a wrong time can only roll it back early. But a wrong time
    /// could end a freeze, start a retry, or allow a deletion without a replacement.
    pub fn without_clock(&self) -> Option<Self> {
        let has_begun = |flight: &InFlight| matches!(flight.state, State::Pending | State::Draining);
        let is_safe = |flight: &InFlight| match flight.next {
            Action::Complete | Action::Rollback | Action::AwaitDrain => true,
            Action::AwaitSurge | Action::Drain => has_begun(flight) && self.assessment.freeze_until.is_none(),
            Action::Idle | Action::Ungoverned | Action::Gated | Action::Undecided => false,
            Action::Start | Action::ForcefulFallback | Action::Retry => false,
            Action::Account | Action::Release | Action::Expire | Action::GovernanceLost => false,
        };
        let safe = self.only(is_safe);
        safe.assessment.in_flight.iter().any(is_safe).then_some(Self { before: Vec::new(), ..safe })
    }

    /// Returns a copy that keeps only the bookkeeping, and the writes of the rotations that `is_wanted`
    /// selects. It starts nothing.
    pub fn only(&self, is_wanted: impl Fn(&InFlight) -> bool) -> Self {
        let flights = self.assessment.in_flight.iter().zip(&self.running);
        let running = flights.map(|(flight, writes)| if is_wanted(flight) { writes.clone() } else { Vec::new() }).collect();
        Self { history: None, running, start: None, ..self.clone() }
    }
}

impl Command {
    /// Creates a command without writes or Events.
    pub fn new(action: Action, detail: impl Into<String>) -> Self {
        Self { action, detail: detail.into(), ..Self::default() }
    }

    /// Creates the command of a NodePool in which `gate` blocks all starts.
    pub fn gated(gate: &Blocker) -> Self {
        Self::new(Action::Gated, format!("no rotation can start ({}): {}", gate.kind, gate.detail))
    }

    /// Sets `detail` as both the description of the command and what it is waiting for.
    pub fn waiting(mut self, detail: String) -> Self {
        self.waiting_for.clone_from(&detail);
        self.detail = detail;
        self.wait_kind = WaitKind::Ordinary;
        self
    }

    /// Adds an Event, and sets its message as what the command is waiting for.
    pub fn waiting_on(mut self, notice: Notice) -> Self {
        let detail = notice.message.clone();
        self.events.push(Notice { is_awaited: true, ..notice });
        Self { wait_kind: WaitKind::Reported, ..self.waiting(detail) }
    }
}

impl Default for Bookkeeping {
    fn default() -> Self {
        Self { writes: Vec::new(), events: Vec::new(), wait: Wait::NOTHING }
    }
}

impl Bookkeeping {
    /// Adds the writes and Events of `other`, and combines the two waits.
    pub fn append(&mut self, other: Self) {
        self.writes.extend(other.writes);
        self.events.extend(other.events);
        self.wait = std::mem::take(&mut self.wait).and(other.wait);
    }
}
