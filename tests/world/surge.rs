//! Several rotations in one pool, with a pass every minute. The window is open from 02:00 to 04:00.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use control_plane::one_in;
use noderotation::{
    cluster::Cluster,
    world::{
        fleet::{Placed, WorkloadSpec},
        history::Event,
        size::Size,
    },
};
use noderotation_core::{
    api::{budget::Nodes, keys, time::later},
    effect::{ClaimWrite, Effect},
    stored::anchors::Anchor,
};
use serde_json::{Value, json};

use crate::{
    canary::with_single_workloads,
    night::{Night, Outcomes, fill, limit, slots},
    scenario::{Scenario, begin},
};

const NODES: usize = 18;

/// 18 nodes in two zones, each with five Pods that fill 85 % of it. A node boots in seven minutes, so all slots fill.
fn night(policy: &Value, change: impl FnOnce(&mut Scenario)) -> Night {
    Night::new(NODES, policy, |scenario| {
        scenario.model.register = 400..=400;
        scenario.model.consolidate_after = None;
        scenario.pools[0].workloads.clear();
        for index in 0..5 {
            place(
                scenario,
                WorkloadSpec { name: format!("app-{index}"), request: Size::pod(1350, 1024), ..WorkloadSpec::default() },
                0..NODES,
            );
        }
        change(scenario);
    })
}

fn place(scenario: &mut Scenario, workload: WorkloadSpec, nodes: impl Iterator<Item = usize>) {
    let nodes = Vec::from_iter(nodes.map(|index| format!("node-web-{index}")));
    scenario.pools[0].placed.push(Placed { workload: WorkloadSpec { replicas: u32::try_from(nodes.len()).unwrap(), ..workload }, nodes });
}

impl Night {
    fn in_flight(&self) -> Vec<String> {
        Anchor::all(&self.pool().view.pools["web"].metadata).into_iter().map(|anchor| anchor.claim).collect()
    }

    fn most_in_flight_until(&self, time: &str) -> usize {
        let mut most = 0;
        self.each_minute(time, || most = most.max(self.in_flight().len()));
        most
    }

    fn until_six_are_in_flight(&self) {
        while self.in_flight().len() < 6 {
            self.until(&later(self.now(), TimeDelta::minutes(1)).format("%R").to_string());
            assert!(self.now() < later(begin(), TimeDelta::hours(3)));
        }
    }

    fn pods_moved(&self) -> usize {
        let moved = self.pool().pools[0].moved;
        moved.inside + moved.outside
    }

    /// The outcomes, once nothing is in flight or cordoned.
    #[track_caller]
    fn at_rest(&self) -> Outcomes {
        let notes = keys::ROTATION_SCOPED.map(|key| self.pool().view.pools["web"].metadata.annotation(key).map(str::to_owned));
        assert!(notes.iter().all(Option::is_none), "{notes:?}");
        assert!(self.pool().pools[0].nodes.values().all(|node| !node.spec.unschedulable));
        self.settled()
    }
}

#[test]
fn eighteen_nodes_are_replaced_six_at_a_time_and_each_pod_moves_once() {
    let night = night(&slots(6), |_| ());
    assert_eq!(night.most_in_flight_until("02:08"), 1, "the first node goes alone");
    assert_eq!(night.most_in_flight_until("03:00"), 6);
    assert_eq!(night.at_rest(), Outcomes::of_successes(18));
    assert_eq!((night.count(Event::Launched), night.pods_moved()), (18, 90));
    for event in [Event::Started, Event::Draining] {
        assert_eq!(BTreeSet::from_iter(night.times(event)).len(), night.count(event), "one in a pass");
    }
}

#[test]
fn a_slot_waits_for_the_pods_of_its_drain() {
    let drained = |ready_after: i64| {
        let night = Night::new(8, &json!({"surge": {"maxSurge": 2, "cooldownAfter": "0s", "settleTimeout": "1h"}}), |scenario| {
            with_single_workloads(scenario);
            scenario.pools[0].placed[1..].iter_mut().for_each(|placed| placed.workload.ready_after = ready_after..=ready_after);
        });
        night.until("02:40");
        night.count(Event::Draining)
    };
    assert_eq!([10, 3000].map(drained), [8, 3]);
}

#[test]
fn a_pool_with_one_slot_has_no_annotation_of_parallel_rotations() {
    let night = night(&json!({}), |_| ());
    night.each_minute("03:00", || {
        let pool = night.pool();
        let new = [keys::FURTHER_ROTATIONS, keys::COOLDOWNS, keys::FAILURES_COUNTED_AT];
        assert_eq!(new.map(|key| pool.view.pools["web"].metadata.annotation(key)), [None; 3]);
    });
    assert_eq!(night.outcomes(), Outcomes::of_successes(3));
}

/// Each cooldown removes the taints, and the next rotation sets them again.
#[test]
fn ten_rotations_with_one_slot_patch_nodes_127_times() {
    let window = json!({"timezone": "UTC", "days": ["Mon-Sun"], "start": "02:00", "end": "07:00"});
    let night = Night::new(10, &json!({"maintenanceWindows": [window], "surge": {"cooldownAfter": "10m"}}), |_| ());
    night.until("07:00");
    assert_eq!(night.at_rest(), Outcomes::of_successes(10));
    assert_eq!(night.node_patches.get(), 127);
}

#[test]
fn a_percentage_is_taken_of_the_pool_without_its_replacements() {
    assert_eq!(night(&slots("16%"), |_| ()).most_in_flight_until("03:00"), 3);
}

#[test]
fn each_slot_has_its_own_cooldown() {
    let night = night(&json!({"surge": {"maxSurge": 3, "cooldownAfter": "1h"}}), |_| ());
    night.until("03:05");
    assert_eq!(night.outcomes(), Outcomes::of_successes(3));
    assert_eq!(night.pass().gates[0].kind.to_string(), "cooldown");
    night.until("03:50");
    assert_eq!(night.outcomes(), Outcomes::of_successes(6));
}

#[test]
#[ignore = "make verify"]
fn a_bad_ami_drains_no_more_nodes_than_with_one_slot_or_at_most_six_more_if_it_comes_later() {
    let drained_onto_it = |max_surge: u32, from_minute: i64| {
        let from = later(begin(), TimeDelta::minutes(from_minute));
        let night = night(&slots(max_surge), |scenario| scenario.model.bad_image = Some(from..later(from, TimeDelta::days(1))));
        night.until("04:00");
        let good = night.pool().history.iter().filter(|entry| entry.event == Event::Launched && entry.at < from).count();
        night.count(Event::Draining) - good
    };
    assert_eq!(drained_onto_it(6, 0), drained_onto_it(1, 0));
    let (several, one) = (drained_onto_it(6, 125), drained_onto_it(1, 125));
    assert!(one > 0 && (one..=one + 6).contains(&several), "{several} and {one}");
}

#[test]
fn the_limits_hold_also_for_nodes_that_are_not_launched_yet() {
    let night = night(&slots(6), |scenario| {
        scenario.model.batch = 150;
        scenario.model.register = 30..=30;
        scenario.pools[0].pool.spec.limits = Some([("nodes".into(), json!(NODES + 3))].into());
    });
    assert_eq!(night.most_in_flight_until("04:00"), 3);
    assert_eq!((night.at_rest(), night.most_claims()), (Outcomes::of_successes(18), NODES + 3));
    assert_eq!(night.told("InsufficientHeadroom", ""), 0);
}

#[test]
fn with_room_for_one_more_node_one_is_replaced_at_a_time() {
    for (resource, amount) in [("nodes", 7), ("cpu", 56)] {
        let night = Night::new(6, &slots(3), |scenario| {
            fill(scenario);
            limit(scenario, resource, amount);
        });
        night.until("04:05");
        assert_eq!((night.most_claims(), night.settled()), (7, Outcomes::of_successes(6)), "{resource}");
    }
}

#[test]
fn the_limit_of_the_cluster_bounds_the_slots() {
    assert_eq!(night(&slots(6), |scenario| scenario.config.max_in_flight = Some(2)).most_in_flight_until("02:40"), 2);
}

#[test]
fn a_shortage_in_one_zone_lets_the_other_go_on() {
    let night = night(&slots(6), |scenario| {
        scenario.model.register = 30..=30;
        scenario.model.short_zone = Some("b".into());
    });
    night.until("02:25");
    assert_eq!(night.outcomes(), Outcomes { successes: 9, failures: 1, expirations: 0 }, "one placeholder is enough to find the shortage");
    let is_short = |claim: &String| night.pool().view.claims[claim].metadata.annotation(keys::SHORTAGE).is_some();
    assert_eq!(night.old_claims().into_iter().filter(is_short).count(), 1);
}

#[test]
fn a_shortage_all_night_leaves_only_the_nodes_of_its_zone() {
    let night = night(&json!({"surge": {"maxSurge": 3}}), |scenario| {
        scenario.model.register = 30..=30;
        scenario.model.short_zone = Some("b".into());
        // Its volumes keep each replacement in the zone of its node, and the nodes of that zone are the oldest.
        scenario.pools[0].placed[0].workload.sticky = true;
        scenario.pools[0].nodes.iter_mut().filter(|node| node.zone == 1).for_each(|node| node.created -= TimeDelta::hours(1));
    });
    night.until("03:10");
    assert_eq!(
        night.outcomes(),
        Outcomes { successes: 9, failures: 3, expirations: 0 },
        "one node of the zone at a time is tried, after the failure pause"
    );
    assert!(night.told("CapacityShortage", "topology.kubernetes.io/zone=b") > 0);
    assert_eq!(night.pool().view.pools["web"].metadata.annotation(keys::LAST_FAILURE_AT), None);
}

#[test]
fn small_pods_leave_a_large_one_its_room() {
    let night = night(&slots(6), |scenario| {
        scenario.pools[0].placed.clear();
        let large = WorkloadSpec {
            name: "db".into(),
            request: Size::pod(6500, 1024),
            sticky: true,
            grace: 100,
            grace_period: 120,
            ..WorkloadSpec::default()
        };
        place(scenario, large, (0..NODES).filter(|index| index % 4 < 2));
        for index in 0..8 {
            let small = WorkloadSpec { name: format!("app-{index}"), request: Size::pod(850, 512), ..WorkloadSpec::default() };
            place(scenario, small, (0..NODES).filter(|index| index % 4 >= 2));
        }
    });
    night.until("03:30");
    assert_eq!(night.at_rest(), Outcomes::of_successes(18));
    assert_eq!((night.count(Event::Launched), night.pods_moved()), (18, 10 + 8 * 8));
    assert_eq!(night.pool().pools[0].nodes.len(), NODES);
}

#[test]
fn nodes_that_share_a_tight_budget_go_together_only_at_the_last_moment() {
    let night = night(&slots(12), |scenario| {
        scenario.pools[0].placed[0].workload.max_unavailable = Some(1);
        // Their deadline is at 06:00, so this window is their last chance.
        scenario.pools[0].nodes.iter_mut().for_each(|node| node.created = later(begin(), -TimeDelta::hours(330)));
    });
    assert_eq!((night.most_in_flight_until("02:20"), night.told("ForceExpected", "")), (1, 0));
    night.until("04:30");
    assert!(night.told("ForceExpected", "shares a PDB with nodes that are being replaced") > 0);
    assert_eq!(night.at_rest(), Outcomes::of_successes(18));
}

#[test]
fn six_in_flight_end_well_if_max_surge_is_lowered() {
    let night = night(&slots(6), |_| ());
    night.until_six_are_in_flight();
    night.pool().view.policies.values_mut().for_each(|policy| policy.settings.max_surge = Nodes::Count(1));
    let six = night.in_flight();
    night.each_minute("02:40", || {
        let in_flight = night.in_flight();
        assert!(in_flight.len() <= 1 || in_flight.iter().all(|claim| six.contains(claim)), "{in_flight:?}");
    });
    assert!(night.outcomes().successes >= 7);
    night.until("04:20");
    assert!(matches!(night.at_rest(), Outcomes { failures: 0, expirations: 0, .. }));
}

#[test]
fn six_in_flight_are_rolled_back_under_a_freeze_and_leave_no_node() {
    let night = night(&slots(6), |_| ());
    night.until_six_are_in_flight();
    night.note(keys::FREEZE, Some("2026-12-02T00:00:00Z"));
    night.until("02:45");
    assert_eq!((night.at_rest(), night.pool().view.claims.len()), (Outcomes { successes: 1, failures: 6, expirations: 0 }, NODES));
}

#[test]
fn six_in_flight_are_undone_without_their_policy() {
    let night = night(&slots(6), |_| ());
    night.until_six_are_in_flight();
    night.pool().view.policies.clear();
    night.until("02:25");
    assert_eq!((night.at_rest(), night.told("GovernanceLost", "")), (Outcomes::of_successes(1), 6));
}

#[test]
fn an_abort_counts_each_of_six_failures_once_wherever_its_pass_dies() {
    let aborted = |dies_at: usize| {
        let mut night = night(&slots(6), |_| ());
        night.until_six_are_in_flight();
        night.note(keys::ABORT, Some(&night.in_flight().join(",")));
        let before = night.writes.get();
        night.dies_after = before + dies_at;
        night.until("02:23");
        night.note(keys::FREEZE, Some("2026-12-02T00:00:00Z"));
        night.until("02:45");
        assert_eq!(
            (night.at_rest(), night.pool().view.claims.len()),
            (Outcomes { successes: 1, failures: 6, expirations: 0 }, NODES),
            "{dies_at}"
        );
    };
    (0..32).step_by(one_in(3)).for_each(aborted);
}

#[test]
fn a_refused_write_of_one_rotation_ends_no_other() {
    let mut night = night(&slots(6), |_| ());
    night.refuses = |effect| matches!(effect, Effect::Claim(claim, ClaimWrite::SetDraining { .. }) if claim == "web-1");
    night.until("04:20");
    assert_eq!((night.at_rest(), night.old_claims()), (Outcomes::of_successes(17), vec!["web-1".into()]));
}
