//! The upgrade from the last version with marks and `driftInWindows`, with unchanged policies.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use chrono::TimeDelta;
use control_plane::{ControlPlane, Options, Pool, Workload, has_condition};
use futures::future::join_all;
use noderotation_core::api::{budget, keys};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::{
    audit::assert_spec_and_hash_untouched,
    chronicle::Chronicle,
    passes::{CADENCE, Passes, annotation},
    policy::{With, ending, now, policy},
    pools::{drift_budget, is_deleting, name, pool},
    shell::{Finish, bash},
};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const RELEASED: &str = "31355279";
/// Each NodePool is named after its state at the upgrade. A user's own budget blocks drift in `stopped`.
const POOLS: [&str; 4] = ["marked", "open", "stopped", "full"];
const HASH: &str = "karpenter.sh/nodepool-hash";
/// The lifetime of the nodes that are due. It ends before the first window of the policies.
const SHORT: &str = "4h";

/// The source tree and the program of [`RELEASED`].
struct Released {
    tree: PathBuf,
    program: PathBuf,
}

impl Released {
    /// Unpacks the commit from this clone. It is built, unless `RELEASED_PROGRAM` names its program.
    async fn get() -> Self {
        let tree = Path::new(env!("CARGO_TARGET_TMPDIR")).join(RELEASED);
        std::fs::create_dir_all(&tree).unwrap();
        let unpack = r#"git -C "$0" archive "$1" | tar --extract || { echo "run git fetch --unshallow" >&2; exit 1; }"#;
        Command::new("bash").args(["-o", "pipefail", "-c", unpack, ROOT, RELEASED]).current_dir(&tree).finish().await.succeeded();
        if let Some(program) = std::env::var_os("RELEASED_PROGRAM") {
            return Self { tree, program: program.into() };
        }
        // In one target directory, Cargo can't tell the two trees apart.
        let build = ["build", "--locked", "--bin", "noderotation", "--target-dir", "target"];
        Command::new("cargo").args(build).current_dir(&tree).finish().await.succeeded();
        Self { program: tree.join("target/debug/noderotation"), tree }
    }

    /// Runs its passes until the condition holds.
    async fn until(&self, passes: &Passes, what: &str, done: impl AsyncFn() -> bool) {
        let current = passes.command();
        let variables = || current.as_std().get_envs().filter_map(|(name, value)| Some((name, value?)));
        let after_pass = async || {
            let pass = Command::new(&self.program).arg("run").envs(variables()).finish().await;
            assert!(pass.code == Some(0) || pass.was_late(), "{}", pass.said());
            tokio::time::sleep(CADENCE).await;
            done().await
        };
        passes.wait_for(what, after_pass).await;
    }
}

/// Returns the policy of a NodePool. Its window is hours away, so only one-off windows open in a test.
fn stored_policy(pool: &str) -> Value {
    let policy = ending(policy(pool), now() + TimeDelta::hours(7)).with("ageThreshold", "auto").with("driftInWindows", pool != "marked");
    if pool == "stopped" { policy } else { policy.with("surge", json!({"by": "Karpenter", "atOnce": 5, "settleTimeout": "20s"})) }
}

async fn budgets(passes: &Passes, pool: &str) -> Vec<Value> {
    passes.pool(pool).await["spec"]["disruption"]["budgets"].as_array().unwrap().clone()
}

async fn allows_drift(passes: &Passes, pool: &str) -> bool {
    budget::allowed(&budgets(passes, pool).await, 1, now()) > 0
}

/// Returns the names of the NodeClaims that meet a condition.
async fn claims(passes: &Passes, holds: impl Fn(&Value) -> bool) -> BTreeSet<String> {
    passes.items("/apis/karpenter.sh/v1/nodeclaims").await.iter().filter(|claim| holds(claim)).map(name).collect()
}

fn is_due(claim: &Value) -> bool {
    claim["spec"]["expireAfter"].as_str().unwrap().starts_with(SHORT)
}

fn is_drifted(claim: &Value) -> bool {
    has_condition(claim, "Drifted")
}

/// Returns the names of the NodeClaims that are being deleted, or that Karpenter is replacing.
async fn leaving(passes: &Passes) -> BTreeSet<String> {
    let nodes = passes.items("/api/v1/nodes").await;
    let disrupted =
        Vec::from_iter(nodes.iter().filter(|node| node["spec"]["taints"].to_string().contains("karpenter.sh/disrupted")).map(name));
    claims(passes, |claim| is_deleting(claim) || disrupted.iter().any(|node| claim["status"]["nodeName"] == *node)).await
}

/// Returns the commands that `status` prints to complete the upgrade.
async fn printed_commands(passes: &Passes) -> Vec<String> {
    let mut status = String::new();
    // The screen of the whole cluster only has the first ten problems.
    for pool in passes.items("/apis/karpenter.sh/v1/nodepools").await {
        status += &passes.operator(&format!("status {}", name(&pool))).await.succeeded().stdout;
    }
    let lines = status.lines().filter(|line| line.starts_with("Action needed") && line.contains("the upgrade is incomplete"));
    lines.map(|line| line.split('`').nth(1).unwrap().to_owned()).collect()
}

/// Pastes these commands into a shell, and checks that they leave nothing to do.
async fn complete_upgrade(passes: &Passes) {
    for command in printed_commands(passes).await {
        bash(&passes.plane, Path::new(ROOT), &command).succeeded();
    }
    passes.idle(1).await;
    assert_eq!(printed_commands(passes).await, [""; 0]);
    assert!(!passes.kubectl("get nodepools -o json").await.contains(keys::DRIFT_BUDGETS));
}

/// Applies the NodePool with its present budgets and then with others, as a deployment tool that doesn't force conflicts.
async fn assert_applies(passes: &Passes, pool: &str) {
    for list in [json!(budgets(passes, pool).await), json!([drift_budget(), {"nodes": "20%"}])] {
        let spec = json!({"disruption": {"budgets": list}});
        let manifest = json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": pool}, "spec": spec});
        passes.plane.run_kubectl(&["apply", "--server-side", "--field-manager=git", "-f", "-"], &manifest.to_string()).await.unwrap();
    }
    assert_eq!(budgets(passes, pool).await[1]["nodes"], "20%");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_printed_commands_complete_the_upgrade_and_leave_the_budgets_to_a_deployment_tool() {
    let passes = Passes::quick().await;
    passes.install(&pool("open")).await;
    let entries = json!([{"nodes": "10%"}, {"nodes": "0", "reasons": ["Drifted"], "schedule": "* * * * *", "duration": "7997h37m0s"}]);
    let record = json!({keys::DRIFT_BUDGETS: json!([entries[1]]).to_string()});
    let stored = json!({"metadata": {"annotations": record}, "spec": {"disruption": {"budgets": entries}}}).to_string();
    passes
        .plane
        .run_kubectl(&["patch", "nodepool", "open", "--type=merge", "--field-manager=noderotation", "-p", &stored], "")
        .await
        .unwrap();
    passes.apply(&[stored_policy("open")]).await;
    passes.idle(1).await;
    passes.told_once("UpgradeIncomplete", "`noderotation status open`").await;
    assert_eq!(printed_commands(&passes).await.len(), 2);

    complete_upgrade(&passes).await;
    assert_eq!(passes.told_as_json("status").await["needsYou"], json!([]));
    assert_eq!(budgets(&passes, "open").await[0], drift_budget());
    assert_applies(&passes, "open").await;
}

/// Launches nodes of this lifetime, each with a single replica.
async fn launch(passes: &Passes, pool: Pool, lifetime: &str, count: usize) {
    passes.install(&pool.clone().expire_after(lifetime)).await;
    let singles = (0..count).map(|index| Workload::new(&format!("{}-{lifetime}-{index}", pool.name()), pool.name()).cpu("5"));
    join_all(singles.map(async |single| passes.deploy(&single).await)).await;
}

/// Gives `marked` two nodes that are due, but have not drifted. The released version would not mark those.
async fn launch_marked(passes: &Passes) {
    let hash = async || passes.pool("marked").await["metadata"]["annotations"][HASH].as_str().unwrap().to_owned();
    launch(passes, pool("marked").budget("0"), SHORT, 2).await;
    let before = hash().await;
    passes.install(&pool("marked").budget("0")).await;
    passes.wait_for("the template has another hash", async || hash().await != before).await;
    passes.kubectl(&format!("annotate nodeclaims --selector karpenter.sh/nodepool=marked --overwrite {HASH}={}", hash().await)).await;
    passes.wait_for("no node has drifted", async || !passes.claims("marked").await.iter().any(is_drifted)).await;
    passes.install(&pool("marked").budget("100%")).await;
}

/// Gives a NodePool nodes that have only drifted, and nodes that are also due.
async fn launch_drifted(passes: &Passes, pool: Pool, [drifted, due]: [usize; 2]) {
    launch(passes, pool.clone(), "700h", drifted).await;
    launch(passes, pool.clone(), SHORT, due).await;
    passes.install(&pool).await;
}

/// Annotates the Node that is due in the NodePool `open`.
async fn annotate_due_node(passes: &Passes, annotation: &str) {
    let claim = passes.claims("open").await.into_iter().find(is_due).unwrap();
    passes.kubectl(&format!("annotate node {} {annotation}", passes.node(&name(&claim)).await)).await;
}

async fn for_each_pool(passes: &Passes, pools: &[&str], command: &str) {
    for pool in pools {
        passes.operator(&format!("{command} {pool} --yes")).await.succeeded();
    }
}

/// Installs the released version, and runs it until Karpenter waits for the replacements of a marked and a drifted node.
async fn run_released_version() -> Passes {
    let released = Released::get().await;
    let plane = ControlPlane::start(Options::default()).await.unwrap();
    plane.apply_kustomization(&released.tree.join("kustomize/without-cronjob")).await.unwrap();
    let passes = Passes::on(plane).await;
    join_all(POOLS.map(async |name| passes.install(&pool(name)).await)).await;
    passes.apply(&POOLS.map(stored_policy)).await;
    let are_closed = async || !join_all(POOLS[1..].iter().map(|pool| allows_drift(&passes, pool))).await.contains(&true);
    released.until(&passes, "the budgets are closed", are_closed).await;
    let own = json!([{"op": "add", "path": "/spec/disruption/budgets/0", "value": drift_budget()}]);
    passes.kubectl(&format!("patch nodepool stopped --type=json -p {own}")).await;
    tokio::join!(
        launch_marked(&passes),
        launch_drifted(&passes, pool("open"), [2, 1]),
        launch_drifted(&passes, pool("stopped"), [1, 1]),
        launch_drifted(&passes, pool("full").limits(json!({"nodes": 1})), [0, 1]),
    );

    // Otherwise that node would get a placeholder, and the budget would stay closed meanwhile.
    annotate_due_node(&passes, "karpenter.sh/do-not-disrupt=true").await;
    passes.plane.hold_new_nodes().unwrap();
    for_each_pool(&passes, &["marked"], "open --for 1h").await;
    let is_marked = |claim: &Value| annotation(claim, "hash-was").is_some();
    released.until(&passes, "a mark is in flight", async || !leaving(&passes).await.is_disjoint(&claims(&passes, is_marked).await)).await;
    // This is last, because the next pass would close the budget for the canary.
    for_each_pool(&passes, &["open"], "open --for 1h").await;
    released.until(&passes, "a budget is open", async || allows_drift(&passes, "open").await).await;
    passes.wait_for("Karpenter uses that budget", async || leaving(&passes).await.iter().any(|claim| claim.starts_with("open"))).await;
    annotate_due_node(&passes, "karpenter.sh/do-not-disrupt-").await;
    passes
}

/// Checks that no drain begins meanwhile, nor for as long afterwards as Karpenter would take.
async fn assert_no_drain_outside_windows(passes: &Passes, meanwhile: impl Future<Output = ()>) {
    let (begun, chronicle) = (leaving(passes).await, Chronicle::begin(&passes.plane));
    meanwhile.await;
    passes.wait_for_karpenter().await;
    let history = chronicle.history().await;
    let drained = history.of("NodeClaim").filter(|claim| is_deleting(&claim.object)).map(|claim| claim.name().to_owned());
    assert_eq!(BTreeSet::from_iter(drained), begun);
}

/// Opens a window until the NodeClaims that meet a condition are gone, and checks that nothing is left on any Node.
async fn replace_in_a_window(passes: &Passes, what: &str, holds: fn(&Value) -> bool) {
    for_each_pool(passes, &POOLS, "open --for 1h").await;
    passes.until(what, async || claims(passes, holds).await.is_empty()).await;
    for_each_pool(passes, &POOLS, "close").await;
    let is_clean = async || passes.leftovers().await.iter().all(|key| key.starts_with("nodepools "));
    passes.until("only NodePools have our keys", is_clean).await;
    assert_eq!(passes.placeholders().await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn due_nodes_are_replaced_in_windows_and_drifted_ones_after_the_printed_commands() {
    let passes = run_released_version().await;
    let earlier_requests = passes.requests().len();
    passes.plane.apply_kustomization(&Path::new(ROOT).join("kustomize/without-cronjob")).await.unwrap();
    for_each_pool(&passes, &POOLS[..2], "close").await;
    // Karpenter finishes the two replacements that it has begun.
    assert_no_drain_outside_windows(&passes, async {
        passes.until("the open budget has closed by itself", async || !allows_drift(&passes, "open").await).await;
        passes.plane.release_new_nodes().unwrap();
        passes.until("no node is leaving", async || leaving(&passes).await.is_empty()).await;
    })
    .await;
    assert_eq!(printed_commands(&passes).await.len(), 7, "four policies, and three lists of budgets");

    let only_drifted = claims(&passes, |claim| is_drifted(claim) && !is_due(claim)).await;
    assert!(["open", "stopped"].iter().all(|pool| only_drifted.iter().any(|claim| claim.starts_with(pool))), "{only_drifted:?}");
    replace_in_a_window(&passes, "the due nodes are replaced", is_due).await;
    assert_eq!(claims(&passes, is_drifted).await, only_drifted);
    passes.told_once("ForcefulFallback", "full-").await;
    assert_eq!(passes.count("ForcefulFallback").await, 1);

    assert_no_drain_outside_windows(&passes, complete_upgrade(&passes)).await;
    // Its default now applies, and would only make the test wait for 10 minutes.
    passes.kubectl(r#"patch rotationpolicy open --type=merge -p {"spec":{"surge":{"cooldownAfter":"0s"}}}"#).await;
    replace_in_a_window(&passes, "the drifted nodes are replaced", is_drifted).await;
    for pool in &POOLS[1..] {
        assert_applies(&passes, pool).await;
    }
    assert_spec_and_hash_untouched(&passes.requests()[earlier_requests..]);
}
