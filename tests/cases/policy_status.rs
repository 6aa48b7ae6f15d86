//! The status that a pass writes on each RotationPolicy.

use serde_json::{Value, json};

use crate::{
    program::POLICY,
    reading::pool,
    server::{Reply, Server},
};

fn policy(name: &str, patch: Value) -> Value {
    let mut policy: Value = serde_yaml_ng::from_str(POLICY).unwrap();
    json_patch::merge(&mut policy, &json!({"metadata": {"name": name}, "spec": patch}));
    policy
}

fn status(server: &Server, policy: &str) -> Value {
    server.cluster.get(&format!("/apis/noderotation.io/v1alpha1/rotationpolicies/{policy}")).unwrap()["status"].take()
}

#[test]
fn the_reason_is_accepted_invalid_or_conflict_and_a_conflict_has_a_metric() {
    let selecting = |label: &str| json!({"nodePoolSelector": {"matchLabels": {"team": label}}});
    let labelled = |name: &str| {
        let mut pool = pool(name);
        pool["metadata"]["labels"] = json!({"team": name});
        pool
    };
    let mut invalid = policy("invalid", selecting("b"));
    invalid["spec"]["maintenanceWindows"][0]["timezone"] = json!("Mars/Olympus");
    let policies = [policy("good", selecting("a")), invalid, policy("one", selecting("c")), policy("other", selecting("c"))];
    let server = Server::healthy().with(["a", "b", "c"].map(labelled)).with(policies);

    let pass = server.run("run --metrics-file -");
    pass.prints("noderotation_policy_conflict{nodepool=\"a\"} 0\n").prints("noderotation_policy_conflict{nodepool=\"c\"} 1\n");
    let ready = ["good", "invalid", "one", "other"].map(|name| status(&server, name)["conditions"][0].take());
    let ready = ready.each_ref().map(|ready| ["type", "status", "reason"].map(|field| ready[field].as_str().unwrap()).join(" "));
    assert_eq!(ready, ["Ready True Accepted", "Ready False Invalid", "Ready False Conflict", "Ready False Conflict"]);
}

#[test]
fn a_policy_that_has_changed_meanwhile_does_not_fail_the_pass() {
    for (answer, code, exit) in [("409 Conflict", 409, 0), ("403 Forbidden", 403, 1)] {
        let body = json!({"kind": "Status", "status": "Failure", "message": "no", "reason": "", "code": code}).to_string();
        let server =
            Server::start(move |head, _| head.contains("/rotationpolicies/nights/status").then(|| Reply::Text(answer, body.clone())));
        let server = server.with([pool("web"), policy("nights", json!({}))]);
        server.run("run").exits(exit);
        assert!(server.heard("/rotationpolicies/nights/status") > 0);
    }
}

#[test]
fn a_policy_that_spells_out_its_defaults_is_accepted() {
    let surge = json!({
        "maxUnavailable": 1, "readyTimeout": "15m", "cooldownAfter": "10m", "retryBackoff": "30m", "forcefulFallback": {"enabled": false},
        "matchNodeRequirements": {"required": ["topology.kubernetes.io/zone", "kubernetes.io/arch", "karpenter.sh/capacity-type"], "preferred": []},
    });
    let window = json!({"timezone": "Asia/Tokyo", "days": ["Wed", "Sat"], "start": "02:00", "end": "06:00"});
    let spec = json!({
        "nodePoolSelector": {"matchLabels": {"workload": "api"}}, "ageThreshold": "auto", "minRotationChances": 2,
        "maintenanceWindows": [window], "surge": surge, "prePull": {"enabled": false},
    });
    let mut api = pool("api");
    api["metadata"]["labels"] = json!({"workload": "api"});
    let server = Server::healthy().with([api, policy("api", spec)]);
    server.run("run").exits(0);
    let status = status(&server, "api");
    assert_eq!((&status["conditions"][0]["reason"], &status["matchedNodePools"]), (&json!("Accepted"), &json!(1)));
}
