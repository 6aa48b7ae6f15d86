//! Guesses from the words of a text which objects it defines, where no parser can tell: in templates, Terraform files,
//! patches and invalid YAML.

use std::{fs, io::Read, path::Path};

use super::{envelope, text::decoded};

/// The size of the largest file that is searched. Only dumps of a cluster are larger.
const MAX_BYTES: u64 = 16 << 20;
const POOL_VERSIONS: [&str; 2] = ["karpenter.sh/v1", "karpenter.sh/v1beta1"];

/// The most important objects that a file or a patch may affect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reach {
    /// No result depends on them.
    Unrelated,
    /// They only matter to a forecast that has Pods.
    Pdbs,
    PoolsOrPolicies,
}

impl Reach {
    pub(crate) fn of_kind(kind: &str) -> Self {
        match kind.trim_end_matches("List") {
            "NodePool" | envelope::KIND => Self::PoolsOrPolicies,
            "PodDisruptionBudget" => Self::Pdbs,
            _ => Self::Unrelated,
        }
    }
}

/// Returns the text of a file, or `None` if it is too large or can't be read.
pub(super) fn read(path: &Path) -> Option<String> {
    let metadata = fs::metadata(path).ok()?;
    if !metadata.is_file() || metadata.len() > MAX_BYTES {
        return None;
    }
    let mut bytes = Vec::new();
    decoded(fs::File::open(path).ok()?).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into())
}

/// Returns the most important objects whose kind or API version the text has, or `None` if it has no kind at all.
pub(super) fn reach(text: &str) -> Option<Reach> {
    if words(text).any(|word| POOL_VERSIONS.contains(&word)) || values(text, "apiVersion").any(|word| word.starts_with("noderotation.io/"))
    {
        return Some(Reach::PoolsOrPolicies);
    }
    values(text, "kind").map(Reach::of_kind).max()
}

/// Whether the text has both the API version and the kind of a NodePool.
pub(super) fn defines_pool(text: &str) -> bool {
    words(text).any(|word| POOL_VERSIONS.contains(&word)) && values(text, "kind").any(|kind| kind == "NodePool")
}

/// Whether the text has a value that only the API server sets. The schema of a CRD has these keys without such values.
pub(super) fn is_dump(text: &str) -> bool {
    let mut values = values(text, "resourceVersion").chain(values(text, "creationTimestamp"));
    values.any(|value| value.starts_with(|first: char| first.is_ascii_digit()))
}

/// Returns each word that follows `key`, whichever quotes, colons or equals signs are between them.
fn values<'a>(text: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    words(text).zip(words(text).skip(1)).filter(move |(word, _)| *word == key).map(|(_, value)| value)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && !"./-_".contains(letter);
    text.split(is_separator).filter(|word| !word.is_empty())
}
