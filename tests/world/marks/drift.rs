//! `driftInWindows`, and in the folder all else about drift.

mod entries;
mod renewals;
mod replace;
mod stalled;

use chrono::TimeDelta;
use noderotation::world::history::Event;
use noderotation_core::{
    api::{keys, time::later},
    effect::{Effect, Kind, PoolWrite},
    rotation::step::Drift,
};
use serde_json::{Value, json};

use super::night::{Night, Outcomes};
use crate::{
    operator::Operator,
    scenario::{Scenario, begin},
};

/// The template changes at 01:55. No node is due by age.
pub fn drifted(nodes: usize, change: impl FnOnce(&mut Scenario)) -> Night {
    Night::new(nodes, &json!({"driftInWindows": true, "ageThreshold": "300h", "surge": {"atOnce": 1}}), |scenario| {
        scenario.model.drift_at = Some(later(begin(), TimeDelta::minutes(115)));
        change(scenario);
    })
}

/// Returns a night with one drifted node, which Karpenter leaves alone.
fn with_waiting_node() -> Night {
    let night = drifted(1, |_| ());
    night.pool().annotate(Kind::Node, "node-web-0", keys::DO_NOT_DISRUPT, Some("true"));
    night
}

/// Our entry between the windows.
fn closed() -> Value {
    json!({"nodes": "0", "reasons": ["Drifted"], "schedule": "* * * * *", "duration": "7997h37m0s"})
}

/// The entry that people write.
fn stop() -> Value {
    json!({"nodes": "0", "reasons": ["Drifted"]})
}

#[test]
fn drift_waits_for_the_window_and_for_the_end_of_a_freeze() {
    let night = drifted(6, |_| ());
    night.note(keys::FREEZE, Some("2026-12-01T02:30:00Z"));
    night.until("04:00");
    assert_eq!((night.times(Event::Drifted)[0].as_str(), night.settled()), ("02:30", Outcomes::of_successes(6)));
    assert_eq!((night.told("RotationStarted", "reason: drift"), night.budgets()), (6, json!([{"nodes": "100%"}, closed()])));
    night.pool().view.policies.clear();
    night.pass();
    assert_eq!(night.budgets(), json!([{"nodes": "100%"}]));
}

#[test]
fn without_passes_drift_ends_within_six_minutes_or_with_the_window_or_at_a_blackout() {
    let blackout = json!([{"timezone": "America/Sao_Paulo", "from": "2026-12-01", "to": "2026-12-01"}]);
    for (blackouts, last_pass, end) in [(Value::Null, "02:30", "02:36"), (Value::Null, "03:57", "04:00"), (blackout, "02:57", "03:00")] {
        let night = drifted(10, |scenario| scenario.policy["blackouts"] = blackouts);
        night.pool().advance(format!("2026-12-01T{last_pass}:00Z").parse().unwrap());
        night.pass();
        night.pool().advance(later(begin(), TimeDelta::hours(23)));
        let launches = night.times(Event::Launched);
        assert!(launches.len() > 1 && launches.iter().all(|time| time.as_str() < end), "{launches:?}");
    }
}

#[test]
fn the_budget_follows_a_change_of_the_clock() {
    let night = drifted(1, |scenario| scenario.policy["maintenanceWindows"][0]["timezone"] = json!("Europe/Berlin"));
    for (time, end) in [
        ("2027-03-27T02:58:00Z", json!("0 3 27 3 *")),
        ("2027-03-29T01:58:00Z", json!("0 2 29 3 *")),
        ("2027-03-29T02:00:00Z", Value::Null),
    ] {
        night.pool().advance(time.parse().unwrap());
        night.pool().change_template(0);
        night.pass();
        assert_eq!(night.budgets()[2]["schedule"], end);
    }
}

#[test]
fn budgets_of_others_stay_as_they_are() {
    let for_git = r#"argocd owns spec.disruption.budgets: add {nodes: "0", reasons: [Drifted]}"#;
    for (budgets, managers, reason, words) in [
        (json!([stop()]), vec![("helm".into(), false)], "BudgetForbidsDrift", r#"{"nodes":"0","reasons":["Drifted"]}"#),
        (json!([{"nodes": "10%"}]), vec![("argocd".into(), true)], "DriftNotHeld", for_git),
        (json!([{"nodes": "5"}]), vec![("helm".into(), false)], "DriftNotHeld", "set replaceDrifted: true"),
        (json!(vec![json!({"nodes": "1"}); 49]), vec![], "DriftNotHeld", "is full"),
    ] {
        let night = drifted(2, |scenario| {
            let pool = &mut scenario.pools[0].pool;
            (pool.spec.disruption["budgets"], pool.budget_managers) = (budgets.clone(), managers);
        });
        night.until("04:01");
        assert_eq!(night.budgets(), budgets);
        night.pool().view.policies.clear();
        night.pass();
        assert!(night.budgets() == budgets && night.told(reason, words) > 0, "{words}");
    }
}

#[test]
fn drift_is_not_held_while_the_budgets_are_refused() {
    let night = with_waiting_node();
    night.until("03:59");
    let night = Night { refuses: |effect| matches!(effect, Effect::Pool(_, PoolWrite::Budgets { .. })), ..night };
    assert_eq!(night.pass().drift, Drift::Open);
    night.until("04:01");
    assert_eq!(night.pass().drift, Drift::NotHeld);
}

#[test]
fn endless_drift_stops_after_two_new_nodes_until_one_stays_sound() {
    let night = drifted(6, |scenario| scenario.policy["surge"]["by"] = json!("Karpenter"));
    night.each_minute("02:40", || {
        let claims = Vec::from_iter(night.pool().view.claims.keys().cloned());
        claims.iter().for_each(|claim| night.pool().annotate(Kind::NodeClaim, claim, keys::HASH, Some("other")));
    });
    assert!(night.count(Event::Launched) == 2 && night.told("EndlessDrift", "NodePoolDrifted") > 0);
    night.pool().annotate(Kind::NodeClaim, "web-5", keys::ROTATE_REQUESTED, Some("2026-12-01T00:00:00Z"));
    night.until("04:05");
    assert_eq!((night.told("RotationCompleted", "surge"), night.settled()), (1, Outcomes::of_successes(7)));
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
        if !has_changed && night.count(Event::Gone) >= 2 {
            has_changed = true;
            // The image changes again, and the hash of the NodePool doesn't.
            let claims = Vec::from_iter(night.pool().view.claims.keys().cloned());
            claims.iter().for_each(|claim| night.pool().annotate(Kind::NodeClaim, claim, keys::HASH, Some("withdrawn")));
        }
    });
    assert_eq!(night.told("EndlessDrift", ""), 0);
    assert!(night.settled().successes > 6, "new nodes are replaced again");
}
