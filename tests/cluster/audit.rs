//! The requests of passes, from the API server's audit log. They show if the shipped rights are enough, and if they are
//! used.

use serde_json::Value;

use crate::passes::{NAMESPACE, Passes};

const USER: &str = "system:serviceaccount:node-rotation-system:noderotation";
/// Paths that every user may read, and passes do.
const BESIDES: [&str; 2] = ["/version", "/apis/karpenter.sh/v1"];

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Request {
    pub verb: String,
    pub group: String,
    /// The resource with its subresource.
    pub resource: String,
    pub namespace: String,
    pub name: String,
    pub path: String,
    pub code: u64,
    pub is_dry_run: bool,
    /// True if RBAC refused the request. Admission (a quota, a policy) also answers 403.
    pub beyond_rights: bool,
}

impl Request {
    /// True if the request changes something.
    pub fn is_write(&self) -> bool {
        !matches!(self.verb.as_str(), "get" | "list" | "watch")
    }

    fn of(event: &Value) -> Self {
        let target = &event["objectRef"];
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let resource = [text(&target["resource"]), text(&target["subresource"])];
        Self {
            verb: text(&event["verb"]),
            group: text(&target["apiGroup"]),
            resource: resource.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/"),
            namespace: text(&target["namespace"]),
            name: text(&target["name"]),
            path: text(&event["requestURI"]),
            code: event["responseStatus"]["code"].as_u64().unwrap_or_default(),
            // Only the body of a delete shows it.
            is_dry_run: text(&event["requestURI"]).contains("dryRun") || event["requestObject"]["dryRun"].is_array(),
            beyond_rights: event["annotations"]["authorization.k8s.io/decision"] == "forbid",
        }
    }
}

impl Passes {
    /// All requests of passes so far, in order.
    pub fn requests(&self) -> Vec<Request> {
        let log = std::fs::read_to_string(self.plane.audit_log()).unwrap();
        // The last line may be incomplete.
        let events = log.lines().filter(|line| line.contains(USER)).filter_map(|line| serde_json::from_str::<Value>(line).ok());
        events.filter(|event| event["user"]["username"] == USER).map(|event| Request::of(&event)).collect()
    }

    /// Each test ends with this check: RBAC refused nothing, and the shipped rights cover every request.
    pub fn assert_rights_sufficed(&self) {
        let requests = self.requests();
        assert!(requests.iter().any(|request| request.resource == "leases" && request.namespace == NAMESPACE), "no pass is in the log");
        let refused: Vec<&Request> = requests.iter().filter(|request| request.beyond_rights).collect();
        assert!(refused.is_empty(), "refused: {refused:#?}");
        let covered = |request: &Request| !request.resource.is_empty() || BESIDES.contains(&request.path.as_str());
        let beyond: Vec<&Request> = requests.iter().filter(|request| !covered(request)).collect();
        assert!(beyond.is_empty(), "beyond the shipped rights: {beyond:#?}");
    }
}
