//! Tells the program its commit, for `--version` and the metrics.

use std::{env, path::Path, process::Command};

fn main() {
    println!("cargo::rerun-if-env-changed=NODEROTATION_COMMIT");
    let commit = env::var("NODEROTATION_COMMIT").ok().filter(|commit| !commit.is_empty()).or_else(commit_of_clone).unwrap_or_default();
    let version = env!("CARGO_PKG_VERSION");
    let long_version = if commit.is_empty() { version.into() } else { format!("{version} ({commit})") };
    println!("cargo::rustc-env=BUILT_COMMIT={commit}");
    println!("cargo::rustc-env=BUILT_VERSION={long_version}");
}

/// Returns the commit of the source, with `-dirty` if it has changes. A copy inside another repository has none. Nor does
/// a development build, which every commit would make outdated.
fn commit_of_clone() -> Option<String> {
    if env::var("PROFILE").ok()? != "release" || !Path::new(".git").exists() {
        return None;
    }
    for path in ["src", "Cargo.toml", "Cargo.lock", &git(&["rev-parse", "--git-path", "logs/HEAD"])?] {
        println!("cargo::rerun-if-changed={path}");
    }
    git(&["describe", "--always", "--dirty", "--abbrev=40", "--exclude=*"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().into())
}
