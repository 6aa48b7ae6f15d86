//! Protected Pods that have opted in, on real Karpenter. `make verify` runs it on the oldest version, too.

use control_plane::{Options, Pool, Workload};
use futures::future::join_all;
use noderotation_core::api::keys;
use serde_json::{Value, json};

use crate::{
    chronicle::Chronicle,
    delivery::kustomizations::{over, with_lines},
    passes::{NAMESPACE, Passes},
    policy::{With, by_placeholder},
    pools::{large, name},
    shell::Pass,
};

const COMPONENT: &str = "components: [noderotation/kustomize/components/drains]";

async fn install_component(passes: &Passes) {
    passes.plane.apply_kustomization(with_lines(over("without-cronjob"), COMPONENT).path()).await.unwrap();
}

fn protected(name: &str) -> Workload {
    large(name, 1).without_budget().pod_annotation(keys::DO_NOT_DISRUPT, "true")
}

fn opted_in(name: &str) -> Workload {
    protected(name).pod_annotation(keys::MOVE, keys::BY_DRAIN)
}

/// A pool of one node, whose name says the rest.
async fn launch(passes: &Passes, name: &str) {
    let pool = Pool::new(name).label("rotate", name).expire_after("720h");
    passes.install(&if name.ends_with("grace") { pool.termination_grace_period("1h") } else { pool }).await;
    let mut workload = if name == "control" { protected(name) } else { opted_in(name) }.objects().remove(0);
    if name.starts_with("stateful") {
        workload["kind"] = "StatefulSet".into();
        workload["spec"]["serviceName"] = name.into();
    }
    passes.apply(&[workload]).await;
    passes.plane.wait_for_claims(name, 1, "Initialized").await.unwrap();
    passes.wait_for("its Pod runs", async || running_pod(passes, name).await.is_some()).await;
}

async fn running_pod(passes: &Passes, app: &str) -> Option<Value> {
    let pods = passes.items(&format!("/api/v1/namespaces/default/pods?labelSelector=app={app}")).await;
    pods.into_iter().find(|pod| pod["status"]["phase"] == "Running" && pod["metadata"]["deletionTimestamp"].is_null())
}

fn is_protected(pod: &Value) -> bool {
    pod["metadata"]["annotations"][keys::DO_NOT_DISRUPT] == "true"
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn they_move_after_the_new_node_is_ready_and_their_successors_are_protected() {
    let passes = Passes::quick().await.with(&["--drains"]);
    let moving = ["deployment", "deployment-grace", "stateful", "stateful-grace"];
    let all = [&moving[..], &["control"]].concat();
    join_all(all.iter().map(|name| launch(&passes, name))).await;
    let before = join_all(all.iter().map(async |name| (passes.only_claim(name).await, running_pod(&passes, name).await.unwrap()))).await;
    let chronicle = Chronicle::begin(&passes.plane);
    join_all(all.iter().map(|name| passes.restart(by_placeholder(name)))).await;

    let are_held = async || passes.told("NodeHeld", "the API server rejects the removal").await.len() == moving.len();
    passes.until("without the role all are held", are_held).await;
    assert_eq!(passes.count("RotationStarted").await, 0);
    install_component(&passes).await;
    passes.until_totals(&moving.map(|name| (name, json!({"success": 1})))).await;

    let history = chronicle.history().await;
    for (pool, (claim, old)) in moving.iter().zip(&before) {
        let new_node = history.surge_node(pool, claim);
        let mut versions = history.of("Pod").filter(|version| version.object["metadata"]["uid"] == old["metadata"]["uid"]);
        assert!(versions.find(|version| !is_protected(&version.object)).unwrap().revision > history.deleted_at(claim), "{pool}");
        passes.wait_for("the successor runs", async || running_pod(&passes, pool).await.is_some()).await;
        let new = running_pod(&passes, pool).await.unwrap();
        assert!(is_protected(&new) && new["spec"]["nodeName"] == new_node, "{new:#}");
    }
    let (claim, control) = &before[moving.len()];
    assert_eq!(passes.only_claim("control").await, *claim);
    assert_eq!(running_pod(&passes, "control").await.unwrap()["metadata"], control["metadata"]);

    consolidation_spares_only_protected_pods(&passes).await;
}

/// The pools may have cheaper nodes from now on.
async fn consolidation_spares_only_protected_pods(passes: &Passes) {
    let pod = name(&running_pod(passes, "stateful").await.unwrap());
    passes.kubectl(&format!("annotate pod {pod} {}-", keys::DO_NOT_DISRUPT)).await;
    let [spared, free] = [passes.only_claim("deployment").await, passes.only_claim("stateful").await];
    let requirements = json!([{"key": keys::CAPACITY_TYPE_LABEL, "operator": "In", "values": ["on-demand", "spot"]}]);
    let disruption = json!({"consolidationPolicy": "WhenEmptyOrUnderutilized", "consolidateAfter": "0s"});
    let patch = json!({"spec": {"disruption": disruption, "template": {"spec": {"requirements": requirements}}}});
    passes.kubectl(&format!("patch nodepool deployment stateful --type=merge --patch={patch}")).await;
    passes.wait_for("the Pod without protection is consolidated", async || passes.claim(&free).await.is_none()).await;
    assert_eq!(passes.only_claim("deployment").await, spared);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_rollback_and_an_abort_leave_them_protected() {
    let passes = Passes::quick().await.with(&["--drains"]);
    install_component(&passes).await;
    let pools = ["late", "aborted"];
    join_all(pools.map(|name| launch(&passes, name))).await;
    passes.plane.hold_new_nodes().unwrap();
    passes.restart(by_placeholder("late").with("surge.readyTimeout", "20s")).await;
    passes.restart(by_placeholder("aborted")).await;
    passes.until("the rotation has begun", async || passes.anchor("aborted").await.is_some()).await;
    passes.operator("abort aborted --yes").await.succeeded();
    passes.until_totals(&pools.map(|name| (name, json!({"failure": 1})))).await;
    for pool in pools {
        assert!(is_protected(&running_pod(&passes, pool).await.unwrap()), "{pool}");
    }
    passes.assert_rights_sufficed();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_token_can_only_remove_the_protection_of_pods_that_opted_in() {
    let passes = Passes::start(Options { karpenter: false, ..Options::default() }).await;
    install_component(&passes).await;
    let pod = |workload: Workload| {
        let mut pod = workload.objects().remove(0)["spec"]["template"].clone();
        json_patch::merge(
            &mut pod,
            &json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": workload.name(), "namespace": "default"}}),
        );
        pod
    };
    passes.apply(&[pod(opted_in("in")), pod(protected("out"))]).await;
    let tries = |pod: &str, flag: &str, more: Value| {
        let mut patch = json!({"metadata": {"annotations": {keys::DO_NOT_DISRUPT: null}}});
        add(&mut patch, more);
        let mut kubectl = passes.plane.kubectl();
        kubectl.args(["patch", "pod", pod, "--dry-run=server", flag, "--patch", &patch.to_string()]);
        Pass::of(kubectl.arg(format!("--as=system:serviceaccount:{NAMESPACE}:noderotation")).output().unwrap())
    };
    let strategic = "--type=strategic";
    passes.wait_for("the policy is in force", async || tries("out", strategic, json!({})).log.contains("must have opted in")).await;
    tries("in", strategic, json!({})).succeeded();
    for more in [
        json!({"metadata": {"annotations": {keys::DO_NOT_DISRUPT: "false"}}}),
        json!({"metadata": {"annotations": {keys::MOVE: null}}}),
        json!({"metadata": {"annotations": {"a": "b"}}}),
        json!({"metadata": {"labels": {"app": "other"}}}),
        json!({"metadata": {"generateName": "other"}}),
        json!({"metadata": {"finalizers": ["example.com/keep"]}}),
        json!({"metadata": {"ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": "none", "uid": "1"}]}}),
        json!({"spec": {"containers": [{"name": "main", "image": "other"}]}}),
        json!({"spec": {"activeDeadlineSeconds": 1}}),
    ] {
        let log = tries("in", strategic, more.clone()).log;
        assert!(log.contains("must not be changed"), "{more}: {log}");
    }
    for subresource in ["status", "resize"] {
        assert_ne!(tries("in", &format!("--subresource={subresource}"), json!({})).code, Some(0), "{subresource}");
    }
    passes.kubectl("label pod out administrators=may").await;
}

/// Merges, and keeps each `null`.
fn add(patch: &mut Value, more: Value) {
    match more {
        Value::Object(fields) => fields.into_iter().for_each(|(field, value)| add(&mut patch[field], value)),
        value => *patch = value,
    }
}
