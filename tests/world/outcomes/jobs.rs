//! No pass drains a node under a protected Job before the node's last chance.

use noderotation_core::api::keys;

use super::{Case, Exception, drains::Drain, first};
use crate::judges::{history::History, snapshot::Replica};

pub fn no_protected_job_is_drained_before_the_last_chance(history: &History, drains: &[Drain<'_>]) -> Vec<Case> {
    let case = |drain: &Drain<'_>| {
        let is_protected_job = |pod: &&Replica| {
            let meta = &pod.object.metadata;
            meta.annotation(keys::DO_NOT_DISRUPT) == Some("true") && meta.annotation(keys::MOVE).is_none()
        };
        let on_node = drain.cluster.jobs.iter().filter(|pod| pod.node() == Some(drain.node()));
        let job = on_node.filter(|pod| !pod.is_ending).find(is_protected_job)?;
        Some(Case {
            words: format!("{}: {} is drained under the Job {}", drain.now(), drain.name(), job.object.metadata.name),
            exception: first([(Exception::AskedFor, drain.is_asked_for()), (Exception::LastChance, drain.is_last_chance(history))]),
        })
    };
    drains.iter().filter_map(case).collect()
}
