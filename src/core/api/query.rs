//! Defines the result of a policy's `pauseWhile` query. A pass stores it on the Lease, for `plan` and `status`.

use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "result", rename_all = "kebab-case")]
pub enum QueryResult {
    Empty,
    Found {
        series: usize,
        /// The first few alert or metric names, as one text. Empty if no series has a name.
        names: String,
    },
    Failed {
        why: String,
    },
    /// The last pass didn't need to run the query. Only passes query Prometheus, so other commands have no result.
    NotAsked,
}

/// Writes the part of a sentence that follows a subject such as `pauseWhile`.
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
