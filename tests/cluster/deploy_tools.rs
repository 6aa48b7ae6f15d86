//! Argo CD, Helm, kustomize and OpenTofu, which `tests/tools/deploy-tools` installs.

use std::{path::PathBuf, process::Command};

use crate::{delivery::root, shell::Pass};

/// The folder of one tool.
pub fn installed(tool: &str) -> PathBuf {
    let script = Command::new(root().join("tests/tools/deploy-tools")).arg(tool).output().unwrap();
    Pass::of(script).succeeded().stdout.trim().into()
}
