//! Manages the Lease, which lets only one pass write at a time. A pass acquires it before it reads the cluster, for the
//! pass's maximum duration plus 10 s, and releases it at the end. It is never renewed: if a pass is killed, its Lease
//! expires before the pass of the next minute begins.
//!
//! Times are the server's. A pass stops writing 10 s before the end, since a write may take that long. Each write is
//! conditional on its object's version, too. The known crates use the local clock, and renew for ever.

use std::{collections::BTreeMap, time::Duration};

use chrono::TimeDelta;
use noderotation_core::api::{
    keys::{LAST_PASS, PROGRAM},
    time::{Time, later, to_micro},
};
use rand::{Rng, rand_core::UnwrapErr, rngs::SysRng};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{
    call::{Api, Built, CallError, WRITE_LIMIT, after},
    resource,
    resource::{create, leases, merge},
};
use crate::cluster::Failure;

pub(crate) mod freezes;
mod record;
mod setup;

pub(crate) use record::{Held, LONGEST_HOLD, LastPass, Record};
pub(crate) use setup::Setup;

/// The interval at which a waiting pass checks the Lease again.
const POLL: Duration = Duration::from_secs(1);
/// The delay before another attempt after a conflicting write to the Lease.
const TAKE_AGAIN: Duration = Duration::from_millis(200);
/// The maximum number of attempts to acquire the Lease.
const TRIES: u32 = 5;
/// The timeout for releasing the Lease.
const RELEASE_LIMIT: Duration = Duration::from_secs(4);

/// This process's handle on the Lease.
pub(crate) struct Lease {
    /// The holder identity, which is unique to this process.
    pub identity: String,
    /// The resource version that this process wrote; `None` if it doesn't hold the Lease.
    version: Option<String>,
}

/// The result of trying to acquire the Lease.
pub(crate) enum Taken {
    /// This process holds it, and must stop writing at the server time `until`. `found` is the Lease as last read.
    Ours { until: Time, found: Option<Box<Record>> },
    /// Another process holds it.
    Theirs(Held),
}

impl Lease {
    /// Creates a unique holder identity for this process, without acquiring the Lease.
    pub(crate) fn untaken() -> Self {
        let host = gethostname::gethostname().to_string_lossy().into_owned();
        let identity = format!("{host}_{}_{:08x}", std::process::id(), UnwrapErr(SysRng).next_u32());
        Self { identity, version: None }
    }

    /// Acquires the Lease for a pass that lasts `length`, waiting up to `patience` while another process holds it. With
    /// any nonzero `patience`, it waits out the first holder completely, because that pass may have been killed.
    pub(crate) async fn take(&mut self, api: &Api, length: Duration, patience: Duration) -> Result<Taken, Failure> {
        let (patient_until, mut first, mut tries) = (after(patience), None, 1);
        let stop = |begin| later(begin, TimeDelta::from_std(length).unwrap_or(TimeDelta::MAX));
        loop {
            let (record, now) = (look(api).await?, api.clock.now());
            match record.as_ref().and_then(|record| record.held(now)) {
                // An earlier write of this process was stored, although its response was lost.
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
                None => match write(api, self.acquire_request(api, record.as_ref(), now, length)).await {
                    Ok(written) => {
                        self.version = Some(written.version);
                        return Ok(Taken::Ours { until: stop(now), found: record.map(Box::new) });
                    }
                    Err(error) if tries < TRIES && is_retryable(&error, record.is_some()) => {
                        tries += 1;
                        api.pause(TAKE_AGAIN).await;
                    }
                    Err(error) => return Err(error.failure(&describe_request(api, "acquire"))),
                },
            }
        }
    }

    /// Releases the Lease if this process holds it, and records `last`, the result of the pass, on it. If that fails,
    /// the Lease expires by itself.
    pub(crate) async fn release(self, api: &Api, last: Option<LastPass>) {
        let Some(version) = &self.version else { return };
        let given = async {
            match self.send_release(api, version, last.as_ref()).await {
                // An annotation has changed its version, or another process has acquired it.
                Err(error) if error.code() == Some(409) => match parse_lease(&api.send(&get(api)?, RELEASE_LIMIT).await?)? {
                    stored if stored.holder == self.identity => self.send_release(api, &stored.version, last.as_ref()).await,
                    _ => Err(error),
                },
                answer => answer,
            }
        };
        if let Err(error) = tokio::time::timeout(RELEASE_LIMIT, given).await.unwrap_or(Err(CallError::Hung(RELEASE_LIMIT))) {
            tracing::warn!("{}: {error}; it will expire automatically", describe_request(api, "release"));
        }
    }

    /// Patches the Lease at `version` to clear its holder and to record the result of the pass.
    async fn send_release(&self, api: &Api, version: &str, last: Option<&LastPass>) -> Result<(), CallError> {
        let now = to_micro(api.clock.now());
        let mut metadata = json!({"resourceVersion": version});
        if let Some(last) = last {
            metadata["annotations"] = json!({LAST_PASS: json!(last).to_string()});
        }
        let spec = json!({"holderIdentity": "", "leaseDurationSeconds": 1, "acquireTime": now, "renewTime": now});
        let request = patch(api, &json!({"metadata": metadata, "spec": spec}))?;
        api.send(&request, RELEASE_LIMIT).await.map(drop)
    }

    /// Builds the request that acquires the Lease: a patch of the existing `free` Lease, or else a create.
    fn acquire_request(&self, api: &Api, free: Option<&Record>, now: Time, length: Duration) -> Built {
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
        let lease = json!({"metadata": {"name": PROGRAM, "namespace": api.settings.namespace}, "spec": spec});
        create(&leases(&api.settings.namespace), &lease)
    }
}

/// Gets the Lease without acquiring it. Returns `None` if it does not exist.
pub(crate) async fn look(api: &Api) -> Result<Option<Record>, Failure> {
    match api.read(get(api)).await.and_then(|body| parse_lease(&body)) {
        Err(error) if error.code() == Some(404) => Ok(None),
        answer => answer.map(Some).map_err(|error| error.failure(&describe_request(api, "get"))),
    }
}

/// Sets an annotation on the Lease (`None` removes it), even while another process holds it. Returns the updated Lease.
pub(crate) async fn annotate(api: &Api, key: &str, value: Option<&str>) -> Result<Record, Failure> {
    annotate_all(api, &[(key, value)]).await
}

/// Sets or removes several annotations on the Lease in one patch.
pub(super) async fn annotate_all(api: &Api, annotations: &[(&str, Option<&str>)]) -> Result<Record, Failure> {
    write(api, patch(api, &json!({"metadata": {"annotations": BTreeMap::from_iter(annotations.iter().copied())}})))
        .await
        .map_err(|error| error.failure(&describe_request(api, "annotate")))
}

/// Sends a write to the Lease, and returns the Lease as it was stored.
async fn write(api: &Api, request: Built) -> Result<Record, CallError> {
    parse_lease(&api.write_without_lease(request).await?)
}

/// Builds the request that gets the Lease.
fn get(api: &Api) -> Built {
    resource::get(&leases(&api.settings.namespace), PROGRAM)
}

/// Builds the request that applies a merge patch to the Lease.
fn patch(api: &Api, patch: &Value) -> Built {
    merge(&leases(&api.settings.namespace), PROGRAM, patch)
}

/// Describes a request for error messages, such as `get Lease NAMESPACE/noderotation`.
fn describe_request(api: &Api, verb: &str) -> String {
    format!("{verb} Lease {}/{PROGRAM}", api.settings.namespace)
}

/// Whether acquiring the Lease should be retried: another process changed or deleted it first, or the response was
/// lost. A 404 for a Lease that never `existed` means that the namespace is missing.
fn is_retryable(error: &CallError, existed: bool) -> bool {
    error.is_unclear() || error.code() == Some(409) || existed && error.code() == Some(404)
}

/// Parses a Lease from a response body.
fn parse_lease(body: &[u8]) -> Result<Record, CallError> {
    let lease: Value = serde_json::from_slice(body).map_err(|error| CallError::Broken(format!("the response can't be parsed: {error}")))?;
    Ok(Record::read(&lease))
}

#[cfg(test)]
mod tests;
