//! Drift that doesn't move.

use chrono::TimeDelta;
use control_plane::one_in;
use noderotation::world::history::Event;
use noderotation_core::{
    api::{keys, time::later},
    effect::Kind,
};
use serde_json::{Value, json};

use super::drifted;
use crate::{
    night::{Night, limit},
    operator::Operator,
    scenario::{Scenario, begin},
};

fn immortal(scenario: &mut Scenario) {
    let pool = &mut scenario.pools[0];
    pool.pool.spec.template.spec.expire_after = None;
    pool.pool.spec.template.spec.termination_grace_period = None;
    for node in &mut pool.nodes {
        node.expire_after = None;
        node.grace = None;
    }
}

/// Plays the window of this day, and returns the gauge after it.
fn window(night: &Night, day: i64) -> usize {
    night.pool().advance(later(begin(), TimeDelta::days(day) + TimeDelta::minutes(116)));
    night.until("04:01");
    night.pass().drift_stalled
}

fn protect_pod(night: &Night) {
    night.pool().annotate_pod_on("node-web-0", keys::DO_NOT_DISRUPT, Some("true"));
}

#[test]
fn a_node_that_is_not_replaced_is_reported_with_its_cause_and_counted_after_two_windows() {
    type Cause = fn(&Night);
    let protect_node: Cause = |night| night.pool().annotate(Kind::Node, "node-web-0", keys::DO_NOT_DISRUPT, Some("true"));
    let freeze: Cause = |night| night.note(keys::FREEZE, Some("2027-01-01T00:00:00Z"));
    let fill: Cause = |night| night.pool().view.pools.get_mut("web").unwrap().spec.limits = Some([("cpu".into(), json!(1))].into());
    let cases = [
        (protect_pod as Cause, "Pod "),
        (protect_node, "its Node has the annotation"),
        (freeze, "the NodePool is paused (freeze)"),
        (fill, "spec.limits may have no headroom"),
    ];
    for (cause, words) in cases.into_iter().step_by(one_in(3)) {
        let night = drifted(1, immortal);
        night.pass();
        cause(&night);
        night.until("01:59");
        assert_eq!(night.told("DriftStalled", ""), 0, "{words}");
        assert_eq!(window(&night, 0), 0, "{words}");
        let told =
            format!("NodeClaim web-0 on Node node-web-0 has been drifted since 2026-12-01T01:55:00Z, but has not been replaced: {words}");
        assert!(night.told("DriftStalled", &told) > 0, "{words}: {:?}", night.notices.borrow().last());
        assert_eq!((window(&night, 1), night.count(Event::Gone)), (1, 0), "{words}");
    }
}

#[test]
fn drift_from_before_the_policy_is_stalled_only_after_a_window_of_that_policy() {
    let night = drifted(1, immortal);
    protect_pod(&night);
    night.until("04:01");
    night.pool().advance(later(begin(), TimeDelta::days(3)));
    // The first pass under the policy finds no record.
    night.note(keys::DRIFT_PROGRESS, None);
    night.notices.borrow_mut().clear();
    assert_eq!((night.pass().drift_stalled, night.told("DriftStalled", "")), (0, 0));
    window(&night, 3);
    assert!(night.told("DriftStalled", "") > 0);
}

#[test]
fn a_rollout_over_many_windows_is_not_stalled_until_only_a_held_node_is_left() {
    let night = drifted(6, |scenario| {
        immortal(scenario);
        scenario.policy["surge"]["cooldownAfter"] = json!("1h");
    });
    protect_pod(&night);
    assert_eq!([0, 1, 2].map(|day| window(&night, day)), [0; 3]);
    assert_eq!((night.count(Event::Gone), night.told("DriftStalled", "")), (5, 0));
    assert_eq!([3, 4].map(|day| window(&night, day)), [0, 1]);
}

#[test]
fn without_replace_drifted_each_window_needs_a_whole_day() {
    let garbled = json!([{"schedule": "0 3 * * sat-sun", "duration": "1h"}]);
    let cases = [
        (
            json!([{"nodes": "0", "reasons": ["Drifted"]}]),
            100,
            r#"{"nodes":"0","reasons":["Drifted"]} blocks drift; set replaceDrifted: true"#,
        ),
        (garbled, 100, r#"the NodePool disruption budget {"duration""#),
        (json!([{"nodes": "100%"}]), 1, "Karpenter reports: no instance"),
    ];
    for (budgets, cpu, words) in cases {
        let night = drifted(1, |scenario| {
            scenario.policy["replaceDrifted"] = Value::Null;
            scenario.pools[0].pool.spec.disruption["budgets"] = budgets;
            limit(scenario, "cpu", cpu);
        });
        assert_eq!((window(&night, 0), night.told("DriftStalled", "")), (0, 0), "{words}");
        assert_eq!([1, 2].map(|day| window(&night, day)), [0, 1], "{words}");
        assert!(night.told("DriftStalled", words) > 0, "{words}: {:?}", night.notices.borrow().last());
    }
}
