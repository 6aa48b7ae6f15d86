//! `driftInWindows` on real Karpenter. `make verify` runs it on the oldest version, too.

use std::time::Duration;

use chrono::TimeDelta;
use control_plane::Workload;
use serde_json::{Value, json};

use crate::{
    chronicle::Chronicle,
    marks::{by_placeholder, ending, start, wide},
    passes::Passes,
    policy::with,
    pools::{LIMIT, is, name, pool},
};

fn in_windows(name: &str) -> Value {
    with(by_placeholder(name), "driftInWindows", json!(true))
}

async fn fill(passes: &Passes, name: &str, nodes: u32) {
    passes.plane.deploy(&Workload::new(name, name).cpu("5").replicas(nodes)).await.unwrap();
}

async fn drifted(passes: &Passes, pool: &str) -> usize {
    passes.claims(pool).await.iter().filter(|claim| is(claim, "Drifted")).count()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_new_template_is_applied_in_the_window() {
    let passes = start().await;
    let plane = &passes.plane;
    // With `kubectl apply`, the API server credits its default budget to kubectl.
    let apply = async |life: &str| {
        let list = json!({"apiVersion": "v1", "kind": "List", "items": pool("web").expire_after(life).objects()});
        plane.run_kubectl(&["apply", "--validate=false", "-f", "-"], &list.to_string()).await.unwrap();
    };
    apply("720h").await;
    for pool in [wide(pool("control"), "Never"), wide(pool("owned"), "Never")] {
        plane.install(&pool).await.unwrap();
    }
    tokio::join!(fill(&passes, "web", 6), fill(&passes, "control", 6));
    let later = passes.server_time().await + TimeDelta::hours(5);
    plane
        .apply_objects(&[in_windows("web"), by_placeholder("control"), in_windows("owned")].map(|policy| ending(policy, later)))
        .await
        .unwrap();
    passes.idle(1).await;
    let chronicle = Chronicle::begin(plane);
    apply("600h").await;
    plane.install(&wide(pool("control").expire_after("600h"), "Never")).await.unwrap();
    let is_new =
        async |pool| passes.claims(pool).await.iter().all(|claim| claim["spec"]["expireAfter"].as_str().unwrap().starts_with("600h"));
    passes.until("the control is replaced", LIMIT, async |_| is_new("control").await).await;
    assert_eq!((chronicle.history().await.claims("web").len(), drifted(&passes, "web").await), (6, 6));
    let status = passes.says("status").await;
    assert!(status.contains("6 due by drift") && status.contains("the field manager control-plane owns"), "{status}");
    let metrics = passes.says("run --metrics-file -").await;
    assert!(metrics.contains(r#"_drift_not_held{nodepool="owned"} 1"#) && metrics.contains(r#"_due_by_drift{nodepool="web"} 6"#));
    assert_eq!(passes.pool("owned").await["spec"]["disruption"]["budgets"], json!([{"nodes": "100%"}]));

    plane.apply_objects(&[ending(in_windows("web"), passes.minute_after(1800).await)]).await.unwrap();
    passes.until_totals(&[("web", json!({"success": 6}))]).await;
    assert_eq!(
        (is_new("web").await, drifted(&passes, "web").await, passes.told("RotationStarted", "reason: drift").await.len()),
        (true, 0, 6)
    );

    // Passes stop inside the window.
    let end = passes.minute_after(10).await;
    plane.apply_objects(&[ending(in_windows("web"), end)]).await.unwrap();
    passes.idle(1).await;
    assert_eq!(passes.pool("web").await["spec"]["disruption"]["budgets"][1]["nodes"], "10%");
    tokio::time::sleep((end - passes.server_time().await).to_std().unwrap_or_default()).await;
    apply("500h").await;
    tokio::time::sleep(Duration::from_secs(35)).await;
    assert_eq!((is_new("web").await, drifted(&passes, "web").await), (true, 6));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn nodes_that_are_drifted_from_birth_stop_after_the_second() {
    let passes = start().await;
    passes.plane.install(&pool("web")).await.unwrap();
    fill(&passes, "web", 4).await;
    let chronicle = Chronicle::begin(&passes.plane);
    let spoil = async || {
        // A NodeClaim may go meanwhile.
        let _ = passes.plane.run_kubectl(&["annotate", "nodeclaims", "--all", "--overwrite", "karpenter.sh/nodepool-hash=1"], "").await;
    };
    passes.plane.apply_objects(&[with(in_windows("web"), "suspend", json!(true))]).await.unwrap();
    passes.idle(1).await;
    spoil().await;
    passes.wait_for_karpenter().await;
    passes.plane.apply_objects(&[in_windows("web")]).await.unwrap();
    passes
        .until("it stops", LIMIT, async |_| {
            spoil().await;
            passes.count("EndlessDrift").await > 0
        })
        .await;
    passes.wait_for_karpenter().await;
    assert_eq!((chronicle.history().await.claims("web").len(), passes.outcomes("web").await), (6, json!({"success": 2})));
    assert!(passes.says("status").await.contains("two new nodes in a row drifted"));
    assert!(passes.says("run --metrics-file -").await.contains(r#"noderotation_drift_endless{nodepool="web"} 1"#));

    let oldest = passes.claims("web").await.into_iter().min_by_key(|claim| claim["metadata"]["creationTimestamp"].to_string()).unwrap();
    passes
        .plane
        .apply_objects(&[with(with(in_windows("web"), "ageThreshold", json!("1s")), "surge.cooldownAfter", json!("20s"))])
        .await
        .unwrap();
    passes.until("an ageing node goes", LIMIT, async |_| !passes.told("RotationCompleted", &name(&oldest)).await.is_empty()).await;
}
