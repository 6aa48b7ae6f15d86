//! A pass changes neither a NodePool's spec nor a NodeClaim's hash. The spec is in Git, and another hash makes a node drift.

use noderotation_core::api::{karpenter::NodeClaim, keys};

use super::{Ruling, history::History};

pub fn no_pass_changes_a_spec_or_a_hash(history: &History) -> Ruling {
    for pair in history.moments.windows(2).filter(|pair| pair[1].writer.is_some()) {
        let now = pair[1].cluster.now;
        for (before, after) in pair[0].cluster.pools.iter().zip(&pair[1].cluster.pools) {
            if before.object.spec != after.object.spec {
                return Err(format!("{now}: a pass changes the spec of NodePool {}", after.name()));
            }
            let is_changed = |claim: &&NodeClaim| before.claim(&claim.metadata.name).is_some_and(|earlier| hash(earlier) != hash(claim));
            if let Some(claim) = after.claims().find(is_changed) {
                return Err(format!("{now}: a pass changes the hash of NodeClaim {}", claim.metadata.name));
            }
        }
    }
    Ok(())
}

fn hash(claim: &NodeClaim) -> [Option<&str>; 2] {
    [keys::HASH, keys::HASH_VERSION].map(|key| claim.metadata.annotation(key))
}
