//! Adds Pods to a mixed cluster that could run nowhere after the drain of their nodes.

use noderotation::world::{
    fleet::{GivenPod, NAMESPACE, Placed, PoolSpec, WorkloadSpec},
    models::World,
    size::Size,
};
use noderotation_core::{
    api::{keys, pod::Pod},
    view::Volume,
};
use rand::RngExt;
use rand_pcg::Pcg64Mcg;
use serde_json::{Value, json};

use crate::scenario::Scenario;

/// The zone that has left the first NodePool.
const REMOVED_ZONE: &str = "removed";
pub const BY_HOSTNAME: &str = "by-hostname";
pub const BY_NAME: &str = "by-name";
pub const DATABASE: &str = "left-behind";

/// Adds two workloads that name their nodes, and a database in a zone that has left the NodePool. Only the first can be
/// on the node that expires.
pub fn add(scenario: &mut Scenario, rng: &mut Pcg64Mcg) {
    let spec = &mut scenario.pools[0];
    let small = WorkloadSpec { request: Size::pod(100, 64), ..WorkloadSpec::default() };

    let by_hostname = WorkloadSpec { name: BY_HOSTNAME.into(), is_deployment: true, ..small.clone() };
    let by_hostname = pod_on(spec, rng.random_range(0..3), &by_hostname, |node| json!({"nodeSelector": {keys::HOSTNAME_LABEL: node}}));
    let by_name = WorkloadSpec { name: BY_NAME.into(), sticky: true, ..small.clone() };
    let by_name = pod_on(spec, rng.random_range(6..8), &by_name, |node| {
        let terms = json!([{"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}]);
        json!({"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}}})
    });
    scenario.given.pods = vec![by_hostname, by_name].into();

    let node = &mut spec.nodes[rng.random_range(3..6)];
    node.zone = spec.zones.len();
    spec.zones.push(REMOVED_ZONE.into());
    spec.placed.push(Placed { workload: WorkloadSpec { name: DATABASE.into(), sticky: true, ..small }, nodes: vec![node.node.clone()] });
    let terms = json!([{"matchExpressions": [{"key": keys::ZONE_LABEL, "operator": "In", "values": [REMOVED_ZONE]}]}]);
    let volume = Volume::Bound { driver: None, name: DATABASE.into(), terms: serde_json::from_value(terms).unwrap() };
    scenario.given.volumes = std::sync::Arc::new([((NAMESPACE.into(), format!("data-{DATABASE}-0")), volume)].into());
}

/// Returns the Pod of a workload on the node of this index, with the scheduling constraints for that node.
fn pod_on(spec: &PoolSpec, index: usize, workload: &WorkloadSpec, constraints: impl Fn(&str) -> Value) -> GivenPod {
    let node = &spec.nodes[index].node;
    let mut pod = json!(workload.pod(&spec.pool, 0));
    json_patch::merge(&mut pod, &json!({"metadata": {"uid": workload.name}, "spec": {"nodeName": node}}));
    json_patch::merge(&mut pod["spec"], &constraints(node));
    GivenPod { object: serde_json::from_value::<Pod>(pod).unwrap().into(), behavior: workload.behavior(), work_left: None }
}

/// Takes that zone out of the template, once its node exists.
pub fn remove_zone(world: &mut World) {
    for pool in world.pools.iter_mut().filter(|pool| pool.spec.zones.iter().any(|zone| zone == REMOVED_ZONE)) {
        pool.spec.zones.retain(|zone| zone != REMOVED_ZONE);
        let allowed = json!({"key": keys::ZONE_LABEL, "operator": "In", "values": pool.spec.zones});
        for object in [&mut pool.spec.pool, world.view.pools.get_mut(&pool.name).unwrap()] {
            object.spec.template.spec.requirements.push(serde_json::from_value(allowed.clone()).unwrap());
        }
    }
}
