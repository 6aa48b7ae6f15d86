//! Nights after a change of the NodePool's template, with `replaceDrifted` and the drift budget.

mod alone;
mod stalled;

use chrono::TimeDelta;
use control_plane::one_in;
use noderotation::world::{
    fleet::{Placed, WorkloadSpec},
    history::Event,
};
use noderotation_core::{
    api::{events::Reason, keys, time::later},
    effect::Kind,
    rotation::step::Drift,
};
use serde_json::{Value, json};

use crate::{
    at_risk::protected,
    night::{Night, Outcomes},
    operator::Operator,
    scenario::{Scenario, begin, pool},
    soak::play,
};

/// Returns the `spec.disruption` of a NodePool that has the drift budget.
fn with_drift_budget() -> Value {
    json!({"budgets": [{"nodes": "0", "reasons": ["Drifted"]}, {"nodes": "10%"}]})
}

/// The template changes at 01:55. No node is due by age.
fn drifted(nodes: usize, change: impl FnOnce(&mut Scenario)) -> Night {
    Night::new(nodes, &json!({"replaceDrifted": true, "ageThreshold": "300h", "surge": {"cooldownAfter": "0s"}}), |scenario| {
        scenario.model.drift_at = Some(later(begin(), TimeDelta::minutes(115)));
        scenario.pools[0].pool.spec.disruption = with_drift_budget();
        change(scenario);
    })
}

/// Lets all NodeClaims drift while the NodePool keeps its hash, as a new AMI does.
fn drift_all(night: &Night) {
    let claims = Vec::from_iter(night.pool().view.claims.keys().cloned());
    claims.iter().for_each(|claim| night.pool().annotate(Kind::NodeClaim, claim, keys::HASH, Some("other")));
}

#[test]
fn drifted_nodes_are_replaced_in_the_window() {
    let night = drifted(3, |_| ());
    night.until("01:59");
    assert_eq!((night.pass().drift, night.count(Event::Launched)), (Drift::ByPlaceholder, 0));
    night.until("04:00");
    assert_eq!((night.settled(), night.count(Event::Drifted)), (Outcomes::of_successes(3), 0));
    assert_eq!((night.told("RotationStarted", "reason: drift"), night.told("RotationCompleted", "surge")), (3, 3));
    let warning =
        night.notices.borrow().iter().map(|notice| notice.reason).find(|reason| reason.contains("Drift") || reason.contains("Budget"));
    assert_eq!(warning, None);
}

#[test]
fn drift_waits_for_the_end_of_a_freeze() {
    let night = drifted(6, |_| ());
    night.note(keys::FREEZE, Some("2026-12-01T02:30:00Z"));
    night.until("04:00");
    assert_eq!((night.times(Event::Launched)[0].as_str(), night.settled()), ("02:30", Outcomes::of_successes(6)));
}

#[test]
fn without_passes_no_node_is_replaced_for_drift() {
    let night = drifted(3, |_| ());
    night.until("01:59");
    night.pool().advance(later(begin(), TimeDelta::days(3)));
    assert_eq!(night.count(Event::Gone), 0);
}

#[test]
fn a_pass_may_die_after_each_write() {
    for write in (1..).step_by(one_in(13)) {
        let night = Night { dies_after: write, ..drifted(3, |_| ()) };
        night.until("02:45");
        assert_eq!(night.settled(), Outcomes::of_successes(3), "write {write}");
        if night.writes.get() < write {
            break;
        }
    }
}

#[test]
fn endless_drift_stops_after_two_new_nodes_until_one_stays_sound() {
    let night = drifted(6, |_| ());
    night.each_minute("02:40", || drift_all(&night));
    assert_eq!((night.count(Event::Launched), night.pass().drift), (2, Drift::Endless));
    assert!(night.told("EndlessDrift", "NodePoolDrifted") > 0);
    night.pool().annotate(Kind::NodeClaim, "web-5", keys::ROTATE_REQUESTED, Some("2026-12-01T02:40:00Z"));
    night.until("04:05");
    assert_eq!((night.old_claims().len(), night.pass().drift), (0, Drift::ByPlaceholder));
    night.settled();
}

#[test]
fn young_nodes_that_drift_with_all_others_are_no_endless_drift() {
    let night = drifted(4, |scenario| scenario.pools[0].nodes.iter_mut().for_each(|node| node.created = begin()));
    night.until("03:00");
    assert_eq!(night.settled(), Outcomes::of_successes(4));
}

#[test]
fn new_nodes_that_drift_in_the_same_minutes_are_one_event() {
    let night = drifted(6, |_| ());
    let mut has_changed = false;
    night.each_minute("04:00", || {
        if night.count(Event::Gone) >= 2 && !std::mem::replace(&mut has_changed, true) {
            drift_all(&night);
        }
    });
    assert_eq!(night.told("EndlessDrift", ""), 0);
    assert!(night.settled().successes > 6, "new nodes are replaced again");
}

#[test]
fn drift_that_cannot_move_keeps_no_slot_from_another_pool() {
    let mut scenario = Scenario { calm: false, length: TimeDelta::hours(13), trouble: TimeDelta::days(1), ..Scenario::quiet() };
    scenario.config.max_in_flight = Some(1);
    scenario.policy["replaceDrifted"] = json!(true);
    scenario.model.drift_at = Some(later(begin(), TimeDelta::hours(1)));
    scenario.pools = vec![pool("api", 2, "336h", None, 0), pool("web", 2, "336h", None, 0)];
    scenario.pools.iter_mut().for_each(|spec| spec.pool.spec.disruption = with_drift_budget());
    let nodes = scenario.pools[0].nodes.iter().map(|node| node.node.clone()).collect();
    scenario.pools[0].placed.push(Placed { workload: WorkloadSpec { replicas: 2, ..protected("holding") }, nodes });
    let told = play(&scenario, None, None);
    let completed = told.notices.iter().filter(|notice| notice.is(Reason::RotationCompleted)).map(|notice| notice.pool.as_str());
    assert_eq!(Vec::from_iter(completed), ["web", "web"]);
    assert_eq!(told.wrong, [""; 0]);
}
