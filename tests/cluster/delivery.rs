//! Tests of everything that is shipped with the program: manifests, chart, rights, uninstall, documented commands,
//! alerts, and the HTML page of `simulate` in a real browser.

pub mod admission;
mod alerting;
mod audit;
mod chart;
pub mod commands;
mod container;
pub mod cronjob;
mod dist;
mod documented;
mod gitops;
mod guides;
mod helm;
mod init_dir;
pub mod installation;
pub mod kustomizations;
mod migration;
mod nightly;
mod page;
mod permissions;
pub mod removal;
mod tls_front;
pub mod trial;
mod urgent_fix;
mod webhook;

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use control_plane::ControlPlane;
use serde_json::Value;

use crate::shell::PROGRAM;

/// Waits until all CRDs are served. The second command alone fails while a new CRD's conditions are null.
const WAIT_FOR_CRDS: &str =
    "kubectl wait --for='jsonpath={.status.conditions[0].type}' crd --all && kubectl wait --for=condition=Established crd --all";

/// The project's folder.
pub fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// The folder of somebody who follows the documents. It has the project as `noderotation`, the command, and each block of
/// YAML whose first line names a file.
pub fn readers_folder() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("programs")).unwrap();
    symlink(root(), folder.path().join("noderotation")).unwrap();
    for name in ["noderotation", "kubectl-noderotation"] {
        symlink(PROGRAM, folder.path().join("programs").join(name)).unwrap();
    }
    for block in commands::pages(&root()).iter().flat_map(|page| blocks(&root().join(page), "yaml")) {
        let name = block.lines().next().and_then(|line| line.strip_prefix("# ")).filter(|name| name.ends_with(".yaml"));
        name.into_iter().for_each(|name| fs::write(folder.path().join(name), &block).unwrap());
    }
    folder
}

/// All objects of a kind, as JSON.
pub async fn list(plane: &ControlPlane, arguments: &[&str]) -> Vec<Value> {
    let text = plane.run_kubectl(&[&["get", "--output=json"], arguments].concat(), "").await.unwrap();
    serde_json::from_str::<Value>(&text).unwrap()["items"].as_array().unwrap().clone()
}

/// The code blocks of a Markdown file in one language, in order.
pub fn blocks(page: &Path, language: &str) -> Vec<String> {
    let text = fs::read_to_string(page).unwrap();
    let opening = format!("{language}\n");
    text.split("```").skip(1).step_by(2).filter_map(|block| block.strip_prefix(&opening)).map(str::to_owned).collect()
}
