use serde_json::{Value, json};

use super::*;
use crate::testing::fleet::{merged, owned, requiring, resources, term, typed};

fn pod(spec: Value) -> Pod {
    typed(&json!({"metadata": {"name": "web-1", "namespace": "shop"}, "spec": spec}))
}

/// A running Pod of 1 cpu; `more` is merged over it.
fn one_cpu(more: Value) -> Pod {
    typed(&merged(json!({"metadata": {}, "spec": {"containers": [asks("a", "1")]}, "status": {"phase": "Running"}}), &more))
}

fn effective(spec: Value) -> Resources {
    effective_requests(&pod(spec)).unwrap()
}

fn asks(name: &str, cpu: &str) -> Value {
    json!({"name": name, "resources": {"requests": {"cpu": cpu}}})
}

fn sidecar(name: &str, cpu: &str) -> Value {
    json!({"name": name, "restartPolicy": "Always", "resources": {"requests": {"cpu": cpu}}})
}

#[test]
fn sidecars_run_beside_the_containers_and_beside_later_init_containers() {
    for (containers, first, cpu) in [
        (vec![asks("a", "100m"), asks("b", "0.1")], vec![sidecar("s", "100m")], "300m"),
        (vec![asks("a", "1")], vec![sidecar("s", "500m"), asks("i", "2")], "2500m"),
        (vec![asks("a", "1")], vec![asks("i", "2"), sidecar("s", "500m")], "2"),
        (vec![asks("a", "3")], vec![asks("i", "2"), asks("j", "2")], "3"),
    ] {
        assert_eq!(effective(json!({"containers": containers, "initContainers": first})), resources(&[("cpu", cpu)]));
    }
}

#[test]
fn overhead_comes_on_top() {
    let spec = json!({"containers": [asks("a", "1")], "overhead": {"cpu": "250m", "memory": "120Mi"}});
    assert_eq!(effective(spec), resources(&[("cpu", "1250m"), ("memory", "120Mi")]));
}

#[test]
fn the_pods_own_resources_replace_the_sum_where_they_count() {
    let spec = json!({
        "containers": [{"name": "a", "resources": {"requests": {"cpu": "1", "memory": "1Gi", "example.com/gpu": "1"}}}],
        "resources": {"requests": {"cpu": "3", "hugepages-2Mi": "4Mi", "example.com/gpu": "5"}},
        "overhead": {"cpu": "100m"},
    });
    assert_eq!(effective(spec), resources(&[("cpu", "3100m"), ("memory", "1Gi"), ("example.com/gpu", "1"), ("hugepages-2Mi", "4Mi")]));
}

#[test]
fn a_resized_container_counts_with_the_most_it_may_hold() {
    let resized = |reason: &str| -> Pod {
        typed(&json!({
            "metadata": {"name": "web-1"},
            "spec": {"containers": [asks("a", "64")]},
            "status": {
                "conditions": [{"type": "PodResizePending", "status": "True", "reason": reason}],
                "containerStatuses": [{
                    "name": "a", "resources": {"requests": {"cpu": "1"}}, "allocatedResources": {"cpu": "2"},
                }],
            },
        }))
    };
    assert_eq!(effective_requests(&resized("Deferred")), Ok(resources(&[("cpu", "64")])));
    assert_eq!(effective_requests(&resized("Infeasible")), Ok(resources(&[("cpu", "2")])));
}

#[test]
fn only_pods_that_need_another_node_are_summed() {
    let phase = |phase: &str| json!({"status": {"phase": phase}});
    let pods = [
        owned("apps/v1", "ReplicaSet"),
        phase("Pending"),
        json!({"metadata": {"deletionTimestamp": "2026-12-05T02:00:00Z"}}),
        owned("apps/v1", "DaemonSet"),
        owned("v1", "Node"),
        json!({"metadata": {"annotations": {"kubernetes.io/config.mirror": "x"}}}),
        phase("Succeeded"),
        phase("Failed"),
    ]
    .map(one_cpu);
    assert_eq!(requests(&pods), Ok(resources(&[("cpu", "3")])));
    assert_eq!(daemonset_requests(&pods), Ok(resources(&[("cpu", "1")])));
}

/// The Node's name and its hostname label differ.
#[test]
fn pods_that_name_their_nodes_are_not_summed() {
    const NAME: &str = "ip-10-0-0-7.rack3.building-two.example-corporation.internal.example.org";
    const HOST: &str = "ip-10-0-0-7";
    let required = |terms: &[Value]| json!({"affinity": requiring(terms)});
    let host_in = |hosts: &[&str]| term("kubernetes.io/hostname", "In", hosts);
    let name_in = |name: &str| json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [name]}]});
    let zone = term("topology.kubernetes.io/zone", "In", &["c"]);
    let counted = |spec: Value| requests(&[one_cpu(json!({"spec": spec}))]).unwrap() == resources(&[("cpu", "1")]);

    for (pinned, spec) in [
        (true, json!({"nodeSelector": {"kubernetes.io/hostname": HOST}})),
        (true, required(&[name_in(NAME)])),
        (true, required(&[host_in(&[HOST])])),
        (true, required(&[host_in(&[HOST]), name_in(NAME)])),
        (true, required(&[host_in(&[HOST]), json!({})])),
        (false, json!({})),
        (true, required(&[host_in(&[HOST, "other"])])),
        (false, required(&[host_in(&[HOST]), zone])),
        (true, required(&[name_in(NAME), name_in("other")])),
        (false, required(&[json!({})])),
        (false, required(&[])),
    ] {
        assert_eq!(counted(spec.clone()), !pinned, "{spec}");
    }
}

#[test]
fn an_unreadable_quantity_names_pod_and_path_and_is_never_0() {
    let error = |spec: Value| effective_requests(&pod(spec)).unwrap_err().to_string();
    assert_eq!(
        error(json!({"containers": [asks("a", "1"), asks("b", "1 Gi")]})),
        r#"Pod shop/web-1: spec.containers[1].resources.requests.cpu: "1 Gi" is not a valid quantity"#
    );
    let gpu = json!({"name": "i", "resources": {"requests": {"example.com/gpu": ""}}});
    assert_eq!(
        error(json!({"containers": [], "initContainers": [gpu]})),
        r#"Pod shop/web-1: spec.initContainers[0].resources.requests['example.com/gpu']: "" is not a valid quantity"#
    );
    assert_eq!(
        error(json!({"containers": [], "overhead": {"cpu": "x"}})),
        r#"Pod shop/web-1: spec.overhead.cpu: "x" is not a valid quantity"#
    );
}

#[test]
fn a_quantity_below_0_is_none_and_takes_no_room_from_others() {
    let pods = ["2", "-500m"].map(|cpu| pod(json!({"containers": [asks("a", cpu)]})));
    let error = requests(&pods).unwrap_err().to_string();
    assert!(error.ends_with("spec.containers[0].resources.requests.cpu: -500m (below 0) is not a valid quantity"), "{error}");
}
