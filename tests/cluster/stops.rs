//! The limits and stops of rotations, on real Karpenter. `make verify` runs it on the oldest version, too.

use std::time::Duration;

use control_plane::{DELAY_ANNOTATION, Pool, Workload};
use futures::future::join_all;
use noderotation_core::api::{keys::ZONE_LABEL, time::Time};
use serde_json::{Value, json};

use crate::{
    chronicle::Chronicle,
    passes::{Passes, annotation},
    policy::{With, by_placeholder, now},
    pools::{is_deleting, large, pool},
    recovery::spoil_new_pods_if,
    surge::benchmark::{ZONES, shortage, slots, zoned},
};

impl Passes {
    async fn draining(&self, pool: &str) -> usize {
        self.claims(pool).await.iter().filter(|claim| is_deleting(claim)).count()
    }

    pub async fn pending(&self, pool: &str) -> usize {
        self.claims(pool).await.iter().filter(|claim| annotation(claim, "state").as_deref() == Some("pending")).count()
    }

    pub async fn keep_running(&self, seconds: i64) {
        let begun = now();
        self.until("some time has passed", async || (now() - begun).num_seconds() >= seconds).await;
    }

    /// Gives each of so many nodes a Deployment of its own, with one Pod and no PDB.
    pub async fn launch_singles(&self, pool: &str, count: usize) -> Vec<Workload> {
        let singles = Vec::from_iter((0..count).map(|index| Workload::new(&format!("{pool}-{index}"), pool).cpu("5").without_budget()));
        self.apply(&Vec::from_iter(singles.iter().flat_map(Workload::objects))).await;
        self.kubectl("rollout status deployments").await;
        singles
    }

    /// Lets the canary of the NodePool pass, and then keeps so many rotations waiting for their nodes.
    pub async fn hold_in_flight(&self, pool: &str, count: usize) {
        self.until("the canary drains", async || self.pool_annotation(pool, "draining-at").await.is_some()).await;
        self.plane.hold_new_nodes().unwrap();
        self.until("the other slots are in use", async || self.pending(pool).await == count && self.draining(pool).await == 0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_stuck_drain_keeps_the_only_slot() {
    let passes = Passes::quick().await.with(&["--metrics-file", "-"]);
    let slow = large("web", 4).without_budget().pod_annotation(DELAY_ANNOTATION, "1h");
    let without_grace = Pool::new("web").label("rotate", "web").expire_after("720h");
    passes.launch(&without_grace, &slow.pod_spec("terminationGracePeriodSeconds", json!(3600))).await;
    passes.restart(by_placeholder("web").with("surge.drainTimeout", "10s")).await;
    passes.until("the drain is stuck", async || passes.count("DrainStuck").await > 0).await;
    passes.keep_running(30).await;

    assert_eq!((passes.draining("web").await, passes.claims("web").await.len()), (1, 5));
    assert!(passes.good_pass().await.stdout.contains("noderotation_drain_stuck{nodepool=\"web\"} 1"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn no_node_is_drained_after_its_policy_is_suspended_ties_or_becomes_invalid() {
    let passes = Passes::quick().await;
    let pools = ["suspended", "tied", "invalid"];
    join_all(pools.map(async |name| passes.launch(&pool(name), &large(name, 1)).await)).await;
    passes.plane.hold_new_nodes().unwrap();
    join_all(pools.map(|name| passes.restart(by_placeholder(name)))).await;
    passes.until("all wait for their replacements", async || passes.placeholders().await.len() == pools.len()).await;

    let mut rival = by_placeholder("tied");
    rival["metadata"]["name"] = json!("rival");
    let mut invalid = by_placeholder("invalid");
    invalid["spec"]["maintenanceWindows"][0]["timezone"] = json!("Mars/Olympus");
    passes.apply(&[by_placeholder("suspended").with("suspend", true), rival, invalid]).await;
    let chronicle = Chronicle::begin(&passes.plane);
    passes.plane.release_new_nodes().unwrap();
    passes.plane.wait_for_claims("suspended", 2, "Initialized").await.unwrap();
    passes.keep_running(15).await;

    let history = chronicle.history().await;
    assert_eq!(pools.map(|name| history.most_claims(name, |claim| annotation(claim, "state").as_deref() == Some("draining"))), [0; 3]);
    assert_eq!(join_all(pools.map(|name| passes.pending(name))).await, [1, 0, 0]);
    assert_eq!(passes.count("GovernanceLost").await, 2);
    passes.apply(&[by_placeholder("suspended")]).await;
    passes.until_totals(&[("suspended", json!({"success": 1}))]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn one_abort_undoes_four_rotations() {
    let passes = Passes::quick().await;
    passes.install(&pool("web")).await;
    passes.launch_singles("web", 5).await;
    passes.restart(slots("web", 4)).await;
    passes.hold_in_flight("web", 4).await;

    passes.operator("abort web --yes").await.succeeded();
    assert_eq!((passes.anchor("web").await, passes.outcomes("web").await), (None, json!({"success": 1, "failure": 4})));
    assert!(!passes.leftovers().await.iter().any(|left| left.ends_with("cordoned")));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_bad_ami_takes_two_workloads_although_the_oldest_node_has_none() {
    let passes = Passes::quick().await;
    passes.install(&pool("web")).await;
    let spec = &large("web", 1).without_budget().objects()[0]["spec"]["template"]["spec"];
    passes.apply(&[json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "ci", "namespace": "default"}, "spec": spec})]).await;
    passes.plane.wait_for_claims("web", 1, "Initialized").await.unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    let singles = passes.launch_singles("web", 5).await;
    spoil_new_pods_if(&passes, "request.namespace == 'default'").await;
    let chronicle = Chronicle::begin(&passes.plane);
    passes.restart(slots("web", 5).with("surge.settleTimeout", "20s")).await;
    passes.until("the NodePool halts", async || passes.count("NewNodesBad").await > 0).await;
    passes.keep_running(15).await;

    let history = chronicle.history().await;
    assert_eq!(singles.iter().filter(|workload| history.ready_min(workload.name()) == 0).count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_deployment_with_min_ready_seconds_always_has_an_available_pod() {
    let passes = Passes::quick().await;
    passes.install(&pool("web")).await;
    let mut objects = large("web", 2).max_unavailable(1).objects();
    objects.iter_mut().filter(|object| object["kind"] == "Deployment").for_each(|object| object["spec"]["minReadySeconds"] = json!(40));
    passes.apply(&objects).await;
    passes.kubectl("rollout status deployments").await;
    let chronicle = Chronicle::begin(&passes.plane);
    passes.restart(slots("web", 2)).await;
    passes.until_totals(&[("web", json!({"success": 2}))]).await;

    let history = chronicle.history().await;
    let available = history.named("Deployment", "web").map(|version| version.object["status"]["availableReplicas"].as_u64().unwrap_or(0));
    assert_eq!(available.min(), Some(1));
    assert_eq!(passes.count("NodeHeld").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_zone_without_capacity_does_not_starve_the_other_one() {
    let passes = Passes::quick().await;
    passes.install(&zoned("web")).await;
    // The nodes of the zone without capacity are the oldest.
    for zone in ZONES.into_iter().rev() {
        let selector = json!({"karpenter.sh/nodepool": "web", ZONE_LABEL: zone});
        let workload = Workload::new(zone, "web").cpu("5").replicas(4).without_budget().pod_spec("nodeSelector", selector);
        passes.deploy(&workload).await;
        passes.plane.wait_for_pods(&workload).await.unwrap();
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    passes.apply(&shortage("web", ZONES[1])).await;
    passes
        .restart(slots("web", 3).with("surge.readyTimeout", "40s").with("surge.failurePause", "1h").with("surge.cooldownAfter", "20s"))
        .await;
    let begun: Time = now();
    let is_through = async || passes.totals("web").await["success"] == 4 || (now() - begun).num_seconds() > 200;
    passes.until("the healthy zone is replaced", is_through).await;

    assert_eq!(passes.outcomes("web").await, json!({"success": 4, "failure": 1}));
    let needs: Value = passes.told_as_json("status").await["needsYou"].take();
    assert!(needs.to_string().contains("CapacityShortage"), "{needs:#}");
}
