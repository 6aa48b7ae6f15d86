//! The commands of operators, while passes run. Their output must agree with the passes, and they must change only the
//! requested fields.

use chrono::TimeDelta;
use control_plane::Pool;
use noderotation_core::api::time::{parse_annotation, to_annotation};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::{
    passes::{CADENCE, Passes, assert_has},
    policy::{With, now, once, policy},
    pools::fill,
    shell::{Finish, PROGRAM},
};

mod files;
mod nodepools;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn plan_says_what_the_next_pass_does_through_a_whole_rotation() {
    let passes = Passes::quick().await.with(&["--log-format", "json"]);
    let pool = Pool::new("web").label("rotate", "web").expire_after("336h").termination_grace_period("1h");
    fill(&passes.plane, &pool, 2, 2).await;
    simulate_forecasts_the_cluster_and_writes_nothing(&passes).await;
    passes.apply(&[once("web")]).await;

    passes_with_plans(&passes).await;

    let plan = passes.told_as_json("plan web").await;
    assert_eq!(plan["pools"][0]["gates"][0]["code"], "cooldown", "{plan:#}");
    let status = passes.told_as_json("status").await;
    assert_eq!(status["outcomes"][0]["success"], 1, "{status:#}");
    assert!(status["passes"]["releasedAt"].is_string(), "{status:#}");
    assert_has(&status["passes"]["last"], json!({"exitCode": 0, "failed": []}));
    a_wrong_clock_changes_nothing(&passes).await;
}

/// Each plan must name the action of the next pass.
async fn passes_with_plans(passes: &Passes) {
    let planned = async || passes.told_as_json("plan web").await["pools"][0]["step"]["action"].clone();
    let foretells = async |actions: &[&str]| {
        for &action in actions {
            assert_eq!(planned().await, action);
            passes.good_pass().await.assert_step("web", action, "");
        }
    };
    for [begin, wait] in [["start", "await-surge"], ["drain", "await-drain"]] {
        // Otherwise the awaited change may come between a plan and its pass.
        passes.plane.stop_karpenter();
        foretells(&[begin, wait]).await;
        passes.plane.start_karpenter().unwrap();
        let has_come = async || {
            tokio::time::sleep(CADENCE).await;
            planned().await != wait
        };
        passes.wait_for(&format!("the end of {wait}"), has_come).await;
    }
    foretells(&["complete", "gated", "gated"]).await;
}

async fn a_wrong_clock_changes_nothing(passes: &Passes) {
    let right = passes.told_as_json("plan").await;
    let planned_at = |plan: &Value| parse_annotation(plan["now"].as_str().unwrap()).unwrap();
    let still = |plan: &Value| (plan["pools"][0]["step"]["action"].clone(), plan["pools"][0]["gates"][0]["until"].clone());
    for (shift, told) in [("+1d", "ahead of the API server's"), ("-1d", "behind the API server's")] {
        let mut command = Command::new("faketime");
        command.args(["-f", shift, PROGRAM, "plan", "--cadence=2s", "-o", "json"]).env("KUBECONFIG", passes.plane.kubeconfig());
        let wrong = command.finish().await;
        assert_eq!(wrong.code, Some(0), "{shift}: {}", wrong.log);
        assert!(wrong.log.contains(told), "{shift}: {}", wrong.log);
        let wrong: Value = serde_json::from_str(&wrong.stdout).unwrap();
        assert_eq!(still(&right), still(&wrong), "{shift}");
        let apart = planned_at(&wrong) - planned_at(&right);
        assert!(apart.abs() < TimeDelta::hours(1), "{shift}: the plans are {apart} apart");
    }
}

async fn simulate_forecasts_the_cluster_and_writes_nothing(passes: &Passes) {
    let windows = json!([{"timezone": "UTC", "days": ["Wed", "Sat"], "start": "02:00", "end": "06:00"}]);
    let weekly = policy("web").with("maintenanceWindows", windows).with("ageThreshold", "auto");
    passes.apply(&[weekly.with("surge.cooldownAfter", "1h")]).await;
    let versions = async || passes.kubectl("get nodepools,nodeclaims,rotationpolicies,leases -A -o name").await;
    let before = versions().await;
    // Until the nodes are half as old as their pool, the forecast would remark on their youth.
    let from = to_annotation(now() + TimeDelta::hours(1));
    let told = passes.told_as_json(&format!("simulate --from-cluster --from {from} --days 15")).await;
    let [web] = told["pools"].as_array().unwrap().as_slice() else { panic!("{told:#}") };
    assert_has(web, json!({"name": "web", "policy": "web", "nodes": 2}));
    assert_eq!((&web["forcedWithout"], &web["with"]["expired"]), (&json!(2), &json!(0)), "{web:#}");
    assert!(web["outcomes"]["success"].as_u64().unwrap() >= 2, "{web:#}");
    let [times, pod_start] = told["assumed"].as_array().unwrap().as_slice() else { panic!("nothing else is made up: {told:#}") };
    assert!(times.as_str().unwrap().starts_with("a new node is Ready after"), "{times}");
    assert!(pod_start.as_str().unwrap().starts_with("a moved Pod is Ready after"), "{pod_start}");
    assert_eq!(versions().await, before);
}

/// The pool `held` drains, and `stuck` has two nodes. Its new node is never Ready.
pub async fn only_a_pending_rotation_can_be_aborted(passes: &Passes) {
    passes.plane.hold_new_nodes().unwrap();
    passes.apply(&[policy("stuck")]).await;
    passes.until("a rotation is pending", async || passes.anchor("stuck").await.is_some()).await;
    passes.idle(2).await;
    let stuck = &passes.told_as_json("status").await["inFlight"][1];
    assert_has(stuck, json!({"pool": "stuck", "state": "pending", "attempt": 1}));
    assert!(!stuck["waitingFor"].as_str().unwrap().is_empty() && stuck["until"].is_string(), "{stuck:#}");

    let refused = passes.operator("abort held --yes").await;
    assert_eq!(refused.code, Some(1), "{}", refused.log);
    assert!(refused.log.contains("which can't be aborted"), "{}", refused.log);

    passes.operator("freeze stuck --for 1h --yes").await.succeeded();
    let unasked = passes.operator("abort stuck").await;
    assert_eq!(unasked.code, Some(2), "{}", unasked.log);
    let (aborted, passed) = futures::join!(passes.operator("abort stuck --yes"), passes.pass());
    assert_eq!((aborted.code, passed.code), (Some(0), Some(0)), "{}\n{}", aborted.log, passed.log);
    assert_eq!(passes.totals("stuck").await["failure"], 1);
    passes.idle(2).await;
    assert_eq!(passes.anchor("stuck").await, None, "a frozen pool starts nothing");
    assert_eq!(passes.count("RotationFailed").await, 1);

    let thawed = passes.operator("unfreeze stuck --yes").await;
    assert_eq!((thawed.code, passes.pool_annotation("stuck", "freeze").await), (Some(0), None), "{}", thawed.log);
    let plan = passes.told_as_json("plan stuck").await;
    let last = plan["pools"][0]["candidates"].as_array().unwrap().last().unwrap()["node"].as_str().unwrap().to_owned();
    passes.operator(&format!("rotate {last} --yes")).await.succeeded();
    let plan = passes.told_as_json("plan stuck").await;
    let first = &plan["pools"][0]["candidates"][0];
    assert_has(first, json!({"node": last, "askedFor": true}));
}
