//! Replacements that never come. All changes are undone, and the program tries again.

use control_plane::{Options, has_condition};
use noderotation_core::api::time::parse_annotation;
use serde_json::{Value, json};

use crate::{
    passes::{Passes, annotation, assert_has},
    policy::{With, once},
    pools::{fill, fill_and_stall, is_deleting, name, pool},
};

/// A policy under which an attempt fails soon, and whose pool rests after one success.
fn hasty(name: &str, ready_timeout: &str, retry_backoff: &str) -> Value {
    once(name).with("surge.readyTimeout", ready_timeout).with("surge.retryBackoff", retry_backoff)
}

/// A Pod of somebody else on this Node.
fn intruder(node: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "intruder", "namespace": "default"},
        "spec": {
            "nodeName": node, "terminationGracePeriodSeconds": 0,
            "containers": [{"name": "main", "image": "registry.invalid/pause"}],
            "tolerations": [{"key": "node.kubernetes.io/not-ready", "operator": "Exists"}],
        },
    })
}

const POOLS: [&str; 4] = ["late", "unregistered", "unready", "shared"];

/// `late` gets no NodeClaim. `unregistered` gets one that never registers. `unready` and `shared` get a Node that never
/// becomes Ready, and a Pod of somebody else runs on that of `shared`.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn an_attempt_without_a_replacement_is_undone_and_repeated() {
    // Times have whole seconds. A NodeClaim counts as new only if its second is later than the start of the attempt.
    let passes = Passes::start(Options::default()).await;
    let plane = &passes.plane;
    let [late, unregistered, unready, shared] = POOLS.map(pool);
    tokio::join!(
        fill_and_stall(plane, &late, 1, 5),
        fill(plane, &unregistered, 1, 5),
        fill(plane, &unready, 1, 5),
        fill(plane, &shared, 1, 5)
    );
    passes.install(&unregistered.clone().registration_delay("24h")).await;
    plane.hold_new_nodes().unwrap();
    let (mut old, mut before) = (Vec::new(), Vec::new());
    for pool in POOLS {
        let claim = passes.only_claim(pool).await;
        before.push(passes.marks(&claim).await);
        old.push(claim);
    }
    let policies = POOLS.map(|name| hasty(name, "30s", if name == "late" { "30s" } else { "1h" }));
    passes.apply(&policies).await;

    passes
        .until("the Nodes of unready and shared have registered", async || {
            let registered =
                async |pool: usize| passes.newcomer(POOLS[pool], &old[pool]).await.is_some_and(|came| has_condition(&came, "Registered"));
            registered(2).await && registered(3).await
        })
        .await;
    let spared = passes.newcomer("shared", &old[3]).await.unwrap();
    passes.apply(&[intruder(spared["status"]["nodeName"].as_str().unwrap())]).await;
    let reaped = name(&passes.newcomer("unready", &old[2]).await.unwrap());
    assert!(passes.marks(&old[0]).await["unschedulable"] == true, "the Node is held while the surge is awaited");

    let failed = json!({"failure": 1});
    passes.until_totals(&POOLS.map(|pool| (pool, failed.clone()))).await;
    for (index, pool) in POOLS.iter().enumerate() {
        rolled_back(&passes, pool, &old[index], &before[index]).await;
    }
    // The request fits the limits of `late`, but no instance does.
    assert_eq!(passes.count("HeadroomDoubtful").await, 1);
    let told = passes.told("SurgeUnschedulable", &old[0]).await;
    assert!(told.iter().any(|note| note.contains("karpenter: ") && note.contains("exceed")), "{told:?}");
    status_tells_of_the_backoff(&passes, &old).await;
    spares_and_reaps(&passes, &old, &reaped, &name(&spared)).await;

    backoff_holds(&passes, &late, &old[0]).await;

    passes.apply(&[hasty("unregistered", "3m", "1s"), hasty("unready", "3m", "1s"), hasty("shared", "3m", "1s")]).await;
    passes.install(&unregistered).await;
    plane.release_new_nodes().unwrap();
    let both = json!({"failure": 1, "success": 1});
    passes.until_totals(&POOLS.map(|pool| (pool, both.clone()))).await;
    for claim in &old {
        assert_eq!(passes.claim(claim).await, None);
        assert_eq!(passes.told("RotationFailed", claim).await.len(), 1);
        assert_eq!(passes.told("RotationCompleted", claim).await.len(), 1);
    }
    passes.assert_settled(&POOLS.map(|pool| (pool, both.clone()))).await;
}

async fn rolled_back(passes: &Passes, pool: &str, claim: &str, before: &Value) {
    assert_eq!(passes.marks(claim).await, *before, "{pool}: the Node is as it was");
    let object = passes.claim(claim).await.unwrap();
    assert!(!is_deleting(&object), "{pool}");
    assert_eq!(annotation(&object, "state").as_deref(), Some("failed"), "{pool}");
    assert_eq!(annotation(&object, "retry-count").as_deref(), Some("1"), "{pool}");
    assert_eq!(annotation(&object, "started-at"), None, "{pool}");
    assert_eq!(annotation(&object, "surge-claim"), None, "{pool}");
    let pause = passes.pool_annotation(pool, "last-failure-at").await;
    assert_eq!(pause, annotation(&object, "failed-at"), "{pool}");
    assert!(pause.is_some(), "{pool}");
    assert_eq!(passes.anchor(pool).await, None, "{pool}");
    let told = passes.told_once("RotationFailed", claim).await;
    assert!(told.starts_with(&format!(
        "Attempt 1 to replace NodeClaim {claim} failed and was rolled back: no replacement node was Ready within readyTimeout 30s"
    )));
}

async fn status_tells_of_the_backoff(passes: &Passes, old: &[String]) {
    let status = passes.told_as_json("status").await;
    assert_eq!(status["inFlight"], json!([]), "{status:#}");
    for (pool, claim) in POOLS.iter().zip(old) {
        let failed = status["failed"].as_array().unwrap().iter().find(|failed| failed["claim"] == **claim).unwrap();
        assert_has(failed, json!({"pool": pool, "state": "failed", "attempts": 1}));
        assert_eq!(failed["failedAt"].as_str().map(str::to_owned), annotation(&passes.claim(claim).await.unwrap(), "failed-at"));
        if *pool != "late" {
            let instant = |key: &str| parse_annotation(failed[key].as_str().unwrap()).unwrap();
            assert_eq!((instant("backoffUntil") - instant("failedAt")).num_seconds(), 3600, "{status:#}");
        }
        let outcomes = status["outcomes"].as_array().unwrap().iter().find(|outcomes| outcomes["pool"] == *pool).unwrap();
        assert_eq!((&outcomes["failure"], &outcomes["lastFailureAt"]), (&json!(1), &failed["failedAt"]), "{status:#}");
    }
    let table = passes.operator("status unready -o wide").await;
    let row = table.stdout.lines().find(|line| line.contains(&old[2])).unwrap_or_else(|| panic!("{}", table.stdout));
    assert!(row.contains("failed"), "{row}");
    // In the second of the failure, the whole backoff is left.
    assert!(row.contains("(in 1h)") || row.contains("(in 59m"), "{row}");
}

/// A rollback deletes the new NodeClaim unless somebody else uses it.
async fn spares_and_reaps(passes: &Passes, old: &[String], reaped: &str, spared: &str) {
    passes.wait_for("the Node that never became Ready is ended", async || passes.claim(reaped).await.is_none()).await;
    assert!(!is_deleting(&passes.claim(spared).await.unwrap()));
    let told = passes.told_once("SurgeNodeNotReady", "").await;
    assert!(told.contains(spared), "{told:?}");
    passes.wait_for("the NodeClaim without a Node is ended", async || passes.newcomer("unregistered", &old[1]).await.is_none()).await;
    assert_eq!(passes.newcomer("late", &old[0]).await, None);
}

/// There is capacity again, but nothing starts until the pause of 30 s is over.
async fn backoff_holds(passes: &Passes, late: &control_plane::Pool, claim: &str) {
    let failed = annotation(&passes.claim(claim).await.unwrap(), "failed-at").unwrap();
    passes.install(late).await;
    passes.apply(&[hasty("late", "3m", "30s")]).await;
    passes.until("late is tried again", async || passes.anchor("late").await.is_some()).await;
    assert_eq!(passes.told_as_json("status late").await["inFlight"][0]["attempt"], 2);
    let started = annotation(&passes.claim(claim).await.unwrap(), "started-at").unwrap();
    let waited = parse_annotation(&started).unwrap() - parse_annotation(&failed).unwrap();
    assert!(waited.num_seconds() >= 30, "{failed} to {started}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_startup_taint_that_stays_is_the_stored_cause() {
    let passes = Passes::start(Options::default()).await;
    let web = pool("web").spec("disruption", json!({"consolidateAfter": "Never", "budgets": [{"nodes": "0"}]}));
    fill(&passes.plane, &web, 1, 5).await;
    passes.install(&web.node_spec("startupTaints", json!([{"key": "example.com/agent", "effect": "NoSchedule"}]))).await;
    passes.apply(&[hasty("web", "60s", "1h")]).await;
    passes.until_totals(&[("web", json!({"failure": 1}))]).await;
    let status = passes.says("status web").await;
    assert!(status.contains("StartupTaintsExist") && status.contains("example.com/agent"), "{status}");
}
