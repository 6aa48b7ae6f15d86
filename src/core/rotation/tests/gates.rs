//! Each gate alone closes the start, with its reason; the second look is where it has just opened.

use super::*;

#[test]
fn a_closed_window() {
    assert_snapshot!(check(&due().when(at("2026-12-02T06:00:00Z"))), @r#"
    asks nodes of web
    asks node-a, pods on node-a, local volumes
    asks budgets in shop
    web: gated: no rotation can start (window-closed): the next maintenance window opens at 2026-12-05T02:00:00Z
      aside: settle web from Some("2026-12-02T02:30:00Z uid-weekly/1") to 2026-12-02T06:00:00Z uid-weekly/1, 1 missed | gone is fine | says WindowMissed
      wakes 2026-12-05T02:00:00Z
    "#);
    assert_snapshot!(action(&due().when(at("2026-12-02T01:59:59Z"))), @"gated: no rotation can start (window-closed): the next maintenance window opens at 2026-12-02T02:00:00Z");
    assert_snapshot!(action(&due().when(at("2026-12-02T02:00:00Z"))), @"start: starting the rotation of NodeClaim a on Node node-a, age 143h, deadline 2026-12-10T03:00:00Z");
}

#[test]
fn a_freeze_a_cooldown_and_a_pause_until_they_end() {
    let end = ago(mins(-1));
    for (key, lasts, why) in [
        (keys::FREEZE, 0, "(frozen): the NodePool is paused (freeze)"),
        (keys::LAST_ROTATION_AT, 10, "(cooldown): cooldownAfter 10m after the last rotation"),
        (keys::LAST_FAILURE_AT, 10, "(failure-pause): failurePause 10m after the last failure"),
    ] {
        let expected = format!("asks nodes of web\nweb: gated: no rotation can start {why}, until {end}\n  wakes {end}");
        assert_eq!(check(&due().note(key, ago(mins(lasts - 1)))), expected);
        assert_eq!(action(&due().note(key, ago(mins(lasts)))), STARTS);
    }
    assert_eq!(action(&due().surge("failurePause", json!("1m")).note(keys::LAST_FAILURE_AT, ago(mins(1)))), STARTS);
}

/// The whole step of a pool behind a gate that time doesn't open.
fn gated(code: &str, why: &str, warnings: &[&str]) -> String {
    let warnings: String = warnings.iter().map(|warning| format!("  ! Warning {warning}\n")).collect();
    format!("asks nodes of web\nweb: gated: no rotation can start ({code}): {why}\n{warnings}  wakes 2026-12-02T06:00:00Z")
}

#[test]
fn a_freeze_that_cannot_be_read_counts_as_frozen() {
    assert_snapshot!(check(&due().note(keys::FREEZE, "next week")), @r#"
    asks nodes of web
    web: gated: no rotation can start (frozen): noderotation.io/freeze: "next week" is not an RFC 3339 timestamp, so rotations stay paused
      ! Warning FreezeUnreadable on NodePool web: noderotation.io/freeze: "next week" is not an RFC 3339 timestamp such as 2027-01-04T06:00:00Z. Rotations stay paused until you fix or remove the annotation.
      wakes 2026-12-02T06:00:00Z
    "#);
}

#[test]
fn a_fatal_finding() {
    let why = "nodes expire after 14 days, but must live longer than 32 days 1 hour (up to 32 days for 9 windows, plus up to \
               1 hour 19 minutes for a rotation): open a window every night";
    let short = "ShortLead on NodeClaim a: expireAfter 336h is not longer than the lead time 769h19m, so the node is rotated at the first \
                 opportunity. Raise expireAfter, or add maintenance windows.";
    let expected = gated("finding", &format!("ANonPositive: {why}"), &[&format!("ANonPositive on NodePool web: {why}"), short]);
    assert_eq!(check(&due().with_derived_age().setting("minRotationChances", json!(9))), expected);
}

#[test]
fn a_conflict_of_policies() {
    let fleet = due().policy("also", json!({"workload": "web"}), |_| ());
    assert_snapshot!(check(&fleet), @r#"
    asks nodes of web
    web: gated: no rotation can start (conflict): RotationPolicies also, weekly select the NodePool with equal specificity
      aside: settle web from Some("2026-12-02T02:30:00Z uid-weekly/1") to 2026-12-02T03:00:00Z uid-also/1, 0 missed | gone is fine
      ! Warning PolicyConflict on NodePool web: Rotations are blocked: RotationPolicies also, weekly select the NodePool with equal specificity
      wakes 2026-12-02T06:00:00Z
    "#);
}

#[test]
fn an_invalid_policy() {
    let why = "RotationPolicy weekly: spec.surge.readyTimeout: \"soon\": must be a duration in days, hours, minutes and seconds, such as 21d, \
               1h30m or 0.5h";
    let warning = format!("PolicyInvalid on NodePool web: Rotations are blocked: {why}");
    assert_eq!(check(&due().surge("readyTimeout", json!("soon"))), gated("invalid-policy", why, &[&warning]));
}

#[test]
fn a_pool_that_is_being_deleted() {
    assert_eq!(
        check(&due().change(Kind::NodePool, "web", |pool| pool.deleting(mins(1)))),
        gated("deleting", "the NodePool is being deleted", &[])
    );
}

#[test]
fn all_reasons_are_reported_none_hides_another() {
    let fleet = due()
        .note(keys::FREEZE, "2026-12-03T00:00:00Z")
        .note(keys::LAST_ROTATION_AT, ago(mins(-179)))
        .note(keys::LAST_FAILURE_AT, ago(mins(1)))
        .change(Kind::NodePool, "web", |pool| pool.spec("replicas", json!(3)));
    assert_snapshot!(action(&fleet), @"gated: no rotation can start (static-pool): StaticNodePool: spec.replicas is 3, and Karpenter doesn't launch nodes for Pods in a static NodePool; the NodePool is paused (freeze), until 2026-12-03T00:00:00Z; failurePause 10m after the last failure, until 2026-12-02T03:09:00Z");
    assert_snapshot!(action(&fleet.when(at("2026-12-02T06:00:00Z"))), @"gated: no rotation can start (static-pool): StaticNodePool: spec.replicas is 3, and Karpenter doesn't launch nodes for Pods in a static NodePool; the next maintenance window opens at 2026-12-05T02:00:00Z; the NodePool is paused (freeze), until 2026-12-03T00:00:00Z; cooldownAfter 10m after the last rotation, until 2026-12-02T06:09:00Z");
    assert_step_contains(&fleet, &["! Warning StaticNodePool on NodePool web: spec.replicas is 3"]);
}

#[test]
fn a_pool_that_cannot_be_read_is_an_error_of_its_own() {
    assert_eq!(action(&due().garbled("NodePool", "odd")), format!("{STARTS}\nerror: NodePool odd: spec: a number"));
}

#[test]
fn no_rotation_starts_in_a_pool_that_is_not_ready() {
    let condition = |status: &str| json!([{"type": "Ready", "status": status, "reason": "NodeClassNotReady", "message": "no subnets"}]);
    let ready = |status: &str| due().change(Kind::NodePool, "web", |pool| pool.status("conditions", condition(status)));
    let why = "the NodePool is not Ready, so Karpenter can't launch nodes for it (NodeClassNotReady: no subnets)";
    assert_eq!(check(&ready("False")), gated("pool-not-ready", why, &[]));
    assert_eq!(action(&ready("True")), STARTS);
}
