//! Checks overlays that share a policy one by one, as with `check overlays/*`. Each is for another cluster.

use std::{collections::BTreeSet, path::PathBuf, slice};

use noderotation_core::api::safe_text::one_line;

use super::validate::CheckResult;
use crate::cli::objects::{Input, kustomization};

/// Returns the result for these files and directories. Each of several overlays is validated with all other arguments.
pub(super) fn check_each(arguments: &[PathBuf], validate: impl Fn(Input) -> CheckResult) -> Result<CheckResult, String> {
    let input = Input::default().read(arguments)?;
    let has_build = !input.builds.is_empty();
    let together = validate(input);
    let has_duplicate = together.diagnostics.iter().any(|diagnostic| diagnostic.code == "DuplicateName");
    let overlays = if has_build && has_duplicate { sharing_a_policy(arguments)? } else { Vec::new() };
    if overlays.is_empty() {
        return Ok(together);
    }
    let mut all = CheckResult::default();
    for overlay in &overlays {
        let own = arguments.iter().filter(|argument| argument == overlay || !overlays.contains(argument));
        let mut result = validate(Input::default().read(&Vec::from_iter(own.cloned()))?);
        let place = format!(" in {}", one_line(&overlay.to_string_lossy()));
        result.policies.iter_mut().for_each(|checked| checked.policy.name += &place);
        result.pools.iter_mut().for_each(|on| on.policy += &place);
        all.diagnostics.extend(result.diagnostics);
        all.policies.extend(result.policies);
        all.pools.extend(result.pools);
        all.not_built = all.not_built.or(result.not_built);
    }
    all.diagnostics.sort();
    all.diagnostics.dedup();
    Ok(all)
}

/// Returns the directories with a kustomization that define a policy of the same name as another.
fn sharing_a_policy(arguments: &[PathBuf]) -> Result<Vec<&PathBuf>, String> {
    let mut defined = Vec::new();
    for folder in BTreeSet::from_iter(arguments.iter().filter(|argument| kustomization::is_in(argument))) {
        let policies = Input::default().read(slice::from_ref(folder))?.policies;
        defined.push((folder, BTreeSet::from_iter(policies.into_iter().map(|(policy, _)| policy.name))));
    }
    let is_shared = |names: &BTreeSet<String>| defined.iter().filter(|(_, others)| !others.is_disjoint(names)).count() > 1;
    Ok(defined.iter().filter(|(_, names)| is_shared(names)).map(|(folder, _)| *folder).collect())
}
