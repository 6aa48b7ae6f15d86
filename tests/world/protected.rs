//! Nights with protected Pods: those that have opted in, and those whose drains hang.

use noderotation::world::{fleet::WorkloadSpec, history::Event, models::pods::Phase, size::Size};
use noderotation_core::api::keys;
use serde_json::{Value, json};

use crate::night::{Night, Outcomes, slots};

/// Three nodes, each with a protected Pod that has opted in.
fn night(policy: &Value) -> Night {
    Night::new(3, policy, |scenario| {
        let single = |index| WorkloadSpec {
            name: format!("single-{index}"),
            request: Size::pod(5000, 64),
            sticky: index == 0,
            max_unavailable: None,
            moves_by: Some(keys::BY_DRAIN),
            ..WorkloadSpec::default()
        };
        scenario.pools[0].workloads = (0..3).map(single).collect();
        scenario.model.consolidate_after = None;
        scenario.config.drains = true;
    })
}

fn assert_protected_on_nodes_that_stay(night: &Night) {
    let world = night.pool();
    for pod in world.workloads.iter().flat_map(|workload| &workload.pods).map(|id| &world.pods[id]) {
        let node = noderotation_core::pods::node_of(&pod.object).and_then(|node| world.node(node));
        let leaves = pod.phase == Phase::Ending || node.is_some_and(|node| node.metadata.is_deleting());
        assert!(leaves || pod.object.metadata.annotation(keys::DO_NOT_DISRUPT).is_some(), "{}", pod.object.metadata.name);
    }
}

#[test]
fn they_move_in_the_window_even_if_a_pass_dies_after_any_write() {
    for write in (1..).step_by(control_plane::one_in(5)) {
        let night = Night { dies_after: write, ..night(&slots(1)) };
        night.each_minute("02:45", || assert_protected_on_nodes_that_stay(&night));
        assert_eq!((night.settled(), night.count(Event::Forced)), (Outcomes::of_successes(3), 0), "write {write}");
        if night.writes.get() < write {
            break;
        }
    }
}

#[test]
fn an_abort_leaves_them_protected() {
    let night = night(&json!({}));
    night.until("02:00");
    let claim = night.pool().view.pools["web"].metadata.annotation(keys::ACTIVE_ROTATION).unwrap().to_owned();
    night.note(keys::ABORT, Some(&claim));
    night.each_minute("02:08", || assert_protected_on_nodes_that_stay(&night));
    assert_eq!((night.outcomes(), night.told("ProtectionRemoved", "")), (Outcomes { successes: 0, failures: 1, expirations: 0 }, 0));
}

#[test]
fn a_stuck_drain_releases_its_slot_before_other_nodes_expire_and_counts_once_when_it_ends() {
    for write in (1..).step_by(control_plane::one_in(5)) {
        let policy = json!({"surge": {"cooldownAfter": "0s", "drainTimeout": "20m"}});
        let night = Night::new(3, &policy, |scenario| {
            // The nodes expire at 04:00.
            scenario.pools[0] = crate::scenario::pool("web", 3, "336h", None, 0);
            scenario.pools[0].nodes.iter_mut().for_each(|node| node.created -= chrono::TimeDelta::hours(322));
        });
        let night = Night { dies_after: write, ..night };
        night.until("02:00");
        let claim = night.pool().view.pools["web"].metadata.annotation(keys::ACTIVE_ROTATION).map(str::to_owned);
        let claim = claim.unwrap_or_else(|| night.old_claims().remove(0));
        night.pool().hang_drain(&claim, true);
        night.until("03:00");
        assert_eq!((night.outcomes(), night.old_claims()), (Outcomes::of_successes(2), vec![claim.clone()]), "write {write}");
        night.pool().hang_drain(&claim, false);
        night.until("03:05");
        assert_eq!(night.settled(), Outcomes::of_successes(3), "write {write}");
        assert!(night.told("DrainStuck", "") > 0);
        if night.writes.get() < write {
            break;
        }
    }
}
