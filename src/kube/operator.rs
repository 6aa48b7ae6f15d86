//! Writes the annotations by which a user's commands control passes. The writes are conditional on the version that the
//! user was shown. They need no Lease, since passes only read them, so a NodePool can be frozen while a pass is
//! running.

use std::collections::BTreeMap;

use noderotation_core::{api::meta::Meta, effect::Target};
use serde_json::json;

use super::{
    lease,
    lease::Record,
    resource::{collection, merge},
    session::Session,
};
use crate::cluster::Failure;

/// The result of an operator's write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Written {
    Landed,
    /// The object has changed since it was shown.
    Changed,
    Gone,
}

impl Session {
    /// Sets or removes several annotations on the Lease in one patch, and returns the updated Lease.
    pub(crate) async fn annotate_lease_with_all(&self, annotations: &[(&str, Option<&str>)]) -> Result<Record, Failure> {
        lease::annotate_all(&self.api, annotations).await
    }

    /// Sets or removes several annotations in one patch, unless the object has changed since it was read as `seen`.
    pub(crate) async fn annotate_all(
        &self,
        target: &Target,
        seen: &Meta,
        annotations: &[(&str, Option<&str>)],
    ) -> Result<Written, Failure> {
        let annotations = BTreeMap::from_iter(annotations.iter().copied());
        let metadata = json!({"resourceVersion": seen.resource_version, "uid": seen.uid, "annotations": annotations});
        match self.api.write_without_lease(merge(&collection(target), &target.name, &json!({"metadata": metadata}))).await {
            Ok(_) => Ok(Written::Landed),
            Err(error) if error.code() == Some(409) => Ok(Written::Changed),
            Err(error) if error.code() == Some(404) => Ok(Written::Gone),
            Err(error) => Err(error.failure(&format!("patch {target}"))),
        }
    }
}
