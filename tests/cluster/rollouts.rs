//! Deployments that move by a rollout, on real Karpenter. `make verify` runs it on the oldest version, too.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use control_plane::{NEVER_READY_LABEL, Options, Workload, api, follow};
use futures::future::join_all;
use noderotation_core::api::keys;
use serde_json::{Value, json};

use crate::{
    admission::mutate,
    chronicle::Chronicle,
    delivery::{
        cronjob::impersonating,
        kustomizations::{over, with_lines},
    },
    deploy_tools::Tool,
    passes::{NAMESPACE, Passes},
    policy::{With, by_placeholder},
    pools::{name, pool},
    shell::{Finish, Pass, program},
};

mod best_effort;
mod failed;
mod reservation;

pub const COMPONENT: &str = "components: [noderotation/kustomize/components/rollouts]";

pub async fn start(options: Options) -> Passes {
    let passes = Passes::start(options).await.with(&["--rollouts"]);
    passes.plane.apply_kustomization(with_lines(over("without-cronjob"), COMPONENT).path()).await.unwrap();
    passes
}

fn single(name: &str, pool: &str) -> Workload {
    Workload::new(name, pool).pod_annotation(keys::MOVE, keys::BY_ROLLOUT).without_budget()
}

async fn deployment(passes: &Passes, name: &str) -> Value {
    passes.read(&format!("/apis/apps/v1/namespaces/default/deployments/{name}")).await
}

pub async fn moved_at(passes: &Passes, name: &str) -> Option<String> {
    deployment(passes, name).await["spec"]["template"]["metadata"]["annotations"][keys::MOVED_AT].as_str().map(str::to_owned)
}

/// The Services that have been without a ready address.
pub struct Gaps(Arc<Mutex<BTreeSet<String>>>, tokio::task::JoinHandle<()>);

impl Gaps {
    /// Gives each workload a Service, and watches their EndpointSlices once they have an address.
    pub async fn watch(passes: &Passes, workloads: &[Workload]) -> Self {
        let service = |workload: &Workload| {
            let spec = json!({"selector": {"app": workload.name()}, "ports": [{"port": 80}]});
            json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": workload.name(), "namespace": "default"}, "spec": spec})
        };
        passes.apply(&Vec::from_iter(workloads.iter().map(service))).await;
        let is_ready = |slice: &Value| slice["endpoints"].as_array().into_iter().flatten().any(|end| end["conditions"]["ready"] == true);
        let path = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices?labelSelector=kubernetes.io/service-name!=kubernetes";
        let all_are_ready = async || passes.items(path).await.iter().filter(|slice| is_ready(slice)).count() == workloads.len();
        passes.wait_for("each Service has a ready address", all_are_ready).await;

        let gaps = Arc::new(Mutex::new(BTreeSet::new()));
        let (found, mut ready) = (Arc::clone(&gaps), BTreeMap::new());
        let following = follow(api(passes.plane.client(), "discovery.k8s.io/v1", "EndpointSlice", Some("default")), move |slice, gone| {
            let slice = json!(slice);
            let service = slice["metadata"]["labels"]["kubernetes.io/service-name"].as_str().unwrap().to_owned();
            ready.insert((service.clone(), name(&slice)), !gone && is_ready(&slice));
            if service != "kubernetes" && !ready.iter().any(|((of, _), is_ready)| *of == service && *is_ready) {
                found.lock().unwrap().insert(service);
            }
        });
        Self(gaps, tokio::spawn(async { panic!("{:?}", following.await) }))
    }

    pub fn end(self) -> Vec<String> {
        assert!(!self.1.is_finished());
        self.1.abort();
        self.0.lock().unwrap().iter().cloned().collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn no_workload_that_opted_in_is_ever_without_a_ready_address() {
    let passes = start(Options { pod_ready_delay: Duration::from_secs(3), ..Options::default() }).await;
    passes.install(&pool("web")).await;
    let budgeted = |index| single(&format!("budget-{index}"), "web").cpu("5").max_unavailable(0);
    let free = |index| single(&format!("free-{index}"), "web");
    let control = Workload::new("control", "web").cpu("500m").without_budget();
    let workloads = Vec::from_iter((0..3).map(budgeted).chain((0..2).map(free)).chain([control]));
    join_all(workloads.iter().map(|workload| passes.deploy(workload))).await;
    let gaps = Gaps::watch(&passes, &workloads).await;
    let chronicle = Chronicle::begin(&passes.plane);
    passes.restart(by_placeholder("web")).await;
    passes.until_totals(&[("web", json!({"success": 3}))]).await;

    assert_eq!(gaps.end(), ["control"]);
    assert_eq!(chronicle.history().await.claims("web").len(), 6);
    assert_eq!(passes.told("RolloutSkipped", "").await, [""; 0]);
    passes.assert_rights_sufficed();
}

/// Each case has a pool of one node. No new Pod becomes Ready, until its case says so.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn whatever_happens_during_a_rollout_the_old_pod_serves_until_a_new_one_does() {
    let passes = start(Options { pod_ready_delay: Duration::ZERO, ..Options::default() }).await.with(&["--scheduled"]);
    let cases = ["never", "deployed", "broken", "scaled", "frozen", "aborted"];
    let workloads = cases.map(|name| single(name, name).cpu("5"));
    join_all(cases.iter().zip(&workloads).map(async |(name, workload)| passes.launch(&pool(name), workload).await)).await;
    let gaps = Gaps::watch(&passes, &workloads).await;
    let label = NEVER_READY_LABEL.replace('/', "~1");
    let spoil = format!("[JSONPatch{{op: 'add', path: '/metadata/labels/{label}', value: 'true'}}]");
    passes.apply(&mutate("never-ready", "pods", "request.namespace == 'default'", &spoil)).await;
    passes.wait_for("new Pods are spoilt", async || crate::recovery::are_new_pods_spoilt(&passes).await).await;
    let policy = |name| by_placeholder(name).with("surge.readyTimeout", "60s").with("surge.retryBackoff", "1s");
    passes.apply(&cases.map(policy)).await;
    passes.request("--all").await;
    let mut waiting = cases.to_vec();
    let all_have_happened = async || {
        for case in std::mem::take(&mut waiting) {
            match moved_at(&passes, case).await {
                Some(_) => happen(&passes, case).await,
                None => waiting.push(case),
            }
        }
        waiting.is_empty()
    };
    passes.until("each rollout has begun", all_have_happened).await;
    let heal = format!("label pods -l app=deployed {NEVER_READY_LABEL}-");
    let both_have_moved = async || {
        for app in ["deployed", "scaled"] {
            passes.kubectl(&heal.replace("deployed", app)).await;
        }
        passes.totals("deployed").await["success"] == 1 && passes.totals("scaled").await["success"] == 1
    };
    passes.until("the healthy ones have moved", both_have_moved).await;
    passes.until_totals(&["never", "broken", "frozen", "aborted"].map(|name| (name, json!({"failure": 1})))).await;
    let are_held = async || passes.told("NodeHeld", "produced no Ready Pod").await.len() == 2;
    passes.until("the retries leave both nodes alone", are_held).await;

    assert_eq!(gaps.end(), [""; 0]);
    let are_restored = join_all(["never", "frozen", "aborted", "broken"].map(async |name| moved_at(&passes, name).await.is_none())).await;
    assert_eq!(are_restored, [true, true, true, false]);
    let failed = passes.told_about("never").await;
    assert!(failed.contains(&"RolloutFailed".into()), "{failed:?}");
    passes.told_once("RotationFailed", "Deployment default/never keeps its old Pod, because its new Pod never-").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn an_operator_who_may_not_patch_deployments_aborts_and_learns_that_the_rollout_continues() {
    let passes = start(Options { pod_ready_delay: Duration::ZERO, ..Options::default() }).await.with(&["--scheduled"]);
    passes.plane.apply_kustomization(over("overlays/people").path()).await.unwrap();
    passes.launch(&pool("web"), &single("web", "web").cpu("5")).await;
    crate::recovery::spoil_new_pods_if(&passes, "request.namespace == 'default'").await;
    passes.restart(by_placeholder("web").with("surge.retryBackoff", "1s")).await;
    passes.until("the rollout has begun", async || moved_at(&passes, "web").await.is_some()).await;

    let operator = impersonating(&passes.plane, "noderotation:operators");
    let said = program(&operator, "abort web --yes").finish().await.succeeded().said();
    assert!(said.contains("The rollout of default/web continues, and holds the node"), "{said}");
    assert_eq!((passes.anchor("web").await, moved_at(&passes, "web").await.is_some()), (None, true));
    passes.until("the node is held", async || passes.count("NodeHeld").await > 0).await;
}

async fn happen(passes: &Passes, case: &str) {
    match case {
        "deployed" | "broken" => drop(passes.kubectl(&format!("set env deployment/{case} VERSION=2")).await),
        "scaled" => drop(passes.kubectl("scale deployment scaled --replicas=2").await),
        "frozen" => drop(passes.operator("freeze frozen --for 1h --yes").await.succeeded()),
        "aborted" => {
            passes.operator("abort aborted --yes").await.succeeded();
            passes.operator("freeze aborted --for 1h --yes").await.succeeded();
        }
        _ => {}
    }
}

fn stamp() -> Value {
    json!({"spec": {"template": {"metadata": {"annotations": {keys::MOVED_AT: "now"}}}}})
}

fn patch_as(passes: &Passes, account: &str, deployment: &str, patch: &Value, flag: &str) -> Pass {
    let mut kubectl = passes.plane.kubectl();
    kubectl.args(["patch", "deployment", deployment, "--type=merge", flag, "--patch", &patch.to_string()]);
    Pass::of(kubectl.arg(format!("--as=system:serviceaccount:{NAMESPACE}:{account}")).output().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_next_deploy_of_the_same_manifest_starts_no_rollout() {
    let passes = start(Options { karpenter: false, ..Options::default() }).await;
    for (index, tool) in [Tool::ClientSide, Tool::ServerSide, Tool::Helm3, Tool::Helm4].into_iter().enumerate() {
        let name = format!("app-{index}");
        let manifest = single(&name, "none").objects().remove(0);
        tool.apply(&passes.plane, &manifest).succeeded();
        patch_as(&passes, "noderotation", &name, &stamp(), "--field-manager=noderotation").succeeded();
        let before = deployment(&passes, &name).await["spec"]["template"].clone();
        tool.apply(&passes.plane, &manifest).succeeded();
        assert_eq!(deployment(&passes, &name).await["spec"]["template"], before, "{tool:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_token_can_change_only_our_annotation_on_deployments_that_opted_in_under_any_name() {
    let passes = start(Options { karpenter: false, ..Options::default() }).await;
    let renamed = json!({"kind": "ClusterRoleBinding", "apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": "renamed"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "noderotation-rollouts"},
        "subjects": [{"kind": "ServiceAccount", "name": "renamed", "namespace": NAMESPACE}]});
    passes.apply(&[single("in", "none").objects(), Workload::new("out", "none").objects(), vec![renamed]].concat()).await;
    let template = |patch: Value| json!({"spec": {"template": patch}});
    let others = [
        json!({"spec": {"replicas": 0}}),
        json!({"spec": {"paused": true}}),
        json!({"spec": {"strategy": {"type": "Recreate", "rollingUpdate": null}}}),
        json!({"metadata": {"labels": {"a": "b"}}}),
        json!({"metadata": {"annotations": {keys::MOVED_AT: "now"}}}),
        json!({"metadata": {"finalizers": ["example.com/keep"]}}),
        json!({"metadata": {"ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": "none", "uid": "1"}]}}),
        template(json!({"metadata": {"labels": {"a": "b"}}})),
        template(json!({"metadata": {"annotations": {"a": "b"}}})),
        template(json!({"metadata": {"annotations": {keys::MOVE: null}}})),
        template(json!({"spec": {"containers": [{"name": "main", "image": "other"}]}})),
    ];
    for account in ["noderotation", "renamed"] {
        let tries = |name, patch: &Value| patch_as(&passes, account, name, patch, "--dry-run=server");
        passes.wait_for("the policy is in force", async || tries("out", &stamp()).log.contains("must have opted in")).await;
        tries("in", &stamp()).succeeded();
        for patch in &others {
            let log = tries("in", patch).log;
            assert!(log.contains("must not be changed"), "{account}, {patch}: {log}");
        }
    }
    passes.kubectl("scale deployment out --replicas=0").await;
    passes.kubectl("set env deployment/out VERSION=2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_label_gives_the_token_only_the_rolling_deployments_of_its_namespace_that_have_not_opted_out() {
    let passes = start(Options { karpenter: false, ..Options::default() }).await;
    let plain = |name| Workload::new(name, "none").without_budget();
    let annotated = |way| plain(way).pod_annotation(keys::MOVE, way).objects();
    let mut recreated = plain("recreated").objects();
    recreated[0]["spec"]["strategy"] = json!({"type": "Recreate"});
    passes.apply(&[plain("plain").objects(), annotated(keys::BY_EVICTION), annotated(keys::BY_DRAIN), recreated].concat()).await;
    let tries = |name, patch: &Value| patch_as(&passes, "noderotation", name, patch, "--dry-run=server").log;
    let is_refused = |name| tries(name, &stamp()).contains("must have opted in");
    passes.kubectl("label namespace kube-system noderotation.io/move=rollout").await;
    passes.wait_for("the label of another namespace doesn't count", async || is_refused("plain")).await;

    let mut kubectl = passes.plane.kubectl();
    kubectl.args(["label", "namespace", "default", "noderotation.io/move=rollout"]);
    let labelled = Pass::of(kubectl.arg(format!("--as=system:serviceaccount:{NAMESPACE}:noderotation")).output().unwrap());
    assert!(labelled.log.contains("forbidden"), "{}", labelled.log);

    passes.kubectl("label namespace default noderotation.io/move=rollout").await;
    passes.wait_for("the label counts", async || !is_refused("plain")).await;
    patch_as(&passes, "noderotation", "plain", &stamp(), "--dry-run=server").succeeded();
    assert!(is_refused(keys::BY_EVICTION) && is_refused(keys::BY_DRAIN));
    assert!(tries("recreated", &stamp()).contains("must be RollingUpdate"));
    let opting_in = json!({"spec": {"template": {"metadata": {"annotations": {keys::MOVE: keys::BY_ROLLOUT}}}}});
    assert!(tries(keys::BY_EVICTION, &opting_in).contains("must have opted in"));
    for patch in [opting_in, json!({"spec": {"replicas": 0}})] {
        assert!(tries("plain", &patch).contains("must not be changed"), "{patch}");
    }
}

/// One node has ten Deployments, of which one has three replicas and one gets no Ready Pod any more. Another node is full
/// with one that opted out.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn in_a_labelled_namespace_one_rollout_of_ten_fails_and_the_rest_goes_on() {
    let passes = start(Options { pod_ready_delay: Duration::from_secs(2), ..Options::default() }).await;
    let plain = |name: &str, cpu| Workload::new(name, "web").cpu(cpu).without_budget();
    let mut workloads = vec![plain("broken", "5")];
    passes.launch(&pool("web"), &workloads[0]).await;
    workloads.extend((1..10).map(|index| plain(&format!("app-{index}"), "100m").replicas(if index == 1 { 3 } else { 1 })));
    join_all(workloads[1..].iter().map(|workload| passes.deploy(workload))).await;
    let first = name(&passes.claims("web").await[0]);
    workloads.push(plain("evicted", "7850m").pod_annotation(keys::MOVE, keys::BY_EVICTION));
    passes.deploy(&workloads[10]).await;
    passes.kubectl("label namespace default noderotation.io/move=rollout").await;
    crate::recovery::spoil_new_pods_if(&passes, "object.metadata.?labels.?app.orValue('') in ['broken', 'probe']").await;
    let broken_pods =
        async || Vec::from_iter(passes.items("/api/v1/namespaces/default/pods?labelSelector=app=broken").await.iter().map(name));
    let old_pod = broken_pods().await;
    let forecast = passes.told_as_json("simulate --from-cluster --rollouts --days 4 --expire-after 72h").await;
    assert_eq!(forecast["pools"][0]["with"]["podsDownInside"], 1, "{forecast}");
    let gaps = Gaps::watch(&passes, &workloads).await;

    let policy = by_placeholder("web").with("surge.readyTimeout", "60s").with("surge.failurePause", "0s").with("surge.retryBackoff", "1s");
    passes.restart(policy).await;
    passes.until_totals(&[("web", json!({"success": 1, "failure": 1}))]).await;
    passes.until("the node is held", async || !passes.told("NodeHeld", "produced no Ready Pod").await.is_empty()).await;

    assert_eq!(gaps.end(), ["evicted"]);
    assert_eq!((broken_pods().await, moved_at(&passes, "broken").await), (old_pod, None));
    assert!(passes.claims("web").await.iter().any(|claim| name(claim) == first));
    for workload in &workloads[1..10] {
        let revision = &deployment(&passes, workload.name()).await["metadata"]["annotations"]["deployment.kubernetes.io/revision"];
        assert_eq!(revision, "2", "{}", workload.name());
    }
    assert_eq!(passes.told("RolloutSkipped", "").await, [""; 0]);
    passes.assert_rights_sufficed();
}
