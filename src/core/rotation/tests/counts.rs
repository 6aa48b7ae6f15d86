//! The Ready Pods of a node's workloads, as they are counted before its drain and remembered after it.

use super::{canary::record, recovery::LAST_MOMENT, *};

impl Fleet {
    /// The controller of `db` wants so many Pods.
    pub fn wanting(self, pods: usize) -> Self {
        Self { scales: [(("StatefulSet".into(), "db".into()), pods)].into(), ..self }
    }
}

/// The stored count of each workload of this drain, such as `db 2`.
pub fn counted(fleet: &Fleet, claim: &str) -> String {
    let drained = record(fleet).drains.remove(claim).unwrap_or_default();
    Vec::from_iter(drained.workloads.iter().map(|(workload, pods)| format!("{} {pods}", workload.name()))).join(", ")
}

#[test]
fn a_pod_that_was_already_terminating_before_the_rotation_is_not_counted() {
    let fleet = due().serving("node-a").running("db", "node-a", |pod| pod.deleting(-secs(10))).wanting(1);
    assert_eq!(counted(&fleet, "a"), "db 1");
}

#[test]
fn a_workload_that_an_earlier_move_has_broken_is_recorded_as_already_unhealthy() {
    let late = due().old_claim(|claim| claim.age(LAST_MOMENT)).serving("node-a").mostly_elsewhere();
    let fleet = late.unready("node-x", mins(20)).drained("web", 5, overdue());
    assert_eq!(record(&fleet).drains["a"].ill.len(), 1);
}

#[test]
fn a_count_belongs_to_the_canary_until_one_has_passed() {
    let fleet = surged(mins(5)).serving("node-a");
    assert_eq!([fleet.clone(), fleet.with_passed_canary()].map(|fleet| record(&fleet).drains["a"].is_canary), [true, false]);
}

#[test]
fn a_count_stays_while_the_rotation_waits_and_gets_its_end_when_the_node_is_gone() {
    let with_count = |fleet: Fleet| fleet.moved("web", "drains", json!({"a": drain_of("db", mins(5))}));
    let (waiting, gone) = (placed(|pod| pod).serving("node-a"), fleet().unready("node-x", mins(1)));
    assert_eq!([waiting, gone].map(|fleet| record(&with_count(fleet)).drains["a"].ended), [None, Some(now())]);
}

/// The remembered workloads, such as `db 2`.
fn remembered(fleet: &Fleet) -> String {
    Vec::from_iter(record(fleet).earlier.iter().map(|earlier| format!("{} {}", earlier.workload.name(), earlier.pods))).join(", ")
}

/// Both Pods of `db` are Ready after a drain.
fn back() -> Fleet {
    fleet().serving("node-x").serving("node-y").drained("web", 2, just_gone())
}

fn remembering(fleet: Fleet, workload: &str, pods: usize, since: TimeDelta) -> Fleet {
    fleet.moved("web", "earlier", json!([{"workload": ["shop", "StatefulSet", workload, [1, ""]], "pods": pods, "at": ago(since)}]))
}

#[test]
fn a_moved_workload_is_remembered_if_its_scale_is_unknown_or_it_has_min_ready_seconds() {
    let fleets = [back(), back().wanting(2), with_min_ready(back().wanting(2))];
    assert_eq!(fleets.map(|fleet| remembered(&fleet)), ["db 2", "", "db 2"]);
}

#[test]
fn its_highest_count_is_remembered_for_a_day() {
    let ages = [days(1) - secs(1), days(1)];
    assert_eq!(ages.map(|age| remembered(&remembering(back(), "db", 5, age))), ["db 5", "db 2"]);
    assert_eq!(ages.map(|age| remembered(&remembering(back(), "cart", 5, age))), ["cart 5, db 2", "db 2"]);
    assert_eq!(ages.map(|age| starts(&remembering(due().serving("node-a"), "db", 2, age))), ["", "placeholder a"]);
}

#[test]
fn without_a_known_scale_a_stateful_set_wants_its_terminating_pod_back() {
    assert_eq!(starts(&due().serving("node-a").running("db", "node-x", |pod| pod.deleting(-secs(10)))), "");
}
