//! The folder of one run.

use std::path::Path;
use std::time::Duration;

use tempfile::TempDir;

use crate::error::{Attempt, Error};

/// The time for which the folder of a failed or killed run is kept.
const KEPT: Duration = Duration::from_secs(6 * 60 * 60);

/// A folder that is deleted with its run. If a test panics, it stays.
pub(crate) struct RunDirectory {
    folder: TempDir,
}

impl RunDirectory {
    /// Makes a new folder in `runs`, and deletes old ones.
    pub(crate) fn new(runs: &Path) -> Result<RunDirectory, Error> {
        std::fs::create_dir_all(runs).attempt(format!("make {}", runs.display()))?;
        remove_old(runs);
        let prefix = format!("{}-", std::process::id());
        let folder = tempfile::Builder::new().prefix(&prefix).tempdir_in(runs);
        Ok(RunDirectory { folder: folder.attempt(format!("make a folder in {}", runs.display()))? })
    }

    pub(crate) fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Leaves the folder to the reader of its logs.
    pub(crate) fn keep(&mut self) {
        self.folder.disable_cleanup(true);
        eprintln!("the control plane's logs are kept in {}", self.path().display());
    }
}

impl Drop for RunDirectory {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.keep();
        }
    }
}

/// The name starts with the id of the process that made the folder. If that process is gone, nobody uses the folder.
fn remove_old(runs: &Path) {
    for entry in std::fs::read_dir(runs).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let process = name.split('-').next().unwrap_or_default().to_owned();
        let running = Path::new("/proc").join(process).exists();
        let age = entry.metadata().and_then(|data| data.modified()).ok().and_then(|time| time.elapsed().ok());
        if !running && age.is_some_and(|age| age > KEPT) {
            let _another_run_removed_it = std::fs::remove_dir_all(entry.path());
        }
    }
}

pub(crate) fn write(path: &Path, content: &str) -> Result<(), Error> {
    std::fs::write(path, content).attempt(format!("write {}", path.display()))
}
