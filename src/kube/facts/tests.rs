use control_plane::memory::{ApiServer, refuse};
use noderotation_core::rotation::decide::Allowance;
use serde_json::json;

use super::*;
use crate::{
    cluster::Cluster,
    kube::tests::{server, session},
};

#[tokio::test]
async fn each_need_is_answered_or_failed_on_its_own() {
    let fake = server()
        .with(
            "/api/v1/nodes/n1",
            json!({"metadata": {"name": "n1", "labels": {keys::NODEPOOL_LABEL: "web"}}, "spec": {"unschedulable": true}}),
        )
        .with("/api/v1/namespaces/shop/pods/p1", json!({"metadata": {"name": "p1"}, "spec": {"nodeName": "n1"}}))
        .with("/apis/policy/v1/namespaces/shop/poddisruptionbudgets/b1", json!({"metadata": {"name": "b1"}}));
    let session = session(&fake).await;
    let needs = BTreeSet::from([
        Need::NodesOfPool("web".into()),
        Need::Node("n1".into()),
        Need::Node("n2".into()),
        Need::PodsOn("n1".into()),
        Need::BudgetsIn("shop".into()),
        Need::EventsAbout("ours".into()),
    ]);
    let mut view = View::default();
    session.read(&mut view, &needs).await;
    let facts = &view.facts;
    assert_eq!(facts.failed, BTreeMap::new());
    assert_eq!(facts.nodes_of_pool["web"].keys().collect::<Vec<_>>(), ["n1"]);
    assert!(facts.nodes["n1"].as_ref().unwrap().spec.unschedulable);
    assert_eq!(facts.nodes["n2"], None);
    assert_eq!(facts.pods_on["n1"].len(), 1);
    assert_eq!(facts.budgets["shop"].clone().into_vec().len(), 1);
    assert!(facts.events["ours"].is_empty());
    let log = fake.log();
    assert!(log.iter().any(|line| line.starts_with("GET /api/v1/pods?") && line.contains("fieldSelector=spec.nodeName%3Dn1")), "{log:?}");

    fake.fault("GET", refuse(403, "no"));
    session.read(&mut view, &BTreeSet::from([Need::PodsOn("n3".into())])).await;
    assert_eq!(
        view.facts.failed,
        BTreeMap::from([(
            Need::PodsOn("n3".into()),
            Unread::Failed("list Pods (spec.nodeName=n3,status.phase!=Succeeded,status.phase!=Failed): HTTP 403: no".into())
        )])
    );
}

#[tokio::test]
async fn a_pod_that_cannot_be_read_fails_the_whole_sum() {
    let pod = |name: serde_json::Value| json!({"metadata": {"name": name}, "spec": {"nodeName": "n1"}});
    let fake = server().with("/api/v1/pods/p1", pod(json!("p1"))).with("/api/v1/pods/p2", pod(json!(2)));
    let mut view = View::default();
    session(&fake).await.read(&mut view, &BTreeSet::from([Need::PodsOn("n1".into())])).await;
    assert!(view.facts.pods_on.is_empty());
    assert!(matches!(view.facts.failed[&Need::PodsOn("n1".into())], Unread::OverLimit(_)));
}

#[tokio::test(start_paused = true)]
async fn large_pods_are_read_in_smaller_pages_until_a_limit_fails_their_node_alone() {
    let mut fake = server();
    let large = "x".repeat(1 << 20);
    for (node, count, field) in [("large", 5, "workingDir"), ("too-many", 9, "workingDir"), ("all-used", 5, "image")] {
        for number in 0..count {
            let pod = json!({"metadata": {"namespace": "shop"}, "spec": {"nodeName": node, "containers": [{field: large}]}});
            fake = fake.with(&format!("/api/v1/pods/{node}-{number}"), pod);
        }
    }
    let mut view = View::default();
    session(&fake).await.read(&mut view, &["large", "too-many", "all-used"].map(|node| Need::PodsOn(node.into())).into()).await;
    assert_eq!(view.facts.pods_on["large"].len(), 5);
    let reason = |unread| match unread {
        Unread::OverLimit(why) => why.split_once("): ").unwrap().1.to_owned(),
        Unread::Failed(why) | Unread::Forbidden(why) | Unread::Postponed(why) => panic!("{why}"),
    };
    let reasons: Vec<String> = view.facts.failed.into_values().map(reason).collect();
    let expected = [
        "more than 4 MiB of retained object data: look for very large objects in namespace shop",
        "more than 16 MiB of API responses: look for very large objects in the Pods outside of NodePools",
    ];
    assert_eq!(reasons, expected);
}

#[test]
fn the_newest_message_of_each_reporter_is_kept() {
    let event = |fields: serde_json::Value| serde_json::from_value::<Event>(fields).unwrap();
    let events = vec![
        event(json!({
            "metadata": {}, "eventTime": "2026-11-30T07:00:00.000000Z", "reportingController": "default-scheduler", "note": "0/3 nodes",
            "series": {"count": 2, "lastObservedTime": "2026-11-30T07:05:00.000000Z"},
        })),
        event(
            json!({"metadata": {}, "eventTime": "2026-11-30T07:04:00.000000Z", "reportingController": "default-scheduler", "note": "0/2 nodes"}),
        ),
        event(json!({
            "metadata": {}, "eventTime": null, "reportingController": "", "deprecatedSource": {"component": "karpenter"},
            "deprecatedLastTimestamp": "2026-11-30T07:01:00Z", "note": "older",
        })),
        event(json!({
            "metadata": {}, "eventTime": null, "deprecatedSource": {"component": "karpenter"},
            "deprecatedLastTimestamp": "2026-11-30T07:02:00Z", "note": "no instance type",
        })),
    ];
    let newest = newest_by_reporter(events);
    let actual: Vec<_> = newest.iter().map(|(reporter, event)| (reporter.as_str(), event.message.as_str())).collect();
    assert_eq!(actual, [("default-scheduler", "0/3 nodes"), ("karpenter", "no instance type")]);
}

#[tokio::test(start_paused = true)]
async fn tenants_use_up_neither_the_requests_nor_the_time_of_a_pass() {
    let (session, mut view) = (session(&server()).await, View::default());
    let volume = |namespace: &str, number: usize| Need::Volume(namespace.into(), number.to_string());
    session.read(&mut view, &(0..VOLUMES).map(|number| volume("shop", number)).collect()).await;
    session.read(&mut view, &[volume("shop", VOLUMES), volume("other", 0)].into()).await;
    tokio::time::advance(std::time::Duration::from_secs(34)).await;
    session.read(&mut view, &[Need::Node("n1".into()), Need::PodsOn("n1".into())].into()).await;
    assert!(matches!(view.facts.failed[&Need::PodsOn("n1".into())], Unread::Postponed(_)));
    assert!(matches!(session.allowance(), Allowance::Spent(_)));
    assert_eq!(view.facts.failed.into_keys().collect::<Vec<_>>(), [Need::PodsOn("n1".into()), volume("shop", VOLUMES)]);
}

#[tokio::test]
async fn the_workloads_of_a_namespace_share_one_list() {
    let pod = |name: &str, of: &str, ready: &str| {
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": of, "uid": of, "controller": true});
        json!({"metadata": {"name": name, "namespace": "shop", "labels": {"app": of}, "ownerReferences": [owner]},
            "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": ready}]}})
    };
    let pods = [("db-0", "db", "True"), ("db-1", "db", "False"), ("queue-0", "queue", "True"), ("other-0", "other", "True")];
    let add = |fake: ApiServer, (name, of, ready)| fake.with(&format!("/api/v1/namespaces/shop/pods/{name}"), pod(name, of, ready));
    let fake = pods.into_iter().fold(server(), add);
    let needs = ["db", "queue"].map(|name| Need::PodsOf(serde_json::from_value(json!(["shop", "StatefulSet", name, [1, ""]])).unwrap()));
    let mut view = View::default();
    session(&fake).await.read(&mut view, &needs.into()).await;
    let counts = view.facts.pods_of.iter().map(|(workload, replicas)| (workload.name(), replicas.ready_pods(), replicas.unready.len()));
    assert_eq!(BTreeSet::from_iter(counts), [("db", 1, 1), ("queue", 1, 0)].into());
    assert_eq!(fake.log().iter().filter(|line| line.contains("/pods?")).count(), 1, "{:?}", fake.log());
}

#[tokio::test]
async fn the_name_of_a_deployment_cannot_change_a_request() {
    let fake = server().with("/apis/apps/v1/namespaces/shop/deployments/cart", json!({"metadata": {"name": "cart"}}));
    let needs = ["../../other/deployments/cart", "cart", "cart?watch=1"].map(|name| Need::Deployment("shop".into(), name.into()));
    let mut view = View::default();
    session(&fake).await.read(&mut view, &needs.into()).await;
    assert_eq!(view.facts.deployments.values().map(Option::is_some).collect::<Vec<_>>(), [false, true, false]);
    assert_eq!(fake.log().iter().filter(|line| line.contains("/deployments/")).count(), 1);
}

#[tokio::test]
async fn the_pods_of_a_full_node_take_one_request() {
    let pod = json!({"metadata": {}, "spec": {"nodeName": "n1"}});
    let fake = (0..250).fold(server(), |fake, number| fake.with(&format!("/api/v1/pods/p{number}"), pod.clone()));
    let mut view = View::default();
    session(&fake).await.read(&mut view, &[Need::PodsOn("n1".into())].into()).await;
    assert_eq!(view.facts.pods_on["n1"].len(), 250);
    assert_eq!(fake.log().iter().filter(|line| line.contains("/pods?")).count(), 1);
}

#[tokio::test]
async fn the_replica_sets_of_deployments_are_only_listed_without_the_permission_to_list_deployments() {
    let owner = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "cart", "uid": "1", "controller": true});
    let of_cart = json!({"name": "cart-5d", "labels": {"pod-template-hash": "5d"}, "ownerReferences": [owner]});
    let fake = server()
        .with("/apis/apps/v1/namespaces/shop/deployments/cart", json!({"metadata": {"name": "cart"}, "spec": {"replicas": 3}}))
        .with("/apis/apps/v1/namespaces/shop/replicasets/cart-5d", json!({"metadata": of_cart, "spec": {"replicas": 2}}))
        .with("/apis/apps/v1/namespaces/shop/replicasets/own", json!({"metadata": {"name": "own"}, "spec": {"replicas": 7}}));
    let session = session(&fake).await;
    let replicas = async || {
        let mut view = View::default();
        session.read(&mut view, &[Need::Scales("shop".into(), Controller::ReplicaSet)].into()).await;
        Vec::from_iter(view.facts.scales.into_values().flat_map(BTreeMap::into_values))
    };
    assert_eq!(replicas().await, [3, 7]);
    fake.fault("GET", refuse(403, "no"));
    assert_eq!(replicas().await, [2, 7]);
}

#[tokio::test]
async fn the_bytes_of_a_pass_end_in_a_reserve_and_then_postpone_reads_without_blaming_their_objects() {
    let session = session(&server()).await;
    let receive = |mebibytes: std::ops::Range<usize>| {
        mebibytes.for_each(|owner| session.api.received.charge(&owner.to_string(), &mut 0, 1 << 20).unwrap());
        session.allowance()
    };
    assert_eq!([receive(0..300), receive(300..310)], [Allowance::Plenty, Allowance::Reserve]);
    assert_eq!(receive(310..384), Allowance::Spent("the limit of 384 MiB of API responses was reached".into()));
    let need = Need::PodsOf(serde_json::from_value(json!(["shop", "StatefulSet", "db", [1, ""]])).unwrap());
    let mut view = View::default();
    session.read(&mut view, &[need.clone()].into()).await;
    assert!(matches!(view.facts.failed[&need], Unread::Postponed(_)));
}
