//! Findings that depend on the individual NodeClaims of a NodePool, or on blackouts.

use std::collections::BTreeSet;

use chrono::TimeDelta;

use super::{Code, Finding};
use crate::{
    api::{
        karpenter::{NodeClaim, NodePool},
        keys,
        safe_text::list_first,
        state::anchor,
        time::{Time, format_duration, later, to_annotation},
    },
    policy::{Settings, drift::template_warning},
    schedule::{derive::Derivation, window::Schedule},
};

/// How many NodeClaims a message lists.
const NAMED: usize = 10;

/// Returns `DearerCapacityKept` if the NodePool allows spot, but its on-demand nodes keep getting on-demand
/// replacements.
pub fn dearer_capacity_kept(pool: &NodePool, settings: &Settings, claims: &[&NodeClaim]) -> Option<Finding> {
    let rules = pool.spec.template.spec.requirements.iter().filter(|rule| rule.key == keys::CAPACITY_TYPE_LABEL);
    let allows_spot = rules.filter(|rule| rule.operator == "In").any(|rule| rule.values.iter().any(|value| value == keys::SPOT));
    if !allows_spot || !settings.requires_default {
        return None;
    }
    let is_on_demand = |claim: &&&NodeClaim| claim.metadata.label(keys::CAPACITY_TYPE_LABEL) == Some(keys::ON_DEMAND);
    // The rotation in flight may be about to record the original capacity type on its new node.
    let is_settled = |claim: &&&NodeClaim| anchor(&pool.metadata).is_none() || !claim.is_for_placeholder();
    let kept = claims.iter().filter(is_on_demand).filter(is_settled).filter(|claim| claim.original_capacity_type().is_none()).count();
    let message = format!(
        "the NodePool allows spot, but its on-demand nodes ({kept}) get on-demand replacements, which often cost three times as much: \
         set surge.matchNodeRequirements to {{required: [kubernetes.io/arch], preferred: [{}]}}. Pods that select on-demand stay on it",
        keys::ZONE_LABEL
    );
    (kept > 0).then_some(Finding::new(Code::DearerCapacityKept, message))
}

/// Returns `AllOptedOut` if all `due` NodeClaims are in `opted_out`: their Nodes have `karpenter.sh/do-not-disrupt`.
pub fn all_opted_out(pool: &NodePool, settings: &Settings, due: usize, opted_out: &BTreeSet<String>) -> Option<Finding> {
    if due == 0 || opted_out.len() < due {
        return None;
    }
    let (key, in_template) = (keys::DO_NOT_DISRUPT, &pool.spec.template.metadata.annotations);
    let where_from = if in_template.get(key).map(String::as_str) == Some("true") {
        format!(
            "the NodePool's template adds the annotation to every Node: remove it there and from the Nodes. {}",
            template_warning(pool, settings)
        )
    } else {
        "remove the annotation from the Nodes that can be replaced".into()
    };
    let names = list_first(opted_out, NAMED);
    let message = format!(
        "all due NodeClaims ({due}) have a Node with {key}: \"true\", so they will expire instead of being rotated: {names}; \
         {where_from}"
    );
    Some(Finding::new(Code::AllOptedOut, message))
}

/// Returns `BlackoutCutsChances` if a blackout is so long that every node expires in it. `nodes` is their number, if
/// known.
pub fn blackout_outlasts_nodes(
    pool: &NodePool,
    schedule: &Schedule,
    settings: &Settings,
    now: Time,
    derivation: &Derivation,
    nodes: Option<usize>,
) -> Option<Finding> {
    let lifetime = derivation.expire_after?;
    let gap = schedule.outlasting_gap(now, lifetime - derivation.t_rot)?;
    let days = |span: TimeDelta| (span.num_hours() + 23) / 24;
    let [first, last] = [gap.days.0, gap.days.1].map(|day| day.format("%-d %B"));
    let nodes = match nodes {
        Some(1) => "The node of this NodePool expires".to_owned(),
        Some(count) => format!("All {count} nodes of this NodePool expire"),
        None => "All nodes expire".to_owned(),
    };
    let longest = pool.spec.template.spec.longest_life().unwrap_or(TimeDelta::MAX);
    let advice = match schedule.life_over(&gap, settings.min_rotation_chances).map(|life| life + derivation.t_rot) {
        Some(needed) if needed > longest => {
            format!(
                "EKS Auto Mode limits expireAfter to {}: shorten the blackout, or exclude a day that has a window.",
                format_duration(longest)
            )
        }
        Some(needed) => {
            let life = format_duration(TimeDelta::days(days(needed)).min(longest));
            format!("expireAfter: {life} avoids it. {}.", template_warning(pool, settings))
        }
        None => "Shorten the blackout.".to_owned(),
    };
    let (life, closed) = (days(lifetime), days(gap.to - gap.from));
    let message = format!("{nodes} between {first} and {last}: they live {life} days, and no window opens for {closed} days. {advice}");
    Some(Finding::new(Code::BlackoutCutsChances, message))
}

/// Returns `BlackoutCutsChances` if blackouts leave any NodeClaim fewer than `k` windows. `claims` has the names of
/// those that expire, with their latest starts (deadline - `t_rot`).
pub fn blackout_cuts_chances<'a>(
    schedule: &Schedule,
    k: i64,
    now: Time,
    cadence: TimeDelta,
    claims: impl IntoIterator<Item = (&'a str, Time)>,
) -> Option<Finding> {
    let cut = claims
        .into_iter()
        .filter_map(|(claim, latest)| Some((latest, claim, windows_left_by_blackouts(schedule, k, now, latest, cadence)?)));
    let mut cut: Vec<(Time, &str, (i64, i64))> = cut.collect();
    cut.sort_unstable();
    let number = cut.len();
    let names = cut.into_iter().map(|(latest, claim, (left, regular))| {
        format!("{claim} has {left} of {regular} windows left to start by {}", to_annotation(latest))
    });
    let names = list_first(names, NAMED);
    let message =
        format!("blackouts leave {number} NodeClaims fewer than {k} windows: {names}; open a window before the blackout, or shorten it");
    (number > 0).then(|| Finding::new(Code::BlackoutCutsChances, message))
}

/// Returns `BlackoutCutsChances` if a node created at the worst moment would get fewer than `minRotationChances`
/// windows in its whole life. It is used when the NodeClaims aren't known.
pub fn blackout_cuts_lives(
    pool: &NodePool,
    schedule: &Schedule,
    settings: &Settings,
    now: Time,
    cadence: TimeDelta,
    derivation: &Derivation,
) -> Option<Finding> {
    let life = derivation.expire_after? - derivation.t_rot;
    if schedule.blackouts.is_empty() || life <= TimeDelta::zero() {
        return None;
    }
    if let Some(finding) = blackout_outlasts_nodes(pool, schedule, settings, now, derivation, None) {
        return Some(finding);
    }
    let k = settings.min_rotation_chances;
    let chances = |created: Time| {
        let latest = later(created, life);
        windows_left_by_blackouts(schedule, k, created, latest, cadence).map(|(left, regular)| (left, created, latest, regular))
    };
    let (left, created, latest, regular) = schedule.worst_creation_times(now).filter_map(chances).min()?;
    let [created, latest] = [created, latest].map(to_annotation);
    let advice = "end the blackout sooner, or exclude a day that has a window";
    let message = format!(
        "a blackout leaves nodes fewer than {k} windows: a node created at {created} has {left} of {regular} windows until its latest \
         start at {latest}; {advice}"
    );
    Some(Finding::new(Code::BlackoutCutsChances, message))
}

/// Returns the number of windows until `latest` with and without blackouts, but only if blackouts reduce it, and to
/// fewer than `k`.
fn windows_left_by_blackouts(schedule: &Schedule, k: i64, now: Time, latest: Time, cadence: TimeDelta) -> Option<(i64, i64)> {
    let (left, regular) = (schedule.chances(now, latest, cadence)?, schedule.regular_chances(now, latest, cadence));
    (left < k && left < regular).then_some((left, regular))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{api::time::parse_annotation, policy::read, schedule::derive::Lifetime};

    fn at(text: &str) -> Time {
        parse_annotation(text).unwrap()
    }

    /// Wed and Sat 02:00-06:00 UTC, closed over the holidays.
    fn schedule(now: Time) -> Schedule {
        let settings = read::policy(&json!({"spec": {
            "nodePoolSelector": {},
            "maintenanceWindows": [{"timezone": "UTC", "days": ["Wed", "Sat"], "start": "02:00", "end": "06:00"}],
            "blackouts": [{"timezone": "UTC", "from": "2026-12-19", "to": "2027-01-04"}],
        }}))
        .settings;
        Schedule::of(&settings.windows, now).with_blackouts(&settings.blackouts, now)
    }

    fn cut(now: &str, claims: &[(&str, &str)]) -> Option<String> {
        let claims = claims.iter().map(|(claim, latest)| (*claim, at(latest)));
        blackout_cuts_chances(&schedule(at(now)), 2, at(now), TimeDelta::minutes(1), claims).map(|finding| finding.message)
    }

    #[test]
    fn claims_without_k_chances_are_named_the_most_urgent_first() {
        let claims = [("late", "2027-01-09T00:00:00Z"), ("early", "2026-12-20T00:00:00Z"), ("fine", "2027-01-13T03:00:00Z")];
        assert_eq!(
            cut("2026-12-17T00:00:00Z", &claims).unwrap(),
            "blackouts leave 2 NodeClaims fewer than 2 windows: early has 0 of 1 windows left to start by \
             2026-12-20T00:00:00Z, late has 1 of 6 windows left to start by 2027-01-09T00:00:00Z; open a window before the \
             blackout, or shorten it"
        );
        // Two weeks earlier there are chances enough.
        assert_eq!(cut("2026-12-03T00:00:00Z", &claims), None);
    }

    #[test]
    fn chances_that_went_by_are_not_the_blackouts_doing() {
        assert_eq!(cut("2026-12-17T00:00:00Z", &[("gone", "2026-12-18T00:00:00Z"), ("overdue", "2026-12-01T00:00:00Z")]), None);
    }

    #[test]
    fn a_life_too_short_for_the_blackout_is_reported_for_the_worst_creation_time() {
        let text = |now: &str, days| {
            let (schedule, settings) = (schedule(at(now)), read::policy(&json!({})).settings);
            let lifetime = Lifetime { expire_after: Some(TimeDelta::days(days)), grace: Some(TimeDelta::hours(1)) };
            let derivation = Derivation::of(&settings, &schedule, lifetime, TimeDelta::minutes(1));
            blackout_cuts_lives(&NodePool::default(), &schedule, &settings, at(now), TimeDelta::minutes(1), &derivation)
                .map(|finding| finding.message)
        };
        let outlasted = "All nodes expire between 19 December and 4 January: they live 14 days, and no window opens for 21 days. \
                         expireAfter: 600h avoids it.";
        let outlasted = format!("{outlasted} {}.", template_warning(&NodePool::default(), &Settings::default()));
        assert_eq!(text("2026-10-01T00:00:00Z", 14).unwrap(), outlasted);
        assert_eq!(text("2026-12-17T00:00:00Z", 14).unwrap(), outlasted);
        // Of Dec 12 one needs the windows of Dec 16 and Jan 6, which is 24 days and 20 hours later.
        assert_eq!(
            text("2026-10-01T00:00:00Z", 24).unwrap(),
            "a blackout leaves nodes fewer than 2 windows: a node created at 2026-12-12T06:00:00Z has 1 of 6 windows until its latest \
             start at 2027-01-05T04:41:00Z; end the blackout sooner, or exclude a day that has a window"
        );
        // 600h, as advised.
        assert_eq!(text("2026-10-01T00:00:00Z", 25), None);
        // A node that comes after it has all its windows.
        assert_eq!(text("2027-01-05T00:00:00Z", 14), None);
    }

    #[test]
    fn only_ten_are_named() {
        let names: Vec<String> = (10..22).map(|number| format!("c{number}")).collect();
        let message = all_opted_out(&NodePool::default(), &Settings::default(), 12, &names.into_iter().collect()).unwrap().message;
        assert_eq!(
            message,
            "all due NodeClaims (12) have a Node with karpenter.sh/do-not-disrupt: \"true\", so they will expire instead of being \
             rotated: c10, c11, c12, c13, c14, c15, c16, c17, c18, c19, and 2 more; remove the annotation from the Nodes that can be \
             replaced"
        );
    }

    #[test]
    fn all_opted_out_means_all_that_are_due() {
        let template = json!({"spec": {"template": {"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}}}});
        let pool: NodePool = serde_json::from_value(template).unwrap();
        let one = BTreeSet::from(["c1".to_owned()]);
        let settings = Settings::default();
        let message = all_opted_out(&pool, &settings, 1, &one).unwrap().message;
        assert!(message.ends_with(&format!("to every Node: remove it there and from the Nodes. {}", template_warning(&pool, &settings))));
        assert_eq!((all_opted_out(&pool, &settings, 2, &one), all_opted_out(&pool, &settings, 0, &BTreeSet::new())), (None, None));
    }
}
