//! The Lease: one pass writes at a time. A pass takes it before it reads the cluster, for as long as the pass may take
//! and 10 s more, and gives it back at the end. Nobody renews it: if a pass is killed, its Lease ends before the pass
//! of the next minute begins.
//!
//! Times are the server's. A pass stops writing 10 s before the end, since a write may take that long. Each write is
//! conditional on its object's version, too. The known crates use the local clock, and renew for ever.

use std::time::Duration;

use chrono::TimeDelta;
use rand::{RngCore, TryRngCore, rngs::OsRng};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{
    call::{Api, Built, CallError, WRITE_LIMIT, after},
    resource::{self, create, leases, merge},
};
use crate::{
    api::{
        keys::{LAST_PASS, PROGRAM},
        time::{Time, later, to_micro},
    },
    cluster::Failure,
};

pub mod freezes;
mod record;
mod setup;

pub use record::{Held, LONGEST_HOLD, LastPass, Record};
pub use setup::Setup;

/// The pause before a waiting pass looks again.
const POLL: Duration = Duration::from_secs(1);
/// The pause before another try, if others write the Lease at the same time.
const TAKE_AGAIN: Duration = Duration::from_millis(200);
/// How often a pass tries to take the Lease.
const TRIES: u32 = 5;
/// The time limit for giving it back.
const RELEASE_LIMIT: Duration = Duration::from_secs(4);

/// One process's hold on the Lease.
pub struct Lease {
    /// A name that no other process has.
    pub identity: String,
    /// The version that this process wrote. `None`: it doesn't hold the Lease.
    version: Option<String>,
}

pub enum Taken {
    /// The pass must stop writing at `until`, by the server's clock. `found` is the Lease as the pass found it.
    Ours {
        until: Time,
        found: Option<Box<Record>>,
    },
    Theirs(Held),
}

impl Lease {
    pub fn untaken() -> Self {
        let host = gethostname::gethostname().to_string_lossy().into_owned();
        let identity = format!("{host}_{}_{:08x}", std::process::id(), OsRng.unwrap_err().next_u32());
        Self { identity, version: None }
    }

    /// Takes it for a pass of this length. Waits for `patience` while another process holds it. With any patience, the
    /// first hold is awaited to its end, because its pass may have been killed.
    pub async fn take(&mut self, api: &Api, length: Duration, patience: Duration) -> Result<Taken, Failure> {
        let (patient_until, mut first, mut tries) = (after(patience), None, 1);
        let stop = |begin| later(begin, TimeDelta::from_std(length).unwrap_or(TimeDelta::MAX));
        loop {
            let (record, now) = (look(api).await?, api.clock.now());
            match record.as_ref().and_then(|record| record.held(now)) {
                // An earlier write of ours is stored, although its answer was lost.
                Some(held) if held.by == self.identity => {
                    self.version = record.as_ref().map(|record| record.version.clone());
                    return Ok(Taken::Ours { until: stop(held.since.unwrap_or(now)), found: record.map(Box::new) });
                }
                Some(held) => {
                    let is_first = !patience.is_zero() && *first.get_or_insert(held.until) == held.until;
                    if !is_first && Instant::now() >= patient_until {
                        return Ok(Taken::Theirs(held));
                    }
                    api.pause(POLL).await;
                }
                None => match write(api, self.request(api, record.as_ref(), now, length)).await {
                    Ok(written) => {
                        self.version = Some(written.version);
                        return Ok(Taken::Ours { until: stop(now), found: record.map(Box::new) });
                    }
                    Err(error) if tries < TRIES && is_passing(&error, record.is_some()) => {
                        tries += 1;
                        api.pause(TAKE_AGAIN).await;
                    }
                    Err(error) => return Err(error.failure(&words(api, "acquire"))),
                },
            }
        }
    }

    /// Gives it back, if it is ours, with word of how the pass ended. If that fails, the Lease ends by itself.
    pub async fn release(self, api: &Api, last: Option<LastPass>) {
        let Some(version) = &self.version else { return };
        let given = async {
            match self.free(api, version, last.as_ref()).await {
                // An annotation has changed its version, or another process has taken it.
                Err(error) if error.code() == Some(409) => match record(&api.send(&get(api)?, RELEASE_LIMIT).await?)? {
                    stored if stored.holder == self.identity => self.free(api, &stored.version, last.as_ref()).await,
                    _ => Err(error),
                },
                answer => answer,
            }
        };
        if let Err(error) = tokio::time::timeout(RELEASE_LIMIT, given).await.unwrap_or(Err(CallError::Hung(RELEASE_LIMIT))) {
            tracing::warn!("{}: {error}; it will expire automatically", words(api, "release"));
        }
    }

    async fn free(&self, api: &Api, version: &str, last: Option<&LastPass>) -> Result<(), CallError> {
        let now = to_micro(api.clock.now());
        let mut metadata = json!({"resourceVersion": version});
        if let Some(last) = last {
            metadata["annotations"] = json!({LAST_PASS: json!(last).to_string()});
        }
        let spec = json!({"holderIdentity": "", "leaseDurationSeconds": 1, "acquireTime": now, "renewTime": now});
        let request = patch(api, &json!({"metadata": metadata, "spec": spec}))?;
        api.send(&request, RELEASE_LIMIT).await.map(drop)
    }

    fn request(&self, api: &Api, free: Option<&Record>, now: Time, length: Duration) -> Built {
        // In whole seconds, rounded up.
        let seconds = (length + WRITE_LIMIT + Duration::from_millis(999)).as_secs();
        let transitions = free.map_or(0, |record| record.transitions.saturating_add(1).clamp(0, i64::from(i32::MAX)));
        let now = to_micro(now);
        let spec = json!({
            "holderIdentity": self.identity, "leaseDurationSeconds": seconds, "acquireTime": now, "renewTime": now,
            "leaseTransitions": transitions,
        });
        if let Some(record) = free {
            return patch(api, &json!({"metadata": {"resourceVersion": record.version}, "spec": spec}));
        }
        let lease = json!({"metadata": {"name": PROGRAM, "namespace": api.terms.namespace}, "spec": spec});
        create(&leases(&api.terms.namespace), &lease)
    }
}

/// Reads it. `None`: there is none.
pub async fn look(api: &Api) -> Result<Option<Record>, Failure> {
    match api.read(get(api)).await.and_then(|body| record(&body)) {
        Err(error) if error.code() == Some(404) => Ok(None),
        answer => answer.map(Some).map_err(|error| error.failure(&words(api, "get"))),
    }
}

/// Sets an annotation (`None` removes it), also while another process holds the Lease. Returns the result.
pub async fn annotate(api: &Api, key: &str, value: Option<&str>) -> Result<Record, Failure> {
    write(api, patch(api, &json!({"metadata": {"annotations": {key: value}}})))
        .await
        .map_err(|error| error.failure(&words(api, "annotate")))
}

async fn write(api: &Api, request: Built) -> Result<Record, CallError> {
    record(&api.write_without_lease(request).await?)
}

fn get(api: &Api) -> Built {
    resource::get(&leases(&api.terms.namespace), PROGRAM)
}

fn patch(api: &Api, patch: &Value) -> Built {
    merge(&leases(&api.terms.namespace), PROGRAM, patch)
}

fn words(api: &Api, verb: &str) -> String {
    format!("{verb} Lease {}/{PROGRAM}", api.terms.namespace)
}

/// Whether to look again: somebody else was quicker, or the answer was lost. A namespace that is missing (404) stays
/// missing.
fn is_passing(error: &CallError, existed: bool) -> bool {
    error.is_unclear() || error.code() == Some(409) || existed && error.code() == Some(404)
}

fn record(body: &[u8]) -> Result<Record, CallError> {
    let lease: Value = serde_json::from_slice(body).map_err(|error| CallError::Broken(format!("the response can't be parsed: {error}")))?;
    Ok(Record::read(&lease))
}

#[cfg(test)]
mod tests;
