//! Sends writes as dry runs (`dryRun=All`). The API server checks them like real ones (RBAC, quota, limits, Pod
//! Security, policies, webhooks) and stores nothing. So a dry run counts as a read: it needs no Lease, may be retried,
//! and ends at the deadline or on a signal. It never fails a NodePool: if the result is unknown, the real write
//! decides.
//!
//! A 4xx means that the real write would be refused, too. There is one exception: a webhook with side effects, an
//! aggregated API or a proxy may refuse only the dry run. Their messages name it.

use bytes::Bytes;
use noderotation_core::{
    effect::{Effect, Fresh, Target, Verdict, apply_for_dry_run as judge},
    view::Answer,
};
use serde_json::Value;

use super::{
    call::{Api, CallError},
    execute::{Mode, parse_object, read, request, without_label},
};

/// The maximum number of attempts if the object keeps changing.
const TRIES: u32 = 3;

/// Sends a write as a dry run, and returns whether the API server would accept it. `pass` is the ID of this pass. A
/// `known` copy of the object saves a read; if it is outdated, the object is read again.
pub(super) async fn dry_run(api: &Api, pass: &str, effect: &Effect, mut known: Option<Fresh>) -> Answer {
    let target = effect.target();
    let mut last = String::new();
    for attempt in 0..TRIES {
        let found = match known.take() {
            Some(known) => Some(known),
            // The View has all placeholders.
            None if attempt == 0 && matches!(effect, Effect::Placeholder(_)) => None,
            None => match read(api, &target).await {
                Ok(found) => found,
                Err(failure) => return Answer::Unknown(failure.to_string()),
            },
        };
        let verdict = match judge(effect, found.as_ref(), pass) {
            Verdict::Already => return Answer::Agreed { after: found.map(Box::new) },
            Verdict::NotMine(why) => return Answer::Unknown(why),
            Verdict::Gone => return Answer::Unknown(format!("{target} does not exist")),
            write => write,
        };
        let mut answer = send_dry_run(api, &target, &verdict).await;
        if let (Ok(Answer::Refused { .. }), Some(plain)) = (&answer, without_label(&verdict)) {
            answer = send_dry_run(api, &target, &plain).await;
        }
        match answer {
            Ok(answer) => return answer,
            Err(conflict) => last = conflict,
        }
    }
    Answer::Unknown(format!("{TRIES} conflicts in a row, the last: {last}"))
}

/// Sends one dry run and classifies the response. Returns `Err` with the server's message on a conflict.
async fn send_dry_run(api: &Api, target: &Target, verdict: &Verdict) -> Result<Answer, String> {
    let (verb, request) = request(target, verdict, Mode::DryRun);
    let attempted = format!("{verb} {target} (dry run)");
    let creates = matches!(verdict, Verdict::Create(_));
    match api.read(request).await {
        // A webhook may mutate a new object, so the result of a create is returned.
        Ok(body) => Ok(Answer::Agreed { after: if creates { parse_returned_object(target, &body) } else { None } }),
        Err(CallError::Status { code: 409, words: message, .. }) => Err(message),
        Err(CallError::Status { code: 404, words: message, .. }) if !creates => Ok(Answer::Unknown(format!("{attempted}: {message}"))),
        Err(CallError::Status { code: status @ 400..=500, words: message, .. }) if would_reject_real_write(status, &message) => {
            Ok(Answer::Refused { status, words: message })
        }
        Err(error) => Ok(Answer::Unknown(error.failure(&attempted).to_string())),
    }
}

/// Parses the object that a dry run returned. Returns `None` if it is malformed, or if a proxy returned a `Status`
/// instead.
fn parse_returned_object(target: &Target, body: &Bytes) -> Option<Box<Fresh>> {
    let answer: Value = serde_json::from_slice(body).ok()?;
    if answer["kind"] == "Status" {
        return None;
    }
    parse_object(target.kind, body).ok().map(Box::new)
}

/// Returns whether an error means that the real write would also be rejected. It doesn't if only the dry run is
/// rejected, or the cause is the credentials (401) or the server's load (408, 429). It does for the 500 that the API
/// server returns if a required webhook is unreachable.
fn would_reject_real_write(status: u16, message: &str) -> bool {
    let squeezed: String = message.to_lowercase().chars().filter(|character| character.is_alphanumeric()).collect();
    let is_of_a_webhook = squeezed.contains("failedcallingwebhook");
    !matches!(status, 401 | 408 | 429) && (status < 500 || is_of_a_webhook) && !squeezed.contains("dryrun")
}

#[cfg(test)]
mod tests;
