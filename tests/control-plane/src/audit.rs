//! The requests of passes, from the API server's audit log.

use std::fs::File;
use std::io::{Seek, SeekFrom};

use chrono::{DateTime, Utc};
use serde_json::Value;

use crate::control_plane::ControlPlane;
use crate::error::{Attempt, Error};

/// The user name of a pass.
pub const ACCOUNT: &str = "system:serviceaccount:node-rotation-system:noderotation";

#[derive(Debug)]
pub struct Request {
    pub verb: String,
    pub group: String,
    /// The resource with its subresource.
    pub resource: String,
    pub namespace: String,
    pub name: String,
    pub path: String,
    /// The log has it only for NodeClaims and NodePools.
    pub body: Value,
    pub code: u64,
    /// Start and end.
    pub span: (DateTime<Utc>, DateTime<Utc>),
    /// True if RBAC refused the request. Admission (a quota, a policy) also answers 403.
    pub beyond_rights: bool,
}

impl Request {
    pub fn is_dry_run(&self) -> bool {
        self.path.contains("dryRun") || self.body["dryRun"].is_array()
    }

    /// True if the request is neither a read nor a dry run.
    pub fn is_write(&self) -> bool {
        !self.is_dry_run() && !matches!(self.verb.as_str(), "get" | "list" | "watch")
    }

    fn of(event: &Value) -> Result<Self, Error> {
        let target = &event["objectRef"];
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        Ok(Self {
            verb: text(&event["verb"]),
            group: text(&target["apiGroup"]),
            resource: ["resource", "subresource"].iter().filter_map(|part| target[part].as_str()).collect::<Vec<_>>().join("/"),
            namespace: text(&target["namespace"]),
            name: text(&target["name"]),
            path: text(&event["requestURI"]),
            body: event["requestObject"].clone(),
            code: event["responseStatus"]["code"].as_u64().unwrap_or_default(),
            span: (text(&event["requestReceivedTimestamp"]).parse()?, text(&event["stageTimestamp"]).parse()?),
            beyond_rights: event["annotations"]["authorization.k8s.io/decision"] == "forbid",
        })
    }
}

impl ControlPlane {
    /// The requests of passes after this many bytes of the log, in order.
    pub fn requests_after(&self, offset: u64) -> Result<Vec<Request>, Error> {
        let mut file = File::open(self.audit_log()).attempt("open the audit log")?;
        file.seek(SeekFrom::Start(offset))?;
        let log = std::io::read_to_string(file)?;
        // The last line may be incomplete.
        let events = log.lines().filter(|line| line.contains(ACCOUNT)).filter_map(|line| serde_json::from_str::<Value>(line).ok());
        events.filter(|event| event["user"]["username"] == ACCOUNT).map(|event| Request::of(&event)).collect()
    }
}
