//! Contains the three methods that replace a node: a placeholder, a mark, and Karpenter's own drift. Only the stages
//! import them.

pub(super) mod drift;
pub(super) mod karpenter;
pub mod placeholder;
