//! `status` over many contexts.

use std::path::Path;

use crate::{
    program::{Ended, ended, noderotation},
    reading::{change, evening, fleet},
    server::{LEASE, Reply, Server},
};
use noderotation::clock::wall;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

struct Contexts {
    servers: Vec<(String, Server)>,
    kubeconfig: NamedTempFile,
}

impl Contexts {
    fn of(servers: Vec<(String, Server)>) -> Self {
        let contexts = servers.iter().map(|(name, _)| json!({"name": name, "context": {"cluster": name, "user": "u"}}));
        let clusters = servers.iter().map(|(name, server)| json!({"name": name, "cluster": {"server": server.url}}));
        let users = json!([{"name": "u", "user": {"token": "t"}}]);
        let config = json!({"contexts": Value::from_iter(contexts), "clusters": Value::from_iter(clusters), "users": users});
        let kubeconfig = NamedTempFile::new().unwrap();
        std::fs::write(&kubeconfig, config.to_string()).unwrap();
        Self { servers, kubeconfig }
    }

    /// All contexts get their token from this script, which runs in an empty folder.
    fn with_plugin(self, script: &str, folder: &Path) -> Self {
        let script = format!("cd '{}'; {script}; echo '{}'", folder.display(), json!({"status": {"token": "t"}}));
        let exec = json!({"apiVersion": "client.authentication.k8s.io/v1beta1", "command": "/bin/sh", "args": ["-c", script]});
        let mut config: Value = serde_json::from_slice(&std::fs::read(&self.kubeconfig).unwrap()).unwrap();
        config["users"][0]["user"] = json!({"exec": exec});
        std::fs::write(&self.kubeconfig, config.to_string()).unwrap();
        self
    }

    fn status(&self, words: &str) -> Ended {
        ended(noderotation(&format!("status {words}")).env("KUBECONFIG", self.kubeconfig.path()))
    }
}

/// Passes run, and there is no NodePool.
fn fine() -> Server {
    let server = fleet(Server::healthy(), wall());
    server.cluster.store(|store| store.objects.retain(|path, _| path.contains("/leases/")));
    server
}

/// Its pools have no policy, which is trouble at any hour.
fn needy() -> Server {
    fleet(Server::healthy(), wall())
}

#[test]
fn forty_clusters_have_a_line_each_and_the_worst_come_first() {
    let mut servers = Vec::from_iter((0..37).map(|number| (format!("prod-{number:02}"), fine())));
    servers.push(("prod-needy".into(), needy()));
    servers.push(("prod-refuses".into(), Server::start(|_, _| Some(Reply::Text("401", r#"{"message": "Unauthorized"}"#.into())))));
    servers.push(("prod-stalls".into(), Server::start(|_, _| Some(Reply::Stall("")))));
    servers.push(("private".into(), fine()));
    let all = Contexts::of(servers);

    let told =
        all.status("--context 'prod-*' --request-timeout 9s").exits(3).prints("Of 40 clusters, 1 needs action, and 2 don't respond.");
    let rows =
        Vec::from_iter(told.stdout.lines().filter(|line| line.starts_with("prod-")).map(|line| Vec::from_iter(line.split_whitespace())));
    let firsts = rows[..4].iter().map(|row| row[..2].join(" "));
    assert_eq!(
        (rows.len(), Vec::from_iter(firsts).join(", ")),
        (40, "prod-refuses no, prod-stalls no, prod-needy action, prod-00 OK".into())
    );
    assert_eq!(all.servers.last().unwrap().1.heard("/"), 0, "nobody has named it");
}

#[test]
fn json_names_each_context_and_a_flag_makes_trouble_an_exit_code() {
    let all = Contexts::of(vec![("blue".into(), fine()), ("green".into(), needy())]);
    let both: Value = serde_json::from_str(&all.status("--context blue --context green -o json").exits(0).stdout).unwrap();
    let [green, blue] = [0, 1].map(|index| &both["clusters"][index]);
    assert_eq!(
        [&green["context"], &blue["context"], &blue["error"], &blue["status"]["needsYou"]],
        [&json!("green"), &json!("blue"), &json!(null), &json!([])]
    );
    all.status("--context '*' --exit-code").exits(1);
    all.status("--context green --exit-code").exits(1);
    all.status("--context green").exits(0).prints("in flight in green as of");
    all.status("--context blue --exit-code").exits(0);
    all.status("--context blue --context 'red-*'").exits(3).logs("red-*");
}

/// Its only pool is well.
fn calm() -> Server {
    let server = evening();
    server.cluster.store(|store| store.objects.retain(|path, _| ["jobs", "db", "web-1"].iter().all(|name| !path.contains(name))));
    server
}

fn frozen_until(end: &str) -> Server {
    let server = calm();
    change(&server, LEASE, json!({"metadata": {"annotations": {"noderotation.io/freeze": end}}}));
    server
}

#[test]
fn a_freeze_a_missing_budget_and_a_missing_installation_are_reported_by_name() {
    let unguarded = calm();
    change(&unguarded, "/apis/noderotation.io/v1alpha1/rotationpolicies/nights", json!({"spec": {"replaceDrifted": true}}));
    let bare = Server::start(|head, _| head.contains("rotationpolicies").then(|| Reply::Text("404", "404 page not found".into())));
    let all = Contexts::of(vec![
        ("bare".into(), bare),
        ("calm".into(), calm()),
        ("for-a-day".into(), frozen_until("2026-12-26T22:00:00Z")),
        ("for-good".into(), frozen_until("9999-12-31T23:59:59Z")),
        ("unguarded".into(), unguarded),
    ]);
    let told: Value = serde_json::from_str(&all.status("--context '*' -o json").exits(3).stdout).unwrap();
    let states = told["clusters"].as_array().unwrap().iter().map(|cluster| json!([cluster["context"], cluster["state"]]));
    assert_eq!(
        Value::from_iter(states),
        json!([["bare", "not-installed"], ["for-good", "frozen"], ["unguarded", "needs-you"], ["for-a-day", "frozen"], ["calm", "fine"]])
    );
    all.status("--context '*'").prints("Of 5 clusters, 2 need action, and 0 don't respond. noderotation is not installed in 1.");
    all.status("--context bare").exits(3).logs("noderotation is not installed");
    all.status("--context for-a-day --exit-code").exits(0);
    all.status("--context for-good --exit-code").exits(1).prints("Action needed: All NodePools are frozen indefinitely.");
    all.status("--context unguarded --exit-code").exits(1).prints("Action needed: web: the disruption budget for drift is missing");
}

/// Notes how many plugins are at this line.
const COUNT: &str = "touch at-$$; sleep 0.2; ls at-* | wc -l >>counts; rm at-$$";

fn twelve() -> Contexts {
    Contexts::of((0..12).map(|number| (format!("prod-{number}"), fine())).collect())
}

fn counts(folder: &Path) -> Vec<usize> {
    std::fs::read_to_string(folder.join("counts")).unwrap().lines().map(|count| count.trim().parse().unwrap()).collect()
}

#[test]
fn only_a_few_exec_plugins_run_at_a_time() {
    let folder = tempfile::tempdir().unwrap();
    twelve().with_plugin(COUNT, folder.path()).status("--context '*'").exits(0);
    let counts = counts(folder.path());
    assert!(counts.len() == 12 && counts.iter().all(|count| *count <= 4), "{counts:?}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "/dev/ptmx is a terminal on Linux")]
fn one_exec_plugin_at_a_time_has_the_terminal() {
    let asked = |script: &str| {
        let terminal = std::fs::File::options().read(true).write(true).open("/dev/ptmx").unwrap();
        let folder = tempfile::tempdir().unwrap();
        let all = twelve().with_plugin(script, folder.path());
        ended(noderotation("status --context '*'").env("KUBECONFIG", all.kubeconfig.path()).stdin(terminal)).exits(0);
        counts(folder.path())
    };
    assert_eq!(asked(&format!("test -t 0 || exit 1; {COUNT}")), [1; 12]);
    assert_eq!(asked(&format!("if test -t 0; then {COUNT}; touch login; fi; test -e login || exit 1")), [1], "one login serves all");
}
