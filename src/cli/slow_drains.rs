//! Finds the Pods that block stuck drains, for the commands.

use std::collections::BTreeSet;

use noderotation_core::{
    rotation::{context::Config, decide::ROUNDS},
    view::Need,
};

use super::{connection::Connection, forecast::Estimates};
use crate::{cluster::Cluster, pass::Look};

/// Reads the Pods of the nodes whose drains are stuck, and records in `estimates` which Pods block each drain.
pub(super) async fn read_blocking_pods(connection: &Connection, look: &mut Look, config: &Config, estimates: &mut Estimates) {
    let session = connection.unchecked_session();
    for _ in 0..ROUNDS {
        let needs = add_known(look, config, estimates);
        if needs.is_empty() {
            return;
        }
        session.read(&mut look.view, &needs).await;
    }
}

/// Records the stuck drains in `estimates` without a request. Returns what must be read to name their Pods.
pub(super) fn add_known(look: &Look, config: &Config, estimates: &mut Estimates) -> BTreeSet<Need> {
    let basis = look.basis(config);
    estimates.iter_mut().flat_map(|(pool, forecast)| basis.add_hanging(pool, forecast)).collect()
}
