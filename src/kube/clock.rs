//! Time is the API server's: its last `Date` header, and the time since then by the monotonic clock. So a laptop with a
//! wrong clock can't act outside a window.
//!
//! This clock is never ahead of the server's, and lags by up to a second and one round trip. Each later `Date` may only
//! move it forward. So it is right again after the process was suspended, when the monotonic clock stood still.

use std::sync::{Mutex, PoisonError};

use chrono::{DateTime, TimeDelta};
use tokio::time::Instant;

use crate::{
    api::time::{Time, format_duration, later},
    clock::wall,
};

/// A larger difference to the local clock, or a larger leap, is logged.
const SKEW: TimeDelta = TimeDelta::seconds(30);

/// If the server's clock and the local one are further apart, neither is trusted.
pub const TRUSTED: TimeDelta = TimeDelta::minutes(5);

/// A clock that learns the time from the API server.
#[derive(Debug)]
pub struct Clock(Mutex<Reading>);

#[derive(Debug, Clone, Copy)]
struct Reading {
    time: Time,
    taken: Instant,
    /// The local clock at the same moment.
    local: Time,
    of_server: bool,
}

impl Reading {
    fn now(&self) -> Time {
        later(self.time, TimeDelta::from_std(self.taken.elapsed()).unwrap_or(TimeDelta::MAX))
    }
}

impl Clock {
    /// A clock that says the local time until it hears the server's.
    pub fn local() -> Self {
        let local = wall();
        Self(Mutex::new(Reading { time: local, taken: Instant::now(), local, of_server: false }))
    }

    /// The server's time, or the local one if no answer had a time.
    pub fn now(&self) -> Time {
        self.reading().now()
    }

    pub fn is_of_server(&self) -> bool {
        self.reading().of_server
    }

    /// How far the server's time was from the local clock when it was last heard.
    pub fn apart(&self) -> TimeDelta {
        let reading = self.reading();
        (reading.time - reading.local).abs()
    }

    /// Warns if no answer had a time.
    pub fn warn_if_local(&self) {
        if !self.is_of_server() {
            tracing::warn!("the API server's responses have no Date header: using the local clock");
        }
    }

    /// Learns from a `Date` header. The first one sets the clock, later ones only move it forward. Ignores a header
    /// that can't be read.
    pub fn hear(&self, date: &str) {
        let Ok(heard) = DateTime::parse_from_rfc2822(date).map(Time::from) else { return };
        let mut reading = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = reading.now();
        if reading.of_server && heard <= now {
            return;
        }
        let again = reading.of_server;
        *reading = Reading { time: heard, taken: Instant::now(), local: wall(), of_server: true };
        // A log line asks for the time itself.
        drop(reading);
        let leap = heard - now;
        if leap.abs() > SKEW {
            let (off, direction) = (format_duration(leap.abs()), if leap > TimeDelta::zero() { "behind" } else { "ahead of" });
            if again {
                tracing::warn!("the API server's clock has advanced {off} more than the local timer: was this process suspended?");
            } else {
                tracing::warn!("the local clock is {off} {direction} the API server's clock: using the API server's time");
            }
        }
    }

    fn reading(&self) -> Reading {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::at;

    #[tokio::test(start_paused = true)]
    async fn the_first_date_sets_the_clock_and_later_ones_only_move_it_forward() {
        let clock = Clock::local();
        clock.hear("yesterday");
        assert!(!clock.is_of_server());
        for (heard, now) in [("07:00:00", "07:00:00"), ("06:59:58", "07:00:00"), ("08:00:00", "08:00:00")] {
            clock.hear(&format!("Thu, 01 Jan 1998 {heard} GMT"));
            assert_eq!((clock.now(), clock.is_of_server()), (at(&format!("1998-01-01T{now}Z")), true));
        }
    }
}
