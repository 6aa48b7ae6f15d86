//! The placeholder follows the placement preferences of the Pods that move.

use super::{capacity::asked, *};

const CAPACITY: &str = keys::CAPACITY_TYPE_LABEL;
const ON_DEMAND_FIRST: &str = "arch arm64; then capacity-type on-demand, zone a; then capacity-type on-demand; then zone a";
const CHEAPEST: &str = "arch arm64; then zone a";

/// Gives the node `a` a label that Karpenter has chosen.
fn labeled(fleet: Fleet, key: &str, value: &str) -> Fleet {
    let label = |object: Object| object.label(key, value);
    fleet.change(Kind::NodeClaim, "a", label).change(Kind::Node, "node-a", label)
}

/// Puts the node `a` on demand, under the recommended policy, and gives its Pod these fields.
fn on_demand(fleet: Fleet, pod_spec: Value) -> Fleet {
    let recommended = json!({"required": ["kubernetes.io/arch"], "preferred": [keys::ZONE_LABEL]});
    labeled(fleet, CAPACITY, "on-demand").surge("matchNodeRequirements", recommended).patch(Kind::Pod, "app-a", json!({"spec": pod_spec}))
}

fn preferring(terms: &[(u8, Value)]) -> Value {
    let terms = Vec::from_iter(terms.iter().map(|(weight, term)| json!({"weight": weight, "preference": term})));
    json!({"affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": terms}}})
}

fn preferring_on_demand() -> Value {
    preferring(&[(50, term(CAPACITY, "In", &["on-demand"]))])
}

fn spreading_over(keys: &[&str]) -> Value {
    let constraints = keys.iter().map(|key| json!({"topologyKey": key, "maxSkew": 1, "whenUnsatisfiable": "ScheduleAnyway"}));
    json!({"topologySpreadConstraints": Vec::from_iter(constraints)})
}

#[test]
fn the_placeholder_prefers_a_value_that_a_pod_prefers_or_spreads_over() {
    let not_spot = preferring(&[(1, term(CAPACITY, "NotIn", &["spot"]))]);
    for spec in [preferring_on_demand(), not_spot, spreading_over(&[CAPACITY])] {
        assert_eq!(asked(&on_demand(due(), spec.clone())), ON_DEMAND_FIRST, "{spec}");
    }
}

#[test]
fn a_required_spread_is_required_of_the_placeholder() {
    let constraint = json!({"topologyKey": CAPACITY, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"});
    let spec = json!({"topologySpreadConstraints": [constraint]});
    let required = "arch arm64, capacity-type on-demand; then zone a";
    assert_eq!(asked(&on_demand(due(), spec.clone())), required);

    let second_pod = on_demand(due(), json!({})).pod("spread", "node-a", |pod| pod).patch(Kind::Pod, "spread", json!({"spec": spec}));
    assert_eq!(asked(&second_pod), required);
}

#[test]
fn without_such_a_preference_karpenter_picks_the_cheapest_node() {
    let spot_first = preferring(&[(1, term(CAPACITY, "In", &["on-demand"])), (100, term(CAPACITY, "In", &["spot"]))]);
    let hostname = preferring(&[(1, term(keys::HOSTNAME_LABEL, "In", &["node-a"]))]);
    let zone = preferring(&[(1, term(keys::ZONE_LABEL, "In", &["a"]))]);
    for spec in [json!({}), spot_first, hostname, zone, spreading_over(&[keys::HOSTNAME_LABEL])] {
        assert_eq!(asked(&on_demand(due(), spec.clone())), CHEAPEST, "{spec}");
    }
    let of_daemon_set = on_demand(due(), preferring_on_demand()).patch(Kind::Pod, "app-a", owned("apps/v1", "DaemonSet"));
    assert_eq!(asked(&of_daemon_set), CHEAPEST);
}

#[test]
fn a_value_that_karpenter_cannot_choose_is_left_out_without_a_warning() {
    let allowing = |requirement: Value| on_demand(due(), preferring_on_demand()).template(json!({"requirements": [requirement]}));
    let only_spot = allowing(json!({"key": CAPACITY, "operator": "In", "values": ["spot"]}));
    let needs_choice = allowing(json!({"key": CAPACITY, "operator": "In", "values": ["spot", "on-demand"], "minValues": 2}));
    let unknown = on_demand(due(), spreading_over(&["rack"])).change(Kind::Node, "node-a", |node| node.label("rack", "7"));
    for fleet in [only_spot, needs_choice, unknown] {
        assert_eq!(asked(&fleet), CHEAPEST);
        assert!(!check(&fleet).contains("RequirementDropped"));
    }
}

#[test]
fn a_label_that_the_policy_requires_stays_required() {
    let fleet = on_demand(due(), preferring_on_demand()).surge("matchNodeRequirements", json!({"required": [CAPACITY]}));
    assert!(asked(&fleet).starts_with("capacity-type on-demand"), "{}", asked(&fleet));
}

#[test]
fn many_preferences_stay_within_the_weights_that_kubernetes_accepts() {
    let keys = ["k1", "k2", "k3", "k4", "k5", "k6", "k7", CAPACITY];
    let fleet = keys[..7].iter().fold(on_demand(due(), spreading_over(&keys)), |fleet, key| labeled(fleet, key, "x"));
    let asked = asked(&fleet.surge("wholeNodeReservation", json!(true)));
    assert!(asked.starts_with("arch arm64; then capacity-type on-demand, k1 x"), "{asked}");
    assert!(asked.matches("then").count() < 100, "{asked}");
}

#[test]
fn an_existing_node_that_lacks_the_preferred_value_is_not_accepted_as_the_replacement() {
    let on_existing_node = |spec| on_demand(surged(mins(5)), spec).change(Kind::NodeClaim, "b", |claim| claim.age(days(1)));
    assert_step_contains(
        &on_existing_node(preferring_on_demand()),
        &["karpenter.sh/capacity-type=on-demand", "with the size of a whole node"],
    );

    let at_limit = on_existing_node(preferring_on_demand()).limits(json!({"nodes": "2"}), json!({"nodes": "2"}));
    let launched_in_a_shortage = on_demand(surged(mins(5)), preferring_on_demand());
    let suitable = on_existing_node(preferring_on_demand()).change(Kind::Node, "node-b", |node| node.label(CAPACITY, "on-demand"));
    let could_only_be_cordoned = on_existing_node(preferring_on_demand()).surge("wholeNodeReservation", json!(true));
    for fleet in [could_only_be_cordoned, on_existing_node(json!({})), suitable, at_limit, launched_in_a_shortage] {
        assert_step_contains(&fleet, &["delete claim a"]);
    }
}
