//! An operator who does what `status` says makes nothing worse, and gets out of a bad AMI.

mod predictions;
mod reader;
mod trouble;

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;
use futures::FutureExt;
use noderotation::{
    cli::default_status_screen,
    pass::{Look, decide_with_facts},
};
use noderotation_core::rotation::{
    context::{Config, LookAhead, Recording},
    step::Assessment,
};
use trouble::{Cause, Trouble, down, is_old};

use crate::{mixed::minute, night::Night};

/// The minutes for which passes run.
const LENGTH: i64 = 150;
/// The minutes between two looks at `status`.
const PAUSE: i64 = 4;
/// A workload stays down if it has no Ready Pod for so many minutes.
const LONG_OUTAGE: i64 = 10;

struct Ending {
    /// The workloads that have stayed down, even if later advice has brought them back.
    harmed: BTreeSet<String>,
    down: Vec<String>,
    /// The workloads that have ever been without a Ready Pod.
    interrupted: BTreeSet<String>,
    /// The nodes of the beginning that are left.
    old_nodes: usize,
    is_pinned: bool,
    /// The screens that the operator has read.
    screens: String,
    /// Those that are too long or contradict themselves, each with the reason.
    flaws: Vec<String>,
}

/// Reads the cluster and decides, as `status` does.
fn look(night: &Night) -> (Look, Config) {
    let config = Config { look_ahead: LookAhead::Everywhere, history: None, ..night.config.clone() };
    let view = night.pool().view.clone();
    (decide_with_facts(night, view, &config, &night.schedules).now_or_never().unwrap(), config)
}

fn status(night: &Night) -> String {
    let (look, config) = look(night);
    default_status_screen(&look, &config)
}

fn advance(night: &Night, trouble: &Trouble, to_minute: i64) {
    for seconds in [-30, 0] {
        night.pool().advance(minute(to_minute) + TimeDelta::seconds(seconds));
        trouble.act(&mut night.pool());
    }
}

fn pass(night: &mut Night) -> Assessment {
    let last_look = Some(night.pool().now - night.config.cadence);
    night.config.history = Some(Recording { last_look });
    night.pass()
}

/// Plays a night in which the operator wakes up at this minute, or never.
fn play(cause: Cause, seed: u64, rollouts: bool, wakes: Option<i64>) -> Ending {
    let mut trouble = Trouble { cause, pinned_at: None };
    let mut night = trouble.night(seed, rollouts);
    let (mut screens, mut flaws) = (String::new(), Vec::new());
    let mut interrupted = BTreeSet::new();
    let (mut down_since, mut harmed) = (BTreeMap::new(), BTreeSet::new());
    for count in 0..LENGTH {
        advance(&night, &trouble, count);
        down_since = down(&night.pool()).into_iter().map(|name| (name.clone(), *down_since.get(&name).unwrap_or(&count))).collect();
        harmed.extend(down_since.iter().filter(|(_, since)| count - **since >= LONG_OUTAGE).map(|(name, _)| name.clone()));
        interrupted.extend(down_since.keys().cloned());
        pass(&mut night);
        if wakes.is_some_and(|wakes| count >= wakes) && count % PAUSE == 0 {
            let screen = status(&night);
            flaws.extend(reader::flaw(&screen).map(|flaw| format!("{flaw}:\n{screen}")));
            reader::follow(&screen, &mut trouble, &mut night.pool());
            screens += &format!("----- minute {count}\n{screen}");
        }
    }
    // The last Pods get some minutes to start.
    (LENGTH..LENGTH + 5).for_each(|count| advance(&night, &trouble, count));
    let old_nodes = night.pool().view.claims_of("web").filter(|claim| is_old(claim)).count();
    Ending { harmed, interrupted, old_nodes, down: down(&night.pool()), is_pinned: trouble.pinned_at.is_some(), screens, flaws }
}

/// `make test` plays one of twelve seeds. `--nocapture` shows the screens.
fn assert_advice_helps(cause: Cause) {
    let mut wrong = Vec::new();
    // With seed 2, the failing Pod lands beside a healthy StatefulSet, which wrong advice would take down.
    let first = if cause == Cause::DatabaseFails { 2 } else { 0 };
    for seed in (first..12).chain(0..first).step_by(control_plane::one_in(12)) {
        for rollouts in [false, true] {
            let wakes = [32, 0, 60][usize::try_from(seed % 3).unwrap()];
            let [alone, advised] = [None, Some(wakes)].map(|wakes| play(cause, seed, rollouts, wakes));
            let case = format!("{cause:?}, seed {seed}, rollouts {rollouts}");
            println!("===== {case}\n{}", advised.screens);
            wrong.extend(advised.harmed.difference(&alone.harmed).map(|workload| format!("{case}: the advice takes {workload} down")));
            wrong.extend(advised.flaws.iter().map(|flaw| format!("{case}: {flaw}")));
            if cause.is_bad_ami() {
                wrong.extend(advised.down.iter().map(|workload| format!("{case}: {workload} is never repaired")));
            }
            if advised.is_pinned != cause.is_bad_ami() {
                wrong.push(format!("{case}: the AMI is {}", if advised.is_pinned { "blamed" } else { "never pinned" }));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn with_an_ami_that_breaks_all_pods() {
    assert_advice_helps(Cause::AmiBreaksAll);
}

#[test]
fn with_an_ami_that_breaks_some_pods() {
    assert_advice_helps(Cause::AmiBreaksStatefulSets);
}

#[test]
fn with_a_pod_on_an_old_node_whose_database_fails() {
    assert_advice_helps(Cause::DatabaseFails);
}

#[test]
fn with_a_missing_container_image() {
    assert_advice_helps(Cause::MissingImage);
}

#[test]
fn with_a_bad_deploy() {
    assert_advice_helps(Cause::BadDeploy);
}

#[test]
fn with_instances_that_never_join() {
    assert_advice_helps(Cause::InstancesNeverJoin);
}

/// These nights have three problems at once, drains that a freeze stops, and long histories.
#[test]
fn the_busiest_nights_have_short_screens() {
    for (cause, seed) in [(Cause::AmiBreaksAll, 2), (Cause::AmiBreaksAll, 5), (Cause::DatabaseFails, 11)] {
        let flaws = play(cause, seed, true, Some(60)).flaws;
        assert!(flaws.is_empty(), "{cause:?}, seed {seed}: {}", flaws.join("\n"));
    }
}

/// A pin of the previous AMI leaves all nodes due by age. A StatefulSet is briefly down in any drain.
#[test]
fn with_rollouts_the_advice_finishes_a_night_with_a_bad_ami_without_an_outage() {
    // The operator wakes up after the first failure, or after the second.
    for wakes in [24, 60] {
        let ending = play(Cause::AmiBreaksAll, 0, true, Some(wakes));
        let interrupted = Vec::from_iter(ending.interrupted.iter().filter(|name| !name.starts_with("db-")));
        assert!(ending.harmed.is_empty() && interrupted.is_empty(), "{:?}, {interrupted:?}\n{}", ending.harmed, ending.screens);
        assert_eq!(ending.old_nodes, 0, "{}", ending.screens);
    }
}

#[test]
fn a_failing_rollout_is_reported_once_and_briefly_and_promises_no_end() {
    let trouble = Trouble { cause: Cause::AmiBreaksAll, pinned_at: None };
    let mut night = trouble.night(0, true);
    let mut screens = String::new();
    for count in 0..=28 {
        advance(&night, &trouble, count);
        pass(&mut night);
        if [12, 28].contains(&count) {
            let screen = status(&night);
            assert!(screen.split_whitespace().count() <= 120, "{screen}");
            screens += &format!("----- minute {count}\n{screen}");
        }
    }
    insta::assert_snapshot!(screens);
}
