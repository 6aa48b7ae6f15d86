//! `replaceDrifted` on real Karpenter. `make verify` runs it on the oldest version, too.

use chrono::TimeDelta;
use control_plane::{INSTANCE_TYPE, Pool, has_condition};
use noderotation_core::api::time::to_annotation;
use serde_json::{Value, json};

use crate::{
    chronicle::Chronicle,
    passes::Passes,
    policy::{With, by_placeholder, ending, minute_after, now, replacing_drifted},
    pools::{large, name, pool, with_drift_budget},
};

async fn drifted(passes: &Passes, pool: &str) -> usize {
    passes.claims(pool).await.iter().filter(|claim| has_condition(claim, "Drifted")).count()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_new_template_is_applied_in_the_window() {
    let passes = Passes::quick().await;
    let (web, control) = (with_drift_budget(pool("web")), pool("control").budget("100%"));
    let [of_web, of_control] = ["web", "control"].map(|name| large(name, 3));
    tokio::join!(passes.launch(&web, &of_web), passes.launch(&control, &of_control));
    let later = now() + TimeDelta::hours(5);
    passes.apply(&[replacing_drifted("web"), by_placeholder("control")].map(|policy| ending(policy, later))).await;
    let chronicle = Chronicle::begin(&passes.plane);
    for pool in [web, control] {
        passes.install(&pool.expire_after("600h")).await;
    }
    let has_new_template = |claim: &Value| claim["spec"]["expireAfter"].as_str().unwrap().starts_with("600h");
    let is_new = async |pool| passes.claims(pool).await.iter().all(has_new_template);
    passes.until("the control is replaced", async || is_new("control").await).await;
    assert_eq!((chronicle.history().await.claims("web").len(), drifted(&passes, "web").await), (3, 3));
    let status = passes.says("status").await;
    assert!(status.contains("0 of 3 nodes are up to date"), "{status}");
    assert!(passes.says("run --metrics-file -").await.contains(r#"_due_by_drift{nodepool="web"} 3"#));

    passes.apply(&[ending(replacing_drifted("web"), minute_after(1800))]).await;
    passes.until_totals(&[("web", json!({"success": 3}))]).await;
    assert_eq!(
        (is_new("web").await, drifted(&passes, "web").await, passes.told("RotationStarted", "reason: drift").await.len()),
        (true, 0, 3)
    );
    passes.assert_rights_sufficed();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn nodes_that_are_drifted_from_birth_stop_after_the_second() {
    let passes = Passes::quick().await;
    passes.launch(&with_drift_budget(pool("web")), &large("web", 4)).await;
    let chronicle = Chronicle::begin(&passes.plane);
    let spoil = async || {
        // A NodeClaim may go meanwhile.
        let _ = passes.plane.run_kubectl(&["annotate", "nodeclaims", "--all", "--overwrite", "karpenter.sh/nodepool-hash=1"], "").await;
    };
    spoil().await;
    passes.plane.wait_for_claims("web", 4, "Drifted").await.unwrap();
    passes.apply(&[replacing_drifted("web")]).await;
    let has_stopped = async || {
        spoil().await;
        passes.count("EndlessDrift").await > 0 && passes.anchor("web").await.is_none()
    };
    passes.until("it stops", has_stopped).await;
    passes.keep_running(10).await;
    let (new_nodes, replaced) = (chronicle.history().await.claims("web").len() - 4, passes.count("RotationCompleted").await);
    assert!(new_nodes == 2 && replaced <= 2 && passes.anchor("web").await.is_none(), "{new_nodes} new nodes for {replaced} old ones");
    assert!(passes.says("status").await.contains("two new nodes in a row also drifted"));
    assert!(passes.says("run --metrics-file -").await.contains(r#"noderotation_drift_endless{nodepool="web"} 1"#));

    passes.apply(&[replacing_drifted("web").with("ageThreshold", "1s")]).await;
    passes.until("a node is replaced for its age", async || passes.count("RotationCompleted").await > replaced).await;
}

/// The old node is on-demand, and the pool allows only spot now. A protected Pod holds the other pool's node.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_placeholder_follows_new_requirements_and_a_held_node_is_reported() {
    let passes = Passes::quick().await;
    let in_git = |name| with_drift_budget(Pool::new(name).label("rotate", name));
    passes.launch(&in_git("web"), &large("web", 2)).await;
    passes.launch(&in_git("held"), &large("held", 1).pod_annotation("karpenter.sh/do-not-disrupt", "true")).await;
    let spot = json!([
        {"key": "node.kubernetes.io/instance-type", "operator": "In", "values": [INSTANCE_TYPE]},
        {"key": "karpenter.sh/capacity-type", "operator": "In", "values": ["spot"]},
    ]);
    for name in ["web", "held"] {
        passes.install(&in_git(name).node_spec("requirements", spot.clone())).await;
    }
    passes.apply(&["web", "held"].map(replacing_drifted)).await;
    passes.until_totals(&[("web", json!({"success": 2}))]).await;
    assert_eq!((drifted(&passes, "web").await, drifted(&passes, "held").await), (0, 1));

    assert_eq!(passes.told_as_json("plan web").await["pools"][0]["drift"], "by-placeholder");

    let claim = passes.claims("held").await.remove(0);
    let place = claim["status"]["conditions"].as_array().unwrap().iter().position(|condition| condition["type"] == "Drifted").unwrap();
    let earlier = to_annotation(now() - TimeDelta::days(3));
    let patch = json!([{"op": "replace", "path": format!("/status/conditions/{place}/lastTransitionTime"), "value": earlier}]);
    passes.kubectl(&format!("patch nodeclaim {} --subresource=status --type=json -p {patch}", name(&claim))).await;
    let seen = json!({"drifted": 1, "movedAt": earlier});
    passes.kubectl(&format!("annotate nodepool held --overwrite noderotation.io/drift-progress={seen}")).await;
    assert!(passes.says("run --metrics-file -").await.contains(r#"noderotation_drift_stalled{nodepool="held"} 1"#));
    let told = passes.told_once("DriftStalled", &name(&claim)).await;
    assert!(told.contains("Pod default/held-") && told.contains("do-not-disrupt"), "{told}");
    assert!(passes.says("status").await.contains("has not been replaced"));
}

/// A foreign hash on every NodeClaim stands for a new image.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_second_ami_during_a_rollout_is_no_endless_drift() {
    let passes = Passes::quick().await;
    passes.launch(&with_drift_budget(pool("web")), &large("web", 4)).await;
    for (hash, successes) in [("1", 2), ("2", 6)] {
        passes.apply(&[replacing_drifted("web").with("suspend", true)]).await;
        passes.idle(1).await;
        passes.kubectl(&format!("annotate nodeclaims --all --overwrite karpenter.sh/nodepool-hash={hash}")).await;
        passes.apply(&[replacing_drifted("web")]).await;
        passes.until("nodes are replaced", async || passes.totals("web").await["success"].as_u64() >= Some(successes)).await;
    }
    passes.until("no node is drifted", async || drifted(&passes, "web").await == 0).await;
    assert_eq!(passes.count("EndlessDrift").await, 0);
}
