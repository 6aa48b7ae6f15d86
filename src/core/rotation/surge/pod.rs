//! Builds the placeholder, a Pod that requests the old node's resources so that Karpenter launches another node, and
//! reads its state and its requirements.

use std::{collections::BTreeMap, fmt, ops::Deref};

use k8s_openapi::{
    api::core::v1::{
        Capabilities, LocalObjectReference, NodeAffinity, NodeSelectorRequirement, PodAffinityTerm, PodAntiAffinity, PodSecurityContext,
        ResourceRequirements, SeccompProfile, SecurityContext, Taint, Toleration,
    },
    apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement},
};
use sha2::{Digest, Sha256};

use crate::{
    api::{
        karpenter::{Node, NodeClaim, NodePool},
        keys,
        meta::Meta,
        pod::{Affinity, Container, Pod, PodSpec},
        quantity::{Quantity, Resources},
        safe_text::with_colons,
    },
    pods::{fit::holds, is_completed, node_of, phase, pinned_node, requests::effective_requests, required_terms},
    rotation::context::PlaceholderSettings,
    view::View,
};

const NAME_MAX: usize = 253;
const LABEL_MAX: usize = 63;
const OS_LABEL: &str = "kubernetes.io/os";
/// The user of the pause image.
const USER: i64 = 65535;

/// Returns the name of a NodeClaim's placeholder. A name that would be too long is shortened, and ends with a hash.
pub fn placeholder_name(claim: &str) -> String {
    shortened(&[keys::PLACEHOLDER_PREFIX, claim].concat(), NAME_MAX)
}

/// Returns the value of the `surge-for` label: the NodeClaim's name, or its beginning and a hash if it is too long for
/// a label. The hash keeps two long names apart.
pub fn surge_for_label(claim: &str) -> String {
    shortened(claim, LABEL_MAX)
}

/// Returns the text if it is a valid label value of at most `max` characters, and otherwise its beginning and 64 bits
/// of its SHA-256. Names and label values must begin and end with a letter or digit.
fn shortened(text: &str, max: usize) -> String {
    let is_end = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let is_inner = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_' | '.');
    let bytes = text.as_bytes();
    if bytes.len() <= max && is_end(bytes.first()) && is_end(bytes.last()) && text.chars().all(is_inner) {
        return text.into();
    }
    let hash = hex::encode(&Sha256::digest(bytes)[..8]);
    let kept: String = text.chars().filter(|letter| is_inner(*letter)).take(max - hash.len() - 1).collect();
    // The parts of a name between dots must not end with a hyphen or begin with one.
    let kept = kept.trim_matches(|letter: char| !letter.is_ascii_alphanumeric());
    if kept.is_empty() { hash } else { format!("{kept}-{hash}") }
}

/// Returns the NodeClaim that a placeholder belongs to. It reads the annotation, because the label may be shortened.
pub fn claim_of(pod: &Pod) -> Option<&str> {
    pod.metadata.annotation(keys::SURGE_FOR)
}

/// Returns the placeholder that asks for this NodeClaim's replacement node, if it exists. The smaller one of its rollouts
/// has the same name, but launches nothing and says nothing about capacity.
pub fn placeholder_of<'a>(view: &'a View, claim: &str) -> Option<&'a Pod> {
    view.placeholders.get(&placeholder_name(claim)).map(Deref::deref).filter(|pod| pinned_node(pod).is_none())
}

/// Returns the placeholder that keeps the replacement's room during this NodeClaim's rollouts, if it exists.
pub(in crate::rotation) fn smaller_placeholder_of<'a>(view: &'a View, claim: &str) -> Option<&'a Pod> {
    view.placeholders.get(&placeholder_name(claim)).map(Deref::deref).filter(|pod| pinned_node(pod).is_some())
}

/// Returns the placeholder of this NodeClaim if it is not scheduled.
pub(in crate::rotation) fn unbound_placeholder<'a>(view: &'a View, claim: &str) -> Option<&'a Pod> {
    placeholder_of(view, claim).filter(|placeholder| node_of(placeholder).is_none())
}

/// Returns the names of all placeholders whose annotation names this NodeClaim.
pub fn placeholders_of<'a>(view: &'a View, claim: &str) -> impl Iterator<Item = &'a String> {
    view.placeholders.iter().filter(move |(_, pod)| claim_of(pod) == Some(claim)).map(|(name, _)| name)
}

/// Builds the placeholder Pod for a NodeClaim, with this request and node affinity. It tolerates the taints of `destination`.
pub fn placeholder(
    settings: &PlaceholderSettings,
    destination: &NodePool,
    old: &NodeClaim,
    request: &Resources,
    node_affinity: NodeAffinity,
) -> Pod {
    let (claim, pool) = (old.metadata.name.as_str(), old.pool().unwrap_or(&destination.metadata.name));
    let text = |key: &'static str, value: String| (key.into(), value);
    let labels = [text(keys::SURGE_FOR, surge_for_label(claim)), text(keys::NODEPOOL_LABEL, pool.to_owned())];
    let annotations = [text(keys::SURGE_FOR, claim.to_owned()), text(keys::DO_NOT_DISRUPT, "true".to_owned())];
    // A sidecar of a service mesh would make it larger, or break its Pod Security level.
    let [istio, linkerd] = [text("sidecar.istio.io/inject", "false".into()), text("linkerd.io/inject", "disabled".into())];
    let metadata = Meta {
        name: placeholder_name(claim),
        namespace: settings.namespace.clone(),
        labels: labels.into_iter().chain([istio.clone()]).collect(),
        annotations: annotations.into_iter().chain([istio, linkerd]).collect(),
        ..Meta::default()
    };
    let secrets = settings.pull_secrets.iter().map(|name| LocalObjectReference { name: name.clone() }).collect::<Vec<_>>();
    let spec = PodSpec {
        affinity: Some(Affinity { node_affinity: Some(node_affinity), ..Affinity::default() }.into()),
        automount_service_account_token: Some(false),
        containers: vec![container(settings, request)].into(),
        enable_service_links: Some(false),
        image_pull_secrets: Some(secrets).filter(|secrets| !secrets.is_empty()),
        priority_class_name: Some(settings.priority_class.clone()),
        // A crashed pause container restarts on the same node and keeps its room. A Pod that the kubelet rejects still
        // fails.
        restart_policy: Some("Always".into()),
        security_context: Some(Box::new(PodSecurityContext {
            run_as_group: Some(USER),
            run_as_non_root: Some(true),
            run_as_user: Some(USER),
            seccomp_profile: Some(SeccompProfile { type_: "RuntimeDefault".into(), localhost_profile: None }),
            ..PodSecurityContext::default()
        })),
        termination_grace_period_seconds: Some(0),
        tolerations: Some(destination.spec.template.spec.taints.iter().map(toleration).collect()),
        ..PodSpec::default()
    };
    Pod { metadata, spec: Some(spec), status: None }
}

/// Adds a node selector for the old node's operating system, unless that is Linux. On EKS, a webhook gives an IP
/// address on Windows only to Pods with this selector.
pub(super) fn select_os(placeholder: &mut Pod, old: &Node) {
    if let Some(os) = old.metadata.label(OS_LABEL)
        && os != "linux"
        && let Some(spec) = &mut placeholder.spec
    {
        spec.node_selector = Some(BTreeMap::from([(OS_LABEL.to_owned(), os.to_owned())]).into());
    }
}

/// Adds affinity rules that give a placeholder a node of its own: one without another placeholder, that is neither
/// reserved for a rotation nor tainted as due. Karpenter would otherwise launch one large node for several.
pub fn keep_apart(placeholder: &mut Pod) {
    let Some(affinity) = placeholder.spec.as_mut().and_then(|spec| spec.affinity.as_mut()) else { return };
    let is_placeholder = LabelSelectorRequirement { key: keys::SURGE_FOR.into(), operator: "Exists".into(), values: None };
    let others = PodAffinityTerm {
        label_selector: Some(LabelSelector { match_expressions: Some(vec![is_placeholder]), match_labels: None }),
        topology_key: keys::HOSTNAME_LABEL.into(),
        ..PodAffinityTerm::default()
    };
    affinity.pod_anti_affinity =
        Some(PodAntiAffinity { required_during_scheduling_ignored_during_execution: Some(vec![others]), ..PodAntiAffinity::default() });
    avoid_marked_nodes(placeholder);
}

/// Keeps a placeholder off the nodes that are reserved for a rotation, or tainted as due.
pub(in crate::rotation) fn avoid_marked_nodes(placeholder: &mut Pod) {
    let Some(affinity) = placeholder.spec.as_mut().and_then(|spec| spec.affinity.as_mut()) else { return };
    let required = affinity.node_affinity.iter_mut().flat_map(|of_node| &mut of_node.required_during_scheduling_ignored_during_execution);
    for term in required.flat_map(|required| &mut required.node_selector_terms) {
        let is_unmarked = NodeSelectorRequirement { key: keys::MARKED.into(), operator: "DoesNotExist".into(), values: None };
        term.match_expressions.get_or_insert_default().push(is_unmarked);
    }
}

/// Builds the placeholder's pause container with this request.
fn container(settings: &PlaceholderSettings, request: &Resources) -> Container {
    let mut request = request.clone();
    let has = |resource: &str| request.0.contains_key(resource);
    if !has("cpu") && !has("memory") && request.0.keys().any(|resource| resource.starts_with("hugepages-")) {
        // The API server rejects hugepages without cpu or memory, but accepts a request of 0.
        request.0.insert("cpu".into(), Quantity::ZERO);
    }
    let limits =
        Resources(request.0.iter().filter(|(resource, _)| needs_limit(resource)).map(|(key, value)| (key.clone(), *value)).collect());
    Container {
        name: "pause".into(),
        image: Some(settings.image.clone()),
        resources: Some(ResourceRequirements {
            claims: None,
            limits: Some(limits.to_api()).filter(|limits| !limits.is_empty()),
            requests: Some(request.to_api()).filter(|requests| !requests.is_empty()),
        }),
        security_context: Some(Box::new(SecurityContext {
            allow_privilege_escalation: Some(false),
            capabilities: Some(Capabilities { add: None, drop: Some(vec!["ALL".into()]) }),
            read_only_root_filesystem: Some(true),
            ..SecurityContext::default()
        })),
        ..Container::default()
    }
}

/// Returns whether the API server requires a limit equal to the request, as it does for hugepages and extended
/// resources.
pub(super) fn needs_limit(resource: &str) -> bool {
    resource.starts_with("hugepages-") || (resource.contains('/') && !resource.contains("kubernetes.io/"))
}

/// Returns the toleration that matches exactly this taint.
fn toleration(taint: &Taint) -> Toleration {
    Toleration {
        key: Some(taint.key.clone()),
        operator: Some("Equal".into()),
        value: Some(taint.value.clone().unwrap_or_default()),
        effect: Some(taint.effect.clone()),
        toleration_seconds: None,
    }
}

/// The lifecycle state of a placeholder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PlaceholderState {
    Missing,
    /// A kubelet rejected it, or it was evicted or preempted. It counts as missing, but must be deleted first to free
    /// its name.
    Terminal {
        /// `Failed` or `Succeeded`, with reason and message.
        why: String,
    },
    /// It is being deleted, and its name is not free before the next pass.
    Terminating,
    /// It is not scheduled yet.
    Unbound,
    /// It is scheduled, but not running yet.
    Bound {
        node: String,
        /// The kubelet's reason, such as `image pause:3: ErrImagePull: 403 Forbidden`.
        waiting: Option<String>,
    },
    Running {
        node: String,
    },
}

impl fmt::Display for PlaceholderState {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing => write!(formatter, "there is no placeholder"),
            Self::Terminal { why } => write!(formatter, "the placeholder has terminated: {why}"),
            Self::Terminating => write!(formatter, "the previous placeholder is still terminating"),
            Self::Unbound => write!(formatter, "the placeholder is not scheduled yet"),
            Self::Bound { node, waiting: None } => write!(formatter, "the placeholder is scheduled on node {node} but is not Running yet"),
            Self::Bound { node, waiting: Some(waiting) } => {
                write!(formatter, "the placeholder is scheduled on node {node} and is waiting: {waiting}")
            }
            Self::Running { node } => write!(formatter, "the placeholder is running on node {node}"),
        }
    }
}

impl PlaceholderState {
    /// Returns the state of this placeholder; `Missing` for `None`.
    pub fn of(pod: Option<&Pod>) -> Self {
        let Some(pod) = pod else { return Self::Missing };
        if pod.metadata.is_deleting() {
            return Self::Terminating;
        }
        let status = pod.status.as_ref();
        if is_completed(pod) {
            let reason = status.and_then(|status| status.reason.as_deref()).unwrap_or_default();
            let message = status.and_then(|status| status.message.as_deref()).unwrap_or_default();
            return Self::Terminal { why: with_colons(&[phase(pod), reason, message]) };
        }
        match node_of(pod) {
            None => Self::Unbound,
            Some(node) if phase(pod) == "Running" => Self::Running { node: node.into() },
            Some(node) => Self::Bound { node: node.into(), waiting: waiting(pod) },
        }
    }

    /// Returns the node of a placeholder that is scheduled and has not terminated.
    pub fn node(&self) -> Option<&str> {
        match self {
            Self::Bound { node, .. } | Self::Running { node } => Some(node),
            Self::Missing | Self::Terminal { .. } | Self::Terminating | Self::Unbound => None,
        }
    }
}

/// Returns why the placeholder's container is waiting, with the name of its image.
fn waiting(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?.container_statuses.as_ref()?.first()?;
    let waiting = status.state.as_ref()?.waiting.as_ref()?;
    // The status may name no image before the first pull.
    let declared = || Some(pod.spec.as_ref()?.containers.first()?.image.clone()).flatten();
    let image = Some(status.image.clone()).filter(|image| !image.is_empty()).or_else(declared).unwrap_or_default();
    let why = [&waiting.reason, &waiting.message].map(|text| text.as_deref().unwrap_or_default());
    Some(format!("image {image}: {}", with_colons(&why)))
}

/// Returns whether a new node could run this placeholder. That is assumed until it is launched, when its labels and
/// capacity become known.
pub(crate) fn may_fit(new_claim: &NodeClaim, placeholder: &Pod) -> bool {
    let room = Resources::from_raw(&new_claim.status.allocatable).unwrap_or_default();
    let request = effective_requests(placeholder).unwrap_or_default();
    let has_room = room.0.iter().all(|(resource, room)| request.get(resource) <= *room);
    !new_claim.is("Launched") || (has_room && has_labels(new_claim, placeholder))
}

/// Returns whether a NodeClaim has the labels that this placeholder requires.
pub(crate) fn has_labels(claim: &NodeClaim, placeholder: &Pod) -> bool {
    let mut requirements = required_terms(placeholder).iter().flat_map(|term| term.match_expressions.iter().flatten());
    requirements.all(|requirement| holds(requirement, &claim.metadata.labels))
}

#[cfg(test)]
mod tests;
