//! Reads which namespaces have opted in to rollouts. One request serves all nodes of a pass.

use std::collections::BTreeSet;

use noderotation_core::api::{json, keys, meta::Meta};
use serde::Deserialize;

use super::{call::Api, list::List};
use crate::cluster::Failure;

#[derive(Deserialize)]
struct Namespace {
    metadata: Meta,
}

/// Returns the namespaces whose label opts in to rollouts. Returns none without the permission to list namespaces, so
/// that opting in by annotation still works. A pass that took `--rollouts` from the Lease gets an error instead, because
/// scheduled passes may have that permission.
pub(super) async fn opted_in(api: &Api) -> Result<BTreeSet<String>, Failure> {
    let list =
        List::new("Namespace", "/api/v1/namespaces").with_label_selector(format!("{}={}", keys::MOVE, keys::BY_ROLLOUT)).metadata_only();
    let name = |raw: &[u8]| json::direct(raw).map(|namespace: Namespace| namespace.metadata.name);
    let names = if api.are_rollouts_implicit { list.read(api, name).await?.items } else { list.read_if_allowed(api, name).await? };
    Ok(names.into_iter().collect())
}
