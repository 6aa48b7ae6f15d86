//! `rotate`: asks for the rotation of one node, whatever its age.

mod pool;

use std::ops::Deref;

use clap::Args;

use super::{
    consent::{ConsentArgs, unchanged},
    exit::Ended,
    reach::Reached,
    when::Reader,
};
use crate::{
    api::{karpenter::NodeClaim, keys, time::to_annotation},
    effect::Kind,
    pass::{self, Look},
    rotation::decide::Decision,
    view::View,
};

/// Ask for a node, or all nodes of a NodePool, to be rotated whatever their age
///
/// The node is rotated like any other: inside a window, make-before-break. A single node comes before those that are
/// due by age. This command only writes the request on the NodeClaim or NodePool; the next passes carry it out.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  noderotation rotate ip-10-0-1-17.eu-central-1.compute.internal\n  noderotation rotate web-7xk2p --yes\n  noderotation rotate --pool web"
)]
pub struct RotateArgs {
    /// A Node, or its NodeClaim
    #[arg(value_name = "NODE|CLAIM", required_unless_present = "pool", conflicts_with_all = ["pool", "cancel"])]
    name: Option<String>,
    /// Restart this NodePool: every node that exists now is due
    #[arg(long, value_name = "POOL")]
    pool: Option<String>,
    /// Withdraw the restart of --pool
    #[arg(long, requires = "pool")]
    cancel: bool,

    #[command(flatten)]
    pub consent: ConsentArgs,
}

pub async fn rotate(args: &RotateArgs, reached: &Reached) -> Result<String, Ended> {
    if let Some(name) = &args.pool {
        return pool::restart(args, reached, name).await;
    }
    let name = args.name.as_deref().unwrap_or_default();
    let Look { view, decision, now } = pass::look(&reached.session().await?, &reached.config).await?;
    let claim = find(&view, name).ok_or_else(|| format!("there is no NodeClaim and no Node of one named {name}"))?;
    let change = told(&decision, claim, Reader::at(now)).map_err(unchanged)?;
    let request = (keys::ROTATE_REQUESTED, Some(&*to_annotation(now)));
    args.consent.write(reached, &change, (Kind::NodeClaim, &claim.metadata), request).await?;
    Ok(format!("NodeClaim {} is asked for; `noderotation plan` shows its turn.", claim.metadata.name))
}

fn find<'a>(view: &'a View, name: &str) -> Option<&'a NodeClaim> {
    view.claims.get(name).or_else(|| view.claims.values().find(|claim| claim.node() == Some(name))).map(Deref::deref)
}

/// The effect of the request; the error says why it would have none.
fn told(decision: &Decision, claim: &NodeClaim, reader: Reader) -> Result<String, String> {
    let name = &claim.metadata.name;
    if claim.metadata.is_deleting() {
        return Err(format!("NodeClaim {name} is being deleted already"));
    }
    let pool = claim.pool().unwrap_or_default();
    let seen = &decision.steps.get(pool).ok_or_else(|| format!("NodeClaim {name} belongs to no NodePool that can be judged"))?.assessment;
    let policy = seen
        .policy
        .as_ref()
        .ok_or_else(|| format!("no RotationPolicy governs NodePool {pool}: NodeClaim {name} would never be rotated"))?;
    if seen.flights().any(|flight| flight.claim == *name) {
        return Err(format!("NodeClaim {name} is being rotated already"));
    }
    let node = claim.node().map(|node| format!(" (Node {node})")).unwrap_or_default();
    let asked = format!(
        "NodeClaim {name}{node} of NodePool {pool} is asked for under policy {policy}: it is rotated before those that are due by age."
    );
    let window = match (seen.window, seen.next_window) {
        (Some(window), _) if reader.is_always_open(window.end) => "The window is always open.".into(),
        (Some(window), _) => format!("The window is open until {}.", reader.here(window.end)),
        (None, Some(next)) => format!("The next window opens {}.", reader.here(next)),
        (None, None) => "No window ever opens: nothing will start.".into(),
    };
    let first = seen.in_flight.as_ref().map(|flight| format!("First the rotation of NodeClaim {} has to end.", flight.claim));
    Ok([asked, window].into_iter().chain(pool::closed_gates(seen)).chain(first).collect::<Vec<_>>().join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{api::zone::Zone, fixture::look};

    #[test]
    fn what_a_wish_comes_to_is_told_or_why_it_comes_to_nothing() {
        let Look { view, decision, now } = look();
        let told = |name: &str| told(&decision, find(&view, name).unwrap(), Reader { now, zone: Some(Zone::UTC) });
        assert_eq!(
            told("node-web-4").unwrap(),
            "NodeClaim web-4 (Node node-web-4) of NodePool web is asked for under policy nights: it is rotated before those that are due by age.\n\
             The window is open until Sat 05:00 (in 3h)."
        );
        assert!(told("api-1").unwrap().contains("The next window opens Mon 01:00 (in 1d23h)."));
        assert_eq!(told("batch-1").unwrap_err(), "NodeClaim batch-1 is being rotated already");
        assert!(told("alone-1").unwrap_err().starts_with("no RotationPolicy governs NodePool alone"));
        assert!(find(&view, "nobody").is_none());
    }
}
