//! NodePools that share Pods by weight. `web` has the weight 10, and each node has 4 cpu.

use super::{
    rollouts::assert_silent_about,
    successor::{asking, in_pool},
    *,
};
use crate::{
    api::pod::Pod,
    effect::{Effect, PlaceholderWrite, PoolWrite},
    rotation::{
        decide::schedules,
        records,
        report::estimate::{Basis, HeldNodes},
        step::Step,
        surge::affinity::named_pools,
    },
    stored::moved::Moved,
};

const DRAINS: &str = "delete claim a";
const HIGHER: u32 = 50;
const LOWER: u32 = 1;

/// Adds an empty NodePool with this weight.
pub fn beside(fleet: Fleet, name: &str, weight: u32) -> Fleet {
    fleet.change(Kind::NodePool, "web", |pool| pool.spec("weight", json!(10))).pool(name, |pool| pool.spec("weight", json!(weight)))
}

pub fn sized(claim: Object) -> Object {
    claim.status("capacity", json!({"cpu": "4"}))
}

pub fn selecting(fleet: Fleet, pod: &str, pool: &str) -> Fleet {
    fleet.change(Kind::Pod, pod, |pod| pod.spec("nodeSelector", json!({keys::NODEPOOL_LABEL: pool})))
}

pub fn for_placeholder(claim: Object) -> Object {
    claim.spec("requirements", json!([{"key": keys::SURGE_FOR, "operator": "DoesNotExist"}]))
}

/// The node `a` fills the limits of `web`, whose Pods overflow to `rest`.
fn full() -> Fleet {
    beside(due().old_claim(sized), "rest", LOWER).limits(json!({"cpu": "4"}), json!({"cpu": "4"}))
}

fn with_template(fleet: Fleet, pool: &str, spec: Value) -> Fleet {
    fleet.patch(Kind::NodePool, pool, json!({"spec": {"template": {"spec": spec}}}))
}

fn allowing(fleet: Fleet, pool: &str, capacity_type: &str) -> Fleet {
    with_template(fleet, pool, json!({"requirements": [{"key": keys::CAPACITY_TYPE_LABEL, "operator": "In", "values": [capacity_type]}]}))
}

fn with_other_class(fleet: Fleet, pool: &str) -> Fleet {
    with_template(fleet, pool, json!({"nodeClassRef": {"name": "other"}}))
}

fn without_policy(fleet: Fleet, pool: &str) -> Fleet {
    fleet.change(Kind::NodePool, pool, |pool| pool.unlabel("workload"))
}

fn as_in_readme(fleet: Fleet) -> Fleet {
    fleet.surge("matchNodeRequirements", json!({"required": ["kubernetes.io/arch"], "preferred": [keys::ZONE_LABEL]}))
}

fn step(fleet: &Fleet) -> Step {
    decided(fleet, &config()).steps.remove("web").unwrap()
}

fn started(fleet: &Fleet) -> Option<String> {
    step(fleet).start.map(|start| start.candidate.claim)
}

fn placeholder(fleet: &Fleet) -> Option<Pod> {
    step(fleet).effects().find_map(|planned| match &planned.effect {
        Effect::Placeholder(PlaceholderWrite::Create { pod, .. }) => Some(Pod::clone(pod)),
        _ => None,
    })
}

/// The NodePools that the new placeholder names; empty if nothing starts.
fn named(fleet: &Fleet) -> String {
    placeholder(fleet).map(|pod| named_pools(&pod).unwrap().join(" ")).unwrap_or_default()
}

/// The message of the finding of `web` with this code.
fn finding(fleet: &Fleet, code: &str) -> Option<String> {
    step(fleet).assessment.findings.into_iter().find(|finding| finding.code.name() == code).map(|finding| finding.message)
}

/// The placeholder of `a` runs on a new node of `rest`.
fn overflowed() -> Fleet {
    asking(in_pool(beside(surged(mins(5)), "rest", LOWER), "b", "rest"), &["web", "rest"])
}

#[test]
fn a_full_nodepool_gets_its_replacement_from_its_overflow() {
    assert_eq!(named(&full()), "web rest");
    assert_silent_about(&full(), &["InsufficientHeadroom", "HeadroomDoubtful", "FullPoolOverflows"]);
    assert_step_contains(&overflowed(), &[DRAINS]);
    assert_eq!(named(&full().patch(Kind::NodePool, "rest", json!({"spec": {"limits": {"cpu": "3"}}}))), "");
}

#[test]
fn only_governed_nodepools_with_the_same_nodeclass_and_taints_share_pods() {
    let tolerant = due().change(Kind::Pod, "app-a", |pod| pod.spec("tolerations", json!([{"key": "team", "operator": "Exists"}])));
    let taints = json!({"taints": [{"key": "team", "effect": "NoSchedule"}]});
    for weight in [HIGHER, LOWER] {
        let pair = beside(tolerant.clone(), "other", weight);
        let changed = |patch: Value| pair.clone().patch(Kind::NodePool, "other", patch);
        let class = |field: &str| with_template(pair.clone(), "other", json!({"nodeClassRef": {field: "other"}}));
        assert_eq!(named(&pair), "web other");
        for (case, fleet) in [
            ("group", class("group")),
            ("kind", class("kind")),
            ("name", class("name")),
            ("its taint", with_template(pair.clone(), "other", taints.clone())),
            ("our taint", pair.clone().template(taints.clone())),
            ("no policy", without_policy(pair.clone(), "other")),
            ("same weight", changed(json!({"spec": {"weight": 10}}))),
            ("successor", changed(json!({"metadata": {"annotations": {keys::SUCCESSOR: "web"}}}))),
            ("limit of 0", changed(json!({"spec": {"limits": {"cpu": "0"}}}))),
            ("deleted", changed(json!({"metadata": {"deletionTimestamp": ago(mins(1))}}))),
            ("not Ready", changed(json!({"status": {"conditions": [{"type": "Ready", "status": "False"}]}}))),
        ] {
            assert_eq!(named(&fleet), "web", "{case}, weight {weight}");
        }
    }
    assert_eq!(named(&full().limits(json!({"cpu": "0"}), json!({"cpu": "4"}))), "", "a limit of 0 asks for a successor");
}

#[test]
fn a_retry_leaves_out_higher_weights_unless_only_they_have_room() {
    let three = beside(beside(due().old_claim(sized), "spot", HIGHER), "rest", LOWER);
    let retry = three.clone().old_claim(|claim| claim.failed(hours(1)));
    let only_spot_has_room = retry.clone().without(Kind::NodePool, "rest").limits(json!({"cpu": "4"}), json!({"cpu": "4"}));
    assert_eq!([three, retry, only_spot_has_room].map(|fleet| named(&fleet)), ["web spot rest", "web rest", "web spot"]);
}

#[test]
fn a_retry_keeps_a_higher_weight_if_a_required_label_excludes_the_lower_one() {
    let retry = beside(full(), "spot", HIGHER).old_claim(|claim| claim.failed(hours(1)));
    let other_architecture = json!({"requirements": [{"key": "kubernetes.io/arch", "operator": "In", "values": ["riscv64"]}]});
    assert_eq!([retry.clone(), with_template(retry, "rest", other_architecture)].map(|fleet| named(&fleet)), ["web rest", "web spot rest"]);
}

#[test]
fn all_but_the_lowest_weight_is_preferred_above_the_zone() {
    let preferences = |fleet: Fleet| {
        let affinity = placeholder(&as_in_readme(fleet)).unwrap().spec.unwrap().affinity.unwrap().node_affinity.clone().unwrap();
        let mut terms = affinity.preferred_during_scheduling_ignored_during_execution.unwrap();
        terms.sort_by_key(|term| -term.weight);
        let values =
            terms.into_iter().map(|term| term.preference.match_expressions.unwrap().into_iter().flat_map(|one| one.values.unwrap()));
        Vec::from_iter(values.map(|values| Vec::from_iter(values).join(" ")))
    };
    assert_eq!(preferences(beside(beside(due(), "rest", LOWER), "last", LOWER)), ["web a", "web", "a"]);
    assert_eq!(preferences(beside(due(), "spot", HIGHER)), ["spot a", "spot", "a"]);
    assert_eq!(preferences(due()), ["a"]);
}

#[test]
fn only_nodepools_that_accept_the_pods_are_named_and_counted() {
    assert_eq!(named(&selecting(beside(due(), "rest", LOWER), "app-a", "web")), "web");
    let keeps_spot = allowing(full(), "rest", "on-demand");
    for fleet in [selecting(full(), "app-a", "web"), keeps_spot.clone()] {
        assert_step_contains(&fleet, &["web: gated", "InsufficientHeadroom"]);
        assert_silent_about(&fleet, &["cordon"]);
    }
    assert_eq!(named(&as_in_readme(keeps_spot)), "web rest");
}

/// The drains of `other` have broken two workloads, which fail on the node `bad` of `web`.
fn broken_by_sibling(fleet: Fleet) -> Fleet {
    let fleet = losing(beside(fleet, "other", LOWER), &["one", "two"]).host("bad", |claim| claim.age(mins(35)));
    let record = fleet.get(Kind::NodePool, "web")["metadata"]["annotations"][keys::MOVED].as_str().unwrap().to_owned();
    fleet
        .change(Kind::NodePool, "web", |pool| pool.unnote(keys::MOVED))
        .change(Kind::NodePool, "other", |pool| pool.note(keys::MOVED, record))
}

#[test]
fn a_node_that_the_drain_of_a_sibling_has_broken_is_replaced_first() {
    let fixed = broken_by_sibling(due().setting("replaceDrifted", json!(true))).change(Kind::NodeClaim, "bad", Object::drifted);
    assert_eq!(step(&fixed).assessment.broken_nodes, ["node-bad"; 2]);
    assert_eq!([fixed.clone(), with_other_class(fixed, "other")].map(|fleet| started(&fleet).unwrap()), ["bad", "a"]);
}

#[test]
fn the_failing_nodes_of_a_halted_sibling_are_retried_in_a_later_window() {
    let halt = json!({"verdict": {"halted": {"at": ago(mins(15)), "why": "broken", "cause": "workloads"}}});
    let halted = broken_by_sibling(fleet()).moved("other", "canary", halt);
    let after_one_pass = |fleet: Fleet| {
        let record = step(&fleet).writes().find_map(|planned| match &planned.effect {
            Effect::Pool(_, PoolWrite::Note { key: keys::MOVED, to, .. }) => to.clone(),
            _ => None,
        });
        started(&fleet.note(keys::MOVED, record.unwrap_or_else(|| json!(Moved::default()).to_string())))
    };
    let later = halted.when(now() + days(3));
    let launched_later = later.clone().change(Kind::NodeClaim, "bad", |claim| claim.age(mins(5)));
    assert_eq!([later, halted, launched_later].map(after_one_pass), [Some("bad".into()), None, None]);
}

#[test]
fn a_narrowed_view_keeps_the_destinations_and_their_users() {
    let kept = |fleet: Fleet| {
        let mut view = fleet.pool("unrelated", |pool| pool.spec("weight", json!(10)).unlabel("workload")).load();
        view.pools.get_mut("unrelated").unwrap().spec.template.spec.node_class_ref.name = "other".into();
        view.narrow_to("web");
        Vec::from_iter(view.pools.into_keys()).join(" ")
    };
    let moving = due().pool("new", |pool| pool).note(keys::SUCCESSOR, "new").pool("old", |pool| pool.note(keys::SUCCESSOR, "new"));
    assert_eq!([due(), overflowed(), moving].map(kept), ["web", "rest web", "new old web"]);
    assert_step_contains(&overflowed().note(keys::ABORT, "a"), &["reap claim b"]);
}

/// Returns why the estimate expects `a` to be held.
fn estimated_hold(fleet: &Fleet) -> Option<String> {
    let (config, mut view, mut holds) = (config(), fleet.load(), HeldNodes::new());
    let (records, schedules) = (records::read(&view), schedules(&view, now()));
    while holds.is_empty() {
        let basis = Basis { view: &view, now: now(), config: &config, schedules: &schedules, records: &records };
        let needs = basis.add_holds("web", &["a".into()], &mut holds);
        fleet.answer(&mut view, &needs);
    }
    holds.remove("a")?.map(|held| held.why)
}

#[test]
fn a_node_that_cannot_use_the_overflow_is_reported_before_it_is_due() {
    let young = full().old_claim(|claim| claim.age(days(1)));
    assert_eq!(estimated_hold(&young), None);
    assert!(estimated_hold(&selecting(young, "app-a", "web")).is_some_and(|why| why.contains("would exceed spec.limits")));
}

#[test]
fn an_attempt_that_loses_a_sibling_is_canceled_unless_it_has_a_node_elsewhere() {
    let waiting = asking(beside(placed(|pod| pod), "rest", LOWER), &["web", "rest"]);
    for fleet in [overflowed(), waiting.clone()] {
        let changed = with_other_class(fleet, "rest");
        assert_step_contains(&changed, &["web: release", "can no longer launch in NodePool rest"]);
        assert_silent_about(&changed, &[keys::SUCCESSOR, DRAINS]);
    }
    assert_step_contains(&waiting, &["web: await-surge"]);
    assert_step_contains(&with_other_class(in_pool(overflowed(), "b", "web"), "rest"), &[DRAINS]);
}

#[test]
fn the_remedy_for_full_limits_only_names_a_nodepool_that_could_take_the_pods() {
    let names_rest = |fleet: Fleet| {
        let event = step(&fleet).events().find(|event| event.reason == "InsufficientHeadroom").unwrap().clone();
        assert!(event.message.contains("Raise the limits of NodePool web"), "{}", event.message);
        event.message.contains("NodePool rest")
    };
    let other_class = with_other_class(full(), "rest");
    assert!([other_class.clone(), without_policy(full(), "rest"), allowing(full(), "rest", "on-demand")].into_iter().all(names_rest));
    assert!(!names_rest(selecting(other_class.clone(), "app-a", "web")));
    assert!(!names_rest(other_class.change(Kind::NodePool, "rest", |pool| pool.note(keys::SUCCESSOR, "web"))));
    assert!(!names_rest(full().patch(Kind::NodePool, "rest", json!({"spec": {"limits": {"cpu": "3"}}}))));
}

#[test]
fn a_second_slot_needs_room_in_a_nodepool_that_its_own_node_can_use() {
    // `web` has room for one more node, and `a` is waiting for its replacement.
    let second = |sibling: u32, asked: &[&str], selected: Option<&str>| {
        let slots = placed(|pod| pod).old_claim(sized).claim("c", sized).surge("maxSurge", json!(2)).with_passed_canary();
        let fleet = asking(beside(slots, "other", sibling), asked).limits(json!({"cpu": "12"}), json!({"cpu": "8"}));
        let launching = fleet.old_claim(|claim| claim.note(keys::STARTED_AT, ago(secs(10))));
        started(&selected.into_iter().fold(launching, |fleet, pool| selecting(fleet, "app-c", pool))).is_some()
    };
    assert!(second(LOWER, &["web", "other"], None));
    assert!(!second(LOWER, &["web", "other"], Some("web")));
    assert!(second(HIGHER, &["web", "other"], Some("web")));
    assert!(!second(HIGHER, &["web"], Some("web")));
}

#[test]
fn karpenters_error_is_quoted_for_the_nodepools_that_the_placeholder_names() {
    let error = "Failed to schedule pod, all available instance types exceed limits for nodepool (NodePool=web); no instance type has the \
                 required offering (NodePool=rest)";
    let timed_out =
        beside(fleet().awaiting(mins(16)).placeholder("a", |pod| pod), "rest", LOWER).event("karpenter", "FailedScheduling", error);
    assert_step_contains(&asking(timed_out.clone(), &["web", "rest"]), &["(NodePool=rest)", "record the capacity shortage"]);
    assert_silent_about(&asking(timed_out, &["web"]), &["(NodePool=rest)", "record the capacity shortage"]);
}

#[test]
fn a_new_node_of_a_sibling_that_the_placeholder_does_not_name_is_no_reaction_of_karpenter() {
    let waiting = beside(placed(|pod| pod.age(mins(4))), "rest", LOWER).host("b", |claim| claim);
    let is_ignored = |asked: &[&str]| check(&asking(in_pool(waiting.clone(), "b", "rest"), asked)).contains("SurgeIgnored");
    assert_eq!([is_ignored(&["web"]), is_ignored(&["web", "rest"])], [true, false]);
}

#[test]
fn a_full_nodepool_has_a_finding_if_its_replacements_cannot_use_the_overflow() {
    let other_type = allowing(allowing(full(), "web", "spot"), "rest", "on-demand");
    let fleets = [full(), as_in_readme(other_type.clone()), other_type, without_policy(full(), "rest"), with_other_class(full(), "rest")];
    assert_eq!(fleets.map(|fleet| finding(&fleet, "FullPoolOverflows").is_some()), [false, false, true, true, true]);
}

#[test]
fn a_fallback_has_a_finding_with_the_change_that_lets_it_return_to_spot() {
    let fallback = allowing(allowing(beside(due(), "spot", HIGHER), "spot", "spot"), "web", "on-demand");
    let advice = |fleet: Fleet| finding(&fleet, "CheaperPoolHasRoom").map(|message| message.split_once(": ").unwrap().1.to_owned());
    let free = as_in_readme(fallback.clone());
    assert_eq!(advice(fallback).unwrap(), "set surge.matchNodeRequirements.required to a list without karpenter.sh/capacity-type");
    assert_eq!(advice(with_other_class(free.clone(), "spot")).unwrap(), "give both NodePools the same NodeClass");
    assert_eq!(advice(without_policy(free.clone(), "spot")).unwrap(), "let a RotationPolicy select NodePool spot");
    assert_eq!(advice(free), None);
}
