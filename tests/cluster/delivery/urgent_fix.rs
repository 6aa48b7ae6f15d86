//! Follows the guide to a CVE fix as it is printed, by day on real Karpenter. One of four nodes is held.

use chrono::TimeDelta;
use control_plane::{Workload, has_condition};
use noderotation_core::api::keys;
use serde_json::json;

use super::{
    commands::{RunBy, of_page},
    readers_folder, root,
};
use crate::{
    passes::Passes,
    policy::{POLICIES, now},
    pools::{is_deleting, name, pool},
    shell::bash,
};

/// Makes all nodes drift. The provider of these tests has no AMIs.
async fn publish_ami(passes: &Passes) {
    passes.kubectl(r#"patch nodepool web --type=merge -p {"spec":{"template":{"metadata":{"labels":{"ami":"fixed"}}}}}"#).await;
    passes.wait_for("all nodes drift", async || passes.claims("web").await.iter().all(|claim| has_condition(claim, "Drifted"))).await;
    passes.good_pass().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_guide_patches_all_nodes_and_restores_the_policy() {
    let passes = Passes::quick().await;
    let protected = Workload::new("cache", "web").cpu("5").without_budget().pod_annotation(keys::DO_NOT_DISRUPT, "true");
    passes.launch(&pool("web").budget("0").termination_grace_period("1h"), &protected).await;
    let held = passes.only_claim("web").await;
    let (node, pod) = (passes.node(&held).await, name(&passes.items("/api/v1/namespaces/default/pods").await[0]));
    passes.launch_singles("web", 3).await;

    let folder = readers_folder();
    let type_in = |command: &str| {
        let command = command.replace("POOL", "web").replace("NODE", &node).replace("POD", &pod).replace("NAMESPACE", "default");
        let in_terminal = format!("echo y | NO_COLOR=1 script -qec '{}' /dev/null", command.replace('\'', r"'\''"));
        let screen = bash(&passes.plane, folder.path(), &in_terminal).succeeded().stdout;
        println!("$ {command}\n{screen}");
        Vec::from_iter(screen.split_whitespace()).join(" ")
    };
    let [start, end] = [8, 12].map(|hours| (now() + TimeDelta::hours(hours)).format("%R").to_string());
    type_in(&format!("sed -i 's/01:00/START/; s/05:00/{end}/; s/START/{start}/' policies.yaml && kubectl apply -f policies.yaml"));
    let policy = async || passes.read(&format!("{POLICIES}/by-placeholder")).await["spec"].take();
    let before = policy().await;
    publish_ami(&passes).await;

    let commands = of_page(&root(), "docs/guides/urgent-fix.md", RunBy::ControlPlane);
    let [speed_up, open, status, rotate, release, back_to_normal @ ..] = &commands[..] else { panic!("the guide lacks a step") };
    type_in(speed_up);
    assert!(type_in(open).contains("3 nodes will be replaced in it. That is expected to finish around"));
    let screen = type_in(status);
    assert!(screen.contains("0 of 4 nodes are up to date") && screen.contains(&node) && screen.contains(&pod));
    passes.until_totals(&[("web", json!({"success": 1}))]).await;
    assert!(type_in(status).contains("1 of 4 nodes are up to date"));
    passes.until_totals(&[("web", json!({"success": 3}))]).await;

    assert!(type_in(rotate).contains("after its drain has waited 1 hour"));
    passes.until("its rotation starts", async || passes.anchor("web").await.is_some()).await;
    assert!(type_in(status).contains("until Karpenter forces it around"));
    passes.until("its drain begins", async || is_deleting(&passes.claim(&held).await.unwrap())).await;
    assert!(type_in(status).contains("3 of 4 nodes are up to date, expected to finish around"));
    type_in(release);
    passes.until_totals(&[("web", json!({"success": 4}))]).await;
    assert!(type_in(status).contains("done on"));

    back_to_normal.iter().for_each(|command| drop(type_in(command)));
    passes.idle(2).await;
    assert!(type_in(status).contains("No action needed"));
    assert_eq!((policy().await, passes.pool_annotation("web", "open").await), (before, None));
}
