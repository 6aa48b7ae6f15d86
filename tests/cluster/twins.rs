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
use serde_json::{Value, json};

use crate::{
    chronicle::{Chronicle, History},
    passes::{LIMIT, Passes},
    pools::{is_deleting, name},
    surge::benchmark::slow_nodes,
};
use rows::Row;
use setup::{Side, Twin};

/// The rows in which noderotation is known to be worse. The manual names each limit.
const KNOWN_FAILURES: &[&str] = &[];
/// Karpenter's own results vary, so a row fails only if it is worse so many times in a row.
const RUNS: usize = 3;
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
}

impl fmt::Display for Figures {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { fewest_ready, pending, launched, replaced, .. } = self;
        let wish = if self.is_wish_broken { "broken" } else { "holds" };
        write!(formatter, "{fewest_ready} | {pending} | {wish} | {launched} | {replaced}")
    }
}

fn is_worse(row: Row, ours: &Figures, alone: &Figures) -> bool {
    let is_wasteful = ours.left > 0 || ours.launched > 2 * alone.launched;
    ours.fewest_ready < alone.fewest_ready
        || ours.pending > alone.pending
        || (ours.is_wish_broken && !alone.is_wish_broken)
        || (row == Row::LateDaemonSet && is_wasteful)
}

/// `NODEROTATION_ROWS=spread` plays only the rows whose names contain that text.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn nobody_is_worse_off_than_with_karpenter_alone() {
    let wanted = std::env::var("NODEROTATION_ROWS").unwrap_or_default();
    let mut rows = Row::all();
    rows.retain(|row| row.name().contains(&wanted));
    assert!(!rows.is_empty(), "no row has {wanted:?} in its name");
    for run in 1..=RUNS {
        println!("Run {run}. For noderotation, then for Karpenter alone: fewest Ready | Pending | wish | launched | replaced");
        rows = worse_rows(&rows).await;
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
    for ami in ["first", "second"] {
        join_all(twins.iter().map(|twin| twin.get_ami(&passes, ami))).await;
        until_quiet(&passes).await;
        let now = Snapshot::take(&passes).await;
        for (twin, figures) in twins.iter().zip(&mut figures) {
            figures.pending = figures.pending.max(now.pods_of(twin).filter(|pod| pod["spec"]["nodeName"].is_null()).count());
            figures.is_wish_broken |= old.meets_wish(twin, &old) && !now.meets_wish(twin, &old);
            figures.left = now.claims_of(twin).filter(|claim| has_condition(claim, "Drifted")).count();
        }
    }
    let history = chronicle.history().await;
    for (twin, figures) in twins.iter().zip(&mut figures) {
        let pool = twin.name();
        let has_drifted =
            BTreeSet::from_iter(history.claims_of(&pool).filter(|claim| has_condition(&claim.object, "Drifted")).map(|claim| claim.name()));
        figures.fewest_ready = fewest_ready(&history, &pool, old.pods_of(twin));
        figures.launched = history.claims(&pool).len() - old.claims_of(twin).count();
        figures.replaced = has_drifted.len() - figures.left;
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

/// Runs passes and the agent that labels nodes, until nothing happens any more or the time is up.
async fn until_quiet(passes: &Passes) {
    let begun = Instant::now();
    let (mut known, mut changed_at) = (Vec::new(), begun);
    let is_over = async || {
        setup::label_nodes(passes).await;
        let claims = Vec::from_iter(passes.items("/apis/karpenter.sh/v1/nodeclaims").await.iter().map(name));
        if claims != known {
            (known, changed_at) = (claims, Instant::now());
        }
        changed_at.elapsed() > QUIET || begun.elapsed() > LIMIT
    };
    passes.within(LIMIT * 2, "the AMI has got as far as it will", is_over).await;
}

/// Returns the fewest Ready Pods that the workload in this Namespace ever had. It began with the Pods `first`.
fn fewest_ready<'a>(history: &History, namespace: &str, first: impl Iterator<Item = &'a Value>) -> usize {
    let mut ready = BTreeSet::from_iter(first.map(name));
    let mut fewest = ready.len();
    for pod in history.of("Pod").filter(|pod| is_replica(&pod.object, namespace)) {
        if !pod.gone && !is_deleting(&pod.object) && has_condition(&pod.object, "Ready") {
            ready.insert(pod.name().into());
        } else {
            ready.remove(pod.name());
        }
        fewest = fewest.min(ready.len());
    }
    fewest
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

    /// Returns the value of this label on the node of each Pod that has one.
    fn places(&self, twin: &Twin, key: &str) -> Vec<&str> {
        let nodes = self.pods_of(twin).filter_map(|pod| self.nodes.get(pod["spec"]["nodeName"].as_str()?));
        nodes.map(|labels| labels[key].as_str().unwrap()).collect()
    }

    /// Whether the Pods run where they want to. A node affinity names the places in `first`.
    fn meets_wish(&self, twin: &Twin, first: &Self) -> bool {
        let Row::Placement(wish) = twin.row else { return true };
        wish.is_met(&self.places(twin, wish.key()), &first.places(twin, wish.key()))
    }
}
