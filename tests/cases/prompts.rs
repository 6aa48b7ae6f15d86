//! Commands name the cluster before they change it, and when noderotation is missing from it.

use chrono::TimeDelta;
use noderotation::clock::wall;
use serde_json::{Value, json};

use crate::{
    reading::{POOLS, change, governed},
    server::{Reply, Server},
};

/// Returns a cluster in which every command has something to change. The kubeconfig has two contexts for it.
fn cluster_with_two_contexts() -> Server {
    let server = governed(wall());
    for line in ["freeze db", "freeze --all", "open db --for 1h", "rotate db-1", "rotate --pool db"] {
        server.run(&format!("{line} --yes")).exits(0);
    }
    let attempt = json!({"noderotation.io/state": "pending", "noderotation.io/started-at": wall() - TimeDelta::minutes(1)});
    change(&server, &format!("{POOLS}/web"), json!({"metadata": {"annotations": {"noderotation.io/active-rotation": "web-1"}}}));
    change(&server, "/apis/karpenter.sh/v1/nodeclaims/web-1", json!({"metadata": {"annotations": attempt}}));

    let mut kubeconfig: Value = serde_json::from_slice(&std::fs::read(&server.kubeconfig).unwrap()).unwrap();
    kubeconfig["contexts"] = json!(["prod-eu", "staging"].map(|name| json!({"name": name, "context": {"cluster": "c", "user": "u"}})));
    kubeconfig["current-context"] = json!("prod-eu");
    std::fs::write(&server.kubeconfig, kubeconfig.to_string()).unwrap();
    server
}

#[test]
fn every_command_that_asks_for_confirmation_names_the_cluster() {
    let server = cluster_with_two_contexts();
    for line in [
        "freeze web",
        "freeze --all",
        "unfreeze db",
        "unfreeze --all",
        "open web --for 1h",
        "open --all --for 1h",
        "close db",
        "rotate web-2",
        "rotate db-1 --cancel",
        "rotate --pool web",
        "rotate --pool db --cancel",
        "abort web",
    ] {
        server.run(line).exits(2).logs("--yes").logs(&format!("Cluster: prod-eu ({}", server.url));
    }
}

#[test]
fn the_context_flag_names_the_cluster_even_without_a_prompt() {
    let server = cluster_with_two_contexts();
    server.run("freeze web --context staging --yes").exits(0).logs("Cluster: staging (").never_says("prod-eu");
}

#[test]
fn a_cluster_without_noderotation_gets_advice_on_the_whole_installation() {
    let server = Server::start(|head, _| head.contains("rotationpolicies").then(|| Reply::Text("404 Not Found", "not found".into())));
    for line in ["status", "plan", "freeze --all"] {
        server.run(line).exits(3).logs(&server.url).logs("noderotation is not installed").logs("CronJob").logs("docs/install.md");
    }
    server.run("nodes").exits(0);
}
