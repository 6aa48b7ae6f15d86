//! `surface.txt` has a line for each thing that people may rely on, and only grows. Before a release,
//! `UPDATE_SURFACE=1 cargo test --test promises surface` appends the new things; `make verify` fails without them.
//! `removed.txt` repeats the lines that a breaking change has removed, each below the name that the changelog has for it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use clap::CommandFactory;
use noderotation::{
    CRD,
    cli::{Cli, ExitCode},
    report::{log::FILTER_VARIABLE, metrics::METRICS},
};
use noderotation_core::{
    api::{
        events::REASONS,
        keys,
        time::{Time, parse_annotation},
    },
    rotation::{blocker_table::BlockerKind, report::problems::Kind},
    schedule::findings::FINDINGS,
};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::recorded::{FAILED_ROLLOUTS, LATER_VERSIONS, LEASE, PROBLEMS, Recorded, VERSIONS, file, pool};

/// The number of released lines, and their SHA-256. A release raises the number.
const RELEASED: (usize, &str) = (1770, "9d2f46054ba149e801786176d21aaee894ce7410bcbe7d86c32375c561788b78");

type Lines = BTreeSet<String>;

#[test]
fn no_released_line_is_changed_or_removed() {
    let released: String = file("surface.txt").split_inclusive('\n').take(RELEASED.0).collect();
    assert_eq!(hex::encode(Sha256::digest(released)), RELEASED.1, "put the line back, and keep what it names");
}

/// Returns the lines that no longer hold, each with its name in the changelog.
pub fn removed() -> BTreeMap<String, String> {
    let text = file("removed.txt");
    let groups = text.split("\n\n").map(|group| group.split_once(":\n").unwrap());
    groups.flat_map(|(name, lines)| lines.lines().map(|line| (line.trim_start().to_owned(), name.to_owned()))).collect()
}

#[test]
fn the_changelog_names_each_removed_line() {
    let changelog = fs::read_to_string("CHANGELOG.md").unwrap();
    let is_named = |name: &str| ['`', '"'].iter().any(|quote| changelog.contains(&format!("{quote}{name}{quote}")));
    let unnamed = removed().into_iter().filter(|(line, name)| !line.contains(name) || !is_named(name));
    assert_eq!(Vec::from_iter(unnamed), [], "a name must be part of its lines, and stand in CHANGELOG.md with what to do instead");
}

#[test]
fn the_elements_of_each_json_array_are_listed() {
    let text = file("surface.txt");
    let arrays = text.lines().filter(|line| line.starts_with("json ")).filter_map(|line| line.strip_suffix(" array"));
    assert_eq!(Vec::from_iter(arrays.filter(|array| !text.contains(&format!("{array}[]")))), [""; 0], "add an input that fills them");
}

#[test]
fn nothing_is_gone_or_has_another_type() {
    let mut present = outputs();
    present.extend(command_line().into_iter().chain(names()));
    schema("crd ", &documents(CRD)[0]["spec"]["versions"][0]["schema"]["openAPIV3Schema"], &mut present);
    schema("values ", &serde_json::from_str(include_str!("../../charts/noderotation/values.schema.json")).unwrap(), &mut present);
    for folder in ["crds", "cronjob", "kustomize"] {
        files(Path::new(folder), &mut present);
    }
    let text = file("surface.txt");
    let promised: Lines = text.lines().map(str::to_owned).collect();
    // A field that was only seen as null has no type, and any type keeps its line.
    let lacking = |wanted: &Lines, had: &Lines| -> String {
        let is_typed = |line: &&String| had.iter().any(|other| other.starts_with(&format!("{line} ")));
        wanted.difference(had).filter(|line| !is_typed(line)).map(|line| format!("{line}\n")).collect()
    };
    let removed = Lines::from_iter(removed().into_keys());
    assert_eq!(&removed - &(&promised - &present), Lines::new(), "these are still there, or were never promised: edit removed.txt");
    let (gone, new) = (lacking(&(&promised - &removed), &present), lacking(&present, &promised));
    assert!(gone.is_empty(), "people rely on these; keep them, by an alias if need be:\n{gone}");
    if std::env::var_os("UPDATE_SURFACE").is_some() {
        return fs::write("tests/promises/surface.txt", text + &new).unwrap();
    }
    assert!(new.is_empty() || std::env::var_os("NODEROTATION_ALL").is_none(), "UPDATE_SURFACE=1 appends these:\n{new}");
}

fn command_line() -> Lines {
    let (mut program, mut lines) = (Cli::command(), Lines::from([format!("variable {FILTER_VARIABLE}")]));
    program.build();
    for command in program.get_subcommands() {
        for name in command.get_all_aliases().chain([command.get_name()]) {
            lines.insert(format!("command {name}"));
            for flag in command.get_arguments().filter(|flag| flag.get_id() != "help") {
                let takes_value = flag.get_action().takes_values();
                let longs = flag.get_all_aliases().into_iter().flatten().chain(flag.get_long()).map(|long| format!("--{long}"));
                let others = [flag.get_short().map(|short| format!("-{short}")), flag.get_index().map(|index| format!("#{index}"))];
                for word in longs.chain(others.into_iter().flatten()) {
                    lines.insert(format!("flag {name} {word} {}", if takes_value { "value" } else { "switch" }));
                    for value in flag.get_possible_values().iter().filter(|_| takes_value) {
                        lines.extend(value.get_name_and_aliases().map(|value| format!("value {name} {word} {value}")));
                    }
                }
                lines.extend(flag.get_env().map(|variable| format!("variable {name} {}", variable.display())));
            }
        }
    }
    lines
}

fn names() -> Lines {
    use ExitCode::{Done, Failed, Interrupted, LeaseLost, NotConnected, Terminated, Usage};
    let codes = [Done, Failed, Usage, NotConnected, LeaseLost, Interrupted, Terminated];
    let mut lines = Lines::from(codes.map(|code| format!("exit {} {code:?}", code as u8)));
    lines.extend(METRICS.iter().map(|metric| format!("metric {} {:?} {{{}}}", metric.name, metric.kind(), metric.labels.join(","))));
    // Queries select an info metric by some of its labels, so it can gain others.
    let info = METRICS.iter().filter(|metric| metric.name.ends_with("_info"));
    lines.extend(info.map(|metric| format!("metric {} {:?} {{{}}}", metric.name, metric.kind(), metric.labels[0])));
    lines.extend(REASONS.iter().map(|reason| format!("event {} {} {:?}", reason.name, reason.on, reason.kind)));
    lines.extend(FINDINGS.iter().map(|(_, name, ..)| format!("finding {name}")));
    let listed = Kind::ALL.iter().filter(|kind| kind.needs_action() || kind.is_warning() || kind.is_note());
    lines.extend(listed.map(|kind| format!("problem {}", kind.name())));
    // These names are JSON values and stored state, including those that are English sentences.
    lines.extend(BlockerKind::ALL.iter().map(|kind| format!("blocker {kind}")));
    lines.extend(keys::ANNOTATIONS.iter().flat_map(|key| key.on.split(", ").map(|kind| format!("key {} {kind}", key.key))));
    let names = [keys::PROGRAM, keys::REPORTING_CONTROLLER, keys::DEFAULT_NAMESPACE, keys::SURGE_PRIORITY_CLASS, keys::PLACEHOLDER_PREFIX];
    lines.extend(names.map(|name| format!("name {name}")));
    lines
}

/// The exit codes and JSON fields of commands, on inputs that fill their lists.
fn outputs() -> Lines {
    let mut lines = Lines::new();
    let mut note = |cluster: &Recorded, line: &str| {
        let (ended, command) = (cluster.run(line), line.split(' ').next().unwrap());
        lines.insert(format!("exit {} of {line}", ended.code));
        let text = if command == "run" { ended.log } else { ended.stdout };
        for value in serde_json::Deserializer::from_str(&text).into_iter() {
            fields(&format!("json {command} $"), &value.unwrap(), &mut lines);
        }
    };
    note(&Recorded::now(VERSIONS[0]), "run --log-format json");
    let now = parse_annotation("2027-01-06T03:00:00Z").unwrap();
    for version in LATER_VERSIONS {
        let cluster = Recorded::at(version, now);
        ["plan -o json", "status -o json", "nodes -o json", "nodes --replaced -o json"].iter().for_each(|line| note(&cluster, line));
    }
    // A request for a held node gets a warning.
    let cluster = Recorded::at(PROBLEMS, now);
    cluster.annotate("/apis/karpenter.sh/v1/nodeclaims/unsolved-6rvcg", "rotate-requested", Some("2027-01-06T02:59:00Z"));
    note(&cluster, "status -o json");
    // Only with `replaceDrifted` is a node due by drift.
    let cluster = Recorded::at(FAILED_ROLLOUTS, now);
    cluster.change("/apis/noderotation.io/v1alpha1/rotationpolicies/drift", |policy| policy["spec"]["replaceDrifted"] = json!(true));
    note(&cluster, "status -o json");
    let cluster = Recorded::at(VERSIONS[0], now);
    for line in [
        "plan -o json",
        "status -o json",
        "nodes -o json --max-age 1s",
        "simulate -o json --from 2027-01-01 --days 20 --nodes 2 --pools 1 --drain 45m --policy tests/promises/policy.yaml",
        "check -o json --at 2027-01-01T00:00:00Z --expire-after 336h --nodes 500 tests/promises/policy.yaml",
        "check -o json --at 2027-01-01T00:00:00Z --expire-after 24h tests/promises/policy.yaml",
        "simulate -o json --from 2027-01-01 --days 3 --nodes 2 --pools 1 --drift-at 2027-01-02T12:00:00Z",
        "simulate -o json --from 2027-01-01 --days 3 --nodes 2 --filename tests/promises/troubled.yaml",
        "check missing.yaml",
        "plan missing",
        "plan --context missing",
        "freeze ready",
    ] {
        note(&cluster, line);
    }
    cluster.annotate(&pool("pending"), "active-rotation", None);
    cluster.annotate(&pool("frozen"), "freeze", Some("soon"));
    let policy = "/apis/noderotation.io/v1alpha1/rotationpolicies/failed";
    cluster.change(policy, |policy| policy["spec"]["nodePoolSelector"]["matchLabels"]["rotate"] = json!("expired"));
    cluster.annotate(&pool("ready"), "history", Some(&full_history(now).to_string()));
    for renewed in ["2027-01-06T03:00:00Z", "2027-01-06T02:00:00Z"] {
        cluster.annotate(LEASE, "last-pass", Some(&json!({"endedAt": renewed, "exitCode": 1, "failed": ["ready"]}).to_string()));
        cluster.change(LEASE, |lease| lease["spec"] = json!({"holderIdentity": "a", "renewTime": renewed}));
        note(&cluster, "plan -o json");
        note(&cluster, "status -o json");
    }
    lines
}

/// Returns a history with an element in each list.
fn full_history(now: Time) -> Value {
    let mut tally = json!({"yielded": [{"claim": "old", "safeguard": "paused"}], "halted": true, "broken": ["Deployment shop/api"]});
    for outcome in ["replaced", "failed", "aborted", "expired", "unseen", "forced"] {
        tally[outcome] = json!({"count": 1, "claims": ["old"], "last": now});
    }
    let mut window = json!({"opensAt": now, "closesAt": now, "once": true, "held": 1});
    json_patch::merge(&mut window, &tally);
    json!({"policy": "", "since": now, "current": tally, "windows": [window], "gaps": [{"from": now, "to": now}]})
}

fn fields(path: &str, value: &Value, lines: &mut Lines) {
    let kind = match value {
        Value::Null => "",
        Value::Bool(_) => " boolean",
        Value::Number(_) => " number",
        Value::String(_) => " string",
        Value::Array(items) => {
            items.iter().for_each(|item| fields(&format!("{path}[]"), item, lines));
            " array"
        }
        Value::Object(object) => {
            let is_map = [".census", ".headroom", ".errors"].iter().any(|name| path.ends_with(name));
            object.iter().for_each(|(key, field)| fields(&format!("{path}.{}", if is_map { "*" } else { key }), field, lines));
            " object"
        }
    };
    lines.insert(format!("{path}{kind}"));
}

fn schema(path: &str, of: &Value, lines: &mut Lines) {
    let properties = of["properties"].as_object().into_iter().flatten().map(|(name, field)| (format!("{path}.{name}"), field));
    let inner = [("items", "[]"), ("additionalProperties", ".*")].map(|(key, step)| (format!("{path}{step}"), &of[key]));
    for (path, field) in properties.chain(inner).filter(|(_, field)| field.is_object()) {
        // The chart takes `null` beside each type.
        let is_nullable = field["type"][1] == "null";
        lines.insert(format!("{path} {}", text(if is_nullable { &field["type"][0] } else { &field["type"] })));
        lines.extend(items(&field["enum"]).filter(|value| !value.is_null()).map(|value| format!("{path} = {value}")));
        schema(&path, field, lines);
    }
}

/// Each path, the objects and alerts in each file, and the parts and settings of each kustomization.
fn files(path: &Path, lines: &mut Lines) {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.for_each(|entry| files(&path.join(entry.unwrap().file_name()), lines));
    }
    let name = path.display();
    lines.insert(format!("file {name}"));
    if path.extension().is_some_and(|extension| extension == "yaml") {
        for object in objects(path) {
            let [kind, namespace, own] = [&object["kind"], &object["metadata"]["namespace"], &object["metadata"]["name"]].map(text);
            // These can't be changed in a cluster.
            let fixed = ["/value", "/preemptionPolicy", "/roleRef/name"].into_iter().filter_map(|field| object.pointer(field));
            let fixed: String = fixed.map(|value| format!(" {value}")).collect();
            lines.extend((!own.is_empty()).then(|| format!("object {name} {kind} {namespace}/{own}{fixed}")));
            lines.extend(items(&object["configMapGenerator"]).map(|map| format!("object {name} ConfigMap {}", text(&map["name"]))));
            lines.extend(items(&object["replacements"]).map(|one| format!("setting {name} {}", text(&one["source"]["fieldPath"]))));
            let alerts = items(&object["groups"]).flat_map(|group| items(&group["rules"]));
            lines.extend(alerts.map(|rule| format!("alert {} {}", text(&rule["alert"]), text(&rule["labels"]["severity"]))));
        }
    }
}

/// The documents of a file. Those of a kustomization come with the documents of its resources, before any patch.
fn objects(path: &Path) -> Vec<Value> {
    let path = if path.is_dir() { path.join("kustomization.yaml") } else { path.to_owned() };
    let own = documents(&fs::read_to_string(&path).unwrap());
    let resources = items(&own[0]["resources"]).filter(|_| !path.starts_with("kustomize/components"));
    resources.flat_map(|resource| objects(&path.with_file_name(text(resource)))).chain(own.clone()).collect()
}

fn documents(yaml: &str) -> Vec<Value> {
    serde_yaml_ng::Deserializer::from_str(yaml).map(|document| Value::deserialize(document).unwrap()).collect()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
