//! What `status`, `plan` and `nodes` say will happen, happens. They are compared with each other, and with the passes that
//! follow, in nights that combine several troubles.

mod promises;

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;
use futures::FutureExt;
use noderotation::{
    cli::{default_nodes_screen, default_plan_screen, default_status_screen, wide_status_screen},
    cluster::Cluster,
    pass::Look,
};
use noderotation_core::{
    api::{
        keys,
        time::{Time, to_annotation},
    },
    effect::Kind,
    pods::node_of,
    rotation::{blocker_table::BlockerKind, context::Config, step::Assessment},
    view::Need,
};
use promises::Promise;
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;

use super::{
    LENGTH, PAUSE, advance, look, pass, reader,
    trouble::{Cause, Trouble, down, is_old},
};
use crate::{
    mixed::{AGE_THRESHOLD, minute},
    night::Night,
    operator::Operator,
    scenario::one_of,
};

/// The flaws that the screens are known to have, with their seeds.
const KNOWN_FAILURES: &[(Flaw, u64)] = &[
    // During a halt, they announce a requested node for now, although it waits for a slot until the last canary has ended.
    (Flaw::NoStart, 47),
    // After failed rollouts, they say that nothing starts, although a failing node in its last window is retried.
    (Flaw::UnannouncedStart, 68),
];
/// The minute at which the window closes. Passes go on after the last look while a promise before then is open.
const CLOSES: i64 = 540;
/// Screens round to minutes, and a start takes the next pass.
const SLACK: TimeDelta = TimeDelta::minutes(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Flaw {
    ScreensDisagree,
    NoStart,
    UnannouncedStart,
    WrongNode,
}

/// Why a start that comes earlier or later than announced is no flaw.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Excuse {
    /// Somebody has frozen, unfrozen, pinned or requested something since the look.
    UserActed,
    /// An attempt has failed or been the first to succeed after that, a workload has broken or recovered, or a halt has begun
    /// or ended since the look.
    TroubleChanged,
    /// A retry was moving Pods at the look. Only its outcome decides whether another node follows.
    RetryInFlight,
    /// The time is an estimate of how long the rotation in flight, or the start of its Pods, takes.
    Estimate,
}

/// The state of the night after one pass.
struct Minute {
    at: Time,
    /// The nodes whose rotations the pass has started.
    started: Vec<String>,
    /// The NodeClaims whose rotations are in flight.
    in_flight: Vec<String>,
    user_input: Vec<String>,
    trouble: String,
    is_moving: bool,
    is_retrying: bool,
}

/// What the screens said after one pass.
struct Reading {
    /// The index of that pass.
    minute: usize,
    promises: Vec<Promise>,
    /// The next start that `nodes` announces.
    next: Option<Time>,
    open_ended: Vec<String>,
    retries: Vec<(String, Time)>,
    screens: String,
}

#[derive(Default)]
struct Verdict {
    /// The first example of each flaw.
    flaws: BTreeMap<Flaw, String>,
    excuses: BTreeMap<Excuse, usize>,
    kept: usize,
}

impl Verdict {
    fn find(&mut self, flaw: Flaw, what: &str, screens: &str) {
        self.flaws.entry(flaw).or_insert_with(|| format!("{what}\n{screens}"));
    }

    /// Records a flaw, unless the minutes from the look to the mistake excuse it.
    fn judge(&mut self, flaw: Flaw, what: &str, reading: &Reading, minutes: &[Minute], is_estimate: bool) {
        let first = &minutes[0];
        let excuse = if minutes.iter().any(|later| later.user_input != first.user_input) {
            Excuse::UserActed
        } else if minutes.iter().any(|later| later.trouble != first.trouble) {
            Excuse::TroubleChanged
        } else if flaw == Flaw::UnannouncedStart && first.is_retrying && first.is_moving {
            Excuse::RetryInFlight
        } else if is_estimate {
            Excuse::Estimate
        } else {
            return self.find(flaw, what, &reading.screens);
        };
        *self.excuses.entry(excuse).or_default() += 1;
    }
}

/// The troubles of one night, besides its cause. Each has its minute.
#[derive(Debug)]
struct Script {
    cause: Cause,
    has_rollouts: bool,
    /// Whether the nodes are only due because they have drifted, so that a pin leaves them as they are.
    is_young: bool,
    has_held_node: bool,
    has_node_in_last_window: bool,
    wakes: Option<i64>,
    pin: Option<i64>,
    freeze: Option<i64>,
}

impl Script {
    fn of(seed: u64) -> Self {
        let rng = &mut Pcg64Mcg::seed_from_u64(seed ^ 0x9ED1);
        let mut sometimes = |share| rng.random_bool(share).then(|| rng.random_range(0..100));
        let (wakes, pin, freeze) = (sometimes(0.5), sometimes(0.4), sometimes(0.3));
        let causes = [Cause::AmiBreaksAll, Cause::AmiBreaksAll, Cause::AmiBreaksStatefulSets, Cause::DatabaseFails, Cause::MissingImage];
        Self {
            cause: one_of(rng, causes),
            has_rollouts: rng.random_bool(0.7),
            is_young: rng.random_bool(0.4),
            has_held_node: rng.random_bool(0.4),
            has_node_in_last_window: rng.random_bool(0.3),
            wakes,
            pin,
            freeze,
        }
    }

    fn prepare(&self, night: &Night) {
        let mut world = night.pool();
        let old = world.view.claims.values_mut().filter(|claim| claim.pool() == Some("web") && is_old(claim));
        let mut nodes = Vec::new();
        for (index, claim) in old.enumerate() {
            nodes.push(claim.node().unwrap().to_owned());
            if self.has_node_in_last_window && index == 1 {
                claim.metadata.creation_timestamp = Some(minute(CLOSES + 180) - claim.spec.expire_after().unwrap());
            } else if self.is_young {
                claim.metadata.creation_timestamp = claim.metadata.creation_timestamp.map(|created| created + AGE_THRESHOLD);
            }
        }
        if self.has_held_node {
            world.annotate_pod_on(&nodes[2], keys::DO_NOT_DISRUPT, Some("true"));
        }
    }

    fn act(&self, count: i64, trouble: &mut Trouble, night: &Night) {
        if self.pin == Some(count) {
            trouble.pin(&mut night.pool());
        }
        if self.freeze == Some(count) {
            night.pool().annotate(Kind::NodePool, "web", keys::FREEZE, Some(&to_annotation(minute(count + 25))));
        }
    }
}

fn record(night: &Night, trouble: &Trouble, seen: &Assessment, last: Option<&Minute>) -> Minute {
    let world = night.pool();
    let claims = || world.view.claims_of("web");
    let started = claims().filter(|claim| claim.metadata.stamp(keys::STARTED_AT).time() == Some(world.now));
    // An attempt in flight gets a new start time after its rollouts.
    let started = started.filter(|claim| !last.is_some_and(|last| last.in_flight.contains(&claim.metadata.name)));
    let started = Vec::from_iter(started.filter_map(|claim| claim.node().map(str::to_owned)));
    let pool = &world.view.pools["web"].metadata;
    let last_request = claims().filter_map(|claim| claim.metadata.annotation(keys::ROTATE_REQUESTED)).max();
    let user_input = [pool.annotation(keys::FREEZE), last_request, trouble.pinned_at.map(|_| "pinned")];
    let is_settling = seen.gates.iter().any(|gate| gate.kind == BlockerKind::Settling);
    let failed_at = pool.annotation(keys::LAST_FAILURE_AT);
    let has_succeeded_since = failed_at.is_some() && pool.annotation(keys::LAST_ROTATION_AT) > failed_at;
    Minute {
        at: world.now,
        user_input: user_input.map(|input| input.unwrap_or_default().to_owned()).into(),
        trouble: format!("{:?}", (failed_at, has_succeeded_since, seen.not_back, seen.are_nodes_bad)),
        is_moving: !started.is_empty() || seen.flights().next().is_some() || is_settling || down(&world).len() > seen.down,
        is_retrying: seen.are_nodes_bad && seen.retry_from.is_none(),
        started,
        in_flight: seen.flights().map(|flight| flight.claim.clone()).collect(),
    }
}

/// Also reads the Pods of all nodes, as the commands do in a small NodePool with such troubles.
fn look_closely(night: &Night) -> (Look, Config) {
    let (mut look, config) = look(night);
    let claims = Vec::from_iter(look.view.claims_of("web").map(|claim| claim.metadata.name.clone()));
    let mut needs = BTreeSet::from([Need::NodesOfPool("web".into())]);
    while !needs.is_empty() {
        night.read(&mut look.view, &needs).now_or_never().unwrap();
        needs = look.basis(&config).add_holds("web", &claims, &mut BTreeMap::new());
    }
    (look, config)
}

/// Reads the screens, and compares them with each other and with the Pods. Also returns the default screen of `status`.
fn read(night: &Night, minute: usize, verdict: &mut Verdict) -> (Reading, String) {
    let (look, config) = look_closely(night);
    let (status, wide) = (default_status_screen(&look, &config), wide_status_screen(&look, &config));
    let (plan, nodes) = (default_plan_screen(&look, &config), default_nodes_screen(&look, &config));
    let screens = format!("{status}-----\n{wide}-----\n{plan}-----\n{nodes}");
    let next = promises::of_nodes(&nodes, look.now);
    let mut said = promises::of_status(&format!("{status}{wide}"), look.now);
    said.dedup();
    let of_status = said.iter().filter(|promise| promise.node.is_none()).map(|promise| Some(promise.at));
    if let Some(other) = of_status.chain([promises::of_plan(&plan, look.now)]).find(|other| *other != next) {
        verdict.find(Flaw::ScreensDisagree, &format!("the next start is at {other:?}, or at {next:?}"), &screens);
    }
    let world = night.pool();
    for (name, nodes) in promises::places(&status) {
        let workload = world.workloads.iter().find(|workload| workload.name.as_ref().is_some_and(|own| own.name() == name)).unwrap();
        if !workload.pods.iter().any(|id| node_of(&world.pods[id].object).is_some_and(|node| nodes.contains(&node))) {
            verdict.find(Flaw::WrongNode, &format!("{name} has no Pod on {nodes:?}"), &screens);
        }
    }
    said.extend(next.map(|at| Promise { node: None, at }));
    let (open_ended, retries) = (promises::open_ended(&nodes), promises::retries(&nodes, look.now));
    (Reading { minute, promises: said, next, open_ended, retries, screens }, status)
}

/// Compares a reading with the passes that followed it. `minutes` begin with the pass before the look.
fn compare_with_passes(reading: &Reading, minutes: &[Minute], verdict: &mut Verdict) {
    let until = |end: Time| &minutes[..minutes.partition_point(|minute| minute.at <= end)];
    let is_tonight = |at: Time| at + SLACK <= minutes[minutes.len() - 1].at;
    for Promise { node, at } in reading.promises.iter().filter(|promise| is_tonight(promise.at)) {
        let waited = until(*at + SLACK);
        let mut started = waited[1..].iter().flat_map(|minute| &minute.started);
        if started.any(|started| node.as_ref().is_none_or(|node| node == started)) {
            verdict.kept += 1;
        } else {
            let is_estimate = waited.iter().any(|minute| minute.is_moving);
            verdict.judge(Flaw::NoStart, &format!("{node:?} has not started at {at}"), reading, waited, is_estimate);
        }
    }
    for (node, earliest) in &reading.retries {
        if let Some(early) = until(*earliest - SLACK).iter().skip(1).find(|minute| minute.started.contains(node)) {
            verdict.judge(Flaw::UnannouncedStart, &format!("{node} was retried at {}", early.at), reading, until(early.at), false);
        }
    }
    let is_unnamed = |minute: &&Minute| minute.started.iter().any(|node| !reading.open_ended.contains(node));
    if let Some(first) = minutes[1..].iter().find(is_unnamed)
        && reading.next.is_none_or(|next| first.at + SLACK < next)
    {
        let is_estimate = minutes[0].is_moving && reading.next.is_some_and(|next| next < minute(CLOSES));
        verdict.judge(
            Flaw::UnannouncedStart,
            &format!("{:?} started at {}", first.started, first.at),
            reading,
            until(first.at),
            is_estimate,
        );
    }
}

fn play(seed: u64, script: &Script) -> Verdict {
    let mut trouble = Trouble { cause: script.cause, pinned_at: None };
    let mut night = trouble.night(seed, script.has_rollouts);
    script.prepare(&night);
    let (mut minutes, mut readings, mut verdict) = (Vec::new(), Vec::<Reading>::new(), Verdict::default());
    for count in 0..CLOSES {
        let mut promises = readings.iter().flat_map(|reading| &reading.promises);
        if count >= LENGTH && !promises.any(|promise| (minute(count) - SLACK..minute(CLOSES)).contains(&promise.at)) {
            break;
        }
        advance(&night, &trouble, count);
        script.act(count, &mut trouble, &night);
        let seen = pass(&mut night);
        minutes.push(record(&night, &trouble, &seen, minutes.last()));
        if count < LENGTH && count % PAUSE == 0 {
            let (reading, status) = read(&night, minutes.len() - 1, &mut verdict);
            readings.push(reading);
            if script.wakes.is_some_and(|wakes| count >= wakes) {
                reader::follow(&status, &mut trouble, &mut night.pool());
            }
        }
    }
    for reading in &readings {
        compare_with_passes(reading, &minutes[reading.minute..], &mut verdict);
    }
    verdict
}

/// `make test` plays a sample, and `make soak` 100 seeds. `--nocapture` shows the failing seeds and the excuses.
#[test]
fn what_the_screens_announce_happens_in_a_soak_of_troubled_nights() {
    // In 45, the last attempt gets a new start time. In 48, one retry follows another. In 97, the canary finds no capacity.
    let sample = [0, 1, 2, 3, 4, 5, 6, 7, 8, 45, 48, 97];
    let seeds = if std::env::var_os("NODEROTATION_SEEDS").is_some() { Vec::from_iter(0..100) } else { sample.into() };
    let (mut all, mut failing) = (Verdict::default(), BTreeMap::<_, Vec<_>>::new());
    for seed in seeds {
        let script = Script::of(seed);
        let verdict = play(seed, &script);
        for (flaw, example) in verdict.flaws {
            if !KNOWN_FAILURES.contains(&(flaw, seed)) {
                failing.entry(flaw).or_default().push(seed);
            }
            println!("===== {flaw:?} with seed {seed}, {script:?}: {example}");
        }
        verdict.excuses.into_iter().for_each(|(excuse, count)| *all.excuses.entry(excuse).or_default() += count);
        all.kept += verdict.kept;
    }
    println!("Promises kept: {}. Excuses: {:?}. Failing seeds: {failing:?}", all.kept, all.excuses);
    assert!(failing.is_empty() && all.kept > 0, "{failing:?}");
}
