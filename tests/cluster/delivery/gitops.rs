//! What survives an apply by Flux or Argo CD, as `docs/gitops.md` describes, with `kubectl` in the place of these tools.

use std::path::Path;

use control_plane::{ControlPlane, Options, Pool};
use serde_json::{Value, json};

use super::{
    commands::{RunBy, of_page},
    root,
};
use crate::{
    pools::name,
    shell::{Finish, bash, program},
};

const POOL: &str = "/apis/karpenter.sh/v1/nodepools/web";
const OURS: &str = "noderotation";
const BY_KUBECTL: &str = "annotate nodepool web noderotation.io/freeze=2099-01-01T00:00:00Z";

/// The pool has counters, and a node that is due.
pub async fn stops_survive_as_documented(plane: &ControlPlane, pool: &Pool, operator: &Path) {
    let manifest = pool.objects().remove(1);
    let in_git = manifest.to_string();
    let kubectl = async |line: &str| plane.run_kubectl(&line.split(' ').collect::<Vec<_>>(), &in_git).await.unwrap();
    let program = async |line| program(operator, line).finish().await.succeeded().said();
    let kept = async || {
        let pool = plane.read(POOL).await.unwrap();
        ["totals", "freeze"].map(|key| pool["metadata"]["annotations"][format!("noderotation.io/{key}")].is_string())
    };
    let flux = async || apply_as_flux(plane, &manifest).await;

    kubectl(BY_KUBECTL).await;
    program("run").await;
    apply(plane, &manifest).await;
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

#[tokio::test(flavor = "multi_thread")]
async fn printed_commands_give_labels_an_owner_that_flux_leaves_alone() {
    let plane = ControlPlane::start(Options::default()).await.unwrap();
    let run = |script: &str| bash(&plane, plane.directory(), script).succeeded();
    let manifest = Pool::new("web").objects().remove(1);
    apply(&plane, &manifest).await;
    run("kubectl create namespace shop");

    let of_pages = ["policies", "workloads"].map(|page| of_page(&root(), &format!("docs/{page}.md"), RunBy::ControlPlane));
    for command in of_pages.concat().iter().filter(|command| command.starts_with("kubectl label")) {
        run(&command.replace("POOL", "web"));
    }

    assert_eq!(owners(&plane.read("/api/v1/namespaces/shop").await.unwrap(), "/f:metadata/f:labels/f:noderotation.io~1move"), [OURS]);
    apply_as_flux(&plane, &manifest).await;
    assert_eq!(owners(&plane.read(POOL).await.unwrap(), "/f:metadata/f:labels/f:rotation-policy"), [OURS]);
}

/// Returns the field managers of a field, given as a JSON pointer into `fieldsV1`.
fn owners(object: &Value, field: &str) -> Vec<String> {
    let entries = object["metadata"]["managedFields"].as_array().unwrap().iter();
    entries.filter(|entry| entry["fieldsV1"].pointer(field).is_some()).map(|entry| entry["manager"].as_str().unwrap().into()).collect()
}

fn path_of(pool: &Value) -> String {
    format!("/apis/karpenter.sh/v1/nodepools/{}", name(pool))
}

async fn apply(plane: &ControlPlane, pool: &Value) {
    let arguments = ["apply", "--server-side", "--force-conflicts", "--field-manager=kustomize-controller", "-f", "-"];
    plane.run_kubectl(&arguments, &pool.to_string()).await.unwrap();
}

/// Flux makes the fields of each manager named kubectl… its own. Its next apply then removes them.
async fn apply_as_flux(plane: &ControlPlane, pool: &Value) {
    let mut managers = plane.read(&path_of(pool)).await.unwrap()["metadata"]["managedFields"].as_array().unwrap().clone();
    managers.retain(|entry| entry["manager"] != "kustomize-controller");
    for entry in managers.iter_mut().filter(|entry| entry["manager"].as_str().unwrap().starts_with("kubectl")) {
        (entry["manager"], entry["operation"]) = (json!("kustomize-controller"), json!("Apply"));
    }
    let patch = json!({"metadata": {"managedFields": managers}}).to_string();
    plane.run_kubectl(&["patch", "nodepool", &name(pool), "--type=merge", "-p", &patch], "").await.unwrap();
    apply(plane, pool).await;
}
