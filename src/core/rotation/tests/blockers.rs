//! Each row of the table of blockers, against the decisions in a cluster that has this blocker.

use super::{recovery::LAST_MOMENT, workloads::without_deadline, *};
use crate::{
    effect::{Effect, NodeWrite},
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, BlockerKind, Shown, Then, Urgency},
        context::Config,
        step::Step,
    },
};

const ACTS: [Act; 6] = [Act::Start, Act::Retry, Act::Taint, Act::Drain, Act::Launch, Act::KeepRotation];

const URGENCIES: [Urgency; 9] = [
    Urgency::Requested,
    Urgency::LastChance,
    Urgency::LastMoment,
    Urgency::LastAttempt,
    Urgency::TwoWindows,
    Urgency::RequestedSinceFailure,
    Urgency::RequestedForRepair,
    Urgency::Failing,
    Urgency::LastChanceInHalt,
];

/// The step of the pool `web`.
fn step(kind: Option<BlockerKind>, fleet: Fleet) -> Step {
    let max_in_flight = (kind == Some(BlockerKind::MaxInFlight)).then_some(1);
    let fleet = kind.into_iter().fold(fleet, troubles::add);
    decided(&fleet, &Config { max_in_flight, rehearse: true, ..config() }).steps.remove("web").unwrap()
}

fn starts_a(step: &Step) -> bool {
    step.start.as_ref().is_some_and(|start| start.candidate.claim == "a")
}

/// Whether this happens to the node `a`, in a cluster in which nothing else is against it.
fn happens(kind: Option<BlockerKind>, act: Act) -> bool {
    let drifted = |claim: Object| claim.drifted_since(days(6));
    match act {
        Act::Start => starts_a(&step(kind, due())),
        Act::Retry => {
            let failed = due().anchored("a").old_claim(|claim| claim.failed(hours(2)));
            step(kind, failed.note(keys::LAST_FAILURE_AT, ago(hours(2)))).action == Action::Retry
        }
        Act::Taint => {
            let is_tainted = |write: &Effect| matches!(write, Effect::Node(node, NodeWrite::Taint { is_due: true }) if node == "node-a");
            let draining = due().claim("y", |claim| claim.state("draining").deleting(mins(1))).with_draining_anchor("y", mins(1));
            // `pauseWhile` is only evaluated while a slot is free.
            let fleet = draining.surge("maxSurge", json!(2)).with_free_nodes();
            // The two nodes fill the limits of `Headroom`.
            let fleet = fleet.old_claim(|claim| claim.status("capacity", json!({"cpu": "50"})));
            step(kind, fleet).writes().any(|planned| is_tainted(&planned.effect))
        }
        Act::Drain => step(kind, surged(mins(5))).action == Action::Drain,
        Act::KeepRotation => step(kind, surged(mins(5))).action != Action::GovernanceLost,
        Act::Launch => {
            let step = step(kind, due().old_claim(drifted));
            let blames = |detail: &str| step.events().any(|event| event.reason == "DriftStalled" && event.message.contains(detail));
            !step.assessment.gates.iter().any(|gate| blames(&gate.detail))
        }
    }
}

fn urgent(fleet: Fleet, kind: BlockerKind, urgency: Urgency) -> Fleet {
    match urgency {
        Urgency::Requested => fleet.old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1)))),
        Urgency::RequestedSinceFailure => fleet.old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(secs(1)))),
        Urgency::RequestedForRepair => {
            let broken = merged(drain_of("crashing", mins(30)), &json!({"claim": "old", "health": {"brokenAt": ago(mins(15))}}));
            let pod = |pod: Object| pod.age(mins(29)).condition("Ready", "False");
            let has_watches = fleet.get(Kind::NodePool, "web")["metadata"]["annotations"][keys::MOVED].to_string().contains("watches");
            let fleet = if has_watches { fleet } else { fleet.moved("web", "watches", json!([broken])).running("crashing", "node-a", pod) };
            urgent(fleet, kind, Urgency::Requested)
        }
        Urgency::Failing => {
            let halt = json!({"at": ago(days(1)), "why": "x", "cause": "workloads"});
            let is_halted = kind == BlockerKind::NewNodesBad;
            if is_halted { fleet.canary(json!({"verdict": {"halted": halt}, "failing": {"a": ago(days(1))}})) } else { fleet }
        }
        Urgency::LastChanceInHalt if kind == BlockerKind::NewNodesBad => {
            let halt = json!({"at": ago(mins(15)), "why": "x", "cause": "workloads"});
            let since_then = json!([{"timezone": "UTC", "days": ["Wed", "Sat"], "start": "02:50", "end": "06:00"}]);
            urgent(fleet.canary(json!({"verdict": {"halted": halt}})).setting("maintenanceWindows", since_then), kind, Urgency::LastChance)
        }
        Urgency::LastChanceInHalt => fleet,
        Urgency::LastChance => fleet.old_claim(|claim| claim.age(days(13))),
        Urgency::LastMoment => fleet.old_claim(|claim| claim.age(LAST_MOMENT)),
        Urgency::TwoWindows => without_deadline(fleet, days(8)),
        Urgency::LastAttempt => fleet.old_claim(|claim| claim.age(days(13))).surge("failurePause", json!("5h")),
    }
}

fn yields_to(kind: BlockerKind) -> Vec<Urgency> {
    let goes = |urgency: &Urgency| match (happens(Some(kind), Act::Start), happens(Some(kind), Act::Drain)) {
        (false, _) => starts_a(&step(Some(kind), urgent(due(), kind, *urgency))),
        (true, false) => step(Some(kind), urgent(surged(mins(5)), kind, *urgency)).action == Action::Drain,
        (true, true) => false,
    };
    let mut found = Vec::from_iter(URGENCIES.into_iter().filter(goes));
    // These are requests, too.
    if found.contains(&Urgency::Requested) {
        found.retain(|urgency| !matches!(urgency, Urgency::RequestedSinceFailure | Urgency::RequestedForRepair));
    }
    found
}

fn then(kind: BlockerKind, urgency: Urgency) -> Then {
    let step = |fleet: Fleet| step(Some(kind), urgent(fleet, kind, urgency));
    // The free node is at its last chance, so only a node that counts as free starts before it.
    if starts_a(&step(due().claim("free", |claim| claim.age(days(12))))) {
        return Then::Lifted;
    }
    let without_grace = due().old_claim(|claim| claim.spec("terminationGracePeriod", Value::Null));
    if !step(without_grace.clone()).effects().any(|planned| matches!(planned.effect, Effect::Placeholder(_))) {
        return Then::NeedsGrace;
    }
    let awaits_pods = check(&troubles::add(without_grace, kind)).contains("waits until these Pods have finished");
    if awaits_pods { Then::AwaitsPods } else { Then::GoesLast }
}

fn shown(kind: BlockerKind) -> Shown {
    let step = step(Some(kind), due());
    match (step.error.is_some(), buckets(&step).contains("held")) {
        (true, true) => Shown::Unread,
        // A failed read fails the pass even if its blocker only waits.
        (true, false) if step.action == Action::Undecided => Shown::Error,
        (false, true) => Shown::Held,
        (_, false) if step.assessment.gates.iter().any(|gate| gate.kind == kind) => Shown::Gate,
        (_, false) => Shown::Quiet,
    }
}

#[test]
fn without_a_blocker_everything_happens() {
    assert_eq!(ACTS.map(|act| happens(None, act)), [true; ACTS.len()]);
}

#[test]
fn the_gates_that_only_a_repair_opens_need_repair() {
    let needs_repair = |kind: &&BlockerKind| step(Some(**kind), due()).assessment.gates.iter().any(Blocker::needs_repair);
    let names: Vec<String> = BlockerKind::ALL.iter().filter(needs_repair).map(ToString::to_string).collect();
    assert_snapshot!(names.join(" "), @"conflict invalid-policy finding pool-not-ready query-failed headroom refused refused pod-stranded successor successor-halted");
    assert!(only_step(&due().note(keys::FREEZE, "soon")).assessment.gates[0].needs_repair());
}

#[test]
fn each_blocker_does_what_its_row_says() {
    let (mut seen, mut wrong) = (Vec::new(), Vec::new());
    for &kind in BlockerKind::ALL {
        let stops: Vec<Act> = ACTS.into_iter().filter(|act| !happens(Some(kind), *act)).collect();
        let yields_to = yields_to(kind);
        let then = yields_to.first().map(|urgency| then(kind, *urgency));
        let line = format!("{kind:?}: {:?}, stops {stops:?}, yields to {yields_to:?}, {then:?}", shown(kind));

        let row = kind.row();
        // A node at its last moment, or in its last attempt, is at its last chance, too.
        let is_implied = |urgency: &Urgency| {
            matches!(urgency, Urgency::LastMoment | Urgency::LastAttempt) && kind.overridden_by().contains(&Urgency::LastChance)
        };
        let said = Vec::from_iter(URGENCIES.into_iter().filter(|urgency| kind.overridden_by().contains(urgency) || is_implied(urgency)));
        let of_row = format!("{kind:?}: {:?}, stops {:?}, yields to {said:?}, {:?}", row.shown, row.stops, kind.override_effect());
        wrong.extend((line != of_row).then(|| format!("seen {line}\nsaid {of_row}")));
        seen.push(line);
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    // Rules follow a changed row, so the behaviour itself stands here.
    assert_snapshot!(seen.join("\n"));
}
