//! Reads the error with which a ResourceQuota rejects a new object.
//!
//! Its form is `exceeded quota: NAME, requested: pods=1, used: pods=4, limited: pods=4`. See `CheckRequest` in
//! `k8s.io/apiserver/pkg/admission/plugin/resourcequota/controller.go`.

use std::collections::BTreeMap;

use super::quantity::Quantity;

/// Returns whether the error says that a quota is full, so that an eviction would make room for the Pod's successor.
/// It wouldn't if the quota was lowered below its usage.
pub(crate) fn is_full(error: &str) -> bool {
    let Some((used, limited)) = usage_and_limits(error) else { return false };
    used.iter().all(|(resource, amount)| limited.get(resource).is_some_and(|limit| amount <= limit))
}

/// Returns whether the quota has room for `count` Pods like the rejected one, once as many old Pods are gone. `charged`
/// returns what an old Pod uses of a quota's resource, or `None` if the resource counts objects.
pub(crate) fn fits_successors(error: &str, count: usize, charged: impl Fn(&str) -> Option<Quantity>) -> bool {
    let Some((requested, (used, limited))) = requested(error).zip(usage_and_limits(error)) else { return false };
    requested.iter().all(|(resource, new)| {
        let growth = charged(resource).map_or_else(Quantity::default, |old| new.saturating_sub(old));
        let after = used.get(resource).map(|used| (0..count).fold(*used, |sum, _| sum.saturating_add(growth)));
        after.zip(limited.get(resource)).is_some_and(|(after, limit)| after <= *limit)
    })
}

type Amounts<'a> = BTreeMap<&'a str, Quantity>;

/// Extracts the `requested` amounts from a quota error.
fn requested(error: &str) -> Option<Amounts<'_>> {
    let (_, details) = error.split_once(", requested: ")?;
    amounts(details.split_once(", used: ")?.0)
}

/// Extracts the `used` and `limited` amounts from a quota error. Returns `None` for any other message.
fn usage_and_limits(error: &str) -> Option<(Amounts<'_>, Amounts<'_>)> {
    let (_, details) = error.split_once("exceeded quota: ")?;
    let (_, details) = details.split_once(", used: ")?;
    let (used, limited) = details.split_once(", limited: ")?;
    Some((amounts(used)?, amounts(limited)?))
}

/// Parses a list such as `cpu=1,memory=1Gi`.
fn amounts(list: &str) -> Option<Amounts<'_>> {
    let pairs = list.split(',').map(|pair| pair.split_once('='));
    pairs.map(|pair| pair.and_then(|(resource, amount)| Some((resource, Quantity::parse(amount)?)))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_is_full_only_if_no_resource_is_used_beyond_its_limit() {
        let error = |used: &str| format!("exceeded quota: q, requested: cpu=1,memory=1Gi, used: {used}, limited: cpu=2,memory=4Gi");
        assert!(is_full(&error("cpu=1500m,memory=4096Mi")));
        assert!(!is_full(&error("cpu=1500m,memory=5Gi")));
        assert!(!is_full(&error("cpu=many")));
        assert!(!is_full("failed quota: q: must specify cpu"));
    }
}
