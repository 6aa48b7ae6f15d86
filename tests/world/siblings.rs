//! Gives the first NodePool of a seed a sibling, with which it shares Pods by weight.

use noderotation::world::fleet::PoolSpec;
use noderotation_core::api::keys;
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use serde_json::json;

use crate::scenario::{Scenario, one_of, pool};

/// Makes the first NodePool a prepaid one with an overflow, or the fallback of a spot NodePool.
pub fn add(scenario: &mut Scenario) {
    let rng = &mut Pcg64Mcg::seed_from_u64(scenario.seed ^ 0x51B1);
    let (is_prepaid, has_two_classes) = (rng.random_bool(0.5), rng.random_bool(0.25));
    let first = &mut scenario.pools[0];
    let grace = first.nodes[0].grace.as_deref();
    let mut sibling = pool(if is_prepaid { "overflow" } else { "spot" }, one_of(rng, [0, 0, 1, 2]), "168h", grace, 30);
    sibling.pool.spec.disruption = first.pool.spec.disruption.clone();
    if has_two_classes {
        sibling.pool.spec.template.spec.node_class_ref.name = "other".into();
    }
    let one_in_select = one_of(rng, [0, 0, 0, 4]);
    for spec in [&mut *first, &mut sibling] {
        let workloads = spec.workloads.iter_mut().chain(spec.placed.iter_mut().map(|placed| &mut placed.workload));
        workloads.for_each(|workload| workload.selects_pool &= one_in_select > 0 && rng.random_ratio(1, one_in_select));
    }
    if is_prepaid {
        first.pool.spec.weight = Some(10);
        limit_to(first, first.nodes.len());
    } else {
        sibling.pool.spec.weight = Some(50);
        require_capacity_type(first, keys::ON_DEMAND);
        require_capacity_type(&mut sibling, keys::SPOT);
        if rng.random_bool(0.5) {
            let nodes = sibling.nodes.len() + rng.random_range(1..4);
            limit_to(&mut sibling, nodes);
        }
    }
    scenario.pools.push(sibling);
    let surge = &mut scenario.policy["surge"];
    if rng.random_bool(0.7) {
        surge["matchNodeRequirements"] = json!({"required": ["kubernetes.io/arch"], "preferred": [keys::ZONE_LABEL]});
    }
    // These nodes can't use the overflow, and would all expire.
    if is_prepaid && (has_two_classes || one_in_select > 0) {
        surge["forcefulFallback"] = json!({"enabled": true});
    }
}

fn limit_to(spec: &mut PoolSpec, nodes: usize) {
    spec.pool.spec.limits = Some([("cpu".to_owned(), json!(nodes * 8))].into());
}

fn require_capacity_type(spec: &mut PoolSpec, value: &str) {
    let requirement = json!({"key": keys::CAPACITY_TYPE_LABEL, "operator": "In", "values": [value]});
    spec.pool.spec.template.spec.requirements.push(serde_json::from_value(requirement).unwrap());
}
