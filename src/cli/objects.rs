//! Reads Kubernetes objects from files, for `check`, `init` and `simulate`.
//!
//! Objects are read as the API server would store them, and fields that it would reject or drop are reported.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::PathBuf,
};

use k8s_openapi::{api::policy::v1::PodDisruptionBudget, apimachinery::pkg::util::intstr::IntOrString};
use noderotation_core::{
    api::{
        deployment::Deployment,
        json::from_value,
        karpenter::{NodeClaim, NodePool},
        keys,
        safe_text::one_line,
        scale::{Controller, Scalable},
        time::format_duration,
    },
    policy::{Policy, Problem, Settings, drift::template_warning, read},
    view::Volume,
};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{
    compact::{Compactor, PartialPdb},
    world::scenario::objects::Objects,
};

pub(crate) mod diagnostic;
pub(crate) mod envelope;
mod files;
mod json;
mod kubectl;
pub(crate) mod kustomization;
mod nodepool;
pub(crate) mod overlay;
mod paths;
mod policy;
mod signs;
mod text;
mod tree;
pub(crate) mod unread;
pub(crate) mod variables;
mod yaml;

use diagnostic::{Diagnostic, FileObject, Severity};
use kustomization::{Kustomization, Unbuilt};
pub(super) use paths::names;
pub(super) use text::FileContents;
use tree::ParseError;
pub(super) use tree::Position;

const INVALID_YAML: &str = "InvalidYaml";

/// The objects and problems found in all files.
#[derive(Default)]
pub(super) struct Input {
    pub first_file: Option<String>,
    /// The policies, including invalid ones.
    pub policies: Vec<(Policy, FileObject)>,
    pub pools: Vec<(NodePool, FileObject)>,
    /// The NodeClaims, Nodes, Pods, PDBs, volumes, workloads and Namespaces. If it is `None`, these kinds are skipped.
    pub fleet: Option<Objects>,
    /// Problems that make an object unusable.
    pub errors: Vec<Diagnostic>,
    /// Problems that don't prevent the evaluation of a NodePool.
    pub flaws: Vec<Diagnostic>,
    /// The first error of each file that is skipped.
    pub skipped: Vec<Diagnostic>,
    /// The directories whose builds were read, each with the command.
    pub builds: Vec<(PathBuf, String)>,
    /// Why the result may not hold for what is deployed: the first kustomization that matters and was not built.
    pub not_built: Option<String>,
    kustomizations: Vec<Kustomization>,
    /// The identities of the kustomizations that were given to kubectl.
    overlays: BTreeSet<PathBuf>,
    /// Warnings about PDBs, which become flaws if the fleet has Pods.
    about_pdbs: Vec<Diagnostic>,
    /// The PersistentVolume of each PersistentVolumeClaim, by namespace and name.
    bindings: BTreeMap<(String, String), String>,
    /// The PersistentVolumes, by name.
    volumes: BTreeMap<String, Volume>,
    slimmer: Compactor,
}

type Problems = Vec<Problem>;

impl Input {
    /// Returns an empty input that also collects Nodes, Pods and the other objects that a forecast needs.
    pub(super) fn with_fleet() -> Self {
        Self { fleet: Some(Objects::default()), ..Self::default() }
    }

    /// Adds the objects in these files and directories, where `-` is standard input. Fails if a file can't be read.
    pub(super) fn read(mut self, arguments: &[PathBuf]) -> Result<Self, String> {
        let others = overlay::add_builds(&mut self, arguments)?;
        files::add_files(&mut self, &others)?;
        kustomization::report(&mut self);
        variables::report(&mut self);
        let bound = |(claim, name): (_, String)| Some((claim, self.volumes.get(&name)?.clone()));
        if let Some(fleet) = &mut self.fleet {
            fleet.volumes = std::mem::take(&mut self.bindings).into_iter().filter_map(bound).collect();
            if !fleet.pods.is_empty() {
                self.flaws.append(&mut self.about_pdbs);
            }
        }
        Ok(self)
    }

    /// Adds the objects in one file. A syntax error becomes a diagnostic, and only an I/O or size error fails.
    pub(super) fn add(&mut self, file: &str, text: FileContents<'_>) -> io::Result<()> {
        self.first_file.get_or_insert_with(|| file.into());
        match text.for_each_object(&mut |node| self.add_object(&FileObject { file: file.into(), node, is_built: false })) {
            Ok(()) => {}
            Err(ParseError::Syntax(at, why)) => self.errors.push(Diagnostic::file_error(INVALID_YAML, file, at, &why)),
            Err(ParseError::Unreadable(error)) => return Err(error),
        }
        Ok(())
    }

    /// Validates one object and stores it according to its kind. Unrelated kinds are ignored.
    fn add_object(&mut self, object: &FileObject) {
        let taken = match (object.group(), object.kind()) {
            (_, envelope::KIND) => return self.add_policy(object),
            ("noderotation.io", kind) if !kind.ends_with("List") => {
                let error = Diagnostic::error("UnknownKind", object, "kind", &format!("{kind:?}: must be {}", envelope::KIND));
                return self.errors.push(Diagnostic { object: String::new(), ..error });
            }
            // Other projects also have a kind named NodePool.
            (group, "NodePool") if group.is_empty() || group.starts_with("karpenter.") => self.add_pool(object),
            ("karpenter.sh", kind) if !["NodeClaim", "NodeOverlay"].contains(&kind) && !kind.ends_with("List") => {
                let message = format!("{kind:?}: unknown kind, so the object is ignored: did you mean NodePool?");
                return self.flaws.push(Diagnostic::new(Severity::Warning, "UnknownKind", object, "kind", &message));
            }
            _ if kustomization::is_kustomization(object) => return self.kustomizations.push(Kustomization::new(object.clone())),
            _ => {
                self.flaws.extend(unread::embedded_pool_warning(object));
                self.add_fleet_object(object)
            }
        };
        let error = |Problem { path, message }| Diagnostic::error("InvalidField", object, &path, &message);
        self.errors.extend(taken.err().into_iter().flatten().map(error));
    }

    fn add_unbuilt(&mut self, Unbuilt { cause, warning }: Unbuilt) {
        self.not_built.get_or_insert_with(|| one_line(&cause).into());
        self.flaws.push(warning);
    }

    fn pools_and_policies(&self) -> impl Iterator<Item = &FileObject> {
        self.pools.iter().map(|(_, object)| object).chain(self.policies.iter().map(|(_, object)| object))
    }

    /// Parses and stores a RotationPolicy, even an invalid one, and records its errors.
    fn add_policy(&mut self, object: &FileObject) {
        let value = object.node.as_written();
        let mut policy = read::policy(&value);
        policy.problems.splice(..0, envelope::problems(&value, &envelope::API_VERSION, |policy| policy.allow(&["spec"])));
        self.errors.extend(policy.problems.iter().map(|problem| {
            let code = if problem.path == "apiVersion" { "UnknownKind" } else { "InvalidField" };
            let meant = if read::is_unknown(problem) { policy::intended_field(&problem.path) } else { None };
            let hint = meant.map(|meant| format!(". Did you mean {meant}?")).unwrap_or_default();
            Diagnostic::error(code, object, &problem.path, &format!("{}{hint}", problem.message))
        }));
        self.policies.push((policy, object.clone()));
    }

    /// Parses and stores a NodePool, and records its minor problems. Returns the problems if it is unusable.
    fn add_pool(&mut self, object: &FileObject) -> Result<(), Problems> {
        let value = object.node.json();
        let mut problems = nodepool::problems(&value);
        let lifetimes = nodepool::lifetime_problems(&value["spec"]["template"]["spec"], "spec.template.spec");
        let mut pool: NodePool = match deserialize(&value) {
            Ok(pool) if lifetimes.is_empty() => pool,
            read => {
                problems.splice(..0, lifetimes);
                // The CRD's rules give better messages than `serde` does.
                problems.extend(read.err().filter(|_| problems.iter().all(read::is_unknown)).into_iter().flatten());
                return Err(problems);
            }
        };
        pool.spec.template.spec.fill_defaults();
        self.flaws.extend(problems.iter().map(|problem| pool_diagnostic(problem, &pool, object)));
        self.flaws.extend(misplaced_in_limits(&value, object));
        self.pools.push((pool, object.clone()));
        Ok(())
    }

    /// Stores an object that a forecast needs, such as a NodeClaim, Pod or PDB, if the fleet is being collected.
    fn add_fleet_object(&mut self, object: &FileObject) -> Result<(), Problems> {
        let Some(fleet) = &mut self.fleet else { return Ok(()) };
        match (object.group(), object.kind()) {
            ("karpenter.sh", "NodeClaim") => {
                let value = object.node.json();
                let lifetimes = nodepool::lifetime_problems(&value["spec"], "spec");
                let mut claim: NodeClaim = if lifetimes.is_empty() { deserialize(&value)? } else { return Err(lifetimes) };
                claim.spec.fill_defaults();
                fleet.claims.insert(stored_name(object)?, self.slimmer.compact_claim(claim).into());
            }
            ("", "Node") => {
                drop(fleet.nodes.insert(stored_name(object)?, self.slimmer.compact_node(deserialize(&object.node.json())?).into()))
            }
            ("", "Pod") => {
                let pod = deserialize(&with_default_namespace(object))?;
                // A manifest of a Pod says nothing about the Pods that run, so it must not replace the assumed ones.
                if object.node.text(&["spec", "nodeName"]).or(object.node.text(&["status", "phase"])).is_some() {
                    fleet.pods.push(self.slimmer.compact_pod(pod).into());
                }
            }
            ("", "Namespace") if object.node.text(&["metadata", "labels", keys::MOVE]) == Some(keys::BY_ROLLOUT) => {
                fleet.rollout_namespaces.extend(object.name().map(str::to_owned));
            }
            ("", "PersistentVolumeClaim") => {
                let namespace = object.node.text(&["metadata", "namespace"]).unwrap_or("default");
                let binding = object.name().zip(Volume::name_in(&object.node.json()).map(str::to_owned));
                self.bindings.extend(binding.map(|(claim, volume)| ((namespace.into(), claim.into()), volume)));
            }
            ("", "PersistentVolume") => {
                self.volumes.extend(object.name().map(|name| (name.into(), Volume::from_spec(name, &object.node.json()["spec"]))));
            }
            ("apps", kind @ ("ReplicaSet" | "StatefulSet")) => {
                let set: Scalable = deserialize(&with_default_namespace(object))?;
                fleet.min_ready.add(kind, &set);
                let scales = fleet.scales.entry(set.metadata.namespace.clone()).or_default();
                Controller::of(kind).into_iter().for_each(|controller| set.clone().add_to(scales, controller));
            }
            // Manifests may be unrendered templates, so errors are ignored. The report lists unread Deployments where
            // they matter.
            ("apps", "Deployment") => fleet.deployments.extend(deserialize(&with_default_namespace(object)).map(Deployment::with_its_key)),
            ("policy", "PodDisruptionBudget") => fleet.budgets.get_or_insert_default().push(parse_pdb(&with_default_namespace(object))?),
            ("policy", "PodDisruptionBudgetList") => drop(fleet.budgets.get_or_insert_default()),
            _ => {}
        }
        Ok(())
    }
}

/// Converts a problem in a NodePool to a diagnostic.
///
/// An unknown field is only a warning, because a newer Karpenter may know it. It is an error if it looks like a
/// misspelled or misplaced field that noderotation reads.
fn pool_diagnostic(problem: &Problem, pool: &NodePool, object: &FileObject) -> Diagnostic {
    let Problem { path, message } = problem;
    if !read::is_unknown(problem) {
        return Diagnostic::error("InvalidField", object, path, message);
    }
    let Some(meant) = nodepool::intended_field(path) else {
        return Diagnostic::new(Severity::Warning, "UnknownField", object, path, message);
    };
    let spec = &pool.spec.template.spec;
    let counts = match meant.rsplit('.').next() {
        Some("expireAfter") => format!(", so {} applies", spec.expire_after().map_or("Never".into(), format_duration)),
        Some("terminationGracePeriod") => format!(", so {} applies", spec.grace().map_or("no limit".into(), format_duration)),
        _ => String::new(),
    };
    let is_hashed = meant.starts_with("spec.template") && !meant.contains("requirements");
    let drift = if is_hashed { format!(". {}", template_warning(pool, &Settings::default())) } else { String::new() };
    Diagnostic::error("UnknownField", object, path, &format!("the API server drops this field{counts}: write it as {meant}{drift}"))
}

/// Returns a warning for each field that is indented into `spec.limits`, where any name passes as a resource.
fn misplaced_in_limits(pool: &Value, object: &FileObject) -> Vec<Diagnostic> {
    let names = pool["spec"]["limits"].as_object().into_iter().flat_map(|limits| limits.keys());
    let warning = |name: &String| {
        let message = format!("limits a resource of this name, which has no effect: write it as {}", nodepool::intended_field(name)?);
        Some(Diagnostic::new(Severity::Warning, "UnknownField", object, &format!("spec.limits.{name}"), &message))
    };
    names.filter_map(warning).collect()
}

/// Returns a list with one validation problem, at the field `path`.
fn problem(path: &str, message: impl Into<String>) -> Problems {
    vec![Problem { path: path.into(), message: message.into() }]
}

/// Deserializes an object. On failure, it returns a problem with the path and value of the invalid field.
fn deserialize<T: DeserializeOwned>(object: &Value) -> Result<T, Problems> {
    from_value(object).map_err(|error| {
        let path = error.path.to_string();
        let pointer: String = error.path.iter().map(|part| format!("/{part}").replace(['[', ']'], "")).collect();
        let value = object.pointer(&pointer).map(|value| format!("{value}: ")).unwrap_or_default();
        let expected = if path.ends_with("Timestamp") { "; must be a timestamp such as 2030-01-07T06:00:00Z" } else { "" };
        problem(&path, format!("{value}{}{expected}", error.why))
    })
}

/// Returns the name of an object that was exported from a cluster. Fails if it has no name or creation timestamp.
fn stored_name(object: &FileObject) -> Result<String, Problems> {
    let missing = "missing: must be a timestamp such as 2030-01-07T06:00:00Z";
    object.node.text(&["metadata", "creationTimestamp"]).ok_or_else(|| problem("metadata.creationTimestamp", missing))?;
    object.name().map(str::to_owned).ok_or_else(|| problem("metadata.name", "missing: the object must have a name"))
}

/// Returns the object as JSON, with the namespace `default` if it has none.
fn with_default_namespace(object: &FileObject) -> Value {
    let mut value = object.node.json();
    if let Some(Value::Object(metadata)) = value.get_mut("metadata") {
        metadata.entry("namespace").or_insert_with(|| "default".into());
    }
    value
}

/// Parses a PDB, and validates its `maxUnavailable` and `minAvailable`.
fn parse_pdb(value: &Value) -> Result<PodDisruptionBudget, Problems> {
    let budget = PodDisruptionBudget::from(deserialize::<PartialPdb>(value)?);
    let amounts = budget.spec.iter().flat_map(|spec| [("maxUnavailable", &spec.max_unavailable), ("minAvailable", &spec.min_available)]);
    for (field, amount) in amounts {
        let is_right = amount.as_ref().is_none_or(|amount| match amount {
            IntOrString::Int(count) => *count >= 0,
            IntOrString::String(text) => {
                text.strip_suffix('%').and_then(|number| number.parse::<u32>().ok()).is_some_and(|number| number <= 100)
            }
        });
        if !is_right {
            let message = format!("{}: must be a non-negative integer, or a percentage such as \"50%\"", value["spec"][field]);
            return Err(problem(&format!("spec.{field}"), message));
        }
    }
    Ok(budget)
}

#[cfg(test)]
mod tests;
