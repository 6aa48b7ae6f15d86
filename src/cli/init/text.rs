//! Renders the human-readable output of `init`: the policies, and its additions to the forecast report.

use noderotation_core::api::safe_text::list_first;

use super::{answer::InitResult, steps};
use crate::cli::simulate::{
    command_line::CommandLine,
    report::{ForecastReport, Parts},
    warnings::Warning,
};

/// The maximum number of Deployments that a sentence lists.
const NAMED: usize = 3;

/// Joins the policies into one YAML file, with a warning on top if they aren't safe.
///
/// An administrator applies this file, so it must contain no unvalidated text from the cluster.
pub(super) fn manifest(answer: &InitResult) -> String {
    let warning = if answer.forecast.has_left_out_all_nodes() {
        "# NOT SAFE: the forecast left out all nodes, so it proves nothing about these policies.\n"
    } else if !answer.is_safe {
        "# NOT SAFE: no policy keeps every node safe with these windows. These are the least disruptive settings.\n"
    } else if answer.not_built.is_some() {
        "# NOT VERIFIED: a kustomization was not built, so the deployed NodePools may differ from those of the forecast.\n"
    } else {
        ""
    };
    warning.to_owned() + &answer.manifests.join("---\n")
}

/// Builds the forecast report with `init`'s own steps, warnings and assumptions.
pub(super) fn report<'a>(answer: &'a InitResult, command: &CommandLine) -> ForecastReport<'a> {
    let parts = Parts {
        with_rollouts: answer.rollouts.as_ref().map(|rollouts| &rollouts.forecast),
        steps: steps::next_steps(answer, command),
        warnings: answer.prices.iter().map(|(pool, price)| Warning { pool, reason: None, text: price.clone() }).collect(),
        assumptions: assumptions(answer),
    };
    ForecastReport::new(&answer.forecast, parts)
}

/// Returns the lines that `init` adds to the report's assumptions: about the NodePool changes, and about Deployments that
/// were not read.
fn assumptions(InitResult { rollouts, .. }: &InitResult) -> Vec<String> {
    let unread = rollouts.iter().map(|rollouts| &rollouts.unread).filter(|unread| !unread.is_empty()).map(|unread| {
        format!("these Deployments were not read, so their strategies are assumed to allow a rollout: {}", list_first(unread, NAMED))
    });
    ["the figures with noderotation include the required changes of NodePools".into()].into_iter().chain(unread).collect()
}
