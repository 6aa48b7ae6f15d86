//! Runs the checks that find the holds of a node. `holds` decides which of them are overridden.

use super::{last_resort::LastResort, pinned_pods, pods, ready_replicas, rejected, skewed_pods, unrecovered_workloads, volumes};
use crate::{
    api::karpenter::NodeClaim,
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, Check, Shown},
        context::PoolContext,
        rollouts,
    },
    view::Missing,
};

/// The number of candidates whose Pods and PDBs a preview reads.
pub(crate) const BATCH_SIZE: usize = 20;

const CHECKS: [Check; 5] = [Check::Rollouts, Check::Pods, Check::Workloads, Check::Replicas, Check::Placement];

/// Returns all holds of the node against this action, including overridden ones.
pub(crate) fn find_all(context: &PoolContext<'_>, claim: &NodeClaim, act: Act) -> Result<Vec<Blocker>, Missing> {
    let checks = CHECKS.into_iter().filter(|check| check.may_stop(act));
    let found = Missing::all(checks.map(|check| run_check(context, claim, check)))?;
    Ok(found.into_iter().flatten().filter(|hold| hold.stops(act)).collect())
}

/// Runs one check on the node, and returns the holds that it finds.
fn run_check(context: &PoolContext<'_>, claim: &NodeClaim, check: Check) -> Result<Vec<Blocker>, Missing> {
    let or_unreadable = |hold: Result<_, _>| hold.or_else(|missing| pods::hold_for_unreadable_fact(context, claim, missing).map(Some));
    let hold = match check {
        Check::Replicas => {
            let stranding = Missing::all([pinned_pods::hold(context, claim), or_unreadable(skewed_pods::hold(context, claim))]);
            let (stranding, of_replicas) = Missing::both(stranding, ready_replicas::find_holds(context, claim))?;
            return Ok(stranding.into_iter().flatten().chain(of_replicas).collect());
        }
        Check::Workloads => return unrecovered_workloads::holds(context, claim),
        Check::Rollouts => {
            Ok(context.view.or_default_if_failed(rollouts::find_hold(context, claim))?.or_else(|| rejected::stored_hold(context, claim)))
        }
        Check::Pods => {
            let (of_pods, unused) = Missing::both(pods::hold(context, claim), or_unreadable(volumes::hold_for_unused(context, claim)))?;
            return Ok(of_pods.into_iter().chain(unused).collect());
        }
        Check::Placement => context.view.or_default_if_failed(pods::unschedulable_pod_blocker(context, claim)),
    };
    hold.map(Vec::from_iter)
}

/// Whether the hold is expected to end soon by itself, for example when moved Pods become Ready. Such a hold needs no
/// warning.
pub(crate) fn is_brief(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> bool {
    hold.is_quiet() || pods::is_held_by_moved_pods(context, claim, hold)
}

/// Returns the last resort of each hold that isn't brief, apart from the checks whose holds all end at the last moment.
/// It is asked for many nodes, and those checks would cost further reads.
pub(super) fn last_resorts(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Vec<LastResort>, Missing> {
    let checks = CHECKS.into_iter().filter(|check| check.may_outlast_last_moment());
    let found = Missing::all(checks.map(|check| run_check(context, claim, check)))?;
    let lasting = found.iter().flatten().filter(|hold| hold.kind.row().shown == Shown::Held);
    Ok(lasting.filter(|hold| !is_brief(context, claim, hold)).map(|hold| LastResort::of(claim, hold)).collect())
}
