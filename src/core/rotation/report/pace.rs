//! Corrects the findings of a NodePool whose concurrent replacements are limited by something other than its slots.

use super::preview;
use crate::{
    api::budget::Nodes,
    candidates::{Population, Rules},
    policy::Policy,
    rotation::{
        context::{LookAhead, PoolContext},
        slots::pace::{self, PaceLimit},
    },
    schedule::findings::{Code, Finding},
    view::Missing,
};

/// The findings whose figures or advice depend on the number of nodes at a time.
const OF_PACE: [Code; 4] = [Code::ThroughputBelowArrival, Code::ThroughputBurstShortfall, Code::DriftSpansWindows, Code::MaxAgeNotKept];

/// Recomputes the throughput findings if PDBs, workloads or limits allow fewer concurrent replacements than the slots
/// do, and returns that number. Returns `None` if there is no such limit, and always in passes.
pub(crate) fn correct_findings(
    context: &PoolContext<'_>,
    policy: &Policy,
    population: Population<'_>,
    findings: &mut Vec<Finding>,
) -> Result<Option<usize>, Missing> {
    let is_asked = preview::is_requested(context) || context.config.look_ahead == LookAhead::OnlyPace;
    let slots = usize::try_from(context.derivation.at_once).unwrap_or(1);
    let advises_speed = findings.iter().any(|finding| OF_PACE.contains(&finding.code));
    if !is_asked || (slots == 1 && !advises_speed) {
        return Ok(None);
    }
    let Some(PaceLimit { nodes, cause }) = pace::strictest_limit(context, slots)?.filter(|limit| limit.nodes < slots || advises_speed)
    else {
        return Ok(None);
    };
    let mut limited = policy.clone();
    limited.settings.max_surge = Nodes::Count(u32::try_from(nodes).unwrap_or(1));
    let derivation = context.derivation.limited_to(nodes, &limited.settings, context.schedule);
    let rules = Rules::new(context.pool, &limited.settings, context.schedule, context.config.cadence, context.now);
    let corrected = rules.findings(&limited, &derivation, population, &context.view.all_pools(), &context.view.policies);
    findings.retain(|finding| !OF_PACE.contains(&finding.code));
    findings.extend(corrected.into_iter().filter(|finding| OF_PACE.contains(&finding.code)));
    let pace = if nodes == 1 { "one node is".into() } else { format!("about {nodes} nodes are") };
    let message = format!("{pace} replaced at a time, and more slots wouldn't help: the limit is {cause}");
    findings.push(Finding::new(Code::PaceLimited, message));
    Ok(Some(nodes))
}
