//! A pass that hangs must not stop later ones. If any server hangs, the program ends by itself, names the call, and
//! releases the Lease.

use std::{
    net::TcpListener,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use rustix::process::Signal;
use serde_json::json;

use crate::{
    laptop::Chain,
    program::{signalled, taking},
    reading::pool,
    server::{LEASE, Reply, Server},
};

fn stalling_at_pools(beginning: &'static str) -> Server {
    Server::start(move |head, _| head.contains("/nodepools").then_some(Reply::Stall(beginning)))
}

#[track_caller]
fn assert_silence_is_reported(url: &str) {
    let ended = Server::healthy().reached_by(json!({"server": url, "insecure-skip-tls-verify": true})).run("run --request-timeout 2s");
    ended.exits(3).logs("get Lease node-rotation-system/noderotation: timed out after 2s");
}

#[test]
fn a_server_that_accepts_but_speaks_no_tls_is_reported() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    assert_silence_is_reported(&format!("https://{}", listener.local_addr().unwrap()));
}

#[test]
fn a_request_without_an_answer_is_reported_also_with_tls() {
    assert_silence_is_reported(&Server::serve(Some(Chain::new("127.0.0.1", 2000).config), Arc::new(|_, _| Some(Reply::Stall("")))).url);
}

#[test]
fn a_list_that_stalls_is_reported_in_the_log_and_on_the_released_lease() {
    let server = stalling_at_pools("HTTP/1.1 200 OK\r\ncontent-length: 1000\r\n\r\n{\"items\": [");
    let words = "list NodePools: timed out after 2s";
    server.run("run --request-timeout 2s").exits(1).logs(words);
    let lease = server.cluster.get(LEASE).unwrap();
    assert_eq!(lease["spec"]["holderIdentity"], "");
    assert!(lease["metadata"]["annotations"]["noderotation.io/last-pass"].to_string().contains(words), "{lease}");
}

#[test]
fn the_pass_ends_at_its_deadline_and_names_the_request_it_waited_for() {
    let server = stalling_at_pools("");
    taking(0..14, || server.run("run --deadline 3s")).exits(1).logs("list NodePools: the deadline of the pass was exceeded");
    server.assert_only_the_lease_was_written();
}

#[test]
fn a_silent_pushgateway_delays_the_end_by_10s_and_costs_no_exit_code() {
    let gateway = Server::start(|_, _| Some(Reply::Stall(""))).url;
    let ended = taking(10..17, || Server::healthy().run(&format!("run --pushgateway {gateway}")));
    ended.exits(0).logs(&format!("the metrics were not pushed: pushing metrics to {gateway}/")).logs("timed out");
}

#[test]
fn a_push_that_times_out_is_tried_once_more() {
    let is_admitted = AtomicBool::new(false);
    let gateway = Server::start(move |_, _| {
        Some(if is_admitted.swap(true, Ordering::Relaxed) { Reply::Text("200", String::new()) } else { Reply::Stall("") })
    });
    Server::healthy().run(&format!("run --pushgateway {}", gateway.url)).exits(0).never_says("not pushed");
    assert_eq!(gateway.heard("PUT /metrics"), 2);
}

#[test]
fn a_signal_while_a_list_is_pending_ends_it_with_143_and_nothing_written() {
    let server = stalling_at_pools("");
    let ended = signalled(server.command("run"), Signal::TERM, || server.heard("/nodepools") > 0);
    ended.exits(143).logs("list NodePools: interrupted by a signal");
    server.assert_only_the_lease_was_written();
    assert_eq!(server.cluster.get(LEASE).unwrap()["spec"]["holderIdentity"], "", "it is released all the same");
}

#[test]
fn a_signal_ends_a_forecast_after_it_has_read_the_cluster() {
    for (signal, code) in [(Signal::INT, 130), (Signal::TERM, 143)] {
        let (server, folder) = (Server::healthy().with([pool("web")]), tempfile::tempdir().unwrap());
        let policy = folder.path().join("policy");
        assert!(std::process::Command::new("mkfifo").arg(&policy).status().unwrap().success());
        // The command opens this pipe after the read, and then waits for its contents.
        let pipe = std::cell::OnceCell::new();
        let is_waiting = || pipe.get_or_init(|| std::fs::File::create(&policy)).is_ok();
        signalled(server.command(&format!("simulate --from-cluster --policy {}", policy.display())), signal, is_waiting).exits(code);
    }
}
