use control_plane::memory::{ApiServer, Fault, refuse};

use super::*;
use crate::kube::{
    session::Session,
    tests::{server, settings},
};

async fn open(fake: &ApiServer) -> Result<(), String> {
    Session::open(fake.client(), settings()).await.map(drop).map_err(|error| error.to_string())
}

#[tokio::test]
async fn a_cluster_that_serves_everything_passes_with_one_short_list_each() {
    let fake = server();
    assert_eq!(open(&fake).await, Ok(()));
    assert_eq!(fake.log(), NEEDED.map(|(path, ..)| format!("GET {path}?&limit=1")));
}

#[tokio::test]
async fn a_missing_crd_a_missing_verb_and_bad_credentials_are_named_with_the_servers_message() {
    let cases = [
        (
            Fault::Answer(404, "404 page not found".into()),
            "the API server does not serve nodepools.karpenter.sh/v1: is Karpenter v1 installed? (API server: Not Found)",
        ),
        (
            refuse(403, "nodepools is forbidden"),
            "no permission to list nodepools.karpenter.sh/v1: check the RBAC rules of this user (API server: nodepools is forbidden)",
        ),
        (refuse(401, "Unauthorized"), "the API server rejected the credentials: Unauthorized"),
        (refuse(406, "odd"), "list nodepools.karpenter.sh/v1: HTTP 406: odd"),
    ];
    for (fault, message) in cases {
        let fake = server();
        fake.fault("GET", fault);
        assert_eq!(open(&fake).await, Err(message.into()));
    }
}

#[tokio::test]
async fn a_server_that_cannot_be_reached_is_reported_with_the_cause() {
    let fake = server();
    for _ in 0..9 {
        fake.fault("GET", Fault::LoseRequest);
    }
    assert_eq!(open(&fake).await, Err("list nodepools.karpenter.sh/v1: connection refused".into()));
}

#[tokio::test]
async fn a_server_without_a_date_leaves_the_local_clock() {
    let fake = server();
    fake.store(|store| store.now = None);
    let session = Session::open(fake.client(), settings()).await.unwrap();
    assert!(!session.api.clock.is_of_server());
    let session = Session::open(server().client(), settings()).await.unwrap();
    assert!(session.api.clock.is_of_server());
}
