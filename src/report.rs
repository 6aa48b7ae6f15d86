//! Reports the result of a pass as metrics, log lines and webhook messages. A failure here never fails the pass.

#[cfg(feature = "cluster")]
pub(crate) mod grouping;
#[cfg(feature = "cluster")]
pub mod log;
pub mod metrics;
#[cfg(feature = "cluster")]
pub mod push;
#[cfg(feature = "cluster")]
pub(crate) mod webhook;
