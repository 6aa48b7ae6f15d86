//! Checks whether a node can take Pods, with those scheduler filters that only need the node and its Pods. Resource
//! requests are left to the scheduler.

use k8s_openapi::{
    api::core::v1::{
        ContainerPort, NodeSelectorRequirement, NodeSelectorTerm, PodAffinityTerm, Taint, Toleration, TopologySpreadConstraint,
    },
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};

use super::{
    claims_devices, containers_and_sidecars, is_completed, is_daemonset, is_placeholder, pod_name,
    requests::{effective_requests, moves},
    required_terms, will_be_recreated,
};
use crate::api::{
    karpenter::{Node, NodeClaim},
    keys, labels,
    meta::StringMap,
    pod::Pod,
    quantity::{Quantity, Resources},
};

/// Returns the first of the `moving` Pods that can't run on `host` beside the Pods `there`, with the reason.
pub(crate) fn first_refusal(moving: &[&Pod], host: &Node, there: &[&Pod]) -> Option<String> {
    moving.iter().find_map(|pod| {
        let why = refusal(pod, host, &host.spec.taints, there).or_else(|| skew(pod, moving, there))?;
        Some(format!("Pod {} {why}", pod_name(pod)))
    })
}

/// Returns those of a host's Pods that keep their room when others move there. `namespace` is noderotation's.
pub(crate) fn staying<'a>(there: &'a [Pod], namespace: &str) -> Vec<&'a Pod> {
    there.iter().filter(|pod| !is_completed(pod) && !is_placeholder(pod, namespace)).collect()
}

/// Returns a message if `host` has too few Pod slots for so many `moving` Pods beside the `staying` ones.
pub(crate) fn lack_of_slots(moving: usize, host: &Node, staying: &[&Pod]) -> Option<String> {
    let slots = Resources::from_raw(&host.status.allocatable).map_or(0, |allocatable| allocatable.get("pods").value());
    let free = usize::try_from(slots).unwrap_or_default().saturating_sub(staying.len());
    (slots > 0 && moving > free).then(|| format!("{moving} Pods must move, but only {free} of its {slots} Pod slots are free"))
}

/// Returns a message if `host` has less of a resource than the `moving` Pods request beside the `staying` ones.
pub(crate) fn lack_of(resource: &str, moving: &[&Pod], host: &Node, staying: &[&Pod]) -> Option<String> {
    let requested = |pods: &[&Pod]| {
        let mut sum = Resources::default();
        pods.iter().for_each(|pod| sum.add(&effective_requests(pod).unwrap_or_default()));
        sum.get(resource)
    };
    let offered = Resources::from_raw(&host.status.allocatable).unwrap_or_default().get(resource);
    let (wanted, free) = (requested(moving), offered.saturating_sub(requested(staying)).max(Quantity::ZERO));
    (wanted > free)
        .then(|| format!("they request {} of {resource}, and it has {} free", wanted.canonical(resource), free.canonical(resource)))
}

/// Returns a message if both a `moving` Pod and a `staying` one have a ResourceClaim. Passes don't read which devices are free.
pub(crate) fn lack_of_devices(moving: &[&Pod], staying: &[&Pod]) -> Option<String> {
    let [pod, other] = [moving, staying].map(|pods| pods.iter().copied().find(|pod| claims_devices(pod)).map(pod_name));
    Some(format!("Pod {} has a ResourceClaim, and Pod {} may hold the devices", pod?, other?))
}

/// Returns why a Pod can't run on `host`: one of `taints`, a label, or a conflict with one of the Pods `there`.
fn refusal(pod: &Pod, host: &Node, taints: &[Taint], there: &[&Pod]) -> Option<String> {
    let on_node = placement_obstacle(pod, taints, |requirement| requirement.admits(host.metadata.labels.get(requirement.key)));
    on_node.or_else(|| there.iter().find_map(|other| conflict(pod, other)))
}

/// Returns the Pods of a node that need room on its replacement. A Pod that doesn't fit its own node bypassed the
/// scheduler, and is left out.
pub fn moving<'a>(pods: &'a [Pod], claim: &NodeClaim, node: &Node) -> Vec<&'a Pod> {
    let daemons: Vec<&Pod> = pods.iter().filter(|pod| is_daemonset(pod)).collect();
    pods.iter().filter(|pod| moves(pod) && will_be_recreated(pod) && refusal(pod, node, &claim.spec.taints, &daemons).is_none()).collect()
}

/// Returns why two Pods can't share a node (a host port or anti-affinity), or `None` if they can.
pub fn conflict(pod: &Pod, other: &Pod) -> Option<String> {
    if let Some(port) = host_ports(pod).find(|port| host_ports(other).any(|taken| collide(port, taken))) {
        let port = port.host_port.unwrap_or_default();
        return Some(format!("needs the host port {port}, which Pod {} uses", pod_name(other)));
    }
    (repels(pod, other) || repels(other, pod)).then(|| format!("and Pod {} must not share a node (anti-affinity)", pod_name(other)))
}

/// One entry of a node selector, or of a required node affinity.
pub struct LabelRequirement<'a> {
    pub key: &'a str,
    pub operator: &'a str,
    pub values: &'a [String],
}

impl LabelRequirement<'_> {
    /// Whether a node label's `value` (`None` if absent) meets this requirement.
    pub fn admits(&self, value: Option<&String>) -> bool {
        admits(self.operator, self.values, value)
    }
}

/// Describes the taint or label requirement that keeps a Pod off a node or a NodePool's template, if there is one.
/// `is_met` decides whether the labels meet a requirement.
pub fn placement_obstacle(pod: &Pod, taints: &[Taint], is_met: impl Fn(&LabelRequirement<'_>) -> bool) -> Option<String> {
    if let Some(taint) = untolerated(taints, Some(pod)) {
        return Some(format!("doesn't tolerate the taint {}:{}", taint.key, taint.effect));
    }
    let unmet =
        |requirement: LabelRequirement<'_>| (!is_met(&requirement)).then(|| format!("requires a different value of {}", requirement.key));
    let mut selector = pod.spec.as_ref()?.node_selector.iter().flat_map(|selector| selector.iter());
    let selected = selector.find_map(|(key, value)| unmet(LabelRequirement { key, operator: "In", values: std::slice::from_ref(value) }));
    let of_term = |term: &NodeSelectorTerm| {
        let mut requirements = term.match_expressions.iter().flatten();
        requirements.find_map(|requirement| {
            unmet(LabelRequirement {
                key: &requirement.key,
                operator: &requirement.operator,
                values: requirement.values.as_deref().unwrap_or_default(),
            })
        })
    };
    // One of the terms suffices.
    selected.or_else(|| required_terms(pod).iter().map(of_term).reduce(|first, other| other.and(first))?)
}

/// Returns the ports of the Pod's containers and sidecars that bind a host port.
pub fn host_ports(pod: &Pod) -> impl Iterator<Item = &ContainerPort> {
    containers_and_sidecars(pod)
        .flat_map(|container| container.ports.iter().flatten())
        .filter(|port| port.host_port.unwrap_or_default() > 0)
}

/// Whether two ports bind the same host port and protocol on overlapping addresses.
fn collide(one: &ContainerPort, other: &ContainerPort) -> bool {
    let protocol = |port: &ContainerPort| port.protocol.clone().unwrap_or_else(|| "TCP".into());
    let address = |port: &ContainerPort| port.host_ip.clone().filter(|address| !address.is_empty() && address != "0.0.0.0");
    let same_address = || address(one).is_none() || address(other).is_none() || address(one) == address(other);
    one.host_port == other.host_port && protocol(one) == protocol(other) && same_address()
}

/// Describes the Pod's per-hostname spread constraint that adding `moving` to the Pods `there` would violate, if any.
/// The draining node counts as an empty domain, so other nodes may have `maxSkew` Pods. A node with none always passes.
fn skew(pod: &Pod, moving: &[&Pod], there: &[&Pod]) -> Option<String> {
    spreads_by_hostname(pod).filter(|one| one.when_unsatisfiable == "DoNotSchedule").find_map(|constraint| {
        let selector = constraint.label_selector.as_ref()?;
        let is_counted =
            |other: &&&Pod| other.metadata.namespace == pod.metadata.namespace && labels::selects(selector, &other.metadata.labels);
        let [here, coming] = [there, moving].map(|pods| pods.iter().filter(is_counted).count());
        let most = usize::try_from(constraint.max_skew).unwrap_or_default();
        (here > 0 && here + coming > most)
            .then(|| format!("must spread over nodes (maxSkew {most}), and the node has {here} matching Pods"))
    })
}

/// Whether the required anti-affinity of `pod` keeps `other` off its node. Larger topologies, such as zones, aren't
/// checked, because they need the Pods of all their nodes.
pub fn repels(pod: &Pod, other: &Pod) -> bool {
    anti_affinity(pod).iter().any(|term| term.topology_key == keys::HOSTNAME_LABEL && selects(term, pod, other))
}

/// Whether `pod` would rather not share a node with `other`: by an anti-affinity, or by a spread with `maxSkew: 1`, required
/// or not. The labels of namespaces aren't known, so any `namespaceSelector` is assumed to match.
pub(crate) fn avoids(pod: &Pod, other: &Pod) -> bool {
    let matches = |selector: &Option<LabelSelector>| selector.as_ref().is_some_and(|own| labels::selects(own, &other.metadata.labels));
    let by_term =
        |term: &PodAffinityTerm| if term.namespace_selector.is_some() { matches(&term.label_selector) } else { selects(term, pod, other) };
    let by_spread =
        |spread: &TopologySpreadConstraint| pod.metadata.namespace == other.metadata.namespace && matches(&spread.label_selector);
    terms_against_sharing(pod).any(by_term) || spreads_against_sharing(pod).any(by_spread)
}

/// Whether there can be a Pod that this one [`avoids`].
pub(crate) fn may_avoid_some(pod: &Pod) -> bool {
    terms_against_sharing(pod).next().is_some() || spreads_against_sharing(pod).next().is_some()
}

fn terms_against_sharing(pod: &Pod) -> impl Iterator<Item = &PodAffinityTerm> {
    all_anti_affinity(pod).filter(|term| term.topology_key == keys::HOSTNAME_LABEL)
}

fn spreads_against_sharing(pod: &Pod) -> impl Iterator<Item = &TopologySpreadConstraint> {
    spreads_by_hostname(pod).filter(|spread| spread.max_skew == 1)
}

/// Returns the Pod's spread constraints by hostname. The scheduler counts no Pod for one without any term, so that is left out.
fn spreads_by_hostname(pod: &Pod) -> impl Iterator<Item = &TopologySpreadConstraint> {
    let has_terms = |spread: &TopologySpreadConstraint| {
        let Some(LabelSelector { match_labels, match_expressions }) = &spread.label_selector else { return false };
        match_labels.iter().any(|labels| !labels.is_empty())
            || match_expressions.iter().any(|terms| !terms.is_empty())
            || spread.match_label_keys.iter().any(|keys| !keys.is_empty())
    };
    let constraints = pod.spec.iter().flat_map(|spec| spec.topology_spread_constraints.iter().flatten());
    constraints.filter(move |spread| spread.topology_key == keys::HOSTNAME_LABEL && has_terms(spread))
}

/// Whether a preferred affinity of `pod` draws `other` to its node.
pub fn attracts(pod: &Pod, other: &Pod) -> bool {
    let affinity = pod.spec.as_ref().and_then(|spec| spec.affinity.as_ref()?.pod_affinity.as_ref());
    let preferred =
        affinity.into_iter().flat_map(|affinity| affinity.preferred_during_scheduling_ignored_during_execution.iter().flatten());
    preferred.map(|weighted| &weighted.pod_affinity_term).any(|term| term.topology_key == keys::HOSTNAME_LABEL && selects(term, pod, other))
}

/// Returns the terms of the Pod's required anti-affinity.
pub fn anti_affinity(pod: &Pod) -> &[PodAffinityTerm] {
    let affinity = pod.spec.as_ref().and_then(|spec| spec.affinity.as_ref()?.pod_anti_affinity.as_ref());
    affinity.and_then(|affinity| affinity.required_during_scheduling_ignored_during_execution.as_deref()).unwrap_or_default()
}

/// Returns the terms of the Pod's anti-affinity, required or preferred.
pub(super) fn all_anti_affinity(pod: &Pod) -> impl Iterator<Item = &PodAffinityTerm> {
    let apart = pod.spec.as_ref().and_then(|spec| spec.affinity.as_ref()?.pod_anti_affinity.as_ref());
    let preferred = apart.into_iter().flat_map(|apart| apart.preferred_during_scheduling_ignored_during_execution.iter().flatten());
    preferred.map(|weighted| &weighted.pod_affinity_term).chain(anti_affinity(pod))
}

/// Returns whether a Pod has a hard constraint on its zone: a selector, a spread, or a Pod affinity or anti-affinity.
pub fn depends_on_zone(pod: &Pod) -> bool {
    let Some(spec) = &pod.spec else { return false };
    let selector = spec.node_selector.iter().flat_map(|selector| selector.keys());
    let requirements =
        required_terms(pod).iter().flat_map(|term| term.match_expressions.iter().flatten()).map(|requirement| &requirement.key);
    let strict = spec.topology_spread_constraints.iter().flatten().filter(|constraint| constraint.when_unsatisfiable != "ScheduleAnyway");
    let spread = strict.map(|constraint| &constraint.topology_key);
    let together = spec.affinity.as_ref().and_then(|affinity| affinity.pod_affinity.as_ref());
    let together = together.into_iter().flat_map(|together| together.required_during_scheduling_ignored_during_execution.iter().flatten());
    let neighbours = together.chain(anti_affinity(pod)).map(|term| &term.topology_key);
    selector.chain(requirements).chain(spread).chain(neighbours).any(|key| is_zone(key))
}

/// Whether a Pod has a spread constraint or anti-affinity over zones, required or preferred.
pub fn spreads_over_zones(pod: &Pod) -> bool {
    spread_keys(pod).any(is_zone)
}

/// Returns the topology keys of a Pod's spread constraints and anti-affinity, required or preferred.
pub fn spread_keys(pod: &Pod) -> impl Iterator<Item = &str> {
    let constraints = pod.spec.iter().flat_map(|spec| spec.topology_spread_constraints.iter().flatten());
    let spread = constraints.map(|constraint| constraint.topology_key.as_str());
    spread.chain(all_anti_affinity(pod).map(|term| term.topology_key.as_str()))
}

/// Whether a label key denotes an availability zone.
pub(super) fn is_zone(key: &str) -> bool {
    key.ends_with("/zone") || key.ends_with("/zone-id")
}

/// Whether an affinity term of the Pod `owner` matches the Pod `other`, by namespace and labels.
fn selects(term: &PodAffinityTerm, owner: &Pod, other: &Pod) -> bool {
    let listed = term.namespaces.as_deref().unwrap_or_default();
    let in_namespace = match &term.namespace_selector {
        // The labels of namespaces aren't known. Only the selector of all namespaces can be judged.
        Some(selector) if *selector == LabelSelector::default() => true,
        None if listed.is_empty() => owner.metadata.namespace == other.metadata.namespace,
        _ => listed.contains(&other.metadata.namespace),
    };
    in_namespace && term.label_selector.as_ref().is_some_and(|selector| labels::selects(selector, &other.metadata.labels))
}

/// Returns the first taint that the Pod doesn't tolerate, ignoring `PreferNoSchedule`. `None` as `pod` tolerates
/// nothing.
pub fn untolerated<'t>(taints: &'t [Taint], pod: Option<&Pod>) -> Option<&'t Taint> {
    let tolerations = pod.and_then(|pod| pod.spec.as_ref()?.tolerations.as_deref()).map_or(&[][..], Vec::as_slice);
    taints.iter().find(|taint| taint.effect != "PreferNoSchedule" && !tolerations.iter().any(|toleration| tolerates(toleration, taint)))
}

/// Returns whether a toleration matches a taint, as in Kubernetes' `k8s.io/api/core/v1/toleration.go`.
fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let [key, effect, operator, value] =
        [&toleration.key, &toleration.effect, &toleration.operator, &toleration.value].map(|field| field.as_deref().unwrap_or_default());
    let by_key = key == taint.key || (key.is_empty() && operator == "Exists");
    let is_equal = matches!(operator, "" | "Equal") && value == taint.value.as_deref().unwrap_or_default();
    let by_value = operator == "Exists" || is_equal;
    by_key && by_value && (effect.is_empty() || effect == taint.effect)
}

/// Whether a node with these labels meets the requirement.
pub fn holds(requirement: &NodeSelectorRequirement, labels: &StringMap) -> bool {
    admits(&requirement.operator, requirement.values.as_deref().unwrap_or_default(), labels.get(requirement.key.as_str()))
}

/// Whether a label's `value` meets a requirement. An unknown operator matches every value: a placeholder that asks for
/// too much times out harmlessly, while one in the wrong zone strands Pods that have volumes.
pub fn admits(operator: &str, values: &[String], value: Option<&String>) -> bool {
    labels::admits(operator, values, value).unwrap_or(true)
}
