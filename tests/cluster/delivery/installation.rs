//! The installation by hand works as a script, even if the API server is slow to establish the CRD.

use control_plane::{ControlPlane, Options};

use super::{blocks, list, readers_folder, root};
use crate::{
    admission::{forbid_if, rule},
    passes::LIMIT,
    shell::bash,
};

/// Returns the commands that apply `kustomization.yaml` and `policies.yaml`.
pub fn script() -> String {
    blocks(&root().join("docs/install.md"), "sh").into_iter().find(|block| block.contains("kubectl apply")).unwrap()
}

/// Returns the kustomization without monitoring.
pub fn kustomization() -> String {
    blocks(&root().join("docs/install.md"), "yaml").into_iter().find(|block| block.contains("kustomize/base")).unwrap()
}

/// Keeps new CRDs without conditions, until the ValidatingAdmissionPolicyBinding `no-status` is deleted.
pub async fn stall_new_crds(plane: &ControlPlane) {
    let of_status = rule("UPDATE", "apiextensions.k8s.io", "customresourcedefinitions/status");
    plane.apply_objects(&forbid_if("true", "no-status", of_status, "false")).await.unwrap();
    let probe = "kubectl patch crd/nodepools.karpenter.sh --subresource=status --patch={} --dry-run=server";
    let is_rejected = async || Ok(bash(plane, plane.directory(), probe).log.contains("kept by its owner"));
    plane.wait_for("the policy applies", LIMIT, is_rejected).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_script_waits_for_the_crd_before_it_applies_the_policies() {
    let plane = ControlPlane::start(Options::default()).await.unwrap();
    stall_new_crds(&plane).await;
    let folder = readers_folder();
    std::fs::copy(crate::installed::as_in_readme().path().join("kustomization.yaml"), folder.path().join("kustomization.yaml")).unwrap();
    let establish_later = "kubectl wait --for=create crd/rotationpolicies.noderotation.io --timeout=2m
        sleep 8
        kubectl delete validatingadmissionpolicybinding no-status";
    bash(&plane, folder.path(), &format!("({establish_later}) &\n{}", script())).succeeded();
    assert_eq!(list(&plane, &["rotationpolicies"]).await.len(), 1);
}
