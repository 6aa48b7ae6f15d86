//! `replaceDrifted`.

use chrono::TimeDelta;
use noderotation::world::history::Event;
use noderotation_core::{
    api::{keys, time::later},
    effect::{Effect, Kind, PoolWrite},
    rotation::step::Drift,
};
use serde_json::json;

use super::{Night, Outcomes, drifted, stop};
use crate::{
    operator::Operator,
    scenario::{Scenario, begin},
};

/// The budget that forbids drift is in Git.
pub fn in_git(nodes: usize, change: impl FnOnce(&mut Scenario)) -> Night {
    let night = drifted(nodes, |scenario| {
        json_patch::merge(&mut scenario.policy, &json!({"driftInWindows": null, "replaceDrifted": true}));
        let pool = &mut scenario.pools[0].pool;
        pool.spec.disruption["budgets"] = json!([{"nodes": "10%"}, stop()]);
        pool.budget_managers = vec![("argocd".into(), true)];
        change(scenario);
    });
    let refuses = |effect: &Effect| {
        assert!(!matches!(effect, Effect::Pool(_, PoolWrite::Budgets { .. } | PoolWrite::DisownBudgets)), "{effect}");
        false
    };
    Night { refuses, ..night }
}

#[test]
fn drifted_nodes_are_replaced_by_placeholder_in_the_window() {
    let night = in_git(3, |_| ());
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
fn without_passes_no_node_is_replaced_for_drift() {
    let night = in_git(3, |_| ());
    night.until("01:59");
    night.pool().advance(later(begin(), TimeDelta::days(3)));
    assert_eq!(night.count(Event::Gone), 0);
}

#[test]
fn endless_drift_stops_it() {
    let night = in_git(6, |scenario| scenario.policy["surge"]["cooldownAfter"] = json!("0s"));
    night.each_minute("03:30", || {
        let claims = Vec::from_iter(night.pool().view.claims.keys().cloned());
        claims.iter().for_each(|claim| night.pool().annotate(Kind::NodeClaim, claim, keys::HASH, Some("other")));
    });
    assert_eq!((night.count(Event::Launched), night.pass().drift), (2, Drift::Endless));
}
