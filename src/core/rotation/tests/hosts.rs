//! Which node is accepted as the replacement, and when.

use super::*;

const DRAINS: &str = "delete claim a";

fn with_whole_node(fleet: Fleet) -> Fleet {
    fleet.change(Kind::Pod, "noderotation-surge-a", |pod| pod.note(keys::RESERVATION, keys::WHOLE_NODE))
}

fn on_due_host() -> Fleet {
    surged(mins(5)).host("b", |claim| claim.age(days(7)))
}

#[test]
fn a_label_that_a_provider_sets_is_expected_on_new_nodes() {
    let starts_for = |(group, key): (&str, &str)| {
        let class = json!({"group": group, "kind": "NodeClass", "name": "default"});
        let fleet = due().old_claim(|claim| claim.drifted().label(key, "true").spec("nodeClassRef", class));
        let fleet = fleet.change(Kind::Node, "node-a", |node| node.label(key, "true"));
        !check(&fleet.patch(Kind::Pod, "app-a", json!({"spec": {"nodeSelector": {key: "true"}}}))).contains("PodFitsNoNewNode")
    };
    let (aws, azure, gcp) = ("karpenter.k8s.aws", "karpenter.azure.com", "karpenter.k8s.gcp");
    let of_providers = [(aws, "nvidia.com/gpu.present"), (azure, "accelerator"), (gcp, "cloud.google.com/gke-accelerator")];
    assert_eq!(of_providers.map(starts_for), [true; 3]);
    assert_eq!([(aws, "accelerator"), (aws, "example.com/gpu")].map(starts_for), [false; 2]);
}

#[test]
fn a_new_node_is_only_given_up_for_another_if_it_has_taken_a_pod_that_is_in_the_way() {
    let port = json!({"spec": {"containers": [{"name": "app", "ports": [{"containerPort": 80, "hostPort": 80}]}]}});
    let taken = with_whole_node(surged(mins(5))).pod("twin", "node-b", |pod| pod);
    let taken = taken.patch(Kind::Pod, "app-a", port.clone()).patch(Kind::Pod, "twin", port);
    let by_daemon_set = taken.clone().patch(Kind::Pod, "twin", owned("apps/v1", "DaemonSet"));
    let outcome = |fleet| ["cordon node-b", DRAINS].map(|words| check(&fleet).contains(words));
    assert_eq!([taken, by_daemon_set].map(outcome), [[true, false], [false, false]]);
}

#[test]
fn any_host_will_do_for_a_node_without_pods() {
    let drifted = surged(mins(5)).host("b", |claim| claim.age(days(1)).drifted());
    for fleet in [on_due_host(), drifted] {
        assert_step_contains(&fleet, &["recreated with the size of a whole node"]);
        assert_step_contains(&fleet.without(Kind::Pod, "app-a"), &[DRAINS]);
    }
}

#[test]
fn a_due_node_that_has_room_for_a_whole_node_is_cordoned_unless_it_is_larger_or_no_other_can_be_had() {
    let nearly_empty = with_whole_node(on_due_host());
    assert_step_contains(&nearly_empty, &["cordon node-b", "is also due for replacement"]);
    let larger = nearly_empty.clone().patch(Kind::NodeClaim, "b", json!({"status": {"allocatable": {"cpu": "64"}}}));
    let in_shortage = nearly_empty.clone().old_claim(|claim| claim.note(keys::SHORTAGE, "true"));
    for fleet in [larger, in_shortage, nearly_empty.limits(json!({"nodes": "2"}), json!({"nodes": "2"}))] {
        assert_step_contains(&fleet, &[DRAINS]);
    }
}

#[test]
fn a_spread_whose_selector_has_no_term_counts_no_pod() {
    for kind in ["DoNotSchedule", "ScheduleAnyway"] {
        let drains = |selector: Value| {
            let spread = json!({"maxSkew": 1, "topologyKey": keys::HOSTNAME_LABEL, "whenUnsatisfiable": kind, "labelSelector": selector});
            let fleet = surged(mins(5)).running("web", "node-b", |pod| pod.label("app", "web"));
            let spreading = |pod: Object| pod.label("app", "web").spec("topologySpreadConstraints", json!([spread]));
            check(&fleet.running("other", "node-a", spreading)).contains(DRAINS)
        };
        assert_eq!([json!({}), json!({"matchLabels": {"app": "web"}})].map(drains), [true, false], "{kind}");
    }
}

#[test]
fn a_request_gives_the_daemon_sets_of_a_new_node_two_minutes() {
    let drains = |age| {
        let starting =
            surged(mins(5)).change(Kind::NodeClaim, "b", |claim| claim.age(age)).agent("node-a", "True").agent("node-b", "False");
        check(&starting.old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(6))))).contains(DRAINS)
    };
    assert_eq!([secs(119), secs(120)].map(drains), [false, true]);
}
