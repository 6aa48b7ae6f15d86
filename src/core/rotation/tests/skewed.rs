//! A node is held if the scheduler would not place its Pod again, and only if that is certain.

use super::{recovery::LAST_MOMENT, *};

const POD: &str = "spread-node-a";

/// Two Pods are in the zone `a`, one is in `b`, and `c` has an empty node.
fn skewed() -> Fleet {
    without_third_zone().in_zone("c", "c")
}

fn without_third_zone() -> Fleet {
    let nodes = due().old_claim(|claim| claim.age(LAST_MOMENT)).host("a2", |claim| claim).in_zone("b", "b");
    ["node-a", "node-a2", "node-b"].into_iter().fold(nodes, Fleet::spread)
}

fn with_spread(fleet: Fleet, patch: &Value) -> Fleet {
    let spread = merged(fleet.get(Kind::Pod, POD)["spec"]["topologySpreadConstraints"][0].clone(), patch);
    fleet.patch(Kind::Pod, POD, json!({"spec": {"topologySpreadConstraints": [spread]}}))
}

#[test]
fn a_pod_whose_spread_forbids_the_zone_of_its_volume_holds_its_node() {
    let words = "its volume is in a, where its spread counts 2 Pods, but 0 in c, and maxSkew is 1";
    assert_step_contains(&skewed(), &["web: idle", "Pod shop/spread-node-a would stay Pending", words, "left to expire"]);
    let by_expression = json!({"matchLabels": null, "matchExpressions": [{"key": "app", "operator": "In", "values": ["spread"]}]});
    assert_eq!(starts(&with_spread(skewed(), &json!({"labelSelector": by_expression}))), "");
}

#[test]
fn a_pod_that_the_scheduler_may_place_again_holds_nothing() {
    let of_other_workload = |node: &str| skewed().pod("other", node, |pod| pod.label("app", "spread"));
    let tainted = skewed().change(Kind::NodeClaim, "c", |claim| claim.spec("taints", json!([{"key": "k", "effect": "NoSchedule"}])));
    let any_app = json!({"matchLabels": null, "matchExpressions": [{"key": "app", "operator": "Exists"}]});
    let cases = [
        ("no node in the third zone", without_third_zone()),
        ("its only node is leaving", skewed().change(Kind::NodeClaim, "c", |claim| claim.deleting(mins(1)))),
        ("another workload's Pod is there", of_other_workload("node-c")),
        ("an unscheduled Pod may go there", of_other_workload("")),
        ("a Pod without a volume leaves with it", of_other_workload("node-a")),
        ("it doesn't select that node", skewed().change(Kind::NodeClaim, "c", |claim| claim.label("kubernetes.io/arch", "amd64"))),
        ("that node's taint counts", with_spread(tainted, &json!({"nodeTaintsPolicy": "Honor"}))),
        ("the skew is allowed", with_spread(skewed(), &json!({"maxSkew": 2}))),
        ("the spread is soft", with_spread(skewed(), &json!({"whenUnsatisfiable": "ScheduleAnyway"}))),
        ("the selector isn't plain", with_spread(skewed(), &json!({"labelSelector": any_app}))),
        ("the volume has several zones", skewed().with_volume("zonal", &[term(keys::ZONE_LABEL, "In", &["a", "c"])])),
        ("its owner accepts it", skewed().change(Kind::Pod, POD, |pod| pod.note(keys::MOVE, keys::BY_EVICTION))),
    ];
    for (case, fleet) in cases {
        let selecting = fleet.patch(Kind::Pod, POD, json!({"spec": {"nodeSelector": {"kubernetes.io/arch": "arm64"}}}));
        assert!(!check(&selecting).contains("would stay Pending"), "{case}");
    }
    assert_eq!(starts(&without_third_zone()), "placeholder a");
}
