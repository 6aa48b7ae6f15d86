//! Sentences that only appear where they are true.

use super::*;

#[test]
fn a_nodepool_that_has_just_begun_to_reconcile_keeps_its_gate_but_needs_no_action() {
    for (reason, seconds, needs_action) in
        [("ReconcilingDependents", 119, false), ("ReconcilingDependents", 120, true), ("UnhealthyDependents", 5, true)]
    {
        let ready = json!({"type": "Ready", "status": "Unknown", "reason": reason, "lastTransitionTime": ago(secs(seconds))});
        let fleet = due().change(Kind::NodePool, "web", |pool| pool.status("conditions", json!([ready])));
        assert_eq!(look(&fleet, &config()).decision.steps["web"].action, Action::Gated);
        assert_eq!(screen(&fleet, "status").starts_with("Action needed"), needs_action, "{reason}, {seconds}");
    }
}
