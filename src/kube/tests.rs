//! Shared by the tests of this module: an API server in memory, and passes on it.

use std::time::Duration;

use chrono::TimeDelta;
use control_plane::memory::{ApiServer, Fault};

use super::{
    call::Api,
    session::{Session, SessionSettings},
    stop::Stop,
};
pub use crate::fixture::at;

/// An empty one, on a Monday morning.
pub fn server() -> ApiServer {
    let server = ApiServer::empty();
    server.store(|store| store.now = Some(at("2026-11-30T07:00:00Z")));
    server
}

/// A pass that holds the Lease in `ns`.
pub async fn session(server: &ApiServer) -> Session {
    let mut session = Session::open(server.client(), settings()).await.unwrap();
    assert_eq!(session.take_lease(Duration::ZERO).await, Ok(None));
    server.log();
    session
}

pub fn settings() -> SessionSettings {
    SessionSettings {
        namespace: "ns".into(),
        deadline: Duration::from_secs(50),
        request_timeout: None,
        apart: TimeDelta::MAX,
        stop: Stop::never(),
    }
}

pub fn api(client: kube::Client) -> Api {
    Api::new(client, settings())
}

/// Somebody else stores this object right before the request.
pub fn put_first(path: &'static str, object: serde_json::Value) -> Fault {
    Fault::First(Box::new(move |store| store.put(path, object)))
}

/// The same fault for several requests in a row.
pub fn times(count: usize, fault: impl Fn() -> Fault) -> Vec<Fault> {
    std::iter::repeat_with(fault).take(count).collect()
}
