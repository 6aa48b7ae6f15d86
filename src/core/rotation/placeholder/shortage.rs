//! Tracks capacity shortages in a NodePool with several slots. A shortage blocks only the nodes that need the same
//! capacity, and they retry one at a time. With one slot, the failure pause applies instead.

use std::collections::BTreeMap;

use chrono::{SubsecRound, TimeDelta};

use super::{
    attempt, launches, other_rotations,
    phase::{attempt_start, attempt_timeout},
    unscheduled,
};
use crate::{
    api::{events::Reason, karpenter::NodeClaim, keys, pod::Pod, safe_text::one_line, time::later},
    pods::required_terms,
    rotation::{
        blocker::Blocker,
        blocker_table::BlockerKind,
        blockers::overrides,
        context::PoolContext,
        notice::Notice,
        state::Shortage,
        step::Planned,
        surge::pod::{has_labels, unbound_placeholder},
    },
    stored::shortage::{ShortageLabels, ShortageRecord},
    view::Missing,
};

/// How long a launch may take before Karpenter's Events are checked for a shortage.
const LAUNCH: TimeDelta = TimeDelta::seconds(30);
/// The maximum number of allowed values of a recorded label. A label with more hardly narrows the choice of instances.
const VALUES: usize = 20;

/// Returns the capacity shortages that rotations are facing now, and earlier ones after which no node with the same
/// labels has been launched.
pub(crate) fn find(context: &PoolContext<'_>) -> Result<Vec<Shortage>, Missing> {
    if context.max_surge() == 1 {
        return Ok(Vec::new());
    }
    let present = context.anchored().map(|claim| {
        let Some(placeholder) = unbound_placeholder(context.view, &claim.metadata.name) else { return Ok(None) };
        let times_out = attempt_timeout(context, claim);
        let shortage = || Shortage { claim: claim.metadata.name.clone(), labels: required_labels(placeholder), until: Some(times_out) };
        Ok(is_launch_missing(context, claim, placeholder)?.then(shortage))
    });
    let earlier = context.claims.iter().filter(|claim| !claim.metadata.is_deleting()).filter_map(|claim| {
        let ShortageRecord { at, labels } = record_of_last_failure(context, claim)?;
        // The labels may match nodes whose replacements can be launched, so they wait no longer than with one slot.
        let pause_ends = later(at, context.settings().failure_pause);
        let until = context.rules().backoff_until(claim).map(|backoff_ends| backoff_ends.min(pause_ends));
        let shortage = Shortage { claim: claim.metadata.name.clone(), labels, until: until.filter(|until| context.now < *until) };
        let ends_it = |new: &&NodeClaim| new.is("Launched") && new.metadata.creation_timestamp > Some(at) && shortage.affects(new);
        (!context.destination.claims.iter().any(ends_it)).then_some(shortage)
    });
    Ok(Missing::all(present)?.into_iter().flatten().chain(earlier).collect())
}

/// Returns whether no node is being launched for this placeholder. Karpenter reports nothing if its NodeClaims are
/// rejected or a capacity reservation is full, so its silence counts after a while.
fn is_launch_missing(context: &PoolContext<'_>, claim: &NodeClaim, placeholder: &Pod) -> Result<bool, Missing> {
    let started = attempt_start(context.now, &claim.metadata);
    match context.now - started {
        waited if waited >= unscheduled::SILENCE.min(context.settings().ready_timeout / 2) => {
            Ok(!launches::launched_after(context, claim, started).any(|new| new.is("Launched")))
        }
        waited if waited >= LAUNCH => context.view.or_default_if_failed(unscheduled::lacks_capacity(context, claim, placeholder)),
        _ => Ok(false),
    }
}

/// Returns the blocker of a node that needs capacity which is short, while another such node retries or backs off.
pub(crate) fn blocker_for(context: &PoolContext<'_>, shortages: &[Shortage], claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    let mut own = shortages.iter().filter(|shortage| shortage.affects(claim)).peekable();
    let Some(first) = own.peek().copied() else { return Ok(None) };
    let mut retrying =
        other_rotations::with_waiting_placeholder(context, claim).into_iter().filter(|(_, placeholder)| has_labels(claim, placeholder));
    if let Some((other, _)) = retrying.next() {
        let detail = format!("{}, and NodeClaim {} is waiting for one", describe(first), other.metadata.name);
        return Ok(Some(Blocker::new(BlockerKind::ShortageRetry, detail)));
    }
    let Some(until) = own.filter_map(|shortage| shortage.until).max() else { return Ok(None) };
    let waits = overrides::reason_for(context, claim, BlockerKind::NoCapacity)?.is_none();
    Ok(waits.then(|| Blocker::until(BlockerKind::NoCapacity, &describe(first), until)))
}

/// Returns an Event for each shortage, while a window is open.
pub(crate) fn events(context: &PoolContext<'_>, shortages: &[Shortage]) -> Vec<Notice> {
    let by_labels =
        BTreeMap::from_iter(shortages.iter().filter(|_| context.window().is_some()).map(|shortage| (describe(shortage), shortage)));
    let event = |(what, shortage): (String, &Shortage)| {
        let message = format!(
            "NodeClaim {} has no replacement: {what}, usually because of insufficient capacity. Nodes that need the same capacity \
             are tried one at a time. Check Karpenter's log, and allow more instance types in the NodePool.",
            shortage.claim
        );
        context.notice(Reason::CapacityShortage, message).on(what)
    };
    by_labels.into_iter().map(event).collect()
}

/// Returns the write that records the shortage in which an attempt has timed out; `None` if there was none.
pub(crate) fn store_shortage(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Planned>, Missing> {
    let labels = match unbound_placeholder(context.view, &claim.metadata.name) {
        _ if context.max_surge() == 1 => None,
        Some(placeholder) => is_launch_missing(context, claim, placeholder)?.then(|| required_labels(placeholder)),
        // An earlier pass may have died after it deleted the placeholder.
        None => ShortageRecord::read(claim)
            .filter(|record| record.at >= attempt_start(context.now, &claim.metadata))
            .map(|record| record.labels),
    };
    Ok(labels
        .map(|labels| attempt::annotate(context, claim, keys::SHORTAGE_OF, &ShortageRecord { at: context.now.trunc_subsecs(0), labels })))
}

/// Returns the stored capacity shortage if it caused this NodeClaim's last failure, and the NodePool has several slots.
pub(crate) fn record_of_last_failure(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<ShortageRecord> {
    ShortageRecord::read(claim).filter(|record| claim.metadata.stamp(keys::FAILED_AT).time() == Some(record.at) && context.max_surge() > 1)
}

/// Returns the node labels that the placeholder requires, with their allowed values.
fn required_labels(placeholder: &Pod) -> ShortageLabels {
    let required = required_terms(placeholder).iter().flat_map(|term| term.match_expressions.iter().flatten());
    let narrowing = required.filter(|one| one.operator == "In" && one.key != keys::NODEPOOL_LABEL);
    narrowing.filter_map(|one| Some((one.key.clone(), one.values.clone().filter(|values| values.len() <= VALUES)?))).collect()
}

/// Returns the message that no node with the shortage's labels is being launched.
fn describe(shortage: &Shortage) -> String {
    let labels = Vec::from_iter(shortage.labels.iter().map(|(key, values)| format!("{key}={}", values.join("|"))));
    let kind = if labels.is_empty() { "in this NodePool".into() } else { format!("with {}", labels.join(", ")) };
    format!("no node {} is being launched", one_line(&kind))
}
