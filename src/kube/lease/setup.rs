//! Stores the flags of the scheduled passes on the Lease, so that commands decide as those passes do. Anyone who can
//! read the Lease sees them, so no address or secret belongs here.

use std::num::{NonZeroU32, NonZeroUsize};

use chrono::TimeDelta;
use noderotation_core::rotation::context::Config;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Setup {
    cadence_seconds: NonZeroU32,
    pub rollouts: bool,
    pub drains: bool,
    pub max_in_flight: Option<NonZeroUsize>,
}

impl Setup {
    /// Extracts the flags to record from a pass's configuration. Returns `None` if the cadence is under a second or too
    /// large to store.
    pub fn of(config: &Config) -> Option<Self> {
        Some(Self {
            cadence_seconds: NonZeroU32::new(config.cadence.num_seconds().try_into().ok()?)?,
            rollouts: config.rollouts,
            drains: config.drains,
            max_in_flight: config.max_in_flight.and_then(NonZeroUsize::new),
        })
    }

    /// Returns the interval between scheduled passes.
    pub fn cadence(self) -> TimeDelta {
        TimeDelta::seconds(self.cadence_seconds.get().into())
    }
}
