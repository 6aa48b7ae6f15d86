//! A node whose Pods fit no single new node, on real Karpenter: the commands say so, and their remedy works.

use control_plane::{Pool, Workload};
use serde_json::json;

use crate::{
    passes::Passes,
    policy::{With, replacing_drifted},
    pools::{pool, with_drift_budget},
};

const POOL: &str = "shrunk";
const CONTROL: &str = "control";

fn with_cpus(name: &str, cpus: &str) -> Pool {
    let requirement = json!({"key": "karpenter.kwok.sh/instance-cpu", "operator": "In", "values": [cpus]});
    with_drift_budget(pool(name)).node_spec("requirements", json!([requirement]))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_node_that_is_larger_than_all_allowed_types_needs_you_and_a_larger_type_replaces_it() {
    let passes = Passes::quick().await;
    for name in [POOL, CONTROL] {
        passes.install(&with_cpus(name, "4")).await;
        passes.deploy(&Workload::new(name, name).cpu("700m").replicas(3).without_budget()).await;
        passes.only_claim(name).await;
    }
    passes.install(&with_cpus(POOL, "1")).await;
    let policy = |name| replacing_drifted(name).with("surge.retryBackoff", "1s");
    passes.apply(&[policy(POOL).with("surge.readyTimeout", "25s"), policy(CONTROL)]).await;
    passes.request("--all").await;
    passes.until("two attempts have failed", async || passes.totals(POOL).await["failure"] == 2).await;
    assert_eq!(passes.outcomes(CONTROL).await, json!({"success": 1}));

    let status = passes.operator("status --exit-code").await;
    println!("{}", status.stdout);
    let needs = Vec::from_iter(status.stdout.lines().filter(|line| line.starts_with("Action needed: ")));
    let has_cause_and_remedy = |need: &str| need.contains("no instance type") && need.contains("larger instance types");
    assert!(status.code == Some(1) && matches!(needs[..], [need] if has_cause_and_remedy(need)), "{}", status.stdout);
    let plan = passes.operator("plan").await.stdout;
    assert!(plan.contains("Karpenter will expire 1 of 2 nodes"), "{plan}");

    passes.install(&with_cpus(POOL, "4")).await;
    passes.apply(&[policy(POOL)]).await;
    let is_replaced = async || passes.totals(POOL).await["success"] == 1;
    passes.until("the node is replaced", is_replaced).await;
    assert_eq!(passes.claims(POOL).await.len(), 1);
    assert_eq!(passes.told_as_json("status").await["needsYou"], json!([]));
}
