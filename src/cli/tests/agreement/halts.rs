//! The screens and Events say which nodes are replaced during a halt, and when.

use noderotation_core::testing::fleet::{days, halted};

use super::*;

/// This is the last window of `a` and `b`. `c` has later ones, and both workloads fail on `bad`.
fn fleet(halted_for: chrono::TimeDelta) -> Fleet {
    let old = due().old_claim(|claim| claim.age(days(13))).claim("b", |claim| claim.age(days(12))).claim("c", |claim| claim);
    let halt = json!({"at": ago(halted_for), "why": "two workloads are broken", "cause": "workloads"});
    let with_bad_node = halted(old.host("bad", |claim| claim.age(halted_for + mins(15))), halted_for);
    with_bad_node.canary(json!({"verdict": {"halted": halt}, "failing": {"bad": ago(halted_for)}}))
}

#[test]
fn in_a_later_window_the_failing_node_and_those_that_would_expire_go() {
    let fleet = fleet(days(3));
    insta::assert_snapshot!(["pass", "status", "plan", "nodes"].map(|source| screen(&fleet, source)).join("\n-----\n"));
}

#[test]
fn in_the_window_of_the_halt_none_goes() {
    let fleet = fleet(mins(30));
    insta::assert_snapshot!(["status", "nodes"].map(|source| screen(&fleet, source)).join("\n-----\n"));
}

#[test]
fn a_move_waits_for_a_halted_successor() {
    let fleet = troubles::add(due(), BlockerKind::SuccessorHalted);
    for source in ["pass", "status", "plan", "nodes"] {
        let text = screen(&fleet, source);
        assert!(text.contains(r#"its successor "new" is halted"#), "{source}: {text}");
    }
}

#[test]
fn a_primary_needs_no_action_before_its_cordon_and_no_screen_counts_on_its_operator() {
    let fleet = due().database("pg", &["node-a", "node-z"]);
    assert!(screen(&fleet, "status").starts_with("No action needed"), "{}", screen(&fleet, "status"));
    let nodes = screen(&fleet, "nodes");
    assert!(nodes.contains("by force") && nodes.contains("it is cordoned once when it is due"), "{nodes}");
}
