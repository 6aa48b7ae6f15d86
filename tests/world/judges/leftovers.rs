//! When the policy goes, nothing of ours is left, also after the NodePool was replaced. Counters and times may stay.

use noderotation_core::api::keys;

use super::{
    Ruling,
    history::History,
    snapshot::{Pool, is_tainted},
};

/// So many whole passes may have something to clean up.
const PASSES: usize = 3;

pub fn nothing_is_left_without_a_policy(history: &History) -> Ruling {
    if history.is_forged {
        return Ok(());
    }
    let mut in_a_row = 0;
    for pass in &history.passes {
        let read = history.read_by(pass);
        let is_ungoverned = read.pools.iter().all(|pool| pool.policies.is_empty());
        in_a_row = if is_ungoverned && pass.is_whole { in_a_row + 1 } else { 0 };
        let is_done = in_a_row > PASSES || (in_a_row > 0 && !pass.has_written);
        let left: Vec<String> = read.pools.iter().filter(|_| is_done).flat_map(leftovers).collect();
        if !left.is_empty() {
            return Err(format!("{}: {}", read.now, left.join(", ")));
        }
    }
    Ok(())
}

/// A drain can't be taken back, so nodes that are being deleted don't count.
fn leftovers(pool: &Pool) -> Vec<String> {
    let mut left = Vec::new();
    for (name, node) in pool.nodes.iter().filter(|(_, node)| !node.metadata.is_deleting()) {
        let mut keys = node.metadata.labels.keys().chain(node.metadata.annotations.keys());
        if is_tainted(node) || keys.any(|key| key.starts_with(keys::PREFIX)) {
            left.push(format!("our taint or notes on Node {name}"));
        }
    }
    left.extend(pool.placeholders.iter().map(|pod| format!("Pod {}", pod.metadata.name)));
    let notes = [keys::ACTIVE_ROTATION, keys::FURTHER_ROTATIONS, keys::MARKS].into_iter();
    left.extend(notes.filter(|key| pool.note(key).is_some()).map(|key| format!("on {}, {key}", pool.name())));
    left
}
