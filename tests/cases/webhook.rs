//! The message about a window, and receivers that are down or slow.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use base64::prelude::{BASE64_STANDARD, Engine};
use chrono::{DurationRound, TimeDelta};
use serde_json::{Value, json};

use crate::{
    laptop::Chain,
    program::{Ended, POLICY, ended},
    reading::{POOLS, change, pool},
    server::{LEASE, Reply, Server},
};

const POLICIES: &str = "/apis/noderotation.io/v1alpha1/rotationpolicies";
const PATH: &str = "/services/T0/secret";

/// A window has just closed, in which `web` replaced 12 nodes.
fn after_a_window() -> Server {
    // As in a Pod, the cluster brings its own authority.
    let authority = rcgen::generate_simple_self_signed(["cluster".into()]).unwrap().cert.pem();
    let server = Server::healthy().reached_by(json!({"certificate-authority-data": BASE64_STANDARD.encode(authority)}));
    let closed = server.cluster.store(|store| store.now.unwrap()).duration_trunc(TimeDelta::minutes(1)).unwrap();
    let [start, end] = [closed - TimeDelta::hours(1), closed].map(|time| time.format("%R").to_string());
    let mut policy: Value = serde_yaml_ng::from_str(POLICY).unwrap();
    policy["spec"]["maintenanceWindows"] = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": start, "end": end}]);
    let server = server.with([pool("db"), pool("web"), policy]);
    for (pool, count) in [("db", 0), ("web", 12)] {
        let history = json!({"policy": "/0", "since": closed - TimeDelta::hours(2), "current": {"replaced": {"count": count}}});
        change(&server, &format!("{POOLS}/{pool}"), json!({"metadata": {"annotations": {"noderotation.io/history": history.to_string()}}}));
    }
    server
}

/// No trouble with the webhook fails the pass, or shows its address.
fn pass(cluster: &Server, address: &str) -> Ended {
    pass_with(cluster, address, &[("NODEROTATION_CLUSTER_NAME", "<!channel>")])
}

fn pass_with(cluster: &Server, address: &str, variables: &[(&str, &str)]) -> Ended {
    let mut command = cluster.command("run");
    // The image has no file of CA certificates.
    command.env("SSL_CERT_FILE", "/dev/null").env_remove("SSL_CERT_DIR").envs(variables.iter().copied());
    let ended = ended(command.env("NODEROTATION_WEBHOOK", format!("{address}{PATH}\n")).env("NODEROTATION_LOG", "trace"));
    ended.exits(0).never_says("secret").never_says(address.trim_start_matches("http://"))
}

#[test]
fn one_message_reports_a_window_of_all_pools_and_names_stay_text() {
    let cluster = after_a_window();
    let receiver = Server::start(|_, _| Some(Reply::Text("200", "ok".into())));
    for _ in 0..2 {
        pass(&cluster, &receiver.url);
    }
    let [message] = &receiver.bodies()[..] else { panic!("{:?}", receiver.bodies()) };
    let message: Value = serde_json::from_str(message).unwrap();
    let text = message["text"].as_str().unwrap();
    assert!(text.starts_with("&lt;!channel&gt;, nights, ") && text.contains(" UTC: 12 nodes replaced (web). Next window: "), "{text}");
    assert_eq!((&message["mrkdwn"], &message["noderotation"]["pools"]["web"]["replaced"]["count"]), (&json!(false), &json!(12)));
    assert_eq!(receiver.heard(&format!("POST {PATH} ")), 1);
}

#[test]
fn a_message_mentions_nobody_and_links_to_nothing() {
    let receiver = Server::start(|_, _| Some(Reply::Text("200", "ok".into())));
    pass_with(&after_a_window(), &receiver.url, &[("NODEROTATION_CLUSTER_NAME", "@everyone [a](https://b.example)")]);
    let message: Value = receiver.bodies()[0].parse().unwrap();
    let text = message["text"].as_str().unwrap();
    assert!(text.contains("everyone") && ["@everyone", "](", "://"].iter().all(|sign| !text.contains(sign)), "{text}");
}

#[test]
fn a_receiver_in_trouble_gets_no_second_message_and_keeps_no_pass_back() {
    type Answer = fn() -> Reply;
    let troubles: [(Answer, &str); 3] = [
        (|| Reply::Text("500", PATH.into()), "the webhook returned 500"),
        (|| Reply::Text("307\r\nlocation: /elsewhere", String::new()), "the webhook returned 307"),
        (|| Reply::Raw(Vec::new(), Duration::ZERO), "failed to connect to the webhook"),
    ];
    for (reply, words) in troubles {
        let (cluster, receiver) = (after_a_window(), Server::start(move |_, _| Some(reply())));
        pass(&cluster, &receiver.url).logs(words);
        pass(&cluster, &receiver.url).never_says(words);
        assert_eq!(receiver.heard("POST"), 1);
    }
    pass(&after_a_window(), "hooks.example.com").logs("--webhook is not a valid URL");
}

#[test]
fn the_lease_is_free_before_a_slow_receiver_is_waited_for() {
    let cluster = after_a_window();
    let api = cluster.cluster.clone();
    let is_free = move || api.get(LEASE).unwrap()["spec"]["holderIdentity"] == "";
    let receiver = Server::start(move |_, _| Some(if is_free() { Reply::Stall("") } else { Reply::Text("423", String::new()) }));
    pass(&cluster, &receiver.url).logs("the webhook did not respond within 5 seconds");
}

#[test]
fn https_needs_no_file_of_certificates_and_a_private_authority_can_be_added() {
    let chain = Chain::new("127.0.0.1", 2000);
    let receiver = Server::serve(Some(chain.config.clone()), Arc::new(|_, _| Some(Reply::Text("200", "ok".into()))));
    // The public authorities are there, and none of them has signed this certificate.
    pass(&after_a_window(), &receiver.url).logs("failed to connect to the webhook");
    assert_eq!(receiver.heard("POST"), 0);

    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("ca.crt"), &chain.authority).unwrap();
    let folders = format!("{0}/missing:{0}", folder.path().display());
    pass_with(&after_a_window(), &receiver.url, &[("SSL_CERT_DIR", &folders)]).logs("sent the summary of the last window");
}

#[test]
fn a_strict_receiver_gets_plain_messages_one_a_second() {
    let cluster = after_a_window();
    let mut policy = cluster.cluster.get(&format!("{POLICIES}/nights")).unwrap();
    policy["metadata"] = json!({"name": "own"});
    policy["spec"]["nodePoolSelector"] = json!({"matchLabels": {"own": "yes"}});
    change(&cluster, &format!("{POOLS}/db"), json!({"metadata": {"labels": {"own": "yes"}}}));
    let last = Mutex::new(None::<Instant>);
    let receiver = Server::start(move |_, _| {
        let is_early = last.lock().unwrap().replace(Instant::now()).is_some_and(|last| last.elapsed() < Duration::from_secs(1));
        Some(Reply::Text(if is_early { "429" } else { "200" }, String::new()))
    });
    pass_with(&cluster.with([policy]), &receiver.url, &[("NODEROTATION_WEBHOOK_FORMAT", "plain\n")]).never_says("may not have received");
    let fields = |body: &String| Vec::from_iter(body.parse::<Value>().unwrap().as_object().unwrap().keys().cloned());
    assert_eq!(Vec::from_iter(receiver.bodies().iter().map(fields)), [["text"]; 2]);
    pass_with(&after_a_window(), &receiver.url, &[("NODEROTATION_WEBHOOK_FORMAT", "xml")]).logs("must be slack or plain");
}

#[test]
fn the_message_names_the_cluster_of_the_metrics_and_a_workload_that_has_not_recovered() {
    let cluster = after_a_window();
    let ago = |minutes| cluster.cluster.store(|store| store.now.unwrap()) - TimeDelta::minutes(minutes);
    let drain = json!({
        "since": ago(30), "ended": ago(15), "overdue": {"at": ago(5), "moved": 1, "inARow": false},
        "workloads": [[["shop", "StatefulSet", "db", [1, ""]], 1]],
    });
    let moved = json!({"noderotation.io/moved-workloads": json!({"drains": {"old": drain}}).to_string()});
    change(&cluster, &format!("{POOLS}/web"), json!({"metadata": {"annotations": moved}}));
    let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": "db", "controller": true});
    let metadata =
        json!({"name": "db-0", "namespace": "shop", "labels": {"app": "db"}, "ownerReferences": [owner], "creationTimestamp": ago(20)});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": []}, "status": {"phase": "Pending"}});
    let receiver = Server::start(|_, _| Some(Reply::Text("200", "ok".into())));
    pass_with(&cluster.with([pod]), &receiver.url, &[("NODEROTATION_GROUPING", "cluster=blue")]);
    let message: Value = receiver.bodies()[0].parse().unwrap();
    let text = message["text"].as_str().unwrap();
    assert!(text.starts_with("blue, nights, ") && text.contains(" Not recovered after a drain: StatefulSet shop/db. "), "{text}");
}
