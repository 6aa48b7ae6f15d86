//! A real API server accepts every kustomization without a warning. Each component changes only its own settings, alone
//! or with the others.

use std::{path::Path, process::Command, time::Duration};

use control_plane::{ControlPlane, Options, one_in};
use serde_json::json;

use super::{blocks, list, root};
use crate::{
    passes::{NAMESPACE, Passes},
    shell::Pass,
};

const CONTAINER: &str = "/spec/jobTemplate/spec/template/spec/containers/0";

pub const COMPONENTS: [&str; 13] = [
    "image-mirror",
    "pull-secrets",
    "cadence",
    "cluster-label",
    "max-in-flight",
    "prometheus",
    "webhook",
    "runbook-links",
    "monitoring-namespace",
    "eks-auto-mode",
    "people",
    "rollouts",
    "drains",
];

/// A text that a component adds to the stored objects, and the number of its occurrences. Without the component, the
/// text must be missing.
const CHANGES: [(&str, usize, &str); 19] = [
    ("image-mirror", 1, r#""image":"registry.example.com/mirror/noderotation:0.1.0""#),
    ("image-mirror", 1, r#""image":"registry.example.com/mirror/prom/pushgateway:"#),
    ("image-mirror", 1, r#"{"name":"NODEROTATION_PLACEHOLDER_IMAGE","value":"registry.example.com/mirror/pause:"#),
    ("pull-secrets", 2, r#""imagePullSecrets":[{"name":"mirror"}]"#),
    ("pull-secrets", 1, r#"{"name":"NODEROTATION_IMAGE_PULL_SECRET","value":"mirror"}"#),
    ("cadence", 1, r#""schedule":"*/2 * * * *""#),
    ("cadence", 1, r#"{"name":"NODEROTATION_CADENCE","value":"2m"}"#),
    ("cluster-label", 1, r#"{"name":"NODEROTATION_GROUPING","value":"cluster=blue"}"#),
    ("cluster-label", 1, r#"absent(noderotation_pass_success_timestamp_seconds{cluster=\"blue\"} "#),
    ("max-in-flight", 1, r#"{"name":"NODEROTATION_MAX_IN_FLIGHT","value":"2"}"#),
    ("prometheus", 1, r#"{"name":"NODEROTATION_PROMETHEUS","value":"http://prometheus.monitoring:9090"}"#),
    ("prometheus", 2, r#""name":"noderotation-prometheus","optional":true"#),
    ("webhook", 4, "noderotation-webhook"),
    ("runbook-links", 27, r#""runbook_url":"https://git.example.com/noderotation/docs/runbook.md#noderotation"#),
    ("rollouts", 1, r#"{"name":"NODEROTATION_ROLLOUTS","value":"true"}"#),
    ("drains", 1, r#"{"name":"NODEROTATION_DRAINS","value":"true"}"#),
    ("monitoring-namespace", 1, r#""values":["monitoring"]}]}}"#),
    ("eks-auto-mode", 1, "CriticalAddonsOnly"),
    ("none", 0, "settings"),
];

/// A folder with a kustomization from `kustomize/components/README.md`, with only these components. The project is in
/// it as `noderotation`.
pub fn composed(components: &[&str]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let [kustomization, settings] = &blocks(&root().join("kustomize/components/README.md"), "yaml")[..] else { panic!("two blocks") };
    let is_left_out = |line: &str| line.split_once("components/").is_some_and(|(_, name)| !components.contains(&name));
    let kept: Vec<&str> = kustomization.lines().filter(|line| !is_left_out(line)).collect();
    std::fs::write(folder.path().join("kustomization.yaml"), kept.join("\n")).unwrap();
    std::fs::write(folder.path().join("settings.yaml"), settings).unwrap();
    std::os::unix::fs::symlink(root(), folder.path().join("noderotation")).unwrap();
    folder
}

/// The same with these lines at its end.
pub fn with_lines(folder: tempfile::TempDir, lines: &str) -> tempfile::TempDir {
    let path = folder.path().join("kustomization.yaml");
    std::fs::write(&path, format!("{}\n{lines}", std::fs::read_to_string(&path).unwrap())).unwrap();
    folder
}

/// A kustomization of nothing but this folder of `kustomize/`.
pub fn over(name: &str) -> tempfile::TempDir {
    let folder = composed(&[]);
    std::fs::write(folder.path().join("kustomization.yaml"), format!("resources: [noderotation/kustomize/{name}]")).unwrap();
    folder
}

/// Tries a kustomization by dry run. The log has the warnings.
fn dry_run(plane: &ControlPlane, folder: &Path) -> Pass {
    let mut kubectl = plane.kubectl();
    kubectl.args(["apply", "--server-side", "--dry-run=server", "--force-conflicts", "--kustomize"]).arg(folder);
    Pass::of(kubectl.output().unwrap()).succeeded()
}

/// Installs the CRDs of the Prometheus operator, which the overlay `monitoring` needs.
pub async fn monitoring_crds(plane: &ControlPlane) {
    let made = Command::new(root().join("tests/tools/monitoring-crds")).status().unwrap();
    assert!(made.success());
    plane.install_crds(&root().join("target/monitoring-crds")).await.unwrap();
}

/// Starts a control plane without Karpenter, and installs the program without its CronJob.
pub async fn without_karpenter() -> Passes {
    Passes::start(Options { karpenter: false, ..Options::default() }).await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kustomization_is_accepted_without_a_warning() {
    let plane = without_karpenter().await.plane;
    monitoring_crds(&plane).await;
    warned(&plane);
    under_other_names(&plane).await;

    let names = ["crds", "cronjob", "kustomize/base", "kustomize/without-cronjob"].map(|name| root().join(name));
    let overlays = std::fs::read_dir(root().join("kustomize/overlays")).unwrap().map(|entry| entry.unwrap().path());
    for folder in names.into_iter().chain(overlays) {
        accepted(&plane, &folder);
        plane.apply_kustomization(&folder).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_component_changes_only_its_settings() {
    let plane = without_karpenter().await.plane;
    monitoring_crds(&plane).await;
    let alone = COMPONENTS.map(|component| vec![component]);
    for components in alone.into_iter().step_by(one_in(COMPONENTS.len())).chain([COMPONENTS.to_vec(), Vec::new()]) {
        let folder = composed(&components);
        accepted(&plane, folder.path());
        plane.apply_kustomization(folder.path()).await.unwrap();
        changed(&plane, &components).await;
    }
    let open = with_lines(over("overlays/pushgateway"), "components: [noderotation/kustomize/components/any-scraper]");
    plane.apply_kustomization(open.path()).await.unwrap();
    assert!(list(&plane, &["networkpolicies", "--all-namespaces"]).await[0]["spec"]["ingress"][0]["from"].is_null());
}

async fn under_other_names(plane: &ControlPlane) {
    plane.run_kubectl(&["create", "namespace", "platform-ops"], "").await.unwrap();
    for line in ["namespace: platform-ops", "namePrefix: eu-", "labels: [{pairs: {team: ops}, includeSelectors: true}]"] {
        let alone = ["base", "overlays/eks-auto-mode", "overlays/monitoring", "overlays/people", "overlays/pushgateway"].map(over);
        for folder in [composed(&COMPONENTS)].into_iter().chain(alone).step_by(one_in(6)) {
            accepted(plane, with_lines(folder, line).path());
        }
    }
    let shared = blocks(&root().join("docs/install.md"), "yaml").into_iter().find(|block| block.starts_with("namespace:")).unwrap();
    let done = dry_run(plane, with_lines(over("base"), &shared).path()).stdout;
    assert!(!done.contains("namespace/"), "{done}");
}

/// There is no node, so the test ends the Pods: the first by SIGTERM, its successor with exit code 1.
#[tokio::test(flavor = "multi_thread")]
async fn only_a_pass_that_fails_is_a_failed_job() {
    let plane = without_karpenter().await.plane;
    plane.apply_kustomization(&root().join("kustomize/base")).await.unwrap();
    let kubectl = async |line: &str| plane.run_kubectl(&line.split(' ').chain(["-n", NAMESPACE]).collect::<Vec<_>>(), "").await;
    kubectl("create job ended --from=cronjob/noderotation").await.unwrap();
    for code in [143, 1] {
        let pending = async || kubectl("get pods -l job-name=ended --field-selector status.phase=Pending -o name").await;
        plane.wait_for("the Job has a new Pod", Duration::from_secs(90), async || Ok(!pending().await?.is_empty())).await.unwrap();
        let container = json!({"name": "noderotation", "state": {"terminated": {"exitCode": code}}});
        let status = json!({"status": {"phase": "Failed", "containerStatuses": [container]}});
        kubectl(&format!("patch {} --subresource=status --type=merge -p {status}", pending().await.unwrap().trim())).await.unwrap();
    }
    kubectl("wait --for=condition=Failed job/ended --timeout=60s").await.unwrap();
    assert_eq!(kubectl("get job ended -o jsonpath={.status.failed},{.spec.ttlSecondsAfterFinished}").await.unwrap(), "1,3600");
}

/// The API server accepts the kustomization without a warning.
fn accepted(plane: &ControlPlane, folder: &Path) {
    let Pass { stdout: done, log: told, .. } = dry_run(plane, folder);
    assert!(told.is_empty() && done.contains("serverside-applied (server dry run)"), "{}: {done}{told}", folder.display());
}

/// The stored objects have the changes of these components, and no changes of others.
async fn changed(plane: &ControlPlane, components: &[&str]) {
    let kinds = "cronjobs,deployments,serviceaccounts,configmaps,prometheusrules,networkpolicies";
    let stored = plane.run_kubectl(&["get", kinds, "--namespace", NAMESPACE, "--output=json"], "").await.unwrap();
    let stored = serde_json::from_str::<serde_json::Value>(&stored).unwrap().to_string();
    for (component, count, part) in CHANGES {
        let expected = if components.contains(&component) { count } else { 0 };
        assert_eq!(stored.matches(part).count(), expected, "{part} with {components:?}\n{stored}");
    }
}

/// Shows that a dry run gives warnings: for a Pod template that the level `restricted` refuses.
fn warned(plane: &ControlPlane) {
    let patch = json!([{"op": "remove", "path": format!("{CONTAINER}/securityContext/capabilities")}]);
    let folder = with_lines(over("base"), &format!("patches: [{{target: {{kind: CronJob}}, patch: '{patch}'}}]"));
    let told = dry_run(plane, folder.path()).log;
    assert!(told.contains("would violate PodSecurity \"restricted"), "{told}");
}
