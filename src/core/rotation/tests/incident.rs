//! What starts while a moved workload is failing.

use super::*;

fn requested(claim: Object) -> Object {
    claim.note(keys::ROTATE_REQUESTED, ago(mins(2)))
}

/// The NodeClaim that starts, if any.
fn started(fleet: &Fleet) -> String {
    only_step(fleet).start.map(|start| start.candidate.claim).unwrap_or_default()
}

#[test]
fn only_a_request_for_the_node_of_a_late_workload_skips_settling_and_the_pauses() {
    for slots in [1, 3] {
        let late = due().host("bad", |claim| claim.age(mins(5))).unready("node-bad", mins(3)).drained("web", 1, just_gone());
        let late = late.surge("maxSurge", json!(slots));
        let resting = late.clone().note(keys::LAST_ROTATION_AT, ago(mins(1))).note(keys::LAST_FAILURE_AT, ago(mins(1)));
        for fleet in [late, resting] {
            assert_eq!(started(&fleet.clone().old_claim(requested)), "");
            assert_eq!(started(&fleet.clone().note(keys::RESTART_REQUESTED, ago(mins(2)))), "");
            assert_eq!(started(&fleet.old_claim(requested).change(Kind::NodeClaim, "bad", requested)), "bad", "{slots} slots");
        }
    }
}
