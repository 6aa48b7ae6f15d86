//! Commands name the cluster before they change it, and when noderotation is missing from it.

use std::io::{PipeReader, Write};

use chrono::TimeDelta;
use noderotation::clock::wall;
use serde_json::{Value, json};

use crate::{
    program::ended,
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

fn pipe_with(text: &[u8]) -> PipeReader {
    let (reader, mut writer) = std::io::pipe().unwrap();
    writer.write_all(text).unwrap();
    reader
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
fn the_cluster_is_named_even_if_the_kubeconfig_can_be_read_only_once() {
    let server = cluster_with_two_contexts();
    let kubeconfig = pipe_with(&std::fs::read(&server.kubeconfig).unwrap());
    ended(server.command("freeze web --kubeconfig /dev/stdin --yes").stdin(kubeconfig)).exits(0).logs("Cluster: prod-eu (");
}

/// `script`, from util-linux, gives the command a terminal.
#[cfg(target_os = "linux")]
#[test]
fn the_question_on_a_terminal_names_the_cluster_and_only_yes_applies_the_change() {
    let server = cluster_with_two_contexts();
    let line = format!("'{}' freeze web", crate::program::PROGRAM);
    for (answer, exit_code, is_frozen) in [("\n", 1, false), ("y\n", 0, true)] {
        let mut terminal = std::process::Command::new("script");
        terminal.args(["--quiet", "--return", "--command", &line, "/dev/null"]).stdin(pipe_with(answer.as_bytes()));
        terminal.env_clear().env("PATH", "/usr/bin:/bin").env("KUBECONFIG", server.kubeconfig.path());
        ended(&mut terminal).exits(exit_code).prints(&format!("to cluster prod-eu ({}/)? [y/N]", server.url));
        let pool = server.cluster.get(&format!("{POOLS}/web")).unwrap();
        assert_eq!(pool["metadata"]["annotations"]["noderotation.io/freeze"].is_string(), is_frozen);
    }
}

#[test]
fn a_cluster_without_noderotation_gets_advice_on_the_whole_installation() {
    let server = Server::start(|head, _| head.contains("rotationpolicies").then(|| Reply::Text("404 Not Found", "not found".into())));
    for line in ["status", "plan", "freeze --all"] {
        server.run(line).exits(3).logs(&server.url).logs("noderotation is not installed").logs("CronJob").logs("docs/install.md");
    }
    server.run("nodes").exits(0);
}
