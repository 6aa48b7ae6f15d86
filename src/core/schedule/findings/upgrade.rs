//! Finds what an upgrade leaves for the user to do: deprecated fields in a policy, and the entries that an earlier version wrote
//! in a NodePool's disruption budgets. A pass can change neither.

use super::{Code, Finding, drift::between_windows};
use crate::{
    api::{budget, karpenter::NodePool, safe_text::shell_word},
    policy::{
        Conversion, Policy,
        drift::{handover_command, is_forbidden, with_drift_budget},
    },
    schedule::window::Schedule,
};

/// Returns a finding for each command that the upgrade still needs. They can be run in any order.
pub(super) fn incomplete(policy: &Policy, schedule: &Schedule, pool: &NodePool) -> impl Iterator<Item = Finding> {
    let of_pool = budget::has_ours(pool).then(|| replace_budgets(schedule, pool));
    let of_policy = policy.conversion.as_ref().map(|conversion| edit_policy(&policy.name, conversion));
    of_pool.into_iter().chain(of_policy).map(|message| Finding::new(Code::UpgradeIncomplete, message))
}

fn replace_budgets(schedule: &Schedule, pool: &NodePool) -> String {
    let budgets = match pool.spec.replicas {
        _ if is_forbidden(pool) => budget::of_others(pool),
        // No placeholder gets a node in a static NodePool, so Karpenter must replace its drifted nodes.
        Some(_) => [between_windows(schedule), budget::of_others(pool)].concat(),
        None => with_drift_budget(pool),
    };
    format!(
        "the disruption budgets of an earlier version block drift: run `{}`, and put that list into the NodePool's manifest",
        handover_command(pool, &budgets)
    )
}

/// The message is the same for all NodePools of the policy, because the edit affects them all.
fn edit_policy(name: &str, Conversion { meaning, patch }: &Conversion) -> String {
    format!(
        "{meaning}: run `kubectl patch rotationpolicy {} --type=merge -p {}`, and make the same change in the policy's manifest",
        shell_word(name),
        shell_word(&patch.to_string())
    )
}
