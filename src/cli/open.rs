//! Implements `open` and `close`, which manage a one-off maintenance window through an annotation on each NodePool.

use chrono::{SubsecRound, TimeDelta};
use clap::Args;
use noderotation_core::{
    api::{
        karpenter::NodePool,
        keys,
        safe_text::list_first,
        time::{Time, later},
    },
    effect::Kind,
    policy::resolve::governing,
    schedule::{one_off_window, window::Occurrence},
    view::View,
};

use super::{
    calendar::Calendar,
    confirmation::{ConfirmArgs, annotate, with_nothing_changed},
    connection::Connection,
    exit::CommandError,
    overdue_pass,
    pool_filter::ensure_exists,
    screen::counted,
    value_parsers,
};
use crate::cluster::Cluster;

pub(super) mod outlook;

use outlook::Outlook;

/// The maximum number of NodePools that a message lists.
const NAMED: usize = 10;

const OPEN_EXAMPLES: &str = "\
Examples:
  # Replace the due nodes of NodePool web now
  noderotation open web --for 4h

  # Replace all of its nodes now, for example to fix a CVE
  noderotation rotate --pool web && noderotation open web --for 4h

  # Open a window in every NodePool that has a policy
  noderotation open --all --for 8h";

/// Open a one-off maintenance window now
///
/// Nodes that are due are replaced now instead of in the next scheduled window. Use this to roll out a new AMI
/// urgently, or after `rotate`. Freezes, blackouts and all safeguards still apply. The window doesn't count toward any
/// node's guaranteed windows, and needs no cleanup afterward.
#[derive(Debug, Args)]
#[command(after_help = OPEN_EXAMPLES)]
pub(super) struct OpenArgs {
    #[command(flatten)]
    pools: PoolSelection,

    /// How long the window stays open, up to 24h
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_window_length)]
    span: TimeDelta,

    #[command(flatten)]
    pub confirmation: ConfirmArgs,
}

/// Close a one-off maintenance window early
///
/// Rotations that have already started continue. The policy's scheduled windows are not affected: use `freeze` to pause
/// those.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  noderotation close web\n  noderotation close --all")]
pub(super) struct CloseArgs {
    #[command(flatten)]
    pools: PoolSelection,

    #[command(flatten)]
    pub confirmation: ConfirmArgs,
}

#[derive(Debug, Args)]
struct PoolSelection {
    /// The NodePool
    #[arg(value_name = "POOL", required_unless_present = "all")]
    pool: Option<String>,

    /// All NodePools that have a RotationPolicy
    #[arg(long, conflicts_with = "pool")]
    all: bool,
}

/// Parses the duration of a one-off window, and rejects one that is longer than 24 hours.
fn parse_window_length(text: &str) -> Result<TimeDelta, &'static str> {
    Some(value_parsers::parse_span(text)?)
        .filter(|span| *span <= one_off_window::LONGEST)
        .ok_or("use 24h at most, or add a longer window to the RotationPolicy")
}

impl PoolSelection {
    /// Returns the NodePools that the arguments select. Fails if the named one doesn't exist.
    fn select<'a>(&self, view: &'a View) -> Result<Vec<&'a NodePool>, String> {
        self.pool.iter().try_for_each(|name| ensure_exists(view, "NodePool", name, &view.pools))?;
        let is_meant = |pool: &&NodePool| self.pool.as_ref().is_none_or(|name| *name == pool.metadata.name);
        Ok(view.all_pools().into_iter().filter(is_meant).collect())
    }

    /// Returns the selection as a command-line argument: the NodePool's name, or `--all`.
    fn as_argument(&self) -> &str {
        self.pool.as_deref().unwrap_or("--all")
    }
}

/// Opens a one-off window in the selected NodePools that have a policy, after confirmation. Returns the message to
/// print.
pub(super) async fn open(args: &OpenArgs, connection: &Connection) -> Result<String, CommandError> {
    let session = connection.session().await?;
    let (view, now) = (session.load().await?, session.now().trunc_subsecs(0));
    let mut pools = args.pools.select(&view)?;
    pools.retain(|pool| !governing(&view.policies, &pool.metadata.labels).is_empty());
    let Some(first) = pools.first() else {
        let meant = args.pools.pool.as_ref().map_or("any NodePool".into(), |name| format!("NodePool {name}"));
        return Err(with_nothing_changed(format!("no RotationPolicy governs {meant}, so a window would have no effect")).into());
    };
    let end = later(now, args.span);
    let calendar = Calendar::for_pool(&view, &first.metadata.name, now);
    let until = calendar.date_time_with_zone(end);
    // A window that is already open keeps its start, so it remains one entry in the history.
    let start = |pool| open_window(pool, now).map(|open| open.start).filter(|start| end - *start <= one_off_window::LONGEST).unwrap_or(now);
    let windows = Vec::from_iter(pools.iter().map(|pool| (*pool, Occurrence { start: start(pool), end })));
    let outlook = outlook::predict(connection, &session, view.clone(), &windows).await;
    let faster = outlook.describe_faster_settings();
    let Outlook { replaced: going, obstacles, end: last, .. } = outlook;
    let going = if going == 0 { "No node".into() } else { counted(going, "node", "nodes") };
    let finish = last.map(|last| format!(" That is expected to finish around {}.", calendar.date_time(last))).unwrap_or_default();
    let change =
        format!("{}: a one-off window will be open from now until {until}. {going} will be replaced in it.{finish}", list_pools(&pools));
    args.confirmation.confirm(connection, &[vec![change], obstacles, faster].concat().join("\n"))?;
    for (pool, window) in windows {
        write_window(connection, pool, window).await?;
    }
    let (names, argument) = (list_pools(&pools), args.pools.as_argument());
    Ok(format!(
        "{names}: a one-off window is open until {until}. {going} will be replaced in it. `noderotation close {argument}` ends it early."
    ))
}

/// Ends the open one-off windows of the selected NodePools now, after confirmation. Returns the message to print.
pub(super) async fn close(args: &CloseArgs, connection: &Connection) -> Result<String, CommandError> {
    let session = connection.session().await?;
    let (view, now) = (session.load().await?, session.now().trunc_subsecs(0));
    let mut pools = args.pools.select(&view)?;
    pools.retain(|pool| open_window(pool, now).is_some());
    if pools.is_empty() {
        return Ok("No one-off window is open; nothing was changed.".into());
    }
    args.confirmation.confirm(
        connection,
        &format!("{}: the one-off window will close now. Rotations that have already started continue.", list_pools(&pools)),
    )?;
    for pool in &pools {
        let start = open_window(pool, now).map_or(now, |open| open.start);
        write_window(connection, pool, Occurrence { start, end: now }).await?;
    }
    let consequence = "This takes effect with the next pass.";
    let calendar = Calendar::for_pool(&view, &pools[0].metadata.name, now);
    let overdue = overdue_pass::warning(connection, &connection.unchecked_session(), calendar, consequence).await;
    Ok(format!("{}: the one-off window is closed.{overdue}", list_pools(&pools)))
}

/// Returns the NodePool's one-off window if it is open at `now`.
fn open_window(pool: &NodePool, now: Time) -> Option<Occurrence> {
    one_off_window::read(&pool.metadata).filter(|window| (window.start..window.end).contains(&now))
}

/// Stores a one-off window in the NodePool's annotation.
async fn write_window(connection: &Connection, pool: &NodePool, window: Occurrence) -> Result<(), CommandError> {
    annotate(connection, (Kind::NodePool, &pool.metadata), &[(keys::OPEN, Some(&one_off_window::annotation(window)))]).await.map(drop)
}

/// Lists the NodePools for a message, such as `NodePool web` or `NodePools api, web`.
fn list_pools(pools: &[&NodePool]) -> String {
    let kind = if pools.len() == 1 { "NodePool" } else { "NodePools" };
    format!("{kind} {}", list_first(pools.iter().map(|pool| &pool.metadata.name), NAMED))
}
