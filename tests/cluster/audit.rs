//! The requests of passes, from the API server's audit log. They show if the shipped rights are enough, and if they are
//! used.

use control_plane::Request;

use crate::passes::{NAMESPACE, Passes};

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

    /// Each test ends with this check: RBAC refused nothing, and the shipped rights cover every request.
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
    }
}
