//! Finds and opens the files that are given on the command line.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use noderotation_core::api::safe_text::one_line;

use super::{
    signs,
    text::{FileContents, MAX_BYTES, too_large},
};

/// The extensions of the files that are read from a directory.
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];
/// The extensions of Terraform files and templates, which are only searched for NodePools.
const TEMPLATE_EXTENSIONS: [&str; 14] =
    ["tf", "tofu", "hcl", "tftpl", "tpl", "tmpl", "gotmpl", "template", "j2", "jinja", "jinja2", "jsonnet", "libsonnet", "cue"];

/// How a file was found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// It is an argument, or standard input.
    Named,
    /// It is a YAML or JSON file in a directory.
    Directory,
    /// It is a Terraform file or a template in a directory, and defines a NodePool.
    PoolTemplate,
}

/// Returns what is the same for all paths of one file.
pub(super) fn identity(path: &Path) -> PathBuf {
    fs::canonicalize(path).unwrap_or_else(|_| path.into())
}

/// Returns each file once, in the order of the arguments. A directory's files are sorted by path.
pub(super) fn all_files(arguments: &[PathBuf]) -> Result<Vec<(PathBuf, Origin)>, String> {
    let named = BTreeSet::from_iter(arguments.iter().map(|path| identity(path)));
    let mut all = Vec::new();
    let mut seen = BTreeSet::new();
    for argument in arguments {
        let files = if argument.is_dir() { files_under(argument)? } else { vec![(argument.clone(), Origin::Named)] };
        for (path, origin) in files {
            let identity = identity(&path);
            let origin = if named.contains(&identity) { Origin::Named } else { origin };
            // A file that is read twice would look like two policies of the same name.
            if seen.insert(identity) {
                all.push((path, origin));
            }
        }
    }
    Ok(all)
}

/// Calls `read` with the name and the contents of a file.
pub(super) fn open_with(path: &Path, origin: Origin, read: impl FnOnce(&str, FileContents<'_>) -> io::Result<()>) -> Result<(), String> {
    let failed = |error| format!("reading {}: {}", display_name(path), describe_io_error(&error));
    let text = open(path).map_err(failed)?;
    if origin == Origin::Named
        && let Some(why) = why_no_objects(path, &text)
    {
        return Err(format!("{} is {why}", display_name(path)));
    }
    read(&path.to_string_lossy(), text).map_err(failed)
}

/// Joins file names with commas, for a message.
pub(crate) fn names(paths: &[PathBuf]) -> String {
    paths.iter().map(|path| display_name(path)).collect::<Vec<_>>().join(", ")
}

/// Returns the name of a file for a message, where `-` becomes `standard input`.
fn display_name(path: &Path) -> String {
    if path.as_os_str() == "-" { "standard input".into() } else { one_line(&path.to_string_lossy()).into_owned() }
}

/// Returns why a file can't contain objects, if it is empty or is `kubectl`'s table output.
fn why_no_objects(path: &Path, text: &FileContents<'_>) -> Option<&'static str> {
    match text.first_word() {
        None if path.as_os_str() == "-" => Some("empty: did kubectl fail?"),
        None => Some("empty"),
        Some(b"NAME" | b"NAMESPACE") => Some("a table: add `-o yaml` to the kubectl command"),
        Some(_) => None,
    }
}

/// Describes an I/O error, with advice if the file isn't UTF-8.
fn describe_io_error(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::InvalidData => "the file is not UTF-8 text: save it as UTF-8".into(),
        _ => error.to_string(),
    }
}

/// Opens a file, or standard input for `-`. Fails if the file is too large.
fn open(path: &Path) -> io::Result<FileContents<'static>> {
    if path.as_os_str() == "-" {
        return FileContents::new(io::stdin().lock());
    }
    let file = fs::File::open(path)?;
    if file.metadata()?.len() > MAX_BYTES { Err(too_large()) } else { FileContents::new(file) }
}

/// Returns the YAML and JSON files and the NodePool templates under a directory, recursively and sorted, or an error if
/// there are none. Hidden entries are skipped, and so are symlinks to directories, which could form a loop.
fn files_under(folder: &Path) -> Result<Vec<(PathBuf, Origin)>, String> {
    let (mut files, mut folders) = (Vec::new(), vec![folder.to_owned()]);
    while let Some(folder) = folders.pop() {
        let failed = |error: io::Error| format!("reading directory {}: {error}", display_name(&folder));
        for entry in fs::read_dir(&folder).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let path = entry.path();
            if entry.file_name().as_encoded_bytes().starts_with(b".") {
                continue;
            }
            if entry.file_type().map_err(failed)?.is_dir() {
                folders.push(path);
            } else if (has_extension(&path, &EXTENSIONS) || entry.file_name() == "Kustomization") && path.is_file() {
                files.push((path, Origin::Directory));
            } else if has_extension(&path, &TEMPLATE_EXTENSIONS) && signs::read(&path).is_some_and(|text| signs::defines_pool(&text)) {
                files.push((path, Origin::PoolTemplate));
            }
        }
    }
    files.sort_by(|(one, _), (other, _)| one.cmp(other));
    if files.is_empty() {
        return Err(format!("there is no .yaml, .yml or .json file in {} or its subdirectories", display_name(folder)));
    }
    Ok(files)
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    path.extension().is_some_and(|extension| extensions.iter().any(|known| extension == *known))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(folder: &Path, arguments: &[&str]) -> Result<Vec<String>, String> {
        let paths: Vec<PathBuf> = arguments.iter().map(|name| folder.join(name)).collect();
        let short = |text: String| text.replace(&format!("{}/", folder.display()), "");
        let read = |(path, origin): &(PathBuf, Origin)| open_with(path, *origin, |_, _| Ok(())).map(|()| short(path.display().to_string()));
        all_files(&paths).and_then(|files| files.iter().map(read).collect()).map_err(short)
    }

    #[test]
    fn a_folder_is_read_whole_and_in_order() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        for name in ["all/b.yaml", "all/a.yml", "all/in/c.json", "all/README.md", "all/.git/d.yaml", "all/.e.yaml", "none/f.txt", "g"] {
            fs::create_dir_all(folder.join(name).parent().unwrap()).unwrap();
            fs::write(folder.join(name), "a").unwrap();
        }
        std::os::unix::fs::symlink("..", folder.join("all/in/up")).unwrap();
        std::os::unix::fs::symlink("gone.yaml", folder.join("all/broken.yaml")).unwrap();
        std::os::unix::fs::symlink("../g", folder.join("all/link.yaml")).unwrap();
        let all = ["all/a.yml", "all/b.yaml", "all/in/c.json", "all/link.yaml"].map(str::to_owned).to_vec();
        assert_eq!(names(folder, &["all"]), Ok(all.clone()));
        assert_eq!(names(folder, &["all", "all/b.yaml", "g", "all/in"]), Ok(all), "each once, by whatever way");
        assert_eq!(names(folder, &["g", "all/in"]), Ok(vec!["g".into(), "all/in/c.json".into()]), "a file may have any name");
        fs::File::create(folder.join("huge")).unwrap().set_len(MAX_BYTES + 1).unwrap();
        assert!(names(folder, &["huge"]).unwrap_err().starts_with("reading huge: it has more than 4 GiB"));
        assert!(names(folder, &["none"]).unwrap_err().starts_with("there is no .yaml, .yml or .json file in "));
    }
}
