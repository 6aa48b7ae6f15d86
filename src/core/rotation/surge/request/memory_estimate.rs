//! Estimates how much memory a request can count on in the next instance of a type.
//!
//! The AWS provider estimates it, learns the real value from the first node, and forgets that with each new AMI. A
//! request above its present estimate gets a larger instance, or none. A request above the real value gets one instance
//! after the other, and fits none. No object shows the present estimate, so the lowest possible value is used.

use crate::api::{
    karpenter::{DRIFTED, NodeClaim},
    keys,
    quantity::{Quantity, Resources},
};

const MEMORY: &str = "memory";
/// The groups of the NodeClasses of the AWS provider and of EKS Auto Mode.
const AWS: [&str; 2] = ["karpenter.k8s.aws", "eks.amazonaws.com"];
/// The provider's default of `VM_MEMORY_OVERHEAD_PERCENT`, in thousandths.
const OVERHEAD: i64 = 75;
/// The MiB that the provider leaves to the kernel of an arm64 instance.
const ARM_RESERVE: i64 = 64;

/// Returns the NodeClaim's allocatable, `at_launch`, with its memory lowered to the least that the next such node may
/// offer. `reported` is the allocatable of its Node, and `claims` are those of the NodePool.
pub(super) fn allocatable(claim: &NodeClaim, at_launch: Resources, reported: &Resources, claims: &[&NodeClaim]) -> Resources {
    let mut allocatable = at_launch;
    if let Some(memory) = allocatable.0.get_mut(MEMORY) {
        let others = [reported_memory(claim, reported), newest_claim_memory(claim, claims), provider_estimate(claim, *memory)];
        *memory = others.into_iter().flatten().filter(|other| other.is_positive()).fold(*memory, Quantity::min);
    }
    allocatable
}

/// Returns the allocatable memory that the kubelet reports, less 1% after AMI drift, because the new AMI may leave
/// less.
fn reported_memory(claim: &NodeClaim, reported: &Resources) -> Option<Quantity> {
    let memory = *reported.0.get(MEMORY)?;
    let has_new_image = claim.condition(DRIFTED).is_some_and(|drift| drift.reason == "AMIDrift");
    Some(if has_new_image { mib((memory.value() >> 20) / 100 * 99) } else { memory })
}

/// Returns the allocatable memory of the newest NodeClaim with the same instance type.
fn newest_claim_memory(claim: &NodeClaim, claims: &[&NodeClaim]) -> Option<Quantity> {
    let kind = claim.metadata.label(keys::INSTANCE_TYPE_LABEL)?;
    let alike = claims.iter().filter(|other| other.metadata.label(keys::INSTANCE_TYPE_LABEL) == Some(kind));
    let newest = alike.max_by_key(|other| other.metadata.creation_timestamp)?;
    Quantity::parse_value(newest.status.allocatable.get(MEMORY)?)
}

/// Returns the allocatable memory that the AWS provider assumes for an instance type that it has not seen with the
/// present AMI.
fn provider_estimate(claim: &NodeClaim, at_launch: Quantity) -> Option<Quantity> {
    let group = AWS.into_iter().find(|group| *group == claim.spec.node_class_ref.group)?;
    let nominal = i64::from(claim.metadata.label(&format!("{group}/instance-memory"))?.parse::<u32>().ok()?);
    let is_arm = claim.metadata.label("kubernetes.io/arch") == Some("arm64");
    let nominal = if is_arm { nominal - ARM_RESERVE } else { nominal };
    let reserved = Quantity::parse_value(claim.status.capacity.get(MEMORY)?)?.saturating_sub(at_launch);
    Some(mib(nominal * (1000 - OVERHEAD) / 1000).saturating_sub(reserved))
}

/// Returns the quantity of `count` MiB.
fn mib(count: i64) -> Quantity {
    Quantity::units(count << 20)
}
