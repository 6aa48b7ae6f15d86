//! Checks that the API server serves the resources that passes need, and that this user can list them. In a pass, the
//! lists themselves show that. For other commands, one short list of each resource does.

use kube::{api::ListParams, core::Request as Resource};

use super::{
    call::{Api, CallError},
    resource::{NODECLAIMS, NODEPOOLS, POLICIES},
};
use crate::cluster::Failure;

/// The path and name of each required resource, and the advice if it is missing.
const NEEDED: [(&str, &str, &str); 3] = [
    (NODEPOOLS, "nodepools.karpenter.sh/v1", "is Karpenter v1 installed?"),
    (NODECLAIMS, "nodeclaims.karpenter.sh/v1", "is Karpenter v1 installed?"),
    (POLICIES, "rotationpolicies.noderotation.io/v1alpha1", "apply the CRD that `noderotation crd` prints"),
];

/// Checks that NodePools, NodeClaims and RotationPolicies are served and may be listed. The responses also set the
/// clock.
pub(crate) async fn preflight(api: &Api) -> Result<(), Failure> {
    let proofs = NEEDED.map(|(path, resource, _)| async move {
        let request = Resource::new(path).list_metadata(&ListParams::default().limit(1));
        let unreachable = |error: CallError| Failure::Preflight(format!("list {resource}: {error}"));
        api.read(request).await.map_err(|error| verdict(path, &error).unwrap_or_else(|| unreachable(error)))
    });
    futures::future::join_all(proofs).await.into_iter().collect::<Result<Vec<_>, _>>()?;
    api.clock.warn_if_local();
    Ok(())
}

/// Returns a failure with advice if `error` shows that a required resource is missing, forbidden, or that the
/// credentials are invalid. Returns `None` for other errors, and for resources that are optional.
pub(crate) fn verdict(path: &str, error: &CallError) -> Option<Failure> {
    let (_, resource, hint) = NEEDED.into_iter().find(|(needed, ..)| *needed == path)?;
    let CallError::Status { code, words: message, .. } = error else { return None };
    let kind = if path == POLICIES && *code == 404 { Failure::NotInstalled } else { Failure::Preflight };
    Some(kind(match code {
        404 => format!("the API server does not serve {resource}: {hint} (API server: {message})"),
        403 => format!("no permission to list {resource}: check the RBAC rules of this user (API server: {message})"),
        401 => format!("the API server rejected the credentials: {message}"),
        _ => return None,
    }))
}

#[cfg(test)]
mod tests;
