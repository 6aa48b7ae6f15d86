//! Counts the rotations for `--max-in-flight`, the limit on rotations in the whole cluster.

use crate::rotation::{context::Config, records::Records};

/// Counts the rotations in flight in the whole cluster. Returns 0 without counting if `--max-in-flight` is not set.
pub(crate) fn in_flight(records: &Records, config: &Config) -> usize {
    if config.max_in_flight.is_none() {
        return 0;
    }
    records.pools.values().map(|stored| stored.taken_slots + stored.slow_drains.claims.len()).sum()
}
