//! The wait for the `minReadySeconds` of a moved Pod.

use super::*;
use crate::api::scale::MinReady;

#[test]
fn the_next_node_waits_for_min_ready_seconds_without_an_alert_and_for_at_most_settle_timeout() {
    let after = |since| just_moved(due(), "web", since);
    assert_eq!([secs(239), secs(240)].map(|since| starts(&after(since))), ["", "placeholder a"]);
    assert_eq!(only_step(&after(mins(1))).events().count(), 0);
    assert_eq!(starts(&after(mins(2)).surge("settleTimeout", json!("2m"))), "placeholder a");
    assert_eq!(starts(&Fleet { min_ready: MinReady::default(), ..after(mins(1)) }), "placeholder a");
}

#[test]
fn a_pod_that_no_drain_has_moved_holds_no_node() {
    assert_eq!(starts(&just_moved(due(), "web", mins(1)).moved("web", "earlier", json!([]))), "placeholder a");
}

#[test]
fn nodes_of_such_a_workload_are_drained_one_after_the_other_although_most_pods_stay() {
    let wide = |fleet: Fleet| fleet.serving("node-a").mostly_elsewhere().mostly_elsewhere();
    let same_pool = wide(due().beside_drain("b")).serving("node-b");
    assert_eq!([same_pool.clone(), with_min_ready(same_pool)].map(|fleet| starts(&fleet)), ["placeholder a", ""]);

    let other_pool = wide(due().other_pool("other", mins(20)));
    let starting = other_pool.clone().unready("node-other", secs(10)).drained("other", 8, just_gone());
    let anchored = other_pool.serving("node-other").change(Kind::NodePool, "other", |pool| pool.note(keys::ACTIVE_ROTATION, "other"));
    for fleet in [starting, anchored.change(Kind::NodeClaim, "other", |claim| claim.state("draining").deleting(mins(1)))] {
        assert_eq!([fleet.clone(), with_min_ready(fleet)].map(|fleet| check(&fleet).contains("web: start:")), [true, false]);
    }
}
