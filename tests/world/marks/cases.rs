//! Nights on which something is wrong with some nodes, or the pool is at its limits.

use chrono::TimeDelta;
use noderotation::world::history::Event;
use noderotation_core::api::{keys, state::retry_count, time::later};
use serde_json::{Value, json};

use super::{
    by_karpenter,
    night::{Night, Outcomes},
};
use crate::{
    operator::Operator,
    scenario::{Scenario, begin, pool},
    soak::play,
    ways::{SHARED, pin_the_oldest},
};

/// Each node has one Pod that needs a node of its own.
pub fn fill(scenario: &mut Scenario) {
    let pool = &mut scenario.pools[0];
    pool.workloads.truncate(1);
    pool.workloads[0].replicas = u32::try_from(pool.nodes.len()).unwrap();
    pool.workloads[0].request.cpu = 5000;
    pool.workloads[0].max_unavailable = None;
}

/// One node could take all Pods.
pub fn nearly_empty(scenario: &mut Scenario) {
    fill(scenario);
    scenario.pools[0].workloads[0].request.cpu = 100;
}

pub fn limit(scenario: &mut Scenario, resource: &str, amount: usize) {
    scenario.pools[0].pool.spec.limits = Some([(resource.to_owned(), json!(amount))].into());
}

#[test]
fn nodes_that_karpenter_cannot_replace_back_off_and_the_others_are_replaced() {
    let night = Night::new(6, &by_karpenter(3), |scenario| pin_the_oldest(&mut scenario.pools[0], 3));
    night.until("04:05");
    assert_eq!(night.old_claims(), ["web-0", "web-1", "web-2"]);
    let retries = |claim: &String| retry_count(&night.pool().view.claims[claim].metadata);
    assert!(night.old_claims().iter().all(|claim| retries(claim) > 0));
}

#[test]
fn another_node_is_the_first_if_the_first_hangs_in_its_drain() {
    let night = Night::new(4, &by_karpenter(3), |scenario| scenario.pools[0].nodes.iter_mut().for_each(|node| node.grace = None));
    night.pool().hang_drain("web-0", true);
    night.until("04:05");
    assert_eq!(night.old_claims(), ["web-0"]);
}

#[test]
fn a_node_that_is_not_ready_and_uses_up_the_budget_is_reported_and_the_pool_uses_placeholders() {
    let night = Night::new(5, &by_karpenter(1), |scenario| {
        scenario.pools[0].pool.spec.disruption = Value::Null;
        scenario.pools[0].nodes[4].created = begin();
    });
    night.pool().lose_node("web-4");
    night.until("04:05");
    assert_eq!(night.old_claims(), ["web-4"]);
    assert_eq!(night.told("RotationCompleted", "surge"), 4);
    assert!(night.told("DisruptionBlocked", "web-4") > 0);
}

#[test]
fn placeholders_that_launch_ahead_stay_within_the_limits() {
    let night = Night::new(7, &by_karpenter(7), |scenario| {
        // Marks queue, because the small Pod of each node would fit one that is starting.
        let large = &mut scenario.pools[0].workloads[0];
        large.replicas = 7;
        large.request.cpu = 4000;
        large.max_unavailable = None;
        scenario.model.register = 280..=280;
        limit(scenario, "nodes", 9);
    });
    night.until("04:05");
    assert!(night.most_claims() <= 9, "{}", night.most_claims());
    assert_eq!(night.settled(), Outcomes::of_successes(7));
}

#[test]
fn with_room_for_one_more_node_one_is_replaced_at_a_time() {
    for (resource, amount) in [("nodes", 7), ("cpu", 56)] {
        let night = Night::new(6, &by_karpenter(3), |scenario| {
            fill(scenario);
            limit(scenario, resource, amount);
        });
        night.until("04:05");
        assert_eq!((night.most_claims(), night.settled()), (7, Outcomes::of_successes(6)), "{resource}");
    }
}

#[test]
fn nearly_empty_nodes_at_or_above_their_limit_are_replaced_without_a_fourth() {
    for nodes in [3, 2] {
        let night = Night::new(3, &by_karpenter(3), |scenario| {
            nearly_empty(scenario);
            limit(scenario, "nodes", nodes);
        });
        night.until("04:05");
        assert_eq!((night.most_claims(), night.settled()), (3, Outcomes::of_successes(3)), "a limit of {nodes}");
    }
}

#[test]
fn nothing_is_left_after_the_node_pool_was_replaced_during_a_restart() {
    for keeps_the_policy_until in ["02:02", "02:10"] {
        let night = Night::new(4, &by_karpenter(3), |scenario| scenario.policy["ageThreshold"] = json!("300h"));
        night.note(keys::RESTART_REQUESTED, Some("2026-12-01T01:00:00Z"));
        night.until("02:02");
        assert!(night.tainted() >= 3);
        night.pool().replace_pool(0);
        night.until(keeps_the_policy_until);
        night.pool().view.policies.clear();
        night.until("02:20");
        assert_eq!((night.tainted(), night.marked().len()), (0, 0), "{keeps_the_policy_until}");
    }
}

#[test]
fn our_own_drains_in_another_pool_hold_no_node() {
    let mut scenario = Scenario { calm: false, length: TimeDelta::hours(13), ..Scenario::quiet() };
    scenario.policy["surge"] = json!({"by": "Karpenter", "atOnce": 1});
    scenario.policy["ageThreshold"] = json!("10h");
    scenario.pools = vec![pool("api", 3, "336h", Some("1h"), 0), pool("web", 3, "336h", Some("1h"), 0)];
    for pool in &mut scenario.pools {
        pool.workloads[0].name = SHARED.into();
        pool.workloads[0].ready_after = 100..=100;
    }
    // They become due during the first drain of the other pool.
    scenario.pools[0].nodes.iter_mut().for_each(|node| node.created = later(begin(), TimeDelta::minutes(124) - TimeDelta::hours(10)));
    let told = play(&scenario, None, None);
    let count = |reason: &str| told.notices.iter().filter(|notice| notice.reason == reason).count();
    assert_eq!((count("RotationCompleted"), count("NodeHeld"), told.wrong), (6, 0, Vec::new()));
}

#[test]
fn drift_that_cannot_move_keeps_no_place_from_another_pool() {
    let mut scenario = Scenario { calm: false, length: TimeDelta::hours(13), ..Scenario::quiet() };
    scenario.config.max_in_flight = Some(1);
    scenario.policy["driftInWindows"] = json!(true);
    scenario.model.drift_at = Some(later(begin(), TimeDelta::hours(1)));
    scenario.pools = vec![pool("api", 2, "336h", None, 0), pool("web", 2, "336h", None, 0)];
    pin_the_oldest(&mut scenario.pools[0], 2);
    let told = play(&scenario, None, None);
    let completed = told.notices.iter().filter(|notice| notice.reason == "RotationCompleted" && notice.pool == "web");
    assert_eq!((completed.count(), told.wrong), (2, Vec::new()));
}

#[test]
fn nodes_that_start_more_slowly_than_karpenter_waits_are_a_finding() {
    let policy = json!({"surge": {"by": "Karpenter", "readyTimeout": "30m"}});
    let night = Night::new(2, &policy, |scenario| scenario.model.register = 660..=660);
    night.until("02:40");
    assert!(night.told("LaunchesTooSlow", "") > 0);
}

#[test]
fn a_launch_that_fails_once_is_no_failure() {
    let night = Night::new(3, &by_karpenter(3), |scenario| {
        fill(scenario);
        // So a pass sees the first try.
        scenario.model.launch = 58..=58;
    });
    night.pool().fail_next_launch(0);
    night.until("03:00");
    assert_eq!((night.count(Event::LaunchFailed), night.told("RotationFailed", ""), night.settled()), (1, 0, Outcomes::of_successes(3)));
}

#[test]
fn a_budget_that_allows_all_nodes_is_no_finding() {
    let night = Night::new(3, &by_karpenter(4), |_| ());
    night.pass();
    assert_eq!(night.told("AtOnceAboveBudget", ""), 0);
}

/// Passes stop while Karpenter replaces the node, and come back when its Event is gone.
#[test]
fn an_end_that_no_pass_can_know_is_counted_nowhere() {
    for life in [TimeDelta::hours(3), TimeDelta::hours(100)] {
        let night = Night::new(1, &by_karpenter(1), |scenario| {
            scenario.pools[0].nodes[0].created = later(begin(), life - TimeDelta::hours(336));
            scenario.model.register = 100..=100;
        });
        night.until("02:01");
        night.pool().advance(later(begin(), TimeDelta::hours(5)));
        night.until("05:05");
        assert_eq!((night.count(Event::Draining), night.outcomes()), (1, Outcomes::default()), "{life}");
    }
}
