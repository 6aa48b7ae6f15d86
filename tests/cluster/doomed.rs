//! Rotations that can't end well, each in a pool of its own, beside a pool without anything special.

use control_plane::{BUSY_LABEL, Pool, Workload};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::{
    passes::Passes,
    policy::{With, policy, with_chances},
    pools::{is_deleting, large},
};

const POOLS: [&str; 7] = ["control", "tainted", "local", "jobs", "bare", "worker", "primary"];

fn pool(name: &str, expire_after: &str) -> Pool {
    Pool::new(name).label("rotate", name).expire_after(expire_after).budget("0")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_rotation_that_cannot_end_well_buys_no_node_and_fails_no_pool() {
    let passes = Passes::quick().await;
    let old: [String; 7] = join_all(POOLS.map(|name| fill(&passes, name))).await.try_into().unwrap();
    let [_, tainted, local, jobs, _, worker, primary] = &old;
    let chances = |name| if ["jobs", "primary"].contains(&name) { 2 } else { 1000 };
    passes.apply(&POOLS.map(|name| with_chances(name, chances(name)))).await;
    let once = |name| (name, json!({"success": 1}));
    passes.until_totals(&["control", "tainted", "bare"].map(once)).await;
    passes.until("the node of the Job drains", async || is_deleting(&passes.claim(jobs).await.unwrap())).await;

    for (claim, reason, words) in [
        (tainted, "PodFitsNoNewNode", "doesn't tolerate the taint team:NoSchedule"),
        (local, "NodeHeld", "PersistentVolume local is local to the node"),
        (worker, "NodeHeld", "terminating since"),
    ] {
        assert!(passes.told(reason, claim).await.concat().contains(words), "{claim}: {:?}", passes.events().await);
        assert_eq!(passes.writes_on("nodeclaims", claim), [""; 0]);
    }
    assert_eq!(passes.told("PodNotRecreated", "default/alone").await.len(), 1);
    assert_eq!(passes.marks(primary).await["unschedulable"], true);
    assert_eq!(passes.writes_on("pods", &format!("noderotation-surge-{primary}")), [""; 0]);
    let job = "get pods -l job-name=work -o jsonpath={.items[*].status.phase}{.items[*].metadata.deletionTimestamp}";
    assert_eq!(passes.kubectl(job).await, "Running");

    // The work is done, and the database's operator has seen the cordon.
    passes.kubectl(&format!("label pods -l {BUSY_LABEL} {BUSY_LABEL}-")).await;
    passes.kubectl("delete poddisruptionbudget primary").await;
    passes.until_totals(&["jobs", "worker", "primary"].map(once)).await;
    passes.assert_settled(&[once("tainted"), ("local", json!({}))]).await;
    // That check has suspended them. Each step below applies its own.
    passes.kubectl("delete rotationpolicies --all").await;

    left_to_expire(&passes, local).await;
    no_launches(&passes).await;
    passes.assert_rights_sufficed();
    without_the_right_to_read_volumes(&passes).await;
}

/// Creates a pool with a node that is due, and returns its NodeClaim. Later nodes are not due.
async fn fill(passes: &Passes, name: &str) -> String {
    passes.launch(&pool(name, "1h"), &large(name, 1).max_unavailable(u32::from(name != "primary"))).await;
    let claim = passes.only_claim(name).await;
    let objects = special(name, &passes.marks(&claim).await["labels"]["kubernetes.io/hostname"]);
    if !objects.is_empty() {
        passes.apply(&objects).await;
        passes.plane.wait_for_pods(&Workload::new(&format!("{name}-special"), name)).await.unwrap();
    }
    let mut later = pool(name, "720h");
    match name {
        "tainted" => later = later.node_spec("taints", json!([{"key": "team", "effect": "NoSchedule"}])),
        "worker" => drop(passes.kubectl("scale deployment worker-special --replicas=0").await),
        _ => {}
    }
    passes.install(&later).await;
    claim
}

/// The Pod that makes a pool special, with its other objects.
fn special(name: &str, hostname: &Value) -> Vec<Value> {
    let workload = Workload::new(&format!("{name}-special"), name).without_budget();
    let mut deployment = workload.objects().remove(0);
    let pod = &mut deployment["spec"]["template"];
    match name {
        // It gets a node of its own, which is younger.
        "tainted" => workload.cpu("5").tolerates("team").objects(),
        "bare" => {
            pod["metadata"]["name"] = json!("alone");
            pod["metadata"]["namespace"] = json!("default");
            vec![json!({"apiVersion": "v1", "kind": "Pod", "metadata": pod["metadata"], "spec": pod["spec"]})]
        }
        "jobs" => {
            pod["metadata"]["labels"][BUSY_LABEL] = json!("true");
            pod["metadata"]["annotations"] = json!({"karpenter.sh/do-not-disrupt": "true"});
            pod["spec"]["restartPolicy"] = json!("Never");
            vec![
                json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "work", "namespace": "default"}, "spec": {"template": pod}}),
            ]
        }
        "worker" => {
            pod["metadata"]["labels"][BUSY_LABEL] = json!("true");
            pod["spec"]["terminationGracePeriodSeconds"] = json!(43200);
            vec![deployment]
        }
        "local" => {
            pod["spec"]["volumes"] = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "local"}}]);
            let term = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [hostname]}]});
            crate::placement::volume("local", &term).into_iter().chain([deployment]).collect()
        }
        _ => Vec::new(),
    }
}

fn hasty(name: &str) -> Value {
    policy(name).with("surge.readyTimeout", "5s").with("surge.retryBackoff", "1s")
}

/// A node with a local volume gets no attempt at its last chance: its hour of life is shorter than the default `drainTimeout`.
async fn left_to_expire(passes: &Passes, claim: &str) {
    let before = passes.marks(claim).await;
    passes.apply(&[hasty("local")]).await;

    assert!(passes.idle(3).await.iter().all(|pass| pass.log.contains("this one is left to expire")));
    assert_eq!(passes.writes_on("nodeclaims", claim), [""; 0]);
    passes.kubectl("delete rotationpolicy local").await;
    assert_eq!((passes.outcomes("local").await, passes.pool_annotation("local", "last-failure-at").await), (json!({}), None));
    assert_eq!((passes.marks(claim).await, passes.only_claim("local").await.as_str()), (before, claim));
}

/// Karpenter is down. After their first failures, three pools try one at a time.
async fn no_launches(passes: &Passes) {
    let pools = ["control", "bare", "primary"];
    passes.plane.stop_karpenter();
    passes.apply(&pools.map(hasty)).await;
    passes.until("one pool tries for all", async || passes.count("NoLaunches").await > 0).await;
    let in_flight = async || join_all(pools.map(|pool| passes.anchor(pool))).await.into_iter().flatten().count();
    passes.until("the first attempts are over", async || in_flight().await == 0).await;
    passes.idle(1).await;
    assert_eq!(in_flight().await, 1);
    passes.kubectl("delete rotationpolicies control bare primary").await;
    passes.idle(1).await;
    passes.plane.start_karpenter().unwrap();
}

/// With the role of an earlier release, the first Pod loses its node, and the pool stops.
async fn without_the_right_to_read_volumes(passes: &Passes) {
    passes.revoke("persistentvolumeclaims").await;
    passes.apply(&[hasty("local").with("surge.readyTimeout", "3m").with("surge.settleTimeout", "0s")]).await;
    passes.until_totals(&[("local", json!({"success": 1}))]).await;
    let log = passes.pass().await.log;
    assert!(log.contains("no rotation can start (pod-stranded): Pod default/local-special"), "{log}");
}
