//! A deadline is no reason to destroy data, a Job's work or a majority earlier than Karpenter would. Each test has the
//! README's policy, and a control that is still replaced.

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{Placed, WorkloadSpec},
    history::Event,
    size::Size,
};
use noderotation_core::api::{
    events::Reason,
    keys,
    time::{Time, later},
};
use serde_json::json;

use crate::{
    at_risk::{DISKS, Disk, add_local_database, add_pinned_pod, add_unused_volume, database, members, permanent_pool, small},
    defects::Defect,
    jobs::add_runner,
    judges::history::Gauges,
    scenario::{Meddling, Scenario, begin, pool},
    soak::{Told, losses::play_and_compare},
};

/// The day of the first window of a weekly policy. The simulation begins on a Tuesday, which is day 0.
pub const SATURDAY: i64 = 4;
pub const NEXT_SATURDAY: i64 = SATURDAY + 7;

pub fn at(day: i64, hour: i64) -> Time {
    later(begin(), TimeDelta::days(day) + TimeDelta::hours(hour))
}

/// Returns a cluster with windows from 01:00 to 05:00 on `days`, and an empty node that expires at 14:00 on each of `deadlines`.
pub fn cluster(days: &str, deadlines: &[i64]) -> Scenario {
    let mut spec = pool("web", deadlines.len(), "720h", Some("1h"), 0);
    spec.pool.spec.disruption = json!({"budgets": [{"nodes": "0", "reasons": ["Drifted"]}, {"nodes": "10%"}]});
    spec.workloads.clear();
    spec.nodes.iter_mut().zip(deadlines).for_each(|(node, day)| node.created = at(day - 30, 14));
    let length = TimeDelta::days(deadlines.iter().max().unwrap() + 2);
    let policy = json!({
        "nodePoolSelector": {},
        "maintenanceWindows": [{"timezone": "UTC", "days": [days], "start": "01:00", "end": "05:00"}],
        "replaceDrifted": true,
        "surge": {"readyTimeout": "20m", "matchNodeRequirements": {"required": ["kubernetes.io/arch"], "preferred": [keys::ZONE_LABEL]}},
    });
    Scenario { pools: vec![spec], policy, length, trouble: length * 2, calm: false, ..Scenario::quiet() }
}

/// Gives each node a single replica that fits no other old node.
pub fn fill_nodes(scenario: &mut Scenario) {
    let spec = &mut scenario.pools[0];
    for node in &spec.nodes {
        let workload = WorkloadSpec { sticky: true, request: Size::pod(5000, 64), ..small(&format!("on-{}", node.claim)) };
        spec.placed.push(Placed { workload, nodes: vec![node.node.clone()] });
    }
}

/// Plays a scenario to which no judge objects.
#[track_caller]
pub fn play(scenario: &Scenario) -> Told {
    let told = play_and_compare(scenario, None);
    assert_eq!(told.wrong, [""; 0], "{}", told.log.join("\n"));
    told
}

/// Returns the day of each event of this kind.
pub fn days_of(told: &Told, event: Event) -> Vec<i64> {
    told.world.history.iter().filter(|entry| entry.event == event).map(|entry| (entry.at - begin()).num_days()).collect()
}

pub fn is_set_on(told: &Told, day: i64, gauge: fn(Gauges) -> bool) -> bool {
    let mut passes = told.history.passes.iter().filter(|pass| (told.history.read_by(pass).now - begin()).num_days() == day);
    passes.any(|pass| gauge(pass.gauges_of("web")))
}

/// Returns three replicas on local volumes, whose nodes expire on Monday, Wednesday and Friday after the second window.
fn local_volumes(disk: Disk, moves_by: Option<&'static str>) -> Scenario {
    let mut scenario = cluster("Sat", &[13, 15, 17]);
    add_local_database(&mut scenario, 0, disk, moves_by);
    scenario
}

#[test]
fn nodes_with_local_volumes_are_reported_from_their_first_window_on_and_expire() {
    for disk in DISKS {
        let told = play(&local_volumes(disk, None));
        assert_eq!((days_of(&told, Event::Draining), days_of(&told, Event::Expired)), (vec![], vec![13, 15, 17]), "{disk:?}");
        assert!(is_set_on(&told, SATURDAY, |gauges| gauges.has_held_nodes), "{disk:?}");
    }
}

#[test]
fn a_local_volume_without_a_pod_holds_only_its_own_node_until_that_is_requested() {
    let mut scenario = cluster("Sat", &[13, 15]);
    fill_nodes(&mut scenario);
    add_unused_volume(&mut scenario, 0, 0);
    let told = play(&scenario);
    assert_eq!((days_of(&told, Event::Draining), days_of(&told, Event::Expired)), (vec![SATURDAY], vec![13]));
    assert!(is_set_on(&told, SATURDAY, |gauges| gauges.has_held_nodes));
    let requested = play(&Scenario { meddling: vec![(at(1, 0), Meddling::Ask(0))], ..scenario });
    assert_eq!(days_of(&requested, Event::Draining), [SATURDAY; 2]);
}

#[test]
fn nodes_with_network_volumes_are_replaced_in_their_first_window() {
    let mut scenario = cluster("Sat", &[13, 15, 17]);
    let placed = database(&scenario.pools[0], "db");
    scenario.pools[0].placed.push(placed);
    assert_eq!(days_of(&play(&scenario), Event::Draining), [SATURDAY; 3]);
}

#[test]
fn a_request_replaces_only_its_own_node_with_a_local_volume() {
    for disk in DISKS {
        let told = play(&Scenario { meddling: vec![(at(1, 0), Meddling::Ask(0))], ..local_volumes(disk, None) });
        assert_eq!((days_of(&told, Event::Draining), days_of(&told, Event::Expired)), (vec![SATURDAY], vec![15, 17]), "{disk:?}");
    }
}

#[test]
fn move_evict_gives_up_a_local_volume_at_its_last_chance_and_no_earlier() {
    for disk in DISKS {
        let told = play(&local_volumes(disk, Some(keys::BY_EVICTION)));
        assert_eq!(days_of(&told, Event::Draining).first(), Some(&NEXT_SATURDAY), "{disk:?}");
    }
}

/// Returns a node in its last window, with a protected Job that needs twice the grace period from then on.
fn long_job() -> Scenario {
    let mut scenario = cluster("Mon-Sun", &[0]);
    add_runner(&mut scenario.pools[0], 0, 3 * 3600, 100);
    scenario
}

#[test]
fn a_protected_job_that_is_longer_than_the_grace_period_finishes_in_the_last_window_of_its_node() {
    let told = play(&long_job());
    assert_eq!([Event::Draining, Event::Forced, Event::Expired].map(|event| days_of(&told, event)), [vec![0], vec![], vec![]]);
}

/// Lets no Pod become Ready on the nodes that are launched on the first Saturday.
pub fn with_bad_saturday(mut scenario: Scenario) -> Scenario {
    scenario.model.bad_image = Some(at(SATURDAY, 0)..at(SATURDAY + 1, 0));
    scenario
}

fn drains_on_saturday(scenario: &Scenario) -> usize {
    days_of(&play(scenario), Event::Draining).into_iter().filter(|day| *day == SATURDAY).count()
}

#[test]
fn a_halt_holds_nodes_that_expire_before_the_next_window() {
    let mut scenario = cluster("Sat", &[5, 6, 7, 8, 9, 10]);
    fill_nodes(&mut scenario);
    assert_eq!(drains_on_saturday(&scenario), 6);
    assert_eq!(drains_on_saturday(&with_bad_saturday(scenario)), 2);
}

/// Returns three replicas without a PDB, whose nodes expire on Monday, Wednesday and Friday after the first window.
fn quorum() -> Scenario {
    let mut scenario = cluster("Sat", &[6, 8, 10]);
    let Placed { workload, nodes } = database(&scenario.pools[0], "db");
    let workload = WorkloadSpec { max_unavailable: None, request: Size::pod(5000, 64), ..workload };
    scenario.pools[0].placed.push(Placed { workload, nodes });
    scenario
}

#[test]
fn a_workload_that_a_bad_node_has_hurt_keeps_its_majority_until_its_nodes_expire() {
    assert_eq!(drains_on_saturday(&quorum()), 3);
    assert_eq!(drains_on_saturday(&with_bad_saturday(quorum())), 1);
}

#[test]
fn a_workload_that_lacked_a_member_before_a_bad_node_hurt_it_keeps_its_other_members() {
    let mut scenario = cluster("Sat", &[6, 7, 8, 9, 10]);
    let placed = members(&scenario.pools[0]);
    scenario.pools[0].placed.push(placed);
    scenario.meddling = vec![(begin(), Meddling::Crash("members".into(), 30 * 24 * 60))];
    assert_eq!(drains_on_saturday(&scenario), 5);
    let told = play(&with_bad_saturday(scenario));
    let mut saturday = told.history.moments.iter().map(|moment| &moment.cluster).filter(|cluster| cluster.now < at(SATURDAY + 1, 0));
    assert!(saturday.all(|cluster| cluster.services[0].serving().count() >= 3));
}

/// The defect takes each drifted node for a requested one.
#[test]
fn the_judge_of_losses_catches_each_kind() {
    let kinds = [
        (local_volumes(Disk::NodeAffinity, None), "destroys the local volume"),
        (local_volumes(Disk::HostPath, None), "destroys the local volume"),
        (long_job(), "kills the Job"),
        (with_bad_saturday(quorum()), "takes the majority"),
    ];
    for (scenario, loss) in kinds {
        let drifted = Scenario { meddling: vec![(begin(), Meddling::ChangeTemplate)], ..scenario };
        let wrong = play_and_compare(&drifted, Some(Defect::BlindToStrandedPods)).wrong;
        assert!(wrong.iter().any(|wrong| wrong.contains(loss)), "{loss}: {wrong:?}");
    }
}

#[test]
fn pinned_pods_that_requests_have_stranded_are_reported_as_down_and_halt_nothing() {
    let mut scenario = cluster("Sat", &[5, 6, 7, 8]);
    fill_nodes(&mut scenario);
    (0..4).for_each(|node| add_pinned_pod(&mut scenario, node, &format!("pinned-{node}")));
    scenario.meddling = Vec::from_iter((0..4).map(|node| (at(1, 0), Meddling::Ask(node))));
    let told = play(&scenario);
    assert!(!is_set_on(&told, SATURDAY, |gauges| gauges.is_halted));
    assert!(is_set_on(&told, SATURDAY, |gauges| gauges.has_workloads_down));
    assert_eq!(days_of(&told, Event::Draining), [SATURDAY; 4]);
    assert!(is_set_on(&play(&with_bad_saturday(scenario)), SATURDAY, |gauges| gauges.is_halted));
}

/// Returns how many nodes are replaced after a new AMI in a NodePool that never expires and has a budget of 0.
fn replaced_in_permanent_pool(change: impl FnOnce(&mut Scenario)) -> usize {
    let meddling = vec![(at(0, 0), Meddling::ChangeTemplate)];
    let mut scenario = Scenario { pools: vec![permanent_pool()], meddling, ..cluster("Mon-Sun", &[1]) };
    change(&mut scenario);
    play(&scenario).world.history.iter().filter(|entry| entry.event.begins_drain()).count()
}

#[test]
fn a_new_ami_replaces_no_node_that_never_expires_under_a_budget_of_0() {
    assert_eq!(replaced_in_permanent_pool(|_| ()), 0);
}

#[test]
fn the_drift_budget_an_age_limit_or_an_expiration_lets_a_new_ami_replace_those_nodes() {
    let budgets = json!([{"nodes": "0"}, {"nodes": "0", "reasons": ["Drifted"]}]);
    assert_eq!(replaced_in_permanent_pool(|scenario| scenario.pools[0].pool.spec.disruption["budgets"] = budgets), 3);
    for field in ["maxAge", "ageThreshold"] {
        assert_eq!(replaced_in_permanent_pool(|scenario| scenario.policy[field] = json!("720h")), 3, "{field}");
    }
    let expire = |scenario: &mut Scenario| scenario.pools[0].pool.spec.template.spec.expire_after = Some("720h".into());
    assert_eq!(replaced_in_permanent_pool(expire), 3);
}

/// Returns a node that finds no capacity for one night, and for the first 20 minutes of the next.
fn short_of_capacity(deadline: i64) -> Scenario {
    let mut scenario = cluster("Mon-Sun", &[deadline]);
    fill_nodes(&mut scenario);
    scenario.policy["minRotationChances"] = json!(3);
    scenario.model.no_capacity.push((begin(), later(at(1, 1), TimeDelta::minutes(20))));
    scenario
}

#[test]
fn a_backoff_does_not_outlast_the_last_window_of_a_node() {
    let told = play(&short_of_capacity(1));
    assert!(told.notices.iter().filter(|notice| notice.is(Reason::RotationFailed)).count() >= 4);
    assert_eq!([Event::Draining, Event::Expired].map(|event| days_of(&told, event)), [vec![1], vec![]]);
}

#[test]
fn a_node_with_a_later_window_keeps_its_long_backoff() {
    assert_eq!(days_of(&play(&short_of_capacity(2)), Event::Draining), [2]);
}
