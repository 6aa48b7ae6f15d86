//! Finds the Pods that block stuck drains, for `nodes` and `status`.

use std::collections::BTreeSet;

use super::{connection::Connection, forecast::Forecasts};
use crate::{
    cluster::Cluster,
    pass::Look,
    rotation::{
        context::Config,
        decide::{ROUNDS, schedules},
        report::estimate::Basis,
    },
};

/// Reads the Pods of the nodes whose drains are stuck, and records in `forecasts` which Pods block each drain.
pub async fn read_blocking_pods(connection: &Connection, Look { view, now, .. }: &mut Look, config: &Config, forecasts: &mut Forecasts) {
    let (session, schedules) = (connection.unchecked_session(), schedules(view, *now));
    for _ in 0..ROUNDS {
        let basis = Basis { view, now: *now, config, schedules: &schedules };
        let needs: BTreeSet<_> = forecasts.iter_mut().flat_map(|(pool, forecast)| basis.add_hanging(pool, forecast)).collect();
        if needs.is_empty() {
            return;
        }
        session.read(view, &needs).await;
    }
}
