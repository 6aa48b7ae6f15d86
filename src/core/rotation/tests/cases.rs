//! Cases of `tests/cases/README.md` that need a whole step.

use super::*;
use crate::rotation::surge::mutation::{disowned, mutated};

fn requesting(cpu: &str) -> Fleet {
    fleet().claim("a", |claim| claim.age(days(8))).change(Kind::Pod, "app-a", |pod| pod.requesting(json!({"cpu": cpu})))
}

#[test]
fn a_node_is_due_after_its_age_threshold_and_not_earlier() {
    let aged = |minutes| {
        fleet()
            .with_derived_age()
            .claim("a", |claim| claim.age(hours(143) + mins(minutes)).spec("terminationGracePeriod", json!("24h0m0s")))
    };
    assert_eq!([41, 42].map(|minutes| only_step(&aged(minutes)).action), [Action::Idle, Action::Start]);
}

#[test]
fn a_start_that_may_lack_room_is_tried_with_a_warning() {
    let fleet = requesting("2")
        .patch(Kind::NodePool, "web", json!({"spec": {"limits": {"cpu": "48"}}, "status": {"resources": {"cpu": "45"}}}))
        .patch(Kind::NodeClaim, "a", json!({"status": {"capacity": {"cpu": "4"}}}));
    assert_step_contains(&fleet, &["web: start", "HeadroomDoubtful", "cpu: 2 requested, 3 remaining of limit 48"]);
}

#[test]
fn a_rollback_names_the_image_that_cannot_be_pulled() {
    let status = json!({"containerStatuses": [{"name": "pause", "image": "pause", "state": {"waiting": {"reason": "ErrImagePull"}}}]});
    let fleet = fleet().awaiting(mins(16)).placeholder("a", |pod| pod.on("node-b"));
    assert_step_contains(
        &fleet.patch(Kind::Pod, "noderotation-surge-a", json!({"status": status})),
        &["RotationFailed", "pause: ErrImagePull"],
    );
}

#[test]
fn a_zone_that_the_pool_no_longer_allows_is_reported_if_the_policy_asks_for_it() {
    let spec = json!({"requirements": [{"key": keys::ZONE_LABEL, "operator": "In", "values": ["b"]}]});
    let fleet = requesting("1").template(spec);
    assert_step_contains(
        &fleet,
        &["web: start", "RequirementDropped", "zone a: not requested for the replacement node, because NodePool web allows"],
    );
    assert_eq!(only_step(&fleet.surge("matchNodeRequirements", json!({"required": []}))).events().cloned().collect::<Vec<_>>(), []);
}

#[test]
fn a_cordoned_or_tainted_node_is_no_replacement() {
    let with = |spec: Value| surged(mins(5)).patch(Kind::Node, "node-b", json!({"spec": spec}));
    let tainted = |effect| with(json!({"taints": [{"key": "disk", "effect": effect}]}));
    assert_step_contains(&with(json!({"unschedulable": true})), &["web: await-surge", "can't accept other Pods: it is cordoned"]);
    for effect in ["NoSchedule", "NoExecute"] {
        assert_step_contains(&tainted(effect), &["web: await-surge", &format!("it has the taint disk:{effect}")]);
    }
    assert_step_contains(&tainted("PreferNoSchedule"), &["web: drain"]);
}

/// It would block the drain of this Node, while another Node could still come in time.
#[test]
fn a_placeholder_on_a_node_that_is_being_deleted_is_created_again() {
    for phase in ["Pending", "Running"] {
        let fleet = placed(|pod| pod.on("node-b").phase(phase)).host("b", |claim| claim.deleting(secs(1)));
        assert_step_contains(&fleet, &["node-b is being deleted", "[delete the placeholder]", "\n  create the placeholder"]);
    }
}

#[test]
fn after_an_unreadable_candidate_the_next_one_is_tried() {
    assert_step_contains(
        &requesting("1 Gi").claim("b", |claim| claim),
        &["anchor web on b", "error: can't size a placeholder in NodePool web: Pod shop/app-a"],
    );
}

#[test]
fn a_node_without_allocatable_limits_the_request_and_gives_no_warning() {
    let fleet = requesting("5").patch(Kind::Node, "node-a", json!({"status": {"allocatable": null}}));
    assert_step_contains(&fleet, &["SurgeClamped", "(cpu 4)"]);
    assert_eq!(only_step(&fleet).events().count(), 1);
}

#[test]
fn two_claims_of_one_node_are_rotated_one_after_the_other() {
    let fleet = requesting("1").claim("twin", |claim| claim).patch(Kind::NodeClaim, "twin", json!({"status": {"nodeName": "node-a"}}));
    assert_step_contains(&fleet, &["anchor web on a"]);
    assert!(!check(&fleet.anchored("a")).contains("twin"));
}

#[test]
fn changes_of_the_placeholder_by_admission_are_found() {
    let name = "noderotation-surge-a";
    let pod = |patch| placed(|pod| pod).patch(Kind::Pod, name, patch).load().placeholders[name].clone();
    let (sent, spot) = (pod(json!({})), pod(json!({"spec": {"nodeSelector": {"spot": "true"}}})));
    assert_eq!((mutated(&sent, &spot).as_deref(), disowned(&sent, &spot)), (Some("nodeSelector spot=true added"), None));
    assert!(mutated(&sent, &pod(json!({"spec": {"priorityClassName": "high"}}))).unwrap().ends_with("\"high\" returned"));
    let renamed = pod(json!({"metadata": {"annotations": {keys::SURGE_FOR: "b"}}}));
    assert_eq!(disowned(&sent, &renamed), Some("annotation noderotation.io/surge-for"));
}

#[test]
fn a_failure_before_a_crash_is_counted_once_despite_a_future_time() {
    let is_counted = |(last, failed)| {
        let fleet = fleet().anchored("a").note(keys::LAST_FAILURE_AT, ago(mins(last)));
        let fleet = fleet.claim("a", |claim| claim.failed(mins(failed)));
        only_step(&fleet).action == Action::Account
    };
    assert_eq!([(-999, 10), (20, 10), (10, 10), (-999, -999)].map(is_counted), [true, true, false, false]);
}

#[test]
fn before_a_blackout_a_node_is_replaced_early_but_not_its_replacement() {
    let blackouts = json!([{"timezone": "UTC", "from": "2026-12-03", "to": "2026-12-11"}]);
    let fleet = fleet().setting("blackouts", blackouts);
    let code = |age| only_step(&fleet.clone().claim("a", |claim| claim.age(age))).action;
    assert_eq!([days(5), mins(1)].map(code), [Action::Start, Action::Idle]);
}
