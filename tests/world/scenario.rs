//! Small fleets, policies and operators, by seed.

use std::{cell::RefCell, collections::BTreeMap, sync::Arc};

use chrono::TimeDelta;
use noderotation::{
    cli::setup::SetupArgs,
    world::{
        fleet::{Given, Model, NodeSpec, PoolSpec, WorkloadSpec},
        models::{World, pod_fault::PodFault, pool::Pool},
        run::{Passes, run},
        size::Size,
    },
};
use noderotation_core::{
    api::{
        keys,
        time::{Time, later, parse_annotation},
    },
    effect::Kind,
    policy::{Policy, read},
    rotation::context::{Config, Recording},
    view::Unread,
};
use rand::RngExt;
use rand_pcg::Pcg64Mcg;
use serde_json::{Value, json};

use crate::{
    admission::{LIMITS, LimitRange},
    databases::Reaction,
    failing_pods::Theme,
    hazards, mixed,
    noise::Noise,
    refused::Refusal,
    rollout_troubles,
    runbook::Runbook,
    stranded, variations,
};

/// A Tuesday.
pub fn begin() -> Time {
    parse_annotation("2026-12-01T00:00:00Z").unwrap()
}

pub fn config() -> Config {
    SetupArgs { namespace: "rotation".into(), cadence: None, rollouts: false, drains: false }.config()
}

/// The beginning of a simulated cluster, and its troubles.
#[derive(Clone)]
pub struct Scenario {
    pub seed: u64,
    pub config: Config,
    /// The spec of the one policy.
    pub policy: Value,
    pub pools: Vec<PoolSpec>,
    /// Pods and volumes that a `PoolSpec` can't describe.
    pub given: Given,
    pub model: Model,
    pub pod_fault: Option<PodFault>,
    /// The noisy workloads, by name.
    pub noise: Vec<(String, Noise)>,
    /// The databases that have an operator, by name.
    pub databases: Vec<(String, Reaction)>,
    /// Whether nothing but a `pod_fault` gives a reason for an alert. Without one, the judge of quiet reads the history.
    pub is_healthy: bool,
    /// Faults and the operator's deeds end after this time.
    pub trouble: TimeDelta,
    /// The length of the simulation.
    pub length: TimeDelta,
    /// One write in so many meets a fault; 0 for none.
    pub one_in_faults: u32,
    /// A write that the API server refuses for ever.
    pub refusal: Option<Refusal>,
    /// Reads that always fail, each by the end of its description.
    pub unread: Vec<(String, Unread)>,
    /// The NodeClaims whose holds are recorded in each pass.
    pub observed: Vec<String>,
    /// The operator's deeds, in order of time.
    pub meddling: Vec<(Time, Meddling)>,
    /// Whether the operator spoils our annotations: then counters can be wrong.
    pub vandal: bool,
    /// Whether nothing goes wrong.
    pub calm: bool,
    /// Whether the cluster moves between the requests of a pass.
    pub is_moving: bool,
    /// Whether its seed gives the first NodePool a sibling, with which it shares Pods by weight.
    pub has_sibling: bool,
}

/// A deed of the operator.
#[derive(Debug, Clone, PartialEq)]
pub enum Meddling {
    /// Freezes the pool for so many minutes.
    Freeze(i64),
    /// Opens a window for so many minutes.
    Open(i64),
    /// Cordons, or uncordons, the Node of this index.
    Cordon(usize, bool),
    /// Sets or removes do-not-disrupt on the Node of this index.
    Protect(usize, Option<&'static str>),
    /// Deletes the claim of this index.
    Delete(usize),
    /// Deletes the claim whose rotation is in flight.
    DeleteInFlight,
    /// Aborts the oldest rotation.
    Abort,
    /// Asks for the claim of this index.
    Ask(usize),
    /// Takes the policies away, and gives them back after so many minutes.
    Ungovern(i64),
    /// Suspends the policy for 20 hours, or resumes it.
    Suspend(bool),
    /// Ends `Ungovern` and `Suspend`.
    Govern,
    LiftQuota,
    LiftLimit,
    /// Allows no placeholder, by a ResourceQuota, for so many minutes.
    Quota(i64),
    /// Bounds the placeholders by a LimitRange, for so many minutes.
    Limit(LimitRange, i64),
    /// Deletes the placeholders; with minutes, under such a quota.
    DeletePlaceholders(Option<i64>),
    /// Deletes a workload's Pod on the Node of this index.
    DeletePod(usize),
    /// Scales the workload of this index.
    Scale(usize, u32),
    /// Adds so many replicas to this Deployment.
    ScaleUp(&'static str, u32),
    /// Deploys a new version of the workload of this index.
    Deploy(usize),
    /// Sets or removes do-not-disrupt on a workload's Pod on the Node of this index.
    ProtectPod(usize, Option<&'static str>),
    /// Does it so many seconds after the next rotation has begun.
    InFlight(i64, Box<Meddling>),
    /// Sets one of our own annotations, by key and value, on the object of this kind and index.
    Spoil(Kind, usize, &'static str, &'static str),
    Restart,
    /// Names this successor on all other NodePools, or removes it.
    Successor(Option<&'static str>),
    ChangeTemplate,
    /// Changes the template of only the NodePool of this index.
    NewAmiIn(usize),
    /// Takes the steps that are due now.
    Follow(Runbook),
    /// Stops the kubelet of the Node of this index.
    Lose(usize),
    /// Lets the drain of the claim of this index hang, until the trouble is over.
    Hang(usize),
    /// The same for a claim in flight.
    HangInFlight,
    /// `kubectl replace` of the NodePool with its manifest.
    ReplacePool,
    /// No pass runs for so many minutes.
    StopPasses(i64),
    /// `pauseWhile` has a result for so many minutes.
    Incident(i64),
    EndIncident,
    /// The youngest Ready Pod of this workload is unready for so many minutes.
    Crash(String, i64),
    /// Ends the crash of the Pod with this number.
    Heal(u32),
    /// No further Pod of this workload is created.
    RefusePods(String),
    /// Cordons the nodes with unready Pods, and deletes those Pods, so that they start on other nodes.
    MoveBack,
}

impl Meddling {
    pub fn names_a_workload(&self) -> bool {
        match self {
            Self::InFlight(_, deed) => deed.names_a_workload(),
            _ => matches!(self, Self::Crash(..) | Self::RefusePods(_)),
        }
    }
}

pub fn policy(spec: &Value, generation: i64) -> Value {
    json!({"metadata": {"name": "weekly", "uid": "uid-weekly", "generation": generation, "resourceVersion": "1"}, "spec": spec})
}

pub fn policies(spec: &Value, generation: i64) -> BTreeMap<String, Policy> {
    [("weekly".into(), read::policy(&policy(spec, generation)))].into()
}

impl Scenario {
    pub fn world(&self) -> RefCell<World> {
        let model = Arc::new(self.model.clone());
        let pools = self.pools.iter().map(|spec| Pool::new(spec.clone(), Arc::clone(&model), self.seed));
        let mut given = self.given.clone();
        given.rollout_namespaces.extend(rollout_troubles::labeled_namespaces(self));
        let mut world = World::new(pools.collect(), &given, &policies(&self.policy, 1), begin());
        stranded::remove_zone(&mut world);
        world.set_pod_fault(self.pod_fault.clone());
        world.into()
    }

    /// The world after so many days of `simulate`.
    pub fn simulated(&self, days: i64) -> World {
        let world = self.world();
        let passes = Passes { config: self.config.clone(), outages: Vec::new() };
        run(&world, Some(&passes), later(begin(), TimeDelta::days(days)));
        world.into_inner()
    }

    /// Three part-filled nodes of one pool that are due one after another, and nothing that goes wrong.
    pub fn quiet() -> Self {
        Self {
            seed: 1,
            // The search for advice is slow, and changes only the words of findings.
            config: config(),
            policy: json!({
                "nodePoolSelector": {},
                "maintenanceWindows": [{"timezone": "UTC", "days": ["Tue", "Thu", "Sat"], "start": "02:00", "end": "04:00"}],
                "surge": {"readyTimeout": "10m", "cooldownAfter": "5m", "retryBackoff": "30m"},
            }),
            pools: vec![pool("web", 3, "168h", Some("1h"), 40)],
            given: Given::default(),
            model: Model::default(),
            pod_fault: None,
            noise: Vec::new(),
            databases: Vec::new(),
            is_healthy: false,
            trouble: TimeDelta::zero(),
            length: TimeDelta::hours(12 * 24 + 12),
            one_in_faults: 0,
            refusal: None,
            unread: Vec::new(),
            observed: Vec::new(),
            meddling: Vec::new(),
            vandal: false,
            calm: true,
            is_moving: false,
            has_sibling: false,
        }
    }

    /// The scenario of a seed.
    pub fn of(seed: u64) -> Self {
        if Theme::is_mixed(seed) {
            let (situation, slots) = mixed::NIGHTS[usize::try_from(seed / 32 % 6).unwrap()];
            return mixed::night(seed, situation, slots);
        }
        hazards::add(Self::without_hazards(seed))
    }

    /// Its fleet, policy, faults and operator alone.
    pub fn without_hazards(seed: u64) -> Self {
        let mut rng = <Pcg64Mcg as rand::SeedableRng>::seed_from_u64(seed);
        let rng = &mut rng;
        let calm = seed.is_multiple_of(4);
        let vandal = seed % 7 == 3;
        let days = [["Tue", "Thu", "Sat"], ["Mon", "Wed", "Fri"]][usize::from(rng.random_bool(0.5))];
        let start = rng.random_range(0..24);
        let end = (start + rng.random_range(2..8)) % 24;
        let zone = one_of(rng, ["UTC", "Europe/Berlin", "America/St_Johns", "Asia/Kolkata"]);
        let mut surge = json!({
            "readyTimeout": format!("{}m", rng.random_range(4..20)),
            "cooldownAfter": format!("{}m", rng.random_range(0..15)),
            "retryBackoff": format!("{}m", rng.random_range(10..60)),
            "wholeNodeReservation": rng.random_bool(0.2),
        });
        if rng.random_bool(0.3) {
            surge["forcefulFallback"] = json!({"enabled": true});
        }
        if rng.random_bool(0.2) {
            surge["matchNodeRequirements"] = json!({"required": []});
        }
        let mut policy = json!({
            "nodePoolSelector": {},
            "maintenanceWindows": [{"timezone": zone, "days": days, "start": format!("{start:02}:00"), "end": format!("{end:02}:00")}],
            "minRotationChances": rng.random_range(1..3),
            "surge": surge,
        });
        if rng.random_bool(0.2) {
            policy["blackouts"] = json!([{"timezone": zone, "from": "2026-12-05", "to": "2026-12-06", "reason": "market days"}]);
        }
        let trouble = TimeDelta::days(8);
        let model = troubled(rng, trouble, calm);
        let pools = (0..rng.random_range(1..3)).map(|index| {
            let grace = if rng.random_bool(0.7) { Some(["20m", "1h"][usize::from(rng.random_bool(0.5))]) } else { None };
            pool(["web", "batch"][index], rng.random_range(1..5), "168h", grace, rng.random_range(10..45))
        });
        let mut pools: Vec<PoolSpec> = pools.collect();
        // Without the zone, volumes leave a placeholder's room unused, and the nodes are more than calm allows.
        let is_zonal = policy["surge"]["matchNodeRequirements"].is_null() || !calm;
        for pool in &mut pools {
            pool.workloads[1].sticky = rng.random_bool(0.5) && is_zonal;
        }
        let meddling = if calm { Vec::new() } else { meddling(rng, trouble, vandal) };
        let mut scenario = Self {
            seed,
            config: Config {
                rehearse: rng.random_bool(0.5),
                max_in_flight: [None, Some(1)][usize::from(rng.random_bool(0.3))],
                ..config()
            },
            policy,
            pools,
            model,
            trouble,
            length: TimeDelta::days(12),
            one_in_faults: if calm { 0 } else { one_of(rng, [0, 8, 20]) },
            meddling,
            vandal: vandal && !calm,
            calm,
            ..Self::quiet()
        };
        if !seed.is_multiple_of(3) {
            variations::vary(&mut scenario, rng);
        }
        scenario.with_options(rng)
    }

    /// Draws the settings that all seeds vary.
    fn with_options(mut self, rng: &mut Pcg64Mcg) -> Self {
        self.policy["surge"]["settleTimeout"] = json!(one_of(rng, ["10m", "10m", "2m", "0s"]));
        self.config.history = (self.seed % 5 < 2).then_some(Recording { last_look: None });
        if self.seed % 11 == 5 {
            self.policy["maxAge"] = json!("6d16h");
        }
        if !self.calm && rng.random_bool(0.3) {
            variations::add_single_pods(&mut self, rng);
        }
        self
    }
}

/// Models in which things go wrong for so long, unless it is calm.
fn troubled(rng: &mut Pcg64Mcg, trouble: TimeDelta, calm: bool) -> Model {
    let mut model = Model { sound_from: Some(later(begin(), trouble)), ..Model::default() };
    if !calm {
        model.one_in_never_ready = one_of(rng, [0, 0, 3]);
        model.one_in_refused = one_of(rng, [0, 0, 4]);
        if rng.random_bool(0.3) {
            let from = later(begin(), TimeDelta::hours(rng.random_range(0..150)));
            model.no_capacity.push((from, later(from, TimeDelta::hours(rng.random_range(1..30)))));
        }
        model.drain = one_of(rng, [0, 0, 1500]);
    }
    model
}

fn meddling(rng: &mut Pcg64Mcg, trouble: TimeDelta, vandal: bool) -> Vec<(Time, Meddling)> {
    let mut meddling: Vec<(Time, Meddling)> = (0..rng.random_range(0..12))
        .map(|_| {
            let at = later(begin(), TimeDelta::minutes(rng.random_range(0..trouble.num_minutes())));
            let index = rng.random_range(0..4);
            let what = match rng.random_range(0..17) {
                0 if index == 0 => Meddling::Open(rng.random_range(1..600)),
                0 => Meddling::Freeze(rng.random_range(1..600)),
                1 => Meddling::Cordon(index, rng.random_bool(0.7)),
                2 => Meddling::Protect(index, one_of(rng, [Some("true"), Some("30m"), Some("false"), None])),
                3 => Meddling::Delete(index),
                4 => Meddling::DeleteInFlight,
                5 => Meddling::Ask(index),
                6 => Meddling::Ungovern(rng.random_range(1..300)),
                7 => Meddling::Suspend(rng.random_bool(0.5)),
                8 => Meddling::Quota(rng.random_range(1..3000)),
                9..12 => Meddling::InFlight(rng.random_range(0..300), Box::new(in_flight(rng, index))),
                12 => scale(rng, index),
                13 => protect_pod(rng, index),
                14 => Meddling::Limit(one_of(rng, LIMITS), rng.random_range(1..3000)),
                _ if vandal => spoil(rng),
                _ => Meddling::DeleteInFlight,
            };
            (at, what)
        })
        .collect();
    if vandal {
        let more = meddling.len() * 3;
        for _ in 0..more {
            let at = later(begin(), TimeDelta::minutes(rng.random_range(0..trouble.num_minutes())));
            meddling.push((at, spoil(rng)));
        }
    }
    meddling.sort_by_key(|(at, _)| *at);
    meddling
}

fn spoil(rng: &mut Pcg64Mcg) -> Meddling {
    let value = one_of(rng, ["", "nonsense", "2999-01-01T00:00:00Z", "-1", "draining", "web-0", "{}", "pending", "\u{1F600}"]);
    let mut all = Vec::from_iter(keys::ANNOTATIONS.iter().map(|key| key.key));
    // Another position would change the worlds of the fixed seeds.
    all.insert(32, "noderotation.io/unknown");
    let key = all[rng.random_range(0..all.len())];
    Meddling::Spoil(one_of(rng, [Kind::NodePool, Kind::NodeClaim, Kind::Node]), rng.random_range(0..4), key, value)
}

pub fn one_of<T: Copy, const COUNT: usize>(rng: &mut Pcg64Mcg, choices: [T; COUNT]) -> T {
    choices[rng.random_range(0..COUNT)]
}

/// Up, down or to nothing: a node takes seven of their Pods.
fn scale(rng: &mut Pcg64Mcg, index: usize) -> Meddling {
    Meddling::Scale(index, [0, 1, rng.random_range(0..10), rng.random_range(0..30)][rng.random_range(0..4)])
}

fn protect_pod(rng: &mut Pcg64Mcg, index: usize) -> Meddling {
    Meddling::ProtectPod(index, one_of(rng, [Some("true"), Some("30m"), Some("6h"), Some("false"), None]))
}

/// A deed while a rotation is in flight.
fn in_flight(rng: &mut Pcg64Mcg, index: usize) -> Meddling {
    match rng.random_range(0..15) {
        0 => Meddling::DeletePlaceholders(None),
        1 => Meddling::DeletePlaceholders(Some(rng.random_range(1..90))),
        2 => Meddling::DeletePod(index),
        3 => Meddling::Quota(rng.random_range(1..90)),
        4 => Meddling::Freeze(rng.random_range(1..90)),
        5 => Meddling::Cordon(index, true),
        6 => Meddling::DeleteInFlight,
        7 => Meddling::Ungovern(rng.random_range(1..90)),
        8..11 => scale(rng, index),
        11..13 => protect_pod(rng, index),
        13 => Meddling::Limit(one_of(rng, LIMITS), rng.random_range(1..90)),
        _ => Meddling::Suspend(true),
    }
}

/// A pool whose nodes are of different ages and part-filled, so that a third node shows.
pub fn pool(name: &str, nodes: usize, expire_after: &str, grace: Option<&str>, step: i64) -> PoolSpec {
    let spec = json!({"expireAfter": expire_after, "terminationGracePeriod": grace});
    let object = json!({"metadata": {"name": name, "labels": {}, "annotations": {}}, "spec": {"template": {"metadata": {}, "spec": spec}}});
    let node = |index: usize| NodeSpec {
        claim: format!("{name}-{index}"),
        node: format!("node-{name}-{index}"),
        created: later(begin(), -TimeDelta::hours(10 + step * i64::try_from(index).unwrap())),
        expire_after: Some(expire_after.into()),
        grace: grace.map(str::to_owned),
        capacity: Size::instance(8, 32),
        zone: index % 2,
    };
    let workload = |index: usize| WorkloadSpec {
        name: format!("{name}-app-{index}"),
        replicas: u32::try_from(nodes).unwrap() * if index == 0 { 4 } else { 1 },
        request: Size::pod(1000, 1024),
        ready_after: 10..=40,
        grace: 5,
        max_unavailable: [Some(1), None][index],
        ..WorkloadSpec::default()
    };
    PoolSpec {
        pool: serde_json::from_value(object).unwrap(),
        instances: vec![Size::instance(8, 32)],
        zones: vec!["a".into(), "b".into()],
        daemons: Size::pod(100, 128),
        nodes: (0..nodes).map(node).collect(),
        workloads: (0..2).map(workload).collect(),
        ..PoolSpec::default()
    }
}
