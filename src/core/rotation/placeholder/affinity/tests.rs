use serde_json::{Value, json};

use super::*;

const ZONE: &str = keys::ZONE_LABEL;

fn pool(requirements: Value) -> NodePool {
    serde_json::from_value(json!({"metadata": {"name": "web"}, "spec": {"template": {"spec": {"requirements": requirements}}}})).unwrap()
}

fn claim(requirements: Value) -> NodeClaim {
    let labels = json!({ZONE: "", "kubernetes.io/arch": "", "size": "", "tier": "", "instance": "", keys::CAPACITY_TYPE_LABEL: ""});
    serde_json::from_value(json!({"metadata": {"name": "web-1", "labels": labels}, "spec": {"requirements": requirements}})).unwrap()
}

fn node(labels: Value) -> Node {
    serde_json::from_value(json!({"metadata": {"name": "node-1.example.org", "labels": labels}})).unwrap()
}

fn wanted(keys: &[&str]) -> Vec<String> {
    keys.iter().map(|key| (*key).into()).collect()
}

/// The whole affinity as JSON: required expressions, preferences.
fn shape(affinity: &Affinity) -> Value {
    serde_json::to_value(&affinity.node_affinity).unwrap()
}

fn required(expressions: Value) -> Value {
    json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [{"matchExpressions": expressions}]}})
}

fn is_in(key: &str, values: &[&str]) -> Value {
    json!({"key": key, "operator": "In", "values": values})
}

/// Case C12, policies A and B, and run 3.
#[test]
fn required_keys_are_replicated_from_the_node_else_from_the_claim() {
    let pool = pool(json!([is_in(ZONE, &["a", "b", "c"])]));
    let plain = claim(json!([]));
    let labelled = node(json!({ZONE: "c", "kubernetes.io/arch": "arm64"}));

    let only_arch = affinity(&pool, &plain, &labelled, &wanted(&["kubernetes.io/arch"]), &[], &[]);
    let in_pool = is_in("karpenter.sh/nodepool", &["web"]);
    assert_eq!(shape(&only_arch), required(json!([in_pool, is_in("kubernetes.io/arch", &["arm64"])])));

    let both = affinity(&pool, &plain, &labelled, &wanted(&[ZONE, "kubernetes.io/arch"]), &[], &[]);
    let expected = required(json!([in_pool, is_in(ZONE, &["c"]), is_in("kubernetes.io/arch", &["arm64"])]));
    assert_eq!((shape(&both), both.dropped), (expected, vec![]));

    let from_claim = affinity(&pool, &claim(json!([is_in(ZONE, &["c"])])), &node(json!({})), &wanted(&[ZONE]), &[], &[]);
    assert_eq!(shape(&from_claim), required(json!([in_pool, is_in(ZONE, &["c"])])));

    let several = affinity(&pool, &claim(json!([is_in(ZONE, &["c", "d", "a"])])), &node(json!({})), &wanted(&[ZONE]), &[], &[]);
    assert_eq!(shape(&several), required(json!([in_pool, is_in(ZONE, &["c", "a"])])));
}

/// Case C12, run 4.
#[test]
fn a_key_the_pool_no_longer_allows_is_left_out_and_told() {
    let pool = pool(json!([is_in(ZONE, &["a", "b"])]));
    let affinity = affinity(&pool, &claim(json!([])), &node(json!({ZONE: "c"})), &wanted(&[ZONE, ZONE, "missing"]), &[], &[]);
    assert_eq!(shape(&affinity), required(json!([is_in("karpenter.sh/nodepool", &["web"])])));
    let told: Vec<String> = affinity.dropped.iter().map(|drop| format!("{} {:?}: {}", drop.key, drop.values, drop.why)).collect();
    assert_eq!(
        told,
        [
            r#"topology.kubernetes.io/zone ["c"]: NodePool web allows only: In [a, b]"#,
            "missing []: neither the Node's labels nor the NodeClaim's requirements have a value for it",
        ]
    );
}

#[test]
fn a_template_label_is_a_requirement_too() {
    let mut pool = pool(json!([]));
    pool.spec.template.metadata.labels.insert("tier".into(), "new".into());
    let affinity = affinity(&pool, &claim(json!([])), &node(json!({"tier": "old"})), &wanted(&["tier"]), &[], &[]);
    let why = "NodePool web allows only: the template's label new".into();
    assert_eq!(affinity.dropped, vec![Dropped { key: "tier".into(), values: vec!["old".into()], why }]);
}

#[test]
fn each_operator_admits_what_karpenter_admits() {
    for (operator, values, value, admitted) in [
        ("In", vec!["4", "8"], "8", true),
        ("In", vec!["4", "8"], "16", false),
        ("NotIn", vec!["4"], "8", true),
        ("NotIn", vec!["4"], "4", false),
        ("Exists", vec![], "x", true),
        ("DoesNotExist", vec![], "x", false),
        ("Gt", vec!["4"], "4", false),
        ("Gt", vec!["4"], "5", true),
        ("Lt", vec!["4"], "4", false),
        ("Lt", vec!["4"], "3", true),
        ("Gte", vec!["4"], "4", true),
        ("Gte", vec!["4"], "3", false),
        ("Lte", vec!["4"], "4", true),
        ("Lte", vec!["4"], "5", false),
        ("Lte", vec!["4"], "large", false),
    ] {
        let pool = pool(json!([{"key": "size", "operator": operator, "values": values}]));
        let affinity = affinity(&pool, &claim(json!([])), &node(json!({"size": value})), &wanted(&["size"]), &[], &[]);
        assert_eq!(affinity.dropped.is_empty(), admitted, "{operator} {values:?} {value}");
    }
    let bounds = pool(json!([{"key": "size", "operator": "Gt", "values": ["4"]}, {"key": "size", "operator": "NotIn", "values": ["6"]}]));
    assert_eq!(affinity(&bounds, &claim(json!([])), &node(json!({"size": "5"})), &wanted(&["size"]), &[], &[]).dropped, vec![]);
    let why = "NodePool web allows only: Gt [4] and NotIn [6]".into();
    assert_eq!(
        affinity(&bounds, &claim(json!([])), &node(json!({"size": "6"})), &wanted(&["size"]), &[], &[]).dropped,
        vec![Dropped { key: "size".into(), values: vec!["6".into()], why }]
    );
}

/// Cases C06 and F01: up to version 1.4 Karpenter ignores a Pod that names a hostname in any term.
#[test]
fn no_term_names_a_hostname() {
    let candidate = node(json!({"kubernetes.io/hostname": "ip-10-0-0-7", "instance": "m5"}));
    let keys = wanted(&["kubernetes.io/hostname", "instance"]);
    let here = json!({"key": "kubernetes.io/hostname", "operator": "NotIn", "values": ["ip-10-0-0-9"]});
    let pods = [pod(json!({"affinity": required_affinity(json!([here]))}))];
    let affinity = affinity(&pool(json!([])), &claim(json!([])), &candidate, &keys[..1], &keys, &pods);
    let mut expected = required(json!([is_in("karpenter.sh/nodepool", &["web"])]));
    expected["preferredDuringSchedulingIgnoredDuringExecution"] =
        json!([{"weight": 1, "preference": {"matchExpressions": [is_in("instance", &["m5"])]}}]);
    assert_eq!(shape(&affinity), expected);
    let why = "a new node has another hostname, and Karpenter provisions nothing for a Pod that names one".into();
    assert_eq!(affinity.dropped, vec![Dropped { key: "kubernetes.io/hostname".into(), values: vec!["ip-10-0-0-7".into()], why }]);
}

fn pod(spec: Value) -> Pod {
    serde_json::from_value(json!({"metadata": {"name": "app", "namespace": "shop"}, "spec": spec})).unwrap()
}

fn required_affinity(expressions: Value) -> Value {
    json!({"nodeAffinity": required(expressions)})
}

/// The terms beside that for the pool, and the labels that were dropped.
fn asked(pool: &NodePool, node: &Node, keys: &[&str], pods: &[Pod]) -> (Value, Vec<String>) {
    let affinity = affinity(pool, &claim(json!([])), node, &wanted(keys), &[], pods);
    let mut terms = shape(&affinity)["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"][0]["matchExpressions"].take();
    assert_eq!(terms.as_array_mut().unwrap().remove(0), is_in("karpenter.sh/nodepool", &["web"]));
    (terms, affinity.dropped.iter().map(ToString::to_string).collect())
}

/// Case F02.
#[test]
fn a_reserved_node_is_replaced_by_one_on_demand_if_the_pool_allows_it() {
    let key = keys::CAPACITY_TYPE_LABEL;
    let asked = |allowed: &[&str], value: &str| asked(&pool(json!([is_in(key, allowed)])), &node(json!({key: value})), &[key], &[]);
    assert_eq!(asked(&["reserved", "on-demand"], "reserved"), (json!([is_in(key, &["reserved", "on-demand"])]), vec![]));
    assert_eq!(asked(&["reserved"], "reserved"), (json!([is_in(key, &["reserved"])]), vec![]));
    assert_eq!(asked(&["reserved", "on-demand"], "on-demand"), (json!([is_in(key, &["on-demand"])]), vec![]));
}

/// Case F09.
#[test]
fn no_single_value_is_asked_for_where_the_pool_insists_on_a_choice() {
    let mut zone = is_in(ZONE, &["a", "b", "c"]);
    zone["minValues"] = json!(2);
    let (pool, node) = (pool(json!([zone])), node(json!({ZONE: "a"})));
    assert_eq!(asked(&pool, &node, &[ZONE], &[]), (json!([]), vec![]));
    let selecting = |values: &[&str]| pod(json!({"affinity": required_affinity(json!([is_in(ZONE, values)]))}));
    assert_eq!(asked(&pool, &node, &[ZONE], &[selecting(&["a", "b"])]), (json!([is_in(ZONE, &["a", "b"])]), vec![]));
    let told =
        "topology.kubernetes.io/zone a: not asked of the replacement, since NodePool web insists on a choice of 2 values (minValues)";
    assert_eq!(asked(&pool, &node, &[ZONE], &[selecting(&["a"])]), (json!([]), vec![told.to_owned()]));

    let volume = json!({"persistentVolumeClaim": {"claimName": "data"}});
    let stateful = [pod(json!({"volumes": [volume]}))];
    let obstacle = affinity(&pool, &claim(json!([])), &node, &[], &[], &stateful).obstacle.unwrap();
    assert_eq!(
        obstacle,
        "its Pods have PersistentVolumes in one zone, and NodePool web insists on a choice of 2 values of topology.kubernetes.io/zone (minValues)"
    );
}

/// Case F10.
#[test]
fn what_the_moving_pods_select_is_asked_for() {
    let pool = pool(json!([{"key": "team", "operator": "Exists"}, is_in("size", &["c-4x", "m-4x"])]));
    let node = node(json!({"team": "billing", "size": "m-4x", ZONE: "b", "kubernetes.io/arch": "arm64"}));
    let exists = json!([{"key": "team", "operator": "Exists"}]);
    let zones = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [
        {"matchExpressions": [is_in(ZONE, &["a"])]},
        {"matchExpressions": [is_in(ZONE, &["b", "c"]), {"key": "size", "operator": "NotIn", "values": ["c-4x"]}]},
    ]}}});
    let pods = [
        pod(json!({"nodeSelector": {"team": "billing", "kubernetes.io/arch": "arm64", "karpenter.sh/nodepool": "web"}})),
        pod(json!({"affinity": required_affinity(exists)})),
        pod(json!({"affinity": zones})),
    ];
    let not_c = json!({"key": "size", "operator": "NotIn", "values": ["c-4x"]});
    let expected = json!([is_in("kubernetes.io/arch", &["arm64"]), is_in("team", &["billing"]), is_in(ZONE, &["b", "c"]), not_c]);
    assert_eq!(asked(&pool, &node, &["kubernetes.io/arch"], &pods), (expected, vec![]));

    let mut agent = pods[0].clone();
    agent.metadata.owner_references =
        serde_json::from_value(json!([{"apiVersion": "apps/v1", "kind": "DaemonSet", "name": "a", "uid": "a"}])).unwrap();
    assert_eq!(asked(&pool, &node, &[], &[agent]), (json!([]), vec![]), "a Pod that does not move");
}

#[test]
fn a_volume_binds_its_pod_to_the_zone() {
    let stateful = pod(json!({"volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]}));
    assert_eq!(asked(&pool(json!([])), &node(json!({ZONE: "a"})), &[], &[stateful]), (json!([is_in(ZONE, &["a"])]), vec![]));
}

/// Case F18.
#[test]
fn a_label_that_karpenter_does_not_know_is_left_out_and_told() {
    let node = node(json!({"cpu-model": "x", "size": "4"}));
    let told =
        "cpu-model x: not asked of the replacement, since Karpenter doesn't know this label: neither NodePool web nor the NodeClaim has it";
    let expected = (json!([is_in("size", &["4"])]), vec![told.to_owned()]);
    assert_eq!(asked(&pool(json!([])), &node, &["cpu-model", "size"], &[]), expected);
    assert_eq!(asked(&pool(json!([])), &node, &["size"], &[pod(json!({"nodeSelector": {"cpu-model": "x"}}))]), expected);
    let alias = "beta.kubernetes.io/arch";
    let by_old_name = pod(json!({"nodeSelector": {alias: "arm64"}}));
    assert_eq!(asked(&pool(json!([])), &node, &[], &[by_old_name]), (json!([is_in(alias, &["arm64"])]), vec![]));
    let absent = pod(json!({"affinity": required_affinity(json!([{"key": "gpu-model", "operator": "DoesNotExist"}]))}));
    assert_eq!(asked(&pool(json!([])), &node, &["size"], &[absent]), (json!([is_in("size", &["4"])]), vec![]));
}
