//! Requests of a pass that has nothing to do. A cluster gets them 1,440 times a day.

use crate::{
    bodies::with_pool,
    server::{LEASE, Server},
};

#[test]
fn an_idle_pass_sends_seven_requests_and_one_for_each_further_page() {
    let server = with_pool(Server::healthy());
    server.run("run").exits(0);
    let brief = |request: &String| {
        let (path, query) = request.split_once('?').unwrap();
        let selector = query.split('&').find(|part| part.starts_with("labelSelector") || part.starts_with("continue"));
        format!("{path} {}", selector.unwrap_or_default()).trim_end().to_owned()
    };
    let mut asked: Vec<String> = server.cluster.log().iter().map(brief).collect();
    // The lists are read side by side, while the pass holds the Lease.
    asked[2..8].sort();
    let expected = [
        &format!("GET {LEASE}"),
        &format!("POST {}", LEASE.trim_end_matches("/noderotation")),
        "GET /api/v1/namespaces/node-rotation-system/pods labelSelector=noderotation.io%2Fsurge-for",
        "GET /api/v1/nodes labelSelector=noderotation.io%2Fmarked",
        "GET /apis/karpenter.sh/v1/nodeclaims",
        "GET /apis/karpenter.sh/v1/nodeclaims continue=40",
        "GET /apis/karpenter.sh/v1/nodepools",
        "GET /apis/noderotation.io/v1alpha1/rotationpolicies",
        &format!("PATCH {LEASE}"),
    ];
    assert_eq!(asked, expected);
}
