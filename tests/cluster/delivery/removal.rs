//! The documented commands remove the program completely, even during rotations.

use control_plane::{Pool, Workload};
use noderotation_core::api::keys;
use serde_json::{Value, json};

use super::{blocks, kustomizations::over, list, root};
use crate::{
    passes::{NAMESPACE, Passes, annotation},
    policy::{by_placeholder, policy},
    pools::{large, pool},
    shell::bash,
};

/// The commands of `docs/uninstall.md`.
pub struct Documented {
    policies: String,
    pub policies_left: String,
    /// Commands that list marked Nodes, and rotations in flight.
    pub left: [String; 2],
    pub held_drift: String,
    rest: String,
    clean_up: String,
    /// Commands that list the NodePool disruption budgets, and remove the Namespace label.
    own_changes: String,
}

pub fn documented() -> Documented {
    let all: [String; 8] = blocks(&root().join("docs/uninstall.md"), "sh").try_into().expect("eight blocks: a new one has to be run here");
    let [policies, policies_left, left, held_drift, rest, _by_helm, clean_up, own_changes] = all;
    let left: Vec<String> = left.lines().map(str::to_owned).collect();
    Documented { policies, policies_left, left: left.try_into().expect("two lines"), held_drift, rest, clean_up, own_changes }
}

/// Returns the command that gives a NodePool an open and a closing disruption budget, as an earlier version wrote them.
pub fn add_earlier_budgets(pool: &str) -> String {
    let entry = |nodes, schedule| json!({"nodes": nodes, "reasons": ["Drifted"], "schedule": schedule, "duration": "7997h37m0s"});
    let entries = [entry("1", "* * * * *"), entry("0", "0 0 1 1 *")];
    let patch = json!(entries.each_ref().map(|entry| json!({"op": "add", "path": "/spec/disruption/budgets/-", "value": entry})));
    format!(
        "kubectl patch nodepool {pool} --field-manager=noderotation --type=json --patch '{patch}' \
         && kubectl annotate nodepool {pool} --field-manager=noderotation noderotation.io/drift-budgets='{}'",
        json!(entries)
    )
}

/// Runs a command as a person would, in the folder of their kustomization.
fn shell(passes: &Passes, script: &str) -> String {
    bash(&passes.plane, over("base").path(), script).succeeded().stdout
}

/// Two pools during rotations. `slow` has a drain that can't end, and `web` waits for a node that never becomes Ready.
async fn in_the_middle(passes: &Passes) {
    let slow = Pool::new("slow").label("rotate", "slow").expire_after("720h");
    let web = Pool::new("web").label("rotate", "web").expire_after("720h");
    passes.plane.part_fill(&web, Workload::new("web", "web"), 1).await.unwrap();
    let workload = passes.plane.part_fill(&slow, Workload::new("slow", "slow"), 1).await.unwrap();
    passes.kubectl("annotate nodes --selector=karpenter.sh/nodepool=web karpenter.sh/do-not-disrupt=30m").await;
    passes.apply(&[policy("slow")]).await;
    passes.block_drain("slow", &workload).await;
    let draining = async || passes.pool_annotation("slow", "active-rotation-state").await.is_some();
    passes.until("slow drains", draining).await;
    passes.plane.hold_new_nodes().unwrap();
    passes.apply(&[policy("web")]).await;
    waits(passes).await;
}

async fn waits(passes: &Passes) {
    let waiting = async || passes.placeholders().await.iter().any(|pod| pod.starts_with("noderotation-surge-"));
    passes.until("web waits for its surge", waiting).await;
}

/// All objects of the program that are left, as `Kind name`. Annotations on other objects are not included.
pub async fn installed(passes: &Passes) -> Vec<String> {
    let kinds = "namespaces,clusterroles,clusterrolebindings,roles,rolebindings,priorityclasses,customresourcedefinitions,cronjobs,jobs,pods,leases,serviceaccounts,\
                 validatingadmissionpolicies,validatingadmissionpolicybindings";
    let objects = list(&passes.plane, &[kinds, "--all-namespaces"]).await;
    let names =
        objects.iter().map(|object| format!("{} {}", object["kind"].as_str().unwrap(), object["metadata"]["name"].as_str().unwrap()));
    names.filter(|name| name.contains("noderotation") || name.ends_with(NAMESPACE)).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_program_can_be_removed_during_rotations_without_leftovers() {
    let passes = Passes::quick().await;
    passes.plane.apply_kustomization(&root().join("kustomize/base")).await.unwrap();
    in_the_middle(&passes).await;
    let left = passes.leftovers().await;
    for key in [
        "cordoned",
        "noderotation.io/marked",
        "noderotation.io/do-not-disrupt-was",
        "noderotation.io/active-rotation",
        "noderotation.io/state",
    ] {
        assert!(left.iter().any(|item| item.ends_with(key)), "{key}: {left:#?}");
    }

    let Documented { policies, policies_left, left: [marked, anchored], rest, clean_up, .. } = documented();
    // Immediately, as on the page.
    shell(&passes, &rest);
    assert_eq!(installed(&passes).await, Vec::<String>::new());
    shell(&passes, &clean_up);
    nothing_left(&passes).await;
    // The script can run again without an error.
    shell(&passes, &clean_up);

    // Step by step, as on the page. The drain of `slow` can't end, so its policy isn't created again.
    passes.plane.apply_kustomization(&root().join("kustomize/base")).await.unwrap();
    passes.plane.kubeconfig_for(NAMESPACE, "noderotation").await.unwrap();
    passes.apply(&[policy("web")]).await;
    waits(&passes).await;
    assert_ne!(shell(&passes, &policies_left), "");
    shell(&passes, &policies);
    assert_eq!(shell(&passes, &policies_left), "");
    assert_ne!(shell(&passes, &marked), "");
    assert_ne!(shell(&passes, &anchored), "");
    let settled = async || shell(&passes, &marked).is_empty() && shell(&passes, &anchored).is_empty();
    passes.until("nothing is in flight", settled).await;
    shell(&passes, &rest);
    assert_eq!(installed(&passes).await, Vec::<String>::new());
    assert_eq!(passes.leftovers().await, Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_script_deletes_placeholders_and_no_other_pod() {
    let passes = Passes::quick().await;
    passes.launch(&pool("web"), &large("web", 1)).await;
    passes.plane.hold_new_nodes().unwrap();
    passes.apply(&[policy("web")]).await;
    waits(&passes).await;
    let placeholder = format!("pod/{}\n", passes.placeholders().await[0]);
    let [label, annotation] = ["labels", "annotations"].map(|flag| format!("--{flag}=noderotation.io/surge-for=web"));
    for similar in
        [format!("debug {label} {annotation}"), format!("noderotation-surge-a {label}"), format!("noderotation-surge-b {annotation}")]
    {
        passes.kubectl(&format!("run {similar} --image=none")).await;
    }
    let pods = async || passes.kubectl("get pods --all-namespaces -o name").await;
    let before = pods().await;
    shell(&passes, &documented().clean_up);
    assert_eq!(pods().await, before.replace(&placeholder, ""));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_script_removes_taints_and_what_an_earlier_version_left() {
    let passes = Passes::quick().await;
    // Two nodes are spared the taint, so it takes a third.
    passes.launch(&pool("web"), &large("web", 3)).await;
    passes.plane.stop_karpenter();
    let fields = "get nodes,nodeclaims,nodepools -o jsonpath={.items[*].spec}{.items[*].metadata.annotations}{.items[*].metadata.labels}";
    let before = passes.kubectl(fields).await;
    passes.restart(by_placeholder("web")).await;
    passes.until("a node is tainted", async || passes.kubectl(fields).await.contains("PreferNoSchedule")).await;
    shell(&passes, &add_earlier_budgets("web"));
    let hash = passes.pool("web").await["metadata"]["annotations"][keys::HASH].as_str().unwrap().to_owned();
    passes.kubectl(&format!("annotate nodeclaims --all --overwrite {}=other noderotation.io/hash-was=v3/{hash}", keys::HASH)).await;

    shell(&passes, &documented().clean_up);
    // Kubernetes removes the taint of a cordon a moment later.
    passes.wait_for("no node is cordoned", async || !passes.kubectl(fields).await.contains("unschedulable")).await;
    assert_eq!(passes.kubectl(fields).await, before);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_budgets_of_an_earlier_version_are_reported_with_a_command_that_returns_the_list_to_its_manifest() {
    let passes = Passes::quick().await;
    passes.install(&pool("web").budget("7")).await;
    shell(&passes, &add_earlier_budgets("web"));
    // The first versions could only recognize their entries by the annotation.
    let (own, listed) = (json!({"nodes": "3", "reasons": ["Drifted"]}), json!({"nodes": "2", "reasons": ["Drifted"]}));
    passes.install(&pool("first").spec("disruption", json!({"consolidateAfter": "Never", "budgets": [own, listed]}))).await;
    passes.kubectl(&format!("annotate nodepool first {}=[{listed}]", keys::DRIFT_BUDGETS)).await;
    let manifest = pool("web").budget("8").objects().remove(1).to_string();
    let apply = async || passes.plane.run_kubectl(&["apply", "--server-side", "--dry-run=server", "--filename=-"], &manifest).await;
    assert!(apply().await.unwrap_err().0.contains(r#"conflict with "noderotation""#));

    let held_drift = documented().held_drift;
    shell(&passes, &shell(&passes, &held_drift));
    let nodes = passes.kubectl("get nodepools -o jsonpath={.items[*].spec.disruption.budgets[*].nodes}").await;
    assert_eq!((nodes.trim(), shell(&passes, &held_drift).as_str()), ("3 7", ""));
    apply().await.unwrap();
    passes.good_pass().await;
    assert_eq!(passes.leftovers().await, Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn pools_that_would_never_get_a_new_ami_are_reported_with_a_command_that_works() {
    let passes = Passes::quick().await;
    let closed = json!({"nodes": "0", "reasons": ["Drifted"]});
    let by_day = json!({"nodes": "0", "reasons": ["Drifted"], "schedule": "0 8 * * 1-5", "duration": "10h"});
    let pools = [("alone", json!([closed])), ("beside", json!([by_day, closed, {"nodes": "20%"}])), ("own", json!([by_day]))];
    for (name, budgets) in &pools {
        passes.install(&pool(name).spec("disruption", json!({"consolidateAfter": "Never", "budgets": budgets}))).await;
    }
    let Documented { held_drift, clean_up, .. } = documented();
    let commands = shell(&passes, &held_drift);
    assert_eq!(pools.each_ref().map(|(name, _)| commands.contains(&format!("NodePool {name}:"))), [true, true, false], "{commands}");
    assert!(shell(&passes, &clean_up).ends_with(&commands));

    shell(&passes, &commands);
    let nodes = passes.kubectl("get nodepools -o jsonpath={.items[*].spec.disruption.budgets[*].nodes}").await;
    assert_eq!((nodes.trim(), shell(&passes, &held_drift).as_str()), ("10% 0 20% 0", ""));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_last_step_lists_the_budgets_and_removes_the_namespace_label() {
    let passes = Passes::quick().await;
    passes.install(&pool("web").budget("7")).await;
    passes.kubectl("label namespace default noderotation.io/move=rollout").await;
    let own_changes = documented().own_changes;
    let listed = shell(&passes, &own_changes);
    assert!(listed.lines().any(|line| line.starts_with("web ") && line.contains("nodes:7")), "{listed}");
    assert_eq!(list(&passes.plane, &["namespaces", "--selector=noderotation.io/move"]).await, Vec::<Value>::new());
    // The commands also succeed if no Namespace has the label.
    shell(&passes, &own_changes);
}

/// No keys, cordons and Events are left, and the operator's own annotations are back.
async fn nothing_left(passes: &Passes) {
    assert_eq!(passes.leftovers().await, Vec::<String>::new());
    for pool in ["web", "slow"] {
        let pool = passes.pool(pool).await;
        assert_eq!((annotation(&pool, "totals"), annotation(&pool, "last-rotation-at")), (None, None));
    }
    assert_eq!(passes.events().await, Vec::<Value>::new());
    let nodes = list(&passes.plane, &["nodes", "--selector=karpenter.sh/nodepool=web"]).await;
    let kept: Vec<&Value> =
        nodes.iter().map(|node| &node["metadata"]["annotations"]["karpenter.sh/do-not-disrupt"]).filter(|value| !value.is_null()).collect();
    assert_eq!(kept, ["30m"]);
}
