//! Reads and writes the one-off window that a user opens. It lets rotations start, but nodes can't count on it, so it
//! is not part of a [`Schedule`](super::window::Schedule).

use chrono::TimeDelta;

use super::window::Occurrence;
use crate::api::{
    keys,
    meta::Meta,
    time::{parse_annotation, to_annotation},
};

/// The maximum length of a one-off window. A longer one belongs in the policy, where others can see it.
pub const LONGEST: TimeDelta = TimeDelta::hours(24);

/// Returns the NodePool's one-off window, or `None` if its annotation is absent, invalid or too long.
pub fn read(pool: &Meta) -> Option<Occurrence> {
    let (start, end) = pool.annotation(keys::OPEN)?.split_once('/')?;
    let window = Occurrence { start: parse_annotation(start)?, end: parse_annotation(end)? };
    (window.start <= window.end && window.end - window.start <= LONGEST).then_some(window)
}

/// Formats a one-off window as the value of the `open` annotation.
pub fn annotation(window: Occurrence) -> String {
    format!("{}/{}", to_annotation(window.start), to_annotation(window.end))
}
