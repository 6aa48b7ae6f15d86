//! Nights with Deployments that move by a rollout.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{NAMESPACE, Placed, WorkloadSpec},
    history::Event,
    size::Size,
};
use noderotation_core::{
    api::{keys, time::later},
    effect::{Effect, PlaceholderWrite},
    pods::pinned_node,
    stored::{anchors::Anchor, canary::Scope, moved::Moved},
};
use rand::{RngExt, SeedableRng, seq::IndexedRandom};
use rand_pcg::Pcg64Mcg;
use serde_json::{Value, json};

use crate::{
    night::{Night, Outcomes, slots},
    scenario::{Scenario, begin},
};

/// Three nodes, and on two of them a Pod whose budget allows nothing.
fn night(policy: &Value, ready_after: i64) -> Night {
    Night::new(3, policy, |scenario| {
        let single = |index| WorkloadSpec {
            name: format!("single-{index}"),
            request: Size::pod(5000, 64),
            ready_after: ready_after..=ready_after,
            max_unavailable: Some(0),
            moves_by: Some(keys::BY_ROLLOUT),
            ..WorkloadSpec::default()
        };
        scenario.pools[0].workloads = (0..2).map(single).collect();
        scenario.model.consolidate_after = None;
        scenario.config.rollouts = true;
    })
}

fn most_down(night: &Night) -> u32 {
    let down = night.pool().pools[0].most_down;
    down.before.max(down.inside).max(down.outside)
}

#[test]
fn no_pod_is_down_even_if_a_pass_dies_after_any_write() {
    for write in (1..).step_by(control_plane::one_in(5)) {
        let night = Night { dies_after: write, ..night(&slots(1), 90) };
        night.until("02:45");
        assert_eq!((night.settled(), most_down(&night), night.count(Event::Forced)), (Outcomes::of_successes(3), 0, 0), "write {write}");
        assert!(night.count(Event::Launched) <= 3, "write {write}");
        if night.writes.get() < write {
            break;
        }
    }
}

#[test]
fn a_pod_that_never_becomes_ready_keeps_the_old_one_and_its_node() {
    for write in (1..).step_by(control_plane::one_in(5)) {
        let night = Night { dies_after: write, ..night(&json!({"surge": {"cooldownAfter": "0s", "retryBackoff": "5m"}}), 100_000) };
        night.until("03:30");
        let pods: Vec<usize> = night.pool().workloads.iter().map(|workload| workload.pods.len()).collect();
        // After the two failures, the third node waits for the next window.
        assert_eq!((pods, most_down(&night), night.old_claims().len()), (vec![1, 1], 0, 3), "write {write}");
        assert_eq!(night.outcomes(), Outcomes { successes: 0, failures: 2, expirations: 0 }, "write {write}");
        if night.writes.get() < write {
            break;
        }
    }
}

/// Three nodes with these Deployments, in a namespace that has the label. All Pods of each stand on one node.
fn labelled_night(policy: &Value, deployments: Vec<(usize, WorkloadSpec)>) -> Night {
    let night = Night::new(3, policy, |scenario| {
        // No new node is due in the second night.
        scenario.policy["ageThreshold"] = json!("48h");
        let pool = &mut scenario.pools[0];
        pool.nodes.iter_mut().for_each(|node| node.created = later(node.created, TimeDelta::days(-2)));
        let place = |(index, (node, workload)): (usize, (usize, WorkloadSpec))| Placed {
            nodes: vec![pool.nodes[node].node.clone(); workload.replicas as usize],
            workload: WorkloadSpec { name: format!("app-{index}"), is_deployment: true, ..workload },
        };
        pool.placed = deployments.into_iter().enumerate().map(place).collect();
        pool.workloads.clear();
        scenario.model.consolidate_after = None;
        scenario.config.rollouts = true;
    });
    night.pool().rollout_namespaces.insert(NAMESPACE.into());
    night
}

fn small() -> WorkloadSpec {
    WorkloadSpec { request: Size::pod(100, 64), ..WorkloadSpec::default() }
}

/// The workloads that were without a Ready Pod at some second of the night.
fn gaps(night: &Night, until: &str) -> BTreeSet<usize> {
    let mut gaps = BTreeSet::new();
    while night.pool().now.format("%R").to_string() != until {
        for _ in 0..60 {
            let next = later(night.pool().now, TimeDelta::seconds(1));
            night.pool().advance(next);
            gaps.extend(night.pool().workloads.iter().enumerate().filter(|(_, workload)| workload.ready == 0).map(|(index, _)| index));
        }
        night.pass();
    }
    gaps
}

#[test]
fn in_a_labelled_namespace_only_deployments_that_opted_out_have_downtime() {
    let mut seen = [0; 2];
    for seed in (0..200).step_by(control_plane::one_in(20)) {
        let rng = &mut Pcg64Mcg::seed_from_u64(seed);
        let policy = slots(if rng.random() { 1 } else { 3 });
        let dies_after = rng.random_range(1..60);
        let deployment = |_| {
            let moves_by = *[None, None, Some(keys::BY_ROLLOUT), Some(keys::BY_EVICTION)].choose(rng).unwrap();
            let replicas = rng.random_range(1..4);
            // It allows nothing for one replica. A budget would keep those that opted out from their gap.
            let max_unavailable = (rng.random() && moves_by != Some(keys::BY_EVICTION)).then_some(replicas - 1);
            let workload = WorkloadSpec { replicas, moves_by, max_unavailable, ..small() };
            (rng.random_range(0..3), workload)
        };
        let deployments = Vec::from_iter((0..6).map(deployment));
        let with = |way| BTreeSet::from_iter((0..deployments.len()).filter(|index| deployments[*index].1.moves_by == way));
        let (opted_out, by_label) = (with(Some(keys::BY_EVICTION)), with(None));
        let night = Night { dies_after, ..labelled_night(&policy, deployments) };

        assert_eq!(gaps(&night, "03:00"), opted_out, "seed {seed}");
        assert_eq!((night.settled(), night.count(Event::Forced)), (Outcomes::of_successes(3), 0), "seed {seed}");
        assert!(by_label.iter().all(|index| night.told("RolloutSkipped", &format!("/app-{index} ")) == 0), "seed {seed}");
        assert!(night.pool().workloads.iter().all(|workload| workload.pods.len() == workload.wanted as usize), "seed {seed}");
        seen[usize::from(opted_out.is_empty())] += 1;
    }
    assert!(!seen.contains(&0), "{seen:?}");
}

#[test]
fn if_one_rollout_of_ten_fails_its_pod_stays_the_nine_move_once_and_the_other_nodes_are_replaced() {
    for node in (0..3).step_by(control_plane::one_in(3)) {
        let never_ready = WorkloadSpec { ready_after: 1_000_000..=1_000_000, ..small() };
        let ten = [never_ready].into_iter().chain(vec![small(); 9]).map(|workload| (node, workload));
        // A Pod that found room on another old node would move again with that one, as after an eviction.
        let others = [1, 2].map(|offset| ((node + offset) % 3, WorkloadSpec { request: Size::pod(7800, 64), ..small() }));
        let night = labelled_night(&slots(1), ten.chain(others).collect());
        let old_pod = night.pool().workloads[0].pods.clone();

        // The second window tries the one again.
        for (until, failures) in [("04:00", 1), ("02:00", 1), ("04:00", 2)] {
            assert_eq!(gaps(&night, until), BTreeSet::new());
            assert_eq!((night.outcomes().failures, night.old_claims().len()), (failures, 1), "node {node}");
            assert_eq!(night.pool().workloads[0].pods, old_pod);
            let rollouts = Vec::from_iter((1..10).map(|index| night.told("RolloutStarted", &format!("/app-{index} "))));
            assert_eq!(rollouts, [1; 9], "node {node}");
        }
    }
}

/// Six nodes of 8 CPUs and three slots. `pods` gives the millicores and the annotation of each single replica on a node.
fn parallel_night(pods: impl Fn(usize) -> Vec<(i64, &'static str)>, change: impl FnOnce(&mut Scenario)) -> Night {
    Night::new(6, &slots(3), |scenario| {
        let pool = &mut scenario.pools[0];
        pool.workloads.clear();
        for (index, node) in pool.nodes.iter().enumerate() {
            for (cpu, way) in pods(index) {
                let name = format!("app-{}", pool.placed.len());
                let workload = WorkloadSpec { name, request: Size::pod(cpu, 64), moves_by: Some(way), is_deployment: true, ..small() };
                pool.placed.push(Placed { workload, nodes: vec![node.node.clone()] });
            }
        }
        scenario.model.consolidate_after = None;
        scenario.config.rollouts = true;
        change(scenario);
    })
}

#[test]
fn rolled_pods_find_a_bad_ami_although_other_nodes_have_room() {
    // Each of the three young nodes has room for one rolled Pod, and none for a placeholder.
    let pods = |node| if node < 3 { vec![(5000, keys::BY_EVICTION)] } else { vec![(2000, keys::BY_ROLLOUT); 3] };
    let night = parallel_night(pods, |scenario| {
        scenario.pools[0].nodes[..3].iter_mut().for_each(|node| node.created = begin() - TimeDelta::hours(1));
        scenario.model.bad_image = Some(begin()..later(begin(), TimeDelta::days(1)));
    });
    night.each_minute("04:00", || {
        let moved = Moved::of(&night.pool().view.pools["web"].metadata).unwrap();
        assert!(!moved.canary.verdict.covers(Scope::Workloads));
        assert!(night.pool().view.claims.values().filter(|claim| claim.metadata.annotation(keys::STATE) == Some("pending")).count() <= 1);
    });
    assert_eq!((night.count(Event::Draining), most_down(&night)), (0, 0));
    assert_ne!(night.told("RolloutFailed", ""), 0);
}

#[test]
fn with_only_single_replicas_that_roll_the_canary_passes_and_few_pods_move_twice() {
    let night = parallel_night(|node| vec![(if node == 0 { 1500 } else { 100 }, keys::BY_ROLLOUT); 4], |_| ());
    let mut most_at_once = 0;
    night.each_minute("03:30", || most_at_once = most_at_once.max(Anchor::all(&night.pool().view.pools["web"].metadata).len()));
    // Two of the 24 Pods first move to a node that is spared the taint.
    assert_eq!((night.settled(), most_at_once, night.told("RolloutStarted", "")), (Outcomes::of_successes(6), 3, 26));
}

#[test]
fn rollouts_and_drains_go_on_if_the_smaller_placeholder_cannot_be_created() {
    let is_smaller =
        |effect: &Effect| matches!(effect, Effect::Placeholder(PlaceholderWrite::Create { pod, .. }) if pinned_node(pod).is_some());
    let slow = || night(&slots(1), 200);
    for (night, why) in [(Night { refuses: is_smaller, ..slow() }, "no"), (Night { fails: is_smaller, ..slow() }, "HTTP 500")] {
        night.until("03:30");
        assert_eq!((night.settled(), most_down(&night)), (Outcomes::of_successes(3), 0));
        assert!(night.told("SurgeUnreserved", &format!(": {why}")) > night.told("RolloutStarted", ""), "{why}");
    }
}

#[test]
fn parallel_rollouts_cause_no_further_launch_and_move_each_pod_once() {
    let night = parallel_night(|_| vec![(3200, keys::BY_EVICTION), (2200, keys::BY_ROLLOUT), (2200, keys::BY_ROLLOUT)], |_| ());
    night.until("02:50");
    assert_eq!((night.settled(), night.count(Event::Launched), night.told("RolloutStarted", "")), (Outcomes::of_successes(6), 6, 12));
}
