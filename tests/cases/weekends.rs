//! Windows that are not evenly spread over the week.

use noderotation_core::api::time::parse_annotation;
use serde_json::{Value, json};

use crate::{
    program::{POLICY, fed},
    reading::{node, pool},
};

/// The drains and the expiries in four weeks, of nodes that have one age and live 14 days.
fn fate(days: &str, grace: &str, nodes: usize) -> Value {
    let life = json!({"expireAfter": "336h", "terminationGracePeriod": grace});
    let mut web = pool("web");
    web["spec"]["template"]["spec"] = life.clone();
    let claims = (0..nodes).map(|number| {
        let [mut claim, _] = node(&format!("web-{number}"), parse_annotation("2026-11-28T02:00:00Z").unwrap());
        claim["spec"] = life.clone();
        claim
    });
    let policy = serde_yaml_ng::from_str(&POLICY.replace("Mon, Tue, Wed, Thu, Fri, Sat, Sun", days)).unwrap();
    let list = json!({"apiVersion": "v1", "kind": "List", "items": Value::from_iter([web, policy].into_iter().chain(claims))});
    let told = fed("simulate -f - --from 2026-12-01 --days 28 --pods-per-node 1 -o json", list.to_string()).exits(0).stdout;
    let with = &serde_json::from_str::<Value>(&told).unwrap()["pools"][0]["with"];
    json!([with["ended"], with["expired"]])
}

#[test]
fn the_nodes_of_a_saturday_are_not_replaced_again_on_sunday() {
    assert_eq!(fate("Sat, Sun", "24h", 6), json!([24, 0]));
}

#[test]
fn more_nodes_of_one_age_than_two_windows_take_begin_earlier() {
    assert_eq!(fate("Mon-Fri", "1h", 26)[1], 0);
}
