//! Builds the writes that mark NodeClaims for Karpenter, and those that remove marks.

use chrono::SubsecRound;

use crate::{
    api::{events::Reason, karpenter::NodeClaim, keys},
    candidates::Candidate,
    effect::{ClaimWrite, Effect, PoolWrite, Record},
    rotation::{
        context::PoolContext,
        step::{Action, Command, Planned, Shares, Start},
    },
    stored::{
        encoded::Encoded,
        marks::{Mark, Marks},
    },
};

/// Returns the writes that start rotations by Karpenter: they add the selected NodeClaims to the NodePool's record
/// `from`, and then mark them as drifted. It is `None` if none is selected.
pub(crate) fn start<'a>(
    context: &PoolContext<'_>,
    from: &Encoded<Marks>,
    selected: impl Iterator<Item = (&'a Candidate, &'a NodeClaim)> + Clone,
) -> Option<Start> {
    let (first, _) = selected.clone().next()?;
    let mut to = Marks::clone(from);
    for (candidate, claim) in selected.clone() {
        to.claims.insert(candidate.claim.clone(), Mark::new(claim, candidate.due, context.now).into());
    }
    let ignored = Marks { ignored_at: Some(context.now.trunc_subsecs(0)), ..to.clone() };
    let to = Encoded::from(to);
    let if_refused = store_record(context, to.clone(), ignored.into());
    let names: Vec<&str> = selected.clone().map(|(candidate, _)| candidate.claim.as_str()).collect();
    let mut command = Command::new(Action::Start, format!("marking {} for replacement by Karpenter", names.join(", ")));
    command.effects.push(store_record(context, from.clone(), to));
    for (candidate, claim) in selected {
        command.effects.push(mark(context, candidate, claim, if_refused.clone()));
    }
    Some(Start { candidate: first.clone(), slots: names.len(), shares: Shares::default(), command })
}

/// Returns the write that replaces the NodePool's record of marks without counting an outcome.
fn store_record(context: &PoolContext<'_>, from: Encoded<Marks>, to: Encoded<Marks>) -> Planned {
    let record = Record { from, to, outcomes: Vec::new(), at: context.now };
    Planned::on_pool(context.pool, PoolWrite::Record(record.into()))
}

/// Returns the write that changes a NodeClaim's hash, so that Karpenter treats it as drifted. If it is rejected,
/// `if_refused` is sent instead of the remaining marks.
fn mark(context: &PoolContext<'_>, candidate: &Candidate, claim: &NodeClaim, if_refused: Planned) -> Planned {
    let name = &candidate.claim;
    let hash = claim.metadata.annotation(keys::HASH).unwrap_or_default().to_owned();
    let started = format!("Started the rotation of {}, by Karpenter; reason: {}", candidate.describe(context.now), candidate.due);
    let refusal = format!("The API server rejected the mark on NodeClaim {name}");
    Planned::new(Effect::Claim(name.clone(), ClaimWrite::Mark { hash }))
        .gone_is_fine()
        .on_landed(context.notice(Reason::RotationStarted, started).on(name))
        .refused(context.notice(Reason::SurgeRefused, refusal).on(name), vec![if_refused])
}

/// Returns the write that removes a mark by restoring the NodeClaim's hash. With `retries`, it also stores that retry
/// count and starts a backoff.
pub(super) fn unmark(context: &PoolContext<'_>, claim: &NodeClaim, retries: Option<u32>) -> Planned {
    let pool = &context.pool.metadata;
    // A new hash version makes Karpenter rehash all NodeClaims except drifted ones
    // (`pkg/controllers/nodepool/hash/controller.go`).
    let is_present = |version: &str| pool.annotation(keys::HASH_VERSION).is_none_or(|present| present == version);
    let hash = match claim.metadata.annotation(keys::HASH_WAS).and_then(|was| was.split_once('/')) {
        Some((version, hash)) if is_present(version) => hash,
        Some(_) | None => pool.annotation(keys::HASH).unwrap_or_default(),
    };
    let unmark = ClaimWrite::Unmark { hash: hash.into(), failed: retries.map(|retries| (context.now, retries)) };
    context.dispensable(Effect::Claim(claim.metadata.name.clone(), unmark)).gone_is_fine()
}
