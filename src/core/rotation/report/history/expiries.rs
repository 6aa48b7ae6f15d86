//! Counts the nodes that Karpenter expires. Its `pkg/controllers/nodeclaim/expiration/controller.go` emits no Event, and
//! the NodeClaim may be gone before the next pass. So passes record the nearest deadlines, and the write that removes a
//! name from that record also counts it.

use std::collections::BTreeMap;

use chrono::{NaiveTime, TimeDelta};

use super::nodes;
use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        state::State,
        time::{Time, later, to_annotation},
    },
    rotation::{
        context::PoolContext,
        notice::{Notice, Regarding},
    },
    stored::history::{History, NodeOutcome},
};

/// Deadlines are recorded until the end of tomorrow, so that time alone changes the record only once a day.
const AHEAD: TimeDelta = TimeDelta::days(2);
/// The size limit of the recorded deadlines, which is enough for about 300 nodes with short names.
const BYTES: usize = 12 * 1024;
/// The size of an entry without its name.
const ENTRY: usize = r#""":"2030-01-01T00:00:00Z","#.len();
/// How many passes after its deadline a NodeClaim can still be recorded. It may outlive its deadline by a moment, and
/// the outcome of its rotation takes a pass.
const PASSES_LATE: i32 = 2;

/// What has happened to a NodeClaim whose deadline was recorded.
enum DeadlineOutcome {
    /// The outcome is not known yet.
    Open,
    Expired,
    /// It disappeared while no pass ran, and its deadline is over.
    Unseen,
    /// It was removed for a reason other than expiration.
    WentEarlier,
}

/// Counts the recorded NodeClaims that have expired, records the next deadlines, and returns an Event for each
/// expiration. `last_look` is the time of the previous pass, or `None` after missed passes.
pub(super) fn count_expirations(context: &PoolContext<'_>, history: &mut History, last_look: Option<Time>) -> Vec<Notice> {
    let mut events = Vec::new();
    let mut open = BTreeMap::new();
    for (name, deadline) in std::mem::take(&mut history.deadlines) {
        match deadline_outcome(context, &name, deadline, last_look) {
            DeadlineOutcome::Open => drop(open.insert(name, deadline)),
            DeadlineOutcome::Expired => {
                history.current.expired.add(&name, deadline);
                nodes::record_expiration(context, history, &name, deadline);
                events.push(expiration_event(context, &name, deadline));
            }
            DeadlineOutcome::Unseen => {
                history.current.unseen.add(&name, deadline);
                let entry = history.node_entry(&name, deadline);
                entry.outcome.get_or_insert(NodeOutcome::Unseen);
            }
            DeadlineOutcome::WentEarlier => {}
        }
    }
    history.deadlines = nearest_deadlines(context, open);
    events
}

/// Determines whether a NodeClaim with a recorded deadline has expired.
fn deadline_outcome(context: &PoolContext<'_>, name: &str, deadline: Time, last_look: Option<Time>) -> DeadlineOutcome {
    if let Some(claim) = context.claim(name) {
        return match claim.metadata.deletion_timestamp {
            None => DeadlineOutcome::Open,
            Some(deleted) if deadline <= deleted && State::of(&claim.metadata) != State::Draining => DeadlineOutcome::Expired,
            Some(_) => DeadlineOutcome::WentEarlier,
        };
    }
    if context.view.why_unreadable("NodeClaim", name).is_some() {
        return DeadlineOutcome::Open;
    }
    if context.now < deadline {
        return DeadlineOutcome::WentEarlier;
    }
    // If the rotation succeeded, the write that counts it removes the name.
    if context.is_in_flight(name) {
        return DeadlineOutcome::Open;
    }
    let just_after = later(deadline, context.config.cadence * PASSES_LATE + TimeDelta::minutes(1));
    match last_look {
        None => DeadlineOutcome::Unseen,
        Some(last) if last <= just_after => DeadlineOutcome::Expired,
        // The previous pass would have handled it, so the record is outdated, for example restored from a backup.
        Some(_) => DeadlineOutcome::WentEarlier,
    }
}

/// Adds the upcoming deadlines to the undecided ones in `all`, and returns the earliest that fit the size limit.
fn nearest_deadlines(context: &PoolContext<'_>, mut all: BTreeMap<String, Time>) -> BTreeMap<String, Time> {
    let horizon = later(context.now.date_naive().and_time(NaiveTime::MIN).and_utc(), AHEAD);
    let near = |claim: &&NodeClaim| {
        let deadline = claim.deadline().filter(|deadline| *deadline < horizon && !claim.metadata.is_deleting())?;
        Some((claim.metadata.name.clone(), deadline))
    };
    // The census knows the first deadline, so most passes need not look at any NodeClaim again.
    if context.census.as_ref().and_then(|census| census.next_deadline).is_some_and(|first| first < horizon) {
        all.extend(context.claims.iter().filter_map(near));
    }
    let mut all = Vec::from_iter(all);
    all.sort_by_key(|(_, deadline)| *deadline);
    let mut bytes = 0;
    let fits = |(name, _): &(String, Time)| {
        bytes += name.len() + ENTRY;
        bytes <= BYTES
    };
    all.into_iter().take_while(fits).collect()
}

fn expiration_event(context: &PoolContext<'_>, name: &str, deadline: Time) -> Notice {
    let place = if context.schedule.open_part(deadline).is_some() { "inside" } else { "outside" };
    let message = format!(
        "Karpenter expired NodeClaim {name} of NodePool {} at {}, {place} a maintenance window, without waiting for a replacement node",
        context.name(),
        to_annotation(deadline)
    );
    Notice::new(Reason::NodeExpired, Regarding::gone(name), context.name(), message)
}
