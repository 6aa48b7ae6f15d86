//! All reasons that stop a rotation, and the changes of operators on Nodes.
//!
//! Each gate has its own pool and policy on one control plane. At the end all gates are opened, and every pool starts.
//! So no other reason had stopped it.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use control_plane::{Options, Pool, Workload, has_condition};
use futures::future::join_all;
use noderotation_core::api::time::{later, to_annotation};
use serde_json::{Value, json};

use crate::{
    metrics::sample,
    passes::{OUR_PODS, Passes, annotation, assert_has},
    policy::{With, ending, now, policy},
    pools::{name, of_types},
    shell::{Finish, Pass},
};

/// Pools with one Node. `absorb` has a second one, which its operator protects.
const POOLS: [&str; 8] = ["closed", "frozen", "unreadable", "doubted", "full", "held", "outlast", "absorb"];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn every_gate_holds_with_its_reason_and_starts_when_it_opens() {
    let passes = Passes::start(Options::default()).await.with(&["--log-format", "json", "--metrics-file", "-"]);
    fill(&passes).await;
    let protected = operator_protects(&passes).await;
    let cordoned = operator_cordons(&passes).await;
    passes.apply(&policies()).await;
    dry_run_writes_nothing(&passes).await;

    a_pending_rotation_meets_a_freeze(&passes).await;
    assert_eq!(theirs(&passes, &protected.0).await, protected.1, "the Node that took the Pods");
    assert_eq!(theirs(&passes, &cordoned.0).await, cordoned.1, "the Node of the attempt that was rolled back");
    every_gate_names_its_reason(&passes).await;
    check_events(&passes).await;
    check_metrics(&passes.good_pass().await.stdout);
    check_statuses(&passes).await;
    policies_that_stop_a_pool_say_so(&passes).await;
    opened_gates_let_pools_start(&passes, &cordoned.0).await;
    passes.assert_rights_sufficed();

    passes.kubectl("delete crd rotationpolicies.noderotation.io").await;
    let misses = |pass: Pass| pass.code == Some(3) && pass.log.contains("does not serve rotationpolicies.noderotation.io/v1alpha1");
    passes.wait_for("a pass misses the CRD", async || misses(passes.pass().await)).await;
}

fn pool(name: &str) -> Pool {
    let pool = crate::pools::pool(name).expire_after("240h");
    match name {
        // Too short for the longest rotation of its policy, 40m8s.
        "doubted" => pool.expire_after("33m"),
        // The API server stores these as numbers.
        "full" => pool.limits(json!({"cpu": 1000, "nodes": 1})),
        "static" => pool.replicas(1),
        // Both Nodes are due, so one only takes the Pods of the other if it is larger.
        "absorb" => of_types(pool, &["c-8x-amd64-linux", "c-16x-amd64-linux"]),
        _ => pool,
    }
}

async fn fill(passes: &Passes) {
    let plane = &passes.plane;
    let one = async |name: &str, pool: Pool, cpu: &str| {
        passes.install(&pool).await;
        passes.deploy(&Workload::new(name, pool.name()).cpu(cpu)).await;
    };
    // It goes first, or the smaller Pod could take its Node.
    one("other", pool("absorb"), "12").await;
    let pools = POOLS.iter().map(|name| one(name, pool(name), "5"));
    let fixed = pool("static");
    let (_, installed) = tokio::join!(join_all(pools), plane.install(&fixed));
    installed.unwrap();
    plane.wait_for_claims("static", 1, "Initialized").await.unwrap();
    plane.wait_for_claims("absorb", 2, "Initialized").await.unwrap();
    for pool in ["frozen", "unreadable"] {
        let until = if pool == "frozen" { in_hours(1) } else { "tomorrow".into() };
        freeze(passes, pool, Some(&until)).await;
    }
}

fn policies() -> Vec<Value> {
    let closed = ending(policy("closed"), later(now(), TimeDelta::hours(7)));
    let outlast = policy("outlast").with("surge.readyTimeout", "25s").with("surge.retryBackoff", "1s");
    vec![
        closed,
        policy("doubted").with("surge.readyTimeout", "30m"),
        policy("held").with("surge.cooldownAfter", "1h").with("surge.readyTimeout", "10m"),
        outlast.with("surge.failurePause", "1h"),
        policy("absorb"),
        policy("frozen"),
        policy("unreadable"),
        policy("static"),
        policy("full"),
    ]
}

fn in_hours(hours: i64) -> String {
    to_annotation(later(now(), TimeDelta::hours(hours)))
}

async fn freeze(passes: &Passes, pool: &str, until: Option<&str>) {
    let value = until.map_or("noderotation.io/freeze-".into(), |until| format!("noderotation.io/freeze={until}"));
    passes.kubectl(&format!("annotate --overwrite nodepool {pool} {value}")).await;
}

/// The parts of a Node that belong to operators or to Kubernetes: everything without the status and the revision.
async fn theirs(passes: &Passes, node: &str) -> Value {
    let node = passes.read(&format!("/api/v1/nodes/{node}")).await;
    json!({"labels": node["metadata"]["labels"], "annotations": node["metadata"]["annotations"], "spec": node["spec"]})
}

/// The Node of a pool on which the Pods of this Deployment run.
async fn node_of(passes: &Passes, name: &str, pool: &str) -> String {
    passes.plane.pods_by_node(&Workload::new(name, pool)).await.unwrap().into_keys().next().unwrap()
}

/// The second Node of `absorb`. Its operator protects it and adds annotations. It is empty, so it has room for the Pods
/// of the first.
async fn operator_protects(passes: &Passes) -> (String, Value) {
    let node = node_of(passes, "other", "absorb").await;
    let kubectl = async |arguments: &[&str]| passes.plane.run_kubectl(arguments, "").await.unwrap();
    kubectl(&["annotate", "node", &node, "karpenter.sh/do-not-disrupt=true", "example.com/note=kept by Ana\nuntil May"]).await;
    kubectl(&["label", "node", &node, "example.com/rack=r7"]).await;
    kubectl(&["delete", "deployment", "other"]).await;
    let gone = Workload::new("other", "absorb").replicas(0);
    passes.plane.wait_for_pods(&gone).await.unwrap();
    let seen = theirs(passes, &node).await;
    (node, seen)
}

/// The Node of `outlast`. Its operator cordons it, and sets a value of `do-not-disrupt` that protects no Node.
async fn operator_cordons(passes: &Passes) -> (String, Value) {
    let node = node_of(passes, "outlast", "outlast").await;
    let kubectl = async |arguments: &[&str]| passes.plane.run_kubectl(arguments, "").await.unwrap();
    kubectl(&["cordon", &node]).await;
    kubectl(&["annotate", "node", &node, "example.com/note=disk replaced", "karpenter.sh/do-not-disrupt=30m"]).await;
    kubectl(&["label", "node", &node, "example.com/rack=r8"]).await;
    let seen = theirs(passes, &node).await;
    assert_eq!(seen["spec"]["unschedulable"], true);
    (node, seen)
}

async fn dry_run_writes_nothing(passes: &Passes) {
    let pass = passes.with_its_rights("run --dry-run").finish().await.succeeded();
    for pool in POOLS {
        assert!(pass.stdout.lines().any(|line| line.starts_with(&format!("{pool} "))), "{}", pass.stdout);
    }
    let requests = passes.requests();
    assert!(requests.iter().any(|request| request.resource == "nodeclaims"), "the run is in the audit log");
    let writes: Vec<_> = requests.iter().filter(|request| request.is_write() || request.is_dry_run()).collect();
    assert!(writes.is_empty(), "{writes:#?}");
    let of_leases: Vec<&str> =
        requests.iter().filter(|request| request.resource == "leases").map(|request| request.verb.as_str()).collect();
    assert_eq!(of_leases, ["get"], "a run that writes nothing takes no Lease, and only says who holds it");
}

/// `held` and `outlast` are frozen before their drains. The operator of `held` ends the freeze, and
/// its rotation goes on. `outlast` loses its placeholder, gets no new one, and is rolled back after `readyTimeout`.
async fn a_pending_rotation_meets_a_freeze(passes: &Passes) {
    let first = passes.good_pass().await;
    for pool in ["held", "outlast", "absorb"] {
        assert_eq!(first.summary(pool)["action"], "start", "{}", first.log);
    }
    let claim = passes.anchor("held").await.unwrap();
    let lost = format!("noderotation-surge-{}", passes.anchor("outlast").await.unwrap());
    freeze(passes, "outlast", Some(&in_hours(1))).await;
    passes.kubectl(&format!("delete pod --namespace=node-rotation-system {lost}")).await;
    assert_eq!(passes.status("held").await["rotatingNodePools"], 1);

    passes.wait_for("the surge of held is there", async || placeholder_runs(passes, &claim).await).await;
    freeze(passes, "held", Some(&in_hours(1))).await;
    for pass in passes.idle(3).await {
        pass.assert_step("held", "await-surge", &format!("the drain of {claim} is blocked (frozen)"));
    }
    let old = passes.claim(&claim).await.unwrap();
    assert!(old["metadata"]["deletionTimestamp"].is_null());
    assert_eq!(annotation(&old, "state").as_deref(), Some("pending"));
    assert!(!passes.placeholders().await.contains(&lost), "a frozen attempt creates no placeholder");

    freeze(passes, "held", None).await;
    let ended = async |pool: &str, outcome: &str| passes.totals(pool).await[outcome] == 1;
    let all_ended = async || ended("held", "success").await && ended("absorb", "success").await && ended("outlast", "failure").await;
    passes.until("held and absorb have succeeded, outlast has failed", all_ended).await;
    let are_back = async || passes.leftovers().await.iter().all(|left| !left.ends_with("moved-workloads"));
    passes.until("the moved Pods are back", are_back).await;
    freeze(passes, "outlast", None).await;
    let claim = lost.trim_start_matches("noderotation-surge-");
    let node = node_of(passes, "outlast", "outlast").await;
    let mut expected = vec![
        "nodepools frozen: noderotation.io/freeze".into(),
        "nodepools outlast: noderotation.io/last-failure-at".into(),
        "nodepools unreadable: noderotation.io/freeze".into(),
        format!("nodeclaims {claim}: noderotation.io/failed-at"),
        format!("nodeclaims {claim}: noderotation.io/retry-count"),
        format!("nodeclaims {claim}: noderotation.io/state"),
        format!("nodeclaims {claim}: noderotation.io/written-by"),
        format!("nodes {node}: cordoned"),
    ];
    expected.sort();
    let mut left = passes.leftovers().await;
    left.sort();
    assert_eq!(left, expected, "only the pause of the next attempt and the marks of operators are left");
}

/// True if the placeholder runs on a Ready Node. Without the freeze, the next pass would start the drain.
async fn placeholder_runs(passes: &Passes, claim: &str) -> bool {
    let name = format!("noderotation-surge-{claim}");
    // The taint manager may evict it for the taint of an unregistered Node that the scheduler no longer sees.
    if !passes.placeholders().await.contains(&name) {
        passes.good_pass().await;
        return false;
    }
    let pod = passes.read(&format!("{OUR_PODS}/{name}")).await;
    let Some(node) = pod["spec"]["nodeName"].as_str() else { return false };
    let node = passes.read(&format!("/api/v1/nodes/{node}")).await;
    pod["status"]["phase"] == "Running" && has_condition(&node, "Ready")
}

async fn every_gate_names_its_reason(passes: &Passes) {
    let pass = passes.good_pass().await;
    let why = BTreeMap::from([
        ("closed", "no rotation can start (window-closed): the next maintenance window opens at 20"),
        ("frozen", "no rotation can start (frozen): the NodePool is paused (freeze), until 20"),
        (
            "unreadable",
            "no rotation can start (frozen): noderotation.io/freeze: \"tomorrow\" is not an RFC 3339 timestamp, so rotations stay paused",
        ),
        (
            "static",
            "no rotation can start (static-pool): StaticNodePool: spec.replicas is 1, and Karpenter doesn't launch nodes for Pods in a static NodePool",
        ),
        ("doubted", "no rotation can start (finding): OverrideGBelowOne: nodes expire after 33 minutes"),
        ("full", "no rotation can start (headroom): the replacement node for full-"),
        ("held", "no rotation can start (cooldown): cooldownAfter 1h after the last rotation, until 20"),
        ("outlast", "no rotation can start (failure-pause): failurePause 1h after the last failure, until 20"),
    ]);
    for (pool, why) in why {
        let summary = gated(&pass, pool, why);
        // Karpenter may already have launched a Node for the lost placeholder of `outlast`.
        assert!(pool == "outlast" || summary["census"] == "eligible 1", "{summary}");
    }
    let absorbed = pass.summary("absorb");
    assert_has(&absorbed, json!({"action": "idle", "census": "opted-out 1"}));
    let lines = pass.lines();
    let last = lines.last().unwrap();
    assert_has(last, json!({"message": "the pass is done", "pools": 9, "failed": 0, "exit": 0}));
    assert!(last["milliseconds"].is_u64(), "{last}");
}

/// The summary of a pool that only this gate stops.
fn gated(pass: &Pass, pool: &str, why: &str) -> Value {
    let summary = pass.summary(pool);
    assert_has(&summary, json!({"action": "gated", "policy": pool}));
    let message = summary["message"].as_str().unwrap();
    assert!(message.starts_with(why) && !message.contains("; "), "{message}");
    summary
}

async fn policies_that_stop_a_pool_say_so(passes: &Passes) {
    let open = || policy("closed");
    let holidays = json!([{"timezone": "UTC", "from": in_hours(-24)[..10], "to": in_hours(24)[..10], "reason": "Holidays"}]);
    for (policy, why, suspended) in [
        (open().with("suspend", true), "no rotation can start (suspended): suspended: spec.suspend of RotationPolicy closed is true", 1.0),
        (open().with("blackouts", holidays), "no rotation can start (blackout): blackout (Holidays), until 20", 0.0),
    ] {
        passes.apply(&[policy]).await;
        let pass = passes.good_pass().await;
        gated(&pass, "closed", why);
        assert_eq!(sample(&pass.stdout, "noderotation_suspended", &[("nodepool", "closed")]), Some(suspended));
    }

    let (mut broken, mut rival) = (open(), open());
    broken["spec"]["maintenanceWindows"][0]["timezone"] = json!("PST");
    rival["metadata"]["name"] = json!("rival");
    let zone = r#"spec.maintenanceWindows[0].timezone: "PST": must be an IANA time zone"#;
    for (policies, gate, reason, in_status, in_event) in [
        (vec![broken], "invalid-policy", "Invalid", zone, zone),
        (vec![open(), rival], "conflict", "Conflict", "another policy is equally specific for closed", "closed, rival"),
    ] {
        passes.apply(&policies).await;
        for pass in passes.idle(2).await {
            pass.assert_step("closed", "gated", &format!("no rotation can start ({gate})"));
        }
        for policy in &policies {
            let ready = &passes.status(&name(policy)).await["conditions"][0];
            assert_has(ready, json!({"type": "Ready", "status": "False", "reason": reason}));
            assert!(ready["message"].as_str().unwrap().starts_with(in_status), "{ready}");
        }
        passes.told_once(&format!("Policy{reason}"), in_event).await;
    }
    passes.kubectl("delete rotationpolicy rival").await;
}

async fn check_events(passes: &Passes) {
    // This finding always comes with an age threshold of one second and a window that never closes.
    let reasons = |more: &[&str]| {
        let mut reasons: Vec<String> = ["ThroughputBelowArrival"].iter().chain(more).map(ToString::to_string).collect();
        reasons.sort();
        reasons
    };
    let expected = BTreeMap::from([
        ("closed", reasons(&[])),
        ("frozen", reasons(&[])),
        ("unreadable", reasons(&["FreezeUnreadable"])),
        ("static", vec!["StaticNodePool".to_owned()]),
        // A worse finding on the same problem stands for it.
        ("doubted", ["OverrideGBelowOne", "RetryBackoffShort"].map(str::to_owned).into()),
        ("full", reasons(&["InsufficientHeadroom"])),
        ("held", reasons(&["EvictedByRotation", "FreezeRemoved", "RetryBackoffShort", "RotationCompleted", "RotationStarted"])),
        ("outlast", reasons(&["FreezeRemoved", "RetryBackoffShort", "RotationStarted"])),
        ("absorb", reasons(&["AllOptedOut", "EvictedByRotation", "RotationCompleted", "RotationStarted"])),
    ]);
    let mut told = BTreeMap::new();
    for pool in expected.keys() {
        told.insert(*pool, passes.told_about(pool).await);
    }
    assert_eq!(told, expected);
    assert_eq!(passes.count("RotationFailed").await, 1);
}

fn check_metrics(text: &str) {
    for pool in POOLS.into_iter().chain(["static"]) {
        let gauge =
            |name: &str| sample(text, name, &[("nodepool", pool)]).unwrap_or_else(|| panic!("{name} of {pool} is missing:\n{text}"));
        let told =
            ["noderotation_blocked", "noderotation_window_active", "noderotation_retry_count", "noderotation_in_progress"].map(gauge);
        let flag = |holds: bool| f64::from(u8::from(holds));
        assert_eq!(told, [flag(pool == "doubted"), flag(pool != "closed"), flag(pool == "outlast"), 0.0], "{pool}");
        assert_eq!(gauge("noderotation_freeze_until_timestamp") > 0.0, pool == "frozen", "{pool}");
        let ended = |outcome: &str| sample(text, "noderotation_completed_total", &[("nodepool", pool), ("outcome", outcome)]);
        let expected = match pool {
            "held" | "absorb" => [1.0, 0.0],
            "outlast" => [0.0, 1.0],
            _ => [0.0, 0.0],
        };
        assert_eq!(["success", "failure"].map(ended), expected.map(Some), "{pool}");
    }
}

async fn check_statuses(passes: &Passes) {
    for pool in POOLS {
        let status = passes.status(pool).await;
        assert_eq!([&status["matchedNodePools"], &status["rotatingNodePools"]], [1, 0], "{pool}: {status}");
        let ready = &status["conditions"][0];
        assert_eq!([&ready["type"], &ready["status"], &ready["reason"]], ["Ready", "True", "Accepted"], "{pool}: {status}");
    }
    let table = passes.kubectl("get rotpol").await;
    let rows: Vec<Vec<&str>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(rows[0], ["NAME", "READY", "POOLS", "ROTATING", "AGE", "DUE", "DRIFTED", "HELD", "FROZEN", "HALTED"]);
    assert_eq!(rows[1][..4], ["absorb", "True", "1", "0"]);
}

/// Opens each gate in the way that its reason names.
async fn opened_gates_let_pools_start(passes: &Passes, outlast: &str) {
    passes.apply(&[policy("closed"), policy("doubted"), policy("held"), policy("outlast").with("surge.retryBackoff", "1s")]).await;
    freeze(passes, "frozen", None).await;
    freeze(passes, "unreadable", None).await;
    passes.install(&pool("full").limits(json!({"nodes": 2}))).await;
    // The earliest deadline goes first, though the name of its pool is later.
    let limited = passes.command().arg("--max-in-flight=1").finish().await.succeeded();
    limited.assert_step("doubted", "start", "starting the rotation");
    gated(&limited, "closed", "no rotation can start (max-in-flight): the cluster's limit on concurrent rotations is 1 (--max-in-flight)");

    let pass = passes.good_pass().await;
    let started: Vec<&str> = POOLS.into_iter().filter(|pool| pass.summary(pool)["action"] == "start").collect();
    assert_eq!(started, ["closed", "frozen", "unreadable", "full", "held", "outlast"], "{}", pass.log);
    assert_eq!(pass.summary("static")["action"], "gated");
    let retried = passes.anchor("outlast").await.unwrap();
    assert_eq!(passes.plane.node_claims().get(&retried).await.unwrap().data["status"]["nodeName"], *outlast, "the attempt is retried");
    assert_eq!(passes.status("full").await["rotatingNodePools"], 1);
}
