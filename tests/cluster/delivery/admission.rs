//! The shipped admission policies refuse changes that RBAC allows to a stolen token, and allow those of a pass.

use std::time::Duration;

use control_plane::ControlPlane;
use noderotation_core::api::keys;
use serde_json::{Value, json};

use super::kustomizations::{over, with_lines, without_karpenter};
use crate::{
    passes::Passes,
    pools::{large, pool},
};

const SPEC: &str = "spec must not be changed";
const METADATA: &str = "metadata.finalizers and metadata.ownerReferences must not be changed";
const KEYS: &str = "metadata.annotations and metadata.labels must not be changed";

/// The kind of an object, a patch, and a part of the answer. Changes of a NodeClaim's spec are missing, because
/// Karpenter's CRD refuses them for everybody.
fn patches() -> [(&'static str, Value, &'static str); 18] {
    let beside_the_default = |budget: Value| json!({"spec": {"disruption": {"budgets": [{"nodes": "10%"}, budget]}}});
    let of_earlier_version = json!({"nodes": "0", "reasons": ["Drifted"], "schedule": "* * * * *", "duration": "7997h37m0s"});
    [
        ("nodepools", beside_the_default(json!({"nodes": "0", "reasons": ["Drifted"]})), SPEC),
        ("nodepools", beside_the_default(of_earlier_version), SPEC),
        ("nodepools", json!({"metadata": {"annotations": {keys::DRIFT_BUDGETS: r#"[{"nodes":"10%"}]"#}}}), "may only be removed"),
        ("nodeclaims", json!({"metadata": {"annotations": {keys::HASH: "1"}}}), KEYS),
        ("nodeclaims", json!({"metadata": {"annotations": {keys::HASH: null}}}), KEYS),
        ("nodes", json!({"spec": {"taints": [{"key": "a", "effect": "NoExecute"}]}}), SPEC),
        ("nodes", json!({"metadata": {"finalizers": null}}), METADATA),
        ("nodes", json!({"metadata": {"labels": {"team": "a"}}}), KEYS),
        ("nodes", json!({"metadata": {"labels": {"karpenter.sh/nodepool": null}}}), KEYS),
        ("nodes", json!({"spec": {"taints": [{"key": "noderotation.io/due", "effect": "NoExecute"}]}}), SPEC),
        ("nodepools", json!({"spec": {"disruption": {"budgets": [{"nodes": "100%"}]}}}), SPEC),
        ("nodepools", json!({"spec": {"disruption": {"consolidateAfter": "0s"}}}), SPEC),
        ("nodepools", json!({"metadata": {"annotations": {"karpenter.sh/nodepool-hash": "1"}}}), KEYS),
        ("nodepools", json!({"spec": {"weight": 7}}), SPEC),
        ("nodepools", json!({"spec": {"limits": null}}), SPEC),
        ("nodepools", json!({"metadata": {"annotations": {"team": "a"}}}), KEYS),
        ("nodeclaims", json!({"metadata": {"finalizers": ["example.com/a"]}}), METADATA),
        (
            "nodeclaims",
            json!({"metadata": {"annotations": {"karpenter.sh/nodeclaim-termination-timestamp": "2026-01-01T00:00:00Z"}}}),
            KEYS,
        ),
    ]
}

/// A field of a Pod's spec, its value, and a part of the answer.
fn specs() -> [(&'static str, Value, &'static str); 6] {
    let volumes = "spec.volumes may only have the types";
    let container = |field: &str, value: Value| {
        let mut container = placeholder("x")["spec"]["containers"][0].clone();
        container[field] = value;
        json!([container])
    };
    let variable = json!([{"name": "A", "valueFrom": {"secretKeyRef": {"name": "a", "key": "a"}}}]);
    [
        ("serviceAccountName", json!("noderotation"), "spec.serviceAccountName must be default"),
        ("automountServiceAccountToken", json!(true), volumes),
        ("volumes", json!([{"name": "a", "secret": {"secretName": "a"}}]), volumes),
        ("containers", container("env", variable), "must not read Secrets"),
        ("containers", container("envFrom", json!([{"secretRef": {"name": "a"}}])), "must not read Secrets"),
        ("priorityClassName", json!("system-node-critical"), "spec.priorityClassName must be noderotation-surge"),
    ]
}

/// The cluster has a Node, and its pool has limits.
pub async fn a_stolen_token_can_only_make_the_changes_of_a_pass(plane: &ControlPlane) {
    for (kind, patch, message) in patches() {
        let group = if kind == "nodes" { "api" } else { "apis/karpenter.sh" };
        let name = crate::pools::name(&plane.read(&format!("/{group}/v1/{kind}")).await.unwrap()["items"][0]);
        refused(plane, &["patch", kind, &name, "--type=merge", "--patch", &patch.to_string()], "", message).await;
    }
    for (field, value, message) in specs() {
        let mut pod = placeholder("x");
        pod["spec"][field] = value;
        refused(plane, &["create", "--filename=-"], &pod.to_string(), message).await;
    }
    let event = json!({
        "apiVersion": "events.k8s.io/v1", "kind": "Event", "metadata": {"name": "a", "namespace": "kube-system"},
        "eventTime": "2030-01-07T06:00:00.000000Z", "reportingController": "a", "reportingInstance": "a", "action": "A", "reason": "A",
        "type": "Normal",
    });
    refused(plane, &["create", "--filename=-"], &event.to_string(), "metadata.namespace must be default").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_pass_may_remove_what_an_earlier_version_left() {
    let passes = Passes::quick().await;
    passes.launch(&pool("web"), &large("web", 1)).await;
    refused(&passes.plane, &["label", "nodepool", "web", "a=b"], "", KEYS).await;
    let claim = passes.only_claim("web").await;
    let node = passes.node(&claim).await;
    let records = [
        (keys::MARKS, json!({"claims": {&claim: {"reason": "Age"}}})),
        (keys::MOVED, json!({"drains": {}, "protected": [claim]})),
        (keys::DRIFT_BUDGETS, json!([])),
        (keys::BUDGETS_PUT_BACK, json!({})),
    ];
    for (key, record) in records {
        passes.kubectl(&format!("annotate nodepool web {key}={record}")).await;
    }
    passes.kubectl(&format!("annotate node {node} {}=true noderotation.io/do-not-disrupt-owned=true", keys::DO_NOT_DISRUPT)).await;
    passes.kubectl(&format!("label node {node} {}=true", keys::MARKED)).await;
    passes.apply(&[placeholder(&claim)]).await;

    passes.idle(2).await;
    passes.wait_for("the placeholder is gone", async || passes.placeholders().await.is_empty()).await;
    assert_eq!(passes.leftovers().await, Vec::<String>::new());
    assert!(!passes.kubectl(&format!("get node {node} -o json")).await.contains(keys::DO_NOT_DISRUPT));
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_may_suspend_passes_but_run_no_other_image() {
    let plane = &without_karpenter().await.plane;
    plane.apply_kustomization(with_lines(over("base"), "components: [noderotation/kustomize/components/people]").path()).await.unwrap();
    let (operator, namespace) = (["--as=somebody", "--as-group=noderotation:operators"], "--namespace=node-rotation-system");
    let image = ["set", "image", "cronjob/noderotation", "noderotation=other", namespace];
    refused_as(plane, &operator, &image, "", "operators may only change spec.suspend").await;
    let mut pod = placeholder("x");
    pod["spec"]["serviceAccountName"] = json!("noderotation");
    refused_as(plane, &operator, &["create", "--filename=-"], &pod.to_string(), "operators may not start Pods").await;
    let suspend = ["patch", "cronjob/noderotation", namespace, r#"--patch={"spec":{"suspend":true}}"#];
    plane.run_kubectl(&[&suspend[..], &operator].concat(), "").await.unwrap();
    plane.run_kubectl(&[&image[..], &operator, &["--as-group=system:masters"]].concat(), "").await.unwrap();
}

async fn refused(plane: &ControlPlane, arguments: &[&str], input: &str, message: &str) {
    refused_as(plane, &["--as=system:serviceaccount:node-rotation-system:noderotation"], arguments, input, message).await;
}

/// Tries a change as an administrator, who may make it. Then tries it as this user until it is refused,
/// because a new policy takes a moment to work.
pub async fn refused_as(plane: &ControlPlane, user: &[&str], arguments: &[&str], input: &str, message: &str) {
    let arguments = [arguments, &["--dry-run=server"]].concat();
    plane.run_kubectl(&arguments, input).await.unwrap();
    let arguments = [&arguments[..], user].concat();
    let tried = async || match plane.run_kubectl(&arguments, input).await {
        Err(error) if error.0.contains(message) => Ok(true),
        other => other.map(|_| false),
    };
    plane.wait_for(message, Duration::from_secs(30), tried).await.unwrap();
}

/// A Pod that fits on no Node.
pub fn placeholder(claim: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {
            "name": "noderotation-surge-x", "namespace": keys::DEFAULT_NAMESPACE,
            "labels": {keys::SURGE_FOR: claim}, "annotations": {keys::SURGE_FOR: claim},
        },
        "spec": {
            "nodeSelector": {"no": "where"}, "automountServiceAccountToken": false, "priorityClassName": keys::SURGE_PRIORITY_CLASS,
            "securityContext": {"runAsNonRoot": true, "runAsUser": 65534, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [{"name": "pause", "image": "registry.k8s.io/pause:3.10", "securityContext": {
                "allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]},
            }, "resources": {"requests": {"cpu": "500m"}}}],
        },
    })
}
