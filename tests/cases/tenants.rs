//! Text that a tenant writes stays text, on every screen.

use std::process::Command;

use chrono::TimeDelta;
use noderotation_core::api::time::{Time, parse_annotation};
use proptest::{
    prelude::*,
    strategy::ValueTree,
    test_runner::{Config, TestRunner},
};
use serde_json::{Value, json};

use crate::{
    program::{Ended, POLICY, fed},
    reading::{node, pool},
    server::Server,
};

/// Ends of a line, and commands of YAML, CI runners and terminals.
const PIECES: [&str; 12] = [
    "\nFORGED",
    "\rFORGED",
    "\u{85}FORGED",
    "\u{2028}---\u{2028}kind: FORGED",
    "\u{2029}FORGED",
    "\u{202e}",
    "\u{1b}[2J",
    "\u{9b}2J",
    "##[error]",
    "'\"\\",
    // Wherever the line is wrapped, one of them comes first.
    " ::error::a ::error::b ::error::c ::error::d ::error::e ::error::f ::error::g ::error::h ::error::i ::error::j ::error::k",
    " word",
];

const INIT: &str = "init --window 'daily 01:00-05:00'";

/// Pods that hold a due node in each way, with this text in every field that a tenant writes.
fn tenant(text: &str, now: Time) -> Vec<Value> {
    let pod = |name: &str, kind: &str, patch: Value| {
        let owner = json!({"apiVersion": "apps/v1", "kind": kind, "name": text, "uid": name, "controller": true});
        let terms = json!({"nodeSelectorTerms": [{"matchExpressions": [{"key": "team", "operator": "NotIn", "values": [text]}]}]});
        let mut pod = json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {
                "name": name, "namespace": "shop", "labels": {"app": name, text: text}, "annotations": {"noderotation.io/move": text},
                "ownerReferences": [owner], "finalizers": [text], "creationTimestamp": now - TimeDelta::days(1),
            },
            "spec": {
                "nodeName": "ip-web-1", "containers": [{"name": text, "image": text}], "priorityClassName": text,
                "tolerations": [{"key": text, "value": text}],
                "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}},
            },
            "status": {"phase": "Running", "reason": text, "message": text, "conditions": [{"type": "Ready", "status": "True"}]},
        });
        json_patch::merge(&mut pod, &patch);
        pod
    };
    let protected = json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}});
    let said = json!({"reason": text, "message": text});
    let unready = json!({"status": {
        "conditions": [{"type": "Ready", "status": "False", "reason": text, "message": text}],
        "containerStatuses": [{"name": text, "image": text, "state": {"waiting": said}}],
    }});
    let ending = json!({"metadata": {"deletionTimestamp": now + TimeDelta::hours(9), "deletionGracePeriodSeconds": 36000}});
    let volume = json!({"spec": {"volumes": [{"name": text, "persistentVolumeClaim": {"claimName": "data"}}]}});
    let failed =
        json!({"type": "DisruptionAllowed", "status": "False", "reason": "SyncFailed", "message": text, "lastTransitionTime": now});
    let budget = json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": text.replace('/', ""), "namespace": "shop"},
        "spec": {"selector": {"matchLabels": {"app": "covered"}}},
        "status": {"currentHealthy": 1, "desiredHealthy": 1, "disruptionsAllowed": 0, "expectedPods": 1, "conditions": [failed]},
    });
    vec![
        pod("protected", "ReplicaSet", protected),
        pod("unready", "StatefulSet", unready.clone()),
        pod("agent", "DaemonSet", unready),
        pod("ending", text, ending),
        pod("covered", "ReplicaSet", volume),
        budget,
    ]
}

/// The ends of all commands that show Pods. That of `init` is the first.
fn screens(text: &str) -> Vec<Ended> {
    let now = parse_annotation("2026-12-25T02:00:00Z").unwrap();
    let server = Server::healthy().with([pool("web"), serde_yaml_ng::from_str(POLICY).unwrap()]);
    let server = server.with(node("web-1", now - TimeDelta::hours(680))).with(tenant(text, now));
    server.cluster.store(|store| store.now = Some(now));
    let forecasts = ["simulate --from-cluster --days 5 -o wide", "simulate --from-cluster --days 5 -o json"];
    let others = ["plan web", "plan -o wide", "plan -o json", "nodes", "nodes -o csv", "status", "status -o json", "status -o yaml"];
    [INIT].into_iter().chain(forecasts).chain(others).map(|line| server.run(line).exits(0)).collect()
}

#[test]
fn odd_text_in_pods_and_budgets_commands_nobody_and_reaches_no_manifest() {
    let manifest = screens("plain").remove(0).stdout;
    let texts = prop::collection::vec(prop::sample::select(&PIECES[..]), 1..5).prop_map(|pieces| format!("odd{}", pieces.concat()));
    let mut runner = TestRunner::new_with_rng(Config::default(), TestRunner::deterministic().new_rng());
    let drawn = (0..40 / control_plane::one_in(40)).map(|_| texts.new_tree(&mut runner).unwrap().current());
    for text in drawn.chain([format!("odd{}", PIECES.concat()), format!("odd{}", PIECES[10])]) {
        let screens = screens(&text);
        assert_eq!(screens[0].stdout, manifest, "{text:?}");
        assert!(screens[0].log.contains("odd") && screens[3].stdout.contains("odd"), "the text is shown: {}{}", screens[0], screens[3]);
        for ended in screens {
            for line in ended.stdout.split('\n').chain(ended.log.split('\n')) {
                let is_command = line.trim_start().starts_with("::") || line.contains("##[");
                let is_hidden = |letter: char| letter.is_control() || ('\u{2028}'..='\u{202e}').contains(&letter);
                assert!(!is_command && !line.contains(is_hidden) && !line.starts_with("FORGED"), "{line:?} in {ended}");
            }
            assert!(!ended.stdout.starts_with('{') || ended.stdout.parse::<Value>().is_ok(), "{ended}");
        }
    }
}

#[test]
fn the_steps_of_init_have_no_text_of_a_tenant() {
    let report = screens("odd kubectl delete namespace shop").remove(0).log;
    let (steps, warnings) = report.split_once("\nWarnings:\n").unwrap();
    assert!(steps.contains("kubectl patch") && !steps.contains("odd") && warnings.contains("odd kubectl"), "{report}");
}

#[test]
fn only_our_own_commands_reach_the_runner_of_github() {
    let ended = fed("check -o github -", format!("{POLICY}  suspend: \"\\n::stop-commands::x\"\n")).exits(1);
    assert!(ended.stdout.starts_with("::error file=") && ended.stdout.lines().count() == 1, "{ended}");
}

#[test]
fn a_shell_reads_the_printed_patch_as_it_is_meant_and_the_manifest_has_only_valid_names() {
    let forged = json!({"nodes": "5", "schedule": "0 9 * * *'; echo FORGED; '", "duration": "1h"});
    // The patch that replaces the entry of an earlier version repeats all others.
    let budgets = json!([forged, {"nodes": "0", "reasons": ["Drifted"], "schedule": "* * * * *", "duration": "7997h37m0s"}]);
    let mut web = pool("web;FORGED");
    web["spec"]["disruption"] = json!({"budgets": budgets});
    let ended = Server::healthy().with([web]).run(INIT);
    assert!(ended.stdout.contains("kind: RotationPolicy") && !ended.stdout.contains("FORGED"), "{ended}");

    let command = ended.log.lines().find(|line| line.trim_start().starts_with("kubectl patch")).unwrap();
    let script = format!("kubectl() {{ printf '%s\\n' \"$@\"; }}; {command}");
    let words = String::from_utf8(Command::new("sh").args(["-c", &script]).output().unwrap().stdout).unwrap();
    let ["patch", "nodepool", "web;FORGED", _manager, "--type=merge", "-p", patch, ..] = Vec::from_iter(words.lines())[..] else {
        panic!("{words}")
    };
    assert!(patch.parse::<Value>().unwrap()["spec"]["disruption"]["budgets"].as_array().unwrap().contains(&forged), "{patch}");
    assert!(!words.lines().any(|word| word == "FORGED"), "{words}");
}
