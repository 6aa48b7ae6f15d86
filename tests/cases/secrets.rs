//! Addresses and error pages can contain credentials. None may reach a log, an Event, the Lease or a screen.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use noderotation::clock::wall;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};

use crate::{
    program::{POLICY, ended},
    reading::{node, pool},
    server::{Reply, Server},
};

/// Hosts are shown in lower case.
const SECRET: &str = "s3cret";

/// Answers every request with a page that echoes it.
fn echoing(status: &'static str, page: fn(&str) -> String) -> Server {
    Server::start(move |head, _| Some(Reply::Text(status, page(&format!("{SECRET} {head}")))))
}

/// Returns a URL of `host` that may have a secret before an `@`, and one in its query. The first has the characters of
/// generated passwords.
fn address(random: &mut StdRng, host: &str) -> String {
    let pieces = [SECRET, SECRET, ":", ":123", "/", "/../", "\\", "?", "#", "@", "%", "%2F", " ", "[", "é"];
    let secret = |random: &mut StdRng| String::from_iter((0..random.random_range(0..4)).map(|_| *pieces.choose(random).unwrap()));
    let scheme = ["http://", "http://", "http://", "HTTP://", "http:", "ftp://", ""].choose(random).unwrap();
    let user = [String::new(), format!("{SECRET}{}@", secret(random)), format!("{SECRET}:123{}{SECRET}@", secret(random))];
    let query = [String::new(), String::new(), format!("?token={SECRET}{}", secret(random))];
    format!(
        "{scheme}{}{host}{}{}",
        user.choose(random).unwrap(),
        ["", "/", "/below"].choose(random).unwrap(),
        query.choose(random).unwrap()
    )
}

/// Returns a cluster with a due node in an open window, whose policy asks Prometheus before it starts.
fn asking_prometheus() -> Server {
    let [start, end] = [-1, 3].map(|hours| (wall() + TimeDelta::hours(hours)).format("%R").to_string());
    let mut policy: Value = serde_yaml_ng::from_str(POLICY).unwrap();
    policy["spec"]["maintenanceWindows"] = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": start, "end": end}]);
    (policy["spec"]["pauseWhile"], policy["spec"]["ageThreshold"]) = (json!("up"), json!("1h"));
    Server::healthy().with([policy, pool("web")]).with(node("web-1", wall() - TimeDelta::hours(72)))
}

/// Gives the address to each setting that takes one, and returns the exit code of the pass. A misread address would name
/// another host, so all requests go to `proxy`.
fn assert_hidden(address: &str, proxy: &Server) -> i32 {
    let cluster = asking_prometheus();
    let settings = ["NODEROTATION_PROMETHEUS", "NODEROTATION_PUSHGATEWAY", "NODEROTATION_WEBHOOK"].map(|name| (name, address));
    let pass = ended(cluster.command("run").envs(settings).env("all_proxy", &proxy.url).env("no_proxy", "127.0.0.1"));
    let written = cluster.bodies().concat();
    let status = cluster.configured(json!({"server": address, "proxy-url": proxy.url}), json!({})).run("status");
    let shown = format!("{pass}{written}{status}");
    assert!(!shown.contains(SECRET), "{address}: {shown}");
    pass.code
}

#[test]
fn no_address_shows_what_precedes_its_last_at_sign_or_its_query() {
    let (proxy, mut random) = (&echoing("400", |request| format!("<pre>{request}</pre>")), StdRng::seed_from_u64(1));
    let addresses = Vec::from_iter((0..80).map(|_| address(&mut random, "server.invalid:9090")));
    // Side by side, because `status` pauses between its tries.
    let codes: BTreeSet<i32> = std::thread::scope(|scope| {
        let run = |some: &[String]| Vec::from_iter(some.iter().map(|address| assert_hidden(address, proxy)));
        let threads = Vec::from_iter(addresses.chunks(10).map(|some| scope.spawn(move || run(some))));
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    assert_eq!(codes, [0, 2].into(), "some addresses are accepted, and some refused");
    assert!(proxy.heard("/api/v1/query") > 5 && proxy.heard("/metrics/job") > 5);
}

#[test]
fn a_password_with_a_slash_is_refused_with_its_right_form() {
    let run = |password: &str| Server::healthy().run(&format!("run --prometheus http://me:{password}@127.0.0.1:9"));
    run("123/x").fails(2, "\"…@127.0.0.1:9\" is not the address of Prometheus").logs("write / as %2F");
    run("123%2Fx").exits(0);
}

#[test]
fn no_error_page_is_quoted() {
    let pages: [fn(&str) -> String; 2] = [|request| format!("<pre>{request}</pre>"), |request| json!({"message": request}).to_string()];
    for (status, page) in ["200", "400", "401", "404"].into_iter().flat_map(|status| pages.map(|page| (status, page))) {
        let (server, cluster) = (echoing(status, page), asking_prometheus());
        cluster.run(&format!("run --prometheus {0} --pushgateway {0}", server.url)).logs(&format!("HTTP {status}")).never_says(SECRET);
        assert!(!cluster.bodies().concat().contains(SECRET));
        server.run("status").logs("error: ").never_says(SECRET);
    }
}

#[test]
fn a_plain_message_of_the_api_server_is_quoted() {
    echoing("400\r\naudit-id: 1", |_| "the handler failed".into()).run("status").exits(3).logs("HTTP 400: the handler failed");
}
