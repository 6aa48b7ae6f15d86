//! The NodePool disruption budget of `driftInWindows` closes by itself, and passes renew it.

use std::time::{Duration, Instant};

use chrono::TimeDelta;
use control_plane::{Workload, has_condition};
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{drifted, in_windows, keep_one_drifted, until_open};
use crate::{
    chronicle::{Chronicle, History},
    passes::Passes,
    policy::{With, minute_after, now},
    pools::{large, pool, slow_to_stop},
    recovery::spoil_new_pods,
};

pub async fn sleep_until_next_minute() {
    sleep((minute_after(0) - now()).to_std().unwrap_or_default()).await;
}

/// Launches one node for each of five single replicas.
pub async fn launch_singles(passes: &Passes, name: &str) {
    passes.install(&pool(name)).await;
    let singles = [1, 2, 3, 4, 5].map(|index| slow_to_stop(Workload::new(&format!("{name}-{index}"), name).cpu("5").without_budget()));
    join_all(singles.iter().map(|single| passes.deploy(single))).await;
}

pub async fn workloads_down(passes: &Passes, pool: &str) -> usize {
    let deployments = passes.items("/apis/apps/v1/namespaces/default/deployments").await;
    let of_pool = deployments.iter().filter(|deployment| crate::pools::name(deployment).starts_with(pool));
    of_pool.filter(|deployment| deployment["status"]["readyReplicas"].is_null()).count()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_bad_ami_stops_soon_after_the_passes_and_pages_with_the_first() {
    let passes = Passes::quick().await;
    let pools = ["begun", "idle"];
    join_all(pools.map(|name| launch_singles(&passes, name))).await;
    let policy = |name| in_windows(name).with("surge.atOnce", 1).with("surge.settleTimeout", "30s");
    passes.apply(&[policy("begun").with("suspend", true), policy("idle")]).await;
    passes.wait_for_karpenter().await;
    spoil_new_pods(&passes).await;
    passes.install(&pool("begun").expire_after("600h")).await;
    // With this `--cadence`, the budget closes at the next full minute.
    sleep_until_next_minute().await;
    passes.apply(&[policy("begun")]).await;
    until_open(&passes, "begun").await;

    passes.install(&pool("idle").expire_after("600h")).await;
    sleep(Duration::from_secs(310)).await;
    // After an hour, they would have expired.
    passes.kubectl("delete events --all").await;
    let down = join_all(pools.map(|name| workloads_down(&passes, name))).await;
    let first = passes.says("run --metrics-file -").await;
    let gauge = first.lines().find(|line| line.starts_with(r#"noderotation_workloads_down{nodepool="begun"}"#));
    assert!(matches!(down[..], [1 | 2, 0]), "{down:?} are down, and the first pass pushes {gauge:?}");
    assert_eq!(gauge.and_then(|line| line.rsplit(' ').next()), Some(down[0].to_string().as_str()));
    passes.wait_for_karpenter().await;
    assert_eq!(workloads_down(&passes, "begun").await, down[0]);
}

/// Returns the longest time for which the NodePool was not Ready.
fn longest_unready(history: &History, pool: &str) -> TimeDelta {
    let versions = Vec::from_iter(history.named("NodePool", pool));
    let mut since = None;
    let mut longest = TimeDelta::zero();
    for version in versions {
        longest = longest.max(since.map_or(TimeDelta::zero(), |since| version.at - since));
        since = if has_condition(&version.object, "Ready") { None } else { since.or(Some(version.at)) };
    }
    longest.max(since.map_or(TimeDelta::zero(), |since| now() - since))
}

fn registration_health(pool: &Value) -> Option<&Value> {
    let mut conditions = pool["status"]["conditions"].as_array().into_iter().flatten();
    conditions.find(|condition| condition["type"] == "NodeRegistrationHealthy").map(|condition| &condition["status"])
}

/// Passes run once a minute, for at least `NODEROTATION_MINUTES`. It prints the figures of each NodePool.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn renewals_leave_the_nodepool_ready_and_let_drift_finish() {
    let minutes: u64 = std::env::var("NODEROTATION_MINUTES").map_or(0, |text| text.parse().unwrap());
    let passes = Passes::quick().await.with(&["--cadence=1m"]);
    let pools = ["web", "stalled", "idle"];
    for name in pools {
        passes.install(&pool(name)).await;
    }
    passes.deploy(&large("web", 10)).await;
    keep_one_drifted(&passes, "stalled").await;
    passes.apply(&pools.map(|name| in_windows(name).with("surge.atOnce", 1).with("suspend", true))).await;
    passes.idle(1).await;
    passes.install(&pool("web").expire_after("600h")).await;
    passes.apply(&pools.map(|name| in_windows(name).with("surge.atOnce", 1))).await;
    let before = join_all(pools.map(|name| passes.pool(name))).await;
    let chronicle = Chronicle::begin(&passes.plane);
    let begun = Instant::now();
    while passes.outcomes("web").await != json!({"success": 10}) || begun.elapsed().as_secs() < minutes * 60 {
        assert!(begun.elapsed().as_secs() < (minutes + 30) * 60, "{} nodes are still drifted", drifted(&passes, "web").await);
        sleep_until_next_minute().await;
        passes.good_pass().await;
    }

    let history = chronicle.history().await;
    let drains = Vec::from_iter(history.claims_of("web").filter(|version| version.gone).map(|version| version.at));
    println!("{}s from the first replaced node to the last", (drains[drains.len() - 1] - drains[0]).num_seconds());
    for (name, before) in pools.into_iter().zip(before) {
        let after = passes.pool(name).await;
        let [first, last] = [&before, &after].map(|pool| pool["metadata"]["generation"].as_i64().unwrap());
        let unready = longest_unready(&history, name);
        let health = [&before, &after].map(registration_health);
        println!("{name}: {} writes of the spec, unready for at most {unready}, NodeRegistrationHealthy {health:?}", last - first);
        assert!(unready < TimeDelta::minutes(1), "{name} was not Ready again by the next pass");
        assert!(name != "idle" || first == last, "an idle NodePool was written");
    }
    assert_eq!(passes.told("DriftNotHeld", "").await, [""; 0]);
}
