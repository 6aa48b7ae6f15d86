//! Rollouts by Namespace label that can't happen, on real Karpenter. Each case has a Namespace, a NodePool of one node, a
//! policy and a Deployment, all of the same name.

use chrono::TimeDelta;

use super::*;
use crate::{
    admission::rule,
    missed_passes::{READY_TIMEOUT, miss_passes},
    policy::{ending, now},
};

/// How a case opts in to rollouts.
#[derive(Clone, Copy, PartialEq)]
enum OptIn {
    Label,
    Annotation,
    None,
}

async fn launch(passes: &Passes, case: &str, opt_in: OptIn) {
    let labels = if opt_in == OptIn::Label { json!({keys::MOVE: keys::BY_ROLLOUT}) } else { json!({}) };
    let workload = if opt_in == OptIn::Annotation { single(case, case) } else { Workload::new(case, case).without_budget() };
    let mut deployment = workload.objects().remove(0);
    deployment["metadata"]["namespace"] = json!(case);
    passes.install(&pool(case)).await;
    passes.apply(&[json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": case, "labels": labels}})]).await;
    passes.apply(&[deployment]).await;
    passes.kubectl(&format!("-n {case} rollout status deployment {case}")).await;
}

async fn start_with(cases: &[(&str, OptIn)], pod_ready_delay: Duration) -> Passes {
    let passes = start(Options { pod_ready_delay, ..Options::default() }).await;
    join_all(cases.iter().map(|(case, opt_in)| launch(&passes, case, *opt_in))).await;
    passes
}

async fn rotate(passes: &Passes, cases: &[(&str, OptIn)]) {
    let policy = |case| by_placeholder(case).with("surge.readyTimeout", "60s").with("surge.retryBackoff", "1s");
    passes.apply(&Vec::from_iter(cases.iter().map(|(case, _)| policy(case)))).await;
    passes.request("--all").await;
}

async fn stamp_of(passes: &Passes, case: &str) -> Option<String> {
    let deployment = passes.read(&format!("/apis/apps/v1/namespaces/{case}/deployments/{case}")).await;
    deployment["spec"]["template"]["metadata"]["annotations"][keys::MOVED_AT].as_str().map(str::to_owned)
}

/// Returns the messages of the Normal Events `RolloutAbandoned` that the owner sees.
async fn why_abandoned(passes: &Passes, case: &str) -> String {
    let events = passes.items(&format!("/apis/events.k8s.io/v1/namespaces/{case}/events?fieldSelector=reason=RolloutAbandoned")).await;
    events.iter().filter(|event| event["type"] == "Normal").filter_map(|event| event["note"].as_str()).collect()
}

async fn needs_you(passes: &Passes) -> Vec<String> {
    let status = passes.told_as_json("status --rollouts").await;
    status["needsYou"].as_array().unwrap().iter().map(|need| format!("{}: {}", need["pool"], need["message"])).collect()
}

async fn until_replaced_without_a_failure(passes: &Passes, cases: &[&str]) {
    passes.until_totals(&Vec::from_iter(cases.iter().map(|case| (*case, json!({"success": 1}))))).await;
}

/// The EKS CloudWatch add-on has such a webhook. Our own admission policy then rejects the write.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_webhook_that_adds_to_the_template_holds_only_a_deployment_with_the_annotation() {
    let cases = [("labeled", OptIn::Label), ("unlabeled", OptIn::None), ("annotated", OptIn::Annotation)];
    let passes = start_with(&cases, Duration::ZERO).await;
    let inject = "[JSONPatch{op: 'add', path: '/spec/template/metadata/annotations/injected', value: 'true'}]";
    let mut webhook = mutate("inject", "", "object.spec.template != oldObject.spec.template", inject);
    webhook[0]["spec"]["matchConstraints"]["resourceRules"] = json!([rule("UPDATE", "apps", "deployments")]);
    passes.apply(&webhook).await;
    let probe = format!("-n labeled patch deployment labeled --type=merge --dry-run=server -o json --patch={}", stamp());
    passes.wait_for("the webhook works", async || passes.kubectl(&probe).await.contains("injected")).await;

    rotate(&passes, &cases).await;
    until_replaced_without_a_failure(&passes, &["labeled", "unlabeled"]).await;

    assert!(why_abandoned(&passes, "labeled").await.contains("spec must not be changed"));
    assert_eq!(passes.outcomes("annotated").await, json!({}));
    let needs = needs_you(&passes).await;
    assert!(matches!(&needs[..], [need] if need.starts_with("\"annotated\"") && need.contains("spec must not be changed")), "{needs:?}");
    assert_eq!(passes.told_as_json("nodes annotated --rollouts").await["nodes"][0]["obstacle"], "held");
}

/// Argo CD reverts the write like this if it self-heals a chart that renders an empty `annotations:`.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_reverted_write_fails_only_the_attempt_on_a_deployment_with_the_annotation() {
    let cases = [("labeled", OptIn::Label), ("untouched", OptIn::Label), ("unlabeled", OptIn::None), ("annotated", OptIn::Annotation)];
    let passes = start_with(&cases, Duration::from_secs(12)).await;
    rotate(&passes, &cases).await;
    let revert = json!({"spec": {"template": {"metadata": {"annotations": {keys::MOVED_AT: null}}}}});
    let self_heal = async || {
        for case in ["labeled", "annotated"] {
            if stamp_of(&passes, case).await.is_some() {
                passes.kubectl(&format!("-n {case} patch deployment {case} --type=merge --patch={revert}")).await;
            }
        }
        passes.totals("labeled").await["success"] == 1 && passes.totals("annotated").await["failure"] == 1
    };
    passes.until("both attempts have ended", self_heal).await;
    until_replaced_without_a_failure(&passes, &["labeled", "untouched", "unlabeled"]).await;

    assert!(why_abandoned(&passes, "labeled").await.contains("a tool reverts the annotation"));
    assert_eq!((why_abandoned(&passes, "untouched").await.as_str(), stamp_of(&passes, "untouched").await.is_some()), ("", true));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_rollout_that_is_reverted_while_no_pass_runs_leads_to_no_eviction_after_the_window() {
    let passes = start_with(&[("labeled", OptIn::Label)], Duration::from_secs(12)).await;
    let old = passes.only_claim("labeled").await;
    let policy = by_placeholder("labeled").with("surge.readyTimeout", READY_TIMEOUT);
    passes.restart(policy.clone()).await;
    passes.until("the rollout has begun", async || stamp_of(&passes, "labeled").await.is_some()).await;
    let revert = json!({"spec": {"template": {"metadata": {"annotations": {keys::MOVED_AT: null}}}}});
    passes.kubectl(&format!("-n labeled patch deployment labeled --type=merge --patch={revert}")).await;
    passes.apply(&[ending(policy, now() + TimeDelta::hours(5))]).await;
    miss_passes().await;

    passes.wait_for_karpenter().await;
    assert!(passes.claim(&old).await.is_some_and(|claim| claim["metadata"]["deletionTimestamp"].is_null()), "the node was drained");
    assert_eq!((passes.outcomes("labeled").await, passes.anchor("labeled").await), (json!({}), None));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_full_quota_or_a_forgotten_deploy_is_no_obstacle_but_a_lowered_quota_is() {
    let cases = [("full", OptIn::Label), ("unlabeled", OptIn::None), ("lowered", OptIn::Label), ("forgotten", OptIn::Label)];
    let passes = start_with(&cases, Duration::ZERO).await;
    for (case, pods) in [("full", 1), ("unlabeled", 1), ("lowered", 0)] {
        passes.kubectl(&format!("-n {case} create quota team --hard=pods={pods}")).await;
        passes.kubectl(&format!("-n {case} wait quota team --for=jsonpath={{.status.used.pods}}=1")).await;
    }
    let broken = json!({"spec": {"progressDeadlineSeconds": 2, "template": {"metadata": {"labels": {NEVER_READY_LABEL: "true"}}}}});
    passes.kubectl(&format!("-n forgotten patch deployment forgotten --type=merge --patch={broken}")).await;
    passes.kubectl("-n forgotten wait deployment forgotten --for=condition=Progressing=false").await;

    rotate(&passes, &cases).await;
    until_replaced_without_a_failure(&passes, &["full", "unlabeled", "forgotten"]).await;
    passes.until_totals(&[("lowered", json!({"failure": 1}))]).await;

    assert!(why_abandoned(&passes, "full").await.contains("exceeded quota: team"));
    assert!(why_abandoned(&passes, "forgotten").await.contains("progress deadline"));
    assert_eq!(stamp_of(&passes, "full").await, None);
    for case in ["full", "lowered"] {
        passes.kubectl(&format!("-n {case} rollout status deployment {case} --timeout=2m")).await;
    }
    passes.assert_rights_sufficed();
}

/// No new Pod becomes Ready, like one that waits to become the leader.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_new_pod_that_is_not_ready_holds_the_node_until_one_of_the_offered_remedies_is_applied() {
    let cases = [("evict", OptIn::Label), ("recreate", OptIn::Label), ("relabeled", OptIn::Label), ("unlabeled", OptIn::None)];
    let held = ["evict", "recreate", "relabeled"];
    let passes = start_with(&cases, Duration::ZERO).await;
    crate::recovery::spoil_new_pods_if(&passes, &format!("request.namespace != '{NAMESPACE}'")).await;
    rotate(&passes, &cases).await;
    passes.until_totals(&held.map(|case| (case, json!({"failure": 1})))).await;
    until_replaced_without_a_failure(&passes, &["unlabeled"]).await;
    passes.idle(2).await;
    let (needs, wide) = (needs_you(&passes).await, passes.says("status --rollouts -o wide").await);
    assert_eq!(needs.iter().filter(|need| need.contains("produced no Ready Pod")).count(), held.len(), "{needs:?}");
    for case in held {
        let offers = |line: &str| ["move: evict", "Recreate", &format!("label namespace {case} ")].iter().all(|way| line.contains(way));
        assert!(wide.lines().any(offers) && passes.anchor(case).await.is_none(), "{case}: {wide}");
    }

    let evict = json!({"spec": {"template": {"metadata": {"annotations": {keys::MOVE: keys::BY_EVICTION}}}}});
    let recreate = json!({"spec": {"strategy": {"type": "Recreate", "rollingUpdate": null}}});
    passes.kubectl(&format!("-n evict patch deployment evict --type=merge --patch={evict}")).await;
    passes.kubectl(&format!("-n recreate patch deployment recreate --type=merge --patch={recreate}")).await;
    passes.kubectl("label namespace relabeled noderotation.io/move-").await;
    passes.good_pass().await;
    for case in held {
        assert!(passes.anchor(case).await.is_some(), "{case}");
    }
    passes.until_totals(&held.map(|case| (case, json!({"success": 1, "failure": 1})))).await;
}
