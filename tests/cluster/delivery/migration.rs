//! Follows `docs/guides/migrate.md` during a rotation of the other controller. A chart with only a policy stands for its
//! release, and the objects are written as its version 0.6.1 leaves them.

use std::{fs, os::unix::fs::symlink, time::Duration};

use control_plane::{ControlPlane, Options};
use noderotation_core::api::time::to_annotation;
use serde_json::json;

use super::{
    commands::{RunBy, of_page},
    readers_folder, root,
};
use crate::{
    deploy_tools::installed,
    passes::{NAMESPACE, Passes},
    policy::{now, once},
    pools::pool,
    shell::bash,
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn policies_and_a_rotation_of_the_other_controller_are_taken_over() {
    let plane = ControlPlane::start(Options { pod_ready_delay: Duration::ZERO, ..Options::default() }).await.unwrap();
    let folder = readers_folder();
    symlink(installed("helm3").join("bin/helm"), folder.path().join("programs/helm")).unwrap();
    fs::write(folder.path().join("kustomization.yaml"), "resources: [noderotation/kustomize/without-cronjob]").unwrap();
    let type_in = |command: &str| bash(&plane, folder.path(), &format!("export HOME=$PWD; {command}")).succeeded().stdout;
    plane.part_filled_fleet(&pool("web"), 1).await.unwrap();
    plane.hold_new_nodes().unwrap();

    fs::write(folder.path().join("policy.json"), once("web").to_string()).unwrap();
    type_in(&format!(
        "mkdir -p other/{{crds,templates}} && noderotation crd >other/crds/crd.yaml && mv policy.json other/templates
         echo '{{apiVersion: v2, name: other, version: 0.6.1}}' >other/Chart.yaml
         helm install node-rotation-controller ./other --namespace {NAMESPACE} --create-namespace"
    ));
    let old = plane.node_claims_of("web").await.unwrap().remove(0).metadata.name.unwrap();
    let placeholder = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {
            "name": format!("noderotation-surge-{old}"), "namespace": NAMESPACE,
            "labels": {"noderotation.io/surge-for": old, "karpenter.sh/nodepool": "web"},
            "annotations": {"karpenter.sh/do-not-disrupt": "true"},
        },
        "spec": {
            "nodeSelector": {"karpenter.sh/nodepool": "web"},
            "containers": [{"name": "pause", "image": "registry.k8s.io/pause:3.10", "resources": {"requests": {"cpu": "5"}}}],
        },
    });
    let started = to_annotation(now());
    type_in(&format!(
        "kubectl annotate nodepool web noderotation.io/active-rotation={old}
         kubectl annotate nodeclaim {old} noderotation.io/state=pending noderotation.io/started-at={started}
         kubectl annotate nodes --all noderotation.io/surge-for={old} noderotation.io/{{cordoned,do-not-disrupt-owned}}=true
         kubectl annotate nodes --all karpenter.sh/do-not-disrupt=true
         kubectl cordon --selector karpenter.sh/nodepool"
    ));
    plane.apply_objects(&[placeholder]).await.unwrap();

    for command in of_page(&root(), "docs/guides/migrate.md", RunBy::Migration) {
        println!("$ {command}\n{}", type_in(&command));
    }
    let passes = Passes::on(plane).await;
    passes.idle(2).await;
    passes.plane.release_new_nodes().unwrap();
    let expected = [("web", json!({"success": 1}))];
    passes.until_totals(&expected).await;
    passes.idle(1).await;
    passes.assert_settled(&expected).await;
    assert_ne!(passes.only_claim("web").await, old);
}
