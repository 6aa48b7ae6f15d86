//! Nights on which a user has requested the restart of a NodePool.

use noderotation::world::history::Event;
use noderotation_core::api::keys;
use serde_json::json;

use crate::{
    night::{Night, Outcomes, slots},
    operator::Operator,
};

/// No node is due by age.
fn restarted(nodes: usize, max_surge: u32) -> Night {
    let night = Night::new(nodes, &slots(max_surge), |scenario| scenario.policy["ageThreshold"] = json!("300h"));
    night.note(keys::RESTART_REQUESTED, Some("2026-12-01T01:00:00Z"));
    night
}

#[test]
fn a_restart_waits_for_a_freeze_and_ends_by_itself() {
    let night = restarted(6, 1);
    night.each_minute("02:29", || {
        if night.count(Event::Draining) == 1 {
            night.note(keys::FREEZE, Some("2026-12-01T02:30:00Z"));
        }
    });
    assert!(night.count(Event::Draining) == 1 && night.told("RestartPending", "5 of 6") > 0);
    night.note(keys::RESTART_REQUESTED, Some("2026-12-01T02:29:00Z"));
    night.until("04:05");
    assert_eq!(
        (night.settled(), night.told("RotationStarted", "reason: restart"), night.told("RestartCompleted", "")),
        (Outcomes::of_successes(7), 7, 1)
    );
}

#[test]
fn nothing_is_left_after_the_node_pool_was_replaced_during_a_restart() {
    for keeps_the_policy_until in ["02:01", "02:10"] {
        let night = restarted(4, 3);
        night.until("02:01");
        assert!(night.tainted() >= 3);
        night.pool().replace_pool(0);
        night.until(keeps_the_policy_until);
        night.pool().view.policies.clear();
        night.until("02:20");
        assert_eq!(night.tainted(), 0, "{keeps_the_policy_until}");
        let view = &night.pool().view;
        assert!(view.placeholders.is_empty() && view.marked.is_empty(), "{keeps_the_policy_until}");
    }
}
