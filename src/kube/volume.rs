//! Reads the PersistentVolume behind a PersistentVolumeClaim, lists the local ones, and reads the CSI drivers of a Node.

use std::collections::BTreeSet;

use noderotation_core::{
    api::json,
    pods::local_volumes::{self, ClaimName, LocalVolumes},
    view::{Unread, View, Volume},
};
use serde::Deserialize;
use serde_json::Value;

use super::{
    call::{Api, CallError},
    limits::KEPT,
    list::List,
    resource::get,
};
use crate::cluster::Failure;

const VOLUMES: &str = "/api/v1/persistentvolumes";
/// The maximum number of local volumes that are kept. One with copies counts for each of its nodes.
const MOST_LOCAL: usize = 20_000;

/// A listed PersistentVolume.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Listed {
    spec: Value,
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    phase: String,
}

/// Lists the bound PersistentVolumes that name their nodes. Without the permission, or over the limit, the result says so
/// instead of failing: that would hold every node of the cluster.
pub(super) async fn list_local(api: &Api, view: &View) -> Result<LocalVolumes, Unread> {
    let nodes = BTreeSet::from_iter(view.claims.values().filter_map(|claim| claim.node()));
    let entries = |Listed { spec, status }| -> Option<Vec<(String, ClaimName)>> {
        let (volume, claim) = (Volume::from_spec("", &spec), &spec["claimRef"]);
        let (namespace, name) = claim["namespace"].as_str().zip(claim["name"].as_str()).filter(|_| status.phase == "Bound")?;
        let named = local_volumes::nodes_of(&volume, |name| nodes.contains(name));
        Some(named.into_iter().map(|node| (node.clone(), (namespace.into(), name.into()))).collect())
    };
    let read = |raw: &[u8]| json::from_slice(raw).map(|listed| entries(listed).unwrap_or_default());
    let list = List::new("PersistentVolume", VOLUMES);
    let listed = list.read_weighed(api, read, |entries| Some((&entries.first()?.1.0, entries.len() * (KEPT.list / MOST_LOCAL))));
    let unlisted = |why: String| LocalVolumes { why_unlisted: Some(why), ..LocalVolumes::default() };
    let volumes = match listed.await {
        Ok(listed) => listed.items.into_iter().flatten().collect(),
        Err(Failure::Forbidden { .. }) => unlisted("the permission to list PersistentVolumes is missing".into()),
        Err(Failure::OverLimit { .. }) => unlisted(format!("there are more than {MOST_LOCAL} local PersistentVolumes")),
        Err(failure) => return Err(failure.into()),
    };
    api.volumes_unlisted.get_or_init(|| volumes.why_unlisted.clone());
    Ok(volumes)
}

/// Reads the PersistentVolume that is bound to a claim. A 403 is returned as `Forbidden`, and a 404 as `Unbound`.
pub(super) async fn read(api: &Api, namespace: &str, claim: &str) -> Result<Volume, Unread> {
    match read_bound_volume(api, namespace, claim).await {
        Ok(volume) => Ok(volume),
        Err(CallError::Status { code: 403, .. }) => Ok(Volume::Forbidden),
        Err(CallError::Status { code: 404, .. }) => Ok(Volume::Unbound),
        Err(error) => Err(error.failure("get").into()),
    }
}

/// Gets a PersistentVolumeClaim and then its PersistentVolume.
async fn read_bound_volume(api: &Api, namespace: &str, claim: &str) -> Result<Volume, CallError> {
    let claim = read_object(api, namespace, &format!("/api/v1/namespaces/{namespace}/persistentvolumeclaims"), claim).await?;
    let Some(name) = Volume::name_in(&claim) else { return Ok(Volume::Unbound) };
    Ok(Volume::from_spec(name, &read_object(api, namespace, VOLUMES, name).await?["spec"]))
}

/// Gets an object, or `null` if the name or the response is malformed. The response counts against the
/// size limit of `namespace`.
async fn read_object(api: &Api, namespace: &str, collection: &str, name: &str) -> Result<Value, CallError> {
    // The API server doesn't validate these references, and they become part of the URL path.
    if !name.starts_with(char::is_alphanumeric) || !name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._".contains(letter)) {
        return Ok(Value::Null);
    }
    let charge = |bytes| api.received.charge(&format!("namespace {namespace}"), &mut 0, bytes);
    charge(0)?;
    let body = api.read(get(collection, name)).await?;
    charge(body.len())?;
    Ok(serde_json::from_slice(&body).unwrap_or_default())
}

/// Returns the drivers that a Node's CSINode lists, or `None` without the permission. A new Node may have no CSINode yet.
pub(super) async fn read_drivers(api: &Api, node: &str) -> Result<Option<Vec<String>>, Unread> {
    match read_object(api, "", "/apis/storage.k8s.io/v1/csinodes", node).await {
        Ok(object) => {
            let drivers = object["spec"]["drivers"].as_array().into_iter().flatten();
            Ok(Some(drivers.filter_map(|driver| driver["name"].as_str().map(str::to_owned)).collect()))
        }
        Err(CallError::Status { code: 403, .. }) => Ok(None),
        Err(CallError::Status { code: 404, .. }) => Ok(Some(Vec::new())),
        Err(error) => Err(error.failure("get").into()),
    }
}
