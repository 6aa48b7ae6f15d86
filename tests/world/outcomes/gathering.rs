//! No host that we choose gathers a service that stood on several nodes.

use std::collections::BTreeSet;

use noderotation_core::api::{karpenter::NodeClaim, keys, quantity::Resources};

use super::{Case, Exception, drains::Drain, first};
use crate::judges::{
    history::History,
    limits::{capacity, fit_limits},
    snapshot::Service,
};

pub fn no_host_of_our_choice_gathers_a_service(history: &History, drains: &[Drain<'_>]) -> Vec<Case> {
    let mut cases = Vec::new();
    for drain in drains {
        for (index, before) in drain.cluster.services.iter().enumerate() {
            let stood = nodes(before);
            if stood.len() != 2 || !stood.contains(drain.node()) || before.serving().count() < before.wanted {
                continue;
            }
            let mut afterwards = history.moments[drain.begun..].iter().map(|moment| &moment.cluster.services[index]);
            let is_back = |service: &&Service| service.serving().count() >= service.wanted && !nodes(service).contains(drain.node());
            let Some(after) = afterwards.find(is_back).filter(|after| after.wanted == before.wanted) else { continue };
            let Some(node) = nodes(after).first().copied().filter(|node| nodes(after).len() == 1 && stood.contains(node)) else { continue };
            let exception = first([
                (Exception::MergedByScheduler, drain.host() != Some(node)),
                (Exception::NoTimeForAnotherHost, drain.is_out_of_time(history) || drain.has_no_time_to_fail_again(history)),
                (Exception::LargerHost, is_larger(drain, node) && has_asked_for_whole_node(drain)),
                (Exception::SettleTimeoutZero, drain.is_unguarded()),
                (Exception::NoRoomForAnotherHost, lacks_room(drain)),
            ]);
            cases.push(Case {
                words: format!("{}: the drain of {} gathers {} on {node}", drain.now(), drain.name(), before.name),
                exception,
            });
        }
    }
    cases
}

/// Whether neither the node's NodePool nor a sibling that could take its Pods has room for another node like it.
fn lacks_room(drain: &Drain<'_>) -> bool {
    let mut pools = drain.cluster.siblings_for(drain.pool, drain.claim).chain([drain.pool]);
    !pools.any(|pool| fit_limits(pool, &Vec::from_iter(pool.claims().chain([drain.claim]).map(capacity))))
}

fn is_larger(drain: &Drain<'_>, host: &str) -> bool {
    let cpu = |claim: &NodeClaim| Resources::from_raw(&claim.status.allocatable).unwrap().get("cpu");
    drain.claims().any(|claim| claim.node() == Some(host) && cpu(claim) > cpu(drain.claim))
}

fn has_asked_for_whole_node(drain: &Drain<'_>) -> bool {
    drain.placeholder().is_some_and(|pod| pod.metadata.annotation(keys::RESERVATION).is_some())
}

fn nodes(service: &Service) -> BTreeSet<&str> {
    service.serving().filter_map(|pod| pod.node()).collect()
}
