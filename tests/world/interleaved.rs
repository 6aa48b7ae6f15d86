//! Whole passes with their real client, two at once, as when the Lease is taken from the first: it is held before one
//! of its requests, another does a whole pass, or a part of one, and then the first goes on, believing that it is
//! alone.

use std::time::Duration;

use chrono::TimeDelta;
use control_plane::one_in;
use noderotation::{
    kube::{
        session::{Session, SessionSettings},
        stop::Stop,
    },
    pass::{PassReport, pass},
};
use noderotation_core::{
    api::{
        keys,
        time::{later, to_annotation},
    },
    rotation::context::Config,
};
use serde_json::json;

use crate::{
    breakpoint::{Breakpoint, writes},
    invariants::Invariants,
    judges::history::History,
    ledger::Ledger,
    scenario::{Meddling, Scenario, begin, config, policy, pool},
    served::{Server, fork, look, serve},
    soak::meddle_with,
    variations::pin_the_oldest,
};

pub const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/rotation/leases/noderotation";

const POLICY: &str = "/apis/noderotation.io/v1alpha1/rotationpolicies/weekly";

/// A server right before a pass that writes, and the requests of that pass.
pub struct TurningPoint {
    pub server: Server,
    pub seen: Vec<String>,
}

/// One pass, as `run` does it; `None` if it can't take the Lease.
pub async fn run(client: kube::Client) -> Option<PassReport> {
    let config = Config { rehearse: true, ..config() };
    let terms = SessionSettings {
        namespace: config.placeholder.namespace.clone(),
        deadline: Duration::from_secs(45),
        request_timeout: None,
        apart: TimeDelta::MAX,
        stop: Stop::never(),
    };
    let mut session = Session::begin(client, terms);
    if session.take_lease(Duration::ZERO).await != Ok(None) {
        return None;
    }
    let report = pass(&session, &config, 8).await;
    session.close(None).await;
    Some(report)
}

/// A change to two nodes in an open window, of which one is due.
pub type Setup = fn(&mut Scenario);

pub const ONE_DUE_NODE: Setup = |_| ();

const WITH_TWO_SLOTS: [Setup; 3] = [restart_near_the_limits, after_a_new_ami, beside_unsound_nodes];

fn two_slots(scenario: &mut Scenario, nodes: usize, grace: Option<&str>) {
    scenario.policy["surge"] = json!({"maxSurge": 2, "readyTimeout": "4m"});
    scenario.policy["ageThreshold"] = json!("50h");
    scenario.pools = vec![pool("web", nodes, "336h", grace, 0)];
}

fn restart_near_the_limits(scenario: &mut Scenario) {
    two_slots(scenario, 3, Some("1h"));
    let pool = &mut scenario.pools[0].pool;
    pool.spec.limits = Some([("nodes".into(), json!(5))].into());
    pool.metadata.annotations.insert(keys::RESTART_REQUESTED.into(), to_annotation(begin()));
}

fn after_a_new_ami(scenario: &mut Scenario) {
    two_slots(scenario, 2, None);
    scenario.policy["replaceDrifted"] = json!(true);
    scenario.pools[0].pool.spec.disruption = json!({"budgets": [{"nodes": "0", "reasons": ["Drifted"]}]});
    scenario.model.drift_at = Some(later(begin(), TimeDelta::hours(2)));
}

/// The second node is due, and can't be replaced. The third is not Ready.
fn beside_unsound_nodes(scenario: &mut Scenario) {
    two_slots(scenario, 3, Some("1h"));
    scenario.pools[0].nodes[1].created = later(begin(), -TimeDelta::hours(60));
    pin_the_oldest(&mut scenario.pools[0], 1);
    scenario.meddling = vec![(begin(), Meddling::Lose(2))];
}

fn due(setup: Setup) -> Server {
    let mut scenario = Scenario { pools: vec![pool("web", 2, "168h", Some("1h"), 0)], ..Scenario::quiet() };
    setup(&mut scenario);
    scenario.pools[0].nodes[0].created = later(begin(), -TimeDelta::hours(100));
    let mut world = scenario.world().into_inner();
    for (at, deed) in &scenario.meddling {
        meddle_with(&mut world, 0, &mut Ledger::default(), *at, deed);
    }
    let server = serve(world, later(begin(), TimeDelta::hours(2)));
    look(&server, |_| ());
    server.with(POLICY, policy(&scenario.policy, 1))
}

/// Every pass that writes, from the start of a rotation to its end.
pub async fn turning_points(setup: Setup) -> Vec<TurningPoint> {
    let invariants = Invariants::of(&due(setup));
    let mut points = Vec::new();
    while !invariants.is_at_rest() {
        let before = fork(&invariants.server);
        let breakpoint = Breakpoint::never();
        let report = run(breakpoint.client(&invariants)).await.unwrap();
        assert!(!report.failed(), "{report:?}");
        let seen = breakpoint.seen();
        if !writes(&seen).is_empty() {
            points.push(TurningPoint { server: before, seen });
        }
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert!(points.len() < 20);
    }
    invariants.assert_rest("alone");
    assert!(points.len() >= 3, "start, drain, release");
    points
}

/// Passes until the rotation is over.
pub async fn to_rest(invariants: &Invariants, words: &str) {
    for _ in 0..40 {
        next_pass(invariants).await;
        if invariants.is_at_rest() {
            break;
        }
    }
    invariants.assert_rest(words);
}

async fn next_pass(invariants: &Invariants) {
    tokio::time::sleep(Duration::from_secs(60)).await;
    let pass = invariants.record(History::begin_pass);
    if run(Breakpoint::never().client_of(invariants, pass)).await.is_some_and(|report| !report.failed()) {
        invariants.record(|history, _| history.end_pass(pass));
    }
}

/// Holds one pass before its `first` request while another takes the Lease and works, up to its `second` request if
/// that is given; then the one goes on to its end, and then the other.
async fn interleave(point: &TurningPoint, first: usize, second: Option<usize>) {
    let invariants = Invariants::of(&point.server);
    let (one, other) = (Breakpoint::before(first), Breakpoint::before(second.unwrap_or(usize::MAX)));
    let running = async {
        run(one.client(&invariants)).await;
        one.end();
        other.open();
    };
    let rival = async {
        one.reached().await;
        invariants.server.store(|store| store.objects.remove(LEASE));
        run(other.client(&invariants)).await;
        other.end();
    };
    let order = async {
        other.reached().await;
        one.open();
    };
    tokio::join!(running, rival, order);
    let asked = point.seen.get(first).map_or("its end", String::as_str);
    to_rest(&invariants, &format!("held before {first} ({asked}), the other before {second:?}")).await;
}

#[tokio::test(start_paused = true)]
async fn a_whole_pass_at_every_request_of_another_does_no_harm() {
    for point in &turning_points(ONE_DUE_NODE).await {
        for first in (0..=point.seen.len()).step_by(one_in(7)) {
            interleave(point, first, None).await;
        }
    }
}

/// Only the order of writes can matter. The other pass is whole, or held before the same request.
#[tokio::test(start_paused = true)]
async fn two_passes_do_no_harm_with_two_slots() {
    for (index, setup) in WITH_TWO_SLOTS.into_iter().enumerate() {
        let points = turning_points(setup).await;
        let before_writes = points.iter().flat_map(|point| writes(&point.seen).into_iter().map(move |write| (point, write)));
        let orders = before_writes.flat_map(|(point, write)| [(point, write, None), (point, write, Some(write))]);
        for (point, first, second) in orders.skip(index % one_in(29)).step_by(one_in(29)) {
            interleave(point, first, second).await;
        }
    }
}

#[test]
fn two_passes_interleaved_at_pairs_of_requests_do_no_harm() {
    let step = one_in(211);
    // Side by side, since there are thousands: each with a clock, and so with a server, of its own.
    let alone = || tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let count = alone().block_on(turning_points(ONE_DUE_NODE)).len();
    std::thread::scope(|scope| {
        for index in 0..count {
            scope.spawn(move || {
                alone().block_on(async {
                    let point = turning_points(ONE_DUE_NODE).await.remove(index);
                    let requests = point.seen.len();
                    for pair in (index % step..requests * requests).step_by(step) {
                        interleave(&point, pair / requests, Some(pair % requests)).await;
                    }
                });
            });
        }
    });
}
