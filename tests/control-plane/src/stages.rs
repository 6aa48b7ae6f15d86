//! The configuration of kwok: when Nodes and Pods become Ready, and the answers of their kubelets.

use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use crate::error::{Attempt, Error};
use crate::options::{Kubelet, Options};
use crate::programs::Programs;

/// A Node with this label registers, but never becomes Ready. Karpenter copies labels from the template of a NodePool
/// to its Nodes. A Pod with it never starts.
pub const NEVER_READY_LABEL: &str = "control-plane.test/never-ready";

/// A Pod with this label has work left: it neither completes nor ends its termination.
pub const BUSY_LABEL: &str = "control-plane.test/busy";

/// The seconds that a Pod with this annotation takes longer than others to become Ready.
pub const SLOW_START_ANNOTATION: &str = "control-plane.test/slow-start";

/// A duration, such as `45s`: for a Node until it is Ready, and for a Pod from its deletion until it is gone.
pub const DELAY_ANNOTATION: &str = "control-plane.test/delay";

/// kwok deletes a Pod by its name, after each change. Without a delay, it would also delete the successor in a StatefulSet.
const POD_STOP: Duration = Duration::from_millis(300);

const STAGE_FILES: [&str; 4] =
    ["stages/node/node-initialize.yaml", "stages/pod/pod-ready.yaml", "stages/pod/pod-complete.yaml", "stages/pod/pod-delete.yaml"];

/// Writes the configuration of kwok: its own fast stages, with our delays, and only some Nodes that become Ready.
pub(crate) fn write(path: &Path, programs: &Programs, options: &Options, nodes_held: bool) -> Result<(), Error> {
    let mut documents = String::new();
    for name in STAGE_FILES {
        let mut stage = read(&programs.file(name))?;
        adapt(&mut stage, options, nodes_held);
        documents.push_str(&format!("---\n{stage:#}\n")); // JSON is YAML
    }
    for document in heartbeats().into_iter().chain(options.kubelet.iter().flat_map(answers)) {
        documents.push_str(&format!("---\n{document:#}\n"));
    }
    std::fs::write(path, documents).attempt(format!("write {}", path.display()))
}

/// A kubelet writes to its Node now and then. Without that, Karpenter 1.0 may overlook a Ready Node on a busy machine.
fn heartbeats() -> [Value; 2] {
    let unregistered = [json!({"key": ".spec.taints.[].key", "operator": "In", "values": ["karpenter.sh/unregistered"]})];
    let uninitialized = [
        json!({"key": ".metadata.labels[\"karpenter.sh/registered\"]", "operator": "Exists"}),
        json!({"key": ".metadata.labels[\"karpenter.sh/initialized\"]", "operator": "DoesNotExist"}),
    ];
    // The second is seldom, because a Node with a startup taint may stay uninitialized for the whole test.
    [heartbeat("node-registration", &unregistered, 3), heartbeat("node-initialization", &uninitialized, 30)]
}

/// kwok decides before the delay, so the `resourceVersion` prevents a write to a Node that has changed by then.
fn heartbeat(name: &str, expressions: &[Value], seconds: u64) -> Value {
    let ready = json!({"key": ".status.conditions.[] | select( .type == \"Ready\" ) | .status", "operator": "In", "values": ["True"]});
    let patch = "{resourceVersion: {{ .metadata.resourceVersion | Quote }}, annotations: {control-plane.test/written: {{ Now | Quote }}}}";
    json!({
        "apiVersion": "kwok.x-k8s.io/v1alpha1", "kind": "Stage", "metadata": {"name": name},
        "spec": {
            "resourceRef": {"apiGroup": "v1", "kind": "Node"},
            "selector": {"matchExpressions": ([expressions, &[ready]].concat())},
            "delay": {"durationMilliseconds": seconds * 1000},
            "next": {"patches": [{"root": "metadata", "type": "merge", "template": patch}]},
        },
    })
}

/// The answers of kwok to requests for logs and ports.
fn answers(kubelet: &Kubelet) -> [Value; 2] {
    let answer = |kind: &str, spec: Value| json!({"apiVersion": "kwok.x-k8s.io/v1alpha1", "kind": kind, "metadata": {"name": "every-pod"}, "spec": spec});
    let (port, target) = kubelet.forward;
    [
        answer("ClusterLogs", json!({"logs": [{"logsFile": kubelet.log}]})),
        answer("ClusterPortForward", json!({"forwards": [{"ports": [port], "target": {"port": target, "address": "127.0.0.1"}}]})),
    ]
}

fn read(path: &Path) -> Result<Value, Error> {
    let text = std::fs::read_to_string(path).attempt(format!("read {}", path.display()))?;
    serde_yaml_ng::from_str(&text).attempt(format!("read {}", path.display()))
}

fn adapt(stage: &mut Value, options: &Options, nodes_held: bool) {
    let bound =
        r#"(((.status.conditions // []) | map(select(.type == "PodScheduled")) | .[0].lastTransitionTime) // .metadata.creationTimestamp)"#;
    let name = stage["metadata"]["name"].clone();
    match name.as_str() {
        Some("node-initialize") => {
            require(stage, json!({"key": format!(".metadata.labels[\"{NEVER_READY_LABEL}\"]"), "operator": "DoesNotExist"}));
            delay_by_annotation(stage, Duration::ZERO);
            if nodes_held {
                // No Node meets this.
                require(stage, json!({"key": ".metadata.name", "operator": "DoesNotExist"}));
            }
        }
        Some("pod-ready") => {
            require(stage, json!({"key": format!(".metadata.labels[\"{NEVER_READY_LABEL}\"]"), "operator": "DoesNotExist"}));
            delay(stage, bound, options.pod_ready_delay);
        }
        name => {
            if name == Some("pod-delete") {
                delay_by_annotation(stage, POD_STOP);
                // The API server removes a Pod without a grace period itself. kwok may still schedule its own deletion
                // (`pkg/kwok/controllers/pod_controller.go`), which would hit a new placeholder of the same name.
                require(stage, json!({"key": ".metadata.deletionGracePeriodSeconds | select(. > 0)", "operator": "Exists"}));
            }
            require(stage, json!({"key": format!(".metadata.labels[\"{BUSY_LABEL}\"]"), "operator": "DoesNotExist"}));
        }
    }
}

fn require(stage: &mut Value, expression: Value) {
    if let Some(expressions) = stage["spec"]["selector"]["matchExpressions"].as_array_mut() {
        expressions.push(expression);
    }
}

/// Delays a stage until `delay` after a time in the object itself. `durationMilliseconds` would start again with each
/// change of the object. So a Pod that gets annotations often would never be Ready.
fn delay(stage: &mut Value, since: &str, delay: Duration) {
    if delay.is_zero() {
        return;
    }
    let whole_seconds = delay.as_secs() + 1; // timestamps are cut to seconds: never too early
    let more = format!("(.metadata.annotations[\"{SLOW_START_ANNOTATION}\"] // \"0\" | tonumber)");
    stage["spec"]["delay"] = json!({
        "durationMilliseconds": delay.as_millis(),
        "durationFrom": {"expressionFrom": format!("({since} | fromdate) + {whole_seconds} + {more} | todate")},
    });
}

fn delay_by_annotation(stage: &mut Value, default: Duration) {
    let duration = format!(".metadata.annotations[\"{DELAY_ANNOTATION}\"]");
    stage["spec"]["delay"] = json!({"durationMilliseconds": default.as_millis(), "durationFrom": {"expressionFrom": duration}});
}
