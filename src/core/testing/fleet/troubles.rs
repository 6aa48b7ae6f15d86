//! For each blocker, the change of a cluster that brings it upon the node `a` of the pool `web`.

use super::*;
use crate::{
    api::query::QueryResult,
    rotation::blocker_table::BlockerKind,
    view::{Answer, Need, Volume},
};

fn with_slots(fleet: Fleet) -> Fleet {
    fleet.surge("maxSurge", json!(2))
}

/// Adds a rotation of `x` beside any of `a`.
fn in_another_slot(fleet: Fleet, change: impl FnOnce(Object) -> Object) -> Fleet {
    let has_anchor = fleet.get(Kind::NodePool, "web")["metadata"]["annotations"][keys::ACTIVE_ROTATION].is_string();
    let fleet = with_slots(fleet).claim("x", change);
    if has_anchor { fleet.note(keys::FURTHER_ROTATIONS, r#"[{"claim": "x"}]"#) } else { fleet.anchored("x") }
}

#[allow(clippy::too_many_lines, reason = "one arm for each blocker")]
pub fn add(fleet: Fleet, kind: BlockerKind) -> Fleet {
    let pool = |fleet: Fleet, patch: Value| fleet.patch(Kind::NodePool, "web", patch);
    let pod = |fleet: Fleet, patch: Value| fleet.patch(Kind::Pod, "app-a", patch);
    let window = |fleet: Fleet, start: &str, end: &str| {
        fleet.setting("maintenanceWindows", json!([{"timezone": "UTC", "days": ["Wed", "Sat"], "start": start, "end": end}]))
    };
    let seeing = |fleet: Fleet, result| Fleet { query: Some(result), ..fleet.setting("pauseWhile", json!("ALERTS")) };
    let volume = json!({"spec": {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}});
    match kind {
        BlockerKind::Conflict => {
            let spec = fleet.policies["weekly"]["spec"].clone();
            fleet.policy("weekly-too", json!({}), |other| *other = spec)
        }
        BlockerKind::InvalidPolicy => fleet.surge("readyTimeout", json!("soon")),
        BlockerKind::Finding => fleet.template(json!({"expireAfter": "1h"})),
        BlockerKind::Suspended => fleet.setting("suspend", json!(true)),
        BlockerKind::Deleting => fleet.change(Kind::NodePool, "web", |pool| pool.deleting(mins(1))),
        BlockerKind::PoolNotReady => pool(fleet, json!({"status": {"conditions": [{"type": "Ready", "status": "False"}]}})),
        BlockerKind::Successor => fleet.note(keys::SUCCESSOR, "missing"),
        BlockerKind::SuccessorHalted => {
            let halt = json!({"verdict": {"halted": {"at": ago(mins(5)), "why": "its Pods fail", "cause": "workloads"}}});
            fleet.pool("new", |pool| pool).moved("new", "canary", halt).note(keys::SUCCESSOR, "new")
        }
        BlockerKind::StaticPool => pool(fleet, json!({"spec": {"replicas": 3}})),
        BlockerKind::StillDraining => fleet.host("x", |claim| claim.state("draining").deleting(mins(1))),
        BlockerKind::StuckDrains => fleet.budget("9").host("x", |claim| claim.state("draining").deleting(hours(2))),
        BlockerKind::MaxInFlight => fleet.pool("busy", |pool| pool.note(keys::ACTIVE_ROTATION, "x")),
        BlockerKind::WindowClosed => window(fleet, "04:00", "06:00"),
        BlockerKind::Blackout => fleet.setting("blackouts", json!([{"timezone": "UTC", "from": "2026-12-02", "to": "2026-12-02"}])),
        BlockerKind::Frozen => fleet.note(keys::FREEZE, ago(-hours(1))),
        BlockerKind::Cooldown => fleet.note(keys::LAST_ROTATION_AT, ago(mins(1))),
        BlockerKind::FailurePause => fleet.note(keys::LAST_FAILURE_AT, ago(mins(1))),
        BlockerKind::Staggered => {
            (0..5).fold(window(fleet, "03:00", "06:00"), |fleet, index| fleet.pool(&format!("p{index}"), |pool| pool))
        }
        BlockerKind::Settling => fleet.unready("node-x", mins(1)).drained("web", 1, just_gone()),
        BlockerKind::Paused => seeing(fleet, QueryResult::Found { series: 1, names: String::new() }),
        BlockerKind::QueryFailed => seeing(fleet, QueryResult::Failed { why: "no answer".into() }),
        BlockerKind::NewNodesBad => losing(fleet, &["one", "two"]),
        BlockerKind::TimeToAct => losing(fleet, &["crashing"]),
        BlockerKind::Headroom => fleet.limits(json!({"cpu": "100"}), json!({"cpu": "100"})),
        BlockerKind::Refused => {
            let refusal = Answer::Refused { status: 403, words: "no".into() };
            Fleet { answers: [(("delete", "a".into()), refusal)].into(), ..fleet }
        }
        BlockerKind::Unsatisfiable => {
            let choice = json!([{"key": keys::ZONE_LABEL, "operator": "In", "values": ["a", "b"], "minValues": 2}]);
            pod(fleet.template(json!({"requirements": choice})), volume)
        }
        BlockerKind::PodStranded => {
            let fleet = fleet.note(keys::LAST_ROTATION_AT, ago(mins(11))).pod("db", "", |pod| pod.age(mins(12)));
            Fleet { volume: Some(Volume::Forbidden), ..fleet.patch(Kind::Pod, "db", volume) }
        }
        BlockerKind::NoLaunches => {
            let failed = |fleet: Fleet, name| fleet.pool(name, |pool| pool.note(keys::NO_NODE_AT, ago(secs(30))));
            ["p0", "p1", "p2"].into_iter().fold(fleet.other_pool("first", days(6)), failed)
        }
        BlockerKind::SharedBudget => {
            fleet.other_pool("first", days(7)).serving("node-first").serving("node-a").mostly_elsewhere().allowing(1)
        }
        BlockerKind::Work => {
            let owner = json!({"apiVersion": "example.com/v1", "kind": "Runner", "name": "idle", "uid": "idle", "controller": true});
            let annotations = json!({keys::DO_NOT_DISRUPT: "true", keys::MOVE: keys::BY_EVICTION});
            let metadata = json!({"annotations": annotations, "creationTimestamp": ago(days(30)), "ownerReferences": [owner]});
            pod(fleet, json!({"metadata": metadata, "spec": {"restartPolicy": "Never"}, "status": {"startTime": ago(days(30))}}))
        }
        BlockerKind::Protection => fleet.budgeted(),
        BlockerKind::WorkloadLate => {
            let fleet = fleet.other_pool("other", mins(20)).serving("node-a").unready("node-other", mins(5));
            fleet.mostly_elsewhere().drained("other", 5, just_gone())
        }
        BlockerKind::WorkloadNotBack => fleet.half_down().mostly_elsewhere().drained("other", 5, overdue()),
        BlockerKind::NotAvailable => just_moved(fleet.other_pool("other", mins(20)), "other", mins(1)),
        BlockerKind::WorkloadMoving => {
            let fleet = fleet.other_pool("other", mins(20)).serving("node-a").serving("node-other");
            let anchored = fleet.change(Kind::NodePool, "other", |pool| pool.note(keys::ACTIVE_ROTATION, "other"));
            anchored.change(Kind::NodeClaim, "other", |claim| claim.state("draining").deleting(mins(1)))
        }
        BlockerKind::WorkloadStarting => fleet.serving("node-a").unready("node-x", mins(1)),
        BlockerKind::WorkloadDown => fleet.serving("node-a").unready("node-x", hours(1)),
        BlockerKind::WorkloadUnknown => over_limit(fleet.serving("node-a")),
        BlockerKind::LastPods => {
            fleet.other_pool("other", mins(20)).serving("node-a").unready("node-x", hours(1)).watching("other", "db", 2, mins(1))
        }
        BlockerKind::CanaryPending => {
            let canary = merged(passed("daemonSets"), &json!({"run": run("x", "workloads")}));
            let starting = fleet.host("new", |claim| claim.age(mins(2))).agent("node-new", "False");
            with_slots(starting).serving("node-a").canary(canary)
        }
        BlockerKind::DaemonSetNotReady => {
            fleet.with_passed_canary().surge("settleTimeout", json!("1m")).agent("node-a", "True").agent("node-b", "False")
        }
        BlockerKind::Gathering => fleet.serving("node-a").serving("node-b"),
        BlockerKind::NoRollout => fleet.opting_in("a").patch(Kind::Deployment, "a", json!({"status": {"replicas": 2}})),
        BlockerKind::OwnerDeploys => fleet.opting_in_by_label("a").patch(Kind::Deployment, "a", json!({"status": {"replicas": 2}})),
        BlockerKind::OverLimit => pod(fleet, json!({"spec": {"tolerations": vec![json!({"key": "k"}); 10_001]}})),
        BlockerKind::Unreadable => Fleet { failing: [(Need::BudgetsIn("shop".into()), "timeout".into())].into(), ..fleet },
        BlockerKind::FitsNoNewNode => {
            let other = json!([{"key": "kubernetes.io/arch", "operator": "In", "values": ["amd64"]}]);
            pod(fleet.template(json!({"requirements": other})), json!({"spec": {"nodeSelector": {"kubernetes.io/arch": "arm64"}}}))
        }
        BlockerKind::InvalidObject => fleet.old_claim(|claim| claim.status("allocatable", json!({"cpu": "many"}))),
        BlockerKind::Disrupting => {
            let taint = json!({"key": keys::DISRUPTED_TAINT, "effect": "NoSchedule"});
            fleet.patch(Kind::Node, "node-a", json!({"spec": {"taints": [taint]}}))
        }
        BlockerKind::OwnDrains => {
            fleet.with_passed_canary().with_slow_drain("x", mins(30)).serving("node-x").serving("node-a").mostly_elsewhere().allowing(1)
        }
        BlockerKind::NoCapacity => with_slots(fleet).host("x", |claim| starved(claim.age(days(1)), mins(5))),
        BlockerKind::ShortageRetry => {
            let pending = in_another_slot(fleet, |claim| claim.state("pending").note(keys::STARTED_AT, ago(mins(1))));
            pending.placeholder("x", |pod| pod).event("karpenter", "InsufficientCapacityError", "none")
        }
        BlockerKind::OtherSlots => {
            let sharing = fleet.with_passed_canary().serving("node-x").serving("node-a").mostly_elsewhere().allowing(1);
            in_another_slot(sharing, |claim| claim.state("draining").deleting(mins(1)))
        }
        BlockerKind::EndlessDrift => {
            let drifted = json!([[ago(mins(50)), "one", ago(mins(49))], [ago(mins(30)), "two", ago(mins(29))]]);
            let watch = json!({"template": "1", "since": ago(hours(1)), "drifted": drifted, "stoppedAt": ago(mins(29))});
            fleet.setting("replaceDrifted", json!(true)).note(keys::HASH, "1").note(keys::DRIFT_WATCH, watch.to_string())
        }
        BlockerKind::TwoFailedRollouts => {
            let fail = |fleet: Fleet, name| {
                fleet.failed_rollout(name, mins(15), CRASHED).change(Kind::NodeClaim, name, |claim| claim.age(days(1)))
            };
            ["cart", "search"].into_iter().fold(fleet, fail)
        }
        BlockerKind::TwoOutages => {
            let drains = json!({"one": drain_of("one", mins(4)), "two": drain_of("two", mins(3))});
            let start = |fleet: Fleet, name| fleet.running(name, "node-x", |pod| pod.age(mins(1)).condition("Ready", "False"));
            ["one", "two"].into_iter().fold(fleet.surge("maxSurge", json!(6)).with_passed_canary().moved("web", "drains", drains), start)
        }
        BlockerKind::NewNodesUnchecked => {
            let fleet = fleet.with_passed_canary().running("watched", "node-x", |pod| pod).watching("web", "watched", 1, mins(1));
            let workload = typed(&json!(["shop", "StatefulSet", "watched", [1, ""]]));
            Fleet { failing: [(Need::PodsOf(workload), "timeout".into())].into(), ..fleet }
        }
        BlockerKind::NewNodeUnhealthy if !fleet.objects.contains_key(&(Kind::Node, "node-b".into())) => fleet,
        BlockerKind::NewNodeUnhealthy => {
            let fleet = fleet.with_passed_canary().surge("settleTimeout", json!("1m"));
            fleet.change(Kind::Node, "node-b", |node| node.condition("NetworkingReady", "False"))
        }
        BlockerKind::PodPinned => {
            let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "app", "uid": "app", "controller": true});
            pod(fleet, json!({"metadata": {"ownerReferences": [owner]}, "spec": {"nodeSelector": {keys::HOSTNAME_LABEL: "node-a"}}}))
        }
        BlockerKind::LocalVolume => {
            let terms = vec![typed(&term(keys::HOSTNAME_LABEL, "In", &["node-a"]))];
            Fleet { volume: Some(Volume::Bound { driver: None, name: "disk".into(), terms }), ..pod(fleet, volume) }
        }
        BlockerKind::NoOwner => pod(fleet, json!({"metadata": {"ownerReferences": null, "annotations": {keys::DO_NOT_DISRUPT: "true"}}})),
        BlockerKind::UnusedVolume => fleet.with_volume("unused", &[term(keys::HOSTNAME_LABEL, "In", &["node-a"])]),
        BlockerKind::PodSkewed => fleet.host("in-a", |claim| claim).in_zone("in-c", "c").spread("node-a").spread("node-in-a"),
        BlockerKind::FailedRollout => {
            let failed = |claim: Object| claim.note(keys::ROLLOUTS_FAILED, "shop/a");
            fleet.opting_in("a").old_claim(failed).patch(Kind::Deployment, "a", json!({"status": {"replicas": 2}}))
        }
        #[allow(unreachable_patterns, reason = "in the program's crate, the enum is not exhaustive")]
        _ => panic!("{kind:?} needs an arm here"),
    }
}
