//! Tenants with very large Pods and budgets can't use up the memory or the time of a pass.

use control_plane::{one_in, peak_memory};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::{
    passes::Passes,
    policy::policy,
    pools::{fill, pool},
    shell::Pass,
};

/// Each has a namespace, and Pods on the only node of a pool of the same name.
const TENANTS: [&str; 3] = ["budgets", "pods", "terms"];

fn objects(tenant: &str, node: &Value) -> Vec<Value> {
    let pod = |number: usize, args: Value, affinity: Value| {
        let spec = json!({"nodeName": node, "affinity": affinity, "containers": [{"name": "c", "image": "x", "args": args}]});
        let owner = json!({"apiVersion": "example.com/v1", "kind": "App", "name": "app", "uid": "u", "controller": true});
        let metadata = json!({"name": format!("p{number}"), "namespace": tenant, "ownerReferences": [owner]});
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    };
    let budget = |number| {
        let metadata = json!({"name": format!("b{number}"), "namespace": tenant, "annotations": {"note": "x".repeat(250_000)}});
        json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": metadata, "spec": {"maxUnavailable": 1}})
    };
    let affinity = |pod| {
        let term =
            |term| json!({"matchExpressions": [{"key": "kubernetes.io/os", "operator": "NotIn", "values": [format!("{pod}-{term}")]}]});
        json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": (0..15_000).map(term).collect::<Value>()}}})
    };
    match tenant {
        "budgets" => (0..1000 / one_in(15)).map(budget).chain([pod(0, json!([]), json!({}))]).collect(),
        "pods" => (0..100 / one_in(10)).map(|number| pod(number, json!(["x".repeat(1_200_000)]), json!({}))).collect(),
        _ => (0..4 / one_in(2)).map(|number| pod(number, json!([]), affinity(number))).collect(),
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn another_pool_rotates_beside_very_large_objects() {
    let passes = Passes::quick().await.with(&["--log-format", "json"]);
    let (plane, pools) = (&passes.plane, [&TENANTS[..], &["web"]].concat());
    join_all(pools.iter().map(async |name| fill(plane, &pool(name), 1, 1).await)).await;
    for tenant in TENANTS {
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": tenant}});
        let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default", "namespace": tenant}});
        plane.apply_objects(&[namespace, account]).await.unwrap();
    }
    // They would work on these objects for much longer than the pass.
    plane.stop_karpenter();
    plane.stop_controllers();
    for tenant in TENANTS {
        plane.apply_objects(&objects(tenant, &passes.claims(tenant).await[0]["status"]["nodeName"])).await.unwrap();
    }
    plane.apply_objects(&pools.iter().map(|name| policy(name)).collect::<Vec<_>>()).await.unwrap();

    let child = passes.command().spawn().unwrap();
    let memory = peak_memory(child.id().unwrap());
    let pass = Pass::of(child.wait_with_output().await.unwrap());
    let memory = memory.join().unwrap() >> 20;
    println!("the pass took {memory} MiB");
    assert!((1..256).contains(&memory), "{memory} MiB");
    assert!(pass.code == Some(0) && passes.anchor("web").await.is_some(), "{}", pass.log);
    for tenant in TENANTS {
        assert_eq!(passes.anchor(tenant).await, None, "{}", pass.log);
    }
    for owner in ["namespace budgets", "NodePool pods", "namespace terms"] {
        assert!(pass.log.contains(&format!("look for very large objects in {owner}")), "{}", pass.log);
    }
}
