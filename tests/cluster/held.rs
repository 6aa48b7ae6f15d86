//! One bad node doesn't hold up its pool: nodes that can't be drained, and a node that Karpenter replaces itself.

use std::time::Duration;

use control_plane::{Options, Pool, Workload};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::{
    passes::{Pass, Passes},
    policy::{policy, with},
    pools::{LIMIT, is, is_deleting, name},
};

/// A startup taint that keeps Karpenter's own replacement from being Ready.
const STARTING: &str = "example.com/starting";

/// Three pools. All their Nodes are due, and new ones are not:
///
/// - `timed` has eight Nodes. Four are held, and `terminationGracePeriod` ends their drains.
/// - `endless` has two Nodes. One is held, and its drain would never end.
/// - `drifted` has two Nodes. Karpenter is replacing one of them.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn held_nodes_and_those_that_karpenter_replaces_let_the_others_go_first() {
    let passes = Passes::start(Options { pod_ready_delay: Duration::ZERO, ..Options::default() }).await.with(&["--log-format", "json"]);
    let plane = &passes.plane;
    let [databases, database] = [vec!["db-0", "db-1", "db-2", "job"], vec!["db-3"]];
    let (timed, endless, _) =
        futures::join!(fill(&passes, "timed", &databases, 4), fill(&passes, "endless", &database, 1), fill(&passes, "drifted", &[], 2));
    let [leaving, successor] = drift(&passes).await;

    plane.apply_objects(&["timed", "endless", "drifted"].map(|pool| with_chances(pool, 1000))).await.unwrap();
    let done = passes.until_totals(&[("timed", json!({"success": 4})), ("endless", json!({"success": 1}))]).await;
    let actions: Vec<Value> = done.iter().map(|pass| pass.summary("timed")["action"].clone()).collect();
    let busy = actions.iter().take_while(|action| !["gated", "idle"].contains(&action.as_str().unwrap()));
    assert_eq!(busy.filter(|action| **action == "complete").count(), 4, "without a pause: {actions:?}");
    for claim in timed.iter().chain(&endless) {
        assert!(!is_deleting(&passes.claim(claim).await.unwrap()), "{claim}");
        let told = passes.told("NodeHeld", claim).await;
        assert_eq!(told.len(), 1, "{claim}: {told:?}");
        assert_eq!(told[0].contains("as soon as nothing holds it"), endless.contains(claim), "{told:?}");
    }

    left_to_karpenter(&passes, done.last().unwrap(), &leaving).await;
    gives_up(&passes, &leaving, &successor).await;

    // Now each held node of `timed` is at its last chance.
    plane.apply_objects(&[with_chances("timed", 2)]).await.unwrap();
    let all = [("timed", json!({"success": 8})), ("endless", json!({"success": 1})), ("drifted", json!({"success": 2}))];
    passes
        .until("the held nodes are replaced", LIMIT, async |_| {
            start_nodes(&passes).await;
            join_all(all.iter().map(async |(pool, totals)| passes.outcomes(pool).await == *totals)).await == [true; 3]
        })
        .await;
    assert!(!is_deleting(&passes.claim(&endless[0]).await.unwrap()));
    passes.assert_settled(&all).await;
    passes.assert_rights_sufficed();
}

fn pool(name: &str, expire_after: &str) -> Pool {
    let pool = Pool::new(name).label("rotate", name).expire_after(expire_after);
    if name == "endless" { pool } else { pool.termination_grace_period("30s") }
}

/// Karpenter replaces no Node of the pool by itself.
pub fn kept(pool: Pool) -> Pool {
    pool.spec("disruption", json!({"consolidateAfter": "Never", "budgets": [{"nodes": "0"}]}))
}

/// Nodes that live for an hour are due after 5 seconds. They have this many chances from then on, one every 2 seconds.
pub fn with_chances(name: &str, chances: u64) -> Value {
    // The drain may take 30 s, and passes 8 s.
    let ready_timeout = 3600 - 5 - 2 * chances - 38;
    let policy = with(with(policy(name), "ageThreshold", json!("auto")), "minRotationChances", json!(chances));
    with(with(policy, "surge.readyTimeout", json!(format!("{ready_timeout}s"))), "surge.drainTimeout", json!("30s"))
}

/// Creates Nodes with one Pod each. Returns the NodeClaims of the held ones, which are the oldest.
async fn fill(passes: &Passes, of: &str, held: &[&str], free: u32) -> Vec<String> {
    let plane = &passes.plane;
    plane.install(&kept(pool(of, "1h"))).await.unwrap();
    let workload = |app: &str| Workload::new(app, of).cpu("5");
    let mut nodes = Vec::new();
    for app in held {
        let mut objects = workload(app).objects();
        if *app == "job" {
            objects = workload(app).without_budget().pod_annotation("karpenter.sh/do-not-disrupt", "true").objects();
        } else {
            objects[0]["spec"] = json!({"minAvailable": 1, "selector": {"matchLabels": {"app": app}}});
        }
        plane.apply_objects(&objects).await.unwrap();
    }
    for app in held {
        plane.wait_for_pods(&workload(app)).await.unwrap();
        nodes.extend(plane.pods_by_node(&workload(app)).await.unwrap().into_keys());
    }
    plane.deploy(&workload(of).replicas(free)).await.unwrap();
    plane.wait_for_claims(of, held.len() + free as usize, "Initialized").await.unwrap();
    // New nodes live longer, so they are not due.
    plane.install(&kept(pool(of, "720h"))).await.unwrap();
    let claims = passes.claims(of).await;
    claims.iter().filter(|claim| nodes.iter().any(|node| claim["status"]["nodeName"] == **node)).map(name).collect()
}

/// Changes the template of `drifted`, and lets Karpenter replace one Node. Returns its NodeClaim, and the new one,
/// which waits for its startup taint.
async fn drift(passes: &Passes) -> [String; 2] {
    let mut objects = kept(pool("drifted", "720h")).objects();
    objects[1]["spec"]["disruption"]["budgets"] = json!([{"nodes": "1"}]);
    objects[1]["spec"]["template"]["spec"]["startupTaints"] = json!([{"key": STARTING, "effect": "NoSchedule"}]);
    passes.plane.apply_objects(&objects).await.unwrap();
    passes.plane.wait_for_claims("drifted", 3, "Registered").await.unwrap();
    let claims = passes.claims("drifted").await;
    let only = |condition: &str, holds: bool| {
        let found: Vec<String> = claims.iter().filter(|claim| is(claim, condition) == holds).map(name).collect();
        <[String; 1]>::try_from(found).unwrap_or_else(|found| panic!("{condition}: {found:?}"))
    };
    let ([leaving], [successor]) = (only("DisruptionReason", true), only("Initialized", false));
    [leaving, successor]
}

/// The other Node gets its turn, and the one that Karpenter replaces is not touched.
async fn left_to_karpenter(passes: &Passes, pass: &Pass, leaving: &str) {
    let summary = pass.summary("drifted");
    assert!(summary["census"].as_str().unwrap().contains("disrupting 1"), "{summary}");
    assert!(passes.anchor("drifted").await.is_some_and(|anchor| anchor != leaving));
    assert_eq!(passes.writes_on("nodeclaims", leaving), [""; 0]);
    assert_eq!(passes.outcomes("drifted").await, json!({}));
}

/// Karpenter gives up its command when the new NodeClaim is gone.
async fn gives_up(passes: &Passes, leaving: &str, successor: &str) {
    let none = json!({"spec": {"disruption": {"budgets": [{"nodes": "0"}]}}}).to_string();
    passes.plane.run_kubectl(&["patch", "nodepool", "drifted", "--type=merge", "--patch", &none], "").await.unwrap();
    passes.delete_claim(successor).await;
    let given_up = async || Ok(!is(&passes.claim(leaving).await.unwrap(), "DisruptionReason"));
    passes.plane.wait_for("Karpenter gives up its command", LIMIT, given_up).await.unwrap();
}

/// Removes the startup taint from new Nodes, as an agent does.
async fn start_nodes(passes: &Passes) {
    let nodes = passes.plane.read("/api/v1/nodes?labelSelector=karpenter.sh/nodepool=drifted").await.unwrap();
    for node in nodes["items"].as_array().unwrap() {
        if node["spec"]["taints"].as_array().is_some_and(|taints| taints.iter().any(|taint| taint["key"] == STARTING)) {
            passes.plane.run_kubectl(&["taint", "node", &name(node), &format!("{STARTING}-")], "").await.unwrap();
        }
    }
}
