//! Publishes notices as log lines and as Events. A pass can't remember earlier passes, so the API server deduplicates:
//! the name of a condition's Event is derived from its object, reason and subject, and while that Event exists, no
//! other is written. Failing to publish never fails a pass.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::{StreamExt, stream};
use kube::{api::PostParams, core::Request};
use noderotation_core::{
    api::{
        events::{Kind, Lasting, Reason},
        json,
        karpenter::Node,
        keys::REPORTING_CONTROLLER,
        time::{Time, to_micro},
    },
    rotation::notice::Notice,
};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::sync::OnceCell;

use super::{
    call::{Api, CallError},
    list::{List, PAGE},
    resource::{create, deployments, events},
};

/// The namespace of Events about cluster-scoped objects.
const NAMESPACE: &str = "default";
/// The longest `note` that the API accepts, in bytes.
const NOTE: usize = 1024;
/// The longest `reportingInstance` that the API accepts, in bytes.
const INSTANCE: usize = 128;
/// How many bytes of an object's name are used in the Event's name.
const NAME: usize = 200;
/// How many Events are written concurrently.
const AT_ONCE: usize = 4;
/// How long a pass may spend on all Events in tenants' namespaces, whose admission webhooks can be slow.
const TIME_FOR_TENANTS: Duration = Duration::from_secs(5);
/// How many of those are written concurrently.
const AT_ONCE_FOR_TENANTS: usize = 10;

/// Publishes the Events of one pass.
#[derive(Debug, Default)]
pub(crate) struct EventPublisher {
    /// The `reportingInstance` of Events.
    instance: String,
    pass: String,
    /// The names of noderotation's existing Events, listed when the pass first has a condition to publish.
    names: OnceCell<BTreeSet<String>>,
    /// The first 403 response to an Event.
    refusal: OnceCell<String>,
}

impl EventPublisher {
    pub(crate) fn new(instance: &str, pass: &str) -> Self {
        Self { instance: instance.into(), pass: pass.into(), ..Self::default() }
    }

    /// Logs all notices, and creates the Events that don't exist yet. Logging does not depend on Events, because
    /// another client could create an Event with the same name.
    pub(crate) async fn publish(&self, api: &Api, notices: &[Notice]) {
        let now = api.clock.now();
        let named = notices.iter().enumerate().map(|(index, notice)| (event_name(notice, &self.pass, now, index), notice));
        let named: BTreeMap<String, &Notice> = named.collect();
        named.values().for_each(|notice| log(notice));
        let lasts = notices.iter().any(|notice| notice.lasting == Lasting::Condition);
        let existing = if lasts { self.names.get_or_init(|| existing_event_names(api)).await.clone() } else { BTreeSet::new() };
        let due = named.into_iter().filter(|(name, _)| !existing.contains(name));
        stream::iter(due).for_each_concurrent(AT_ONCE, |(name, notice)| self.write(api, name, notice, now)).await;
    }

    /// Creates an Event for each notice, until [`TIME_FOR_TENANTS`] has passed. Logs one line for all that are missing.
    pub(crate) async fn publish_to_tenants(&self, api: &Api, notices: &[Notice]) {
        let now = api.clock.now();
        let write = async |(index, notice): (usize, &Notice)| {
            let notice = &with_uid(api, notice.clone()).await;
            let event = build_event(&event_name(notice, &self.pass, now, index), notice, &self.instance, now);
            api.write(create(&events(namespace(notice)), &event)).await.map_err(|error| format!("{}: {error}", notice.regarding))
        };
        let writes = stream::iter(notices.iter().enumerate()).map(write).buffer_unordered(AT_ONCE_FOR_TENANTS);
        let results: Vec<_> = writes.take_until(tokio::time::sleep(TIME_FOR_TENANTS)).collect().await;
        if let missing @ 1.. = notices.len() - results.iter().flatten().count() {
            let why = results.into_iter().find_map(Result::err).unwrap_or_else(|| format!("timed out after {TIME_FOR_TENANTS:?}"));
            tracing::warn!("{missing} of {} evicted workloads got no Event: {why}", notices.len());
        }
    }

    /// Creates the Event for a notice. An existing Event is ignored, and any other failure is only logged.
    async fn write(&self, api: &Api, name: String, notice: &Notice, now: Time) {
        let attempted = format!("create Event {} for {} {}", notice.reason, notice.regarding.kind, notice.regarding.name);
        match api.write(create(&events(namespace(notice)), &build_event(&name, notice, &self.instance, now))).await {
            Err(error) if error.code() != Some(409) => {
                // A rejection in a tenant's namespace may come from its admission policies rather than from RBAC.
                if notice.regarding.namespace.is_none() {
                    self.remember_if_forbidden(&error);
                }
                tracing::warn!("{}", error.failure(&attempted));
            }
            _ => {}
        }
    }

    /// Returns the API server's error message if it forbids creating Events. If they were forbidden in the last pass
    /// (`before`), checks again with a dry run, since most passes write none. Its Event is empty, because RBAC is
    /// checked first.
    pub(crate) async fn refusal(&self, api: &Api, before: bool) -> Option<String> {
        if before && !self.refusal.initialized() {
            let request = Request::new(events(NAMESPACE)).create(&PostParams { dry_run: true, field_manager: None }, b"{}".into());
            api.write(request).await.err().inspect(|error| self.remember_if_forbidden(error));
        }
        self.refusal.get().cloned()
    }

    /// Remembers the error if it is the first HTTP 403.
    fn remember_if_forbidden(&self, error: &CallError) {
        if error.code() == Some(403) {
            let _ = self.refusal.set(truncate_with_ellipsis(&error.to_string(), NOTE));
        }
    }
}

/// Adds the UID to a notice about a Deployment, which its Pods don't record. Without it, `kubectl describe` hides the Event.
async fn with_uid(api: &Api, mut notice: Notice) -> Notice {
    if notice.regarding.uid.is_empty() && notice.regarding.kind == "Deployment" {
        // Without `--rollouts`, a pass may only list them.
        let list = List::new("Deployment", deployments(namespace(&notice))).metadata_only();
        let list = list.with_field_selector(format!("metadata.name={}", notice.regarding.name));
        let found = list.read_if_allowed(api, json::direct::<Node>).await.unwrap_or_default();
        notice.regarding.uid = found.into_iter().next().unwrap_or_default().metadata.uid;
    }
    notice
}

/// Logs a notice at the level that matches its Event type.
fn log(Notice { regarding, pool, reason, kind, message, .. }: &Notice) {
    match kind {
        Kind::Normal => tracing::info!(nodepool = pool, reason, kind = &*regarding.kind, name = regarding.name, "{message}"),
        Kind::Warning => tracing::warn!(nodepool = pool, reason, kind = &*regarding.kind, name = regarding.name, "{message}"),
    }
}

/// Returns a request for the Events about cluster-scoped objects that match the field selector `fields`. Its size is
/// limited, because tenants may write Events in that namespace too.
pub(crate) fn list(fields: String) -> List {
    List::new("Event", events(NAMESPACE)).with_field_selector(fields).limited(format!("namespace {NAMESPACE}"), PAGE)
}

/// Returns the names of noderotation's existing Events. Returns none if listing fails: creating a duplicate then just
/// conflicts.
async fn existing_event_names(api: &Api) -> BTreeSet<String> {
    let list = list(format!("reportingController={REPORTING_CONTROLLER}")).metadata_only();
    match list.read(api, |raw| json::direct::<Node>(raw).map(|event| event.metadata.name)).await {
        Ok(listed) => listed.items.into_iter().collect(),
        Err(failure) => {
            tracing::warn!("{failure}");
            BTreeSet::new()
        }
    }
}

/// Returns the namespace for a notice's Event: that of its object, or `default` for a cluster-scoped object.
fn namespace(notice: &Notice) -> &str {
    notice.regarding.namespace.as_deref().unwrap_or(NAMESPACE)
}

/// Builds the Event object for a notice.
fn build_event(name: &str, notice: &Notice, instance: &str, now: Time) -> Value {
    let mut event = json!({
        "apiVersion": "events.k8s.io/v1",
        "kind": "Event",
        "metadata": {"name": name, "namespace": namespace(notice)},
        "eventTime": to_micro(now),
        "reportingController": REPORTING_CONTROLLER,
        "reportingInstance": truncate_with_ellipsis(instance, INSTANCE),
        "action": match notice.lasting { Lasting::Transition => "Rotate", Lasting::Condition => "Assess" },
        "reason": notice.reason,
        "type": match notice.kind { Kind::Normal => "Normal", Kind::Warning => "Warning" },
        "regarding": {
            "apiVersion": notice.regarding.api_version,
            "kind": notice.regarding.kind,
            "name": notice.regarding.name,
            "uid": notice.regarding.uid,
        },
        "note": truncate_with_ellipsis(&notice.message, NOTE),
    });
    if let Some(namespace) = &notice.regarding.namespace {
        event["regarding"]["namespace"] = json!(namespace);
    }
    event
}

/// Returns the Event's name, which is stable for a condition and unique for each transition. Expirations have a stable
/// name too, because two passes may see the same one.
fn event_name(notice: &Notice, pass: &str, now: Time, index: usize) -> String {
    let (regarding, reason) = (&notice.regarding, notice.reason);
    let identity = if regarding.uid.is_empty() { format!("{}/{}", regarding.kind, regarding.name) } else { regarding.uid.clone() };
    let parts = match notice.lasting {
        _ if notice.is(Reason::RotationExpired) || notice.is(Reason::NodeExpired) => {
            vec![regarding.kind.to_string(), regarding.name.clone(), reason.to_owned()]
        }
        Lasting::Condition => vec![identity, reason.to_owned(), notice.subject.clone()],
        Lasting::Transition => vec![identity, reason.to_owned(), pass.to_owned(), to_micro(now), index.to_string(), notice.message.clone()],
    };
    // The lengths distinguish ("a", "bc") from ("ab", "c").
    let digest = parts.iter().fold(Sha256::new(), |hash, part| hash.chain_update(part.len().to_be_bytes()).chain_update(part));
    let stem = truncate_at_char_boundary(&regarding.name, NAME).trim_end_matches(|last: char| !last.is_ascii_alphanumeric());
    format!("{stem}.{}", hex::encode(&digest.finalize()[..8]))
}

/// Shortens `text` to at most `bytes` bytes, ending with `…` if it was cut.
fn truncate_with_ellipsis(text: &str, bytes: usize) -> String {
    if text.len() <= bytes { text.to_owned() } else { format!("{}…", truncate_at_char_boundary(text, bytes - '…'.len_utf8())) }
}

/// Returns the longest prefix of at most `bytes` that ends at a character boundary.
fn truncate_at_char_boundary(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

#[cfg(test)]
mod tests;
