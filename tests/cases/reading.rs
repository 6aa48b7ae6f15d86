//! The screens that people read: each begins with its answer, and promises nothing that a pass would not do.

use chrono::TimeDelta;
use noderotation::clock::wall;
use noderotation_core::api::time::{Time, parse_annotation, to_annotation};
use serde_json::{Value, json};

use crate::{
    program::{POLICY, ended, fed},
    server::{LEASE, Reply, Server},
};

pub const POOLS: &str = "/apis/karpenter.sh/v1/nodepools";
/// The next window opens in three hours.
const EVENING: &str = "2026-12-25T22:00:00Z";

pub fn pool(name: &str) -> Value {
    let template = json!({"spec": {"expireAfter": "720h", "terminationGracePeriod": "1h"}});
    json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": name}, "spec": {"template": template}})
}

/// A NodeClaim of the pool that its name begins with, and its Node.
pub fn node(name: &str, created: Time) -> [Value; 2] {
    let labels = json!({"karpenter.sh/nodepool": name.split('-').next()});
    let ready = json!([{"type": "Ready", "status": "True"}, {"type": "Initialized", "status": "True"}]);
    let claim = json!({
        "apiVersion": "karpenter.sh/v1", "kind": "NodeClaim", "spec": pool("")["spec"]["template"]["spec"],
        "metadata": {"name": name, "uid": name, "creationTimestamp": to_annotation(created), "labels": labels},
        "status": {"nodeName": format!("ip-{name}"), "imageID": "ami-0a1b2c3d4e5f67890", "conditions": ready},
    });
    [
        claim,
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": format!("ip-{name}"), "labels": labels}, "status": {"conditions": ready}}),
    ]
}

/// A Pod on each node of `db`, under a budget that allows nothing.
fn database() -> Vec<Value> {
    let owner = json!({"apiVersion": "example.com/v1", "kind": "Database", "name": "db", "uid": "db"});
    let pod = |number| {
        json!({
            "apiVersion": "v1", "kind": "Pod", "spec": {"nodeName": format!("ip-db-{number}"), "containers": []},
            "metadata": {"name": format!("db-{number}"), "namespace": "shop", "labels": {"app": "db"}, "ownerReferences": [owner]},
            "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
        })
    };
    let budget = json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "db", "namespace": "shop"},
        "spec": {"selector": {"matchLabels": {"app": "db"}}},
        "status": {"currentHealthy": 2, "desiredHealthy": 2, "disruptionsAllowed": 0, "expectedPods": 2},
    });
    vec![pod(1), pod(2), budget]
}

/// Two nodes expire in an hour, two are held, one is protected, and two are free.
pub fn fleet(server: Server, now: Time) -> Server {
    let ages = [("jobs-1", 719), ("jobs-2", 719), ("db-1", 72), ("db-2", 72), ("web-1", 700), ("web-2", 72), ("web-3", 400)];
    let mut nodes: Vec<Value> = ages.into_iter().flat_map(|(name, hours)| node(name, now - TimeDelta::hours(hours))).collect();
    nodes[13]["metadata"]["annotations"] = json!({"karpenter.sh/do-not-disrupt": "true"});
    let metadata = json!({"name": "noderotation", "namespace": "node-rotation-system"});
    let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": {"renewTime": now}});
    server.cluster.store(|store| store.now = Some(now));
    server.with(["jobs", "db", "web"].map(pool)).with(nodes).with(database()).with([lease])
}

pub fn governed(now: Time) -> Server {
    fleet(Server::healthy(), now).with(serde_yaml_ng::from_str(POLICY))
}

pub fn evening() -> Server {
    governed(parse_annotation(EVENING).unwrap())
}

pub fn change(server: &Server, path: &str, patch: Value) {
    let mut object = server.cluster.get(path).unwrap();
    json_patch::merge(&mut object, &patch);
    server.cluster.store(|store| store.put(path, object));
}

pub fn json_of(server: &Server, line: &str) -> Value {
    serde_json::from_str(&server.run(&format!("{line} -o json")).stdout).unwrap()
}

#[test]
fn expiries_are_predicted() {
    let server = evening();
    insta::assert_snapshot!("plan", server.run("plan").exits(0).stdout);
    assert_eq!(json_of(&server, "plan jobs")["pools"][0]["expiring"][1], json!({"claim": "jobs-2", "at": "2026-12-25T23:00:00Z"}));
    server.run("plan jobs -o wide").prints("before these");
    server.run("status").prints("Action needed: jobs: 2 nodes expire, the first on Fri 25 Dec 23:00: no window opens in time\n");
}

#[test]
fn expiries_are_counted_once_and_reported() {
    let server = Server::healthy().with([pool("jobs"), serde_yaml_ng::from_str(&format!("{POLICY}  suspend: true")).unwrap()]);
    let now = server.cluster.store(|store| store.now.unwrap());
    let created = now + TimeDelta::seconds(30) - TimeDelta::hours(720);
    let server = server.with(["jobs-1", "jobs-2"].into_iter().flat_map(|name| node(name, created)));
    server.run("run --metrics-file -").exits(0).prints("noderotation_nodes_expired_total{nodepool=\"jobs\"} 0\n");

    let claims = "/apis/karpenter.sh/v1/nodeclaims";
    change(&server, &format!("{claims}/jobs-1"), json!({"metadata": {"deletionTimestamp": to_annotation(now + TimeDelta::seconds(31))}}));
    server.cluster.store(|store| store.objects.remove(&format!("{claims}/jobs-2")));
    server.cluster.store(|store| store.now = Some(now + TimeDelta::minutes(1)));
    for _ in 0..2 {
        server.run("run --metrics-file -").exits(0).prints("noderotation_nodes_expired_total{nodepool=\"jobs\"} 2\n");
    }
    assert_eq!(server.cluster.store(|store| store.objects.values().filter(|event| event["reason"] == "NodeExpired").count()), 2);
    server.run("status").prints(": 2 nodes expired (jobs). The last expiration was on ");
    server.cluster.log();
    server.run("run").exits(0);
    server.assert_only_the_lease_was_written();
}

#[test]
fn rotate_reports_a_hold_before_it_asks_and_a_request_can_be_withdrawn() {
    let server = evening();
    let asked = ["--pool db", "--pool web", "ip-db-1", "web-2", "web-3"].map(|words| server.run(&format!("rotate {words}")).exits(2).log);
    let asked = asked.join("\n").replace(&format!(":{}/", server.port), ":PORT/");
    let but_for_the_clock: Vec<&str> = asked.lines().filter(|line| !line.contains("the local clock")).collect();
    insta::assert_snapshot!("rotate", but_for_the_clock.join("\n"));

    let server = governed(wall());
    let request = || server.cluster.get("/apis/karpenter.sh/v1/nodeclaims/db-1").unwrap()["metadata"]["annotations"].to_string();
    server.run("rotate ip-db-1 --yes").exits(0);
    assert!(request().contains("rotate-requested"));
    server.run("rotate ip-db-1 --cancel --yes").exits(0).prints("Canceled the rotation request");
    assert!(!request().contains("rotate-requested"));
}

#[test]
fn a_freeze_is_the_first_line_and_no_node_behind_it_gets_a_day() {
    let server = evening();
    change(&server, LEASE, json!({"metadata": {"annotations": {"noderotation.io/freeze": "9999-12-31T23:59:59Z"}}}));
    assert!(server.run("plan").stdout.starts_with(
        "FROZEN: no rotation starts until you run `noderotation unfreeze --all`.\nFri 25 Dec 22:00 UTC. Karpenter will expire 7 of"
    ));
    assert!(json_of(&server, "nodes")["nodes"].as_array().unwrap().iter().all(|node| node["fate"] == "expires"));
    governed(wall()).run("freeze --all --yes").exits(0).prints("All NodePools are frozen until you run `noderotation unfreeze --all`.");
}

#[test]
fn status_reports_the_night_and_a_node_whose_drain_has_just_ended() {
    let server = evening();
    let history = json!({
        "policy": "/0", "since": "2026-12-25T05:00:00Z", "gaps": [{"from": "2026-12-25T09:00:00Z", "to": "2026-12-25T11:30:00Z"}],
        "windows": [{"opensAt": "2026-12-25T01:00:00Z", "closesAt": "2026-12-25T05:00:00Z", "held": 1, "replaced": {"count": 11}, "aborted": {"count": 1}}],
        "rollouts": [
            {"kind": "drift", "since": "2026-12-23T12:00:00Z", "joinedAt": EVENING, "nodes": 4, "left": 0, "endedAt": "2026-12-24T02:10:00Z"},
            {"kind": "restart", "since": "2026-12-24T12:00:00Z", "joinedAt": EVENING, "nodes": 8, "left": 0},
        ],
    });
    let annotations = json!({
        "noderotation.io/history": history.to_string(), "noderotation.io/restart-requested": "2026-12-24T12:00:00Z",
        "noderotation.io/active-rotation": "web-0", "noderotation.io/active-rotation-state": "draining",
    });
    change(&server, &format!("{POOLS}/web"), json!({"metadata": {"annotations": annotations}}));
    change(&server, "/api/v1/nodes/ip-web-3", json!({"metadata": {"annotations": null}}));
    insta::assert_snapshot!("status", server.run("status web").exits(0).stdout);
    server.run("status web -o wide").prints("replaced").never_says(" none ");
}

#[test]
fn nodes_reports_age_ami_and_end_and_max_age_sets_the_exit_code() {
    let server = evening();
    insta::assert_snapshot!("nodes", server.run("nodes --max-age 21d").exits(1).stdout);
    server.run("nodes").exits(0);
    server.run("nodes db --max-age 21d").exits(0).prints("2 will exceed the limit, the first on Tue 12 Jan.");
    assert_eq!(server.run("nodes ip-web-2 -o name").stdout, "nodeclaim.karpenter.sh/web-2\n");
    server.run("nodes nobody").exits(1).logs("there is no NodePool, NodeClaim or Karpenter node named nobody");
    change(&server, "/apis/karpenter.sh/v1/nodeclaims/web-2", json!({"spec": {"expireAfter": 3}}));
    server.run("nodes --max-age 90d").exits(1).prints("NodeClaim web-2 can't be read");
}

#[test]
fn the_cells_of_csv_stay_text() {
    let server = evening();
    change(&server, "/apis/karpenter.sh/v1/nodeclaims/web-2", json!({"status": {"imageID": "=1+1,\"x\";@A1"}}));
    let csv = server.run("nodes web-2 -o csv").exits(0).stdout;
    insta::assert_snapshot!(csv, @r#"
    node,claim,pool,createdAt,ageSeconds,maxAge,tooOld,image,fate,at,deadline,reason,obstacle,why,checked,losses
    ip-web-2,web-2,web,2026-12-22T22:00:00Z,259200,,false,"'=1+1,""x"";'@A1",replaced,2027-01-20T01:00:00Z,2027-01-21T22:00:00Z,age,,age,true,
    "#);
    let fields = json_of(&server, "nodes web-2")["nodes"][0].as_object().unwrap().len();
    assert_eq!(csv.lines().next().unwrap().split(',').count(), fields);
}

#[test]
fn nodes_needs_nothing_of_this_program_and_says_so_if_it_may_not_read_pods() {
    let missing =
        |head: &str, _: &str| (head.contains("noderotation.io/") || head.contains("/leases")).then(|| Reply::Text("404", "{}".into()));
    let server = fleet(Server::start(missing), parse_annotation(EVENING).unwrap());
    server.run("nodes --max-age 31d").exits(0).prints("expires Fri 25 Dec 23:00  no policy selects the NodePool").never_says("No pass");

    let forbidden = |head: &str, _: &str| head.contains("/pods").then(|| Reply::Text("403", "{}".into()));
    let server = fleet(Server::start(forbidden), parse_annotation(EVENING).unwrap()).with(serde_yaml_ng::from_str(POLICY));
    server.run("nodes db").exits(0).prints("age, unless it is held");
}

#[test]
fn a_forecast_without_passes_says_that_nobody_carries_it_out() {
    let server = evening();
    change(&server, LEASE, json!({"spec": {"renewTime": "2026-12-25T20:00:00Z"}}));
    for command in ["plan", "nodes"] {
        ended(&mut server.command(command))
            .prints("No pass has run since Fri 25 Dec 20:00. Until the CronJob runs, noderotation replaces no nodes.");
    }
}

#[test]
fn check_proves_a_maximum_age_or_fails() {
    let check = |setting: &str, flags: &str| {
        let policy = POLICY.replace("Mon, Tue, Wed, Thu, Fri, Sat, Sun", "Tue-Thu");
        fed(&format!("check --at 2026-12-01 {flags} -"), format!("{policy}  {setting}\n"))
    };
    let never = "--expire-after Never --tgp 1h";
    check("ageThreshold: 21d", never)
        .exits(0)
        .prints("A node can be 26 days old before a window opens, or older if it has to queue. Set maxAge to limit its age.");
    insta::assert_snapshot!("check", check("maxAge: 21d", never).exits(0).stdout);
    check("maxAge: 21d", "").exits(0).prints("In a NodePool of up to 48 nodes, no node exceeds the maxAge of 21 days unless it is held.");
    check("maxAge: 21d", "--nodes 49").exits(1).prints("MaxAgeNotKept").never_says("no node exceeds the maxAge");
    check("maxAge: 6d", never).exits(1).prints("requires a maxAge of 6 days 6 hours");
    check("maxAge: 6d6h", never).exits(0);
    let holidays = "maxAge: 21d\n  blackouts: [{timezone: UTC, from: 2026-12-10, to: 2027-01-10}]";
    check(holidays, never).exits(1).prints("because of the blackout from 10 December");
}

#[test]
fn made_up_nodes_obey_the_pool_and_advice_changes_something() {
    let simulate = |limits: Value, life: &str, requirement: Value, flags: &str| {
        let mut pool = pool("apps");
        pool["spec"]["limits"] = limits;
        pool["spec"]["template"]["spec"]["expireAfter"] = json!(life);
        pool["spec"]["template"]["spec"]["requirements"] = json!([requirement]);
        fed(&format!("simulate -f - --from 2026-12-01 --days 1 {flags}"), pool.to_string()).exits(0)
    };
    let gpu = json!({"key": "karpenter.k8s.aws/instance-gpu-count", "operator": "NotIn", "values": ["0"]});
    simulate(json!({"nvidia.com/gpu": "1"}), "168h", gpu.clone(), "").prints("allow one node, and no replacement").prints("1 node in");
    let large = json!({"key": "karpenter.k8s.aws/instance-cpu", "operator": "Gt", "values": ["20"]});
    simulate(json!({"cpu": 100}), "168h", large, "").prints("3 nodes of 32 cpu");
    for window in ["", "--window 'daily 00:00-24:00'"] {
        simulate(json!({}), "Never", gpu.clone(), window).never_says("minRotationChances").prints("Next steps: none");
    }
}

#[test]
fn a_maximum_age_says_once_which_nodes_it_covers() {
    for format in ["table", "csv", "json", "table --no-headers"] {
        let said = evening().run(&format!("nodes --max-age 90d -o {format}")).exits(0);
        assert_eq!(said.to_string().matches("only Karpenter's nodes").count(), 1, "{said}");
        assert_eq!(said.stdout.contains("only Karpenter's nodes"), format == "table");
    }
}
