//! A safeguard yields for one node, and says so.

use super::{recovery::LAST_MOMENT, *};
use crate::rotation::blocker_table::BlockerKind::{self, FitsNoNewNode, Paused, QueryFailed, TimeToAct, WorkloadDown};

const OF_A_POOL: [BlockerKind; 3] = [Paused, QueryFailed, TimeToAct];

fn out_of_time(fleet: Fleet) -> Fleet {
    fleet.old_claim(|claim| claim.age(LAST_MOMENT))
}

#[test]
fn a_node_that_cannot_be_replaced_lifts_no_safeguard_for_the_others() {
    let drifted = |claim: Object| claim.age(days(1)).drifted_since(hours(1));
    let stuck = troubles::add(out_of_time(due()), FitsNoNewNode).setting("replaceDrifted", json!(true)).host("b", drifted);
    assert_eq!(starts(&stuck), "placeholder b");
    for safeguard in OF_A_POOL {
        assert_eq!(starts(&troubles::add(stuck.clone(), safeguard)), "", "{safeguard}");
    }
}

#[test]
fn nodes_that_cannot_be_replaced_do_not_use_up_the_time_of_one_that_can() {
    let beside = |grace: Value| {
        let protected = |fleet: Fleet, index: usize| {
            let fleet =
                fleet.claim(&format!("p{index}"), |claim| claim.age(days(13) + mins(1)).spec("terminationGracePeriod", grace.clone()));
            fleet.change(Kind::Pod, &format!("app-p{index}"), |pod| pod.note(keys::DO_NOT_DISRUPT, "true"))
        };
        starts(&troubles::add((0..9).fold(due().old_claim(|claim| claim.age(days(13))), protected), Paused))
    };
    // A grace period ends the drains of the protected nodes.
    assert_eq!([json!("1h"), Value::Null].map(beside), ["placeholder a", ""]);
}

#[test]
fn only_the_node_that_is_out_of_time_is_replaced_and_an_event_names_it() {
    let ready = out_of_time(surged(mins(5)));
    let beside = out_of_time(placed(|pod| pod.on("node-b"))).surge("maxSurge", json!(3)).with_passed_canary().claim("c", |claim| claim);
    assert_eq!(starts(&beside), "placeholder c");
    for (safeguard, reason) in OF_A_POOL.into_iter().zip(["PauseOverridden", "PauseOverridden", "SafeguardYielded"]) {
        let started = [out_of_time(due()), beside.clone()].map(|fleet| starts(&troubles::add(fleet, safeguard)));
        assert_eq!(started, ["placeholder a", ""], "{safeguard}");
        let words = format!("NodeClaim a is replaced although a safeguard ({safeguard}) applies, because it would otherwise risk expiring");
        assert_step_contains(&troubles::add(ready.clone(), safeguard), &[reason, &words]);
    }
}

#[test]
fn the_drain_of_a_node_that_has_time_waits_while_another_one_has_none() {
    let fleet = troubles::add(surged(mins(5)).claim("late", |claim| claim.age(LAST_MOMENT)), Paused);
    assert_step_contains(&fleet, &["is blocked (paused)"]);
    assert_step_contains(&out_of_time(fleet), &["delete claim a", "PauseOverridden"]);
}

#[test]
fn a_long_grace_period_leaves_the_nodes_their_last_windows() {
    let node = |fleet: Fleet, index: usize| {
        fleet.claim(&format!("n{index:02}"), |claim| claim.age(days(12) + hours(10)).spec("terminationGracePeriod", json!("24h")))
    };
    let nightly = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": "02:00", "end": "06:00"}]);
    let fleet = troubles::add((0..13).fold(fleet().setting("maintenanceWindows", nightly), node), Paused);
    assert_eq!(starts(&fleet), "");
    assert_eq!(starts(&fleet.when(now() + mins(90))), "placeholder n00");
}

#[test]
fn an_overridden_hold_is_reported_at_the_drain() {
    let ill = troubles::add(surged(mins(5)), WorkloadDown);
    assert_step_contains(
        &out_of_time(ill.clone()),
        &["delete claim a", "Warning SafeguardYielded", "shop/db would be left with 0 of 2 Pods Ready"],
    );
    assert_step_contains(
        &ill.old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1)))),
        &["SafeguardYielded", "a user requested it"],
    );
}
