//! Follows README's installation by pasting: `init --dir`, and then each required step that it prints.

use std::{os::unix::fs::symlink, path::Path, time::Duration};

use control_plane::{ControlPlane, Options, Pool, Workload};
use futures::future::join_all;
use serde_json::{Value, json};

use super::{
    commands::{RunBy, of_page},
    cronjob::{as_in_pod, started},
    kustomizations::monitoring_crds,
    list, readers_folder, root,
};
use crate::{
    deploy_tools::installed,
    installed::unmanaged_node,
    passes::{NAMESPACE, Passes},
    pools::name,
    shell::{Finish, bash},
};

/// The start of the command that waits for the first pass.
pub const FIRST_PASS: &str = "kubectl wait --for=condition=Ready rotationpolicies";

#[derive(Clone, Copy, PartialEq)]
pub enum Tool {
    Kustomize,
    Helm,
}

/// Returns README's command that writes the installation.
pub fn command() -> String {
    of_page(&root(), "README.md", RunBy::ControlPlane).into_iter().find(|command| command.contains("--dir")).unwrap()
}

/// Returns the commands of the required and recommended steps in a report, for one of the two tools.
pub fn required_commands(report: &str, tool: Tool) -> Vec<String> {
    let lines = report.lines().take_while(|line| !line.contains("(Optional)")).filter_map(|line| line.strip_prefix("      "));
    let is_of_other_tool = |command: &str| match tool {
        Tool::Kustomize => command.starts_with("helm "),
        Tool::Helm => command.starts_with("kubectl apply") || command.contains(" crd/"),
    };
    let commands = lines.filter(|line| ["kubectl ", "helm ", "noderotation "].iter().any(|program| line.starts_with(program)));
    commands.filter(|command| !is_of_other_tool(command)).map(str::to_owned).collect()
}

/// Runs README's command and each required step that it prints, and returns its report.
async fn follow_init(plane: &ControlPlane, folder: &Path, tool: Tool) -> String {
    let type_in = |command: &str| bash(plane, folder, &format!("export HOME=$PWD; {command}")).succeeded();
    let report = type_in(&command()).log;
    println!("{report}");
    for command in required_commands(&report, tool) {
        if command.starts_with(FIRST_PASS) {
            // No container runs here, so the program runs as the Pod says. Its push has no server.
            type_in(&format!("kubectl create job first --from=cronjob/noderotation --namespace {NAMESPACE}"));
            as_in_pod(plane, &started(plane, "first").await).await.env_remove("NODEROTATION_PUSHGATEWAY").finish().await.succeeded();
        }
        println!("$ {command}\n{}", type_in(&command).stdout);
    }
    assert!(type_in("noderotation status").stdout.starts_with("No action needed."));
    report
}

/// With `has_extras`, the cluster has a tainted system node, Prometheus's CRDs and a single replica.
async fn install(tool: Tool, has_extras: bool) {
    let plane = ControlPlane::start(Options { pod_ready_delay: Duration::ZERO, ..Options::default() }).await.unwrap();
    let folder = readers_folder();
    if tool == Tool::Helm {
        symlink(installed("helm4").join("bin/helm"), folder.path().join("programs/helm")).unwrap();
    }
    plane.part_fill(&Pool::new("web").expire_after("720h").termination_grace_period("10m"), Workload::new("web", "web"), 2).await.unwrap();
    if has_extras {
        let mut system = unmanaged_node("system");
        system["spec"] = json!({"taints": [{"key": "CriticalAddonsOnly", "effect": "NoSchedule"}]});
        let single = Workload::new("single", "web").cpu("10m").without_budget();
        plane.apply_objects(&[vec![system], single.objects()].concat()).await.unwrap();
        plane.wait_for_pods(&single).await.unwrap();
        monitoring_crds(&plane).await;
    }
    follow_init(&plane, folder.path(), tool).await;
    let cronjob = list(&plane, &["cronjobs", "--namespace", NAMESPACE]).await[0]["spec"].to_string();
    assert!(cronjob.contains("YOUR/REPOSITORY/noderotation:") && !cronjob.contains("NODEROTATION_DRAINS"), "{cronjob}");
    for sign in ["CriticalAddonsOnly", "NODEROTATION_ROLLOUTS", "noderotation-pushgateway"] {
        assert_eq!(cronjob.contains(sign), has_extras, "{sign}: {cronjob}");
    }
    if has_extras {
        assert_eq!(list(&plane, &["prometheusrules,servicemonitors", "--namespace", NAMESPACE]).await.len(), 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn kustomize_installs_what_a_cluster_with_system_nodes_and_prometheus_needs() {
    install(Tool::Kustomize, true).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn kustomize_installs_only_the_base_on_a_plain_cluster() {
    install(Tool::Kustomize, false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn helm_installs_what_a_cluster_with_system_nodes_and_prometheus_needs() {
    install(Tool::Helm, true).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn helm_installs_only_the_base_on_a_plain_cluster() {
    install(Tool::Helm, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_healthy_nodepool_is_rotated_beside_a_short_lived_a_full_and_a_static_one() {
    const OTHERS: [&str; 3] = ["ci", "fixed", "full"];
    let plane = ControlPlane::start(Options { pod_ready_delay: Duration::ZERO, ..Options::default() }).await.unwrap();
    let pool = |name, life| Pool::new(name).expire_after(life).termination_grace_period("10m");
    for pool in [pool("web", "720h"), pool("ci", "24h"), pool("full", "720h").limits(json!({"cpu": "8"}))] {
        plane.part_fill(&pool, Workload::new(pool.name(), pool.name()), 1).await.unwrap();
    }
    plane.install(&pool("fixed", "720h").replicas(1)).await.unwrap();
    plane.wait_for_claims("fixed", 1, "Initialized").await.unwrap();
    let spec_and_notes = |pool: &Value| [pool["spec"].clone(), pool["metadata"]["annotations"].clone()];
    let others_of = |pools: Vec<Value>| Vec::from_iter(pools.iter().filter(|pool| name(pool) != "web").map(spec_and_notes));
    let before = others_of(list(&plane, &["nodepools"]).await);

    let folder = readers_folder();
    let report = follow_init(&plane, folder.path(), Tool::Kustomize).await;
    assert!(report.lines().next().unwrap().contains("Yes, except for the nodes that are left to Karpenter (ci, fixed, full)"), "{report}");
    bash(&plane, folder.path(), "kubectl get nodepools -o yaml >pools.yaml && noderotation check pools.yaml cluster/policies.yaml")
        .succeeded();
    let passes = Passes::on(plane).await;
    let (old, untouched) = (passes.only_claim("web").await, join_all(OTHERS.map(|pool| passes.only_claim(pool))).await);
    passes.operator("open web --for 1h --yes").await.succeeded();
    passes.request("--all").await;
    passes.until_totals(&[("web", json!({"success": 1}))]).await;
    assert_ne!(passes.only_claim("web").await, old);
    assert_eq!(join_all(OTHERS.map(|pool| passes.only_claim(pool))).await, untouched);
    assert_eq!(others_of(list(&passes.plane, &["nodepools"]).await), before);

    // They have no drift budget, so Karpenter applies a new template at once.
    let patch = json!({"spec": {"template": {"metadata": {"labels": {"image": "new"}}}}});
    passes.kubectl(&format!("patch nodepool {} --type=merge --patch={patch}", OTHERS.join(" "))).await;
    for claim in &untouched {
        passes.until("Karpenter has replaced the drifted node", async || passes.claim(claim).await.is_none()).await;
    }
    let status = passes.operator("status").await.succeeded().stdout;
    assert!(status.starts_with("No action needed."), "{status}");
}
