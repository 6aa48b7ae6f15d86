//! Measures README's comparison, for `make compare`. Each test replaces all nodes of the ordinary cluster in one way, and
//! prints its column.

use std::time::Duration;

use chrono::TimeDelta;
use control_plane::Options;
use serde_json::{Value, json};

use super::{BOOT_SECONDS, POOL, fill, follow_init, gaps, open_window, until_consolidated, workloads::rows};
use crate::{
    passes::{LIMIT, Passes, annotation},
    pools::{is_deleting, name},
    rollouts,
    surge::benchmark::{Benchmark, slow_nodes},
};

const ROWS: [&str; 6] = ["Outages", "Pods without a node for over 5 s", "Nodes replaced", "Nodes launched", "Pods moved", "Seconds"];
/// The nodes are all of one age, unlike those of a real cluster. Expiring them at once would be unfair to Karpenter.
const BETWEEN_EXPIRATIONS: Duration = Duration::from_secs(30);
/// The time between two passes of the CronJob.
const SCHEDULE: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy)]
enum Way {
    Expiration,
    Drift,
    Evictions,
    Rollouts,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make compare"]
async fn by_expiration() {
    print_column(Way::Expiration).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make compare"]
async fn by_drift() {
    print_column(Way::Drift).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make compare"]
async fn by_passes_with_evictions() {
    print_column(Way::Evictions).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make compare"]
async fn by_passes_with_rollouts() {
    print_column(Way::Rollouts).await;
}

async fn print_column(way: Way) {
    let count = std::env::var("NODEROTATION_RUNS").map_or(3, |count| count.parse().unwrap());
    let mut runs = Vec::new();
    for run in 1..=count {
        let figures = measure(way).await;
        println!("{way:?}, run {run} of {count}: {figures:?}");
        runs.push(figures);
    }
    for (index, row) in ROWS.iter().enumerate() {
        let mut values = Vec::from_iter(runs.iter().map(|figures| figures[index]));
        values.sort_unstable();
        println!("{way:?}: {row}: {} ({} to {})", values[count / 2], values[0], values[count - 1]);
    }
}

/// Returns the figures of one run on a new cluster, in the order of `ROWS`. They include the consolidation that follows.
async fn measure(way: Way) -> [usize; ROWS.len()] {
    let passes = match way {
        Way::Rollouts => rollouts::start(Options::default()).await,
        Way::Expiration | Way::Drift | Way::Evictions => Passes::start(Options::default()).await,
    };
    fill(&passes, &rows()).await;
    slow_nodes(&passes, BOOT_SECONDS).await;
    install(&passes, way).await;
    let old = Vec::from_iter(passes.claims(POOL).await.iter().map(name));

    let benchmark = Benchmark::watch(passes).await;
    let passes = &benchmark.passes;
    match way {
        Way::Expiration => expire(passes, &old).await,
        Way::Drift => drift(passes).await,
        Way::Evictions | Way::Rollouts => rotate(passes).await,
    }
    let are_gone = async || Ok(passes.claims(POOL).await.iter().all(|claim| !old.contains(&name(claim))));
    passes.plane.wait_for("the old nodes are gone", LIMIT * 5, are_gone).await.unwrap();
    until_consolidated(passes).await;

    let (ours, others) = gaps(&benchmark.history().await);
    let figures = benchmark.figures(POOL).await;
    assert_eq!(figures.drains, old.len(), "{figures}");
    println!("{way:?}: outages by rotations: {}, by Karpenter: {}", ours.len(), others.len());
    let seconds = figures.seconds.try_into().unwrap();
    [ours.len() + others.len(), figures.waited_over_5_seconds(), figures.drains, figures.launches, figures.moves, seconds]
}

async fn install(passes: &Passes, way: Way) {
    if matches!(way, Way::Expiration | Way::Drift) {
        return;
    }
    follow_init(passes, TimeDelta::hours(6)).await;
    open_window(passes).await;
    if matches!(way, Way::Evictions) {
        passes.kubectl("label namespaces --selector=noderotation.io/move noderotation.io/move-").await;
    }
    passes.good_pass().await;
}

/// Deletes the NodeClaims, which is all that expiration does (Karpenter's `pkg/controllers/nodeclaim/expiration`).
async fn expire(passes: &Passes, claims: &[String]) {
    for claim in claims {
        passes.kubectl(&format!("delete nodeclaim {claim} --wait=false --ignore-not-found")).await;
        tokio::time::sleep(BETWEEN_EXPIRATIONS).await;
    }
}

/// Changes the template while the default NodePool disruption budget of 10% is open.
async fn drift(passes: &Passes) {
    let patch = json!({"spec": {"template": {"metadata": {"annotations": {"example.com/image": "new"}}}}});
    passes.kubectl(&format!("patch nodepool {POOL} --type=merge --patch={patch}")).await;
}

/// Runs passes seconds apart, but a minute apart during rollouts, so that consolidation has as much time as under the CronJob.
async fn rotate(passes: &Passes) {
    passes.operator(&format!("rotate --yes --pool {POOL}")).await.succeeded();
    let is_rolling_out = |claim: &Value| annotation(claim, "rollouts").is_some() && !is_deleting(claim);
    let is_restarted = async || {
        if passes.claims(POOL).await.iter().any(is_rolling_out) {
            tokio::time::sleep(SCHEDULE).await;
        }
        passes.is_restarted(POOL).await
    };
    passes.within(LIMIT * 7, "all nodes are replaced", is_restarted).await;
}
