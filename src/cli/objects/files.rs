//! Reads the files of the command line, and decides which invalid ones are skipped and which are errors.

use std::path::{Path, PathBuf};

use super::{
    INVALID_YAML, Input, Position,
    diagnostic::Diagnostic,
    kustomization,
    paths::{self, Origin},
    signs::{self, Reach},
    unread,
};

const FIX_NAMED_FILE: &str = "Fix the file, render it if it is a template, or export it again if it is a dump";
const EXPORT_AGAIN: &str = "The file looks like a dump of a cluster, so it isn't skipped: export it again";
const FIX_OR_RENDER: &str = "The file may define a NodePool or RotationPolicy, so it isn't skipped: fix it, or pipe the rendered \
                             manifests into this command, with `-f -`. If it isn't yours, name only the directories of your \
                             NodePools and policies";

/// The problems of the files that are skipped.
#[derive(Default)]
struct Skipped {
    errors: Vec<Diagnostic>,
    /// The error of the first file that isn't text, or exceeds a limit.
    unreadable: Option<String>,
}

/// Adds the objects of these files and directories to `input`. Fails if a file can't be read, and can't be skipped.
pub(super) fn add_files(input: &mut Input, arguments: &[PathBuf]) -> Result<(), String> {
    let mut skipped = Skipped::default();
    let files = paths::all_files(arguments)?;
    let patches = kustomization::patch_files(files.iter().map(|(path, _)| path.as_path()));
    for (path, origin) in &files {
        match origin {
            Origin::Named => add_named(input, path)?,
            Origin::Directory if patches.contains(&paths::identity(path)) => {}
            Origin::Directory => add_or_skip(input, path, &mut skipped)?,
            Origin::PoolTemplate => {
                let file = path.to_string_lossy();
                input.first_file.get_or_insert_with(|| file.to_string());
                input.flaws.push(unread::pool_warning(&file, Position::START));
            }
        }
    }
    if has_pool_or_policy(input) {
        return Ok(());
    }
    // The invalid files may be all that the user meant to be read.
    input.skipped.clear();
    input.errors.append(&mut skipped.errors);
    skipped.unreadable.map_or(Ok(()), Err)
}

/// Whether a NodePool or policy was found, even one that is invalid or left out.
pub(super) fn has_pool_or_policy(input: &Input) -> bool {
    let is_left_out = input.flaws.iter().any(|flaw| flaw.code == unread::LEFT_OUT);
    !input.pools.is_empty() || !input.policies.is_empty() || !input.errors.is_empty() || is_left_out
}

/// Adds a file that the user has named, which is never skipped.
fn add_named(input: &mut Input, path: &Path) -> Result<(), String> {
    let before = input.errors.len();
    paths::open_with(path, Origin::Named, |name, text| input.add(name, text))?;
    // In a message, the advice follows a colon.
    let without_advice = input.errors[before..].iter_mut().filter(|error| !error.message.contains(": "));
    advise(without_advice, FIX_NAMED_FILE);
    Ok(())
}

/// Adds a file from a directory. If it is invalid, its problems go to `skipped`, unless it may be a dump or define a
/// NodePool or policy.
fn add_or_skip(input: &mut Input, path: &Path, skipped: &mut Skipped) -> Result<(), String> {
    let before = input.errors.len();
    let result = paths::open_with(path, Origin::Directory, |name, text| input.add(name, text));
    if result.is_ok() && input.errors.len() == before {
        return Ok(());
    }
    let Some(text) = signs::read(path).filter(|text| !signs::is_dump(text)) else {
        advise(&mut input.errors[before..], EXPORT_AGAIN);
        return result;
    };
    let reach = signs::reach(&text);
    if reach == Some(Reach::PoolsOrPolicies) {
        advise(&mut input.errors[before..], FIX_OR_RENDER);
        return result;
    }
    let errors = input.errors.split_off(before);
    let first = match &result {
        Ok(()) => errors[0].clone(),
        Err(why) => Diagnostic::file_error(INVALID_YAML, &path.to_string_lossy(), Position::START, why),
    };
    if reach == Some(Reach::Pdbs) {
        input.about_pdbs.push(unread::pdb_warning(&first));
    }
    input.skipped.push(first);
    skipped.errors.extend(errors);
    skipped.unreadable = skipped.unreadable.take().or(result.err());
    Ok(())
}

/// Appends advice to the syntax errors. The errors about fields already have their own.
fn advise<'a>(errors: impl IntoIterator<Item = &'a mut Diagnostic>, advice: &str) {
    for error in errors.into_iter().filter(|error| error.code == INVALID_YAML) {
        error.message += &format!(". {advice}");
    }
}
