//! `docs/trial.sh` beside a user's pool, in a cluster without an installation.

use std::{collections::BTreeSet, fs, process::Stdio, time::Duration};

use control_plane::{ControlPlane, Options, Pool};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};

use super::{
    WAIT_FOR_CRDS,
    commands::{RunBy, of_page},
    installation::stall_new_crds,
    list, readers_folder, root,
};
use crate::{
    admission::{forbid_if, rule},
    passes::LIMIT,
    policy::policy,
    pools::{large, name},
    shell::{Pass, bash, bash_command},
};

pub const POOL: &str = "web";
/// The garbage collector removes these a minute after their Node.
const OF_NODES: [&str; 3] = ["lease.", "pod/aws-node-", "pod/kube-proxy-"];

pub struct User<'a> {
    plane: &'a ControlPlane,
    folder: tempfile::TempDir,
    /// The commands of the guide.
    trial: String,
    clean_up: String,
    objects: BTreeSet<String>,
    /// The length of the audit log before the first trial.
    logged: usize,
}

async fn cluster() -> ControlPlane {
    let plane = ControlPlane::start(Options { pod_ready_delay: Duration::from_secs(1), ..Options::default() }).await.unwrap();
    let taints = json!([{"key": "team", "value": "web", "effect": "NoSchedule"}]);
    plane.install(&Pool::new(POOL).expire_after("2h").node_spec("taints", taints).spec("weight", json!(10))).await.unwrap();
    plane.deploy(&large(POOL, 2).tolerates("team")).await.unwrap();
    plane.wait_for_claims(POOL, 2, "Initialized").await.unwrap();
    plane
}

impl<'a> User<'a> {
    /// The cluster has the pool [`POOL`].
    pub fn of(plane: &'a ControlPlane) -> Self {
        let [trial, clean_up] = of_page(&root(), "docs/guides/first-trial.md", RunBy::Trial).try_into().unwrap();
        let logged = fs::read(plane.audit_log()).unwrap().len();
        let mut user = Self { plane, folder: readers_folder(), trial: trial.replace("POOL", POOL), clean_up, objects: [].into(), logged };
        user.objects = user.all_objects();
        user
    }

    fn types(&self, command: &str) -> Pass {
        bash(self.plane, self.folder.path(), command)
    }

    /// All but Events.
    fn all_objects(&self) -> BTreeSet<String> {
        let kinds = "kubectl api-resources --verbs=list -o name | grep -vE '^(events|componentstatuses)' | paste -sd,";
        let listed = self.types(&format!("kubectl get \"$({kinds})\" --all-namespaces -o name")).succeeded().stdout;
        listed.lines().map(str::to_owned).collect()
    }

    fn new_or_lost_objects(&self) -> Vec<String> {
        self.all_objects().symmetric_difference(&self.objects).cloned().collect()
    }

    async fn wait_for_the_garbage_collector(&self) {
        let is_done = async || Ok(!self.new_or_lost_objects().iter().any(|object| object.starts_with("pod/")));
        self.plane.wait_for("the Pods of deleted Nodes are gone", LIMIT, is_done).await.unwrap();
    }

    /// Sends the signal to all processes of the trial, as a terminal does, when it has printed these words.
    async fn signals(&self, signal: &str, words: &str) -> (Option<i32>, String) {
        // A shell can't trap a signal that it has inherited as ignored.
        let script = format!("exec env --default-signal {} --yes", self.trial);
        let mut command = tokio::process::Command::from(bash_command(self.plane, self.folder.path(), &script));
        let mut trial = command.process_group(0).stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let (mut lines, mut said) = (BufReader::new(trial.stdout.take().unwrap()).lines(), String::new());
        while let Some(line) = tokio::time::timeout(LIMIT, lines.next_line()).await.expect(&said).unwrap() {
            if line.contains(words) && !said.contains(words) {
                self.types(&format!("kill -{signal} -- -{}", trial.id().unwrap())).succeeded();
            }
            said += &(line + "\n");
        }
        (trial.wait().await.unwrap().code(), said)
    }

    /// Returns the number of writes by passes.
    async fn assert_untouched(&self) -> usize {
        let changed = self.new_or_lost_objects();
        assert!(changed.iter().all(|object| OF_NODES.iter().any(|kind| object.starts_with(kind))), "{changed:?}");
        let claims = list(self.plane, &["nodeclaims,nodes"]).await;
        let own: BTreeSet<String> = claims.iter().map(name).chain([POOL.into()]).collect();
        let log = fs::read(self.plane.audit_log()).unwrap();
        let requests = String::from_utf8_lossy(&log[self.logged..]).into_owned();
        let requests = requests.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let is_by = |request: &Value, program: &str| request["userAgent"].as_str().is_some_and(|agent| agent.starts_with(program));
        let writes = requests.filter(|request| !matches!(request["verb"].as_str(), Some("get" | "list" | "watch")));
        let writes: Vec<Value> = writes.filter(|write| is_by(write, "kubectl") || is_by(write, "noderotation")).collect();
        for target in writes.iter().map(|write| &write["objectRef"]).filter(|target| target["resource"] != "events") {
            assert!(target["namespace"] != "default" && !own.iter().any(|name| target["name"] == *name), "{target}");
        }
        writes.iter().filter(|write| is_by(write, "noderotation")).count()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_trial_replaces_its_own_two_nodes_and_leaves_only_events() {
    assert_passes(&User::of(&cluster().await)).await;
}

pub async fn assert_passes(user: &User<'_>) {
    let answering = |answer: &str| user.types(&format!("echo {answer} | script --quiet --return --command '{}' /dev/null", user.trial));
    let declined = answering("n");
    assert!(declined.code == Some(1) && declined.stdout.contains("Costs:") && declined.stdout.contains("Context:"), "{declined:?}");
    assert_eq!(user.assert_untouched().await, 0);

    let said = answering("y").succeeded().stdout;
    println!("{said}");
    let (_, report) = said.split_once("For a bug report:").unwrap();
    let lines = |words: &str| report.lines().filter(|line| line.contains(words)).count();
    assert_eq!(["Kubernetes v1.", "was Ready after", ", drain ", "The trial passed, and only its Events remain."].map(lines), [1, 2, 2, 1]);
    assert!(user.assert_untouched().await > 10);
    user.wait_for_the_garbage_collector().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn only_events_remain_after_ctrl_c_in_each_step_after_a_failure_and_after_the_clean_up_of_a_kill() {
    assert_bears_interruptions(&User::of(&cluster().await)).await;
}

pub async fn assert_bears_interruptions(user: &User<'_>) {
    for step in ["Creating the namespace", "Starting two Pods", "Replacing both nodes", "  start: ", "  drain: "] {
        let (code, said) = user.signals("INT", step).await;
        assert!(
            code == Some(130) && said.ends_with("The trial was interrupted, and only its Events remain.\n"),
            "{step}: {code:?}\n{said}"
        );
        user.assert_untouched().await;
    }
    let broken = "noderotation() { [[ $1 == --version ]]; }; export -f noderotation";
    let failed = user.types(&format!("{broken}; {} --yes", user.trial));
    assert!(failed.code == Some(1) && failed.stdout.ends_with("The trial failed, and only its Events remain.\n"), "{failed:?}");
    user.assert_untouched().await;

    assert_eq!(user.signals("KILL", "  start: ").await.0, None);
    let again = user.types(&format!("{} --yes", user.trial));
    assert!(again.code == Some(2) && again.log.contains("--clean-up"), "{again:?}");
    user.types(&user.clean_up).succeeded();
    user.assert_untouched().await;
    user.wait_for_the_garbage_collector().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_trial_waits_for_a_crd_that_has_no_conditions_yet() {
    const CRD: &str = "crd/rotationpolicies.noderotation.io";
    let plane = cluster().await;
    stall_new_crds(&plane).await;
    let user = User::of(&plane);

    let allow_later = async {
        user.types(&format!("kubectl wait --for=create {CRD} --timeout=2m")).succeeded();
        user.types(&format!("kubectl get {CRD} -o json | jq -e '.status.conditions == null'")).succeeded();
        user.types(&format!("(sleep 5; kubectl delete validatingadmissionpolicybinding no-status) & {WAIT_FOR_CRDS}")).succeeded();
    };
    let ((code, said), ()) = tokio::join!(user.signals("INT", "Starting two Pods"), allow_later);
    assert_eq!(code, Some(130), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_trial_reports_why_its_pods_are_rejected() {
    let plane = cluster().await;
    let denial = forbid_if("request.namespace == 'noderotation-trial'", "no-pods", rule("CREATE", "", "pods"), "false");
    plane.apply_objects(&denial).await.unwrap();
    let user = User::of(&plane);
    let assert_reports_the_cause = |said: &str| {
        let (_, report) = said.split_once("For a bug report:").expect(said);
        assert!(report.contains("The API server rejects the Pods: ") && report.contains("kept by its owner"), "{said}");
    };

    let failed = user.types(&format!("{} --yes", user.trial));
    assert!(failed.code == Some(1) && failed.stdout.ends_with("The trial failed, and only its Events remain.\n"), "{failed:?}");
    assert_reports_the_cause(&failed.stdout);

    let (code, said) = user.signals("INT", "The API server rejects the Pods: ").await;
    assert_eq!(code, Some(130), "{said}");
    assert_reports_the_cause(&said);
    user.assert_untouched().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_trial_ends_although_an_unavailable_api_service_keeps_its_namespace_terminating() {
    let plane = cluster().await;
    let user = User::of(&plane);
    let stale = json!({
        "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": {"name": "v1.stale.example.com"},
        "spec": {
            "group": "stale.example.com", "version": "v1", "groupPriorityMinimum": 100, "versionPriority": 1,
            "service": {"namespace": "kube-system", "name": "missing"},
        },
    });
    plane.apply_objects(&[stale]).await.unwrap();

    let (code, said) = user.signals("INT", "Replacing both nodes").await;
    assert!(code == Some(130) && said.ends_with("only its Events and its empty namespace remain.\n"), "{code:?}\n{said}");
    assert!(said.contains("stays Terminating") && !said.contains("cost money"), "{said}");
    let cleaned = user.types(&user.clean_up).succeeded().stdout;
    assert!(cleaned.contains("stays Terminating"), "{cleaned}");

    user.types("kubectl delete apiservice v1.stale.example.com").succeeded();
    let is_gone = async || Ok(user.types("kubectl get namespace noderotation-trial --ignore-not-found").succeeded().stdout.is_empty());
    plane.wait_for("the trial's namespace is gone", LIMIT, is_gone).await.unwrap();
    user.assert_untouched().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_trial_refuses_wrong_input_and_a_cluster_in_which_a_pass_would_touch_other_pools() {
    let plane = cluster().await;
    let user = User::of(&plane);
    let assert_refused = |command: &str, words: &str| {
        let refused = user.types(command);
        assert!(refused.code == Some(2) && refused.log.contains(words), "{words}: {refused:?}");
    };
    let agreed = format!("{} --yes", user.trial);
    assert_refused(&format!("{} </dev/null", user.trial), "give --yes");
    assert_refused(&agreed.replace(" web", " wbe"), "no NodePool wbe in the context");
    assert_refused(&format!("{agreed} --context other"), "the NodePools of the context other can't be read");
    user.assert_untouched().await;

    user.types("kubectl create namespace noderotation-trial").succeeded();
    assert_refused(&agreed, "which is somebody else's");
    user.types(&format!("{} && kubectl get namespace noderotation-trial -o jsonpath={{.status.phase}} | grep Active", user.clean_up))
        .succeeded();
    user.types("kubectl annotate nodepool web noderotation.io/active-rotation=gone").succeeded();
    assert_refused(&agreed, "NodePool web has annotations or labels of an earlier installation");
    user.plane.apply_kustomization(&root().join("kustomize/without-cronjob")).await.unwrap();
    assert_refused(&agreed, "clusterrole.rbac.authorization.k8s.io/noderotation, and a pass of the trial would act on all pools");
    user.plane.apply_objects(&[policy(POOL)]).await.unwrap();
    assert_refused(
        &agreed,
        "rotationpolicy.noderotation.io/web, and a pass of the trial would act on all pools. Try one node with: noderotation rotate NODE",
    );
}
