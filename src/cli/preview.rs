//! Decides the next pass for a command that only shows it. The command's own limits are no problem of the cluster.

use noderotation_core::{
    api::safe_text::list_first,
    rotation::{context::Config, decide::schedules, step::Action},
    view::{Unread, View},
};

use crate::{
    cluster::Cluster,
    pass::{Look, decide_for},
};

/// The maximum number of NodePools that a sentence lists.
const NAMED: usize = 5;

/// Decides what a pass would do. NodePools that aren't selected only matter for the limits of the cluster.
pub(super) async fn decide(cluster: &impl Cluster, view: View, config: &Config, is_selected: impl Fn(&str) -> bool + Sync) -> Look {
    let schedules = schedules(&view, cluster.now());
    let mut look = decide_for(cluster, view, config, &schedules, &is_selected, &[]).await;
    // Later reads of the command have limits of their own, and can try these again.
    look.view.facts.failed.retain(|_, why| !matches!(why, Unread::Postponed(_)));
    let postponed = look.decision.steps.values_mut().filter(|step| step.assessment.postponed_for.is_some());
    for step in postponed {
        if step.is_standstill {
            step.error = None;
        }
        step.action = Action::Undecided;
        step.detail = "not checked".into();
    }
    look
}

/// Returns the sentence about what the command has not checked because of its limits, if there is anything.
pub(super) fn describe_unchecked(Look { view, decision, .. }: &Look) -> Option<String> {
    let limited = Vec::from_iter(decision.steps.iter().filter_map(|(pool, step)| Some((pool, step.assessment.limit_reached.as_ref()?))));
    let (what, limit) = match limited.first() {
        Some((_, limit)) => (format!("some nodes of {}", list_first(limited.iter().map(|(pool, _)| pool), NAMED)), (*limit).clone()),
        None => ("some nodes".into(), view.facts.failed.values().find(|why| matches!(why, Unread::Postponed(_)))?.to_string()),
    };
    let advice = if decision.steps.len() > 1 { " Name one NodePool to check it alone." } else { "" };
    Some(format!("Not checked by this command: {what}, because {limit}.{advice}"))
}
