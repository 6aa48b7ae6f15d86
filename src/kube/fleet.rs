//! Reads a cluster for a forecast. noderotation does not have to be installed there.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::APIResourceList;
use kube::{api::ListParams, core::Request as Resource};
use noderotation_core::{
    api::{deployment::Deployment, json},
    view::{Unread, View},
};

use super::{facts::SMALL_PAGE, load, resource::POLICIES, session::Session, workloads::list_of_apps_kind};
use crate::cluster::Failure;

/// Lists the NodePools and NodeClaims, and the RotationPolicies if their CRD is installed.
pub(crate) async fn fleet(session: &Session) -> Result<View, Failure> {
    let api = &session.api;
    let mut view = load::karpenter(api).await?;
    let Err(failure) = load::policies(api).await.map(|policies| load::add_policies(&mut view, policies)) else { return Ok(view) };
    // Any user may query API discovery, whereas listing a missing resource often returns 403 instead of 404.
    let group = POLICIES.rsplit_once('/').map_or(POLICIES, |(group, _)| group);
    match api.read(Resource::new(group).list(&ListParams::default())).await {
        Err(error) if error.code() == Some(404) => Ok(view),
        _ => Err(failure),
    }
}

/// Returns whether the cluster serves PrometheusRules and ServiceMonitors, or `None` if API discovery fails.
pub(crate) async fn has_prometheus_operator(session: &Session) -> Option<bool> {
    match session.api.read(Resource::new("/apis/monitoring.coreos.com/v1").list(&ListParams::default())).await {
        Ok(body) => {
            let served = serde_json::from_slice::<APIResourceList>(&body).ok()?.resources;
            Some(["PrometheusRule", "ServiceMonitor"].iter().all(|kind| served.iter().any(|resource| resource.kind == *kind)))
        }
        Err(error) => (error.code() == Some(404)).then_some(false),
    }
}

/// Lists the Deployments of a namespace. Returns none without the permission to list them.
pub(crate) async fn deployments(session: &Session, namespace: &str) -> Result<Vec<Deployment>, Unread> {
    let list = list_of_apps_kind("Deployment", namespace).limited(format!("namespace {namespace}"), SMALL_PAGE);
    Ok(list.read_if_allowed(&session.api, json::direct).await?)
}
