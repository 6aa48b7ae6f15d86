use std::{collections::BTreeMap, sync::Mutex};

use chrono::TimeDelta;
use noderotation_core::{
    api::{
        keys,
        pod::Pod,
        shared::Shared,
        time::{Time, later, to_api},
    },
    policy::Policy,
    rotation::context::Config,
    testing::fleet::{at, config, fleet, typed},
};
use serde_json::{Value, json};

use super::{
    Scenario,
    forecast::{Forecast, PoolForecast},
    invent::Numbers,
    objects::{Fleet, LifetimeOverrides, Objects},
};
use crate::world::{
    fleet::{Given, LeftOut, Model},
    history::Event,
};

mod odd_pods;
mod skipped_passes;

const DAYS: i64 = 14;

/// Wednesday and Saturday from 02:00, for the pools with these labels.
fn weekly(labels: Value, end: &str) -> BTreeMap<String, Policy> {
    fleet()
        .policy("weekly", labels, |spec| spec["maintenanceWindows"][0]["end"] = json!(end))
        .surge("readyTimeout", json!("20m"))
        .load()
        .policies
        .into_inner()
}

fn numbers() -> Numbers {
    Numbers { nodes: 8, pools: 2, ..Numbers::default() }
}

/// Two pools, `api` under the policy and `data` under none.
pub(super) fn scenario() -> Scenario {
    let from = day(0);
    Scenario {
        pools: numbers().fleet(from),
        given: Given::default(),
        policies: weekly(json!({"workload": "api"}), "06:00"),
        model: Model::default(),
        config: config(),
        from,
        until: day(DAYS),
        seed: 1,
        outages: Vec::new(),
        assumed: Vec::new(),
    }
}

fn play(scenario: &Scenario) -> Forecast {
    scenario.play(&|_| {})
}

pub(super) fn day(number: i64) -> Time {
    later(at("2026-12-01T00:00:00Z"), TimeDelta::days(number))
}

#[test]
fn progress_is_counted_in_days() {
    let days = Mutex::new(Vec::new());
    scenario().play(&|day| days.lock().unwrap().push(day));
    let days = days.into_inner().unwrap();
    assert!(days.is_sorted_by(|one, next| one < next), "{days:?}");
    // Each of the four windows has a pass.
    assert!(days.len() >= 4, "{days:?}");
    assert_eq!(days.last(), Some(&14));
}

#[test]
fn the_governed_pool_is_rotated_in_windows_and_the_other_fares_as_without() {
    let forecast = play(&scenario());
    let [api, data] = forecast.pools.as_slice() else { panic!("{:?}", forecast.pools) };
    assert_eq!((api.name.as_str(), api.policy.as_deref()), ("api", Some("weekly")));
    assert_eq!(api.forced_without, 4);
    assert_eq!(api.with.expired, 0);
    assert_eq!(u64::try_from(api.with.ended), Ok(api.outcomes.success));
    assert!(api.with.ended >= 4);
    assert_eq!((api.with.in_window, api.with.elsewhere), (api.with.ended, 0));
    assert_eq!((data.with.in_window, data.with.elsewhere), (0, 4));
    assert!(api.with.moved.inside > 0 && api.without.moved.outside > 0);
    assert_eq!(api.with.moved.outside, 0);
    assert_eq!(api.with.most_down.outside, 0);
    assert!(api.without.most_down.outside > 0);
    assert_eq!(data.policy, None);
    assert_eq!(data.with, data.without);
    assert_eq!(data.forced_without, 4);
    assert!(forecast.timeline.is_sorted_by_key(|entry| entry.at));
}

#[test]
fn the_same_question_has_the_same_answer_and_another_seed_another() {
    let text = |seed| serde_json::to_string(&play(&Scenario { seed, ..scenario() })).unwrap();
    assert_eq!(text(1), text(1));
    assert_ne!(text(1), text(2));
}

#[test]
fn without_capacity_attempts_fail_and_no_node_is_drained() {
    let model = Model { no_capacity: vec![(day(1), day(2))], ..Model::default() };
    let forecast = play(&Scenario { model, until: day(2), ..scenario() });
    let api = &forecast.pools[0];
    assert!(api.outcomes.failure > 0, "{api:?}");
    assert_eq!((api.outcomes.success, api.with.ended), (0, 0));
}

#[test]
fn a_forecast_has_the_findings_of_check() {
    let mut scenario = Scenario { until: day(1), ..scenario() };
    scenario.policies.get_mut("weekly").unwrap().settings.max_age = Some(TimeDelta::days(2));
    let findings = play(&scenario).pools.remove(0).findings;
    assert!(findings.iter().any(|finding| finding.code.name() == "MaxAgeNotKept"), "{findings:?}");
}

#[test]
fn in_an_outage_nothing_is_rotated() {
    let forecast = play(&Scenario { outages: vec![(day(0), day(DAYS))], ..scenario() });
    assert_eq!(forecast.pools[0].with, forecast.pools[0].without);
}

#[test]
fn drains_take_as_long_as_asked_for() {
    let model = Model { drain: 45 * 60, ..Model::default() };
    let forecast = play(&Scenario { model, ..scenario() });
    let of = |event| forecast.timeline.iter().filter(move |entry| entry.pool == "api" && entry.event == event);
    assert!(of(Event::Draining).count() > 0);
    for draining in of(Event::Draining) {
        let gone = of(Event::Gone).find(|gone| gone.claim == draining.claim).unwrap();
        assert!(gone.at - draining.at >= TimeDelta::minutes(45), "{draining:?} {gone:?}");
    }
}

#[test]
fn budgets_block_a_drain_and_its_pods_count_when_they_go() {
    let mut pools = Numbers { max_unavailable: 0, grace: Some("6h".into()), ..numbers() }.fleet(day(0));
    pools.truncate(1);
    let PoolForecast { conditions, with, .. } = play(&Scenario { pools, ..scenario() }).pools.remove(0);
    let blocked = conditions.iter().find(|condition| condition.reason == "DrainBlocked").unwrap();
    assert!(blocked.message.contains("PodDisruptionBudget"), "{}", blocked.message);
    // Each drain ends by force, hours after the window.
    assert!(with.forced > 0 && with.moved.outside >= 8 * with.forced);
    assert_eq!(with.moved.inside, 0);
}

/// Five pools under one policy, whose drains leave a window room for few.
fn busy(max_in_flight: Option<usize>) -> Scenario {
    let ordinary = scenario();
    Scenario {
        pools: Numbers { nodes: 15, pools: 5, ..Numbers::default() }.fleet(ordinary.from),
        policies: weekly(json!({}), "04:00"),
        model: Model { drain: 45 * 60, ..Model::default() },
        config: Config { max_in_flight, ..ordinary.config },
        ..ordinary
    }
}

/// The most rotations at once.
fn in_flight(forecast: &Forecast) -> usize {
    let mut most = 0;
    let mut rotating = std::collections::BTreeSet::new();
    for entry in &forecast.timeline {
        match entry.event {
            Event::Started => drop(rotating.insert(&entry.pool)),
            Event::Completed | Event::Failed | Event::Overtaken => drop(rotating.remove(&entry.pool)),
            _ => {}
        }
        most = most.max(rotating.len());
    }
    most
}

#[test]
#[ignore = "make verify"]
fn a_limit_on_rotations_in_flight_holds_across_pools_and_costs_windows() {
    let missed = |forecast: &Forecast| forecast.pools.iter().map(|pool| pool.window_missed).sum::<u64>();
    let [one, two, free] = [Some(1), Some(2), None].map(|max| play(&busy(max)));
    assert_eq!([&one, &two, &free].map(in_flight), [1, 2, 5]);
    let success = [&one, &two, &free].map(|forecast| forecast.pools.iter().map(|pool| pool.outcomes.success).sum::<u64>());
    assert!(success[0] > 0 && success.is_sorted() && success[0] < success[2], "{success:?}");
    assert!(missed(&one) > 0);
    assert_eq!(missed(&free), 0);
    // Without passes nothing is another.
    assert_eq!(one.timeline_without, free.timeline_without);
}

#[test]
fn a_limit_that_limits_nothing_changes_nothing() {
    assert_eq!(play(&busy(Some(5))), play(&busy(None)));
}

#[test]
fn days_add_up_to_the_whole() {
    let forecast = play(&scenario());
    let sum = |event| {
        let days = forecast.stretches(None);
        days.iter().map(|day| day.inside.of(event) + day.outside.of(event)).sum::<usize>()
    };
    assert_eq!(sum(Event::Draining), forecast.sum(|pool| pool.with.ended - pool.with.expired));
    assert_eq!(sum(Event::Expired), forecast.sum(|pool| pool.with.expired));
    let without: usize = forecast.stretches(None).iter().map(|day| day.without.of(Event::Expired)).sum();
    assert_eq!(without, forecast.sum(|pool| pool.without.expired));
}

fn claim(name: &str, created: &str) -> noderotation_core::api::karpenter::NodeClaim {
    typed(&json!({
        "metadata": {"name": name, "creationTimestamp": created, "labels": {"karpenter.sh/nodepool": "api"},
            "annotations": {"noderotation.io/state": "pending", "noderotation.io/rotate-requested": "2026-12-01T00:00:00Z"}},
        "spec": {"expireAfter": "336h", "terminationGracePeriod": "1h"},
        "status": {"nodeName": format!("node-{name}"), "capacity": {"cpu": "4", "memory": "16Gi", "pods": "58"}},
    }))
}

fn pod(name: &str, node: &str, owner: (&str, &str)) -> Shared<Pod> {
    typed(&json!({
        "metadata": {"name": name, "namespace": "shop", "labels": {"app": owner.1},
            "ownerReferences": [{"apiVersion": "apps/v1", "kind": owner.0, "name": owner.1, "uid": "u", "controller": true}]},
        "spec": {"nodeName": node, "containers": [{"name": "c", "resources": {"requests": {"cpu": "500m", "memory": "1Gi"}}}]},
        "status": {"phase": "Running"},
    }))
}

fn objects() -> Objects {
    let pool = json!({"metadata": {"name": "api", "labels": {"workload": "api"}, "annotations": {
        "noderotation.io/active-rotation": "a", "noderotation.io/freeze": "2026-12-02T00:00:00Z"}}});
    let budget = json!({"metadata": {"name": "b", "namespace": "shop"},
        "spec": {"minAvailable": "50%", "selector": {"matchLabels": {"app": "cart"}}}});
    let node = json!({"metadata": {"name": "node-a", "creationTimestamp": "2026-11-25T00:00:00Z",
        "annotations": {"karpenter.sh/do-not-disrupt": "true"}, "labels": {"karpenter.sh/nodepool": "api"}}});
    Objects {
        pools: BTreeMap::from([("api".into(), typed(&pool))]),
        claims: BTreeMap::from([
            ("a".into(), claim("a", "2026-11-25T00:00:00Z").into()),
            ("b".into(), claim("b", "2026-11-28T00:00:00Z").into()),
            ("old".into(), claim("old", "2026-11-01T00:00:00Z").into()),
        ]),
        nodes: BTreeMap::from([("node-a".into(), typed(&node))]),
        pods: vec![
            pod("cart-1", "node-a", ("ReplicaSet", "cart")),
            pod("cart-2", "node-b", ("ReplicaSet", "cart")),
            pod("cart-3", "node-b", ("ReplicaSet", "cart")),
            pod("agent-1", "node-a", ("DaemonSet", "agent")),
        ],
        budgets: Some(vec![typed(&budget)]),
        ..Objects::default()
    }
}

fn fleet_of(objects: Objects) -> Fleet {
    objects.fleet(&numbers(), &LifetimeOverrides::default(), day(0))
}

fn forecast_of(objects: Objects, days: i64) -> Forecast {
    let Fleet { pools, given, .. } = fleet_of(objects);
    play(&Scenario { pools, given, until: day(days), ..scenario() })
}

fn nodes(given: &Given) -> Vec<&str> {
    given.pods.iter().filter_map(|pod| noderotation_core::pods::node_of(&pod.object)).collect()
}

#[test]
fn objects_become_a_fleet_and_what_is_left_out_is_reported() {
    let Fleet { pools, given, assumed } = fleet_of(objects());
    let [pool] = pools.as_slice() else { panic!("{pools:?}") };
    assert_eq!(Vec::from_iter(pool.claims().map(|(name, _)| name)), ["a", "b"]);
    assert_eq!((assumed, &given.left_out[..]), (vec![], &[LeftOut::Expired { claims: 1, newest: day(-3) }][..]));
    let annotations: Vec<_> = pool.pool.metadata.annotations.keys().collect();
    assert_eq!(annotations, ["noderotation.io/freeze"]);
    assert_eq!(nodes(&given), ["node-a", "node-b", "node-b"]);
    let first = &pool.given[0];
    assert_eq!(first.residents[0].metadata.name, "agent-1");
    assert_eq!(first.node.metadata.annotation(keys::DO_NOT_DISRUPT), Some("true"));
    assert_eq!(first.claim.metadata.annotations.keys().collect::<Vec<_>>(), ["noderotation.io/rotate-requested"]);
}

#[test]
fn what_an_operator_wrote_counts_in_the_forecast() {
    let forecast = forecast_of(objects(), 4);
    let started: Vec<&str> =
        forecast.timeline.iter().filter(|entry| entry.event == Event::Started).map(|entry| entry.claim.as_str()).collect();
    // b was asked for; so was a, which may not be disrupted. The freeze ends before the window opens.
    assert_eq!(started, ["b"]);
}

#[test]
fn missing_kinds_are_filled_in_and_reported() {
    let bare = Objects { claims: BTreeMap::new(), pods: Vec::new(), nodes: BTreeMap::new(), budgets: None, ..objects() };
    let Fleet { pools, assumed, .. } = fleet_of(bare);
    assert_eq!(pools[0].nodes.len(), 8);
    assert_eq!(assumed.len(), 2, "{assumed:?}");
    let claims_only = Objects { pools: BTreeMap::new(), nodes: BTreeMap::new(), budgets: None, ..objects() };
    let Fleet { pools, assumed, .. } = fleet_of(claims_only);
    assert_eq!(pools[0].pool.spec.template.spec.expire_after.as_deref(), Some("336h"));
    assert_eq!(assumed.len(), 2, "{assumed:?}");
    let nodes_only = Objects { claims: BTreeMap::new(), ..objects() };
    let instead = LifetimeOverrides { expire_after: Some("480h".into()), grace: None };
    let Fleet { pools, assumed, .. } = nodes_only.fleet(&numbers(), &instead, day(0));
    assert_eq!(pools[0].given[0].claim.spec.expire_after.as_deref(), Some("480h"));
    assert_eq!(assumed.len(), 1, "{assumed:?}");
}

/// The claims whose drains were ended by force, where these of the three Pods carry such a do-not-disrupt. One of them
/// is on the Node of a, two on that of b, and both are rotated.
fn forced(value: &str, pods: &[usize]) -> Vec<String> {
    let mut objects = objects();
    objects.nodes.clear();
    for index in pods {
        let pod = &mut objects.pods[*index];
        pod.metadata.annotations = [("karpenter.sh/do-not-disrupt".into(), value.into())].into_iter().collect();
        pod.status.as_mut().unwrap().start_time = Some(to_api(later(day(0), -TimeDelta::hours(1))));
    }
    let forecast = forecast_of(objects, 3);
    forecast.timeline.into_iter().filter(|entry| entry.event == Event::Forced).map(|entry| entry.claim).collect()
}

#[test]
fn a_protected_pod_keeps_its_own_node_and_no_other() {
    assert_eq!(forced("true", &[]), Vec::<String>::new());
    assert_eq!(forced("true", &[0]), ["a"]);
    assert_eq!(forced("true", &[1]), ["b"]);
    // By its own start, a duration ends before the window opens at 02:00 of the next day.
    assert_eq!(forced("26h", &[0]), Vec::<String>::new());
    assert_eq!(forced("48h", &[0]), ["a"]);
    assert_eq!(forced("false", &[0, 1, 2]), Vec::<String>::new());
}
