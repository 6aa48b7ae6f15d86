//! Nothing is counted twice or wrongly, also after passes have stopped and Events are gone. An end that no pass can
//! know is counted nowhere.

use std::{collections::BTreeMap, iter::repeat};

use chrono::TimeDelta;
use noderotation_core::{
    api::{karpenter::NodeClaim, keys},
    stored::{
        anchors::Anchor,
        marks::Marks,
        totals::{Outcomes, Totals},
    },
};

use super::{
    Ruling,
    history::{History, Pass, StartKind},
    snapshot::{Origin, Pool, command_begun},
};

/// Two passes that are no further apart have seen enough of the time between them.
const GLANCE: TimeDelta = TimeDelta::minutes(10);
/// A command that ends sooner has met a failed launch. Karpenter tries again at once.
const LAUNCH: TimeDelta = TimeDelta::minutes(2);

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
    let mut claims = recorded(pool);
    claims.extend(pool.flights().into_iter().map(str::to_owned).chain(pool.anchors().into_iter().map(|anchor| anchor.claim)));
    claims.sort();
    claims.dedup();
    claims
}

pub fn recorded(pool: &Pool) -> Vec<String> {
    Marks::of(&pool.object.metadata).unwrap_or_default().claims.into_inner().into_keys().collect()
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
        let was_at_stake = last.claim.is("Drifted") || is_anchored;
        let may_be = vec![Outcome::Success, Outcome::Expired];
        return was_at_stake.then_some(End { claim, since: gone, gone, may_be, must_be_counted: false });
    };
    let mut may_be = by_placeholder(history, deleted, anchors);
    may_be.extend(by_karpenter(history, life, deleted));
    let must_be_counted = may_be.contains(&Outcome::Success) && is_ours_throughout(history, life, deleted);
    Some(End { claim, since: deleted.moment, gone, may_be, must_be_counted })
}

/// The anchor tells the end, however late a pass comes.
fn by_placeholder(history: &History, deleted: &Seen<'_>, anchors: &[(usize, Anchor)]) -> Vec<Outcome> {
    let claim = deleted.claim.metadata.name.as_str();
    let later = anchors.iter().filter(|(moment, _)| *moment >= deleted.moment).map(|(_, anchor)| anchor);
    let anchored = Vec::from_iter(later.filter(|anchor| anchor.claim == claim));
    let was_to_drain = anchored.iter().any(|anchor| anchor.state.is_some());
    let is_overtaken = !anchored.is_empty() && history.moments[deleted.moment].writer.is_none();
    was_to_drain.then_some(Outcome::Success).into_iter().chain(is_overtaken.then_some(Outcome::Expired)).collect()
}

fn by_karpenter(history: &History, life: &Life<'_>, deleted: &Seen<'_>) -> Option<Outcome> {
    let claim = deleted.claim;
    let is_expired = claim.deadline().is_some_and(|deadline| claim.metadata.deletion_timestamp >= Some(deadline));
    let outcome = if is_expired {
        let is_in_flight = claim.is_marked() || recorded(deleted.pool).contains(&claim.metadata.name);
        is_in_flight.then_some(Outcome::Expired)?
    } else {
        command_begun(claim).map(|_| Outcome::Success)?
    };
    (witnesses(history, life, deleted).next().is_some() || is_closely_watched(history, life, deleted)).then_some(outcome)
}

/// Returns the passes that saw the drain, or Karpenter's Event about it.
fn witnesses<'a>(history: &'a History, life: &Life<'_>, deleted: &'a Seen<'a>) -> impl Iterator<Item = &'a Pass> {
    let meta = &deleted.claim.metadata;
    let gone = gone(life);
    let after = history.passes.iter().filter(move |pass| pass.read >= deleted.moment);
    let shows_it = |pool: &Pool| pool.claim(&meta.name).is_some() || pool.explained.contains(&meta.uid);
    let until_first_after = after.scan(false, move |is_past, pass| (!std::mem::replace(is_past, pass.read >= gone)).then_some(pass));
    until_first_after.filter(move |pass| history.read_by(pass).pool(deleted.pool.name()).is_some_and(shows_it))
}

/// Whether a pass came so soon after the deletion that nothing else can have happened.
fn is_closely_watched(history: &History, life: &Life<'_>, deleted: &Seen<'_>) -> bool {
    let gone = gone(life);
    let next = history.passes.iter().find(|pass| pass.read >= gone);
    next.is_some_and(|pass| history.read_by(pass).now - history.moments[deleted.moment].cluster.now <= GLANCE)
}

/// Whether the replacement was ours, passes kept their policy and their notes, and a whole one came after it.
fn is_ours_throughout(history: &History, life: &Life<'_>, deleted: &Seen<'_>) -> bool {
    let name = &deleted.claim.metadata.name;
    let gone = gone(life);
    let Some(judged) = history.passes.iter().find(|pass| pass.is_whole && pass.read >= gone).map(|pass| pass.read) else { return false };
    let is_at_stake = |seen: &&Seen<'_>| seen.claim.is("Drifted") || seen.pool.flights().contains(name.as_str());
    let start = life.iter().find(is_at_stake).map_or(deleted.moment, |seen| seen.moment);
    let is_wiped = history.wipes.iter().any(|wipe| (start.saturating_sub(1)..judged).contains(wipe));
    let is_governed = history.of_pool(deleted.pool.name()).take(judged + 1).skip(start).all(|(_, pool)| pool.settings().is_some());
    let was_read_by_a_whole_pass = || history.passes.iter().any(|pass| pass.is_whole && (start..gone).contains(&pass.read));
    // A pass that is killed may not get to store what it saw.
    let has_proof = witnesses(history, life, deleted).any(|pass| pass.is_whole);
    let is_told = deleted.pool.explained.contains(&deleted.claim.metadata.uid) && has_proof;
    let is_ours = match deleted.pool.commands.get(name) {
        None => history.moments[deleted.moment].writer.is_some(),
        // A rival pass without the Lease may take the name out of the record before the mark is written.
        Some(Origin::Mark) => is_told && (recorded(deleted.pool).contains(name) || was_read_by_a_whole_pass()),
        Some(Origin::Drift) => is_told && was_read_by_a_whole_pass(),
    };
    is_ours && is_governed && !is_wiped
}

/// The attempts on one NodeClaim that led to no drain.
fn failed_attempts(history: &History, life: &Life<'_>) -> usize {
    let Some(last) = life.last() else { return 0 };
    let name = &last.claim.metadata.name;
    let starts = history.passes.iter().flat_map(|pass| &pass.starts).filter(|start| start.name == *name);
    let count = |kind| starts.clone().filter(|start| start.kind == kind).count();
    let deleted = life.iter().find(|seen| seen.claim.metadata.is_deleting());
    let by_placeholder = deleted.is_some_and(|seen| history.moments[seen.moment].writer.is_some());
    let by_karpenter = deleted.is_some_and(|seen| seen.pool.explained.contains(&seen.claim.metadata.uid));

    let mut commands: Vec<_> = life.iter().filter_map(|seen| command_begun(seen.claim)).collect();
    commands.dedup();
    let is_retried_at_once = matches!(commands[..], [.., failed, next] if next - failed < LAUNCH);
    let given_up = commands.len().saturating_sub(usize::from(by_karpenter) + usize::from(by_karpenter && is_retried_at_once));
    let marks_in_vain = count(StartKind::Mark).saturating_sub(usize::from(by_karpenter));
    count(StartKind::Anchor).saturating_sub(usize::from(by_placeholder)) + given_up.max(marks_in_vain)
}
