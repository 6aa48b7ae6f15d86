//! Finds the patches of Kustomizations, which make their output differ from the files that they list.

use std::{
    cmp::Reverse,
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use noderotation_core::api::safe_text::shell_word;
use serde_json::Value;

use super::{
    diagnostic::{Diagnostic, FileObject, Severity},
    paths,
    paths::Origin,
    signs,
    signs::Reach,
};

pub(crate) const NOT_APPLIED: &str = "PatchesNotApplied";

/// The fields that can change the spec of an object.
const PATCHES: [&str; 5] = ["patches", "patchesStrategicMerge", "patchesJson6902", "replacements", "transformers"];
const FLUX_GROUP: &str = "kustomize.toolkit.fluxcd.io";
const FILE_NAMES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];

/// Whether kustomize or Flux builds this object. For kustomize, it needs neither `apiVersion` nor `kind`.
pub(crate) fn is_kustomization(object: &FileObject) -> bool {
    match object.group() {
        "" => FILE_NAMES.iter().any(|name| Path::new(&object.file).ends_with(name)),
        group => group == "kustomize.config.k8s.io" || group == FLUX_GROUP,
    }
}

/// Returns the identities of the files that the Kustomizations among these files name as a patch, and none as a resource.
pub(crate) fn patch_files<'a>(files: impl Iterator<Item = &'a Path>) -> BTreeSet<PathBuf> {
    let (mut patches, mut resources) = (BTreeSet::new(), BTreeSet::new());
    for file in files.filter(|file| FILE_NAMES.iter().any(|name| file.ends_with(name))) {
        let mut value = Value::Null;
        // Its errors are reported when it is read as an object.
        let _ = paths::open_with(file, Origin::Directory, |_, text| {
            let _ = text.for_each_object(&mut |node| value = node.json());
            Ok(())
        });
        let named_in = |field: &str| {
            let entries = value[field].as_array().into_iter().flatten();
            let names = entries.filter_map(|entry| entry.as_str().or(entry["path"].as_str()));
            Vec::from_iter(names.map(|name| paths::identity(&file.parent().unwrap_or(file).join(name))))
        };
        patches.extend(PATCHES.into_iter().flat_map(named_in));
        resources.extend(named_in("resources"));
    }
    &patches - &resources
}

/// Returns what the patches of a Kustomization or Component may reach, and a warning with the command that builds it.
/// Returns `None` if it has no patches.
pub(crate) fn warning(object: &FileObject) -> Option<(Reach, Diagnostic)> {
    let value = object.node.json();
    let (fields, prefix, build) = match (object.group(), object.kind()) {
        (FLUX_GROUP, _) => (&value["spec"], "spec.", flux_command(object, &value)),
        (_, "Component") => (&value, "", "`kubectl kustomize` for the overlay that uses this component".into()),
        _ => (&value, "", kustomize_command(object)),
    };
    let folder = Path::new(&object.file).parent().unwrap_or(Path::new(""));
    let reach_of = |field: &str| fields[field].as_array()?.iter().map(|entry| reach(field, entry, folder)).max();
    let reaches = PATCHES.into_iter().filter_map(|field| Some((field, reach_of(field)?)));
    let (field, reach) = reaches.min_by_key(|(_, reach)| Reverse(*reach))?;
    let path = format!("{prefix}{field}");
    let message = format!("not applied, so the built objects may differ. Pipe the output of {build} into this command, with `-f -`");
    Some((reach, Diagnostic { object: String::new(), ..Diagnostic::new(Severity::Warning, NOT_APPLIED, object, &path, &message) }))
}

/// Returns what one entry of a field may reach, by its target or else by its text. If neither tells, it may reach
/// anything.
fn reach(field: &str, entry: &Value, folder: &Path) -> Reach {
    let of_file = |path: &str| signs::reach(&signs::read(&folder.join(path))?);
    let known = match field {
        "transformers" => None,
        "replacements" => entry["targets"].as_array().and_then(|targets| targets.iter().map(|target| of_target(&target["select"])).max()),
        // Either a path or the patch itself.
        "patchesStrategicMerge" => entry.as_str().and_then(|text| signs::reach(text).or_else(|| of_file(text))),
        _ if entry["target"].is_object() => Some(of_target(&entry["target"])),
        _ => entry["patch"].as_str().and_then(signs::reach).or_else(|| of_file(entry["path"].as_str()?)),
    };
    known.unwrap_or(Reach::PoolsOrPolicies)
}

/// Returns what a target selects. Its kind and group are regular expressions, of which only plain names are evaluated.
fn of_target(target: &Value) -> Reach {
    let is_plain = |name: &&str| !name.is_empty() && name.chars().all(|letter| letter.is_ascii_alphanumeric() || ".-".contains(letter));
    match (target["kind"].as_str().filter(is_plain), target["group"].as_str().filter(is_plain)) {
        (Some(kind), _) => Reach::of_kind(kind),
        (None, Some("karpenter.sh" | "noderotation.io") | None) => Reach::PoolsOrPolicies,
        (None, Some("policy")) => Reach::Pdbs,
        (None, Some(_)) => Reach::Unrelated,
    }
}

fn kustomize_command(object: &FileObject) -> String {
    let folder = Path::new(&object.file).parent().and_then(Path::to_str).filter(|folder| !folder.is_empty()).unwrap_or(".");
    format!("`kubectl kustomize {}`", shell_word(folder))
}

/// Returns the command that builds a Flux Kustomization without a cluster. `spec.path` is relative to the repository,
/// even with a leading slash.
fn flux_command(object: &FileObject, value: &Value) -> String {
    let name = shell_word(object.name().unwrap_or("NAME"));
    let namespace = shell_word(value["metadata"]["namespace"].as_str().unwrap_or("flux-system"));
    let path = value["spec"]["path"].as_str().unwrap_or_default().trim_start_matches('/');
    let path = shell_word(if path.is_empty() { "." } else { path });
    let file = shell_word(if object.file == "-" { "FILE" } else { &object.file });
    format!(
        "`flux build kustomization {name} -n {namespace} --path {path} --kustomization-file {file} --dry-run`, run in the repository's root,"
    )
}
