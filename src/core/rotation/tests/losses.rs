//! No deadline is a reason to destroy data, a Job's work or a majority earlier than Karpenter would.

use super::{recovery::LAST_MOMENT, *};
use crate::{
    rotation::blocker_table::BlockerKind,
    view::{Need, Volume},
};

const STARTS_A: &str = "placeholder a";

fn at_age(fleet: &Fleet, age: TimeDelta) -> Fleet {
    fleet.clone().old_claim(|claim| claim.age(age))
}

fn requested(fleet: Fleet) -> Fleet {
    fleet.old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(6))))
}

fn without_grace(fleet: Fleet) -> Fleet {
    fleet.old_claim(|claim| claim.spec("terminationGracePeriod", Value::Null))
}

fn with_local_volume(fleet: Fleet) -> Fleet {
    troubles::add(fleet, BlockerKind::LocalVolume)
}

#[test]
fn only_a_request_drains_a_node_with_a_local_volume() {
    let local = with_local_volume(due());
    let expiring = at_age(&local, LAST_MOMENT);
    for fleet in [at_age(&local, days(13)), expiring.clone(), expiring.surge("forcefulFallback", json!({"enabled": true}))] {
        assert_step_contains(&fleet, &["web: idle", "Warning NodeHeld", "this one is left to expire on 2026-12-0"]);
    }
    let in_flight = at_age(&with_local_volume(surged(mins(5))), LAST_MOMENT);
    assert_step_contains(&in_flight, &["web: await-surge", "is local to the node"]);
    assert_step_contains(&requested(in_flight), &["delete claim a", "a safeguard (A local volume) applies, because a user requested it"]);
}

#[test]
fn a_request_is_only_offered_if_it_would_drain_the_node() {
    let local = with_local_volume(due());
    assert_step_contains(&local, &["run `noderotation rotate node-a`, which destroys the data"]);
    let told = check(&without_grace(local));
    assert!(told.contains("left to expire") && !told.contains("noderotation rotate"), "{told}");
}

#[test]
fn a_local_volume_is_given_up_at_the_last_chance_if_all_such_pods_allow_their_eviction() {
    let allowed = with_local_volume(due()).change(Kind::Pod, "app-a", |pod| pod.note(keys::MOVE, keys::BY_EVICTION));
    assert_eq!([days(6), days(13)].map(|age| starts(&at_age(&allowed, age))), ["", STARTS_A]);
    let volumes = allowed.get(Kind::Pod, "app-a")["spec"]["volumes"].clone();
    assert_eq!(starts(&at_age(&allowed.pod("db", "node-a", |pod| pod.spec("volumes", volumes)), days(13))), "");
}

#[test]
fn a_volume_without_node_affinity_is_local_if_its_type_says_so() {
    let with = |spec: Value| Fleet { volume: Some(Volume::from_spec("disk", &spec)), ..with_local_volume(due()) };
    let host_path = |modes: &[&str]| with(json!({"hostPath": {"path": "/data"}, "accessModes": modes}));
    let csi = |driver: &str| with(json!({"csi": {"driver": driver}, "accessModes": ["ReadWriteOnce"]}));
    for mode in ["ReadWriteOnce", "ReadWriteOncePod"] {
        assert_step_contains(&host_path(&[mode]), &["web: idle", "disk is local to the node", "add the access mode ReadWriteMany"]);
    }
    assert_step_contains(&csi("localdisk.csi.acstor.io"), &["web: idle", "delete PersistentVolumeClaim data and the Pod)"]);
    for shared in [host_path(&["ReadWriteOnce", "ReadWriteMany"]), host_path(&["ReadOnlyMany"]), csi("ebs.csi.aws.com")] {
        assert_eq!(starts(&shared), STARTS_A);
    }
}

#[test]
fn a_local_path_and_the_node_keys_of_storage_drivers_make_a_volume_local() {
    let with = |mut spec: Value, terms: &[Value]| {
        spec["nodeAffinity"] = json!({"required": {"nodeSelectorTerms": terms}});
        Fleet { volume: Some(Volume::from_spec("disk", &spec)), ..with_local_volume(due()) }
    };
    let (path, of_pool) = (json!({"local": {"path": "/data"}}), [term(keys::NODEPOOL_LABEL, "In", &["web"])]);
    let told = check(&with(path.clone(), &of_pool));
    assert!(told.contains("disk is local to the node") && !told.contains("hostPath"), "{told}");
    let copies = ["node-a", "node-b"].map(|node| term("linbit.com/hostname", "In", &[node]));
    for terms in [&copies[..], &[term("openebs.io/nodeid", "In", &["17"])]] {
        assert_step_contains(&with(json!({}), terms), &["disk is local to the node"]);
    }
    let shared = merged(path, &json!({"accessModes": ["ReadWriteMany"]}));
    assert_eq!([with(shared, &of_pool), with(json!({}), &of_pool)].each_ref().map(starts), [STARTS_A; 2]);
}

#[test]
fn a_volume_without_a_pod_holds_the_node_that_it_names_by_any_identity() {
    let labelled = at_age(&due(), LAST_MOMENT)
        .change(Kind::Node, "node-a", |node| node.label(keys::HOSTNAME_LABEL, "host").label("openebs.io/nodeid", "17"));
    let naming = |key: &str, value: &str| labelled.clone().with_volume("old", &[term(key, "In", &[value])]);
    for held in [naming(keys::HOSTNAME_LABEL, "host"), naming("openebs.io/nodeid", "17"), naming("example.com/disk", "node-a")] {
        assert_step_contains(&held, &["web: idle", "PersistentVolumeClaim shop/old is local to the node", "left to expire"]);
        assert_eq!(starts(&without_grace(requested(held))), STARTS_A);
    }
    assert_eq!([naming(keys::HOSTNAME_LABEL, "node-b"), naming(keys::ZONE_LABEL, "a")].each_ref().map(starts), [STARTS_A; 2]);
}

#[test]
fn a_failed_list_of_volumes_holds_the_node_and_an_idle_pass_needs_none() {
    let failing = |fleet: Fleet| Fleet { failing: [(Need::LocalVolumes, "timeout".into())].into(), ..fleet };
    assert_step_contains(&failing(due()), &["NodeUnjudged", "the PersistentVolumes: timeout"]);
    assert!(!check(&failing(at_age(&due(), days(1)))).contains("volumes"));
}

#[test]
fn no_deadline_overrides_a_failed_rollout_but_one_overrides_a_deploy() {
    let expiring = |kind| at_age(&troubles::add(due(), kind), LAST_MOMENT);
    assert_eq!([BlockerKind::FailedRollout, BlockerKind::NoRollout].map(|kind| starts(&expiring(kind))), ["", STARTS_A]);
    // It has no time left for a rollout.
    let late = at_age(&due(), days(14) - mins(80)).opting_in("a");
    assert_eq!([late.clone().old_claim(|claim| claim.note(keys::ROLLOUTS_FAILED, "shop/a")), late].each_ref().map(starts), ["", STARTS_A]);
}

#[test]
fn no_deadline_overrides_a_halt_in_its_own_window() {
    let halted = losing(at_age(&due(), LAST_MOMENT), &["one", "two"]);
    assert_step_contains(&halted, &["no rotation can start (new-nodes-bad)", "Those may expire"]);
    assert_eq!(starts(&requested(halted)), STARTS_A);
}

#[test]
fn no_deadline_takes_the_majority_of_a_workload_that_a_drain_has_hurt() {
    let one_down = |others: usize| {
        let fleet = at_age(&due(), LAST_MOMENT).host("y", |claim| claim).serving("node-a").unready("node-x", hours(1));
        (0..others).fold(fleet, |fleet, _| fleet.serving("node-y"))
    };
    let hurt = |others| one_down(others).watching("web", "db", others + 2, mins(1));
    assert_eq!([hurt(1), hurt(2), hurt(3), one_down(1)].each_ref().map(starts), ["", "", STARTS_A, STARTS_A]);
}

#[test]
fn that_includes_one_that_was_unhealthy_before_and_one_whose_failing_pod_is_on_the_node() {
    let with_failing_pod_on = |node: &str, was_ill: bool| {
        let fleet = at_age(&due(), LAST_MOMENT).host("y", |claim| claim).serving("node-a").serving("node-y").unready(node, mins(29));
        let db = json!(["shop", "StatefulSet", "db", [1, ""]]);
        let health = json!({"brokenAt": ago(mins(15))});
        let watch = json!({"claim": "old", "since": ago(mins(30)), "ended": ago(mins(28)), "workloads": [[db, 3]], "health": health});
        fleet.moved("web", "watches", json!([merged(watch, &json!({"ill": if was_ill { json!([db]) } else { json!([]) }}))]))
    };
    assert_eq!([with_failing_pod_on("node-x", true), with_failing_pod_on("node-a", false)].each_ref().map(starts), ["", ""]);
}

const CORDONS_A: &str = "NodeClaim a: write noderotation.io/awaiting-jobs";

/// The node's first window is its last chance.
fn at_last_chance() -> Fleet {
    at_age(&due(), days(13)).template(json!({"expireAfter": "720h"})).setting("ageThreshold", json!("311h"))
}

#[test]
fn at_its_last_chance_a_node_with_a_job_is_cordoned_instead_of_drained() {
    let busy = at_last_chance().with_job("a", hours(2));
    let told = check(&busy.clone().claim("b", |claim| claim.age(days(13) - mins(30)).spec("expireAfter", json!("720h"))));
    assert!(told.contains(CORDONS_A) && !told.contains("create the placeholder") && !told.contains("NodeHeld"), "{told}");
    assert_step_contains(&busy.cordoned(mins(50)), &["is cordoned until its Jobs have finished"]);
    assert_step_contains(&at_last_chance().cordoned(mins(50)), &["create the placeholder of a"]);
    assert_step_contains(&at_age(&surged(mins(5)), days(13)).with_job("a", mins(1)), &["web: await-surge", "do-not-disrupt"]);
}

#[test]
fn such_a_node_is_reported_as_held_in_the_second_half_of_that_window_or_for_a_long_job() {
    let words = "this one may expire on 2026-12-03T03:00:00Z, because an earlier drain could kill its Jobs";
    let waiting = at_last_chance().with_job("a", mins(5)).cordoned(mins(5));
    let is_reported = |time: &str| check(&waiting.when(at(time))).contains(words);
    assert_eq!(["2026-12-02T03:59:00Z", "2026-12-02T04:00:00Z"].map(is_reported), [false, true]);
    assert_step_contains(&at_last_chance().with_job("a", hours(7)), &["web: idle", "Warning NodeHeld", words]);
}

#[test]
fn its_drain_begins_if_it_is_requested_or_would_not_be_forced_before_the_deadline() {
    let with_grace = |grace: &str| at_last_chance().old_claim(|claim| claim.spec("terminationGracePeriod", json!(grace)));
    let launches = |fleet: Fleet| check(&fleet.with_job("a", hours(7))).contains("create the placeholder of a");
    let fleets = [with_grace("23h59m"), with_grace("24h"), without_grace(at_last_chance()), requested(at_last_chance())];
    assert_eq!(fleets.map(launches), [false, true, true, true]);
}

#[test]
fn move_evict_only_gives_up_a_pod_that_has_run_for_six_hours_and_belongs_to_no_job() {
    let runner = |patch: Value| troubles::add(at_last_chance(), BlockerKind::Work).patch(Kind::Pod, "app-a", patch);
    let started = |since| runner(json!({"status": {"startTime": ago(since)}}));
    let ownerless = runner(json!({"metadata": {"ownerReferences": null}}));
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "name": "app", "uid": "app", "controller": true});
    let fleets = [started(hours(6)), runner(json!({"metadata": {"ownerReferences": [job]}})), ownerless];
    assert_eq!(fleets.each_ref().map(starts), [STARTS_A, "", STARTS_A]);
    assert_step_contains(&started(hours(6)), &["create the placeholder of a"]);
    assert_step_contains(&started(hours(6) - secs(1)), &[CORDONS_A]);
    let unannotated = runner(json!({"metadata": {"annotations": {keys::MOVE: null}}}));
    assert_step_contains(&unannotated, &["web: idle", "this one may expire", "If Pod shop/app-a only waits for work, annotate it"]);
}

#[test]
fn no_drain_begins_that_would_wait_forever_for_a_notebook() {
    let notebook = |patch: Value| {
        let ownerless = json!({"metadata": {"ownerReferences": null}, "spec": {"restartPolicy": "OnFailure"}});
        troubles::add(without_grace(at_last_chance()), BlockerKind::Work).patch(Kind::Pod, "app-a", merged(ownerless, &patch))
    };
    for annotation in [json!(keys::BY_EVICTION), Value::Null] {
        let fleet = notebook(json!({"metadata": {"annotations": {keys::MOVE: annotation}}}));
        assert_step_contains(&fleet, &["web: idle", "left to expire", "Delete the Pod when it is no longer needed"]);
    }
    let task = notebook(json!({"status": {"startTime": ago(hours(5))}}));
    let for_a_while = notebook(json!({"metadata": {"annotations": {keys::DO_NOT_DISRUPT: "721h"}}}));
    assert_eq!([task, for_a_while].each_ref().map(starts), [STARTS_A; 2]);
}

#[test]
fn one_job_decides_for_its_node_whatever_else_holds_it() {
    let evicted_volume = with_local_volume(at_last_chance()).change(Kind::Pod, "app-a", |pod| pod.note(keys::MOVE, keys::BY_EVICTION));
    for other in [at_last_chance().budgeted(), evicted_volume, troubles::add(at_last_chance(), BlockerKind::Work)] {
        let with_job = |age| other.clone().with_job("a", age);
        assert_step_contains(&other, &["create the placeholder of a"]);
        assert_step_contains(&with_job(hours(2)), &[CORDONS_A]);
        assert_step_contains(&with_job(hours(7)), &["web: idle", "because an earlier drain could kill its Jobs"]);
    }
}

#[test]
fn only_a_request_or_its_owner_gives_up_a_pod_that_would_not_come_back() {
    for kind in [BlockerKind::PodPinned, BlockerKind::NoOwner] {
        let expiring = at_age(&troubles::add(due(), kind), LAST_MOMENT);
        assert_step_contains(&expiring, &["web: idle", "Warning NodeHeld", "left to expire", "noderotation.io/move: evict"]);
        let given_up = expiring.clone().change(Kind::Pod, "app-a", |pod| pod.note(keys::MOVE, keys::BY_EVICTION));
        assert_eq!([requested(expiring), given_up].each_ref().map(starts), [STARTS_A; 2], "{kind:?}");
    }
    let unprotected = due().patch(Kind::Pod, "app-a", json!({"metadata": {"ownerReferences": null}}));
    assert_eq!(starts(&unprotected), STARTS_A);
}

#[test]
fn a_pdb_that_other_drains_use_up_does_not_end_the_wait_for_a_job() {
    let used_up = |fleet: Fleet| {
        let mut fleet = fleet.budgeted().cordoned(mins(5));
        fleet.budgets[0]["status"]["expectedPods"] = json!(2);
        fleet
    };
    let [with_job, finished] = [at_last_chance().with_job("a", mins(5)), at_last_chance()].map(used_up);
    assert_step_contains(&with_job, &["NodeClaim a is cordoned until its Jobs have finished"]);
    assert_eq!([with_job, finished].map(|fleet| check(&fleet).contains("create the placeholder of a")), [false, true]);
}

#[test]
fn a_node_that_can_be_drained_starts_beside_a_cordon_at_the_last_chance() {
    let last = |claim: Object| claim.age(days(13));
    let beside_busy = at_last_chance().with_job("a", mins(5)).claim("b", last).with_job("b", mins(5));
    assert_step_contains(&beside_busy.clone().cordoned(mins(5)), &["is cordoned until its Jobs have finished"]);
    let beside_protected = beside_busy.claim("c", last).change(Kind::Pod, "app-c", |pod| pod.note(keys::DO_NOT_DISRUPT, "true"));
    assert_step_contains(&beside_protected.clone().cordoned(mins(5)), &["starting the rotation of NodeClaim c"]);
    assert_step_contains(&beside_protected, &["NodeClaim a: write noderotation.io/awaiting-jobs"]);
}

/// `a` has drifted, never expires, and its NodePool has these disruption budgets.
fn never_expiring(budgets: Value) -> Fleet {
    let drifted = |claim: Object| claim.age(days(30)).spec("expireAfter", json!("Never")).drifted_since(days(20));
    let fleet =
        due().old_claim(drifted).template(json!({"expireAfter": "Never"})).with_derived_age().setting("replaceDrifted", json!(true));
    let progress = json!({"drifted": 1, "movedAt": ago(days(20))}).to_string();
    fleet.note(keys::DRIFT_PROGRESS, progress).patch(Kind::NodePool, "web", json!({"spec": {"disruption": {"budgets": budgets}}}))
}

#[test]
fn a_drifted_node_stays_without_an_alert_if_it_never_expires_and_no_disruption_is_allowed() {
    for budget in [json!({"nodes": "0"}), json!({"nodes": "0%", "reasons": ["Empty", "Drifted", "Underutilized"]})] {
        let step = only_step(&never_expiring(json!([budget])));
        assert_eq!((step.start.is_some(), step.assessment.drifted, step.assessment.drift_stalled), (false, 1, 0));
        assert_eq!(Vec::from_iter(step.events().map(|event| event.reason)), [""; 0]);
    }
}

#[test]
fn anything_that_asks_for_new_nodes_still_replaces_it() {
    let closed = || never_expiring(json!([{"nodes": "0"}]));
    for (case, fleet) in [
        ("the drift budget", never_expiring(json!([{"nodes": "0"}, {"nodes": "0", "reasons": ["Drifted"]}]))),
        ("a schedule", never_expiring(json!([{"nodes": "0", "schedule": "0 9 * * *", "duration": "8h"}]))),
        ("maxAge", closed().setting("maxAge", json!("90d"))),
        ("ageThreshold", closed().setting("ageThreshold", json!("2000h"))),
        ("the template expires", closed().template(json!({"expireAfter": "2000h"}))),
        ("the node expires", closed().old_claim(|claim| claim.spec("expireAfter", json!("2000h")))),
        ("a request", requested(closed())),
    ] {
        assert_eq!(starts(&fleet), STARTS_A, "{case}");
    }
}
