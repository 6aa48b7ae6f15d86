//! Writes the annotations by which a user's commands control passes. The writes are conditional on the version that the
//! user was shown. They need no Lease, since passes only read them, so a NodePool can be frozen while a pass is
//! running.

use serde_json::json;

use super::{
    resource::{collection, merge},
    session::Session,
};
use crate::{api::meta::Meta, cluster::Failure, effect::Target};

/// The result of an operator's write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Written {
    Landed,
    /// The object has changed since it was shown.
    Changed,
    Gone,
}

impl Session {
    /// Sets an annotation on an object (`None` removes it), unless the object has changed since it was read as `seen`.
    pub async fn annotate(&self, target: &Target, seen: &Meta, key: &str, value: Option<&str>) -> Result<Written, Failure> {
        let metadata = json!({"resourceVersion": seen.resource_version, "uid": seen.uid, "annotations": {key: value}});
        match self.api.write_without_lease(merge(&collection(target), &target.name, &json!({"metadata": metadata}))).await {
            Ok(_) => Ok(Written::Landed),
            Err(error) if error.code() == Some(409) => Ok(Written::Changed),
            Err(error) if error.code() == Some(404) => Ok(Written::Gone),
            Err(error) => Err(error.failure(&format!("patch {target}"))),
        }
    }
}
