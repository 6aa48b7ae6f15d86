//! While no whole pass runs, our NodePool disruption budget lets Karpenter begin little drift, and none without a cause.

use chrono::TimeDelta;
use noderotation_core::api::{budget, karpenter::DRIFTED};

use super::{
    Ruling,
    gates::is_window_open,
    history::{Command, History, Pass, StartKind},
    snapshot::Origin,
};

pub fn drift_ends_soon_after_the_last_pass(history: &History) -> Ruling {
    for command in history.unwatched_commands().iter().filter(|command| command.template == Origin::Drift) {
        let object = &command.pool.object;
        if history.is_forged || !budget::has_ours(object) || budget::obstacle(object).is_some() {
            continue;
        }
        let earlier = &history.passes[..history.passes.partition_point(|pass| pass.read < command.moment)];
        // A pass that met a fault may have failed to close what an earlier one has opened.
        let since_last_whole = &earlier[earlier.iter().rposition(|pass| pass.is_whole).unwrap_or(0)..];
        if !since_last_whole.iter().any(|pass| may_have_allowed(history, pass, command)) {
            let last = earlier.last().map(|pass| history.read_by(pass).now);
            return Err(format!("{}: Karpenter begins with {}, and the last pass ran at {last:?}", command.cluster.now, command.claim));
        }
    }
    Ok(())
}

/// Whether this pass had work for Karpenter, and ran shortly before the command, in the same window.
fn may_have_allowed(history: &History, pass: &Pass, command: &Command<'_>) -> bool {
    let (read, now) = (history.read_by(pass), command.cluster.now);
    let Some(pool) = read.pool(command.pool.name()) else { return false };
    let has_work = pool.claims().any(|claim| claim.is(DRIFTED) || claim.is_marked())
        || pass.starts.iter().any(|start| start.kind == StartKind::Mark && start.pool == pool.name());
    let period = TimeDelta::minutes(((history.cadence * 6).num_seconds() + 59) / 60);
    has_work && now - read.now <= period && is_window_open(history, pool, now)
}
