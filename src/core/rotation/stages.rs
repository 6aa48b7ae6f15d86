//! Contains the stages of a decision. `decide` runs them in order.

pub mod admit;
pub mod observe;
pub mod plan;
mod select;
pub mod standstill;
pub mod sweep;
