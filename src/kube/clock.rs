//! Tracks the API server's time: its last `Date` header plus the monotonic time since then. This keeps a laptop with a
//! wrong clock from acting outside a window.
//!
//! The clock is never ahead of the server's, and lags by up to a second plus one round trip. A later `Date` can only
//! move it forward, which corrects it after the process was suspended and the monotonic clock stood still.

use std::sync::{Mutex, PoisonError};

use chrono::{DateTime, TimeDelta};
use noderotation_core::api::time::{Time, format_duration, later};
use tokio::time::Instant;

use crate::clock::wall;

/// A larger difference from the local clock, or a larger jump, is logged.
const SKEW: TimeDelta = TimeDelta::seconds(30);

/// The maximum skew between the server's clock and the local one. Beyond it, neither is trusted.
pub(crate) const TRUSTED: TimeDelta = TimeDelta::minutes(5);

/// A clock that follows the time of the API server.
#[derive(Debug)]
pub struct Clock(Mutex<Reading>);

/// A known time, with the monotonic instant at which it was observed.
#[derive(Debug, Clone, Copy)]
struct Reading {
    time: Time,
    taken: Instant,
    /// The local clock at the same moment.
    local: Time,
    of_server: bool,
}

impl Reading {
    /// Returns the recorded time plus the time that has elapsed since it was recorded.
    fn now(&self) -> Time {
        later(self.time, TimeDelta::from_std(self.taken.elapsed()).unwrap_or(TimeDelta::MAX))
    }
}

impl Clock {
    /// Creates a clock that shows the local time until a response provides the server's time.
    pub fn local() -> Self {
        let local = wall();
        Self(Mutex::new(Reading { time: local, taken: Instant::now(), local, of_server: false }))
    }

    /// Returns the server's time, or the local time if no response has had a `Date` header.
    pub fn now(&self) -> Time {
        self.reading().now()
    }

    /// Whether the clock has been set from a response of the API server.
    pub fn is_of_server(&self) -> bool {
        self.reading().of_server
    }

    /// Returns the absolute difference between the server's time and the local clock at the last update.
    pub fn skew(&self) -> TimeDelta {
        let reading = self.reading();
        (reading.time - reading.local).abs()
    }

    /// Logs a warning if no response has had a `Date` header, so that the local time is used.
    pub fn warn_if_local(&self) {
        if !self.is_of_server() {
            tracing::warn!("the API server's responses have no Date header: using the local clock");
        }
    }

    /// Updates the clock from a `Date` header. The first one sets the clock, and later ones only move it forward. A
    /// malformed header is ignored.
    pub fn update_from_date_header(&self, date: &str) {
        let Ok(server_time) = DateTime::parse_from_rfc2822(date).map(Time::from) else { return };
        let mut reading = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = reading.now();
        if reading.of_server && server_time <= now {
            return;
        }
        let again = reading.of_server;
        *reading = Reading { time: server_time, taken: Instant::now(), local: wall(), of_server: true };
        // Logging reads this clock, so the lock must be released first.
        drop(reading);
        let leap = server_time - now;
        if leap.abs() > SKEW {
            let (off, direction) = (format_duration(leap.abs()), if leap > TimeDelta::zero() { "behind" } else { "ahead of" });
            if again {
                tracing::warn!("the API server's clock has advanced {off} more than the local timer: was this process suspended?");
            } else {
                tracing::warn!("the local clock is {off} {direction} the API server's clock: using the API server's time");
            }
        }
    }

    /// Returns the time at the last update, together with the instant of that update.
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
        clock.update_from_date_header("yesterday");
        assert!(!clock.is_of_server());
        for (server_time, now) in [("07:00:00", "07:00:00"), ("06:59:58", "07:00:00"), ("08:00:00", "08:00:00")] {
            clock.update_from_date_header(&format!("Thu, 01 Jan 1998 {server_time} GMT"));
            assert_eq!((clock.now(), clock.is_of_server()), (at(&format!("1998-01-01T{now}Z")), true));
        }
    }
}
