//! Tests of everything that is shipped with the program: manifests, rights, uninstall, documented commands, alerts, and
//! the HTML page of `simulate` in a real browser.

mod admission;
mod alerting;
mod commands;
mod container;
mod cronjob;
mod documented;
mod gitops;
pub mod kustomizations;
mod page;
mod removal;
mod rights;
mod webhook;

use std::path::{Path, PathBuf};

use control_plane::ControlPlane;
use serde_json::Value;

/// The project's folder.
pub fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// All objects of a kind, as JSON.
pub async fn list(plane: &ControlPlane, arguments: &[&str]) -> Vec<Value> {
    let text = plane.run_kubectl(&[&["get", "--output=json"], arguments].concat(), "").await.unwrap();
    serde_json::from_str::<Value>(&text).unwrap()["items"].as_array().unwrap().clone()
}

/// The code blocks of a Markdown file in one language, in order.
pub fn blocks(page: &Path, language: &str) -> Vec<String> {
    let text = std::fs::read_to_string(page).unwrap();
    let opening = format!("{language}\n");
    text.split("```").skip(1).step_by(2).filter_map(|block| block.strip_prefix(&opening)).map(str::to_owned).collect()
}
