//! Reads a directory with a kustomization from the output of `kubectl kustomize`, because that is what gets deployed.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use noderotation_core::api::safe_text::{list_first, one_line, shell_word};
use serde_json::Value;

use super::{
    FileContents, Input, Position,
    diagnostic::{Diagnostic, FileObject, Severity},
    files, kubectl,
    kustomization::Kustomization,
    paths,
    tree::ParsedValue,
};

/// The code of the note that says which build was read.
pub(crate) const BUILT: &str = "KustomizationBuilt";
pub(crate) const NOT_IN_BUILD: &str = "NotInBuild";
/// The maximum number of objects that a note lists.
const NAMED: usize = 3;

/// A directory that the user has named, whose kustomization does more or less than list its files.
pub(super) struct Overlay<'a> {
    folder: &'a Path,
    kustomization: Kustomization,
}

impl<'a> Overlay<'a> {
    pub(super) fn of(folder: &'a Path) -> Result<Option<Self>, String> {
        let Some(kustomization) = Kustomization::of_folder(folder) else { return Ok(None) };
        let files = paths::all_files(&[folder.into()])?;
        let mut files = BTreeSet::from_iter(files.iter().map(|(path, _)| paths::identity(path)));
        files.remove(&paths::identity(&kustomization.file));
        Ok((!kustomization.only_lists(&files)).then_some(Self { folder, kustomization }))
    }

    /// Adds what it builds to `input`, and fails if it can't be built. Returns `false` if its files must be read instead,
    /// because it is about something else, as the kustomization that installs noderotation is.
    pub(super) fn add_to(&self, input: &mut Input) -> Result<bool, String> {
        input.overlays.insert(paths::identity(&self.kustomization.file));
        let advice = "Pipe the output of the tool that deploys this directory into this command, with `-f -` (docs/commands.md#overlays)";
        let objects = self.build().map_err(|why| format!("{} can't be built, because {why}. {advice}", one_line(&self.file())))?;
        let mut built = Input::default();
        objects.iter().for_each(|object| built.add_object(object));
        let is_relevant = files::has_pool_or_policy(&built);
        // A forecast only needs the files behind a build to name what that leaves out, so their problems don't count.
        let is_forecast = input.fleet.is_some();
        let sources = if is_forecast { self.read_sources().unwrap_or_default() } else { self.read_sources()? };
        if !is_relevant {
            input.flaws.extend(self.applied_separately(&sources).filter(|_| !is_forecast));
            return Ok(false);
        }
        input.first_file.get_or_insert_with(|| self.file());
        input.builds.push((self.folder.into(), self.command()));
        input.flaws.push(self.diagnostic(Severity::Note, BUILT, &format!("the result is for the output of `{}`", self.command())));
        input.flaws.extend(self.left_out(&sources, &objects));
        add_with_sources(input, &objects, if is_forecast { Input::default() } else { sources });
        Ok(true)
    }

    /// Returns the objects that kubectl builds, or why there are none.
    fn build(&self) -> Result<Vec<FileObject>, String> {
        let output = kubectl::kustomize(&paths::identity(self.folder))?;
        let mut objects = Vec::new();
        let mut take = |node: ParsedValue| objects.push(FileObject { file: self.file(), node, is_built: true });
        let is_read = FileContents::new(&output[..]).is_ok_and(|text| text.for_each_object(&mut take).is_ok());
        is_read.then_some(objects).ok_or("the output of kubectl can't be read".into())
    }

    fn read_sources(&self) -> Result<Input, String> {
        let mut sources = Input::default();
        files::add_files(&mut sources, &[self.folder.into()])?;
        Ok(sources)
    }

    /// Returns a warning for each NodePool and policy in the files that is not deployed.
    fn left_out(&self, sources: &Input, built: &[FileObject]) -> Vec<Diagnostic> {
        let listed = BTreeSet::from_iter(sources.kustomizations.iter().flat_map(Kustomization::resources));
        let is_built = |source: &FileObject| {
            let name = source.name().unwrap_or_default();
            // The build may add a prefix or a suffix.
            let may_be_renamed = listed.contains(&paths::identity(Path::new(&source.file)));
            let mut names = built.iter().filter(|object| object.kind() == source.kind()).filter_map(FileObject::name);
            names.any(|built| built == name || (may_be_renamed && built.contains(name)))
        };
        let message = format!("`{}` leaves it out, so it is not deployed: add its file to resources in {}", self.command(), self.file());
        let missing = sources.pools_and_policies().filter(|source| !is_built(source));
        missing.map(|source| Diagnostic::new(Severity::Warning, NOT_IN_BUILD, source, "", &message)).collect()
    }

    /// Returns the note for a build without any NodePool or policy, if the files have some.
    fn applied_separately(&self, sources: &Input) -> Option<Diagnostic> {
        let objects = Vec::from_iter(sources.pools_and_policies());
        let names = (!objects.is_empty()).then(|| list_first(objects, NAMED))?;
        let message =
            format!("`{}` has no NodePool or RotationPolicy, so the files were read. Apply these separately: {names}", self.command());
        Some(self.diagnostic(Severity::Note, NOT_IN_BUILD, &message))
    }

    fn command(&self) -> String {
        format!("kubectl kustomize {}", shell_word(&self.folder.to_string_lossy()))
    }

    fn file(&self) -> String {
        self.kustomization.file.to_string_lossy().into()
    }

    fn diagnostic(&self, severity: Severity, code: &'static str, message: &str) -> Diagnostic {
        Diagnostic { severity, ..Diagnostic::file_error(code, &self.file(), Position::START, message) }
    }
}

/// Adds the built objects, and the problems of the files behind them. Only a file has lines to point at, so an object that
/// the build leaves unchanged is taken from there, and a problem of both is reported there.
fn add_with_sources(input: &mut Input, built: &[FileObject], mut sources: Input) {
    let written: Vec<(Value, &FileObject)> = sources.pools_and_policies().map(|source| (source.node.json(), source)).collect();
    for object in built {
        let value = object.node.json();
        input.add_object(written.iter().find(|(source, _)| *source == value).map_or(object, |(_, source)| source));
    }
    for (all, of_files) in [(&mut input.errors, sources.errors), (&mut input.flaws, sources.flaws)] {
        let is_same = |one: &Diagnostic, other: &Diagnostic| one.sentence() == other.sentence();
        all.retain(|found| !of_files.iter().any(|of_file| is_same(found, of_file)));
        all.extend(of_files);
    }
    input.skipped.append(&mut sources.skipped);
}

/// Returns the arguments whose files must be read, after adding the builds of the others to `input`.
pub(super) fn add_builds(input: &mut Input, arguments: &[PathBuf]) -> Result<Vec<PathBuf>, String> {
    let (mut seen, mut others) = (BTreeSet::new(), Vec::new());
    for argument in arguments.iter().filter(|argument| seen.insert(paths::identity(argument))) {
        let is_built = match Overlay::of(argument)? {
            Some(overlay) => overlay.add_to(input)?,
            None => false,
        };
        others.extend((!is_built).then(|| argument.clone()));
    }
    Ok(others)
}
