//! What the commands say during an incident.

use chrono::TimeDelta;
use noderotation::clock::wall;
use noderotation_core::api::time::{Time, to_annotation};
use serde_json::{Value, json};

use crate::{
    program::{POLICY, fed},
    reading::{POOLS, change, evening, fleet, governed, json_of},
    server::{LEASE, Reply, Server},
};

const CLAIMS: &str = "/apis/karpenter.sh/v1/nodeclaims";

fn now(server: &Server) -> Time {
    server.cluster.store(|store| store.now.unwrap())
}

fn ago(server: &Server, minutes: i64) -> String {
    to_annotation(now(server) - TimeDelta::minutes(minutes))
}

/// Returns a cluster whose window opens in eight hours. Commands only write if its clock agrees with theirs.
fn writable() -> Server {
    let server = governed(wall());
    let [start, end] = [8, 12].map(|hours| (now(&server) + TimeDelta::hours(hours)).format("%R").to_string());
    let windows = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": start, "end": end}]);
    change(&server, "/apis/noderotation.io/v1alpha1/rotationpolicies/nights", json!({"spec": {"maintenanceWindows": windows}}));
    server
}

/// Formats a time that many hours from now, as the screens do.
fn in_hours(server: &Server, hours: i64) -> String {
    (now(server) + TimeDelta::hours(hours)).format("%a %-d %b %R").to_string()
}

fn annotate(server: &Server, path: &str, annotations: Value) {
    change(server, path, json!({"metadata": {"annotations": annotations}}));
}

/// The requested drain of `db-1` began so many minutes ago. Its PDB allows nothing.
fn draining(server: Server, minutes: i64) -> Server {
    let at = ago(&server, minutes);
    let rotation = json!({"noderotation.io/active-rotation": "db-1", "noderotation.io/active-rotation-state": "draining", "noderotation.io/draining-at": at});
    annotate(&server, &format!("{POOLS}/db"), rotation);
    let annotations = json!({"noderotation.io/state": "draining", "noderotation.io/rotate-requested": ago(&server, minutes + 5)});
    change(&server, &format!("{CLAIMS}/db-1"), json!({"metadata": {"deletionTimestamp": at, "annotations": annotations}}));
    server
}

/// Adds a rotation of `web-1` that waits for its replacement.
fn with_waiting_rotation(server: Server) -> Server {
    annotate(&server, &format!("{POOLS}/web"), json!({"noderotation.io/active-rotation": "web-1"}));
    annotate(
        &server,
        &format!("{CLAIMS}/web-1"),
        json!({"noderotation.io/state": "pending", "noderotation.io/started-at": ago(&server, 2)}),
    );
    server
}

#[test]
fn a_drain_that_its_pdb_can_never_allow_is_reported_at_once_and_only_once() {
    for minutes in [1, 15, 90] {
        let server = draining(evening(), minutes);
        let status = server.run("status db --exit-code").exits(1).stdout;
        let end = if minutes < 60 { "Karpenter will force the drain at Fri 25 Dec 22:" } else { "terminationGracePeriod has passed" };
        for words in ["PodDisruptionBudget db allows no disruption", end, "Relax the PDB"] {
            assert_eq!(status.matches(words).count(), 1, "{words}: {status}");
            server.run("nodes ip-db-1").prints("its drain is blocked").prints(words);
        }
        let is_blocked = json_of(&server, "status db")["inFlight"][0]["blocked"].clone();
        assert_eq!(is_blocked, minutes > 10);
    }
}

#[test]
fn a_drain_whose_pdb_may_recover_is_not_reported_early() {
    let server = draining(evening(), 1);
    change(&server, "/apis/policy/v1/namespaces/shop/poddisruptionbudgets/db", json!({"status": {"expectedPods": 3}}));
    server.run("status db --exit-code").exits(0);
}

#[test]
fn a_request_is_shown_with_the_time_that_rotate_has_promised() {
    let server = writable();
    let opens = in_hours(&server, 8);
    let forced = in_hours(&server, 9);
    server.run("rotate ip-db-1 --yes").exits(0).logs(&format!("ip-db-1 will be replaced by force on {forced}"));
    server.run("status db").prints(&format!("A user has requested it, and it will be replaced by force on {forced}"));
    let day = opens.rsplit_once(' ').unwrap().0;
    server.run("plan db").prints(&format!("2 held nodes are drained by force, the first on {day}.")).prints("Waiting for the window: ");
    server.run("rotate ip-web-2 --yes").exits(0);
    server.run("status web").prints("Node ip-web-2 was requested by a user, and will be replaced on ");
}

#[test]
fn after_an_abort_the_request_is_named_and_its_forced_drain_is_a_warning() {
    let server = with_waiting_rotation(writable());
    for claim in ["web-1", "db-1"] {
        annotate(&server, &format!("{CLAIMS}/{claim}"), json!({"noderotation.io/rotate-requested": ago(&server, 9)}));
    }
    server.run("abort web --yes").exits(0).prints("To withdraw it, run `noderotation rotate web-1 --cancel`");

    let failed = json!({"noderotation.io/state": "failed", "noderotation.io/failed-at": ago(&server, 1)});
    annotate(&server, &format!("{CLAIMS}/db-1"), failed);
    let warnings = json_of(&server, "status db")["warnings"].to_string();
    assert!(warnings.contains("db-1 will be replaced by force") && warnings.contains("rotate ip-db-1 --cancel"), "{warnings}");
    server.run("status db").never_says("No action needed");

    annotate(&server, &format!("{CLAIMS}/db-2"), json!({"noderotation.io/rotate-requested": ago(&server, 9)}));
    server.run("status db").prints("Warning: db: Node ip-db-1 will be replaced by force").never_says("Warning: db: Node ip-db-2");
}

#[test]
fn an_emergency_stop_names_each_rotation_and_the_screens_show_its_reason() {
    let server = with_waiting_rotation(draining(writable(), 1));
    server
        .run("freeze --all --yes --reason 'checkout is down'")
        .exits(0)
        .prints("The rotation of NodeClaim db-1 (Node ip-db-1) is already draining, and continues.")
        .prints("The rotation of NodeClaim web-1 (Node ip-web-1) is paused. It stays cordoned")
        .prints("noderotation abort web")
        .never_says("noderotation abort db");
    assert_eq!(server.cluster.get(LEASE).unwrap()["metadata"]["annotations"]["noderotation.io/freeze"], "9999-12-31T23:59:59Z");

    let status = server.run("status web").prints("ip-web-1 has been cordoned since").stdout;
    assert!(status.starts_with("Action needed: All NodePools are frozen indefinitely (reason: checkout is down)."), "{status}");
    server.run("plan").prints("the drain of ip-web-1 is blocked (frozen)");
    let node = json_of(&server, "nodes web-1")["nodes"][0].take();
    assert_eq!((&node["fate"], &node["obstacle"]), (&json!("expires"), &json!("gate")), "{node}");

    server.run("run --metrics-file -").never_says("checkout");
    assert_eq!(server.bodies().iter().filter(|body| body.contains("checkout")).count(), 1);
    server.run("unfreeze --all --yes").exits(0);
    assert!(!server.cluster.get(LEASE).unwrap().to_string().contains("checkout"));
}

#[test]
fn an_emergency_stop_needs_no_list() {
    let failing = Server::start(|head, _| head.contains("karpenter.sh").then(|| Reply::Text("500 Internal Server Error", String::new())));
    let server = fleet(failing, wall());
    server.run("freeze --all --yes").exits(0).prints("All NodePools are frozen").prints("The cluster can't be read");
    let log = server.cluster.log();
    let position = |words: &str| log.iter().position(|request| request.contains(words));
    assert!(position("PATCH").unwrap() < position("karpenter.sh").unwrap(), "{log:#?}");
}

#[test]
fn a_reason_is_one_short_line_and_belongs_to_one_freeze() {
    let (server, web) = (writable(), format!("{POOLS}/web"));
    let reason = || json_of(&server, "status web")["freezes"][0]["reason"].take();
    server.run("freeze web --for 2h --yes --reason upgrade").exits(0);
    let status = server.run("status web").stdout;
    let after_summary = status.lines().filter(|line| !line.starts_with("Warning: ")).nth(1);
    assert!(after_summary.is_some_and(|line| line.starts_with("web: frozen until ") && line.ends_with("(reason: upgrade).")), "{status}");

    let end = server.cluster.get(&web).unwrap()["metadata"]["annotations"]["noderotation.io/freeze"].take();
    annotate(&server, &web, json!({"noderotation.io/freeze-reason": format!("{} a\n{}", end.as_str().unwrap(), "b".repeat(900))}));
    assert!(reason().as_str().is_some_and(|reason| reason.chars().count() == 200 && !reason.contains('\n')), "{}", reason());
    annotate(&server, &web, json!({"noderotation.io/freeze": ago(&server, -300)}));
    assert_eq!(reason(), Value::Null);
    for command in ["freeze web --for 2h --yes", "unfreeze web --yes"] {
        server.run("freeze web --for 2h --yes --reason upgrade").exits(0);
        server.run(command).exits(0);
        assert!(!server.cluster.get(&web).unwrap().to_string().contains("freeze-reason"), "{command}");
    }
}

#[test]
fn an_answer_without_the_pods_begins_by_saying_so() {
    let failing = Server::start(|head, _| head.contains("spec.nodeName").then(|| Reply::Text("504 Gateway Timeout", String::new())));
    let server = fleet(failing, wall()).with(serde_yaml_ng::from_str(POLICY));
    for command in ["plan", "plan db", "nodes"] {
        let ended = server.run(command).never_says("No node will expire");
        assert!(ended.stdout.starts_with("This answer is incomplete, because "), "{ended}");
    }
}

#[test]
fn the_first_line_of_nodes_is_about_what_was_asked_and_a_typo_gets_a_suggestion() {
    let server = evening();
    server.run("nodes ip-db-1").prints("Node ip-db-1 is 3 days old.").never_says("Karpenter has");
    server.run("nodes db").prints("NodePool db has 2 nodes");
    server.run("nodes ip-wbe-1").exits(1).logs("(similar names: ip-web-1, ");
    server.run("nodes elsewhere").exits(1).never_says("similar names");
}

#[test]
fn common_mistakes_get_the_right_suggestion() {
    fed("pause", "").exits(2).logs("'freeze'").never_says("'status'");
    fed("history", "").exits(2).logs("'nodes --replaced'");
    fed("freeze", "").exits(2).logs("name a NodePool, or use --all");
    fed("freeze --help", "").exits(0).prints("--namespace").never_says("--cadence").never_says("--rollouts");
    let check = |from: &str, to: &str| fed("check -", POLICY.replace(from, to));
    check("timezone", "timeZone").exits(1).prints("Did you mean spec.maintenanceWindows[0].timezone?");
    check("  nodePoolSelector", "  maxSurge: 2\n  nodePoolSelector").exits(1).prints("Did you mean spec.surge.maxSurge?");
    let by_name = "nodePoolSelector: {matchLabels: {karpenter.sh/nodepool: general}}";
    check("nodePoolSelector: {}", by_name).exits(0).prints("but not on NodePools").prints("with warnings");
}

#[test]
fn a_piped_kubeconfig_names_its_cluster() {
    let server = evening();
    let kubeconfig = std::fs::read_to_string(&server.kubeconfig).unwrap();
    fed("simulate --days 1 --kubeconfig /dev/stdin", kubeconfig).exits(0).prints("Cluster c: ");
}

#[test]
fn a_protected_job_that_cannot_start_is_named_with_its_reason() {
    let with_job = |reason: &str, minutes| {
        let owner = json!([{"apiVersion": "batch/v1", "kind": "Job", "name": "report", "uid": "report", "controller": true}]);
        let annotations = json!({"karpenter.sh/do-not-disrupt": "true"});
        let server = evening();
        let created = ago(&server, minutes);
        let metadata = json!({"name": "report", "namespace": "shop", "creationTimestamp": created, "annotations": annotations, "ownerReferences": owner});
        let node = &server.cluster.get(&format!("{CLAIMS}/web-1")).unwrap()["status"]["nodeName"];
        let spec = json!({"nodeName": node, "restartPolicy": "Never", "containers": [{"name": "app"}]});
        let status = json!({"phase": "Pending", "containerStatuses": [{"name": "app", "state": {"waiting": {"reason": reason}}}]});
        server.with([json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec, "status": status})])
    };
    let status_with = |reason, minutes| with_job(reason, minutes).run("status web");
    status_with("ImagePullBackOff", 3000).prints("can't start (ImagePullBackOff)").prints("Fix or delete the Pod").never_says("Wait until");
    status_with("ContainerCreating", 3000).prints("can't start (ContainerCreating)").never_says("Wait until");
    with_job("ContainerCreating", 100).run("nodes web-1").prints("Pod shop/report").never_says("can't start");
}

#[test]
fn nodes_says_from_the_first_minute_why_the_drain_of_an_expired_node_hangs() {
    let server = evening();
    let metadata = json!({"creationTimestamp": ago(&server, 720 * 60 + 1), "deletionTimestamp": ago(&server, 1)});
    change(&server, &format!("{CLAIMS}/db-1"), json!({"metadata": metadata}));
    server.run("nodes db-1").prints("its drain is blocked").prints("shop/db");
}
