//! The placeholder Pod as an object, and the room for it in a pool's limits. Its rules are in
//! [`crate::rotation::placeholder`].

pub mod headroom;
pub mod placeholder;

pub use headroom::{Doubt, Shortfall, doubts, headroom};
pub use placeholder::{PlaceholderSettings, PlaceholderState, claim_of, placeholder, placeholder_name, surge_for_label};
