//! Models Karpenter's replacement of drifted nodes. It starts one disruption command at a time within the NodePool's
//! disruption budgets, and each command launches its replacement nodes first.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use chrono::TimeDelta;
use k8s_openapi::api::core::v1::Taint;
use noderotation_core::api::{
    budget,
    karpenter::{Condition, DRIFTED},
    keys,
    time::Time,
};

use super::{ScheduledEvent, World, host::LaunchStage, provisioning::PlannedNode};
use crate::world::{history::Event, size::Size};

/// The seconds between idle polls: `pollingPeriod` in Karpenter's `pkg/controllers/disruption/controller.go`.
const POLL: i64 = 10;
/// A command is abandoned if its nodes aren't initialized by then: `minRetryDuration` in Karpenter's
/// `pkg/controllers/disruption/queue.go`.
const PATIENCE: TimeDelta = TimeDelta::minutes(10);

const UNINITIALIZED: &str = "a Pod would go to a node that is not initialized";

/// The state of Karpenter's disruption controller.
#[derive(Clone, Default)]
pub(super) struct DisruptionController {
    /// The drifted hosts, by the index of their NodePool.
    queues: BTreeMap<usize, Queue>,
    /// The commands in progress, by the ID of the host that they replace.
    commands: BTreeMap<u32, DisruptionCommand>,
    /// The message of the last `DisruptionBlocked` Event about each host.
    blocked: BTreeMap<u32, &'static str>,
}

#[derive(Clone, Default)]
struct Queue {
    /// Drifted hosts, by the time of their drift.
    hosts: BTreeSet<(Time, u32)>,
    is_polling: bool,
    /// The world's serial number at the last poll that found nothing to do.
    looked: u64,
}

/// A disruption command: the replacement of one drifted node.
#[derive(Clone)]
struct DisruptionCommand {
    pool: usize,
    begun: Time,
    replacements: Vec<u32>,
}

impl World {
    /// Gives a NodePool its initial template hash if drift matters in this run, and schedules the model's template
    /// changes.
    pub(super) fn hash_template(&mut self, pool: usize) {
        let is_used = self.view.policies.values().any(|policy| policy.settings.replace_drifted);
        let own = &self.pools[pool];
        let corrected_at = own.model.bad_image.as_ref().map(|bad| bad.end);
        let changes = Vec::from_iter(own.model.drift_at.into_iter().chain(corrected_at));
        if is_used || !changes.is_empty() || own.spec.pool.metadata.annotation(keys::HASH).is_some() {
            self.change_template(pool);
        }
        for at in changes {
            self.schedule_at(at, ScheduledEvent::ChangeTemplate(pool));
        }
    }

    /// Simulates a change of the NodePool's template: gives it a new hash, so that its NodeClaims drift.
    pub fn change_template(&mut self, pool: usize) {
        let pool = &mut self.pools[pool];
        pool.hash = [(keys::HASH.into(), self.serial.to_string()), (keys::HASH_VERSION.into(), "v3".to_owned())].into_iter().collect();
        self.view.pools.get_mut(&pool.name).into_iter().for_each(|object| object.metadata.annotations.extend((*pool.hash).clone()));
        let claims: Vec<String> = self.view.claims_of(&pool.name).map(|claim| claim.metadata.name.clone()).collect();
        claims.iter().for_each(|claim| self.compare_hash(claim));
    }

    /// Compares a NodeClaim's hash with its NodePool's, and sets or removes the condition `Drifted`, as in Karpenter's
    /// `pkg/controllers/nodeclaim/disruption/drift.go`.
    pub(super) fn compare_hash(&mut self, name: &str) {
        let Some(((claim, &id), pool)) = self.view.claims.get(name).zip(self.host_of.get(name)).zip(self.pool_of(name)) else { return };
        let Some(hash) = self.pools[pool].hash.get(keys::HASH).filter(|_| self.pools[pool].model.compares_hashes) else { return };
        let is_drifted = claim.metadata.annotation(keys::HASH).is_some_and(|own| own != hash);
        let since = claim.condition(DRIFTED).and_then(|drifted| drifted.last_transition_time);
        let queue = self.drift.queues.entry(pool).or_default();
        let entry = (since.unwrap_or(self.now), id);
        let is_news = if is_drifted { queue.hosts.insert(entry) } else { queue.hosts.remove(&entry) };
        let begins_to_poll = is_news && !std::mem::replace(&mut queue.is_polling, true);
        if is_drifted != since.is_some() {
            self.set_condition(id, DRIFTED, is_drifted.then_some("NodePoolDrifted"));
        }
        if begins_to_poll {
            self.schedule_after(POLL / 2, ScheduledEvent::Disrupt(pool));
        }
    }

    /// Sets a condition of the host's NodeClaim to `True` with `reason`, or removes it if `reason` is `None`.
    fn set_condition(&mut self, id: u32, kind: &'static str, reason: Option<&str>) {
        let version = self.next_serial().to_string();
        let Some(claim) = self.hosts.get(id).and_then(|host| self.view.claims.get_mut(&host.claim)) else { return };
        let holds = Condition { kind: kind.into(), status: "True".into(), last_transition_time: Some(self.now), ..Condition::default() };
        claim.status.conditions.retain(|condition| condition.kind != kind);
        claim.status.conditions.extend(reason.map(|reason| Condition { reason: reason.into(), ..holds }));
        claim.metadata.resource_version = version;
        self.note_change();
    }

    /// Runs Karpenter's disruption loop once for a NodePool: starts replacing at most one drifted node, within the
    /// NodePool's disruption budgets, and schedules the next run.
    pub(super) fn poll_disruption(&mut self, pool: usize) {
        self.follow_commands();
        let mut queue = self.drift.queues.remove(&pool).unwrap_or_default();
        let is_new = queue.looked != self.serial;
        if is_new {
            queue.hosts.retain(|(_, id)| self.hosts.get(*id).is_some_and(|host| host.deleting.is_none()));
        }
        let budgeted = self.hosts.budgeted(pool);
        let object = self.view.pools.get(&self.pools[pool].name);
        let allowed = || object.map_or(0, |object| budget::allowed(budget::all(object), budgeted.nodes, self.now));
        // Karpenter waits until each of its NodeClaims has an instance.
        let is_synced = self.hosts.iter().next_back().is_none_or(|(_, host)| host.stage > LaunchStage::Claimed);
        // Protections and capacity shortages can also end without any event.
        let may_differ = is_new || self.now.timestamp() % 60 < POLL;
        let has_begun = is_synced && may_differ && budgeted.unavailable < allowed() && self.start_command(pool, &queue);
        queue.is_polling = !queue.hosts.is_empty() || self.drift.commands.values().any(|command| command.pool == pool);
        if queue.is_polling {
            // Don't increment the serial number: an idle poll must not look like a change to the next poll of any
            // NodePool.
            let next = self.now + TimeDelta::seconds(if has_begun || !is_synced { 1 } else { POLL });
            self.agenda.push(Reverse((next, self.serial, ScheduledEvent::Disrupt(pool))));
        }
        queue.looked = if has_begun || !is_synced { 0 } else { self.serial };
        self.drift.queues.insert(pool, queue);
    }

    /// Starts replacing the first drifted host in `queue` that can be replaced, empty ones first. Returns whether one
    /// was started.
    fn start_command(&mut self, pool: usize, queue: &Queue) -> bool {
        let waiting = queue.hosts.iter().filter_map(|(_, id)| Some((*id, self.hosts.get(*id)?)));
        let mut waiting: Vec<_> = waiting
            .filter(|(_, host)| host.stage == LaunchStage::Ready && !host.disrupted)
            .map(|(id, host)| (id, !host.pods.is_empty()))
            .collect();
        waiting.sort_by_key(|(_, has_pods)| *has_pods);
        self.drift.blocked.retain(|id, _| self.hosts.get(*id).is_some_and(|host| host.pool != pool));
        let others: Vec<u32> = self.pods_needing_nodes().collect();
        let (staying, count) = self.hosts.staying(pool);
        let is_above_limits = !self.is_within_limits(pool, staying, count);
        let mut queued = 0;
        for (id, _) in waiting {
            // Karpenter tries them all, mostly without success.
            if queued == 2 {
                self.drift.blocked.insert(id, UNINITIALIZED);
                continue;
            }
            self.hosts.change(id, |host| host.disrupted = true);
            let planned = self.replacements(id, &others).and_then(|planned| self.with_instances(planned, is_above_limits));
            self.hosts.change(id, |host| host.disrupted = false);
            queued += usize::from(matches!(planned, Err(UNINITIALIZED)));
            match planned {
                Ok(planned) => {
                    let replacements = planned.iter().map(|(new, instance)| self.launch(new, *instance)).collect();
                    self.drift.commands.insert(id, DisruptionCommand { pool, begun: self.now, replacements });
                    self.set_disrupted(id, true);
                    self.follow_commands();
                    return true;
                }
                Err(why) => drop(self.drift.blocked.insert(id, why)),
            }
        }
        false
    }

    /// Plans the new nodes for the Pods of the host `id` and for the Pods `others`, or returns why the host can't be
    /// replaced. With a terminationGracePeriod, Pods that can't be evicted don't block it.
    fn replacements(&self, id: u32, others: &[u32]) -> Result<Vec<PlannedNode>, &'static str> {
        let host = self.hosts.get(id).ok_or("it is gone")?;
        let has_grace = self.view.claims.get(&host.claim).is_some_and(|claim| claim.spec.grace().is_some());
        if self.node(&host.node).is_some_and(|node| node.metadata.annotation(keys::DO_NOT_DISRUPT) == Some("true"))
            || (!has_grace && self.evicted_from(id).any(|pod| !self.may_evict(pod) || self.protection(pod).is_some()))
        {
            return Err("the node or one of its Pods is protected");
        }
        let mut wanted: Vec<u32> = host.pods.iter().filter(|pod| self.is_rescheduled(**pod)).chain(others).copied().collect();
        wanted
            .sort_by_cached_key(|id| (Reverse(self.pods.get(id).map(|pod| (pod.template.request.cpu, pod.template.request.memory))), *id));
        let (mut planned, placed) = self.plan_nodes(wanted);
        // A Pod that waits for room in another NodePool doesn't block the command.
        let mut instances = self.instances_for(&planned).into_iter();
        planned.retain(|new| {
            instances.next().flatten().is_some() || new.pool == host.pool || new.pods.iter().any(|pod| host.pods.contains(pod))
        });
        let is_ready = |place: &Option<u32>| place.and_then(|id| self.hosts.get(id)).is_some_and(|host| host.stage == LaunchStage::Ready);
        match placed.iter().find(|(pod, place)| host.pods.contains(pod) && !is_ready(place)) {
            Some((_, Some(_))) => Err(UNINITIALIZED),
            Some((_, None)) => Err("a Pod fits no node"),
            None => Ok(planned),
        }
    }

    /// Chooses an instance size for each planned node, and fails if one has none. The old node doesn't count against
    /// the NodePool's limits, unless the NodePool already exceeds them.
    fn with_instances(&self, planned: Vec<PlannedNode>, is_above_limits: bool) -> Result<Vec<(PlannedNode, Size)>, &'static str> {
        let instances = self.instances_for(&planned);
        let paired = planned.into_iter().zip(instances).map(|(new, instance)| Some((new, instance.filter(|_| !is_above_limits)?)));
        paired.collect::<Option<_>>().ok_or("no instance is to be had within the limits")
    }

    /// Adds or removes the taint and the condition by which Karpenter shows that it is replacing this host.
    fn set_disrupted(&mut self, id: u32, is_disrupted: bool) {
        self.set_condition(id, "DisruptionReason", is_disrupted.then_some(DRIFTED));
        self.hosts.change(id, |host| host.disrupted = is_disrupted);
        let Some((pool, node)) = self.hosts.get(id).map(|host| (host.pool, host.node.clone())) else { return };
        self.refresh_resources(pool);
        self.with_node(&node, |node| {
            node.spec.taints.retain(|taint| taint.key != keys::DISRUPTED_TAINT);
            node.spec.taints.extend(is_disrupted.then(|| Taint {
                key: keys::DISRUPTED_TAINT.into(),
                effect: "NoSchedule".into(),
                ..Taint::default()
            }));
        });
    }

    /// Advances the drift replacements in progress: deletes NodeClaims whose replacements are initialized, and cancels
    /// those whose replacements failed or timed out.
    pub(super) fn follow_commands(&mut self) {
        for (id, command) in std::mem::take(&mut self.drift.commands) {
            if self.hosts.get(id).is_none_or(|host| host.deleting.is_some()) {
                continue;
            }
            match command
                .replacements
                .iter()
                .map(|new| self.hosts.get(*new).map(|host| host.stage))
                .min()
                .unwrap_or(Some(LaunchStage::Ready))
            {
                Some(LaunchStage::Ready) => {
                    self.record_event(id, Event::Drifted, String::new());
                    self.delete(id);
                }
                Some(_) if self.now - command.begun <= PATIENCE => drop(self.drift.commands.insert(id, command)),
                _ => self.set_disrupted(id, false),
            }
        }
    }

    /// Whether the host is the old node or a new node of a drift replacement in progress.
    pub(super) fn is_in_command(&self, id: u32) -> bool {
        self.drift.commands.iter().any(|(old, command)| *old == id || command.replacements.contains(&id))
    }

    /// Returns the message of Karpenter's last `DisruptionBlocked` Event about each NodeClaim, by UID.
    pub fn blocked_claims(&self) -> BTreeMap<String, String> {
        let uid = |id: &u32| Some(self.view.claims.get(&self.hosts.get(*id)?.claim)?.metadata.uid.clone());
        self.drift.blocked.iter().filter_map(|(id, why)| Some((uid(id)?, (*why).to_owned()))).collect()
    }
}
