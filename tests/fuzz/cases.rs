//! Runs whole passes over generated objects that are broken in a few places. The API server in memory serves them. The
//! passes must not panic, even if the program catches the panic. [`judge`] checks the form of every write, and shares
//! no code with the program. The judges of the simulated clusters read the history of each case.
//!
//! Each case has a seed of its own, which gives the same objects and passes again.

use std::{cell::RefCell, panic, panic::AssertUnwindSafe, sync::Mutex, time::Instant};

use chrono::TimeDelta;
use control_plane::memory::{ApiServer, Store, Write, refuse};
use noderotation_core::{
    api::{keys, time::later},
    effect::{Verdict, apply},
    rotation::{context::Config, step::Planned},
    testing::fleet::{Fleet, Object, config, now},
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};

use super::{
    prometheus::Prometheus,
    resource::{NODECLAIMS, POLICIES, collection},
    session::{Session, SessionSettings},
    tests::{server, settings},
};
use crate::{
    kube::execute::{Mode, parse_object, request},
    pass,
};

mod broken;
mod generate;
mod judge;
mod snapshot;
#[path = "../world"]
mod world {
    #[allow(dead_code, reason = "the simulated clusters use the rest")]
    pub mod judges;
}

use snapshot::snapshot;
use world::judges::{history::History, objections};

/// The default number of generated objects.
const OBJECTS: u64 = 1_500;
/// Reads a `u64` from an environment variable.
fn asked(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().filter(|text| !text.is_empty()).map(|text| text.parse().expect(variable))
}

thread_local! {
    /// The place of a panic in this thread since the start of its case. `None` outside a case.
    static PANICKED: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// Records each panic, because a pass catches it and reports only an error of one pool.
fn notice_panics() {
    let before = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        let noted = PANICKED.with_borrow_mut(|panicked| panicked.as_mut().map(|list| list.push(info.to_string())));
        if noted.is_none() {
            before(info);
        }
    }));
}

/// The result of one case, or the sum of many.
#[derive(Default)]
struct Seen {
    objects: u64,
    writes: u64,
    starts: u64,
    wrong: Vec<String>,
}

#[test]
fn broken_objects_cause_no_panic_and_no_forbidden_write() {
    notice_panics();
    let (seed, wanted) = (asked("NODEROTATION_FUZZ_SEED").unwrap_or(1), asked("NODEROTATION_FUZZ_COUNT").unwrap_or(OBJECTS));
    let began = Instant::now();
    // Threads take one seed after the other, until there are enough objects or a case fails.
    let all = Mutex::new((0, Seen::default()));
    let next = || {
        let (cases, sum) = &mut *all.lock().unwrap();
        (sum.objects < wanted && sum.wrong.is_empty()).then(|| seed + std::mem::replace(cases, *cases + 1))
    };
    let work = || {
        while let Some(case) = next() {
            let seen = run(case);
            let (_, sum) = &mut *all.lock().unwrap();
            sum.objects += seen.objects;
            sum.writes += seen.writes;
            sum.starts += seen.starts;
            sum.wrong.extend(seen.wrong.iter().map(|wrong| format!("make fuzz SEED={case} COUNT=1    # {wrong:.4000}")));
        }
    };
    std::thread::scope(|scope| (0..asked("NODEROTATION_FUZZ_THREADS").unwrap_or(1)).for_each(|_| drop(scope.spawn(work))));
    let (cases, seen) = all.into_inner().unwrap();
    assert!(seen.wrong.is_empty(), "{}\n", seen.wrong.join("\n"));
    println!(
        "fuzz: SEED={seed}: {} objects in {cases} cases, {} writes, {} starts, in {:.1?}",
        seen.objects,
        seen.writes,
        seen.starts,
        began.elapsed()
    );
    assert!(wanted < OBJECTS || (seen.starts > seen.objects / 500 && seen.writes > seen.objects / 50), "too little happens");
}

fn run(seed: u64) -> Seen {
    PANICKED.set(Some(Vec::new()));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let ended = panic::catch_unwind(AssertUnwindSafe(|| runtime.block_on(case(seed))));
    let panicked = PANICKED.take().unwrap_or_default();
    let mut seen = ended.unwrap_or_default();
    seen.wrong.extend(panicked.into_iter().map(|words| format!("a panic: {words}")));
    seen
}

/// Runs some passes over one generated cluster, some minutes apart.
async fn case(seed: u64) -> Seen {
    let mut random = StdRng::seed_from_u64(seed);
    let generate::Cluster { objects, is_broken } = generate::cluster(&mut random);
    let mut seen = Seen { objects: objects.len() as u64, ..Seen::default() };
    let fake = server();
    fake.store(|store| {
        for (path, object) in objects {
            store.put(&path, object);
        }
        store.now = Some(now());
        store.judge = Some(judge::judge);
    });
    let config = Config { rehearse: random.random_bool(0.5), max_in_flight: random.random_bool(0.2).then_some(1), ..config() };
    let config = Config { rollouts: random.random_bool(0.7), drains: random.random_bool(0.7), ..config };
    let mut history = History::new(&config, fake.store(|store| snapshot(store)));
    history.is_forged = is_broken;
    let mut may_be_refused = false;
    let governed = random.random_range(1..=3);
    let ungoverned = if !is_broken && random.random_bool(0.5) { 4 } else { 0 };
    for number in 0..governed + ungoverned {
        if number == governed {
            fake.store(|store| store.objects.retain(|path, _| !path.starts_with(POLICIES)));
        }
        if number < governed && random.random_bool(0.15) {
            let method = ["PATCH", "POST", "DELETE", "GET"][random.random_range(0..4)];
            fake.fault(method, refuse([403, 404, 422][random.random_range(0..3)], "not here"));
            may_be_refused = true;
        }
        let pass = history.begin_pass(fake.store(|store| snapshot(store)));
        let before = fake.store(|store| cluster_objects(store));
        one_pass(&fake, &config, &mut seen).await;
        if fake.store(|store| cluster_objects(store)) != before {
            history.wrote(pass, fake.store(|store| snapshot(store)));
        }
        if !may_be_refused {
            history.end_pass(pass);
        }
        // The next pass may be days away.
        history.lapse();
        fake.store(|store| between(store, &mut random));
    }
    seen.wrong.extend(objections(&history));
    fake.store(|store| seen.wrong.append(&mut store.forbidden));
    for line in fake.log() {
        let is_write = !line.starts_with("GET") && !line.contains("/leases") && !line.contains("/events") && !line.contains("dryRun");
        seen.writes += u64::from(is_write);
        seen.starts += u64::from(is_write && line.contains("POST") && line.contains("/pods"));
    }
    seen
}

/// The objects without those that each pass writes.
fn cluster_objects(store: &Store) -> Vec<Value> {
    let objects = store.objects.iter().filter(|(path, _)| !["/leases/", "/events/", POLICIES].iter().any(|kind| path.contains(kind)));
    objects.map(|(_, object)| object.clone()).collect()
}

/// Applies every planned effect by itself, and then runs the pass.
async fn one_pass(fake: &ApiServer, config: &Config, seen: &mut Seen) {
    let settings = SessionSettings { namespace: config.placeholder.namespace.clone(), ..settings() };
    let Ok(session) = Session::open(fake.client(), settings).await else { return };
    // Without an address, every query fails.
    let mut session = session.asking(Prometheus::default());
    if let Ok(pass::Look { decision, .. }) = pass::look(&session, config).await {
        let steps = decision.steps.values().flat_map(|step| step.writes());
        decision.sweep.iter().chain(steps).for_each(|planned| alone(fake, planned, &session.pass, seen));
    }
    if session.take_lease(std::time::Duration::ZERO).await == Ok(None) {
        pass::pass(&session, config, 1).await;
    }
    session.close(None).await;
}

/// Applies one effect without the earlier ones, to check the form of its write.
fn alone(fake: &ApiServer, planned: &Planned, pass: &str, seen: &mut Seen) {
    for instead in planned.instead() {
        alone(fake, instead, pass, seen);
    }
    let target = planned.effect.target();
    let path = format!("{}/{}", collection(&target), target.name);
    let stored = fake.get(&path);
    let copy = stored.map(|object| parse_object(target.kind, &object.to_string().into_bytes().into()));
    let Ok(copy) = copy.transpose() else { return };
    let verdict = apply(&planned.effect, copy.as_ref(), pass);
    if matches!(verdict, Verdict::Already | Verdict::NotMine(_) | Verdict::Gone) {
        return;
    }
    let (_, built) = request(&target, &verdict, Mode::DryRun);
    let Ok(built) = built else { return };
    let body: Value = serde_json::from_slice(built.body()).unwrap_or_default();
    let method = built.method().as_str().to_owned();
    let write = Write { method: &method, path: built.uri().path(), dry_run: true, body: &body };
    let wrong = fake.store(|store| judge::judge(store, &write));
    seen.wrong.extend(wrong.map(|why| format!("{why}, by {:?}", planned.effect)));
}

/// Changes between two passes: time, the scheduler, and Karpenter.
fn between(store: &mut Store, random: &mut StdRng) {
    let span = [TimeDelta::minutes(1), TimeDelta::minutes(16), TimeDelta::hours(2), TimeDelta::days(3)][random.random_range(0..4)];
    let now = later(store.now.unwrap(), span);
    store.now = Some(now);
    delete_nodes_of_deleted_claims(store);
    let paths: Vec<String> = store.objects.keys().cloned().collect();
    for path in paths {
        let mut object = store.objects[&path].clone();
        if path.starts_with(NODECLAIMS) && !object["metadata"]["deletionTimestamp"].is_null() && random.random_bool(0.6) {
            store.objects.remove(&path);
        } else if path.starts_with(NODECLAIMS) && object["metadata"]["annotations"][keys::HASH] == generate::MARK {
            store.put(&path, generate::replaced_in_part(random, Object(object), noderotation_core::testing::fleet::now() - now).0);
        } else if path.contains("/pods/noderotation-surge-") && object["spec"].is_object() && random.random_bool(0.7) {
            let host = ["node-b", "node-a", "node-c", "node-x"][random.random_range(0..4)];
            object["spec"]["nodeName"] = json!(host);
            let phase = ["Running", "Running", "Failed", "Pending"][random.random_range(0..4)];
            object["status"] = json!({"phase": phase});
            store.put(&path, object);
        }
    }
    delete_nodes_of_deleted_claims(store);
    if random.random_bool(0.5) {
        let newcomer = Fleet::default().host("b", |claim| claim);
        for (path, object) in generate::paths(&newcomer) {
            store.put(&path, Object(object).age(noderotation_core::testing::fleet::now() - now).0);
        }
    }
}

fn delete_nodes_of_deleted_claims(store: &mut Store) {
    let claims = store.objects.iter().filter(|(path, _)| path.starts_with(NODECLAIMS)).map(|(_, claim)| claim);
    let deleted =
        claims.filter_map(|claim| Some((claim["status"]["nodeName"].as_str()?, claim["metadata"]["deletionTimestamp"].as_str()?)));
    for (path, at) in Vec::from_iter(deleted.map(|(node, at)| (format!("/api/v1/nodes/{node}"), json!(at)))) {
        if let Some(mut node) = store.objects.get(&path).filter(|node| node["metadata"].is_object()).cloned() {
            node["metadata"]["deletionTimestamp"] = at;
            store.put(&path, node);
        }
    }
}
