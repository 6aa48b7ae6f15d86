//! Installs the manifests on a real API server. The CronJob controller creates a Job, and that creates a Pod, which
//! admission must accept. The program then runs with the arguments and environment of this Pod, until a node is
//! replaced.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use control_plane::{ControlPlane, Options, Pool, Pushgateway, one_in};
use noderotation_core::api::keys::PROGRAM;
use serde_json::{Value, json};

use super::{
    admission::refused_as,
    gitops,
    kustomizations::{COMPONENTS, composed, monitoring_crds, with_lines},
    list, root,
};
use crate::{
    passes::{CADENCE, NAMESPACE, OUR_PODS, Passes, assert_has},
    policy::policy,
    pools::pool,
    shell::{Finish, program, program_under_test},
};

#[tokio::test(flavor = "multi_thread")]
async fn the_shipped_manifests_are_accepted_and_their_pods_rotate_nodes() {
    let (passes, gateway) = tokio::join!(Passes::quick(), Pushgateway::start());
    let gateway = gateway.unwrap();
    monitoring_crds(&passes.plane).await;
    let all = composed(&COMPONENTS);

    let pool = pool("web").limits(json!({"cpu": "100"}));
    passes.plane.part_filled_fleet(&pool, 1).await.unwrap();
    super::admission::a_stolen_token_can_only_make_the_changes_of_a_pass(&passes.plane).await;
    passes.apply(&[policy("web")]).await;
    let overlay = |name: &str| root().join("kustomize/overlays").join(name);
    let folders: [PathBuf; 4] = [root().join("kustomize/base"), overlay("eks-auto-mode"), overlay("pushgateway"), all.path().into()];
    for (number, folder) in folders.iter().enumerate().step_by(one_in(3)) {
        println!("{}", folder.display());
        passes.plane.apply_kustomization(folder).await.unwrap();
        // The first Job starts by its schedule, at the full minute. The others start by hand, to save time.
        let job = format!("by-hand-{number}");
        if number > 0 {
            let from = format!("--from=cronjob/{PROGRAM}");
            passes.kubectl(&format!("create job {job} {from} --namespace {NAMESPACE}")).await;
        }
        let pod = started(&passes.plane, if number > 0 { &job } else { PROGRAM }).await;
        as_designed(&passes.plane, &pod).await;
        played(&passes, &gateway, &pod).await;
    }
    let metrics = gateway.metrics().await.unwrap();
    assert!(metrics.lines().any(|line| line.starts_with("noderotation_candidates{cluster=\"blue\"")), "{metrics}");
    with_a_prefix_in_another_namespace(&passes, &gateway).await;
}

async fn with_a_prefix_in_another_namespace(passes: &Passes, gateway: &Pushgateway) {
    let plane = &passes.plane;
    passes.kubectl("delete priorityclass/noderotation-surge validatingadmissionpolicybinding/noderotation").await;
    plane.apply_kustomization(with_lines(composed(&COMPONENTS), "namespace: ops\nnamePrefix: eu-").path()).await.unwrap();
    passes.kubectl("create job elsewhere --from=cronjob/eu-noderotation --namespace=ops").await;
    let (pod, told) = (started(plane, "elsewhere").await, passes.count("RotationCompleted").await);
    assert_eq!(pushgateway(&environment(&pod)).unwrap(), "http://eu-noderotation-pushgateway.ops.svc:9091");
    played(passes, gateway, &pod).await;
    assert_eq!(passes.count("RotationCompleted").await, told + 1);
    refused_as(plane, &["--as=system:serviceaccount:ops:eu-noderotation"], &["label", "nodepool", "web", "a=b"], "", "must not be changed")
        .await;
    // A GitOps tool with a similar name is no pass.
    let tool = ["label", "nodepool", "web", "a=b", "--as=system:serviceaccount:ops:deploy-noderotation", "--as-group=system:masters"];
    plane.run_kubectl(&tool, "").await.unwrap();
}

fn environment(pod: &Value) -> BTreeMap<&str, &str> {
    // No Secret exists here.
    let is_set = |variable: &&Value| variable["valueFrom"]["secretKeyRef"]["optional"] != true;
    let variables = pod["spec"]["containers"][0]["env"].as_array().unwrap().iter().filter(is_set).map(|variable| {
        let value = match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
            Some("metadata.namespace") => &pod["metadata"]["namespace"],
            _ => &variable["value"],
        };
        (variable["name"].as_str().unwrap(), value.as_str().unwrap())
    });
    variables.collect()
}

/// Its address as the program reads it.
pub fn pushgateway(variables: &BTreeMap<&str, &str>) -> Option<String> {
    let address = variables.get("NODEROTATION_PUSHGATEWAY")?.to_string();
    Some(variables.iter().fold(address, |text, (name, value)| text.replace(&format!("$({name})"), value)))
}

/// The program with the arguments, the environment and a ServiceAccount token of the Pod.
pub async fn as_in_pod(plane: &ControlPlane, pod: &Value) -> tokio::process::Command {
    let [namespace, account] = [&pod["metadata"]["namespace"], &pod["spec"]["serviceAccountName"]].map(|name| name.as_str().unwrap());
    let mut command = program_under_test();
    command.args(pod["spec"]["containers"][0]["args"].as_array().unwrap().iter().map(|argument| argument.as_str().unwrap()));
    command.env_clear().envs(environment(pod)).env("KUBECONFIG", plane.kubeconfig_for(namespace, account).await.unwrap());
    command
}

/// The Pod of the Job whose name starts like this.
pub async fn started(plane: &ControlPlane, job: &str) -> Value {
    let mut found = None;
    let awaited = plane
        .wait_for("a Pod of the CronJob", Duration::from_secs(90), async || {
            let pods = plane.read("/api/v1/pods").await?;
            let is_of_job = |pod: &&Value| pod["metadata"]["labels"]["job-name"].as_str().is_some_and(|name| name.starts_with(job));
            found = pods["items"].as_array().unwrap().iter().find(is_of_job).cloned();
            Ok(found.is_some())
        })
        .await;
    if let Err(error) = awaited {
        panic!("{error:?}\n{}", plane.run_kubectl(&["describe", "cronjobs,jobs", "-A"], "").await.unwrap());
    }
    found.unwrap()
}

/// Checks the fields that the program needs, and those that limit it.
async fn as_designed(plane: &ControlPlane, pod: &Value) {
    let cronjob = list(plane, &["cronjobs", "--namespace", NAMESPACE]).await.remove(0);
    assert_has(
        &cronjob["spec"],
        json!({"concurrencyPolicy": "Allow", "startingDeadlineSeconds": 50, "successfulJobsHistoryLimit": 1, "failedJobsHistoryLimit": 3}),
    );

    let owner = &pod["metadata"]["ownerReferences"][0];
    assert_eq!(owner["kind"], "Job");
    let jobs = list(plane, &["jobs", "--namespace", NAMESPACE]).await;
    let job = jobs.iter().find(|job| job["metadata"]["uid"] == owner["uid"]).expect("the Pod's Job");
    assert_eq!(job["metadata"]["ownerReferences"][0]["uid"], cronjob["metadata"]["uid"]);
    assert_has(&job["spec"], json!({"activeDeadlineSeconds": 180, "backoffLimit": 0}));

    let spec = &pod["spec"];
    assert_eq!(spec["restartPolicy"], "Never");
    assert_eq!(spec["serviceAccountName"], "noderotation");
    assert_eq!(spec["priority"], 0, "a pass pushes no Pod out");
    let volumes = spec["volumes"].as_array().unwrap().iter().filter(|volume| !volume["name"].as_str().unwrap().ends_with("-ca"));
    let tokens = volumes.map(|volume| &volume["projected"]["sources"][0]["serviceAccountToken"]);
    assert_eq!(tokens.collect::<Vec<_>>(), [&json!({"expirationSeconds": 600, "path": "token"})], "and no default token");
    assert_eq!(pod["metadata"]["labels"]["sidecar.istio.io/inject"], "false");
    assert_eq!(pod["metadata"]["annotations"], json!({"linkerd.io/inject": "disabled", "sidecar.istio.io/inject": "false"}));
    let profile = json!({"runAsGroup": 65532, "runAsNonRoot": true, "runAsUser": 65532, "seccompProfile": {"type": "RuntimeDefault"}});
    assert_eq!(spec["securityContext"], profile);
    let container = &spec["containers"][0];
    let confined = json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}, "readOnlyRootFilesystem": true});
    assert_eq!(container["securityContext"], confined);
    assert_eq!(container["resources"], json!({"limits": {"memory": "256Mi"}, "requests": {"cpu": "20m", "memory": "32Mi"}}));
    // Karpenter looks at the preference with the highest weight to decide if it launches a node.
    let preferred = &spec["affinity"]["nodeAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"];
    assert_eq!(preferred[0]["preference"]["matchExpressions"][0]["key"], "kubernetes.io/os");
    assert_eq!(preferred[1]["preference"]["matchExpressions"], json!([{"key": "karpenter.sh/nodepool", "operator": "DoesNotExist"}]));
    avoids_bad_nodes(pod);
    let namespace = plane.run_kubectl(&["get", "namespace", NAMESPACE, "--output=jsonpath={.metadata.labels}"], "").await.unwrap();
    assert!(namespace.contains("\"pod-security.kubernetes.io/enforce\":\"restricted\""), "{namespace}");
}

/// Checks the fields that keep one bad node from stopping passes. The tests in `installed` show their effect.
fn avoids_bad_nodes(pod: &Value) {
    let spec = &pod["spec"];
    assert_eq!(environment(pod)["NODEROTATION_LINGER"], "150s");
    let due = json!({"key": "noderotation.io/due", "operator": "Exists"});
    assert!(spec["tolerations"].as_array().unwrap().contains(&due));
    let terms = |kind: &str| spec["affinity"][kind]["preferredDuringSchedulingIgnoredDuringExecution"].as_array().unwrap();
    assert_eq!(terms("nodeAffinity").last().unwrap()["preference"]["matchExpressions"][0], due);
    for kind in ["nodeAffinity", "podAntiAffinity"] {
        assert!(terms(kind).is_sorted_by(|one, next| one["weight"].as_u64() > next["weight"].as_u64()), "{kind}");
    }
    let passes = json!({"matchLabels": {"app.kubernetes.io/name": pod["metadata"]["labels"]["app.kubernetes.io/name"]}});
    let apart = ["kubernetes.io/hostname", "kubernetes.io/os"].map(|key| json!({"topologyKey": key, "labelSelector": passes}));
    assert_eq!(Vec::from_iter(terms("podAntiAffinity").iter().map(|term| term["podAffinityTerm"].clone())), apart);
    assert_has(
        &spec["topologySpreadConstraints"][0],
        json!({"maxSkew": 3, "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": passes}),
    );
}

/// Runs passes as in the Pod, until one more node is replaced. A proxy leads the name of the Pushgateway to a real one.
async fn played(passes: &Passes, gateway: &Pushgateway, pod: &Value) {
    let before = passes.totals("web").await["success"].as_u64().unwrap_or(0);
    let start = std::time::Instant::now();
    while passes.totals("web").await["success"].as_u64().unwrap_or(0) == before {
        let log = as_in_pod(&passes.plane, pod).await.env("http_proxy", gateway.url()).finish().await.succeeded().log;
        assert!(log.starts_with('{') && !log.contains("not pushed"), "JSON lines, and no failed push: {log}");
        assert!(start.elapsed() < Duration::from_secs(150), "no node is rotated: {log}\n{}", passes.plane.describe_state().await);
        tokio::time::sleep(CADENCE).await;
    }
}

/// The Pods of all overlays make Karpenter launch a node.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn karpenter_launches_a_node_for_a_pass_and_for_the_pushgateway() {
    let passes = Passes::quick().await;
    passes.install(&Pool::new("web")).await;
    passes.plane.apply_kustomization(&root().join("kustomize/overlays/pushgateway")).await.unwrap();
    passes.kubectl(&format!("create job by-hand --from=cronjob/{PROGRAM} -n {NAMESPACE}")).await;
    let all_run = |pods: Vec<Value>| pods.len() >= 2 && pods.iter().all(|pod| pod["spec"]["nodeName"].is_string());
    passes.wait_for("every shipped Pod has a node", async || all_run(passes.items(OUR_PODS).await)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn viewers_may_read_and_operators_may_run_passes() {
    let plane = ControlPlane::start(Options { pod_ready_delay: Duration::ZERO, ..Options::default() }).await.unwrap();
    plane.apply_kustomization(&root().join("kustomize/overlays/people")).await.unwrap();
    assert_eq!(list(&plane, &["cronjobs", "--all-namespaces"]).await, Vec::<Value>::new());
    let pool = pool("web");
    plane.part_filled_fleet(&pool, 1).await.unwrap();
    plane.apply_objects(&[policy("web")]).await.unwrap();

    let run = async |group, words| {
        let pass = program(&impersonating(&plane, group), words).finish().await;
        (pass.code, pass.said())
    };
    let (code, told) = run("noderotation:viewers", "run --dry-run").await;
    assert!(code == Some(0) && told.contains("web"), "{code:?} {told}");
    let (code, told) = run("noderotation:viewers", "run").await;
    assert!(code != Some(0) && told.contains("forbidden"), "{code:?} {told}");
    let (code, told) = run("somebody", "run --dry-run").await;
    assert_eq!(code, Some(3), "{told}");

    let start = std::time::Instant::now();
    loop {
        let (code, told) = run("noderotation:operators", "run").await;
        assert_eq!(code, Some(0), "{told}");
        let pool = serde_json::to_value(plane.node_pools().get("web").await.unwrap()).unwrap();
        if pool["metadata"]["annotations"]["noderotation.io/totals"].as_str().is_some_and(|totals| totals.contains("\"success\":1")) {
            break;
        }
        assert!(start.elapsed() < Duration::from_secs(150), "no node is rotated: {told}");
        tokio::time::sleep(CADENCE).await;
    }
    gitops::stops_survive_as_documented(&plane, &pool, &impersonating(&plane, "noderotation:operators")).await;
}

/// A kubeconfig of a user who is only in this group.
pub fn impersonating(plane: &ControlPlane, group: &str) -> PathBuf {
    let mut config: Value = serde_json::from_str(&std::fs::read_to_string(plane.kubeconfig()).unwrap()).unwrap();
    config["users"][0]["user"]["as"] = "somebody@example.com".into();
    config["users"][0]["user"]["as-groups"] = json!([group]);
    let path = plane.directory().join(format!("{}.kubeconfig", group.replace(':', "-")));
    std::fs::write(&path, config.to_string()).unwrap();
    path
}
