//! Defines where `init --dir` writes the installation, and from where that takes its manifests and its container image.

use std::path::{Component, Path, PathBuf};

use clap::Args;
use noderotation_core::api::safe_text::one_line;
use serde::Serialize;

use crate::cli::objects::kustomization::FILE_NAMES;

/// The clone of this repository, from the working directory.
pub(super) const CLONE: &str = "noderotation";
/// The file name that the printed commands use for the policies, also without `--dir`.
pub(super) const POLICY_FILE: &str = "policies.yaml";
pub(super) const VALUES_FILE: &str = "values.yaml";
pub(super) const FILES: [&str; 3] = ["kustomization.yaml", POLICY_FILE, VALUES_FILE];

#[derive(Debug, Args)]
pub(super) struct LocationArgs {
    /// Write kustomization.yaml, policies.yaml and Helm's values.yaml there
    ///
    /// They refer to the manifests in ./noderotation, a clone of the repository. No file is overwritten.
    #[arg(long, value_name = "DIR", requires = "image")]
    dir: Option<PathBuf>,

    /// The container image of that installation
    #[arg(long, value_name = "REPOSITORY:TAG", value_parser = parse_image, requires = "dir")]
    image: Option<Image>,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub(super) struct Image {
    pub repository: String,
    pub tag: String,
}

#[derive(Serialize)]
pub(super) struct Location {
    pub dir: PathBuf,
    pub image: Image,
}

impl LocationArgs {
    pub(super) fn location(&self) -> Option<Location> {
        Some(Location { dir: self.dir.clone()?, image: self.image.clone()? })
    }
}

fn parse_image(text: &str) -> Result<Image, &'static str> {
    let consists_of = |part: &str, signs: &str| {
        part.starts_with(|first: char| first.is_ascii_alphanumeric())
            && part.chars().all(|letter| letter.is_ascii_alphanumeric() || signs.contains(letter))
    };
    let is_valid = |(repository, tag): &(&str, &str)| consists_of(repository, "._-/:") && !text.contains("//") && consists_of(tag, "._-");
    let (repository, tag) = text
        .rsplit_once(':')
        .filter(is_valid)
        .ok_or("must be a repository and a tag, without a scheme or a digest, such as registry.example.com/noderotation:1a2b3c4")?;
    Ok(Image { repository: repository.into(), tag: tag.into() })
}

impl Location {
    /// Fails if the clone is missing or a file would be overwritten. `init` checks that before it runs any forecast.
    pub(super) fn check(&self) -> Result<(), String> {
        if !Path::new(CLONE).join("kustomize/base/kustomization.yaml").is_file() {
            return Err(format!(
                "--dir needs the manifests in ./{CLONE}: name your clone of the repository {CLONE}, and run init in its parent directory"
            ));
        }
        // kustomize refuses a directory with two of its file names.
        let mut taken = FILES.iter().chain(&FILE_NAMES).map(|name| self.dir.join(name));
        match taken.find(|path| path.symlink_metadata().is_ok()) {
            Some(path) => Err(format!("{} already exists: remove it, or name another --dir", one_line(&path.to_string_lossy()))),
            None => Ok(()),
        }
    }

    /// Returns the path from the directory, which must exist, to the clone. kustomize accepts no absolute one.
    pub(super) fn path_to_clone(&self) -> std::io::Result<PathBuf> {
        let (dir, clone) = (self.dir.canonicalize()?, Path::new(".").canonicalize()?.join(CLONE));
        let shared = dir.components().zip(clone.components()).take_while(|(one, other)| one == other).count();
        Ok(dir.components().skip(shared).map(|_| Component::ParentDir).chain(clone.components().skip(shared)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_needs_a_tag_and_the_port_of_a_registry_is_none() {
        assert_eq!(parse_image("localhost:5000/a/b:1.0"), Ok(Image { repository: "localhost:5000/a/b".into(), tag: "1.0".into() }));
        for text in ["a/b", "localhost:5000/a", "a:", ":b", "a@sha256:b", "https://a/b:c", "a:b\nc", "a:$(b)"] {
            assert!(parse_image(text).is_err(), "{text}");
        }
    }
}
