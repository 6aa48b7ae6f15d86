//! Karpenter alone is the judge: twin NodePools run the same workload, and get two new AMIs in turn. One has the README's
//! policy, and the other only Karpenter's drift.

mod rows;
mod setup;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::{Duration, Instant},
};

use control_plane::{Options, has_condition};
use futures::future::join_all;
use noderotation_core::api::keys;
use rows::Row;
use serde_json::{Value, json};
use setup::{Side, Twin};

use crate::{
    chronicle::{Chronicle, History},
    passes::{LIMIT, Passes},
    pools::{is_deleting, name},
    surge::benchmark::slow_nodes,
};

/// The rows in which noderotation is known to be worse. The manual names each limit.
const KNOWN_FAILURES: &[&str] = &[];
/// Karpenter's own results vary, so a row fails only if it is worse so many times in a row.
const RUNS: usize = 3;
/// With many more, a new AMI overloads a control plane on two cores, and passes run out of time.
const ROWS_AT_ONCE: usize = 14;
const AMIS: [&str; 2] = ["first", "second"];
const POD_START: Duration = Duration::from_secs(3);
const BOOT_SECONDS: i64 = 15;
/// An AMI has got as far as it will once no NodeClaim has come or gone for this long.
const QUIET: Duration = Duration::from_secs(60);

/// What happened in one NodePool.
#[derive(Default)]
struct Figures {
    fewest_ready: usize,
    /// The most Pods that stayed Pending after an AMI.
    pending: usize,
    /// Whether the Pods ended up where they don't want to run after an AMI.
    is_wish_broken: bool,
    launched: usize,
    replaced: usize,
    /// The nodes that are still drifted at the end.
    left: usize,
    cpus_before: u64,
    cpus_after: u64,
}

impl fmt::Display for Figures {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { fewest_ready, pending, launched, replaced, cpus_before, cpus_after, .. } = self;
        let wish = if self.is_wish_broken { "broken" } else { "holds" };
        write!(formatter, "{fewest_ready} | {pending} | {wish} | {launched} | {replaced} | {cpus_before} to {cpus_after}")
    }
}

fn is_worse(row: Row, ours: &Figures, alone: &Figures) -> bool {
    let is_stuck_or_wasteful = match row {
        // Each node is replaced by a small one first, and then by a large one. Karpenter alone leaves the agent Pending.
        Row::LateDaemonSet => ours.left > 0 || ours.launched > 2 * alone.launched + AMIS.len(),
        Row::SpotDaemonSet { .. } => ours.left > 0 || ours.cpus_after > ours.cpus_before.max(alone.cpus_after),
        Row::Members | Row::DeployInDrain | Row::FewerPodSlots => ours.left > 0,
        Row::Placement(_) | Row::RemovedZone => false,
    };
    ours.fewest_ready < alone.fewest_ready
        || ours.pending > alone.pending
        || (ours.is_wish_broken && !alone.is_wish_broken)
        || is_stuck_or_wasteful
}

/// `NODEROTATION_ROWS=spread,members` plays only the rows whose names contain one of these texts.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn nobody_is_worse_off_than_with_karpenter_alone() {
    let wanted = std::env::var("NODEROTATION_ROWS").unwrap_or_default();
    let mut rows = Row::all();
    rows.retain(|row| wanted.split(',').any(|text| row.name().contains(text)));
    assert!(!rows.is_empty(), "no row has {wanted:?} in its name");
    for run in 1..=RUNS {
        println!("Run {run}. For noderotation, then for Karpenter alone: fewest Ready | Pending | wish | launched | replaced | CPUs");
        let mut worse = Vec::new();
        for batch in rows.chunks(ROWS_AT_ONCE) {
            worse.extend(worse_rows(batch).await);
        }
        rows = worse;
        if rows.is_empty() {
            break;
        }
    }
    let unknown = rows.iter().map(|row| row.name()).filter(|name| !KNOWN_FAILURES.contains(&name.as_str()));
    assert_eq!(Vec::from_iter(unknown), [""; 0]);
}

/// Plays these rows on one control plane, prints their figures, and returns those in which noderotation was worse.
async fn worse_rows(rows: &[Row]) -> Vec<Row> {
    let passes = Passes::start(Options { pod_ready_delay: POD_START, ..Options::default() }).await;
    let twins = Vec::from_iter(rows.iter().flat_map(|&row| [Side::Ours, Side::Alone].map(|side| Twin { row, side })));
    setup::create(&passes, &twins).await;
    slow_nodes(&passes, BOOT_SECONDS).await;
    let chronicle = Chronicle::begin(&passes.plane);
    let mut figures = Vec::from_iter(twins.iter().map(|_| Figures::default()));
    let old = Snapshot::take(&passes).await;
    for ami in AMIS {
        join_all(twins.iter().map(|twin| twin.get_ami(&passes, ami))).await;
        until_quiet(&passes, &twins).await;
        let now = Snapshot::take(&passes).await;
        for (twin, figures) in twins.iter().zip(&mut figures) {
            figures.pending = figures.pending.max(now.pods_of(twin).filter(|pod| pod["spec"]["nodeName"].is_null()).count());
            figures.is_wish_broken |= old.meets_wish(twin, &old) && !now.meets_wish(twin, &old);
            figures.left = now.claims_of(twin).filter(|claim| has_condition(claim, "Drifted")).count();
            (figures.cpus_before, figures.cpus_after) = (old.cpus(twin), now.cpus(twin));
        }
    }
    let history = chronicle.history().await;
    for (twin, figures) in twins.iter().zip(&mut figures) {
        let pool = twin.name();
        let has_drifted =
            BTreeSet::from_iter(history.claims_of(&pool).filter(|claim| has_condition(&claim.object, "Drifted")).map(|claim| claim.name()));
        figures.fewest_ready = fewest_ready(&history, twin, old.pods_of(twin));
        figures.launched = history.claims(&pool).len() - old.claims_of(twin).count();
        figures.replaced = has_drifted.len() - figures.left;
    }
    for twin in twins.iter().filter(|twin| twin.side == Side::Ours) {
        print_other_launches(&passes, &history, twin, &old).await;
    }
    let mut worse = Vec::new();
    for (&row, pair) in rows.iter().zip(figures.chunks(2)) {
        let is_worse = is_worse(row, &pair[0], &pair[1]);
        println!("| {} | {} | {} | {} |", row.name(), pair[0], pair[1], if is_worse { "worse" } else { "" });
        if is_worse {
            worse.push(row);
        }
    }
    worse
}

/// Prints the cause of each launch in this NodePool that no placeholder caused: the Pods for which Karpenter planned it.
async fn print_other_launches(passes: &Passes, history: &History, twin: &Twin, old: &Snapshot) {
    let pool = twin.name();
    let others = history.claims_of(&pool).filter(|claim| !claim.object["spec"]["requirements"].to_string().contains(keys::SURGE_FOR));
    let launched = BTreeSet::from_iter(others.map(|claim| claim.name()).filter(|claim| old.claims_of(twin).all(|old| name(old) != *claim)));
    let nominations = passes.items(&format!("/api/v1/namespaces/{pool}/events?fieldSelector=reason=Nominated")).await;
    for claim in launched {
        let own = nominations.iter().filter(|event| event["message"].as_str().unwrap().contains(&format!("nodeclaim/{claim}")));
        let pods = Vec::from_iter(BTreeSet::from_iter(own.map(|event| event["involvedObject"]["name"].as_str().unwrap())));
        // Karpenter only nominates pending Pods, but also plans for those that a drain will evict.
        let cause = if pods.is_empty() { "the Pods of a draining node".into() } else { format!("the pending Pods {}", pods.join(", ")) };
        println!("Karpenter launched {claim} for {cause}");
    }
}

/// Runs passes, the agent that labels nodes and the deploys, until nothing happens any more or the time is up.
async fn until_quiet(passes: &Passes, twins: &[Twin]) {
    let begun = Instant::now();
    let (mut known, mut changed_at) = (Vec::new(), begun);
    let is_over = async || {
        setup::label_nodes(passes).await;
        join_all(twins.iter().map(|twin| twin.deploy_if_draining(passes))).await;
        let claims = Vec::from_iter(passes.items("/apis/karpenter.sh/v1/nodeclaims").await.iter().map(name));
        if claims != known {
            (known, changed_at) = (claims, Instant::now());
        }
        changed_at.elapsed() > QUIET || begun.elapsed() > LIMIT
    };
    passes.within(LIMIT * 2, "the AMI has got as far as it will", is_over).await;
}

/// Returns the fewest Ready Pods that the twin's workload had once all were Ready. It began with the Pods `first`.
fn fewest_ready<'a>(history: &History, twin: &Twin, first: impl Iterator<Item = &'a Value>) -> usize {
    let (namespace, mut ready) = (twin.name(), BTreeSet::from_iter(first.map(name)));
    let mut counts = vec![ready.len()];
    for pod in history.of("Pod").filter(|pod| is_replica(&pod.object, &namespace)) {
        if !pod.gone && !is_deleting(&pod.object) && has_condition(&pod.object, "Ready") {
            ready.insert(pod.name().into());
        } else {
            ready.remove(pod.name());
        }
        counts.push(ready.len());
    }
    counts.into_iter().skip_while(|count| *count < twin.row.replicas() as usize).min().unwrap_or_default()
}

fn is_replica(pod: &Value, namespace: &str) -> bool {
    pod["metadata"]["namespace"] == namespace && pod["metadata"]["labels"]["app"] == setup::APP
}

/// The objects of the cluster at one time.
struct Snapshot {
    pods: Vec<Value>,
    claims: Vec<Value>,
    /// The labels of each Node.
    nodes: BTreeMap<String, Value>,
}

impl Snapshot {
    async fn take(passes: &Passes) -> Self {
        let nodes = passes.items("/api/v1/nodes").await;
        Self {
            pods: passes.items("/api/v1/pods").await,
            claims: passes.items("/apis/karpenter.sh/v1/nodeclaims").await,
            nodes: nodes.iter().map(|node| (name(node), node["metadata"]["labels"].clone())).collect(),
        }
    }

    fn pods_of(&self, twin: &Twin) -> impl Iterator<Item = &Value> {
        let namespace = twin.name();
        self.pods.iter().filter(move |pod| is_replica(pod, &namespace))
    }

    fn claims_of(&self, twin: &Twin) -> impl Iterator<Item = &Value> {
        let pool = json!(twin.name());
        self.claims.iter().filter(move |claim| claim["metadata"]["labels"]["karpenter.sh/nodepool"] == pool)
    }

    fn cpus(&self, twin: &Twin) -> u64 {
        let nodes = self.nodes.values().filter(|labels| labels[keys::NODEPOOL_LABEL] == twin.name());
        nodes.map(|labels| labels["karpenter.kwok.sh/instance-cpu"].as_str().unwrap().parse::<u64>().unwrap()).sum()
    }

    /// Returns the value of this label on the node of each Pod that has one.
    fn places(&self, twin: &Twin, key: &str) -> Vec<&str> {
        let nodes = self.pods_of(twin).filter_map(|pod| self.nodes.get(pod["spec"]["nodeName"].as_str()?));
        nodes.map(|labels| labels[key].as_str().unwrap()).collect()
    }

    /// Whether the Pods run where they want to. A node affinity names the places in `first`.
    fn meets_wish(&self, twin: &Twin, first: &Self) -> bool {
        let Some(wish) = twin.row.wish() else { return true };
        wish.is_met(&self.places(twin, wish.key()), &first.places(twin, wish.key()))
    }
}
