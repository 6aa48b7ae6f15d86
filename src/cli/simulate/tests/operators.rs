//! The Pods of well-known operators, and pools that share their Pods.

use serde_json::{Value, json};

use super::{
    Forecast,
    fleets::{ago, assumes, budget, forecast, life, pods, pool},
    of_yaml,
};

fn remark<'a>(forecast: &'a Forecast, reason: &str) -> Option<&'a str> {
    let findings = forecast.pools.iter().flat_map(|pool| &pool.findings).map(|finding| (finding.code.name(), &finding.message));
    let conditions = forecast.pools.iter().flat_map(|pool| &pool.conditions).map(|condition| (condition.reason, &condition.message));
    findings.chain(conditions).find(|(name, _)| *name == reason).map(|(_, message)| message.as_str())
}

fn expired(forecast: &Forecast) -> usize {
    forecast.sum(|pool| pool.with.expired)
}

fn without_grace() -> Value {
    json!({"expireAfter": "336h"})
}

#[test]
fn protected_runners_of_any_owner_let_no_node_expire() {
    let runners = pods("runner", "ci", [0, 1], |pod| {
        pod["metadata"]["annotations"] = json!({"karpenter.sh/do-not-disrupt": "true"});
        pod["metadata"]["ownerReferences"][0]["kind"] = json!("EphemeralRunner");
        pod["spec"]["restartPolicy"] = json!("Never");
    });
    let forecast = forecast(&[pool("ci", &without_grace(), [300, 250]), runners], "5");
    assert_eq!((expired(&forecast), forecast.pools[0].with.in_window), (0, 2));
}

#[test]
fn a_pod_that_is_not_ready_keeps_its_budget_used_up_unless_it_is_young() {
    let with_age = |hours: i64| {
        let mut pods = pods("api", "web", [0, 1], |_| ());
        pods[1]["status"]["conditions"] = json!([{"type": "Ready", "status": "False"}]);
        pods[1]["metadata"]["creationTimestamp"] = json!(ago(hours));
        forecast(&[pool("web", &without_grace(), [300, 10]), pods, budget("minAvailable", 1)], "3")
    };
    let (old, young) = (with_age(5), with_age(0));
    assert_eq!((expired(&old), expired(&young)), (1, 0));
    assert!(assumes(&old, "never become Ready, and neither do their replacement Pods (ReplicaSet shop/api)"), "{:?}", old.assumed);
    assert!(assumes(&young, "become Ready (ReplicaSet shop/api)"), "{:?}", young.assumed);
}

#[test]
fn a_forecast_says_that_it_counts_on_no_switchover_and_names_the_last_chance() {
    let mut instances = pods("pg", "web", [0, 1], |pod| pod["metadata"]["ownerReferences"][0]["kind"] = json!("Cluster"));
    instances[0]["metadata"]["labels"]["role"] = json!("primary");
    let mut of_primary = budget("minAvailable", 1);
    of_primary[0]["spec"]["selector"]["matchLabels"] = json!({"role": "primary"});
    let forecast = forecast(&[pool("web", &life(), [240, 10]), instances, of_primary], "5");
    let message = Vec::from_iter(forecast.pools[0].verdict.exceptions.values().cloned()).join("\n");
    assert!(message.contains("can be replaced anyway from") && message.contains("assumes that no operator moves a primary"), "{message}");
}

#[test]
fn a_local_volume_holds_its_node_and_one_that_was_not_read_is_named() {
    let database = pods("db", "web", [0], |pod| pod["spec"]["volumes"] = json!([{"persistentVolumeClaim": {"claimName": "data"}}]));
    let terms = json!([{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["web-0"]}]}]);
    let volumes = vec![
        json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "shop"}, "spec": {"volumeName": "disk"}}),
        json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "disk"}, "spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}}}),
    ];
    let [read, unread] =
        [volumes, Vec::new()].map(|volumes| forecast(&[pool("web", &without_grace(), [280]), database.clone(), volumes], "3"));
    assert!(remark(&read, "NodeHeld").unwrap().contains("PersistentVolume disk is local to the node"));
    assert_eq!((expired(&read), expired(&unread)), (1, 0));
    assert_eq!([&read, &unread].map(|forecast| assumes(forecast, "volumes missing from the input")), [false, true]);
}

fn allowing(mut pool: Vec<Value>, key: &str, values: &[&str]) -> Vec<Value> {
    pool[0]["spec"]["template"]["spec"]["requirements"] = json!([{"key": key, "operator": "In", "values": values}]);
    pool[1..].iter_mut().for_each(|claim| claim["metadata"]["labels"][key] = json!(values[0]));
    pool
}

#[test]
fn nodes_keep_their_labels_and_made_up_ones_have_values_that_the_pool_allows() {
    for ages in [vec![300, 250], vec![]] {
        for (key, values) in [("kubernetes.io/arch", &["arm64"][..]), ("karpenter.sh/capacity-type", &["spot", "on-demand"])] {
            let forecast = forecast(&[allowing(pool("web", &life(), ages.clone()), key, values)], "3");
            assert!(forecast.pools[0].outcomes.success > 0);
            assert_eq!((remark(&forecast, "RequirementDropped"), remark(&forecast, "DearerCapacityKept")), (None, None), "{key}");
        }
    }
}

#[test]
fn one_budget_counts_the_pods_of_all_its_owners_in_all_pools() {
    let expired_beside = |ready: &str| {
        let in_budget = |pod: &mut Value| pod["metadata"]["labels"]["app"] = json!("api");
        let mut other = pods("zone-b", "b", [0], in_budget);
        other[0]["status"]["conditions"] = json!([{"type": "Ready", "status": ready}]);
        let pools = [pool("a", &without_grace(), [300]), pool("b", &without_grace(), [10])].concat();
        expired(&forecast(&[pools, pods("zone-a", "a", [0], in_budget), other, budget("maxUnavailable", 1)], "3"))
    };
    assert_eq!(["True", "False"].map(expired_beside), [0, 1]);
}

#[test]
fn a_limit_on_a_device_bounds_the_made_up_nodes() {
    let mut gpu = pool("gpu", &life(), []);
    gpu[0]["spec"]["limits"] = json!({"nvidia.com/gpu": 8});
    assert_eq!(forecast(&[gpu], "1").pools[0].nodes, 7);
}

fn under(objects: &[Vec<Value>], flags: &str) -> Forecast {
    of_yaml(&json!(objects.concat()).to_string(), &format!("--days 14 --nodes 12 --pods-per-node 2 {flags}")).unwrap()
}

#[test]
fn a_pool_that_is_always_full_is_replaced_through_an_overflow_with_its_nodeclass() {
    let mut prepaid = pool("prepaid", &life(), []);
    prepaid[0]["spec"]["weight"] = json!(100);
    prepaid[0]["spec"]["limits"] = json!({"cpu": 24});
    let mut pools = [prepaid, pool("rest", &life(), [])];
    let sharing = under(&pools, "");
    assert_eq!((expired(&sharing), remark(&sharing, "FullPoolOverflows")), (0, None));
    pools[1][0]["spec"]["template"]["spec"]["nodeClassRef"] = json!({"group": "example.com", "kind": "NodeClass", "name": "other"});
    let apart = under(&pools, "");
    assert!(apart.pools[0].with.expired > 0);
    assert!(remark(&apart, "FullPoolOverflows").unwrap().contains("the same NodeClass"));
}

#[test]
fn the_pods_of_a_dedicated_pool_do_not_overflow() {
    let mut builds = pool("builds", &life(), []);
    builds[0]["spec"]["weight"] = json!(100);
    builds[0]["spec"]["limits"] = json!({"cpu": 24});
    builds[0]["spec"]["template"]["spec"]["taints"] = json!([{"key": "builds", "effect": "NoSchedule"}]);
    let by_placeholder = under(&[builds, pool("rest", &life(), [])], "");
    assert_eq!((expired(&by_placeholder), remark(&by_placeholder, "FullPoolOverflows")), (0, None));
}

#[test]
fn a_fallback_pool_returns_to_spot_unless_the_policy_requires_the_capacity_type() {
    let kind = "karpenter.sh/capacity-type";
    let mut spot = allowing(pool("spot", &life(), []), kind, &["spot"]);
    spot[0]["spec"]["weight"] = json!(10);
    let pools = [spot, allowing(pool("fallback", &life(), [300]), kind, &["on-demand"]), pods("api", "fallback", [0, 0], |_| ())];
    let first_launch = |forecast: &Forecast| {
        forecast.timeline.iter().find(|entry| entry.event == crate::world::history::Event::Launched).unwrap().pool.clone()
    };
    let requiring = |labels: &[&str]| {
        let windows = [super::whatif::parse_window("daily 01:00-05:00 UTC").unwrap()];
        let spec = json!({"nodePoolSelector": {}, "maintenanceWindows": windows, "surge": {"matchNodeRequirements": {"required": labels}}});
        let policy =
            json!({"apiVersion": "noderotation.io/v1alpha1", "kind": "RotationPolicy", "metadata": {"name": "nights"}, "spec": spec});
        under(&[pools.concat(), vec![policy]], "")
    };
    let (kept, free) = (requiring(&[kind]), requiring(&[]));
    assert_eq!([&kept, &free].map(first_launch), ["fallback", "spot"]);
    assert_eq!([&kept, &free].map(|forecast| remark(forecast, "CheaperPoolHasRoom").is_some()), [true, false]);
}

#[test]
fn two_pools_of_one_name_are_an_error_unless_they_are_equal() {
    let both =
        |other: Value| of_yaml(&json!([pool("web", &life(), []), pool("web", &other, [])].concat()).to_string(), "--days 1 --nodes 1");
    assert!(both(without_grace()).unwrap_err().contains("a different NodePool with this name"));
    assert!(both(life()).is_ok());
}
