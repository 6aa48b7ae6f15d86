//! Reads which namespaces have opted in to rollouts. One request serves all nodes of a pass.

use std::collections::BTreeSet;

use serde::Deserialize;

use super::{call::Api, list::List};
use crate::{
    api::{json, keys, meta::Meta},
    cluster::Failure,
};

#[derive(Deserialize)]
struct Namespace {
    metadata: Meta,
}

/// Returns the namespaces whose label opts in to rollouts. Returns none without the permission to list namespaces, so
/// that opting in by annotation still works.
pub async fn opted_in(api: &Api) -> Result<BTreeSet<String>, Failure> {
    let list =
        List::new("Namespace", "/api/v1/namespaces").with_label_selector(format!("{}={}", keys::MOVE, keys::BY_ROLLOUT)).metadata_only();
    let names = list.read_if_allowed(api, |raw| json::direct(raw).map(|namespace: Namespace| namespace.metadata.name)).await?;
    Ok(names.into_iter().collect())
}
