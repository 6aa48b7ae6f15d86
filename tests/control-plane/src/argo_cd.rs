//! Runs Argo CD's controllers as processes beside a control plane. Its API server and UI don't run.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::control_plane::ControlPlane;
use crate::directory::write;
use crate::error::Error;
use crate::loopback::{answers_ok, free_ports, is_isolated};
use crate::process::{Process, started};

/// Argo CD in the namespace `argocd`, with the project `default`. It ends when dropped.
pub struct ArgoCd {
    _processes: [Process; 4],
}

impl ArgoCd {
    /// `programs` is the folder of `argocd` and `redis-server`, and `renderers` are those of Helm and kustomize.
    pub async fn start(plane: &ControlPlane, programs: &Path, renderers: &[PathBuf]) -> Result<Self, Error> {
        if !is_isolated() {
            return Err(Error("Argo CD listens on all addresses, so it needs its own network namespace: use `make argo-cd`".into()));
        }
        configure(plane).await?;
        let folder = plane.directory();
        let renderers = Vec::from_iter(renderers.iter().map(|path| path.display().to_string())).join(":");
        let environment = [
            ("PATH", format!("{renderers}:/usr/bin:/bin")),
            ("KUBECONFIG", plane.kubeconfig().display().to_string()),
            ("ARGOCD_FAKE_IN_CLUSTER", "true".into()),
            ("ARGOCD_GPG_ENABLED", "false".into()),
            // By default, all instances on a machine share one socket.
            ("ARGOCD_ASK_PASS_SOCK", "ask-pass.sock".into()),
        ];
        let start = |program: &Path, flags: &str| {
            Process::start(program, folder, &Vec::from_iter(flags.split(' ').map(str::to_owned)), &environment)
        };
        // The name under which `argocd` is called selects the component.
        let start_component = |name: &str, flags: &str| {
            symlink(programs.join("argocd"), folder.join(name))?;
            start(&folder.join(name), flags)
        };

        let [redis_port, repo_port, repo_metrics, metrics, webhook] = free_ports()?;
        let redis = start(&programs.join("redis-server"), &format!("--bind 127.0.0.1 --port {redis_port}"))?;
        let cache = format!("--redis=127.0.0.1:{redis_port}");
        let flags = format!("{cache} --disable-tls --port={repo_port} --metrics-port={repo_metrics}");
        let mut repo_server = start_component("argocd-repo-server", &flags)?;
        started("Argo CD's repo server", || repo_server.still_running(), async || answers_ok(repo_metrics, "/healthz").await).await?;

        let shared = "--namespace=argocd --repo-server-plaintext";
        let flags = format!("{shared} {cache} --repo-server=127.0.0.1:{repo_port} --metrics-port={metrics}");
        let applications = start_component("argocd-application-controller", &flags)?;
        let flags =
            format!("{shared} --argocd-repo-server=127.0.0.1:{repo_port} --metrics-addr=0 --probe-addr=0 --webhook-addr=:{webhook}");
        let application_sets = start_component("argocd-applicationset-controller", &flags)?;
        Ok(Self { _processes: [application_sets, applications, repo_server, redis] })
    }
}

/// Creates the objects without which the controllers don't start.
async fn configure(plane: &ControlPlane) -> Result<(), Error> {
    let crds = [crd("Application", json!({})), crd("AppProject", json!({})), crd("ApplicationSet", json!({"status": {}}))];
    let file = plane.directory().join("argocd-crds.json");
    write(&file, &json!({"apiVersion": "v1", "kind": "List", "items": crds}).to_string())?;
    plane.install_crds(&file).await?;

    let metadata = |name: &str| json!({"name": name, "namespace": "argocd", "labels": {"app.kubernetes.io/part-of": "argocd"}});
    let everything = json!({
        "sourceRepos": ["*"],
        "destinations": [{"server": "*", "namespace": "*"}],
        "clusterResourceWhitelist": [{"group": "*", "kind": "*"}],
    });
    let objects = [
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "argocd"}}),
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata("argocd-cm")}),
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata("argocd-secret"), "stringData": {"server.secretkey": "test"}}),
        json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "AppProject", "metadata": metadata("default"), "spec": everything}),
    ];
    plane.apply_objects(&objects).await
}

/// Returns a CRD without a schema, because Argo CD's package has no manifests.
fn crd(kind: &str, subresources: Value) -> Value {
    let plural = format!("{}s", kind.to_lowercase());
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": format!("{plural}.argoproj.io")},
        "spec": {
            "group": "argoproj.io", "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1alpha1", "served": true, "storage": true, "schema": schema, "subresources": subresources}],
        },
    })
}
