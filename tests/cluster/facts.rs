//! A fact about Karpenter, on which the order of writes in a rotation depends: if the old NodeClaim is deleted before
//! the placeholder, Karpenter plans its Pods beside the placeholder, and launches a node too many.

use std::time::Duration;

use control_plane::{Options, Pool, one_in};
use futures::future::join_all;
use serde_json::json;

use crate::{
    chronicle::Chronicle,
    faulty_proxy::FaultyProxy,
    passes::Passes,
    policy::once,
    pools::{fill, pool},
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn each_rotation_brings_one_node_even_if_the_second_delete_is_late() {
    let passes = Passes::start(Options { pod_ready_delay: Duration::from_secs(2), ..Options::default() }).await;
    let proxy = FaultyProxy::start_calm(&passes.plane).await;
    // In the pools `reversed`, the NodeClaim is deleted first.
    proxy.delay_deletes(&["/nodeclaims/ordered-", "/pods/noderotation-surge-reversed-"]);
    let passes = passes.by(|kubeconfig| proxy.kubeconfig(kubeconfig));
    let rotations = 10 / one_in(2);
    let names: Vec<String> =
        (0..rotations).map(|index| format!("ordered-{index}")).chain(["reversed-0".into(), "reversed-1".into()]).collect();
    let pools: Vec<Pool> = names.iter().map(|name| pool(name).label("rotate", "all")).collect();
    for filled in join_all(pools.iter().map(|pool| fill(&passes.plane, pool, 1, 1))).await {
        assert_eq!(filled.replica_count(), 5);
    }

    let chronicle = Chronicle::begin(&passes.plane);
    passes.apply(&[once("all")]).await;
    let expected: Vec<_> = names.iter().map(|name| (name.as_str(), json!({"success": 1}))).collect();
    passes.until_totals(&expected).await;
    let history = chronicle.history().await;
    let new = |kind: &str| -> Vec<usize> {
        names.iter().filter(|name| name.starts_with(kind)).map(|name| history.claims(name).len() - 1).collect()
    };
    assert_eq!(new("ordered"), vec![1; rotations]);
    assert!(new("reversed").iter().all(|count| *count > 1), "{:?}", new("reversed"));
    passes.assert_rights_sufficed();
}
