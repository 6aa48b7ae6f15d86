//! NodePools that share Pods by weight, on real Karpenter. `make verify` runs it on the oldest version, too.

use std::{collections::BTreeSet, time::Duration};

use control_plane::{INSTANCE_TYPE, Options, Pool, Workload};
use futures::future::join_all;
use noderotation_core::api::keys;
use serde_json::{Value, json};

use crate::{
    chronicle::Chronicle,
    ordinary::workloads::ZONES,
    passes::Passes,
    policy::{With, by_placeholder},
    pools::{name, pool},
    rollouts::{self, Gaps},
};

const TEAM: &str = "example.com/team";
const POOLS: [&str; 4] = ["prepaid", "overflow", "spot", "fallback"];

/// Returns a NodePool with the drift budget, and with the label and the NodeClass of this team.
fn member(name: &str, team: &str, capacity_type: &str, zone: &str) -> Pool {
    let only = |key: &str, value: &str| json!({"key": key, "operator": "In", "values": [value]});
    let labels =
        [(keys::INSTANCE_TYPE_LABEL, INSTANCE_TYPE), (keys::CAPACITY_TYPE_LABEL, capacity_type), (keys::ZONE_LABEL, zone), (TEAM, team)];
    let budgets = json!([{"nodes": "0", "reasons": ["Drifted"]}, {"nodes": "10%"}]);
    pool(name)
        .node_spec("requirements", json!(labels.map(|(key, value)| only(key, value))))
        .node_spec("nodeClassRef", json!({"group": "karpenter.kwok.sh", "kind": "KWOKNodeClass", "name": team}))
        .spec("disruption", json!({"consolidationPolicy": "WhenEmpty", "consolidateAfter": "Never", "budgets": budgets}))
}

/// Starts single replicas that each fill a node, in any NodePool of the team.
async fn deploy(passes: &Passes, pool: &str, team: &str, count: u32) -> Vec<Workload> {
    let single =
        |index| Workload::new(&format!("{pool}-{index}"), pool).cpu("7").without_budget().pod_spec("nodeSelector", json!({TEAM: team}));
    let workloads = Vec::from_iter((0..count).map(|index| single(index).pod_annotation(keys::MOVE, keys::BY_ROLLOUT)));
    join_all(workloads.iter().map(|workload| passes.deploy(workload))).await;
    assert_eq!(passes.claims(pool).await.len(), count as usize, "{pool}");
    workloads
}

/// Fills the limits of `prepaid` with so many nodes. One more Pod overflows.
async fn fill_prepaid(passes: &Passes, nodes: u32) -> Vec<Workload> {
    let of_team = |name| member(name, "prepaid", "on-demand", ZONES[0]);
    passes.install(&of_team("prepaid").spec("weight", json!(50)).limits(json!({"cpu": (nodes * 8).to_string()}))).await;
    let prepaid = deploy(passes, "prepaid", "prepaid", nodes).await;
    passes.install(&of_team("overflow")).await;
    [prepaid, deploy(passes, "overflow", "prepaid", 1).await].concat()
}

/// Launches so many on-demand nodes in `fallback`. Then spot capacity appears in another zone, and gets one node.
async fn fill_fallback(passes: &Passes, nodes: u32) -> Vec<Workload> {
    passes.install(&member("fallback", "fallback", "on-demand", ZONES[0])).await;
    let on_demand = deploy(passes, "fallback", "fallback", nodes).await;
    passes.install(&member("spot", "fallback", "spot", ZONES[1]).spec("weight", json!(50))).await;
    passes.kubectl("wait nodepool spot --for=condition=Ready --timeout=2m").await;
    [on_demand, deploy(passes, "spot", "fallback", 1).await].concat()
}

/// Returns a policy with README's `matchNodeRequirements`.
fn policy(pool: &str) -> Value {
    let labels = json!({"required": ["kubernetes.io/arch"], "preferred": [keys::ZONE_LABEL]});
    by_placeholder(pool).with("surge.matchNodeRequirements", labels).with("surge.settleTimeout", "10s")
}

async fn names(passes: &Passes, path: &str) -> BTreeSet<String> {
    passes.items(path).await.iter().map(name).collect()
}

/// Runs passes until `cause` has replaced every node, and returns the number of nodes in each of `POOLS`. No attempt may fail,
/// and no Pod may be older than its node.
async fn replace_all(passes: &Passes, cause: impl Future) -> [usize; 4] {
    let (claims, pods) = ("/apis/karpenter.sh/v1/nodeclaims", "/api/v1/namespaces/default/pods");
    let (old_claims, old_pods) = (names(passes, claims).await, names(passes, pods).await);
    let chronicle = Chronicle::begin(&passes.plane);
    cause.await;
    passes.until("all nodes are replaced", async || names(passes, claims).await.is_disjoint(&old_claims)).await;
    passes.kubectl("rollout status deployments --timeout=2m").await;

    let history = chronicle.history().await;
    let created = |kind, name| history.named(kind, name).next().unwrap().revision;
    let moved = history.of("Pod").filter(|pod| pod.object["metadata"]["namespace"] == "default" && !old_pods.contains(pod.name()));
    let bound = BTreeSet::from_iter(moved.filter_map(|pod| Some((pod.name(), pod.object["spec"]["nodeName"].as_str()?))));
    let waited = Vec::from_iter(bound.iter().filter(|(pod, node)| created("Pod", pod) < created("Node", node)));
    assert!(bound.len() >= old_pods.len() && waited.is_empty(), "{waited:?} of {bound:?}");
    assert_eq!(passes.told("RotationFailed", "").await, [""; 0]);
    passes.assert_rights_sufficed();
    let nodes = join_all(POOLS.map(async |pool| passes.claims(pool).await.len())).await;
    nodes.try_into().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_nodepool_is_replaced_through_its_overflow_and_a_fallback_returns_to_spot() {
    let passes = Passes::quick().await;
    tokio::join!(fill_prepaid(&passes, 2), fill_fallback(&passes, 1));
    let restarts = async {
        // No rotation may start before the last request, or a replacement would be restarted too.
        for pool in POOLS {
            passes.restart(policy(pool)).await;
        }
    };
    let [prepaid, overflow, spot, fallback] = replace_all(&passes, restarts).await;
    assert!(prepaid >= 1, "the second replacement takes the room that the first has freed");
    assert_eq!([prepaid + overflow, spot, fallback], [3, 2, 0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_new_ami_reaches_both_pairs_with_two_slots_and_no_outage() {
    let passes = rollouts::start(Options { pod_ready_delay: Duration::from_secs(1), ..Options::default() }).await;
    let (of_prepaid, of_fallback) = tokio::join!(fill_prepaid(&passes, 4), fill_fallback(&passes, 3));
    let gaps = Gaps::watch(&passes, &[of_prepaid, of_fallback].concat()).await;
    passes.apply(&POOLS.map(|pool| policy(pool).with("replaceDrifted", true).with("surge.maxSurge", 2))).await;
    let new_ami = async {
        let label = json!({"spec": {"template": {"metadata": {"labels": {"ami": "new"}}}}});
        passes.kubectl(&format!("patch nodepools {} --type=merge --patch={label}", POOLS.join(" "))).await;
        passes.kubectl("wait nodeclaims --all --for=condition=Drifted --timeout=5m").await;
    };
    let [prepaid, overflow, spot, fallback] = replace_all(&passes, new_ami).await;
    assert!(prepaid >= 2, "it is at most maxSurge nodes short");
    assert_eq!(([prepaid + overflow, spot, fallback], gaps.end()), ([5, 4, 0], vec![]));
}
