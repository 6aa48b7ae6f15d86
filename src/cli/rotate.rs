//! Implements `rotate`: requests the rotation of one node regardless of its age. `pool` handles `--pool`.

mod pool;

use std::ops::Deref;

use chrono::SubsecRound;
use clap::Args;
use noderotation_core::{
    api::{karpenter::NodeClaim, keys, time, time::to_annotation},
    effect::Kind,
    rotation::{
        context::Config,
        decide::schedules,
        report::estimate::{Fate, LastResort, NodeEstimate, Obstacle},
    },
    stored::anchors::Anchor,
    view::View,
};

use super::{
    calendar::Calendar,
    confirmation::{ConfirmArgs, with_nothing_changed},
    connection::Connection,
    exit::CommandError,
    forecast,
    forecast::{Depth, Estimates, describe},
};
use crate::{
    cluster::Cluster,
    pass::{Look, decide_with_facts},
};

const EXAMPLES: &str = "\
Examples:
  # Replace one node in the current or next maintenance window
  noderotation rotate ip-10-0-1-17.eu-central-1.compute.internal

  # Cancel a request. You can also name the node's NodeClaim
  noderotation rotate web-7xk2p --cancel

  # Replace all nodes of NodePool web, starting now
  noderotation rotate --pool web && noderotation open web --for 4h";

/// Request the replacement of one node, or of all nodes in a NodePool
///
/// The nodes are replaced regardless of their age, but otherwise as usual: in a maintenance window, and with the
/// replacement node first. To start outside the scheduled windows, also run `open`.
///
/// A node that you request by name is replaced before the nodes that are due by age, even if it is held, for example by
/// a PodDisruptionBudget. A held node needs a terminationGracePeriod: its Pods are then force-deleted, and data on local
/// volumes is lost. This command only annotates the NodeClaim or NodePool, and the next passes carry out the request.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct RotateArgs {
    /// The name of a Node or its NodeClaim
    #[arg(value_name = "NODE|NODECLAIM", required_unless_present = "pool", conflicts_with = "pool")]
    name: Option<String>,
    /// Replace every node that this NodePool has now
    #[arg(long, value_name = "POOL")]
    pool: Option<String>,
    /// Cancel the request for the node, or the restart of the NodePool
    #[arg(long)]
    cancel: bool,

    #[command(flatten)]
    pub confirmation: ConfirmArgs,
}

/// Requests or cancels the rotation of a node or a whole NodePool, after confirmation. Returns the message to print.
pub(super) async fn rotate(args: &RotateArgs, connection: &Connection) -> Result<String, CommandError> {
    if let Some(name) = &args.pool {
        return pool::restart(args, connection, name).await;
    }
    let name = args.name.as_deref().unwrap_or_default();
    let session = connection.session().await?;
    let mut view = session.load().await?;
    let shown = find_claim(&view, name).ok_or_else(|| format!("there is no NodeClaim or Karpenter-managed Node named {name}"))?.clone();
    if args.cancel {
        return cancel(args, connection, &view, &shown).await;
    }
    let name = &shown.metadata.name;
    let now = session.now().trunc_subsecs(0);
    // Apply the request to the local copy, to forecast its effect.
    view.claims
        .entry(name.clone())
        .and_modify(|claim| drop(claim.metadata.annotations.insert(keys::ROTATE_REQUESTED.into(), to_annotation(now))));
    let config = connection.config(&session).await;
    let schedules = schedules(&view, now);
    let mut look = decide_with_facts(&session, view, &config, &schedules).await;
    look.decision.steps.retain(|pool, _| shown.pool() == Some(pool));
    let estimates = forecast::read(connection, &mut look, &config, Depth::Only(name)).await;
    let change = describe_request(&look, &config, &estimates, &shown).map_err(with_nothing_changed)?;
    args.confirmation
        .confirm_and_annotate(connection, &change, (Kind::NodeClaim, &shown.metadata), (keys::ROTATE_REQUESTED, Some(&to_annotation(now))))
        .await?;
    Ok(format!("Requested the rotation of NodeClaim {name}. To cancel, run `noderotation rotate {name} --cancel`."))
}

/// Removes the rotation request from a NodeClaim, after confirmation. A rotation that has started is not rolled back.
async fn cancel(args: &RotateArgs, connection: &Connection, view: &View, claim: &NodeClaim) -> Result<String, CommandError> {
    let name = &claim.metadata.name;
    if claim.metadata.annotation(keys::ROTATE_REQUESTED).is_none() {
        return Ok(format!("NodeClaim {name} has no rotation request; nothing was changed."));
    }
    let pool = claim.pool().unwrap_or_default();
    let is_anchored = view.pools.get(pool).is_some_and(|pool| Anchor::of(&pool.metadata, name).is_some());
    let rest = if claim.is_leaving() {
        " Its replacement has already started, and continues.".into()
    } else if is_anchored {
        format!(" Its rotation has already started. To roll it back, run `noderotation abort {pool}`.")
    } else {
        String::new()
    };
    let change = format!("The rotation request for NodeClaim {name} will be canceled.{rest}");
    args.confirmation.confirm_and_annotate(connection, &change, (Kind::NodeClaim, &claim.metadata), (keys::ROTATE_REQUESTED, None)).await?;
    Ok(format!("Canceled the rotation request for NodeClaim {name}."))
}

/// Finds a NodeClaim by its own name, or by the name of its Node.
fn find_claim<'a>(view: &'a View, name: &str) -> Option<&'a NodeClaim> {
    view.claims.get(name).or_else(|| view.claims.values().find(|claim| claim.node() == Some(name))).map(Deref::deref)
}

/// Describes the effect of requesting this NodeClaim's rotation. The error says why the request would have no effect.
pub(super) fn describe_request(look: &Look, config: &Config, estimates: &Estimates, claim: &NodeClaim) -> Result<String, String> {
    let name = &claim.metadata.name;
    if claim.metadata.is_deleting() {
        return Err(format!("NodeClaim {name} is already being deleted"));
    }
    let pool = claim.pool().unwrap_or_default();
    let seen = &look
        .decision
        .steps
        .get(pool)
        .ok_or_else(|| format!("NodeClaim {name} has no NodePool, or its NodePool can't be evaluated"))?
        .assessment;
    let policy = seen
        .policy
        .as_ref()
        .ok_or_else(|| format!("no RotationPolicy governs NodePool {pool}, so NodeClaim {name} would never be rotated"))?;
    if seen.flights().any(|flight| flight.claim == *name) {
        return Err(format!("NodeClaim {name} is already being rotated"));
    }
    let calendar = forecast::calendar(look);
    let mut nodes = estimates.values().flat_map(|forecast| &forecast.nodes);
    let node = nodes.find(|node| node.claim == *name).ok_or_else(|| format!("NodeClaim {name} no longer exists"))?;
    let fate = describe::after_freeze(look, pool, node).unwrap_or_else(|| describe_fate(node, calendar));
    let mut lines = vec![format!("{} {fate}.", describe::display_name(node))];
    if let Some(Obstacle::Held(held)) = &node.obstacle {
        lines.push(format!("It is {}.", describe::explain(node, calendar)));
        lines.push(describe_override(held.last_resort));
        lines.extend(held.loses_data.then(|| "Its drain destroys the data on the node's local volumes.".into()));
    }
    if node.forced_after().is_some() {
        let remedy = look.basis(config).drain_remedy(claim).unwrap_or_else(|| "Delete the Pod once the drain has begun".into());
        lines.push(format!("You can shorten that wait. {remedy}."));
    }
    lines.extend((!node.is_checked).then(|| "Its Pods can't be read. If they hold the node, this request overrides the hold.".into()));
    let mut request = format!("This requests the rotation of NodeClaim {name} (NodePool {pool}, policy {policy})");
    if node.fate.start().is_some() {
        lines.extend(pool::describe_gates(seen, calendar));
        request += ", ahead of the nodes that are due by age";
    } else if node.obstacle == Some(Obstacle::NoWindow) {
        lines.extend(pool::describe_gates(seen, calendar));
    }
    lines.push(request + ".");
    Ok(lines.join("\n"))
}

/// Describes when the node will be replaced or why it can't be, as the rest of a sentence that starts with its name.
fn describe_fate(node: &NodeEstimate, calendar: Calendar) -> String {
    let why =
        if matches!(node.obstacle, Some(Obstacle::Held(_))) { String::new() } else { format!(": {}", describe::explain(node, calendar)) };
    match node.fate {
        Fate::Expires(_) | Fate::Stays if node.last_resort() == Some(LastResort::OnlyCordoned) => {
            let otherwise = describe::outlook_with(node, calendar.now, |at| calendar.date_time_with_zone(at));
            format!("is replaced if its hold ends while it is cordoned, as when an operator moves the Pod. Otherwise it {otherwise}")
        }
        Fate::Replaced(_) | Fate::LastChance(_) => describe::outlook_with(node, calendar.now, |at| calendar.date_time_with_zone(at)),
        Fate::Leaving | Fate::Drifts => "will be replaced by Karpenter even without this request".into(),
        Fate::Expires(at) => format!("can't be replaced before it expires on {}{why}", calendar.date_time_with_zone(at)),
        Fate::Waits | Fate::Stays => format!("can't be replaced for now{why}"),
    }
}

/// Returns a sentence that says whether a request drains the node although it is held (its Pods block the drain), and
/// what then happens to those Pods.
fn describe_override(last_resort: LastResort) -> String {
    match last_resort {
        _ if let Some(grace) = last_resort.forced_after() => format!(
            "This request overrides the hold: the drain waits up to {} (terminationGracePeriod), and Karpenter then deletes the \
             remaining Pods, regardless of PodDisruptionBudgets and do-not-disrupt.",
            time::duration_in_words(grace)
        ),
        LastResort::OnlyBeforeExpiration => "This request doesn't override the hold. The node is replaced sooner if the hold ends.".into(),
        _ if last_resort.can_drain() => "This request overrides the hold: the node will be drained.".into(),
        _ => "The node is not drained until the hold ends.".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{config, look};

    #[test]
    fn a_request_that_comes_to_nothing_says_why() {
        let look = look();
        let text = |name: &str| {
            describe_request(&look, &config(), &forecast::from_complete_view(&look, &config()), find_claim(&look.view, name).unwrap())
        };
        assert_eq!(text("node-batch-1").unwrap_err(), "NodeClaim batch-1 is already being rotated");
        assert!(text("alone-1").unwrap_err().starts_with("no RotationPolicy governs NodePool alone"));
        assert!(find_claim(&look.view, "nobody").is_none());
    }
}
