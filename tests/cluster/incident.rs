//! The first lines of `status` during an incident, on real Karpenter.

use control_plane::Workload;

use crate::{
    passes::Passes,
    policy::by_placeholder,
    pools::{is_deleting, name, pool},
    shell::{PROGRAM, bash},
    surge::benchmark::slow_nodes,
};

/// Asserts that the first five lines of `status` have these words, in a terminal of 80 columns.
#[track_caller]
pub fn assert_status_begins_with(passes: &Passes, all: &[&str]) {
    let script = format!("NO_COLOR=1 script -qec 'stty cols 80 rows 50; {PROGRAM} status' /dev/null");
    let screen = bash(&passes.plane, tempfile::tempdir().unwrap().path(), &script).succeeded().stdout;
    println!("{screen}");
    let first_lines = Vec::from_iter(screen.lines().take(5).map(str::trim)).join(" ");
    assert!(all.iter().all(|words| first_lines.contains(words)), "{all:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_blocked_drain_is_understood_at_once_and_its_remedy_ends_it() {
    let passes = Passes::quick().await;
    let workload = Workload::new("api", "web").cpu("5").without_budget();
    passes.launch(&pool("web").termination_grace_period("1h"), &workload).await;
    passes.kubectl("create pdb api --selector=app=api --min-available=1").await;
    passes.apply(&[by_placeholder("web")]).await;
    let claim = name(&passes.claims("web").await[0]);
    passes.operator(&format!("rotate --yes {claim}")).await.succeeded();
    passes.until("the drain begins", async || passes.claim(&claim).await.is_some_and(|claim| is_deleting(&claim))).await;

    assert_status_begins_with(&passes, &["is blocked", "PodDisruptionBudget api", "Karpenter will force the drain at", "Add a replica"]);
    passes.kubectl("scale deployment api --replicas=2").await;
    passes.until("the node is gone", async || passes.claim(&claim).await.is_none()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn an_emergency_stop_is_understood_and_its_abort_command_works() {
    let passes = Passes::quick().await;
    passes.install(&pool("web")).await;
    passes.launch_singles("web", 1).await;
    slow_nodes(&passes, 60).await;
    passes.restart(by_placeholder("web")).await;
    passes.until("a rotation starts", async || passes.anchor("web").await.is_some()).await;

    let stopped = passes.operator("freeze --all --yes --reason incident-4711").await.succeeded().stdout;
    println!("{stopped}");
    passes.good_pass().await;
    assert_status_begins_with(&passes, &["All NodePools are frozen indefinitely (reason: incident-4711)", "1 rotation is in flight"]);
    assert_eq!(passes.told_as_json("nodes").await["nodes"][0]["obstacle"], "gate");

    let (_, abort) = stopped.lines().find_map(|line| line.split_once("run: noderotation ")).unwrap();
    passes.operator(&format!("{abort} --yes")).await.succeeded();
    passes.until("the rotation is rolled back", async || passes.anchor("web").await.is_none()).await;
    assert_status_begins_with(&passes, &["All NodePools are frozen", "No rotation is in flight"]);
}
