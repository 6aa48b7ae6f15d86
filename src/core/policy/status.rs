//! Builds the status of a policy: its condition `Ready`, and counts of NodePools and nodes. No rotation depends on it.

use serde_json::{Map, Value, json};

use super::Policy;
use crate::api::{
    safe_text::{first_of, list_first},
    time::{Time, to_annotation},
};

/// How many problems or NodePools a message lists. The rest are counted.
const NAMED: usize = 10;

/// The counts of a policy's NodePools, and of their nodes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Numbers {
    pub pools: usize,
    /// The number of NodePools with a rotation in flight.
    pub rotating: usize,
    pub due: usize,
    pub drifted: usize,
    pub held: usize,
    /// The number of frozen NodePools.
    pub frozen: usize,
    /// The number of halted NodePools.
    pub halted: usize,
}

/// Builds the policy's new `status`. `tied_pools` are the NodePools for which another policy is equally specific.
/// Conditions other than `Ready` are kept, and `lastTransitionTime` only changes with the condition's status.
pub fn status(policy: &Policy, numbers: Numbers, tied_pools: &[String], now: Time) -> Value {
    let (ready, reason, message) = ready_condition(policy, tied_pools);
    let stored = policy.status["conditions"].as_array().map(Vec::as_slice).unwrap_or_default();
    let mut condition = json!({
        "type": "Ready",
        "status": ready,
        "reason": reason,
        "message": message,
        "observedGeneration": policy.generation,
        "lastTransitionTime": to_annotation(now),
    });
    let is_ready = |condition: &&Value| condition["type"] == "Ready";
    if let Some(before) = stored.iter().find(is_ready)
        && before["status"] == ready
        && before["lastTransitionTime"].is_string()
    {
        condition["lastTransitionTime"] = before["lastTransitionTime"].clone();
    }
    let others = stored.iter().filter(|condition| !is_ready(condition)).cloned();
    let conditions: Vec<Value> = std::iter::once(condition).chain(others).collect();
    json!({
        "observedGeneration": policy.generation,
        "matchedNodePools": numbers.pools,
        "rotatingNodePools": numbers.rotating,
        "dueNodes": numbers.due,
        "driftedNodes": numbers.drifted,
        "heldNodes": numbers.held,
        // An older CRD drops these, so a zero would be written again in every pass.
        "frozenNodePools": (numbers.frozen > 0).then_some(numbers.frozen),
        "haltedNodePools": (numbers.halted > 0).then_some(numbers.halted),
        "conditions": conditions,
    })
}

/// Returns whether `status` differs from the policy's stored status.
pub fn changed(policy: &Policy, status: &Value) -> bool {
    let empty = Map::new();
    status.as_object().unwrap_or(&empty).iter().any(|(field, value)| policy.status[field] != *value)
}

/// Returns the status, reason and message of the policy's `Ready` condition.
fn ready_condition(policy: &Policy, tied_pools: &[String]) -> (&'static str, &'static str, String) {
    if !policy.is_valid() {
        return ("False", "Invalid", first_of(&policy.problems, NAMED, ["; "; 2]));
    }
    if !tied_pools.is_empty() {
        let pools = list_first(tied_pools, NAMED);
        let advice = "add a label or expression to the nodePoolSelector of one of the policies";
        return ("False", "Conflict", format!("another policy is equally specific for {pools}: {advice}"));
    }
    ("True", "Accepted", "The policy is valid, and doesn't conflict with another policy.".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{api::time::parse_annotation, policy::read};

    fn at(text: &str) -> Time {
        parse_annotation(text).unwrap()
    }

    /// A policy of generation 3 with this status.
    fn policy(windows: Value, status: Value) -> Policy {
        read::policy(&json!({
            "metadata": {"name": "api", "generation": 3},
            "spec": {"nodePoolSelector": {}, "maintenanceWindows": windows},
            "status": status,
        }))
    }

    fn valid(status: Value) -> Policy {
        policy(json!([{"timezone": "UTC", "days": ["Sat"], "start": "02:00", "end": "06:00"}]), status)
    }

    fn ready(status: &str, reason: &str, message: &str, since: &str) -> Value {
        json!({
            "type": "Ready", "status": status, "reason": reason, "message": message,
            "observedGeneration": 3, "lastTransitionTime": since,
        })
    }

    fn whole(matched: usize, rotating: usize, conditions: Value) -> Value {
        json!({"observedGeneration": 3, "matchedNodePools": matched, "rotatingNodePools": rotating, "dueNodes": 5, "driftedNodes": 4, "heldNodes": 3, "frozenNodePools": 2, "haltedNodePools": null, "conditions": conditions})
    }

    fn numbers(pools: usize, rotating: usize) -> Numbers {
        Numbers { pools, rotating, due: 5, drifted: 4, held: 3, frozen: 2, halted: 0 }
    }

    const ACCEPTED: &str = "The policy is valid, and doesn't conflict with another policy.";
    const INVALID: &str = "spec.maintenanceWindows: []: must list at least one window, each with timezone, days, start and end: without a window, no rotation can start";
    const THEN: &str = "2026-12-01T00:00:00Z";
    const NOW: &str = "2026-12-02T00:00:00Z";

    #[test]
    fn each_verdict_has_its_reason_and_invalid_comes_first() {
        let tied = ["web".to_owned(), "api".to_owned()];
        let conflict =
            "another policy is equally specific for web, api: add a label or expression to the nodePoolSelector of one of the policies";
        let (valid, invalid) = (valid(json!(null)), policy(json!([]), json!(null)));
        for (policy, tied, expected) in [
            (&valid, &tied[..0], ready("True", "Accepted", ACCEPTED, NOW)),
            (&valid, &tied[..], ready("False", "Conflict", conflict, NOW)),
            (&invalid, &tied[..], ready("False", "Invalid", INVALID, NOW)),
        ] {
            assert_eq!(status(policy, numbers(2, 1), tied, at(NOW)), whole(2, 1, json!([expected])));
        }
    }

    #[test]
    fn the_transition_time_moves_only_with_the_status() {
        let stored = |condition: Value| whole(2, 0, json!([condition]));
        let accepted = || stored(ready("True", "Accepted", ACCEPTED, THEN));
        assert_eq!(
            status(&valid(accepted()), numbers(3, 1), &[], at(NOW)),
            whole(3, 1, json!([ready("True", "Accepted", ACCEPTED, THEN)]))
        );
        let invalid = |before: Value| status(&policy(json!([]), before), numbers(2, 0), &[], at(NOW))["conditions"][0].clone();
        assert_eq!(invalid(accepted()), ready("False", "Invalid", INVALID, NOW));
        // Another reason for the same status is no transition.
        assert_eq!(invalid(stored(ready("False", "Conflict", "tied", THEN))), ready("False", "Invalid", INVALID, THEN));
    }

    #[test]
    fn only_a_difference_is_written_and_other_conditions_stay() {
        let foreign = json!({"type": "Reviewed", "status": "True"});
        let stored = whole(2, 0, json!([ready("True", "Accepted", ACCEPTED, THEN), foreign]));
        let policy = valid(stored.clone());
        let same = status(&policy, numbers(2, 0), &[], at(NOW));
        assert_eq!(same, stored);
        assert!(!changed(&policy, &same));
        assert!(changed(&policy, &status(&policy, numbers(2, 1), &[], at(NOW))));
        assert!(changed(&valid(json!(null)), &same));
    }

    #[test]
    fn a_stored_status_of_any_shape_is_replaced() {
        for stored in [json!(7), json!([]), json!({"conditions": "none"}), json!({"conditions": [{"type": "Ready", "status": "True"}]})] {
            let policy = valid(stored);
            let fresh = status(&policy, numbers(0, 0), &[], at(NOW));
            assert_eq!(fresh, whole(0, 0, json!([ready("True", "Accepted", ACCEPTED, NOW)])));
            assert!(changed(&policy, &fresh));
        }
    }

    #[test]
    fn many_pools_are_counted_beyond_ten() {
        let tied: Vec<String> = (0..12).map(|number| format!("pool-{number}")).collect();
        let message = status(&valid(json!(null)), numbers(0, 0), &tied, at(NOW))["conditions"][0]["message"].clone();
        assert!(message.as_str().unwrap().contains("pool-9, and 2 more: add"), "{message}");
    }
}
