//! Builds a night in which the first two nodes of a NodePool can each be given a hold.

use std::sync::Arc;

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{NAMESPACE, Placed, WorkloadSpec},
    history::Event,
    models::pod_fault::{FaultyNodes, PodFault, Symptom},
    size::Size,
};
use noderotation_core::{
    api::{
        keys,
        time::{Time, later},
    },
    pods::workload::Workload,
    rotation::blocker_table::BlockerKind,
    view::{Unread, Volume},
};
use serde_json::json;

use crate::{
    at_risk::{Disk, add_pinned_pod, add_pod, add_unused_volume, add_with_local_volumes, protected, small},
    databases::{self, Reaction},
    jobs::add_runner,
    judges::snapshot::LOCAL,
    scenario::{Meddling, Scenario, begin, pool},
    soak::Told,
};

/// The node that a user has requested. Its drain causes the holds of moved workloads.
const FIRST: usize = 2;
/// A node that is not due.
const YOUNG: usize = 3;
/// The end of the names of the workloads whose new Pods never become Ready.
const FRAGILE: &str = "-fragile";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    Hold(BlockerKind),
    /// A protected Job that outlasts the window.
    LongJob,
    /// A primary on a node that has later windows, whose operator switches over or doesn't.
    Primary {
        is_stuck: bool,
    },
}

/// Returns a time of the first day. The window is open from 01:00 to 04:00.
pub fn at(hour: i64, minute: i64) -> Time {
    later(begin(), TimeDelta::minutes(60 * hour + minute))
}

/// Returns a night that is the last chance of the first two nodes, which have these troubles.
pub fn with(troubles: [Option<Trouble>; 2]) -> Scenario {
    let mut spec = pool("web", YOUNG + 1, "336h", Some("1h"), 0);
    spec.workloads.clear();
    spec.nodes.iter_mut().zip([14, 15]).for_each(|(node, hour)| node.created = at(hour - 336, 0));
    let policy = json!({
        "nodePoolSelector": {},
        "maintenanceWindows": [{"timezone": "UTC", "days": ["Mon-Sun"], "start": "01:00", "end": "04:00"}],
        "surge": {"readyTimeout": "10m", "cooldownAfter": "1m"},
    });
    // Nothing starts in the last 8 hours of a scenario.
    let length = TimeDelta::hours(13);
    let mut night = Scenario { pools: vec![spec], policy, length, trouble: length * 2, calm: false, ..Scenario::quiet() };
    night.config.rollouts = true;
    night.given.rollout_namespaces.insert(NAMESPACE.into());
    night.meddling.push((begin(), Meddling::Ask(FIRST)));
    night.pod_fault =
        Some(PodFault { period: begin()..at(48, 0), symptom: Symptom::NeverReady, nodes: FaultyNodes::Any, workloads: FRAGILE });
    for (node, trouble) in troubles.into_iter().enumerate() {
        add(&mut night, node, trouble);
    }
    // Single Pods become the first workloads.
    let skipped = night.world().into_inner().workloads.len() - night.pools[0].placed.len();
    for (_, deed) in &mut night.meddling {
        if let Meddling::Deploy(index) = deed {
            *index += skipped;
        }
    }
    night.meddling.sort_by_key(|(at, _)| *at);
    night
}

/// Returns the same night for a NodePool that two dead workloads have halted the day before.
pub fn in_halt(troubles: [Option<Trouble>; 2]) -> Scenario {
    let mut night = with(troubles);
    let (since, broken_at) = (at(-22, 0), at(-21, 0));
    let watches = ["dead-0", "dead-1"].map(|name| {
        let unready = json!([{"type": "Ready", "status": "False", "lastTransitionTime": since}]);
        let patch = json!({"metadata": {"creationTimestamp": since}, "status": {"conditions": unready}});
        add_pod(&mut night, YOUNG, &WorkloadSpec { sticky: true, ready_after: 9_000_000..=9_000_000, ..small(name) }, &patch);
        let workload = Workload::of(&night.given.pods.last().unwrap().object).unwrap();
        json!({"claim": name, "since": since, "ended": since, "workloads": [[workload, 1]], "health": {"brokenAt": broken_at}})
    });
    let halt = json!({"at": broken_at, "why": "two workloads are dead", "cause": "workloads"});
    let record = json!({"watches": watches, "canary": {"verdict": {"halted": halt}}});
    night.pools[0].pool.metadata.annotations.insert(keys::MOVED.into(), record.to_string());
    for (_, deed) in &mut night.meddling {
        if let Meddling::Deploy(index) = deed {
            *index += watches.len();
        }
    }
    // A requested node would be the canary, and end the halt.
    night.meddling.retain(|(_, deed)| !matches!(deed, Meddling::Ask(_)));
    night.pools[0].nodes[YOUNG].created = at(-100, 0);
    night
}

/// Gives a node its trouble, and leaves it no room for the Jobs of another.
fn add(night: &mut Scenario, node: usize, trouble: Option<Trouble>) {
    match trouble {
        Some(Trouble::Hold(BlockerKind::Work)) => return add_runner(&mut night.pools[0], node, 2 * 3600, 5000),
        Some(Trouble::LongJob) => return add_runner(&mut night.pools[0], node, 5 * 3600, 5000),
        Some(Trouble::Primary { is_stuck }) => add_primary(night, node, is_stuck),
        Some(Trouble::Hold(kind)) => add_hold(night, node, kind),
        None => {}
    }
    fill(night, node);
}

/// Adds a single replica that takes more than half of a node.
pub fn fill(night: &mut Scenario, node: usize) {
    place(night, WorkloadSpec { request: Size::pod(5000, 64), ..small(&format!("large-{node}")) }, &[node]);
}

fn place(night: &mut Scenario, workload: WorkloadSpec, nodes: &[usize]) {
    let placed = placed(night, workload, nodes);
    night.pools[0].placed.push(placed);
}

fn placed(night: &Scenario, workload: WorkloadSpec, nodes: &[usize]) -> Placed {
    let nodes = Vec::from_iter(nodes.iter().map(|node| night.pools[0].nodes[*node].node.clone()));
    Placed { workload: WorkloadSpec { replicas: u32::try_from(nodes.len()).unwrap(), ..workload }, nodes }
}

fn add_hold(night: &mut Scenario, node: usize, kind: BlockerKind) {
    let name = ["app-0", "app-1"][node];
    let (app, fragile) = (small(name), small(&format!("{name}{FRAGILE}")));
    let slow = WorkloadSpec { ready_after: 300..=300, ..app.clone() };
    let (pair, five) = ([node, FIRST], [node, FIRST, YOUNG, YOUNG, YOUNG]);
    let its_pods = format!("Pods on Node {}", night.pools[0].nodes[node].node);
    match kind {
        BlockerKind::Protection => place(night, WorkloadSpec { is_protected: true, ..app }, &[node]),
        BlockerKind::WorkloadLate => place(night, slow, &five),
        BlockerKind::WorkloadNotBack => place(night, fragile, &five),
        BlockerKind::NotAvailable => place(night, WorkloadSpec { min_ready: 240, ..app }, &pair),
        BlockerKind::WorkloadMoving => place(night, app, &pair),
        BlockerKind::WorkloadStarting => {
            place(night, slow, &[node]);
            night.meddling.push((at(1, 1), Meddling::ScaleUp(name, 1)));
        }
        BlockerKind::WorkloadDown => {
            place(night, app, &[node, YOUNG]);
            night.meddling.push((begin(), Meddling::Crash(name.into(), 48 * 60)));
        }
        BlockerKind::WorkloadUnknown => {
            place(night, app, &[node, YOUNG]);
            night.unread.push((name.into(), Unread::OverLimit("too many".into())));
        }
        BlockerKind::LastPods => place(night, fragile, &pair),
        BlockerKind::NoOwner => add_pod(night, node, &protected(name), &json!({"metadata": {"ownerReferences": null}})),
        BlockerKind::UnusedVolume => add_unused_volume(night, 0, node),
        BlockerKind::PodSkewed => add_skewed_pods(night, node, name),
        BlockerKind::NoRollout => {
            night.meddling.push((at(0, 59), Meddling::Deploy(night.pools[0].placed.len())));
            place(night, WorkloadSpec { moves_by: Some(keys::BY_ROLLOUT), ..fragile }, &[node]);
        }
        BlockerKind::FailedRollout => place(night, WorkloadSpec { moves_by: Some(keys::BY_ROLLOUT), ..fragile }, &[node]),
        BlockerKind::OwnerDeploys => {
            night.meddling.push((at(1, 1), Meddling::Deploy(night.pools[0].placed.len())));
            place(night, WorkloadSpec { is_deployment: true, ..slow }, &[node]);
        }
        BlockerKind::OverLimit => night.unread.push((its_pods, Unread::OverLimit("too many".into()))),
        BlockerKind::Unreadable => night.unread.push((its_pods, Unread::Failed("timeout".into()))),
        BlockerKind::FitsNoNewNode => {
            let label = format!("example.com/{name}");
            let forbidden = serde_json::from_value(json!({"key": label, "operator": "DoesNotExist"})).unwrap();
            night.pools[0].pool.spec.template.spec.requirements.push(forbidden);
            place(night, WorkloadSpec { node_label: Some(label), ..app }, &[node]);
        }
        BlockerKind::PodPinned => add_pinned_pod(night, node, name),
        BlockerKind::LocalVolume => {
            let database = placed(night, WorkloadSpec { sticky: true, ..small(&format!("{LOCAL}{name}")) }, &[node]);
            add_with_local_volumes(night, 0, database, Disk::NodeAffinity);
        }
        _ => panic!("{kind:?} needs an arm here"),
    }
}

fn add_primary(night: &mut Scenario, node: usize, is_stuck: bool) {
    night.pools[0].nodes[node].created += TimeDelta::hours(24);
    databases::add(night, &format!("pg{node}"), &[node, YOUNG], if is_stuck { Reaction::Nothing } else { Reaction::SwitchOver(10) });
}

/// Adds two Pods with a hard spread by zone and a zonal volume to one node. The other zone has none.
fn add_skewed_pods(night: &mut Scenario, node: usize, name: &str) {
    let spec = &night.pools[0];
    let term = json!({"matchExpressions": [{"key": keys::ZONE_LABEL, "operator": "In", "values": [spec.zones[spec.nodes[node].zone]]}]});
    let volume = Volume::from_spec(name, &json!({"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}));
    Arc::make_mut(&mut night.given.volumes).insert((NAMESPACE.into(), format!("data-{name}-0")), volume);
    let own = json!({"matchLabels": {"app": name}});
    let hard = json!({"maxSkew": 1, "topologyKey": keys::ZONE_LABEL, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": own});
    for pod in [0, 1].map(|ordinal| format!("{name}-{ordinal}")) {
        let patch = json!({"metadata": {"name": pod, "uid": pod}, "spec": {"topologySpreadConstraints": [hard]}});
        add_pod(night, node, &WorkloadSpec { sticky: true, ..small(name) }, &patch);
    }
}

/// Returns when a pass began to drain the node of this index.
pub fn drained_at(told: &Told, node: usize) -> Option<Time> {
    told.world.history.iter().find(|entry| entry.event == Event::Draining && entry.claim == format!("web-{node}")).map(|entry| entry.at)
}
