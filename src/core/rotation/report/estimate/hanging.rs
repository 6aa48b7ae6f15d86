//! Drains that hang, whoever began them. Passes watch only their own.

use std::collections::BTreeSet;

use super::{Basis, Forecast, Held, LastResort, Obstacle};
use crate::{
    rotation::drain,
    view::{Missing, Need},
};

/// The Pods of so many such nodes of a pool are read. The others only count as held.
const READ: usize = 20;

impl Basis<'_> {
    /// Gives each node whose drain hangs the Pods that hold it. Returns the facts to read for those that it can't name yet.
    pub fn add_hanging(self, pool: &str, forecast: &mut Forecast) -> BTreeSet<Need> {
        let mut needs = BTreeSet::new();
        self.in_pool(pool, |context| {
            let claims = forecast.nodes.iter_mut().filter_map(|node| Some((context.claim(&node.claim)?, node)));
            let hanging =
                claims.filter(|(claim, _)| context.policy.is_some() && drain::is_hanging(context, claim.metadata.deletion_timestamp));
            for (index, (claim, node)) in hanging.enumerate() {
                let why = match (index < READ).then(|| drain::left_on(context, claim)) {
                    Some(Ok(left)) => left.summary,
                    Some(Err(Missing(missing))) => {
                        needs.extend(missing);
                        "its Pods were not read".into()
                    }
                    None => "its Pods were not read".into(),
                };
                node.obstacle = Some(Obstacle::Held(Held { why, last_resort: LastResort::None }));
            }
        });
        needs
    }
}
