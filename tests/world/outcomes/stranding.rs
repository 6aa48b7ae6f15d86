//! No drain leaves a Pod without any node that it could run on, because of the names that it selects or of its volume.

use noderotation_core::{
    api::{keys, pod::Pod},
    pods::{has_volume, is_ownerless, required_terms},
};

use super::{Case, Exception, drains::Drain, first};
use crate::judges::{history::History, snapshot::Replica};

pub fn no_drain_strands_a_pod(history: &History, drains: &[Drain<'_>]) -> Vec<Case> {
    let Some(end) = history.moments.last() else { return Vec::new() };
    let mut cases = Vec::new();
    for drain in drains.iter().filter(|drain| drain.pool.pinned.contains(drain.name())) {
        for (service, at_the_end) in drain.cluster.services.iter().zip(&end.cluster.services) {
            let Some(pod) = service.serving().find(|pod| pod.node() == Some(drain.node())) else { continue };
            let is_stranded = at_the_end.pods.iter().any(|pod| pod.node().is_none());
            if is_stranded && (names_node(&pod.object) || has_volume(&pod.object)) {
                cases.push(Case {
                    words: format!("{}: the drain of {} strands {}", drain.now(), drain.name(), service.name),
                    exception: first([(Exception::AskedFor, drain.is_asked_for()), (Exception::MoveEvict, pod.allows_eviction())]),
                });
            }
        }
    }
    cases
}

/// Whether the Pod doesn't come back after a drain, and nobody else would have evicted it.
pub fn is_lost_by_drain(pod: &Replica) -> bool {
    names_node(&pod.object) || (is_ownerless(&pod.object) && pod.is_protected())
}

pub fn names_node(pod: &Pod) -> bool {
    let selector = pod.spec.as_ref().and_then(|spec| spec.node_selector.as_ref());
    let has_hostname = selector.is_some_and(|selector| selector.contains_key(keys::HOSTNAME_LABEL));
    has_hostname || required_terms(pod).iter().any(|term| term.match_fields.is_some())
}
