//! The judges of what users see of a simulated cluster: Pods, nodes, deadlines and Events. Each finds every case of its
//! harm, and names the exception that covers it. A case without one is an objection.

mod alerts;
mod canary;
mod deletions;
pub mod drains;
pub mod expirations;
mod gathering;
mod halt;
mod jobs;
pub mod last_pods;
mod moves;
mod new_nodes;
mod quiet;
pub mod stranding;
mod warnings;

use crate::judges::history::History;
use drains::Drain;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exception {
    /// All Pods of the service stood on one node.
    OneNode,
    AskedFor,
    /// The node had no Ready Pod of the service.
    OnlyUnreadyPods,
    /// The service lacked a Pod without our doing, and the node was out of time.
    IllAndOutOfTime,
    /// The service had a Ready Pod on a node that stayed, and lost it when nobody could stop the drain any more.
    IllAfterwards,
    /// The placeholder was on another node, and the scheduler has not followed it.
    MergedByScheduler,
    /// The node could not wait for a host of its own: it was at its last moment, or at its last attempt.
    NoTimeForAnotherHost,
    /// `spec.limits` had no room for a host of its own.
    NoRoomForAnotherHost,
    /// The placeholder of a whole node fitted on a larger one, which a pass doesn't cordon for that.
    LargerHost,
    /// The node was at its last moment, so the canary, a broken workload or an incident could not hold it.
    OutOfTime,
    /// No later window was in time for the node.
    LastChance,
    /// Slow Pods were replaced again before they were Ready, so a workload was really down for a quarter of an hour.
    ReallyDown,
    /// Its owner deployed a slow Deployment again and again, so its rollout had no Ready Pod within `readyTimeout`.
    RolloutOvertaken,
    /// It is the one node that a halted NodePool tries, or one on which its broken workloads fail.
    Retry,
    /// The node was at its last chance in a halt, and no workload had broken in that window, or in six hours.
    LastChanceInHalt,
    /// A user has requested the node, with its local volumes and Jobs.
    LossRequested,
    /// The Pod that is lost has `noderotation.io/move: evict`.
    MoveEvict,
    EmptyDir,
    EphemeralVolume,
    /// The Pod has no owner, and no protection.
    OwnerlessPod,
    /// The node expires, because a drain would have destroyed a local volume.
    ExpiresWithLocalVolume,
    /// The node expires, because a forced drain could have killed a protected Job.
    ExpiresWithJob,
    /// The node expires, because a local volume without a Pod names it.
    ExpiresWithUnusedVolume,
    /// The node expires, because a Pod is pinned to it, or is protected and has no owner.
    ExpiresWithLostPod,
    /// The node expires, because a protected Pod may be an idle runner or a long training run.
    ExpiresWithIdleRunner,
    /// The node expires, because a rollout from it has failed.
    ExpiresAfterFailedRollout,
    /// The node expires, because its NodePool was halted in its last window.
    ExpiresInHalt,
    /// The node expires, because it has half or more of a workload that an earlier drain has harmed.
    ExpiresForMajority,
    /// The Pod was created after the pass had read the Pods that could need the new node.
    PodAfterLastRead,
    /// The new node had registered, and wasn't Ready after half of `readyTimeout`. Karpenter plans Pods for it until it is deleted.
    PodWaitsForLateNode,
    /// It is tried last, so each of its cases would be an objection without it.
    SettleTimeoutZero,
}

pub struct Case {
    /// Begins with the name of its judge.
    pub words: String,
    pub exception: Option<Exception>,
}

type Judge = fn(&History, &[Drain<'_>]) -> Vec<Case>;

/// The judge that only reads the history of a healthy cluster.
const QUIET: &str = "(quiet)";

pub const JUDGES: [(&str, Judge); 12] = [
    ("(halt)", halt::no_healthy_pod_moves_while_workloads_are_broken),
    ("(alerts)", alerts::a_workload_that_stays_down_raises_the_critical_alert),
    (QUIET, quiet::noise_halts_nothing_wakes_nobody_and_holds_no_node),
    ("(canary)", canary::a_bad_ami_meets_one_node_at_a_time),
    ("(last Pods)", last_pods::no_eviction_leaves_a_service_without_a_ready_pod),
    ("(warnings)", warnings::no_node_that_has_time_drains_in_an_incident_or_onto_a_bad_image),
    ("(deletions)", deletions::no_pass_drains_during_a_freeze_or_long_after_the_window),
    ("(jobs)", jobs::no_protected_job_is_drained_before_the_last_chance),
    ("(gathering)", gathering::no_host_of_our_choice_gathers_a_service),
    ("(stranding)", stranding::no_drain_strands_a_pod),
    ("(new nodes)", new_nodes::no_pass_deletes_a_new_node_that_is_needed),
    (expirations::NAME, expirations::a_node_that_is_left_to_expire_raises_an_alert),
];

pub fn cases(history: &History, is_healthy: bool) -> Vec<Case> {
    let drains = drains::of(history);
    let named = |name: &str, case: Case| Case { words: format!("{name} {}", case.words), ..case };
    let judges = JUDGES.iter().filter(|(name, _)| is_healthy || *name != QUIET);
    judges.flat_map(|(name, judge)| judge(history, &drains).into_iter().map(|case| named(name, case))).collect()
}

/// The first exception that holds.
pub fn first(exceptions: impl IntoIterator<Item = (Exception, bool)>) -> Option<Exception> {
    exceptions.into_iter().find_map(|(exception, holds)| holds.then_some(exception))
}
