//! Finds the NodePools that can't launch any node. No setting or window helps them, so `init` searches for neither.

use std::collections::BTreeMap;

use noderotation_core::{
    api::{karpenter::NodePool, safe_text::with_colons},
    headroom,
};

use crate::world::fleet::PoolSpec;

/// Removes the obstacles from the NodePools whose nodes need a replacement, so that the forecast chooses their settings
/// for the time after the repair. Returns the step that repairs each, by name.
pub(super) fn assume_repairs(pools: &mut [PoolSpec], has_max_age: bool) -> BTreeMap<String, String> {
    let needs_launches = |spec: &&mut PoolSpec| {
        let is_mortal = has_max_age || spec.pool.spec.template.spec.expire_after().is_some();
        is_mortal && spec.size() > 0 && spec.pool.spec.replicas.is_none() && spec.pool.successor().is_none()
    };
    let repairs =
        pools.iter_mut().filter(needs_launches).filter_map(|spec| Some((spec.pool.metadata.name.clone(), repair(&mut spec.pool)?)));
    repairs.collect()
}

/// Makes the NodePool able to launch nodes, and returns how a user does that. Returns `None` if it already is.
fn repair(pool: &mut NodePool) -> Option<String> {
    let (name, mut steps) = (pool.metadata.name.clone(), Vec::new());
    if headroom::is_closed(pool) {
        steps.push(format!("NodePool {name} has a limit of 0, so no replacement node can launch. {}.", headroom::remedy(pool, &[])));
        pool.spec.limits = None;
    }
    if let Some(ready) = pool.unready_condition() {
        let why = with_colons(&[&ready.reason, &ready.message]);
        steps.push(format!("NodePool {name} is not Ready ({why}), so no replacement node can launch. Fix it or its NodeClass."));
        pool.status.conditions.clear();
    }
    (!steps.is_empty()).then(|| steps.join(" ") + " Then run init again.")
}
