//! Finds out whether the output of a Kustomization may differ from the files that it lists. `overlay` builds one.

use std::{
    cmp::Reverse,
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use noderotation_core::{api::safe_text::shell_word, policy::resolve::constraints};
use serde_json::Value;

use super::{
    Input,
    diagnostic::{Diagnostic, FileObject, Severity},
    paths,
    paths::Origin,
    signs,
    signs::Reach,
    tree::ParsedValue,
};

pub(crate) const NOT_APPLIED: &str = "PatchesNotApplied";
pub(crate) const FILE_NAMES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];

/// The fields that can change the spec of an object.
const PATCHES: [&str; 5] = ["patches", "patchesStrategicMerge", "patchesJson6902", "replacements", "transformers"];
const FLUX_GROUP: &str = "kustomize.toolkit.fluxcd.io";

/// A Kustomization or Component of kustomize, or a Kustomization of Flux.
pub(super) struct Kustomization {
    pub file: PathBuf,
    object: FileObject,
    value: Value,
}

/// A Kustomization that was not built, although it may change a NodePool or policy.
pub(super) struct Unbuilt {
    /// The reason why the result is unknown, for its first line.
    pub cause: String,
    pub warning: Diagnostic,
}

/// What a Kustomization would have to touch to change the result.
struct Inputs {
    /// The identities of the files with a NodePool or policy.
    files: BTreeSet<PathBuf>,
    /// The labels by which policies select NodePools.
    labels: BTreeSet<String>,
}

/// Whether kustomize or Flux builds this object. For kustomize, it needs neither `apiVersion` nor `kind`.
pub(super) fn is_kustomization(object: &FileObject) -> bool {
    match object.group() {
        "" => FILE_NAMES.iter().any(|name| Path::new(&object.file).ends_with(name)),
        group => group == "kustomize.config.k8s.io" || group == FLUX_GROUP,
    }
}

/// Whether this is a directory with a kustomization.
pub(crate) fn is_in(folder: &Path) -> bool {
    Kustomization::of_folder(folder).is_some()
}

/// Returns the identities of the files that the Kustomizations among these files name as a patch, and none as a resource.
pub(super) fn patch_files<'a>(files: impl Iterator<Item = &'a Path>) -> BTreeSet<PathBuf> {
    let all = Vec::from_iter(files.filter(|file| FILE_NAMES.iter().any(|name| file.ends_with(name))).map(Kustomization::read));
    let patches = BTreeSet::from_iter(all.iter().flat_map(|one| PATCHES.into_iter().flat_map(|field| one.paths_in(field))));
    &patches - &all.iter().flat_map(Kustomization::resources).collect()
}

/// Adds a warning for each Kustomization among the files that may change the result. An overlay has had its own.
pub(super) fn report(input: &mut Input) {
    let selectors = input.policies.iter().filter_map(|(policy, _)| policy.selector.as_ref());
    let inputs = Inputs {
        files: input.pools_and_policies().map(|object| paths::identity(Path::new(&object.file))).collect(),
        labels: selectors.flat_map(constraints).map(|(key, ..)| key).collect(),
    };
    let mut found = std::mem::take(&mut input.kustomizations);
    found.retain(|one| !input.overlays.contains(&paths::identity(&one.file)));
    // The first one is named in the answer, and a Component can't be built.
    found.sort_by_key(Kustomization::is_component);
    for one in found {
        match one.widest_change(&inputs, &mut BTreeSet::new()) {
            Some((field, Reach::PoolsOrPolicies)) => input.add_unbuilt(one.unbuilt(field)),
            Some((field, Reach::Pdbs)) => input.about_pdbs.push(one.unbuilt(field).warning),
            Some((_, Reach::Unrelated)) | None => {}
        }
    }
}

impl Kustomization {
    pub(super) fn new(object: FileObject) -> Self {
        Self { file: object.file.clone().into(), value: object.node.json(), object }
    }

    pub(super) fn of_folder(folder: &Path) -> Option<Self> {
        FILE_NAMES.iter().map(|name| folder.join(name)).find(|file| file.is_file()).map(|file| Self::read(&file))
    }

    /// Reads one from a file. If that is invalid, it is empty, and the errors are reported when it is read as an object.
    fn read(file: &Path) -> Self {
        let mut node = ParsedValue::NULL;
        let _ = paths::open_with(file, Origin::Directory, |_, text| {
            let _ = text.for_each_object(&mut |read| node = read);
            Ok(())
        });
        Self::new(FileObject { file: file.to_string_lossy().into(), node, is_built: false })
    }

    /// Whether its output is exactly the objects of these files.
    pub(super) fn only_lists(&self, files: &BTreeSet<PathBuf>) -> bool {
        let is_plain =
            |(field, value): (&String, &Value)| ["apiVersion", "kind", "metadata", "resources"].contains(&&**field) || is_empty(value);
        self.value.as_object().into_iter().flatten().all(is_plain) && BTreeSet::from_iter(self.resources()) == *files
    }

    /// Returns the identities of the files and directories that it lists.
    pub(super) fn resources(&self) -> impl Iterator<Item = PathBuf> {
        self.paths_in("resources").chain(self.paths_in("bases"))
    }

    fn paths_in(&self, field: &str) -> impl Iterator<Item = PathBuf> {
        let entries = self.fields()[field].as_array().into_iter().flatten();
        entries.filter_map(|entry| entry.as_str().or(entry["path"].as_str())).map(|name| paths::identity(&self.folder().join(name)))
    }

    fn fields(&self) -> &Value {
        if self.is_of_flux() { &self.value["spec"] } else { &self.value }
    }

    fn folder(&self) -> &Path {
        self.file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
    }

    fn is_of_flux(&self) -> bool {
        self.object.group() == FLUX_GROUP
    }

    fn is_component(&self) -> bool {
        self.object.kind() == "Component"
    }

    /// Returns the first field that reaches the most important objects. `seen` has the components on the way here.
    fn widest_change(&self, inputs: &Inputs, seen: &mut BTreeSet<PathBuf>) -> Option<(&'static str, Reach)> {
        let reach_of = |field: &str| self.fields()[field].as_array()?.iter().map(|entry| reach(field, entry, self.folder())).max();
        let mut changes = Vec::from_iter(PATCHES.into_iter().filter_map(|field| Some((field, reach_of(field)?))));
        // These change all its objects, so they only matter if it has ours.
        let is_built = self.includes(&inputs.files, &mut BTreeSet::new());
        if is_built || self.is_component() || self.is_of_flux() {
            changes.extend(self.field_with_label(&inputs.labels).map(|field| (field, Reach::PoolsOrPolicies)));
        }
        if is_built {
            let renames = ["namePrefix", "nameSuffix"].into_iter().filter(|field| !is_empty(&self.value[field]));
            changes.extend(renames.map(|field| (field, Reach::PoolsOrPolicies)));
        }
        if is_built || !seen.is_empty() {
            changes.extend(self.reach_of_components(inputs, seen).map(|reach| ("components", reach)));
        }
        changes.into_iter().min_by_key(|(_, reach)| Reverse(*reach))
    }

    /// Returns what its components may reach. A remote one may reach anything.
    fn reach_of_components(&self, inputs: &Inputs, seen: &mut BTreeSet<PathBuf>) -> Option<Reach> {
        let unseen = Vec::from_iter(self.paths_in("components").filter(|folder| seen.insert(folder.clone())));
        let reach_of = |folder: &PathBuf| match Self::of_folder(folder) {
            Some(component) => component.widest_change(inputs, seen).map(|(_, reach)| reach),
            None => Some(Reach::PoolsOrPolicies),
        };
        unseen.iter().filter_map(reach_of).max()
    }

    /// Whether one of these files is among its resources, or those of the directories that it lists.
    fn includes(&self, files: &BTreeSet<PathBuf>, seen: &mut BTreeSet<PathBuf>) -> bool {
        let mut listed = self.resources().chain(self.paths_in("components"));
        listed.any(|path| {
            files.contains(&path) || (seen.insert(path.clone()) && Self::of_folder(&path).is_some_and(|base| base.includes(files, seen)))
        })
    }

    /// Returns the field that adds one of these labels.
    fn field_with_label(&self, keys: &BTreeSet<String>) -> Option<&'static str> {
        let fields = self.fields();
        let pairs = fields["labels"].as_array().into_iter().flatten().map(|entry| ("labels", &entry["pairs"]));
        let mut maps = pairs.chain([("commonLabels", &fields["commonLabels"]), ("commonMetadata", &fields["commonMetadata"]["labels"])]);
        maps.find(|(_, labels)| keys.iter().any(|key| labels.get(key).is_some())).map(|(field, _)| field)
    }

    /// Describes that this field was not applied, and how to get the answer for the build.
    fn unbuilt(&self, field: &str) -> Unbuilt {
        let folder = self.folder().to_string_lossy();
        let folder = shell_word(&folder);
        let (path, advice) = if self.is_of_flux() {
            (format!("spec.{field}"), format!("Pipe the output of {} into this command, with `-f -`", flux_command(self)))
        } else if self.is_component() {
            (field.into(), "Pass the directory of the overlay that uses this component instead".into())
        } else {
            (field.into(), format!("Pass the directory {folder} instead, which reads the output of `kubectl kustomize {folder}`"))
        };
        let message = format!("not applied, so the built objects may differ. {advice}");
        let warning =
            Diagnostic { object: String::new(), ..Diagnostic::new(Severity::Warning, NOT_APPLIED, &self.object, &path, &message) };
        let instead =
            if self.is_of_flux() || self.is_component() { String::new() } else { format!(". Pass the directory {folder} instead") };
        Unbuilt { cause: format!("{} may change a NodePool or policy, and was not built{instead}", self.object.file), warning }
    }
}

fn is_empty(value: &Value) -> bool {
    value.is_null()
        || value == ""
        || value.as_array().is_some_and(Vec::is_empty)
        || value.as_object().is_some_and(|fields| fields.is_empty())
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

/// Returns the command that builds a Flux Kustomization without a cluster. `spec.path` is relative to the repository,
/// even with a leading slash.
fn flux_command(Kustomization { file, value, .. }: &Kustomization) -> String {
    let name = shell_word(value["metadata"]["name"].as_str().unwrap_or("NAME"));
    let namespace = shell_word(value["metadata"]["namespace"].as_str().unwrap_or("flux-system"));
    let path = value["spec"]["path"].as_str().unwrap_or_default().trim_start_matches('/');
    let path = shell_word(if path.is_empty() { "." } else { path });
    let file = file.to_string_lossy();
    let file = shell_word(if file == "-" { "FILE" } else { &file });
    format!(
        "`flux build kustomization {name} -n {namespace} --path {path} --kustomization-file {file} --dry-run`, run in the repository's root,"
    )
}
