//! Pods and volumes that would not come back hold their nodes at the last chance, and every screen names them.

use control_plane::{Pool, Workload};
use futures::future::join_all;
use noderotation_core::api::keys;
use serde_json::{Value, json};

use super::{GRACE, assert_are_held, custom_resource, expiring, open_last_window, operated_pod, start_long_ago};
use crate::{
    incident::pods_that_are_ready,
    installed::deploy_stateful,
    jobs::{PODS, finish_job, job},
    ordinary::workloads::ZONES,
    passes::Passes,
    placement::volume,
    policy::by_placeholder,
    pools::{is_deleting, name},
    shell::program,
    stranded::{assert_says, assert_screens_say, hostname, in_zones, term},
};

/// Only a pass in the last `--cadence` of a drain counts it as forced, and passes are further apart than their usual
/// one. With this one, any pass during the drain does.
async fn start_for_forced_drains() -> Passes {
    Passes::quick().await.with(&[&format!("--cadence={GRACE}s")])
}

/// Launches the only node of an expiring NodePool, and returns its label `kubernetes.io/hostname`.
async fn launch_host(passes: &Passes, pool: &str) -> String {
    passes.launch(&expiring(pool), &Workload::new(&format!("{pool}-first"), pool).without_budget()).await;
    hostname(passes, &passes.node(&passes.only_claim(pool).await).await).await
}

/// Launches such a node with a bound local volume that no Pod uses. Its claim gets this metadata.
async fn launch_volume(passes: &Passes, pool: &str, metadata: Value) {
    let [volume, mut claim] = volume(&format!("{pool}-data"), &term(keys::HOSTNAME_LABEL, "In", &[&launch_host(passes, pool).await]));
    json_patch::merge(&mut claim["metadata"], &metadata);
    passes.apply(&[volume, claim]).await;
    passes.kubectl(&format!("wait persistentvolume {pool}-data --for=jsonpath={{.status.phase}}=Bound --timeout=2m")).await;
}

/// Starts a protected Pod that has run for 7 hours, with a merge patch.
async fn launch_protected(passes: &Passes, pool: &str, patch: Value) {
    passes.install(&expiring(pool)).await;
    let mut pod = operated_pod(pool, pool, custom_resource("PyTorchJob", pool));
    json_patch::merge(
        &mut pod,
        &json!({"metadata": {"annotations": {keys::DO_NOT_DISRUPT: "true"}}, "spec": {"terminationGracePeriodSeconds": 1}}),
    );
    json_patch::merge(&mut pod, &patch);
    start_long_ago(passes, &[pod]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_would_not_come_back_holds_its_node_until_its_owner_gives_it_up() {
    let passes = start_for_forced_drains().await;
    let pinned = async {
        let selector = json!({keys::HOSTNAME_LABEL: launch_host(&passes, "pinned").await});
        deploy_stateful(&passes, &Workload::new("pinned", "pinned").without_budget().pod_spec("nodeSelector", selector)).await;
    };
    // Passes find the Pod of this volume on no node, as if it had completed.
    let ephemeral = async {
        let spec = json!({"schedulingGates": [{"name": "example.com/never"}], "containers": [{"name": "main", "image": "none"}]});
        let metadata = json!({"name": "ephemeral", "namespace": "default"});
        passes.apply(&[json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})]).await;
        let uid = passes.read(&format!("{PODS}/ephemeral")).await["metadata"]["uid"].take();
        let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": "ephemeral", "uid": uid, "controller": true});
        launch_volume(&passes, "ephemeral", json!({"ownerReferences": [owner]})).await;
    };
    tokio::join!(
        pinned,
        ephemeral,
        launch_volume(&passes, "scaled-down", json!({})),
        launch_protected(&passes, "training", json!({})),
        launch_protected(&passes, "ownerless", json!({"metadata": {"ownerReferences": null}, "spec": {"restartPolicy": "Always"}})),
    );
    let held = ["pinned", "scaled-down", "training", "ownerless"];
    join_all(held.iter().chain(&["ephemeral"]).map(|pool| open_last_window(&passes, pool))).await;

    passes.until_totals(&[("ephemeral", json!({"success": 1}))]).await;
    assert_are_held(&passes, &held).await;
    let words = [
        "default/pinned-0",
        "default/scaled-down-data",
        "default/training only waits for work",
        "Nothing would recreate Pod default/ownerless",
    ];
    assert_screens_say(&passes, &words).await;
    let mut init = program(&passes.plane.kubeconfig(), "init");
    init.arg("--window=daily 01:00-05:00 UTC");
    assert_says(init, &words).await;

    passes.kubectl(&format!("annotate pods pinned-0 training ownerless {}={}", keys::MOVE, keys::BY_EVICTION)).await;
    passes.kubectl("delete persistentvolumeclaim scaled-down-data").await;
    let (plain, forced) = (json!({"success": 1}), json!({"success": 1, "drainsForced": 1}));
    passes.until_totals(&[("pinned", plain.clone()), ("scaled-down", plain), ("training", forced.clone()), ("ownerless", forced)]).await;
    passes.assert_rights_sufficed();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_notebook_is_only_deleted_with_move_evict_and_a_grace_period_and_no_drain_hangs_on_it() {
    let passes = start_for_forced_drains().await;
    let without_grace = Pool::new("never-forced").label("rotate", "never-forced").budget("0").expire_after("12h");
    passes.launch(&without_grace, &Workload::new("first", "never-forced").without_budget()).await;
    let notebook = json!({"metadata": {"ownerReferences": null}, "spec": {"restartPolicy": "OnFailure"}});
    let pools = ["forced", "never-forced"];
    join_all(pools.map(|pool| launch_protected(&passes, pool, notebook.clone()))).await;
    join_all(pools.map(|pool| open_last_window(&passes, pool))).await;

    passes.keep_running(GRACE).await;
    assert_are_held(&passes, &pools).await;
    passes.kubectl(&format!("annotate pods forced never-forced {}={}", keys::MOVE, keys::BY_EVICTION)).await;
    passes.until_totals(&[("forced", json!({"success": 1, "drainsForced": 1}))]).await;
    assert_are_held(&passes, &pools[1..]).await;
    assert_screens_say(&passes, &["Delete the Pod when it is no longer needed"]).await;
    passes.kubectl("delete pod never-forced").await;
    passes.until_totals(&[("never-forced", json!({"success": 1}))]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn without_the_permission_to_list_volumes_nodes_are_still_replaced_and_the_screens_warn() {
    let passes = Passes::quick().await;
    launch_volume(&passes, "db", json!({})).await;
    let is_for_volumes = |rule: &&mut Value| rule["resources"] == json!(["persistentvolumes"]);
    passes.edit_cluster_role(|rules| rules.iter_mut().find(is_for_volumes).unwrap()["verbs"] = json!(["get"])).await;
    open_last_window(&passes, "db").await;

    passes.until_totals(&[("db", json!({"success": 1}))]).await;
    passes.idle(2).await;
    for command in ["status", "plan"] {
        let words = ["A drain may destroy a local volume", "the permission to list PersistentVolumes is missing"];
        assert_says(program(&passes.plane.kubeconfig(), command), &words).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_job_beside_a_protected_service_finishes_at_the_last_chance_and_the_node_then_goes() {
    let passes = start_for_forced_drains().await;
    passes.install(&expiring("batch")).await;
    let mut long_job = job("batch", 1);
    json_patch::merge(&mut long_job["spec"], &json!({"completions": 1, "template": {"spec": {"terminationGracePeriodSeconds": 1}}}));
    passes.apply(&[long_job]).await;
    passes.kubectl("wait job batch --for=jsonpath={.status.ready}=1 --timeout=5m").await;
    let service = Workload::new("service", "batch").cpu("100m").without_budget().pod_annotation(keys::DO_NOT_DISRUPT, "true");
    passes.deploy(&service.pod_spec("terminationGracePeriodSeconds", json!(1))).await;
    let claim = open_last_window(&passes, "batch").await;
    let worker = name(&passes.items(&format!("{PODS}?labelSelector=job-name=batch")).await[0]);

    passes.keep_running(4 * GRACE).await;
    assert!(passes.items(PODS).await.iter().any(|pod| name(pod) == worker && !is_deleting(pod)), "the Job's Pod was killed");
    assert_eq!(passes.marks(&claim).await["unschedulable"], true);
    finish_job(&passes, "batch").await;
    passes.until_totals(&[("batch", json!({"success": 1, "drainsForced": 1}))]).await;
}

/// Deploys three members with a hard spread by zone. The volumes of two are in the first zone, and one is in the second.
async fn launch_members(passes: &Passes, pool: &str) {
    passes.install(&in_zones(pool, &ZONES[..2])).await;
    for (ordinal, zone) in [0, 1, 0].into_iter().enumerate() {
        passes.apply(&volume(&format!("data-{pool}-{ordinal}"), &term(keys::ZONE_LABEL, "In", &[ZONES[zone]]))).await;
    }
    let workload = Workload::new(pool, pool).replicas(3).without_budget();
    let mut set = workload.objects().remove(0);
    let own = &set["spec"]["selector"];
    let hard = json!([{"maxSkew": 1, "topologyKey": keys::ZONE_LABEL, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": own}]);
    let claim =
        json!({"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}});
    let spec = json!({"volumeClaimTemplates": [claim], "template": {"spec": {"topologySpreadConstraints": hard}}});
    json_patch::merge(&mut set, &json!({"kind": "StatefulSet", "spec": spec}));
    passes.apply(&[set]).await;
    passes.plane.wait_for_pods(&workload).await.unwrap();
}

/// Gives the NodePool a node in the third zone, with a Pod that has these labels too.
async fn launch_third_zone(passes: &Passes, pool: &str, labels: Value) {
    passes.install(&in_zones(pool, &ZONES)).await;
    let selector = json!({keys::NODEPOOL_LABEL: pool, keys::ZONE_LABEL: ZONES[2]});
    let workload = Workload::new(&format!("other-{pool}"), pool).without_budget().pod_spec("nodeSelector", selector);
    let mut deployment = workload.objects().remove(0);
    json_patch::merge(&mut deployment["spec"], &json!({"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}}}));
    passes.apply(&[deployment]).await;
    passes.kubectl(&format!("rollout status deployment other-{pool}")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_member_whose_spread_forbids_the_zone_of_its_volume_holds_its_node_and_no_other_does() {
    let passes = Passes::quick().await;
    let pools = ["skewed", "two-zones", "shared"];
    join_all(pools.map(|pool| launch_members(&passes, pool))).await;
    // In `shared`, the spread also counts the Pod of another workload.
    let third = [("skewed", json!({})), ("shared", json!({"app": "shared"}))];
    join_all(third.map(|(pool, labels)| launch_third_zone(&passes, pool, labels))).await;
    join_all(pools.map(|pool| passes.restart(by_placeholder(pool)))).await;

    let totals = [("skewed", 2), ("two-zones", 2), ("shared", 3)];
    passes.until_totals(&totals.map(|(pool, nodes)| (pool, json!({"success": nodes})))).await;
    passes.keep_running(10).await;
    passes.kubectl("rollout status statefulsets --timeout=1m").await;
    assert_screens_say(&passes, &["Pod default/skewed-0 would stay Pending"]).await;

    // A request shows what the hold has prevented.
    let node = passes.read(&format!("{PODS}/skewed-0")).await["spec"]["nodeName"].take();
    passes.operator(&format!("rotate --yes {}", node.as_str().unwrap())).await.succeeded();
    passes.until_totals(&[("skewed", json!({"success": 3}))]).await;
    passes.keep_running(20).await;
    assert_eq!(pods_that_are_ready(&passes, false).await.len(), 1);
}
