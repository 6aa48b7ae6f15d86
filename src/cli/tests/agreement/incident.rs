//! What `status` says in an ordinary night, and while a node with a bad AMI breaks two StatefulSets.

use chrono::TimeDelta;
use noderotation_core::{
    rotation::report::problems,
    testing::fleet::{CRASHED, Object, days, fleet, hours, losing, merged},
};

use super::*;

const INDEFINITELY: &str = "9999-12-31T23:59:59Z";

/// Returns the default screen with its number of words, which must not exceed `most`.
#[track_caller]
fn counted_screen(fleet: &Fleet, most: usize) -> String {
    let text = status_in(Format::Table, fleet);
    let words = text.split_whitespace().count();
    assert!(words <= most, "{words} words:\n{text}");
    format!("{text}({words} words)")
}

fn reasons_in(list: &str, fleet: &Fleet) -> Vec<String> {
    let status: Value = status_in(Format::Json, fleet).parse().unwrap();
    status[list].as_array().unwrap().iter().map(|note| note["reason"].as_str().unwrap().to_owned()).collect()
}

fn exported_reasons(fleet: &Fleet) -> Vec<&'static str> {
    let pass = look(fleet, &Config { history: Some(Recording { last_look: None }), ..config() });
    problems::reasons(&pass.view.pools["web"], &pass.decision.steps["web"], pass.now).into_iter().map(problems::Kind::name).collect()
}

/// Nodes were replaced in the last window, and in this one.
fn with_history(fleet: Fleet, pool: &str) -> Fleet {
    let window = json!({"opensAt": ago(hours(97)), "closesAt": ago(hours(93)), "held": 0, "replaced": {"count": 3}});
    let history = json!({"policy": "uid-weekly/1", "since": ago(hours(93)), "windows": [window], "current": {"replaced": {"count": 1}}});
    fleet.change(Kind::NodePool, pool, |pool| pool.note(keys::HISTORY, history.to_string()))
}

/// One of three Pods of `db` crashes on `bad`, which is not due, and holds the nodes of the others.
pub(super) fn one_member_down() -> Fleet {
    let drain = json!({"since": ago(mins(24)), "ended": ago(mins(21)), "workloads": [[["shop", "StatefulSet", "db", [1, ""]], 3]]});
    let fleet = crashing(mins(22)).without(Kind::Pod, "redis-0").moved("web", "drains", json!({"old": drain}));
    after_pass(fleet.when(now() - mins(10))).when(now())
}

/// The only Pod of `redis` and one of three of `db` have been crashing on `bad` for so long. Two due nodes run the others.
fn crashing(age: TimeDelta) -> Fleet {
    let waiting = json!({"reason": "CrashLoopBackOff", "message": "back-off 5m0s restarting failed container=app pod=app-0_shop"});
    let container = json!([{"name": "app", "image": "", "imageID": "", "ready": false, "restartCount": 5, "state": {"waiting": waiting}}]);
    let workloads = json!([[["shop", "StatefulSet", "redis", [1, ""]], 1], [["shop", "StatefulSet", "db", [1, ""]], 3]]);
    let drain = json!({"since": ago(age + mins(2)), "ended": ago(age - mins(1)), "workloads": workloads});
    let nodes = due().claim("c", |claim| claim).host("bad", |claim| claim.age(age + mins(1))).serving("node-a").serving("node-c");
    let nodes = nodes.setting("replaceDrifted", json!(true)).budget("0");
    let fleet = moved_to(nodes, "node-bad", |pod| pod.age(age).condition("Ready", "False").status("containerStatuses", container.clone()));
    with_history(with_healthy_pods(fleet, 2).moved("web", "drains", json!({"old": drain})), "web")
}

/// Replaces the two moved Pods.
fn moved_to(fleet: Fleet, node: &str, change: impl Fn(Object) -> Object) -> Fleet {
    ["redis", "db"].into_iter().fold(fleet, |fleet, app| {
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": app, "uid": app, "controller": true});
        let metadata = json!({"metadata": {"labels": {"app": app}, "ownerReferences": [owner]}});
        fleet.pod(&format!("{app}-0"), node, |pod| change(Object(merged(pod.0, &metadata))))
    })
}

/// Sets the status of the PDB of `db`, which needs two Pods.
fn with_healthy_pods(fleet: Fleet, healthy: u32) -> Fleet {
    let exhausted = json!({"type": "DisruptionAllowed", "status": "False", "reason": "InsufficientPods", "message": "", "lastTransitionTime": ago(mins(8))});
    let status = json!({"currentHealthy": healthy, "desiredHealthy": 2, "expectedPods": 3, "conditions": [exhausted]});
    let mut fleet = Fleet { budgets: Vec::new(), ..fleet }.allowing(healthy - 2);
    fleet.budgets[0] = merged(fleet.budgets[0].take(), &json!({"status": status}));
    fleet
}

/// A pass has halted the NodePool ten minutes ago.
fn halted() -> Fleet {
    after_pass(crashing(mins(22)).when(now() - mins(10))).when(now())
}

fn pinned() -> Fleet {
    after_pass(halted().note(keys::FREEZE, INDEFINITELY).change(Kind::NodeClaim, "bad", |claim| claim.drifted_since(mins(1))))
}

/// A pass has seen the two Pods start on this node, and they have just become Ready.
fn ready_on(fleet: Fleet, node: &str) -> Fleet {
    let starting = after_pass(moved_to(fleet, node, |pod| pod.age(mins(1)).condition("Ready", "False")));
    let ready = json!([{"type": "Ready", "status": "True", "lastTransitionTime": ago(secs(10))}]);
    after_pass(with_healthy_pods(moved_to(starting, node, |pod| pod.age(mins(1)).status("conditions", ready.clone())), 3))
}

fn without_bad_node() -> Fleet {
    halted().without(Kind::NodeClaim, "bad").without(Kind::Node, "node-bad").host("good", |claim| claim.age(mins(3)))
}

#[test]
fn an_ordinary_night_of_two_nodepools_is_short() {
    let stages = [
        fleet().awaiting(mins(1)).placeholder("a", |pod| pod),
        surged(mins(2)),
        fleet().with_draining_anchor("a", mins(2)).claim("a", |claim| claim.state("draining").deleting(mins(2))),
        fleet().note(keys::LAST_ROTATION_AT, ago(mins(1))),
    ];
    let screens = stages.map(|web| {
        let both = web.claim("c", |claim| claim).other_pool("data", days(6));
        let both = both.change(Kind::NodePool, "data", |pool| pool.note(keys::LAST_ROTATION_AT, ago(mins(4))));
        counted_screen(&with_history(with_history(both, "web"), "data"), 80)
    });
    insta::assert_snapshot!(screens.join("\n\n-----\n"));
}

#[test]
fn held_nodes_do_not_hide_the_last_window_and_wide_output_has_it_too() {
    let held = due().claim("c", |claim| claim).pod("app-c", "node-c", |pod| pod.note(keys::DO_NOT_DISRUPT, "true"));
    let held = with_history(held.change(Kind::Pod, "app-a", |pod| pod.note(keys::DO_NOT_DISRUPT, "true")), "web");
    for status in [Format::Table, Format::Wide].map(|format| status_in(format, &held)) {
        assert!(status.contains("can't be drained") && status.contains("Last window, "), "{status}");
    }
}

#[test]
fn one_bad_node_is_one_entry_with_the_next_step_of_the_runbook() {
    let requested = pinned().change(Kind::NodeClaim, "bad", |claim| claim.note(keys::ROTATE_REQUESTED, ago(secs(1))));
    let stages = [
        ("before the halt", after_pass(crashing(mins(8)))),
        ("halted", halted()),
        ("frozen and pinned", pinned()),
        ("requested", requested),
        ("Ready on the same node", ready_on(halted(), "node-bad")),
        ("Ready on another node with the same AMI", ready_on(without_bad_node(), "node-good")),
        ("repaired", ready_on(without_bad_node().old_claim(|claim| claim.drifted_since(mins(4))), "node-good")),
    ];
    insta::assert_snapshot!(stages.map(|(stage, fleet)| format!("----- {stage}\n{}", counted_screen(&fleet, 120))).join("\n\n"));
}

#[test]
fn after_two_failed_rollouts_neither_status_nor_an_event_says_that_rotations_continue() {
    let broken = losing(due(), &["one"]).alerted_earlier();
    let stopped = broken.failed_rollout("x", mins(50), CRASHED).failed_rollout("y", mins(20), CRASHED);
    let (_, others) = texts(&stopped, &Config { rollouts: true, ..config() });
    for (source, text) in &others[..2] {
        assert!(text.contains("Rotations resume at Sat 5 Dec 02:00") && text.contains("`noderotation freeze web`"), "{source}: {text}");
    }
}

#[test]
fn json_and_wide_keep_each_entry_and_a_node_with_a_hold_of_its_own_keeps_its_line() {
    assert_eq!(reasons_in("needsYou", &halted()), ["NewNodesBad", "WorkloadNotBack", "WorkloadNotBack", "NodeHeld", "NodeHeld"]);
    assert_eq!(status_in(Format::Wide, &halted()).matches("Action needed").count(), 5);
    let protected = halted().change(Kind::Pod, "app-a", |pod| pod.note(keys::DO_NOT_DISRUPT, "true"));
    let status = status_in(Format::Table, &protected);
    assert!(status.contains("1 other node waits for this") && status.contains("Node node-a can't be drained"), "{status}");
    assert_eq!(status.matches("can't be drained").count(), 1, "{status}");
}

#[test]
fn a_repaired_workload_needs_no_action_and_predicts_no_expiration() {
    let repaired = ready_on(without_bad_node(), "node-good");
    assert_eq!(reasons_in("needsYou", &repaired), [""; 0]);
    assert_eq!(exported_reasons(&repaired), [""; 0]);
    assert_eq!(reasons_in("notes", &repaired), ["NodeHeld", "NodeHeld", "WorkloadNotBack", "WorkloadNotBack", "NewNodesBad"]);
    assert!(screen(&repaired, "plan").contains("No node will expire"), "{}", screen(&repaired, "plan"));
    assert!(screen(&halted(), "plan").contains("may expire"));
}

#[test]
fn it_needs_action_while_its_bad_node_is_left_or_unknown_or_it_has_only_moved_back() {
    let beside_bad_node = ready_on(halted().host("good", |claim| claim.age(mins(3))), "node-good");
    let unrecorded = ready_on(with_history(without_bad_node(), "web"), "node-good");
    for fleet in [ready_on(halted(), "node-bad"), beside_bad_node, unrecorded, ready_on(without_bad_node(), "node-c")] {
        assert!(status_in(Format::Table, &fleet).starts_with("Action needed: web"), "{}", status_in(Format::Table, &fleet));
        assert!(exported_reasons(&fleet).contains(&"NewNodesBad"));
    }
}

#[test]
fn a_request_behind_a_freeze_names_the_command_that_starts_it() {
    let requested = due().note(keys::FREEZE, INDEFINITELY).old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(secs(1))));
    let answer = screen(&requested, "rotate");
    assert!(answer.starts_with("node-a starts its rotation after `noderotation unfreeze web`."), "{answer}");
}

#[test]
fn the_youngest_node_with_failing_pods_is_named_although_an_older_one_has_drifted() {
    let fleet = halted().old_claim(|claim| claim.drifted_since(hours(3))).change(Kind::Pod, "redis-0", |pod| pod.on("node-a"));
    let status = status_in(Format::Table, &fleet);
    assert!(status.contains("If the AMI is bad, pin a good one, then run `noderotation rotate node-bad`"), "{status}");
}

#[test]
fn an_image_that_cannot_be_pulled_is_named_before_the_ami() {
    let waiting = json!({"reason": "ImagePullBackOff", "message": "Back-off pulling image \"example.com/redis:7\""});
    let fleet = halted().change(Kind::Pod, "redis-0", |pod| pod.status("containerStatuses", json!([{"state": {"waiting": waiting}}])));
    for status in [Format::Table, Format::Wide].map(|format| status_in(format, &fleet)) {
        assert!(status.contains("Check that the container image example.com/redis:7 can be pulled. If the AMI is bad"), "{status}");
    }
}

#[test]
fn after_a_failed_rollout_the_screens_give_the_retry_and_the_command_for_it() {
    let (nodes, others) = texts(&fleet().failed_rollout("a", mins(45), CRASHED), &Config { rollouts: true, ..config() });
    assert!(nodes.contains("is not retried before Sat 5 Dec 02:00, except by `noderotation rotate node-a`"), "{nodes}");
    let (_, status) = &others[1];
    assert!(status.contains("After a fix, retry with `noderotation rotate node-a`."), "{status}");
}

#[test]
fn a_failed_rollout_is_not_retried_before_its_node_is_due() {
    let young = fleet().failed_rollout("a", mins(45), CRASHED).old_claim(|claim| claim.age(days(1)));
    let (nodes, _) = texts(&young, &Config { rollouts: true, ..config() });
    assert!(nodes.contains("is not retried before") && !nodes.contains("Sat 5 Dec"), "{nodes}");
}

#[test]
fn after_one_failed_rollout_status_says_when_the_next_node_starts_and_how_to_freeze() {
    let fleet = due().failed_rollout("x", mins(2), CRASHED).note(keys::LAST_FAILURE_AT, ago(mins(2)));
    let status = counted_screen(&fleet, 120);
    assert!(
        status.contains("Next node around 03:08") && status.contains("To stop further rotations: `noderotation freeze web`"),
        "{status}"
    );
    let by_day = counted_screen(&fleet.when(now() + hours(9)), 120);
    assert!(by_day.contains("Next node around Sat 5 Dec 02:00"), "{by_day}");
    let frozen = counted_screen(&fleet.note(keys::FREEZE, ago(-hours(1))), 120);
    assert!(!frozen.contains("noderotation freeze"), "{frozen}");
}

#[test]
fn after_two_failed_rollouts_the_screens_name_both_and_the_way_out_and_promise_no_start_in_this_window() {
    let fleet = due().failed_rollout("x", mins(50), CRASHED).failed_rollout("y", mins(20), CRASHED);
    let (nodes, others) = texts(&fleet, &Config { rollouts: true, ..config() });
    assert_eq!(read_table(&nodes), Answer::on("Sat 5 Dec"), "{nodes}");
    let config_of_plan = Config { rollouts: true, ..config() };
    let (look, _) = look_closely(&fleet, &config_of_plan);
    for screen in [&nodes, &others[1].1, &others[2].1, &plan::default_plan_screen(&look, &config_of_plan)] {
        assert!(screen.contains("Deployments shop/x, shop/y") && screen.contains("`noderotation rotate node-x`"), "{screen}");
        assert!(!screen.contains("canary"), "{screen}");
    }
    assert!(status_in(Format::Table, &fleet).contains("`noderotation freeze web`"));

    let in_flight = surged(mins(5)).failed_rollout("x", mins(50), CRASHED).failed_rollout("y", mins(20), CRASHED);
    let (nodes, others) = texts(&in_flight, &Config { rollouts: true, ..config() });
    assert!(others[1].1.contains("Deployments shop/x, shop/y"), "{}", others[1].1);
    assert!(others.iter().map(|(_, screen)| screen).chain([&nodes]).all(|screen| !screen.contains("canary")), "{others:#?}{nodes}");
}

#[test]
fn failed_rollouts_of_several_nodes_have_one_entry_and_each_keeps_its_hold_in_json() {
    let fleet = ["a", "c"].into_iter().fold(fleet(), |fleet, name| fleet.failed_rollout(name, mins(45), "its new Pod crashes"));
    let status = counted_screen(&fleet, 120);
    assert_eq!(
        ["Action needed", "Pod crashes", "Rollouts from 1 other node"].map(|words| status.matches(words).count()),
        [1; 3],
        "{status}"
    );
    assert_eq!(reasons_in("needsYou", &fleet), ["NodeHeld"; 2]);
}

#[test]
fn a_broken_workload_has_its_repair_and_the_nodes_that_will_expire() {
    let status = status_in(Format::Table, &one_member_down());
    insta::assert_snapshot!(status);
    assert!(status.contains("`noderotation rotate node-bad`") && status.contains("node-a, node-c") && !status.contains("resume"));
}

#[test]
fn nodes_of_another_nodepool_or_that_are_not_due_yet_are_named_if_they_will_expire() {
    let young = one_member_down().old_claim(|claim| claim.age(days(1)));
    let moved = one_member_down().other_pool("data", days(6)).patch(
        Kind::NodeClaim,
        "a",
        json!({"metadata": {"labels": {keys::NODEPOOL_LABEL: "data"}}}),
    );
    for fleet in [young, moved] {
        let (mut look, config) = (look(&fleet, &config()), config());
        let nodes = look.view.claims.values().filter_map(|claim| Some(Need::PodsOn(claim.node()?.into())));
        let needs = BTreeSet::from_iter(nodes.chain([Need::Node("node-a".into())]));
        fleet.answer(&mut look.view, &needs);
        let status = status::tests::screen(&look, &config, Format::Table);
        let at_risk = status.split("Without a repair").nth(1).unwrap_or_default();
        assert!(at_risk.lines().next().unwrap_or_default().contains("node-a"), "{status}");
    }
}

/// The rollout from `x` has failed, and that node is gone. Three nodes still lack the AMI.
fn after_failed_rollout() -> Fleet {
    let failure = json!({"at": ago(hours(1)), "claim": "x", "why": CRASHED});
    let window = json!({"opensAt": ago(hours(97)), "closesAt": ago(hours(93)), "held": 0, "replaced": {"count": 3}});
    let current = json!({"replaced": {"count": 1}, "failed": {"count": 1, "claims": ["x"]}});
    let drift = json!([{"kind": "drift", "since": ago(hours(5)), "joinedAt": ago(hours(5)), "nodes": 4, "left": 0}]);
    let history = json!({"policy": "uid-weekly/1", "since": ago(hours(93)), "windows": [window], "current": current, "rollouts": drift});
    let fleet = fleet().setting("replaceDrifted", json!(true)).budget("0");
    let fleet = ["a", "c", "d"].into_iter().fold(fleet, |fleet, name| fleet.claim(name, |claim| claim.drifted_since(hours(5))));
    let held = fleet.pod("backup", "node-c", |pod| pod.note(keys::DO_NOT_DISRUPT, "true"));
    held.note(keys::HISTORY, history.to_string()).note(keys::LAST_FAILURE, failure.to_string())
}

#[test]
fn a_long_screen_keeps_what_is_current_and_drops_the_failure_of_a_node_that_is_gone() {
    let status = status_in(Format::Table, &after_failed_rollout());
    insta::assert_snapshot!(status);
    assert!(["Drift", "Last window", "Since then"].iter().all(|words| status.contains(words)) && !status.contains("keeps its old Pod"));
}

#[test]
fn more_than_three_problems_of_one_kind_are_counted() {
    let hold = |fleet: Fleet, name: &str| {
        fleet
            .claim(name, |claim| claim)
            .pod(&format!("backup-{name}"), &format!("node-{name}"), |pod| pod.note(keys::DO_NOT_DISRUPT, "true"))
    };
    let status = status_in(Format::Table, &["a", "c", "d", "e", "f"].into_iter().fold(fleet(), hold));
    assert!(status.matches("can't be drained").count() == 3 && status.contains("web: 2 more of this kind"), "{status}");
}

#[test]
fn the_next_node_has_the_reason_that_ends_last() {
    let next_node = |fleet: Fleet| status_in(Format::Table, &fleet.note(keys::LAST_FAILURE_AT, ago(mins(2))));
    let in_backoff = next_node(due().old_claim(|claim| claim.failed(mins(2))));
    assert!(in_backoff.contains("Next node at 03:28 (retryBackoff)"), "{in_backoff}");
    let paused = next_node(due());
    assert!(paused.contains("Next node around 03:08") && !paused.contains("retryBackoff"), "{paused}");
}

#[test]
fn plan_says_that_only_the_first_of_several_nodes_starts_now() {
    let plan = |fleet: &Fleet| plan::default_plan_screen(&look_closely(fleet, &config()).0, &config());
    assert!(plan(&due()).contains("1 node will be replaced starting now"));
    assert!(plan(&due().claim("c", |claim| claim)).contains("2 nodes will be replaced today, the first now"));
}
