//! Tests in which the shipped CronJob decides when and where passes run, in real minutes. They mostly wait, so
//! `make verify PART=installed` runs them side by side.

mod bad_nodes;
mod consolidation;
mod kubelet;
mod night;

use control_plane::{Options, Workload};
use serde_json::{Value, json};

use crate::{
    delivery::{installation, kustomizations::over},
    passes::Passes,
};

/// Starts a control plane without the CronJob, so that a test can create its nodes first.
async fn start() -> Passes {
    Passes::start(Options::default()).await
}

/// A folder with what `init` chooses for most clusters: the base and rollouts.
pub fn as_in_readme() -> tempfile::TempDir {
    let folder = over("base");
    std::fs::write(folder.path().join("kustomization.yaml"), installation::kustomization()).unwrap();
    folder
}

/// An empty Node that Karpenter doesn't manage. Passes prefer it.
pub fn unmanaged_node(name: &str) -> Value {
    let labels = json!({"kubernetes.io/os": "linux", "kubernetes.io/hostname": name});
    json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels, "annotations": {"kwok.x-k8s.io/node": "fake"}}})
}

/// A single replica without a PDB.
fn single(name: &str, pool: &str, cpu: &str) -> Workload {
    Workload::new(name, pool).cpu(cpu).without_budget()
}

/// Runs the workload as a StatefulSet, which can't move by a rollout.
pub async fn deploy_stateful(passes: &Passes, workload: &Workload) {
    let mut set = workload.objects().remove(0);
    set["kind"] = json!("StatefulSet");
    passes.apply(&[set]).await;
    passes.plane.wait_for_pods(workload).await.unwrap();
}
