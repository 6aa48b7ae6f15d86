//! Karpenter's own words about a NodeClaim, and the outcome of one that is gone.

use chrono::TimeDelta;

use crate::{
    api::{events::Reason, karpenter::DRIFTED, marks::Mark, time::to_annotation},
    effect::Ended,
    rotation::{
        notice::{Notice, Regarding},
        scene::Scene,
    },
    view::{Missing, TERMINATING},
};

/// The API server keeps Events for this long. Until then, an outcome waits for Events that can't be read.
const KEPT: TimeDelta = TimeDelta::hours(1);

/// The reason in Karpenter's Event about the deletion, such as `Disrupting NodeClaim: Drifted/Replace`.
pub fn reason(scene: &Scene<'_>, mark: &Mark) -> Result<Option<String>, Missing> {
    let said = scene.view.claim_events(TERMINATING)?.get(&mark.uid);
    Ok(said.and_then(|said| said.rsplit(' ').next()?.split('/').next()).map(|reason| reason.chars().take(32).collect()))
}

/// The outcome of a NodeClaim that is gone; `None` if it isn't known yet.
pub fn of(scene: &Scene<'_>, mark: &Mark) -> Result<Option<Ended>, Missing> {
    let said = match &mark.reason {
        Some(seen) if mark.deleted.is_some() => Some(seen.clone()),
        _ => match reason(scene, mark) {
            Err(missing) if (scene.now - mark.begun.unwrap_or(mark.at)).abs() < KEPT => return scene.view.failure(missing).map(|_| None),
            said => scene.view.or_default(said)?,
        },
    };
    // Expiry leaves no Event.
    let deleted = mark.deleted.or(said.is_none().then_some(scene.now));
    Ok(Some(if mark.deadline.is_some() && deleted >= mark.deadline {
        if mark.is_in_flight() { Ended::Expired } else { Ended::Nothing }
    } else if said.as_deref().or(mark.reason.as_deref()) == Some(DRIFTED) {
        Ended::Success
    } else {
        Ended::Nothing
    }))
}

pub fn notice(scene: &Scene<'_>, name: &str, ended: Ended) -> Notice {
    match ended {
        Ended::Success => {
            let message = format!("NodeClaim {name} was rotated at {}: Karpenter replaced it", to_annotation(scene.now));
            scene.notice(Reason::RotationCompleted, message).on(name)
        }
        Ended::Expired => {
            let message = format!("NodeClaim {name} expired before Karpenter replaced it");
            Notice::new(Reason::RotationExpired, Regarding::gone(name), scene.name(), message)
        }
        Ended::Failure | Ended::Nothing => {
            let message = format!("NodeClaim {name} went for another reason than its rotation. No outcome is counted.");
            scene.notice(Reason::MarkRemoved, message).on(name)
        }
    }
}
