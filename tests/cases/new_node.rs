//! Trouble with the new node: changes of the Node on which the placeholder runs, nodes that Karpenter launches besides,
//! and Pods of unusual controllers.

use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use noderotation::{
    api::{
        karpenter::{Node, NodeClaim},
        keys,
        pod::Pod,
    },
    effect::{ClaimWrite, Effect},
    pods::blockers::blockers,
    rotation::placeholder::{
        mutation, ready,
        request::{self, Reservation},
    },
    rotation::step::Step,
};
use serde_json::{Value, json};

use crate::{
    fleet::{Fleet, at, placeholder, policy, reasons, told},
    stuck_placeholder::{attempt, on_pods},
};

const STARTED: &str = "2026-12-04T18:00:00Z";
const LATER: &str = "2026-12-04T18:03:00Z";
const TOO_LATE: &str = "2026-12-04T18:15:01Z";
/// The Node of the placeholder is Ready.
const READY: &str = r#"{"status": {"conditions": [{"type": "Ready", "status": "True"}]}}"#;

/// An attempt on `web-1`. Its placeholder runs on the Node of `web-2`, with these patches.
fn surged(claim: &Value, node: &Value) -> Fleet {
    let (fleet, _) = attempt(&json!({"status": {"phase": "Running"}}));
    let node = crate::fleet::merged(serde_json::from_str(READY).unwrap(), node);
    fleet.claim("web", "web-2", "2026-12-04T18:00:40Z", claim, &node)
}

fn deletes(step: &Step) -> Vec<&str> {
    let deleted = step.effects.iter().filter_map(|planned| match &planned.effect {
        Effect::Claim(claim, ClaimWrite::Delete { .. }) | Effect::Claim(claim, ClaimWrite::Reap { .. }) => Some(claim.as_str()),
        _ => None,
    });
    deleted.collect()
}

/// T01: somebody cordons the new Node after the placeholder has started. The drained Pods could not go there, and
/// Karpenter would launch a third node.
#[test]
fn t01_a_cordoned_node_is_no_replacement() {
    let ready = surged(&json!({}), &json!({}));
    assert_eq!((ready.step("web", LATER).action.code, deletes(&ready.step("web", LATER))), ("drain", vec!["web-1"]));
    let cordoned = surged(&json!({}), &json!({"spec": {"unschedulable": true}}));
    let step = cordoned.step("web", LATER);
    assert_eq!((step.action.code, deletes(&step)), ("await-surge", vec![]));
    assert_eq!(step.action.detail, "the placeholder's node web-2.node takes no other Pods: it is cordoned");
}

/// T02: the kubelet reports disk pressure, or a network plugin sets its taint again. Taints with `PreferNoSchedule`,
/// and those that the Pods of the pool tolerate, are no problem.
#[test]
fn t02_a_node_with_a_new_taint_is_no_replacement() {
    let with = |taint: Value| surged(&json!({}), &json!({"spec": {"taints": [taint]}})).step("web", LATER);
    for (taint, told) in [
        (json!({"key": "node.kubernetes.io/disk-pressure", "effect": "NoSchedule"}), "node.kubernetes.io/disk-pressure:NoSchedule"),
        (
            json!({"key": "node.cilium.io/agent-not-ready", "value": "true", "effect": "NoExecute"}),
            "node.cilium.io/agent-not-ready:NoExecute",
        ),
    ] {
        let step = with(taint);
        assert_eq!((step.action.code, deletes(&step)), ("await-surge", vec![]));
        assert_eq!(step.action.detail, format!("the placeholder's node web-2.node takes no other Pods: it has the taint {told}"));
    }
    assert_eq!(with(json!({"key": "example.com/old", "effect": "PreferNoSchedule"})).action.code, "drain");
}

/// T03: Karpenter or a person deletes the new NodeClaim, and its Node doesn't have the taint `disrupted` yet. A
/// placeholder that stays there would block the drain of this Node, while another Node could still come in time.
#[test]
fn t03_a_placeholder_on_a_node_that_is_being_deleted_is_created_again() {
    for phase in ["Pending", "Running"] {
        let (fleet, _) = attempt(&json!({"status": {"phase": phase}}));
        let leaving = json!({"metadata": {"deletionTimestamp": LATER}});
        let step = fleet.claim("web", "web-2", "2026-12-04T18:00:40Z", &leaving, &serde_json::from_str(READY).unwrap()).step("web", LATER);
        assert_eq!((step.action.code, deletes(&step)), ("await-surge", vec![]));
        assert_eq!(step.action.detail, "the placeholder's node web-2.node is being removed itself, so it is created anew");
        assert_eq!(on_pods(&step), ["delete", "create"], "{phase}");
    }
}

/// T04: Karpenter sometimes launches two NodeClaims for one Pod. The one without the placeholder may have another user,
/// so this program never deletes it once it is Initialized. If it is empty, Karpenter consolidates it.
#[test]
fn t04_a_second_claim_for_one_placeholder_is_left_to_karpenter() {
    let (fleet, _) = attempt(&json!({"status": {"phase": "Pending"}}));
    let initialized = json!({"status": {"conditions": [{"type": "Ready", "status": "True"}, {"type": "Registered", "status": "True"},
        {"type": "Initialized", "status": "True"}]}});
    let step = fleet.claim("web", "web-3", "2026-12-04T18:00:41Z", &initialized, &json!({})).step("web", TOO_LATE);
    assert_eq!((step.action.code, deletes(&step)), ("rollback", vec!["web-2"]));
}

/// T05: somebody scales the pool by hand, and the placeholder runs on a node that existed before. The rollback must not
/// delete that node.
#[test]
fn t05_a_rollback_never_deletes_a_node_that_existed_before() {
    let (fleet, _) = attempt(&json!({"status": {"phase": "Pending"}}));
    for created in ["2026-12-04T17:59:59Z", "2026-12-04T18:00:00Z", "2020-01-01T00:00:00Z"] {
        let step = fleet.clone().claim("web", "web-2", created, &json!({}), &json!({})).step("web", TOO_LATE);
        assert_eq!((step.action.code, deletes(&step)), ("rollback", vec![]), "{created}");
    }
}

fn due() -> Fleet {
    Fleet::under(&policy(&json!({})))
        .pool(json!({"metadata": {"name": "web"}, "spec": {"template": {"spec": {"expireAfter": "336h", "terminationGracePeriod": "1h"}}}}))
}

/// T06: one Pod has a quantity that can't be read. The pool must not stop: the next NodeClaim is tried, and the error
/// is reported.
#[test]
fn t06_after_an_unreadable_candidate_the_next_one_is_tried() {
    let fleet = due()
        .claim("web", "web-1", "2026-11-25T00:00:00Z", &json!({}), &json!({}))
        .claim("web", "web-2", "2026-11-25T01:00:00Z", &json!({"status": {"allocatable": {"cpu": "1 k"}}}), &json!({}))
        .claim("web", "web-3", "2026-11-25T02:00:00Z", &json!({}), &json!({}))
        .running("web-1", &json!({"cpu": "1 Gi"}))
        .running("web-3", &json!({"cpu": "2"}));
    let step = fleet.step("web", STARTED);
    assert_eq!(step.action.code, "start");
    assert_eq!(step.starts.as_ref().map(|candidate| candidate.claim.as_str()), Some("web-3"));
    assert_eq!(
        step.error.as_deref(),
        Some(r#"pool web: Pod apps/pod-0: spec.containers[0].resources.requests.cpu: "1 Gi" is no quantity"#)
    );
    let alone = due().claim("web", "web-1", "2026-11-25T00:00:00Z", &json!({}), &json!({})).running("web-1", &json!({"cpu": "1 Gi"}));
    let step = alone.step("web", STARTED);
    assert_eq!((step.action.code, step.effects.len()), ("hold", 0));
}

/// T07: the kubelet has not reported `allocatable` yet. The request still has its upper limit, and there is no warning
/// about unknown numbers.
#[test]
fn t07_a_node_without_allocatable_limits_the_request_and_gives_no_warning() {
    let planned = json!({"status": {"allocatable": {"cpu": "1930m"}}});
    let step = due()
        .claim("web", "web-1", "2026-11-25T00:00:00Z", &planned, &json!({}))
        .running("web-1", &json!({"cpu": "2"}))
        .step("web", STARTED);
    assert_eq!(reasons(&step), ["SurgeClamped"]);
    assert_eq!(
        placeholder(&step).unwrap().spec.as_ref().unwrap().containers[0].resources.as_ref().unwrap().requests.as_ref().unwrap()["cpu"].0,
        "1930m"
    );
}

/// T08: one NodeClaim never got a Node, and the Node of another was deleted by hand. Neither is a candidate, and
/// neither stops the others.
#[test]
fn t08_claims_without_a_node_are_never_chosen() {
    let without = json!({"status": {"nodeName": null}});
    let empty = json!({"status": {"nodeName": ""}});
    let gone = json!({"status": {"nodeName": "gone.node"}});
    let fleet = due()
        .claim("web", "web-1", "2026-11-21T00:00:00Z", &without, &json!({}))
        .claim("web", "web-2", "2026-11-21T00:00:00Z", &empty, &json!({}))
        .claim("web", "web-3", "2026-11-21T00:00:00Z", &gone, &json!({}))
        .claim("web", "web-4", "2026-11-25T00:00:00Z", &json!({}), &json!({}));
    let step = fleet.step("web", STARTED);
    assert_eq!(step.starts.map(|candidate| candidate.claim), Some("web-4".into()));
    let census: Vec<String> = step.assessment.census.iter().map(|(bucket, count)| format!("{bucket} {count}")).collect();
    assert_eq!(census, ["not-ready 3", "eligible 1"]);
}

/// T09: two NodeClaims name the same Node. Only one of them is replaced at a time.
#[test]
fn t09_two_claims_of_one_node_are_rotated_one_after_the_other() {
    let shared = json!({"status": {"nodeName": "web-1.node"}});
    let mut fleet = due().claim("web", "web-1", "2026-11-25T00:00:00Z", &json!({}), &json!({})).claim(
        "web",
        "web-9",
        "2026-11-25T00:00:00Z",
        &shared,
        &json!({}),
    );
    let step = fleet.step("web", STARTED);
    assert_eq!(step.starts.as_ref().map(|candidate| candidate.claim.as_str()), Some("web-1"));
    fleet.view.pools.get_mut("web").unwrap().metadata.annotations.insert(keys::ACTIVE_ROTATION.into(), "web-1".into());
    let step = fleet.step("web", STARTED);
    let others = step.effects.iter().filter(|planned| planned.effect.to_string().contains("web-9")).count();
    assert_eq!((step.starts, others), (None, 0));
}

/// T10: Karpenter doesn't treat a DaemonSet of OpenKruise as a DaemonSet. So its Pods count as Pods that move, and a
/// Node with such a Pod is not empty. Pods of normal DaemonSets don't count.
#[test]
fn t10_another_projects_daemonset_counts_as_karpenter_counts_it() {
    let claim: NodeClaim = serde_json::from_value(json!({"metadata": {"name": "web-1", "labels": {keys::NODEPOOL_LABEL: "web"},
        "creationTimestamp": LATER}, "status": {"nodeName": "n", "allocatable": {"cpu": "4"}}}))
    .unwrap();
    let node: Node = serde_json::from_value(json!({"metadata": {"name": "n"}})).unwrap();
    let owned = |api_version: &str| -> Pod {
        serde_json::from_value(json!({"metadata": {"name": "agent", "namespace": "kube-system", "ownerReferences": [
            {"apiVersion": api_version, "kind": "DaemonSet", "name": "agent", "uid": "u"}]},
            "spec": {"containers": [{"name": "agent", "resources": {"requests": {"cpu": "100m"}}}]}}))
        .unwrap()
    };
    let request = |pod: Pod| json!(request::request(Reservation::Pods, &claim, &node, &[pod]).unwrap().request.to_api());
    assert_eq!((request(owned("apps/v1")), request(owned("apps.kruise.io/v1alpha1"))), (json!({}), json!({"cpu": "100m"})));
    let reapable = |pod: Pod| ready::reapable(&claim, at(STARTED), "web-0", &[pod], "rotation");
    assert_eq!((reapable(owned("apps/v1")), reapable(owned("apps.kruise.io/v1alpha1"))), (true, false));
}

/// T11: PodDisruptionBudgets that exist in real clusters: without a status, with 100 %, without a selector, and with a
/// missing scale target. Karpenter's evictions wait for the first and the last.
#[test]
fn t11_pod_disruption_budgets_are_judged_by_status_as_evictions_are() {
    let pod: Pod = serde_json::from_value(json!({"metadata": {"name": "db-0", "namespace": "shop", "labels": {"app": "db"}},
        "spec": {"containers": []}, "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}))
    .unwrap();
    let held = |spec: Value, status: Value| {
        let budget = json!({"metadata": {"name": "db", "namespace": "shop", "generation": 2}, "spec": spec, "status": status});
        let budget: PodDisruptionBudget = serde_json::from_value(budget).unwrap();
        let claim = NodeClaim::default();
        blockers(std::slice::from_ref(&pod), &[("shop".to_owned(), vec![budget])].into(), &claim, at(LATER)).summary
    };
    let selector = json!({"matchLabels": {"app": "db"}});
    let all = json!({"selector": selector, "maxUnavailable": "100%"});
    let judged = |allowed: i32| json!({"observedGeneration": 2, "disruptionsAllowed": allowed, "currentHealthy": 3, "desiredHealthy": 3 - allowed, "expectedPods": 3});
    assert_eq!(held(all.clone(), Value::Null), "Pod shop/db-0: PodDisruptionBudget db has not been judged since its last change");
    assert_eq!(held(all.clone(), judged(3)), "Pod shop/db-0: waits for its eviction");
    assert_eq!(held(json!({"maxUnavailable": 0}), judged(0)), "Pod shop/db-0: waits for its eviction");
    let mut failed = judged(0);
    failed["conditions"] = json!([{"type": "DisruptionAllowed", "status": "False", "reason": "SyncFailed", "message": "jobs.batch does not implement the scale subresource",
        "lastTransitionTime": LATER}]);
    let told = "Pod shop/db-0: PodDisruptionBudget db allows no disruption, since it failed to sync: jobs.batch does not implement the scale subresource";
    assert_eq!(held(all, failed), told);
}

/// T12: names of pools. Dots are allowed everywhere. A pool whose name is too long for a label can't have NodeClaims,
/// so no label with this name is requested.
#[test]
fn t12_names_of_pools_are_label_values() {
    let template = json!({"spec": {"expireAfter": "336h", "terminationGracePeriod": "1h"}});
    let long = "p".repeat(64);
    let fleet = Fleet::under(&policy(&json!({})))
        .pool(json!({"metadata": {"name": "team.a.web"}, "spec": {"template": template}}))
        .pool(json!({"metadata": {"name": long}, "spec": {"template": template}}))
        .claim("team.a.web", "team.a.web-1", "2026-11-25T00:00:00Z", &json!({}), &json!({}));
    let step = fleet.step("team.a.web", STARTED);
    let pod = placeholder(&step).unwrap();
    assert_eq!(pod.metadata.labels[keys::NODEPOOL_LABEL], "team.a.web");
    assert_eq!(pod.metadata.name, "noderotation-surge-team.a.web-1");
    let step = fleet.step(&long, STARTED);
    assert_eq!((step.action.code, told(&step)), ("idle", vec![]));
}

/// T13: a webhook for all Pods gives the placeholder a node selector or another priority, or removes its label. The
/// first two are reported. Without the label, no pass would find the placeholder again, so nothing starts.
#[test]
fn t13_changes_of_the_placeholder_by_admission_are_found_before_a_start() {
    let step = due().claim("web", "web-1", "2026-11-25T00:00:00Z", &json!({}), &json!({})).step("web", STARTED);
    let sent = placeholder(&step).unwrap().clone();
    let returned =
        |patch: &Value| -> Pod { serde_json::from_value(crate::fleet::merged(serde_json::to_value(&sent).unwrap(), patch)).unwrap() };
    let spot = returned(&json!({"spec": {"nodeSelector": {"scheduling.cast.ai/spot": "true"}}}));
    assert_eq!(mutation::mutated(&sent, &spot).as_deref(), Some("nodeSelector scheduling.cast.ai/spot=true added"));
    let raised = returned(&json!({"spec": {"priorityClassName": "default-high"}}));
    assert_eq!(
        mutation::mutated(&sent, &raised).as_deref(),
        Some(r#"priorityClassName: "noderotation-surge" sent, "default-high" returned"#)
    );
    assert_eq!(mutation::disowned(&sent, &spot), None);
    let bare = returned(&json!({"metadata": {"labels": {keys::SURGE_FOR: null}}}));
    assert_eq!(mutation::disowned(&sent, &bare), Some("label noderotation.io/surge-for"));
    let renamed = returned(&json!({"metadata": {"annotations": {keys::SURGE_FOR: "web-2"}}}));
    assert_eq!(mutation::disowned(&sent, &renamed), Some("annotation noderotation.io/surge-for"));
}
