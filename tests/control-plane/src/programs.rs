//! The programs and files that `tests/tools/build` makes. Missing ones are built.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::error::{Attempt, Error};

/// The folder of the built programs and their files.
#[derive(Clone, Debug)]
pub(crate) struct Programs {
    root: PathBuf,
}

impl Programs {
    /// Builds missing programs and returns their folder, which the script prints last. The first build on a machine
    /// takes minutes, later calls some milliseconds.
    pub(crate) fn built() -> Result<Programs, Error> {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tools/build");
        let command = script.display().to_string();
        let output = Command::new(script).stdin(Stdio::null()).stderr(Stdio::inherit()).output().attempt(format!("run {command}"))?;
        if output.status.success() {
            return Ok(Programs { root: PathBuf::from(String::from_utf8_lossy(&output.stdout).trim()) });
        }
        Err(Error(format!("{command} failed with {}: see its output above", output.status)))
    }

    /// A program by its name.
    pub(crate) fn binary(&self, name: &str) -> PathBuf {
        self.root.join("bin").join(name)
    }

    /// A file or folder that belongs to a program.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.root.join("files").join(name)
    }

    /// The folder in which each run makes its own.
    pub(crate) fn runs(&self) -> PathBuf {
        self.root.join("runs")
    }
}

/// Returns the folder with `kubectl`, for a test that needs no cluster.
pub fn kubectl_folder() -> Result<PathBuf, Error> {
    Ok(Programs::built()?.root.join("bin"))
}
