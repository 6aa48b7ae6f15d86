//! Whether a pool may have marks now, and how many.

use chrono::TimeDelta;

use crate::{
    api::{
        budget,
        karpenter::DRIFTED,
        keys,
        marks::{self, Marks},
        state::Due,
        time::{Time, later},
    },
    policy::Way,
    rotation::{
        scene::Scene,
        step::{Assessment, Drift, Gate},
    },
};

/// After a mark was ignored, the placeholder takes over for this long. Karpenter may only have been down.
pub const BY_PLACEHOLDER: TimeDelta = TimeDelta::hours(1);
/// In a long window, an older success says nothing about the present machine image.
const PROVEN: TimeDelta = TimeDelta::hours(6);
/// By then Karpenter has looked at a marked node.
const LOOKED: TimeDelta = TimeDelta::seconds(15);
/// New marks in one pass. Each costs about five requests.
const IN_A_PASS: usize = 50;

/// The reason why Karpenter can't replace the nodes of this pool now.
pub fn obstacle(scene: &Scene<'_>, seen: &Assessment, marks: &Marks) -> Option<&'static str> {
    if scene.settings().by != Way::Karpenter {
        Some("no policy with surge.by: Karpenter governs the pool")
    } else if marks.ignored_at.is_some_and(|at| (later(scene.now, -BY_PLACEHOLDER)..=scene.horizon()).contains(&at)) {
        Some("Karpenter doesn't answer marks")
    } else if seen.drift == Drift::Endless {
        Some("new nodes of the pool drift, too")
    } else {
        (budget(scene) == 0).then_some("the NodePool's budgets allow no drift now")
    }
}

/// The end of the time for marks: after it, a drain would begin outside the window.
pub fn until(scene: &Scene<'_>, seen: &Assessment) -> Option<Time> {
    let open = scene.schedule.open_part(scene.now)?;
    let lead = seen.derivation?.provisioning_estimate() + scene.config.cadence;
    Some(later(open.end, -lead.min((open.end - open.start) / 2))).filter(|until| scene.now < *until)
}

/// The nodes that the NodePool's own budgets let Karpenter disrupt at a time.
pub fn budget(scene: &Scene<'_>) -> usize {
    budget::allowed(&budget::of_others(scene.pool), scene.size().max(1), scene.now)
}

/// The NodeClaims without a mark that count against the budgets.
pub fn disrupted<'a>(scene: &Scene<'a>, marks: &Marks) -> Vec<&'a str> {
    let disrupted = scene.claims.iter().filter(|claim| claim.metadata.is_deleting() || claim.is("DisruptionReason"));
    disrupted
        .map(|claim| claim.metadata.name.as_str())
        .filter(|name| marks.claims.get(*name).is_none_or(|mark| mark.due == Due::Drift))
        .collect()
}

/// The number of new marks. A window begins with one node, and so does the time after a failure.
pub fn left(scene: &Scene<'_>, seen: &Assessment, marks: &Marks, has_succeeded: bool) -> usize {
    let (Some(window), Some(_)) = (seen.window, until(scene, seen)) else { return 0 };
    let stamp = |key| scene.pool.metadata.stamp(key).time().filter(|at| *at <= scene.horizon());
    let since = window.start.max(later(scene.now, -PROVEN));
    let is_proven = has_succeeded || stamp(keys::LAST_ROTATION_AT) > stamp(keys::LAST_FAILURE_AT).max(Some(since));
    let marked = marks.claims.values().filter(|mark| mark.due != Due::Drift);
    let limits = [
        if is_proven { IN_A_PASS } else { usize::from(marked.clone().all(|mark| mark.at < since)) },
        scene.settings().at_once.of(scene.size()).saturating_sub(marks.in_flight() + usize::from(scene.anchor().is_some())),
        budget(scene).saturating_sub(marked.count() + disrupted(scene, marks).len()),
        marks::MOST.saturating_sub(marks.claims.len()),
        scene.config.max_in_flight.map_or(usize::MAX, |max| max.saturating_sub(scene.in_flight)),
    ];
    limits.into_iter().min().unwrap_or_default()
}

/// Notes the marks for which placeholders launch nodes: they queue behind a node that is starting.
pub fn order(scene: &Scene<'_>, seen: &Assessment, marks: &mut Marks) {
    let lead = seen.derivation.map_or(TimeDelta::zero(), |derivation| derivation.provisioning_estimate() + scene.config.cadence * 2);
    let may_order = obstacle(scene, seen, marks).is_none()
        && until(scene, seen) > Some(later(scene.now, lead))
        && !seen.gates.iter().any(Gate::stops_karpenter);
    let queue = marks.claims.iter_mut().filter(|(name, mark)| {
        !mark.ordered
            && mark.begun.is_none()
            && scene.now - mark.at >= LOOKED
            && scene.claim(name).is_some_and(|claim| claim.is_marked() && claim.is(DRIFTED))
    });
    let queue: Vec<_> = queue.take(IN_A_PASS).collect();
    if may_order && queue.len() > marks::QUEUE && scene.claims.iter().any(|claim| !claim.is("Initialized") && !claim.metadata.is_deleting())
    {
        queue.into_iter().for_each(|(_, mark)| mark.ordered = true);
    }
}
