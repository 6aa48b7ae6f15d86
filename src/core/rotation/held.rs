//! Candidates whose nodes can't be drained now, because of a Pod, its budget or its volume. They go last: other nodes
//! are replaced first, and a held node waits for its last chance before its deadline.

use std::collections::BTreeSet;

use super::{
    losses,
    notice::Notice,
    scene::{LookAhead, Scene},
    step::{Assessment, Move},
    volumes,
};
use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        time::{Time, later, to_annotation},
    },
    candidates::Bucket,
    pods::{blockers, fit, is_placeholder, limits, pod_name, template},
    view::Missing,
};

/// The facts of so many candidates are read at once.
pub const TOGETHER: usize = 20;

/// Something that keeps a node from being drained now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hold {
    pub why: String,
    pub by: By,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum By {
    /// Only Pods that end by themselves.
    Work,
    /// A budget, a protected Pod, or a volume on the node.
    Protection,
    /// Its Pods or their budgets are too large to be judged.
    Limit,
    /// Its Pods or their budgets can't be read.
    Failure,
}

/// The hold on a claim's node.
pub fn hold(scene: &Scene<'_>, claim: &NodeClaim) -> Result<Option<Hold>, Missing> {
    // A claim without a Node has no Pods.
    let Some(node) = claim.node() else { return Ok(None) };
    judge(scene, node).or_else(|missing| {
        let why = scene.view.failure(missing)?;
        Ok(Some(Hold { by: if why.ends_with(limits::LEFT_OUT) { By::Limit } else { By::Failure }, why }))
    })
}

fn judge(scene: &Scene<'_>, node: &str) -> Result<Option<Hold>, Missing> {
    let (pods, all) = (scene.view.pods_on(node)?, &scene.view.facts.budgets);
    let beyond = |why| Ok(Some(Hold { why, by: By::Limit }));
    if let Some(why) = limits::of_pods(pods) {
        return beyond(why);
    }
    let namespaces: BTreeSet<&str> = pods.iter().map(|pod| pod.metadata.namespace.as_str()).collect();
    Missing::both(budgets(scene, &namespaces), Missing::all(pods.iter().map(|pod| volumes::local(scene, pod))))?;
    if let Some(why) = limits::of_budgets(pods, |pod| blockers::beside(pod, all)) {
        return beyond(why);
    }
    // A placeholder is protected, too, but its rotation removes it.
    let others = pods.iter().filter(|pod| !is_placeholder(pod, &scene.config.placeholder.namespace));
    let holding = blockers::holding(others, all, |pod| volumes::local(scene, pod).ok()?, scene.now);
    Ok(holding.map(|(why, all_end)| Hold { why, by: if all_end { By::Work } else { By::Protection } }))
}

/// The hold that forbids the deletion of a claim now. Every deletion of an old NodeClaim asks for it.
pub fn veto(scene: &Scene<'_>, claim: &NodeClaim) -> Result<Option<Hold>, Missing> {
    Ok(hold(scene, claim)?.filter(|hold| !(may_start(scene, claim, hold) && drain_ends(claim, hold))))
}

/// Leaves a node alone if no new node of the pool could take one of its Pods.
pub fn irreplaceable(scene: &Scene<'_>, claim: &NodeClaim) -> Result<Option<Move>, Missing> {
    let (name, node) = (&claim.metadata.name, claim.node().unwrap_or_default());
    let (Some(node), pods) = Missing::both(scene.view.node(node), scene.view.pods_on(node))? else { return Ok(None) };
    let moving = fit::moving(pods, claim, node).into_iter();
    let refused = moving.filter_map(|pod| template::refusal(pod, scene.pool, Some(claim)).map(|why| (pod_name(pod), why))).min();
    Ok(refused.map(|(pod, why)| {
        let message = format!(
            "NodeClaim {name} is not replaced, because no new node of the pool could take Pod {pod}: it {why}. Change the Pod, or move it \
             to another pool. Other nodes go first."
        );
        Move::passing(scene.notice(Reason::PodFitsNoNewNode, message).on(name), Bucket::Held)
    }))
}

/// The first candidates, each with its hold.
fn holds<'a>(scene: &Scene<'a>, seen: &Assessment) -> Result<Vec<(&'a NodeClaim, Option<Hold>)>, Missing> {
    let claims = seen.candidates.iter().take(TOGETHER).filter_map(|candidate| scene.claim(&candidate.claim));
    Missing::all(claims.map(|claim| hold(scene, claim).map(|hold| (claim, hold))))
}

/// Whether something holds each claim that is due.
pub fn are_all(scene: &Scene<'_>, seen: &Assessment) -> Result<bool, Missing> {
    if seen.outstanding.len() > seen.candidates.len() || seen.candidates.len() > TOGETHER {
        return Ok(false);
    }
    Ok(holds(scene, seen)?.iter().all(|(_, hold)| hold.is_some()))
}

/// Tells about the next candidates, which this move has not looked at.
pub fn look_ahead(scene: &Scene<'_>, seen: &Assessment, next: &mut Move) -> Result<(), Missing> {
    let is_asked = match &scene.config.look_ahead {
        LookAhead::Nowhere => false,
        LookAhead::In(pool) => pool == scene.name(),
        LookAhead::Everywhere => true,
    };
    if is_asked {
        let passed = holds(scene, seen)?.into_iter().map(|(claim, hold)| match hold {
            Some(hold) => Ok(Move { error: None, ..passing(scene, claim, &hold) }),
            None => {
                Ok(irreplaceable(scene, claim)?.unwrap_or_else(|| Move { conditions: losses::notices(scene, claim), ..Move::default() }))
            }
        });
        Missing::all(passed)?.into_iter().for_each(|passed| next.absorb(passed));
    }
    Ok(())
}

/// Leaves a held node out, and tells why.
pub fn passing(scene: &Scene<'_>, claim: &NodeClaim, hold: &Hold) -> Move {
    Move { error: (hold.by == By::Failure).then(|| hold.why.clone()), ..Move::passing(notice(scene, claim, hold), Bucket::Held) }
}

/// Makes sure that the budgets of these namespaces are known.
pub fn budgets(scene: &Scene<'_>, namespaces: &BTreeSet<&str>) -> Result<(), Missing> {
    Missing::all(namespaces.iter().map(|namespace| scene.view.budgets_in(namespace))).map(drop)
}

/// Whether a held node gets its turn all the same: at its last chance, or if an operator asked for it.
pub fn may_start(scene: &Scene<'_>, claim: &NodeClaim, hold: &Hold) -> bool {
    matches!(hold.by, By::Work | By::Protection) && (is_last_chance(scene, claim) || scene.rules().is_asked_for(claim))
}

pub fn is_last_chance(scene: &Scene<'_>, claim: &NodeClaim) -> bool {
    last_chance(scene, claim).is_some_and(|last| last <= scene.now)
}

/// Whether only budgets hold a judged node, which allow a disruption as soon as their Pods are healthy again.
pub fn is_passing(scene: &Scene<'_>, claim: &NodeClaim, hold: &Hold) -> bool {
    let pods = scene.view.pods_on(claim.node().unwrap_or_default()).unwrap_or_default();
    let budgets =
        pods.iter().flat_map(|pod| blockers::beside(pod, &scene.view.facts.budgets).iter().filter(|budget| blockers::selects(budget, pod)));
    matches!(hold.by, By::Work | By::Protection)
        && budgets
            .map(|budget| budget.status.as_ref())
            .all(|status| status.is_some_and(|status| status.expected_pods > status.desired_healthy))
        && blockers::holding(pods.iter(), &Default::default(), |pod| volumes::local(scene, pod).ok()?, scene.now).is_none()
}

/// Whether a drain would end even if nobody lifts the hold.
pub fn drain_ends(claim: &NodeClaim, hold: &Hold) -> bool {
    hold.by == By::Work || claim.spec.grace().is_some()
}

/// The beginning of the last window in which a rotation can end before the claim's deadline; `None` if it has no
/// deadline.
fn last_chance(scene: &Scene<'_>, claim: &NodeClaim) -> Option<Time> {
    let latest = scene.rules().latest_start(claim)?;
    if scene.schedule.always_open {
        return Some(later(latest, -scene.config.cadence));
    }
    let mut last = scene.now;
    while let Some(next) = scene.schedule.next_start(last).filter(|next| *next <= latest) {
        last = next;
    }
    Some(last)
}

/// Tells that the node waits, with the remedy.
pub fn notice(scene: &Scene<'_>, claim: &NodeClaim, hold: &Hold) -> Notice {
    let (name, why) = (&claim.metadata.name, &hold.why);
    if matches!(hold.by, By::Limit | By::Failure) {
        let message =
            format!("The node of NodeClaim {name} can't be judged: {why}. It is not replaced until that changes. Other nodes go first.");
        return scene.notice(Reason::NodeUnjudged, message).on(name);
    }
    let (then, remedy) = match (claim.spec.grace(), hold.by) {
        (Some(_), _) => ("replaced", ""),
        (None, By::Work) => ("cordoned", " It goes when these Pods have ended."),
        (None, _) => {
            ("cordoned", " It is drained as soon as nothing holds it: add a replica, let the budget allow a disruption, or move the Pod.")
        }
    };
    let last = last_chance(scene, claim).filter(|last| *last > scene.now);
    let last = last.map(|last| format!("; it is {then} from {} on", to_annotation(last))).unwrap_or_default();
    let message = format!("The node of NodeClaim {name} can't be drained now: {why}. Other nodes go first{last}.{remedy}");
    scene.notice(Reason::NodeHeld, message).on(name)
}
