//! Reads the PersistentVolume behind a PersistentVolumeClaim.

use noderotation_core::view::{Unread, Volume};
use serde::Deserialize;
use serde_json::Value;

use super::{
    call::{Api, CallError},
    resource::get,
};

#[derive(Deserialize)]
struct Object {
    spec: Value,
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
    let claim = read_spec(api, namespace, &format!("/api/v1/namespaces/{namespace}/persistentvolumeclaims"), claim).await?;
    let Some(name) = claim["volumeName"].as_str() else { return Ok(Volume::Unbound) };
    Ok(Volume::from_spec(name, &read_spec(api, namespace, "/api/v1/persistentvolumes", name).await?))
}

/// Gets the `spec` of an object, or `null` if the name or the response is malformed. The response counts against the
/// size limit of `namespace`.
async fn read_spec(api: &Api, namespace: &str, collection: &str, name: &str) -> Result<Value, CallError> {
    // The API server doesn't validate these references, and they become part of the URL path.
    if !name.starts_with(char::is_alphanumeric) || !name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._".contains(letter)) {
        return Ok(Value::Null);
    }
    let charge = |bytes| api.received.charge(&format!("namespace {namespace}"), &mut 0, bytes);
    charge(0)?;
    let body = api.read(get(collection, name)).await?;
    charge(body.len())?;
    Ok(serde_json::from_slice::<Object>(&body).map(|object| object.spec).unwrap_or_default())
}
