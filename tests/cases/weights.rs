//! What `check` says about NodePools that share Pods by weight.

use serde_json::{Value, json};

use crate::{program::fed, reading::pool};

#[test]
fn check_only_counts_an_overflow_in_which_a_replacement_can_launch() {
    let window = json!({"timezone": "UTC", "days": ["Mon-Sun"], "start": "01:00", "end": "05:00"});
    let spec = json!({"nodePoolSelector": {"matchLabels": {"rotate": "yes"}}, "maintenanceWindows": [window]});
    let policy = json!({"apiVersion": "noderotation.io/v1alpha1", "kind": "RotationPolicy", "metadata": {"name": "nights"}, "spec": spec});
    let governed = |name: &str, class: &str, patch: Value| {
        let mut pool = pool(name);
        pool["metadata"]["labels"] = json!({"rotate": "yes"});
        pool["spec"]["template"]["spec"]["nodeClassRef"] = json!({"group": "karpenter.k8s.aws", "kind": "EC2NodeClass", "name": class});
        json_patch::merge(&mut pool, &patch);
        pool
    };
    let prepaid = governed("prepaid", "default", json!({"spec": {"weight": 50, "limits": {"cpu": 64}}}));
    let check = |rest: Value| fed("check --at 2026-12-01 -", format!("{policy}\n---\n{prepaid}\n---\n{rest}"));
    check(governed("rest", "default", json!({}))).exits(0).never_says("FullPoolOverflows");
    check(governed("rest", "other", json!({}))).exits(0).prints("FullPoolOverflows");
    check(governed("rest", "default", json!({"metadata": {"labels": null}}))).exits(0).prints("FullPoolOverflows");
}
