//! Collects all findings about a policy and a NodePool, for passes, `check` and `simulate`.

use std::collections::BTreeMap;

use super::{Census, Rules};
use crate::{
    api::karpenter::{NodeClaim, NodePool},
    policy::Policy,
    schedule::{
        derive::Derivation,
        findings::{self, Finding},
    },
    stored::anchors::Anchor,
};

/// What is known about the nodes of a NodePool: only their number, or the NodeClaims.
#[derive(Clone, Copy)]
pub enum Population<'a> {
    Count(usize),
    /// The actual NodeClaims. `size` counts a node and its replacement as one.
    Claims {
        claims: &'a [&'a NodeClaim],
        census: &'a Census,
        size: usize,
    },
}

impl Rules<'_> {
    /// Returns all findings (configuration errors, warnings and notes) about this policy and NodePool. `derivation` is
    /// computed from the NodePool's template, and `pools` and `policies` are all that exist.
    pub fn findings(
        &self,
        policy: &Policy,
        derivation: &Derivation,
        population: Population<'_>,
        pools: &[&NodePool],
        policies: &BTreeMap<String, Policy>,
    ) -> Vec<Finding> {
        let Self { pool, settings, schedule, now, cadence, .. } = *self;
        let (nodes, staying) = match population {
            Population::Count(nodes) => (nodes, nodes),
            Population::Claims { census, size, .. } => {
                // Concurrent replacements would otherwise cause findings that disappear when they finish.
                let nodes = if settings.replace_drifted || settings.allows_several() { size } else { census.claims };
                // A replacement node is Ready before the old node is deleted.
                (nodes, size.saturating_sub(Anchor::all(&pool.metadata).len()))
            }
        };
        let mut found = findings::findings(policy, schedule, pool, nodes, derivation);
        match population {
            Population::Count(_) => {
                found.extend(findings::of_weights(pool, settings, pools, policies, nodes, &[]));
                found.extend(findings::blackout_cuts_lives(pool, schedule, settings, now, cadence, derivation));
            }
            Population::Claims { claims, census, .. } => {
                found.extend(findings::all_opted_out(pool, settings, census.due, &census.opted_out));
                found.extend(findings::dearer_capacity_kept(pool, settings, claims));
                found.extend(findings::of_weights(pool, settings, pools, policies, nodes, claims));
                found.extend(self.blackouts(derivation, claims));
            }
        }
        found.extend(findings::max_age_not_kept(pool, schedule, settings, now, derivation, staying));
        found
    }

    /// Returns a finding if a blackout is longer than a node's lifetime, or leaves NodeClaims too few windows.
    fn blackouts(&self, derivation: &Derivation, claims: &[&NodeClaim]) -> Option<Finding> {
        let Self { pool, settings, schedule, now, cadence, .. } = *self;
        if schedule.blackouts.is_empty() || claims.is_empty() {
            return None;
        }
        findings::blackout_outlasts_nodes(pool, schedule, settings, now, derivation, Some(claims.len())).or_else(|| {
            let staying = claims.iter().filter(|claim| !claim.metadata.is_deleting());
            let starts = staying.filter_map(|claim| Some((claim.metadata.name.as_str(), self.latest_start(claim)?)));
            findings::blackout_cuts_chances(schedule, settings.min_rotation_chances, now, cadence, starts)
        })
    }
}
