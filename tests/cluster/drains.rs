//! A drain that never ends, and the commands of an operator meanwhile.

use control_plane::{Options, Pool, has_condition};
use serde_json::{Value, json};

use crate::{
    commands::only_a_pending_rotation_can_be_aborted,
    passes::{Passes, assert_has},
    policy::{With, once},
    pools::{allow, fill, pool},
    shell::Pass,
};

/// True if a pass exported this sample.
fn exports(pass: &Pass, metric: &str, pool: &str, value: i64) -> bool {
    let sample = format!("{metric}{{nodepool=\"{pool}\"}} {value}");
    pass.stdout.lines().any(|line| line == sample)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_drain_that_hangs_is_reported_cannot_be_aborted_and_keeps_its_slot() {
    let passes = Passes::start(Options::default()).await.with(&["--metrics-file", "-"]);
    let plane = &passes.plane;
    let held = Pool::new("held").label("rotate", "held").expire_after("720h"); // no terminationGracePeriod
    let stuck = pool("stuck");
    let (workload, _) = tokio::join!(fill(plane, &held, 2, 1), fill(plane, &stuck, 2, 1));
    let quick = once("held").with("surge.drainEstimate", "5s");
    passes.apply(std::slice::from_ref(&quick)).await;
    passes.block_drain("held", &workload).await;
    let placed = plane.pods_by_node(&workload).await.unwrap();

    assert_eq!(passes.pool_annotation("held", "active-rotation-state").await.as_deref(), Some("draining"));
    let claim = passes.anchor("held").await.unwrap();
    let node = passes.node(&claim).await;

    let is_told = async |reason| !passes.told(reason, &claim).await.is_empty();
    let blocked = passes.until("the drain is blocked", async || is_told("DrainBlocked").await).await.pop().unwrap();
    assert!(
        exports(&blocked, "noderotation_drain_blocked", "held", 1) && exports(&blocked, "noderotation_drain_stuck", "held", 0),
        "{}",
        blocked.stdout
    );
    let started = passes.claim(&claim).await.unwrap()["metadata"]["annotations"]["noderotation.io/started-at"].as_str().unwrap().to_owned();
    let started = chrono::DateTime::parse_from_rfc3339(&started).unwrap().timestamp();
    assert!(exports(&blocked, "noderotation_in_progress_since_timestamp", "held", started), "{started}: {}", blocked.stdout);
    assert_eq!(passes.anchor("held").await.as_ref(), Some(&claim), "it has the pool's turn");
    passes.apply(&[quick.with("surge.drainTimeout", "10s").with("ageThreshold", "100h")]).await;
    passes.until("the drain is stuck", async || is_told("DrainStuck").await).await;
    let last = passes.idle(3).await.pop().unwrap();
    assert!(exports(&last, "noderotation_drain_stuck", "held", 1), "{}", last.stdout);
    assert!(exports(&last, "noderotation_in_progress", "held", 1), "{}", last.stdout);
    assert!(exports(&last, "noderotation_in_progress_since_timestamp", "held", started), "{started}: {}", last.stdout);

    let pods = plane.pods_by_node(&workload).await.unwrap().remove(&node).unwrap();
    for reason in ["DrainBlocked", "DrainStuck"] {
        let told = passes.told_once(reason, &claim).await;
        assert!(pods.iter().any(|pod| told.contains(&format!("Pod default/{pod}"))), "{told:?}");
        assert!(told.contains("PodDisruptionBudget held allows no disruption"), "{told:?}");
    }
    assert_eq!(pods, placed[&node], "nothing is forced");
    assert_eq!(passes.anchor("held").await.as_ref(), Some(&claim), "it keeps its slot");
    assert_eq!(passes.told("RotationStarted", "").await.len(), 1, "no second rotation");
    status_tells_of_the_stuck_drain(&passes, &claim, &node, &pods).await;
    only_a_pending_rotation_can_be_aborted(&passes).await;
    passes.kubectl("delete deployment/stuck rotationpolicy/stuck nodepool/stuck").await;
    passes.wait_for("the other pool is gone", async || passes.claims("stuck").await.is_empty()).await;

    allow(plane, &workload, 5).await;
    passes.until_totals(&[("held", json!({"success": 1}))]).await;
    let after = passes.good_pass().await;
    assert!(exports(&after, "noderotation_drain_blocked", "held", 0) && exports(&after, "noderotation_drain_stuck", "held", 0));
    passes.assert_settled(&[("held", json!({"success": 1}))]).await;
}

async fn status_tells_of_the_stuck_drain(passes: &Passes, claim: &str, node: &str, pods: &[String]) {
    let status = passes.told_as_json("status").await;
    let [flight] = &status["inFlight"].as_array().unwrap()[..] else { panic!("{status:#}") };
    assert_has(
        flight,
        json!({"pool": "held", "claim": claim, "node": node, "state": "draining", "next": "await-drain", "blocked": true, "stuck": true}),
    );
    assert_eq!(flight["until"], Value::Null, "without a terminationGracePeriod nothing is ever forced");
    let waits = flight["waitingFor"].as_str().unwrap();
    assert!(pods.iter().any(|pod| waits.contains(&format!("Pod default/{pod}"))), "{waits}");
    assert!(waits.contains("PodDisruptionBudget held allows no disruption"), "{waits}");
    let table = passes.operator("status held -o wide").await;
    assert_eq!(table.code, Some(0), "{}", table.log);
    assert!(table.stdout.lines().any(|line| line.contains(claim) && line.contains("draining, stuck")), "{}", table.stdout);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn while_karpenter_is_down_the_advised_command_moves_the_pods() {
    let passes = Passes::start(Options::default()).await;
    let plane = &passes.plane;
    let workload = fill(plane, &pool("web"), 1, 1).await;
    let claim = passes.only_claim("web").await;
    let node = passes.node(&claim).await;
    passes.apply(&[once("web").with("surge.drainEstimate", "5s")]).await;
    passes.until("there is a placeholder", async || !passes.placeholders().await.is_empty()).await;
    let is_initialized = async || passes.newcomer("web", &claim).await.is_some_and(|new| has_condition(&new, "Initialized"));
    passes.wait_for("the replacement is initialized", is_initialized).await;
    plane.stop_karpenter();

    passes.until("the drain is blocked", async || !passes.told("DrainBlocked", &claim).await.is_empty()).await;
    let status = passes.says("status").await;
    assert!(status.contains("check that Karpenter is running") && !status.contains("Fix the"), "{status}");
    passes.kubectl(status.split('`').find_map(|quoted| quoted.strip_prefix("kubectl ")).unwrap()).await;
    assert!(!plane.pods_by_node(&workload).await.unwrap().contains_key(&node));
    plane.start_karpenter().unwrap();
    passes.until_totals(&[("web", json!({"success": 1}))]).await;
}
