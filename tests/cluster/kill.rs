//! `kill -9` at random moments, while nodes are replaced and attempts fail. In the end all checks hold, and the
//! counters agree with the API server's audit log. `make kill KILLS=500` runs 500 kills.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use control_plane::Request;
use noderotation_core::stored::anchors::Anchor;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::Value;
use tokio::time::timeout;

use crate::{
    chronicle::{Chronicle, History},
    churn,
    churn::{POOLS, SLOW, WIDE},
    passes::{NAMESPACE, OUR_PODS, Passes, annotation},
    policy::POLICIES,
    pools::{is_deleting, name},
    shell::{Finish, Pass},
};

/// The default number of kills.
const KILLS: u64 = 8;
/// After this many kills, one Lease is left to end by itself. The others are deleted, which saves up to 55 s each.
const LEFT_TO_EXPIRE: u64 = 50;
/// After this many kills, `maxSurge` is drawn anew, with rotations in flight.
const UNDER_ONE_POLICY: u64 = 5;

fn asked(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().filter(|text| !text.is_empty()).map(|text| text.parse().expect(variable))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn passes_killed_at_random_moments_leave_correct_objects_and_counters() {
    let (kills, seed) = (asked("NODEROTATION_KILLS").unwrap_or(KILLS), asked("NODEROTATION_KILL_SEED").unwrap_or(9));
    let passes = churn::start().await;
    let chronicle = Chronicle::begin(&passes.plane);
    let max_surges = kill(&passes, kills, seed).await;
    churn::settle(&passes).await;

    let history = chronicle.history().await;
    let stored = churn::stored(&passes, |write| history.named("NodeClaim", &write.name).any(|version| shows(&version.object, write)));
    let [successes, ..] = churn::check_outcomes(&passes, &stored).await;
    assert!(successes >= 1, "nothing was rotated");
    for pool in POOLS {
        let slots = if pool == WIDE.0 { WIDE.1 as usize } else { 1 };
        let spare = if pool == WIDE.0 { evicted_placeholders(&history, pool) } else { 0 };
        println!("{pool}: {} rotations and {} claims at once, {spare} spare", history.in_flight_max(pool), history.claims_max(pool));
        assert!(history.in_flight_max(pool) <= slots && (pool == SLOW || history.claims_max(pool) <= 2 * slots + spare), "{pool}");
    }
    starts_had_a_free_slot(&history, &max_surges);
    deletions_had_a_ready_replacement(&history, &stored);
    for Request { body, .. } in &stored {
        let mut keys = ["annotations", "labels"].iter().filter_map(|part| body["metadata"][part].as_object()).flatten();
        assert!(keys.all(|(key, _)| key.starts_with("noderotation.io/")) && body["spec"].is_null(), "not only our keys: {body}");
    }
    passes.assert_rights_sufficed();
}

/// Runs passes, and aims at two out of three, until so many are killed. Returns each `maxSurge` of the wide NodePool, by
/// the revision from which it applied.
async fn kill(passes: &Passes, kills: u64, seed: u64) -> BTreeMap<u64, u32> {
    let mut max_surges = BTreeMap::from([(0, WIDE.1)]);
    let (mut random, mut usual, mut killed) = (StdRng::seed_from_u64(seed), Duration::from_secs(1), 0);
    let (start, mut ended) = (Instant::now(), BTreeMap::<i32, u32>::new());
    while killed < kills {
        let (began, mut child) = (Instant::now(), passes.command().spawn().unwrap());
        if random.random_bool(0.67) && timeout(usual.mul_f64(random.random_range(0.0..1.2)), child.wait()).await.is_err() {
            child.start_kill().unwrap();
        }
        let pass = Pass::of(child.wait_with_output().await.unwrap());
        if pass.code.is_some() {
            *ended.entry(churn::exit_code(&pass)).or_default() += 1;
            usual = (usual * 3 + began.elapsed()) / 4;
            continue;
        }
        killed += 1;
        if killed.is_multiple_of(UNDER_ONE_POLICY) {
            let slots = random.random_range(1..=WIDE.1);
            passes.apply(&[churn::wide_policy(slots)]).await;
            let policy = passes.read(&format!("{POLICIES}/{}", WIDE.0)).await;
            max_surges.insert(policy["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap(), slots);
        }
        if killed.is_multiple_of(LEFT_TO_EXPIRE) {
            churn::exit_code(&passes.command().arg("--wait-for-lease=60s").finish().await);
        } else {
            passes.delete_lease().await;
        }
        remove_terminating_placeholders(passes).await;
    }
    println!("kill: seed {seed}: {killed} killed, the others ended {ended:?}, in {:?}", start.elapsed());
    max_surges
}

/// Kubernetes can evict a placeholder for a taint that Karpenter has just removed from the new node. Here that empty node is
/// due at once, so a free slot replaces it, and nothing consolidates the spare one.
fn evicted_placeholders(history: &History, pool: &str) -> usize {
    let is_evicted = |pod: &Value| {
        let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
        conditions.any(|condition| condition["reason"] == "DeletionByTaintManager")
    };
    let is_of_pool = |pod: &Value| annotation(pod, "surge-for").is_some_and(|claim| claim.starts_with(pool));
    let evicted = history.of("Pod").map(|pod| &pod.object).filter(|pod| is_of_pool(pod) && is_evicted(pod));
    BTreeSet::from_iter(evicted.map(|pod| pod["metadata"]["uid"].as_str())).len()
}

/// Each start must fit the `maxSurge` of its moment. Rotations in flight may exceed a value that was lowered later.
fn starts_had_a_free_slot(history: &History, max_surges: &BTreeMap<u64, u32>) {
    let mut before = BTreeSet::new();
    let mut starts = BTreeMap::<u32, usize>::new();
    for pool in history.named("NodePool", WIDE.0) {
        let metadata = serde_json::from_value(pool.object["metadata"].clone()).unwrap();
        let in_flight = BTreeSet::from_iter(Anchor::all(&metadata).into_iter().map(|anchor| anchor.claim));
        if !in_flight.is_subset(&before) {
            let (_, &slots) = max_surges.range(..pool.revision).next_back().unwrap();
            assert!(in_flight.len() <= slots as usize, "revision {}: {in_flight:?} with maxSurge {slots}", pool.revision);
            *starts.entry(slots).or_default() += 1;
        }
        before = in_flight;
    }
    println!("starts for each maxSurge: {starts:?}");
    assert!(!starts.is_empty(), "the wide NodePool started no rotation");
}

/// The API server deletes a placeholder in two writes, and skips the second if the pass dies in between. A kubelet would
/// then remove the Pod. kwok doesn't, so the Pod would keep its room forever.
async fn remove_terminating_placeholders(passes: &Passes) {
    for pod in passes.items(OUR_PODS).await.iter().filter(|pod| is_deleting(pod)) {
        passes.kubectl(&format!("delete pod --namespace={NAMESPACE} --ignore-not-found --force {}", name(pod))).await;
    }
}

/// True if an object has the changes of a write. Passes sign their writes.
fn shows(object: &Value, write: &Request) -> bool {
    if write.verb == "delete" {
        return is_deleting(object);
    }
    let written = write.body["metadata"]["annotations"].as_object();
    written.is_some_and(|written| written.iter().all(|(key, value)| object["metadata"]["annotations"][key] == *value))
}

/// Each NodeClaim in state `draining` must have been deleted once, while its placeholder ran on another Ready Node.
fn deletions_had_a_ready_replacement(history: &History, stored: &[Request]) {
    let mut deleted = BTreeSet::new();
    for Request { name: claim, .. } in stored.iter().filter(|write| write.verb == "delete" && write.code == 200) {
        assert!(deleted.insert(claim), "{claim} was deleted twice");
        // Karpenter names a NodeClaim after its pool.
        let (pool, _) = claim.rsplit_once('-').unwrap();
        if stored.iter().any(|write| write.name == *claim && churn::sets_state(write, "draining")) {
            history.surge_node(pool, claim);
        } else {
            // Among several slots, a placeholder may find another empty node, and leave its own over.
            assert!([SLOW, WIDE.0].contains(&pool), "{claim} was reaped, and no attempt of its pool ever failed");
            assert_eq!(pods_at_deletion(history, claim), [""; 0], "{claim} was reaped");
        }
    }
}

/// The Pods of workloads on the Node of a NodeClaim.
fn pods_at_deletion<'a>(history: &'a History, claim: &'a str) -> Vec<&'a str> {
    let deleted_at = history.deleted_at(claim);
    let node = &history.before("NodeClaim", claim, deleted_at).unwrap().object["status"]["nodeName"];
    let is_on_it = |pod: &Value| node.is_string() && pod["spec"]["nodeName"] == *node && pod["metadata"]["namespace"] == "default";
    let ever = BTreeSet::from_iter(history.of("Pod").filter(|pod| is_on_it(&pod.object)).map(|pod| pod.name()));
    ever.into_iter().filter(|pod| history.before("Pod", pod, deleted_at).is_some_and(|pod| is_on_it(&pod.object))).collect()
}
