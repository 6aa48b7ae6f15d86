use std::time::Duration;

use control_plane::memory::{ApiServer, Fault, refuse};
use noderotation_core::{
    api::keys,
    effect::{ClaimWrite, NodeWrite, PlaceholderWrite, PoolWrite},
};
use serde_json::json;

use super::*;
use crate::{
    cluster::Cluster,
    kube::{
        session::{Session, SessionSettings},
        stop::{Signal, Stop},
        tests::{at, put_first, server, session, settings, times},
    },
};

const POOL: &str = "/apis/karpenter.sh/v1/nodepools/web";
const CLAIM: &str = "/apis/karpenter.sh/v1/nodeclaims/web-a";

fn fake() -> ApiServer {
    let pool = json!({"kind": "NodePool", "metadata": {"name": "web", "uid": "pool-1"}});
    let claim = json!({"kind": "NodeClaim", "metadata": {
        "name": "web-a", "uid": "claim-1", "annotations": {keys::STATE: "draining"}, "finalizers": ["karpenter.sh/termination"],
    }});
    server().with(POOL, pool).with(CLAIM, claim)
}

fn anchor() -> Effect {
    Effect::Pool(
        "web".into(),
        PoolWrite::Anchor {
            claim: "web-a".into(),
            at: at("2026-11-30T07:00:00Z"),
            failed_at: None,
            is_fallback: false,
            beside: Vec::new(),
        },
    )
}

fn delete() -> Effect {
    Effect::Claim("web-a".into(), ClaimWrite::Delete { uid: "claim-1".into() })
}

/// The kind of an outcome, with what stood before (of a NodePool) and after: versions, and a deletion.
fn brief(outcome: &Outcome) -> String {
    let version = |fresh: &Option<Fresh>| {
        fresh.as_ref().map_or("-".into(), |fresh| {
            let meta = fresh.meta();
            format!("{}{}", meta.resource_version, if meta.is_deleting() { " deleting" } else { "" })
        })
    };
    match outcome {
        Outcome::Landed { before, after } => format!("landed {} > {}", version(&before.clone().map(Fresh::NodePool)), version(after)),
        other => format!("{other:?}"),
    }
}

async fn run(session: &Session, effect: &Effect) -> String {
    session.apply(effect).await.map_or_else(|failure| failure.to_string(), |outcome| brief(&outcome))
}

/// A pass whose next requests with this method have these faults.
async fn meeting(method: &'static str, faults: impl IntoIterator<Item = Fault>) -> (ApiServer, Session) {
    let fake = fake();
    let session = session(&fake).await;
    faults.into_iter().for_each(|fault| fake.fault(method, fault));
    (fake, session)
}

#[tokio::test]
async fn a_patch_lands_with_what_stood_before_and_after() {
    let fake = fake();
    let session = session(&fake).await;
    assert_eq!(run(&session, &anchor()).await, "landed 1 > 4");
    assert_eq!(fake.get(POOL).unwrap()["metadata"]["annotations"][keys::ACTIVE_ROTATION], "web-a");
    assert_eq!(fake.log(), [format!("GET {POOL}?"), format!("PATCH {POOL}?&fieldManager=noderotation")]);
    assert_eq!(run(&session, &anchor()).await, "Already");
}

#[tokio::test(start_paused = true)]
async fn each_fault_of_a_patch_has_its_outcome_after_so_many_tries() {
    let rival = |annotations| put_first(POOL, json!({"metadata": {"name": "web", "annotations": annotations}}));
    let anchored = |claim| vec![rival(json!({keys::ACTIVE_ROTATION: claim, keys::WRITTEN_BY: "rival"}))];
    let refused = |code| vec![refuse(code, "no")];
    for (case, faults, tries, outcome) in [
        ("a lost answer", vec![Fault::LoseAnswer], 1, "landed 1 > 4"),
        ("a proxy delivers it twice", vec![Fault::Twice], 1, "landed 1 > 4"),
        ("a conflict", vec![rival(json!({}))], 2, "landed 4 > 5"),
        ("five conflicts", times(5, || rival(json!({}))), 5, r#"Raced("5 conflicts in a row, the last: the object has been modified")"#),
        ("a rival did the same", anchored("web-a"), 1, "Already"),
        ("a rival chose another claim", anchored("web-b"), 1, "Raced("),
        ("malformed", refused(400), 1, r#"Refused { status: 400, words: "no" }"#),
        ("forbidden", refused(403), 1, r#"Refused { status: 403, words: "no" }"#),
        ("invalid", refused(422), 1, r#"Refused { status: 422, words: "no" }"#),
        ("not found", refused(404), 1, "Gone"),
        ("a failing server", times(3, || refuse(500, "no")), 3, "patch NodePool web: HTTP 500: no"),
        ("throttled", vec![Fault::Throttle(0)], 2, "landed 1 > 4"),
        ("throttled beyond the deadline", vec![Fault::Throttle(3600)], 1, "patch NodePool web: HTTP 429: slow down"),
    ] {
        let (fake, session) = meeting("PATCH", faults).await;
        let (actual, sent) = (run(&session, &anchor()).await, fake.sent("PATCH").len());
        assert!(actual.starts_with(outcome) && sent == tries, "{case}: {actual}, after {sent} tries");
    }
}

#[tokio::test(start_paused = true)]
async fn a_delete_lands_whichever_way_its_answer_goes() {
    for fault in [None, Some(Fault::LoseAnswer), Some(Fault::LoseRequest), Some(refuse(504, "timeout"))] {
        let actual = run(&meeting("DELETE", fault).await.1, &delete()).await;
        assert!(actual.starts_with("landed - > ") && actual.ends_with(" deleting"), "{actual}");
    }
    let (_, session) = meeting("DELETE", [Fault::First(Box::new(|store| store.objects.clear()))]).await;
    for (effect, outcome) in [(delete(), "landed - > -"), (delete(), "Gone"), (anchor(), "Gone")] {
        assert_eq!(run(&session, &effect).await, outcome);
    }
}

#[tokio::test]
async fn a_delete_never_meets_another_object_of_the_name() {
    let (fake, session) = meeting("DELETE", [put_first(CLAIM, json!({"metadata": {"name": "web-a", "uid": "claim-2"}}))]).await;
    assert_eq!(run(&session, &delete()).await, "landed - > -");
    assert!(fake.get(CLAIM).unwrap()["metadata"]["deletionTimestamp"].is_null());
}

#[tokio::test]
async fn a_created_placeholder_is_ours_even_when_its_answer_is_lost_or_it_is_sent_twice() {
    let pod = json!({"metadata": {
        "name": "noderotation-surge-web-a", "namespace": "ns", "labels": {keys::SURGE_FOR: "web-a"}, "annotations": {keys::SURGE_FOR: "web-a"},
    }});
    let effect = Effect::Placeholder(PlaceholderWrite::Create { pod: serde_json::from_value(pod).unwrap(), claim: "web-a".into() });
    for fault in [None, Some(Fault::LoseAnswer), Some(Fault::LoseRequest), Some(Fault::Twice)] {
        let (_, session) = meeting("POST", fault).await;
        assert_eq!(run(&session, &effect).await, "landed - > 4");
        assert_eq!(run(&session, &effect).await, "Already");
    }
    let (_, session) = meeting("POST", [refuse(404, "no such namespace")]).await;
    assert_eq!(run(&session, &effect).await, r#"Refused { status: 404, words: "no such namespace" }"#);
}

#[tokio::test]
async fn nothing_is_written_after_a_signal_without_the_lease_or_past_the_deadline() {
    let fake = fake();
    let (signal, stop) = Stop::by_hand();
    let mut session = Session::open(fake.client(), SessionSettings { stop, ..settings() }).await.unwrap();
    assert_eq!(run(&session, &anchor()).await, "the pass does not hold the Lease: it was never acquired");
    assert_eq!(session.take_lease(Duration::ZERO).await, Ok(None));
    // The process was suspended. The answer to the read before the write tells how late it is.
    fake.store(|store| store.now = Some(at("2026-11-30T07:00:51Z")));
    assert_eq!(run(&session, &anchor()).await, "the pass does not hold the Lease: it expires in less than 10s");
    signal.send_replace(Some(Signal::Terminate));
    assert_eq!(run(&session, &anchor()).await, "get NodePool web: interrupted by a signal");
    let settings = SessionSettings { deadline: Duration::ZERO, ..settings() };
    let late = Session::open(fake.client(), settings).await;
    assert_eq!(late.err(), Some(Failure::Preflight("list nodepools.karpenter.sh/v1: the deadline was exceeded".into())));
    assert_eq!(fake.sent("PATCH"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_hangs_is_named() {
    for (request_timeout, read, write) in [(None, 15, 10), (Some(Duration::from_secs(2)), 2, 2)] {
        let fake = fake();
        let mut session = Session::begin(fake.client(), SessionSettings { request_timeout, ..settings() });
        session.take_lease(Duration::ZERO).await.unwrap();
        let began = tokio::time::Instant::now();
        ["GET", "PATCH", "PATCH", "PATCH"].into_iter().for_each(|method| fake.fault(method, Fault::Hang));
        assert_eq!(run(&session, &anchor()).await, format!("get NodePool web: timed out after {read}s"));
        assert_eq!(began.elapsed().as_secs(), read);
        assert_eq!(run(&session, &anchor()).await, format!("patch NodePool web: timed out after {write}s"));
    }
}

#[tokio::test]
async fn a_late_first_delivery_that_makes_the_second_conflict_has_landed() {
    const NODE: &str = "/api/v1/nodes/n1";
    let effect = Effect::Node("n1".into(), NodeWrite::Protect { claim: "web-a".into() });
    let plain = json!({"metadata": {"name": "n1", "uid": "node-1"}});
    let fake = server().with(NODE, plain.clone());
    let session = session(&fake).await;
    assert_eq!(run(&session, &effect).await, "landed - > 3");
    let frozen = fake.get(NODE).unwrap();
    fake.store(|store| store.put(NODE, plain));
    // The first delivery is lost on its way, and arrives while the second is sent.
    fake.fault("PATCH", Fault::LoseRequest);
    fake.fault("PATCH", put_first(NODE, frozen));
    assert_eq!(run(&session, &effect).await, "landed - > 5");
}

#[test]
fn a_dry_run_of_a_delete_has_the_parameter_in_its_url() {
    let address = |mode| {
        let verdict = Verdict::Delete { uid: "claim-1".into() };
        request(&delete().target(), &verdict, mode).1.unwrap().uri().to_string()
    };
    assert_eq!(address(Mode::DryRun), format!("{CLAIM}?&dryRun=All"));
    assert_eq!(address(Mode::Real { version: None }), format!("{CLAIM}?"));
}

#[tokio::test]
async fn nothing_is_written_while_the_clocks_are_far_apart() {
    let fake = fake();
    let strict = SessionSettings { apart: chrono::TimeDelta::minutes(5), ..settings() };
    let mut session = Session::open(fake.client(), strict).await.unwrap();
    let failure = session.take_lease(Duration::ZERO).await.unwrap_err().to_string();
    assert!(failure.starts_with("the API server's clock and the local clock differ by "), "{failure}");
    assert!(fake.log().iter().all(|request| request.starts_with("GET ")), "{:?}", fake.log());
}
