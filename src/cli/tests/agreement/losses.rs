//! What the screens say about a due node that noderotation leaves to expire, or that is meant to stay.

use noderotation_core::testing::fleet::{days, hours, losing};

use super::*;

/// Returns `nodes`, `plan` and `status`, none of which may promise a replacement.
fn screens(fleet: &Fleet) -> String {
    let (look, _) = look_closely(fleet, &config());
    let all = [screen(fleet, "nodes"), plan::default_plan_screen(&look, &config()), screen(fleet, "status")].join("\n");
    let with_events = format!("{all}{}{}", screen(fleet, "plan"), screen(fleet, "pass"));
    for promise in ["replaced anyway", "by force", "at the latest", "about to expire"] {
        assert!(!with_events.contains(promise), "{promise}\n{with_events}");
    }
    all
}

#[test]
fn a_node_with_a_local_volume_will_expire_and_a_request_warns_of_its_data() {
    let local = troubles::add(due(), BlockerKind::LocalVolume);
    let requested = local.clone().old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(secs(1))));
    assert!(screen(&requested, "rotate").contains("Its drain destroys the data"));
    let without_grace = requested.old_claim(|claim| claim.spec("terminationGracePeriod", Value::Null));
    assert!(!screen(&without_grace, "rotate").contains("destroys"));
    insta::assert_snapshot!(screens(&local));
}

#[test]
fn a_node_with_a_job_may_expire() {
    insta::assert_snapshot!([mins(5), hours(7)].map(|age| screens(&due().with_job("a", age))).join("\n-----\n"));
}

#[test]
fn such_a_node_is_only_replaced_anyway_in_a_window_within_its_grace_period_of_the_deadline() {
    let fleet = due().with_job("a", hours(7)).old_claim(|claim| claim.spec("terminationGracePeriod", json!("48h")));
    assert!(screen(&fleet, "nodes").contains("Wed 9 Dec, by force"), "{}", screen(&fleet, "nodes"));
    assert!(screen(&fleet, "pass").contains("can be replaced anyway from Wed 9 Dec 02:00"), "{}", screen(&fleet, "pass"));
}

#[test]
fn the_due_nodes_of_a_halted_nodepool_may_expire() {
    let expiring = due().old_claim(|claim| claim.age(days(13))).claim("c", |claim| claim.age(days(12)));
    insta::assert_snapshot!(screens(&after_pass(losing(expiring, &["one", "two"]))));
}

#[test]
fn drifted_nodes_that_are_meant_to_stay_are_counted_and_need_no_action() {
    let never = json!({"expireAfter": "Never"});
    let drifted = due().template(never).old_claim(|claim| claim.spec("expireAfter", json!("Never")).drifted_since(days(5)));
    insta::assert_snapshot!(screens(&after_pass(drifted.with_derived_age().setting("replaceDrifted", json!(true)).budget("0"))));
}

#[test]
fn status_warns_of_a_node_that_a_pdb_will_let_expire_before_it_is_due() {
    let young = due().with_derived_age().old_claim(|claim| claim.age(days(1)).spec("terminationGracePeriod", Value::Null));
    assert!(screen(&young, "status").starts_with("No action needed."));
    let (look, _) = look_closely(&young.budgeted(), &config());
    let status = status::tests::screen(&look, &config(), Format::Table);
    assert!(
        status.starts_with("Warning: web: 1 node will expire on Tue 15 Dec 03:00: held: ") && status.contains("Relax the PDB"),
        "{status}"
    );
}
