//! The smaller placeholder, which keeps the replacement's room between the first rollout and the drain.

use super::*;
use crate::{
    api::{karpenter::Node, pod::Pod},
    effect::{ClaimWrite, PlaceholderWrite},
    pods::{limits::exceeded_by_pods, pinned_node},
};

const DELETES: &str = "[delete the placeholder]";
const CREATES: &str = "create the placeholder";

/// The replacement is Ready, and the old node has the Deployment `a`, which rolls.
fn ready() -> Fleet {
    surged(mins(5)).opting_in("a")
}

fn rolled_out() -> Fleet {
    rolled_out_within(mins(1))
}

fn with_smaller(fleet: Fleet, change: impl FnOnce(Object) -> Object) -> Fleet {
    let pinned = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["node-b"]}]});
    fleet.placeholder("a", |pod| change(pod.spec("affinity", requiring(&[pinned]))))
}

fn reserved(fleet: Fleet) -> Fleet {
    with_smaller(fleet, |pod| pod.on("node-b").phase("Running"))
}

fn writes(fleet: &Fleet) -> Vec<Effect> {
    let decision = decided(fleet, &config());
    decision.sweep.iter().chain(decision.steps["web"].writes()).map(|planned| planned.effect.clone()).collect()
}

/// Returns the placeholder that the pass creates.
fn created(fleet: &Fleet) -> Option<Pod> {
    writes(fleet).iter().find_map(|write| match write {
        Effect::Placeholder(PlaceholderWrite::Create { pod, .. }) => Some(Pod::clone(pod)),
        _ => None,
    })
}

fn spec(pod: &Pod) -> Value {
    json!(pod.spec)
}

fn apart_from(terms: impl IntoIterator<Item = Value>) -> Value {
    json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": Vec::from_iter(terms)}})
}

fn by_hostname(app: &str) -> Value {
    json!({"topologyKey": keys::HOSTNAME_LABEL, "labelSelector": {"matchLabels": {"app": app}}})
}

fn in_namespace(namespace: &str, term: Value) -> Value {
    merged(term, &json!({"namespaces": [namespace]}))
}

#[test]
fn the_placeholder_shrinks_after_the_record_and_before_the_rollout() {
    for fleet in [ready(), ready().surge("maxSurge", json!(3))] {
        for pair in ["record the Deployments", DELETES, CREATES, "start a rollout"].windows(2) {
            assert_in_order(&fleet, pair[0], pair[1]);
        }
        assert_eq!(taints_after_pass(&fleet), "");
    }
    assert_eq!(created(&surged(mins(5))), None, "without rollouts");
}

#[test]
fn it_requests_what_the_drain_will_evict_and_at_least_enough_for_a_quota() {
    let requests = |fleet: &Fleet| spec(&created(fleet).unwrap())["containers"][0]["resources"]["requests"].clone();
    let of_db = json!({"cpu": "700m", "memory": "1Gi"});
    assert_eq!(requests(&ready().pod("db", "node-a", |pod| pod.requesting(of_db.clone()))), of_db);
    assert_eq!(requests(&ready()), json!({"cpu": "1m", "memory": "1Mi"}));
}

#[test]
fn it_is_tied_to_the_replacement_and_attracts_the_rolled_pods() {
    let selector = json!({"matchLabels": {"app": "a"}, "matchExpressions": [{"key": "track", "operator": "DoesNotExist"}]});
    let pod = created(&ready().deployment(json!({"spec": {"selector": selector}}))).unwrap();
    let term = json!({"topologyKey": keys::HOSTNAME_LABEL, "labelSelector": selector, "namespaces": ["shop"]});
    let attraction = json!({"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "podAffinityTerm": term}]});
    assert_eq!((pinned_node(&pod), &spec(&pod)["affinity"]["podAffinity"]), (Some("node-b"), &attraction));
}

#[test]
fn it_repels_what_the_evicted_pods_repel_by_hostname_in_their_namespaces() {
    let by_zone = merged(by_hostname("zonal"), &json!({"topologyKey": keys::ZONE_LABEL}));
    let everywhere = merged(by_hostname("all"), &json!({"namespaceSelector": {}}));
    let terms = [by_hostname("near"), in_namespace("far", by_hostname("far")), everywhere.clone(), by_zone];
    let fleet = ["db-0", "db-1"]
        .into_iter()
        .fold(ready(), |fleet, name| fleet.pod(name, "node-a", |pod| pod.spec("affinity", apart_from(terms.clone()))));
    let copied = [
        merged(everywhere, &json!({"namespaces": []})),
        in_namespace("far", by_hostname("far")),
        in_namespace("shop", by_hostname("near")),
    ];
    assert_eq!(spec(&created(&fleet).unwrap())["affinity"]["podAntiAffinity"], apart_from(copied)["podAntiAffinity"]);
}

#[test]
fn the_terms_of_tenants_do_not_make_it_exceed_the_limits() {
    let with_terms = |fleet: Fleet, pod: usize| {
        let terms = (0..90).map(|index| by_hostname(&format!("{pod}-{index}")));
        fleet.pod(&format!("db-{pod}"), "node-a", |pod| pod.spec("affinity", apart_from(terms)))
    };
    let huge = json!({"matchExpressions": [{"key": "app", "operator": "NotIn", "values": Vec::from_iter((0..20_000).map(|value| value.to_string()))}]});
    let pod = created(&(0..3).fold(ready(), with_terms).deployment(json!({"spec": {"selector": huge}}))).unwrap();
    let affinity = spec(&pod)["affinity"].take();
    let copied = affinity["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"].as_array().unwrap().len();
    assert_eq!((copied, &affinity["podAffinity"], exceeded_by_pods(&[pod])), (98, &Value::Null, None));
}

#[test]
fn it_stays_or_returns_for_as_long_as_the_drain_waits() {
    let held = rolled_out().pod("job", "node-a", |pod| pod.note(keys::DO_NOT_DISRUPT, "true"));
    for fleet in [rolling(mins(1)), rolled_out().note(keys::FREEZE, ago(hours(-1))), held] {
        assert_silent_about(&reserved(fleet.clone()), &[DELETES, CREATES, "SurgeUnreserved"]);
        for fleet in [with_smaller(fleet.clone(), |pod| pod.phase("Failed")), fleet] {
            assert_eq!(pinned_node(&created(&fleet).unwrap()), Some("node-b"));
        }
    }
}

#[test]
fn if_it_is_not_scheduled_an_event_says_so_and_the_rollouts_and_the_drain_go_on() {
    let unscheduled = |fleet| with_smaller(fleet, |pod| pod);
    assert_step_contains(&unscheduled(recorded(mins(1))), &["SurgeUnreserved", "its placeholder is not scheduled", "start a rollout"]);
    assert_step_contains(&unscheduled(rolled_out()), &[DELETES, "delete claim a"]);
    assert_silent_about(&unscheduled(rolling(mins(14))), &["CapacityShortage", "SurgeUnschedulable"]);
}

#[test]
fn a_forged_record_reserves_no_node() {
    assert_eq!(created(&rolling(mins(1)).host("b", |claim| claim)), None);
}

/// The fleet as earlier versions left it, with a taint on the replacement instead.
fn tainted(fleet: Fleet) -> Fleet {
    let taints = json!([{"key": "theirs", "effect": "PreferNoSchedule"}, {"key": keys::DUE, "effect": "PreferNoSchedule"}]);
    fleet.change(Kind::Node, "node-b", |node| node.spec("taints", taints))
}

/// Returns the keys of the replacement's taints when the pass reaches the first such write, or its end.
fn taints_before(fleet: &Fleet, is_reached: fn(&Effect) -> bool) -> String {
    let mut node = fleet.get(Kind::Node, "node-b");
    for write in writes(fleet).iter().take_while(|write| !is_reached(write)).filter(|write| write.target().name == "node-b") {
        if let Verdict::Patch(patch) = apply(write, Some(&Fresh::Node(typed(&node))), "pass") {
            merge(&mut node, &patch.to_value());
        }
    }
    Vec::from_iter(typed::<Node>(&node).spec.taints.into_iter().map(|taint| taint.key)).join(", ")
}

fn taints_after_pass(fleet: &Fleet) -> String {
    taints_before(fleet, |_| false)
}

#[test]
fn the_taint_of_an_earlier_version_is_removed_during_rollouts_and_before_the_drain_is_recorded() {
    assert_eq!(taints_after_pass(&tainted(rolling(mins(1)))), "theirs");
    assert_eq!(only_step(&tainted(rolled_out())).action, Action::Drain);
    assert_eq!(taints_before(&tainted(rolled_out()), |write| matches!(write, Effect::Claim(_, ClaimWrite::SetDraining { .. }))), "theirs");
}

#[test]
fn every_ending_and_the_sweep_remove_it_and_that_taint() {
    let fleet = || rolling(mins(1));
    for (ending, fleet) in [
        ("timeout", rolling(mins(16))),
        ("abort", fleet().note(keys::ABORT, "a")),
        ("no policy", fleet().ungoverned()),
        ("expired", fleet().old_claim(|claim| claim.deleting(secs(1)))),
        ("gone", fleet().without(Kind::NodeClaim, "a")),
        ("canceled", fleet().old_claim(|claim| claim.condition("DisruptionReason", "True"))),
        ("sweep", fleet().change(Kind::NodePool, "web", |pool| pool.unnote(keys::ACTIVE_ROTATION))),
    ] {
        assert_eq!(taints_after_pass(&tainted(fleet.clone())), "theirs", "{ending}");
        let is_deletion = |write: &Effect| matches!(write, Effect::Placeholder(PlaceholderWrite::Delete { .. }));
        assert!(writes(&reserved(fleet)).iter().any(is_deletion), "{ending}");
    }
}

/// A Pod has arrived on the replacement that the last Pod of the old node can't run beside.
fn with_intruder(fleet: Fleet) -> Fleet {
    let with_port = |pod: Object| pod.spec("containers", json!([{"name": "app", "ports": [{"containerPort": 80, "hostPort": 80}]}]));
    fleet.pod("proxy", "node-a", with_port).pod("intruder", "node-b", with_port)
}

#[test]
fn a_replacement_that_no_longer_fits_is_followed_by_a_full_placeholder_with_a_new_timeout() {
    let fleet = with_intruder(reserved(rolled_out()));
    assert_step_contains(
        &fleet,
        &["can no longer run the Pods of the old node: Pod shop/proxy needs the host port 80, which Pod shop/intruder"],
    );
    for pair in [keys::STARTED_AT, "remove the record of its rollouts", DELETES, CREATES].windows(2) {
        assert_in_order(&fleet, pair[0], pair[1]);
    }
    assert_eq!(pinned_node(&created(&fleet).unwrap()), None);
    assert_eq!(created(&with_intruder(reserved(rolling(mins(1))))), None, "during the rollouts");
}

fn not_ready(fleet: Fleet) -> Fleet {
    fleet.change(Kind::Node, "node-b", |node| node.condition("Ready", "False"))
}

fn with_taint(fleet: Fleet, condition: &str) -> Fleet {
    let taints = json!([{"key": format!("node.kubernetes.io/{condition}"), "effect": "NoSchedule"}]);
    fleet.pod("db", "node-a", |pod| pod).change(Kind::Node, "node-b", |node| node.spec("taints", taints))
}

fn starts_over(fleet: &Fleet) -> bool {
    created(fleet).is_some_and(|pod| pinned_node(&pod).is_none())
}

#[test]
fn the_attempt_waits_for_a_replacement_that_is_not_ready_or_under_pressure_and_its_failure_names_it() {
    let under_pressure = |fleet| with_taint(fleet, "disk-pressure");
    for (spoil, why) in
        [(not_ready as fn(Fleet) -> Fleet, "is not Ready"), (under_pressure, "has the taint node.kubernetes.io/disk-pressure")]
    {
        let why = format!("the replacement Node node-b {why}");
        assert_step_contains(&spoil(reserved(rolled_out())), &[&why]);
        assert_silent_about(&spoil(reserved(rolled_out())), &[DELETES, CREATES, "delete claim a"]);
        assert_step_contains(&spoil(rolled_out_within(mins(16))), &["RotationFailed", &why]);
    }
}

#[test]
fn a_taint_of_the_nodepool_with_the_prefix_of_kubernetes_is_no_sign_of_pressure() {
    let tolerations = json!({"spec": {"tolerations": [{"key": "node.kubernetes.io/lifecycle", "operator": "Exists"}]}});
    assert_step_contains(&with_taint(reserved(rolled_out()), "lifecycle").patch(Kind::Pod, "db", tolerations), &["delete claim a"]);
}

#[test]
fn it_starts_over_if_that_node_is_deleted_or_cordoned_or_no_time_is_left() {
    let fleet = || not_ready(reserved(rolled_out()));
    for (case, fleet) in [
        ("deleted", fleet().change(Kind::NodeClaim, "b", |claim| claim.deleting(secs(5)))),
        ("cordoned", with_taint(reserved(rolled_out()), "unschedulable")),
        ("last attempt", fleet().old_claim(|claim| claim.age(days(13))).surge("failurePause", json!("5h"))),
        ("last moment", fleet().old_claim(|claim| claim.age(days(14) - mins(20)))),
    ] {
        assert!(starts_over(&fleet), "{case}");
    }
}

#[test]
fn it_starts_over_if_a_scale_up_has_taken_the_room_but_not_for_a_missing_placeholder_alone() {
    // The rolled Pod has 1 of the 4 CPUs. Its predecessor is terminating, and needs none.
    for (resource, needed, fitting, too_much) in [("cpu", "2", "1", "1100m"), ("memory", "6Gi", "2Gi", "3Gi")] {
        let beside = |amount: &str| {
            let fleet = rolled_out().patch(Kind::Node, "node-b", json!({"status": {"allocatable": {"memory": "8Gi"}}}));
            let fleet = fleet.pod("db", "node-a", |pod| pod.requesting(json!({resource: needed})));
            let fleet = fleet.pod("scaled", "node-b", |pod| pod.requesting(json!({resource: amount})));
            let preempted = with_smaller(fleet.clone(), |pod| pod.on("node-b").phase("Running").deleting(secs(1)));
            [with_smaller(fleet.clone(), |pod| pod), preempted, fleet]
        };
        assert_eq!(beside(too_much).map(|fleet| starts_over(&fleet)), [true; 3], "{resource}");
        assert_eq!(beside(fitting).map(|fleet| only_step(&fleet).action), [Action::Drain; 3], "{resource}");
    }
}

#[test]
fn replicas_stay_spread_if_one_has_arrived_on_the_replacement_during_the_rollouts() {
    let fleet = reserved(rolled_out()).serving("node-a").serving("node-b");
    assert_step_contains(&fleet, &["Node node-b would have all Ready Pods of", "with the size of a whole node"]);
    assert!(created(&fleet).is_some());
    let full = fleet.clone().patch(Kind::NodePool, "web", json!({"spec": {"limits": {"nodes": "1"}}}));
    assert_eq!(created(&full), None);
    assert_step_contains(&full, &["would have all Ready Pods of", "no other node is available"]);
    assert_eq!(created(&fleet.host("c", |claim| claim).serving("node-c")), None, "a third replica runs elsewhere");
}

#[test]
fn a_pass_that_died_after_removing_the_record_is_continued() {
    let fleet = with_intruder(reserved(rolled_out())).old_claim(|claim| claim.unnote(keys::ROLLOUTS));
    assert_in_order(&fleet, DELETES, CREATES);
    assert_eq!(pinned_node(&created(&fleet).unwrap()), None);
}

#[test]
fn a_replacement_that_cannot_be_read_is_not_given_up() {
    let mut fleet = reserved(rolled_out());
    fleet.failing.insert(Need::PodsOn("node-b".into()), "HTTP 500".into());
    assert_silent_about(&fleet, &[DELETES, "delete claim a"]);
}

/// Adds a rotation of `c`, whose rollout could begin.
fn beside_rollout(fleet: Fleet) -> Fleet {
    let fleet = fleet.surge("maxSurge", json!(2)).with_passed_canary().note(keys::FURTHER_ROTATIONS, r#"[{"claim": "c"}]"#);
    let fleet = fleet.claim("c", |claim| claim.state("pending").note(keys::STARTED_AT, ago(mins(4)))).opting_in("c");
    fleet.placeholder("c", |pod| pod.on("node-d").phase("Running")).host("d", |claim| claim)
}

#[test]
fn rollouts_do_not_wait_for_other_drains() {
    let draining = due().with_draining_anchor("a", mins(1)).old_claim(|claim| claim.state("draining").deleting(mins(1)));
    for fleet in [draining, surged(mins(5)), rolled_out().pod("db", "node-a", |pod| pod), rolling(mins(1))] {
        assert_step_contains(&beside_rollout(fleet), &["Deployment shop/c: start a rollout"]);
    }
}
