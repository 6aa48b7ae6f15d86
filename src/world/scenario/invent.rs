//! Generates plausible synthetic NodePools, nodes and workloads from a few parameters.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use noderotation_core::{
    api::{
        karpenter::{NodePool, Requirement},
        keys,
        labels::selects,
        meta::StringMap,
        quantity::Quantity,
        time::{Time, later},
    },
    pods::template::Rules,
    policy::{Policy, drift::with_drift_budget, resolve::governing},
};
use serde_json::json;

use crate::world::{
    fleet::{NodeSpec, POD_START, POD_START_WITH_VOLUME, PoolSpec, WorkloadSpec},
    size::{DEVICES, Size},
};

/// The parameters of an example fleet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Numbers {
    /// The number of nodes in all NodePools together.
    pub nodes: usize,
    pub pools: usize,
    /// `expireAfter`, in Karpenter's format.
    pub expire_after: String,
    /// `terminationGracePeriod`, in Karpenter's format; `None` for unset.
    pub grace: Option<String>,
    pub pods_per_node: u32,
    /// `maxUnavailable` of each workload's PDB.
    pub max_unavailable: u32,
}

impl Default for Numbers {
    /// Returns a typical cluster: four NodePools as EKS Auto Mode sets them up.
    fn default() -> Self {
        Self { nodes: 56, pools: 4, expire_after: "336h".into(), grace: Some("1h".into()), pods_per_node: 8, max_unavailable: 1 }
    }
}

const NAMES: [&str; 4] = ["api", "data", "jobs", "web"];
/// The NodePool that runs StatefulSets.
const STATEFUL: &str = "data";
/// The approximate number of replicas of a workload.
const REPLICAS: u32 = 14;
/// The CPUs and GiB of memory assumed for an instance of unknown size.
pub(crate) const INSTANCE: (i64, i64) = (8, 32);
/// The CPU counts of instances, in the order in which they are tried.
const CPUS: [i64; 9] = [INSTANCE.0, 4, 2, 1, 16, 32, 48, 64, 96];
/// The requests of DaemonSets on each node.
pub(crate) const DAEMONS: Size = Size { cpu: 200, memory: 512, pods: 4, devices: [0; DEVICES.len()] };

impl Numbers {
    /// Generates the example NodePools with their nodes and workloads, sorted by name.
    pub(crate) fn fleet(&self, from: Time) -> Vec<PoolSpec> {
        let share = |index: usize| self.nodes / self.pools + usize::from(index < self.nodes % self.pools);
        let mut pools: Vec<PoolSpec> = (0..self.pools).map(|index| self.pool(index, share(index), from)).collect();
        pools.sort_by(|one, other| one.pool.metadata.name.cmp(&other.pool.metadata.name));
        pools
    }

    /// Generates the example NodePool number `index`, with `nodes` nodes and workloads that fill them.
    fn pool(&self, index: usize, nodes: usize, from: Time) -> PoolSpec {
        let name = &pool_name(index);
        let object = json!({
            "metadata": {"name": name, "labels": {"workload": name}},
            "spec": {"template": {"spec": {"expireAfter": self.expire_after, "terminationGracePeriod": self.grace}}},
        });
        let pool: NodePool = serde_json::from_value(object).unwrap_or_default();
        let capacity = Size::instance(INSTANCE.0, INSTANCE.1);
        let zones: Vec<String> = ["zone-a", "zone-b", "zone-c"].map(str::to_owned).into();
        let nodes = self.nodes(&pool, (index, self.pools), nodes, capacity, zones.len(), from);
        let workloads = self.workloads(name, nodes.len(), capacity, name == STATEFUL);
        PoolSpec { pool: pool.into(), instances: vec![capacity], zones, daemons: DAEMONS, nodes, workloads, ..PoolSpec::default() }
    }

    /// Generates `count` nodes with evenly spread ages, staggered against other NodePools: this one is number `place`
    /// of `of`.
    pub(crate) fn nodes(
        &self,
        pool: &NodePool,
        (place, of): (usize, usize),
        count: usize,
        capacity: Size,
        zones: usize,
        from: Time,
    ) -> Vec<NodeSpec> {
        let template = &pool.spec.template.spec;
        let lifetime = template.expire_after().unwrap_or(TimeDelta::days(14)).num_seconds();
        let name = &pool.metadata.name;
        let parts = to_i64(count.max(1)).saturating_mul(to_i64(of.max(1)));
        (0..count)
            .map(|index| {
                // NodePools take turns, so that they don't all lose a node at the same moment.
                let part = to_i64(index * of + place);
                let age = lifetime.saturating_mul(2 * part + 1) / (2 * parts);
                NodeSpec {
                    claim: format!("{name}-{index:03}"),
                    node: format!("ip-{name}-{index:03}"),
                    created: later(from, -TimeDelta::seconds(age)),
                    expire_after: template.expire_after.clone(),
                    grace: template.termination_grace_period.clone(),
                    capacity,
                    zone: index % zones.max(1),
                }
            })
            .collect()
    }

    /// Generates workloads that fill the nodes as consolidation would leave them: each node has room for only half a
    /// Pod more.
    ///
    /// With more room, the side without noderotation would never replace some expired nodes, and so seem to need fewer drains.
    pub(crate) fn workloads(&self, pool: &str, nodes: usize, capacity: Size, sticky: bool) -> Vec<WorkloadSpec> {
        let pods = self.pods_per_node.saturating_mul(u32::try_from(nodes).unwrap_or(u32::MAX));
        if pods == 0 {
            return Vec::new();
        }
        let per_node = i64::from(self.pods_per_node);
        let room = |whole: i64, daemons: i64| (whole * 14 / 15 - daemons).max(0) * 2 / (2 * per_node + 1);
        let request = Size::pod(room(capacity.cpu, DAEMONS.cpu), room(capacity.memory, DAEMONS.memory));
        let count = pods.div_ceil(REPLICAS);
        let workload = |index: u32| WorkloadSpec {
            name: format!("{pool}-{}", index + 1),
            replicas: pods / count + u32::from(index < pods % count),
            request,
            ready_after: if sticky { POD_START_WITH_VOLUME } else { POD_START },
            grace: if sticky { 20 } else { 10 },
            max_unavailable: Some(self.max_unavailable),
            sticky,
            ..WorkloadSpec::default()
        };
        (0..count).map(workload).collect()
    }
}

/// Turns one Pod of each example NodePool into a workload of its own, which is down in each drain.
pub(crate) fn add_single_replicas(pools: &mut [PoolSpec]) {
    let count = pools.len();
    for (place, spec) in pools.iter_mut().enumerate() {
        // Nodes of different ages get them.
        let index = spec.workloads.len() * place / count;
        let Some(donor) = spec.workloads.get_mut(index).filter(|workload| workload.replicas > 2) else { continue };
        donor.replicas -= 1;
        let name = format!("{}-single", spec.pool.metadata.name);
        let single = WorkloadSpec { name, replicas: 1, max_unavailable: None, ..donor.clone() };
        spec.workloads.insert(index, single);
    }
}

/// Opts the single replicas of example NodePools in to rollouts. A StatefulSet can't have one.
pub(crate) fn opt_in_single_replicas(pools: &mut [PoolSpec]) {
    let workloads = pools.iter_mut().flat_map(|spec| &mut spec.workloads);
    for single in workloads.filter(|workload| workload.replicas == 1 && !workload.sticky) {
        single.moves_by = Some(keys::BY_ROLLOUT);
    }
}

/// Chooses the number and size of nodes for a NodePool of which none is known, with an explanation if its replicas or
/// limits override `wanted`. Leaves room in the limits for one replacement node, unless Pods `overflow` to a
/// lower-weight NodePool: then Karpenter fills it.
pub(crate) fn fitting(pool: &NodePool, wanted: usize, overflow: Option<&NodePool>) -> (usize, Size, Option<String>) {
    let name = &pool.metadata.name;
    let sizes = allowed_sizes(pool);
    let ordinary = sizes.first().copied().unwrap_or(Size::instance(INSTANCE.0, INSTANCE.1));
    if let Some(replicas) = pool.spec.replicas.and_then(|replicas| u16::try_from(replicas).ok()) {
        return (replicas.into(), ordinary, Some(format!("{name} has as many nodes as its spec.replicas: {replicas}")));
    }
    let allowed = |size: Size| {
        let sums = std::iter::successors(Some(size), |sum| Some(*sum + size));
        (1..=wanted + 1).zip(sums).take_while(|(nodes, sum)| sum.is_within_limits(*nodes, pool)).count()
    };
    let size = [2, 1].into_iter().find_map(|least| sizes.iter().copied().find(|size| allowed(*size) >= least)).unwrap_or(ordinary);
    let (count, why) = match allowed(size) {
        most if most > wanted => return (wanted, size, None),
        0 => (0, "no nodes".to_owned()),
        most if let Some(lighter) = overflow => {
            let (cpus, gib, lighter) = (size.cpu / 1000, size.memory / 1024, &lighter.metadata.name);
            (most, format!("{most} nodes of {cpus} cpu and {gib} GiB: it is assumed to be full, because other Pods overflow to {lighter}"))
        }
        1 => (1, "one node, and no replacement node".to_owned()),
        most => {
            let (cpus, gib) = (size.cpu / 1000, size.memory / 1024);
            (
                most - 1,
                format!(
                    "{most} nodes of {cpus} cpu and {gib} GiB: it is assumed to have {}, which leaves room for a replacement node",
                    most - 1
                ),
            )
        }
    };
    (count, size, Some(format!("spec.limits of {name} allow {why}")))
}

/// Returns the instance sizes that the NodePool's requirements allow, the most typical first. Each cloud has its own
/// labels for sizes.
fn allowed_sizes(pool: &NodePool) -> Vec<Size> {
    let allows = |endings: &[&str], value: i64| {
        let keys = pool.spec.template.spec.requirements.iter().map(|requirement| &requirement.key);
        keys.filter(|key| endings.iter().any(|ending| key.ends_with(ending))).all(|key| Rules::of(pool, key).allow(&value.to_string()))
    };
    let needs = |ending: &str| {
        let named = pool.spec.template.spec.requirements.iter().filter(|requirement| requirement.key.ends_with(ending));
        named.into_iter().any(|requirement| matches!(requirement.operator.as_str(), "In" | "Exists"))
    };
    let limit = |device: &str| pool.spec.limits.as_ref().and_then(|limits| Quantity::parse_value(limits.get(device)?));
    // A positive limit on a device implies that the NodePool's nodes have it.
    let limited = DEVICES.iter().position(|device| limit(device).is_some_and(Quantity::is_positive));
    let has_gpu = limited.is_some() || ["gpu-name", "gpu-manufacturer", "gpu-count"].into_iter().any(needs);
    let gpus = (i64::from(has_gpu)..=16).find(|gpus| allows(&["gpu-count"], *gpus)).unwrap_or_default();
    let mut devices = [0; DEVICES.len()];
    devices[limited.unwrap_or_default()] = gpus;
    let counts = allowed_cpus(pool);
    let sizes = [4, 2, 8].into_iter().flat_map(|gib| counts.iter().map(move |cpus| Size { devices, ..Size::instance(*cpus, cpus * gib) }));
    let is_allowed =
        |size: &Size| allows(&["instance-cpu", "sku-cpu"], size.cpu / 1000) && allows(&["instance-memory", "sku-memory"], size.memory);
    sizes.filter(is_allowed).collect()
}

/// Returns the numbers of CPUs that the NodePool's requirements on the names of instance types and sizes allow.
fn allowed_cpus(pool: &NodePool) -> Vec<i64> {
    let mut counts = Vec::from(CPUS);
    for Requirement { key, operator, values, .. } in pool.spec.template.spec.requirements.iter() {
        let is_size = key.ends_with("instance-size");
        let Some(named) = values.iter().map(|name| cpus_in_name(name)).collect::<Option<Vec<i64>>>() else { continue };
        match operator.as_str() {
            "In" if is_size || key.ends_with("instance-type") || key.ends_with("sku-name") => {
                counts.extend(named.iter().filter(|cpus| !CPUS.contains(cpus)));
                counts.retain(|cpus| named.contains(cpus));
            }
            "NotIn" if is_size => counts.retain(|cpus| !named.contains(cpus)),
            _ => {}
        }
    }
    counts
}

/// Returns the CPUs that the name of an instance type or size implies, as `m5.2xlarge`, `Standard_D8s_v5` and `n2-standard-8` do.
fn cpus_in_name(name: &str) -> Option<i64> {
    let number = |digits: &str| digits.parse::<u16>().ok().filter(|number| *number > 0).map(i64::from);
    match name.rsplit(['.', '-']).next()? {
        _ if name.starts_with("Standard_") => number(name.split(|letter: char| !letter.is_ascii_digit()).find(|part| !part.is_empty())?),
        "nano" | "micro" | "small" | "medium" => Some(if name.starts_with('t') { 2 } else { 1 }),
        "large" => Some(2),
        "xlarge" => Some(4),
        "metal" => Some(96),
        size => size.strip_suffix("xlarge").map_or_else(|| number(size), |factor| Some(4 * number(factor)?)),
    }
}

/// Relabels NodePools whose labels are unknown so that the policies select them in turn, unless every NodePool already
/// has one policy and every policy a NodePool. Returns whether it assigned any labels.
pub(crate) fn put_under<'a>(policies: &BTreeMap<String, Policy>, pools: impl IntoIterator<Item = &'a mut PoolSpec>) -> bool {
    let pools: Vec<&mut PoolSpec> = pools.into_iter().collect();
    let governing: Vec<Option<&str>> = pools
        .iter()
        .map(|pool| match governing(policies, &pool.pool.metadata.labels)[..] {
            [policy] => Some(policy.name.as_str()),
            _ => None,
        })
        .collect();
    if pools.is_empty() || !governing.contains(&None) && policies.keys().all(|name| governing.contains(&Some(name))) {
        return false;
    }
    let selected: Vec<StringMap> = policies.values().filter_map(|policy| policy.selector.as_ref()).map(labels_matching).collect();
    for (pool, labels) in pools.into_iter().zip(selected.iter().cycle()) {
        pool.pool.metadata.labels = labels.clone().into();
    }
    selected.iter().any(|labels| !labels.is_empty())
}

/// Adds the disruption budget that forbids drift to each example NodePool whose policy has `replaceDrifted`. Returns
/// whether any NodePool was changed.
pub(crate) fn forbid_drift(policies: &BTreeMap<String, Policy>, pools: &mut [PoolSpec]) -> bool {
    for spec in &mut *pools {
        if governing(policies, &spec.pool.metadata.labels).iter().any(|policy| policy.settings.replace_drifted) {
            spec.unchanged = Some(spec.pool.clone());
            spec.pool.spec.disruption["budgets"] = with_drift_budget(&spec.pool).into();
        }
    }
    pools.iter().any(|spec| spec.unchanged.is_some())
}

/// Returns a set of labels that the selector matches.
fn labels_matching(selector: &LabelSelector) -> StringMap {
    let mut labels: StringMap = selector.match_labels.iter().flatten().map(|(key, value)| (key.clone().into(), value.clone())).collect();
    for LabelSelectorRequirement { key, operator, values } in selector.match_expressions.iter().flatten() {
        let values = match operator.as_str() {
            "In" => values.clone().unwrap_or_default(),
            "Exists" => vec!["example".to_owned()],
            _ => continue,
        };
        // Another expression may exclude some of the values.
        let same_key = selector.match_expressions.iter().flatten().filter(|other| other.key == *key).cloned().collect();
        let about_key = LabelSelector { match_expressions: Some(same_key), match_labels: None };
        let value = values.into_iter().find(|value| selects(&about_key, &StringMap::from_iter([(key.clone().into(), value.clone())])));
        if let Some(value) = value.filter(|_| !labels.contains_key(key)) {
            labels.insert(key.clone().into(), value);
        }
    }
    labels
}

/// Returns the name of the example NodePool number `index`.
fn pool_name(index: usize) -> String {
    NAMES.get(index).map_or_else(|| format!("pool-{:02}", index + 1), |name| (*name).to_owned())
}

/// Converts a count to `i64`, saturating at its maximum.
fn to_i64(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
