//! Searches the candidates in order for a rotation to start.

use crate::{
    api::{events::Reason, karpenter::NodeClaim, keys},
    candidates::Candidate,
    rotation::{
        blocker::Blocker,
        blocker_table::{BlockerKind, Urgency},
        blockers::{Hold, Holds, held_event, last_moment, volumes},
        context::PoolContext,
        deadline,
        notice::Notice,
        placeholder::{self, awaiting_jobs},
        postponement,
        report::drain_warnings,
        slots::{canary, starts::Slots},
        stages::select::{self, Choice, Selected},
        state::PoolState,
        step::{Action, Awaited, Command, Intent, Next, Start, Wait},
        turn::Turn,
    },
    view::{Missing, Need},
};

mod idle;

/// The maximum number of candidates whose dry runs are sent in one round.
const DRY_RUNS: usize = 5;
/// The number of rejected dry runs after which a search waits for the NodePool's placeholders. They probably fill a quota.
const REJECTIONS: usize = 5;

/// The result of the search for a rotation to start in one NodePool.
#[derive(Default)]
pub(crate) struct Planning {
    pub start: Option<Start>,
    /// What the start does.
    pub intent: Intent,
    /// The action, Events and wait of the NodePool if no rotation is in flight. It has no writes.
    pub command: Command,
    /// A gate that only the search has found.
    pub gate: Option<Blocker>,
    /// The blockers of the candidates that were skipped.
    pub skipped: Vec<Blocker>,
    /// What the search must still read. Until then, only nodes that it has fully checked can start.
    pub unread: Missing,
    /// Whether the search has left out most candidates to stay within the limits of a pass.
    is_narrowed: bool,
}

impl Planning {
    /// Returns the result of a search that can't start anything before these facts are read.
    pub(crate) fn unfinished(unread: Missing) -> Self {
        Self { unread, ..Self::default() }
    }

    /// Whether a candidate that the search has not checked might have started.
    pub(crate) fn is_incomplete(&self) -> bool {
        self.is_narrowed || !self.unread.0.is_empty()
    }

    /// Whether nothing starts because of a limit of the pass, as opposed to a failed request.
    pub(crate) fn is_postponed(&self, context: &PoolContext<'_>) -> bool {
        self.start.is_none() && self.is_incomplete() && context.view.unread(self.unread.clone()).is_err()
    }

    /// Returns the cause of the first skip that makes the pass fail.
    pub(crate) fn error(&self) -> Option<String> {
        self.skipped.iter().find(|blocker| blocker.fails_pass()).map(|blocker| blocker.detail.clone())
    }

    /// Returns an empty result, for when the rotations in flight leave no room for a start.
    pub(crate) fn without_start() -> Self {
        Self { command: Command { wait: Wait::NOTHING, ..Command::default() }, ..Self::default() }
    }

    /// Returns why the first candidate of the search doesn't start.
    pub(crate) fn describe_delay(&self, context: &PoolContext<'_>, state: &PoolState) -> String {
        match state.blockers.gates().chain(&self.gate).chain(&self.skipped).next() {
            Some(blocker) => &blocker.detail,
            None if self.is_incomplete() => "its start has not been checked yet",
            None if canary::placeholder_limit(context, state) == 0 => "another node is the canary, and has not passed yet",
            None => "another node is replaced first",
        }
        .into()
    }

    /// Adds the blockers of candidates that the search did not reach to the skipped ones, for `plan` and `status`.
    pub(crate) fn add_preview(&mut self, skipped: Vec<Blocker>) {
        self.skipped.extend(skipped);
        self.forget_started();
    }

    /// Adds the search's Events and `more` to `events`, so that each reason and subject appears once in a step.
    pub(crate) fn add_events(&self, events: &mut Vec<Notice>, more: Vec<Notice>) {
        let of_start = self.start.iter().flat_map(|start| &start.command.events);
        let skipped = self.skipped.iter().filter_map(Blocker::event);
        for event in self.command.events.iter().cloned().chain(skipped).chain(more) {
            let is_same = |other: &Notice| other.reason == event.reason && other.subject == event.subject;
            if !of_start.clone().any(is_same) && !events.iter().any(is_same) {
                events.push(event);
            }
        }
    }

    /// Removes the blockers of the node that starts from `skipped`. A held node may start after all.
    fn forget_started(&mut self) {
        let Some(start) = &self.start else { return };
        self.skipped.retain(|skip| skip.event.as_ref().is_none_or(|event| event.subject != start.candidate.claim));
    }
}

/// Searches the candidates for one to replace. `finished` are the waits whose Jobs have finished.
pub(super) fn search(context: &PoolContext<'_>, state: &PoolState, finished: &[Candidate]) -> Result<Planning, Missing> {
    if let Some(closed) = result_if_gated(context, state)? {
        return Ok(closed);
    }
    let mut search = Search::new(context, state, finished)?;
    let unread = search.try_all_nodes().err().unwrap_or_default();
    let Search { found, skipped, slots, .. } = search;
    let lacks_slot = found.is_some() && !slots.is_any_free;
    let (start, intent) = found.filter(|_| !lacks_slot).unzip();
    let is_narrowed = postponement::is_narrowed(context);
    let mut planning = Planning { start, intent: intent.unwrap_or_default(), skipped, unread, is_narrowed, ..Planning::default() };
    planning.forget_started();
    match &planning.start {
        Some(Start { command, .. }) => {
            planning.command = Command { wait: command.wait.clone(), ..Command::new(command.action, &command.detail) };
        }
        None => (planning.command, planning.gate) = idle::explain_idle(context, state, &planning, lacks_slot),
    }
    Ok(planning)
}

/// Returns a result that starts nothing if the NodePool has no policy or a closed gate; `None` if the search can go
/// ahead.
fn result_if_gated(context: &PoolContext<'_>, state: &PoolState) -> Result<Option<Planning>, Missing> {
    let closed = |command, gate| {
        let command = Command { wait: wait_behind_gates(context, state), ..command };
        Ok(Some(Planning { command, gate, ..Planning::default() }))
    };
    if context.policy.is_none() {
        return closed(Command::new(Action::Ungoverned, "no RotationPolicy matches this NodePool"), None);
    }
    if let Some(first) = state.blockers.gates().next() {
        let details: Vec<&str> = state.blockers.gates().map(|gate| gate.detail.as_str()).collect();
        return closed(Command::gated(&Blocker::new(first.kind, details.join("; "))), None);
    }
    if context.candidates().is_empty() && context.anchors.len() == context.taken_slots() {
        return Ok(None);
    }
    // Anyone may create unscheduled Pods, so a list that can't be read blocks nothing.
    match context.view.or_default_if_failed(volumes::stranded_pod_gate(context))? {
        Some(gate) => closed(Command { events: Vec::from_iter(gate.event()), ..Command::gated(&gate.clone()) }, Some(gate)),
        None => Ok(None),
    }
}

/// Returns when a NodePool that is blocked by a gate must be looked at again.
fn wait_behind_gates(context: &PoolContext<'_>, state: &PoolState) -> Wait {
    let is_cluster_full = state.blockers.gates().any(|gate| gate.kind == BlockerKind::MaxInFlight);
    if is_cluster_full && state.window.is_some() && !context.candidates().is_empty() {
        return Wait { on: Awaited::Slot, ..state.wait() };
    }
    // A node can run out of time without any change in the cluster.
    let may_override = state.window.is_some() && state.blockers.gates().any(|gate| gate.kind.is_safeguard());
    if may_override { Wait::poll(context.horizon()) } else { state.wait() }
}

/// A candidate that waits for its turn in the search.
struct Queued<'a> {
    turn: Turn,
    selected: Selected<'a>,
    /// Its holds, if an earlier turn has found that it may start despite them.
    holds: Option<Holds>,
}

/// The progress of the search through one NodePool's candidates.
struct Search<'a> {
    context: &'a PoolContext<'a>,
    state: &'a PoolState,
    slots: Slots<'a>,
    found: Option<(Start, Intent)>,
    queue: Vec<Queued<'a>>,
    /// Nodes that can be cordoned until their Jobs have finished.
    busy: Vec<Selected<'a>>,
    skipped: Vec<Blocker>,
    missing: Missing,
    /// The number of candidates whose facts are missing.
    unknown: usize,
    /// How many of those are waiting for a dry run.
    dry_runs: usize,
    /// The number of candidates whose facts a limit of the pass has cut off.
    postponed: usize,
}

impl<'a> Search<'a> {
    fn new(context: &'a PoolContext<'a>, state: &'a PoolState, finished: &'a [Candidate]) -> Result<Self, Missing> {
        let finished = finished.iter().filter_map(|candidate| Selected::of(context, candidate));
        let queued = |selected| Queued { turn: earliest_turn(context, state, selected), selected, holds: None };
        Ok(Self {
            context,
            state,
            slots: Slots::new(context, state)?,
            found: None,
            queue: finished.chain(select::candidates(context, state)).map(queued).collect(),
            busy: Vec::new(),
            skipped: Vec::new(),
            missing: Missing::default(),
            unknown: 0,
            dry_runs: 0,
            postponed: 0,
        })
    }

    /// Tries the nodes of each turn once all before them are known. A node that proves to be held returns to the queue with
    /// another turn.
    fn try_all_nodes(&mut self) -> Result<(), Missing> {
        while let Some(nodes) = self.take_next_turn() {
            self.try_each(nodes, |search, Queued { turn, selected, holds }| match holds {
                Some(holds) => search.try_held(selected, &holds),
                None => search.try_candidate(selected, turn),
            })?;
        }
        self.try_wait_for_jobs()
    }

    /// Removes and returns the nodes with the earliest turn. All from `Held` on are returned together, to be read in one round.
    fn take_next_turn(&mut self) -> Option<Vec<Queued<'a>>> {
        let first = self.queue.iter().map(|node| node.turn).min()?;
        let mut nodes = Vec::from_iter(self.queue.extract_if(.., |node| node.turn == first || first >= Turn::Held));
        nodes.sort_by_key(|node| node.turn);
        Some(nodes)
    }

    /// Cordons one of the nodes with Jobs that the search has passed over. The wait takes no slot, so any other start only
    /// waits for one pass. The nodes take turns, because one Job may outlast every wait.
    fn try_wait_for_jobs(&mut self) -> Result<(), Missing> {
        let (context, mut busy) = (self.context, std::mem::take(&mut self.busy));
        busy.retain(|Selected { claim, .. }| awaiting_jobs::has_place(context, claim) && !self.may_take_last_room(claim));
        busy.sort_by_cached_key(|Selected { claim, .. }| {
            (!deadline::is_last_chance(context, claim), claim.metadata.stamp(keys::FAILED_AT).time())
        });
        let other = self.found.take();
        let unread = self.try_each(busy, Self::try_placeholder);
        self.found = self.found.take().or(other);
        unread
    }

    /// Whether the Jobs that a cordon displaces could take the last room in `spec.limits` from a node that is as urgent.
    fn may_take_last_room(&self, claim: &NodeClaim) -> bool {
        let next = self.found.as_ref().and_then(|(start, _)| Selected::of(self.context, &start.candidate));
        let is_needed = match deadline::is_last_chance(self.context, claim) {
            true => next.is_some_and(|next| earliest_turn(self.context, self.state, next) != Turn::Free),
            false => next.is_some() || self.skipped.iter().any(|skip| skip.is_quiet()),
        };
        is_needed && !self.slots.has_headroom_for_two(claim)
    }

    /// Tries to start the rotation of a node that is urgent enough to override its holds, or whose cordon may end them.
    fn try_held(&mut self, selected: Selected<'a>, holds: &Holds) -> Result<(), Missing> {
        if holds.may_switch_over() {
            return self.try_placeholder(selected);
        }
        let Some(Hold { overridden_by, .. }) = holds.overridden() else { return Ok(()) };
        // No more held nodes start than the remaining time requires.
        if *overridden_by == Some(Urgency::LastMoment) && last_moment::excess_nodes(self.context)?.nodes == 0 {
            return Ok(());
        }
        self.try_placeholder(selected)
    }

    /// Calls `try_one` for each candidate until a placeholder starts or enough reads are requested. The error has the
    /// reads that all of them still need.
    fn try_each<T>(
        &mut self,
        candidates: impl IntoIterator<Item = T>,
        try_one: fn(&mut Self, T) -> Result<(), Missing>,
    ) -> Result<(), Missing> {
        for selected in candidates {
            if self.found.is_some() || self.has_asked_enough() || self.awaits_quota() {
                break;
            }
            let Err(missing) = try_one(self, selected) else { continue };
            // One namespace may have used up its part of a limit. That must not hide the nodes without its Pods.
            if self.context.view.why_postponed(&missing).is_some() {
                self.postponed += 1;
            } else {
                self.unknown += 1;
            }
            self.dry_runs += usize::from(missing.0.iter().any(|need| matches!(need, Need::DryRun(_))));
            self.missing.0.extend(missing.0);
        }
        if self.missing.0.is_empty() { Ok(()) } else { Err(std::mem::take(&mut self.missing)) }
    }

    /// Returns whether this round has requested enough reads from the API server. The first candidates usually start,
    /// so only they request any. Each that doesn't adds two more.
    fn has_asked_enough(&self) -> bool {
        let least = (2 * (self.skipped.len() + self.postponed)).max(1);
        self.unknown >= least || self.dry_runs == DRY_RUNS
    }

    /// Whether further dry runs would probably be rejected for as long as the NodePool has a placeholder.
    fn awaits_quota(&self) -> bool {
        let mut rejected = self.skipped.iter().filter(|skip| skip.kind == BlockerKind::Refused);
        placeholder::surging(self.context) > 0 && rejected.nth(REJECTIONS - 1).is_some()
    }

    /// Checks a candidate, and then starts, postpones or skips it.
    fn try_candidate(&mut self, selected: Selected<'a>, turn: Turn) -> Result<(), Missing> {
        match select::choose(self.context, self.state, &mut self.slots, selected)? {
            Choice::Start => self.try_placeholder(selected)?,
            Choice::Held(holds) => {
                self.skipped.extend(held_event::for_report(self.context, selected.claim, &holds));
                match Turn::of_held(self.context, selected.claim, &holds, None) {
                    _ if holds.needs_cordon() => self.busy.push(selected),
                    // With many nodes short of time, a node's last moment can come before its last chance.
                    own if own < turn => self.try_held(selected, &holds)?,
                    own => self.queue.push(Queued { turn: own, selected, holds: Some(holds) }),
                }
            }
            Choice::Queued => {}
            Choice::Skip(blocker) => self.skipped.push(blocker),
        }
        Ok(())
    }

    /// Starts a rotation for this candidate if it has a slot, or records the blocker.
    fn try_placeholder(&mut self, selected: Selected<'a>) -> Result<(), Missing> {
        if self.slots.admit_beside_placeholders(selected.claim) {
            match self.plan_placeholder(selected)? {
                Ok(start) => self.found = Some(start),
                Err(blocker) => self.skipped.push(blocker),
            }
        }
        Ok(())
    }

    /// Returns the start of this candidate's rotation, or its blocker. The dry runs come last, because each
    /// costs the API server as much as a write.
    fn plan_placeholder(&self, Selected { candidate, claim }: Selected<'a>) -> Result<Result<(Start, Intent), Blocker>, Missing> {
        let next = match placeholder::start(self.context, candidate, claim)? {
            Ok(next) => next,
            Err(blocker) => return Ok(Err(blocker)),
        };
        let (shares, warning) = match self.slots.check_placeholder(claim)? {
            Ok(needed) => needed,
            Err(blocker) => return Ok(Err(blocker)),
        };
        Ok(placeholder::check_by_dry_run(self.context, claim, next)?.map(|Next { mut command, intent }| {
            if intent != Intent::AwaitJobs {
                command.events.extend(drain_warnings::notices(self.context, claim).into_iter().chain(warning));
                // After a cordon, the drain only begins once the hold has ended.
                command.events.retain(|event| intent != Intent::Cordon || !event.is(Reason::ForceExpected));
            }
            (Start { candidate: candidate.clone(), shares, command }, intent)
        }))
    }
}

/// Returns the turn that a candidate has unless it proves to be held.
fn earliest_turn(context: &PoolContext<'_>, state: &PoolState, Selected { candidate, claim }: Selected<'_>) -> Turn {
    Turn::of_free(context, candidate, claim, state.recovery.is_broken(&candidate.node))
}
