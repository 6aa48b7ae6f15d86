//! Implements `freeze` and `unfreeze`. An annotation on a NodePool pauses its rotations, and one on the Lease pauses
//! all NodePools.

use chrono::{DateTime, TimeDelta};
use clap::Args;
use noderotation_core::{
    api::{
        karpenter::NodePool,
        keys,
        shared::Shared,
        time::{Time, later, parse_annotation, to_annotation},
        zone::Zone,
    },
    effect::Kind,
    view::View,
};

use super::{
    calendar::{Calendar, is_indefinite},
    confirmation::{ConfirmArgs, annotate},
    connection::Connection,
    exit::{CommandError, ExitCode, fail, print_to_stderr},
    overdue_pass,
    pool_filter::ensure_exists,
    value_parsers,
};
use crate::{
    cluster::Cluster,
    kube::{
        lease::{Record, freezes::Freeze},
        session::Session,
    },
};

mod effects;
pub(crate) mod reason;

/// The patch of `unfreeze`.
const NO_FREEZE: [(&str, Option<&str>); 2] = [(keys::FREEZE, None), (keys::FREEZE_REASON, None)];

const WITHOUT_PASSES: &str = "The freeze takes effect with the next pass.";

const FREEZE_EXAMPLES: &str = "\
Examples:
  # Emergency stop: pause all NodePools until you run `unfreeze --all`
  noderotation freeze --all --reason 'checkout is down, incident 4711'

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
pub(super) struct FreezeArgs {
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

    /// Why rotations are paused, for whoever runs `status` next. One line of up to 200 characters is kept
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,

    #[command(flatten)]
    pub confirmation: ConfirmArgs,
}

/// Resume rotations after a freeze
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  noderotation unfreeze web\n  noderotation unfreeze --all")]
pub(super) struct UnfreezeArgs {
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

impl FreezeArgs {
    /// Returns when the freeze ends. Fails if that is in the past.
    fn end(&self, now: Time) -> Result<Time, CommandError> {
        let until = self.until.or_else(|| self.span.map(|span| later(now, span))).unwrap_or_else(indefinite_end);
        if until <= now {
            return Err(fail(ExitCode::Usage, &format!("{} is in the past: choose a later end for the freeze", to_annotation(until))));
        }
        Ok(until)
    }

    /// Returns the values of the annotations for the freeze and for its reason.
    fn values(&self, until: Time) -> (String, Option<String>) {
        (to_annotation(until), self.reason.as_deref().map(|text| reason::write(text, until)))
    }
}

/// Freezes one NodePool, or all of them, after confirmation. Returns the message to print.
pub(super) async fn freeze(args: &FreezeArgs, connection: &Connection) -> Result<String, CommandError> {
    let Some(name) = &args.pool else { return freeze_all(args, connection).await };
    let session = connection.session().await?;
    let until = args.end(session.now())?;
    let (view, pool) = load_pool(&session, name).await?;
    let calendar = Calendar::for_pool(&view, name, session.now());
    let end = describe_end(until, name, calendar);
    let earlier = describe_previous_end(pool.metadata.annotation(keys::FREEZE), calendar);
    let effects = effects::describe(&view, &[&pool], until, calendar);
    args.confirmation.confirm(connection, &format!("NodePool {name}: no rotation starts until {end}{earlier}.{effects}"))?;
    let (stamp, reason) = args.values(until);
    let values = [(keys::FREEZE, Some(stamp.as_str())), (keys::FREEZE_REASON, reason.as_deref())];
    let session = annotate(connection, (Kind::NodePool, &pool.metadata), &values).await?;
    let overdue = overdue_pass::warning(connection, &session, calendar, WITHOUT_PASSES).await;
    Ok(format!("NodePool {name} is frozen until {end}.{overdue}"))
}

/// Freezes all NodePools by annotating the Lease, after confirmation. Returns the message to print.
///
/// It lists the cluster only afterward: an emergency stop must not wait for lists, or fail with them.
async fn freeze_all(args: &FreezeArgs, connection: &Connection) -> Result<String, CommandError> {
    let session = connection.unchecked_session();
    let before = match existing_lease(&session, connection).await {
        Ok(lease) => lease.freeze,
        // The error of the preflight check is more specific.
        Err(error) => return connection.session().await.and(Err(error)),
    };
    let until = args.end(session.now())?;
    let utc = Calendar { now: session.now(), zone: Zone::UTC };
    let end = describe_end(until, "--all", utc) + &describe_previous_end(before.as_deref(), utc);
    args.confirmation
        .confirm(connection, &format!("All NodePools: no rotation starts until {end}. Drains that have already started continue."))?;

    let (session, (stamp, reason)) = (connection.unchecked_session(), args.values(until));
    let lease = session.annotate_lease_with_all(&[(keys::FREEZE, Some(&stamp)), (keys::FREEZE_REASON, reason.as_deref())]).await?;
    print_to_stderr("The freeze is set. Listing the rotations in flight.");
    let pass =
        if lease.held(session.now()).is_some() { " A pass is running now, and may still take one step in each NodePool." } else { "" };
    let (calendar, effects) = match session.load_as_stored().await {
        Ok(view) => {
            let calendar = Calendar { zone: view.policies.values().next().map(|policy| policy.settings.zone()).unwrap_or_default(), ..utc };
            (calendar, effects::describe(&view, &Vec::from_iter(view.pools.values().map(|pool| &**pool)), until, calendar))
        }
        Err(failure) => (
            utc,
            format!(
                "\nDrains may be in progress, and Karpenter may continue to replace drifted nodes. The cluster can't be read: {failure}"
            ),
        ),
    };
    let overdue = overdue_pass::warning(connection, &session, calendar, WITHOUT_PASSES).await;
    Ok(format!("All NodePools are frozen until {}.{pass}{effects}{overdue}", describe_end(until, "--all", calendar)))
}

/// Removes the freeze of one NodePool, or the cluster-wide freeze, after confirmation. Returns the message to print.
pub(super) async fn unfreeze(args: &UnfreezeArgs, connection: &Connection) -> Result<String, CommandError> {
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
    args.confirmation.confirm(connection, &change)?;
    let session = annotate(connection, (Kind::NodePool, &pool.metadata), &NO_FREEZE).await?;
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
    session.annotate_lease_with_all(&NO_FREEZE).await?;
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
        connection.settings.namespace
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

/// Reads the cluster, and returns it with the named NodePool. Fails if that NodePool is missing or unreadable.
async fn load_pool(session: &Session, name: &str) -> Result<(View, Shared<NodePool>), CommandError> {
    let view = session.load_as_stored().await?;
    ensure_exists(&view, "NodePool", name, &view.pools)?;
    let unreadable = || format!("NodePool {name} can't be read: run `noderotation plan` to see why");
    let pool = view.pools.get(name).cloned().ok_or_else(unreadable)?;
    Ok((view, pool))
}
