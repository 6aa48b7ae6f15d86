//! Computes when rotations can start, at which age nodes become due, and findings about policies that don't fit.

pub mod allowance;
pub(crate) mod chances;
pub mod derive;
pub mod findings;
pub(crate) mod missed_windows;
pub mod one_off_window;
pub mod window;
