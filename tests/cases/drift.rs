//! Drift and budgets, in files and in commands.

use chrono::TimeDelta;
use noderotation::clock::wall;
use noderotation_core::api::{budget, budget::Nodes};
use serde_json::{Value, json};

use crate::{
    program::{Ended, POLICY, fed},
    reading::node,
    server::Server,
};

const WEB: &str = "/apis/karpenter.sh/v1/nodepools/web";
const IN_WINDOWS: &str = "driftInWindows: true";
const REPLACE: &str = "replaceDrifted: true";
const BY_KARPENTER: &str = "driftInWindows: true\n  surge: {by: Karpenter}";
const ADD_BUDGET: &str = r#"add {nodes: "0", reasons: [Drifted]} to spec.disruption.budgets, next to"#;

fn stop() -> Value {
    json!({"nodes": "0", "reasons": ["Drifted"]})
}

fn closed() -> Value {
    budget::for_drift(Nodes::Count(0))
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
fn a_manifest_with_budgets_owns_them_and_the_remedy_works() {
    let in_git = pool(json!([{"nodes": "10%"}]));
    let remedy = format!("{ADD_BUDGET} its other entries, and set replaceDrifted: true in the policy, instead of driftInWindows");
    check(4, &in_git, IN_WINDOWS).exits(0).prints("the NodePool's manifest owns spec.disruption.budgets").prints(&remedy);
    check(4, &in_git, BY_KARPENTER)
        .prints("remove spec.disruption.budgets from the NodePool's manifest. Or add these entries")
        .prints("0 5 * * 0,1,2,3,4,5,6");
    check(4, &pool(Value::Null), IN_WINDOWS).never_says("warning:");
    let mut printed = in_git.clone();
    printed["metadata"]["uid"] = json!("1");
    check(4, &printed, IN_WINDOWS).never_says("warning:");

    let remedied = pool(json!([{"nodes": "10%"}, stop()]));
    check(4, &remedied, REPLACE).never_says("warning:");
    let replaced = |pool, setting| {
        let forecast = simulate("--nodes 4 --days 2 --drift-at 2026-12-01T12:00:00Z", pool, setting);
        let last = forecast["drift"].as_array().unwrap().last().unwrap();
        json!([last["replaceDrifted"], last["inWindow"], last["elsewhere"]])
    };
    assert_eq!(replaced(&in_git, IN_WINDOWS), json!([false, 0, 4]));
    assert_eq!(replaced(&remedied, REPLACE), json!([true, 4, 0]));
}

#[test]
fn our_entries_in_a_manifest_are_reported() {
    check(4, &pool(json!([closed()])), IN_WINDOWS).exits(0).prints("contains entries that noderotation manages");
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
    check(4, &ready, REPLACE).prints("DriftInStaticPool").prints("set driftInWindows: true in the policy, instead of replaceDrifted");

    for (other, words) in [(IN_WINDOWS, "are mutually exclusive"), ("surge: {by: Karpenter}", "doesn't apply with surge.by: Karpenter")] {
        check(4, &ready, &format!("{REPLACE}\n  {other}")).exits(1).prints(words);
    }
}

#[test]
fn advice_to_change_a_template_names_the_setting_that_works_for_this_pool() {
    let own = json!([{"nodes": "5"}]);
    for (budgets, setting, words) in [
        (Value::Null, "", &*format!("first {ADD_BUDGET} the default {{nodes: 10%}}, and set replaceDrifted: true")),
        (Value::Null, IN_WINDOWS, "every node of the NodePool drifts, and is replaced in the windows"),
        (own.clone(), "", &format!("first {ADD_BUDGET} its other entries, and set replaceDrifted: true")),
        (own, "surge: {by: Karpenter}", "first remove spec.disruption.budgets from the NodePool's manifest, and set driftInWindows: true"),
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
fn a_budget_that_shortens_the_window_lowers_the_capacity() {
    let twenty_minutes = json!({"nodes": "0", "schedule": "20 1 * * *", "duration": "23h40m", "reasons": ["Drifted"]});
    let [whole, short] = [json!([{"nodes": "10%"}]), json!([{"nodes": "10%"}, twenty_minutes])].map(pool);
    let by_karpenter = "surge: {by: Karpenter}";
    check(56, &whole, by_karpenter).never_says("warning:").prints("about 73 nodes");
    check(56, &short, by_karpenter).prints("for only 20m of a window of 4h").prints("about 12 nodes");
}

#[test]
#[ignore = "make verify"]
fn nodes_of_one_ami_do_not_expire_together() {
    let forecast = simulate("--nodes 30 --days 18 --drift-at 2026-12-01T12:00:00Z", &pool(Value::Null), IN_WINDOWS);
    assert_eq!(forecast["pools"][0]["with"]["expired"], 0);
}

#[test]
fn drift_that_is_held_back_stays_so_until_the_first_pass_of_a_forecast() {
    let mut pool = pool(json!([{"nodes": "100%"}, closed()]));
    pool["metadata"] = json!({"name": "web", "uid": "1", "annotations": {"karpenter.sh/nodepool-hash": "1"}});
    let drifted = json!({
        "apiVersion": "karpenter.sh/v1", "kind": "NodeClaim", "spec": {"expireAfter": "336h"},
        "metadata": {"name": "old", "creationTimestamp": "2026-11-30T00:00:00Z", "labels": {"karpenter.sh/nodepool": "web"}},
        "status": {"conditions": [{"type": "Drifted", "status": "True"}]},
    });
    let line = "simulate -o json --from 2026-12-01T21:08:10Z --days 1 -f -";
    let forecast: Value = serde_json::from_str(&run(line, &json!([pool, drifted]), IN_WINDOWS).exits(0).stdout).unwrap();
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

#[test]
fn a_wrong_clock_never_opens_the_budget() {
    let always_open = format!("{}  {IN_WINDOWS}", POLICY.replace("01:00", "00:00").replace("05:00", "24:00"));
    for (apart, code, nodes) in [(TimeDelta::zero(), 0, "1"), (TimeDelta::hours(2), 1, "0")] {
        let mut pool = pool(json!([closed()]));
        // A rotation in flight goes on under a wrong clock.
        pool["metadata"]["annotations"] = json!({"noderotation.io/active-rotation": "gone"});
        let mut drifted = node("web-1", wall() - TimeDelta::days(1));
        let condition = json!({"type": "Drifted", "status": "True", "lastTransitionTime": wall()});
        drifted[0]["status"]["conditions"].as_array_mut().unwrap().push(condition);
        let server = Server::healthy().with([pool, serde_yaml_ng::from_str(&always_open).unwrap()]).with(drifted);
        server.cluster.store(|store| store.now = Some(wall() + apart));
        server.run("run").exits(code).logs("complete");
        assert_eq!(server.cluster.get(WEB).unwrap()["spec"]["disruption"]["budgets"][0]["nodes"], nodes);
    }
}
