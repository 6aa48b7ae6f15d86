use serde_json::{Value, json};

use super::*;
use crate::testing::fleet::{merged, owned, requiring, term, typed};

const ZONE: &str = keys::ZONE_LABEL;

fn pool(requirements: Value) -> NodePool {
    typed(&json!({"metadata": {"name": "web"}, "spec": {"template": {"spec": {"requirements": requirements}}}}))
}

fn claim(requirements: Value) -> NodeClaim {
    let labels = json!({ZONE: "", "kubernetes.io/arch": "", "size": "", "tier": "", "instance": "", keys::CAPACITY_TYPE_LABEL: ""});
    typed(&json!({"metadata": {"name": "web-1", "labels": labels}, "spec": {"requirements": requirements}}))
}

fn node(labels: Value) -> Node {
    typed(&json!({"metadata": {"name": "node-1.example.org", "labels": labels}}))
}

fn is_in(key: &str, values: &[&str]) -> Value {
    json!({"key": key, "operator": "In", "values": values})
}

fn pod(spec: Value) -> Pod {
    typed(&json!({"metadata": {"name": "app", "namespace": "shop"}, "spec": spec}))
}

fn selecting(key: &str, operator: &str, values: &[&str]) -> Pod {
    pod(json!({"affinity": requiring(&[term(key, operator, values)])}))
}

fn stateful() -> Pod {
    pod(json!({"volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]}))
}

/// The required expressions beside that for the pool, then the preferences, then the labels that were dropped.
fn shape(affinity: Affinity) -> Vec<Value> {
    let terms = affinity.node_affinity.required_during_scheduling_ignored_during_execution.unwrap().node_selector_terms;
    let mut shape: Vec<Value> = typed(&json!(terms[0].match_expressions));
    assert_eq!((terms.len(), shape.remove(0)), (1, is_in("karpenter.sh/nodepool", &["web"])));
    assert_eq!(shape.pop(), Some(json!({"key": keys::SURGE_FOR, "operator": "DoesNotExist"})));
    shape.extend(affinity.node_affinity.preferred_during_scheduling_ignored_during_execution.map(|terms| json!(terms)));
    shape.extend(affinity.dropped.iter().map(|drop| dropped(&drop.key, &drop.values.join(", "), &drop.why)));
    shape
}

fn dropped(key: &str, values: &str, why: &str) -> Value {
    json!(format!("{key} {values}: {why}"))
}

fn asked(pool: &NodePool, node: &Node, keys: &[&str], pods: &[Pod]) -> Vec<Value> {
    shape(affinity(pool, &claim(json!([])), node, &required(keys), pods))
}

fn required<'a>(keys: &[&'a str]) -> WantedLabels<'a> {
    WantedLabels { required: keys.into(), ..WantedLabels::default() }
}

#[test]
fn required_keys_are_replicated_from_the_node_else_from_the_claim() {
    let (pool, arch) = (pool(json!([is_in(ZONE, &["a", "b", "c"])])), "kubernetes.io/arch");
    let labelled = node(json!({ZONE: "c", arch: "arm64"}));
    assert_eq!(asked(&pool, &labelled, &[arch], &[]), [is_in(arch, &["arm64"])]);
    assert_eq!(asked(&pool, &labelled, &[ZONE, arch], &[]), [is_in(ZONE, &["c"]), is_in(arch, &["arm64"])]);
    let from_claim = |zones| shape(affinity(&pool, &claim(json!([is_in(ZONE, zones)])), &node(json!({})), &required(&[ZONE]), &[]));
    assert_eq!(from_claim(&["c"]), [is_in(ZONE, &["c"])]);
    assert_eq!(from_claim(&["c", "d", "a"]), [is_in(ZONE, &["c", "a"])]);
}

#[test]
fn a_key_the_pool_no_longer_allows_is_left_out_and_reported() {
    let mut pool = pool(json!([is_in(ZONE, &["a", "b"])]));
    pool.spec.template.metadata.labels.insert("tier".into(), "new".into());
    assert_eq!(
        asked(&pool, &node(json!({ZONE: "c", "tier": "old"})), &[ZONE, ZONE, "tier", "missing"], &[]),
        [
            dropped(ZONE, "c", "NodePool web allows only: In [a, b]"),
            dropped("tier", "old", "NodePool web allows only: the template's label new"),
            dropped("missing", "", "neither the Node's labels nor the NodeClaim's requirements have a value for it")
        ]
    );
}

#[test]
fn each_operator_admits_what_karpenter_admits() {
    let rule = |operator: &str, values: &[&str]| json!({"key": "size", "operator": operator, "values": values});
    let asked = |rules: Value, size: &str| asked(&pool(rules), &node(json!({"size": size})), &["size"], &[]);
    for (rule, expected) in [
        (rule("In", &["4", "5"]), "4 5"),
        (rule("NotIn", &["4"]), "3 5 large"),
        (rule("Exists", &[]), "3 4 5 large"),
        (rule("DoesNotExist", &[]), ""),
        (rule("Gt", &["4"]), "5"),
        (rule("Lt", &["4"]), "3"),
        (rule("Gte", &["4"]), "4 5"),
        (rule("Lte", &["4"]), "3 4"),
    ] {
        for size in ["3", "4", "5", "large"] {
            assert_eq!(asked(json!([rule]), size) == [is_in("size", &[size])], expected.contains(size), "{rule} {size}");
        }
    }
    let bounds = json!([rule("Gt", &["4"]), rule("NotIn", &["6"])]);
    assert_eq!(asked(bounds.clone(), "5"), [is_in("size", &["5"])]);
    assert_eq!(asked(bounds, "6"), [dropped("size", "6", "NodePool web allows only: Gt [4] and NotIn [6]")]);
}

/// Up to version 1.4 Karpenter ignores a Pod that names a hostname in any term.
#[test]
fn no_term_names_a_hostname() {
    let host = keys::HOSTNAME_LABEL;
    let node = node(json!({host: "ip-10-0-0-7", "instance": "m5"}));
    let wanted = WantedLabels { preferred: vec![host, "instance"], ..required(&[host]) };
    let affinity = affinity(&pool(json!([])), &claim(json!([])), &node, &wanted, &[selecting(host, "NotIn", &["ip-10-0-0-9"])]);
    let why = "a new node has a different hostname, and Karpenter launches no node for a Pod that selects one";
    assert_eq!(shape(affinity), [json!([{"weight": 1, "preference": term("instance", "In", &["m5"])}]), dropped(host, "ip-10-0-0-7", why)]);
}

#[test]
fn a_reserved_node_is_replaced_by_one_on_demand_if_the_pool_allows_it() {
    let key = keys::CAPACITY_TYPE_LABEL;
    let asked = |allowed: &[&str], value: &str| asked(&pool(json!([is_in(key, allowed)])), &node(json!({key: value})), &[key], &[]);
    assert_eq!(asked(&["reserved", "on-demand"], "reserved"), [is_in(key, &["reserved", "on-demand"])]);
    assert_eq!(asked(&["reserved"], "reserved"), [is_in(key, &["reserved"])]);
    assert_eq!(asked(&["reserved", "on-demand"], "on-demand"), [is_in(key, &["on-demand", "reserved"])]);
    assert_eq!(asked(&["spot", "on-demand"], "spot"), [is_in(key, &["spot"])]);
}

#[test]
fn no_single_value_is_asked_for_where_the_pool_insists_on_a_choice() {
    let mut zone = is_in(ZONE, &["a", "b", "c"]);
    zone["minValues"] = json!(2);
    let (pool, node) = (pool(json!([zone])), node(json!({ZONE: "a"})));
    assert_eq!(asked(&pool, &node, &[ZONE], &[]), [""; 0]);
    assert_eq!(asked(&pool, &node, &[ZONE], &[selecting(ZONE, "In", &["a", "b"])]), [is_in(ZONE, &["a", "b"])]);
    let why = "NodePool web requires at least 2 values (minValues)";
    assert_eq!(asked(&pool, &node, &[ZONE], &[selecting(ZONE, "In", &["a"])]), [dropped(ZONE, "a", why)]);
    let obstacle = affinity(&pool, &claim(json!([])), &node, &required(&[]), &[stateful()]).obstacle.unwrap();
    assert_eq!(
        obstacle,
        "its Pods have PersistentVolumes in one zone, but NodePool web requires at least 2 values of topology.kubernetes.io/zone \
         (minValues)"
    );
}

#[test]
fn what_the_moving_pods_select_is_asked_for() {
    let pool = pool(json!([{"key": "team", "operator": "Exists"}, is_in("size", &["c-4x", "m-4x"])]));
    let node = node(json!({"team": "billing", "size": "m-4x", ZONE: "b", "kubernetes.io/arch": "arm64"}));
    let not_c = json!({"key": "size", "operator": "NotIn", "values": ["c-4x"]});
    let zones = requiring(&[term(ZONE, "In", &["a"]), json!({"matchExpressions": [is_in(ZONE, &["b", "c"]), not_c]})]);
    let pods = [
        pod(json!({"nodeSelector": {"team": "billing", "kubernetes.io/arch": "arm64", "karpenter.sh/nodepool": "web"}})),
        selecting("team", "Exists", &[]),
        pod(json!({"affinity": zones})),
    ];
    let expected = [is_in("kubernetes.io/arch", &["arm64"]), is_in("team", &["billing"]), is_in(ZONE, &["b", "c"]), not_c];
    assert_eq!(asked(&pool, &node, &["kubernetes.io/arch"], &pods), expected);

    let two = [json!({"team": "billing"}), json!({"size": "m-4x"})].map(|labels| pod(json!({"nodeSelector": labels})));
    assert_eq!(asked(&pool, &node, &[], &two), [is_in("team", &["billing"]), is_in("size", &["m-4x"])]);

    let agent = typed(&merged(json!(pods[0]), &owned("apps/v1", "DaemonSet")));
    assert_eq!(asked(&pool, &node, &[], &[agent]), [""; 0], "a Pod that does not move");
}

#[test]
fn a_volume_binds_its_pod_to_the_zone() {
    assert_eq!(asked(&pool(json!([])), &node(json!({ZONE: "a"})), &[], &[stateful()]), [is_in(ZONE, &["a"])]);
}

#[test]
fn a_label_that_karpenter_does_not_know_is_left_out_and_reported() {
    let node = node(json!({"cpu-model": "x", "size": "4"}));
    let why = "Karpenter doesn't know this label: neither NodePool web nor the NodeClaim has it";
    let expected = [is_in("size", &["4"]), dropped("cpu-model", "x", why)];
    assert_eq!(asked(&pool(json!([])), &node, &["cpu-model", "size"], &[]), expected);
    assert_eq!(asked(&pool(json!([])), &node, &["size"], &[pod(json!({"nodeSelector": {"cpu-model": "x"}}))]), expected);
    let alias = "beta.kubernetes.io/arch";
    let by_old_name = pod(json!({"nodeSelector": {alias: "arm64"}}));
    assert_eq!(asked(&pool(json!([])), &node, &[], &[by_old_name]), [is_in(alias, &["arm64"])]);
    let absent = selecting("gpu-model", "DoesNotExist", &[]);
    assert_eq!(asked(&pool(json!([])), &node, &["size"], &[absent]), [is_in("size", &["4"])]);
}
