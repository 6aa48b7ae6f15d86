//! Fleets as people have them, and the forecast that agrees with Karpenter.

use chrono::{Days, Months, NaiveDate, TimeDelta};
use noderotation_core::{api::time::to_annotation, testing::fleet::typed};
use serde_json::{Value, json};

use super::{Forecast, of_yaml};
use crate::{
    fixture::at,
    world::{history::Event, size::Size},
};

pub(super) fn ago(hours: i64) -> String {
    to_annotation(at("2026-12-01T00:00:00Z") - TimeDelta::hours(hours))
}

pub(super) fn life() -> Value {
    json!({"expireAfter": "336h", "terminationGracePeriod": "1h"})
}

/// A NodePool, then its NodeClaims `NAME-0`, `NAME-1` and so on, of these ages in hours.
pub(super) fn pool(name: &str, life: &Value, ages: impl IntoIterator<Item = i64>) -> Vec<Value> {
    let claims = ages.into_iter().enumerate().map(|(index, age)| {
        json!({
            "apiVersion": "karpenter.sh/v1", "kind": "NodeClaim", "spec": life,
            "metadata": {"name": format!("{name}-{index}"), "creationTimestamp": ago(age), "labels": {"karpenter.sh/nodepool": name}},
            "status": {"nodeName": format!("{name}-{index}"), "allocatable": {"cpu": "4", "memory": "16Gi", "pods": "58"}},
        })
    });
    let pool =
        json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": name}, "spec": {"template": {"spec": life}}});
    [pool].into_iter().chain(claims).collect()
}

/// Pods of a Deployment, two hours old, on these nodes of a pool.
pub(super) fn pods(app: &str, pool: &str, nodes: impl IntoIterator<Item = usize>, change: impl Fn(&mut Value)) -> Vec<Value> {
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": app, "uid": app, "controller": true});
    let pod = |(index, node)| {
        let mut pod = json!({
            "apiVersion": "v1", "kind": "Pod", "status": {"phase": "Running", "startTime": ago(2)},
            "metadata": {"name": format!("{app}-{pool}-{index}"), "namespace": "shop", "labels": {"app": app}, "ownerReferences": [owner]},
            "spec": {"nodeName": format!("{pool}-{node}"), "containers": [{"name": "c", "resources": {"requests": {"cpu": "1"}}}]},
        });
        change(&mut pod);
        pod
    };
    nodes.into_iter().enumerate().map(pod).collect()
}

pub(super) fn budget(field: &str, count: u32) -> Vec<Value> {
    let spec = json!({field: count, "selector": {"matchLabels": {"app": "api"}}});
    vec![json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "api", "namespace": "shop"}, "spec": spec})]
}

pub(super) fn forecast(objects: &[Vec<Value>], days: &str) -> Forecast {
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects.concat()});
    of_yaml(&list.to_string(), &format!("--days {days} --pods-per-node 1")).unwrap()
}

pub(super) fn assumes(forecast: &Forecast, words: &str) -> bool {
    forecast.assumed.iter().any(|line| line.contains(words))
}

#[test]
fn a_made_up_fleet_fits_its_pool_and_leaves_room_for_a_replacement() {
    let under = |field: &str, value: Value| {
        let mut web = pool("web", &life(), []);
        web[0]["spec"][field] = value;
        forecast(&[web], "3")
    };
    let small = under("limits", json!({"cpu": 192, "memory": "768Gi"}));
    assert!(assumes(&small, "spec.limits of web allow 24 nodes of 8 cpu and 32 GiB: it is assumed to have 23"), "{:?}", small.assumed);
    assert_eq!((small.pools[0].nodes, small.pools[0].with.expired, small.pools[0].without.expired), (23, 0, 5));
    let limits =
        [json!({"memory": "100Gi"}), json!({"nodes": 5}), json!({"cpu": 8}), json!({"nodes": 1}), json!({"cpu": 0}), json!({"cpu": "1k"})];
    assert_eq!(limits.map(|limits| under("limits", limits).pools[0].nodes), [2, 4, 1, 1, 0, 56]);
    assert!(Size::instance(8, 32).is_within_limits(1, &typed(&json!({"spec": {"limits": {"cpu": 8, "memory": "lots"}}}))));
    assert_eq!(under("replicas", json!(3)).pools[0].nodes, 3);
}

#[test]
fn pods_that_may_take_longer_to_stop_than_their_node_go_at_once_in_spite_of_their_budget() {
    let fate = |seconds: i64| {
        let workers = pods("api", "web", [0; 3], |pod| pod["spec"]["terminationGracePeriodSeconds"] = json!(seconds));
        let with = forecast(&[pool("web", &life(), [302]), workers, budget("maxUnavailable", 1)], "3").pools[0].with;
        (with.ended, with.forced, with.most_down.inside)
    };
    assert_eq!([30, 1800, 43_200, i64::MAX].map(fate), [(1, 0, 1), (1, 0, 1), (1, 1, 3), (1, 1, 3)]);
}

#[test]
#[ignore = "make verify"]
fn no_node_expires_in_short_blackouts_if_the_windows_before_them_have_room() {
    let fate = |months: u32| {
        let month_end = |month| {
            let first = NaiveDate::from_ymd_opt(2027, 1, 1).unwrap() + Months::new(month);
            json!({"timezone": "Europe/Berlin", "from": first - Days::new(2), "to": first + Days::new(2)})
        };
        let spec = json!({
            "nodePoolSelector": {}, "surge": {"readyTimeout": "20m"}, "blackouts": (0..months).map(month_end).collect::<Value>(),
            "maintenanceWindows": [super::whatif::parse_window("daily 01:00-05:00 Europe/Berlin").unwrap()],
        });
        let policy =
            json!({"apiVersion": "noderotation.io/v1alpha1", "kind": "RotationPolicy", "metadata": {"name": "books"}, "spec": spec});
        forecast(&[pool("web", &life(), []), vec![policy]], "105").pools[0].with
    };
    let (closed, open) = (fate(3), fate(0));
    assert_eq!(closed.expired, 0);
    assert!(closed.ended * 10 <= open.ended * 11, "{} drains, and {} without blackouts", closed.ended, open.ended);
}

#[test]
fn the_first_line_says_if_nodes_never_grow_old() {
    let first = |ages: &[i64], field: &str, value: Value| {
        let mut web = pool("web", &json!({"expireAfter": "600h"}), ages.iter().copied());
        web[0]["metadata"][field] = value;
        forecast(&[web], "1").assumed.remove(0)
    };
    let (young, created) = ([5, 20, 40, 71], "creationTimestamp");
    let told = first(&young, created, json!(ago(9000)));
    assert!(told.starts_with("no node of NodePool web is older than 3 days, although nodes expire after 25 days."), "{told}");
    for (why, told) in [
        ("one is old", first(&[5, 20, 40, 400], created, json!(ago(9000)))),
        ("one node proves nothing", first(&[71], created, json!(ago(9000)))),
        ("the pool is new", first(&young, created, json!(ago(72)))),
        ("rotations keep them young", first(&young, "annotations", json!({noderotation_core::api::keys::LAST_ROTATION_AT: ago(5)}))),
    ] {
        assert!(!told.contains("older"), "{why}: {told}");
    }
}

#[test]
fn a_budget_counts_its_pods_in_all_pools_and_outside_of_them() {
    let five = |name: &str| [pool(name, &life(), [300, 240, 180, 120, 60]), pods("api", name, 0..5, |_| {})].concat();
    let beside = |others: Vec<Value>, budget: Vec<Value>| forecast(&[five("spot"), others, budget], "3");
    let forced = |forecast: &Forecast| (forecast.sum(|pool| pool.with.forced), forecast.sum(|pool| pool.without.forced));
    let (eight, mut counted) = (budget("minAvailable", 8), budget("minAvailable", 8));
    counted[0]["status"] = json!({"currentHealthy": 10, "desiredHealthy": 8, "disruptionsAllowed": 2, "expectedPods": 10});
    assert_eq!(forced(&beside(five("steady"), eight.clone())), (0, 0));
    assert_eq!(forced(&beside(pods("api", "managed", 0..5, |_| {}), eight)), (0, 0));
    assert_eq!(forced(&beside(Vec::new(), counted)), (0, 0));
    let tight = beside(five("steady"), budget("minAvailable", 10));
    assert_eq!(forced(&tight), (2, 2));
    assert!(assumes(&tight, "in a real cluster, more replicas would resolve that (shop/api)"), "{:?}", tight.assumed);
}

#[test]
fn a_node_with_protected_jobs_goes_when_its_last_job_has_ended() {
    let jobs = pods("import", "batch", [0, 0, 1, 1, 2, 2], |pod| {
        pod["metadata"]["annotations"] = json!({"karpenter.sh/do-not-disrupt": "true"});
        pod["metadata"]["ownerReferences"] =
            json!([{"apiVersion": "batch/v1", "kind": "Job", "name": pod["metadata"]["name"], "uid": "u"}]);
    });
    let forecast = forecast(&[pool("batch", &json!({"expireAfter": "336h"}), [300, 254, 206]), jobs], "9");
    let (with, without) = (forecast.pools[0].with, forecast.pools[0].without);
    assert_eq!((with.in_window, without.expired), (3, 3));
    assert_eq!((with.moved, with.expired, with.forced, forecast.pools[0].outcomes.failure), Default::default());
    assert_eq!((without.moved, without.most_down, without.forced), Default::default());
    let when = |event| forecast.timeline_without.iter().find(|entry| entry.claim == "batch-0" && entry.event == event).unwrap().at;
    assert_eq!((when(Event::Gone) - when(Event::Expired)).num_hours(), 2);
}

#[test]
fn pods_that_request_a_device_which_their_node_lacks_delay_no_rotation() {
    let requests = |requests: Value| move |pod: &mut Value| pod["spec"]["containers"][0]["resources"]["requests"] = requests.clone();
    // These Pods never come back, and would hold their nodes.
    let windows = [super::whatif::parse_window("daily 01:00-05:00 Europe/Berlin").unwrap()];
    let spec = json!({"nodePoolSelector": {}, "maintenanceWindows": windows, "surge": {"settleTimeout": "0s"}});
    let policy = json!({"apiVersion": "noderotation.io/v1alpha1", "kind": "RotationPolicy", "metadata": {"name": "nights"}, "spec": spec});
    let fate = |odd: usize| {
        let apps = pods("api", "web", 0..40, requests(json!({"cpu": "2"})));
        let odd = pods("odd", "web", 0..odd, requests(json!({"cpu": "1m", "nvidia.com/gpu": "1"})));
        let web =
            forecast(&[pool("web", &life(), (0..40).map(|index| 300 - 7 * index)), apps, odd, vec![policy.clone()]], "12").pools.remove(0);
        (web.outcomes.success, web.outcomes.failure, web.with.expired, web.with.forced)
    };
    assert_eq!([0, 12, 40].map(fate), [(40, 0, 0, 0); 3]);
}

#[test]
fn a_forecast_names_budgets_and_workloads_that_exist() {
    let budget = json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "quorum", "namespace": "shop"},
        "spec": {"maxUnavailable": 0, "selector": {"matchLabels": {"app": "db-5"}}},
    });
    let objects = [pool("web", &life(), [300]), pods("db-5", "web", [0], |_| ()), vec![budget]].concat();
    let forecast = of_yaml(&json!(objects).to_string(), "--days 3").unwrap();
    let told = json!([forecast.pools[0].conditions, forecast.timeline]).to_string();
    assert!(told.contains("Pod shop/db-5-web-0: PodDisruptionBudget quorum allows no"), "{told}");
    assert!(!told.contains("default/") && !told.contains("/ReplicaSet/"), "{told}");
}

/// The greatest age under `maxAge: 21d`, of nodes that never expire and begin with one age.
fn oldest(days: &str, more: Value, nodes: usize, length: usize) -> TimeDelta {
    let window = json!({"timezone": "Europe/Berlin", "days": [days], "start": "01:00", "end": "05:00"});
    let spec =
        noderotation_core::testing::fleet::merged(json!({"nodePoolSelector": {}, "maxAge": "21d", "maintenanceWindows": [window]}), &more);
    let policy = json!({"apiVersion": "noderotation.io/v1alpha1", "kind": "RotationPolicy", "metadata": {"name": "rule"}, "spec": spec});
    let objects = [pool("web", &json!({"expireAfter": "Never", "terminationGracePeriod": "1h"}), vec![0; nodes]), vec![policy]].concat();
    let forecast = of_yaml(&json!(objects).to_string(), &format!("--days {length} --pods-per-node 2")).unwrap();
    assert!(forecast.pools[0].conditions.iter().all(|met| met.reason != "MaxAgeNotKept"), "{:?}", forecast.pools[0].conditions);
    forecast.pools[0].oldest.unwrap()
}

#[test]
fn under_max_age_more_nodes_of_one_age_than_two_windows_take_all_stay_younger() {
    assert!((TimeDelta::days(14)..=TimeDelta::days(21)).contains(&oldest("Mon-Sun", json!({}), 36, 23)));
}

#[test]
#[ignore = "make verify"]
fn under_max_age_no_node_of_the_largest_proven_pool_is_older_in_a_year() {
    let holidays = json!({"blackouts": [{"timezone": "Europe/Berlin", "from": "2026-12-19", "to": "2027-01-02"}]});
    for (days, more, nodes) in [("Mon-Sun", json!({}), 86), ("Tue-Thu", json!({}), 48), ("Sat", json!({}), 16), ("Mon-Sun", holidays, 45)] {
        let oldest = oldest(days, more, nodes, 366);
        println!("{days}, {nodes} nodes: the oldest reaches {}", noderotation_core::api::time::show(oldest));
        assert!(oldest <= TimeDelta::days(21), "{days}");
    }
}

#[test]
fn a_node_that_expired_weeks_ago_and_still_drains_is_no_yes() {
    let mut web = pool("web", &json!({"expireAfter": "336h"}), [900, 10]);
    web[1]["metadata"]["deletionTimestamp"] = json!(ago(564));
    let forecast = forecast(&[web, pods("api", "web", [0], |_| ())], "1 --max-age 21d");
    assert!(assumes(&forecast, "whose drain is stuck remain stuck (web-0 with Pod shop/api-web-0)"), "{:?}", forecast.assumed);
    let summary = super::summary(&forecast);
    assert!(summary.contains("expire? Yes, except for held nodes (web).") && summary.contains("Some nodes exceed maxAge"), "{summary}");
}

#[test]
fn a_workload_with_one_pod_is_listed_and_moves_without_an_outage_once_it_has_opted_in() {
    let fleet = |annotations: Value, flags| {
        let single = pods("api", "web", [0], |pod| {
            pod["metadata"]["annotations"] = annotations.clone();
            pod["metadata"]["labels"]["pod-template-hash"] = json!("5d");
            pod["metadata"]["ownerReferences"][0]["name"] = json!("api-5d");
        });
        forecast(&[pool("web", &life(), [300]), single, budget("maxUnavailable", 0)], flags)
    };
    let evicted = fleet(json!({}), "3 --rollouts");
    assert_eq!(evicted.outages[0].name, "api");
    let moving = fleet(json!({"noderotation.io/move": "rollout"}), "3 --rollouts");
    assert_eq!(moving.outages[0].with.all(), 0);
    let fate =
        |forecast: Forecast| (forecast.pools[0].with.most_down.inside, forecast.pools[0].with.forced, forecast.pools[0].outcomes.success);
    assert_eq!([evicted, moving].map(fate), [(1, 1, 1), (0, 0, 1)]);
}

#[test]
fn a_window_that_never_closes_excuses_no_expiry() {
    let forecast = forecast(&[pool("web", &life(), [335; 8])], "1 --window daily 00:00-24:00");
    assert!(forecast.pools[0].with.expired > 0 && !forecast.is_safe(), "{:?}", forecast.pools[0].verdict);
}

#[test]
fn a_node_whose_rotation_the_api_server_rejects_is_not_replaced_in_the_forecast() {
    let mut web = pool("web", &life(), [300]);
    let rejections = json!({"web-0": {"kind": "rotation", "why": "a webhook denies it"}});
    web[0]["metadata"]["annotations"] = json!({noderotation_core::api::keys::REJECTIONS: rejections.to_string()});
    let forecast = forecast(&[web], "3");
    let summary = super::summary(&forecast);
    assert!(forecast.pools[0].with.expired == 1 && summary.contains("a webhook denies it"), "{summary}");
}

#[test]
fn a_forecast_knows_whether_its_input_had_pods() {
    assert!(forecast(&[pool("web", &life(), [10])], "1").lacks_pods);
    assert!(!forecast(&[pool("web", &life(), [10]), pods("api", "web", [0], |_| ())], "1").lacks_pods);
}
