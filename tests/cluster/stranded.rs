//! Pods that could run nowhere after a drain, beside similar ones that move, on real Karpenter.

use control_plane::{BUSY_LABEL, Pool, Workload};
use futures::future::join_all;
use noderotation_core::api::keys;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::{
    incident::pods_that_are_ready,
    installed::deploy_stateful,
    passes::Passes,
    placement::volume,
    policy::{by_placeholder, with_chances},
    pools::{is_deleting, pool},
    shell::{Finish, program},
    surge::benchmark::ZONES,
};

const CSI_ZONE: &str = "topology.ebs.csi.aws.com/zone";

pub fn term(key: &str, operator: &str, values: &[&str]) -> Value {
    json!({"matchExpressions": [{"key": key, "operator": operator, "values": values}]})
}

/// Returns a NodePool in which Karpenter replaces no drifted node.
pub fn in_zones(name: &str, zones: &[&str]) -> Pool {
    pool(name).budget("0").requirement(json!({"key": keys::ZONE_LABEL, "operator": "In", "values": zones}))
}

/// Launches the only node of a NodePool in the first zone, and returns its name.
pub async fn launch_node(passes: &Passes, name: &str) -> String {
    passes.launch(&in_zones(name, &ZONES[..1]), &Workload::new(&format!("{name}-first"), name).without_budget()).await;
    passes.node(&passes.only_claim(name).await).await
}

/// Launches such a node with a database, whose volume has this term. Then the zone leaves the NodePool.
async fn launch_database(passes: &Passes, name: &str, term: Value, selector: Value) {
    let node = launch_node(passes, name).await;
    passes.kubectl(&format!("label node {node} {CSI_ZONE}={}", ZONES[0])).await;
    passes.apply(&volume(name, &term)).await;
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": name}}]);
    deploy_stateful(passes, &Workload::new(name, name).without_budget().pod_spec("volumes", volumes).pod_spec("nodeSelector", selector))
        .await;
    passes.install(&in_zones(name, &ZONES[1..])).await;
}

pub async fn assert_says(mut command: Command, words: &[&str]) {
    let screen = command.finish().await.said();
    println!("{screen}");
    let screen = Vec::from_iter(screen.split_whitespace()).join(" ");
    assert!(words.iter().all(|words| screen.contains(words)), "{command:?} doesn't say {words:?}");
}

pub async fn assert_screens_say(passes: &Passes, words: &[&str]) {
    for command in ["status", "plan", "nodes"] {
        assert_says(program(&passes.plane.kubeconfig(), command), words).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_database_whose_zone_has_left_its_nodepool_keeps_its_node_until_the_zone_is_allowed_again() {
    let passes = Passes::quick().await;
    let launch = async |name, term| launch_database(&passes, name, term, json!({keys::NODEPOOL_LABEL: name})).await;
    let in_first_zone = |key| term(key, "In", &ZONES[..1]);
    launch_database(&passes, "taken-over", term(keys::ZONE_LABEL, "In", &ZONES[..1]), json!({})).await;
    join_all([
        launch("removed", in_first_zone(keys::ZONE_LABEL)),
        launch("driver", in_first_zone(CSI_ZONE)),
        launch("anywhere", term("kubernetes.io/os", "In", &["linux"])),
        launch("two-zones", term(keys::ZONE_LABEL, "In", &ZONES[..2])),
    ])
    .await;
    passes.install(&in_zones("successor", &ZONES[..1])).await;
    let (held, moving) = (["removed", "driver", "taken-over"], ["anywhere", "two-zones"]);
    join_all(held.iter().chain(&moving).map(|name| passes.restart(by_placeholder(name)))).await;

    passes.until_totals(&moving.map(|name| (name, json!({"success": 1})))).await;
    for name in held {
        assert_eq!((passes.anchor(name).await, passes.outcomes(name).await), (None, json!({})), "{name}");
    }
    passes.kubectl("rollout status statefulsets").await;
    let words = ["Pod default/driver-0", "PersistentVolume driver", "Allow that in the NodePool"];
    assert_screens_say(&passes, &words).await;
    let mut init = program(&passes.plane.kubeconfig(), "init");
    init.arg("--window=daily 01:00-05:00 UTC");
    assert_says(init, &words).await;

    passes.install(&in_zones("removed", &ZONES)).await;
    // The advice for a Pod that another NodePool can take.
    passes.kubectl(&format!("cordon {}", passes.node(&passes.only_claim("taken-over").await).await)).await;
    passes.kubectl("delete pod taken-over-0").await;
    passes.until_totals(&["removed", "taken-over"].map(|name| (name, json!({"success": 1})))).await;
    passes.kubectl("rollout status statefulsets").await;
}

/// Returns the label `kubernetes.io/hostname`, which KWOK doesn't set to the Node's name.
pub async fn hostname(passes: &Passes, node: &str) -> String {
    passes.read(&format!("/api/v1/nodes/{node}")).await["metadata"]["labels"][keys::HOSTNAME_LABEL].as_str().unwrap().into()
}

async fn deploy_requiring(passes: &Passes, name: &str, terms: &[Value]) {
    let affinity = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}});
    passes.deploy(&Workload::new(name, name).without_budget().pod_spec("nodeSelector", json!({})).pod_spec("affinity", affinity)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_deployment_that_selects_a_hostname_keeps_its_node_until_that_is_requested() {
    let passes = Passes::quick().await;
    let spare = launch_node(&passes, "spare").await;
    passes.kubectl(&format!("cordon {spare}")).await;
    launch_node(&passes, "not-in").await;
    deploy_requiring(&passes, "not-in", &[term(keys::HOSTNAME_LABEL, "NotIn", &[&hostname(&passes, &spare).await])]).await;
    let pinned = launch_node(&passes, "pinned").await;
    deploy_requiring(&passes, "pinned", &[term(keys::HOSTNAME_LABEL, "In", &[&hostname(&passes, &pinned).await])]).await;
    let by_name = |node: &String| json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]});
    deploy_requiring(&passes, "two-names", &[&launch_node(&passes, "two-names").await, &spare].map(by_name)).await;
    passes.kubectl(&format!("uncordon {spare}")).await;
    let of_helper = hostname(&passes, &launch_node(&passes, "ownerless").await).await;
    let helper = Workload::new("helper", "ownerless").without_budget().pod_spec("nodeSelector", json!({keys::HOSTNAME_LABEL: of_helper}));
    let metadata = json!({"name": "helper", "namespace": "default"});
    passes
        .apply(&[json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": helper.objects()[0]["spec"]["template"]["spec"]})])
        .await;
    passes.kubectl("wait --for=condition=Ready pod/helper").await;
    let (held, moving) = (["pinned", "two-names"], ["not-in", "ownerless"]);
    join_all(moving.iter().chain(&held).map(|name| passes.restart(by_placeholder(name)))).await;

    passes.until_totals(&moving.map(|name| (name, json!({"success": 1})))).await;
    for name in held {
        assert_eq!((passes.anchor(name).await, passes.outcomes(name).await), (None, json!({})), "{name}");
    }
    passes.kubectl("rollout status deployments").await;
    assert_screens_say(&passes, &["Pod default/pinned-", "selects nodes by name", "Select nodes by another label"]).await;

    println!("{}", passes.operator(&format!("rotate --yes {pinned}")).await.succeeded().said());
    passes.until_totals(&[("pinned", json!({"success": 1}))]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_job_a_custom_daemonset_and_a_label_that_an_agent_sets_hold_no_node() {
    const AGENT_LABEL: &str = "example.com/agent";
    let passes = Passes::quick().await;
    let node = launch_node(&passes, "web").await;
    let old = passes.only_claim("web").await;
    let run_agent = async || passes.kubectl(&format!("label nodes --all --overwrite {AGENT_LABEL}=ready")).await;
    run_agent().await;
    passes.deploy(&Workload::new("app", "web").without_budget().pod_spec("nodeSelector", json!({AGENT_LABEL: "ready"}))).await;
    let pinned = json!({keys::HOSTNAME_LABEL: hostname(&passes, &node).await});
    let pinned = Workload::new("pinned", "web").without_budget().pod_spec("nodeSelector", pinned).objects().remove(0);
    let spec = &pinned["spec"]["template"]["spec"];
    let owner = json!({"apiVersion": "example.com/v1", "kind": "NodeAgent", "name": "agent", "uid": "1", "controller": true});
    let of_agent = json!({"name": "agent", "namespace": "default", "ownerReferences": [owner]});
    let mut template = json!({"metadata": {"labels": {BUSY_LABEL: "true"}}, "spec": spec});
    template["spec"]["restartPolicy"] = json!("Never");
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "job", "namespace": "default"}, "spec": {"template": template}});
    passes.apply(&[json!({"apiVersion": "v1", "kind": "Pod", "metadata": of_agent, "spec": spec}), job]).await;
    passes.wait_for("all four Pods are Ready", async || pods_that_are_ready(&passes, true).await.len() == 4).await;
    passes.restart(by_placeholder("web")).await;

    let drains = async || {
        run_agent().await;
        passes.claim(&old).await.is_none_or(|claim| is_deleting(&claim))
    };
    passes.until("the drain begins", drains).await;
    assert_eq!(passes.count("NodeHeld").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_node_with_a_pinned_helper_is_replaced_if_it_is_annotated_or_requested_but_not_at_its_last_chance() {
    let passes = Passes::quick().await;
    let names = ["annotated", "requested", "last-chance"];
    for name in names {
        let life = if name == "last-chance" { "1h" } else { "720h" };
        passes.launch(&pool(name).expire_after(life).termination_grace_period("30s"), &Workload::new(name, name).without_budget()).await;
        let node = passes.node(&passes.only_claim(name).await).await;
        let selector = json!({keys::HOSTNAME_LABEL: hostname(&passes, &node).await});
        let helper = Workload::new(&format!("{name}-helper"), name).without_budget().pod_spec("nodeSelector", selector);
        passes.deploy(&if name == "annotated" { helper.pod_annotation(keys::MOVE, keys::BY_EVICTION) } else { helper }).await;
    }
    passes.apply(&[by_placeholder("requested"), with_chances("last-chance", 2)]).await;
    passes.restart(by_placeholder("annotated")).await;
    passes.request(&passes.only_claim("requested").await).await;

    let is_replaced = async |name| passes.outcomes(name).await["success"].is_number();
    passes.until("only two are replaced", async || join_all(names.map(is_replaced)).await == [true, true, false]).await;
    passes.until("the third is held", async || !passes.told("NodeHeld", "this one is left to expire").await.is_empty()).await;
    assert_eq!(passes.anchor("last-chance").await, None);
    assert_eq!(passes.told("SafeguardYielded", "A Pod selects its node by name").await.len(), 1);
}
