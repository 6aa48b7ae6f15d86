//! The requests of passes, from the API server's audit log. They show if the shipped rights are enough, and if they are
//! used, and that passes leave alone what belongs to the user and to Karpenter.

use control_plane::Request;
use noderotation_core::api::keys;
use serde_json::json;

use crate::{
    passes::{NAMESPACE, Passes},
    pools::{large, pool},
};

/// Paths that every user may read, and passes do.
const BESIDES: [&str; 2] = ["/version", "/apis/karpenter.sh/v1"];

impl Passes {
    /// All requests of passes so far, in order.
    pub fn requests(&self) -> Vec<Request> {
        self.plane.requests_after(0).unwrap()
    }

    /// All writes of the program, oldest first, as `verb resource name`. Reads and dry runs are left out.
    pub fn writes(&self) -> Vec<String> {
        let writes = self.requests().into_iter().filter(|request| request.is_write());
        writes.map(|write| format!("{} {} {}", write.verb, write.resource, write.name)).collect()
    }

    /// The verbs of the program's writes to one object, oldest first.
    pub fn writes_on(&self, resource: &str, name: &str) -> Vec<String> {
        let of_object = format!(" {resource} {name}");
        self.writes().iter().filter_map(|write| write.strip_suffix(&of_object)).map(str::to_owned).collect()
    }

    /// Each test ends with this check: RBAC refused nothing, the shipped rights cover every request, and none
    /// writes a NodePool's spec or a NodeClaim's hash.
    pub fn assert_rights_sufficed(&self) {
        let requests = self.requests();
        assert!(requests.iter().any(|request| request.resource == "leases" && request.namespace == NAMESPACE), "no pass is in the log");
        // Without the component `rollouts`, `status` looks for labels that have no effect, and continues if it may not.
        let is_optional = |request: &Request| request.verb == "list" && request.resource == "namespaces";
        let refused: Vec<&Request> = requests.iter().filter(|request| request.beyond_rights && !is_optional(request)).collect();
        assert!(refused.is_empty(), "refused: {refused:#?}");
        let covered = |request: &Request| !request.resource.is_empty() || BESIDES.contains(&request.path.as_str());
        let beyond: Vec<&Request> = requests.iter().filter(|request| !covered(request)).collect();
        assert!(beyond.is_empty(), "beyond the shipped rights: {beyond:#?}");
        assert_spec_and_hash_untouched(&requests);
    }
}

/// Fails if a request writes a NodePool's spec or a NodeClaim's hash, even as a dry run or if it was refused.
pub fn assert_spec_and_hash_untouched(requests: &[Request]) {
    let wrong = Vec::from_iter(requests.iter().filter(|request| writes_spec_or_hash(request)));
    assert!(wrong.is_empty(), "writes of a NodePool's spec or a NodeClaim's hash: {wrong:#?}");
}

/// Passes only send merge patches, so a body has just the fields that it changes.
fn writes_spec_or_hash(request: &Request) -> bool {
    let has_annotation = |key: &str| request.body["metadata"]["annotations"].get(key).is_some();
    match request.resource.as_str() {
        "nodepools" => request.body.get("spec").is_some(),
        "nodeclaims" => has_annotation(keys::HASH) || has_annotation(keys::HASH_VERSION),
        _ => false,
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_log_shows_writes_of_a_spec_and_of_a_hash() {
    let passes = Passes::quick().await;
    passes.launch(&pool("web"), &large("web", 1)).await;
    let claim = format!("nodeclaim/{}", passes.only_claim("web").await);
    let kubeconfig = passes.plane.kubeconfig_for(NAMESPACE, "noderotation").await.unwrap();
    let annotation = |key: &str| json!({"metadata": {"annotations": {key: "1"}}});
    let patches = [
        ("nodepool/web", annotation(keys::LAST_ROTATION_AT)),
        (&claim, annotation(keys::STARTED_AT)),
        ("nodepool/web", json!({"spec": {"disruption": {"budgets": []}}})),
        (&claim, annotation(keys::HASH)),
    ];
    for (object, patch) in &patches {
        let mut kubectl = passes.plane.kubectl();
        kubectl.args(["patch", object, "--type=merge", "--patch", &patch.to_string(), "--kubeconfig"]).arg(&kubeconfig).output().unwrap();
    }
    let logged = || Vec::from_iter(passes.requests().into_iter().filter(|request| request.verb == "patch"));
    passes.wait_for("all are in the log", async || logged().len() == patches.len()).await;
    assert_eq!(Vec::from_iter(logged().iter().map(writes_spec_or_hash)), [false, false, true, true]);
}
