//! The move of a NodePool's Pods to its successor, on real Karpenter. `make verify` runs it on the oldest version, too.

use std::time::Duration;

use control_plane::{Options, Pool, Workload};
use futures::future::join_all;
use noderotation_core::api::keys;
use serde_json::json;

use crate::{
    delivery::{blocks, root},
    incident::pods_that_are_ready,
    installed::deploy_stateful,
    ordinary::workloads::ZONES,
    passes::Passes,
    placement::volume,
    policy::{With, by_placeholder, ending, minute_after, replacing_drifted},
    pools::{name, pool, with_drift_budget},
    recovery::{are_new_pods_spoilt, spoil_new_pods_if},
    rollouts::{self, Gaps},
    shell::{Finish, PROGRAM, bash, program},
    stranded::{assert_says, assert_screens_say, in_zones, term},
};

const TEAM: &str = "example.com/team";

/// Applies a NodePool whose nodes have the label of a team.
async fn install(passes: &Passes, pool: &Pool, team: &str) {
    let mut objects = pool.objects();
    objects[1]["spec"]["template"]["metadata"]["labels"][TEAM] = json!(team);
    passes.apply(&objects).await;
    passes.kubectl(&format!("wait nodepool {} --for=condition=Ready --timeout=2m", pool.name())).await;
}

/// Returns a single replica that needs a node of its own, in any NodePool of the team.
fn single(name: &str, team: &str) -> Workload {
    Workload::new(name, team).cpu("5").without_budget().pod_spec("nodeSelector", json!({TEAM: team}))
}

/// Starts a StatefulSet whose CSI volume is in the first zone.
async fn launch_database(passes: &Passes, name: &str, team: &str) {
    let [mut volume, claim] = volume(name, &term(keys::ZONE_LABEL, "In", &ZONES[..1]));
    json_patch::merge(&mut volume["spec"], &json!({"hostPath": null, "csi": {"driver": "disk.example.com", "volumeHandle": name}}));
    let driver = json!({"apiVersion": "storage.k8s.io/v1", "kind": "CSIDriver", "metadata": {"name": "disk.example.com"}, "spec": {"attachRequired": false}});
    passes.apply(&[driver, volume, claim]).await;
    deploy_stateful(
        passes,
        &single(name, team).pod_spec("volumes", json!([{"name": "data", "persistentVolumeClaim": {"claimName": name}}])),
    )
    .await;
}

/// Lets the CSINode of this Node list the driver, as its kubelet would.
async fn register_driver(passes: &Passes, node: &str) {
    let spec = json!({"drivers": [{"name": "disk.example.com", "nodeID": node}]});
    passes.apply(&[json!({"apiVersion": "storage.k8s.io/v1", "kind": "CSINode", "metadata": {"name": node}, "spec": spec})]).await;
}

/// Runs a block of commands from the guide, for these two NodePools.
fn follow_guide(passes: &Passes, block: usize, [old, new]: [&str; 2]) {
    let script = blocks(&root().join("docs/guides/move.md"), "sh").remove(block).replace("old", old).replace("new", new);
    let script = format!("set -e\n{}", script.replace("noderotation rotate", &format!("{PROGRAM} rotate")));
    bash(&passes.plane, tempfile::tempdir().unwrap().path(), &script).succeeded();
}

async fn nodes(passes: &Passes, pool: &str) -> usize {
    passes.claims(pool).await.len()
}

#[tokio::test(flavor = "multi_thread")]
async fn by_the_guide_a_single_replica_has_no_outage_and_a_database_keeps_its_volume() {
    let passes = rollouts::start(Options { pod_ready_delay: Duration::from_secs(1), ..Options::default() }).await;
    install(&passes, &in_zones("old", &ZONES[..1]), "shop").await;
    launch_database(&passes, "db", "shop").await;
    register_driver(&passes, &passes.node(&passes.only_claim("old").await).await).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let workloads = [single("api", "shop").pod_annotation(keys::MOVE, keys::BY_ROLLOUT)];
    passes.deploy(&workloads[0]).await;
    let gaps = Gaps::watch(&passes, &workloads).await;
    install(&passes, &in_zones("new", &ZONES), "shop").await;
    passes.apply(&["old", "new"].map(|pool| by_placeholder(pool).with("surge.settleTimeout", "5s"))).await;
    tokio::time::sleep(Duration::from_secs(2)).await;

    follow_guide(&passes, 0, ["old", "new"]);
    assert_screens_say(&passes, &["NodePool old is moving to new. Nodes left: 2."]).await;
    let lacks_driver = async || passes.says("plan old").await.contains("CSI driver disk.example.com");
    passes.until("the drain waits for the driver", lacks_driver).await;
    assert_eq!(nodes(&passes, "old").await, 2);
    register_driver(&passes, &passes.node(&passes.only_claim("new").await).await).await;
    passes.until("the old NodePool can be deleted", async || passes.says("status").await.contains("and can be deleted")).await;
    assert_eq!((passes.outcomes("old").await, nodes(&passes, "new").await), (json!({"success": 2}), 2));
    follow_guide(&passes, 1, ["old", "new"]);

    passes.kubectl("rollout status statefulset db --timeout=1m").await;
    assert_eq!(gaps.end(), [""; 0]);
    passes.assert_rights_sufficed();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn nothing_is_drained_for_a_successor_that_can_not_launch_or_lacks_the_zone_of_a_volume() {
    let passes = Passes::quick().await;
    join_all(["stuck", "zonal"].map(async |name| install(&passes, &in_zones(name, &ZONES[..1]), name).await)).await;
    tokio::join!(async { passes.deploy(&single("api", "stuck")).await }, launch_database(&passes, "db", "zonal"));
    install(&passes, &in_zones("nowhere", &["no-such-zone"]), "stuck").await;
    install(&passes, &in_zones("elsewhere", &ZONES[1..]), "zonal").await;
    let policy = |pool| by_placeholder(pool).with("surge.readyTimeout", "30s").with("surge.forcefulFallback", json!({"enabled": true}));
    passes.apply(&["stuck", "nowhere", "zonal", "elsewhere"].map(policy)).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    for pools in [["stuck", "nowhere"], ["zonal", "elsewhere"]] {
        follow_guide(&passes, 0, pools);
    }

    passes.until("the attempt fails", async || !passes.outcomes("stuck").await["failure"].is_null()).await;
    assert_screens_say(&passes, &["can't be scheduled on any new node of the successor elsewhere: its PersistentVolume db requires"]).await;
    assert_eq!(join_all(["stuck", "nowhere", "zonal", "elsewhere"].map(|pool| nodes(&passes, pool))).await, [1, 0, 1, 0]);
    assert_eq!(passes.count("EvictedByRotation").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn without_permission_to_read_csinodes_a_database_keeps_its_node() {
    let passes = Passes::quick().await;
    install(&passes, &in_zones("old", &ZONES[..1]), "shop").await;
    launch_database(&passes, "db", "shop").await;
    install(&passes, &in_zones("new", &ZONES), "shop").await;
    passes.revoke("csinodes").await;
    passes.apply(&["old", "new"].map(by_placeholder)).await;
    tokio::time::sleep(Duration::from_secs(2)).await;

    follow_guide(&passes, 0, ["old", "new"]);
    passes.until("the node is held", async || !passes.told("PodFitsNoNewNode", "permission to get CSINodes").await.is_empty()).await;
    assert_eq!((nodes(&passes, "old").await, passes.count("EvictedByRotation").await), (1, 0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn pods_that_fail_on_the_successor_halt_the_move_and_each_way_out_works() {
    let passes = Passes::quick().await;
    let ways = ["fixed", "changed", "back"];
    let next = |way: &str| format!("{way}-next");
    let launch = async |way: &str| {
        install(&passes, &pool(way), way).await;
        join_all((0..3).map(async |index| passes.deploy(&single(&format!("{way}-{index}"), way)).await)).await;
        install(&passes, &pool(&next(way)).budget("0"), way).await;
        let policy = |pool: &str| by_placeholder(pool).with("surge.settleTimeout", "10s").with("replaceDrifted", true);
        passes.apply(&[policy(way), policy(&next(way))]).await;
    };
    join_all(ways.map(launch)).await;
    spoil_new_pods_if(&passes, "request.namespace == 'default'").await;
    for way in ways {
        follow_guide(&passes, 0, [way, &next(way)]);
    }
    passes.until("each NodePool halts", async || passes.count("NewNodesBad").await >= ways.len()).await;
    passes.keep_running(25).await;
    assert_eq!(join_all(ways.map(|way| nodes(&passes, way))).await, [1; 3]);
    assert_says(program(&passes.plane.kubeconfig(), "status"), &["To go back, let back launch nodes again"]).await;

    passes.kubectl("delete mutatingadmissionpolicy bad-image").await;
    passes.wait_for("new Pods are good", async || !are_new_pods_spoilt(&passes).await).await;
    let failing = pods_that_are_ready(&passes, false).await;
    let of_fixed = Vec::from_iter(failing.iter().map(name).filter(|pod| pod.starts_with("fixed-")));
    passes.kubectl(&format!("delete pods {}", of_fixed.join(" "))).await;
    let new_ami = json!({"spec": {"template": {"metadata": {"labels": {"ami": "good"}}}}});
    passes.kubectl(&format!("patch nodepool changed-next --type=merge --patch={new_ami}")).await;
    follow_guide(&passes, 2, ["back", "back-next"]);

    let is_done = async || {
        let left = join_all(["fixed", "changed", "back-next"].map(|pool| nodes(&passes, pool))).await;
        left == [0; 3] && pods_that_are_ready(&passes, false).await.is_empty()
    };
    passes.until("each way has ended its halt", is_done).await;
}

/// Retires NodePools by a taint, which makes their nodes drift.
async fn retire(passes: &Passes, pools: &str) {
    let taint = json!({"spec": {"template": {"spec": {"taints": [{"key": "example.com/retired", "effect": "NoSchedule"}]}}}});
    passes.kubectl(&format!("patch nodepools {pools} --type=merge --patch={taint}")).await;
    passes.kubectl("wait nodeclaims --all --for=condition=Drifted --timeout=5m").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn two_tainted_nodepools_move_to_one_successor() {
    let passes = Passes::quick().await;
    let pools = ["one", "two"];
    let launch = async |name: &str| {
        install(&passes, &with_drift_budget(pool(name)), name).await;
        let anywhere = json!({"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1, "preference": term(TEAM, "In", &[name])}]}});
        let workload = single(name, name).replicas(2).pod_spec("nodeSelector", json!({})).pod_spec("affinity", anywhere);
        passes.deploy(&workload).await;
    };
    join_all(pools.map(launch)).await;
    install(&passes, &with_drift_budget(pool("merged")), "all").await;
    passes.kubectl(&format!("annotate nodepools one two {}=merged", keys::SUCCESSOR)).await;
    passes.apply(&["one", "two", "merged"].map(replacing_drifted)).await;
    passes.idle(2).await;
    retire(&passes, "one two").await;

    // On a busy machine, Karpenter launches a surplus node for the first Pods.
    let [one, two] = [nodes(&passes, "one").await, nodes(&passes, "two").await];
    passes.until_totals(&[("one", json!({"success": one})), ("two", json!({"success": two}))]).await;
    assert!((4..=one + two).contains(&nodes(&passes, "merged").await));
    assert_eq!(passes.count("DriftBudgetMissing").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_node_of_a_tainted_nodepool_is_said_to_expire_until_that_has_a_successor() {
    let passes = Passes::quick().await;
    install(&passes, &with_drift_budget(pool("old")), "shop").await;
    passes.deploy(&single("api", "shop")).await;
    passes.apply(&[ending(replacing_drifted("old"), minute_after(10 * 3600)), replacing_drifted("new")]).await;
    passes.idle(2).await;
    retire(&passes, "old").await;
    assert_says(program(&passes.plane.kubeconfig(), "plan"), &["Karpenter will expire 1 of 1", keys::SUCCESSOR]).await;

    install(&passes, &with_drift_budget(pool("new")), "shop").await;
    passes.kubectl(&format!("annotate nodepool old {}=new", keys::SUCCESSOR)).await;
    for command in ["status", "plan", "plan old", "nodes", "open old --for 1h --yes"] {
        let screen = program(&passes.plane.kubeconfig(), command).finish().await.said();
        let lies = ["Karpenter will expire", "node will expire on", "expires", "No node will be replaced"];
        assert!(!lies.iter().any(|lie| screen.contains(lie)), "{command}: {screen}");
    }
    passes.until("the node is replaced", async || nodes(&passes, "old").await == 0).await;
    assert_eq!(nodes(&passes, "new").await, 1);
}
