use control_plane::memory::{Fault, refuse};
use noderotation_core::{api::meta::Meta, rotation::notice::Regarding};

use super::*;
use crate::{
    cluster::Cluster,
    kube::tests::{at, server, session},
};

const EVENTS: &str = "/apis/events.k8s.io/v1/namespaces/default/events";

fn notice(reason: Reason, kind: &'static str, name: &str, uid: &str) -> Notice {
    Notice::new(reason, Regarding::of_karpenter(kind, name, uid), "web", "7 of 8 cpu".into())
}

fn blocked() -> Notice {
    notice(Reason::DrainBlocked, "NodePool", "web", "pool-1")
}

#[tokio::test(start_paused = true)]
async fn an_event_says_everything_that_the_api_wants() {
    let fake = server();
    let session = session(&fake).await;
    session.publish(&[blocked()]).await;
    let path = fake.store(|store| store.objects.keys().find(|path| path.starts_with(EVENTS)).cloned()).unwrap();
    let mut event = fake.get(&path).unwrap();
    assert_ne!(event["reportingInstance"].take().as_str().unwrap(), "");
    assert_eq!(event["metadata"].take()["namespace"], "default");
    assert_eq!(
        event,
        json!({
            "apiVersion": "events.k8s.io/v1", "kind": "Event", "action": "Assess", "reason": "DrainBlocked", "type": "Warning",
            "metadata": null, "eventTime": "2026-11-30T07:00:00.000000Z",
            "reportingController": "noderotation.io/noderotation", "reportingInstance": null,
            "regarding": {"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "name": "web", "uid": "pool-1"}, "note": "7 of 8 cpu",
        })
    );
}

#[tokio::test]
async fn a_condition_is_published_once_while_the_server_remembers_it_and_a_transition_each_time() {
    let fake = server();
    let mut posts = Vec::new();
    for _ in 0..2 {
        let session = session(&fake).await;
        session.publish(&[blocked(), blocked(), notice(Reason::RotationStarted, "NodePool", "web", "pool-1")]).await;
        posts.push(fake.sent("POST").len());
        session.close(None).await;
    }
    assert_eq!(posts, [2, 1]);
}

fn named(notice: &Notice, pass: &str) -> String {
    event_name(notice, pass, at("2026-11-30T07:00:00Z"), 0)
}

#[test]
fn conditions_differ_by_object_reason_and_subject_but_not_by_message() {
    let first = named(&blocked(), "1");
    assert_eq!(named(&Notice { message: "8 of 8 cpu".into(), ..blocked() }, "2"), first);
    let all = [
        first,
        named(&blocked().on("freeze"), "1"),
        named(&notice(Reason::DrainStuck, "NodePool", "web", "pool-1"), "1"),
        named(&notice(Reason::DrainBlocked, "NodePool", "web", "pool-2"), "1"),
    ];
    assert_eq!(BTreeSet::from_iter(all).len(), 4);
}

#[test]
fn an_expired_rotation_has_one_name_whichever_pass_publishes_it() {
    let expired = |uid| notice(Reason::RotationExpired, "NodeClaim", "web-a", uid);
    assert_eq!(named(&expired("claim-1"), "1"), named(&expired(""), "2"));
}

#[tokio::test]
async fn a_list_or_event_that_fails_costs_nothing_and_nothing_is_listed_for_transitions() {
    let fake = server();
    let session = session(&fake).await;
    session.publish(&[notice(Reason::RotationStarted, "NodePool", "web", "pool-1")]).await;
    assert_eq!(fake.sent("GET"), [""; 0]);
    fake.fault("GET", refuse(403, "no"));
    fake.fault("POST", refuse(403, "no"));
    session.publish(&[blocked()]).await;
    fake.fault("POST", Fault::Twice);
    session.publish(&[blocked()]).await;
    assert_eq!(fake.sent("POST").len(), 2);
}

#[test]
fn long_texts_and_names_are_cut_to_what_the_api_takes() {
    let note = truncate_with_ellipsis(&"ä".repeat(1000), NOTE);
    assert!(note.len() <= NOTE && note.ends_with('…'));
    assert_eq!(truncate_with_ellipsis("short", NOTE), "short");
    let long = notice(Reason::DrainBlocked, "NodePool", &format!("{}.{}", "a".repeat(199), "b".repeat(53)), "pool-1");
    assert_eq!(named(&long, "1").len(), 199 + 1 + 16);
}

#[tokio::test]
async fn a_list_of_events_that_is_too_large_is_left_and_the_condition_is_published() {
    let fake = server();
    let large = |number: usize| {
        json!({
            "metadata": {"name": number.to_string()}, "reportingController": REPORTING_CONTROLLER, "note": "x".repeat(1 << 20),
        })
    };
    fake.store(|store| {
        store.page = 3;
        (0..30).for_each(|number| store.put(&format!("{EVENTS}/{number}"), large(number)));
    });
    session(&fake).await.publish(&[blocked()]).await;
    let log = fake.log();
    assert!(log.len() < 10 && log.last().unwrap().starts_with("POST "), "{log:#?}");
}

fn evicted(name: &str) -> Notice {
    let deployment = Meta { namespace: "shop".into(), name: name.into(), ..Meta::default() };
    Notice::new(Reason::EvictedByRotation, Regarding::deployment(&deployment), "web", "why".into())
}

#[tokio::test(start_paused = true)]
async fn a_rejected_event_for_a_tenant_stops_no_other_and_raises_no_alert() {
    let fake = server();
    let session = session(&fake).await;
    fake.fault("POST", refuse(403, "denied"));
    session.publish_to_tenants(&[evicted("a"), evicted("b")]).await;
    let stored = fake.store(|store| store.objects.keys().filter(|path| path.contains("/namespaces/shop/events/")).count());
    assert_eq!((stored, session.events_refused(false).await), (1, None));
}

#[tokio::test(start_paused = true)]
async fn slow_events_for_tenants_cost_a_pass_a_fixed_time() {
    let fake = server();
    let (session, began) = (session(&fake).await, tokio::time::Instant::now());
    (0..100).for_each(|_| fake.fault("POST", Fault::Hang));
    session.publish_to_tenants(&vec![evicted("a"); 100]).await;
    assert_eq!(began.elapsed(), TIME_FOR_TENANTS);
}
