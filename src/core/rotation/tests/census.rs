//! The census: every claim in exactly one bucket, and the order of candidates.

use super::*;

fn census(fleet: &Fleet) -> String {
    let step = only_step(fleet);
    let candidates: Vec<&str> = step.assessment.candidates.iter().map(|candidate| candidate.claim.as_str()).collect();
    format!("{}; candidates {}", buckets(&step), candidates.join(" "))
}

/// Adds what puts a claim into each bucket, from the last in order to the first: the bucket follows every time.
#[test]
fn the_first_bucket_that_fits_is_the_one() {
    let opted_out = |node: Object| node.note(keys::DO_NOT_DISRUPT, "true");
    // A second claim keeps the pool triggered, so that its Nodes are known throughout.
    let mut fleet = fleet().claim("z", |claim| claim).claim("a", |claim| claim);
    assert_eq!(census(&fleet), "eligible 2; candidates a z");
    let mut next = |bucket: &str, change: &dyn Fn(Fleet) -> Fleet| {
        fleet = change(fleet.clone());
        assert_eq!(census(&fleet), format!("{bucket} 1, eligible 1; candidates z"));
    };
    next("in-backoff", &|fleet| fleet.old_claim(|claim| claim.failed(mins(1))));
    next("not-triggered", &|fleet| fleet.old_claim(|claim| claim.age(days(1))));
    next("not-ready", &|fleet| fleet.old_claim(|claim| claim.condition("Ready", "False")));
    next("opted-out", &|fleet| fleet.change(Kind::Node, "node-a", opted_out));
    next("terminal", &|fleet| fleet.old_claim(|claim| claim.state("expired")));
    next("deleting", &|fleet| fleet.old_claim(|claim| claim.deleting(mins(1))));
    next("in-flight", &|fleet| fleet.anchored("a"));
}

#[test]
fn a_claim_without_a_node_or_whose_node_is_gone_is_not_ready() {
    let fleet = due().claim("b", |claim| claim.status("nodeName", Value::Null)).without(Kind::Node, "node-a");
    assert_snapshot!(census(&fleet), @"not-ready 2; candidates");
}

#[test]
fn only_the_operators_exact_true_opts_out() {
    let node = |change: &dyn Fn(Object) -> Object| census(&due().change(Kind::Node, "node-a", change));
    assert_snapshot!(node(&|node| node.note(keys::DO_NOT_DISRUPT, "true")), @"opted-out 1; candidates");
    assert_snapshot!(node(&|node| node.note(keys::DO_NOT_DISRUPT, "30m")), @"eligible 1; candidates a");
    assert_snapshot!(node(&|node| node.note(keys::DO_NOT_DISRUPT, "true").note(keys::DO_NOT_DISRUPT_OWNED, "true")), @"eligible 1; candidates a");
}

#[test]
fn a_claim_that_this_pass_sweeps_is_in_backoff() {
    assert_snapshot!(census(&fleet().claim("a", |claim| claim.state("pending")).claim("b", |claim| claim.state("draining"))), @"in-backoff 2; candidates");
}

#[test]
fn the_earliest_deadline_goes_first_then_the_oldest_then_the_name() {
    let fleet = fleet()
        .setting("ageThreshold", json!("24h"))
        .claim("never", |claim| claim.age(days(300)).spec("expireAfter", json!("Never")))
        .claim("d", |claim| claim.age(days(6)))
        .claim("c", |claim| claim.age(days(6)))
        .claim("b", |claim| claim.age(days(7)).spec("expireAfter", json!("360h")))
        .claim("a", |claim| claim.age(days(2)).spec("expireAfter", json!("72h")));
    assert_snapshot!(census(&fleet), @"eligible 5; candidates a b c d never");
}

#[test]
fn the_backoff_doubles_up_to_eight_times_and_ends_when_a_window_opens() {
    let opening = now() - hours(1);
    let minutes = |retries: &str, since| {
        let fleet = due().old_claim(|claim| claim.failed(since).note(keys::RETRY_COUNT, retries));
        only_step(&fleet.when(opening)).assessment.next_change.map(|end| (end - opening).num_minutes())
    };
    let retries = ["0", "1", "2", "3", "4", "5", "99999999999999999999", "x"];
    assert_eq!(retries.map(|retries| minutes(retries, hours(1))), [30, 30, 60, 120, 240, 240, 240, 30].map(Some));
    assert_eq!(minutes("9", hours(1) + secs(1)), None);
}

#[test]
fn the_next_deadline_is_that_of_a_claim_that_stays() {
    let fleet = fleet()
        .awaiting(mins(1))
        .old_claim(|claim| claim.deleting(secs(5)))
        .claim("b", |claim| claim.age(days(5)).note(keys::RETRY_COUNT, "3"))
        .claim("c", |claim| claim.age(days(13)).deleting(mins(1)).note(keys::RETRY_COUNT, "4"));
    let assessment = only_step(&fleet).assessment;
    assert_eq!((assessment.next_deadline, assessment.retry_count), (Some(at("2026-12-11T03:00:00Z")), 4));
}

#[test]
fn a_rotation_counts_from_its_start_also_while_it_drains() {
    let begun = |fleet: Fleet| only_step(&fleet).assessment.in_flight[0].begun;
    let pending = fleet().awaiting(mins(4));
    assert_eq!(begun(pending), Some(now() - mins(4)));
    let drains = |change: fn(Object) -> Object| {
        let claim = |claim: Object| change(claim.state("draining").deleting(mins(3)));
        fleet().with_draining_anchor("a", mins(3)).claim("a", claim).change(Kind::Node, "node-a", |node| node.held("a"))
    };
    assert_eq!(begun(drains(|claim| claim.note(keys::STARTED_AT, ago(mins(9))))), Some(now() - mins(9)));
    // Without a surge there was no attempt.
    assert_eq!(begun(drains(|claim| claim)), Some(now() - mins(3)));
}
