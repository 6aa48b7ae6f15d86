//! `freeze` and `unfreeze`: an annotation on a NodePool stops its rotations, and one on the Lease those of all pools.

use chrono::{DateTime, TimeDelta};
use clap::Args;

use super::{
    ExitCode,
    consent::ConsentArgs,
    exit::{Ended, fail},
    only::exists,
    reach::Reached,
    typed,
    when::Reader,
};
use crate::{
    api::{
        budget::{self, NO_DRIFT, Obstacle},
        karpenter::NodePool,
        keys,
        shared::Shared,
        state::anchor,
        time::{Time, later, parse_annotation, to_annotation},
    },
    cluster::Cluster,
    effect::Kind,
    kube::{
        lease::{Record, freezes::Freeze},
        session::Session,
    },
    policy::drift::is_forbidden,
};

/// Let no rotation start on a NodePool for a while
///
/// A rotation that waits for its new node is held, too, and rolled back at its readyTimeout. A rotation that drains
/// goes on to its end. Without --until or --for, the pool stays frozen until `unfreeze`. Karpenter still expires the
/// nodes of a frozen pool, and replaces drifted ones unless a budget holds them back.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  noderotation freeze web --for 2h\n  noderotation freeze web --until 2030-01-07T06:00:00Z --yes\n  noderotation freeze --all"
)]
pub struct FreezeArgs {
    /// The NodePool
    #[arg(value_name = "POOL", required_unless_present = "all")]
    pool: Option<String>,

    /// Freeze every NodePool, also future ones, by an annotation on the Lease: no GitOps tool undoes it
    #[arg(long, conflicts_with = "pool")]
    all: bool,

    /// Until this instant, or until this day begins in UTC
    #[arg(long, value_name = "TIME", value_parser = typed::instant, conflicts_with = "span")]
    until: Option<Time>,

    /// For this long from now on
    #[arg(long = "for", id = "span", value_name = "DURATION", value_parser = typed::span)]
    span: Option<TimeDelta>,

    #[command(flatten)]
    pub consent: ConsentArgs,
}

/// Let rotations start on a NodePool again
#[derive(Debug, Args)]
pub struct UnfreezeArgs {
    /// The NodePool
    #[arg(value_name = "POOL", required_unless_present = "all")]
    pool: Option<String>,

    /// End the freeze of `freeze --all`; freezes of single NodePools stay
    #[arg(long, conflicts_with = "pool")]
    all: bool,

    #[command(flatten)]
    pub consent: ConsentArgs,
}

/// The end of a freeze without --until and --for.
fn without_end() -> Time {
    DateTime::from_timestamp(253_402_300_799, 0).unwrap_or(Time::MAX_UTC)
}

pub async fn freeze(args: &FreezeArgs, reached: &Reached) -> Result<String, Ended> {
    let session = reached.session().await?;
    let now = session.now();
    let until = args.until.or_else(|| args.span.map(|span| later(now, span))).unwrap_or_else(without_end);
    let stamp = to_annotation(until);
    if until <= now {
        return Err(fail(ExitCode::Usage, &format!("{stamp} has passed: nothing would be frozen")));
    }
    let Some(name) = &args.pool else {
        let span = span(until, lease(&session, reached).await?.freeze.as_deref(), Reader::at(now));
        // An emergency stop must not depend on these lists.
        let drift = match session.load_as_stored().await {
            Ok(view) => drift_goes_on(view.pools.values().map(|pool| &**pool)),
            Err(failure) => format!("\nKarpenter may go on replacing drifted nodes. The NodePools can't be read: {failure}"),
        };
        args.consent.ask(&format!("All NodePools: no rotation starts {span}. Drains that have begun go on.{drift}"))?;
        let session = reached.session().await?;
        let held = session.annotate_lease(keys::FREEZE, Some(&stamp)).await?.held(session.now());
        let pass = if held.is_some() { " A pass is at work, and may still take one step in each." } else { "" };
        return Ok(format!("All NodePools are frozen until {stamp}.{pass}"));
    };
    let pool = find(&session, name).await?;
    let change = told(&pool, until, Reader::at(now)) + &drift_goes_on([&*pool]);
    args.consent.write(reached, &change, (Kind::NodePool, &pool.metadata), (keys::FREEZE, Some(&stamp))).await?;
    Ok(format!("NodePool {name} is frozen until {stamp}."))
}

pub async fn unfreeze(args: &UnfreezeArgs, reached: &Reached) -> Result<String, Ended> {
    let Some(name) = &args.pool else { return Ok(unfreeze_all(args, reached).await?.into()) };
    let session = reached.session().await?;
    let pool = find(&session, name).await?;
    let of_all = session.lease().await.ok().flatten().and_then(|lease| lease.freeze);
    let of_all = of_all.filter(|until| parse_annotation(until).is_none_or(|until| session.now() < until));
    let but = of_all.map(|until| format!(" But all NodePools are frozen until {until}: `unfreeze --all` ends that.")).unwrap_or_default();
    let Some(frozen) = pool.metadata.annotation(keys::FREEZE) else {
        return Ok(format!("NodePool {name} is not frozen; nothing was changed.{but}"));
    };
    let change = format!("NodePool {name}: the freeze ({frozen}) is removed; rotations may start again.");
    let session = args.consent.write(reached, &change, (Kind::NodePool, &pool.metadata), (keys::FREEZE, None)).await?;
    forget(&session, |pool, _| pool == name).await;
    Ok(format!("NodePool {name} is no longer frozen.{but}"))
}

async fn unfreeze_all(args: &UnfreezeArgs, reached: &Reached) -> Result<&'static str, Ended> {
    let Some(frozen) = lease(&reached.session().await?, reached).await?.freeze else {
        return Ok("There is no freeze of all NodePools; nothing was changed.");
    };
    args.consent.ask(&format!("All NodePools: the freeze ({frozen}) is removed; rotations may start again."))?;
    let session = reached.session().await?;
    session.annotate_lease(keys::FREEZE, None).await?;
    forget(&session, |_, freeze| freeze.all).await;
    Ok("The freeze of all NodePools has ended. Freezes of single NodePools stay.")
}

/// Keeps the next pass from warning of these freezes' removal.
async fn forget(session: &Session, is_ended: impl Fn(&str, &Freeze) -> bool) {
    let Ok(Some(Record { freezes_seen: mut seen, .. })) = session.lease().await else { return };
    if seen.0.extract_if(.., |pool, freeze| is_ended(pool, freeze)).count() > 0 {
        session.remember(&seen).await;
    }
}

/// A missing Lease is not created: in a wrong namespace, it would seem to stop passes that never read it.
async fn lease(session: &Session, reached: &Reached) -> Result<Record, Ended> {
    let missing =
        format!("there is no Lease in {}: no pass has ever run here, or passes have another namespace (-n)", reached.terms.namespace);
    session.lease().await?.ok_or(missing.into())
}

fn span(until: Time, before: Option<&str>, reader: Reader) -> String {
    let end = if until == without_end() { "until you unfreeze it".to_owned() } else { format!("until {}", reader.here(until)) };
    end + &before.map(|before| format!(" (it was frozen until {before})")).unwrap_or_default()
}

fn told(pool: &NodePool, until: Time, reader: Reader) -> String {
    let (name, span) = (&pool.metadata.name, span(until, pool.metadata.annotation(keys::FREEZE), reader));
    let draining = pool.metadata.annotation(keys::ACTIVE_ROTATION_STATE) == Some("draining");
    let flight = match anchor(&pool.metadata) {
        None => String::new(),
        Some(claim) if draining => format!("\nThe rotation of NodeClaim {claim} is draining, and goes on to its end."),
        Some(claim) => format!("\nThe rotation of NodeClaim {claim} is held, and rolled back at its readyTimeout."),
    };
    format!("NodePool {name}: no rotation starts {span}.{flight}")
}

/// A line that names the pools in which a freeze doesn't stop drift; empty if there is none.
fn drift_goes_on<'a>(pools: impl IntoIterator<Item = &'a NodePool>) -> String {
    let is_closed_by_passes = |pool| budget::has_ours(pool) && !matches!(budget::obstacle(pool), Some(Obstacle::PutBack(_)));
    let free = pools.into_iter().filter(|pool| !is_closed_by_passes(pool) && !is_forbidden(pool));
    let names: Vec<&str> = free.map(|pool| pool.metadata.name.as_str()).collect();
    if names.is_empty() {
        return String::new();
    }
    format!("\nKarpenter goes on replacing drifted nodes in: {}. The budget {NO_DRIFT} in a NodePool stops that.", names.join(", "))
}

async fn find(session: &Session, name: &str) -> Result<Shared<NodePool>, Ended> {
    let view = session.load_as_stored().await?;
    exists(&view, "NodePool", name, &view.pools)?;
    let unreadable = || format!("NodePool {name} can't be read; `noderotation plan` says why").into();
    view.pools.get(name).cloned().ok_or_else(unreadable)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        api::zone::Zone,
        fixture::{NOW, at, view},
    };

    #[test]
    fn what_a_freeze_means_is_told_for_the_pool_as_it_is() {
        let view = view();
        let reader = Reader { now: at(NOW), zone: Some(Zone::UTC) };
        let told = |pool: &str, until: Time| told(&view.pools[pool], until, reader);
        assert_eq!(told("web", without_end()), "NodePool web: no rotation starts until you unfreeze it.");
        assert_eq!(
            told("batch", at("2026-12-05T04:00:00Z")),
            "NodePool batch: no rotation starts until Sat 04:00 (in 2h).\nThe rotation of NodeClaim batch-1 is held, and rolled back at its readyTimeout."
        );
    }
}
