//! Nodes with the primaries of databases, on real Karpenter. The test is their operator. `make verify` runs it on the oldest
//! version, too.

use control_plane::{Pool, Workload};
use futures::future::join_all;
use noderotation_core::{api::keys, rotation::notice::CORDONED_FOR_PRIMARIES};
use serde_json::{Value, json};

use crate::{
    installed::deploy_stateful,
    jobs::PODS,
    passes::Passes,
    policy::{With, replacing_drifted},
    pools::{is_deleting, large, name, with_drift_budget},
};

/// Deploys a StatefulSet with one Pod on each node. The Pod on the node of index `primary` is alone under a strict PDB.
async fn deploy_database(passes: &Passes, database: &str, pool: &str, instances: u32, primary: usize) {
    let apart = json!([{"topologyKey": keys::HOSTNAME_LABEL, "labelSelector": {"matchLabels": {"app": database}}}]);
    let affinity = json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": apart}});
    deploy_stateful(passes, &Workload::new(database, pool).replicas(instances).cpu("100m").without_budget().pod_spec("affinity", affinity))
        .await;
    let mut pods = passes.items(&format!("{PODS}?labelSelector=app={database}")).await;
    pods.sort_by_key(|pod| pod["spec"]["nodeName"].to_string());
    passes.kubectl(&format!("label pod {} role=primary", name(&pods[primary]))).await;
    passes.kubectl(&format!("create pdb {database} --selector=app={database},role=primary --min-available=1")).await;
    passes.kubectl(&format!("wait pdb {database} --for=jsonpath={{.status.currentHealthy}}=1 --timeout=2m")).await;
}

/// Promotes a replica if the primary's node is cordoned, and all replicas are Ready on other nodes.
async fn switch_over(passes: &Passes, database: &str) {
    let cordoned = passes.items("/api/v1/nodes?fieldSelector=spec.unschedulable=true").await;
    let must_leave = |pod: &Value| cordoned.iter().any(|node| pod["spec"]["nodeName"] == name(node));
    let pods = passes.items(&format!("{PODS}?labelSelector=app={database}")).await;
    let (primary, replicas): (Vec<_>, Vec<_>) = pods.iter().partition(|pod| pod["metadata"]["labels"]["role"] == "primary");
    let can_take_over = |pod: &&Value| pod["status"]["phase"] == "Running" && !is_deleting(pod) && !must_leave(pod);
    if must_leave(primary[0]) && replicas.len() == 2 && replicas.iter().all(can_take_over) {
        passes.kubectl(&format!("label pod {} role-", name(primary[0]))).await;
        passes.kubectl(&format!("label pod {} role=primary", name(replicas[0]))).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_new_ami_reaches_primaries_that_switch_over_and_costs_a_stuck_one_a_cordon_and_a_single_instance_nothing() {
    let passes = Passes::quick().await;
    let (pools, databases) = ([("db", 3), ("stuck", 2), ("single", 1)], ["pg-0", "pg-1", "pg-2"]);
    join_all(pools.map(async |(pool, nodes)| {
        let without_deadline = with_drift_budget(Pool::new(pool).label("rotate", pool));
        passes.launch(&without_deadline, &large(pool, nodes).without_budget()).await;
    }))
    .await;
    join_all((0..3).map(|index| deploy_database(&passes, databases[index], "db", 3, index))).await;
    tokio::join!(deploy_database(&passes, "pg-stuck", "stuck", 2, 0), deploy_database(&passes, "pg-single", "single", 1, 0));
    let new_ami = json!({"spec": {"template": {"metadata": {"labels": {"ami": "new"}}}}});
    passes.kubectl(&format!("patch nodepools db stuck single --type=merge --patch={new_ami}")).await;
    passes.kubectl("wait nodeclaims --all --for=condition=Drifted --timeout=5m").await;
    let impatient = replacing_drifted("stuck").with("surge.readyTimeout", "45s").with("surge.retryBackoff", "1s");
    passes.apply(&[replacing_drifted("db"), impatient, replacing_drifted("single")]).await;

    let is_done = async || {
        join_all(databases.map(|database| switch_over(&passes, database))).await;
        passes.outcomes("db").await["success"] == 3 && !passes.told("NodeHeld", "one cordon for a switchover is used up").await.is_empty()
    };
    passes.until("the databases have new nodes, and the stuck primary is reported", is_done).await;
    passes.keep_running(10).await;

    assert_eq!(passes.outcomes("db").await, json!({"success": 3}));
    assert!(!passes.told_about("db").await.contains(&"NodeHeld".into()));
    let cordons = passes.told("RotationStarted", CORDONED_FOR_PRIMARIES).await;
    let of_pool = |pool: &str| cordons.iter().filter(|message| message.contains(&format!("NodeClaim {pool}-"))).count();
    assert_eq!(["stuck", "single"].map(of_pool), [1, 0], "{cordons:#?}");
    assert_eq!(passes.items("/api/v1/nodes?fieldSelector=spec.unschedulable=true").await, [Value::Null; 0]);
    passes.assert_rights_sufficed();
}
