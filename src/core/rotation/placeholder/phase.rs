//! Parses the stored state of one rotation, which is spread over its NodeClaim, placeholder and Nodes.

use crate::{
    api::{
        karpenter::NodeClaim,
        keys,
        meta::Meta,
        pod::Pod,
        state::State,
        time::{Time, later},
    },
    rotation::{
        context::PoolContext,
        step::{Action, Command, Intent, Next},
        surge::{
            pod::{PlaceholderState, placeholder_of},
            request::Reservation,
            size,
        },
    },
    stored::rollouts::Record,
};

/// A rotation whose old NodeClaim still exists.
pub(crate) struct Rotation<'a> {
    pub claim: &'a NodeClaim,
    pub phase: Phase,
    /// When its attempt, or its wait for Jobs, began.
    pub started: Time,
    /// When its `readyTimeout` ends. Rollouts get one of their own.
    pub times_out_at: Time,
    pub has_timed_out: bool,
    /// Whether a user has aborted it.
    pub is_aborted: bool,
    /// The placeholder that asks for the replacement. The smaller one of the rollouts doesn't count.
    pub placeholder: Option<&'a Pod>,
    pub placeholder_state: PlaceholderState,
    /// The size of that placeholder: the policy's, unless it has grown to a whole node.
    pub size: Reservation,
    /// The Node that is to take over the Pods, once there is one.
    pub replacement: Option<String>,
    /// The Nodes, other than the old one, that are annotated for this rotation.
    pub reserved_hosts: Vec<&'a str>,
    /// Those of them that are initialized, and that this attempt has cordoned.
    pub rejected_hosts: Vec<&'a str>,
}

pub(crate) enum Phase {
    /// Only the anchor has been written.
    Anchored,
    /// The old Node is cordoned until its Jobs have finished.
    AwaitingJobs,
    /// The attempt waits for its replacement, or for a hold to end.
    Surging,
    /// The replacement is Ready, and Deployments move before the drain.
    RollingOut(Record),
    Draining,
    Failed,
    Expired,
}

impl<'a> Rotation<'a> {
    pub(crate) fn parse(context: &PoolContext<'a>, claim: &'a NodeClaim) -> Self {
        let phase = match State::of(&claim.metadata) {
            State::None => Phase::Anchored,
            State::Pending if claim.awaits_jobs() => Phase::AwaitingJobs,
            State::Pending => Record::of(context, claim).map_or(Phase::Surging, Phase::RollingOut),
            State::Draining => Phase::Draining,
            State::Failed => Phase::Failed,
            State::Expired => Phase::Expired,
        };
        let reserved_hosts = Vec::from_iter(context.reserved_nodes(claim));
        let hosts =
            reserved_hosts.iter().copied().filter(|node| context.destination.claim_on(node).is_some_and(|host| host.is("Initialized")));
        let is_cordoned =
            |node: &&str| context.view.marked.get(*node).is_some_and(|node| node.metadata.annotation(keys::CORDONED).is_some());
        let (rejected_hosts, adopted): (Vec<_>, Vec<_>) = hosts.partition(is_cordoned);
        let placeholder = placeholder_of(context.view, &claim.metadata.name);
        let placeholder_state = PlaceholderState::of(placeholder);
        let is_whole_node = placeholder.is_some_and(|pod| pod.metadata.annotation(keys::RESERVATION).is_some());
        let replacement = match &phase {
            Phase::RollingOut(record) => Some(record.node.clone()),
            _ => placeholder_state.node().or(adopted.first().copied()).map(str::to_owned),
        };
        let times_out_at = match &phase {
            Phase::RollingOut(record) => later(record.since, context.settings().ready_timeout),
            _ => attempt_timeout(context, claim),
        };
        Self {
            claim,
            phase,
            started: attempt_start(context.now, &claim.metadata),
            times_out_at,
            has_timed_out: context.now > times_out_at,
            is_aborted: context.is_aborted(&claim.metadata.name),
            placeholder,
            placeholder_state,
            size: if is_whole_node { Reservation::WholeNode } else { size::reservation(context) },
            replacement,
            reserved_hosts,
            rejected_hosts,
        }
    }

    /// Returns the record of its rollouts, while it is in that phase.
    pub(crate) fn rollouts(&self) -> Option<&Record> {
        if let Phase::RollingOut(record) = &self.phase { Some(record) } else { None }
    }

    /// Whether its placeholder is as large as a whole node, and so can't grow.
    pub(crate) fn asks_for_whole_node(&self) -> bool {
        self.size == Reservation::WholeNode
    }

    /// Returns its placeholder, while that waits for a node.
    pub(crate) fn unscheduled_placeholder(&self) -> Option<&'a Pod> {
        if self.placeholder_state == PlaceholderState::Unbound { self.placeholder } else { None }
    }

    /// Whether this Node is annotated for it. A record of rollouts doesn't prove that: anyone who may annotate the
    /// NodeClaim can put any Node into one.
    pub(crate) fn has_reserved(&self, node: &str) -> bool {
        self.reserved_hosts.contains(&node)
    }

    /// Returns from when its `readyTimeout` counts.
    pub(crate) fn timed_from(&self) -> Time {
        self.rollouts().map_or(self.started, |record| record.since)
    }

    /// Adds its intent to a command that starts no rollout.
    pub(crate) fn with_intent(&self, command: Command) -> Next {
        let replacement = match command.action {
            Action::Drain => self.replacement.clone(),
            Action::ForcefulFallback => None,
            _ => return command.into(),
        };
        Next { command, intent: Intent::Drain { claim: self.claim.metadata.name.clone(), replacement } }
    }
}

/// Returns when the NodeClaim's attempt started. It returns `now` if the NodeClaim is not `pending` or has no valid
/// start time, because this pass then stores a new one.
pub(super) fn attempt_start(now: Time, claim: &Meta) -> Time {
    let stamped = claim.stamp(keys::STARTED_AT).time().filter(|started| *started <= now);
    stamped.filter(|_| State::of(claim) == State::Pending).unwrap_or(now)
}

/// Returns when the NodeClaim's attempt times out, unless its rollouts have begun by then.
pub(super) fn attempt_timeout(context: &PoolContext<'_>, claim: &NodeClaim) -> Time {
    later(attempt_start(context.now, &claim.metadata), context.settings().ready_timeout)
}
