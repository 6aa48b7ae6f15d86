//! Computes when rotations can start, at which age nodes become due, and findings about policies that don't fit.

pub mod allowance;
pub mod chances;
pub mod derive;
pub mod findings;
pub mod once;
pub mod settle;
pub mod window;
