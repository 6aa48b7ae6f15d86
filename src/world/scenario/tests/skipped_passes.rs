//! Tests that the passes which a simulation skips would have changed nothing.

use std::{cell::RefCell, collections::BTreeMap, sync::Arc};

use chrono::TimeDelta;
use noderotation_core::{
    api::{keys, time::Time, zone::Zone},
    policy::Blackout,
    rotation::step::{Step, Wait},
    testing::fleet::typed,
};
use serde_json::json;

use super::{day, numbers, scenario};
use crate::world::{
    fleet::{Model, NodeSpec, Placed, WorkloadSpec},
    history::{Condition, Entry, Event},
    models::{World, fact_cache::FactCache, pool::Pool},
    run::wait_after,
    scenario::{Scenario, invent::Numbers},
    size::Size,
};

type Change = fn(&mut Scenario);

#[test]
fn passes_that_are_left_out_would_have_changed_nothing() {
    let troubles: [Change; _] = [
        |_| {},
        |scenario| {
            let (from, to) = (day(4).date_naive(), day(6).date_naive());
            scenario.policies.get_mut("weekly").unwrap().settings.blackouts =
                vec![Blackout { timezone: Zone::UTC, from, to, reason: String::new() }];
        },
        |scenario| scenario.model = Model { one_in_never_ready: 3, one_in_refused: 3, ..Model::default() },
        |scenario| scenario.model.no_capacity = vec![(day(1), day(2))],
        |scenario| scenario.pools[0].workloads[0].max_unavailable = Some(0),
        |scenario| scenario.pools[0].workloads.iter_mut().for_each(|workload| workload.request = Size::pod(100, 100)),
        |scenario| scenario.pools[0].nodes.iter_mut().step_by(2).for_each(|node| node.expire_after = Some("400h".into())),
        |scenario| scenario.pools[0].pool.spec.limits = typed(&json!({"nodes": 30})),
        |scenario| scenario.model = Model { register: 600..=1800, terminate: 10..=6000, ..Model::default() },
        |scenario| {
            scenario.model.one_in_never_ready = 1;
            (0..).zip(&mut scenario.pools[0].nodes).for_each(|(turn, node)| node.created = day(-13) + TimeDelta::minutes(turn * 25));
        },
        |scenario| scenario.policies.get_mut("weekly").unwrap().settings.cooldown_after = TimeDelta::days(4),
        |scenario| scenario.policies.get_mut("weekly").unwrap().settings.min_rotation_chances = 9,
    ];
    for (index, trouble) in troubles.into_iter().enumerate().step_by(control_plane::one_in(12)) {
        let mut scenario = Scenario { pools: Numbers { nodes: 30, pools: 1, pods_per_node: 2, ..numbers() }.fleet(day(0)), ..scenario() };
        trouble(&mut scenario);
        scenario.until = day(5);
        let after_each_change = |step: &Step| Wait::until(step.wait.wake_at());
        assert_eq!(forecast(&scenario), with_waits(&scenario, after_each_change), "trouble {index}");
    }
}

#[test]
fn a_forecast_that_skips_passes_has_the_history_of_one_that_runs_every_minute() {
    fn slots(scenario: &mut Scenario) {
        scenario.policies.get_mut("weekly").unwrap().settings.max_surge = "3".parse().unwrap();
    }
    let cases: [(&str, Change); _] = [
        ("RotationCompleted", slots),
        ("RolloutStarted", |scenario| {
            scenario.config.rollouts = true;
            let single = WorkloadSpec {
                name: "single".into(),
                request: Size::pod(10, 10),
                moves_by: Some(keys::BY_ROLLOUT),
                ..WorkloadSpec::default()
            };
            let nodes = vec![scenario.pools[0].nodes[0].node.clone()];
            scenario.pools[0].placed.push(Placed { workload: single, nodes });
        }),
        ("NewNodesBad", |scenario| {
            scenario.model.bad_image = Some(day(0)..day(9));
            let single = |(index, node): (usize, &NodeSpec)| Placed {
                workload: WorkloadSpec { name: format!("single-{index}"), request: Size::pod(6000, 10), ..WorkloadSpec::default() },
                nodes: vec![node.node.clone()],
            };
            scenario.pools[0].placed = scenario.pools[0].nodes.iter().enumerate().map(single).collect();
            scenario.pools[0].workloads.clear();
        }),
        ("CapacityShortage", |scenario| {
            slots(scenario);
            scenario.model.no_capacity = vec![(day(1), day(1) + TimeDelta::hours(3))];
        }),
    ];
    for (reason, trouble) in cases {
        let mut scenario = Scenario { pools: Numbers { nodes: 6, pools: 1, pods_per_node: 2, ..numbers() }.fleet(day(0)), ..scenario() };
        (scenario.from, scenario.until) = (day(1), day(1) + TimeDelta::hours(8));
        (0..).zip(&mut scenario.pools[0].nodes).for_each(|(turn, node)| node.created = day(-8) + TimeDelta::minutes(turn));
        trouble(&mut scenario);
        let every_minute = with_a_pass_in_every_minute(&scenario);
        let has_completed = every_minute.entries.iter().any(|entry| entry.event == Event::Completed);
        assert!(
            has_completed && (reason == "RotationCompleted" || every_minute.conditions.contains_key(reason)),
            "{reason}: {:?}",
            every_minute.conditions.keys()
        );
        assert_eq!(forecast(&scenario), every_minute, "{reason}");
    }
}

#[test]
fn a_forecast_does_not_skip_the_pass_from_which_a_job_no_longer_holds_its_node() {
    let mut scenario = Scenario { pools: Numbers { nodes: 1, pools: 1, ..numbers() }.fleet(day(0)), ..scenario() };
    let after = |minutes| day(1) + TimeDelta::minutes(minutes);
    (scenario.from, scenario.until) = (after(-6 * 60), after(5 * 60));
    let pool = &mut scenario.pools[0];
    let node = &mut pool.nodes[0];
    // It expires at 03:23, and a drain from 02:23 on kills the Job no earlier than that would.
    (node.created, node.expire_after, node.grace) = (after(203 - 336 * 60), Some("336h".into()), Some("1h".into()));
    let job = WorkloadSpec { name: "job".into(), job: Some(48 * 3600), is_protected: true, ..WorkloadSpec::default() };
    (pool.workloads, pool.placed) = (Vec::new(), vec![Placed { workload: job, nodes: vec![node.node.clone()] }]);

    let every_minute = with_a_pass_in_every_minute(&scenario);
    let started = every_minute.entries.iter().find(|entry| entry.event == Event::Started).map(|entry| entry.at);
    assert!(started > Some(after(120)), "{every_minute:?}");
    assert_eq!(forecast(&scenario), every_minute);
}

/// Adds a workload of one Pod to the node with this index.
fn place(scenario: &mut Scenario, node: usize, workload: WorkloadSpec) {
    let nodes = vec![scenario.pools[0].nodes[node].node.clone()];
    scenario.pools[0]
        .placed
        .push(Placed { workload: WorkloadSpec { name: format!("on-{node}"), request: Size::pod(10, 10), ..workload }, nodes });
}

fn protected() -> WorkloadSpec {
    WorkloadSpec { is_protected: true, ..WorkloadSpec::default() }
}

fn job(minutes: i64) -> WorkloadSpec {
    WorkloadSpec { job: Some(minutes * 60), ..protected() }
}

fn never_evicted() -> WorkloadSpec {
    WorkloadSpec { max_unavailable: Some(0), ..WorkloadSpec::default() }
}

fn time_of_night(hour: i64, minute: i64) -> Time {
    day(1) + TimeDelta::minutes(hour * 60 + minute)
}

/// Two due nodes in one window, from 02:00 to 06:00. The first has a long Job, so every pass polls.
fn night_with_a_held_node() -> Scenario {
    let mut scenario = Scenario { pools: Numbers { nodes: 2, pools: 1, pods_per_node: 1, ..numbers() }.fleet(day(0)), ..scenario() };
    (scenario.from, scenario.until) = (time_of_night(1, 55), time_of_night(6, 20));
    (0..).zip(&mut scenario.pools[0].nodes).for_each(|(turn, node)| node.created = day(-8) + TimeDelta::minutes(turn));
    place(&mut scenario, 0, job(48 * 60));
    scenario
}

#[test]
fn a_forecast_with_jobs_and_held_nodes_has_the_history_of_a_pass_in_every_minute() {
    let cases: [(&str, Change); _] = [
        ("a new AMI", |scenario| {
            scenario.policies.get_mut("weekly").unwrap().settings.replace_drifted = true;
            scenario.pools[0].pool.spec.disruption = json!({"budgets": [{"nodes": "0", "reasons": ["Drifted"]}]});
            scenario.model.drift_at = Some(time_of_night(4, 31));
        }),
        ("a moved Pod that starts slowly", |scenario| {
            place(scenario, 1, WorkloadSpec { ready_after: 3000..=3000, ..WorkloadSpec::default() })
        }),
        ("a Job that ends in the window", |scenario| place(scenario, 1, job(97))),
        ("a stream of Jobs", |scenario| place(scenario, 1, job(23))),
        ("a protected service", |scenario| place(scenario, 1, protected())),
        ("a PDB that allows no eviction", |scenario| place(scenario, 1, never_evicted())),
        ("retries", |scenario| scenario.model.no_capacity = vec![(day(1), time_of_night(5, 20))]),
        ("an expiration in the window", |scenario| scenario.pools[0].nodes[0].created = time_of_night(5, 13) - TimeDelta::days(14)),
        ("missed passes", |scenario| scenario.outages = vec![(time_of_night(3, 20), time_of_night(4, 50))]),
    ];
    let at_last_chance = cases.into_iter().step_by(control_plane::one_in(5)).map(|case| (case, true));
    for ((name, change), is_last_chance) in cases.map(|case| (case, false)).into_iter().chain(at_last_chance) {
        let mut scenario = night_with_a_held_node();
        if is_last_chance {
            scenario.pools[0].nodes.iter_mut().for_each(|node| node.created -= TimeDelta::days(4));
        }
        change(&mut scenario);
        let every_minute = with_a_pass_in_every_minute(&scenario);
        assert!(!every_minute.conditions.is_empty(), "{name}: no node is held");
        assert_eq!(forecast(&scenario), every_minute, "{name}, last chance: {is_last_chance}");
    }
}

#[test]
fn a_forecast_skips_the_passes_in_which_only_held_nodes_are_left_although_karpenter_polls() {
    let cases: [(&str, Change); _] = [
        ("nothing else", |_| {}),
        ("a drifted node", |scenario| {
            scenario.pools[0].pool.spec.disruption = json!({"budgets": [{"nodes": "0", "reasons": ["Drifted"]}]});
            scenario.model.drift_at = Some(scenario.from);
        }),
        ("a blocked drain", |scenario| {
            place(scenario, 1, never_evicted());
            let node = &mut scenario.pools[0].nodes[1];
            (node.created, node.grace) = (day(-13) + TimeDelta::hours(1), Some("24h".into()));
        }),
    ];
    for (name, change) in cases {
        let mut scenario = night_with_a_held_node();
        change(&mut scenario);
        let (world, last_two_hours) = (world_of(&scenario), time_of_night(4, 0)..time_of_night(6, 0));
        let (mut passes, cache) = (0, FactCache::new(&world.borrow()));
        scenario.passes().run(&world, scenario.until, wait_after, Some(cache), |at| passes += usize::from(last_two_hours.contains(&at)));
        assert!(passes < 10, "{name}: {passes} passes");
    }
}

#[test]
fn a_pod_that_changes_ends_the_idle_time() {
    let mut world = world_of(&night_with_a_held_node()).into_inner();
    FactCache::new(&world).take(&mut world);
    world.take_changed();
    assert!(!world.has_news());
    world.pods.get_mut(&0);
    assert!(world.has_news());
}

/// What a simulation has recorded about its only NodePool.
#[derive(Debug, PartialEq)]
struct History {
    entries: Vec<Entry>,
    conditions: BTreeMap<&'static str, Condition>,
    held: Vec<String>,
}

fn forecast(scenario: &Scenario) -> History {
    let world = world_of(scenario);
    let cache = FactCache::new(&world.borrow());
    scenario.passes().run(&world, scenario.until, wait_after, Some(cache), |_| {});
    history_of(world.into_inner())
}

fn with_a_pass_in_every_minute(scenario: &Scenario) -> History {
    with_waits(scenario, |_| Wait::until(Time::MIN_UTC))
}

/// Plays the scenario without cached facts and without probes.
fn with_waits(scenario: &Scenario, wait: fn(&Step) -> Wait) -> History {
    let world = world_of(scenario);
    scenario.passes().run(&world, scenario.until, wait, None, |_| {});
    history_of(world.into_inner())
}

fn world_of(scenario: &Scenario) -> RefCell<World> {
    let model = Arc::new(Model { drain: 600, ..scenario.model.clone() });
    let pool = Pool::new(scenario.pools[0].clone(), model, 1).under(scenario.rules().remove(0).open);
    World::new(vec![pool], &scenario.given, &scenario.policies, scenario.from).into()
}

/// New NodeClaims are numbered in order, because their names count all earlier writes.
fn history_of(mut world: World) -> History {
    let Pool { mut conditions, held, .. } = world.pools.remove(0);
    let launched = Vec::from_iter(world.history.iter().filter(|entry| entry.event == Event::Launched).map(|entry| entry.claim.clone()));
    let texts = world.history.iter_mut().flat_map(|entry| [&mut entry.claim, &mut entry.detail]);
    for text in texts.chain(conditions.values_mut().map(|condition| &mut condition.message)) {
        launched.iter().enumerate().for_each(|(number, name)| *text = text.replace(name, &format!("new-{number}")));
    }
    History { entries: world.history, conditions, held: held.into_keys().collect() }
}
