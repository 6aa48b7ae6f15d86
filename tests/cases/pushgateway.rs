//! Pushes of metrics, and the answers of gateways and of proxies before them.

use std::time::Duration;

use noderotation::report::{metrics::Extent, push::Gateway};

use crate::{
    program::{Ended, ended},
    server::{Reply, Server},
};

/// Gives this answer to a push, and 200 on every other path.
fn gateway(status: &'static str, body: &'static str) -> Server {
    Server::start(move |head, _| Some(Reply::Text(if head.contains("PUT /metrics") { status } else { "200" }, body.into())))
}

/// No trouble with a gateway fails the pass, or shows the password.
fn push_to(gateway: &Server) -> Ended {
    Server::healthy().run(&format!("run --pushgateway {}", gateway.url.replace("//", "//user:secret@"))).exits(0).never_says("secret")
}

#[tokio::test]
async fn a_complete_pass_replaces_the_group_and_others_add_to_it() {
    for (extent, method) in [(Extent::Complete, "PUT"), (Extent::PoolsFailed, "POST"), (Extent::NoView, "POST")] {
        let gateway = gateway("200", "");
        Gateway::new(&gateway.url, &[]).unwrap().push(extent, "up 1\n".into()).await.unwrap();
        let parts = [&format!("{method} /metrics/job/noderotation "), "content-type: text/plain; version=0.0.4\r", "content-length: 5\r"];
        assert_eq!(parts.map(|part| gateway.heard(part)), [1; 3], "{extent:?}");
    }
}

/// A proxy redirects the push to its login page. The PUT would become a GET that succeeds, but stores nothing.
#[test]
fn a_push_to_a_login_page_is_an_error() {
    let login = gateway("302\r\nlocation: /login", "");
    push_to(&login).logs("the Pushgateway returned 302");
    assert_eq!(login.heard("/login"), 0);
    // An ingress that redirects http to https with status 308 keeps method and body.
    let moved = gateway("308\r\nlocation: /moved", "");
    push_to(&moved);
    assert_eq!(moved.heard("PUT /moved"), 1);
}

/// A Pushgateway refuses the metrics, because another release had other help texts.
#[test]
fn a_refusal_and_a_broken_connection_are_reported_without_credentials() {
    let gateway = gateway("400", "inconsistent\n");
    push_to(&gateway).logs(&format!("{}/metrics/job/noderotation: the Pushgateway returned 400 Bad Request; see its log", gateway.url));
    push_to(&Server::start(|_, _| Some(Reply::Raw(Vec::new(), Duration::ZERO)))).logs("not pushed: pushing metrics to http://127.0.0.1:");
}

#[test]
fn a_password_for_a_pushgateway_without_tls_is_sent_with_a_warning() {
    let (cluster, proxy) = (Server::healthy(), gateway("200", ""));
    let (mut command, host) = (cluster.command("run --pushgateway http://user:secret@$(HOST)"), format!("0.0.0.0:{}", proxy.port));
    ended(command.env("HOST", &host).env("http_proxy", &proxy.url)).exits(0).logs("are sent unencrypted").never_says("secret");
    assert_eq!([&format!("PUT http://{host}/metrics/job/noderotation "), "Basic dXNlcjpzZWNyZXQ="].map(|part| proxy.heard(part)), [1; 2]);
}

#[test]
fn a_grouping_label_may_be_named_commit() {
    let gateway = gateway("200", "");
    Server::healthy().run(&format!("run --pushgateway {} --grouping commit=a", gateway.url)).exits(0);
    assert!(gateway.bodies().concat().contains(",exported_commit=\""));
}
