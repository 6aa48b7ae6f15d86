//! A pass that may have failed because of its node keeps running, so that the next one is scheduled elsewhere.

use std::time::Duration;

use chrono::TimeDelta;
use noderotation::clock::wall;
use rustix::process::Signal;

use crate::{
    program::{ended, signalled, taking},
    server::{LEASE, Reply, Server},
};

const LINGERS: &str = "so that the next pass runs on another node";

fn unreachable() -> Server {
    Server::start(|_, _| Some(Reply::Raw(Vec::new(), Duration::ZERO)))
}

#[test]
fn a_pass_that_gets_no_answer_lingers_only_with_the_variable() {
    let server = unreachable();
    taking(6..60, || ended(server.command("run").env("NODEROTATION_LINGER", "6s"))).exits(3).logs(LINGERS);
    server.run("run").exits(3).never_says(LINGERS);
}

#[test]
fn it_pushes_before_it_lingers_and_a_signal_ends_it() {
    let (server, gateway) = (unreachable(), Server::start(|_, _| Some(Reply::Text("200", String::new()))));
    let command = server.command(&format!("run --linger 75s --pushgateway {}", gateway.url));
    taking(0..60, || signalled(command, Signal::TERM, || gateway.heard("/metrics") > 0)).exits(3).logs(LINGERS);
    assert_eq!(gateway.heard("/metrics"), 1);
}

#[test]
fn a_pass_with_a_wrong_clock_lingers_without_the_lease() {
    let server = Server::healthy();
    server.cluster.store(|store| store.now = Some(wall() + TimeDelta::hours(1)));
    server.run("run --linger 6s").exits(1).logs(LINGERS);
    assert_eq!(server.cluster.get(LEASE), None);
}

#[test]
fn a_missing_crd_or_permission_fails_at_once() {
    for (path, status) in [("/rotationpolicies", "404"), ("/nodepools", "403"), ("/leases", "403")] {
        let server = Server::start(move |head, _| head.contains(path).then(|| Reply::Text(status, String::new())));
        server.run("run --linger 75s").exits(3).never_says(LINGERS);
    }
    Server::healthy().run("run --linger 75s").exits(0).never_says(LINGERS);
}
