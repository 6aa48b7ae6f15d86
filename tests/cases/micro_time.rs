//! C17: `MicroTime` needs exactly six fractional digits. Times from a `Date` header have whole seconds, and a library
//! that drops zeros would print none. tests/cluster/session.rs shows how an API server answers other forms.

use chrono::TimeDelta;
use noderotation::api::time::parse_annotation;

use crate::{
    program::{Kubeconfig, ended},
    server::{Server, now},
};

#[tokio::test]
async fn every_lease_that_is_sent_has_six_digits() {
    let server = Server::start(|_| None).await;
    let ended = ended(Kubeconfig::plain(server.port).run(&[])).await;
    assert_eq!(ended.code, Some(0), "{}", ended.log);
    let sent: Vec<_> = server.requests().into_iter().filter(|request| request.method != "GET").collect();
    assert_eq!(sent.len(), 2, "the Lease is taken and released: {sent:?}");
    for request in sent {
        for field in ["acquireTime", "renewTime"] {
            let time = request.body["spec"][field].as_str().unwrap();
            let (seconds, fraction) = time.split_once('.').unwrap();
            assert!(parse_annotation(&format!("{seconds}Z")).unwrap() > now() - TimeDelta::seconds(30), "the server's time: {time}");
            assert!(fraction.len() == 7 && fraction.ends_with('Z') && fraction[..6].bytes().all(|digit| digit.is_ascii_digit()), "{time}");
        }
    }
}
