//! Creates Argo CD's Applications, commits to their Git repository, and reads their status.

use std::{fs, path::PathBuf};

use control_plane::ControlPlane;
use serde_json::{Value, json};

use crate::{passes::LIMIT, shell::bash};

const APPLICATIONS: &str = "/apis/argoproj.io/v1alpha1/namespaces/argocd/applications";
/// Makes Argo CD read Git now, as its webhook does. It removes the annotation when it has updated the status.
const REFRESH: &str = "argocd.argoproj.io/refresh";
pub const COMMIT_ALL: &str = "git add --all && git -c user.name=Test -c user.email=test@example.com commit --quiet --message Change";
pub const SERVER_SIDE: &str = "ServerSideApply=true";

pub fn sync_policy(options: &[&str]) -> Value {
    json!({"automated": {"prune": true, "selfHeal": true}, "syncOptions": options})
}

/// The Applications of a control plane. Their repository is `platform.git` in its folder.
pub struct Applications<'a>(pub &'a ControlPlane);

impl Applications<'_> {
    fn repository(&self) -> PathBuf {
        self.0.directory().join("platform.git")
    }

    /// Runs a script in the repository, and returns its output.
    pub fn run(&self, script: &str) -> String {
        bash(self.0, &self.repository(), script).succeeded().stdout
    }

    pub fn write(&self, file: &str, objects: &[Value]) {
        let path = self.repository().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, Vec::from_iter(objects.iter().map(|object| serde_yaml_ng::to_string(object).unwrap())).join("---\n")).unwrap();
    }

    /// Commits all files, and waits until Argo CD has compared them with the cluster.
    pub async fn commit(&self) {
        self.run(COMMIT_ALL);
        self.refresh().await;
    }

    pub async fn refresh(&self) {
        self.run(&format!("kubectl annotate applications --all --namespace argocd --overwrite {REFRESH}=normal"));
        let is_refreshed = |application: &Value| application["metadata"]["annotations"][REFRESH].is_null();
        let all_are = async || Ok(self.0.read(APPLICATIONS).await?["items"].as_array().unwrap().iter().all(is_refreshed));
        self.0.wait_for("Argo CD has read Git", LIMIT, all_are).await.unwrap();
    }

    /// Creates or updates the Application for the directory of the same name.
    pub async fn apply(&self, name: &str, sync_policy: Value) {
        let application = json!({
            "apiVersion": "argoproj.io/v1alpha1", "kind": "Application",
            "metadata": {"name": name, "namespace": "argocd", "finalizers": ["resources-finalizer.argocd.argoproj.io"]},
            "spec": {
                "project": "default",
                "source": {"repoURL": format!("file://{}", self.repository().display()), "targetRevision": "HEAD", "path": name},
                "destination": {"server": "https://kubernetes.default.svc"},
                "syncPolicy": sync_policy,
            },
        });
        self.0.apply_objects(&[application]).await.unwrap();
    }

    pub async fn status(&self, name: &str) -> Value {
        self.0.read(&format!("{APPLICATIONS}/{name}")).await.unwrap_or_default()["status"].take()
    }

    pub async fn until(&self, name: &str, what: &str, holds: impl Fn(&Value) -> bool) {
        if let Err(error) = self.0.wait_for(what, LIMIT, async || Ok(holds(&self.status(name).await))).await {
            panic!("Application {name} {error:?}\n{}", self.status(name).await);
        }
    }

    pub async fn until_synced_and_healthy(&self, name: &str) {
        let is_well = |status: &Value| status["sync"]["status"] == "Synced" && status["health"]["status"] == "Healthy";
        self.until(name, "is Synced and Healthy", is_well).await;
    }

    pub async fn until_reports(&self, name: &str, error: &str) {
        self.until(name, &format!("reports {error:?}"), |status| status["conditions"].to_string().contains(error)).await;
    }
}
