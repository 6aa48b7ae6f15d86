//! No screen says "fine" when it isn't.

use chrono::TimeDelta;
use noderotation::clock::wall;
use noderotation_core::api::time::Time;
use serde_json::{Value, json};

use crate::{
    program::{POLICY, fed},
    reading::{POOLS, change, evening, json_of, node, pool},
    server::{LEASE, Server},
};

const NIGHTS: &str = "/apis/noderotation.io/v1alpha1/rotationpolicies/nights";
const CLAIMS: &str = "/apis/karpenter.sh/v1/nodeclaims";

fn now(server: &Server) -> Time {
    server.cluster.store(|store| store.now.unwrap())
}

fn without_jobs() -> Server {
    let server = evening();
    server.cluster.store(|store| store.objects.retain(|path, _| !path.contains("jobs") && !path.contains("web-1")));
    server.run("status --exit-code").exits(0).prints("Warning: web: 1 node will expire on Fri 8 Jan 06:00: protected by");
    server
}

fn fate(server: &Server, claim: &str) -> Value {
    json_of(server, &format!("nodes {claim}"))["nodes"][0]["fate"].clone()
}

fn drifted(server: &Server, claim: &str) {
    let holds = |kind| json!({"type": kind, "status": "True", "lastTransitionTime": now(server) - TimeDelta::hours(1)});
    change(server, &format!("{CLAIMS}/{claim}"), json!({"status": {"conditions": (["Ready", "Initialized", "Drifted"].map(holds))}}));
}

#[test]
fn policies_that_do_nothing_need_you() {
    let server = without_jobs();
    change(&server, NIGHTS, json!({"spec": {"suspend": true}}));
    server.run("status").prints("Action needed: db: 2 nodes expire").prints("spec.suspend");
    change(&server, NIGHTS, json!({"spec": {"suspend": null, "nodePoolSelector": {"matchLabels": {"workload": "api"}}}}));
    server.run("status").prints("Action needed: RotationPolicy nights governs no NodePool, and these NodePools have no policy: db, web.");
    change(&server, &format!("{POOLS}/db"), json!({"metadata": {"labels": {"workload": "api"}}}));
    server.run("plan").prints(
        "No node with a policy will expire. 2 held nodes are drained by force, the first on Thu 21 Jan. 2 other nodes have no policy, and \
         Karpenter will expire 2",
    );
    server.cluster.store(|store| store.objects.remove(NIGHTS));
    server.run("status").prints("Action needed: There is no RotationPolicy");
}

#[test]
fn a_node_that_boots_is_no_expiry() {
    let server = without_jobs();
    let [claim, _] = node("web-9", now(&server));
    let server = server.with([claim]);
    change(&server, &format!("{CLAIMS}/web-9"), json!({"status": null}));
    assert_eq!(fate(&server, "web-9"), "replaced");
}

#[test]
fn a_query_that_fails_is_overridden_before_the_expiry() {
    let server = without_jobs();
    let in_the_window = now(&server) + TimeDelta::hours(4);
    server.cluster.store(|store| store.now = Some(in_the_window));
    change(&server, NIGHTS, json!({"spec": {"pauseWhile": "up ==", "ageThreshold": "1h"}}));
    let last = json!({"endedAt": in_the_window, "exitCode": 0, "failed": [], "pauseWhile": {"up ==": {"result": "failed", "why": "a parse error"}}});
    change(&server, LEASE, json!({"metadata": {"annotations": {"noderotation.io/last-pass": last.to_string()}}}));
    assert_eq!(json_of(&server, "plan web")["pools"][0]["gates"][0]["code"], "query-failed");
    assert_eq!(fate(&server, "web-2"), "last-chance");
}

#[test]
fn the_drifted_node_of_a_static_pool_is_left_to_karpenter_and_gets_no_advice_on_windows() {
    let server = without_jobs();
    change(&server, NIGHTS, json!({"spec": {"minRotationChances": 1}}));
    change(&server, &format!("{POOLS}/web"), json!({"spec": {"replicas": 2}}));
    assert_eq!(fate(&server, "web-2"), "expires");
    drifted(&server, "web-2");
    assert_eq!(fate(&server, "web-2"), "drifts");
    server.run("plan web").never_says("minRotationChances");
}

#[test]
fn a_budget_that_no_policy_makes_up_for_is_a_finding() {
    let mut web = pool("web");
    web["spec"]["disruption"] = json!({"budgets": [{"nodes": "0", "reasons": ["Drifted"]}]});
    fed("check -", format!("{POLICY}---\n{web}")).exits(0).prints("BudgetForbidsDrift").prints("set replaceDrifted: true");
    fed("check -", format!("{POLICY}  replaceDrifted: true\n---\n{web}")).exits(0).never_says("BudgetForbidsDrift");
}

#[test]
fn a_forecast_with_a_new_ami_advises_replace_drifted() {
    fed("simulate --pools 1 --nodes 3 --from 2026-12-01 --days 4 --drift-at 2026-12-02T12:00:00Z", "")
        .prints("To restrict node image updates in api to the windows, add")
        .prints("set replaceDrifted: true");
}

#[test]
fn a_forecast_with_replace_drifted_does_not_compare_settings_that_its_budget_blocks() {
    let policy = POLICY.replace("  nodePoolSelector", "  replaceDrifted: true\n  nodePoolSelector");
    let told = fed("simulate --policy - --nodes 4 --from 2026-12-01 --days 7 --drift-at 2026-12-03T12:00:00Z", policy);
    told.prints("With replaceDrifted, noderotation").never_says("Karpenter replaces 0");
}

#[test]
fn status_names_an_instance_that_does_not_register_in_the_zone_of_the_windows() {
    let server = Server::healthy().with([pool("web")]).with(node("web-1", wall() - TimeDelta::hours(719)));
    let open = json!([{"timezone": "Asia/Tokyo", "days": ["Mon-Sun"], "start": "00:00", "end": "24:00"}]);
    let server = server.with(serde_yaml_ng::from_str(POLICY));
    change(&server, NIGHTS, json!({"spec": {"maintenanceWindows": open}}));
    server.run("run").exits(0);
    let [mut claim, _] = node("web-2", now(&server) + TimeDelta::seconds(5));
    claim["status"] = json!({"conditions": [{"type": "Launched", "status": "True"}]});
    claim["spec"]["requirements"] = json!([{"key": "noderotation.io/surge-for", "operator": "Exists"}]);
    let server = server.with([claim]);
    let later = now(&server) + TimeDelta::minutes(9);
    server.cluster.store(|store| store.now = Some(later));
    server.run("status").prints("NodeClaim web-2 was launched, but its Node has not registered");
    server.run("status -o wide").prints(&(later + TimeDelta::hours(9) + TimeDelta::minutes(6)).format("%a %H:%M").to_string());
    evening().run("status web").never_says("NodeClaim");
}

#[test]
fn the_night_of_the_clock_change_is_reported() {
    let pace = |zone| fed("check --expire-after 336h --tgp 1h -", POLICY.replace("UTC", zone));
    pace("UTC").prints("about 10 nodes.");
    pace("Europe/Berlin").prints("About 10 nodes fit in one window, or 8 on a daylight saving time change");
}

#[test]
fn a_node_that_anybody_deleted_and_whose_drain_hangs_is_reported_with_its_pod() {
    let server = without_jobs();
    let deleted = |ago| json!({"metadata": {"deletionTimestamp": now(&server) - ago}, "spec": {"terminationGracePeriod": null}});
    change(&server, &format!("{CLAIMS}/db-1"), deleted(TimeDelta::minutes(5)));
    server.run("status db").prints("No action needed");

    change(&server, &format!("{CLAIMS}/db-1"), deleted(TimeDelta::days(2)));
    let since = now(&server) - TimeDelta::hours(1);
    let rollouts = json!([{"kind": "restart", "since": since, "joinedAt": since, "nodes": 2, "left": 0}]);
    let history = json!({"policy": "/0", "since": since, "rollouts": rollouts});
    change(&server, &format!("{POOLS}/db"), json!({"metadata": {"annotations": {"noderotation.io/history": history.to_string()}}}));
    server.cluster.store(|store| store.objects.retain(|path, _| !path.contains("db-2")));
    server
        .run("status --exit-code")
        .exits(1)
        .prints("Action needed: db: Node ip-db-1 has been draining since Wed 23 Dec 22:00, and is blocked: ")
        .prints("shop/db-1")
        .prints("1 of 2 nodes replaced\n");
    server.run("nodes db-1").prints("its drain is blocked").prints("shop/db-1");
}

#[test]
fn the_cause_of_a_failed_attempt_outlasts_its_rollback() {
    let server = crate::reading::governed(wall());
    server.run("open web --for 1h --yes").exits(0);
    server.run("run").exits(0);
    let started = now(&server) - TimeDelta::minutes(16);
    change(&server, &format!("{CLAIMS}/web-1"), json!({"metadata": {"annotations": {"noderotation.io/started-at": started}}}));
    let [mut claim, _] = node("web-9", started + TimeDelta::minutes(1));
    claim["status"] = json!({"conditions": [{"type": "Launched", "status": "True"}]});
    claim["spec"]["requirements"] = json!([{"key": "noderotation.io/surge-for", "operator": "Exists"}]);
    let server = server.with([claim]);
    change(
        &server,
        &format!("{CLAIMS}/web-9"),
        json!({"status": {"nodeName": null, "conditions": [{"type": "Launched", "status": "True"}]}}),
    );
    server.run("run").exits(0).logs("rolled back");
    server.cluster.store(|store| store.objects.retain(|path, _| !path.contains("web-9") && !path.contains("/events/")));
    server.run("status web").prints("The attempt on ip-web-1 failed on ").prints("web-9 was launched, but its Node has not registered");
}

#[test]
fn a_pod_that_somebody_else_has_just_moved_needs_nobody() {
    let server = without_jobs();
    let in_the_window = now(&server) + TimeDelta::hours(4);
    server.cluster.store(|store| store.now = Some(in_the_window));
    change(&server, LEASE, json!({"spec": {"renewTime": in_the_window}}));
    change(&server, NIGHTS, json!({"spec": {"ageThreshold": "48h"}}));
    let used_up_since = |minutes| {
        let since = in_the_window - TimeDelta::minutes(minutes);
        let condition = json!({"type": "DisruptionAllowed", "status": "False", "lastTransitionTime": since, "reason": "", "message": ""});
        let status = json!({"expectedPods": 3, "conditions": [condition]});
        change(&server, "/apis/policy/v1/namespaces/shop/poddisruptionbudgets/db", json!({"status": status}));
        server.run("status db")
    };
    used_up_since(1).prints("No action needed");
    used_up_since(6).prints("Action needed").prints("Fix the unready Pods");
}
