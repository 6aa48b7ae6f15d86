//! Performs one effect: reads its object, judges, writes, and on a conflict reads and judges again.
//!
//! Every write is conditional: a patch on the version, a delete on UID and version, a create on absence. So it can be
//! sent again if its answer was lost. If the object then is as we want it, somebody has written it: this pass, or a
//! rival. [`Doubt`] tells which.

use bytes::Bytes;
use kube::{
    api::{DeleteParams, Patch, Preconditions},
    core::Request as Resource,
};
use serde_json::Value;

use super::{
    call::{Api, Built, CallError},
    resource::{collection, get, patch_params, post_params},
};
use crate::{
    api::json::{self, Unreadable},
    cluster::Failure,
    effect::{Effect, Fresh, Kind, Outcome, Target, Verdict, apply},
};

/// How often an effect is judged at most.
const JUDGEMENTS: u32 = 5;
/// How often a write is sent at most if its answers are lost.
const UNCLEAR_TRIES: u32 = 3;
/// The pause before an object is read again after a lost answer, times the answers lost so far.
const UNCLEAR_PAUSE: std::time::Duration = std::time::Duration::from_millis(200);

enum Sent {
    Clear(Outcome),
    Doubtful(Doubt),
}

/// A write of this pass that may be stored, although its answer says otherwise or never came.
struct Doubt {
    before: Option<Fresh>,
    /// The UID that it deletes.
    deletes: Option<String>,
    /// Answers that were lost so far. None: it was a conflict.
    lost: u32,
    attempted: String,
    why: String,
}

/// Performs an effect for the pass with this id. Five conflicts in a row are a lost race, not a failure.
pub async fn perform(api: &Api, pass: &str, effect: &Effect) -> Result<Outcome, Failure> {
    let target = &effect.target();
    let mut doubt: Option<Doubt> = None;
    for _ in 0..JUDGEMENTS {
        let fresh = read(api, target).await?;
        if let Some(outcome) = doubt.as_ref().and_then(|doubt| doubt.deleted(fresh.as_ref())) {
            return Ok(outcome);
        }
        let verdict = match apply(effect, fresh.as_ref(), pass) {
            Verdict::Already => return Ok(already(pass, fresh, doubt)),
            Verdict::NotMine(why) => return Ok(Outcome::Raced(why)),
            Verdict::Gone => return Ok(Outcome::Gone),
            write => write,
        };
        if let Some(doubt) = doubt.take_if(|doubt| doubt.lost >= UNCLEAR_TRIES) {
            return Err(doubt.failure());
        }
        let new = match write_if_need_be_without_label(api, target, verdict, fresh).await? {
            Sent::Clear(outcome) => return Ok(outcome),
            Sent::Doubtful(new) => new.after(doubt.take()),
        };
        api.pause(UNCLEAR_PAUSE * new.lost).await;
        doubt = Some(new);
    }
    match doubt {
        Some(doubt) if doubt.lost > 0 => Err(doubt.failure()),
        doubt => {
            let last = doubt.map(|doubt| doubt.why).unwrap_or_default();
            Ok(Outcome::Raced(format!("{JUDGEMENTS} conflicts in a row, the last: {last}")))
        }
    }
}

/// The outcome if the object is as we want it. It landed if this pass wrote it. A pool or claim names its writer. A
/// Node or Pod doesn't: this pass wrote it if an answer was lost, or if there was no Pod before.
fn already(pass: &str, fresh: Option<Fresh>, doubt: Option<Doubt>) -> Outcome {
    let (Some(found), Some(doubt)) = (&fresh, doubt) else { return Outcome::Already };
    let ours = match found {
        Fresh::NodePool(_) | Fresh::NodeClaim(_) => found.meta().is_signed(pass),
        Fresh::Node(_) | Fresh::Deployment(_) => doubt.lost > 0,
        Fresh::Pod(_) => doubt.lost > 0 || doubt.before.is_none(),
    };
    if ours { Outcome::landed(doubt.before, fresh) } else { Outcome::Already }
}

async fn write_if_need_be_without_label(api: &Api, target: &Target, verdict: Verdict, before: Option<Fresh>) -> Result<Sent, Failure> {
    let Some(plain) = without_label(&verdict) else { return write(api, target, verdict, before).await };
    match write(api, target, verdict, before.clone()).await? {
        Sent::Clear(Outcome::Refused { .. }) if plain == Verdict::Already => Ok(Sent::Clear(Outcome::Already)),
        Sent::Clear(Outcome::Refused { .. }) => write(api, target, plain, before).await,
        sent => Ok(sent),
    }
}

/// The write to try if this one is refused.
pub fn without_label(verdict: &Verdict) -> Option<Verdict> {
    if let Verdict::Patch(patch) = verdict { patch.without_label().map(Verdict::from) } else { None }
}

async fn write(api: &Api, target: &Target, verdict: Verdict, before: Option<Fresh>) -> Result<Sent, Failure> {
    let deletes = if let Verdict::Delete { uid } = &verdict { Some(uid.clone()) } else { None };
    let version = before.as_ref().map(|before| before.meta().resource_version.clone());
    let (verb, request) = request(target, &verdict, Mode::Real { version });
    let attempted = format!("{verb} {target}");
    let error = match api.write(request).await {
        Ok(body) => {
            let after = after(target, deletes.is_some(), &body).map_err(|why| Failure::Call { attempted, why })?;
            return Ok(Sent::Clear(Outcome::landed(before, after)));
        }
        Err(error) => error,
    };
    let creates = matches!(verdict, Verdict::Create(_));
    let lost = u32::from(error.is_unclear());
    match error {
        // Somebody has deleted it, or a proxy delivered this delete twice.
        CallError::Status { code: 404, .. } if deletes.is_some() => Ok(Sent::Clear(Outcome::landed(before, None))),
        CallError::Status { code: 404, .. } if !creates => Ok(Sent::Clear(Outcome::Gone)),
        CallError::Status { code: 409, words, .. } => Ok(Sent::Doubtful(Doubt { before, deletes, lost, attempted, why: words })),
        // The credentials or the server's load are the reason, not this write.
        CallError::Status { code: 401 | 429, .. } => Err(error.failure(&attempted)),
        CallError::Status { code: status @ 400..500, words, .. } if lost == 0 => Ok(Sent::Clear(Outcome::Refused { status, words })),
        error if lost > 0 => Ok(Sent::Doubtful(Doubt { before, deletes, lost, attempted, why: error.to_string() })),
        error => Err(error.failure(&attempted)),
    }
}

/// The object after the write; a delete may be answered with a `Status` instead.
fn after(target: &Target, deleted: bool, body: &Bytes) -> Result<Option<Fresh>, String> {
    if deleted {
        let answer: Value = serde_json::from_slice(body).unwrap_or_default();
        if answer["metadata"]["name"].as_str() != Some(&target.name) || answer["kind"] == "Status" {
            return Ok(None);
        }
    }
    fresh(target.kind, body).map(Some).map_err(|why| format!("the write succeeded, but its response can't be parsed: {why}"))
}

impl Doubt {
    fn failure(self) -> Failure {
        Failure::Call { attempted: self.attempted, why: self.why }
    }

    /// The outcome if the delete is stored: the object is gone, replaced by another of its name, or being deleted.
    fn deleted(&self, found: Option<&Fresh>) -> Option<Outcome> {
        let uid = self.deletes.as_ref()?;
        let ours = found.map(Fresh::meta).filter(|meta| meta.uid == *uid);
        match ours {
            None => Some(Outcome::landed(self.before.clone(), None)),
            Some(meta) if meta.is_deleting() => Some(Outcome::landed(self.before.clone(), found.cloned())),
            Some(_) => None,
        }
    }

    /// This doubt, after an earlier one. While the first write may be the stored one, the object before it is kept.
    fn after(self, earlier: Option<Self>) -> Self {
        match earlier {
            Some(earlier) if earlier.lost > 0 => Self { lost: self.lost + earlier.lost, before: earlier.before, ..self },
            _ => self,
        }
    }
}

/// Reads an effect's object. `None`: it does not exist.
pub async fn read(api: &Api, target: &Target) -> Result<Option<Fresh>, Failure> {
    // A tenant writes the owners of a Pod, and with them the name of its Deployment.
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '.');
    let is_name = target.name.starts_with(|first: char| first.is_ascii_alphanumeric()) && target.name.chars().all(is_plain);
    if target.kind == Kind::Deployment && !is_name {
        return Ok(None);
    }
    let attempted = format!("get {target}");
    match api.read(get(&collection(target), &target.name)).await {
        Ok(body) => fresh(target.kind, &body).map(Some).map_err(|why| Failure::Call { attempted, why: why.to_string() }),
        Err(error) if error.code() == Some(404) => Ok(None),
        Err(error) => Err(error.failure(&attempted)),
    }
}

/// The object in an answer.
pub fn fresh(kind: Kind, body: &Bytes) -> Result<Fresh, Unreadable> {
    Ok(match kind {
        Kind::NodePool => Fresh::NodePool(json::direct(body)?),
        Kind::NodeClaim => Fresh::NodeClaim(json::direct(body)?),
        Kind::Node => Fresh::Node(json::direct(body)?),
        Kind::Pod => Fresh::Pod(json::from_slice(body)?),
        Kind::Deployment => Fresh::Deployment(json::from_slice(body)?),
    })
}

pub enum Mode {
    /// It is stored. A delete needs the version of the object that was judged.
    Real { version: Option<String> },
    /// The API server checks it, and stores nothing.
    DryRun,
}

/// The request for a verdict, and its verb.
pub fn request(target: &Target, verdict: &Verdict, mode: Mode) -> (&'static str, Built) {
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
            ("delete", if dry_run { request.and_then(in_address) } else { request })
        }
        Verdict::Already | Verdict::NotMine(_) | Verdict::Gone => ("get", get(&collection(target), &target.name)),
    }
}

/// Asks for a dry run in the address, too: a proxy that drops the bodies of DELETEs would make a real deletion of it.
fn in_address(mut request: http::Request<Vec<u8>>) -> Built {
    let address = format!("{}{}dryRun=All", request.uri(), if request.uri().query().is_none() { "?" } else { "&" });
    *request.uri_mut() = address.parse().map_err(|error: http::uri::InvalidUri| kube::core::request::Error::BuildRequest(error.into()))?;
    Ok(request)
}

#[cfg(test)]
mod tests;
