//! Defines the stored state of a NodePool's canary, and all its transitions. The canary is one node that is replaced
//! alone, to show that the node image (AMI) works. `recovery::canary` finds the events in the cluster.
//!
//! ```text
//!              a canary passes              a DaemonSet fails, or
//!  Untested ───────────────────► Passed     two workloads are broken            the next window,
//!   ▲   ▲                         │  ▲      ───────────────────────► Halted ──► or another AMI ──► Retrying
//!   │   └─── the next window, ────┘  │            from any state      │  ▲                          │  │
//!   │        a failure or a loss      └── a later canary passes ──────┤  └─── the canary fails ─────┘  │
//!   └──────────────────────────────────── the workloads recover ──────┴────────────────────────────────┘
//! ```
//!
//! While two workloads are broken, the next window only replaces the nodes on which they fail (`recovery::failing_nodes`).

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::api::{safe_text, time::Time};

/// The stored state of a NodePool's canary.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Canary {
    pub verdict: Verdict,
    /// The canary that is running now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<Run>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lapse: Option<Lapse>,
    /// The NodeClaims on which the workloads of a halt fail, each with the time of that halt. They are due.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failing: BTreeMap<String, Time>,
}

/// A DaemonSet that every pass since some time has found unready on a new node. Pods that are recreated again and again
/// never get old enough to show that.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Lapse {
    /// Its `namespace/name`.
    pub daemon_set: String,
    pub since: Time,
}

/// What is known about the health of a NodePool's new nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Verdict {
    /// One node at a time is replaced, as the canary.
    #[default]
    Untested,
    /// All slots are open for the nodes within the scope of the passed canary.
    Passed(Pass),
    /// Only nodes that can't wait are replaced.
    Halted(Halt),
    /// The evidence for the halt still holds, but one canary can try again.
    Retrying(Halt),
}

/// What must run on a node's replacement, and therefore what the node can test as a canary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Scope {
    DaemonSets,
    /// The DaemonSets, and a long-running workload.
    Workloads,
}

/// The nodes that are checked, and the DaemonSets that must be Ready on them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NewNodes {
    /// The earliest creation time of a new node.
    pub since: Time,
    /// The DaemonSets that were Ready on the old node, by `namespace/name`.
    pub daemon_sets: BTreeSet<String>,
}

/// A canary in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The NodeClaim that is being replaced.
    #[serde(deserialize_with = "safe_text::read")]
    pub claim: String,
    pub scope: Scope,
    pub nodes: NewNodes,
}

/// A canary that has passed. This is unrelated to a pass of the CronJob.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pass {
    pub at: Time,
    pub scope: Scope,
    pub nodes: NewNodes,
}

/// The failure that halted a NodePool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Halt {
    pub at: Time,
    /// The explanation for users.
    #[serde(deserialize_with = "safe_text::read")]
    pub why: String,
    pub cause: Cause,
    /// Identifies the NodePool's template and NodeClass at the time of the failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<String>,
    /// Whether a broken workload has only recovered because its Pods were moved back to old nodes.
    #[serde(rename = "movedBack", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_moved_back: bool,
    /// Whether a broken workload has become too large to watch. Only a retry ends the halt then.
    #[serde(rename = "unwatched", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unwatched: bool,
}

/// What failed on the new nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Cause {
    /// Moved workloads are broken. The record of moved workloads lists them.
    Workloads,
    /// A DaemonSet has failed on the first of these nodes.
    DaemonSet(NewNodes),
}

/// An observation that can change the state of the canary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The replacement of a node begins.
    Started(Run),
    /// The canary's workloads are Ready, and everything in this scope is healthy on a new node.
    Passed { at: Time, scope: Scope },
    /// The canary was drained, and has not shown that new nodes work.
    Inconclusive { at: Time },
    /// The canary's rotation ended before its drain.
    Abandoned,
    /// A DaemonSet is not Ready on a new node, but may only be updating.
    Lapsed(Lapse),
    /// New nodes break a DaemonSet or workloads.
    Failed(Halt),
    /// The workloads or the DaemonSet that caused the halt are healthy or gone.
    Recovered,
    /// The passed canary is too old, or an attempt or a workload has failed since.
    Doubted,
    /// The AMI has changed, or the window of the halt is over and fewer than two workloads are broken.
    RetryDue,
}

impl Canary {
    /// Returns the canary's next state after this event.
    pub fn after(self, event: Event) -> Self {
        use Verdict::{Halted, Passed, Retrying, Untested};
        let (verdict, run) = match (event, self.verdict, self.run) {
            (Event::Lapsed(lapse), verdict, run) => return Self { verdict, run, lapse: Some(lapse), ..self },
            (Event::Started(run), verdict, None) if verdict.is_tested_by(&run) => (verdict, Some(run)),
            (Event::Passed { at, scope }, verdict, Some(run)) if verdict.is_settled_by(scope) => {
                (Passed(Pass { at, scope, nodes: run.nodes }), None)
            }
            (Event::Passed { .. } | Event::Inconclusive { .. } | Event::Abandoned, verdict, _) => (verdict, None),
            (Event::Failed(halt), ..) => (Halted(halt), None),
            (Event::Recovered, Halted(_) | Retrying(_), run) => (Untested, run),
            (Event::Doubted, Passed(_), run) => (Untested, run),
            (Event::RetryDue, Halted(halt), run) => (Retrying(halt), run),
            (Event::Started(_) | Event::Recovered | Event::Doubted | Event::RetryDue, verdict, run) => (verdict, run),
        };
        Self { verdict, run, ..self }
    }

    /// Whether this is the initial state: no result, and no canary running.
    pub fn is_untested(&self) -> bool {
        *self == Self::default()
    }
}

impl Verdict {
    /// Whether nodes of this scope can be replaced without a further canary.
    pub fn covers(&self, scope: Scope) -> bool {
        matches!(self, Self::Passed(pass) if scope <= pass.scope)
    }

    /// Whether only one node at a time can be replaced, whatever runs on it.
    pub fn needs_canary(&self) -> bool {
        matches!(self, Self::Untested | Self::Retrying(_))
    }

    /// Returns the halt if the NodePool is halted or retrying after one.
    pub fn halt(&self) -> Option<&Halt> {
        match self {
            Self::Halted(halt) | Self::Retrying(halt) => Some(halt),
            Self::Untested | Self::Passed(_) => None,
        }
    }

    /// Whether this canary run can change the verdict. One that began before a halt may have got a node with an older
    /// AMI.
    fn is_tested_by(&self, run: &Run) -> bool {
        !self.covers(run.scope) && self.halt().is_none_or(|halt| halt.at <= run.nodes.since)
    }

    /// Whether success in this scope is enough for the canary to pass. Healthy DaemonSets don't lift a halt that
    /// workloads caused.
    fn is_settled_by(&self, scope: Scope) -> bool {
        scope == Scope::Workloads || self.halt().is_none_or(|halt| halt.cause != Cause::Workloads)
    }
}

#[cfg(test)]
mod tests;
