//! Describes when and why nodes are replaced, for the screens that show a forecast.

use std::mem::discriminant;

use noderotation_core::{
    api::{
        budget::NO_DRIFT,
        keys,
        safe_text::one_line,
        state::Due,
        time::{Time, duration_in_words, later, to_annotation},
    },
    rotation::{
        blocker::Blocker,
        blocker_table::BlockerKind,
        report::{
            estimate::{DespiteHalt, Estimate, Fate, LastResort, NodeEstimate, Obstacle},
            incident::unfreeze_command,
        },
    },
    view::Unread,
};

use crate::{
    cli::{
        calendar::Calendar,
        preview,
        screen::{Screen, Styled, Tone, counted},
    },
    kube::lease::LastPass,
    pass::Look,
};

/// Returns the name of the Node, or that of its NodeClaim if it has no Node.
pub(crate) fn display_name(node: &NodeEstimate) -> &str {
    node.node.as_ref().unwrap_or(&node.claim)
}

/// Returns the table cell that says when a node is replaced or expires.
pub(crate) fn replacement_time(node: &NodeEstimate, calendar: Calendar) -> Styled {
    match node.fate {
        Fate::Leaving if node.hangs_on().is_some() => Styled("its drain is blocked".into(), Tone::Bad),
        Fate::Leaving => Styled("now".into(), Tone::Good),
        Fate::Replaced(at) if node.awaits_settling() => Styled::plain(format!("by {}", calendar.date_time(at))),
        Fate::Replaced(at) => Styled::plain(format!("{}, about {}", calendar.day(at), calendar.time_of_day(at))),
        Fate::LastChance(at) if node.forced_after().is_some() => Styled(format!("{}, by force", calendar.day(at)), Tone::Warning),
        Fate::LastChance(at) => Styled(format!("{} at the latest", calendar.day(at)), Tone::Warning),
        Fate::Drifts => Styled("at any hour".into(), Tone::Warning),
        Fate::Expires(at) => Styled(format!("expires {}", calendar.date_time(at)), Tone::Bad),
        Fate::Waits => Styled(node.deadline.map_or("unknown".into(), |at| format!("may expire {}", calendar.date_time(at))), Tone::Warning),
        Fate::Stays => Styled::plain("never"),
    }
}

/// Returns when a node is replaced or expires, as the rest of a sentence that starts with the node. Times are in RFC 3339.
pub(crate) fn outlook(node: &NodeEstimate, now: Time) -> String {
    outlook_with(node, now, to_annotation)
}

/// The same with times in another format.
pub(crate) fn outlook_with(node: &NodeEstimate, now: Time, format_time: impl Fn(Time) -> String) -> String {
    let ignores_requests = node.last_resort() == Some(LastResort::OnlyBeforeExpiration);
    let is_requested = matches!(node.due, Some((Due::Asked, _))) && !ignores_requests;
    let when = |at: Time| if at <= now { "now".into() } else { format!("on {}", format_time(at)) };
    match node.fate {
        Fate::Leaving => "is being replaced".into(),
        Fate::LastChance(at) if let Some(wait) = node.forced_after() => {
            format!("will be replaced by force {}, after its drain has waited {}", when(later(at.max(now), wait)), duration_in_words(wait))
        }
        // Many holds only end at the node's last moment, which may be hours after its last window has opened.
        Fate::LastChance(at) if !is_requested && now < at => format!("will be replaced anyway from {}", format_time(at)),
        Fate::LastChance(_) if !is_requested => "will be replaced before it expires".into(),
        Fate::Replaced(at) if node.awaits_settling() => format!("will be replaced by {}", format_time(at)),
        Fate::Replaced(at) | Fate::LastChance(at) => format!("will be replaced {}", when(at)),
        Fate::Drifts => "has drifted, so Karpenter replaces it at any hour".into(),
        Fate::Expires(at) => format!("will expire on {}", format_time(at)),
        Fate::Waits if let Some(at) = node.deadline => format!("may expire on {}", format_time(at)),
        Fate::Waits | Fate::Stays => "can't be replaced for now".into(),
    }
}

/// Returns the rest of a sentence about a requested node that only a freeze keeps from being replaced.
pub(crate) fn after_freeze(look: &Look, pool: &str, node: &NodeEstimate) -> Option<String> {
    let is_frozen = look.decision.steps.get(pool)?.assessment.gates.iter().any(|gate| gate.kind == BlockerKind::Frozen);
    let could_start = match &node.obstacle {
        Some(Obstacle::Gate(gate)) => gate.kind == BlockerKind::Frozen,
        Some(Obstacle::Held(held)) => held.last_resort.can_drain() && held.last_resort != LastResort::OnlyBeforeExpiration,
        Some(_) | None => false,
    };
    if !is_frozen || !could_start || node.fate.start().is_some() {
        return None;
    }
    Some(format!("starts its rotation after `{}`", unfreeze_command(look.view.pools.get(pool)?)))
}

/// Returns the node's obstacle, unless that is the routine wait after each drain.
pub(crate) fn shown_obstacle(node: &NodeEstimate) -> Option<&Obstacle> {
    if node.awaits_settling() { None } else { node.obstacle.as_ref() }
}

/// Returns a phrase that says what blocks a node's replacement, or else why the node is or isn't due.
pub(crate) fn explain(node: &NodeEstimate, calendar: Calendar) -> String {
    let reason = node.due.map(|(due, _)| if due == Due::Blackout { "before a blackout".into() } else { due.to_string() });
    match (shown_obstacle(node), node.fate, reason) {
        (Some(obstacle), ..) => describe_obstacle(obstacle, calendar),
        (None, Fate::Drifts, _) => "drifted, and no policy restricts drift".into(),
        (None, Fate::Leaving, reason) => reason.unwrap_or("being deleted".into()),
        (None, Fate::Replaced(_), Some(reason)) if !node.is_checked => format!("{reason}, unless it is held"),
        (None, _, Some(reason)) => reason,
        (None, _, None) if node.node.is_none() => "its Node has not registered yet".into(),
        (None, _, None) => "not due for replacement".into(),
    }
}

/// Returns a phrase that says how an obstacle keeps a node from being replaced.
fn describe_obstacle(obstacle: &Obstacle, calendar: Calendar) -> String {
    match obstacle {
        Obstacle::NoPolicy => "no policy selects the NodePool".into(),
        Obstacle::Protected => format!("protected by {} on the Node", keys::DO_NOT_DISRUPT),
        Obstacle::Held(held) => format!("held: {}", calendar.localize_timestamps(held.why.trim_end_matches('.'))),
        Obstacle::Gate(Blocker { finding: Some(code), .. }) => format!("the fatal finding {} blocks all rotations", code.name()),
        Obstacle::Gate(gate) => calendar.localize_timestamps(gate.detail.trim_end_matches('.')),
        Obstacle::NotEvaluated(error) => {
            format!("its NodePool can't be evaluated: {}", calendar.localize_timestamps(error.trim_end_matches('.')))
        }
        Obstacle::NeedsRepair(why) => calendar.localize_timestamps(why.trim_end_matches('.')),
        Obstacle::NotReady => "not Ready".into(),
        Obstacle::NoWindow => "no window opens in time".into(),
        Obstacle::NoPlace => "the windows are too short to replace all nodes".into(),
        Obstacle::KeptByBudget => format!(
            "drifted, but kept by expireAfter: Never and a NodePool disruption budget of 0 (with replaceDrifted, adding the budget \
             {NO_DRIFT} replaces such nodes in the windows)"
        ),
    }
}

/// Returns one sentence for each kind of problem among these nodes, with the date and cause of its first node.
pub(crate) fn summarize_problems<'a>(nodes: impl IntoIterator<Item = &'a NodeEstimate>, calendar: Calendar) -> Vec<Styled> {
    let mut groups: Vec<(&NodeEstimate, usize)> = Vec::new();
    let kind = |node: &NodeEstimate| (discriminant(&node.fate), node.obstacle.as_ref().map(discriminant), node.despite_halt);
    for node in nodes {
        match groups.iter_mut().find(|(first, _)| kind(first) == kind(node)) {
            Some((_, count)) => *count += 1,
            None => groups.push((node, 1)),
        }
    }
    groups.into_iter().filter_map(|(first, count)| describe_problem(first, count, calendar)).collect()
}

/// Describes `count` nodes that have the same problem as `first`. Returns `None` if `first` has no problem.
fn describe_problem(first: &NodeEstimate, count: usize, calendar: Calendar) -> Option<Styled> {
    let why = explain(first, calendar);
    let which = if count == 1 { "" } else { ", the first" };
    Some(match first.fate {
        Fate::Leaving if first.hangs_on().is_some() => {
            Styled(format!("{}: {why}", counted(count, "drain is blocked", "drains are blocked")), Tone::Bad)
        }
        Fate::Replaced(at) if first.despite_halt == Some(DespiteHalt::Failing) => {
            let nodes = counted(count, "failing node", "failing nodes");
            Styled(format!("the halted NodePool retries {nodes}{which} on {}", calendar.date_time(at)), Tone::Warning)
        }
        Fate::Replaced(at) if first.is_retry_of_halt() => {
            Styled(format!("the halted NodePool tries {} as a canary on {}", display_name(first), calendar.date_time(at)), Tone::Warning)
        }
        Fate::Leaving | Fate::Replaced(_) => return None,
        Fate::Stays if first.due.is_none() && first.obstacle != Some(Obstacle::KeptByBudget) => return None,
        Fate::Stays => Styled(format!("{}: {why}", counted(count, "node is not replaced", "nodes are not replaced")), Tone::Warning),
        Fate::Waits if let Some(at) = first.deadline => {
            Styled(format!("{} may expire{which} on {}: {why}", counted(count, "node", "nodes"), calendar.date_time(at)), Tone::Warning)
        }
        Fate::Waits => Styled(format!("{}: {why}", counted(count, "node is waiting", "nodes are waiting")), Tone::Warning),
        Fate::Drifts => {
            Styled(format!("Karpenter replaces {} at any hour", counted(count, "drifted node", "drifted nodes")), Tone::Warning)
        }
        Fate::LastChance(at) => {
            let how = if first.forced_after().is_some() { "by force" } else { "at the latest" };
            Styled(
                format!("{}{which} on {} {how}: {why}", counted(count, "node is replaced", "nodes are replaced"), calendar.day(at)),
                Tone::Warning,
            )
        }
        Fate::Expires(at) => {
            Styled(format!("{}{which} on {}: {why}", counted(count, "node expires", "nodes expire"), calendar.date_time(at)), Tone::Bad)
        }
    })
}

/// Returns the headline that says how many nodes will expire. Nodes without a policy are counted separately, because
/// that may be intended.
pub(crate) fn summarize_expirations<'a>(estimates: impl IntoIterator<Item = &'a Estimate>, calendar: Calendar) -> Styled {
    let nodes: Vec<&NodeEstimate> = estimates.into_iter().flat_map(|forecast| &forecast.nodes).collect();
    let (alone, governed): (Vec<&NodeEstimate>, Vec<&NodeEstimate>) =
        nodes.iter().partition(|node| node.obstacle == Some(Obstacle::NoPolicy));
    let expiring = governed.iter().filter(|node| matches!(node.fate, Fate::Expires(_))).count();
    let may_expire = |node: &&&NodeEstimate| node.fate == Fate::Waits || node.despite_halt == Some(DespiteHalt::LastChance);
    let waiting = governed.iter().filter(may_expire).filter(|node| node.deadline.is_some()).count();
    let all = counted(governed.len(), "node", "nodes");
    let Styled(mut answer, tone) = match (expiring, waiting) {
        _ if nodes.is_empty() => return Styled::plain("There are no nodes."),
        _ if governed.is_empty() => return Styled("No node has a policy.".into(), Tone::Warning),
        (0, 0) if alone.is_empty() => Styled("No node will expire.".into(), Tone::Good),
        (0, 0) => Styled("No node with a policy will expire.".into(), Tone::Good),
        (0, _) => Styled(format!("{waiting} of {all} may expire, because rotations are blocked."), Tone::Warning),
        _ => Styled(format!("Karpenter will expire {expiring} of {all}."), Tone::Bad),
    };
    let forced = Vec::from_iter(governed.iter().filter(|node| node.forced_after().is_some()).filter_map(|node| node.fate.start()));
    let lost = alone.iter().filter(|node| matches!(node.fate, Fate::Expires(_))).count();
    if let Some(first) = forced.iter().min() {
        let nodes = counted(forced.len(), "held node is drained by force", "held nodes are drained by force, the first");
        answer += &format!(" {nodes} on {}.", calendar.day(*first));
    }
    answer.extend((!alone.is_empty()).then(|| format!(" {} no policy", counted(alone.len(), "other node has", "other nodes have"))));
    answer.extend((!alone.is_empty()).then(|| if lost > 0 { format!(", and Karpenter will expire {lost} of these.") } else { ".".into() }));
    Styled(answer, if forced.len() + lost > 0 { tone.max(Tone::Warning) } else { tone })
}

/// Counts the nodes that are forecast to be replaced although their Pods weren't read, and so may still block the
/// drain.
pub(crate) fn count_unchecked<'a>(estimates: impl IntoIterator<Item = &'a Estimate>) -> usize {
    let nodes = estimates.into_iter().flat_map(|forecast| &forecast.nodes);
    nodes.filter(|node| matches!(node.fate, Fate::Replaced(_)) && !node.is_checked).count()
}

/// Returns one line for each loss that holds one of these nodes, after the name of the node.
pub(crate) fn list_losses<'a>(nodes: impl IntoIterator<Item = &'a NodeEstimate>, calendar: Calendar) -> Vec<String> {
    let of_node = |node: &'a NodeEstimate| {
        node.losses(calendar.now).iter().map(move |loss| format!("{}: {}", display_name(node), calendar.localize_timestamps(loss)))
    };
    nodes.into_iter().flat_map(of_node).collect()
}

/// Renders these lines of [`list_losses`] below a table.
pub(crate) fn render_losses(losses: Vec<String>, screen: Screen) -> String {
    if losses.is_empty() || !screen.headers {
        return String::new();
    }
    let heading = Styled("These nodes are held, because a drain would lose something:".into(), Tone::Warning);
    format!("\n{}", screen.lines(&Vec::from_iter([heading].into_iter().chain(losses.into_iter().map(Styled::plain)))))
}

/// Returns a warning if this command, or the last pass that tried it, could not list the local volumes.
pub(crate) fn unlisted_volumes_warning(look: &Look, last: Option<&LastPass>) -> Option<String> {
    if let Some(why) = last.and_then(|last| last.volumes_unlisted.as_deref()) {
        return Some(format!("A drain may destroy a local volume that no Pod uses. When a pass last checked, {}.", one_line(why)));
    }
    let why = look.view.local_volumes().ok()?.why_unlisted.as_ref()?;
    Some(format!("This command has not checked for local volumes that no Pod uses, because {why}."))
}

/// Returns a warning if a request has failed or was left out, because the objects that it would have listed may hold a node.
pub(crate) fn incomplete_warning(look: &Look) -> Option<String> {
    match look.view.facts.failed.iter().find(|(_, why)| matches!(why, Unread::Failed(_))) {
        Some((need, why)) => Some(format!("This answer is incomplete, because {need} can't be read: {why}.")),
        None => preview::describe_unchecked(look),
    }
}
