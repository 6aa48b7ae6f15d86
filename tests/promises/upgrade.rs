//! The program takes over from the last version with marks and `driftInWindows`, and tells its user what is left to do.

use chrono::TimeDelta;
use noderotation::clock::wall;
use serde_json::{Value, json};

use crate::{
    program::{ended, fed, noderotation},
    recorded::{MARKS, Recorded, file, pool},
    stored::{of, reports_unreadable},
};

/// The NodePools in which Karpenter was to replace nodes.
const BY_KARPENTER: [&str; 4] = ["marked", "prelaunched", "open", "closed"];

fn objects(cluster: &Recorded, kind: &str) -> Vec<Value> {
    cluster.server().store(|store| store.objects.values().filter(|object| object["kind"] == kind).cloned().collect())
}

/// Returns the NodePools, of those above, that have an object of this kind with one of our keys.
fn pools_with_our_keys(cluster: &Recorded, kind: &str) -> Vec<&'static str> {
    let ours = Vec::from_iter(objects(cluster, kind).into_iter().filter(|object| object.to_string().contains("noderotation.io/")));
    let has_one = |pool: &&str| ours.iter().any(|object| object["metadata"]["labels"]["karpenter.sh/nodepool"] == *pool);
    BY_KARPENTER.into_iter().filter(has_one).collect()
}

/// Sets the time at which the budget of the NodePool `open` closes by itself. A recording doesn't shift schedules.
fn close_budget_in(cluster: &Recorded, span: TimeDelta) {
    let schedule = (wall() + span).format("%-M %-H %-d %-m *").to_string();
    cluster.change(&pool("open"), |pool| pool["spec"]["disruption"]["budgets"][2]["schedule"] = json!(schedule));
}

fn record(cluster: &Recorded, name: &str, key: &str) -> Value {
    cluster.annotation(&pool(name), key).map_or(Value::Null, |text| text.parse().unwrap())
}

#[test]
fn marks_and_prelaunches_are_dropped_and_nodes_are_restored() {
    let cluster = Recorded::now(MARKS);
    close_budget_in(&cluster, TimeDelta::hours(1));
    assert_eq!(pools_with_our_keys(&cluster, "Pod"), ["prelaunched"]);
    // Otherwise new rotations would begin.
    cluster.ok("freeze --all --yes");
    let log = cluster.ok("run").log;
    assert!(!reports_unreadable(&log) && !log.contains("StateUnreadable"), "{log}");
    assert_eq!(pools_with_our_keys(&cluster, "Pod"), [""; 0], "{log}");
    assert!(pools_with_our_keys(&cluster, "Node").contains(&"open"), "Karpenter would drain the protected Node: {log}");

    close_budget_in(&cluster, TimeDelta::minutes(-1));
    let log = cluster.ok("run").log;
    assert_eq!(pools_with_our_keys(&cluster, "Node"), [""; 0], "{log}");
    assert_eq!(BY_KARPENTER.map(|name| record(&cluster, name, "marks")), [const { Value::Null }; 4], "{log}");
    assert_eq!(record(&cluster, "open", "moved-workloads")["protected"], Value::Null);
}

#[test]
fn passes_keep_specs_hashes_counters_and_histories() {
    let cluster = Recorded::now(MARKS);
    let kept = || {
        let specs = objects(&cluster, "NodePool").into_iter().map(|mut pool| pool["spec"].take());
        let hash = |mut claim: Value| claim["metadata"]["annotations"]["karpenter.sh/nodepool-hash"].take();
        let past = [record(&cluster, "closed", "totals")["success"].take(), record(&cluster, "closed", "history")["nodes"].take()];
        (past, Vec::from_iter(specs.chain(objects(&cluster, "NodeClaim").into_iter().map(hash))))
    };
    let before = kept();
    assert_eq!((&before.0[0], &before.0[1][0]["method"]), (&json!(1), &json!("karpenter")));
    let log = String::from_iter([cluster.ok("run").log, cluster.ok("run").log]);
    assert_eq!(kept(), before, "{log}");
    cluster.ok(&format!("nodes {}", before.0[1][0]["claim"].as_str().unwrap())).prints("was replaced");
}

#[test]
fn a_marked_node_gets_a_placeholder_only_if_karpenter_is_not_replacing_it() {
    let cluster = Recorded::now(MARKS);
    let log = String::from_iter([cluster.ok("run").log, cluster.ok("run").log]);
    assert_eq!(cluster.in_flight("marked"), None, "{log}");
    let claim = cluster.server().get(&cluster.in_flight("prelaunched").unwrap()).unwrap();
    assert!(!claim["status"].to_string().contains("DisruptionReason"), "{claim:#}");
    // Its prelaunch had the same name, and the first pass has deleted that.
    let name = claim["metadata"]["name"].as_str().unwrap();
    let placeholder = cluster.server().get(&format!("/api/v1/namespaces/node-rotation-system/pods/noderotation-surge-{name}"));
    assert!(placeholder.is_some() && log.contains(&format!("deleted the leftover placeholder noderotation-surge-{name}")), "{log}");
}

#[test]
fn a_slow_drain_without_a_slot_is_shown_and_counted_when_it_ends() {
    let cluster = Recorded::now(MARKS);
    let drains = record(&cluster, "slow", "marks")["claims"].take();
    let claim = drains.as_object().unwrap().keys().next().unwrap();
    cluster.ok("run");
    let status: Value = cluster.ok("status slow -o json").stdout.parse().unwrap();
    assert!(status["inFlight"].as_array().unwrap().iter().any(|one| one["claim"] == *claim && one["state"] == "draining"), "{status:#}");

    cluster.server().store(|store| store.objects.remove(&format!("/apis/karpenter.sh/v1/nodeclaims/{claim}")));
    let log = cluster.ok("run").log;
    assert_eq!(record(&cluster, "slow", "totals")["success"], 1, "{log}");
    assert_eq!(record(&cluster, "slow", "marks")["claims"][claim], Value::Null);
}

#[test]
fn a_move_to_a_successor_and_a_halt_with_failing_nodes_go_on() {
    let cluster = Recorded::now(MARKS);
    let stored = || (cluster.in_flight("moving").unwrap(), record(&cluster, "halted", "moved-workloads")["canary"]["failing"].take());
    let before = stored();
    assert_eq!(before.1.as_object().unwrap().len(), 3);
    let pass = cluster.ok("run --metrics-file -").prints("noderotation_new_nodes_bad{nodepool=\"halted\"} 1");
    assert_eq!(stored(), before, "{}", pass.log);
    let status: Value = cluster.ok("status -o json").stdout.parse().unwrap();
    assert_eq!(of(&status["inFlight"], "moving")["state"], "pending", "{status:#}");
}

#[test]
fn status_and_plan_print_whole_commands_and_no_screen_expects_drift_at_any_hour() {
    let cluster = Recorded::now(MARKS);
    let plan: Value = cluster.ok("plan closed -o json").stdout.parse().unwrap();
    let findings = plan["pools"][0]["findings"].as_array().unwrap().iter().filter(|finding| finding["code"] == "UpgradeIncomplete");
    let commands = Vec::from_iter(findings.map(|finding| finding["message"].as_str().unwrap().split('`').nth(1).unwrap()));
    assert_eq!(commands.len(), 2, "{plan:#}");
    for line in ["status closed", "status closed -o wide", "plan closed"] {
        commands.iter().fold(cluster.ok(line), |screen, command| screen.prints(&format!("`{command}`"))).never_says("at any hour");
    }
    cluster.ok("nodes closed").never_says("at any hour");
    let status = cluster.ok("status closed --context c").prints("Action needed: closed: the upgrade is incomplete").stdout;
    assert_eq!(status.matches("kubectl ").count(), status.matches(" --context c ").count(), "{status}");
}

#[test]
fn status_reports_the_nodes_that_will_now_expire_before_the_commands() {
    let cluster = Recorded::now(MARKS);
    let is_closed = |claim: &Value| claim["metadata"]["labels"]["karpenter.sh/nodepool"] == "closed";
    let claim = objects(&cluster, "NodeClaim").into_iter().find(is_closed).unwrap();
    let path = format!("/apis/karpenter.sh/v1/nodeclaims/{}", claim["metadata"]["name"].as_str().unwrap());
    cluster.change(&path, |claim| claim["spec"]["expireAfter"] = json!("20h"));
    // Marks replaced the nodes of a NodePool above its limits, but the fallback would leave their Pods without a node.
    cluster.change(&pool("closed"), |pool| pool["spec"]["limits"] = json!({"cpu": "1"}));
    let status = cluster.ok("status closed").stdout;
    assert!(status.starts_with("Action needed: closed: 1 node expires") && status.contains("1 more node will expire"), "{status}");
    assert!(status.contains("the upgrade is incomplete"), "{status}");
}

#[test]
fn check_and_simulate_print_both_commands_and_check_needs_no_nodepool_for_that_of_the_policy() {
    let [of_policy, of_pool] = ["`kubectl patch rotationpolicy by-karpenter-10 --type=merge -p '{", "`kubectl patch nodepool web "];
    let forecast = "simulate --from 2027-01-01 --days 3 --nodes 2 --drift-at 2027-01-02T12:00:00Z --filename tests/promises/marks.yaml";
    for line in ["check tests/promises/marks.yaml", forecast] {
        let screen = ended(&mut noderotation(line)).prints(of_pool).never_says("are replaced at any hour").stdout;
        assert_eq!(screen.matches(of_policy).count(), 1, "{screen}");
    }
    fed("check -", file("marks.yaml").split("---").next().unwrap()).exits(0).prints(of_policy).never_says(of_pool);
}
