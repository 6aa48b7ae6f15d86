//! Drift and budgets, in files and in commands.

use serde_json::{Value, json};

use crate::{
    program::{Ended, POLICY, fed},
    server::Server,
};

const REPLACE: &str = "replaceDrifted: true";
const ADD_BUDGET: &str = r#"add {nodes: "0", reasons: [Drifted]} to spec.disruption.budgets, next to"#;

fn stop() -> Value {
    json!({"nodes": "0", "reasons": ["Drifted"]})
}

/// The entry with which an earlier version blocked drift.
fn closed() -> Value {
    json!({"nodes": "0", "reasons": ["Drifted"], "schedule": "* * * * *", "duration": "7997h37m0s"})
}

/// A manifest; `null` leaves the budgets out.
fn pool(budgets: Value) -> Value {
    json!({
        "apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "web"},
        "spec": {"template": {"spec": {"expireAfter": "336h", "terminationGracePeriod": "1h"}}, "disruption": {"budgets": budgets}},
    })
}

fn run(line: &str, pool: &Value, setting: &str) -> Ended {
    fed(line, format!("{POLICY}  {setting}\n---\n{pool}"))
}

fn check(nodes: usize, pool: &Value, setting: &str) -> Ended {
    run(&format!("check --at 2026-12-01 --nodes {nodes} -"), pool, setting)
}

fn simulate(arguments: &str, pool: &Value, setting: &str) -> Value {
    let line = format!("simulate -o json --from 2026-12-01 --pods-per-node 2 -f - {arguments}");
    serde_json::from_str(&run(&line, pool, setting).exits(0).stdout).unwrap()
}

#[test]
fn the_drift_budget_keeps_drifted_nodes_for_the_windows() {
    let in_git = pool(json!([{"nodes": "100%"}]));
    check(4, &in_git, REPLACE).exits(0).prints(&format!("{ADD_BUDGET} its other entries"));
    let remedied = pool(json!([{"nodes": "100%"}, stop()]));
    check(4, &remedied, REPLACE).never_says("warning:");
    let replaced = |pool| {
        let forecast = simulate("--nodes 4 --days 2 --drift-at 2026-12-01T12:00:00Z", pool, REPLACE);
        let last = forecast["drift"].as_array().unwrap().last().unwrap();
        json!([last["replaceDrifted"], last["inWindow"], last["elsewhere"]])
    };
    assert_eq!(replaced(&in_git), json!([true, 0, 4]));
    assert_eq!(replaced(&remedied), json!([true, 4, 0]));
}

#[test]
fn findings_report_the_needs_of_replace_drifted() {
    check(4, &pool(Value::Null), REPLACE).prints("DriftBudgetMissing").prints(&format!("{ADD_BUDGET} the default {{nodes: 10%}}"));
    let mut by_day = stop();
    by_day["schedule"] = json!("0 5 * * *");
    by_day["duration"] = json!("20h");
    check(4, &pool(json!([by_day])), REPLACE).prints("DriftBudgetMissing");

    let mut ready = pool(json!([stop()]));
    check(10, &ready, REPLACE).never_says("warning:");
    check(11, &ready, REPLACE)
        .prints("a new node image (AMI) or template takes 2 windows, because about 10 of the 11 nodes are replaced in a window of 4h");
    ready["spec"]["replicas"] = json!(4);
    check(4, &ready, REPLACE).prints("DriftInStaticPool").prints("0 5 * * 0,1,2,3,4,5,6");
    ready["spec"]["disruption"]["budgets"] = json!([by_day]);
    check(4, &ready, REPLACE).never_says("DriftInStaticPool");
}

#[test]
fn advice_to_change_a_template_names_the_setting_that_works_for_this_pool() {
    for (budgets, setting, words) in [
        (Value::Null, "", &*format!("first {ADD_BUDGET} the default {{nodes: 10%}}, and set replaceDrifted: true")),
        (json!([{"nodes": "5"}]), "", &format!("first {ADD_BUDGET} its other entries, and set replaceDrifted: true")),
        (json!([stop()]), "", "keep each node until it is due. To replace all in the windows, set replaceDrifted: true"),
        (json!([stop()]), REPLACE, "every node of the NodePool drifts, and is replaced in the windows"),
    ] {
        let mut pool = pool(budgets);
        pool["spec"]["template"]["spec"]["terminationGracePeriod"] = Value::Null;
        check(1, &pool, setting).prints("TGPUnset").prints(words);
    }
}

#[test]
fn a_schedule_that_karpenter_cannot_read_allows_nothing() {
    let pool = pool(json!([{"nodes": "0", "schedule": "0 22-4 * * *", "duration": "1h", "reasons": ["Underutilized"]}]));
    check(4, &pool, "")
        .exits(1)
        .prints("spec.disruption.budgets[0].schedule")
        .prints("If Karpenter can't parse a schedule, it allows no disruption");
    let forecast = simulate("--nodes 4 --days 1 --drift-at 2026-12-01T12:00:00Z", &pool, "");
    assert_eq!(forecast["pools"][0]["findings"][0]["code"], "BudgetUnreadable");
    assert_eq!(forecast["drift"][0]["last"], Value::Null);
}

#[test]
#[ignore = "make verify"]
fn nodes_of_one_ami_do_not_expire_together() {
    let forecast = simulate("--nodes 30 --days 18 --drift-at 2026-12-01T12:00:00Z", &pool(json!([stop()])), REPLACE);
    assert_eq!(forecast["pools"][0]["with"]["expired"], 0);
}

#[test]
fn the_budget_of_an_earlier_version_holds_drift_in_a_forecast_with_passes_only() {
    let mut pool = pool(json!([{"nodes": "100%"}, closed()]));
    pool["metadata"] = json!({"name": "web", "uid": "1", "annotations": {"karpenter.sh/nodepool-hash": "1"}});
    let drifted = json!({
        "apiVersion": "karpenter.sh/v1", "kind": "NodeClaim", "spec": {"expireAfter": "336h"},
        "metadata": {"name": "old", "creationTimestamp": "2026-11-30T00:00:00Z", "labels": {"karpenter.sh/nodepool": "web"}},
        "status": {"conditions": [{"type": "Drifted", "status": "True"}]},
    });
    let line = "simulate -o json --from 2026-12-01T21:08:10Z --days 1 -f -";
    let forecast: Value = serde_json::from_str(&run(line, &json!([pool, drifted]), REPLACE).exits(0).stdout).unwrap();
    let ended = |way: &str| ["inWindow", "elsewhere"].map(|hours| forecast["pools"][0][way][hours].as_u64().unwrap());
    assert_eq!((ended("with"), ended("without")), ([1, 0], [0, 1]));
}

#[test]
fn a_freeze_names_the_pools_in_which_karpenter_goes_on() {
    let pools = [("free", Value::Null), ("held", json!([closed()])), ("stopped", json!([stop()]))].map(|(name, budgets)| {
        let mut pool = pool(budgets);
        pool["metadata"]["name"] = json!(name);
        pool
    });
    let server = Server::healthy();
    server.run("run").exits(0);
    let server = server.with(pools);
    server.run("freeze --yes --all").exits(0).prints("Karpenter still replaces drifted nodes in: free. ");
    server.run("freeze --yes free").exits(0).logs("Karpenter still replaces drifted nodes in: free. ");
    server.run("freeze --yes held").exits(0).never_says("Karpenter still replaces");
}
