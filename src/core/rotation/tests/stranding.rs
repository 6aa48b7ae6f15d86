//! Pods that could run nowhere after a drain.

use super::{recovery::LAST_MOMENT, *};
use crate::{
    rotation::{
        blocker_table::BlockerKind,
        context::{Config, LookAhead},
    },
    view::Volume,
};

const STARTS_A: &str = "placeholder a";
const CSI_ZONE: &str = "topology.ebs.csi.aws.com/zone";

fn zones(allowed: &[&str]) -> Value {
    json!({"requirements": [{"key": keys::ZONE_LABEL, "operator": "In", "values": allowed}]})
}

/// The only Pod of `a` has a volume with these terms.
fn with_volume(fleet: Fleet, terms: &[Value]) -> Fleet {
    let volume = Volume::Bound { driver: None, name: "pv-1".into(), terms: typed(&json!(terms)) };
    let claims = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
    Fleet { volume: Some(volume), ..fleet.change(Kind::Pod, "app-a", |pod| pod.spec("volumes", claims)) }
}

/// The zone of `a` has left the NodePool.
fn without_zone() -> Fleet {
    due().template(zones(&["b", "c"])).change(Kind::Node, "node-a", |node| node.label(CSI_ZONE, "a"))
}

fn in_removed_zone() -> Fleet {
    with_volume(without_zone(), &[term(keys::ZONE_LABEL, "In", &["a"])])
}

fn owned_by(fleet: Fleet, kind: &str) -> Fleet {
    let owner = json!({"apiVersion": "apps/v1", "kind": kind, "name": "app", "uid": "app", "controller": true});
    fleet.patch(Kind::Pod, "app-a", json!({"metadata": {"ownerReferences": [owner]}}))
}

fn promises_brief_downtime(fleet: &Fleet) -> bool {
    let decision = decided(fleet, &Config { look_ahead: LookAhead::In("web".into()), ..config() });
    decision.steps["web"].events().any(|event| event.reason == "GapExpected")
}

#[test]
fn a_volume_in_a_zone_that_the_nodepool_forbids_holds_its_node_until_it_expires() {
    let words = "Pod shop/app-a can't be scheduled on any new node of the NodePool: its PersistentVolume pv-1 requires \
                 topology.kubernetes.io/zone In [a]. Allow that in the NodePool, or migrate the data to a new volume. If another \
                 NodePool can launch a node for it, cordon the node and delete the Pod. Unless that changes, \
                 the node will expire on 2026-12-10T03:00:00Z.";
    for key in [keys::ZONE_LABEL, CSI_ZONE] {
        assert_step_contains(&with_volume(without_zone(), &[term(key, "In", &["a"])]), &["PodFitsNoNewNode", words]);
    }
    let expiring = in_removed_zone().old_claim(|claim| claim.age(LAST_MOMENT));
    for (case, fleet) in [
        ("due", in_removed_zone()),
        ("requested", in_removed_zone().old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1))))),
        ("last moment", expiring.clone()),
        ("forceful fallback", expiring.surge("forcefulFallback", json!({"enabled": true}))),
    ] {
        assert_eq!(starts(&fleet), "", "{case}");
    }
}

#[test]
fn a_volume_that_a_new_node_can_attach_holds_nothing() {
    let zone = |values| term(keys::ZONE_LABEL, "In", values);
    for (case, fleet) in [
        ("no zone", with_volume(without_zone(), &[])),
        ("two zones", with_volume(without_zone(), &[zone(&["a", "b"])])),
        ("two terms", with_volume(without_zone(), &[zone(&["a"]), zone(&["b"])])),
        ("a label of the cloud", with_volume(without_zone(), &[term("topology.kubernetes.io/region", "In", &["r"])])),
        ("allowed again", in_removed_zone().template(zones(&["a", "b"]))),
    ] {
        assert_eq!(starts(&fleet), STARTS_A, "{case}");
    }
}

#[test]
fn a_local_volume_in_such_a_zone_is_still_given_up_on_request() {
    let both = [(keys::ZONE_LABEL, "a"), (keys::HOSTNAME_LABEL, "node-a")]
        .map(|(key, value)| json!({"key": key, "operator": "In", "values": [value]}));
    let local = with_volume(without_zone(), &[json!({"matchExpressions": both})]);
    let requested = local.clone().old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1))));
    assert_eq!([&local, &requested].map(starts), ["", STARTS_A]);
}

#[test]
fn the_volume_also_holds_its_node_if_another_nodepool_allows_its_zone() {
    let beside = in_removed_zone().pool("other", |pool| pool.spec("template", json!({"spec": zones(&["a"])})));
    assert_step_contains(&beside, &["web: idle:", "PodFitsNoNewNode", "cordon the node and delete the Pod"]);
}

#[test]
fn a_pod_that_lost_its_node_at_the_end_of_a_drain_is_found_if_that_success_is_dated_at_its_beginning() {
    let stranded = troubles::add(due(), BlockerKind::PodStranded).note(keys::LAST_ROTATION_AT, ago(mins(70)));
    assert_eq!([stranded.clone(), stranded.note(keys::LAST_FAILURE_AT, ago(mins(40)))].each_ref().map(starts), [STARTS_A, ""]);
}

#[test]
fn no_brief_downtime_is_promised_for_such_a_volume() {
    let held = owned_by(in_removed_zone(), "StatefulSet");
    assert_eq!([held.clone().template(zones(&["a"])), held].each_ref().map(promises_brief_downtime), [true, false]);
}

/// The only Pod of `a` belongs to a StatefulSet, and its node must fit this term.
fn pinned_by(fleet: Fleet, term: Value) -> Fleet {
    owned_by(fleet, "StatefulSet").change(Kind::Pod, "app-a", |pod| pod.spec("affinity", requiring(&[term])))
}

fn pinned() -> Fleet {
    pinned_by(due(), term(keys::HOSTNAME_LABEL, "In", &["node-a"]))
}

/// The Pod may also run on the young node `b`.
fn with_second_choice() -> Fleet {
    pinned_by(due().host("b", |claim| claim), term(keys::HOSTNAME_LABEL, "In", &["node-a", "node-b", "gone"]))
}

#[test]
fn a_pod_that_selects_its_node_by_name_holds_it() {
    let by_selector = due().change(Kind::Pod, "app-a", |pod| pod.spec("nodeSelector", json!({keys::HOSTNAME_LABEL: "node-a"})));
    let by_field = pinned_by(due(), json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["node-a"]}]}));
    for fleet in [pinned(), by_field, owned_by(by_selector.clone(), "ReplicaSet"), by_selector.opting_in("a")] {
        assert_step_contains(
            &fleet,
            &[
                "web: idle:",
                "NodeHeld",
                "Pod shop/app-a selects nodes by name",
                "noderotation.io/move: evict",
                "A real service would then stay down",
                "left to expire, unless you run `noderotation rotate a`",
            ],
        );
        assert!(!promises_brief_downtime(&fleet));
    }
}

#[test]
fn it_also_holds_its_node_while_it_restarts() {
    let restarting: [fn(Object) -> Object; 2] = [|pod| pod.condition("Ready", "False"), |pod| pod.deleting(secs(1))];
    for change in restarting {
        assert_step_contains(&pinned().change(Kind::Pod, "app-a", change), &["web: idle:", "selects nodes by name"]);
    }
}

#[test]
fn only_a_request_overrides_that_hold() {
    let requested = |fleet: Fleet| fleet.old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(6))));
    let at_age = |age| pinned().old_claim(|claim| claim.age(age));
    assert_eq!(
        [at_age(days(9)), at_age(days(13)), at_age(LAST_MOMENT), requested(pinned())].each_ref().map(starts),
        ["", "", "", STARTS_A]
    );

    let in_flight = pinned_by(surged(mins(5)), term(keys::HOSTNAME_LABEL, "In", &["node-a"]));
    assert_step_contains(&in_flight, &["web: await-surge:", "selects nodes by name"]);
    // The new Pod of a rollout would stay Pending, and hold the node again.
    for fleet in [in_flight.clone(), in_flight.opting_in("a")] {
        assert_step_contains(&requested(fleet), &["delete claim a", "a safeguard (A Pod selects its node by name) applies"]);
    }
}

#[test]
fn its_workload_is_watched_but_counts_toward_no_halt() {
    let recorded = |fleet: Fleet| {
        let drained =
            canary::record(&fleet.old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(6))))).drains.remove("a").unwrap();
        (drained.workloads.len(), drained.ill.len())
    };
    assert_eq!([owned_by(due(), "StatefulSet"), pinned()].map(recorded), [(1, 0), (1, 1)]);
}

#[test]
fn it_holds_nothing_if_it_allows_its_eviction() {
    let free = due();
    let pinned = pinned_by(free.clone(), term(keys::HOSTNAME_LABEL, "In", &["node-a"]));
    assert_eq!([&free, &pinned].map(starts), [STARTS_A, ""]);
    for (case, fleet) in [
        ("annotated", pinned.clone().change(Kind::Pod, "app-a", |pod| pod.note(keys::MOVE, keys::BY_EVICTION))),
        ("requested", pinned.old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1))))),
    ] {
        assert_eq!(starts(&fleet), STARTS_A, "{case}");
    }
}

#[test]
fn other_pods_that_name_a_node_hold_nothing() {
    let pod = |patch: Value| pinned().patch(Kind::Pod, "app-a", patch);
    let labeled = due().change(Kind::Node, "node-a", |node| node.label("agent", "ready"));
    for (case, fleet) in [
        ("Job", pod(json!({"spec": {"restartPolicy": "Never"}}))),
        ("no owner", pod(json!({"metadata": {"ownerReferences": null}}))),
        ("DaemonSet", owned_by(pinned(), "DaemonSet")),
        ("custom DaemonSet", owned_by(pinned(), "ExtendedDaemonSetReplicaSet")),
        ("NotIn", pinned_by(due(), term(keys::HOSTNAME_LABEL, "NotIn", &["node-b"]))),
        ("a label that an agent sets", pinned_by(labeled, term("agent", "In", &["ready"]))),
    ] {
        assert_eq!(starts(&fleet), STARTS_A, "{case}");
    }
}

#[test]
fn it_also_holds_its_node_if_it_names_another_one_so_that_other_nodes_are_replaced() {
    assert_step_contains(&with_second_choice(), &["web: idle:", "Pod shop/app-a selects nodes by name"]);
    assert_eq!(starts(&with_second_choice().claim("c", |claim| claim.age(days(6) - mins(1)))), "placeholder c");
}

#[test]
fn a_workload_that_has_not_recovered_is_not_blamed_for_a_pinned_pod() {
    let fleet = [BlockerKind::WorkloadLate, BlockerKind::PodPinned].into_iter().fold(due(), troubles::add);
    let step = decided(&fleet, &config()).steps.remove("web").unwrap();
    assert_eq!(step.events().find(|event| event.reason == "NodeHeld").unwrap().explains, Some(BlockerKind::PodPinned.into()));
}

#[test]
fn a_window_is_not_missed_if_its_only_due_node_has_a_pod_that_fits_no_new_node() {
    let is_missed = |fleet: Fleet| check(&fleet.when(at("2026-12-02T06:00:00Z"))).contains("WindowMissed");
    assert_eq!([due(), troubles::add(due(), BlockerKind::FitsNoNewNode)].map(is_missed), [true, false]);
}
