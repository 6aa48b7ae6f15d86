//! A night after the README's steps: its kustomization, the policy and commands of `init`, and Karpenter's default
//! consolidation. Only the cooldown is shorter.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use noderotation_core::api::keys;
use serde_json::json;

use super::{as_in_readme, kubelet::Kubelets, start};
use crate::{
    ordinary::{
        POOL, fill, follow_init, gaps, until_consolidated,
        workloads::{Row, rows},
    },
    pools::name,
    surge::benchmark::Benchmark,
};

/// Replaces all nodes of a settled cluster with these workloads, and returns their number.
async fn play_night(rows: &[Row]) -> usize {
    let passes = start().await;
    fill(&passes, rows).await;
    let old = BTreeSet::from_iter(passes.claims(POOL).await.iter().map(name));
    let benchmark = Benchmark::begin(passes).await;
    let passes = &benchmark.passes;
    let mut kubelets = Kubelets::install(passes, as_in_readme().path()).await;
    kubelets.run_passes(1).await;
    follow_init(passes, TimeDelta::minutes(-10)).await;
    passes.kubectl(r#"patch rotationpolicy by-placeholder --type=merge --patch={"spec":{"surge":{"cooldownAfter":"1m"}}}"#).await;
    passes.operator(&format!("rotate --yes --pool {POOL}")).await.succeeded();

    kubelets.until(10 * old.len() as u64, "all nodes are replaced", async || passes.is_restarted(POOL).await).await;
    tokio::join!(kubelets.run_passes(2), until_consolidated(passes));

    let (ours, others) = gaps(&benchmark.history().await);
    println!("a night: {}\noutages by our drains: {ours:?}\noutages by consolidation: {others:?}", benchmark.figures(POOL).await);
    let cannot_roll = rows.iter().filter(|row| row.is_single() && !row.can_roll_out()).map(Row::full_name);
    assert_eq!(BTreeSet::from_iter(ours.iter().chain(&others).map(String::as_str)), BTreeSet::from_iter(cannot_roll));
    let new = BTreeSet::from_iter(passes.claims(POOL).await.iter().map(name));
    assert!(new.is_disjoint(&old) && new.len() <= old.len(), "{old:?} became {new:?}");
    assert_eq!(passes.outcomes(POOL).await, json!({"success": old.len()}));
    assert_eq!(Vec::from_iter(passes.leftovers().await.into_iter().filter(|key| !key.ends_with(keys::MOVED_AT))), [""; 0]);
    passes.assert_rights_sufficed();
    old.len()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn three_nodes_are_replaced_without_an_outage_of_a_workload_that_can_roll() {
    let single = |name: &str, kind: &str, cpu: u32| Row(json!({"name": format!("shop/{name}"), "kind": kind, "replicas": 1, "cpu": cpu}));
    let rows = [
        single("db", "StatefulSet", 2500),
        single("queue", "StatefulSet", 2500),
        single("search", "Deployment", 2100),
        single("cart", "Deployment", 500),
        single("mail", "Deployment", 500),
        single("login", "Deployment", 500),
    ];
    assert_eq!(play_night(&rows).await, 3);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn in_the_ordinary_cluster() {
    play_night(&rows()).await;
}
