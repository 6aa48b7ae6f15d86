//! Reports of a pass: its metrics, their push to a gateway, and log lines. A failure here never fails the pass.

#[cfg(feature = "cluster")]
pub mod grouping;
#[cfg(feature = "cluster")]
pub mod log;
pub mod metrics;
#[cfg(feature = "cluster")]
pub mod push;
#[cfg(feature = "cluster")]
pub mod webhook;
