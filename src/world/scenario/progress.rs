//! The progress of a forecast in simulated days. Pools are played apart, so it is the mean of their days.

use std::sync::{Mutex, PoisonError};

use crate::api::time::Time;

/// Gets the number of days that are played, each time it grows.
pub type OnDay<'a> = &'a (dyn Fn(usize) + Sync);

pub(super) struct Progress<'a> {
    from: Time,
    pools: usize,
    /// The played days of all pools together.
    sum: Mutex<usize>,
    on_day: OnDay<'a>,
}

impl<'a> Progress<'a> {
    pub fn new(from: Time, pools: usize, on_day: OnDay<'a>) -> Self {
        Self { from, pools, sum: Mutex::new(0), on_day }
    }

    /// Follows the time of so many pools that are played together.
    pub fn follow(&self, pools: usize) -> impl FnMut(Time) {
        let mut counted = 0;
        move |now| {
            let days = usize::try_from((now - self.from).num_days()).unwrap_or_default();
            if days > counted {
                self.add((days - counted) * pools);
                counted = days;
            }
        }
    }

    fn add(&self, days: usize) {
        let mut sum = self.sum.lock().unwrap_or_else(PoisonError::into_inner);
        let before = *sum / self.pools;
        *sum += days;
        let after = *sum / self.pools;
        if after > before {
            (self.on_day)(after);
        }
    }
}
