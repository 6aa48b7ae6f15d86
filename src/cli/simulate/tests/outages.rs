//! Gaps: the times in which a service has no Ready Pod.

use serde_json::{Value, json};

use super::{
    PIPE,
    fleets::{budget, forecast, life, pods, pool},
    html, report, summary, text,
};

fn owned_by(kind: &'static str) -> impl Fn(&mut Value) {
    move |pod| pod["metadata"]["ownerReferences"][0]["kind"] = json!(kind)
}

#[test]
fn each_workload_with_an_outage_is_listed_with_the_remedy_that_fits_it() {
    let deployment = pods("cart-5d", "web", [0], |pod| pod["metadata"]["labels"]["pod-template-hash"] = json!("5d"));
    let job = pods("import", "web", [0], |pod| pod["spec"]["restartPolicy"] = json!("Never"));
    let small = |pod: &mut Value| pod["spec"]["containers"][0]["resources"] = json!({});
    let mut others = [pods("pair", "web", [0, 0], |_| ()), pods("apart", "web", [0, 1], |_| ()), job, deployment].concat();
    others.extend([pods("db", "web", [0], owned_by("StatefulSet")), pods("agent", "web", [0], owned_by("DaemonSet"))].concat());
    others.iter_mut().for_each(small);
    let forecast = forecast(&[pool("web", &life(), [300, 10]), others, budget("maxUnavailable", 1)], "3");

    let listed = json!(forecast.outages);
    let remedies = listed.as_array().unwrap().iter().map(|outages| json!([outages["name"], outages["remedy"]]));
    assert_eq!(Value::from_iter(remedies), json!([["cart", "rollout"], ["pair", "spread"], ["db", "replica"]]));
    let report = report(&forecast);
    let [_, cost, steps] = report.three_answers();
    assert!(cost.ends_with("Outages: 3 (0 outside the windows) instead of 3 (3 outside the windows)."), "{cost}");
    assert!(
        steps.contains("by a rollout") && steps.contains("add a replica to 1 workload where volumes allow that, and add a PDB"),
        "{steps}"
    );
    let outputs = [summary(&forecast), text::wide(&report, PIPE), html::page(&report, None)];
    assert!(outputs[2].find("StatefulSet shop/db") < outputs[2].find("<svg"), "they stand beside their count");
    assert_eq!(outputs.map(|output| output.contains("StatefulSet shop/db")), [false, true, true]);
}

#[test]
fn statefulsets_for_each_zone_under_one_pdb_are_one_workload() {
    let zone = |name, node| {
        pods(name, "web", [node], |pod| {
            owned_by("StatefulSet")(pod);
            pod["metadata"]["labels"]["app"] = json!("api");
        })
    };
    let outages = |budget: Vec<Value>| forecast(&[pool("web", &life(), [300, 10]), zone("a", 0), zone("b", 1), budget], "3").outages.len();
    let none = vec![json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudgetList", "items": []})];
    assert_eq!([budget("maxUnavailable", 1), none].map(outages), [0, 1]);
}

#[test]
fn a_rollout_is_advised_exactly_where_the_label_prevents_the_outage() {
    let spread = json!([{"maxSkew": 1, "topologyKey": "topology.kubernetes.io/zone", "whenUnsatisfiable": "DoNotSchedule"}]);
    let kinds = [
        ("plain", json!({})),
        ("opted-out", json!({"metadata": {"annotations": {"noderotation.io/move": "evict"}}})),
        ("recreated", json!({})),
        ("spread", json!({"spec": {"topologySpreadConstraints": spread}})),
    ];
    let deployment = |(name, patch): &(&str, Value)| {
        pods(&format!("{name}-5d"), "web", [0], |pod| {
            pod["metadata"]["labels"]["pod-template-hash"] = json!("5d");
            json_patch::merge(pod, patch);
        })
    };
    let metadata = json!({"namespace": "shop", "name": "recreated", "generation": 2});
    let recreated =
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": {"strategy": {"type": "Recreate"}}});
    let templated = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "plain"}, "spec": {"replicas": "${COUNT}"}});
    let remedies = |labels: Value| {
        let shop = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "labels": labels}});
        let others = vec![shop, recreated.clone(), templated.clone()];
        let forecast = forecast(&[pool("web", &life(), [250]), kinds.iter().flat_map(deployment).collect(), others], "3 --rollouts");
        Value::from_iter(
            forecast.outages.iter().filter(|outages| outages.with.all() > 0).map(|outages| json!([outages.name, outages.remedy])),
        )
    };
    assert_eq!(
        remedies(json!({})),
        json!([["opted-out", "replica"], ["plain", "rollout"], ["recreated", "replica"], ["spread", "replica"]])
    );
    assert_eq!(
        remedies(json!({"noderotation.io/move": "rollout"})),
        json!([["opted-out", "replica"], ["recreated", "replica"], ["spread", "replica"]])
    );
}
