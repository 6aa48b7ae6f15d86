//! Replacement nodes for Pods with placement preferences, on real Karpenter under the recommended policy.

use control_plane::{Pool, Workload};
use futures::future::join_all;
use noderotation_core::api::keys::{CAPACITY_TYPE_LABEL, ZONE_LABEL};
use serde_json::{Value, json};

use crate::{
    passes::Passes,
    policy::{With, by_placeholder},
    pools::{name, pool},
};

const CPU_LABEL: &str = "karpenter.kwok.sh/instance-cpu";

fn is_in(key: &str, values: &[&str]) -> Value {
    json!({"key": key, "operator": "In", "values": values})
}

fn allowing(case: &str, capacity_types: &[&str], cpus: &[&str]) -> Pool {
    let platform = [is_in("kubernetes.io/arch", &["amd64"]), is_in("kubernetes.io/os", &["linux"])];
    let requirements = [is_in(CAPACITY_TYPE_LABEL, capacity_types), is_in(CPU_LABEL, cpus)].into_iter().chain(platform);
    pool(case).node_spec("requirements", requirements.collect())
}

fn preferring(case: &str, key: &str, value: &str) -> Workload {
    let term = json!({"weight": 100, "preference": {"matchExpressions": [is_in(key, &[value])]}});
    let affinity = json!({"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [term]}});
    Workload::new(case, case).without_budget().pod_spec("affinity", affinity)
}

/// Returns a label of the node on which the only Pod of this workload runs.
async fn label_of_node(passes: &Passes, workload: &Workload, key: &str) -> Value {
    passes.plane.wait_for_pods(workload).await.unwrap();
    let pods = passes.items(&format!("/api/v1/namespaces/default/pods?labelSelector=app={}", workload.name())).await;
    passes.read(&format!("/api/v1/nodes/{}", pods[0]["spec"]["nodeName"].as_str().unwrap())).await["metadata"]["labels"][key].clone()
}

/// Each case begins on an on-demand node with 4 CPUs, in a NodePool that then allows cheaper nodes too.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_pod_keeps_the_kind_of_node_that_it_prefers_unless_none_can_be_launched() {
    let passes = Passes::quick().await;
    let spread = json!([{"topologyKey": CAPACITY_TYPE_LABEL, "maxSkew": 1, "whenUnsatisfiable": "ScheduleAnyway"}]);
    let workloads = [
        preferring("prefers", CAPACITY_TYPE_LABEL, "on-demand"),
        preferring("beside-spot", CAPACITY_TYPE_LABEL, "on-demand"),
        Workload::new("spreads", "spreads").without_budget().pod_spec("topologySpreadConstraints", spread),
        Workload::new("indifferent", "indifferent").without_budget(),
        preferring("shortage", CPU_LABEL, "4"),
    ];
    let cases = workloads.each_ref().map(Workload::name);
    join_all(workloads.iter().map(async |workload| passes.launch(&allowing(workload.name(), &["on-demand"], &["4"]), workload).await))
        .await;
    let old = Vec::from_iter(passes.items("/apis/karpenter.sh/v1/nodeclaims").await.iter().map(name));
    join_all(cases.map(async |case| passes.install(&allowing(case, &["on-demand", "spot"], &["2", "4"])).await)).await;
    // KWOK has no capacity shortages. Karpenter can't launch a node that exceeds the limits either.
    let used: u32 = passes.claims("shortage").await[0]["status"]["capacity"]["cpu"].as_str().unwrap().parse().unwrap();
    passes.install(&allowing("shortage", &["on-demand"], &["2", "4"]).limits(json!({"cpu": (used + 3).to_string()}))).await;
    let on_spot = json!({"karpenter.sh/nodepool": "beside-spot", CAPACITY_TYPE_LABEL: "spot"});
    passes.deploy(&Workload::new("neighbor", "beside-spot").cpu("100m").without_budget().pod_spec("nodeSelector", on_spot)).await;

    let recommended = json!({"required": ["kubernetes.io/arch"], "preferred": [ZONE_LABEL]});
    passes.apply(&cases.map(|case| by_placeholder(case).with("surge.matchNodeRequirements", recommended.clone()))).await;
    passes.request(&old.join(" ")).await;
    passes.until_totals(&cases.map(|case| (case, json!({"success": 1})))).await;

    let capacity_types = join_all(workloads[..4].iter().map(|workload| label_of_node(&passes, workload, CAPACITY_TYPE_LABEL))).await;
    assert_eq!(capacity_types, ["on-demand", "on-demand", "on-demand", "spot"]);
    assert_eq!(label_of_node(&passes, &workloads[4], CPU_LABEL).await, "2");
}
