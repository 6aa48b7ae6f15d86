//! Defines the result of a policy's `pauseWhile` query. A pass stores it on the Lease, for `plan` and `status`.

use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "result", rename_all = "kebab-case")]
pub enum QueryResult {
    Empty,
    Found {
        series: usize,
        /// The first of their alerts or metrics, as one text. Empty if no series has a name.
        names: String,
    },
    Failed {
        why: String,
    },
    /// The query wasn't evaluated. Only passes query Prometheus, so commands get this if the last pass didn't need to.
    NotAsked,
}

/// Writes the predicate of a sentence whose subject, such as `pauseWhile`, the caller supplies.
impl fmt::Display for QueryResult {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => write!(formatter, "has no result"),
            Self::Found { series, names } if names.is_empty() => write!(formatter, "finds {series} series"),
            Self::Found { series, names } => write!(formatter, "finds {series} series ({names})"),
            Self::Failed { why } => write!(formatter, "can't be evaluated: {why}"),
            Self::NotAsked => write!(formatter, "was not evaluated"),
        }
    }
}
