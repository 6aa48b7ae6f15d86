//! Describes when the nodes of a NodePool expire and are replaced, for `check` and `plan`.

use chrono::TimeDelta;
use noderotation_core::{api::time::duration_in_words, schedule::derive::Derivation};

use super::screen::counted;

/// Returns sentences that state the nodes' lifetime, the age at which they are replaced, and how many fit in a window.
pub(super) fn describe(derivation: &Derivation, is_always_open: bool) -> String {
    let life =
        derivation.expire_after.map_or("Nodes never expire".into(), |life| format!("Nodes expire after {}", duration_in_words(life)));
    let Some(age) = derivation.age_threshold else { return format!("{life}, and are not replaced because of their age.") };
    if age <= TimeDelta::zero() {
        return format!("{life}, which is too soon for these windows.");
    }
    let pace = match derivation.usual_capacity {
        _ if is_always_open => format!("They are replaced up to {} at a time.", derivation.at_once),
        Some(usual) => format!("About {usual} nodes fit in one window, or {} on a daylight saving time change.", derivation.capacity),
        None => format!("One window can replace about {}.", counted(derivation.capacity.try_into().unwrap_or_default(), "node", "nodes")),
    };
    let is_unlimited = derivation.expire_after.is_none() && derivation.max_age.is_none();
    let oldest = derivation.period.filter(|_| is_unlimited).map(|period| {
        format!(
            " A node can be {} old before a window opens, or older if it has to queue. Set maxAge to limit its age.",
            duration_in_words(age + period)
        )
    });
    format!("{life}, and are replaced after {}. {pace}{}", duration_in_words(age), oldest.unwrap_or_default())
}
