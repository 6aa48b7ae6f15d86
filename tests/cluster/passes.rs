//! Runs passes one after the other, as a CronJob does.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use control_plane::{ControlPlane, Options};
use noderotation_core::{
    api::keys,
    stored::{moved::Moved, slow_drains::SlowDrains},
};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::{
    policy::POLICIES,
    shell::{Finish, Pass, program},
};

pub const NAMESPACE: &str = "node-rotation-system";
/// The time limit for anything that must happen, on a busy machine.
pub const LIMIT: Duration = Duration::from_secs(400);
/// The pause between passes. They are the largest cost of a test, so it is no shorter than their usual `--cadence`.
pub const CADENCE: Duration = Duration::from_secs(2);
pub const OUR_PODS: &str = "/api/v1/namespaces/node-rotation-system/pods";
const PREFIX: &str = "noderotation.io/";

/// A control plane on which the program is installed.
pub struct Passes {
    pub plane: ControlPlane,
    kubeconfig: PathBuf,
    arguments: Vec<String>,
}

impl Passes {
    /// Starts a control plane, and installs the program as a user would, but without its CronJob.
    pub async fn start(options: Options) -> Self {
        let plane = ControlPlane::start(options).await.unwrap();
        plane.apply_kustomization(&Path::new(env!("CARGO_MANIFEST_DIR")).join("kustomize/without-cronjob")).await.unwrap();
        Self::on(plane).await
    }

    /// For a control plane that has the program already.
    pub async fn on(plane: ControlPlane) -> Self {
        let kubeconfig = plane.kubeconfig_for(NAMESPACE, "noderotation").await.unwrap();
        Self { plane, kubeconfig, arguments: Vec::new() }
    }

    /// The same with Pods that are Ready at once, for tests that don't look at drains.
    pub async fn quick() -> Self {
        Self::start(Options { pod_ready_delay: Duration::ZERO, ..Options::default() }).await
    }

    /// Adds arguments for every pass.
    pub fn with(mut self, arguments: &[&str]) -> Self {
        self.arguments.extend(arguments.iter().map(ToString::to_string));
        self
    }

    /// Uses another kubeconfig, which `kubeconfig` makes from the current one.
    pub fn by(mut self, kubeconfig: impl FnOnce(&Path) -> PathBuf) -> Self {
        self.kubeconfig = kubeconfig(&self.kubeconfig);
        self
    }

    /// The command of one pass.
    pub fn command(&self) -> Command {
        let mut command = self.with_its_rights("run");
        command.args(&self.arguments);
        command
    }

    /// Any command, with the rights of a pass.
    pub fn with_its_rights(&self, words: &str) -> Command {
        program(&self.kubeconfig, words)
    }

    /// The output of such a command, which must succeed.
    pub async fn says(&self, words: &str) -> String {
        self.with_its_rights(words).finish().await.succeeded().said()
    }

    /// Runs a command with an operator's rights.
    pub async fn operator(&self, words: &str) -> Pass {
        program(&self.plane.kubeconfig(), words).finish().await
    }

    /// The output of an operator's command with `-o json`.
    pub async fn told_as_json(&self, words: &str) -> Value {
        serde_json::from_str(&self.operator(&format!("{words} -o json")).await.succeeded().stdout).unwrap()
    }

    /// Runs one pass to its end.
    pub async fn pass(&self) -> Pass {
        self.command().finish().await
    }

    /// Runs one pass, which must succeed.
    pub async fn good_pass(&self) -> Pass {
        self.pass_in_time().await.succeeded()
    }

    /// After a late pass the next one goes on, as in a CronJob. Two in a row are no accident.
    async fn pass_in_time(&self) -> Pass {
        let pass = self.pass().await;
        if !pass.was_late() {
            return pass;
        }
        eprintln!("a pass was late:\n{}", pass.log);
        self.pass().await
    }

    /// Runs some passes. Each must succeed.
    pub async fn idle(&self, count: usize) -> Vec<Pass> {
        let mut passes = Vec::new();
        for _ in 0..count {
            passes.push(self.good_pass().await);
        }
        passes
    }

    /// Runs passes until the condition holds. Each must succeed.
    pub async fn until(&self, what: &str, done: impl AsyncFnMut() -> bool) -> Vec<Pass> {
        self.within(LIMIT, what, done).await
    }

    pub async fn within(&self, timeout: Duration, what: &str, mut done: impl AsyncFnMut() -> bool) -> Vec<Pass> {
        let (start, mut passes) = (Instant::now(), Vec::new());
        loop {
            let pass = self.pass_in_time().await;
            assert_eq!(pass.code, Some(0), "a pass failed while waiting until {what}:\n{}", pass.log);
            passes.push(pass);
            if done().await {
                return passes;
            }
            if start.elapsed() > timeout {
                let logs: Vec<&str> = passes.iter().rev().take(20).rev().map(|pass| pass.log.as_str()).collect();
                panic!("not within {timeout:?}: {what}\n{}\n{}", logs.join(""), self.plane.describe_state().await);
            }
            tokio::time::sleep(CADENCE).await;
        }
    }

    /// Runs passes for as long as Karpenter protects a node that got Pods, and then takes to look at it.
    pub async fn wait_for_karpenter(&self) {
        let begun = Instant::now();
        self.until("Karpenter has looked", async || begun.elapsed() > Duration::from_secs(35)).await;
    }

    /// One NodePool, as JSON.
    pub async fn pool(&self, name: &str) -> Value {
        json!(self.plane.node_pools().get(name).await.unwrap())
    }

    /// One of our annotations on a NodePool.
    pub async fn pool_annotation(&self, pool: &str, key: &str) -> Option<String> {
        annotation(&self.pool(pool).await, key)
    }

    /// The status of a RotationPolicy.
    pub async fn status(&self, policy: &str) -> Value {
        self.read(&format!("{POLICIES}/{policy}")).await["status"].clone()
    }

    /// The counters of a pool.
    pub async fn totals(&self, pool: &str) -> Value {
        self.pool_annotation(pool, "totals").await.map_or(Value::Null, |text| serde_json::from_str(&text).unwrap())
    }

    /// Our keys that are left on any NodePool, NodeClaim, Node or Pod, as `Kind name: key`. The counters, the history,
    /// `alerted-at`, `last-rotation-at`, `cooldowns`, `no-node-at` and `window-settled-at` stay, so they are left out.
    pub async fn leftovers(&self) -> Vec<String> {
        let only_tainted = serde_json::to_string(&SlowDrains { tainted: true, ..SlowDrains::default() }).unwrap();
        let mut left = Vec::new();
        for (group, kind) in [("apis/karpenter.sh", "nodepools"), ("apis/karpenter.sh", "nodeclaims"), ("api", "nodes"), ("api", "pods")] {
            for object in self.items(&format!("/{group}/v1/{kind}")).await {
                let name = object["metadata"]["name"].as_str().unwrap();
                for part in ["annotations", "labels"] {
                    let keys = object["metadata"][part].as_object().into_iter().flat_map(|keys| keys.keys());
                    let ours = keys.filter(|key| {
                        key.starts_with(PREFIX)
                            && !matches!(
                                &key[PREFIX.len()..],
                                "totals"
                                    | "history"
                                    | "alerted-at"
                                    | "cooldowns"
                                    | "last-failure"
                                    | "no-node-at"
                                    | "last-rotation-at"
                                    | "window-settled-at"
                            )
                    });
                    let is_harmless = |key: &str| match key {
                        keys::MOVED => has_only_ready_workloads(&object["metadata"][part][key]),
                        // While nodes are due in an open window, passes look for taints.
                        keys::MARKS => object["metadata"][part][key] == only_tainted,
                        _ => false,
                    };
                    left.extend(ours.filter(|key| !is_harmless(key)).map(|key| format!("{kind} {name}: {key}")));
                }
                if kind == "nodes" && object["spec"]["unschedulable"] == true {
                    left.push(format!("{kind} {name}: cordoned"));
                }
            }
        }
        left
    }

    /// The program's Events, oldest first.
    pub async fn events(&self) -> Vec<Value> {
        let mut events = self
            .items("/apis/events.k8s.io/v1/namespaces/default/events?fieldSelector=reportingController=noderotation.io/noderotation")
            .await;
        events.sort_by_key(|event| event["eventTime"].to_string());
        events
    }

    /// The reasons of the Events about one object, in alphabetical order.
    pub async fn told_about(&self, name: &str) -> Vec<String> {
        let ours = self.events().await.into_iter().filter(|event| event["regarding"]["name"] == name);
        let mut reasons: Vec<String> = ours.map(|event| event["reason"].as_str().unwrap().to_owned()).collect();
        reasons.sort();
        reasons
    }

    /// The number of Events with this reason.
    pub async fn count(&self, reason: &str) -> usize {
        self.told(reason, "").await.len()
    }
}

/// Whether this record of moved workloads has no drain, halt or broken workload. Ready ones stay in it for `settleTimeout`.
fn has_only_ready_workloads(record: &Value) -> bool {
    let moved: Moved = serde_json::from_str(record.as_str().unwrap()).unwrap();
    let are_ready = moved.watches.iter().all(|watch| !watch.is_broken() && watch.health.ready_at.is_some());
    are_ready && moved.drains.is_empty() && moved.canary.verdict.halt().is_none()
}

/// One of our annotations on an object.
pub fn annotation(object: &Value, key: &str) -> Option<String> {
    object["metadata"]["annotations"][format!("{PREFIX}{key}")].as_str().map(str::to_owned)
}

/// Checks these fields of an object. It may have others.
#[track_caller]
pub fn assert_has(object: &Value, fields: Value) {
    for (field, value) in fields.as_object().unwrap() {
        assert_eq!(object[field], *value, "{field} of {object:#}");
    }
}
