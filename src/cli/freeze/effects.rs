//! Describes what a freeze doesn't stop: drains that have begun, cordons, expirations and drift.

use noderotation_core::{
    api::{
        budget::NO_DRIFT,
        karpenter::{NodeClaim, NodePool},
        safe_text::shell_word,
        time::Time,
    },
    policy::drift::is_stopped,
    stored::{anchors::Anchor, slow_drains::SlowDrains},
    view::View,
};

use crate::cli::{
    calendar::{Calendar, is_indefinite},
    screen::counted,
};

/// Returns the lines about these NodePools, each after a line break.
pub(super) fn describe(view: &View, pools: &[&NodePool], until: Time, calendar: Calendar) -> String {
    let mut lines = Vec::from_iter(pools.iter().flat_map(|pool| describe_rotations(view, pool)));
    if lines.is_empty() {
        lines.push("No rotation is in flight.".into());
    }
    lines.extend(expiration_warning(pools.iter().flat_map(|pool| view.claims_of(&pool.metadata.name)), until, calendar));
    lines.extend(drift_warning(pools));
    lines.iter().map(|line| format!("\n{line}")).collect()
}

/// Returns a line for each rotation in flight, and the command that rolls back those which aren't draining yet.
fn describe_rotations(view: &View, pool: &NodePool) -> Vec<String> {
    let name = |claim: &str| match view.claims.get(claim).and_then(|claim| claim.node()) {
        Some(node) => format!("NodeClaim {claim} (Node {node})"),
        None => format!("NodeClaim {claim}"),
    };
    let (draining, waiting): (Vec<Anchor>, Vec<Anchor>) = Anchor::all(&pool.metadata).into_iter().partition(Anchor::is_draining);
    let record = SlowDrains::read(&pool.metadata);
    let slow_drains = record.claims.keys().filter(|claim| view.claims.get(*claim).is_some_and(|claim| claim.is_leaving()));
    let is_interrupted = |anchor: &&Anchor| !anchor.is_fallback() && !view.has_drain_begun(&anchor.claim);
    let (interrupted, draining): (Vec<_>, Vec<_>) = draining.iter().partition(is_interrupted);
    let continuing = draining.iter().map(|anchor| &anchor.claim).chain(slow_drains);
    let mut lines = Vec::from_iter(continuing.map(|claim| format!("The rotation of {} is already draining, and continues.", name(claim))));
    for anchor in interrupted {
        lines.push(format!("The drain of {} has not begun yet, and is paused.", name(&anchor.claim)));
    }
    for anchor in &waiting {
        lines.push(format!("The rotation of {} is paused. It stays cordoned, and is rolled back at readyTimeout.", name(&anchor.claim)));
    }
    if !waiting.is_empty() {
        lines.push(format!("To uncordon now, run: noderotation abort {}", shell_word(&pool.metadata.name)));
    }
    lines
}

/// Returns a line that warns about nodes that expire during the freeze, if any do.
fn expiration_warning<'a>(claims: impl Iterator<Item = &'a NodeClaim>, until: Time, calendar: Calendar) -> Option<String> {
    let deadlines = claims.filter(|claim| !claim.is_leaving()).filter_map(NodeClaim::deadline);
    let deadlines: Vec<Time> = deadlines.filter(|deadline| *deadline < until).collect();
    let first = deadlines.iter().min()?;
    let nodes = if is_indefinite(until) { "nodes".into() } else { counted(deadlines.len(), "node", "nodes") };
    Some(format!("Karpenter still expires {nodes} during the freeze, starting {}.", calendar.date_time_with_zone(*first)))
}

/// Returns a line that lists the NodePools in which Karpenter still replaces drifted nodes during a freeze, if any.
fn drift_warning(pools: &[&NodePool]) -> Option<String> {
    let free = pools.iter().filter(|pool| !is_stopped(pool));
    let names = Vec::from_iter(free.map(|pool| pool.metadata.name.as_str())).join(", ");
    (!names.is_empty()).then(|| {
        format!("Karpenter still replaces drifted nodes in: {names}. To stop that, add the disruption budget {NO_DRIFT} to each NodePool.")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{NOW, at, view};

    #[test]
    fn a_freeze_is_described_with_the_rotations_and_expirations_of_its_pool() {
        let view = view();
        let calendar = Calendar::for_pool(&view, "web", at(NOW));
        assert_eq!(describe_rotations(&view, &view.pools["web"]), [""; 0]);
        assert_eq!(
            describe_rotations(&view, &view.pools["batch"]),
            [
                "The rotation of NodeClaim batch-1 (Node node-batch-1) is paused. It stays cordoned, and is rolled back at readyTimeout.",
                "To uncordon now, run: noderotation abort batch"
            ]
        );
        let mut interrupted = view.pools["batch"].clone();
        interrupted.metadata.annotations.insert(noderotation_core::api::keys::ACTIVE_ROTATION_STATE.into(), "draining".into());
        assert!(
            describe_rotations(&view, &interrupted)
                .concat()
                .starts_with("The drain of NodeClaim batch-1 (Node node-batch-1) has not begun")
        );
        let expirations = |until| expiration_warning(view.claims_of("web"), at(until), calendar);
        assert_eq!(expirations("2026-12-06T08:00:00Z"), None);
        assert_eq!(
            expirations("2026-12-07T00:00:00Z").unwrap(),
            "Karpenter still expires 2 nodes during the freeze, starting Sun 6 Dec 09:00 Europe/Berlin."
        );
    }
}
