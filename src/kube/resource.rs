//! Builds the URL paths of API resources, and the requests that several modules send.

use kube::{
    api::{GetParams, Patch, PatchParams, PostParams},
    core::Request,
};
use noderotation_core::{
    api::keys::PROGRAM,
    effect::{Kind, Target},
};
use serde_json::Value;

use super::call::Built;

pub(super) const NODEPOOLS: &str = "/apis/karpenter.sh/v1/nodepools";
pub(super) const NODECLAIMS: &str = "/apis/karpenter.sh/v1/nodeclaims";
pub(super) const POLICIES: &str = "/apis/noderotation.io/v1alpha1/rotationpolicies";
pub(super) const NODES: &str = "/api/v1/nodes";
/// Pods of all namespaces.
pub(super) const PODS: &str = "/api/v1/pods";

/// Returns the URL path of the Pods in a namespace.
pub(super) fn pods(namespace: &str) -> String {
    format!("/api/v1/namespaces/{namespace}/pods")
}

/// Returns the URL path of the Leases in a namespace.
pub(super) fn leases(namespace: &str) -> String {
    format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases")
}

/// Returns the URL path of the PodDisruptionBudgets in a namespace.
pub(super) fn pod_disruption_budgets(namespace: &str) -> String {
    format!("/apis/policy/v1/namespaces/{namespace}/poddisruptionbudgets")
}

/// Returns the URL path of the Deployments in a namespace.
pub(super) fn deployments(namespace: &str) -> String {
    format!("/apis/apps/v1/namespaces/{namespace}/deployments")
}

/// Returns the URL path of the Events in a namespace.
pub(super) fn events(namespace: &str) -> String {
    format!("/apis/events.k8s.io/v1/namespaces/{namespace}/events")
}

/// Returns the URL path of the collection that contains the target object.
pub(super) fn collection(target: &Target) -> String {
    match target.kind {
        Kind::NodePool => NODEPOOLS.into(),
        Kind::NodeClaim => NODECLAIMS.into(),
        Kind::Node => NODES.into(),
        Kind::Pod => pods(&target.namespace),
        Kind::Deployment => deployments(&target.namespace),
    }
}

/// Builds a request that gets an object from the collection at this URL path.
pub(super) fn get(collection: &str, name: &str) -> Built {
    Request::new(collection).get(name, &GetParams::default())
}

/// Builds a request that creates an object in the collection at this URL path.
pub(super) fn create(collection: &str, object: &Value) -> Built {
    Request::new(collection).create(&post_params(false), object.to_string().into_bytes())
}

/// Builds a request that applies a JSON merge patch to an object.
pub(super) fn merge(collection: &str, name: &str, patch: &Value) -> Built {
    Request::new(collection).patch(name, &patch_params(false), &Patch::Merge(patch))
}

/// Returns the options for a create, with noderotation as the field manager.
pub(super) fn post_params(dry_run: bool) -> PostParams {
    PostParams { dry_run, field_manager: Some(PROGRAM.into()) }
}

/// Returns the options for a patch, with noderotation as the field manager.
pub(super) fn patch_params(dry_run: bool) -> PatchParams {
    PatchParams { dry_run, field_manager: Some(PROGRAM.into()), ..PatchParams::default() }
}
