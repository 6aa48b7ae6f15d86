//! The steps "With Flux or Argo CD" of `docs/uninstall.md`.

use serde_json::Value;

use super::{applications::Applications, platform::POLICY_DIRECTORY};
use crate::{
    delivery::removal::{documented, installed},
    passes::Passes,
    pools::{large, pool},
};

/// How a placeholder, a cordon, a taint, a protected node and the drift budget appear in the objects.
const TRACES: [&str; 5] = ["noderotation-surge-", "\"unschedulable\"", "PreferNoSchedule", "karpenter.sh/do-not-disrupt", "Drifted"];

/// `application` has the policies, and `delete` are kubectl's arguments for the last step.
pub async fn during_a_rotation(passes: &Passes, application: &str, delete: &str) {
    let (apps, manual) = (Applications(&passes.plane), documented());
    // Two nodes are spared the taint, so it takes a third.
    let third = large("web", 1).without_budget();
    passes.deploy(&third).await;
    passes.plane.wait_for_pods(&third).await.unwrap();
    passes.plane.hold_new_nodes().unwrap();
    passes.operator("rotate --yes --pool web").await.succeeded();
    passes.until("a rotation waits for its replacement node", async || traces(passes).await == TRACES).await;

    // If the directory disappears with its last file, nothing is pruned, and the manual's check shows that.
    apps.run(&format!("rm {POLICY_DIRECTORY}/policies.yaml"));
    apps.commit().await;
    apps.until_reports(application, "app path does not exist").await;
    assert_ne!(apps.run(&manual.policies_left), "");

    apps.run(&format!("touch {POLICY_DIRECTORY}/.gitkeep"));
    let mut web = pool("web").objects();
    web[1]["spec"]["template"] = passes.pool("web").await["spec"]["template"].take();
    apps.write("nodepools/web.yaml", &web);
    apps.commit().await;
    apps.until_synced_and_healthy("nodepools").await;
    passes.wait_for("the policies are pruned", async || apps.run(&manual.policies_left).is_empty()).await;
    passes.until("nothing is in flight", async || apps.run(&manual.left.join("\n")).is_empty()).await;
    passes.assert_rights_sufficed();

    passes.kubectl(delete).await;
    apps.until(application, "is deleted", Value::is_null).await;
    passes.wait_for("noderotation is removed", async || installed(passes).await.iter().all(|object| may_remain(object))).await;
    assert_eq!(traces(passes).await, [""; 0]);
}

/// Argo CD deletes no CRD, and the chart contains neither the namespace nor the Lease.
fn may_remain(object: &str) -> bool {
    ["CustomResourceDefinition ", "Namespace ", "Lease "].iter().any(|kind| object.starts_with(kind))
}

async fn traces(passes: &Passes) -> Vec<&'static str> {
    let mut text = passes.placeholders().await.concat();
    for object in [passes.items("/api/v1/nodes").await, passes.items("/apis/karpenter.sh/v1/nodepools").await].concat() {
        text += &object["spec"].to_string();
        text.extend(object["metadata"]["annotations"].as_object().unwrap().keys().map(String::as_str));
    }
    TRACES.into_iter().filter(|trace| text.contains(trace)).collect()
}
