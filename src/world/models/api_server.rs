//! Serves the reads and writes of a pass in the simulated cluster. Writes are evaluated by the same [`apply`] as on a
//! real cluster.

use std::sync::Arc;

use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use noderotation_core::{
    api::{
        events::Reason,
        meta::Meta,
        pod::{Pod, PodStatus},
        query::QueryResult,
        shared::Shared,
        time::to_api,
    },
    effect::{ClaimWrite, Effect, Fresh, Kind, Outcome, Patch, Target, Verdict, apply},
    pods::budgets::Budgets,
    pods::{local_volumes::LocalVolumes, nodes_of_pods_with},
    rotation::notice::Notice,
    view::{Answer, Facts, NO_NODE, NO_POOL, Need, Volume},
};

use super::{World, host::Host, merge, pod_template::pod_status};
use crate::world::history::{Condition, Entry, Event};

const TRANSITIONS: [(Reason, Event); 6] = [
    (Reason::RotationStarted, Event::Started),
    (Reason::RotationCompleted, Event::Completed),
    (Reason::RotationFailed, Event::Failed),
    (Reason::RotationExpired, Event::Overtaken),
    (Reason::ForcefulFallback, Event::Fallback),
    (Reason::WindowMissed, Event::WindowMissed),
];

/// The reasons of Events about a NodeClaim that would not be replaced even with longer windows.
const HOLDS: [Reason; 4] = [Reason::NodeHeld, Reason::NodeUnjudged, Reason::PodFitsNoNewNode, Reason::SurgeRefused];

impl World {
    /// Returns the current state of the object that a write targets, or `None` if it does not exist.
    pub fn fresh(&self, target: &Target) -> Option<Fresh> {
        match target.kind {
            // The View has only the metadata of marked Nodes.
            Kind::Node => self.node(&target.name).map(|node| Fresh::Node(node.clone())),
            Kind::Deployment => self.deployment(&target.namespace, &target.name).map(|deployment| Fresh::Deployment(deployment.into())),
            Kind::Pod => self.view.copy_of(target).or_else(|| Some(Fresh::Pod(self.pods[&self.pod_named(target)?].object.clone()))),
            Kind::NodePool | Kind::NodeClaim => self.view.copy_of(target),
        }
    }

    /// Returns the ID of the target Pod. Searches only nodes that are being removed, since passes write to no other
    /// Pods.
    fn pod_named(&self, target: &Target) -> Option<u32> {
        let is_it = |meta: &Meta| meta.name == target.name && meta.namespace == target.namespace;
        let mut on_leaving_hosts = self.hosts.leaving().flat_map(|host| &host.pods).copied();
        on_leaving_hosts.find(|id| self.pods.get(id).is_some_and(|pod| is_it(&pod.object.metadata)))
    }

    /// Performs a write if it still applies to its object, and returns the outcome. `pass` is the ID of the writing
    /// pass.
    pub fn perform(&mut self, effect: &Effect, pass: &str) -> Outcome {
        let target = effect.target();
        let before = self.fresh(&target);
        match apply(effect, before.as_ref(), pass) {
            Verdict::Already => return Outcome::Already,
            Verdict::NotMine(why) => return Outcome::Raced(why),
            Verdict::Gone => return Outcome::Gone,
            Verdict::Patch(patch) => self.patch(&target, patch),
            Verdict::Create(pod) => self.add_placeholder(pod),
            Verdict::Delete { .. } if target.kind == Kind::Pod => self.remove_placeholder(&target.name),
            Verdict::Delete { .. } => self.host_of.get(&target.name).copied().into_iter().for_each(|host| self.delete(host)),
        }
        if let Effect::Claim(claim, ClaimWrite::Delete { .. }) = effect
            && let Some(&host) = self.host_of.get(claim)
        {
            self.record_event(host, Event::Draining, String::new());
        }
        Outcome::landed(before, self.fresh(&target))
    }

    /// Applies a merge patch to the target object, and lets the simulated controllers react to it.
    pub fn patch(&mut self, target: &Target, patch: Patch) {
        let version = self.next_serial().to_string();
        let name = target.name.as_str();
        match target.kind {
            Kind::NodePool => {
                if let Some(pool) = self.view.pools.get_mut(name) {
                    merge::metadata(&mut pool.metadata, patch);
                    pool.metadata.resource_version = version;
                }
            }
            Kind::NodeClaim => {
                if let Some(claim) = self.view.claims.get_mut(name) {
                    merge::metadata(&mut claim.metadata, patch);
                    claim.metadata.resource_version = version;
                }
                self.compare_hash(name);
            }
            Kind::Node => self.with_node(name, |node| merge::node(node, patch)),
            Kind::Deployment => self.change_deployment(&target.namespace, name, patch.template.into_values().next().flatten()),
            Kind::Pod => {
                if let Some(id) = self.pod_named(target) {
                    self.pods.get_mut(&id).into_iter().for_each(|pod| merge::metadata(&mut pod.object.metadata, patch.clone()));
                    self.reset_eviction_backoff(id);
                }
            }
        }
        self.note_change();
    }

    /// Stores the data that a pass asks for (`need`), such as the Pods of a node, in `facts`.
    pub fn answer(&self, need: &Need, facts: &mut Facts) {
        let nodes_of = |pool: &str| match self.pool_named(pool) {
            Some(pool) => Arc::clone(&self.pools[pool].nodes),
            None if pool == NO_POOL => Arc::clone(&self.other_nodes),
            None => Arc::default(),
        };
        match need {
            Need::NodesOfPool(pool) => drop(facts.nodes_of_pool.insert(pool.clone(), nodes_of(pool))),
            Need::Node(name) => drop(facts.nodes.insert(name.clone(), self.node(name).cloned())),
            Need::PodsOn(node) => drop(facts.pods_on.insert(node.clone(), self.objects_on(node).into_iter().collect())),
            Need::PodsOf(workload) => {
                let replicas = facts.pods_of.entry(workload.clone()).or_default();
                let pods = self.workload_named.get(workload).into_iter().flat_map(|index| &self.workloads[*index].pods);
                pods.filter_map(|id| self.pods.get(id)).for_each(|pod| replicas.add(&pod.object));
            }
            Need::Scales(namespace, controller) => {
                let shown = self.workload_named.iter().filter(|(name, _)| self.shows_scales && name.namespace() == namespace);
                let min_ready =
                    shown.clone().map(|(name, index)| (name, self.workloads[*index].min_ready)).filter(|(_, seconds)| *seconds > 0);
                facts
                    .min_ready
                    .0
                    .extend(min_ready.map(|(name, seconds)| ((namespace.clone(), name.kind().into(), name.name().into()), seconds)));
                let scales = shown.map(|(name, index)| ((name.kind().into(), name.name().into()), self.workloads[*index].wanted as usize));
                facts.scales.insert((namespace.clone(), *controller), scales.collect());
            }
            // No list of a simulated cluster exceeds a limit.
            Need::Scale(workload) => drop(facts.scale.insert(workload.clone(), None)),
            Need::Deployment(namespace, name) => {
                facts.deployments.insert((namespace.clone(), name.clone()), self.deployment(namespace, name).map(Into::into));
            }
            Need::RolloutNamespaces => facts.rollout_namespaces = Some(self.rollout_namespaces.clone()),
            Need::BudgetsIn(namespace) => {
                let mut budgets = Budgets::default();
                self.budgets(namespace).for_each(|budget| budgets.add(budget.clone()));
                facts.budgets.insert(namespace.clone(), budgets);
            }
            Need::Volume(namespace, claim) => {
                let key = (namespace.clone(), claim.clone());
                let volume = self.volumes.get(&key).cloned().unwrap_or(Volume::Unbound);
                facts.volumes.insert(key, volume);
            }
            Need::LocalVolumes => facts.local_volumes = Some(LocalVolumes::among(&self.volumes, |name| self.host_of.contains_key(name))),
            Need::CsiDrivers(node) => drop(facts.csi_drivers.insert(node.clone(), Some(Vec::new()))),
            Need::PodsWith(namespace, labels) => {
                let pods = self.pods.iter().map(|(_, pod)| &*pod.object);
                facts.pods_with.insert((namespace.clone(), labels.clone()), nodes_of_pods_with(pods, namespace, labels));
            }
            Need::EventsAbout(pod) => {
                let answer = self.placeholders.get(pod).and_then(|id| self.pods.get(id)?.answer.clone());
                let by_reporter = answer.map(|event| ("karpenter".into(), *event));
                facts.events.insert(pod.clone(), by_reporter.into_iter().collect());
            }
            Need::BlockedClaims => facts.blocked_claims = Some(self.blocked_claims()),
            Need::Query(query) => drop(facts.queries.insert(query.clone(), QueryResult::Empty)),
            Need::DryRun(dry_run) => {
                facts.dry_runs.insert(dry_run.clone(), Answer::Agreed { after: None });
            }
        }
    }

    /// Returns the PodDisruptionBudgets of a namespace.
    pub fn budgets(&self, namespace: &str) -> impl Iterator<Item = &Shared<PodDisruptionBudget>> {
        self.budgets.in_namespace(namespace)
    }

    /// Returns the Pod objects on a node, including those of DaemonSets. For [`NO_NODE`], returns the pending Pods.
    pub fn objects_on(&self, node: &str) -> Vec<Shared<Pod>> {
        let object = |id: &u32| Some(self.pods.get(id)?.object.clone());
        if node == NO_NODE {
            return self.pending.iter().chain(&self.unschedulable).filter_map(object).collect();
        }
        self.host(node).map(|host| host.pods.iter().filter_map(object).chain(self.residents(host)).collect()).unwrap_or_default()
    }

    /// Returns the Pods of a host that are never rescheduled, such as those of DaemonSets.
    fn residents(&self, host: &Host) -> Vec<Shared<Pod>> {
        let created = self.view.claims.get(&host.claim).and_then(|claim| claim.metadata.creation_timestamp);
        let failing_since = created.filter(|_| self.has_failing_daemon_sets(&host.claim));
        let copy = |daemon: &Shared<Pod>| {
            let mut pod = daemon.clone();
            let owner = daemon.metadata.owner_references.first().map_or("", |owner| &owner.name);
            pod.metadata.name = format!("{owner}-{}", host.node);
            pod.spec.get_or_insert_default().node_name = Some(host.node.clone());
            if let Some(since) = failing_since {
                pod.status = Some(PodStatus { start_time: Some(to_api(since)), ..pod_status("Running", false, since) });
            }
            pod
        };
        match &host.residents {
            Some(given) => given.clone(),
            None if failing_since.is_some() => host.shape.daemons.iter().map(copy).collect(),
            None => host.healthy_daemons.get_or_init(|| host.shape.daemons.iter().map(copy).collect()).clone(),
        }
    }

    /// Records a pass's notice: in the history if it is about a transition, otherwise in the NodePool's conditions.
    pub fn record_notice(&mut self, notice: &Notice) {
        // The model terminates an instance shortly after the estimated drain, which must not count as a blocked drain.
        let is_ending = || self.hosts.leaving().any(|host| host.ending && notice.subject.split(':').next() == Some(&host.claim));
        let Some(pool) = self.pool_named(&notice.pool) else { return };
        if HOLDS.iter().any(|reason| notice.is(*reason)) {
            self.pools[pool].held.entry(notice.subject.clone()).or_insert_with(|| notice.clone());
        }
        if notice.is(Reason::AwaitingJobs) {
            self.pools[pool].held.remove(&notice.subject);
        }
        if let Some((_, event)) = TRANSITIONS.iter().find(|(reason, _)| notice.is(*reason)) {
            let (pool, claim, detail) = (notice.pool.clone(), notice.claim().into(), notice.message.clone());
            self.history.push(Entry { at: self.now, pool, claim, event: *event, detail });
        } else if !(notice.is(Reason::DrainBlocked) && is_ending()) {
            let reason = notice.reason;
            self.pools[pool].conditions.entry(reason).or_insert_with(|| Condition {
                reason,
                first: self.now,
                message: notice.message.clone(),
            });
        }
    }
}
