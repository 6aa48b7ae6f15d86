//! The nodes that come for a placeholder: of which type, how many, and which of them go again.

use super::{capacity::asked, *};
use crate::effect::{Fresh, Verdict, apply};

const TYPE: &str = keys::INSTANCE_TYPE_LABEL;

/// Adds a NodeClaim that Karpenter has just launched for the placeholder.
pub fn launched(fleet: Fleet, name: &str, change: impl FnOnce(Object) -> Object) -> Fleet {
    let requirements = json!([{"key": keys::SURGE_FOR, "operator": "DoesNotExist"}]);
    fleet.host(name, |claim| change(claim.spec("requirements", requirements)).age(secs(50)))
}

fn starting(claim: Object) -> Object {
    claim.status("nodeName", Value::Null).condition("Initialized", "Unknown")
}

fn of_type(fleet: Fleet, claim: &str, kind: &str) -> Fleet {
    fleet
        .change(Kind::NodeClaim, claim, |claim| claim.label(TYPE, kind))
        .change(Kind::Node, &format!("node-{claim}"), |node| node.label(TYPE, kind))
}

fn reaped(fleet: &Fleet) -> Vec<String> {
    check(fleet).lines().filter_map(|line| Some(line.trim().strip_prefix("reap claim ")?.split(' ').next()?.to_owned())).collect()
}

#[test]
fn many_small_pods_and_whole_nodes_prefer_the_old_type() {
    let few = of_type(due(), "a", "large");
    let many = (0..4).fold(few.clone(), |fleet, index| fleet.pod(&format!("small-{index}"), "node-a", |pod| pod));
    assert_snapshot!(asked(&few), @"zone a, arch arm64, capacity-type spot reserved");
    assert_snapshot!(asked(&many), @"zone a, arch arm64, capacity-type spot reserved; then instance-type large");
    assert_eq!(asked(&few.surge("wholeNodeReservation", json!(true))), asked(&many));
    let free = many.surge("matchNodeRequirements", json!({"required": [], "preferred": [keys::ZONE_LABEL]}));
    assert_snapshot!(asked(&free).replace("; ", "\n"), @"
    
    then capacity-type spot reserved, instance-type large, zone a
    then capacity-type spot reserved, instance-type large
    then capacity-type spot reserved, zone a
    then capacity-type spot reserved
    then instance-type large, zone a
    then instance-type large
    then zone a
    ");
}

#[test]
fn a_node_that_is_too_small_goes_when_the_placeholder_grows() {
    let unbound = launched(of_type(placed(|pod| pod.requesting(json!({"cpu": "5"}))), "a", "large"), "b", |claim| claim);
    let unbound = launched(unbound, "c", starting);
    assert_step_contains(
        &unbound,
        &[
            "the new node node-b has less allocatable capacity than Karpenter expected, so the placeholder is recreated with the size of a whole node",
        ],
    );
    assert_eq!(reaped(&unbound), ["b", "c"]);
    assert_eq!(reaped(&of_type(unbound.clone(), "c", "large")), ["b"], "the larger placeholder can use it");

    let whole = unbound.change(Kind::Pod, "noderotation-surge-a", |pod| pod.note(keys::RESERVATION, "whole-node"));
    assert_step_contains(&whole, &["web: rollback", "was rolled back: the new node node-b has less allocatable capacity"]);
    assert_eq!(reaped(&whole), ["b", "c"]);

    let no_slots =
        launched(surged(mins(5)), "b", |claim| claim).change(Kind::Node, "node-b", |node| node.status("allocatable", json!({"pods": "1"})));
    assert_eq!(reaped(&no_slots.pod("more", "node-a", |pod| pod)), ["b"]);
}

#[test]
fn a_preempted_placeholder_grows_only_if_a_node_of_its_attempt_has_become_too_small() {
    let beside_agent = |cpu: &str| {
        let fleet = launched(fleet().awaiting(mins(5)), "b", |claim| claim).agent("node-b", "True");
        fleet.change(Kind::Pod, "agent-node-b", |pod| pod.requesting(json!({"cpu": cpu})))
    };
    assert_step_contains(&beside_agent("3500m"), &["node-b has less allocatable capacity", "with the size of a whole node"]);
    assert_eq!(reaped(&beside_agent("3500m")), ["b"]);
    assert_eq!(action(&beside_agent("2")), "await-surge: creating its placeholder");
}

#[test]
fn the_fourth_node_that_does_not_take_the_placeholder_ends_the_attempt() {
    let with = |names: &[&str]| names.iter().fold(placed(|pod| pod), |fleet, name| launched(fleet, name, |claim| claim));
    assert_eq!(only_step(&with(&["b", "c", "d"])).action, Action::AwaitSurge);
    let four = with(&["b", "c", "d", "e"]);
    assert_step_contains(&four, &["was rolled back: the placeholder was not scheduled on any of 4 new nodes"]);
    assert_eq!(reaped(&four), ["b", "c", "d", "e"]);
    assert_eq!(only_step(&four.pod("work", "node-b", |pod| pod)).action, Action::AwaitSurge, "others have taken one");
}

/// Karpenter needs about a second to launch another node for a placeholder that is still there.
#[test]
fn a_rollback_deletes_the_placeholder_before_its_node() {
    let aborted = launched(placed(|pod| pod), "b", starting).note(keys::ABORT, "a");
    assert_in_order(&aborted, "delete the placeholder", "reap claim b");
}

#[test]
fn surplus_nodes_stay_when_the_drain_begins() {
    let surplus = launched(launched(launched(surged(mins(5)), "b", |claim| claim), "c", |claim| claim), "d", starting);
    assert_eq!((only_step(&surplus).action, reaped(&surplus)), (Action::Drain, vec![]));
}

/// An aborted attempt with the empty node `c`, and the NodeClaim `d`, whose Node hasn't joined.
fn aborted_with_two_nodes() -> Fleet {
    launched(launched(placed(|pod| pod), "c", |claim| claim), "d", starting).without(Kind::Node, "node-d").note(keys::ABORT, "a")
}

#[test]
fn a_rollback_deletes_the_new_nodes_unless_others_may_need_them() {
    let unused = aborted_with_two_nodes();
    assert_eq!(reaped(&unused), ["c", "d"]);
    assert_eq!(reaped(&unused.clone().pod("work", "node-c", |pod| pod)), ["d"]);
    assert_eq!(reaped(&unused.clone().pod("waits", "", |pod| pod)), ["c"]);
    assert_eq!(reaped(&unused.clone().host("c", |claim| claim)), ["d"], "it came for another Pod");
    let disrupted = |claim: Object| claim.condition("DisruptionReason", "True");
    assert_eq!(reaped(&unused.clone().other_pool("db", days(1)).change(Kind::NodeClaim, "db", disrupted)), ["c"]);
    assert_eq!(reaped(&unused.host("e", |claim| claim.age(days(1)).deleting(mins(1)))), [""; 0]);
}

#[test]
fn a_nodeclaim_without_a_node_stays_if_a_node_has_joined_that_no_nodeclaim_names() {
    let with_unnamed_node = |age| {
        let fleet = aborted_with_two_nodes().host("x", |claim| claim).without(Kind::NodeClaim, "x");
        reaped(&fleet.change(Kind::Node, "node-x", |node| node.age(age)))
    };
    assert_eq!(with_unnamed_node(secs(1)), ["c"]);
    assert_eq!(with_unnamed_node(hours(1)), ["c", "d"], "it is older than the NodeClaim");
}

#[test]
fn the_deletion_is_not_sent_if_the_nodeclaim_has_gained_a_node_since_it_was_judged() {
    let fleet = aborted_with_two_nodes();
    let step = only_step(&fleet);
    let is_sent = |fleet: &Fleet, claim: &str| {
        let deletion = step.writes().find(|planned| planned.effect.target().name == claim).unwrap();
        let fresh = Fresh::NodeClaim(typed(&fleet.get(Kind::NodeClaim, claim)));
        matches!(apply(&deletion.effect, Some(&fresh), "pass"), Verdict::Delete { .. })
    };
    let joined = launched(fleet.clone(), "d", |claim| claim);
    assert_eq!([is_sent(&fleet, "c"), is_sent(&fleet, "d"), is_sent(&joined, "d")], [true, true, false]);
}

#[test]
fn a_nominated_node_that_another_pod_may_wait_for_is_only_deleted_once_it_is_late() {
    let aborted_at = |age| {
        let fleet = launched(fleet().awaiting(mins(10)).placeholder("a", |pod| pod), "b", |claim| claim.condition("Initialized", "False"));
        let nominated = fleet.event("karpenter", "Nominated", "Pod should schedule on: nodeclaim/b").pod("waits", "", |pod| pod);
        reaped(&nominated.change(Kind::NodeClaim, "b", |claim| claim.age(age)).note(keys::ABORT, "a"))
    };
    assert_eq!(aborted_at(mins(7)), [""; 0]);
    assert_eq!(aborted_at(mins(8)), ["b"]);
}

/// Its rotation would count as expired.
#[test]
fn an_outgrown_node_that_is_due_is_either_removed_or_rotated() {
    let too_large = placed(|pod| pod.requesting(json!({"cpu": "5"}))).note(keys::LAST_ROTATION_AT, ago(mins(15)));
    let several = too_large.surge("maxSurge", json!(3)).surge("settleTimeout", json!("0s")).setting("ageThreshold", json!("1s"));
    let outgrown = launched(several, "c", |claim| claim.status("allocatable", json!({"cpu": "5"})));
    let started = |fleet: &Fleet| only_step(fleet).start.map(|start| start.candidate.claim);
    assert_eq!(started(&outgrown.clone().pod("work", "node-c", |pod| pod)).as_deref(), Some("c"));
    assert_eq!(reaped(&outgrown), ["c"]);
    assert_eq!(started(&outgrown), None);

    let further = json!([{"claim": "c"}]).to_string();
    assert_eq!(reaped(&outgrown.note(keys::FURTHER_ROTATIONS, further)), [""; 0], "its pass died right after the anchor");
}

/// The placeholders were listed after a node had joined, and the NodeClaims before.
#[test]
fn a_rollback_keeps_the_node_that_the_placeholder_of_another_rotation_may_run_on() {
    let other = |claim: Object| claim.state("pending").note(keys::STARTED_AT, ago(mins(2)));
    let two = placed(|pod| pod).surge("maxSurge", json!(2)).claim("z", other).note(keys::FURTHER_ROTATIONS, r#"[{"claim": "z"}]"#);
    let aborted = launched(two, "b", starting).without(Kind::Node, "node-b").note(keys::ABORT, "a");
    assert_eq!(reaped(&aborted.clone().placeholder("z", |pod| pod.on("node-b"))), [""; 0]);
    assert_eq!(reaped(&aborted.host("y", |claim| claim.age(days(1))).placeholder("z", |pod| pod.on("node-y"))), ["b"]);
}

#[test]
fn only_the_reason_of_this_pool_is_quoted_and_none_while_a_node_starts() {
    let mismatch = "key karpenter.sh/nodepool, karpenter.sh/nodepool In [web] not in karpenter.sh/nodepool In [db]";
    let others = format!(
        "Failed to schedule pod, incompatible requirements, key zone, a not in b; {mismatch}; did not tolerate taint (taint=gpu); node limits \
         have been exhausted for nodepool (NodePool=web-2); incompatible with nodepool \"old\", no instance type"
    );
    let said = |message: &str| placed(|pod| pod).event("karpenter", "FailedScheduling", message);
    let told = |message: &str| action(&said(message)).split_once("karpenter: ").unwrap().1.to_owned();
    for own in
        ["no instance type has the required offering", "exceed limits (NodePool=web)", "incompatible with nodepool \"web\", too large"]
    {
        assert_eq!(told(&format!("{others}; {own}")), own);
    }
    assert_eq!(told(&others), "the NodePool has no available offering, or is not Ready");
    assert_snapshot!(action(&launched(said(&others), "b", starting)), @"await-surge: Karpenter is launching a node for the placeholder noderotation-surge-a: NodeClaim b");
}

#[test]
fn nodes_without_our_label_are_restored_too() {
    let done = fleet()
        .with_draining_anchor("a", mins(1))
        .host("b", |claim| claim)
        .change(Kind::Node, "node-b", |node| node.frozen("a").unlabel(keys::MARKED));
    assert_step_contains(&done, &["web: complete", "restore node-b from a"]);
}

#[test]
fn a_placeholder_that_fits_no_node_leaves_room_for_a_daemon_set_that_is_pending_on_the_old_one() {
    let with_agent_for = |fleet: Fleet, node: &str| {
        let term = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]});
        let affinity = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}});
        let fleet = fleet.agent("", "False").change(Kind::Pod, "agent-", |pod| pod.requesting(json!({"cpu": "3500m"})));
        check(&fleet.patch(Kind::Pod, "agent-", json!({"spec": {"affinity": affinity}})))
    };
    let declined = || placed(|pod| pod).event("karpenter", "FailedScheduling", "no instance type has enough resources");
    let told = with_agent_for(declined(), "node-a");
    assert!(told.contains("DaemonSet Pods that are Pending") && told.contains("500m"), "{told}");
    for told in [with_agent_for(declined(), "node-x"), with_agent_for(placed(|pod| pod), "node-a")] {
        assert!(!told.contains("DaemonSet Pods that are Pending"), "{told}");
    }
}

/// The attempt has timed out, and its last instance has no Node at this age.
fn with_unjoined_instance(timeout: i64, age: TimeDelta) -> Fleet {
    let fleet = fleet().surge("readyTimeout", json!(format!("{timeout}m"))).awaiting(mins(timeout + 1)).placeholder("a", |pod| pod);
    let unjoined = |claim: Object| {
        let claim = claim.age(age).spec("requirements", json!([{"key": keys::SURGE_FOR, "operator": "DoesNotExist"}]));
        claim.status("nodeName", Value::Null).status("conditions", json!([{"type": "Launched", "status": "True"}]))
    };
    fleet.host("b", unjoined).without(Kind::Node, "node-b")
}

#[test]
fn a_failed_attempt_gives_the_age_of_its_last_instance_that_never_joined() {
    for (timeout, age) in [(15, 14), (20, 5), (40, 10)] {
        let why = format!("never joined the cluster: NodeClaim b was launched, but its Node has not registered after {age}m");
        assert_step_contains(&with_unjoined_instance(timeout, mins(age)), &["RotationFailed", &why]);
    }
}

#[test]
fn an_instance_that_is_still_booting_is_not_blamed_and_has_no_advice_if_another_has_joined() {
    let young = with_unjoined_instance(30, secs(19));
    let after_another = launched(young.clone(), "c", |claim| claim);
    for (fleet, has_advice) in [(young, true), (after_another, false)] {
        let told = check(&fleet);
        assert!(told.contains("NodeClaim b, was launched only 19s ago") && !told.contains("never joined"), "{told}");
        assert_eq!(told.contains("IAM role"), has_advice, "{told}");
    }
}
