//! Marks in pools with `spec.limits`. Karpenter 1.0 knows no limit `nodes`, so there our rules alone hold it.

use std::time::{Duration, Instant};

use control_plane::Workload;
use futures::future::join_all;
use serde_json::json;

use super::wide;
use crate::{
    chronicle::{Chronicle, Version},
    passes::Passes,
    policy::{With, by_karpenter},
    pools::{large, pool},
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn nearly_empty_nodes_at_their_limits_are_replaced_without_a_further_node() {
    let passes = Passes::quick().await;
    let pools = ["at", "above", "cpu"];
    join_all(pools.map(async |name| {
        let filler = large(name, 3).without_budget();
        passes.launch(&pool(name), &filler).await;
        passes.deploy(&Workload::new(&format!("{name}-small"), name).cpu("500m").replicas(3)).await;
        passes.deploy(&filler.replicas(0)).await;
    }))
    .await;
    let used = passes.pool("cpu").await["status"]["resources"]["cpu"].clone();
    passes.install(&pool("at").limits(json!({"nodes": 3}))).await;
    passes.install(&pool("above").limits(json!({"nodes": 2}))).await;
    passes.install(&pool("cpu").limits(json!({"cpu": used}))).await;

    let chronicle = Chronicle::begin(&passes.plane);
    join_all(pools.map(|name| passes.restart(by_karpenter(name, 3)))).await;
    for name in pools {
        passes.until_restarted(name).await;
    }
    passes.assert_settled(&pools.map(|name| (name, json!({"success": 3})))).await;
    let history = chronicle.history().await;
    assert_eq!(pools.map(|name| history.claims_max(name)), [3; 3]);
}

/// The pool `ahead` has room for some placeholders, but not for one for each mark.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn marks_and_their_placeholders_ask_for_no_more_nodes_than_the_limits_hold() {
    let passes = Passes::quick().await;
    // Name, nodes, limit, atOnce.
    let pools = [("one-more", 4, 5, 3), ("two-more", 7, 9, 7), ("ahead", 6, 13, 6)];
    join_all(pools.map(async |(name, nodes, limit, _)| {
        passes.launch(&wide(pool(name), "0s"), &large(name, nodes).without_budget()).await;
        // Such a Pod fits a node that is starting, so marks queue.
        passes.deploy(&Workload::new(&format!("{name}-small"), name).replicas(nodes).without_budget()).await;
        passes.install(&wide(pool(name), "0s").limits(json!({"nodes": limit}))).await;
        passes.skip_the_first_node(name).await;
    }))
    .await;
    passes.plane.hold_new_nodes().unwrap();

    let chronicle = Chronicle::begin(&passes.plane);
    // Only the limits hold marks back, and not the size of a workload.
    let policy = |name, at_once| by_karpenter(name, at_once).with("surge.settleTimeout", "0s");
    join_all(pools.map(|(name, _, _, at_once)| passes.restart(policy(name, at_once)))).await;
    let begun = Instant::now();
    passes.until("a start of 60 s is over", async || begun.elapsed() > Duration::from_secs(60)).await;
    passes.plane.release_new_nodes().unwrap();
    for (name, ..) in pools {
        passes.until_restarted(name).await;
    }

    let history = chronicle.history().await;
    let most = pools.map(|(name, _, limit, _)| (name, history.claims_max(name), limit));
    println!("most NodeClaims, and the limit: {most:?}");
    assert!(most.iter().all(|(_, claims, limit)| claims <= limit), "{most:?}");
    let is_placeholder = |pod: &Version| pod.name().starts_with("noderotation-surge-ahead");
    assert!(history.of("Pod").any(is_placeholder), "no node was launched ahead");
    // On a busy machine Karpenter writes its Events late. A node that goes between two passes then has no outcome.
    passes.assert_settled(&[]).await;
}
