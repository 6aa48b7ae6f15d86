//! Identifies workloads and summarizes their replicas, using only their Pods.

use std::{borrow::Cow, collections::BTreeMap, fmt, sync::Arc};

use chrono::TimeDelta;
use serde::{Deserialize, Serialize, Serializer};
use smallvec::SmallVec;

use super::{
    controller, is_completed, is_daemonset, is_mirror, is_ready, node_of, phase, requests::is_pinned, runs_to_completion, start_time,
};
use crate::api::{
    keys,
    pod::{ContainerStatus, Pod},
    safe_text::{one_line, with_colons},
    time::{Time, from_api},
};

/// Labels that narrow the list of a workload's Pods. The stored form names one by its index, so add new ones at the end.
const LABELS: [&str; 4] = ["app.kubernetes.io/name", "app", "k8s-app", "app.kubernetes.io/instance"];
/// Controllers of ReplicaSets, each with the label that ends the names of its ReplicaSets.
const DEPLOYMENT: (&str, &str) = ("Deployment", "pod-template-hash");
const ARGO_ROLLOUT: (&str, &str) = ("Rollout", "rollouts-pod-template-hash");
/// No part of a workload contains this, and it sorts before all that they do.
const SEPARATOR: &str = "\0";
/// The maximum number of characters kept of the reason why a Pod isn't Ready.
const REASON: usize = 200;
/// How far apart the timestamps of one status update can be. They have whole seconds.
const SAME_UPDATE: TimeDelta = TimeDelta::seconds(1);

/// A controller whose Pods are meant to stay Ready. A Deployment stays the same across its ReplicaSets. Each
/// ReplicaSet of an Argo Rollout is a separate workload, because a preview serves no traffic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "StoredWorkload<'de>")]
pub struct Workload {
    /// The namespace, the kind, the name, and optionally the key and the value of one label of its Pods, with [`SEPARATOR`]
    /// between them. Workloads are the keys of many maps, and one text is quicker to compare than five.
    text: Arc<str>,
    /// The lengths of the namespace, the kind and the name.
    lengths: [u8; 3],
}

/// The compact stored form of a workload; one annotation holds thousands. A label value that equals the name is empty.
#[derive(Serialize, Deserialize)]
struct StoredWorkload<'a>(
    #[serde(borrow)] Cow<'a, str>,
    #[serde(borrow)] Cow<'a, str>,
    #[serde(borrow)] Cow<'a, str>,
    Option<(usize, Cow<'a, str>)>,
);

impl Workload {
    /// Returns the workload that a Pod belongs to. Job, DaemonSet and mirror Pods, and those without a controller, have
    /// none.
    pub fn of(pod: &Pod) -> Option<Self> {
        Self::from_controller(DEPLOYMENT, pod)
    }

    /// Returns each workload by which stored records may name the Pod. One is its whole Argo Rollout, if it belongs to one.
    pub fn all_of(pod: &Pod) -> impl Iterator<Item = Self> {
        let rollout = pod.metadata.label(ARGO_ROLLOUT.1).and_then(|_| Self::from_controller(ARGO_ROLLOUT, pod));
        Self::of(pod).into_iter().chain(rollout.filter(|rollout| rollout.kind() == ARGO_ROLLOUT.0)).chain(Self::of_recreated(pod))
    }

    /// Returns the workload of a Pod that a controller other than a Job recreates instead of restarting it. Its kind is not
    /// the controller's, because Flink's workers belong to their manager's Deployment.
    pub fn of_recreated(pod: &Pod) -> Option<Self> {
        let is_recreated = runs_to_completion(pod) && !is_daemonset(pod) && !is_mirror(pod);
        let owner = controller(pod).filter(|owner| is_recreated && owner.kind != "Job")?;
        Self::new(&pod.metadata.namespace, &format!("{}-Pods", owner.kind), &owner.name, label_of(pod))
    }

    /// Derives the workload from the Pod's controller. A ReplicaSet whose name ends with the value of the label `hash`
    /// stands for its owner of the kind `above`.
    fn from_controller((above, hash): (&str, &str), pod: &Pod) -> Option<Self> {
        if is_daemonset(pod) || is_mirror(pod) || runs_to_completion(pod) {
            return None;
        }
        let meta = &pod.metadata;
        let owner = controller(pod)?;
        let hash = meta.label(hash).filter(|_| owner.kind == "ReplicaSet");
        let name_above = hash.and_then(|hash| owner.name.strip_suffix(hash)?.strip_suffix('-'));
        let (kind, name) = name_above.map_or((&*owner.kind, &*owner.name), |name| (above, name));
        Self::new(&meta.namespace, kind, name, label_of(pod))
    }

    /// Creates a workload, or returns `None` if a part is unsafe in requests and messages. Tenants write a Pod's owner
    /// references, and the API server barely validates them.
    fn new(namespace: &str, kind: &str, name: &str, label: Option<(&'static str, &str)>) -> Option<Self> {
        let is_name_plain = name.len() <= 253 && !name.contains(['"', '\\']) && one_line(name) == name;
        let is_label_plain = label.is_none_or(|(_, value)| is_label_value(value));
        if !(is_label_value(namespace) && is_label_value(kind) && is_name_plain && is_label_plain) {
            return None;
        }
        let text = match label {
            Some((key, value)) => [namespace, kind, name, key, value].join(SEPARATOR),
            None => [namespace, kind, name].join(SEPARATOR),
        };
        let length = |part: &str| u8::try_from(part.len()).ok();
        Some(Self { text: text.into(), lengths: [length(namespace)?, length(kind)?, length(name)?] })
    }

    pub fn namespace(&self) -> &str {
        self.part(0)
    }

    pub fn kind(&self) -> &str {
        self.part(1)
    }

    pub fn name(&self) -> &str {
        self.part(2)
    }

    /// Returns the key and value of a label that narrows the list of the workload's Pods, if it has one.
    pub fn label(&self) -> Option<(&str, &str)> {
        self.text.get(self.start_of(3)..)?.split_once(SEPARATOR)
    }

    /// Estimates the size of the workload's stored form in bytes, including a Pod count.
    pub fn bytes(&self) -> usize {
        let value = self.label().map_or(0, |(_, value)| if value == self.name() { 0 } else { value.len() });
        self.namespace().len() + self.kind().len() + self.name().len() + value + 28
    }

    fn part(&self, index: usize) -> &str {
        &self.text[self.start_of(index)..][..self.lengths[index].into()]
    }

    fn start_of(&self, index: usize) -> usize {
        self.lengths[..index].iter().map(|length| usize::from(*length) + SEPARATOR.len()).sum()
    }
}

/// Returns the first of [`LABELS`] that the Pod has, with its value.
fn label_of(pod: &Pod) -> Option<(&'static str, &str)> {
    LABELS.iter().find_map(|key| Some((*key, pod.metadata.label(key).filter(|value| is_label_value(value))?)))
}

pub(crate) fn is_label_value(text: &str) -> bool {
    let is_inner = |letter: u8| letter.is_ascii_alphanumeric() || matches!(letter, b'-' | b'_' | b'.');
    text.len() <= 63 && text.starts_with(|first: char| first.is_ascii_alphanumeric()) && text.bytes().all(is_inner)
}

impl fmt::Display for Workload {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}/{}", self.kind(), self.namespace(), self.name())
    }
}

impl Serialize for Workload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let label = self.label().and_then(|(key, value)| {
            let index = LABELS.iter().position(|known| *known == key)?;
            Some((index, if value == self.name() { "" } else { value }.into()))
        });
        StoredWorkload(self.namespace().into(), self.kind().into(), self.name().into(), label).serialize(serializer)
    }
}

impl TryFrom<StoredWorkload<'_>> for Workload {
    type Error = &'static str;

    fn try_from(StoredWorkload(namespace, kind, name, label): StoredWorkload<'_>) -> Result<Self, Self::Error> {
        let label = label.as_ref().and_then(|(index, value)| Some((*LABELS.get(*index)?, if value.is_empty() { &*name } else { value })));
        Self::new(&namespace, &kind, &name, label).ok_or("invalid workload name")
    }
}

/// The Pods of a workload that have not completed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Replicas {
    /// The Ready Pods, by node.
    pub ready: BTreeMap<String, Ready>,
    pub unready: Vec<Unready>,
    /// The terminating Pods. Here `created` is the end of the grace period.
    pub terminating: Vec<Unready>,
    /// The Pods with a container that has restarted at least twice. They may be Ready now.
    pub restarted: Vec<Unready>,
}

/// The Ready Pods of a workload on one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ready {
    pub pods: usize,
    /// The name of one of them.
    pub pod: String,
    /// When the last of them became Ready.
    pub since: Option<Time>,
    /// When each was created, and when it last became Ready.
    times: SmallVec<(Time, Time), 1>,
}

/// A Pod that is not Ready, or is terminating.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Unready {
    pub created: Time,
    pub pod: String,
    pub node: Option<String>,
    /// Why the Pod isn't Ready, from its status.
    pub reason: String,
    /// The first part of the reason, such as `CrashLoopBackOff`.
    pub symptom: String,
    /// When its kubelet accepted it, or else when it was created.
    pub started: Time,
    /// When it last lost its readiness; `None` if it has never been Ready.
    pub lost_at: Option<Time>,
}

impl Replicas {
    /// Adds a Pod as Ready, not Ready or terminating. Completed Pods are ignored, and so are unscheduled ones that run to
    /// completion: those are often just queued, and say nothing about a node.
    pub fn add(&mut self, pod: &Pod) {
        if is_completed(pod) || (runs_to_completion(pod) && node_of(pod).is_none()) {
            return;
        }
        let (meta, node) = (&pod.metadata, node_of(pod));
        let shortened = |text: &str| one_line(text).chars().take(REASON).collect();
        let unready = |created, parts: &[&str]| Unready {
            created,
            pod: meta.name.clone(),
            node: node.map(str::to_owned),
            reason: shortened(&with_colons(parts)),
            symptom: shortened(parts[0]),
            started: started(pod),
            lost_at: lost_readiness_at(pod),
        };
        if let Some(exit) = last_repeated_exit(pod) {
            let restarted = unready(meta.creation_timestamp.unwrap_or_default(), &["a container keeps restarting"]);
            self.restarted.push(Unready { lost_at: Some(exit), ..restarted });
        }
        match meta.deletion_timestamp {
            Some(end) => self.terminating.push(unready(end, &["terminating"])),
            None if is_serving(pod) => {
                let since = last_transition_to("True", pod);
                let first = || Ready { pods: 0, pod: meta.name.clone(), since: None, times: SmallVec::new() };
                let ready = self.ready.entry(node.unwrap_or_default().into()).or_insert_with(first);
                ready.pods += 1;
                ready.since = ready.since.max(since);
                ready.times.extend(meta.creation_timestamp.zip(since));
            }
            None => {
                let unexplained = format!("{}, and not Ready", phase(pod));
                self.unready.push(unready(meta.creation_timestamp.unwrap_or_default(), &reason(pod).unwrap_or(vec![&unexplained])));
            }
        }
    }

    /// Removes the Ready Pods on these nodes, and all Pods from the other lists, so that they can be added again.
    pub fn keep_only_ready_outside<'a>(&mut self, nodes: impl IntoIterator<Item = &'a str>) {
        *self = Self { ready: std::mem::take(&mut self.ready), ..Self::default() };
        nodes.into_iter().for_each(|node| drop(self.ready.remove(node)));
    }

    /// Returns when each Ready Pod was created, and when it last became Ready.
    pub(crate) fn ready_times(&self) -> impl Iterator<Item = (Time, Time)> {
        self.ready.values().flat_map(|ready| ready.times.iter().copied())
    }

    pub fn ready_pods(&self) -> usize {
        self.ready.values().map(|ready| ready.pods).sum()
    }

    /// Returns the number of Pods that exist: Ready, not Ready or terminating.
    pub fn existing_pods(&self) -> usize {
        self.ready_pods() + self.unready.len() + self.terminating.len()
    }

    /// Returns the Pods that aren't Ready and were created at or after `since`.
    pub fn unready_since(&self, since: Time) -> impl Iterator<Item = &Unready> {
        self.unready.iter().filter(move |pod| pod.created >= since)
    }
}

impl fmt::Display for Unready {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = self.node.as_ref().map_or("has no node".into(), |node| format!("is on Node {node}"));
        write!(formatter, "Pod {} {place}: {}", self.pod, self.reason)
    }
}

/// Whether the Pod is Ready and not terminating. With the `standby` annotation, running is enough: some Pods are
/// unready by design, such as those that wait to become the leader.
pub fn is_serving(pod: &Pod) -> bool {
    let mut containers = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let mut runs = || phase(pod) == "Running" && !containers.any(|one| one.state.as_ref().is_some_and(|state| state.waiting.is_some()));
    !pod.metadata.is_deleting() && (is_ready(pod) || (pod.metadata.annotation(keys::STANDBY) == Some("true") && runs()))
}

/// Whether the Pod selects nodes by name, and its successor will too. Other controllers that name nodes, such as custom
/// DaemonSets, create a Pod for each new node.
pub(crate) fn is_pinned_replica(pod: &Pod) -> bool {
    is_pinned(pod) && Workload::of(pod).is_some_and(|own| ["Deployment", "ReplicaSet", "StatefulSet"].contains(&own.kind()))
}

/// Returns when the Pod's kubelet accepted it, or else when it was created.
fn started(pod: &Pod) -> Time {
    start_time(pod).or(pod.metadata.creation_timestamp).unwrap_or_default()
}

/// Returns when an unready Pod was last Ready. A kubelet first sets the condition together with `startTime` (Kubernetes'
/// `pkg/kubelet/status/status_manager.go`), so a later transition was one from Ready.
fn lost_readiness_at(pod: &Pod) -> Option<Time> {
    last_transition_to("False", pod).filter(|at| *at - started(pod) > SAME_UPDATE)
}

/// Returns when a container that has restarted at least twice last exited.
fn last_repeated_exit(pod: &Pod) -> Option<Time> {
    let restarted = container_statuses(pod).filter(|container| container.restart_count >= 2);
    restarted.filter_map(|container| container.last_state.as_ref()?.terminated.as_ref()?.finished_at.as_ref()).map(from_api).max()
}

/// Returns the statuses of the Pod's init containers, and then of its other containers.
fn container_statuses(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    pod.status.iter().flat_map(|status| [&status.init_container_statuses, &status.container_statuses]).flatten().flatten()
}

/// Returns since when the Pod's condition `Ready` has had this status, or `None` if it has another.
pub(crate) fn last_transition_to(status: &str, pod: &Pod) -> Option<Time> {
    let ready =
        pod.status.as_ref()?.conditions.iter().flatten().find(|condition| condition.type_ == "Ready" && condition.status == status)?;
    ready.last_transition_time.as_ref().map(from_api)
}

/// Returns why a Pod isn't Ready: the reason and message of a waiting container, else those of `PodScheduled` or `Ready`.
/// Empty ones are left out.
fn reason<'a>(pod: &'a Pod) -> Option<Vec<&'a str>> {
    let text = |reason: &'a Option<String>, message: &'a Option<String>| {
        Vec::from_iter([reason, message].into_iter().filter_map(Option::as_deref).filter(|part| !part.is_empty()))
    };
    let status = pod.status.as_ref();
    let waiting = container_statuses(pod).filter_map(|container| container.state.as_ref()?.waiting.as_ref());
    let of_containers = waiting.map(|waiting| text(&waiting.reason, &waiting.message));
    let of_conditions = ["PodScheduled", "Ready"].into_iter().filter_map(|kind| {
        let mut conditions = status?.conditions.iter().flatten();
        let failed = conditions.find(|condition| condition.type_ == kind && condition.status != "True")?;
        Some(text(&failed.reason, &failed.message))
    });
    of_containers.chain(of_conditions).find(|parts| !parts.is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::fleet::{merged, typed};

    fn pod(kind: &str, name: &str, patch: Value) -> Pod {
        let version = if kind == "Job" { "batch/v1" } else { "apps/v1" };
        let owner = json!({"apiVersion": version, "kind": kind, "name": name, "uid": "1", "controller": true});
        typed(&merged(json!({"metadata": {"name": "p", "namespace": "shop", "ownerReferences": [owner]}}), &patch))
    }

    #[test]
    fn a_deployment_is_one_workload_across_its_replicasets_and_jobs_are_none() {
        let hashed = |hash: &str| json!({"metadata": {"labels": {"pod-template-hash": hash, "app": "cart"}}});
        let of = |kind, name, patch| Workload::of(&pod(kind, name, patch)).map(|workload| workload.to_string());
        assert_eq!(of("ReplicaSet", "cart-5d", hashed("5d")).unwrap(), "Deployment shop/cart");
        assert_eq!(of("ReplicaSet", "cart-7f", hashed("7f")).unwrap(), "Deployment shop/cart");
        assert_eq!(of("ReplicaSet", "cart", json!({})).unwrap(), "ReplicaSet shop/cart");
        assert_eq!(of("StatefulSet", "db", json!({})).unwrap(), "StatefulSet shop/db");
        assert_eq!([of("Job", "a", json!({})), of("DaemonSet", "a", json!({})), of("Odd", "a\"b", json!({}))], [None, None, None]);
    }

    #[test]
    fn the_symptom_is_the_kubelets_reason_whatever_its_message() {
        for message in ["", "rpc error: code = NotFound"] {
            let container = json!({"name": "app", "state": {"waiting": {"reason": "ErrImagePull", "message": message}}});
            let mut replicas = Replicas::default();
            replicas.add(&pod("StatefulSet", "db", json!({"status": {"containerStatuses": [container]}})));
            assert_eq!(replicas.unready[0].symptom, "ErrImagePull");
        }
    }

    #[test]
    fn the_stored_form_is_short_and_nothing_in_it_can_change_a_request() {
        let workload = Workload::of(&pod("StatefulSet", "db", json!({"metadata": {"labels": {"app": "db"}}}))).unwrap();
        let stored = json!(["shop", "StatefulSet", "db", [1, ""]]);
        assert_eq!((json!(workload), typed::<Workload>(&stored)), (stored, workload));
        for forged in [json!(["../secrets", "A", "db", null]), json!(["shop", "A", "db", [1, "a),b"]])] {
            assert!(serde_json::from_value::<Workload>(forged).is_err());
        }
    }

    #[test]
    fn an_unready_pod_has_the_reason_of_its_container_or_of_the_scheduler() {
        let waits = json!({"containerStatuses": [{"state": {"waiting": {"reason": "CrashLoopBackOff", "message": "back-off 5m"}}}]});
        let pending = json!({"conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}]});
        let mut replicas = Replicas::default();
        for status in [waits, pending, json!({"phase": "Running"}), json!({"phase": "Failed"})] {
            replicas.add(&pod("StatefulSet", "db", json!({"status": status})));
        }
        let reasons: Vec<&str> = replicas.unready.iter().map(|pod| pod.reason.as_str()).collect();
        assert_eq!(reasons, ["CrashLoopBackOff: back-off 5m", "Unschedulable", "Running, and not Ready"]);
    }
}
