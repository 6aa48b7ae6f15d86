//! The state of a pool, with the rotations of both ways. `observe` builds it once, and the later stages only read it.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    api::{
        karpenter::NodeClaim,
        marks::{Mark, Marks},
        time::Time,
    },
    effect::Ended,
    pods::workload::Workload,
    rotation::{
        blockers::{
            blocker::{Blocker, Blockers},
            table::Act,
        },
        notice::Notice,
        records::{canary::Canary, moved::Moved},
        step::{Awaited, Bookkeeping, InFlight, Wait},
    },
    schedule::{findings::Finding, window::Occurrence},
};

#[derive(Default)]
pub struct PoolState {
    pub findings: Vec<Finding>,
    /// The nodes at a time, if something other than the slots limits them. Only commands look for that.
    pub pace_limit: Option<usize>,
    pub blockers: Blockers,
    /// The safeguards of the pool while some node is out of time. They close no gate then, but hold each other node.
    pub of_each_node: Blockers,
    pub pause_event: Option<Notice>,
    /// The occurrence that is open now.
    pub window: Option<Occurrence>,
    pub next_window: Option<Time>,
    /// The next moment at which a NodeClaim changes its bucket by time alone.
    pub next_change: Option<Time>,
    /// The rotations by placeholder, in the order of their anchors.
    pub anchored: Vec<InFlight>,
    /// The rotations by Karpenter, each in its present phase.
    pub marks: Marks,
    /// The differences between `marks` and the stored record that count, or get an Event.
    pub transitions: Vec<Transition>,
    pub drift_watch: DriftWatch,
    pub recovery: Recovery,
    /// Empty unless the pool has several slots.
    pub shortages: Vec<Shortage>,
}

/// A kind of node that isn't being launched, usually for lack of capacity.
pub struct Shortage {
    /// The NodeClaim whose replacement found none.
    pub claim: String,
    /// The allowed values of each node label that the replacement needed.
    pub labels: BTreeMap<String, Vec<String>>,
    /// The end of that attempt, or of its backoff. `None` if a retry is due.
    pub until: Option<Time>,
}

impl Shortage {
    /// Whether this node is of that kind.
    pub fn affects(&self, claim: &NodeClaim) -> bool {
        self.labels.iter().all(|(key, values)| claim.metadata.label(key).is_some_and(|own| values.iter().any(|value| value == own)))
    }
}

/// The workloads that the drains of this pool have moved.
#[derive(Default)]
pub struct Recovery {
    /// The record, brought up to date.
    pub moved: Moved,
    /// A workload stands here once for each drain after which it isn't back.
    pub absent: Vec<Absence>,
    /// Drains whose nodes are gone, and whose Pods aren't back but still have time.
    pub settling: usize,
    /// When the first of these times out.
    pub settles_at: Option<Time>,
    /// Drains that go on, with Pods that are late.
    pub late: usize,
    pub canary: Canary,
    /// When a workload that is back is looked at once more, or forgotten.
    pub next_look: Option<Time>,
}

/// A workload that isn't back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Absence {
    pub workload: Workload,
    pub stage: Stage,
    /// Since when its oldest missing Pod has been missing; `None` if that is unknown.
    pub since: Option<Time>,
    /// Names the workload, a Pod, its node and its reason.
    pub message: String,
    pub ready_nodes: BTreeSet<String>,
    pub unready_nodes: BTreeSet<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// As after every drain. It holds no node, or a wide workload would let a large pool replace one node at a time.
    Starting,
    /// It may be a failure, or one would leave too few Pods.
    Late,
    /// After `settleTimeout`.
    Overdue,
}

impl Absence {
    pub fn is_overdue(&self) -> bool {
        self.stage == Stage::Overdue
    }
}

impl Recovery {
    /// Each workload that isn't back after `settleTimeout`, once.
    pub fn overdue(&self) -> impl Iterator<Item = &Absence> {
        let mut seen = BTreeSet::new();
        self.absent.iter().filter(move |absence| absence.is_overdue() && seen.insert(&absence.workload))
    }

    /// Whether a node has only unready Pods of the overdue workloads. Its replacement can't harm them, and may heal them.
    pub fn is_broken(&self, node: &str) -> bool {
        let has_unready = self.absent.iter().any(|absence| absence.is_overdue() && absence.unready_nodes.contains(node));
        has_unready && !self.absent.iter().any(|absence| absence.ready_nodes.contains(node))
    }
}

pub struct Transition {
    pub claim: String,
    /// The entry before the transition.
    pub mark: Mark,
    pub change: Change,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// Karpenter has begun to replace a drifted node.
    Started,
    Failed(Failure),
    /// The NodeClaim is gone.
    Ended(Ended),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    Aborted,
    GivenUp,
    /// Karpenter gave its attempt up, and has begun another.
    BegunAnew,
}

/// The watch for new nodes that drift, too.
#[derive(Default)]
pub struct DriftWatch {
    pub is_endless: bool,
    pub bookkeeping: Bookkeeping,
}

impl PoolState {
    /// The blockers of the pool that may stop this act for a node.
    pub fn stopping(&self, act: Act) -> impl Iterator<Item = &Blocker> {
        self.blockers.stopping(act).chain(self.of_each_node.stopping(act))
    }

    /// Lasts until time alone lets the pool start a rotation, or settle a window.
    pub fn wait(&self) -> Wait {
        let opening = self.blockers.gates().filter_map(|gate| gate.until).min();
        let closing = self.window.map(|window| window.end);
        // Behind a closed gate it makes no difference which NodeClaims are due.
        let due = self.next_change.filter(|_| self.blockers.gates().next().is_none());
        let until = [opening, closing, self.next_window, due].into_iter().flatten().min();
        let on = if opening.is_some() { Awaited::Nothing } else { Awaited::Pool };
        Wait { until, on }
    }
}
