//! The forecast for CI nodes, which always run a protected Job.

use super::*;

fn runner(node: i32) -> Value {
    let started = "2026-11-30T23:42:00Z";
    json!({
        "apiVersion": "v1", "kind": "Pod", "status": {"phase": "Running", "startTime": started},
        "metadata": {
            "name": format!("build-{node}"), "namespace": "ci", "creationTimestamp": started, "annotations": {"karpenter.sh/do-not-disrupt": "true"},
            "ownerReferences": [{"apiVersion": "batch/v1", "kind": "Job", "name": format!("build-{node}"), "uid": node.to_string(), "controller": true}],
        },
        "spec": {"nodeName": format!("ci-{node}"), "restartPolicy": "Never", "containers": [{"name": "c", "resources": {"requests": {"cpu": "1"}}}]},
    })
}

#[test]
fn busy_nodes_get_a_new_ami_within_four_nights_and_need_nobody() {
    for (expire_after, grace) in [("Never", None), ("336h", Some("24h"))] {
        let life = json!({"spec": {"template": {"spec": {"expireAfter": expire_after, "terminationGracePeriod": grace}}}});
        let answer = init(&[pool("ci", 6, 3, &life), (0..6).map(runner).collect()].concat(), NIGHTS);
        let text = report(&answer);
        assert!(!text.contains("held") && !text.contains("DriftStalled"), "{text}");

        let forecast = &answer.forecast;
        let is_old = |claim: &str| claim.len() == "ci-0".len();
        let gone = Vec::from_iter(forecast.timeline.iter().filter(|entry| entry.event == Event::Gone && is_old(&entry.claim)));
        let new_ami = answer.forecast.new_ami_at.unwrap();
        assert_eq!((gone.len(), forecast.pools[0].with.forced), (6, 0), "{text}");
        assert!(gone[5].at - new_ami < TimeDelta::days(4), "{:?} after {new_ami}", gone[5]);
    }
}
