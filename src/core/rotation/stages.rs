//! Contains the stages of a decision. `decide` runs them in order.

pub(crate) mod admit;
pub(crate) mod observe;
pub(crate) mod plan;
mod select;
pub(crate) mod standstill;
pub(crate) mod sweep;
