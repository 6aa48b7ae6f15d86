//! Compares `check` with a real API server. Both must accept the same objects.

use std::{collections::BTreeMap, fs, path::PathBuf, process::Command};

use control_plane::{ControlPlane, Options};
use rand::{Rng, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};

use super::nodepools;
use crate::{delivery::root, policy::POLICIES};

/// The number of changed policies.
const FILES: usize = 1000;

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
                {"timezone": "Europe/Berlin", "days": ["Wed", "sat"], "start": "02:00", "end": "06:00"},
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
    vec![
        json!(null),
        json!(""),
        json!(" "),
        json!("x"),
        json!("auto"),
        json!("Never"),
        json!("0s"),
        json!("1h"),
        json!("1h30m"),
        json!("14d"),
        json!("1.5h"),
        json!("-1h"),
        json!("1H"),
        json!("h"),
        json!("00:00"),
        json!("24:00"),
        json!("24:01"),
        json!("2:00"),
        json!("02:60"),
        json!("06:00"),
        json!("Mon"),
        json!("MON"),
        json!("Monday"),
        json!("In"),
        json!("Exists"),
        json!("in"),
        json!("2026-12-19"),
        json!("2026-02-30"),
        json!("2026-2-3"),
        json!("2028-02-29"),
        json!("2027-02-29"),
        json!("UTC"),
        json!("utc"),
        json!("kubernetes.io/hostname"),
        json!("a/b/c"),
        json!("-a"),
        json!("a".repeat(64)),
        json!("a".repeat(318)),
        json!(0),
        json!(1),
        json!(2),
        json!(-1),
        json!(1.0),
        json!(1.5),
        json!(9_223_372_036_854_775_807_i64),
        json!(true),
        json!(false),
        json!([]),
        json!({}),
        json!([null]),
        json!([""]),
        json!(["x"]),
        json!(["Mon", "mon"]),
        json!([1]),
        json!({"enabled": true}),
        json!({"x": "y"}),
        json!({"x": 1}),
        json!(vec!["Mon"; 15]),
        json!(vec!["x"; 65]),
        json!("é"),
        json!("yes"),
        json!("10\n"),
    ]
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
/// keys of `matchLabels` either, because it can't limit the cost of that.
fn is_ours_alone(problem: &str) -> bool {
    problem.contains(".timezone: ") || problem.contains("a label key, such as workload")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn check_and_the_api_server_accept_the_same_objects() {
    let plane = ControlPlane::start(Options::default()).await.unwrap();
    nodepools::change_templates(&plane).await;
    nodepools::forecast_without_our_crd(&plane);
    nodepools::compare(&plane);
    nodepools::only_the_advised_pool_keeps_its_node(&plane).await;
    plane.install_crds(&root().join("crds/noderotation.io_rotationpolicies.yaml")).await.unwrap();
    let mut random = StdRng::seed_from_u64(20_301_207);
    let directory = tempfile::tempdir().unwrap();
    let files: Vec<PathBuf> = (0..FILES).map(|number| directory.path().join(format!("{number}.yaml"))).collect();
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
    assert!((FILES / 10..FILES).contains(&accepted), "{accepted} of {FILES} were accepted: the mutations prove nothing");
    assert!(wrong.is_empty(), "{} differ:\n{}", wrong.len(), wrong.iter().take(15).cloned().collect::<Vec<_>>().join("\n---\n"));
}
