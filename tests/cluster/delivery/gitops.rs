//! The table "Flux and Argo CD" of `docs/gitops.md`, with `kubectl` in the place of these tools.

use std::path::Path;

use control_plane::{ControlPlane, Pool};
use serde_json::json;

use crate::shell::{Finish, program};

const POOL: &str = "/apis/karpenter.sh/v1/nodepools/web";
const BY_KUBECTL: &str = "annotate nodepool web noderotation.io/freeze=2099-01-01T00:00:00Z";

/// The pool has counters, and a node that is due.
pub async fn stops_survive_as_documented(plane: &ControlPlane, pool: &Pool, operator: &Path) {
    let in_git = pool.objects()[1].to_string();
    let kubectl = async |line: &str| plane.run_kubectl(&line.split(' ').collect::<Vec<_>>(), &in_git).await.unwrap();
    let program = async |line| program(operator, line).finish().await.succeeded().said();
    let kept = async || {
        let pool = plane.read(POOL).await.unwrap();
        ["totals", "freeze"].map(|key| pool["metadata"]["annotations"][format!("noderotation.io/{key}")].is_string())
    };
    let apply = async || kubectl("apply --server-side --force-conflicts --field-manager=kustomize-controller -f -").await;
    // Flux makes the fields of each manager named kubectl… its own. Its next apply then removes them.
    let flux = async || {
        let mut managers = plane.read(POOL).await.unwrap()["metadata"]["managedFields"].as_array().unwrap().clone();
        managers.retain(|entry| entry["manager"] != "kustomize-controller");
        for entry in managers.iter_mut().filter(|entry| entry["manager"].as_str().unwrap().starts_with("kubectl")) {
            (entry["manager"], entry["operation"]) = (json!("kustomize-controller"), json!("Apply"));
        }
        kubectl(&format!("patch nodepool web --type=merge -p {}", json!({"metadata": {"managedFields": managers}}))).await;
        apply().await;
    };

    kubectl(BY_KUBECTL).await;
    program("run").await;
    apply().await;
    assert_eq!(kept().await, [true, true]);
    flux().await;
    assert_eq!(kept().await, [true, false]);
    assert!(program("status").await.contains("until further notice was removed early"));
    program("run").await;
    assert_eq!(kubectl("get events -n default --field-selector reason=FreezeRemoved -o name").await.lines().count(), 1);

    kubectl(&format!("{BY_KUBECTL} --field-manager=noderotation")).await;
    flux().await;
    assert_eq!(kept().await, [true, true]);
    program("freeze web --yes").await;
    program("freeze --all --yes").await;
    flux().await;
    let kinds = "--prune-allowlist=karpenter.sh/v1/NodePool --prune-allowlist=coordination.k8s.io/v1/Lease";
    kubectl(&format!("apply -n node-rotation-system --prune --all {kinds} -f -")).await;
    assert_eq!(kept().await, [true, true]);

    // Karpenter's write of the status between kubectl's read and write would be a conflict.
    plane.stop_karpenter();
    kubectl("replace -f -").await;
    assert_eq!(kept().await, [false, false]);
    assert!(program("run").await.contains("all NodePools are paused"));
    assert_eq!(kubectl("get nodes -l noderotation.io/marked -o name").await, "");
}
