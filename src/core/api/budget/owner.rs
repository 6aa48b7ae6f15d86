//! Decides whether noderotation may write a NodePool's disruption budgets. The list is atomic, so it has one owner,
//! which is often a deployment tool.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    ENTRIES, all, is_default,
    ours::{has_ours, of_others, ours},
};
use crate::api::{karpenter::NodePool, keys, safe_text::one_line};

/// How many times in a row passes overwrite the same restored entries before they stop.
const OVERWRITES: u32 = 2;

/// The reason why noderotation can't maintain its two entries in a NodePool's disruption budgets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// This field manager owns the list, and would revert a write to it.
    Owned(String),
    /// This field manager keeps restoring the same outdated entries of noderotation.
    PutBack(String),
    /// The list has no room for two more entries.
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

/// Returns why noderotation can't maintain its entries in the NodePool's disruption budgets, or `None` if it can.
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

/// Returns another field manager that deliberately sets the NodePool's disruption budgets, if there is one.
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

/// Returns the field manager that has changed the budgets since noderotation last wrote them. A tool that applies the
/// list unchanged only shares ownership, and doesn't count.
fn last_writer(pool: &NodePool) -> Option<&str> {
    pool.budget_managers.first().filter(|_| !pool.shares_budgets()).map(|(name, _)| name.as_str())
}

/// A record of noderotation's entries that another tool restored, and that passes then overwrote.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PutBack {
    entries: Vec<Value>,
    /// How often in a row these entries were overwritten.
    times: u32,
}

impl PutBack {
    /// Returns the record to store if a pass overwrites the budgets now. Returns `None` unless another tool wrote the
    /// list last and included noderotation's entries.
    pub fn after_overwrite(pool: &NodePool) -> Option<Self> {
        last_writer(pool).filter(|_| has_ours(pool))?;
        let entries = ours(pool);
        let stored = pool.metadata.annotation(keys::BUDGETS_PUT_BACK).and_then(|text| serde_json::from_str::<Self>(text).ok());
        let before = stored.filter(|stored| stored.entries == entries).map_or(0, |stored| stored.times);
        Some(Self { entries, times: before.saturating_add(1) })
    }

    /// Whether another tool has written the list without noderotation's entries, which makes the record obsolete.
    pub fn is_over(pool: &NodePool) -> bool {
        last_writer(pool).is_some() && !has_ours(pool)
    }
}
