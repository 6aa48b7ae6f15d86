//! The gate `pauseWhile` with a real Prometheus.

use control_plane::{Prometheus, Workload};
use serde_json::json;

use crate::{
    chronicle::Chronicle,
    passes::Passes,
    policy::{With, by_placeholder, replacing_drifted},
    pools::{is_deleting, large, name, pool, with_drift_budget},
    shell::Finish,
};

const RULES: &str = "groups: [{name: test, rules: [{alert: Outage, expr: vector(1), labels: {severity: critical}}]}]";
const FIRING: &str = r#"ALERTS{severity="critical",alertstate="firing",alertname!~"Noderotation.*"}"#;
const SILENT: &str = r#"ALERTS{severity="page",alertstate="firing"}"#;
const POOLS: [&str; 2] = ["requested", "drift"];

async fn pause_while(passes: &Passes, query: &str) {
    let policies = [by_placeholder("requested"), replacing_drifted("drift")];
    passes.apply(&policies.map(|policy| policy.with("pauseWhile", query))).await;
}

/// A pass, and `plan` and `status` after it, show the gate.
async fn assert_closed(passes: &Passes, gate: &str, words: &str) {
    let pass = passes.good_pass().await;
    for name in POOLS {
        let summary = pass.summary(name).to_string();
        assert!(summary.contains(&format!("no rotation can start ({gate})")) && summary.contains(words), "{summary}");
    }
    let plan = passes.told_as_json("plan requested").await;
    assert_eq!(plan["pools"][0]["gates"][0]["code"], gate);
    let status = passes.told_as_json("status").await;
    assert!(status["notes"].to_string().contains(words), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn nothing_starts_until_prometheus_answers_without_a_result() {
    let mut prometheus = Prometheus::alone(RULES).await.unwrap();
    let passes = Passes::quick().await.with(&["--prometheus", &prometheus.url(), "--log-format=json"]);
    futures::future::join_all(POOLS.map(async |name| passes.launch(&with_drift_budget(pool(name)), &large(name, 1)).await)).await;
    passes.wait_for("the alert fires", async || prometheus.query(FIRING).await.is_ok_and(|series| series.len() == 1)).await;
    let chronicle = Chronicle::begin(&passes.plane);
    pause_while(&passes, FIRING).await;
    passes.request("-l karpenter.sh/nodepool!=drift").await;
    assert!(passes.says("plan requested").await.contains("pauseWhile was not evaluated"));

    // A pass only evaluates the query for a NodePool with a due node.
    passes.install(&with_drift_budget(pool("drift")).expire_after("600h")).await;
    passes.wait_for_karpenter().await;
    assert_closed(&passes, "paused", "finds 1 series (Outage)").await;
    assert_eq!(passes.count("PausedByQuery").await, 2);

    pause_while(&passes, "ALERTS{").await;
    assert_closed(&passes, "query-failed", "parse error").await;
    assert_eq!(passes.count("QueryFailed").await, 2);
    pause_while(&passes, "0").await;
    assert_closed(&passes, "query-failed", "it must select series").await;

    pause_while(&passes, SILENT).await;
    prometheus.stall().unwrap();
    assert_closed(&passes, "query-failed", "timed out after").await;
    prometheus.stop();
    assert_closed(&passes, "query-failed", "Connection refused").await;
    let without_address = passes.with_its_rights("run --metrics-file -").finish().await.succeeded().said();
    assert!(without_address.contains("no Prometheus address is configured"), "{without_address}");
    assert!(without_address.contains(r#"noderotation_needs_repair{nodepool="drift"} 1"#), "{without_address}");
    let history = chronicle.history().await;
    assert_eq!(POOLS.map(|name| history.claims(name).len()), [1; 2]);

    prometheus.restart().await.unwrap();
    passes.good_pass().await;
    assert!(passes.says("plan drift").await.contains("pauseWhile has no result"));
    assert!(passes.says("status").await.contains("pauseWhile queries returned no series"));
    passes.until_totals(&POOLS.map(|name| (name, json!({"success": 1})))).await;
    passes.assert_rights_sufficed();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_node_that_cannot_be_replaced_lifts_the_pause_for_no_other() {
    let prometheus = Prometheus::alone(RULES).await.unwrap();
    let passes = Passes::quick().await.with(&["--prometheus", &prometheus.url()]);
    let pool = |life| pool("web").expire_after(life).termination_grace_period("24h").budget("0");
    passes.launch(&pool("720h"), &large("web", 2).without_budget()).await;
    let with_time = passes.claims("web").await;
    passes.install(&pool("10m")).await;
    passes.deploy(&large("web", 3).without_budget()).await;
    passes.plane.wait_for_claims("web", 3, "Initialized").await.unwrap();
    let near_its_end = passes.claims("web").await.iter().map(name).find(|new| with_time.iter().all(|old| name(old) != *new)).unwrap();
    passes.kubectl(&format!("label node {} only=here", passes.node(&near_its_end).await)).await;
    let pinned = Workload::new("pinned", "web").without_budget().pod_spec("nodeSelector", json!({"only": "here"}));
    passes.deploy(&pinned).await;
    passes.plane.wait_for_pods(&pinned).await.unwrap();
    passes.install(&pool("700h")).await;
    passes.plane.wait_for_claims("web", 3, "Drifted").await.unwrap();
    passes.wait_for("the alert fires", async || prometheus.query(FIRING).await.is_ok_and(|series| series.len() == 1)).await;

    // The node near its end is tried first. The others have their turn when that attempt has failed.
    let impatient = by_placeholder("web").with("surge.readyTimeout", "20s").with("surge.retryBackoff", "5m");
    passes.apply(&[impatient.with("replaceDrifted", true).with("pauseWhile", FIRING)]).await;
    for _ in 0..2 {
        passes.wait_for_karpenter().await;
    }
    for claim in with_time.iter().map(name) {
        assert!(passes.claim(&claim).await.is_some_and(|claim| !is_deleting(&claim)), "{claim} went in the incident");
    }
    assert!(passes.count("PausedByQuery").await > 0);
}
