use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::*;
use crate::testing::fleet::{at, merged, owned, term, typed};

const NOW: &str = "2026-12-05T03:00:00Z";

fn now() -> Time {
    at(NOW)
}

/// A running, ready Pod `shop/<name>` with the label `app=web`; `more` is merged over it.
fn pod(name: &str, more: Value) -> Pod {
    let whole = json!({
        "metadata": {"name": name, "namespace": "shop", "labels": {"app": "web"}},
        "spec": {"containers": []},
        "status": {"phase": "Running", "startTime": "2026-12-05T02:30:00Z", "conditions": [{"type": "Ready", "status": "True"}]},
    });
    typed(&merged(whole, &more))
}

/// A budget over `app=web` that allows nothing: 2 healthy, 2 wanted; `more` is merged over it.
fn budget(name: &str, more: Value) -> PodDisruptionBudget {
    let whole = json!({
        "metadata": {"name": name, "namespace": "shop", "generation": 2},
        "spec": {"selector": {"matchLabels": {"app": "web"}}},
        "status": {"observedGeneration": 2, "disruptionsAllowed": 0, "currentHealthy": 2, "desiredHealthy": 2, "expectedPods": 2},
    });
    typed(&merged(whole, &more))
}

fn protected(value: &str) -> Value {
    json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": value}}})
}

fn claim(conditions: Value) -> NodeClaim {
    typed(&json!({"metadata": {"name": "web-1"}, "status": {"conditions": conditions}}))
}

fn held(pods: &[Pod], budgets: Vec<PodDisruptionBudget>) -> Vec<String> {
    let budgets = BTreeMap::from([("shop".to_owned(), Budgets::from_iter(budgets))]);
    remaining(pods, &budgets, &claim(json!([])), now()).pods.iter().map(ToString::to_string).collect()
}

fn held_by_budget(pod_more: Value, budget_more: Value) -> Vec<String> {
    held(&[pod("a", pod_more)], vec![budget("web", budget_more)])
}

const FREE: &str = "Pod shop/a: waiting for eviction";

fn blocked(healthy: i32, wanted: i32) -> String {
    format!("Pod shop/a: PodDisruptionBudget web allows no disruption ({healthy} healthy, {wanted} desired)")
}

#[test]
fn a_budget_that_allows_nothing_is_named() {
    assert_eq!(held_by_budget(json!({}), json!({})), [blocked(2, 2)]);
    assert_eq!(held_by_budget(json!({}), json!({"status": {"disruptionsAllowed": 1}})), [FREE]);
    assert_eq!(held_by_budget(json!({}), json!({"spec": {"selector": {"matchLabels": {"app": "db"}}}})), [FREE]);
    assert_eq!(
        held_by_budget(json!({}), json!({"metadata": {"generation": 3}, "status": {"disruptionsAllowed": 1}})),
        ["Pod shop/a: PodDisruptionBudget web has an outdated status"]
    );
    assert!(held_by_budget(json!({}), json!({"status": null}))[0].contains("has an outdated status"));
    let condition = json!({"type": "DisruptionAllowed", "status": "False", "reason": "SyncFailed", "message": "no controller", "lastTransitionTime": NOW});
    assert_eq!(
        held_by_budget(json!({}), json!({"status": {"conditions": [condition], "observedGeneration": null}})),
        ["Pod shop/a: PodDisruptionBudget web allows no disruption because it failed to sync: no controller"]
    );
}

#[test]
fn an_unhealthy_pod_goes_where_the_budgets_policy_lets_it() {
    let unready = json!({"status": {"conditions": [{"type": "Ready", "status": "False"}]}});
    let always = json!({"spec": {"unhealthyPodEvictionPolicy": "AlwaysAllow"}, "status": {"currentHealthy": 1}});
    let if_healthy = |healthy: i32, desired: i32| json!({"status": {"currentHealthy": healthy, "desiredHealthy": desired}});
    assert_eq!(held_by_budget(unready.clone(), always.clone()), [FREE]);
    assert_eq!(held_by_budget(json!({}), always), [blocked(1, 2)]);
    assert_eq!(held_by_budget(unready.clone(), if_healthy(2, 2)), [FREE]);
    assert_eq!(held_by_budget(unready.clone(), if_healthy(1, 2)), [blocked(1, 2)]);
    assert_eq!(held_by_budget(unready, if_healthy(0, 0)), [blocked(0, 0)]);
    assert_eq!(held_by_budget(json!({"status": {"phase": "Pending", "conditions": []}}), if_healthy(1, 2)), [FREE]);
}

#[test]
fn more_than_one_budget_blocks_whatever_they_allow() {
    let allows = json!({"status": {"disruptionsAllowed": 1}});
    assert_eq!(
        held(&[pod("a", json!({}))], vec![budget("web", allows.clone()), budget("all", allows)]),
        ["Pod shop/a: 2 PodDisruptionBudgets (all, web) select it, and the Eviction API allows only one"]
    );
}

#[test]
fn selectors_select_as_in_policy_v1() {
    let selected = |selector: Value| {
        let mut budget = budget("web", json!({}));
        budget.spec.as_mut().unwrap().selector = typed(&selector);
        held(&[pod("a", json!({}))], vec![budget]) == [blocked(2, 2)]
    };
    assert!(selected(json!({})) && !selected(Value::Null));
    assert_eq!(["In", "NotIn", "Like"].map(|operator| selected(term("app", operator, &["web", "db"]))), [true, false, false]);
    assert_eq!(held_by_budget(json!({}), json!({"metadata": {"namespace": "other"}})), [FREE]);
}

#[test]
fn an_active_do_not_disrupt_holds_and_anything_else_is_as_absent() {
    let with = |value: &str| held(&[pod("a", protected(value))], vec![]);
    assert_eq!(with("true"), ["Pod shop/a: karpenter.sh/do-not-disrupt=true"]);
    assert_eq!(with("31m"), ["Pod shop/a: karpenter.sh/do-not-disrupt=31m until 2026-12-05T03:01:00Z"]);
    for ended_or_unreadable in ["30m", "0s", "-1h", "false", "True", "", "1d"] {
        assert_eq!(with(ended_or_unreadable), [FREE], "{ended_or_unreadable}");
    }
    let unstarted = pod("a", merged(json!({"status": {"startTime": null}}), &protected("5m")));
    assert_eq!(held(&[unstarted], vec![]), ["Pod shop/a: karpenter.sh/do-not-disrupt=5m, and it has not started yet"]);
}

#[test]
fn every_reason_of_a_pod_is_reported() {
    assert_eq!(
        held_by_budget(protected("true"), json!({})),
        ["Pod shop/a: karpenter.sh/do-not-disrupt=true; PodDisruptionBudget web allows no disruption (2 healthy, 2 desired)"]
    );
}

#[test]
fn a_terminating_pod_is_reported_with_the_moment_it_began_and_its_finalizers() {
    let metadata =
        json!({"metadata": {"deletionTimestamp": "2026-12-05T02:59:30Z", "deletionGracePeriodSeconds": 30, "finalizers": ["a/b"]}});
    assert_eq!(held_by_budget(metadata, json!({})), ["Pod shop/a: terminating since 2026-12-05T02:59:00Z (finalizers a/b)"]);
}

#[test]
fn only_the_first_tier_that_is_not_empty_is_reported() {
    let (critical, daemon) = (json!({"spec": {"priorityClassName": "system-node-critical"}}), owned("apps/v1", "DaemonSet"));
    let all = [pod("cd", merged(critical.clone(), &daemon)), pod("c", critical), pod("d", daemon), pod("a", json!({}))];
    for (last, pod) in all.iter().enumerate() {
        assert_eq!(held(&all[..=last], vec![]), [format!("Pod shop/{}: waiting for eviction", pod.metadata.name)]);
    }
}

#[test]
fn pods_karpenter_does_not_wait_for_are_not_reported() {
    let tolerates = |toleration: Value| json!({"spec": {"tolerations": [toleration]}});
    for (waited_for, more) in [
        (false, json!({"status": {"phase": "Succeeded"}})),
        (false, owned("v1", "Node")),
        (false, json!({"metadata": {"deletionTimestamp": "2026-12-05T02:58:59Z"}})),
        (false, tolerates(json!({"operator": "Exists"}))),
        (false, tolerates(json!({"key": "karpenter.sh/disrupted", "operator": "Exists", "effect": "NoSchedule"}))),
        (false, tolerates(json!({"key": "karpenter.sh/disrupted"}))),
        (true, tolerates(json!({"key": "karpenter.sh/disrupted", "value": "x"}))),
        (true, tolerates(json!({"key": "karpenter.sh/disrupted", "operator": "Exists", "effect": "NoExecute"}))),
        (true, tolerates(json!({"key": "other", "operator": "Exists"}))),
        (true, tolerates(json!({"operator": "Equal"}))),
    ] {
        assert_eq!(held(&[pod("a", more.clone())], vec![]).len(), usize::from(waited_for), "{more}");
    }
}

#[test]
fn the_summary_names_a_few_those_that_are_held_first() {
    let pods: Vec<Pod> = ["a", "b", "c", "d"]
        .iter()
        .map(|name| pod(name, json!({})))
        .chain([pod("z", json!({"metadata": {"labels": {"app": "db"}}}))])
        .collect();
    let db = budget("db", json!({"spec": {"selector": {"matchLabels": {"app": "db"}}}}));
    let found = remaining(&pods, &BTreeMap::from([("shop".to_owned(), Budgets::from_iter([db]))]), &claim(json!([])), now());
    assert_eq!(
        found.summary,
        "Pod shop/z: PodDisruptionBudget db allows no disruption (2 healthy, 2 desired); Pod shop/a: waiting for eviction; \
         Pod shop/b: waiting for eviction; and 2 more"
    );
    let namespaces = BTreeSet::from_iter(first_tier(&pods, now()).into_iter().map(|pod| pod.metadata.namespace.as_str()));
    assert_eq!(namespaces, BTreeSet::from(["shop"]));
}

#[test]
fn with_no_pod_left_the_claim_says_what_it_waits_for() {
    let summary_of = |conditions: Value, pods: &[Pod]| {
        let found = remaining(pods, &BTreeMap::new(), &claim(conditions), now());
        assert_eq!(found.pods, []);
        found.summary.strip_prefix("no Pod is left to evict; ").unwrap().to_owned()
    };
    let waiting = "AwaitingVolumeDetachment";
    let volumes = json!({"type": "VolumesDetached", "status": "Unknown", "reason": waiting, "message": waiting, "lastTransitionTime": "2026-12-05T02:50:00Z"});
    let drained = json!({"type": "Drained", "status": "True"});
    let expected = "NodeClaim web-1: VolumesDetached is Unknown since 2026-12-05T02:50:00Z: AwaitingVolumeDetachment";
    assert_eq!(summary_of(json!([drained, volumes]), &[]), expected);
    let instance = json!({"type": "InstanceTerminating", "status": "True"});
    let detached = json!({"type": "VolumesDetached", "status": "True"});
    assert_eq!(summary_of(json!([drained, detached, instance]), &[]), "NodeClaim web-1: InstanceTerminating is True");
    assert_eq!(summary_of(json!([]), &[]), "NodeClaim web-1 reports nothing about its volumes or instance: check its finalizers");
    let stuck = pod("a", json!({"metadata": {"deletionTimestamp": "2026-12-05T02:58:59Z"}}));
    assert_eq!(
        summary_of(json!([detached]), &[stuck]),
        "Pod shop/a is terminating since 2026-12-05T02:58:59Z, and Karpenter no longer waits for it"
    );
}

#[test]
fn without_a_drain_period_a_terminating_pod_holds_if_its_grace_period_exceeds_five_minutes() {
    let terminating =
        |name, end: &str, grace: i64| pod(name, json!({"metadata": {"deletionTimestamp": end, "deletionGracePeriodSeconds": grace}}));
    let pods = [
        terminating("hour", "2026-12-05T04:00:00Z", 3600),
        terminating("five-minutes", "2026-12-05T03:05:00Z", 300),
        terminating("last-second", NOW, 301),
        pod("annotated", protected("true")),
    ];
    let held = holding(pods.iter().map(|pod| (pod, None)), &BTreeMap::new(), now());
    assert_eq!(Vec::from_iter(held.iter().map(|held| pod_name(held.pod))), ["shop/annotated", "shop/hour", "shop/last-second"]);
}
