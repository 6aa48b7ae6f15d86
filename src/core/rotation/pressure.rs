//! Whether the due nodes can wait for later windows. Every stop that others can cause yields to this, or it would let
//! nodes expire.

use chrono::TimeDelta;

use super::context::PoolContext;
use crate::{
    api::time::{Time, later},
    policy::Way,
    schedule::{derive::Derivation, window::Occurrence},
};

/// If the windows never close, this much time stands for the present one.
const PRESENT: TimeDelta = TimeDelta::hours(1);

pub fn is_queue_at_risk(context: &PoolContext<'_>, derivation: &Derivation) -> bool {
    excess(context, derivation) > 0
}

/// The due nodes that the windows after the present one couldn't take before their deadlines. Nodes in flight count
/// until they drain, so that the answer holds for a whole rotation.
pub fn excess(context: &PoolContext<'_>, derivation: &Derivation) -> usize {
    let latest_starts = latest_starts(context);
    let mut windows = later_windows(context).peekable();
    let by = context.settings().by;
    let mut earlier_starts = 0;
    let mut excess = 0;
    for (queued, latest) in (1_usize..).zip(&latest_starts) {
        while let Some(over) = windows.next_if(|window| window.end <= *latest && earlier_starts < latest_starts.len()) {
            earlier_starts += starts_in(context, derivation, by, over.end - over.start);
        }
        let open = windows.peek().map_or(TimeDelta::zero(), |window| *latest - window.start);
        excess = excess.max(queued.saturating_sub(earlier_starts + starts_in(context, derivation, by, open)));
    }
    excess
}

/// The due nodes at their last chance that the placeholder alone couldn't replace in the rest of the present window.
pub fn beyond_placeholder(context: &PoolContext<'_>, derivation: &Derivation) -> usize {
    let next = later_windows(context).next().map(|window| window.start);
    let queued = latest_starts(context).into_iter().filter(|latest| next.is_none_or(|next| *latest < next)).count();
    let open = context.schedule.open_part(context.now).map_or(TimeDelta::zero(), |open| open.end - context.now);
    queued.saturating_sub(starts_in(context, derivation, Way::Placeholder, open))
}

/// The earliest first.
fn latest_starts(context: &PoolContext<'_>) -> Vec<Time> {
    let Some(census) = &context.census else { return Vec::new() };
    let rules = context.rules();
    let due = census.triggered.difference(&census.opted_out).filter_map(|name| context.claim(name));
    let staying = due.filter(|claim| !claim.metadata.is_deleting());
    let mut starts: Vec<Time> = staying.filter_map(|claim| rules.latest_start(claim)).collect();
    starts.sort();
    starts
}

fn later_windows<'a>(context: &PoolContext<'a>) -> impl Iterator<Item = Occurrence> + 'a {
    let schedule = context.schedule;
    let from = match schedule.open_at(context.now) {
        Some(_) if schedule.always_open => later(context.now, PRESENT),
        Some(window) => window.end,
        None => context.now,
    };
    let windows = schedule.occurrences.iter().filter(move |window| from < window.end);
    let parts = windows.flat_map(|window| schedule.blackouts.left_of(*window)).filter(move |part| from < part.end);
    parts.map(move |part| Occurrence { start: part.start.max(from), ..part })
}

/// The starts in this much open time, if every pass is late and no moved Pod comes back.
fn starts_in(context: &PoolContext<'_>, derivation: &Derivation, by: Way, open: TimeDelta) -> usize {
    if open <= TimeDelta::zero() {
        return 0;
    }
    let settings = context.settings();
    let pause = settings.cooldown_after.max(settings.settle_timeout);
    let round = derivation.t_rot_est + pause + context.config.cadence * 4;
    let rounds = open.num_seconds() / round.num_seconds().max(1);
    let starts = match by {
        Way::Placeholder => rounds + 1,
        Way::Karpenter => (1 + (rounds - 1).max(0) * derivation.at_once).min(derivation.starts_in(open, settings)),
    };
    usize::try_from(starts).unwrap_or_default()
}
