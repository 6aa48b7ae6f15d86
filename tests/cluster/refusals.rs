//! Refusals before anything happens: the API server refuses wrong policies, and passes refuse to start without their
//! APIs and rights.

use serde_json::{Value, json};

use crate::{
    admission::{forbid, rule},
    delivery::kustomizations::without_karpenter,
    passes::{NAMESPACE, Passes},
    placeholder,
    policy::{POLICIES, With, once, policy},
    pools::{fill, pool},
    shell::{Finish, Pass, program},
};

/// A field below `spec`, a wrong value, and a part of the API server's answer.
fn bad_fields() -> Vec<(&'static str, Value, &'static str)> {
    let window = |field: &str, value: Value| {
        let mut window = json!({"timezone": "UTC", "days": ["Sat"], "start": "02:00", "end": "06:00"});
        window[field] = value;
        json!([window])
    };
    let windows = "maintenanceWindows";
    vec![
        ("nodePoolSelector", Value::Null, "spec.nodePoolSelector: Required value"),
        ("nodePoolSelector", json!({"matchExpressions": [{"key": "a", "operator": "In"}]}), "In and NotIn need at least one value"),
        ("nodePoolSelector", json!({"matchExpressions": [{"key": "a", "operator": "Near"}]}), "supported values"),
        (windows, Value::Null, "spec.maintenanceWindows: Required value"),
        (windows, json!([]), "spec.maintenanceWindows in body should have at least 1 items"),
        (windows, window("timezone", Value::Null), "spec.maintenanceWindows[0].timezone: Required value"),
        (windows, window("timezone", json!("+02:00")), "must be an IANA time zone"),
        (windows, window("days", Value::Null), "spec.maintenanceWindows[0].days: Required value"),
        (windows, window("days", json!([])), "spec.maintenanceWindows[0].days"),
        (windows, window("days", json!(["Funday"])), "list the days"),
        (windows, window("days", json!(["Mon-"])), "list the days"),
        ("maxAge", json!("0d"), "must be longer than 0"),
        (windows, window("start", json!("2:00")), "must be \"HH:MM\" with two digits each, from \"00:00\" to \"23:59\""),
        (windows, window("start", json!("24:00")), "must be \"HH:MM\" with two digits each, from \"00:00\" to \"23:59\""),
        (windows, window("end", json!("24:01")), "must be \"HH:MM\" with two digits each, from \"00:00\" to \"24:00\""),
        (windows, window("end", json!("02:00")), "end must differ from start"),
        ("ageThreshold", json!("2w"), "must be auto, or a duration in days, hours, minutes and seconds"),
        ("ageThreshold", json!(240), "spec.ageThreshold"),
        ("minRotationChances", json!(0), "spec.minRotationChances in body should be greater than or equal to 1"),
        ("surge.maxUnavailable", json!(2), "must be 1"),
        ("surge.readyTimeout", json!("0s"), "must be longer than 0"),
        ("surge.readyTimeout", json!("1,5h"), "must be a duration in days, hours, minutes and seconds"),
        ("surge.retryBackoff", json!("0h0m"), "must be longer than 0"),
        ("surge.cooldownAfter", json!("1w"), "must be a duration in days, hours, minutes and seconds"),
        ("surge.failurePause", json!("-1m"), "must be a duration in days, hours, minutes and seconds"),
        ("surge.drainTimeout", json!("soon"), "must be a duration in days, hours, minutes and seconds"),
        (
            "surge.matchNodeRequirements",
            json!({"required": ["kubernetes.io/hostname"]}),
            "no replacement node can have the same kubernetes.io/hostname",
        ),
        ("surge.forcefulFallback", json!({"enabled": "yes"}), "spec.surge.forcefulFallback.enabled"),
        ("prePull.enabled", json!(true), "must be false"),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_policies_and_incomplete_clusters_are_refused_with_a_helpful_message() {
    let passes = without_karpenter().await;
    let plane = &passes.plane;
    passes.wait_for("policies are served", async || plane.admits(POLICIES, &policy("good")).await.is_ok()).await;
    let mut wrong = Vec::new();
    for (field, value, expected) in bad_fields() {
        let answer = plane.admits(POLICIES, &policy("bad").with(field, value.clone())).await;
        let answer = answer.map_or_else(|error| error.0, |_| "accepted".into());
        if !answer.contains(expected) {
            wrong.push(format!("{field}: {value}: {answer}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    passes.apply(&[policy("good")]).await;

    let pass = passes.pass().await;
    refuses(&pass, &["nodepools.karpenter.sh/v1", "is Karpenter v1 installed?"]);

    let nobody = plane.kubeconfig_for("default", "default").await.unwrap();
    let words = "User \"system:serviceaccount:default:default\" cannot list resource \"nodepools\" in API group \"karpenter.sh\"";
    refuses(&program(&nobody, "run").finish().await, &["no permission to list nodepools.karpenter.sh/v1", words]);

    assert_eq!(passes.status("good").await, Value::Null, "no pass wrote a status");

    passes
        .wait_for("Pods can be created", async || {
            plane.read(&format!("/api/v1/namespaces/{NAMESPACE}/serviceaccounts/default")).await.is_ok()
        })
        .await;
    placeholder::long_names_are_labels(plane).await;
    placeholder::hugepages_and_devices_need_their_limits(plane).await;
}

fn refuses(pass: &Pass, words: &[&str]) {
    assert_eq!(pass.code, Some(3), "{}", pass.log);
    let said = format!("{}{}", pass.log, pass.stdout).replace("\\\"", "\"");
    for words in words {
        assert!(said.contains(words), "{words}: {said}");
    }
}

/// AKS Automatic has such an admission policy.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_node_is_replaced_although_labels_and_taints_of_nodes_must_stay() {
    let passes = Passes::quick().await;
    let stay = "object.metadata.labels == oldObject.metadata.labels && object.spec.?taints == oldObject.spec.?taints";
    passes.apply(&forbid("nodes", rule("UPDATE", "", "nodes"), stay)).await;
    fill(&passes.plane, &pool("web"), 1, 5).await;
    passes.apply(&[once("web")]).await;
    passes.until_totals(&[("web", json!({"success": 1}))]).await;
    assert_eq!(passes.leftovers().await, [""; 0]);
    assert_eq!(passes.count("SurgeRefused").await + passes.count("CleanupRefused").await, 0);
    assert!(passes.requests().iter().any(|request| request.code == 422), "nothing was refused");

    fill(&passes.plane, &pool("wide"), 4, 5).await;
    passes.apply(&[once("wide")]).await;
    let ran = passes.until("a node is replaced", async || passes.totals("wide").await["success"] == 1).await;
    let patches = Vec::from_iter(passes.requests().into_iter().filter(|request| request.verb == "patch" && request.resource == "nodes"));
    // The old and the new Node are also cordoned or protected, which is accepted without the label.
    let is_in_rotation = |node: &str| patches.iter().any(|patch| patch.name == node && patch.code == 200);
    let taints = patches.iter().filter(|patch| !is_in_rotation(&patch.name)).count();
    assert!((1..=ran.len()).contains(&taints), "{taints} rejected taints in {} passes", ran.len());
}
