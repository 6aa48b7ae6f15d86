//! The program finds out before a start what the API server refuses or changes. A placeholder that is lost, or that
//! needs GPUs, still gets its Node.
//!
//! Each case has its own pool on one control plane.

use control_plane::Workload;
use futures::future::join_all;
use serde_json::{Value, json};

use crate::{
    admission::{forbid, mutate, rule, surges},
    chronicle::Chronicle,
    passes::{LIMIT, NAMESPACE, OUR_PODS, Passes, annotation},
    placement::{GPU, options},
    policy::once,
    pools::{large, pool},
    shell::Finish,
};

/// Pools with one Node and one Pod of 5 cpus. `turns` has two.
const POOLS: [&str; 6] = ["quota", "kept", "turns", "grown", "lost", "gpu"];

#[tokio::test(flavor = "multi_thread")]
async fn refusals_and_changes_by_the_api_server_are_found_before_a_start() {
    let folder = tempfile::tempdir().unwrap();
    let passes = Passes::start(options(folder.path())).await.with(&["--log-format", "json"]);
    let plane = &passes.plane;
    join_all(POOLS.map(|name| fill(&passes, name))).await;
    let chronicle = Chronicle::begin(plane);

    let quota = passes.only_claim("quota").await;
    passes.apply(&[once("quota")]).await;
    let none = json!({"kind": "ResourceQuota", "apiVersion": "v1", "spec": {"hard": {"pods": "0"}}});
    refuses_the_placeholder(&passes, &quota, none, "exceeded quota: narrow, requested: pods=1, used: pods=0, limited: pods=0").await;
    // The log has the current refusal. The Event has the first one, and isn't repeated.
    passes.told_once("SurgeRefused", "exceeded quota: narrow").await;
    let small = json!({"kind": "LimitRange", "apiVersion": "v1", "spec": {"limits": [{"type": "Container", "max": {"cpu": "1"}}]}});
    refuses_the_placeholder(&passes, &quota, small, "must be less than or equal to cpu limit of 1").await;
    assert_eq!(passes.count("SurgeRefused").await, 1);
    assert_eq!(chronicle.history().await.values("NodePool", "quota", "active-rotation"), [None]);

    let kept = passes.only_claim("kept").await;
    let first = first_in_turn(&passes).await;
    passes.apply(&forbid("kept", rule("DELETE", "karpenter.sh", "nodeclaims"), &format!("oldObject.metadata.name != '{kept}'"))).await;
    passes.apply(&forbid("turns", rule("UPDATE", "karpenter.sh", "nodeclaims"), &format!("object.metadata.name != '{first}'"))).await;
    passes.apply(&adds_an_agent("grown")).await;
    passes.apply(&POOLS.map(once)).await;
    foretold(&passes, "kept by its owner").await;
    foretold(&passes, r#""census":{"eligible":1,"unwritable":1}"#).await;
    grows(&passes).await;

    one_pass_tells_all(&passes, &kept, &first).await;
    carries_the_extended_resource(&passes).await;
    loses_its_placeholder_twice(&passes).await;
    let success = json!({"success": 1});
    passes.until_totals(&["quota", "turns", "grown", "lost", "gpu"].map(|pool| (pool, success.clone()))).await;
    assert_eq!(chronicle.history().await.values("NodePool", "kept", "active-rotation"), [None]);
    assert_eq!(passes.writes_on("nodeclaims", &first), [""; 0], "this NodeClaim can't be written");
    assert!(passes.leftovers().await.contains(&"nodepools turns: noderotation.io/rejections".into()));
    // The record goes with its cause, although the cooldown keeps this NodeClaim waiting.
    passes.kubectl("delete validatingadmissionpolicy turns").await;

    // Karpenter starts again after the attempt has begun. So the new Node is surely newer than the attempt.
    plane.stop_karpenter();
    passes.kubectl("delete validatingadmissionpolicy kept").await;
    passes.until("kept starts", async || passes.anchor("kept").await.is_some()).await;
    plane.start_karpenter().unwrap();
    passes.until_totals(&[("kept", success.clone())]).await;
    let history = chronicle.history().await;
    assert_eq!(history.surge_path("kept"), ["provisioned"; 2]);
    for pool in POOLS {
        let [told, was] = history.surge_path(pool);
        assert_eq!(told, was, "{pool}");
        assert_eq!(history.rotations(pool).len(), 1, "{pool}");
    }
    passes.assert_settled(&POOLS.map(|pool| (pool, success.clone()))).await;
    passes.assert_rights_sufficed();
}

async fn fill(passes: &Passes, name: &str) {
    let workload = match name {
        "gpu" => Workload::new(name, name).device(GPU, 2),
        "turns" => large(name, 2),
        _ => large(name, 1),
    };
    passes.launch(&pool(name), &workload).await;
}

/// The plan of the next pass, with its dry runs and its rights. It must write nothing.
async fn rehearse(passes: &Passes) -> Value {
    let written = passes.writes().len();
    let pass = passes.with_its_rights("plan --rehearse -o json").finish().await.succeeded();
    assert_eq!(passes.writes().split_off(written), [""; 0], "a rehearsal writes nothing");
    serde_json::from_str(&pass.stdout).unwrap()
}

/// Waits until a plan contains these words. A new admission rule takes a moment to work.
pub async fn foretold(passes: &Passes, words: &str) {
    passes.wait_for(&format!("a rehearsal says {words:?}"), async || rehearse(passes).await.to_string().contains(words)).await;
}

/// An object in the program's namespace makes the API server refuse the placeholder. Nothing starts, and the answer of
/// the API server is reported.
async fn refuses_the_placeholder(passes: &Passes, claim: &str, mut narrow: Value, words: &str) {
    narrow["metadata"] = json!({"name": "narrow", "namespace": NAMESPACE});
    passes.apply(&[narrow.clone()]).await;
    foretold(passes, words).await;
    let before = passes.marks(claim).await;
    let written = passes.writes().len();
    for pass in passes.idle(2).await {
        pass.assert_step("quota", "gated", &format!("no rotation can start (refused): The rotation of NodeClaim {claim} can't start, "));
        pass.assert_step("quota", "gated", words);
    }
    untouched(passes, written, &[claim]).await;
    assert_eq!(passes.marks(claim).await, before);
    assert_eq!(passes.placeholders().await, [""; 0]);
    passes.kubectl(&format!("delete resourcequotas,limitranges --all -n {NAMESPACE}")).await;
}

/// Checks that since then nothing was written to these NodeClaims, their Nodes and their placeholders, except
/// the taint of a due Node.
pub async fn untouched(passes: &Passes, written: usize, claims: &[&str]) {
    let mut writes = passes.writes().split_off(written);
    let mut names = Vec::new();
    for claim in claims {
        let node = passes.node(claim).await;
        let taints = passes.kubectl(&format!("get node {node} -o jsonpath={{.spec.taints[*].key}}")).await;
        let first_patch = writes.iter().position(|write| *write == format!("patch nodes {node}"));
        if let Some(index) = first_patch
            && taints.contains("noderotation.io/due")
        {
            writes.remove(index);
        }
        names.extend([format!(" nodeclaims {claim}"), format!(" nodes {node}"), format!("pods noderotation-surge-{claim}")]);
    }
    writes.retain(|write| names.iter().any(|name| write.ends_with(name)));
    assert_eq!(writes, [""; 0]);
}

/// The NodeClaim of `turns` that is replaced first.
async fn first_in_turn(passes: &Passes) -> String {
    passes.apply(&[once("turns")]).await;
    let plan = rehearse(passes).await;
    let turns = plan["pools"].as_array().unwrap().iter().find(|pool| pool["name"] == "turns").unwrap();
    turns["candidates"][0]["claim"].as_str().unwrap().to_owned()
}

/// Adds a second container to every placeholder of a pool, as a service mesh does.
fn adds_an_agent(pool: &str) -> [Value; 2] {
    let agent = "[JSONPatch{op: 'add', path: '/spec/containers/-', value: Object.spec.containers{\
        name: 'agent', image: 'registry.invalid/agent', \
        resources: Object.spec.containers.resources{requests: {'cpu': '500m'}}, \
        securityContext: Object.spec.containers.securityContext{allowPrivilegeEscalation: false, \
        capabilities: Object.spec.containers.securityContext.capabilities{drop: ['ALL']}}}}]";
    mutate(pool, "pods", &surges(pool), agent)
}

/// Waits until a new Pod with such a name gets the second container.
async fn grows(passes: &Passes) {
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "noderotation-surge-grown-probe", "namespace": "default"},
        "spec": {"containers": [{"name": "main", "image": "registry.invalid/pause"}]},
    });
    let grown =
        async || Ok(passes.plane.admits("/api/v1/namespaces/default/pods", &pod).await?["spec"]["containers"][1]["name"] == "agent");
    passes.plane.wait_for("a Pod gets an agent", LIMIT, grown).await.unwrap();
}

/// In one pass, `kept` starts nothing. `turns` leaves out the NodeClaim that can't be written. `grown` starts, and
/// reports the second container. `quota` starts, because its namespace now has room.
async fn one_pass_tells_all(passes: &Passes, kept: &str, first: &str) {
    let before = passes.marks(kept).await;
    let written = passes.writes().len();
    let pass = passes.good_pass().await;
    for pool in ["quota", "turns", "grown", "lost", "gpu"] {
        assert_eq!(pass.summary(pool)["action"], "start", "{}", pass.log);
    }
    let turns = pass.summary("turns");
    assert_eq!(turns["census"], "unwritable 1, eligible 1", "{turns}");
    let anchor = passes.anchor("turns").await.unwrap();
    assert_ne!(anchor, first, "the next candidate is taken");

    let refused = pass.summary("kept");
    assert_eq!(refused["action"], "gated", "{refused}");
    untouched(passes, written, &[kept, first]).await;
    assert_eq!(passes.marks(kept).await, before);
    let told = passes.told_once("DeleteRefused", kept).await;
    assert!(told.contains("delete, so that Karpenter drains the node: ") && told.contains("kept by its owner"), "{told:?}");

    let grown = passes.told_once("SurgeMutated", "").await;
    assert!(
        grown.starts_with("An admission controller changes the placeholder") && grown.ends_with(": cpu: 5 sent, 5500m returned"),
        "{grown:?}"
    );
}

/// A kubelet refuses the placeholder, and then a Pod of somebody else preempts it. Each time it is created again, in
/// the same attempt.
async fn loses_its_placeholder_twice(passes: &Passes) {
    let claim = passes.anchor("lost").await.unwrap();
    let placeholder = format!("noderotation-surge-{claim}");
    let started = annotation(&passes.claim(&claim).await.unwrap(), "started-at").unwrap();
    let uid = async || passes.read(&format!("{OUR_PODS}/{placeholder}")).await["metadata"]["uid"].clone();
    let mut uids = vec![uid().await];
    // kwok would overwrite the refusal if it were just starting the Pod.
    passes.kubectl(&format!("wait pod {placeholder} -n {NAMESPACE} --for=condition=Ready --timeout=5m")).await;
    let refused = json!({"status": {"phase": "Failed", "reason": "OutOfcpu", "message": "Node didn't have enough resource: cpu"}});
    let arguments =
        ["patch", "pod", &placeholder, "-n", NAMESPACE, "--subresource=status", "--type=merge", "--patch", &refused.to_string()];
    passes.plane.run_kubectl(&arguments, "").await.unwrap();
    passes.good_pass().await.assert_step("lost", "await-surge", "OutOfcpu");
    uids.push(uid().await);

    passes.kubectl(&format!("delete pod {placeholder} -n {NAMESPACE}")).await;
    let pass = passes.good_pass().await;
    assert_eq!(pass.summary("lost")["action"], "await-surge", "{}", pass.log);
    uids.push(uid().await);
    uids.dedup();
    assert_eq!(uids.len(), 3, "{uids:?}");
    let claim = passes.claim(&claim).await.unwrap();
    assert_eq!(annotation(&claim, "started-at"), Some(started), "the same attempt");
    assert_eq!(annotation(&claim, "retry-count"), None);
}

/// The API server accepts an extended resource only if its limit equals its request.
async fn carries_the_extended_resource(passes: &Passes) {
    let pod = passes.read(&format!("{OUR_PODS}/noderotation-surge-{}", passes.anchor("gpu").await.unwrap())).await;
    let resources = &pod["spec"]["containers"][0]["resources"];
    assert_eq!([&resources["requests"][GPU], &resources["limits"][GPU]], ["2", "2"], "{resources}");
    assert_eq!([&resources["requests"]["cpu"], &resources["limits"]["cpu"]], [&json!("1"), &Value::Null], "{resources}");
}
