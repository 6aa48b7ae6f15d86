//! Whole passes with their real client whose Lease ends too early, and whose writes go wrong.

use std::time::Duration;

use chrono::TimeDelta;
use control_plane::{
    memory::{Fault, refuse},
    one_in,
};
use noderotation::cluster::Failure;

use crate::{
    breakpoint::{Breakpoint, writes},
    interleaved::{LEASE, ONE_DUE_NODE, run, to_rest, turning_points},
    invariants::Invariants,
    served::{Served, leap},
};

#[tokio::test(start_paused = true)]
async fn a_pass_that_was_suspended_until_its_lease_ended_writes_nothing_more() {
    for point in &turning_points(ONE_DUE_NODE).await {
        for number in writes(&point.seen) {
            let invariants = Invariants::of(&point.server);
            // The last request before the write: its answer tells the time.
            let breakpoint = Breakpoint::before(number - 1);
            let suspension = async {
                breakpoint.reached().await;
                leap(&invariants.server, TimeDelta::seconds(50));
                let asked = breakpoint.seen().len();
                breakpoint.open();
                asked
            };
            let (report, asked) = tokio::join!(run(breakpoint.client(&invariants)), suspension);
            let words = format!("before {}", point.seen[number]);
            let report = report.unwrap();
            assert!(matches!(report.aborted, Some(Failure::LeaseLost(_))), "{words}: {report:?}");
            let later = breakpoint.seen().split_off(asked);
            assert!(writes(&later).is_empty(), "{words}: {later:?}");
            to_rest(&invariants, &words).await;
        }
    }
}

type Trouble = fn() -> Fault<Served>;

const TROUBLES: [(&str, Trouble); 7] = [
    ("lost", || Fault::LoseRequest),
    ("its answer lost", || Fault::LoseAnswer),
    ("delivered twice", || Fault::Twice),
    ("stored, and answered with 504", || Fault::StoreAnd(504)),
    ("refused with 409", || refuse(409, "no")),
    ("throttled", || Fault::Throttle(1)),
    ("stored 12 s later", || Fault::Late(Duration::from_secs(12))),
];

#[tokio::test(start_paused = true)]
async fn a_write_that_goes_wrong_in_any_way_does_no_harm() {
    for point in &turning_points(ONE_DUE_NODE).await {
        for number in writes(&point.seen) {
            let method = ["POST", "PATCH", "DELETE"].into_iter().find(|method| point.seen[number].starts_with(method)).unwrap();
            let earlier = point.seen[..number].iter().filter(|line| line.starts_with(method)).count();
            for (words, trouble) in TROUBLES.into_iter().skip(number % one_in(7)).step_by(one_in(7)) {
                let mut invariants = Invariants::of(&point.server);
                invariants.most_claims = usize::MAX;
                // Those before it are left alone.
                (0..earlier).for_each(|_| invariants.server.fault(method, Fault::First(Box::new(|_| ()))));
                invariants.server.fault(method, trouble());
                run(Breakpoint::never().client(&invariants)).await;
                to_rest(&invariants, &format!("{} {words}", point.seen[number])).await;
            }
        }
    }
}

/// The room on the new node is free then, and other Pods may take it.
#[tokio::test(start_paused = true)]
async fn after_a_death_between_the_two_deletes_the_next_pass_first_deletes_the_node_claim() {
    let mut deaths = 0;
    for point in &turning_points(ONE_DUE_NODE).await {
        let deletes: Vec<usize> = writes(&point.seen).into_iter().filter(|write| point.seen[*write].starts_with("DELETE")).collect();
        let [placeholder, claim] = deletes[..] else { continue };
        assert!(point.seen[placeholder].contains("/pods/") && point.seen[claim].contains("/nodeclaims/"), "{:?}", point.seen);
        let invariants = Invariants::of(&point.server);
        let dying = Breakpoint::before(claim);
        tokio::select! {
            _ = run(dying.client(&invariants)) => panic!("the pass survives"),
            () = dying.reached() => invariants.server.store(|store| store.objects.remove(LEASE)),
        };
        let next = Breakpoint::never();
        run(next.client(&invariants)).await;
        let seen = next.seen();
        let first = writes(&seen).first().map(|write| &seen[*write]);
        assert_eq!(first, Some(&point.seen[claim]));
        to_rest(&invariants, "after the second delete").await;
        deaths += 1;
    }
    assert_eq!(deaths, 1);
}
