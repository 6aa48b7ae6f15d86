//! Lists arrive in small pieces, in chunks of any size, or incomplete. An incomplete list is never used.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use noderotation::clock::wall;
use noderotation_core::api::time::to_annotation;
use serde_json::json;

use crate::{
    program::{POLICY, taking},
    server::{LEASE, Reply, Server},
};

/// The server closes the connection after the body, so the client must know that.
const OK: &str = "200 OK\r\nconnection: close";

/// Adds a NodePool with two pages of young NodeClaims.
pub fn with_pool(server: Server) -> Server {
    let claim = |number| {
        json!({
            "apiVersion": "karpenter.sh/v1", "kind": "NodeClaim", "spec": {"expireAfter": "720h"},
            "metadata": {
                "name": format!("web-{number}"), "creationTimestamp": to_annotation(wall()),
                "labels": {"karpenter.sh/nodepool": "web"}, "annotations": {"quoted": "\"}]{[\\", "long": "x".repeat(200)},
            },
            "status": {"nodeName": format!("node-{number}"), "conditions": [{"type": "Ready", "status": "True"}]},
        })
    };
    server.cluster.store(|store| store.page = 40);
    server.with((0..80).map(claim)).with([json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "web"}})])
}

/// A governed pool, with these answers to the requests that have `words`.
fn serving(words: &'static str, reply: impl Fn(&str) -> Option<Reply> + Send + Sync + 'static) -> Server {
    with_pool(Server::start(move |head, body| head.contains(words).then(|| reply(body))?)).with(serde_yaml_ng::from_str(POLICY))
}

/// A chunked answer, with each chunk sent by itself.
fn chunked(body: &str, length: usize) -> Vec<String> {
    let chunks = body.as_bytes().chunks(length).map(|chunk| format!("{:x}\r\n{}\r\n", chunk.len(), String::from_utf8_lossy(chunk)));
    [format!("HTTP/1.1 {OK}\r\ntransfer-encoding: chunked\r\n\r\n")].into_iter().chain(chunks).chain(["0\r\n\r\n".into()]).collect()
}

#[track_caller]
fn assert_whole(server: &Server) {
    server.run("run").exits(0).logs("not-triggered 80");
}

#[track_caller]
fn assert_unread(server: &Server, kinds: &str) {
    server.run("run").exits(1).logs("failed to read the cluster").logs(&format!("list {kinds}: "));
    server.assert_only_the_lease_was_written();
    assert_eq!(server.cluster.get(LEASE).unwrap()["spec"]["holderIdentity"], "");
}

#[test]
fn lists_in_small_chunks_are_read_completely() {
    for (length, pause) in [(1, 0), (7, 0), (100, 1), (5000, 30), (1_000_000, 100)] {
        assert_whole(&serving("limit=", move |body| Some(Reply::Raw(chunked(body, length), Duration::from_millis(pause)))));
    }
}

#[test]
fn a_body_that_ends_with_its_connection_is_read_completely() {
    assert_whole(&serving("limit=", |body| Some(Reply::Raw(vec![format!("HTTP/1.0 {OK}\r\n\r\n{body}")], Duration::ZERO))));
}

#[test]
fn an_incomplete_list_is_read_again_once_and_then_the_pass_fails() {
    // HTTP itself doesn't notice that the last one breaks off.
    let ways: [fn(&str) -> String; 3] = [
        |half| chunked(half, 1000).split_last().unwrap().1.concat(),
        |half| format!("HTTP/1.1 {OK}\r\ncontent-length: {}\r\n\r\n{half}", 2 * half.len()),
        |half| format!("HTTP/1.0 {OK}\r\n\r\n{half}"),
    ];
    for way in ways {
        let breaking = |times| {
            let asked = AtomicUsize::new(0);
            serving("continue=", move |body| {
                (asked.fetch_add(1, Ordering::SeqCst) < times).then(|| Reply::Raw(vec![way(&body[..body.len() / 2])], Duration::ZERO))
            })
        };
        assert_whole(&breaking(1));
        assert_unread(&breaking(usize::MAX), "NodeClaims");
    }
}

#[test]
fn a_list_that_never_ends_is_reported_after_its_time_limit() {
    let server = serving("/nodeclaims", |body| Some(Reply::Raw(chunked(body, 1), Duration::from_millis(50))));
    taking(2..8, || server.run("run --request-timeout 2s")).exits(1).logs("list NodeClaims: timed out after 2s");
}

/// A login page, or `{}` from a proxy, comes with status 200 instead of a list. If it counted as an empty list of
/// NodePools, the pass would remove every placeholder and cordon.
#[test]
fn an_answer_that_is_no_list_never_counts_as_an_empty_list() {
    let answering = |words, body: &'static str| serving(words, move |_| Some(Reply::Text("200", body.into())));
    let login = "<html>Sign in</html>";
    // Side by side: each list is tried three times, with pauses.
    std::thread::scope(|scope| {
        for body in ["{}", r#"{"kind": "Status", "status": "Success", "metadata": {}}"#, login] {
            for (list, kinds) in [("/nodepools", "NodePools"), ("/nodeclaims", "NodeClaims"), ("/rotationpolicies", "RotationPolicies")] {
                scope.spawn(move || assert_unread(&answering(list, body), kinds));
            }
        }
    });
    // The empty list of a Go server.
    answering("limit=", r#"{"metadata": {}, "items": null}"#).run("run").exits(0);
    answering("", login).run("run").exits(3);
}
