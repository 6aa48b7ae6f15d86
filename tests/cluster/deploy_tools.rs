//! Runs Argo CD, Helm, kustomize and OpenTofu, which `tests/tools/deploy-tools` installs.

mod templates;
mod tofu;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use control_plane::ControlPlane;
use serde_json::{Value, json};

use crate::{delivery::root, pools::name, shell::Pass};

/// The folder of one tool.
pub fn installed(tool: &str) -> PathBuf {
    let script = Command::new(root().join("tests/tools/deploy-tools")).arg(tool).output().unwrap();
    Pass::of(script).succeeded().stdout.trim().into()
}

/// A way to apply a manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tool {
    ClientSide,
    ServerSide,
    Replace,
    Helm3,
    Helm4,
    Tofu,
}

impl Tool {
    pub const ALL: [Self; 6] = [Self::ClientSide, Self::ServerSide, Self::Replace, Self::Helm3, Self::Helm4, Self::Tofu];

    /// Creates or changes the object. No tool is forced past a conflict.
    pub fn apply(self, plane: &ControlPlane, manifest: &Value) -> Pass {
        let folder = plane.directory().join("git").join(name(manifest));
        let is_new = !folder.exists();
        let file = folder.join("templates/nodepool.yaml");
        fs::create_dir_all(folder.join("templates")).unwrap();
        fs::write(&file, serde_yaml_ng::to_string(manifest).unwrap()).unwrap();
        let kubectl = |words: &[&str]| Pass::of(plane.kubectl().args(words).arg("--filename").arg(&file).output().unwrap());
        match self {
            Self::ClientSide => kubectl(&["apply"]),
            Self::ServerSide => kubectl(&["apply", "--server-side"]),
            Self::Replace if is_new => kubectl(&["create"]),
            Self::Replace => kubectl(&["replace"]),
            Self::Helm3 => helm(plane, "helm3", &folder, &name(manifest)),
            Self::Helm4 => helm(plane, "helm4", &folder, &name(manifest)),
            Self::Tofu => {
                let module = Module { plane, folder };
                module.write(&json!({"manifest": manifest}));
                module.run("apply -auto-approve")
            }
        }
    }
}

fn helm(plane: &ControlPlane, version: &str, chart: &Path, release: &str) -> Pass {
    fs::write(chart.join("Chart.yaml"), "{apiVersion: v2, name: pool, version: 1.0.0}").unwrap();
    let mut helm = Command::new(installed(version).join("bin/helm"));
    helm.args(["upgrade", "--install", release]).arg(chart);
    Pass::of(helm.env("KUBECONFIG", plane.kubeconfig()).env("HOME", plane.directory()).output().unwrap())
}

/// A folder of OpenTofu's with one `kubernetes_manifest`.
pub struct Module<'a> {
    pub plane: &'a ControlPlane,
    pub folder: PathBuf,
}

impl Module<'_> {
    pub fn write(&self, resource: &Value) {
        let configuration = json!({
            "terraform": {"required_providers": {"kubernetes": {"source": "registry.terraform.io/hashicorp/kubernetes"}}},
            "provider": {"kubernetes": {"config_path": self.plane.kubeconfig()}},
            "resource": {"kubernetes_manifest": {"pool": resource}},
        });
        fs::create_dir_all(&self.folder).unwrap();
        fs::write(self.folder.join("main.tf.json"), configuration.to_string()).unwrap();
        if !self.folder.join(".terraform").exists() {
            // With this folder it asks no registry.
            self.run(&format!("init -plugin-dir={}", installed("tofu").join("plugins").display())).succeeded();
        }
    }

    pub fn run(&self, words: &str) -> Pass {
        let mut tofu = Command::new(installed("tofu").join("bin/tofu"));
        tofu.current_dir(&self.folder).args(words.split(' ')).env("TF_CLI_ARGS", "-no-color").env("HOME", self.plane.directory());
        Pass::of(tofu.output().unwrap())
    }
}
