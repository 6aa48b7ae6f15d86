//! `abort`: ends a rotation that has not begun to drain, as its timeout would.

use std::time::Duration;

use clap::Args;
use tracing::{instrument::WithSubscriber, subscriber::NoSubscriber};

use super::{consent::ConsentArgs, exit::Ended, reach::Reached};
use crate::{
    api::{
        karpenter::NodeClaim,
        keys,
        marks::Marks,
        meta::Meta,
        state::{State, anchor},
    },
    cluster::Cluster,
    effect::{ClaimWrite, Effect, Kind},
    kube::session::Session,
    pass::{decided, take_step},
    rotation::{context::Config, decide::schedules, step::Step},
    view::View,
};

/// A pass at work is waited for this long.
const PATIENCE: Duration = Duration::from_secs(60);

/// End the rotation in flight on a NodePool before it drains, and undo it
///
/// The rollback that a rotation's timeout would make: the node that came for it is removed where it is empty, the
/// placeholder deleted, the old node uncordoned and unprotected, and the attempt counted as failed, with its pause and
/// backoff. Once the old node drains it is refused: its deletion can't be taken back. Waits for a pass that is at work.
/// With surge.by: Karpenter, all marks are taken back; Karpenter finishes the replacements that it has begun.
#[derive(Debug, Args)]
#[command(
    after_help = "To keep it from starting again after its pause, freeze the pool first:\n  noderotation freeze web --for 2h && noderotation abort web"
)]
pub struct AbortArgs {
    /// The NodePool
    #[arg(value_name = "POOL")]
    pool: String,

    #[command(flatten)]
    pub consent: ConsentArgs,
}

/// Writes the request on the NodePool: from now on, every pass undoes the rotation. Then takes the pool's step itself,
/// so that it also works while no passes run.
pub async fn abort(args: &AbortArgs, reached: &Reached) -> Result<String, Ended> {
    let first = reached.session().await?;
    let shown = decide(&first, first.load().await?, &reached.setup.config(), &args.pool).await?;
    let request = (keys::ABORT, Some(shown.claim.as_str()));
    let mut session = args.consent.write(reached, &told(&args.pool, &shown), (Kind::NodePool, &shown.pool), request).await?;
    if let Some(held) = session.take_lease(PATIENCE).await? {
        return Ok(format!("The next pass ends the rotation on NodePool {}: {held}", args.pool));
    }
    let ended = undo(&session, &reached.setup.config(), &args.pool, &shown).await;
    session.close(None).await;
    ended
}

async fn undo(session: &Session, config: &Config, pool: &str, shown: &InFlight) -> Result<String, Ended> {
    let view = session.load().await?;
    // A pass may have had the Lease first, and has obeyed the request.
    if is_undone(&view, pool, &shown.claim) {
        return Ok(success(shown, &shown.step));
    }
    let now = decide(session, view, config, pool).await?;
    if now.claim != shown.claim {
        return Err(unchanged(&format!("another rotation is in flight on NodePool {pool} than was shown: look again")));
    }
    if told(pool, &now) != told(pool, shown) {
        super::exit::say(&format!("It has gone on meanwhile:\n{}", told(pool, &now)));
    }
    // The log would repeat the Events, in a form for machines.
    let performed = take_step(session, &now.step).with_subscriber(NoSubscriber::default()).await;
    if let Some(failure) = performed.aborted {
        return Err(failure.into());
    }
    if !performed.errors.is_empty() || (shown.is_anchored() && performed.anchors.is_none_or(|anchors| !anchors.is_empty())) {
        let why = if performed.errors.is_empty() { "something else changed meanwhile".into() } else { performed.errors.join("; ") };
        return Err(format!("the rollback did not get to its end, and the next pass goes on with it: {why}").into());
    }
    Ok(success(shown, &now.step))
}

/// Whether the NodeClaim stays, and its pool has neither an anchor nor a mark to take back.
fn is_undone(view: &View, pool: &str, claim: &str) -> bool {
    let staying = || view.claims_of(pool).filter(|claim| !claim.metadata.is_deleting());
    let has_anchor = view.pools.get(pool).is_some_and(|pool| anchor(&pool.metadata).is_some());
    staying().any(|staying| staying.metadata.name == claim) && !has_anchor && !staying().any(NodeClaim::is_marked)
}

fn success(shown: &InFlight, step: &Step) -> String {
    let pool = &shown.pool.name;
    if shown.is_anchored() {
        return format!("The rotation on NodePool {pool} is ended and undone.");
    }
    let has_begun = step.assessment.marked.iter().any(|flight| flight.begun.is_some());
    let rest = if has_begun { " Karpenter finishes the replacements that it has begun." } else { "" };
    format!("The marks on NodePool {pool} are taken back.{rest}")
}

/// A rotation that can still be undone, and the step that undoes it.
struct InFlight {
    pool: Meta,
    claim: String,
    step: Step,
}

impl InFlight {
    fn is_anchored(&self) -> bool {
        anchor(&self.pool) == Some(&self.claim)
    }
}

async fn decide(session: &Session, mut view: View, config: &Config, name: &str) -> Result<InFlight, Ended> {
    let claim = abortable(&view, name).map_err(|why| unchanged(&why))?.to_owned();
    view.pools.retain(|pool, _| pool == name);
    let pool = view.pools[name].metadata.clone();
    // As if the request were written already.
    view.pools.values_mut().for_each(|pool| drop(pool.metadata.annotations.insert(keys::ABORT.into(), claim.clone())));
    let schedules = schedules(&view, session.now());
    let mut decision = decided(session, view, config, &schedules).await.decision;
    match decision.steps.remove(name) {
        Some(step) => Ok(InFlight { pool, claim, step }),
        None => Err(unchanged(&decision.errors.into_values().collect::<Vec<_>>().join("; "))),
    }
}

fn unchanged(why: &str) -> Ended {
    format!("nothing was changed: {why}").into()
}

/// The claim whose rotation can still be undone; else the reason.
fn abortable<'a>(view: &'a View, pool: &str) -> Result<&'a str, String> {
    let meta = &view.pools.get(pool).ok_or_else(|| format!("there is no NodePool {pool}"))?.metadata;
    let marks = Marks::of(meta).unwrap_or_default();
    let marked =
        view.claims.iter().filter(|(name, claim)| claim.is_marked() && !claim.metadata.is_deleting() && marks.claims.contains_key(*name));
    if let Some((name, _)) =
        marked.min_by_key(|(name, claim)| claim.is("DisruptionReason") || marks.claims[*name].phase.attempt().is_some())
    {
        return Ok(name);
    }
    let hanging = view.claims.keys().map(String::as_str).find(|name| marks.claims.get(*name).is_some_and(|mark| mark.is_by_placeholder()));
    let name = anchor(meta).or(hanging).ok_or_else(|| match marks.in_flight() {
        0 => format!("no rotation is in flight on NodePool {pool}"),
        count => format!("Karpenter is replacing {count} NodeClaims, and that can't be taken back. A freeze stops further ones"),
    })?;
    if meta.annotation(keys::ROTATION_MODE).is_some() {
        return Err(format!("NodeClaim {name} is deleted without a surge (forceful fallback): that can't be taken back"));
    }
    let Some(claim) = view.claims.get(name) else { return Err(format!("NodeClaim {name} is gone: the next pass ends its rotation")) };
    match State::of(&claim.metadata) {
        _ if claim.metadata.is_deleting() => Err(format!("NodeClaim {name} is being deleted: that can't be taken back")),
        State::None | State::Pending => Ok(name),
        State::Draining => Err(format!("NodeClaim {name} drains: its deletion can't be taken back")),
        State::Failed => Err(format!("the attempt on NodeClaim {name} has failed already: the next pass ends the rotation")),
        State::Expired => Err(format!("NodeClaim {name} was deleted by somebody else: the next pass ends the rotation")),
    }
}

fn told(pool: &str, shown: &InFlight) -> String {
    if !shown.is_anchored() {
        return format!(
            "NodePool {pool}: the marks are taken back, and the pool pauses. Karpenter finishes the replacements that it has begun."
        );
    }
    let reaped = shown.step.writes().filter_map(|planned| match &planned.effect {
        Effect::Claim(name, ClaimWrite::Reap { .. }) => Some(format!(" The new NodeClaim {name} is empty, and is deleted.")),
        _ => None,
    });
    let (claim, reaped) = (&shown.claim, String::from_iter(reaped));
    format!(
        "NodePool {pool}: the rotation of NodeClaim {claim} is undone. Its node keeps its Pods, and takes new ones again.{reaped} The attempt \
         counts as failed, so the pool pauses, and the alert NoderotationRotationFailed fires."
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{NOW, at, view};

    #[test]
    fn a_rotation_can_be_undone_until_its_node_drains() {
        assert_eq!(abortable(&view(), "batch"), Ok("batch-1"));
        assert_eq!(abortable(&view(), "web").unwrap_err(), "no rotation is in flight on NodePool web");
        assert_eq!(abortable(&view(), "nowhere").unwrap_err(), "there is no NodePool nowhere");
        let refusal = |change: &dyn Fn(&mut View)| {
            let mut view = view();
            change(&mut view);
            abortable(&view, "batch").unwrap_err()
        };
        let state = |view: &mut View, state: &str| {
            view.claims.get_mut("batch-1").unwrap().metadata.annotations.insert(keys::STATE.into(), state.into());
        };
        assert_eq!(refusal(&|view| state(view, "draining")), "NodeClaim batch-1 drains: its deletion can't be taken back");
        let deleting = refusal(&|view| view.claims.get_mut("batch-1").unwrap().metadata.deletion_timestamp = Some(at(NOW)));
        assert_eq!(deleting, "NodeClaim batch-1 is being deleted: that can't be taken back");
        assert!(refusal(&|view| state(view, "failed")).contains("has failed already"));
        assert!(refusal(&|view| state(view, "expired")).contains("by somebody else"));
        assert!(refusal(&|view| drop(view.claims.remove("batch-1"))).contains("is gone"));
    }

    #[test]
    fn a_rotation_is_undone_only_if_it_has_ended_and_its_node_stays() {
        let mut view = view();
        assert!(!is_undone(&view, "batch", "batch-1"));
        view.pools.get_mut("batch").unwrap().metadata.annotations.remove(keys::ACTIVE_ROTATION);
        assert!(is_undone(&view, "batch", "batch-1"));
        view.claims.get_mut("batch-1").unwrap().metadata.deletion_timestamp = Some(at(NOW));
        assert!(!is_undone(&view, "batch", "batch-1"));
        view.claims.remove("batch-1");
        assert!(!is_undone(&view, "batch", "batch-1"));
    }
}
