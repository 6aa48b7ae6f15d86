//! Uses `kubectl` to apply manifests and to show the state of the cluster.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use kube::api::{DynamicObject, Patch, PatchParams, ValidationDirective};
use kube::core::{ApiResource, GroupVersionKind};
use kube::{Api, Client};
use serde_json::Value;
use tokio::io::AsyncWriteExt;

use crate::control_plane::ControlPlane;
use crate::error::{Attempt, Error};

const LIMIT: Duration = Duration::from_secs(90);

impl ControlPlane {
    /// Applies objects in this order, on the server's side, as the field manager `control-plane`. It also takes over fields
    /// of others.
    pub async fn apply_objects(&self, objects: &[Value]) -> Result<(), Error> {
        let mut params = PatchParams::apply("control-plane").force();
        params.field_validation = Some(ValidationDirective::Strict);
        for object in objects {
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            let (version, kind, name) = (text(&object["apiVersion"]), text(&object["kind"]), text(&object["metadata"]["name"]));
            let api = api(self.client(), &version, &kind, object["metadata"]["namespace"].as_str());
            api.patch(&name, &params, &Patch::Apply(object)).await.attempt(format!("apply {kind} {name}"))?;
        }
        Ok(())
    }

    /// The API server's answer to a GET of this path. Much quicker than `kubectl`.
    pub async fn read(&self, path: &str) -> Result<Value, Error> {
        let request = http::Request::get(path).body(Vec::new())?;
        self.client().request(request).await.attempt(format!("get {path}"))
    }

    /// The API server's answer to a strict dry run that creates this YAML or JSON in a collection.
    pub async fn admits(&self, path: &str, object: &impl ToString) -> Result<Value, Error> {
        let request = http::Request::post(format!("{path}?dryRun=All&fieldValidation=Strict")).header("content-type", "application/yaml");
        Ok(self.client().request(request.body(object.to_string().into_bytes())?).await?)
    }

    /// Applies the kustomization in this folder. The server judges it; `kubectl`'s own look at the schemas would double the time.
    pub async fn apply_kustomization(&self, folder: &Path) -> Result<(), Error> {
        let folder = folder.display().to_string();
        let apply = ["apply", "--server-side", "--validate=false", "--force-conflicts", "--field-manager=control-plane", "-k", &folder];
        self.run_kubectl(&apply, "").await.map(drop)
    }

    /// Runs `kubectl` with these arguments and this standard input. Returns its output.
    pub async fn run_kubectl(&self, arguments: &[&str], input: &str) -> Result<String, Error> {
        let command = format!("kubectl {}", arguments.join(" "));
        let mut kubectl = tokio::process::Command::from(self.kubectl());
        kubectl.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let mut child = kubectl.spawn().attempt(format!("start {command}"))?;
        if let Some(mut stdin) = child.stdin.take() {
            let _reads_no_input = stdin.write_all(input.as_bytes()).await;
        }
        let output = tokio::time::timeout(LIMIT, child.wait_with_output()).await;
        let output = output.attempt(format!("end {command} within {LIMIT:?}"))?;
        let output = output.attempt(format!("run {command}"))?;
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        if output.status.success() {
            return Ok(printed);
        }
        Err(Error(format!("{command} failed with {}:\n{printed}{}", output.status, String::from_utf8_lossy(&output.stderr))))
    }

    /// The state of the cluster, for a person who looks into a failed test.
    pub async fn describe_state(&self) -> String {
        const QUESTIONS: [&[&str]; 3] = [
            &["get", "nodepools,nodeclaims,nodes", "-o", "wide"],
            &["get", "deployments,pdb,pods", "-A", "-o", "wide"],
            &["get", "events", "-A", "--sort-by=.lastTimestamp"],
        ];
        let mut state = String::new();
        for question in QUESTIONS {
            let answer = match self.run_kubectl(question, "").await {
                Ok(answer) => last_lines(&answer, 60),
                Err(error) => error.0,
            };
            state.push_str(&format!("--- kubectl {}\n{answer}\n", question.join(" ")));
        }
        state.push_str(&format!("--- logs: {}\n", self.directory().display()));
        state
    }
}

/// The objects of any kind, in one namespace or in all.
pub fn api(client: Client, api_version: &str, kind: &str, namespace: Option<&str>) -> Api<DynamicObject> {
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind));
    match namespace {
        Some(namespace) => Api::namespaced_with(client, namespace, &resource),
        None => Api::all_with(client, &resource),
    }
}

fn last_lines(text: &str, count: usize) -> String {
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}
