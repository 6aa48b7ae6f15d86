//! Reads a fleet and its policies from files.

use std::{collections::BTreeMap, path::PathBuf};

use noderotation_core::{api::time::Time, policy::Policy, rotation::context::Config};

use crate::{
    cli::objects::{
        Input,
        diagnostic::{Diagnostic, FileObject, Severity},
        kustomization, names, overlay, unread,
        unread::Listing,
    },
    world::scenario::objects::Objects,
};

/// A fleet and its policies, as read from files or from a cluster.
#[derive(Debug, Default)]
pub(crate) struct FleetInput {
    /// The name of the cluster or of the files.
    pub source: Option<String>,
    /// Whether the source includes the output of a kustomization.
    pub has_build: bool,
    pub objects: Objects,
    pub policies: BTreeMap<String, Policy>,
    /// The API server's time, if the fleet comes from a cluster.
    pub now: Option<Time>,
    /// The settings of the cluster's CronJob, overridden by the flags of this command.
    pub config: Option<Config>,
    /// Messages about fields that the API server would reject or drop.
    pub notes: Vec<String>,
    /// Messages about the objects that can't be read, and the Kustomizations whose patches were not applied.
    pub left_out: Vec<String>,
    /// Why the forecast may not hold for what is deployed: a kustomization was not built.
    pub not_built: Option<String>,
    /// Messages about the invalid files that were skipped.
    pub skipped: Vec<String>,
    /// The first NodePool error that would make `check` fail.
    pub refused: Option<String>,
    /// Whether the cluster has the CRDs of the Prometheus operator; `None` if that is unknown.
    pub has_prometheus_operator: Option<bool>,
}

impl FleetInput {
    /// Returns whether the input was meant to contain a fleet but has none. Policies alone are valid input: they are
    /// applied to the example fleet.
    pub(crate) fn has_no_fleet(&self) -> bool {
        let objects = &self.objects;
        objects.is_empty() && (self.policies.is_empty() || !objects.nodes.is_empty() || !objects.pods.is_empty())
    }
}

/// Reads the fleet from `paths`, or returns `found` if there are no paths. Fails if the files lack a fleet.
pub(crate) fn read_or(paths: &[PathBuf], found: FleetInput, listing: Listing) -> Result<FleetInput, String> {
    if paths.is_empty() {
        return Ok(found);
    }
    let found = read(paths, listing)?;
    if found.has_no_fleet() {
        let error = format!("there is no NodePool in {}: is it the output of `kubectl get -o yaml`?", names(paths));
        return Err(with_cause(error, &[Vec::from_iter(found.not_built), found.left_out].concat()));
    }
    Ok(found)
}

/// Reads the fleet and policies in these files. Fails with the first problem that makes an object unusable.
pub(crate) fn read(paths: &[PathBuf], listing: Listing) -> Result<FleetInput, String> {
    let Input { policies, pools, fleet, errors, mut flaws, skipped, builds, not_built, .. } = Input::with_fleet().read(paths)?;
    // The source says that.
    flaws.retain(|flaw| flaw.code != overlay::BUILT);
    let line = |diagnostic: &Diagnostic| format!("{}: {}", diagnostic.location(), diagnostic.sentence());
    // A file that the build leaves out may be why there is no NodePool or policy.
    let is_missed = |flaw: &Diagnostic| flaw.code == overlay::NOT_IN_BUILD && (pools.is_empty() || policies.is_empty());
    let is_left_out = |flaw: &Diagnostic| [kustomization::NOT_APPLIED, unread::LEFT_OUT].contains(&flaw.code) || is_missed(flaw);
    let (left_out, flaws): (Vec<_>, Vec<_>) = flaws.into_iter().partition(is_left_out);
    let unapplied = Vec::from_iter(left_out.iter().filter(|flaw| flaw.code == kustomization::NOT_APPLIED).map(line));
    // The file of a patch looks like an incomplete or second object.
    let failure = |error: &Diagnostic| with_cause(line(error), &unapplied);
    let all = policies.iter().map(|(_, object)| object).chain(pools.iter().map(|(_, object)| object));
    let mut nameless = all.filter(|object| object.name().is_none());
    let nameless =
        nameless.next().map(|object| Diagnostic::error("InvalidField", object, "metadata.name", "missing: the object must have a name"));
    if let Some(error) = errors.first().or(nameless.as_ref()) {
        return Err(failure(error));
    }
    if let Some(error) = conflicting_duplicate(&pools).or_else(|| conflicting_duplicate(&policies)) {
        return Err(failure(&error));
    }
    let pools = pools.into_iter().map(|(pool, _)| (pool.metadata.name.clone(), pool.into())).collect();
    let source_of =
        |path: &PathBuf| builds.iter().find(|(built, _)| built == path).map_or(path.clone(), |(_, command)| format!("`{command}`").into());
    Ok(FleetInput {
        source: Some(names(&Vec::from_iter(paths.iter().map(source_of)))),
        has_build: !builds.is_empty(),
        not_built,
        objects: Objects { pools, ..fleet.unwrap_or_default() },
        policies: policies.into_iter().map(|(policy, _)| (policy.name.clone(), policy)).collect(),
        now: None,
        config: None,
        notes: flaws.iter().map(line).collect(),
        refused: flaws.iter().find(|flaw| flaw.severity == Severity::Error && flaw.object.starts_with("NodePool")).map(failure),
        left_out: left_out.iter().map(line).collect(),
        skipped: unread::notes(&skipped, listing).iter().map(line).collect(),
        has_prometheus_operator: None,
    })
}

/// Adds the first of these warnings to an error, as its likely cause.
pub(crate) fn with_cause(error: String, warnings: &[String]) -> String {
    match warnings.first() {
        Some(warning) => format!("{error} ({warning})"),
        None => error,
    }
}

/// Returns an error for the first object that differs from an earlier one with the same name. Such files probably come
/// from two clusters.
fn conflicting_duplicate<T: PartialEq>(objects: &[(T, FileObject)]) -> Option<Diagnostic> {
    let mut seen = BTreeMap::new();
    objects.iter().find_map(|(read, object)| {
        let (first, earlier) = *seen.entry(object.name()).or_insert((read, object));
        (first != read).then(|| {
            let at = format!("{}:{}", earlier.file, earlier.position_of("metadata.name").line);
            let message =
                format!("a different {} with this name is defined at {at}: use the files of one cluster at a time", object.kind());
            Diagnostic::error("DuplicateName", object, "metadata.name", &message)
        })
    })
}
