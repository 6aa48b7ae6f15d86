//! Noisy Pods with a good AMI, on real Karpenter. `make verify` runs it on the oldest version, too.

use chrono::TimeDelta;
use control_plane::Workload;
use noderotation_core::api::time::to_annotation;
use serde_json::{Value, json};

use crate::{
    halts::{new_pods, policy, set_ready},
    passes::Passes,
    policy::now,
    pools::{is_deleting, large, name, pool},
};

/// Reports that the container of a Ready Pod has exited, as a kubelet does.
async fn exit_container(passes: &Passes, pod: &Value) {
    let mut container = pod["status"]["containerStatuses"][0].clone();
    container["restartCount"] = json!(container["restartCount"].as_u64().unwrap() + 1);
    container["lastState"] = json!({"terminated": {"exitCode": 1, "finishedAt": to_annotation(now())}});
    patch_status(passes, &name(pod), json!({"containerStatuses": [container]})).await;
    set_ready(passes, pod, "False").await;
}

async fn patch_status(passes: &Passes, pod: &str, status: Value) {
    passes.kubectl(&format!("patch pod {pod} --subresource=status --type=merge --patch={}", json!({"status": status}))).await;
}

/// Replaces all nodes. After each pass, running Pods that are unready become Ready, and those that `exits` chooses by
/// their age in seconds exit.
async fn replace_all_quietly(passes: &Passes, exits: impl Fn(&Value, i64) -> bool) {
    let make_noise = async || {
        for (pod, age) in new_pods(passes, Default::default()).await {
            let conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
            let is_ready = conditions.into_iter().any(|condition| condition["type"] == "Ready" && condition["status"] == "True");
            match (pod["status"]["phase"] == "Running" && !is_deleting(&pod), is_ready) {
                (true, true) if exits(&pod, age) => exit_container(passes, &pod).await,
                (true, false) => set_ready(passes, &pod, "True").await,
                _ => {}
            }
        }
        let is_watching = passes.pool_annotation("web", "moved-workloads").await.is_some_and(|record| record.contains("watches"));
        passes.count("WorkloadNotBack").await > 0 || (passes.is_restarted("web").await && !is_watching)
    };
    make_noise().await;
    passes.restart(policy()).await;
    passes.until("all nodes are replaced, and their workloads are no longer watched", make_noise).await;
    assert_eq!(passes.told("WorkloadNotBack", "").await, [""; 0]);
    assert_eq!(passes.count("NewNodesBad").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_pod_that_has_been_restarting_for_weeks_holds_no_node() {
    let passes = Passes::quick().await;
    passes.install(&pool("web")).await;
    let mut set = large("web", 4).without_budget().objects().remove(0);
    set["kind"] = json!("StatefulSet");
    set["spec"]["podManagementPolicy"] = json!("Parallel");
    passes.apply(&[set]).await;
    passes.kubectl("wait statefulset web --for=jsonpath={.status.readyReplicas}=4 --timeout=300s").await;
    let mut container = passes.read("/api/v1/namespaces/default/pods/web-2").await["status"]["containerStatuses"][0].take();
    container["restartCount"] = json!(4000);
    let weeks_ago = to_annotation(now() - TimeDelta::weeks(3));
    patch_status(&passes, "web-2", json!({"startTime": weeks_ago, "containerStatuses": [container]})).await;
    let is_due_to_exit = |pod: &Value| {
        let last_exit = pod["status"]["containerStatuses"][0]["lastState"]["terminated"]["finishedAt"].as_str();
        last_exit.is_none_or(|exit| *exit < *to_annotation(now() - TimeDelta::seconds(20)))
    };
    replace_all_quietly(&passes, |pod, age| name(pod) == "web-2" && age > 5 && is_due_to_exit(pod)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn pods_that_exit_once_at_their_start_are_not_reported() {
    let passes = Passes::quick().await;
    passes.install(&pool("web")).await;
    for index in 0..2 {
        passes.deploy(&Workload::new(&format!("web-{index}"), "web").cpu("5").without_budget()).await;
    }
    replace_all_quietly(&passes, |pod, age| age > 3 && pod["status"]["containerStatuses"][0]["restartCount"] == 0).await;
}
