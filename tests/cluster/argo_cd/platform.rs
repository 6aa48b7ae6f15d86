//! A user's cluster before the installation, with its NodePools and workloads in Git. The NodePool `web` has two nodes
//! and the README's policy. `tools` has a policy of its own, and no nodes yet.

use control_plane::{ArgoCd, ControlPlane, Options, Pool, Workload};
use serde_json::Value;

use super::applications::{Applications, SERVER_SIDE, sync_policy};
use crate::{
    delivery::{blocks, root},
    deploy_tools::installed,
    installed::unmanaged_node,
    policy::{With, by_placeholder},
    pools::pool,
};

/// The single replicas of `web`, one on each node.
pub const SINGLES: [&str; 2] = ["cart", "search"];
/// The directory of the policies, as in the guide's ApplicationSet.
pub const POLICY_DIRECTORY: &str = "noderotation";

pub async fn start() -> (ControlPlane, ArgoCd) {
    let plane = ControlPlane::start(Options::default()).await.unwrap();
    let [programs, renderers @ ..] = ["argo-cd", "helm3", "kustomize"].map(|tool| installed(tool).join("bin"));
    let argo_cd = ArgoCd::start(&plane, &programs, &renderers).await.unwrap();
    plane.apply_objects(&[unmanaged_node("system")]).await.unwrap();

    let apps = Applications(&plane);
    apps.write("nodepools/web.yaml", &with_drift_budget(&pool("web")));
    apps.write("nodepools/tools.yaml", &pool("tools").objects());
    apps.write("shop/deployments.yaml", &SINGLES.map(|name| deployment(Workload::new(name, "web").cpu("5"), None)));
    write_policies(&apps);
    apps.run("git init");
    apps.commit().await;
    apps.apply("nodepools", sync_policy(&[SERVER_SIDE])).await;
    apps.apply("shop", sync_policy(&[])).await;
    apps.until_synced_and_healthy("shop").await;
    apps.run("kubectl label namespace default noderotation.io/move=rollout");
    (plane, argo_cd)
}

/// Returns the first block of YAML on a page that contains this text.
pub fn snippet(page: &str, text: &str) -> Value {
    serde_yaml_ng::from_str(blocks(&root().join(page), "yaml").iter().find(|block| block.contains(text)).unwrap()).unwrap()
}

pub fn with_drift_budget(pool: &Pool) -> Vec<Value> {
    let mut objects = pool.objects();
    json_patch::merge(&mut objects[1], &snippet("README.md", "reasons: [Drifted]"));
    objects
}

/// Returns the workload's Deployment, with this value for `annotations` in its Pod template, or without that key.
pub fn deployment(workload: Workload, annotations: Option<Value>) -> Value {
    let mut deployment = workload.without_budget().objects().remove(0);
    let metadata = deployment["spec"]["template"]["metadata"].as_object_mut().unwrap();
    match annotations {
        Some(value) => metadata.insert("annotations".into(), value),
        None => metadata.remove("annotations"),
    };
    deployment
}

/// Writes both policies, with a window that is always open and without pauses.
fn write_policies(apps: &Applications<'_>) {
    let tools = by_placeholder("tools");
    let web = snippet("README.md", "# policies.yaml").with("maintenanceWindows", tools["spec"]["maintenanceWindows"].clone());
    apps.write(&format!("{POLICY_DIRECTORY}/policies.yaml"), &[web.with("surge.cooldownAfter", "0s"), tools]);
}
