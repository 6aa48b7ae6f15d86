//! Computes when rotations can start, at which age nodes become due, and findings about policies that don't fit.

pub mod allowance;
pub mod chances;
pub mod derive;
pub mod findings;
pub mod missed_windows;
pub mod one_off_window;
pub mod window;
