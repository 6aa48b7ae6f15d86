//! A night with a bad AMI in a labeled Namespace.

use super::*;
use crate::{incident::pin_good_ami, installed::deploy_stateful, recovery::spoil_new_pods_if};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn two_failed_rollouts_keep_a_statefulset_off_the_ami_and_requests_finish_the_night_after_a_pin() {
    let passes = start(Options { pod_ready_delay: Duration::from_secs(1), ..Options::default() }).await.with(&["--scheduled"]);
    passes.install(&pool("web").budget("0")).await;
    let deployments = passes.launch_singles("web", 2).await;
    let nodes = Vec::from_iter(passes.items("/api/v1/nodes?labelSelector=karpenter.sh/nodepool").await.iter().map(name));
    tokio::time::sleep(Duration::from_secs(2)).await;
    deploy_stateful(&passes, &Workload::new("db", "web").cpu("5").without_budget()).await;
    passes.kubectl("label namespace default noderotation.io/move=rollout").await;
    let db = async || passes.read("/api/v1/namespaces/default/pods/db-0").await["metadata"]["uid"].clone();
    let (old_db, gaps) = (db().await, Gaps::watch(&passes, &deployments).await);
    let status = async || passes.operator("status").await.said();
    let rotate = async |node: &str| passes.operator(&format!("rotate --yes {node}")).await.succeeded();
    spoil_new_pods_if(&passes, "request.namespace == 'default'").await;
    passes.restart(by_placeholder("web").with("surge.readyTimeout", "50s").with("surge.failurePause", "10s")).await;

    passes.until_totals(&[("web", json!({"failure": 1}))]).await;
    println!("{}", status().await);
    passes.until_totals(&[("web", json!({"failure": 2}))]).await;
    passes.wait_for_karpenter().await;
    assert_eq!((passes.anchor("web").await, db().await), (None, old_db.clone()));
    let screens = [status().await, passes.operator("nodes").await.said(), passes.operator("plan").await.said()];
    println!("{}", screens.join("\n"));
    assert!(screens.iter().all(|screen| screen.contains("default/web-0, default/web-1") && !screen.contains("canary")));

    // Without a pin, the retry fails again.
    rotate(&nodes[0]).await;
    passes.until_totals(&[("web", json!({"failure": 3}))]).await;
    passes.keep_running(15).await;
    assert_eq!((passes.anchor("web").await, db().await), (None, old_db));

    pin_good_ami(&passes).await;
    for node in &nodes {
        rotate(node).await;
    }
    passes.until_restarted("web").await;
    passes.kubectl("rollout status statefulset db").await;
    assert_eq!(gaps.end(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn while_a_database_is_down_status_says_that_two_failed_rollouts_have_stopped_rotations() {
    let passes = start(Options { pod_ready_delay: Duration::from_secs(1), ..Options::default() }).await.with(&["--scheduled"]);
    passes.install(&pool("web").budget("0")).await;
    deploy_stateful(&passes, &Workload::new("db", "web").cpu("5").without_budget()).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    passes.launch_singles("web", 3).await;
    passes.kubectl("label namespace default noderotation.io/move=rollout").await;
    spoil_new_pods_if(&passes, "request.namespace == 'default'").await;
    let policy = by_placeholder("web").with("surge.readyTimeout", "50s").with("surge.failurePause", "10s");
    passes.restart(policy.with("surge.settleTimeout", "20s")).await;

    passes.until_totals(&[("web", json!({"success": 1, "failure": 2}))]).await;
    passes.keep_running(15).await;
    let (status, plan) = (passes.operator("status").await.said(), passes.operator("plan").await.said());
    println!("{status}\n{plan}");
    let (_, rest) = plan.split_once("nothing starts until ").unwrap();
    let time = rest.split([' ', '.']).nth(3).unwrap();
    assert!(status.split_once("Rotations resume at ").is_some_and(|(_, rest)| rest.split('.').next().unwrap().ends_with(time)));
}
