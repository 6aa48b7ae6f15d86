//! Whole passes with their real client, two at once, as when the Lease is taken from the first: it is held before one
//! of its requests, another does a whole pass, or a part of one, and then the first goes on, believing that it is
//! alone.

use std::time::Duration;

use chrono::TimeDelta;
use control_plane::one_in;
use noderotation::{
    api::time::later,
    kube::{
        session::{Session, Terms},
        stop::Stop,
    },
    pass::{PassReport, pass},
    rotation::context::Config,
};

use crate::{
    gate::{Gate, writes},
    invariants::Invariants,
    scenario::{Scenario, begin, config, policy, pool},
    served::{Server, fork, look, serve},
};

pub const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/rotation/leases/noderotation";

/// A server right before a pass that writes, and the requests of that pass.
pub struct TurningPoint {
    pub server: Server,
    pub seen: Vec<String>,
}

/// One pass, as `run` does it; `None` if it can't take the Lease.
pub async fn run(client: kube::Client) -> Option<PassReport> {
    let config = Config { rehearse: true, ..config() };
    let terms = Terms {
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

/// Two nodes in an open window, of which one is due.
fn due() -> Server {
    let mut scenario = Scenario { pools: vec![pool("web", 2, "168h", Some("1h"), 0)], ..Scenario::quiet() };
    scenario.pools[0].nodes[0].created = later(begin(), -TimeDelta::hours(100));
    let server = serve(vec![scenario.pools().remove("web").unwrap().into_inner()], later(begin(), TimeDelta::hours(2)));
    look(&server, |_| ());
    server.with("/apis/noderotation.io/v1alpha1/rotationpolicies/weekly", policy(&scenario.policy, 1))
}

/// Every pass that writes, from the start of a rotation to its end.
pub async fn turning_points() -> Vec<TurningPoint> {
    let invariants = Invariants::of(&due());
    let mut points = Vec::new();
    while !invariants.is_at_rest() {
        let before = fork(&invariants.server);
        let gate = Gate::open_to_all();
        let report = run(gate.client(&invariants)).await.unwrap();
        assert!(!report.failed(), "{report:?}");
        let seen = gate.seen();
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
        tokio::time::sleep(Duration::from_secs(60)).await;
        run(Gate::open_to_all().client(invariants)).await;
        if invariants.is_at_rest() {
            break;
        }
    }
    invariants.assert_rest(words);
}

/// Holds one pass before its `first` request while another takes the Lease and works, up to its `second` request if
/// that is given; then the one goes on to its end, and then the other.
async fn interleave(point: &TurningPoint, first: usize, second: Option<usize>) {
    let invariants = Invariants::of(&point.server);
    let (one, other) = (Gate::before(first), Gate::before(second.unwrap_or(usize::MAX)));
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
    for point in &turning_points().await {
        for first in (0..=point.seen.len()).step_by(one_in(3)) {
            interleave(point, first, None).await;
        }
    }
}

#[test]
fn two_passes_interleaved_at_pairs_of_requests_do_no_harm() {
    let step = one_in(71);
    // Side by side, since there are thousands: each with a clock, and so with a server, of its own.
    let alone = || tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let count = alone().block_on(turning_points()).len();
    std::thread::scope(|scope| {
        for index in 0..count {
            scope.spawn(move || {
                alone().block_on(async {
                    let point = turning_points().await.remove(index);
                    let requests = point.seen.len();
                    for pair in (index % step..requests * requests).step_by(step) {
                        interleave(&point, pair / requests, Some(pair % requests)).await;
                    }
                });
            });
        }
    });
}
