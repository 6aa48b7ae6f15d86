//! Compares `check` with a real API server. Both must accept the same objects.

use std::{collections::BTreeMap, fs, path::PathBuf, process::Command};

use control_plane::{ControlPlane, Options, one_in};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};

use super::nodepools;
use crate::{delivery::root, policy::POLICIES};

fn whole() -> Value {
    json!({
        "apiVersion": "noderotation.io/v1alpha1",
        "kind": "RotationPolicy",
        "metadata": {"name": "nights", "labels": {"team": "web"}, "annotations": {"example.com/note": "x"}},
        "spec": {
            "nodePoolSelector": {
                "matchLabels": {"example.com/team": "web"},
                "matchExpressions": [{"key": "tier", "operator": "In", "values": ["a", "b"]}, {"key": "gpu", "operator": "DoesNotExist"}],
            },
            "ageThreshold": "240h",
            "minRotationChances": 2,
            "maintenanceWindows": [
                {"timezone": "Europe/Berlin", "days": ["Tue-Wed", "sat"], "start": "02:00", "end": "06:00"},
                {"timezone": "UTC", "days": ["Sun"], "start": "22:00", "end": "24:00"},
            ],
            "blackouts": [{"timezone": "Europe/Berlin", "from": "2026-12-19", "to": "2027-01-04", "reason": "holidays"}],
            "suspend": false,
            "surge": {
                "maxUnavailable": 1,
                "readyTimeout": "20m",
                "cooldownAfter": "10m",
                "failurePause": "0s",
                "retryBackoff": "30m",
                "provisioningEstimate": "5m",
                "drainEstimate": "10m",
                "drainTimeout": "1h",
                "wholeNodeReservation": false,
                "matchNodeRequirements": {"required": ["topology.kubernetes.io/zone"], "preferred": ["kubernetes.io/arch"]},
                "forcefulFallback": {"enabled": true},
            },
            "prePull": {"enabled": false},
        },
    })
}

/// Values that replace a field.
fn replacements() -> Vec<Value> {
    let short = r#"[
        null, "", " ", "x", "auto", "Never", "0s", "1h", "1h30m", "14d", "0d", "Fri-mon", "Mon-", "1.5h", "-1h", "1H", "h", "00:00", "24:00", "24:01",
        "2:00", "02:60", "06:00", "Mon", "MON", "Monday", "In", "Exists", "in", "2026-12-19", "2026-02-30", "2026-2-3",
        "2028-02-29", "2027-02-29", "UTC", "utc", "kubernetes.io/hostname", "a/b/c", "-a", 0, 1, 2, -1, 1.0, 1.5,
        9223372036854775807, true, false, [], {}, [null], [""], ["x"], ["Mon", "mon"], [1], {"enabled": true}, {"x": "y"},
        {"x": 1}, "é", "yes", "10\n"
    ]"#;
    let long = vec![json!("a".repeat(64)), json!("a".repeat(318)), json!(vec!["Mon"; 15]), json!(vec!["x"; 65])];
    [serde_json::from_str(short).unwrap(), long].concat()
}

/// The paths of all values in an object, as JSON pointers.
fn paths(value: &Value, at: &str, found: &mut Vec<String>) {
    let children: Vec<(String, &Value)> = match value {
        Value::Object(fields) => fields.iter().map(|(name, value)| (name.replace('~', "~0").replace('/', "~1"), value)).collect(),
        Value::Array(items) => items.iter().enumerate().map(|(index, value)| (index.to_string(), value)).collect(),
        _ => Vec::new(),
    };
    for (name, child) in children {
        let path = format!("{at}/{name}");
        paths(child, &path, found);
        // `check` ignores objects of other kinds.
        if !["/apiVersion", "/kind"].contains(&path.as_str()) {
            found.push(path);
        }
    }
}

/// The object with one or two fields removed, added or replaced.
pub fn mutated(mut object: Value, replacements: &[Value], random: &mut StdRng) -> Value {
    for _ in 0..random.random_range(1..=2) {
        let mut found = Vec::new();
        paths(&object, "", &mut found);
        let Some(path) = found.choose(random) else { continue };
        let (parent, name) = path.rsplit_once('/').unwrap();
        let name = name.replace("~1", "/").replace("~0", "~");
        let replacement = replacements.choose(random).unwrap().clone();
        let parent = if parent.is_empty() { &mut object } else { object.pointer_mut(parent).unwrap() };
        match (parent, random.random_range(0..6)) {
            (Value::Object(fields), 0) => drop(fields.remove(&name)),
            (Value::Object(fields), 1) => drop(fields.insert(format!("{name}x"), replacement)),
            (Value::Object(fields), _) => drop(fields.insert(name, replacement)),
            (Value::Array(items), 0) => drop(items.remove(name.parse().unwrap())),
            (Value::Array(items), 1) => items.push(replacement),
            (Value::Array(items), _) => items[name.parse::<usize>().unwrap()] = replacement,
            _ => {}
        }
    }
    object
}

/// The findings of `check`, by file.
fn checked(files: &[PathBuf]) -> BTreeMap<String, Vec<String>> {
    let output = Command::new(env!("CARGO_BIN_EXE_noderotation")).args(["check", "-o", "json"]).args(files).output().unwrap();
    let told: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", String::from_utf8_lossy(&output.stderr)));
    let mut found: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for diagnostic in told["diagnostics"].as_array().unwrap() {
        if ["InvalidField", "InvalidYaml", "KBelowOne"].contains(&diagnostic["code"].as_str().unwrap()) {
            let (path, message) = (diagnostic["path"].as_str().unwrap(), diagnostic["message"].as_str().unwrap());
            found.entry(diagnostic["file"].as_str().unwrap().into()).or_default().push(format!("{path}: {message}"));
        }
    }
    found
}

/// The API server has no table of time zones, so only `check` can judge their names. The server doesn't look at the
/// keys of `matchLabels` either, because it can't limit the cost of that, nor at the length of their values.
fn is_ours_alone(problem: &str) -> bool {
    problem.contains(".timezone: ")
        || problem.contains("a label key, such as workload")
        || (problem.contains(".matchLabels") && problem.contains("63 characters"))
}

#[tokio::test(flavor = "multi_thread")]
async fn check_and_the_api_server_accept_the_same_objects() {
    let plane = ControlPlane::start(Options::default()).await.unwrap();
    nodepools::change_templates(&plane).await;
    nodepools::forecast_without_our_crd(&plane);
    nodepools::compare(&plane);
    nodepools::only_the_advised_pool_keeps_its_node(&plane).await;
    plane.install_crds(&root().join("crds/noderotation.io_rotationpolicies.yaml")).await.unwrap();
    let mut random = StdRng::seed_from_u64(20_301_207);
    let (directory, count) = (tempfile::tempdir().unwrap(), 1000 / one_in(10));
    let files: Vec<PathBuf> = (0..count).map(|number| directory.path().join(format!("{number}.yaml"))).collect();
    for (number, file) in files.iter().enumerate() {
        let policy = if number == 0 { whole() } else { mutated(whole(), &replacements(), &mut random) };
        fs::write(file, serde_yaml_ng::to_string(&policy).unwrap()).unwrap();
    }
    let checked = checked(&files);
    let (mut accepted, mut wrong) = (0, Vec::new());
    for file in &files {
        let text = fs::read_to_string(file).unwrap();
        let server = plane.admits(POLICIES, &text).await.map(drop);
        let problems = checked.get(&file.display().to_string()).cloned().unwrap_or_default();
        accepted += usize::from(server.is_ok());
        match (&server, problems.is_empty()) {
            (Ok(()), true) | (Err(_), false) => {}
            (Ok(()), false) if problems.iter().all(|problem| is_ours_alone(problem)) => {}
            _ => wrong.push(format!("check: {problems:?}\nserver: {server:?}\n{text}")),
        }
    }
    assert!((count / 10..count).contains(&accepted), "{accepted} of {count} were accepted: the mutations prove nothing");
    assert!(wrong.is_empty(), "{} differ:\n{}", wrong.len(), wrong.iter().take(15).cloned().collect::<Vec<_>>().join("\n---\n"));
}
