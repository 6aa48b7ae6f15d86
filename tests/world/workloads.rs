//! Single nights of services, and the price of their protection.

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{Placed, WorkloadSpec},
    history::Event,
    models::World,
    run::{Passes, run},
    size::Size,
};
use noderotation_core::{api::time::later, rotation::context::Recording, stored::totals::Totals};
use serde_json::{Value, json};

use crate::{
    night::{Night, fill, slots},
    scenario::{Scenario, begin, pool},
    soak::play,
    variations::SHARED,
};

const NEVER: i64 = 100_000_000;

fn short_cooldown() -> Value {
    json!({"surge": {"cooldownAfter": "5m"}})
}

fn bad_image(scenario: &mut Scenario) {
    scenario.model.bad_image = Some(later(begin(), TimeDelta::hours(1))..later(begin(), TimeDelta::days(9)));
}

/// No other window comes before their deadlines.
fn one_chance(scenario: &mut Scenario) {
    scenario.pools[0].nodes.iter_mut().for_each(|node| node.created = later(begin(), TimeDelta::hours(12 - 336)));
}

fn place(scenario: &mut Scenario, workload: WorkloadSpec, nodes: &[usize]) {
    let workload = WorkloadSpec { replicas: u32::try_from(nodes.len()).unwrap(), ..workload };
    scenario.pools[0].placed.push(Placed { workload, nodes: nodes.iter().map(|node| format!("node-web-{node}")).collect() });
}

fn small(name: &str) -> WorkloadSpec {
    WorkloadSpec { name: name.into(), request: Size::pod(10, 16), ..WorkloadSpec::default() }
}

/// The fewest Ready Pods of the first workload until then.
fn fewest_ready(night: &Night, until: &str, mut trouble: impl FnMut(&mut World)) -> u32 {
    let mut fewest = u32::MAX;
    night.each_minute(until, || {
        trouble(&mut night.pool());
        fewest = fewest.min(night.pool().workloads[0].ready);
    });
    fewest
}

#[test]
fn pods_that_are_not_created_again_stop_the_drains_also_in_the_next_night() {
    for shows_scales in [true, false] {
        let night = Night::new(3, &short_cooldown(), fill);
        night.pool().shows_scales = shows_scales;
        night.pool().workloads[0].is_refused = true;
        night.until("04:05");
        assert_eq!(fewest_ready(&night, if shows_scales { "04:04" } else { "02:00" }, |_| ()), 2, "{shows_scales}");
        assert!(night.told("NodeHeld", "2 of 3 Pods are Ready") + night.told("NodeHeld", "has not been created") > 0, "{shows_scales}");
    }
}

#[test]
fn a_pod_that_ends_with_its_instance_does_not_count_as_recovered() {
    let night = Night::new(2, &slots(1), |scenario| {
        fill(scenario);
        bad_image(scenario);
        scenario.pools[0].workloads[0].tolerates_all = true;
        scenario.pools[0].workloads[0].max_unavailable = Some(1);
    });
    assert_eq!(fewest_ready(&night, "03:00", |_| ()), 1);
}

#[test]
fn a_daemon_set_that_fails_on_new_nodes_is_noticed_at_the_first_one() {
    let night = Night::new(3, &short_cooldown(), |scenario| {
        fill(scenario);
        scenario.model.bad_image_for_daemons = Some(begin()..later(begin(), TimeDelta::days(9)));
    });
    night.until("04:05");
    assert_eq!(night.old_claims().len(), 3);
    assert!(night.told("RotationFailed", "DaemonSet kube-system/agent") > 0);
}

/// The other nodes hold one wide workload, so only the first node keeps them from going together.
#[test]
fn pods_that_fit_on_old_nodes_are_no_canary_for_a_new_one() {
    let night = Night::new(11, &slots(4), |scenario| {
        bad_image(scenario);
        scenario.pools[0].workloads.clear();
        scenario.pools[0].nodes[10].created = begin();
        scenario.policy["ageThreshold"] = json!("10h");
        place(scenario, WorkloadSpec { request: Size::pod(5000, 16), ..small("wide") }, &[1, 2, 3, 4, 5, 6, 7, 8, 9, 10]);
        place(scenario, small("first"), &[0]);
    });
    assert_eq!(fewest_ready(&night, "03:00", |_| ()), 9);
}

#[test]
fn a_pool_stops_when_two_drains_lose_one_database_each() {
    let night = Night::new(4, &short_cooldown(), |scenario| {
        scenario.pools[0].workloads[0].max_unavailable = None;
        (0..4).for_each(|node| place(scenario, WorkloadSpec { ready_after: NEVER..=NEVER, ..small(&format!("db-{node}")) }, &[node]));
    });
    night.until("04:05");
    assert_eq!(night.old_claims().len(), 2);
    assert!(night.told("NewNodesBad", "previously healthy workloads have not recovered") > 0);
}

#[test]
fn the_last_pod_of_a_workload_that_we_harmed_is_left_to_the_expiry() {
    let night = Night::new(2, &short_cooldown(), |scenario| {
        fill(scenario);
        bad_image(scenario);
        one_chance(scenario);
        scenario.pools[0].workloads[0].max_unavailable = Some(1);
    });
    assert_eq!(fewest_ready(&night, "05:30", |_| ()), 1);
    assert!(night.told("NodeHeld", "this one is left to expire") > 0 && night.pass().not_back == 1);
}

#[test]
fn a_slow_quorum_is_waited_for_while_there_is_time() {
    let night = Night::new(3, &short_cooldown(), |scenario| {
        fill(scenario);
        one_chance(scenario);
        scenario.pools[0].workloads[0].ready_after = 1200..=1200;
    });
    assert_eq!((fewest_ready(&night, "04:05", |_| ()), night.old_claims().len()), (2, 0));
}

#[test]
fn pods_that_leave_one_by_one_each_have_their_own_time() {
    let night = Night::new(1, &json!({"surge": {"drainEstimate": "1m", "settleTimeout": "2m"}}), |scenario| {
        scenario.pools[0].workloads = vec![WorkloadSpec { replicas: 12, ready_after: 50..=50, max_unavailable: Some(1), ..small("many") }];
    });
    night.until("02:30");
    assert_eq!((night.count(Event::Gone), night.told("WorkloadNotBack", "")), (1, 0));
}

#[test]
fn a_drain_that_ends_by_force_is_predicted_reported_and_counted_once() {
    let forced = |grace: &str| {
        let night = Night::new(1, &short_cooldown(), |scenario| {
            scenario.config.history = Some(Recording { last_look: None });
            scenario.pools[0].nodes[0].grace = Some(grace.into());
            scenario.pools[0].workloads =
                vec![WorkloadSpec { replicas: 3, ready_after: 240..=240, max_unavailable: Some(1), ..small("slow") }];
        });
        // Pods that were there at the beginning don't show how slowly they start.
        let first: Vec<u32> = night.pool().workloads[0].pods.iter().copied().collect();
        first.into_iter().for_each(|pod| night.pool().end_pod(pod, true));
        night.pool().schedule();
        night.until("02:40");
        let totals = Totals::of(&night.pool().view.pools["web"].metadata).unwrap();
        assert_eq!((totals.outcomes.success, totals.drains_forced), (1, night.count(Event::Forced) as u64));
        (night.told("ForceExpected", "").min(1), night.told("DrainForced", ""), totals.drains_forced)
    };
    assert_eq!(["5m", "1h"].map(forced), [(1, 1, 1), (0, 0, 0)]);
}

#[test]
fn a_workload_without_a_ready_pod_is_reported_at_once_if_its_drain_was_forced() {
    let told = |max_unavailable| {
        let night = Night::new(1, &short_cooldown(), |scenario| {
            scenario.config.history = Some(Recording { last_look: None });
            scenario.pools[0].nodes[0].grace = Some("3m".into());
            scenario.pools[0].workloads = vec![WorkloadSpec { replicas: 2, ready_after: 480..=480, max_unavailable, ..small("slow") }];
        });
        let minutes = (0..25).map(|minute| {
            night.until(&format!("02:{minute:02}"));
            night.pass().down_by_force
        });
        let told = Vec::from_iter(minutes);
        assert_eq!(told.last(), Some(&Vec::new()), "the Pods are back");
        told.concat().into_iter().next()
    };
    assert!(told(Some(1)).unwrap().contains("0 of 2 Pods are Ready"));
    assert_eq!(told(None), None, "Pods that start after an ordinary drain need nobody");
}

#[test]
#[ignore = "make verify"]
fn fifty_deployments_that_were_unhealthy_before_make_no_node_expire() {
    let mut scenario = Scenario { pools: vec![pool("web", 10, "336h", Some("1h"), 0)], ..Scenario::quiet() };
    for index in 0..50 {
        place(
            &mut scenario,
            WorkloadSpec { ready_after: NEVER..=NEVER, ..small(&format!("ill-{index}")) },
            &[index % 10, (index + 3) % 10],
        );
    }
    let world = scenario.world();
    let first_pods: Vec<u32> = world.borrow().workloads[2..].iter().map(|workload| *workload.pods.first().unwrap()).collect();
    first_pods.into_iter().for_each(|pod| world.borrow_mut().set_ready(pod, false));
    run(&world, Some(&Passes { config: scenario.config.clone(), outages: Vec::new() }), later(begin(), TimeDelta::days(15)));
    let world = world.into_inner();
    assert!(world.pools[0].conditions.contains_key("NodeHeld"));
    assert_eq!(world.history.iter().filter(|entry| entry.event == Event::Expired).count(), 0);
}

#[test]
fn three_replicas_stay_on_three_nodes_if_they_prefer_that_and_are_packed_if_they_do_not() {
    let launches_and_nodes = |spreads| {
        let night = Night::new(3, &slots(1), |scenario| {
            scenario.model.consolidate_after = None;
            let pool = &mut scenario.pools[0];
            let workload =
                WorkloadSpec { name: "db".into(), replicas: 3, request: Size::pod(500, 512), spreads, ..WorkloadSpec::default() };
            pool.zones.truncate(1);
            pool.nodes.iter_mut().for_each(|node| node.zone = 0);
            pool.workloads.clear();
            pool.placed = vec![Placed { workload, nodes: pool.nodes.iter().map(|node| node.node.clone()).collect() }];
        });
        night.until("04:00");
        assert_eq!(night.old_claims(), [""; 0]);
        (night.count(Event::Launched), night.pool().view.claims.len())
    };
    assert_eq!([true, false].map(launches_and_nodes), [(3, 3), (2, 2)]);
}

#[test]
fn our_own_drains_in_another_pool_hold_no_node() {
    let mut scenario = Scenario { calm: false, length: TimeDelta::hours(13), ..Scenario::quiet() };
    json_patch::merge(&mut scenario.policy, &slots(1));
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
