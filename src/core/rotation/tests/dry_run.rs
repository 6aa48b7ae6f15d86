//! Rehearsals: what the API server would refuse is never begun.

use super::*;
use crate::{
    effect::{Effect, Fresh, NodeWrite},
    rotation::{context::Config, step::Planned},
    view::Answer,
};

fn four() -> Fleet {
    ["a", "b", "c", "d"]
        .iter()
        .zip(0..)
        .fold(fleet(), |fleet, (name, younger)| fleet.claim(name, |claim| claim.age(days(7) - mins(younger))))
}

fn refused() -> Answer {
    Answer::Refused { status: 403, words: "no, says the policy".into() }
}

/// The questions and the step of the pool, in words.
fn rehearsed(fleet: &Fleet) -> String {
    let config = Config { rehearse: true, ..config() };
    let (view, asked) = read(fleet, &config);
    let step = &decide(fleet, &view, &config).steps["web"];
    let told = step.events().map(|notice| format!("! {} {}\n", notice.reason, notice.message));
    let writes = step.effects().filter(|planned| !is_taint(planned)).count();
    format!("{asked}{}: {}\n{}\n{}{writes} writes", step.action, step.detail, buckets(step), told.collect::<String>())
}

fn is_taint(planned: &Planned) -> bool {
    matches!(planned.effect, Effect::Node(_, NodeWrite::Taint { .. }))
}

#[test]
fn a_start_is_asked_for_in_full_within_the_rounds() {
    assert_snapshot!(rehearsed(&four()), @"
    asks nodes of web
    asks node-a, pods on node-a, local volumes
    asks budgets in shop
    asks dry run: begin a from [None, Failed] at 2026-12-02T03:00:00Z, dry run: cordon node-a for a, dry run: create the placeholder of a (cpu 1), dry run: delete claim a (uid-a)
    start: starting the rotation of NodeClaim a on Node node-a, age 168h, deadline 2026-12-09T03:00:00Z
    eligible 4
    4 writes
    ");
}

#[test]
fn the_twentieth_candidate_gets_its_turn_in_the_same_pass() {
    let names: Vec<String> = (b'a'..b'u').map(|letter| char::from(letter).to_string()).collect();
    let mut fleet = names.iter().fold(fleet(), |fleet, name| fleet.claim(name, |claim| claim));
    names[..19].iter().for_each(|name| drop(fleet.answers.insert(("stamp", name.clone()), refused())));
    let told = rehearsed(&fleet);
    assert!(
        told.contains("start: starting the rotation of NodeClaim t on Node node-t") && told.contains("unwritable 19, eligible 1"),
        "{told}"
    );
}

#[test]
fn a_refused_write_gives_the_turn_to_the_next_and_is_reported_with_the_servers_words() {
    for (kind, name, reason, write) in [
        ("stamp", "a", "SurgeRefused", "NodeClaim a: set the state to pending, and record the start time"),
        ("hold", "node-a", "SurgeRefused", "Node node-a: protect from voluntary disruption, and cordon"),
        ("create", "noderotation-surge-a", "SurgeRefused", "Pod: create the placeholder for a"),
        ("delete", "a", "DeleteRefused", "NodeClaim a: delete, so that Karpenter drains the node"),
    ] {
        let mut fleet = four();
        fleet.answers.insert((kind, name.into()), refused());
        let words = format!(
            "The rotation of NodeClaim a can't start, because the API server rejected a dry run (403): {write}: no, says the policy"
        );
        let told = rehearsed(&fleet);
        assert!(told.contains("start: starting the rotation of NodeClaim b"), "{told}");
        assert!(told.ends_with(&format!("unwritable 1, eligible 3\n! {reason} {words}\n4 writes")), "{told}");
        fleet.objects.retain(|(kind, name), _| *kind != Kind::NodeClaim || name == "a");
        let told = rehearsed(&fleet);
        assert!(
            told.ends_with(&format!("gated: no rotation can start (refused): {words}\nunwritable 1\n! {reason} {words}\n0 writes")),
            "{told}"
        );
    }
}

#[test]
fn a_refused_candidate_does_not_change_the_start_of_the_next_one() {
    let config = Config { rehearse: true, ..config() };
    let start = |fleet: &Fleet| {
        let mut start = decided(fleet, &config).steps.remove("web").unwrap().start.unwrap();
        start.command.effects.retain(|planned| !is_taint(planned));
        start
    };
    let mut fleet = four();
    fleet.answers.insert(("stamp", "a".into()), refused());
    assert_eq!(start(&fleet), start(&four().without(Kind::NodeClaim, "a")));
}

#[test]
fn a_rotation_starts_if_its_dry_runs_are_inconclusive() {
    let mut fleet = four();
    for (kind, name) in [("stamp", "a"), ("hold", "node-a"), ("create", "noderotation-surge-a"), ("delete", "a")] {
        fleet.answers.insert((kind, name.into()), Answer::Unknown("dry run is not supported".into()));
    }
    assert!(rehearsed(&fleet).ends_with("eligible 4\n4 writes"));
}

#[test]
fn a_placeholder_that_would_be_changed_is_reported_with_both_numbers() {
    let returning = |pod: &Value| {
        let answer = Answer::Agreed { after: Some(Box::new(Fresh::Pod(typed(pod)))) };
        rehearsed(&Fleet { answers: [(("create", "noderotation-surge-a".into()), answer)].into(), ..four() })
    };
    let marks = json!({keys::SURGE_FOR: "a"});
    let mut pod = json!({"metadata": {"name": "noderotation-surge-a", "labels": marks, "annotations": marks}, "spec": {
        "priorityClassName": keys::SURGE_PRIORITY_CLASS, "containers": [
        {"name": "pause", "resources": {"requests": {"cpu": "1"}}}, {"name": "sidecar", "resources": {"requests": {"cpu": "100m"}}},
    ]}});
    let told = returning(&pod);
    assert!(
        told.contains("! SurgeMutated An admission controller changes the placeholder for NodeClaim a: cpu: 1 sent, 1100m returned"),
        "{told}"
    );
    assert!(told.ends_with("4 writes"));

    // Without its label no pass would ever find it again.
    pod["metadata"]["labels"] = json!({});
    let told = returning(&pod);
    assert!(told.contains("! SurgeRefused ") && told.contains("removes or changes the label noderotation.io/surge-for"), "{told}");
    assert!(told.contains("start: starting the rotation of NodeClaim b"), "{told}");
}

#[test]
fn a_fallback_tries_its_own_writes_by_dry_run() {
    let near = || fleet().surge("forcefulFallback", json!({"enabled": true})).claim("a", |claim| claim.age(days(14) - mins(30)));
    let told = rehearsed(&near());
    assert!(told.matches("dry run: ").count() == 2 && told.contains("dry run: delete claim a (uid-a), dry run: mark a draining"), "{told}");
    assert!(told.contains("\nforceful-fallback: "), "{told}");
    let mut fleet = near();
    fleet.answers.insert(("delete", "a".into()), refused());
    assert!(rehearsed(&fleet).contains("! DeleteRefused "));
    assert!(rehearsed(&fleet).ends_with("0 writes"));
}

#[test]
fn a_placeholder_stays_until_its_claim_can_be_deleted() {
    let mut fleet = surged(mins(5));
    assert!(rehearsed(&fleet).contains("drain: Node node-b (provisioned) is Ready after 5m"));
    fleet.answers.insert(("delete", "a".into()), refused());
    let told = rehearsed(&fleet);
    let words = "NodeClaim a can't be drained, because the API server rejected a dry run of its deletion (403): no, says the policy";
    assert!(told.contains(&format!("await-surge: {words}")) && told.contains(&format!("! DeleteRefused {words}")), "{told}");
}

#[test]
fn nodes_that_wait_for_room_in_the_record_of_moved_workloads_get_no_dry_run() {
    let names = Vec::from_iter((0..75).map(|index| format!("{index:0>250}")));
    let workloads = Vec::from_iter(names.iter().map(|name| json!(["shop", "StatefulSet", name, null])));
    let counts = Vec::from_iter(workloads.iter().map(|workload| json!([workload, 1])));
    let entry = json!({"since": ago(mins(1)), "workloads": counts, "ill": workloads, "unsteady": workloads});
    let in_flight = fleet().awaiting(mins(1)).placeholder("a", |pod| pod).surge("maxSurge", json!(3)).with_passed_canary();
    let full =
        names.iter().fold(in_flight, |fleet, name| fleet.running(name, "node-a", |pod| pod)).moved("web", "drains", json!({"a": entry}));
    let waiting = ["b", "c", "d"]
        .into_iter()
        .fold(full, |fleet, name| fleet.claim(name, |claim| claim).running(name, &format!("node-{name}"), |pod| pod));

    let config = Config { rehearse: true, ..config() };
    let (view, asked) = read(&waiting, &config);
    assert!(!asked.contains("dry run"), "{asked}");
    let step = &decide(&waiting, &view, &config).steps["web"];
    assert_eq!((step.action, step.start.is_some()), (Action::AwaitSurge, false));
}
