//! Collects the data that `nodes` shows, in the shape of its JSON output.

use std::collections::BTreeMap;

use chrono::{SubsecRound, TimeDelta};
use noderotation_core::{
    api::{
        karpenter::NodeClaim,
        state::Due,
        time::{Time, duration, later},
    },
    rotation::report::estimate::{Fate, NodeEstimate, Obstacle},
};
use serde::Serialize;

use super::{NodeFilter, replaced::ReplacedNode};
use crate::{
    cli::{
        calendar::Calendar,
        forecast,
        forecast::{Estimates, describe},
    },
    pass::Look,
};

#[derive(Serialize)]
pub(super) struct NodeList {
    pub now: Time,
    /// The existing nodes, in the order in which they will be replaced or expire.
    pub nodes: Vec<NodeRow>,
    /// The nodes with the requested name that are gone, the latest first.
    pub replaced: Vec<ReplacedNode>,
    /// The errors of the objects that can't be read, by object name.
    pub errors: BTreeMap<String, String>,
    #[serde(skip)]
    pub calendar: Calendar,
    /// The progress of each NodePool that has a successor.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<String>,
    #[serde(skip)]
    pub without_passes: Option<String>,
    /// The warning to show if a request has failed.
    #[serde(skip)]
    pub incomplete: Option<String>,
    #[serde(skip)]
    pub(super) filter: NodeFilter,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct NodeRow {
    pub node: Option<String>,
    pub claim: String,
    pub pool: Option<String>,
    pub created_at: Time,
    pub age_seconds: i64,
    /// `--max-age`, or `maxAge` of its policy.
    #[serde(serialize_with = "duration")]
    pub max_age: Option<TimeDelta>,
    pub too_old: bool,
    pub image: Option<String>,
    pub fate: &'static str,
    pub at: Option<Time>,
    pub deadline: Option<Time>,
    pub reason: Option<Due>,
    pub obstacle: Option<&'static str>,
    pub why: String,
    pub losses: Vec<String>,
    pub checked: bool,
    #[serde(skip)]
    pub forecast: NodeEstimate,
    /// When the node will exceed `max_age`, unless it is expected to be replaced before then.
    #[serde(skip)]
    pub too_old_at: Option<Time>,
}

impl NodeList {
    /// Builds a row for each selected NodeClaim from the estimates. `max_age` overrides the `maxAge` of the policies.
    pub(super) fn new(look: &Look, estimates: Estimates, filter: &NodeFilter, max_age: Option<TimeDelta>) -> Self {
        let Look { view, decision, .. } = look;
        let calendar = Calendar { now: look.now.trunc_subsecs(0), ..forecast::calendar(look) };
        let mut ends: BTreeMap<String, (NodeEstimate, TimeDelta)> = BTreeMap::new();
        let selected = estimates.iter().filter(|(pool, _)| filter.claim.is_none() && filter.has_pool(Some(pool)));
        let moves = selected.filter_map(|(_, forecast)| forecast.moving.clone()).collect();
        for forecast in estimates.into_values() {
            ends.extend(forecast.nodes.into_iter().map(|node| (node.claim.clone(), (node, forecast.rotation))));
        }
        let row = |claim: &NodeClaim| {
            let error = decision.errors.get(claim.pool().unwrap_or_default());
            let (node, rotation) =
                ends.remove(&claim.metadata.name).unwrap_or_else(|| (estimate_without_pool(claim, error, calendar.now), TimeDelta::zero()));
            let of_policy = || decision.steps.get(claim.pool()?)?.assessment.derivation?.max_age;
            NodeRow::new(claim, node, rotation, max_age.or_else(of_policy), calendar)
        };
        let mut nodes: Vec<NodeRow> = view.claims.values().map(|claim| &**claim).filter(|claim| filter.has(claim)).map(row).collect();
        nodes.sort_by_key(|row| row.forecast.order());
        let unreadable = view.unreadable.iter().filter(|broken| broken.kind == "NodeClaim" && filter.claim.is_none());
        let unreadable = unreadable.filter(|broken| filter.has_pool(broken.pool.as_deref()));
        let errors = unreadable.map(|broken| (format!("NodeClaim {}", broken.name), broken.why.clone())).collect();
        let incomplete = describe::incomplete_warning(look);
        Self {
            now: calendar.now,
            nodes,
            replaced: Vec::new(),
            errors,
            calendar,
            moves,
            without_passes: None,
            incomplete,
            filter: filter.clone(),
        }
    }
}

/// Returns the estimate for a NodeClaim whose NodePool is missing or can't be evaluated, so that its age is still
/// shown.
fn estimate_without_pool(claim: &NodeClaim, error: Option<&String>, now: Time) -> NodeEstimate {
    NodeEstimate {
        claim: claim.metadata.name.clone(),
        node: claim.node().map(str::to_owned),
        created: claim.metadata.creation_timestamp.unwrap_or(now),
        deadline: claim.deadline(),
        due: None,
        backoff_until: None,
        fate: if error.is_some() { Fate::Waits } else { claim.deadline().map_or(Fate::Stays, Fate::Expires) },
        obstacle: Some(error.cloned().map_or(Obstacle::NoPolicy, Obstacle::NotEvaluated)),
        despite_halt: None,
        is_checked: false,
    }
}

impl NodeRow {
    /// Builds a NodeClaim's row from its forecast (`node`), and compares its age with `max_age`. `rotation` is the
    /// expected length of one rotation.
    fn new(claim: &NodeClaim, node: NodeEstimate, rotation: TimeDelta, max_age: Option<TimeDelta>, calendar: Calendar) -> Self {
        let age = calendar.now - node.created;
        let end = match node.fate {
            Fate::Leaving | Fate::Drifts => node.hangs_on().is_none().then_some(calendar.now),
            Fate::Replaced(at) | Fate::LastChance(at) => Some(later(at, rotation)),
            Fate::Expires(_) | Fate::Waits | Fate::Stays => node.deadline,
        };
        let limit = max_age.map(|max_age| later(node.created, max_age));
        Self {
            node: node.node.clone(),
            claim: node.claim.clone(),
            pool: claim.pool().map(str::to_owned),
            created_at: node.created,
            age_seconds: age.num_seconds(),
            losses: node.losses(calendar.now).to_vec(),
            max_age,
            too_old: max_age.is_some_and(|max_age| age > max_age),
            image: claim.status.image.clone().filter(|image| !image.is_empty()),
            fate: match node.fate {
                Fate::Leaving => "leaving",
                Fate::Replaced(_) => "replaced",
                Fate::LastChance(_) => "last-chance",
                Fate::Drifts => "drifts",
                Fate::Expires(_) => "expires",
                Fate::Waits => "waits",
                Fate::Stays => "stays",
            },
            at: node.fate.at().map(|at| at.trunc_subsecs(0)),
            deadline: node.deadline,
            reason: node.due.map(|(due, _)| due),
            obstacle: describe::shown_obstacle(&node).map(|obstacle| match obstacle {
                Obstacle::NoPolicy => "no-policy",
                Obstacle::Protected => "protected",
                Obstacle::Held(_) => "held",
                Obstacle::Gate(_) | Obstacle::NotEvaluated(_) => "gate",
                Obstacle::NeedsRepair(_) => "needs-repair",
                Obstacle::NotReady => "not-ready",
                Obstacle::NoWindow => "no-window",
                Obstacle::NoPlace => "no-place",
                Obstacle::KeptByBudget => "kept-by-budget",
            }),
            why: describe::explain(&node, calendar),
            checked: node.is_checked,
            too_old_at: limit.filter(|limit| calendar.now <= *limit && end.is_none_or(|end| *limit < end)),
            forecast: node,
        }
    }
}
