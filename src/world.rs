//! Simulates a cluster with in-memory objects and a virtual clock. Small models stand in for Karpenter, the scheduler,
//! kubelets and controllers, while the passes run the real rules. A seed determines how long everything takes.
//!
//! The models keep the input objects, and change only the fields that the real controllers would change.

pub mod client;
pub mod fleet;
pub mod history;
pub mod models;
pub mod run;
pub(crate) mod scenario;
pub mod size;
