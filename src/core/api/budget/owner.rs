//! Whether this program may write a NodePool's budgets. The list is atomic, so it has one owner: often a deploy tool.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    ENTRIES, all, is_default,
    ours::{has_ours, of_others, ours},
};
use crate::api::{karpenter::NodePool, keys, line::one_line};

/// Passes overwrite the same entries so many times in a row. Then they give way.
const OVERWRITES: u32 = 2;

/// The reason why this program can't keep its two entries in the list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// This field manager keeps the list, and would undo a write to it.
    Owned(String),
    /// This field manager has put the same entries of ours back again and again.
    PutBack(String),
    Full,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Owned(manager) => write!(formatter, "{} owns spec.disruption.budgets", one_line(manager)),
            Self::PutBack(manager) => {
                write!(formatter, "{} keeps restoring noderotation's old entries in spec.disruption.budgets", one_line(manager))
            }
            Self::Full => write!(formatter, "spec.disruption.budgets is full ({ENTRIES} entries at most)"),
        }
    }
}

pub fn obstacle(pool: &NodePool) -> Option<Obstacle> {
    if !has_ours(pool) {
        if let Some(owner) = owner(pool) {
            return Some(Obstacle::Owned(owner.into()));
        }
    } else if PutBack::after_overwrite(pool).is_some_and(|record| record.times > OVERWRITES) {
        return last_writer(pool).map(|writer| Obstacle::PutBack(writer.into()));
    }
    (of_others(pool).len() + 2 > ENTRIES).then_some(Obstacle::Full)
}

fn owner(pool: &NodePool) -> Option<&str> {
    let is_in_manifest = || {
        let applied = pool.metadata.annotation("kubectl.kubernetes.io/last-applied-configuration");
        let applied: Value = applied.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        applied["spec"]["disruption"]["budgets"].is_array()
    };
    let mut others = pool.budget_managers.iter().filter(|(name, _)| name != keys::PROGRAM);
    // The API server credits its default to the creator of the NodePool.
    let owner = others.find(|(_, applies)| *applies || !is_default(all(pool)) || is_in_manifest());
    owner.map(|(name, _)| name.as_str())
}

/// The field manager that has changed the list since our last write. A tool that applies the list as it is only shares
/// it with us.
fn last_writer(pool: &NodePool) -> Option<&str> {
    pool.budget_managers.first().filter(|_| !pool.shares_budgets()).map(|(name, _)| name.as_str())
}

/// The record of our entries that passes found in a list of somebody else's, and overwrote.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PutBack {
    entries: Vec<Value>,
    /// In a row.
    times: u32,
}

impl PutBack {
    /// The record after one more write of the list; `None` if our last write still stands.
    pub fn after_overwrite(pool: &NodePool) -> Option<Self> {
        last_writer(pool).filter(|_| has_ours(pool))?;
        let entries = ours(pool);
        let stored = pool.metadata.annotation(keys::BUDGETS_PUT_BACK).and_then(|text| serde_json::from_str::<Self>(text).ok());
        let before = stored.filter(|stored| stored.entries == entries).map_or(0, |stored| stored.times);
        Some(Self { entries, times: before.saturating_add(1) })
    }

    /// Whether somebody has applied a list without our entries, so that a record has no use any more.
    pub fn is_over(pool: &NodePool) -> bool {
        last_writer(pool).is_some() && !has_ours(pool)
    }
}
