//! Replacement by Karpenter on one simulated pool, with a pass every minute.

mod alone;
mod cases;
mod drift;
pub mod night;
mod protected;
mod recovery;
mod rollouts;
mod workloads;

use chrono::TimeDelta;
use control_plane::one_in;
use night::{Night, Outcomes};
use noderotation::world::history::Event;
use noderotation_core::{
    api::{keys, time::later},
    effect::{ClaimWrite, Effect, Kind, PoolWrite},
};
use serde_json::{Value, json};

use crate::{
    operator::Operator,
    scenario::{Scenario, begin},
};

fn by_karpenter(at_once: u32) -> Value {
    json!({"surge": {"by": "Karpenter", "atOnce": at_once}})
}

/// Otherwise less than half of a small pool goes at once, for the sake of its one workload.
fn unguarded(at_once: u32) -> Value {
    json!({"surge": {"by": "Karpenter", "atOnce": at_once, "settleTimeout": "0s"}})
}

/// With a grace period, nodes under one tight PodDisruptionBudget would go one at a time.
fn without_grace(scenario: &mut Scenario) {
    scenario.pools[0].nodes.iter_mut().for_each(|node| node.grace = None);
    scenario.pools[0].pool.spec.template.spec.termination_grace_period = None;
}

/// Karpenter launches slowly, so that marks wait.
fn slow_launches(scenario: &mut Scenario) {
    without_grace(scenario);
    scenario.model.register = 200..=200;
}

#[test]
fn one_node_is_replaced_first_then_many_and_each_pod_moves_once() {
    let night = Night::new(12, &by_karpenter(4), without_grace);
    let mut most = [0, 0];
    night.each_minute("04:05", || {
        let most = &mut most[usize::from(night.count(Event::Gone) > 0)];
        *most = night.marked().len().max(*most);
    });
    let moved = night.pool().pools[0].moved;
    assert_eq!((most, moved.inside + moved.outside), ([1, 4], 60));
    assert_eq!((night.told("RotationStarted", "by Karpenter; reason: age"), night.told("RotationCompleted", "")), (12, 12));
    assert_eq!(night.settled(), Outcomes::of_successes(12));
}

#[test]
fn the_budgets_of_the_pool_and_the_limit_of_the_cluster_bound_the_marks() {
    let by_budget = Night::new(8, &by_karpenter(4), |scenario| scenario.pools[0].pool.spec.disruption["budgets"][0]["nodes"] = json!("2"));
    for night in [&by_budget, &Night::new(8, &by_karpenter(4), |scenario| scenario.config.max_in_flight = Some(2))] {
        night.pool().allow("web-app-0", 3);
        let mut most = 0;
        night.each_minute("04:05", || {
            night.pass();
            most = night.marked().len().max(most);
        });
        assert_eq!((most, night.settled()), (2, Outcomes::of_successes(8)));
    }
    assert!(by_budget.told("AtOnceAboveBudget", "allows 2 of 8 nodes") > 0);
}

#[test]
fn no_drain_begins_after_the_window() {
    let night = Night::new(30, &by_karpenter(4), |scenario| {
        scenario.policy["maintenanceWindows"][0]["end"] = json!("02:40");
        scenario.model.register = 260..=260;
        without_grace(scenario);
    });
    night.until("03:30");
    assert!(night.times(Event::Draining).iter().all(|time| time.as_str() < "02:40"), "{:?}", night.times(Event::Draining));
    assert!(night.told("MarkRemoved", "the maintenance window is about to close") > 0 && night.settled().successes > 3);
}

/// Full nodes that take 5 minutes to start.
fn slow_and_many() -> Night {
    Night::new(9, &unguarded(8), |scenario| {
        let workloads = &mut scenario.pools[0].workloads;
        (workloads[0].replicas, workloads[0].request.cpu, workloads[0].max_unavailable) = (9, 4000, None);
        // Even with `consolidateAfter: 0s`, Karpenter takes 15 s to confirm that a node is empty.
        (scenario.model.register, scenario.model.consolidate_after) = (280..=280, Some(15));
    })
}

#[test]
fn placeholders_launch_the_nodes_of_a_queue_side_by_side() {
    let night = slow_and_many();
    night.until("02:08");
    assert_eq!((night.count(Event::Launched), night.count(Event::Ready)), (9, 1));
    night.until("02:25");
    assert_eq!(night.settled(), Outcomes::of_successes(9));
    assert!(night.count(Event::Launched) <= 12, "{:?}", night.times(Event::Launched));
}

#[test]
fn no_placeholder_is_created_without_its_record() {
    let refuses = |effect: &Effect| {
        assert!(!matches!(effect, Effect::Placeholder(_)), "{effect}");
        matches!(effect, Effect::Pool(_, PoolWrite::Record(record)) if record.to.claims.values().any(|mark| mark.is_prelaunched))
    };
    let night = Night { refuses, ..slow_and_many() };
    night.until("02:10");
    assert!(night.told("NodePoolRefused", "") > 0);
}

#[test]
fn a_stuck_drain_is_not_said_to_hold_the_pool() {
    let night = Night::new(1, &by_karpenter(4), |scenario| scenario.model.terminate = 5000..=5000);
    night.until("03:15");
    assert!(night.told("DrainStuck", "") > 0 && night.told("DrainStuck", "gate") == 0);
}

#[test]
fn a_held_node_and_marked_ones_do_not_wait_for_each_others_drains() {
    let night = Night::new(5, &by_karpenter(4), |scenario| {
        scenario.model.drain = 1200;
        scenario.pools[0].workloads[0].max_unavailable = None;
    });
    night.pool().annotate_pod_on("node-web-4", keys::DO_NOT_DISRUPT, Some("true"));
    night.until("02:18");
    night.pool().annotate(Kind::NodeClaim, "web-4", keys::ROTATE_REQUESTED, Some("2026-12-01T00:00:00Z"));
    night.until("02:23");
    assert!(night.count(Event::Draining) == 5 && night.count(Event::Gone) <= 1, "{:?}", night.times(Event::Gone));
    night.note(keys::RESTART_REQUESTED, Some("2026-12-01T02:23:00Z"));
    night.until("02:38");
    assert!(night.pool().view.claims.contains_key("web-4") && night.told("RotationStarted", "by Karpenter; reason: restart") > 0);
}

fn with_waiting_marks() -> Night {
    let night = Night::new(8, &unguarded(4), slow_launches);
    night.until("02:12");
    assert!(night.waiting().len() > 1, "{:?}", night.pool().history);
    night
}

#[test]
fn marks_are_taken_back_when_their_reason_goes() {
    type Stop = fn(&Night);
    let stops: [(Stop, u64); 4] = [
        (|night| night.note(keys::FREEZE, Some("2027-01-01T00:00:00Z")), 0),
        (|night| night.pool().view.policies.values_mut().for_each(|policy| policy.settings.suspend = true), 0),
        (|night| night.pool().view.policies.clear(), 0),
        (|night| night.note(keys::ABORT, Some(&night.waiting()[0])), 1),
    ];
    for (stop, failures) in stops {
        let night = with_waiting_marks();
        let waiting = night.waiting();
        stop(&night);
        night.pass();
        night.until("02:21");
        night.pool().view.policies.clear();
        night.until("02:40");
        assert!(waiting.iter().all(|claim| night.pool().view.claims.contains_key(claim)));
        assert_eq!(night.settled().failures, failures);
    }
}

#[test]
fn a_mark_without_a_record_gets_the_hash_that_karpenter_expects() {
    for (version, hash) in [("v3", None), ("v4", Some("new"))] {
        let night = with_waiting_marks();
        let (claim, was) = (night.waiting().remove(0), night.pool().view.pools["web"].metadata.annotation(keys::HASH).unwrap().to_owned());
        [(keys::MARKS, "{"), (keys::HASH, "new"), (keys::HASH_VERSION, version)]
            .into_iter()
            .for_each(|(key, value)| night.note(key, Some(value)));
        night.pass();
        assert_eq!(night.pool().view.claims[&claim].metadata.annotation(keys::HASH), hash.or(Some(&was)));
        assert_eq!(night.told("StateUnreadable", keys::MARKS), 1);
    }
}

#[test]
fn a_node_that_becomes_held_loses_its_mark_and_is_replaced_by_placeholder_at_its_last_chance() {
    let night = Night::new(8, &by_karpenter(4), |scenario| {
        scenario.model.register = 200..=200;
        scenario.pools[0].workloads[0].max_unavailable = None;
    });
    night.until("02:08");
    let claim = night.waiting().remove(0);
    night.pool().annotate_pod_on(&format!("node-{claim}"), keys::DO_NOT_DISRUPT, Some("true"));
    night.pass();
    night.until("03:10");
    assert_eq!((night.told("MarkRemoved", "its node is held"), night.count(Event::Draining)), (1, 7));
    night.pool().annotate(Kind::NodeClaim, &claim, keys::ROTATE_REQUESTED, Some("2026-12-01T00:00:00Z"));
    night.until("04:40");
    assert_eq!((night.settled(), night.told("RotationCompleted", "surge")), (Outcomes::of_successes(8), 1));
}

#[test]
fn a_node_that_is_replaced_for_another_reason_is_no_success() {
    let night = with_waiting_marks();
    let claim = night.waiting().remove(0);
    night.pool().delete_claim(&claim);
    night.until("04:05");
    assert_eq!(night.settled(), Outcomes::of_successes(7));

    let night = Night::new(1, &by_karpenter(4), |scenario| {
        scenario.pools[0].nodes[0].created = later(begin(), TimeDelta::seconds(7220) - TimeDelta::hours(336))
    });
    night.until("02:30");
    assert_eq!(night.settled(), Outcomes { successes: 0, failures: 0, expirations: 1 });
}

#[test]
fn a_node_that_karpenter_leaves_alone_is_reported_and_the_next_gets_its_turn() {
    let night = Night::new(2, &by_karpenter(4), |scenario| scenario.pools[0].pool.spec.limits = Some([("cpu".into(), json!(1))].into()));
    night.until("02:20");
    assert!(night.told("DisruptionBlocked", "web-0: no instance is to be had") > 0);
    assert_eq!(night.marked(), ["web-1"]);
    night.until("04:05");
    assert_eq!((night.settled(), night.told("WindowMissed", "")), (Outcomes::default(), 1));
}

#[test]
fn a_hung_drain_that_uses_up_the_budget_is_reported() {
    let night =
        Night::new(3, &by_karpenter(1), |scenario| (scenario.pools[0].pool.spec.disruption, scenario.model.drain) = (Value::Null, 3000));
    night.pool().delete_claim("web-2");
    night.until("02:20");
    assert!(night.marked().is_empty() && night.told("DisruptionBlocked", "including NodeClaim web-2") > 0);
}

#[test]
fn a_node_at_its_last_chance_does_not_queue_behind_older_drift() {
    let night = Night::new(2, &by_karpenter(4), |scenario| scenario.pools[0].nodes[0].created = later(begin(), -TimeDelta::hours(320)));
    night.pool().annotate(Kind::Node, "node-web-1", keys::DO_NOT_DISRUPT, Some("true"));
    night.pool().annotate(Kind::NodeClaim, "web-1", keys::HASH, Some("other"));
    night.until("02:15");
    assert_eq!((night.told("RotationCompleted", "surge"), night.told("RotationStarted", "by Karpenter")), (1, 0));
}

#[test]
fn an_empty_node_that_karpenter_skipped_is_replaced_by_placeholder() {
    let night =
        Night::new(2, &by_karpenter(4), |scenario| (scenario.pools[0].workloads, scenario.model.consolidate_after) = (Vec::new(), None));
    night.pool().annotate(Kind::NodeClaim, "web-0", keys::STATE, Some("failed"));
    night.until("02:15");
    assert_eq!((night.told("RotationCompleted", "surge"), night.settled()), (1, Outcomes::of_successes(2)));
}

fn bad_image() -> Night {
    Night::new(3, &by_karpenter(4), |scenario| scenario.model.one_in_never_ready = 1)
}

fn silence() -> Night {
    Night::new(3, &by_karpenter(4), |scenario| scenario.model.compares_hashes = false)
}

#[test]
fn attempts_that_karpenter_gives_up_pause_the_pool() {
    let night = bad_image();
    night.until("02:20");
    assert_eq!((night.marked().len(), night.told("RotationFailed", "Attempt 1 to replace NodeClaim web-0")), (0, 1));
    night.until("04:20");
    assert_eq!(night.settled(), Outcomes { successes: 0, failures: night.count(Event::Launched) as u64, expirations: 0 });
}

#[test]
fn without_an_answer_or_a_budget_the_pool_goes_on_by_placeholder() {
    let refused =
        Night { refuses: |effect| matches!(effect, Effect::Claim(_, ClaimWrite::Mark { .. })), ..Night::new(3, &by_karpenter(4), |_| ()) };
    let closed = Night::new(3, &by_karpenter(4), |scenario| {
        scenario.pools[0].pool.spec.disruption = json!({"budgets": [{"nodes": "0", "schedule": "@daily", "duration": "6h"}]});
    });
    for (night, reason) in [(silence(), "MarkIgnored"), (refused, "SurgeRefused"), (closed, "BudgetForbidsDrift")] {
        night.until("03:00");
        assert!(night.told(reason, "") > 0, "{reason}");
        assert_eq!((night.settled(), night.told("RotationCompleted", "surge")), (Outcomes::of_successes(3), 3), "{reason}");
    }
}

#[test]
fn a_pass_may_die_after_each_write() {
    let kinds: [fn() -> Night; 4] = [slow_and_many, bad_image, silence, || drift::drifted(3, |_| ())];
    for (index, kind) in kinds.into_iter().enumerate() {
        let play = |dies_after| {
            let night = Night { dies_after, ..kind() };
            night.until("03:02");
            night.pool().view.policies.clear();
            night.until("03:20");
            (night.settled(), night.writes.get())
        };
        let (outcomes, writes) = play(usize::MAX);
        assert_ne!(outcomes, Outcomes::default());
        (1..=writes).step_by(one_in(13)).for_each(|write| assert_eq!(play(write).0, outcomes, "kind {index}, write {write}"));
    }
}

#[test]
fn a_restart_waits_for_a_freeze_and_ends_by_itself() {
    for mut policy in [by_karpenter(4), json!({"surge": {"cooldownAfter": "0s"}})] {
        policy["ageThreshold"] = json!("300h");
        let night = Night::new(6, &policy, |_| ());
        night.note(keys::RESTART_REQUESTED, Some("2026-12-01T01:00:00Z"));
        night.each_minute("02:29", || {
            if night.count(Event::Draining) == 1 {
                night.note(keys::FREEZE, Some("2026-12-01T02:30:00Z"));
            }
        });
        assert!(night.count(Event::Draining) == 1 && night.told("RestartPending", "5 of 6") > 0);
        night.note(keys::RESTART_REQUESTED, Some("2026-12-01T02:29:00Z"));
        night.until("04:05");
        assert_eq!(
            (night.settled(), night.told("RotationStarted", "reason: restart"), night.told("RestartCompleted", "")),
            (Outcomes::of_successes(7), 7, 1)
        );
    }
}
