//! The screens fit a terminal of 80 columns, and keep long node names whole so that they can be copied.

use serde_json::json;

use crate::reading::{POOLS, change, evening};

const NODE: &str = "ip-192-168-100-200.ap-southeast-2.compute.internal";

#[test]
fn status_plan_and_nodes_fit_80_columns_with_an_ec2_node_name() {
    let server = evening();
    let mut node = server.cluster.get("/api/v1/nodes/ip-web-1").unwrap();
    node["metadata"]["name"] = json!(NODE);
    let server = server.with([node]);
    let pending = json!({"noderotation.io/state": "pending", "noderotation.io/started-at": "2026-12-25T21:58:00Z"});
    change(&server, "/apis/karpenter.sh/v1/nodeclaims/web-1", json!({"metadata": {"annotations": pending}, "status": {"nodeName": NODE}}));
    change(&server, &format!("{POOLS}/web"), json!({"metadata": {"annotations": {"noderotation.io/active-rotation": "web-1"}}}));

    for arguments in ["status", "plan web", "nodes", "nodes web -o wide"] {
        let screen = server.run_in_terminal(arguments).exits(0).prints(NODE).stdout;
        assert!(screen.lines().all(|line| line.chars().count() <= 80), "{screen}");
    }
}
