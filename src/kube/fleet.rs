//! Reads a cluster for a forecast. Nothing of this program need be installed there.

use kube::{api::ListParams, core::Request as Resource};

use super::{facts::SMALL_PAGE, load, resource::POLICIES, session::Session, workloads::apps};
use crate::{
    api::{deployment::Deployment, json},
    cluster::Failure,
    view::{Unread, View},
};

/// NodePools, NodeClaims, and policies if the cluster has their CRD.
pub async fn fleet(session: &Session) -> Result<View, Failure> {
    let api = &session.api;
    let mut view = load::karpenter(api).await?;
    let Err(failure) = load::policies(api).await.map(|policies| load::add_policies(&mut view, policies)) else { return Ok(view) };
    // Everybody may ask which APIs there are. A list of a missing one is often forbidden instead.
    let group = POLICIES.rsplit_once('/').map_or(POLICIES, |(group, _)| group);
    match api.read(Resource::new(group).list(&ListParams::default())).await {
        Err(error) if error.code() == Some(404) => Ok(view),
        _ => Err(failure),
    }
}

/// There are none without the right to list them.
pub async fn deployments(session: &Session, namespace: &str) -> Result<Vec<Deployment>, Unread> {
    let list = apps("Deployment", namespace).limited(format!("namespace {namespace}"), SMALL_PAGE);
    Ok(list.read_if_allowed(&session.api, json::direct).await?)
}
