//! One bad node doesn't hold up its pool: nodes that can't be drained, and a node that Karpenter replaces itself.

use control_plane::{Pool, Workload, has_condition};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::{
    passes::{LIMIT, Passes},
    policy::{With, with_chances},
    pools::{is_deleting, name},
    shell::Pass,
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
    let passes = Passes::quick().await.with(&["--log-format", "json"]);
    let [databases, database] = [vec!["db-0", "db-1", "db-2", "job"], vec!["db-3"]];
    let (timed, endless, _) =
        futures::join!(fill(&passes, "timed", &databases, 4), fill(&passes, "endless", &database, 1), fill(&passes, "drifted", &[], 2));
    let [leaving, successor] = drift(&passes).await;

    // Otherwise the second Pod of `drifted` would wait for the first, whose node Karpenter replaces.
    let drifted = with_chances("drifted", 1000).with("surge.settleTimeout", "0s");
    passes.apply(&[with_chances("timed", 1000), with_chances("endless", 1000), drifted]).await;
    let done = passes.until_totals(&[("timed", json!({"success": 4})), ("endless", json!({"success": 1}))]).await;
    let actions: Vec<Value> = done.iter().map(|pass| pass.summary("timed")["action"].clone()).collect();
    let busy = actions.iter().take_while(|action| !["gated", "idle"].contains(&action.as_str().unwrap()));
    assert_eq!(busy.filter(|action| **action == "complete").count(), 4, "without a pause: {actions:?}");
    for claim in timed.iter().chain(&endless) {
        assert!(!is_deleting(&passes.claim(claim).await.unwrap()), "{claim}");
        let told = passes.told_once("NodeHeld", claim).await;
        assert_eq!(told.contains("as soon as nothing blocks the drain"), endless.contains(claim), "{told:?}");
    }

    left_to_karpenter(&passes, done.last().unwrap(), &leaving).await;
    gives_up(&passes, &leaving, &successor).await;

    // Now each held node of `timed` is at its last chance.
    passes.apply(&[with_chances("timed", 2)]).await;
    let all = [("timed", json!({"success": 8})), ("endless", json!({"success": 1})), ("drifted", json!({"success": 2}))];
    passes
        .until("the held nodes are replaced", async || {
            passes.untaint(STARTING).await;
            join_all(all.iter().map(async |(pool, totals)| passes.outcomes(pool).await == *totals)).await == [true; 3]
        })
        .await;
    assert!(!is_deleting(&passes.claim(&endless[0]).await.unwrap()));
    passes.assert_settled(&all).await;
    passes.assert_rights_sufficed();
}

fn pool(name: &str, expire_after: &str) -> Pool {
    let pool = Pool::new(name).label("rotate", name).expire_after(expire_after).budget("0");
    if name == "endless" { pool } else { pool.termination_grace_period("30s") }
}

/// Creates Nodes with one Pod each. Returns the NodeClaims of the held ones, which are the oldest.
async fn fill(passes: &Passes, of: &str, held: &[&str], free: u32) -> Vec<String> {
    let plane = &passes.plane;
    passes.install(&pool(of, "1h")).await;
    let workload = |app: &str| Workload::new(app, of).cpu("5");
    let mut nodes = Vec::new();
    for app in held {
        let mut objects = workload(app).objects();
        if *app == "job" {
            objects = workload(app).without_budget().pod_annotation("karpenter.sh/do-not-disrupt", "true").objects();
        } else {
            objects[0]["spec"] = json!({"minAvailable": 1, "selector": {"matchLabels": {"app": app}}});
        }
        passes.apply(&objects).await;
    }
    for app in held {
        plane.wait_for_pods(&workload(app)).await.unwrap();
        nodes.extend(plane.pods_by_node(&workload(app)).await.unwrap().into_keys());
    }
    passes.deploy(&workload(of).replicas(free)).await;
    plane.wait_for_claims(of, held.len() + free as usize, "Initialized").await.unwrap();
    // New nodes live longer, so they are not due.
    passes.install(&pool(of, "720h")).await;
    let claims = passes.claims(of).await;
    claims.iter().filter(|claim| nodes.iter().any(|node| claim["status"]["nodeName"] == **node)).map(name).collect()
}

/// Changes the template of `drifted`, and lets Karpenter replace one Node. Returns its NodeClaim, and the new one,
/// which waits for its startup taint.
async fn drift(passes: &Passes) -> [String; 2] {
    let taints = json!([{"key": STARTING, "effect": "NoSchedule"}]);
    passes.apply(&pool("drifted", "720h").budget("1").node_spec("startupTaints", taints).objects()).await;
    passes.plane.wait_for_claims("drifted", 3, "Registered").await.unwrap();
    let claims = passes.claims("drifted").await;
    let only = |condition: &str, holds: bool| {
        let found: Vec<String> = claims.iter().filter(|claim| has_condition(claim, condition) == holds).map(name).collect();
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
    passes.kubectl(&format!("patch nodepool drifted --type=merge --patch {none}")).await;
    passes.delete_claim(successor).await;
    let given_up = async || Ok(!has_condition(&passes.claim(leaving).await.unwrap(), "DisruptionReason"));
    passes.plane.wait_for("Karpenter gives up its command", LIMIT, given_up).await.unwrap();
}
