use control_plane::memory::{ApiServer, Fault, refuse};
use serde_json::json;

use super::*;
use crate::kube::{
    session::Session,
    tests::{at, put_first, server, settings},
};

const PATH: &str = "/apis/coordination.k8s.io/v1/namespaces/ns/leases/noderotation";
const LENGTH: Duration = Duration::from_secs(45);

fn api(fake: &ApiServer) -> Api {
    crate::kube::tests::api(fake.client())
}

fn lease(identity: &str) -> Lease {
    Lease { identity: identity.into(), version: None }
}

/// Takes it without waiting. The error names the holder.
async fn take(fake: &ApiServer, identity: &str) -> Result<Lease, Held> {
    let mut lease = lease(identity);
    match lease.take(&api(fake), LENGTH, Duration::ZERO).await.unwrap() {
        Taken::Ours { .. } => Ok(lease),
        Taken::Theirs(held) => Err(held),
    }
}

fn stored(fake: &ApiServer) -> Value {
    fake.get(PATH).unwrap()["spec"].take()
}

/// A `MicroTime` needs exactly six digits, also if all are zeros.
const NOW: &str = "2026-11-30T07:00:00.000000Z";

fn clock(fake: &ApiServer, text: &str) {
    fake.store(|store| store.now = Some(at(text)));
}

#[tokio::test(start_paused = true)]
async fn it_lasts_for_the_pass_and_10s_more_and_names_its_holder() {
    let fake = server();
    let (api, mut alice) = (api(&fake), lease("alice"));
    let Ok(Taken::Ours { until, .. }) = alice.take(&api, LENGTH, Duration::ZERO).await else { panic!("not taken") };
    assert_eq!(until, at("2026-11-30T07:00:45Z"));
    let expected = json!({
        "holderIdentity": "alice", "leaseDurationSeconds": 55, "leaseTransitions": 0,
        "acquireTime": NOW, "renewTime": NOW,
    });
    assert_eq!(stored(&fake), expected);
    clock(&fake, "2026-11-30T07:00:54Z");
    let held = take(&fake, "bob").await.err().unwrap();
    assert_eq!(held.to_string(), "the Lease is held by alice since 2026-11-30T07:00:00Z, until 2026-11-30T07:00:55Z at the latest");
    assert_eq!(stored(&fake), expected);
    // A killed pass doesn't stop the one of the next minute.
    clock(&fake, "2026-11-30T07:01:00Z");
    assert!(take(&fake, "bob").await.is_ok());
}

#[tokio::test]
async fn an_expired_one_changes_hands_once() {
    let fake = server();
    take(&fake, "alice").await.unwrap();
    clock(&fake, "2026-11-30T07:00:56Z");
    let (bob, carol) = futures::join!(take(&fake, "bob"), take(&fake, "carol"));
    assert!(bob.is_ok() != carol.is_ok());
    let holder = if bob.is_ok() { "bob" } else { "carol" };
    assert_eq!((&stored(&fake)["holderIdentity"], &stored(&fake)["leaseTransitions"]), (&json!(holder), &json!(1)));
}

#[tokio::test(start_paused = true)]
async fn a_released_one_is_free_at_once_and_keeps_what_others_wrote_before_or_meanwhile() {
    let metadata = json!({"labels": {"team": "a"}, "annotations": {"note": "x"}});
    let fake = server().with(PATH, json!({"metadata": metadata, "spec": {"strategy": "OldestEmulationVersion", "leaseTransitions": 7}}));
    let (api, alice) = (api(&fake), take(&fake, "alice").await.unwrap());
    annotate(&api, "meanwhile", Some("y")).await.unwrap();
    alice.release(&api, None).await;
    let left = json!({
        "metadata": {"labels": {"team": "a"}, "annotations": {"note": "x", "meanwhile": "y"}, "resourceVersion": "4"},
        "spec": {
            "holderIdentity": "", "leaseDurationSeconds": 1, "leaseTransitions": 8,
            "acquireTime": NOW, "renewTime": NOW, "strategy": "OldestEmulationVersion",
        },
    });
    assert_eq!(fake.get(PATH), Some(left));
    take(&fake, "bob").await.unwrap();
}

/// A command that is no pass leaves the word as it was.
#[tokio::test]
async fn how_the_last_pass_ended_stands_on_it() {
    let fake = server();
    let failed = LastPass::new(at("2026-11-30T07:00:00Z"), 1, ["web".to_owned()].into_iter(), "errors: 1 in execute");
    for last in [Some(failed.clone()), None] {
        take(&fake, "alice").await.unwrap().release(&api(&fake), last).await;
        assert_eq!(Record::read(&fake.get(PATH).unwrap()).last.as_ref(), Some(&failed));
    }
}

#[tokio::test]
async fn taking_it_survives_a_lost_answer_and_a_rival() {
    let fake = server();
    fake.fault("POST", Fault::LoseAnswer);
    take(&fake, "alice").await.unwrap().release(&api(&fake), None).await;
    assert_eq!(stored(&fake)["holderIdentity"], "");

    let fake = server();
    let rival = json!({"metadata": {}, "spec": {"holderIdentity": "bob", "renewTime": NOW}});
    fake.fault("POST", put_first(PATH, rival));
    assert_eq!(take(&fake, "alice").await.err().unwrap().by, "bob");
}

#[tokio::test]
async fn a_refused_lease_names_it_and_the_servers_message() {
    let fake = server();
    fake.fault("POST", refuse(404, "namespaces \"ns\" not found"));
    let failure = lease("alice").take(&api(&fake), LENGTH, Duration::ZERO).await.err().unwrap();
    assert_eq!(failure.to_string(), "acquire Lease ns/noderotation: HTTP 404: namespaces \"ns\" not found");
}

#[tokio::test]
async fn one_that_another_has_taken_is_not_given_back() {
    let fake = server();
    let alice = take(&fake, "alice").await.unwrap();
    clock(&fake, "2026-11-30T07:00:56Z");
    take(&fake, "bob").await.unwrap();
    alice.release(&api(&fake), None).await;
    assert_eq!(stored(&fake)["holderIdentity"], "bob");
}

#[tokio::test(start_paused = true)]
async fn a_waiting_pass_takes_it_as_soon_as_it_is_free() {
    let fake = server();
    let alice = take(&fake, "alice").await.unwrap();
    let (api, mut bob) = (api(&fake), lease("bob"));
    let release = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        alice.release(&api, None).await;
    };
    let (taken, ()) = futures::join!(bob.take(&api, LENGTH, Duration::from_secs(10)), release);
    assert!(matches!(taken, Ok(Taken::Ours { .. })));
    assert_eq!(stored(&fake)["holderIdentity"], "bob");
}

#[tokio::test(start_paused = true)]
async fn a_waiting_pass_outlasts_the_hold_of_a_killed_one_but_not_a_second_hold() {
    let fake = server();
    take(&fake, "killed").await.unwrap();
    let mut waiting = Session::begin(fake.client(), settings());
    assert_eq!(waiting.take_lease(Duration::from_secs(2)).await, Ok(None));

    let mut waiting = Session::begin(fake.client(), settings());
    let another = async {
        tokio::time::sleep(Duration::from_secs(5)).await;
        clock(&fake, "2026-11-30T07:03:00Z");
        fake.store(|store| store.put(PATH, json!({"spec": {"holderIdentity": "bob", "renewTime": "2026-11-30T07:03:00Z"}})));
    };
    let (held, ()) = futures::join!(waiting.take_lease(Duration::from_secs(2)), another);
    assert_eq!(held.unwrap().unwrap().by, "bob");
}
