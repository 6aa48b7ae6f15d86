//! Builds the patches for a NodePool's `spec.disruption.budgets`. Only noderotation's own entries are ever changed.

use serde_json::Value;

use super::Patch;
use crate::api::{
    budget::{self, ENTRIES, Obstacle, PutBack},
    karpenter::NodePool,
    keys,
};

/// Builds the patch that replaces noderotation's entries in the NodePool's disruption budgets with `entries`. The list
/// stays unchanged if another field manager controls it, or if they don't fit.
pub(super) fn replace(pool: &NodePool, entries: &[Value]) -> Patch {
    let meta = &pool.metadata;
    let present = budget::ours(pool);
    let mut all = budget::of_others(pool);
    let entries = match budget::obstacle(pool) {
        Some(Obstacle::PutBack(_)) => return Patch::of(meta),
        Some(Obstacle::Owned(_)) => &present,
        Some(Obstacle::Full) | None if all.len() + entries.len() > ENTRIES => &present,
        Some(Obstacle::Full) | None => entries,
    };
    let record = (!entries.is_empty()).then(|| Value::from(entries).to_string());
    let patch = Patch::of(meta).note(meta, keys::DRIFT_BUDGETS, record);
    if entries == present {
        return if PutBack::is_over(pool) { patch.note(meta, keys::BUDGETS_PUT_BACK, None) } else { patch };
    }
    all.extend_from_slice(entries);
    let put_back = PutBack::after_overwrite(pool).and_then(|record| serde_json::to_string(&record).ok());
    // A renewal keeps the count, or a tool that restores the entries less often than that would never be noticed.
    if put_back.is_none() && entries.first() == present.first() {
        return patch.budgets(all);
    }
    patch.note(meta, keys::BUDGETS_PUT_BACK, put_back).budgets(all)
}

/// Builds the patch that gives up noderotation's field ownership of the budgets, once it has no entries there.
/// Otherwise a later server-side apply would conflict. This is a separate write, because each change of the list takes
/// ownership again.
pub(super) fn disown(pool: &NodePool) -> Patch {
    let patch = Patch::of(&pool.metadata);
    if !pool.shares_budgets() || budget::has_ours(pool) {
        return patch;
    }
    let mut managers = pool.managed_fields.clone();
    let ours = managers.iter_mut().filter(|entry| entry["manager"] == keys::PROGRAM);
    for fields in ours.filter_map(|entry| entry.get_mut("fieldsV1")?.as_object_mut()) {
        fields.remove("f:spec");
    }
    patch.managed_fields(managers)
}
