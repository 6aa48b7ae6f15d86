//! Watches a drain. Nothing is forced; the Pods that block are named.

use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        time::{format_duration, later, to_annotation},
    },
    pods::{
        blockers::{self, Blockers},
        limits,
    },
    policy::Way,
    rotation::{
        held::budgets,
        scene::Scene,
        step::{Drain, Move},
    },
    view::Missing,
};

pub fn watch(scene: &Scene<'_>, claim: &NodeClaim) -> Result<Move, Missing> {
    let name = &claim.metadata.name;
    let mut next = Move::new("await-drain", "");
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
        let pool = if scene.settings().by == Way::Karpenter { "It takes up a place of atOnce" } else { "The gate stays held" };
        let stuck = format!(
            "NodeClaim {name} drains for {}, past its bound {}: {blockers}. {pool}; nothing is forced.",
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
