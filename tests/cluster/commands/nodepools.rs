//! The API server judges how `check` and `simulate` read NodePools, and Karpenter judges their advice.

use std::{fs, path::Path, process::Command};

use control_plane::{ControlPlane, has_condition, one_in};
use noderotation_core::policy::{Settings, drift::remedy};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};

use super::files::mutated;
use crate::{
    passes::{LIMIT, assert_has},
    pools::{fill, is_deleting, pool},
};

const POLICY: &str = r#"{apiVersion: noderotation.io/v1alpha1, kind: RotationPolicy, metadata: {name: all}, spec: {
  nodePoolSelector: {matchExpressions: [{key: team, operator: Exists}]},
  maintenanceWindows: [{timezone: UTC, days: [Tue, Fri], start: "01:00", end: "05:00"}]}}"#;

/// It has only fields that the program reads. It also tries YAML's own forms: the merged `expireAfter` wins.
const POOL: &str = r#"
apiVersion: karpenter.sh/v1
kind: NodePool
metadata: {name: web, labels: &labels {team: web}}
spec:
  limits: {cpu: 0x40, memory: 1.5Ti, nodes: 9}
  template:
    metadata: {labels: *labels, annotations: {karpenter.sh/do-not-disrupt: "false"}}
    spec:
      expireAfter: 336h
      <<: {expireAfter: 400h}
      terminationGracePeriod: 1h
      nodeClassRef: {group: karpenter.kwok.sh, kind: KWOKNodeClass, name: default}
      requirements:
      - {key: topology.kubernetes.io/zone, operator: In, values: [a, b], minValues: 2}
      - {key: example.com/generation, operator: Gt, values: ["4"]}
      taints: [{key: example.com/gpu, value: "true", effect: NoSchedule}]
      startupTaints: [{key: starting, effect: NoExecute}]
"#;

const VALUES: &str = r#"[null, null, null, null, "", x, Never, never, 0s, 200h, 720h0m0s, 30d, 1.5h, -1h, 500ms, "${x}", "7", "-7", 1k, 1GB,
  In, in, Exists, Lte, NoExecute, kubernetes.io/hostname, karpenter.sh/x, karpenter.sh/capacity-type, a/b/c, A.b/c, -a, a b,
  0, 1, 3, 51, -1, 2.0, 1.5, true, [], {}, [null], [x], ["1"], [1], {x: z}, {x: 1}, {karpenter.sh/nodepool: a}]"#;

fn generated(random: &mut StdRng) -> String {
    let mut pool: Value = serde_yaml_ng::from_str(POOL).unwrap();
    let spec = pool["spec"]["template"]["spec"].as_object_mut().unwrap();
    for (field, hours) in [("expireAfter", 900), ("terminationGracePeriod", 48)] {
        spec[field] = json!(random.random_bool(0.7).then(|| format!("{}h30m", random.random_range(hours / 9..hours))));
    }
    spec.retain(|key, _| key != "<<" && (["nodeClassRef", "requirements"].contains(&key.as_str()) || random.random_bool(0.6)));
    if random.random_bool(0.1) {
        (pool["spec"]["replicas"], pool["spec"]["limits"]) = (json!(2), json!({"nodes": 3}));
    }
    if random.random_bool(0.75) {
        pool = mutated(pool, &serde_yaml_ng::from_str::<Vec<Value>>(VALUES).unwrap(), random);
    }
    if random.random_bool(0.3) { format!("{pool:#}") } else { serde_yaml_ng::to_string(&pool).unwrap() }
}

fn told(folder: &Path, arguments: &str) -> Value {
    let mut program = Command::new(env!("CARGO_BIN_EXE_noderotation"));
    let output = program.current_dir(folder).args(arguments.split(' ')).args(["-o", "json"]).output().unwrap();
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{arguments}: {}", String::from_utf8_lossy(&output.stderr)))
}

/// Whether a refusal is about a field that no answer depends on.
fn is_unread(refusal: &str) -> bool {
    let unread = ["nodeClassRef: Required", "requirements: Required"];
    unread.iter().any(|field| refusal.contains(field))
}

pub fn compare(plane: &ControlPlane) {
    let (folder, mut random, count) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(36), 500 / one_in(20));
    let (folder, mut accepted, mut unread, mut wrong) = (folder.path(), 0, 0, Vec::new());
    fs::write(folder.join("policy"), POLICY).unwrap();
    let check = |file| told(folder, &format!("check --at 2026-12-01 --nodes 3 policy {file}"));
    let simulate = |file| told(folder, &format!("simulate --from 2026-12-01 --days 5 --nodes 3 -f policy -f {file}"));
    for number in 0..count {
        let text = if number == 0 { POOL.into() } else { generated(&mut random) };
        fs::write(folder.join("file"), &text).unwrap();
        let server = plane.kubectl().args(["apply", "--dry-run=server", "-o", "yaml", "-f"]).arg(folder.join("file")).output().unwrap();
        let (refusal, checked) = (String::from_utf8_lossy(&server.stderr), check("file"));
        let has = |code: &str| checked["diagnostics"].as_array().unwrap().iter().any(|told| told["code"] == code);
        let agrees = if server.status.success() {
            accepted += 1;
            fs::write(folder.join("answer"), &server.stdout).unwrap();
            !has("InvalidField") && checked["pools"] == check("answer")["pools"] && simulate("file") == simulate("answer")
        } else {
            let is_named = has("InvalidField") || (has("UnknownField") && refusal.contains("unknown field"));
            unread += usize::from(!is_named);
            is_named || is_unread(&refusal)
        };
        if !agrees {
            wrong.push(format!("server: {refusal}\ncheck: {}\n{text}", checked["diagnostics"]));
        }
    }
    println!("{count} NodePools: {accepted} accepted, {unread} refused for a field that isn't read");
    assert!(wrong.is_empty(), "{} differ:\n{}", wrong.len(), wrong.join("\n---\n"));
    assert!((count / 8..count).contains(&accepted), "{accepted} of {count} were accepted: the changes prove nothing");
}

/// Two pools get a new `expireAfter`. One of them has the budgets that the advice names.
pub async fn change_templates(plane: &ControlPlane) {
    let advice = remedy(&Default::default(), &Settings { replace_drifted: true, ..Settings::default() }).unwrap();
    let advised = advice.split(['{', '}']).skip(1).step_by(2);
    let advised: Value = advised.map(|budget| serde_yaml_ng::from_str::<Value>(&format!("{{{budget}}}")).unwrap()).collect();
    let change = async |name, budgets| {
        let pool = pool(name).spec("disruption", json!({"consolidateAfter": "Never", "budgets": budgets}));
        fill(plane, &pool, 1, 5).await;
        plane.install(&pool.expire_after("480h")).await.unwrap();
    };
    change("advised", advised).await;
    change("control", json!([{"nodes": "10%"}])).await;
}

pub async fn only_the_advised_pool_keeps_its_node(plane: &ControlPlane) {
    let claims = async |pool| plane.node_claims_of(pool).await.unwrap().iter().map(|claim| json!(claim)).collect::<Vec<_>>();
    let is_replaced = async || Ok(claims("control").await.iter().any(|claim| claim["spec"]["expireAfter"] == "480h"));
    plane.wait_for("Karpenter replaces the node of the control", LIMIT, is_replaced).await.unwrap();
    let kept = claims("advised").await;
    assert!(matches!(&kept[..], [old] if has_condition(old, "Drifted") && !is_deleting(old)), "{kept:?}");
}

pub fn forecast_without_our_crd(plane: &ControlPlane) {
    let forecast = told(plane.directory(), &format!("simulate --from-cluster --days 1 --kubeconfig {}", plane.kubeconfig().display()));
    assert_has(&forecast["pools"][0], json!({"name": "advised", "nodes": 1}));
}
