//! Prepares the Pods and PDBs for the start of a forecast, and reports the assumptions about them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use k8s_openapi::api::{core::v1::PodCondition, policy::v1::PodDisruptionBudget};
use noderotation_core::{
    api::{
        keys,
        pod::Pod,
        safe_text::list_first,
        shared::Shared,
        time::{Time, from_api},
    },
    headroom::possible_spare_node,
    pods::{
        budgets::Budgets,
        eviction,
        eviction::{has_failed_to_sync, is_stuck},
        has_volume, is_daemonset, is_mirror, is_placeholder, is_ready, leaves_node_empty, may_never_complete, node_of, phase, pod_name,
        runs_to_completion, volume_claims,
        workload::Workload,
    },
    view::Volume,
};

use super::{Numbers, Objects};
use crate::world::{
    fleet::{
        GRACE_PERIOD, Given, GivenNode, GivenPod, Health, POD_START, POD_START_WITH_VOLUME, PodBehavior, PoolSpec, STARTUP, build_pdb,
        desired_healthy, has_computed_status,
    },
    size::Size,
};

/// The bounds, in hours, of a Job's assumed run time. No object states it, but a Job seen at a random moment is half
/// done on average, so it is assumed to run for twice its age.
const JOB_HOURS: (i64, i64) = (1, 24);
/// The maximum number of objects that an assumption lists.
const NAMED: usize = 3;
/// The label by which an assumed PDB selects its Pods.
const ASSUMED_BUDGET: &str = "assumed-budget";

impl Objects {
    /// Attaches DaemonSet, static and stuck Pods to their nodes in `pools`, and returns the other Pods with their PDBs,
    /// volumes and controllers. Appends its assumptions to `assumed`.
    pub(super) fn give_pods(mut self, pools: &mut [PoolSpec], numbers: &Numbers, from: Time, assumed: &mut Vec<String>) -> Given {
        // A manifest of a Pod has neither a node nor a status.
        self.pods.retain(|pod| !is_placeholder(pod, keys::DEFAULT_NAMESPACE) && (node_of(pod).is_some() || !phase(pod).is_empty()));
        self.pods.iter_mut().for_each(assume_ready);
        let is_unread = |node: &str| self.sampled.as_ref().is_some_and(|known| !known.contains(node));
        let is_empty =
            |node: &str| self.pods.iter().all(|pod| node_of(pod) != Some(node) || leaves_node_empty(pod, keys::DEFAULT_NAMESPACE));
        for pool in &mut *pools {
            let spare = possible_spare_node(pool.given.iter().map(|given| &*given.claim)).and_then(|claim| claim.node());
            pool.has_spare_node = spare.is_some_and(|node| !is_unread(node) && is_empty(node));
        }
        let mut nodes: BTreeMap<String, &mut GivenNode> =
            pools.iter_mut().flat_map(|pool| &mut pool.given).map(|given| (given.node.metadata.name.clone(), given)).collect();
        let unread = nodes.keys().filter(|node| is_unread(node));
        assumed.extend(assumption_about("nodes whose Pods were left out are simulated as empty", unread.cloned().collect()));
        let mut pods = Vec::new();
        for pod in std::mem::take(&mut self.pods) {
            let stays = is_daemonset(&pod) || is_mirror(&pod) || is_stuck(&pod, from);
            match node_of(&pod).and_then(|node| nodes.get_mut(node)) {
                Some(given) if stays => given.residents.push(pod),
                None if stays => {}
                _ => pods.push(given_pod(pod, from)),
            }
        }
        let in_pools = |pod: &Pod| node_of(pod).is_some_and(|node| nodes.contains_key(node));
        let offered = nodes.values().map(|given| given.capacity).fold(Size::default(), Size::max);
        let is_unfit = |pod: &Pod| in_pools(pod) && !Size { devices: Size::requested_by(pod).devices, ..Size::default() }.fits(offered);
        let budgets = self.budgets.take().unwrap_or_else(|| {
            let most = numbers.max_unavailable;
            assumed.push(format!(
                "the input has no PodDisruptionBudgets: assuming that each workload allows {most} of its Pods to be unavailable (--max-unavailable)"
            ));
            assume_budgets(&mut pods, most, is_unfit)
        });
        assumed.extend(self.rollout_assumption(&pods, in_pools));
        assumed.extend(self.pod_assumptions(&pods, in_pools, is_unfit));
        assumed.extend(pdb_assumptions(&pods, &budgets, in_pools));
        Given {
            pods: Arc::new(pods),
            budgets: budgets.into_iter().map(Shared::from).collect(),
            volumes: Arc::new(self.volumes),
            scales: self.scales,
            min_ready: self.min_ready,
            deployments: Arc::new(self.deployments),
            rollout_namespaces: self.rollout_namespaces,
            ..Given::default()
        }
    }

    /// Returns a sentence that lists the opted-in Deployments that are missing from the input, and so are assumed to
    /// allow a rollout, if there are any.
    fn rollout_assumption(&self, pods: &[GivenPod], in_pools: impl Fn(&Pod) -> bool) -> Option<String> {
        let has_opted_in = |pod: &Pod| match pod.metadata.annotation(keys::MOVE) {
            Some(way) => way == keys::BY_ROLLOUT,
            None => self.rollout_namespaces.contains(&pod.metadata.namespace),
        };
        let moving = pods.iter().map(|pod| &*pod.object).filter(|pod| in_pools(pod) && has_opted_in(pod) && !has_volume(pod));
        let deployments = moving.filter_map(Workload::of).filter(|workload| workload.kind() == "Deployment");
        let unread = deployments.filter(|workload| !self.deployments.contains_key(&(workload.namespace().into(), workload.name().into())));
        let sentence = "Deployments missing from the input (deploy) are assumed to have a strategy that allows a rollout";
        assumption_about(sentence, unread.map(|workload| workload.to_string()).collect())
    }

    /// Returns sentences that state what the forecast assumes about unusual Pods, such as Jobs or Pods that are not
    /// Ready.
    fn pod_assumptions(&self, pods: &[GivenPod], in_pools: impl Fn(&Pod) -> bool, is_unfit: impl Fn(&Pod) -> bool) -> Vec<String> {
        let named = |is_meant: &dyn Fn(&GivenPod) -> bool| {
            pods.iter().filter(|pod| is_meant(pod)).map(|pod| workload_or_pod_name(&pod.object)).collect()
        };
        let is_waited_for = |pod: &GivenPod| !is_ready(&pod.object) && !pod.object.metadata.is_deleting();
        let has_unread_volume = |pod: &Pod| {
            let volume = |claim: &str| self.volumes.get(&(pod.metadata.namespace.clone(), claim.to_owned()));
            in_pools(pod) && volume_claims(pod).any(|claim| matches!(volume(claim), None | Some(Volume::Forbidden)))
        };
        let (least, most) = JOB_HOURS;
        let jobs = format!(
            "each Pod that runs to completion is assumed to run twice as long as it has so far, {least} to {most} hours, and is then followed by another"
        );
        let endless = "Pods that could run to completion never do if they are 6 hours old and belong to no Job";
        let starting = format!("Pods that are not Ready and younger than {} minutes become Ready", STARTUP.num_minutes());
        let unready = "older Pods that are not Ready never become Ready, and neither do their replacement Pods";
        let unfit = "Pods that request a device that no node offers can't be rescheduled, and no PDB is assumed for them";
        let volumes =
            "volumes missing from the input (pv,pvc) are assumed to be zonal: a local volume would block the rotation of its node";
        let drained = "with --drains, protected Pods that have opted in are evicted in a window. If a PDB rejects the eviction, no operator is \
            assumed to react: the Pod is deleted at the end of the grace period, or the drain is stuck";
        let sentences = [
            assumption_about(drained, named(&|pod| eviction::has_opted_in(&pod.object) && in_pools(&pod.object))),
            assumption_about(&jobs, named(&|pod| pod.behavior.job.is_some() && in_pools(&pod.object))),
            assumption_about(endless, named(&|pod| pod.behavior.job.is_none() && runs_to_completion(&pod.object) && in_pools(&pod.object))),
            assumption_about(&starting, named(&|pod| is_waited_for(pod) && pod.behavior.health == Health::Sound)),
            assumption_about(unready, named(&|pod| pod.behavior.health == Health::Unready)),
            assumption_about(unfit, named(&|pod| is_unfit(&pod.object))),
            assumption_about(volumes, named(&|pod| has_unread_volume(&pod.object))),
        ];
        sentences.into_iter().flatten().collect()
    }
}

/// Returns sentences that list the PDBs that are assumed to keep blocking drains: those that require all their Pods, or
/// fail to sync.
fn pdb_assumptions(pods: &[GivenPod], budgets: &[PodDisruptionBudget], in_pools: impl Fn(&Pod) -> bool) -> impl Iterator<Item = String> {
    let mut namespaces: BTreeMap<&str, Budgets> = BTreeMap::new();
    for budget in budgets {
        namespaces.entry(budget.metadata.namespace.as_deref().unwrap_or_default()).or_default().add(budget.clone().into());
    }
    let mut selected: BTreeMap<String, (&PodDisruptionBudget, i32, bool)> = BTreeMap::new();
    for pod in pods.iter().map(|pod| &*pod.object) {
        for budget in namespaces.get(pod.metadata.namespace.as_str()).into_iter().flat_map(|budgets| budgets.selecting(pod)) {
            let name = format!("{}/{}", pod.metadata.namespace, budget.metadata.name.as_deref().unwrap_or_default());
            let (_, count, matters) = selected.entry(name).or_insert((budget, 0, false));
            *count += 1;
            *matters |= in_pools(pod);
        }
    }
    let (mut tight, mut failed) = (BTreeSet::new(), BTreeSet::new());
    for (name, (budget, count, _)) in selected.into_iter().filter(|(_, (.., matters))| *matters) {
        let expected = budget.status.as_ref().filter(|_| has_computed_status(budget)).map_or(count, |status| status.expected_pods);
        let allows_one = |pods: i32| desired_healthy(budget, pods) < pods;
        if has_failed_to_sync(budget).is_some() {
            failed.insert(name);
        } else if !allows_one(expected) && allows_one(expected.saturating_add(100)) {
            tight.insert(name);
        }
    }
    let stays_tight = "workloads are not scaled, so a PodDisruptionBudget that requires all their Pods blocks every drain; in a real cluster, more replicas would resolve that";
    assumption_about(stays_tight, tight)
        .into_iter()
        .chain(assumption_about("a PodDisruptionBudget that fails to sync keeps failing", failed))
}

/// Marks a running Pod that has no conditions as Ready. Only manually written files have such Pods.
fn assume_ready(pod: &mut Shared<Pod>) {
    if matches!(phase(pod), "" | "Running") && pod.status.as_ref().is_none_or(|status| status.conditions.is_none()) {
        let ready = PodCondition { type_: "Ready".into(), status: "True".into(), ..PodCondition::default() };
        let status = pod.status.get_or_insert_default();
        status.phase = Some("Running".into());
        status.conditions = Some(vec![ready].into());
    }
}

/// Derives a Pod's simulated behavior (start and shutdown times, health, remaining work) from its object at `from`.
fn given_pod(object: Shared<Pod>, from: Time) -> GivenPod {
    let started = object.status.as_ref().and_then(|status| status.start_time.as_ref()).map(from_api);
    let is_young = object.metadata.creation_timestamp.is_some_and(|created| from - created < STARTUP);
    let is_sound = is_ready(&object) || is_young || object.metadata.is_deleting();
    let age = started.map_or(0, |since| (from - since).num_seconds().max(0));
    let job = (runs_to_completion(&object) && !may_never_complete(&object, from))
        .then(|| (2 * age).clamp(JOB_HOURS.0 * 3600, JOB_HOURS.1 * 3600));
    let grace = object.spec.as_ref().and_then(|spec| spec.termination_grace_period_seconds).unwrap_or(GRACE_PERIOD);
    let behavior = PodBehavior {
        ready_after: if has_volume(&object) { POD_START_WITH_VOLUME } else { POD_START },
        // Few Pods use all of a long grace period.
        stop: grace.clamp(0, GRACE_PERIOD),
        job,
        health: if is_sound { Health::Sound } else { Health::Unready },
    };
    GivenPod { object, behavior, work_left: job.map(|work| (work - age).max(work / 2)) }
}

/// Builds a PDB for each workload whose Pods can all recover, and labels the Pods to match. For other workloads, a PDB
/// would block every drain but the first.
fn assume_budgets(pods: &mut [GivenPod], max_unavailable: u32, is_unfit: impl Fn(&Pod) -> bool) -> Vec<PodDisruptionBudget> {
    let mut workloads: BTreeMap<Workload, Vec<&mut GivenPod>> = BTreeMap::new();
    for pod in pods {
        if let Some(workload) = Workload::of(&pod.object) {
            workloads.entry(workload).or_default().push(pod);
        }
    }
    workloads.retain(|_, pods| pods.iter().all(|pod| pod.behavior.health == Health::Sound && !is_unfit(&pod.object)));
    let budget = |(number, (workload, pods)): (usize, (Workload, Vec<&mut GivenPod>))| {
        let number = number.to_string();
        pods.into_iter().for_each(|pod| drop(pod.object.metadata.labels.insert(ASSUMED_BUDGET.into(), number.clone())));
        build_pdb(workload.namespace(), &format!("(assumed for {workload})"), (ASSUMED_BUDGET, &number), max_unavailable)
    };
    workloads.into_iter().enumerate().map(budget).collect()
}

/// Returns the display name of a Pod's workload, or of the Pod itself if it has none.
fn workload_or_pod_name(pod: &Pod) -> String {
    Workload::of(pod).map_or_else(|| format!("Pod {}", pod_name(pod)), |workload| workload.to_string())
}

/// Returns `sentence` followed by the first few `names` in parentheses, or `None` if there are no names.
pub(super) fn assumption_about(sentence: &str, names: BTreeSet<String>) -> Option<String> {
    (!names.is_empty()).then(|| format!("{sentence} ({})", list_first(names, NAMED)))
}
