use std::collections::BTreeSet;

use control_plane::memory::{ApiServer, Fault, refuse};
use noderotation_core::{
    api::{pod::Pod, state::State},
    effect::{ClaimWrite, Fresh, NodeWrite, PlaceholderWrite},
    view::{DryRun, Need, View},
};
use serde_json::json;

use super::*;
use crate::{
    cluster::Cluster,
    kube::tests::{at, put_first, server, settings, times},
};

const CLAIM: &str = "/apis/karpenter.sh/v1/nodeclaims/c1";
const NODE: &str = "/api/v1/nodes/n1";

fn fake() -> ApiServer {
    server()
        .with(CLAIM, json!({"kind": "NodeClaim", "metadata": {"name": "c1", "uid": "u1", "finalizers": ["karpenter.sh/termination"]}}))
        .with(NODE, json!({"kind": "Node", "metadata": {"name": "n1", "uid": "u2"}}))
}

fn stamp() -> Effect {
    Effect::Claim("c1".into(), ClaimWrite::BeginAttempt { from: &[State::None], at: at("2026-11-30T07:00:00Z") })
}

fn freeze() -> Effect {
    Effect::Node("n1".into(), NodeWrite::Protect { claim: "c1".into() })
}

fn delete() -> Effect {
    Effect::Claim("c1".into(), ClaimWrite::Delete { uid: "u1".into() })
}

fn create() -> Effect {
    let pod: Pod = serde_json::from_value(json!({"metadata": {"name": "p1", "namespace": "ns"}})).unwrap();
    Effect::Placeholder(PlaceholderWrite::Create { pod: pod.into(), claim: "c1".into() })
}

/// The answer if the first dry runs have these faults.
async fn meeting(method: &'static str, faults: Vec<Fault>, effect: Effect) -> Answer {
    let fake = fake();
    faults.into_iter().for_each(|fault| fake.fault(method, fault));
    answer(&fake, effect, View::default()).await
}

#[track_caller]
fn assert_unknown(answer: Answer, message: &str) {
    assert!(matches!(&answer, Answer::Unknown(why) if why.contains(message)), "no {message:?} in {answer:?}");
}

/// The answer of a session that does not hold the Lease.
async fn answer(fake: &ApiServer, effect: Effect, mut view: View) -> Answer {
    let session = crate::kube::session::Session::begin(fake.client(), settings());
    let dry_run = DryRun(effect);
    session.read(&mut view, &BTreeSet::from([Need::DryRun(dry_run.clone())])).await;
    assert_eq!(view.facts.failed, std::collections::BTreeMap::new(), "a rehearsal never fails a pool");
    view.facts.dry_runs.remove(&dry_run).unwrap()
}

const AGREED: Answer = Answer::Agreed { after: None };

#[tokio::test]
async fn nothing_is_stored_and_a_known_object_is_read_again_only_after_a_conflict() {
    let (fake, mut view) = (fake(), View::default());
    let before = fake.store(|store| store.objects.clone());
    view.claims.insert("c1".into(), serde_json::from_value(before[CLAIM].clone()).unwrap());
    view.facts.nodes.insert("n1".into(), serde_json::from_value(before[NODE].clone()).unwrap());
    let asked = async |effect, methods: &str| {
        let (answer, log) = (answer(&fake, effect, view.clone()).await, fake.log());
        assert!(log.iter().filter_map(|line| line.split(' ').next()).eq(methods.split(' ')), "{log:?}");
        answer
    };
    let Answer::Agreed { after: Some(created) } = asked(create(), "POST").await else { panic!("no Pod") };
    assert!(matches!(*created, Fresh::Pod(pod) if pod.metadata.name == "p1"));
    assert_eq!([asked(stamp(), "PATCH").await, asked(freeze(), "PATCH").await, asked(delete(), "DELETE").await], [AGREED; 3]);
    fake.store(|store| assert_eq!(store.objects, before));
    for (path, effect) in [(CLAIM, stamp()), (NODE, freeze())] {
        fake.store(|store| store.put(path, before[path].clone()));
        assert_eq!(asked(effect, "PATCH GET PATCH").await, AGREED);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_connection_or_a_conflict_is_tried_again_but_not_for_ever() {
    assert_eq!(meeting("DELETE", vec![Fault::LoseAnswer], delete()).await, AGREED);
    assert_unknown(meeting("DELETE", times(3, || Fault::LoseRequest), delete()).await, "delete NodeClaim c1 (dry run): ");
    let touch = || put_first(NODE, fake().get(NODE).unwrap());
    assert_eq!(meeting("PATCH", times(2, touch), freeze()).await, AGREED);
    assert_unknown(meeting("PATCH", times(3, touch), freeze()).await, "3 conflicts in a row");
}

#[tokio::test]
async fn a_write_that_is_not_ours_to_do_is_unknown_and_not_sent() {
    let fake = server().with(CLAIM, json!({"metadata": {"name": "c1", "uid": "another"}}));
    assert_unknown(answer(&fake, freeze(), View::default()).await, "Node n1 does not exist");
    assert_unknown(answer(&fake, delete(), View::default()).await, "");
    assert!(fake.log().iter().all(|line| line.starts_with("GET")));
}

#[tokio::test(start_paused = true)]
async fn what_the_real_write_would_meet_is_refused_with_the_servers_message() {
    // A webhook that has to be asked (`failurePolicy: Fail`) doesn't answer.
    let webhook = (500, "Internal error occurred: failed calling webhook \"guard.example\": connection refused");
    for (status, message) in [400, 403, 405, 413, 422].map(|status| (status, "exceeded quota")).into_iter().chain([webhook]) {
        assert_eq!(
            meeting("PATCH", times(3, || refuse(status, message)), stamp()).await,
            Answer::Refused { status, words: message.into() }
        );
    }
    assert_eq!(
        meeting("POST", vec![refuse(404, "no namespace")], create()).await,
        Answer::Refused { status: 404, words: "no namespace".into() }
    );
}

#[tokio::test(start_paused = true)]
async fn what_refuses_only_the_dry_run_says_nothing_of_the_write() {
    for (status, message) in [
        (400, "admission webhook \"x.example\" does not support dry run"),
        (400, "dryRun is not supported"),
        (403, "this proxy forbids dry-run requests"),
        (401, "Unauthorized"),
        (500, "etcdserver: request timed out"),
        (500, "failed calling webhook \"x\": dry run is not supported here"),
        (404, "no such object"),
    ] {
        assert_unknown(meeting("PATCH", times(3, || refuse(status, message)), freeze()).await, message);
    }
}
