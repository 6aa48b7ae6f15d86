//! Counts the requests of a process, from the audit log of the API server.

use std::{collections::BTreeMap, time::Duration};

use chrono::TimeDelta;
use control_plane::{ControlPlane, Request};
use noderotation_core::api::keys::PLACEHOLDER_PREFIX;

/// If no new line comes for this time, the log is complete.
const QUIET: Duration = Duration::from_millis(300);

/// The requests of the process that `run` starts.
pub async fn during<T>(plane: &ControlPlane, run: impl FnOnce() -> T) -> Vec<Request> {
    let length = || std::fs::metadata(plane.audit_log()).unwrap().len();
    let (before, mut known) = (length(), 0);
    run();
    while known != length() {
        known = length();
        tokio::time::sleep(QUIET).await;
    }
    plane.requests_after(before).unwrap()
}

/// Verb and resource, such as `list nodeclaims`, with a mark for dry runs.
pub fn kind(request: &Request) -> String {
    format!("{} {}{}", request.verb, request.resource, if request.is_dry_run() { " (dry run)" } else { "" })
}

/// The number of the object's pool, if its name has it.
fn pool(request: &Request) -> Option<&str> {
    request.name.trim_start_matches(PLACEHOLDER_PREFIX).strip_prefix("pool-")?.split('-').next()
}

/// The number of requests of each kind.
pub fn counted(requests: &[Request]) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for request in requests {
        *counts.entry(kind(request)).or_default() += 1;
    }
    counts
}

/// The log has the end of an answer a little later than the client.
const STAMPED_LATE: TimeDelta = TimeDelta::milliseconds(5);

/// The most writes of different pools at the same time, and true if two writes of one pool overlapped.
pub fn side_by_side(requests: &[Request]) -> (usize, bool) {
    let writes: Vec<&Request> = requests.iter().filter(|request| request.is_write() && pool(request).is_some()).collect();
    let meets = |one: &Request, other: &Request| other.span.0 <= one.span.0 && one.span.0 < other.span.1;
    let most = writes.iter().map(|one| writes.iter().filter(|other| meets(one, other)).count()).max().unwrap_or_default();
    let of_one_pool = writes.iter().enumerate().any(|(index, one)| {
        let others = writes.iter().enumerate().filter(|(other, _)| *other != index);
        let meets = |other: &Request| meets(one, other) && other.span.1 - one.span.0 > STAMPED_LATE;
        others.into_iter().any(|(_, other)| pool(one) == pool(other) && meets(other))
    });
    (most, of_one_pool)
}
