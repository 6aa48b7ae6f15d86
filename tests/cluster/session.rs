//! Leases and Events at the limits of a real API server. No API server in memory can prove this.

use std::time::Duration;

use kube::Client;
use noderotation::{
    cluster::{Cluster, Failure},
    kube::{
        connect::{Target, connect},
        session::{Session, SessionSettings},
        stop::Stop,
    },
};
use noderotation_core::{
    api::{events::Reason, keys},
    effect::{Effect, PoolWrite},
    rotation::notice::{Notice, Regarding},
};
use serde_json::{Value, json};

use crate::passes::{NAMESPACE, Passes, assert_has};

pub async fn open(client: Client) -> Session {
    let settings = SessionSettings {
        namespace: NAMESPACE.into(),
        deadline: Duration::from_secs(50),
        request_timeout: None,
        apart: chrono::TimeDelta::MAX,
        stop: Stop::never(),
    };
    Session::open(client, settings).await.unwrap()
}

async fn lease(passes: &Passes) -> Value {
    passes.read(&format!("/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases/noderotation")).await
}

pub async fn edge_cases(passes: &Passes) {
    let kubeconfig = passes.plane.kubeconfig_for(NAMESPACE, keys::PROGRAM).await.unwrap();
    let (client, ..) = connect(&Target { kubeconfig: Some(kubeconfig), ..Target::default() }).await.unwrap();
    // A new Lease, because one without a time counts from its creation.
    passes.delete_lease().await;
    leases(passes, &client).await;
    broken_leases(passes, &client).await;
    let mut session = open(client).await;
    assert_eq!(session.take_lease(Duration::ZERO).await, Ok(None));
    events(passes, &session, "other", "uid").await;
    session.close(None).await;
    assert_eq!(lease(passes).await["spec"]["holderIdentity"], "");
    let audit = std::fs::read_to_string(passes.plane.audit_log()).unwrap();
    assert!(audit.contains(concat!("\"userAgent\":\"noderotation/", env!("CARGO_PKG_VERSION"))));
}

async fn leases(passes: &Passes, client: &Client) {
    let (mut first, mut second) = (open(client.clone()).await, open(client.clone()).await);
    assert_eq!(first.take_lease(Duration::ZERO).await, Ok(None));
    let held = second.take_lease(Duration::ZERO).await.unwrap().unwrap();
    let stored = &lease(passes).await["spec"];
    assert_has(stored, json!({"holderIdentity": held.by, "leaseDurationSeconds": 60}));
    let anchor = Effect::Pool(
        "web".into(),
        PoolWrite::Anchor { claim: "x".into(), at: second.now(), failed_at: None, is_fallback: false, beside: Vec::new() },
    );
    assert!(matches!(second.apply(&anchor).await, Err(Failure::LeaseLost(_))));
    first.close(None).await;
    assert_eq!(second.take_lease(Duration::from_secs(3)).await, Ok(None));
    second.close(None).await;
}

/// Broken Leases: some are stored by the API server, and some are refused.
async fn broken_leases(passes: &Passes, client: &Client) {
    let store = async |metadata: Value, spec: Value| {
        let mut lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec});
        lease["metadata"]["name"] = json!("noderotation");
        lease["metadata"]["namespace"] = json!(NAMESPACE);
        passes.plane.run_kubectl(&["replace", "--validate=false", "-f", "-"], &lease.to_string()).await
    };
    let take = async || {
        let mut session = open(client.clone()).await;
        let held = session.take_lease(Duration::ZERO).await.unwrap();
        session.close(None).await;
        held
    };
    for (field, value) in [
        ("leaseDurationSeconds", json!(0)),
        ("leaseDurationSeconds", json!(-20)),
        ("leaseDurationSeconds", json!("20")),
        ("leaseDurationSeconds", json!(4_000_000_000_u64)),
        ("renewTime", json!("soon")),
        ("renewTime", json!("2026-11-30T07:00:00Z")),
        ("renewTime", json!("2026-11-30T07:00:00.5Z")),
        ("leaseTransitions", json!(-1)),
    ] {
        let stored = store(json!({}), json!({"holderIdentity": "ghost", field: value})).await;
        assert!(stored.is_err(), "{field}: {value}");
    }
    let long_ago = "2026-01-01T00:00:00.000000+05:00";
    // Without a time, a Lease counts from its creation. A duration that no pass has counts as 130 s.
    store(json!({}), json!({"holderIdentity": "ghost", "leaseDurationSeconds": 86_400})).await.unwrap();
    assert_eq!(take().await.map(|held| held.by), Some("ghost".into()));
    store(json!({}), json!({"holderIdentity": "ghost", "leaseDurationSeconds": i32::MAX, "renewTime": long_ago})).await.unwrap();
    assert_eq!(take().await, None);
    store(json!({}), json!({"holderIdentity": "ghost", "acquireTime": long_ago})).await.unwrap();
    assert_eq!(take().await, None);
    let future = json!({"holderIdentity": "ghost", "leaseDurationSeconds": 2, "renewTime": "2999-01-01T00:00:00.000000Z"});
    store(json!({}), future).await.unwrap();
    assert_eq!(take().await, None, "a time in the far future comes from a wrong clock");
    // A Lease that is being deleted is used until it is gone. Labels of others stay.
    let metadata = json!({"labels": {"team": "a"}, "finalizers": ["example.com/slow"]});
    store(metadata, json!({"holderIdentity": "", "leaseTransitions": 7})).await.unwrap();
    passes.delete_lease().await;
    assert_eq!(take().await, None);
    assert_eq!(lease(passes).await["metadata"]["labels"]["team"], "a");
    assert_eq!(lease(passes).await["spec"]["leaseTransitions"], 8);
    store(json!({"labels": {"team": "a"}}), json!({"holderIdentity": ""})).await.unwrap();
    assert_eq!(take().await, None, "the Lease is gone, and a new one is created");
}

async fn events(passes: &Passes, session: &Session, claim: &str, uid: &str) {
    let regarding = Regarding::of_karpenter("NodeClaim", claim, uid);
    let condition = Notice::new(Reason::ShortLead, regarding.clone(), "web", "x".repeat(3000));
    let transition = Notice::new(Reason::RotationExpired, Regarding { uid: String::new(), ..regarding }, "web", "gone".into());
    for _ in 0..2 {
        session.publish(&[condition.clone(), transition.clone()]).await;
    }
    assert_eq!(passes.told_about(claim).await, ["RotationExpired", "ShortLead"]);
}
