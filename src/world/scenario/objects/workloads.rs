//! Workloads as Pods and their budgets describe them.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::{api::policy::v1::PodDisruptionBudget, apimachinery::pkg::util::intstr::IntOrString};

use super::{Numbers, Objects};
use crate::{
    api::{
        keys,
        line::first_of,
        meta::Meta,
        pod::Pod,
        time::{Time, from_api},
    },
    pods::{
        budgets::selects,
        fit::{host_ports, repels},
        has_volume, is_completed, is_daemonset, is_mirror, is_placeholder, node_of,
        workload::Workload,
    },
    rotation::rollouts::REMEDY,
    world::{
        fleet::{GRACE_PERIOD, NodeSpec, Placed, PlacedPod, WorkloadSpec},
        size::Size,
    },
};

/// No object says how long a Job takes. One that is seen at a random moment is half done on average, so it is taken to
/// run twice its age, within these bounds in hours.
const JOB_HOURS: (i64, i64) = (1, 24);
/// Workloads or budgets that a sentence names.
const NAMED: usize = 3;

/// The Pods of a cluster with their budgets, and the assumptions about the workloads that were made of them.
pub(super) struct Workloads<'a> {
    objects: &'a Objects,
    numbers: &'a Numbers,
    from: Time,
    pub by_node: BTreeMap<&'a str, Vec<&'a Pod>>,
    /// The budgets over the Pods of each owner.
    budgets: BTreeMap<String, Vec<&'a PodDisruptionBudget>>,
    /// The number of Pods under each budget, in all pools and outside of them.
    selected: BTreeMap<String, u32>,
    /// The owners of one Pod that is meant to stay Ready.
    alone: BTreeSet<String>,
    /// These workloads by their names for people, apart by whether they have opted in to move by a rollout.
    single: [BTreeSet<String>; 2],
    jobs: BTreeSet<String>,
    /// Workloads that request a device which no node of their pool has.
    unfit: BTreeSet<String>,
    /// Budgets that are also over Pods of another workload or pool.
    shared: BTreeSet<String>,
    /// Budgets that would allow a disruption if their workload grew.
    tight: BTreeSet<String>,
}

impl<'a> Workloads<'a> {
    pub fn new(objects: &'a Objects, numbers: &'a Numbers, from: Time) -> Self {
        let (mut by_node, mut owners) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
        for pod in objects.pods.iter().filter(|pod| !is_completed(pod) && !is_mirror(pod) && !is_placeholder(pod, keys::DEFAULT_NAMESPACE))
        {
            let Some(node) = node_of(pod) else { continue };
            by_node.entry(node).or_default().push(pod);
            owners.entry(owner(pod)).or_insert((pod, 0)).1 += 1;
        }
        let mut in_namespace: BTreeMap<&str, Vec<&PodDisruptionBudget>> = BTreeMap::new();
        for budget in objects.budgets.iter().flatten() {
            in_namespace.entry(budget.metadata.namespace.as_deref().unwrap_or_default()).or_default().push(budget);
        }
        let alone = owners.iter().filter(|(_, (pod, count))| *count == 1 && Workload::of(pod).is_some());
        let alone = alone.map(|(owner, _)| owner.clone()).collect();
        let (mut budgets, mut selected) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
        for (owner, (pod, count)) in owners {
            for budget in in_namespace.get(pod.metadata.namespace.as_str()).into_iter().flatten().filter(|budget| selects(budget, pod)) {
                budgets.entry(owner.clone()).or_default().push(*budget);
                *selected.entry(budget_name(budget)).or_default() += count;
            }
        }
        let [jobs, unfit, shared, tight] = Default::default();
        Self { objects, numbers, from, by_node, budgets, selected, alone, single: Default::default(), jobs, unfit, shared, tight }
    }

    /// The workloads of a pool's nodes, each with its Pods.
    pub fn on(&mut self, nodes: &[NodeSpec]) -> Vec<Placed> {
        let pods = &self.by_node;
        let known: Vec<&Vec<&Pod>> = nodes.iter().filter_map(|node| pods.get(node.node.as_str())).collect();
        let mut groups: BTreeMap<String, Vec<(&Pod, String)>> = BTreeMap::new();
        for (index, node) in nodes.iter().enumerate() {
            let is_unread = self.objects.sampled.as_ref().is_some_and(|sampled| !sampled.contains(&node.node));
            let like = if is_unread { known.get(index % known.len().max(1)).copied() } else { pods.get(node.node.as_str()) };
            for pod in like.into_iter().flatten().filter(|pod| !is_daemonset(pod)) {
                groups.entry(owner(pod)).or_default().push((pod, node.node.clone()));
            }
        }
        let offered = nodes.iter().map(|node| node.capacity).fold(Size::default(), Size::max);
        groups.into_iter().filter_map(|(name, pods)| self.workload(name, pods, offered)).collect()
    }

    fn workload(&mut self, name: String, pods: Vec<(&Pod, String)>, offered: Size) -> Option<Placed> {
        let first = pods.first()?.0;
        let requests = pods.iter().map(|(pod, _)| Size::requested_by(pod));
        let request = requests.fold(Size::default(), Size::max);
        let replicas = u32::try_from(pods.len()).unwrap_or(u32::MAX);
        let sticky = name.contains("/StatefulSet/") && has_volume(first);
        let grace = first.spec.as_ref().and_then(|spec| spec.termination_grace_period_seconds).unwrap_or(GRACE_PERIOD);
        let devices = Size { devices: request.devices, ..Size::default() };
        self.unfit.extend((!devices.fits(offered)).then(|| name.clone()));
        let is_alone = self.alone.contains(&name);
        let workload = WorkloadSpec {
            max_unavailable: self.max_unavailable(&name, replicas),
            budget: self.budgets.get(&name).and_then(|budgets| budgets.first()).map(|budget| budget_name(budget)),
            job: name.contains("/Job/").then(|| self.job(&name, &pods)),
            name,
            replicas,
            request,
            ready_after: if sticky { 30..=90 } else { 10..=40 },
            // Few Pods use all of a long grace period.
            grace: grace.clamp(0, GRACE_PERIOD),
            grace_period: grace.clamp(0, i32::MAX.into()),
            sticky,
            host_port: host_ports(first).find_map(|port| port.host_port),
            apart: repels(first, first),
            node_label: None,
            rolls_out: is_alone && has_opted_in(first),
        };
        self.single[usize::from(workload.rolls_out)].extend(Workload::of(first).filter(|_| is_alone).as_ref().map(Workload::to_string));
        let pods = pods.into_iter().map(|(pod, node)| PlacedPod {
            node,
            do_not_disrupt: pod.metadata.annotations.get(keys::DO_NOT_DISRUPT).cloned(),
            since: started(pod),
        });
        Some(Placed { workload, pods: pods.collect() })
    }

    /// Seconds that the Pods of a Job run.
    fn job(&mut self, name: &str, pods: &[(&Pod, String)]) -> i64 {
        self.jobs.insert(name.into());
        let age = pods.iter().filter_map(|(pod, _)| started(pod)).min().map_or(0, |since| (self.from - since).num_seconds());
        (2 * age).clamp(JOB_HOURS.0 * 3600, JOB_HOURS.1 * 3600)
    }

    fn max_unavailable(&mut self, owner: &str, replicas: u32) -> Option<u32> {
        if self.objects.budgets.is_none() {
            // Over Pods that never come back, a made-up budget would hold every drain but the first.
            return Some(self.numbers.max_unavailable).filter(|_| !self.unfit.contains(owner));
        }
        // Eviction refuses Pods with more than one.
        let [budget] = self.budgets.get(owner)?[..] else { return Some(0) };
        let name = budget_name(budget);
        let read = self.selected.get(&name).copied().unwrap_or_default();
        // The status also counts Pods that were not read.
        let healthy = budget.status.as_ref().and_then(|status| u32::try_from(status.current_healthy).ok());
        let all = read.max(healthy.unwrap_or(replicas));
        let most = allowed(budget, all);
        if most == 0 && allowed(budget, u32::MAX) > 0 {
            self.tight.insert(name);
        } else if most > 0 && all > replicas {
            self.shared.insert(name);
        }
        Some(most)
    }

    /// The assumptions, as sentences.
    pub fn assumed(self) -> impl Iterator<Item = String> {
        let (least, most) = JOB_HOURS;
        let jobs = format!(
            "each Pod of a Job is taken to run twice as long as it has so far, {least} to {most} hours, and then the next one comes"
        );
        let shared = "each workload in each NodePool may use all disruptions of a PodDisruptionBudget that it shares with other Pods";
        let tight = "workloads keep their size, so a PodDisruptionBudget that needs all their Pods holds every drain; in a cluster, more replicas end that";
        let unfit = "Pods that request a device which no node of their pool has find no new node, and no budget is assumed for them";
        let [evicted, moving] = self.single;
        let of_sample = if self.objects.sampled.is_some() { " among those that were read" } else { "" };
        let gap = format!("a workload with one Pod{of_sample} has a gap whenever its node goes. {REMEDY}");
        let rollout = "with --rollouts, Deployments that have opted in move without a gap; their strategies are taken to allow that";
        [
            (gap, evicted),
            (rollout.into(), moving),
            (jobs, self.jobs),
            (unfit.into(), self.unfit),
            (shared.into(), self.shared),
            (tight.into(), self.tight),
        ]
        .into_iter()
        .filter(|(_, names)| !names.is_empty())
        .map(|(sentence, names)| format!("{sentence} ({})", first_of(names, NAMED, [", "; 2])))
    }
}

fn has_opted_in(pod: &Pod) -> bool {
    let is_of_deployment = Workload::of(pod).is_some_and(|workload| workload.kind() == "Deployment");
    is_of_deployment && pod.metadata.annotation(keys::MOVE) == Some(keys::BY_ROLLOUT) && !has_volume(pod)
}

fn started(pod: &Pod) -> Option<Time> {
    pod.status.as_ref()?.start_time.as_ref().map(from_api)
}

fn budget_name(budget: &PodDisruptionBudget) -> String {
    format!("{}/{}", budget.metadata.namespace.as_deref().unwrap_or("default"), budget.metadata.name.as_deref().unwrap_or_default())
}

/// How many of these replicas may be down under a budget.
fn allowed(budget: &PodDisruptionBudget, replicas: u32) -> u32 {
    let Some(spec) = &budget.spec else { return 0 };
    // Both are rounded up, as the disruption controller does.
    let of = |value: &IntOrString| match value {
        IntOrString::Int(count) => u32::try_from(*count).unwrap_or_default(),
        IntOrString::String(text) => {
            let percent = text.trim_end_matches('%').parse::<u64>().unwrap_or_default();
            u32::try_from((u64::from(replicas) * percent).div_ceil(100)).unwrap_or(u32::MAX)
        }
    };
    match (&spec.max_unavailable, &spec.min_available) {
        (Some(most), _) => of(most),
        (None, Some(least)) => replicas.saturating_sub(of(least)),
        (None, None) => replicas,
    }
}

/// `namespace/kind/name` of a Pod's owner, or of the Pod if it has none.
fn owner(pod: &Pod) -> String {
    let Meta { namespace, name, owner_references: owners, .. } = &pod.metadata;
    let namespace = if namespace.is_empty() { "default" } else { namespace };
    let controller = owners.iter().find(|owner| owner.controller == Some(true)).or(owners.first());
    match controller {
        Some(owner) => format!("{namespace}/{}/{}", owner.kind, owner.name),
        None => format!("{namespace}/Pod/{name}"),
    }
}
