//! `nodes NAME` answers whether noderotation drained a node that is gone.

use serde_json::{Value, json};

use crate::{
    reading::{POOLS, change, evening, json_of},
    server::Server,
};

const NODE: &str = "ip-10-0-1-17.eu-central-1.compute.internal";

fn with_history(nodes: Value) -> Server {
    let server = evening();
    let history = json!({"policy": "", "since": "2026-12-25T05:00:00Z", "nodesSince": "2026-12-19T01:00:00Z", "nodes": nodes});
    change(&server, &format!("{POOLS}/web"), json!({"metadata": {"annotations": {"noderotation.io/history": history.to_string()}}}));
    server
}

fn replaced(claim: &str, node: &str) -> Value {
    json!({
        "claim": claim, "node": node, "at": "2026-12-25T01:14:00Z", "drained": true, "reason": "drift", "method": "placeholder",
        "replacement": "ip-web-3", "outcome": "replaced",
    })
}

#[test]
fn a_replaced_node_is_found_by_either_name() {
    let server = with_history(json!([replaced("web-0", NODE)]));
    let answer = format!(
        "Node {NODE} (NodeClaim web-0, NodePool web) was replaced by noderotation on Fri 25 Dec 01:14 UTC, because it had drifted, \
         for example after an AMI update. Its replacement is Node ip-web-3.\n"
    );
    for name in [NODE, "web-0"] {
        assert_eq!(server.run(&format!("nodes {name}")).exits(0).stdout, answer);
    }
    let json = json_of(&server, "nodes web-0");
    assert_eq!((&json["nodes"], &json["replaced"][0]["replacement"]), (&json!([]), &json!("ip-web-3")));
}

#[test]
fn a_reused_node_name_shows_the_old_and_the_current_node() {
    let json = json_of(&with_history(json!([replaced("web-0", "ip-web-2")])), "nodes ip-web-2");
    assert_eq!([&json["replaced"][0]["claim"], &json["nodes"][0]["claim"]], ["web-0", "web-2"]);
}

#[test]
fn a_node_that_still_exists_is_not_reported_as_replaced() {
    with_history(json!([replaced("web-2", "ip-web-2")])).run("nodes web-2").exits(0).never_says("was replaced");
}

#[test]
fn an_expiration_and_an_unknown_outcome_are_not_reported_as_replacements() {
    let at = "2026-12-25T12:00:00Z";
    let server = with_history(json!([{"claim": "web-8", "at": at, "drained": true, "outcome": "expired"}, {"claim": "web-9", "at": at}]));
    server.run("nodes web-8").exits(0).prints("NodeClaim web-8 (NodePool web) expired on Fri 25 Dec 12:00 UTC.");
    server.run("nodes web-9").exits(0).prints("no pass has recorded the outcome");
    server.run("nodes ip-web-8").exits(1).logs("only the NodeClaim's name for 2 of its nodes");
}

#[test]
fn an_unknown_name_says_how_far_the_history_reaches_back() {
    with_history(json!([])).run("nodes web-0").exits(1).logs("only reaches back to Sat 19 Dec 01:00 UTC");
    evening().run("nodes web-0").exits(1).logs("it is unknown whether noderotation replaced it");
}

#[test]
fn the_history_is_listed_with_times_and_reasons_the_latest_first() {
    let expired = json!({"claim": "web-8", "at": "2026-12-25T12:00:00Z", "drained": true, "outcome": "expired"});
    let server = with_history(json!([replaced("web-0", "ip-web-0"), expired, replaced("web-2", "ip-web-2")]));
    insta::assert_snapshot!(server.run("nodes --replaced").exits(0).stdout, @"
    The history has 2 nodes, and is complete since Sat 19 Dec 01:00 UTC. Consolidation, spot interruptions, manual deletions and drift that no policy handles aren't recorded.

    NODE      NODEPOOL  TIME              OUTCOME   REASON
    web-8     web       Fri 25 Dec 12:00  expired   -
    ip-web-0  web       Fri 25 Dec 01:14  replaced  drift
    ");
    server
        .run("nodes --replaced -o csv web-0")
        .prints("ip-web-0,web-0,web,2026-12-25T01:14:00Z,true,drift,placeholder,ip-web-3,replaced\n");
    assert_eq!(json_of(&server, "nodes --replaced web")["replaced"][1], json_of(&server, "nodes web-0")["replaced"][0]);
    assert_eq!(json_of(&server, "nodes --replaced db")["replaced"], json!([]));
    server.run("nodes --replaced ip-web-O").exits(1).logs("ip-web-0");
}
