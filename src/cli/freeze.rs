//! Implements `freeze` and `unfreeze`. An annotation on a NodePool pauses its rotations, and one on the Lease pauses
//! all NodePools.

use chrono::{DateTime, TimeDelta};
use clap::Args;

use super::{
    ExitCode,
    calendar::{Calendar, is_indefinite},
    confirmation::ConfirmArgs,
    connection::Connection,
    exit::{CommandError, fail},
    pool_filter::ensure_exists,
    screen::counted,
    value_parsers,
};
use crate::{
    api::{
        anchors::Anchor,
        budget::{self, NO_DRIFT, Obstacle},
        karpenter::{NodeClaim, NodePool},
        keys,
        shared::Shared,
        time::{Time, later, parse_annotation, to_annotation},
    },
    cluster::Cluster,
    effect::Kind,
    kube::{
        lease::{Record, freezes::Freeze},
        session::Session,
    },
    policy::drift::is_forbidden,
    view::View,
};

const FREEZE_EXAMPLES: &str = "\
Examples:
  # Emergency stop: pause all NodePools until you run `unfreeze --all`
  noderotation freeze --all

  # Pause one NodePool for two hours
  noderotation freeze web --for 2h

  # Pause it until a given time, without asking for confirmation
  noderotation freeze web --until 2030-01-07T06:00:00Z --yes";

/// Pause rotations in one NodePool, or in all of them
///
/// No new rotation starts. A rotation that is still waiting for its replacement node doesn't begin its drain, and is
/// rolled back at readyTimeout. A drain that has already begun continues. Without --until or --for, the freeze lasts
/// until you run `unfreeze`.
///
/// A freeze doesn't pause Karpenter. It still expires nodes, and it replaces drifted nodes unless a NodePool disruption
/// budget blocks drift.
#[derive(Debug, Args)]
#[command(after_help = FREEZE_EXAMPLES)]
pub struct FreezeArgs {
    /// The NodePool to pause
    #[arg(value_name = "POOL", required_unless_present = "all")]
    pool: Option<String>,

    /// Pause all NodePools, including future ones. This annotates the Lease, so GitOps tools don't revert it
    #[arg(long, conflicts_with = "pool")]
    all: bool,

    /// End the freeze at this time. A date alone means 00:00 UTC
    #[arg(long, value_name = "TIME", value_parser = value_parsers::parse_time, conflicts_with = "span")]
    until: Option<Time>,

    /// End the freeze after this duration, such as 2h or 3d
    #[arg(long = "for", id = "span", value_name = "DURATION", value_parser = value_parsers::parse_span)]
    span: Option<TimeDelta>,

    #[command(flatten)]
    pub confirmation: ConfirmArgs,
}

/// Resume rotations after a freeze
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  noderotation unfreeze web\n  noderotation unfreeze --all")]
pub struct UnfreezeArgs {
    /// The NodePool to resume
    #[arg(value_name = "POOL", required_unless_present = "all")]
    pool: Option<String>,

    /// Remove the freeze set by `freeze --all`. Freezes of individual NodePools remain
    #[arg(long, conflicts_with = "pool")]
    all: bool,

    #[command(flatten)]
    pub confirmation: ConfirmArgs,
}

/// Returns the end time that is stored for an indefinite freeze: the last second of the year 9999.
fn indefinite_end() -> Time {
    DateTime::from_timestamp(253_402_300_799, 0).unwrap_or(Time::MAX_UTC)
}

/// Freezes one NodePool, or all of them, after confirmation. Returns the message to print.
pub async fn freeze(args: &FreezeArgs, connection: &Connection) -> Result<String, CommandError> {
    let session = connection.session().await?;
    let now = session.now();
    let until = args.until.or_else(|| args.span.map(|span| later(now, span))).unwrap_or_else(indefinite_end);
    let stamp = to_annotation(until);
    if until <= now {
        return Err(fail(ExitCode::Usage, &format!("{stamp} is in the past: choose a later end for the freeze")));
    }
    let Some(name) = &args.pool else { return freeze_all(args, connection, &session, until).await };
    let (view, pool) = load_pool(&session, name).await?;
    let calendar = Calendar::for_pool(&view, name, now);
    let change =
        describe_freeze(&pool, until, calendar) + &expiration_warning(view.claims_of(name), until, calendar) + &drift_warning([&*pool]);
    args.confirmation.confirm_and_annotate(connection, &change, (Kind::NodePool, &pool.metadata), (keys::FREEZE, Some(&stamp))).await?;
    Ok(format!("NodePool {name} is frozen until {}.", describe_end(until, name, calendar)))
}

/// Freezes all NodePools by annotating the Lease, after confirmation. Returns the message to print.
async fn freeze_all(args: &FreezeArgs, connection: &Connection, session: &Session, until: Time) -> Result<String, CommandError> {
    let before = existing_lease(session, connection).await?.freeze;
    // An emergency stop must work even if these lists fail.
    let view = session.load_as_stored().await;
    let zone = view.iter().flat_map(|view| view.policies.values()).map(|policy| policy.settings.zone()).next();
    let calendar = Calendar { now: session.now(), zone: zone.unwrap_or_default() };
    let rest = match &view {
        Ok(view) => {
            expiration_warning(view.claims.values().map(|claim| &**claim), until, calendar)
                + &drift_warning(view.pools.values().map(|pool| &**pool))
        }
        Err(failure) => format!("\nKarpenter may continue to replace drifted nodes. The NodePools can't be read: {failure}"),
    };
    let end = describe_end(until, "--all", calendar);
    let earlier = describe_previous_end(before.as_deref(), calendar);
    args.confirmation.confirm(
        connection,
        &format!("All NodePools: no rotation starts until {end}{earlier}. Drains that have already started continue.{rest}"),
    )?;
    let session = connection.session().await?;
    let held = session.annotate_lease(keys::FREEZE, Some(&to_annotation(until))).await?.held(session.now());
    let pass = if held.is_some() { " A pass is running now, and may still take one step in each NodePool." } else { "" };
    Ok(format!("All NodePools are frozen until {end}.{pass}"))
}

/// Removes the freeze of one NodePool, or the cluster-wide freeze, after confirmation. Returns the message to print.
pub async fn unfreeze(args: &UnfreezeArgs, connection: &Connection) -> Result<String, CommandError> {
    let Some(name) = &args.pool else { return Ok(unfreeze_all(args, connection).await?.into()) };
    let session = connection.session().await?;
    let (view, pool) = load_pool(&session, name).await?;
    let calendar = Calendar::for_pool(&view, name, session.now());
    let of_all = session.lease().await.ok().flatten().and_then(|lease| lease.freeze);
    let of_all = of_all.filter(|until| parse_annotation(until).is_none_or(|until| session.now() < until));
    let but = if of_all.is_some() { " The freeze of all NodePools still applies: `noderotation unfreeze --all` removes it." } else { "" };
    let Some(frozen) = pool.metadata.annotation(keys::FREEZE) else {
        return Ok(format!("NodePool {name} is not frozen; nothing was changed.{but}"));
    };
    let change = format!(
        "NodePool {name}: the freeze until {} will be removed, and rotations can start again.",
        calendar.localize_timestamps(frozen)
    );
    let session =
        args.confirmation.confirm_and_annotate(connection, &change, (Kind::NodePool, &pool.metadata), (keys::FREEZE, None)).await?;
    forget_freezes(&session, |pool, _| pool == name).await;
    Ok(format!("NodePool {name} is no longer frozen.{but}"))
}

/// Removes the cluster-wide freeze from the Lease, after confirmation. Returns the message to print.
async fn unfreeze_all(args: &UnfreezeArgs, connection: &Connection) -> Result<&'static str, CommandError> {
    if existing_lease(&connection.session().await?, connection).await?.freeze.is_none() {
        return Ok("There is no freeze of all NodePools; nothing was changed.");
    }
    args.confirmation.confirm(connection, "All NodePools: the freeze will be removed, and rotations can start again.")?;
    let session = connection.session().await?;
    session.annotate_lease(keys::FREEZE, None).await?;
    forget_freezes(&session, |_, freeze| freeze.all).await;
    Ok("The freeze of all NodePools was removed. Freezes of individual NodePools remain.")
}

/// Removes the freezes that match `is_ended` from those remembered on the Lease, so that the next pass doesn't warn
/// that they were removed early.
async fn forget_freezes(session: &Session, is_ended: impl Fn(&str, &Freeze) -> bool) {
    let Ok(Some(Record { freezes_seen: mut seen, .. })) = session.lease().await else { return };
    if seen.0.extract_if(.., |pool, freeze| is_ended(pool, freeze)).count() > 0 {
        session.remember(&seen).await;
    }
}

/// Reads the Lease, and fails if it doesn't exist. Creating it in a wrong namespace would appear to pause passes that
/// never read it.
async fn existing_lease(session: &Session, connection: &Connection) -> Result<Record, CommandError> {
    let missing = format!(
        "there is no Lease in namespace {}: either no pass has run yet, or noderotation is installed in another namespace (use -n)",
        connection.terms.namespace
    );
    session.lease().await?.ok_or(missing.into())
}

/// Describes when a freeze ends: its date, or for an indefinite freeze the command `unfreeze` with the argument
/// `target`.
fn describe_end(until: Time, target: &str, calendar: Calendar) -> String {
    if is_indefinite(until) { format!("you run `noderotation unfreeze {target}`") } else { calendar.date_time_with_zone(until) }
}

/// Describes the end of the freeze that is being replaced, in parentheses. Returns an empty string if there is none.
fn describe_previous_end(before: Option<&str>, calendar: Calendar) -> String {
    before.map(|before| format!(" (previously until {})", calendar.localize_timestamps(before))).unwrap_or_default()
}

/// Returns a line that warns about nodes that expire during the freeze, or an empty string if none do.
fn expiration_warning<'a>(claims: impl Iterator<Item = &'a NodeClaim>, until: Time, calendar: Calendar) -> String {
    let deadlines = claims.filter(|claim| !claim.is_leaving()).filter_map(NodeClaim::deadline);
    let deadlines: Vec<Time> = deadlines.filter(|deadline| *deadline < until).collect();
    let Some(first) = deadlines.iter().min() else { return String::new() };
    let nodes = if is_indefinite(until) { "nodes".into() } else { counted(deadlines.len(), "node", "nodes") };
    format!("\nKarpenter still expires {nodes} during the freeze, starting {}.", calendar.date_time_with_zone(*first))
}

/// Describes a freeze for the confirmation prompt: when it ends, and what happens to each rotation in flight.
fn describe_freeze(pool: &NodePool, until: Time, calendar: Calendar) -> String {
    let name = &pool.metadata.name;
    let span = describe_end(until, name, calendar) + &describe_previous_end(pool.metadata.annotation(keys::FREEZE), calendar);
    let flight = |anchor: Anchor| {
        let fate =
            if anchor.is_draining() { "is already draining, and continues" } else { "is paused, and will be rolled back at readyTimeout" };
        format!("\nThe rotation of NodeClaim {} {fate}.", anchor.claim)
    };
    let flight = String::from_iter(Anchor::all(&pool.metadata).into_iter().map(flight));
    format!("NodePool {name}: no rotation starts until {span}.{flight}")
}

/// Returns a line that lists the NodePools in which Karpenter still replaces drifted nodes during a freeze, or an empty
/// string.
fn drift_warning<'a>(pools: impl IntoIterator<Item = &'a NodePool>) -> String {
    let is_closed_by_passes = |pool| budget::has_ours(pool) && !matches!(budget::obstacle(pool), Some(Obstacle::PutBack(_)));
    let free = pools.into_iter().filter(|pool| !is_closed_by_passes(pool) && !is_forbidden(pool));
    let names: Vec<&str> = free.map(|pool| pool.metadata.name.as_str()).collect();
    if names.is_empty() {
        return String::new();
    }
    format!(
        "\nKarpenter still replaces drifted nodes in: {}. To stop that, add the disruption budget {NO_DRIFT} to each NodePool.",
        names.join(", ")
    )
}

/// Reads the cluster, and returns it with the named NodePool. Fails if that NodePool is missing or unreadable.
async fn load_pool(session: &Session, name: &str) -> Result<(View, Shared<NodePool>), CommandError> {
    let view = session.load_as_stored().await?;
    ensure_exists(&view, "NodePool", name, &view.pools)?;
    let unreadable = || format!("NodePool {name} can't be read: run `noderotation plan` to see why");
    let pool = view.pools.get(name).cloned().ok_or_else(unreadable)?;
    Ok((view, pool))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{NOW, at, view};

    #[test]
    fn a_freeze_is_described_with_the_rotations_and_expirations_of_its_pool() {
        let view = view();
        let calendar = Calendar::for_pool(&view, "web", at(NOW));
        let text = |pool: &str, until: Time| describe_freeze(&view.pools[pool], until, calendar);
        assert_eq!(text("web", indefinite_end()), "NodePool web: no rotation starts until you run `noderotation unfreeze web`.");
        assert_eq!(
            text("batch", at("2026-12-05T04:00:00Z")),
            "NodePool batch: no rotation starts until Sat 5 Dec 05:00 Europe/Berlin.\nThe rotation of NodeClaim batch-1 is paused, and will be rolled back at readyTimeout."
        );
        let expiries = |until| expiration_warning(view.claims_of("web"), at(until), calendar);
        assert_eq!(expiries("2026-12-06T08:00:00Z"), "");
        assert_eq!(
            expiries("2026-12-07T00:00:00Z"),
            "\nKarpenter still expires 2 nodes during the freeze, starting Sun 6 Dec 09:00 Europe/Berlin."
        );
    }
}
