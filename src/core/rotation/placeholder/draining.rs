//! `draining`: the old claim is being deleted, which can't be taken back. No other rotation of the pool starts
//! meanwhile.

use super::{
    ending::{delete_claim, delete_placeholder, give_up},
    pods::placeholders_of,
    replacement,
};
use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        keys,
        time::{format_duration, later, to_annotation},
    },
    effect::PoolWrite,
    pods::{
        blockers::{self, Blockers},
        limits,
    },
    rotation::{
        held::{self, budgets},
        scene::Scene,
        step::{Drain, Move, Planned},
    },
    view::Missing,
};

/// A claim that should drain. If it is not deleted yet, an earlier pass died right before its deletion, or somebody has
/// forged the state: a replacement proves the former.
pub fn draining(scene: &Scene<'_>, claim: &NodeClaim) -> Result<Move, Missing> {
    let name = &claim.metadata.name;
    let mut next = if claim.metadata.is_deleting() {
        drain(scene, claim)?
    } else if let Some(hold) = held::veto(scene, claim)? {
        return Ok(postponed(scene, claim, &hold.why));
    } else if replacement::is_proven(scene, claim)? {
        let mut next = Move::new("drain", format!("deletes NodeClaim {name}, whose surge was Ready"));
        next.effects.extend(placeholders_of(scene.view, name).map(|pod| delete_placeholder(scene, pod, name)));
        next.effects.push(delete_claim(scene, claim));
        next
    } else {
        return Ok(postponed(scene, claim, "no other Ready node of the pool is marked as its replacement"));
    };
    next.effects.insert(0, mirror(scene, name));
    Ok(next)
}

/// The deletion waits until `readyTimeout`, as it would have without the crash. Without a marked node there is nothing to
/// wait for.
fn postponed(scene: &Scene<'_>, claim: &NodeClaim, why: &str) -> Move {
    let running = later(scene.now, -scene.settings().ready_timeout)..=scene.now;
    let is_in_time = claim.metadata.stamp(keys::STARTED_AT).time().is_some_and(|started| running.contains(&started));
    if !is_in_time || replacement::marked(scene, claim).next().is_none() {
        return unproven(scene, claim, why);
    }
    let next = Move { wake_at: Some(scene.horizon()), ..Move::new("await-surge", "") };
    next.waiting(format!("does not delete NodeClaim {} yet: {why}", claim.metadata.name))
}

/// Mirrors `draining` on the NodePool: that is how a completed rotation differs from an expired claim once the claim is
/// gone.
pub fn mirror(scene: &Scene<'_>, claim: &str) -> Planned {
    Planned::on_pool(scene.pool, PoolWrite::MirrorDraining { claim: claim.into(), at: scene.now, surge: None })
}

/// Gives up a rotation whose next write would be a deletion that fails its checks.
pub fn unproven(scene: &Scene<'_>, claim: &NodeClaim, why: &str) -> Move {
    let effects = give_up(scene, claim, why);
    Move { effects, ..Move::new("release", format!("does not delete NodeClaim {}: {why}", claim.metadata.name)) }
}

/// Watches a drain. Nothing is forced; the Pods that block are named.
pub fn drain(scene: &Scene<'_>, claim: &NodeClaim) -> Result<Move, Missing> {
    let name = &claim.metadata.name;
    let mut next = Move::new("await-drain", "");
    next.effects = placeholders_of(scene.view, name).map(|pod| delete_placeholder(scene, pod, name)).collect();
    let Some(since) = claim.metadata.deletion_timestamp.filter(|_| scene.policy.is_some()) else {
        return Ok(next.waiting(format!("NodeClaim {name} drains")));
    };
    let derivation = scene.rules().derivation(claim);
    let elapsed = scene.now - since;
    let (estimate, bound) = (derivation.drain_estimate, derivation.drain_bound);
    if elapsed <= estimate {
        next.wake_at = Some(later(since, estimate + chrono::TimeDelta::seconds(1)));
        return Ok(next.waiting(format!("NodeClaim {name} drains since {}", to_annotation(since))));
    }
    let found = blockers(scene, claim).or_else(|missing| scene.view.failure(missing).map(unjudged))?;
    let blockers = &found.summary;
    // With other blockers it is another condition, which is told anew.
    let subject = format!("{name}: {blockers}");
    let forced = match claim.spec.grace() {
        Some(grace) => format!("Karpenter ends it by force at {}", to_annotation(later(since, grace))),
        None => "Karpenter never ends it by force, since terminationGracePeriod is unset".into(),
    };
    let drains =
        format!("NodeClaim {name} drains for {} (estimate {}): {blockers}. {forced}.", format_duration(elapsed), format_duration(estimate));
    next.tell(scene.notice(Reason::DrainBlocked, drains.clone()).on(&subject));
    next.drain = Drain::Blocked;
    if elapsed > bound {
        let stuck = format!(
            "NodeClaim {name} drains for {}, past its bound {}: {blockers}. The gate stays held; nothing is forced.",
            format_duration(elapsed),
            format_duration(bound)
        );
        next.tell(scene.notice(Reason::DrainStuck, stuck).on(&subject));
        next.drain = Drain::Stuck;
    } else {
        next.wake_at = Some(later(since, bound + chrono::TimeDelta::seconds(1)));
    }
    Ok(next.waiting(drains.replace(blockers, &found.all())))
}

fn blockers(scene: &Scene<'_>, claim: &NodeClaim) -> Result<Blockers, Missing> {
    let pods = match claim.node() {
        Some(node) => scene.view.pods_on(node)?,
        None => &[],
    };
    budgets(scene, &blockers::namespaces(pods, scene.now))?;
    let budgets = &scene.view.facts.budgets;
    let excess = limits::of_budgets(pods, |pod| blockers::beside(pod, budgets));
    Ok(excess.map_or_else(|| blockers::blockers(pods, budgets, claim, scene.now), unjudged))
}

fn unjudged(why: String) -> Blockers {
    Blockers { pods: Vec::new(), summary: format!("the node can't be judged: {why}") }
}
