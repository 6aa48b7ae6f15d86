//! Performs one write (an effect): reads its object, checks that the write still applies, sends it, and starts over on
//! a conflict.
//!
//! Every write is conditional: a patch on the version, a delete on UID and version, a create on absence. So it can be
//! sent again if its response was lost. If the object is then in the desired state, this pass or another writer has
//! changed it. [`UncertainWrite`] helps to determine which.

use bytes::Bytes;
use kube::{
    api::{DeleteParams, Patch, Preconditions},
    core::Request as Resource,
};
use noderotation_core::{
    api::{json, json::Unreadable},
    effect::{Effect, Fresh, Kind, Outcome, Target, Verdict, apply},
};
use serde_json::Value;

use super::{
    call::{Api, Built, CallError},
    resource::{collection, get, patch_params, post_params},
};
use crate::cluster::Failure;

/// The maximum number of times that an object is read and its write is evaluated.
const MAX_ATTEMPTS: u32 = 5;
/// The maximum number of times that a write is sent if its responses are lost.
const UNCLEAR_TRIES: u32 = 3;
/// The delay before an object is read again, multiplied by the number of responses lost so far.
const UNCLEAR_PAUSE: std::time::Duration = std::time::Duration::from_millis(200);

/// The result of sending a write: a definite outcome, or a conflict or lost response that requires another read.
enum Sent {
    Clear(Outcome),
    Doubtful(UncertainWrite),
}

/// A write of this pass that may have been stored, although its response was a conflict or never arrived.
struct UncertainWrite {
    before: Option<Fresh>,
    /// The UID of the object, if the write is a delete.
    deletes: Option<String>,
    /// How many responses were lost so far. 0 if there was only a conflict.
    lost: u32,
    attempted: String,
    why: String,
}

/// Performs one write for the pass with the ID `pass`, retrying on conflicts. Five conflicts in a row count as a lost
/// race, not as a failure.
pub(super) async fn perform(api: &Api, pass: &str, effect: &Effect) -> Result<Outcome, Failure> {
    let target = &effect.target();
    let mut uncertain: Option<UncertainWrite> = None;
    for _ in 0..MAX_ATTEMPTS {
        let fresh = read(api, target).await?;
        if let Some(outcome) = uncertain.as_ref().and_then(|uncertain| uncertain.outcome_if_deleted(fresh.as_ref())) {
            return Ok(outcome);
        }
        let verdict = match apply(effect, fresh.as_ref(), pass) {
            Verdict::Already => return Ok(outcome_if_in_desired_state(pass, fresh, uncertain)),
            Verdict::NotMine(why) => return Ok(Outcome::Raced(why)),
            Verdict::Gone => return Ok(Outcome::Gone),
            write => write,
        };
        if let Some(uncertain) = uncertain.take_if(|uncertain| uncertain.lost >= UNCLEAR_TRIES) {
            return Err(uncertain.failure());
        }
        let new = match write_with_label_fallback(api, target, verdict, fresh).await? {
            Sent::Clear(outcome) => return Ok(outcome),
            Sent::Doubtful(new) => new.merge_with_earlier(uncertain.take()),
        };
        api.pause(UNCLEAR_PAUSE * new.lost).await;
        uncertain = Some(new);
    }
    match uncertain {
        Some(uncertain) if uncertain.lost > 0 => Err(uncertain.failure()),
        uncertain => {
            let last = uncertain.map(|uncertain| uncertain.why).unwrap_or_default();
            Ok(Outcome::Raced(format!("{MAX_ATTEMPTS} conflicts in a row, the last: {last}")))
        }
    }
}

/// Returns `Landed` if this pass put the object in its desired state, and `Already` otherwise. NodePools and NodeClaims
/// record their last writer. For other objects, a lost response counts as a write, and so does a Pod that is new.
fn outcome_if_in_desired_state(pass: &str, fresh: Option<Fresh>, uncertain: Option<UncertainWrite>) -> Outcome {
    let (Some(found), Some(uncertain)) = (&fresh, uncertain) else { return Outcome::Already };
    let is_own_write = match found {
        Fresh::NodePool(_) | Fresh::NodeClaim(_) => found.meta().is_signed(pass),
        Fresh::Node(_) | Fresh::Deployment(_) => uncertain.lost > 0,
        Fresh::Pod(_) => uncertain.lost > 0 || uncertain.before.is_none(),
    };
    if is_own_write { Outcome::landed(uncertain.before, fresh) } else { Outcome::Already }
}

/// Sends a write. If the API server rejects a patch that protects a Node, tries again without its optional label.
async fn write_with_label_fallback(api: &Api, target: &Target, verdict: Verdict, before: Option<Fresh>) -> Result<Sent, Failure> {
    let Some(plain) = without_label(&verdict) else { return write(api, target, verdict, before).await };
    match write(api, target, verdict, before.clone()).await? {
        Sent::Clear(Outcome::Refused { .. }) if plain == Verdict::Already => Ok(Sent::Clear(Outcome::Already)),
        Sent::Clear(Outcome::Refused { .. }) => write(api, target, plain, before).await,
        sent => Ok(sent),
    }
}

/// Returns the patch without its label change, to try if the full patch is rejected. Returns `None` if there is no such
/// fallback.
pub(super) fn without_label(verdict: &Verdict) -> Option<Verdict> {
    if let Verdict::Patch(patch) = verdict { patch.without_label().map(Verdict::from) } else { None }
}

/// Sends a write once, and classifies the response as a definite outcome or as uncertain. `before` is the object as it
/// was just read.
async fn write(api: &Api, target: &Target, verdict: Verdict, before: Option<Fresh>) -> Result<Sent, Failure> {
    let deletes = if let Verdict::Delete { uid } = &verdict { Some(uid.clone()) } else { None };
    let version = before.as_ref().map(|before| before.meta().resource_version.clone());
    let (verb, request) = request(target, &verdict, Mode::Real { version });
    let attempted = format!("{verb} {target}");
    let error = match api.write(request).await {
        Ok(body) => {
            let after = parse_write_response(target, deletes.is_some(), &body).map_err(|why| Failure::Call { attempted, why })?;
            return Ok(Sent::Clear(Outcome::landed(before, after)));
        }
        Err(error) => error,
    };
    let creates = matches!(verdict, Verdict::Create(_));
    let lost = u32::from(error.is_unclear());
    match error {
        // Another client has deleted it, or a proxy delivered this delete twice.
        CallError::Status { code: 404, .. } if deletes.is_some() => Ok(Sent::Clear(Outcome::landed(before, None))),
        CallError::Status { code: 404, .. } if !creates => Ok(Sent::Clear(Outcome::Gone)),
        CallError::Status { code: 409, words: message, .. } => {
            Ok(Sent::Doubtful(UncertainWrite { before, deletes, lost, attempted, why: message }))
        }
        // The credentials or the server's load are the reason, not this write.
        CallError::Status { code: 401 | 429, .. } => Err(error.failure(&attempted)),
        CallError::Status { code: status @ 400..500, words: message, .. } if lost == 0 => {
            Ok(Sent::Clear(Outcome::Refused { status, words: message }))
        }
        error if lost > 0 => Ok(Sent::Doubtful(UncertainWrite { before, deletes, lost, attempted, why: error.to_string() })),
        error => Err(error.failure(&attempted)),
    }
}

/// Parses the object that a write returned. Returns `None` if a delete returned a `Status` instead of the object.
fn parse_write_response(target: &Target, deleted: bool, body: &Bytes) -> Result<Option<Fresh>, String> {
    if deleted {
        let answer: Value = serde_json::from_slice(body).unwrap_or_default();
        if answer["metadata"]["name"].as_str() != Some(&target.name) || answer["kind"] == "Status" {
            return Ok(None);
        }
    }
    parse_object(target.kind, body).map(Some).map_err(|why| format!("the write succeeded, but its response can't be parsed: {why}"))
}

impl UncertainWrite {
    /// Converts the write to the failure that is reported when its result remains unknown.
    fn failure(self) -> Failure {
        Failure::Call { attempted: self.attempted, why: self.why }
    }

    /// Returns `Landed` if this write is a delete that took effect: the object is gone, has a new UID, or is being
    /// deleted.
    fn outcome_if_deleted(&self, found: Option<&Fresh>) -> Option<Outcome> {
        let uid = self.deletes.as_ref()?;
        let same_object = found.map(Fresh::meta).filter(|meta| meta.uid == *uid);
        match same_object {
            None => Some(Outcome::landed(self.before.clone(), None)),
            Some(meta) if meta.is_deleting() => Some(Outcome::landed(self.before.clone(), found.cloned())),
            Some(_) => None,
        }
    }

    /// Combines this write with an earlier attempt whose response was lost: adds up the lost responses, and keeps the
    /// object as it was before the first attempt.
    fn merge_with_earlier(self, earlier: Option<Self>) -> Self {
        match earlier {
            Some(earlier) if earlier.lost > 0 => Self { lost: self.lost + earlier.lost, before: earlier.before, ..self },
            _ => self,
        }
    }
}

/// Gets the object that a write targets. Returns `None` if it does not exist.
pub(super) async fn read(api: &Api, target: &Target) -> Result<Option<Fresh>, Failure> {
    // A tenant controls a Pod's owner references, and therefore the name of its Deployment.
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '.');
    let is_name = target.name.starts_with(|first: char| first.is_ascii_alphanumeric()) && target.name.chars().all(is_plain);
    if target.kind == Kind::Deployment && !is_name {
        return Ok(None);
    }
    let attempted = format!("get {target}");
    match api.read(get(&collection(target), &target.name)).await {
        Ok(body) => parse_object(target.kind, &body).map(Some).map_err(|why| Failure::Call { attempted, why: why.to_string() }),
        Err(error) if error.code() == Some(404) => Ok(None),
        Err(error) => Err(error.failure(&attempted)),
    }
}

/// Parses a response body as an object of the given kind.
pub(super) fn parse_object(kind: Kind, body: &Bytes) -> Result<Fresh, Unreadable> {
    Ok(match kind {
        Kind::NodePool => Fresh::NodePool(json::direct(body)?),
        Kind::NodeClaim => Fresh::NodeClaim(json::direct(body)?),
        Kind::Node => Fresh::Node(json::direct(body)?),
        Kind::Pod => Fresh::Pod(json::from_slice(body)?),
        Kind::Deployment => Fresh::Deployment(json::from_slice(body)?),
    })
}

/// Whether a write is real or a dry run.
pub(super) enum Mode {
    /// The write is stored. A delete is conditional on `version`, that of the object as it was evaluated.
    Real { version: Option<String> },
    /// The API server checks it, and stores nothing.
    DryRun,
}

/// Builds the API request that carries out a verdict (patch, create or delete), and returns it with its verb for
/// messages.
pub(super) fn request(target: &Target, verdict: &Verdict, mode: Mode) -> (&'static str, Built) {
    let (dry_run, version) = match mode {
        Mode::Real { version } => (false, version),
        Mode::DryRun => (true, None),
    };
    let resource = Resource::new(collection(target));
    match verdict {
        Verdict::Patch(patch) => ("patch", resource.patch(&target.name, &patch_params(dry_run), &Patch::Merge(patch))),
        Verdict::Create(pod) => {
            let body = serde_json::to_vec(pod).map_err(kube::core::request::Error::SerializeBody);
            ("create", body.and_then(|body| resource.create(&post_params(dry_run), body)))
        }
        Verdict::Delete { uid } => {
            let params = DeleteParams {
                dry_run,
                preconditions: Some(Preconditions { uid: Some(uid.clone()), resource_version: version }),
                // A placeholder holds nothing that has to end gracefully.
                grace_period_seconds: (target.kind == Kind::Pod).then_some(0),
                ..DeleteParams::default()
            };
            let request = resource.delete(&target.name, &params);
            ("delete", if dry_run { request.and_then(add_dry_run_to_url) } else { request })
        }
        Verdict::Already | Verdict::NotMine(_) | Verdict::Gone => ("get", get(&collection(target), &target.name)),
    }
}

/// Adds `dryRun=All` to the URL. Otherwise, a proxy that drops the bodies of DELETE requests would turn a dry run into
/// a deletion.
fn add_dry_run_to_url(mut request: http::Request<Vec<u8>>) -> Built {
    let address = format!("{}{}dryRun=All", request.uri(), if request.uri().query().is_none() { "?" } else { "&" });
    *request.uri_mut() = address.parse().map_err(|error: http::uri::InvalidUri| kube::core::request::Error::BuildRequest(error.into()))?;
    Ok(request)
}

#[cfg(test)]
mod tests;
