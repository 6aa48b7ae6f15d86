//! The place of a held node among the others, in a pass and on the screens.

use noderotation_core::testing::fleet::{days, halted, hours, losing, overdue};

use super::*;

/// This is the last window of `a`. The free node `b` has later ones.
fn last_window() -> Fleet {
    due().old_claim(|claim| claim.age(days(13))).claim("b", |claim| claim)
}

fn held() -> Fleet {
    last_window().budgeted()
}

#[test]
fn a_held_node_that_cannot_wait_is_replaced_before_those_with_a_later_window() {
    let request = |fleet: Fleet, name| fleet.change(Kind::NodeClaim, name, |claim| claim.note(keys::ROTATE_REQUESTED, ago(secs(1))));
    let without_grace = |fleet: Fleet| fleet.old_claim(|claim| claim.spec("terminationGracePeriod", Value::Null));
    let for_a_while = last_window().change(Kind::Pod, "app-a", |pod| pod.note(keys::DO_NOT_DISRUPT, "900h"));
    let at_last_moment = |fleet: Fleet| fleet.old_claim(|claim| claim.age(days(14) - mins(40)));
    let broken = || troubles::add(last_window(), BlockerKind::WorkloadNotBack);
    let missing_a_pod = || held().serving("node-a").unready("node-z", hours(1));
    for (case, fleet, first) in [
        ("a PDB", held(), "a"),
        ("a protection that ends", without_grace(for_a_while), "a"),
        ("a drain that never ends", without_grace(held()), "b"),
        ("requested before its last chance", request(held().old_claim(|claim| claim.age(days(7))), "a"), "a"),
        ("requested, and a drain that never ends", request(without_grace(held()), "a"), "b"),
        ("the last Pods", at_last_moment(last_window().half_down().serving("node-other").drained("other", 3, overdue())), "b"),
        ("a broken workload", broken(), "b"),
        ("a broken workload, at the last moment", at_last_moment(broken()), "a"),
        ("a missing Pod too", missing_a_pod(), "b"),
        ("a missing Pod too, at the last moment", at_last_moment(missing_a_pod()), "a"),
        ("the other's last chance", held().change(Kind::NodeClaim, "b", |claim| claim.age(days(12))), "b"),
        ("the other is requested", request(held(), "b"), "b"),
        ("a primary", last_window().old_claim(|claim| claim.age(days(7))).database("pg", &["node-a", "node-z"]), "b"),
        ("a primary at its last chance", last_window().database("pg", &["node-a", "node-z"]), "a"),
        ("a halt", halted(last_window(), days(3)), "a"),
        ("a halt, and a free node", halted(held().change(Kind::NodeClaim, "b", |claim| claim.age(days(12))), days(3)), "b"),
        ("a repair", losing(held().claim("bad", |claim| claim), &["one"]).alerted_earlier(), "bad"),
    ] {
        let start = look(&fleet, &config()).decision.steps.remove("web").unwrap().start;
        assert_eq!(start.unwrap().candidate.claim, first, "{case}");
        assert_eq!(look_closely(&fleet, &config()).1["web"].nodes[0].claim, first, "{case}");
    }
}

#[test]
fn the_screens_show_that_a_long_grace_period_leaves_the_window_to_the_other_nodes() {
    for (grace, forced) in [("1h", "Wed 2 Dec 04:00"), ("24h", "Thu 3 Dec 03:00")] {
        let fleet = held().old_claim(|claim| claim.spec("terminationGracePeriod", json!(grace)));
        for text in ["nodes", "plan"].map(|source| screen(&fleet, source)) {
            let rows = Vec::from_iter(text.lines().filter(|line| line.starts_with("node-a  ") || line.starts_with("node-b  ")));
            assert!(rows[0].starts_with("node-a") && rows[0].contains(TODAY) && rows[1].contains(TODAY), "{text}");
        }
        let status = screen(&fleet, "status");
        assert!(status.contains(&format!("node-a will be replaced by force on {forced}")), "{status}");
    }
}

#[test]
fn the_screens_keep_the_end_of_a_full_window_for_a_node_that_waits_for_its_last_moment() {
    let ill = due().old_claim(|claim| claim.age(days(13))).serving("node-a").unready("node-z", hours(1));
    let fleet = (0..9).fold(ill, |fleet, index| fleet.claim(&format!("free-{index}"), |claim| claim));
    let nodes = look_closely(&fleet, &config()).1.remove("web").unwrap().nodes;
    let start = nodes.iter().find(|node| node.claim == "a").unwrap().fate.start();
    assert!(start.is_some_and(|start| (now() + hours(2)..now() + hours(3)).contains(&start)), "{start:?}");
}
