//! What the owners of workloads learn about a drain.

use super::*;
use crate::rotation::{notice::Notice, step::OnLanded};

/// Returns the log line and the Events of the drain that begins.
fn report(fleet: &Fleet) -> (String, Vec<Notice>) {
    let of_drain = |say: Option<OnLanded>| if let OnLanded::Drain { log, events } = say? { Some((log, events)) } else { None };
    only_step(fleet).writes().find_map(|planned| of_drain(planned.on_landed.clone())).unwrap()
}

fn ready() -> Fleet {
    surged(mins(2))
}

/// Adds a Pod on the old node. `metadata` has its namespace and its owner.
fn with_pod(fleet: Fleet, name: &str, metadata: Value) -> Fleet {
    let small = |pod: Object| pod.requesting(json!({}));
    fleet.pod(name, "node-a", small).patch(Kind::Pod, name, json!({"metadata": metadata}))
}

fn of(namespace: &str, api_version: &str, kind: &str, name: &str) -> Value {
    let owner = json!({"apiVersion": api_version, "kind": kind, "name": name, "uid": format!("uid-{name}"), "controller": true});
    json!({"namespace": namespace, "ownerReferences": [owner], "labels": {"pod-template-hash": "7d9"}})
}

#[test]
fn each_evicted_workload_gets_one_event_that_names_no_other() {
    let pods = [
        ("api-1", of("pay", "apps/v1", "ReplicaSet", "api-7d9")),
        ("api-2", of("pay", "apps/v1", "ReplicaSet", "api-7d9")),
        ("db-0", of("data", "apps/v1", "StatefulSet", "db")),
        ("export-x", of("data", "batch/v1", "Job", "export")),
        ("debug", json!({"namespace": "lab", "uid": "uid-debug", "ownerReferences": []})),
        ("agent-x", of("ops", "apps/v1", "DaemonSet", "agent")),
        ("leaving", merged(of("ops", "apps/v1", "ReplicaSet", "moved-7d9"), &json!({"deletionTimestamp": ago(-secs(20))}))),
    ];
    let fleet = pods.into_iter().fold(ready().without(Kind::Pod, "app-a"), |fleet, (name, metadata)| with_pod(fleet, name, metadata));
    let fleet = fleet.pod("agent-b", "node-b", |pod| pod).patch(
        Kind::Pod,
        "agent-b",
        json!({"metadata": of("ops", "apps/v1", "DaemonSet", "agent")}),
    );
    let (log, events) = report(&fleet);
    assert_eq!(
        log,
        "the drain of Node node-a (NodeClaim a) evicts Deployment pay/api, StatefulSet data/db, Job data/export, Pod lab/debug"
    );
    let describe =
        |event: &Notice| format!("{} {} ({}): {}\n", event.regarding.api_version, event.regarding, event.regarding.uid, event.message);
    assert_snapshot!(String::from_iter(events.iter().map(describe)));
}

#[test]
fn pdbs_apply_until_karpenter_deletes_the_pod_or_without_end() {
    let message = |grace: Value, seconds: i64| {
        let fleet = ready().patch(Kind::NodeClaim, "a", json!({"spec": {"terminationGracePeriod": grace}}));
        report(&fleet.patch(Kind::Pod, "app-a", json!({"spec": {"terminationGracePeriodSeconds": seconds}}))).1.remove(0).message
    };
    assert!(message(json!("1h"), 600).contains(&format!("PodDisruptionBudgets apply until {},", ago(-mins(50)))));
    assert!(message(json!("1h"), 7200).contains(&format!("PodDisruptionBudgets apply until {},", ago(mins(0)))));
    assert!(message(Value::Null, 600).contains("PodDisruptionBudgets apply, although"));
}

#[test]
fn the_event_gives_the_reason_of_the_rotation() {
    let message = |fleet: Fleet| report(&fleet).1.remove(0).message;
    let requested = ready().change(Kind::NodeClaim, "a", |claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(5))));
    assert!(message(requested).contains("Node node-a at an administrator's request,"));
    let drifted = ready().setting("replaceDrifted", json!(true)).change(Kind::NodeClaim, "a", |claim| claim.age(hours(2)).drifted());
    assert!(message(drifted).contains("Node node-a because it has drifted"));
}

#[test]
fn a_fallback_claims_no_replacement() {
    let late = fleet().surge("forcefulFallback", json!({"enabled": true})).claim("a", |claim| claim.age(days(14) - hours(1)));
    let (_, events) = report(&late);
    assert!(events[0].message.contains("There was no time to launch a replacement node first."), "{events:?}");
}

#[test]
fn one_tenant_cannot_use_up_the_events_of_a_drain() {
    let add = |fleet, number| with_pod(fleet, &format!("job-{number}"), of("batch", "batch/v1", "Job", &format!("job-{number}")));
    let fleet = with_pod((0..60).fold(ready(), add), "last", of("zoo", "batch/v1", "Job", "last"));
    let (log, events) = report(&fleet);
    assert_eq!((events.len(), log.matches("Job batch/").count()), (50, 60));
    assert!(events.iter().any(|event| event.regarding.name == "last"));
}
