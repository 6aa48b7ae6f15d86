//! Stands in for the kubelets of the CronJob's Pods. It runs the program once a Pod is on a working node, sends SIGTERM
//! when the Pod is deleted, and reports the exit code. kwok still handles all other Pods.

use std::{
    collections::BTreeMap,
    fs::File,
    net::TcpListener,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use control_plane::{BUSY_LABEL, NEVER_READY_LABEL, api};
use kube::api::{DeleteParams, Patch};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::process::Child;

use crate::{
    admission::{forbid_if, mutate},
    delivery::cronjob::as_in_pod,
    passes::{NAMESPACE, OUR_PODS, Passes},
    pools::{is_deleting, name},
};

/// The longest time for which one or two bad nodes may stop passes.
const LONGEST_GAP: Duration = Duration::from_secs(300);
/// The exit code of a container that was killed before it started.
const KILLED: i32 = 137;

/// What a node does with the Pod of a pass.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Health {
    Works,
    /// The Pod never starts, as in a subnet without free addresses.
    StartsNoPod,
    /// The Pod starts, but the API server doesn't answer it.
    NoApiServer,
    /// The node stops when it gets the Pod: it becomes NotReady, and the Pod is never removed.
    Hangs,
}

pub struct Kubelets<'a> {
    passes: &'a Passes,
    /// The Nodes that existed at the installation.
    pub old_nodes: BTreeMap<String, Health>,
    pub new_nodes: Health,
    /// The Node of each Pod that was scheduled, by the Pod's name.
    pub placements: BTreeMap<String, String>,
    running: BTreeMap<String, Child>,
    /// The installation, followed by the end of each successful pass.
    successes: Vec<Instant>,
    /// Accepts connections, and never answers.
    silent_server: TcpListener,
}

impl<'a> Kubelets<'a> {
    /// Applies a kustomization with the CronJob.
    pub async fn install(passes: &'a Passes, kustomization: &Path) -> Self {
        hide_passes_from_kwok(passes).await;
        passes.plane.apply_kustomization(kustomization).await.unwrap();
        Self {
            passes,
            old_nodes: passes.items("/api/v1/nodes").await.iter().map(|node| (name(node), Health::Works)).collect(),
            new_nodes: Health::Works,
            placements: BTreeMap::new(),
            running: BTreeMap::new(),
            successes: vec![Instant::now()],
            silent_server: TcpListener::bind("127.0.0.1:0").unwrap(),
        }
    }

    /// Runs Pods until the condition holds. Fails after so many minutes, or if passes stop.
    pub async fn until(&mut self, minutes: u64, what: &str, done: impl AsyncFn() -> bool) {
        let end = Instant::now() + Duration::from_secs(minutes * 60);
        while !done().await {
            assert!(Instant::now() < end, "not within {minutes} minutes: {what}\n{}", self.passes.plane.describe_state().await);
            self.sync_pods().await;
        }
    }

    /// Runs Pods until so many further passes have succeeded. Fails if passes stop.
    pub async fn run_passes(&mut self, count: usize) {
        let total = self.successes.len() + count;
        while self.successes.len() < total {
            self.sync_pods().await;
        }
    }

    /// Returns the longest time without a successful pass.
    pub fn longest_gap(&self) -> Duration {
        let ends = self.successes.iter().copied().skip(1).chain([Instant::now()]);
        ends.zip(&self.successes).map(|(end, start)| end - *start).max().unwrap()
    }

    pub async fn pods(&self) -> Vec<Value> {
        self.passes.items(&format!("{OUR_PODS}?labelSelector=job-name")).await
    }

    async fn sync_pods(&mut self) {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let pods = self.pods().await;
        // A Pod that is gone was deleted by force, or with its node.
        self.running.retain(|running, _| pods.iter().any(|pod| name(pod) == *running));
        for pod in &pods {
            self.sync_pod(pod).await;
        }
        let placements = &self.placements;
        assert!(self.longest_gap() <= LONGEST_GAP, "passes have stopped: {placements:#?}\n{}", self.passes.plane.describe_state().await);
    }

    async fn sync_pod(&mut self, pod: &Value) {
        let Some(node) = pod["spec"]["nodeName"].as_str() else { return };
        let is_new = self.placements.insert(name(pod), node.into()).is_none();
        match self.old_nodes.get(node).copied().unwrap_or(self.new_nodes) {
            Health::Hangs if is_new => stop_heartbeats(self.passes, node).await,
            Health::Hangs => {}
            _ if self.running.contains_key(&name(pod)) => self.watch_process(pod).await,
            _ if is_deleting(pod) => self.remove(pod).await,
            health @ (Health::Works | Health::NoApiServer) if is_new => self.start_process(pod, health).await,
            Health::Works | Health::NoApiServer | Health::StartsNoPod => {}
        }
    }

    async fn start_process(&mut self, pod: &Value, health: Health) {
        let log = File::options().create(true).append(true).open(self.passes.plane.directory().join("passes.log")).unwrap();
        let mut command = as_in_pod(&self.passes.plane, pod).await;
        // In a container, the mounted token implies this.
        command.env("NODEROTATION_SCHEDULED", "true");
        if health == Health::NoApiServer {
            command.env("KUBECONFIG", self.kubeconfig_of_silent_server());
        }
        self.set_status(pod, json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]})).await;
        self.running.insert(name(pod), command.stderr(log).kill_on_drop(true).spawn().unwrap());
    }

    async fn watch_process(&mut self, pod: &Value) {
        let process = self.running.get_mut(&name(pod)).unwrap();
        if let Some(exit) = process.try_wait().unwrap() {
            self.running.remove(&name(pod));
            self.report_exit(pod, exit.code().unwrap_or(KILLED)).await;
            if exit.success() {
                self.successes.push(Instant::now());
            }
        } else if is_deleting(pod) {
            kill_process(Pid::from_raw(process.id().unwrap().cast_signed()).unwrap(), Signal::TERM).unwrap();
        }
    }

    async fn remove(&self, pod: &Value) {
        if pod["status"]["phase"] == "Pending" {
            self.report_exit(pod, KILLED).await;
        }
        let pods = api(self.passes.plane.client(), "v1", "Pod", Some(NAMESPACE));
        unless_gone(pods.delete(&name(pod), &DeleteParams::default().grace_period(0)).await);
    }

    async fn report_exit(&self, pod: &Value, code: i32) {
        let container = json!({"name": pod["spec"]["containers"][0]["name"], "state": {"terminated": {"exitCode": code}}});
        let phase = if code == 0 { "Succeeded" } else { "Failed" };
        let unready = json!({"type": "Ready", "status": "False"});
        self.set_status(pod, json!({"phase": phase, "conditions": [unready], "containerStatuses": [container]})).await;
    }

    async fn set_status(&self, pod: &Value, status: Value) {
        let pods = api(self.passes.plane.client(), "v1", "Pod", Some(NAMESPACE));
        unless_gone(pods.patch_status(&name(pod), &Default::default(), &Patch::Strategic(json!({"status": status}))).await);
    }

    fn kubeconfig_of_silent_server(&self) -> PathBuf {
        let plane = &self.passes.plane;
        let mut config: Value = serde_json::from_str(&std::fs::read_to_string(plane.kubeconfig()).unwrap()).unwrap();
        config["clusters"][0]["cluster"]["server"] = json!(format!("https://{}", self.silent_server.local_addr().unwrap()));
        let path = plane.directory().join("silent.kubeconfig");
        std::fs::write(&path, config.to_string()).unwrap();
        path
    }
}

/// Fails the test if a request has failed for another reason than that its object is gone.
#[track_caller]
fn unless_gone<T>(result: kube::Result<T>) {
    if let Err(error) = result {
        assert!(matches!(&error, kube::Error::Api(status) if status.code == 404), "{error}");
    }
}

/// Labels the Pods of Jobs, so that kwok neither starts, completes nor removes them.
async fn hide_passes_from_kwok(passes: &Passes) {
    let add = |label: &str| format!("JSONPatch{{op: 'add', path: '/metadata/labels/{}', value: 'true'}}", label.replace('/', "~1"));
    let patch = format!("[{}, {}]", add(NEVER_READY_LABEL), add(BUSY_LABEL));
    passes.apply(&mutate("passes", "pods", "object.metadata.?labels[?'job-name'].hasValue()", &patch)).await;
    let probe = json!({"metadata": {"name": "probe", "labels": {"job-name": "probe"}}, "spec": {"containers": [{"name": "main", "image": "none"}]}});
    let labels = async || passes.plane.admits("/api/v1/namespaces/default/pods", &probe).await.unwrap()["metadata"]["labels"].clone();
    passes.wait_for("the Pods of Jobs are labeled", async || labels().await[BUSY_LABEL].is_string()).await;
}

/// Rejects kwok's writes for this Node, so that the controller manager finds it unreachable.
async fn stop_heartbeats(passes: &Passes, node: &str) {
    let rule = json!({"apiGroups": ["*"], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["leases", "nodes/status"]});
    passes.apply(&forbid_if(&format!("request.userInfo.username == 'kwok' && request.name == '{node}'"), "hung", rule, "false")).await;
}
