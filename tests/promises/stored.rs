//! The program takes up the state that released versions have stored.

use chrono::TimeDelta;
use noderotation::clock::wall;
use noderotation_core::api::time::to_annotation;
use serde_json::{Value, json};

use crate::{
    recorded::{
        CANARY, EXCUSED, FAILED_ROLLOUTS, LATER, LATER_VERSIONS, LEASE, OVERRIDES, PARALLEL, POSTPONED, PROBLEMS, Recorded, VERDICTS,
        VERSIONS, WAITS, WATCHES, file, pool,
    },
    surface,
};

/// The object of this pool in a list.
pub fn of<'a>(list: &'a Value, pool: &str) -> &'a Value {
    list.as_array().unwrap().iter().find(|one| one["pool"] == pool || one["name"] == pool).unwrap_or(&Value::Null)
}

pub fn reports_unreadable(log: &str) -> bool {
    ["can't be read", "failed to read", "failed to parse"].iter().any(|words| log.contains(words))
}

#[test]
fn policies_states_requests_and_the_last_pass_are_read() {
    for version in VERSIONS {
        let cluster = Recorded::now(version);
        let status: Value = serde_json::from_str(&cluster.ok("status -o json").stdout).unwrap();
        assert_eq!(status["passes"]["last"]["exitCode"], 0);
        for (list, state) in [("inFlight", "pending"), ("inFlight", "draining"), ("failed", "failed"), ("failed", "expired")] {
            assert_eq!(of(&status[list], state)["state"], state, "{version}: {status:#}");
        }
        assert!(of(&status["failed"], "failed")["backoffUntil"].is_string(), "{version}: {status:#}");
        let text = cluster.ok("plan -o json").stdout;
        assert!(!text.contains("Unreadable") && !text.contains("invalid-policy"), "{version}: {text}");
        let plan: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(of(&plan["pools"], "frozen")["gates"][0]["code"], "frozen");
        assert_eq!(of(&plan["pools"], "asked")["candidates"][0]["askedFor"], true);
        assert_eq!(plan["sweep"], json!([]));
        let claim = of(&status["inFlight"], "pending")["claim"].as_str().unwrap();
        cluster.run(&format!("rotate {claim} --yes")).exits(1).logs("is already being rotated; nothing was changed");
    }
}

#[test]
fn rotations_go_on_to_their_end_and_leave_no_mark() {
    for version in VERSIONS {
        let cluster = Recorded::now(version);
        cluster.ok("run");
        assert_eq!(["pending", "ready", "draining"].map(|name| cluster.drains(name)), [false, true, true], "{version}");
        assert_eq!(["frozen", "failed", "expired"].map(|name| cluster.in_flight(name)), [None, None, None], "{version}");

        for drained in ["ready", "draining"].map(|name| cluster.in_flight(name).unwrap()) {
            cluster.server().store(|store| store.objects.remove(&drained));
        }
        cluster.annotate(&cluster.in_flight("pending").unwrap(), "started-at", Some("2020-01-01T00:00:00Z"));
        let log = cluster.ok("run").log;
        for (name, outcome) in [("pending", "failure"), ("ready", "success"), ("draining", "success")] {
            let totals: Value = serde_json::from_str(&cluster.annotation(&pool(name), "totals").unwrap()).unwrap();
            assert_eq!((cluster.in_flight(name), &totals[outcome]), (None, &json!(1)), "{version}, {name}: {log}");
        }
        let left = cluster.server().store(|store| json!(store.objects).to_string());
        for mark in ["io/surge-for", "io/marked", "io/cordoned", "io/do-not-disrupt-owned"] {
            assert!(!left.contains(mark), "{version}: {mark}: {log}");
        }
    }
}

#[test]
fn a_mark_is_dropped_and_moved_workloads_rollouts_histories_and_a_one_off_window_are_taken_up() {
    let cluster = Recorded::now(LATER);
    let log = cluster.ok("run --rollouts").log;
    assert!(!reports_unreadable(&log) && !cluster.drains("rolling"), "{log}");
    let status: Value = serde_json::from_str(&cluster.ok("status --rollouts -o json").stdout).unwrap();
    assert!(!cluster.annotation(&pool("marked"), "marks").unwrap_or_default().contains("marked-"), "{log}");
    assert!(of(&status["inFlight"], "rolling")["waitingFor"].as_str().unwrap().contains("default/rolling"), "{status:#}");
    assert!(status["notes"].to_string().contains("A one-off window is open"), "{status:#}");
    assert_eq!(of(&status["rollouts"], "moved")["done"], 1, "{status:#}");
    let plan: Value = serde_json::from_str(&cluster.ok("plan --rollouts -o json").stdout).unwrap();
    assert_eq!(of(&plan["pools"], "moved")["gates"][0]["code"], "settling", "{plan:#}");
}

#[test]
fn a_halted_pool_stays_halted_and_several_rotations_continue() {
    let cluster = Recorded::now(PARALLEL);
    // The second pass reads what the first one has converted.
    for _ in 0..2 {
        let pass = cluster.ok("run --metrics-file -");
        assert!(pass.stdout.contains("noderotation_new_nodes_bad{nodepool=\"halted\"} 1") && !reports_unreadable(&pass.log), "{pass:?}");
        assert_eq!((cluster.in_flight("halted"), cluster.drains("several")), (None, true), "{}", pass.log);
    }
    let status: Value = serde_json::from_str(&cluster.ok("status -o json").stdout).unwrap();
    assert_eq!(status["inFlight"].as_array().unwrap().len(), 3, "{status:#}");
}

#[test]
fn a_halt_by_workloads_a_rollout_a_shortage_and_replaced_nodes_are_taken_up() {
    let cluster = Recorded::now(CANARY);
    let history: Value = serde_json::from_str(&cluster.annotation(&pool("replaced"), "history").unwrap()).unwrap();
    // The second pass reads what the first one has converted.
    for _ in 0..2 {
        let pass = cluster.ok("run --rollouts --metrics-file -");
        for series in ["noderotation_new_nodes_bad{nodepool=\"halted\"} 1", "noderotation_workloads_not_back{nodepool=\"halted\"} 2"] {
            assert!(pass.stdout.contains(series) && !reports_unreadable(&pass.log), "{series}: {pass:?}");
        }
        assert_eq!(["halted", "shortage"].map(|pool| cluster.in_flight(pool)), [None, None], "{}", pass.log);
    }
    let status: Value = serde_json::from_str(&cluster.ok("status --rollouts -o json").stdout).unwrap();
    assert!(of(&status["inFlight"], "rolling")["waitingFor"].as_str().unwrap().contains("default/rolling"), "{status:#}");
    assert!(status["needsYou"].to_string().contains("CapacityShortage"), "{status:#}");
    cluster.ok(&format!("nodes {}", history["nodes"][0]["claim"].as_str().unwrap())).prints("was replaced");
}

#[test]
fn watches_a_halt_a_wait_for_jobs_and_the_reason_of_a_freeze_are_taken_up() {
    let cluster = Recorded::now(WATCHES);
    let waiting = cluster.in_flight("jobs").unwrap();
    // The second pass reads what the first one has converted.
    for _ in 0..2 {
        let pass = cluster.ok("run --metrics-file -");
        for (gauge, values) in [("new_nodes_bad", [1, 0, 0]), ("workloads_not_back", [2, 1, 0])] {
            for (pool, value) in ["halted", "broken", "watched"].into_iter().zip(values) {
                let series = format!("noderotation_{gauge}{{nodepool=\"{pool}\"}} {value}");
                assert!(pass.stdout.contains(&series) && !reports_unreadable(&pass.log), "{series}: {pass:?}");
            }
        }
        assert_eq!(["halted", "jobs"].map(|pool| cluster.in_flight(pool)), [None, Some(waiting.clone())], "{}", pass.log);
        assert!(cluster.annotation(&pool("watched"), "moved-workloads").unwrap().contains("watched-0"), "{}", pass.log);
    }
    cluster.ok("status").prints("audit");
    let status: Value = serde_json::from_str(&cluster.ok("status -o json").stdout).unwrap();
    assert!(of(&status["inFlight"], "jobs")["waitingFor"].as_str().unwrap().contains("until its Jobs have finished"), "{status:#}");
}

#[test]
fn rollouts_in_progress_a_rejected_host_and_a_halt_are_taken_up() {
    let cluster = Recorded::now(VERDICTS);
    let pass = || {
        let pass = cluster.ok("run --rollouts --metrics-file -").prints("noderotation_new_nodes_bad{nodepool=\"halted\"} 1");
        assert!(!reports_unreadable(&pass.log) && cluster.in_flight("halted").is_none(), "{}", pass.log);
    };
    let nodes =
        || cluster.server().store(|store| Vec::from_iter(store.objects.values().filter(|object| object["kind"] == "Node").cloned()));
    let rolling = ["rolling", "rejected"];
    pass();
    assert_eq!(rolling.map(|pool| cluster.drains(pool)), [false; 2]);
    assert_eq!(nodes().iter().filter(|node| node["spec"]["unschedulable"] == true).count(), 3);

    let is_old_pod =
        |pod: &Value| pod["metadata"]["annotations"]["noderotation.io/move"].is_string() && pod["status"]["phase"] == "Running";
    cluster.server().store(|store| store.objects.retain(|_, object| !is_old_pod(object)));
    pass();
    assert_eq!(rolling.map(|pool| cluster.drains(pool)), [true; 2]);

    for drained in rolling.map(|pool| cluster.in_flight(pool).unwrap()) {
        cluster.server().store(|store| store.objects.remove(&drained));
    }
    pass();
    assert!(nodes().iter().all(|node| node["spec"]["unschedulable"] != true && !node.to_string().contains("noderotation.io/")));
}

#[test]
fn a_postponement_and_a_window_with_a_halt_are_taken_up() {
    let cluster = Recorded::now(POSTPONED);
    let window = || serde_json::from_str::<Value>(&cluster.annotation(&pool("halted"), "history").unwrap()).unwrap()["current"].take();
    let before = window();
    assert_eq!((&before["halted"], before["broken"].as_array().unwrap().len()), (&json!(true), 2));
    let status: Value = serde_json::from_str(&cluster.ok("status --rollouts -o json").stdout).unwrap();
    assert!(status["needsYou"].to_string().contains("NewNodesBad"), "{status:#}");
    for _ in 0..2 {
        let pass = cluster.ok("run --rollouts --metrics-file -").prints("noderotation_new_nodes_bad{nodepool=\"halted\"} 1");
        assert!(!reports_unreadable(&pass.log), "{}", pass.log);
        assert_eq!((window(), cluster.in_flight("halted")), (before.clone(), None));
        // Its two nodes are within the limits of a pass.
        assert_eq!(cluster.annotation(&pool("postponed"), "postponed-since"), None, "{}", pass.log);
    }
}

#[test]
fn a_rollout_toward_a_tainted_replacement_goes_on_to_its_end() {
    let cluster = Recorded::now(POSTPONED);
    let claim = cluster.in_flight("rolling").unwrap();
    let replacement = || {
        let is_it = |node: &&Value| node["kind"] == "Node" && node["metadata"]["name"].as_str().unwrap().contains("rolling-8hgzs");
        cluster.server().store(|store| store.objects.values().find(is_it).unwrap().to_string())
    };
    assert!(replacement().contains("noderotation.io/due"));
    cluster.ok("run --rollouts");
    let placeholder =
        cluster.server().store(|store| store.objects.iter().find(|(path, _)| path.contains("noderotation-surge")).unwrap().1.to_string());
    assert!(placeholder.contains("matchFields") && placeholder.contains(r#""matchLabels":{"app":"rolling"}"#), "{placeholder}");
    assert!(!cluster.drains("rolling") && !replacement().contains("noderotation.io/due"));

    let is_old_pod = |pod: &Value| pod["metadata"]["name"] == "rolling-64d87965b8-gk5bh";
    cluster.server().store(|store| store.objects.retain(|_, object| !is_old_pod(object)));
    let log = cluster.ok("run --rollouts").log;
    assert!(cluster.drains("rolling"), "{log}");

    cluster.server().store(|store| store.objects.remove(&claim));
    cluster.ok("run --rollouts");
    assert!(!replacement().contains("noderotation.io/"));
}

#[test]
fn rotations_with_a_smaller_and_a_larger_placeholder_go_on_to_their_end() {
    let cluster = Recorded::now(PROBLEMS);
    let pools = ["smaller", "larger"];
    let smaller = || cluster.server().get("/api/v1/namespaces/node-rotation-system/pods/noderotation-surge-smaller-42bcw").unwrap();
    let before = smaller();
    let log = cluster.ok("run --rollouts").log;
    assert_eq!((pools.map(|pool| cluster.drains(pool)), smaller()), ([false, true], before), "{log}");

    cluster.server().store(|store| store.objects.retain(|_, object| object["metadata"]["name"] != "rolling-586978cd79-s7sbk"));
    let log = cluster.ok("run --rollouts").log;
    assert!(cluster.drains("smaller"), "{log}");

    for drained in pools.map(|pool| cluster.in_flight(pool).unwrap()) {
        cluster.server().store(|store| store.objects.remove(&drained));
    }
    cluster.ok("run --rollouts");
    assert!(cluster.server().store(|store| store.objects.values().all(|object| !object["metadata"].to_string().contains("io/surge-for"))));
}

#[test]
fn the_unsolved_problems_of_a_history_are_taken_up() {
    let cluster = Recorded::now(PROBLEMS);
    // No search finds the held node again.
    cluster.annotate(&pool("unsolved"), "freeze", Some("2999-01-01T00:00:00Z"));
    let problems = || {
        let history: Value = serde_json::from_str(&cluster.annotation(&pool("unsolved"), "history").unwrap()).unwrap();
        ["blocked", "failedOn"].map(|field| history[field].as_object().unwrap().clone())
    };
    let before = problems();
    for _ in 0..2 {
        let pass = cluster.ok("run --rollouts --metrics-file -").prints(r#"noderotation_problem{nodepool="unsolved",reason="NodeHeld"} 1"#);
        assert_eq!(problems(), before, "{}", pass.log);
    }
}

#[test]
fn a_failed_rollout_holds_its_node_after_the_backoff_and_keeps_its_cause() {
    let cluster = Recorded::now(FAILED_ROLLOUTS);
    let failed_at = to_annotation(wall() - TimeDelta::minutes(30));
    cluster.annotate("/apis/karpenter.sh/v1/nodeclaims/failed-z9vft", "failed-at", Some(&failed_at));
    let log = cluster.ok("run --rollouts").log;
    assert!(cluster.in_flight("failed").is_none() && !reports_unreadable(&log), "{log}");
    let status: Value = serde_json::from_str(&cluster.run("status --rollouts -o json").stdout).unwrap();
    assert_eq!(of(&status["held"], "failed")["claim"], "failed-z9vft", "{status:#}");
    assert!(of(&status["warnings"], "failed")["message"].as_str().unwrap().contains("failed-7c6b8c58b-m42dp"), "{status:#}");
}

#[test]
fn an_attempt_waits_for_two_outages_until_their_pods_are_ready() {
    let cluster = Recorded::now(FAILED_ROLLOUTS);
    let log = cluster.ok("run --rollouts").log;
    assert!(!cluster.drains("outages"), "{log}");

    for pod in ["outages-1-799cd5555b-dstqc", "outages-3-7544f5558-vzdd9"] {
        let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": to_annotation(wall())});
        cluster.change(&format!("/api/v1/namespaces/default/pods/{pod}"), |pod| {
            pod["status"] = json!({"phase": "Running", "conditions": [ready]})
        });
    }
    let log = cluster.ok("run --rollouts").log;
    assert!(cluster.drains("outages"), "{log}");
}

#[test]
fn an_open_drift_budget_is_left_unchanged_and_status_prints_the_list_to_replace_it() {
    for version in [FAILED_ROLLOUTS, EXCUSED] {
        let cluster = Recorded::now(version);
        let spec = || cluster.server().get(&pool("drift")).unwrap()["spec"].take();
        let before = spec();
        cluster.ok("run --rollouts");
        assert_eq!(spec(), before);
        cluster.ok("status drift --rollouts").prints(r#"{"budgets":[{"nodes":"0","reasons":["Drifted"]},{"nodes":"10%"}]}"#);
    }
}

#[test]
fn after_an_excused_timeout_the_next_one_fails() {
    let failures = |is_excuse_kept: bool| {
        let cluster = Recorded::now(EXCUSED);
        let claim = cluster.in_flight("excused").unwrap();
        cluster.annotate(&claim, "started-at", Some(&to_annotation(wall() - TimeDelta::minutes(10))));
        cluster.server().store(|store| store.objects.retain(|path, _| !path.contains("noderotation-surge")));
        cluster.annotate(LEASE, "last-pass", None);
        if !is_excuse_kept {
            cluster.annotate(&claim, "failed-attempt", None);
        }
        cluster.ok("run --rollouts");
        cluster.annotation(&claim, "retry-count")
    };
    assert_eq!([true, false].map(failures), [Some("1".into()), None]);
}

#[test]
fn an_override_that_is_stored_under_a_shared_name_is_kept_and_shown() {
    let cluster = Recorded::now(EXCUSED);
    assert!(!reports_unreadable(&cluster.ok("run --rollouts").log));
    let status: Value = serde_json::from_str(&cluster.run("status --rollouts -o json").stdout).unwrap();
    let stored = json!([{"claim": "stopped-brst4", "safeguard": "Another node is the canary, and has not passed yet"}]);
    assert_eq!(of(&status["history"], "stopped")["current"]["yielded"], stored);
    cluster.run("status --rollouts").prints("stopped-brst4 (the wait for the outcome of earlier drains)");
}

#[test]
fn overrides_that_are_stored_under_their_own_names_are_kept_and_shown() {
    let cluster = Recorded::now(OVERRIDES);
    assert!(!reports_unreadable(&cluster.ok("run --rollouts").log));
    let status: Value = serde_json::from_str(&cluster.ok("status --rollouts -o json").stdout).unwrap();
    for (pool, claim, safeguard) in [
        ("faulty", "faulty-gsb6h", "EKS reports a fault on the new node"),
        ("outages", "outages-gslsl", "Two drains have left workloads without a Ready Pod"),
        ("pinned", "pinned-jf795", "A Pod selects its node by name"),
        ("stopped", "stopped-d427z", "Two rollouts in a row have failed"),
    ] {
        assert_eq!(of(&status["history"], pool)["current"]["yielded"], json!([{"claim": claim, "safeguard": safeguard}]));
        cluster.ok(&format!("status {pool} --rollouts -o wide")).prints(&format!("{claim} ({safeguard})"));
    }
}

#[test]
fn a_pinned_pod_that_a_drain_has_stranded_is_still_reported() {
    let cluster = Recorded::now(OVERRIDES);
    cluster.ok("run --rollouts");
    cluster.ok("status pinned --rollouts -o json").prints("StatefulSet default/pinned");
}

#[test]
fn a_wait_for_jobs_goes_on_and_a_finished_one_gets_its_placeholder() {
    let cluster = Recorded::now(WAITS);
    let ended = cluster.ok("run");
    assert!(!reports_unreadable(&ended.log) && ended.log.contains("NodeClaim jobs-5n27h is cordoned until its Jobs"), "{ended:?}");
    let has_placeholder =
        |claim: &str| cluster.server().store(|store| store.objects.keys().any(|path| path.ends_with(&format!("surge-{claim}"))));
    assert_eq!(["jobs-5n27h", "finished-cx5tk"].map(has_placeholder), [false, true]);
}

#[test]
fn a_stored_wait_for_jobs_no_longer_takes_the_slot() {
    let cluster = Recorded::now(WAITS);
    assert!(cluster.ok("run").log.contains("Started the rotation of NodeClaim jobs-xzmth"));
    assert!(cluster.ok("run").log.contains("NodeClaim jobs-5n27h is cordoned until its Jobs"));
}

#[test]
fn the_override_of_a_local_volume_is_kept_and_shown() {
    let cluster = Recorded::now(WAITS);
    cluster.ok("run");
    cluster.ok("status volume -o wide").prints("volume-lppvk (A local volume)");
}

#[test]
fn each_pushed_series_goes_on_and_counters_keep_their_values() {
    let removed = surface::removed();
    let is_removed = |line: &str| line.split([' ', '{']).any(|word| removed.values().any(|name| name == word));
    for version in VERSIONS.into_iter().chain(LATER_VERSIONS) {
        let now = Recorded::now(version).ok("run --rollouts --metrics-file -").stdout;
        let pushed = file(&format!("stored/{version}.prom"));
        for line in pushed.lines().filter(|line| !line.contains("HELP") && !line.contains("version=") && !is_removed(line)) {
            let is_durable = line.starts_with("# TYPE") || line.contains("_total{") || line.starts_with("noderotation_duration_");
            let kept = if is_durable { format!("{line}\n") } else { format!("{} ", line.rsplit_once(' ').unwrap().0) };
            assert!(now.contains(&kept), "{version}: {line}");
        }
    }
}

#[test]
fn the_lease_of_a_pass_at_work_is_respected() {
    for (version, seconds) in VERSIONS.into_iter().zip([20, 55]) {
        let cluster = Recorded::now(version);
        cluster.change(LEASE, |lease| {
            lease["spec"]["holderIdentity"] = json!("old");
            lease["spec"]["leaseDurationSeconds"] = json!(seconds);
        });
        assert!(cluster.ok("run").log.contains("the Lease is held by old") && !cluster.drains("ready"));
    }
}

#[test]
fn while_the_clocks_are_apart_rotations_in_flight_go_on_and_none_starts() {
    let cluster = Recorded::at(VERSIONS[0], wall() + TimeDelta::hours(1));
    cluster.annotate(&pool("frozen"), "freeze", None);
    // Only a clock says that this freeze is over.
    for (freeze, drains) in [(Some("2020-01-01T00:00:00Z"), false), (None, true)] {
        cluster.annotate(&pool("ready"), "freeze", freeze);
        let ended = cluster.run("run");
        assert!(ended.code == 1 && ended.log.contains("correct the one that is wrong"), "{ended:?}");
        assert_eq!((cluster.drains("ready"), cluster.in_flight("frozen")), (drains, None), "{ended:?}");
    }
}

#[test]
fn a_pool_that_is_not_ready_still_has_a_metric_to_alert_on() {
    let cluster = Recorded::now(VERSIONS[1]);
    cluster.change(&pool("failed"), |pool| pool["status"]["conditions"] = json!([{"type": "Ready", "status": "False"}]));
    let metrics = cluster.ok("run --metrics-file -").stdout;
    let broken: Vec<&str> = metrics.lines().filter(|line| line.starts_with("noderotation_needs_repair") && line.ends_with('1')).collect();
    assert_eq!(broken, ["noderotation_needs_repair{nodepool=\"failed\"} 1"]);
}
