//! Defines an entry of `status`, and applies the table's rules on which entries repeat another.

use noderotation_core::{
    api::{state::Due, time::Time},
    rotation::{
        notice::{Explains, Notice},
        report::{incident::describe_nodes_at_risk, problems::Kind},
    },
};
use serde::Serialize;

use crate::cli::forecast::{Estimates, describe};

/// A message about a NodePool, or about the whole cluster if `pool` is empty.
#[derive(Clone, Serialize)]
pub(crate) struct Note {
    pub pool: String,
    pub reason: Kind,
    pub message: String,
    /// The NodeClaim that it is about, if it is about one.
    #[serde(skip)]
    pub claim: String,
    /// Whether that NodeClaim's rotation in flight shows the same message as what it waits for.
    #[serde(skip)]
    pub is_awaited: bool,
    /// The blocker behind it.
    #[serde(skip)]
    pub cause: Option<Explains>,
}

impl Note {
    pub(crate) fn new(pool: &str, reason: Kind, message: String) -> Self {
        Self { pool: pool.into(), reason, message, claim: String::new(), is_awaited: false, cause: None }
    }

    pub(crate) fn about(self, claim: &str) -> Self {
        Self { claim: claim.into(), ..self }
    }

    /// Copies an Event that `status` lists. If it is about a held node, the message also says when that node is replaced.
    /// For a halt, it names the nodes that may expire.
    pub(crate) fn of_event(notice: &Notice, estimates: &Estimates, now: Time) -> Option<Self> {
        let mut note = Self::new(&notice.pool, Kind::of(notice)?, notice.message.clone()).about(notice.claim());
        note.is_awaited = notice.is_awaited;
        note.cause = notice.explains;
        let mut nodes = estimates.get(&notice.pool).into_iter().flat_map(|forecast| &forecast.nodes);
        if note.reason == Kind::NewNodesBad && note.cause != Some(Explains::Repaired) {
            note.message += &describe_nodes_at_risk(nodes.clone(), now);
        }
        if let Some((why, advice)) = notice.around_outlook.as_deref()
            && let Some(node) = nodes.find(|node| node.claim == notice.subject && describe::shown_obstacle(node).is_some())
        {
            let lead =
                if matches!(node.due, Some((Due::Asked, _))) { "A user has requested it, and it" } else { "Unless that changes, it" };
            note.message = format!("{why} {lead} {}.{advice}", describe::outlook(node, now));
        }
        Some(note)
    }

    /// Whether one of the other entries takes its place.
    pub(crate) fn is_replaced(&self, others: &[Self]) -> bool {
        others.iter().any(|other| self.reason.is_replaced_by(other.reason) && self.has_node_of(other))
    }

    /// Whether the default screen leaves it out for one of the other entries.
    pub(crate) fn is_hidden(&self, others: &[Self]) -> bool {
        let by_node = |other: &Self| self.reason.is_hidden_on_node_by(other.reason) && self.has_node_of(other);
        let by_pool = |other: &Self| self.reason.is_hidden_in_pool_by(other.reason) && self.pool == other.pool;
        others.iter().any(|other| by_node(other) || by_pool(other))
    }

    fn has_node_of(&self, other: &Self) -> bool {
        !self.claim.is_empty() && self.claim == other.claim
    }
}
