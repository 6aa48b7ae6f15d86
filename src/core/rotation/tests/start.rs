//! Starts: no anchor, every gate open.

use super::{weights::sized, *};
use crate::rotation::{blocker_table::BlockerKind, context::Config};

#[test]
fn a_due_claim_and_open_gates_start_a_rotation() {
    assert_snapshot!(check(&due()), @"
    asks nodes of web
    asks node-a, pods on node-a, local volumes
    asks budgets in shop
    web: start: starting the rotation of NodeClaim a on Node node-a, age 144h, deadline 2026-12-10T03:00:00Z
      anchor web on a | says RotationStarted
      begin a from [None, Failed] now | refused: SurgeRefused | instead: give up
      [cordon node-a] | instead: step aside
      create the placeholder of a (cpu 1) | refused: SurgeRefused | instead: clean up
      wakes 2026-12-02T03:15:01Z
    ");
}

#[test]
fn a_failed_claim_past_its_backoff_starts_again_and_keeps_its_pause() {
    let failed = |since| fleet().claim("a", |claim| claim.failed(since));
    assert_like(&failed(mins(31)), &due(), &[("anchor web on a", "anchor web on a after the failure at 2026-12-02T02:29:00Z")]);
    assert_eq!(action(&failed(mins(29))), IDLE);
}

#[test]
fn a_retry_after_a_canceled_rotation_starts_no_pause() {
    let canceled = fleet().claim("a", |claim| claim.failed(mins(31)).note(keys::BACKED_OFF_AT, ago(mins(31))));
    assert_eq!(check(&canceled), check(&due()));
}

#[test]
fn no_headroom_no_start_and_the_numbers_are_reported() {
    let limited =
        |cpu: &str| due().patch(Kind::NodePool, "web", json!({"spec": {"limits": {"cpu": cpu}}, "status": {"resources": {"cpu": "4"}}}));
    assert_snapshot!(check(&limited("4500m")), @"
    asks nodes of web
    asks node-a, pods on node-a, local volumes
    asks budgets in shop
    web: gated: no rotation can start (headroom): the replacement node for a would exceed spec.limits: cpu: 1 requested, 500m remaining of limit 4500m
      ! Warning InsufficientHeadroom on NodePool web: Rotations are blocked: the replacement node for a would exceed spec.limits: cpu: 1 requested, 500m remaining of limit 4500m. Raise the limits of NodePool web by at least one node.
      wakes 2026-12-02T06:00:00Z
    ");
    assert_eq!(action(&limited("5")), STARTS);
}

#[test]
fn the_clamp_is_reported_with_the_start() {
    let fleet = due().old_claim(|claim| claim.status("allocatable", json!({"cpu": "900m"})));
    assert_snapshot!(check(&fleet), @"
    asks nodes of web
    asks node-a, pods on node-a, local volumes
    asks budgets in shop
    asks pods without a node
    web: start: starting the rotation of NodeClaim a on Node node-a, age 144h, deadline 2026-12-10T03:00:00Z
      anchor web on a | says RotationStarted
      begin a from [None, Failed] now | refused: SurgeRefused | instead: give up
      [cordon node-a] | instead: step aside
      create the placeholder of a (cpu 900m) | refused: SurgeRefused | instead: clean up
      ! Normal SurgeClamped on NodeClaim a (cpu): cpu: the Pods request 1, but Karpenter expects only 900m to be left after DaemonSets: the placeholder requests the lower amount
      wakes 2026-12-02T03:15:01Z
    ");
}

#[test]
fn a_placeholder_whose_request_is_lowered_gets_a_whole_node() {
    // Time slicing offers one GPU as four.
    let sharing = |gpus: &str| {
        due()
            .old_claim(|claim| claim.status("allocatable", json!({"cpu": "4", "nvidia.com/gpu": "1"})))
            .patch(Kind::Node, "node-a", json!({"status": {"allocatable": {"nvidia.com/gpu": "4"}}}))
            .change(Kind::Pod, "app-a", |pod| pod.requesting(json!({"cpu": "1", "nvidia.com/gpu": gpus})))
    };
    assert_step_contains(&sharing("1"), &["create the placeholder of a (cpu 1"]);
    assert_step_contains(&sharing("3"), &["create the placeholder of a (cpu 4", "SurgeClamped"]);
}

#[test]
fn a_quantity_that_cannot_be_read_fails_the_pool_and_no_other() {
    let fleet = fleet()
        .pool("other", |pool| pool)
        .claim("a", |claim| claim)
        .change(Kind::NodePool, "web", |pool| pool.spec("limits", json!({"cpu": "many"})));
    assert_snapshot!(check(&fleet), @r#"
    asks nodes of web
    asks node-a, pods on node-a, local volumes
    asks budgets in shop
    other: idle: no node is eligible for replacement
      wakes 2026-12-02T06:00:00Z
    web: hold: can't size a placeholder in NodePool web: NodePool web: spec.limits.cpu: "many" is not a valid quantity
      error: can't size a placeholder in NodePool web: NodePool web: spec.limits.cpu: "many" is not a valid quantity
      wakes 2026-12-02T06:00:00Z
    "#);
}

#[test]
fn a_fact_that_cannot_be_read_fails_the_pool_alone() {
    let mut fleet = fleet().pool("other", |pool| pool).claim("a", |claim| claim);
    fleet.failing.insert(crate::view::Need::PodsOn("node-a".into()), "timeout".into());
    assert_snapshot!(check(&fleet), @"
    asks nodes of web
    asks node-a, pods on node-a, local volumes
    other: idle: no node is eligible for replacement
      wakes 2026-12-02T06:00:00Z
    web: idle: The node of NodeClaim a is skipped, because noderotation can't check whether it is safe to drain: the Pods on Node node-a: timeout.
      ! Warning NodeUnjudged on NodePool web (a): [the words of the action]
      error: the Pods on Node node-a: timeout
      wakes 2026-12-02T06:00:00Z
    ");
}

#[test]
fn a_claim_that_lives_no_longer_than_its_lead_is_reported_and_due_at_once() {
    let fleet = due().with_derived_age().old_claim(|claim| claim.age(hours(1)).spec("expireAfter", json!("168h")));
    let start = check(&due()).replace("144h, deadline 2026-12-10T03", "1h, deadline 2026-12-09T02");
    assert_step_contains(
        &fleet,
        &[
            start.split("  wakes").next().unwrap(),
            "! Warning ShortLead on NodeClaim a: expireAfter 168h is not longer than the lead time 169h19m",
        ],
    );
}

#[test]
fn an_idle_pool_wakes_when_the_next_claim_is_due_or_the_window_ends() {
    let due_in = |span| fleet().claim("a", |claim| claim.age(days(5) + hours(22) + mins(41) - span));
    assert_snapshot!(check(&due_in(mins(5))), @"
    web: idle: no node is eligible for replacement
      wakes 2026-12-02T03:05:01Z
    ");
    assert_eq!(action(&due_in(secs(0))), IDLE);
    assert_snapshot!(action(&due_in(secs(-1))), @"start: starting the rotation of NodeClaim a on Node node-a, age 142h41m1s, deadline 2026-12-10T04:18:59Z");
    assert_snapshot!(check(&fleet()), @"
    web: idle: no node is eligible for replacement
      wakes 2026-12-02T06:00:00Z
    ");
}

#[test]
fn an_ungoverned_pool_has_nothing_to_do() {
    assert_snapshot!(check(&fleet().ungoverned().claim("a", |claim| claim)), @"web: ungoverned: no RotationPolicy matches this NodePool");
}

#[test]
fn an_earlier_placeholder_needs_no_room_but_a_pod_with_its_label_does() {
    let large = |pod: Object| pod.requesting(json!({"cpu": "2"}));
    assert_step_contains(&due().placeholder("gone", |pod| large(pod).on("node-a").note(keys::DO_NOT_DISRUPT, "true")), &["of a (cpu 1)"]);
    assert_step_contains(&due().pod("other", "node-a", |pod| large(pod).label(keys::SURGE_FOR, "gone")), &["of a (cpu 3)"]);
}

#[test]
fn the_placeholder_of_a_windows_node_selects_windows() {
    let selector = |os: &str| {
        let label = |object: Object| object.label("kubernetes.io/os", os);
        let fleet = due().change(Kind::NodeClaim, "a", label).change(Kind::Node, "node-a", label);
        json!(capacity::created_placeholder(&fleet).spec.unwrap().node_selector)
    };
    assert_eq!(selector("windows"), json!({"kubernetes.io/os": "windows"}));
    assert_eq!(selector("linux"), Value::Null);
}

#[test]
fn several_pods_with_a_windows_address_get_a_whole_node_and_the_one_address_that_eks_allows() {
    const ADDRESS: &str = "vpc.amazonaws.com/PrivateIPv4Address";
    let placeholder = |pods: usize| {
        let offer = |object: Object| object.status("allocatable", json!({"cpu": "8", "memory": "8Gi", ADDRESS: "9"}));
        let mut fleet = due().change(Kind::NodeClaim, "a", offer).change(Kind::Node, "node-a", offer);
        for index in 0..pods {
            fleet = fleet.pod(&format!("iis-{index}"), "node-a", |pod| pod.requesting(json!({"cpu": "1", ADDRESS: "1"})));
        }
        let placeholder = capacity::created_placeholder(&fleet);
        let request = crate::pods::requests::effective_requests(&placeholder).unwrap();
        (request.get(ADDRESS).value(), placeholder.metadata.annotation(keys::RESERVATION).map(str::to_owned))
    };
    assert_eq!(placeholder(3), (1, Some(keys::WHOLE_NODE.to_owned())));
    assert_eq!(placeholder(1), (1, None));
}

#[test]
fn a_node_that_keeps_failing_goes_behind_the_others_until_its_last_chance() {
    let failed = |retries| due().claim("b", |claim| claim).old_claim(|claim| claim.failed(hours(2)).note(keys::RETRY_COUNT, retries));
    let last_chance = failed("2").old_claim(|claim| claim.age(days(13)));
    assert_eq!([failed("1"), failed("2"), last_chance].map(|fleet| starts(&fleet)), ["placeholder a", "placeholder b", "placeholder a"]);
}

#[test]
fn a_start_needs_room_for_a_whole_node_beside_one_that_still_drains() {
    let beside = due().beside_drain("x").old_claim(sized).change(Kind::NodeClaim, "x", sized);
    let limited = |cpu: &str| starts(&beside.clone().limits(json!({"cpu": cpu}), json!({"cpu": "4"})));
    assert_eq!(["12", "11"].map(limited), ["placeholder a", ""]);
}

#[test]
fn a_start_without_a_slot_in_the_cluster_leaves_the_rotation_in_flight_alone() {
    let fleet = due().beside_drain("x").other_pool("api", days(8));
    let step = &decided(&fleet, &Config { max_in_flight: Some(2), ..config() }).steps["web"];
    assert_eq!((step.action, &step.start, step.running.len()), (Action::AwaitDrain, &None, 1));
    assert_eq!(step.assessment.gates.last().map(|gate| gate.kind), Some(BlockerKind::MaxInFlight));
}
