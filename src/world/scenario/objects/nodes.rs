//! Prepares a NodeClaim and its Node for the start of a forecast, at which no rotation is in progress.

use noderotation_core::api::{
    karpenter::{Condition, Node, NodeClaim},
    keys,
    shared::Shared,
};

use crate::world::{fleet::GivenNode, scenario::invent::INSTANCE, size::Size};

/// Prepares a NodeClaim and its Node for a forecast: fills in a missing Node, conditions and sizes, and removes the
/// state of rotations.
pub(super) fn prepare_node(claim: &Shared<NodeClaim>, node: Option<&Shared<Node>>) -> GivenNode {
    let mut claim = claim.clone();
    let mut node = node.cloned().unwrap_or_else(|| synthesize_node(&claim).into());
    // Only a manually written file, or a list of metadata, has no conditions.
    if claim.status.conditions.iter().all(|condition| condition.kind != "Initialized") {
        claim.status.node_name = Some(node.metadata.name.clone());
        claim.status.conditions.extend(["Launched", "Registered", "Initialized", "Ready"].map(true_condition));
    }
    if node.status.conditions.is_empty() && claim.is("Initialized") {
        node.status.conditions.push(true_condition("Ready"));
        if node.spec.taints.is_empty() {
            node.spec.taints.clone_from(&claim.spec.taints);
        }
    }
    remove_rotation_state(&mut claim, &mut node);
    let (capacity, usable) = sizes(&claim, &node);
    if claim.status.capacity.is_empty() {
        claim.status.capacity = capacity.raw().into();
    }
    if claim.status.allocatable.is_empty() {
        claim.status.allocatable = usable.raw().into();
    }
    if node.status.allocatable.is_empty() {
        node.status.allocatable = claim.status.allocatable.clone();
    }
    GivenNode { claim, node, residents: Vec::new(), capacity, usable }
}

/// Builds a condition of this type with the status `True`.
fn true_condition(kind: &'static str) -> Condition {
    Condition { kind: kind.into(), status: "True".into(), ..Condition::default() }
}

/// Synthesizes a Node for a NodeClaim, with its labels and creation time.
fn synthesize_node(claim: &NodeClaim) -> Node {
    let mut node = Node::default();
    node.metadata.name = claim.node().unwrap_or(&claim.metadata.name).into();
    node.metadata.creation_timestamp = claim.metadata.creation_timestamp;
    node.metadata.labels = claim.metadata.labels.clone();
    node.metadata.labels.insert(keys::HOSTNAME_LABEL.into(), node.metadata.name.clone());
    node
}

/// Removes everything that passes wrote, and the traces of a disruption by Karpenter. Users' changes are kept.
fn remove_rotation_state(claim: &mut NodeClaim, node: &mut Node) {
    claim.status.conditions.retain(|condition| condition.kind != "DisruptionReason");
    claim.metadata.annotations.retain(|key, _| !is_rotation_state(key) && ![keys::HASH, keys::HASH_VERSION].contains(&key.as_ref()));
    let meta = &mut node.metadata;
    node.spec.unschedulable &= !meta.annotations.contains_key(keys::CORDONED);
    node.spec.taints.retain(|taint| ![keys::DUE, keys::DISRUPTED_TAINT].contains(&taint.key.as_str()));
    let is_protected_by_us = meta.annotations.contains_key(keys::DO_NOT_DISRUPT_OWNED);
    meta.annotations.retain(|key, _| !(is_rotation_state(key) || (is_protected_by_us && key == keys::DO_NOT_DISRUPT)));
    if meta.labels.keys().any(|key| is_rotation_state(key)) {
        meta.labels.retain(|key, _| !is_rotation_state(key));
    }
}

/// Returns a node's capacity and its allocatable resources, estimating whichever is missing.
fn sizes(claim: &NodeClaim, node: &Node) -> (Size, Size) {
    let known = |raw| Some(Size::of_raw(raw)).filter(|size| size.cpu > 0 && size.memory > 0);
    let with_slots = |size: Size| if size.pods > 0 { size } else { Size { pods: Size::instance(1, 1).pods, ..size } };
    let usable = known(&node.status.allocatable).or_else(|| known(&claim.status.allocatable)).map(with_slots);
    let capacity = known(&claim.status.capacity).or(usable.map(Size::with_allocatable)).unwrap_or(Size::instance(INSTANCE.0, INSTANCE.1));
    let capacity = with_slots(capacity);
    (capacity, usable.unwrap_or(capacity.allocatable()))
}

/// Whether a label or annotation key holds state of passes, which a forecast starts without. Users' requests are kept,
/// and so are rejected dry runs, which no forecast can repeat.
pub(super) fn is_rotation_state(key: &str) -> bool {
    key.starts_with(keys::PREFIX)
        && ![keys::FREEZE, keys::ROTATE_REQUESTED, keys::RESTART_REQUESTED, keys::SUCCESSOR, keys::REJECTIONS].contains(&key)
}
