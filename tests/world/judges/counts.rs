//! Nothing is counted twice or wrongly, also after passes have stopped. Only the ends of our rotations count.

use std::{collections::BTreeMap, iter::repeat};

use noderotation_core::{
    api::{karpenter::NodeClaim, keys},
    stored::{
        anchors::Anchor,
        totals::{Outcomes, Totals},
    },
};

use super::{
    Ruling,
    history::{History, StartKind},
    snapshot::Pool,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Success,
    Expired,
}

/// The end of a NodeClaim that isn't counted yet.
#[derive(Debug)]
struct End<'a> {
    claim: &'a str,
    /// The moment of its deletion.
    since: usize,
    /// The first moment without it.
    gone: usize,
    /// The outcomes that are true, and that a pass can know.
    may_be: Vec<Outcome>,
    must_be_counted: bool,
}

/// A NodeClaim at each moment at which it exists.
type Life<'a> = Vec<Seen<'a>>;

struct Seen<'a> {
    moment: usize,
    pool: &'a Pool,
    claim: &'a NodeClaim,
}

pub fn each_end_is_counted_once_and_rightly(history: &History) -> Ruling {
    if history.is_forged {
        return Ok(());
    }
    history.pool_names().try_for_each(|name| pool_counts_rightly(history, name))
}

fn pool_counts_rightly(history: &History, name: &str) -> Ruling {
    let mut lives: BTreeMap<&str, Life<'_>> = BTreeMap::new();
    for (moment, pool) in history.of_pool(name) {
        for claim in pool.claims() {
            lives.entry(&claim.metadata.name).or_default().push(Seen { moment, pool, claim });
        }
    }
    let inherited = inherited(history, name);
    let may_fail = inherited.len() + lives.values().map(|life| failed_attempts(history, life)).sum::<usize>();
    let is_inherited = |claim: &str| inherited.iter().any(|other| other == claim);
    let unknown = |claim| End { claim, since: 0, gone: 0, may_be: vec![Outcome::Success, Outcome::Expired], must_be_counted: false };
    let mut ends: Vec<End<'_>> = inherited.iter().map(|claim| unknown(claim)).collect();
    let anchors = Vec::from_iter(history.of_pool(name).flat_map(|(moment, pool)| repeat(moment).zip(pool.anchors())));
    ends.extend(lives.values().filter_map(|life| end(history, life, &anchors)).filter(|end| !is_inherited(end.claim)));

    let mut failures = 0;
    for (moment, counted) in increments(history, name) {
        let now = history.moments[moment].cluster.now;
        let successes = (0..counted.success).map(|_| Outcome::Success);
        for outcome in successes.chain((0..counted.expired).map(|_| Outcome::Expired)) {
            // The counters name no NodeClaim, so the likeliest end is taken.
            let fitting = ends.iter().enumerate().filter(|(_, end)| end.since <= moment && end.may_be.contains(&outcome));
            let likeliest = fitting.max_by_key(|(_, end)| (end.gone <= moment, end.must_be_counted, end.gone));
            let (index, _) = likeliest.ok_or_else(|| format!("{now}: {name} counts {outcome:?}, and no pass can know of such an end"))?;
            ends.remove(index);
        }
        failures += usize::try_from(counted.failure).unwrap();
        if failures > may_fail {
            return Err(format!("{now}: {name} counts {failures} failures, and {may_fail} attempts have failed"));
        }
    }
    match ends.iter().find(|end| end.must_be_counted) {
        Some(end) => Err(format!("{}: the end of {} is never counted", history.moments[end.since].cluster.now, end.claim)),
        None => Ok(()),
    }
}

/// The outcomes that each of our writes has added.
fn increments<'a>(history: &'a History, name: &'a str) -> impl Iterator<Item = (usize, Outcomes)> {
    let outcomes = |pool: &Pool| Totals::of(&pool.object.metadata).unwrap_or_default().outcomes;
    history.of_pool(name).filter(|(moment, _)| history.moments[*moment].writer.is_some()).filter_map(move |(moment, pool)| {
        let earlier = history.moments[moment - 1].cluster.pool(name)?;
        let before = Some(earlier).filter(|earlier| earlier.note(keys::TOTALS) != pool.note(keys::TOTALS)).map(outcomes)?;
        let after = outcomes(pool);
        let added = Outcomes {
            success: after.success.saturating_sub(before.success),
            failure: after.failure.saturating_sub(before.failure),
            expired: after.expired.saturating_sub(before.expired),
            ..Outcomes::default()
        };
        Some((moment, added))
    })
}

/// The NodeClaims that were in flight before the history began. Each may have one outcome.
fn inherited(history: &History, name: &str) -> Vec<String> {
    let Some(pool) = history.moments[0].cluster.pool(name) else { return Vec::new() };
    let mut claims = pool.slow_drains();
    claims.extend(pool.anchors().into_iter().map(|anchor| anchor.claim));
    claims.sort();
    claims.dedup();
    claims
}

fn gone(life: &Life<'_>) -> usize {
    life.last().map_or(0, |last| last.moment + 1)
}

/// `anchors` are those of the pool, each with a moment at which it exists.
fn end<'a>(history: &History, life: &Life<'a>, anchors: &[(usize, Anchor)]) -> Option<End<'a>> {
    let last = life.last()?;
    let claim = last.claim.metadata.name.as_str();
    let gone = gone(life);
    let Some(deleted) = life.iter().find(|seen| seen.claim.metadata.is_deleting()) else {
        // Its whole drain may lie between two moments.
        let next = history.moments.get(gone).and_then(|moment| moment.cluster.pool(last.pool.name()));
        let is_anchored = [Some(last.pool), next].into_iter().flatten().any(|pool| pool.is_anchored(claim));
        let may_be = vec![Outcome::Success, Outcome::Expired];
        return is_anchored.then_some(End { claim, since: gone, gone, may_be, must_be_counted: false });
    };
    let may_be = possible_outcomes(history, deleted, anchors);
    let must_be_counted = may_be.contains(&Outcome::Success) && is_ours_throughout(history, life, deleted);
    Some(End { claim, since: deleted.moment, gone, may_be, must_be_counted })
}

/// The anchor tells the end, however late a pass comes.
fn possible_outcomes(history: &History, deleted: &Seen<'_>, anchors: &[(usize, Anchor)]) -> Vec<Outcome> {
    let claim = deleted.claim.metadata.name.as_str();
    let later = anchors.iter().filter(|(moment, _)| *moment >= deleted.moment).map(|(_, anchor)| anchor);
    let anchored = Vec::from_iter(later.filter(|anchor| anchor.claim == claim));
    let was_to_drain = anchored.iter().any(|anchor| anchor.state.is_some());
    let is_overtaken = !anchored.is_empty() && history.moments[deleted.moment].writer.is_none();
    was_to_drain.then_some(Outcome::Success).into_iter().chain(is_overtaken.then_some(Outcome::Expired)).collect()
}

/// Whether the replacement was ours, passes kept their policy and their notes, and a whole one came after it.
fn is_ours_throughout(history: &History, life: &Life<'_>, deleted: &Seen<'_>) -> bool {
    let name = &deleted.claim.metadata.name;
    let gone = gone(life);
    let Some(judged) = history.passes.iter().find(|pass| pass.is_whole && pass.read >= gone).map(|pass| pass.read) else { return false };
    let is_at_stake = |seen: &&Seen<'_>| seen.pool.flights().contains(name.as_str());
    let start = life.iter().find(is_at_stake).map_or(deleted.moment, |seen| seen.moment);
    let is_wiped = history.wipes.iter().any(|wipe| (start.saturating_sub(1)..judged).contains(wipe));
    let is_governed = history.of_pool(deleted.pool.name()).take(judged + 1).skip(start).all(|(_, pool)| pool.settings().is_some());
    history.moments[deleted.moment].writer.is_some() && is_governed && !is_wiped
}

/// The attempts on one NodeClaim that led to no drain.
fn failed_attempts(history: &History, life: &Life<'_>) -> usize {
    let Some(last) = life.last() else { return 0 };
    let name = &last.claim.metadata.name;
    let starts = history.passes.iter().flat_map(|pass| &pass.starts).filter(|start| start.name == *name);
    let deleted = life.iter().find(|seen| seen.claim.metadata.is_deleting());
    let is_our_drain = deleted.is_some_and(|seen| history.moments[seen.moment].writer.is_some());
    starts.filter(|start| start.kind == StartKind::Anchor).count().saturating_sub(usize::from(is_our_drain))
}
