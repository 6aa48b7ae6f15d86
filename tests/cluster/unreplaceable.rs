//! A node whose Pods fit no single new node, on real Karpenter: the commands say so, and their remedy works.

use std::{fs, path::Path};

use control_plane::{Pool, Workload};
use serde_json::json;

use crate::{
    delivery::{
        blocks,
        commands::{RunBy, of_page},
    },
    passes::Passes,
    policy::{With, by_placeholder},
    pools::pool,
    shell::bash,
};

/// The page's commands name this policy.
const POOL: &str = "by-placeholder";
const CONTROL: &str = "control";

fn with_cpus(name: &str, cpus: &str) -> Pool {
    let requirement = json!({"key": "karpenter.kwok.sh/instance-cpu", "operator": "In", "values": [cpus]});
    let budgets = json!([{"nodes": "0", "reasons": ["Drifted"]}, {"nodes": "10%"}]);
    pool(name).node_spec("requirements", json!([requirement])).spec("disruption", json!({"consolidateAfter": "Never", "budgets": budgets}))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_node_that_is_larger_than_all_allowed_types_needs_you_and_by_karpenter_replaces_it() {
    let passes = Passes::quick().await;
    for name in [POOL, CONTROL] {
        passes.install(&with_cpus(name, "4")).await;
        passes.deploy(&Workload::new(name, name).cpu("700m").replicas(3).without_budget()).await;
        passes.only_claim(name).await;
    }
    passes.install(&with_cpus(POOL, "1")).await;
    let policy = |name| by_placeholder(name).with("replaceDrifted", true).with("surge.retryBackoff", "1s");
    passes.apply(&[policy(POOL).with("surge.readyTimeout", "25s"), policy(CONTROL)]).await;
    passes.request("--all").await;
    passes.until("two attempts have failed", async || passes.totals(POOL).await["failure"] == 2).await;
    assert_eq!(passes.outcomes(CONTROL).await, json!({"success": 1}));

    let status = passes.operator("status --exit-code").await;
    println!("{}", status.stdout);
    let needs = Vec::from_iter(status.stdout.lines().filter(|line| line.starts_with("Action needed: ")));
    let has_cause_and_remedy = |need: &str| need.contains("no instance type") && need.contains("surge.by: Karpenter");
    assert!(status.code == Some(1) && matches!(needs[..], [need] if has_cause_and_remedy(need)), "{}", status.stdout);
    let plan = passes.operator("plan").await.stdout;
    assert!(plan.contains("Karpenter will expire 1 of 2 nodes"), "{plan}");

    switch_to_karpenter(&passes);
    let is_replaced = async || passes.totals(POOL).await["success"] == 1;
    passes.until("Karpenter has replaced the node", is_replaced).await;
    assert_eq!(passes.claims(POOL).await.len(), 3);
    assert_eq!(passes.told_as_json("status").await["needsYou"], json!([]));
}

/// Follows the page that the message links to.
fn switch_to_karpenter(passes: &Passes) {
    let (root, folder) = (Path::new(env!("CARGO_MANIFEST_DIR")), tempfile::tempdir().unwrap());
    fs::write(folder.path().join("by-karpenter.yaml"), &blocks(&root.join("docs/by-karpenter.md"), "yaml")[0]).unwrap();
    for command in of_page(root, "docs/by-karpenter.md", RunBy::ControlPlane) {
        bash(&passes.plane, folder.path(), &command.replace("POOL", POOL)).succeeded();
    }
}
