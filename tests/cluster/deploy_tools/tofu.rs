//! The oddities of `kubernetes_manifest` that `docs/gitops.md` names. It applies the live value of each field that a
//! manifest lacks.

use serde_json::{Value, json};

use super::Module;
use crate::{passes::Passes, pools::pool};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn opentofu_fares_as_documented() {
    let passes = Passes::quick().await;
    assert_eq!(saved_plans(&passes, "plain", false).await, Saved { fails_after_a_rotation: true, brings_freeze_back: true });
    assert_eq!(saved_plans(&passes, "summed", true).await, Saved { fails_after_a_rotation: false, brings_freeze_back: false });
}

/// Saves the plan for a NodePool with this limit.
fn plan(module: &Module<'_>, name: &str, cpu: &str, has_checksum: bool) {
    let mut manifest: Value = pool(name).limits(json!({"cpu": cpu})).objects().remove(1);
    let spec = std::mem::replace(&mut manifest["spec"], json!("${local.spec}"));
    if has_checksum {
        manifest["metadata"]["annotations"] = json!({"checksum": "${sha1(jsonencode(local.spec))}"});
    }
    module.write(&json!({"manifest": manifest}));
    std::fs::write(module.folder.join("spec.tf.json"), json!({"locals": {"spec": spec}}).to_string()).unwrap();
    module.run("plan -out=saved").succeeded();
}

#[derive(Debug, PartialEq, Eq)]
struct Saved {
    fails_after_a_rotation: bool,
    brings_freeze_back: bool,
}

/// Our annotations change between `plan -out` and `apply`.
async fn saved_plans(passes: &Passes, name: &str, has_checksum: bool) -> Saved {
    let module = Module { plane: &passes.plane, folder: passes.plane.directory().join(name) };
    let plan = |cpu| plan(&module, name, cpu, has_checksum);
    let annotate = async |change: &str| passes.kubectl(&format!("annotate --field-manager=noderotation nodepool {name} {change}")).await;
    passes.apply(&pool(name).objects()[..1]).await;
    plan("10");
    module.run("apply saved").succeeded();
    let is_hashed = async || passes.pool(name).await["metadata"]["annotations"]["karpenter.sh/nodepool-hash"].is_string();
    passes.wait_for("Karpenter has annotated the NodePool", is_hashed).await;

    annotate("noderotation.io/freeze=2099-01-01T00:00:00Z").await;
    plan("20");
    annotate("noderotation.io/freeze-").await;
    module.run("apply saved").succeeded();
    let brings_freeze_back = passes.pool_annotation(name, "freeze").await.is_some();

    plan("30");
    annotate("noderotation.io/last-rotation-at=2026-01-01T00:00:00Z").await;
    Saved { fails_after_a_rotation: module.run("apply saved").code != Some(0), brings_freeze_back }
}
