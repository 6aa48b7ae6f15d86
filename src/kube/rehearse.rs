//! Rehearsals: a write is sent with `dryRun=All`. The API server checks it like the real one (rights, quota, limits,
//! Pod Security, policies, webhooks) and stores nothing. So a rehearsal is a read: it needs no Lease, may be repeated,
//! and ends with the deadline or a signal. It never fails a pool: if the answer is unknown, the real write will tell.
//!
//! A 4xx means that the real write would be refused, too. There is one exception: a webhook with side effects, an
//! aggregated API or a proxy may refuse only the dry run. Their messages name it.

use bytes::Bytes;
use serde_json::Value;

use super::{
    call::{Api, CallError},
    execute::{Mode, fresh, read, request, without_label},
};
use crate::{
    effect::{Effect, Fresh, Target, Verdict, rehearse as judge},
    view::Answer,
};

/// How often a write is rehearsed at most if its object changes meanwhile.
const TRIES: u32 = 3;

/// Asks whether the API server would do this, for the pass with this id. The `known` copy of the object saves a read.
/// If the object has changed since, the dry run conflicts, and the object is read again.
pub async fn rehearse(api: &Api, pass: &str, effect: &Effect, mut known: Option<Fresh>) -> Answer {
    let target = effect.target();
    let mut last = String::new();
    for tried in 0..TRIES {
        let found = match known.take() {
            Some(known) => Some(known),
            // The View has all placeholders.
            None if tried == 0 && matches!(effect, Effect::Placeholder(_)) => None,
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
        let mut answer = ask(api, &target, &verdict).await;
        if let (Ok(Answer::Refused { .. }), Some(plain)) = (&answer, without_label(&verdict)) {
            answer = ask(api, &target, &plain).await;
        }
        match answer {
            Ok(answer) => return answer,
            Err(conflict) => last = conflict,
        }
    }
    Answer::Unknown(format!("{TRIES} conflicts in a row, the last: {last}"))
}

/// Sends the dry run; `Err` if the object has changed meanwhile.
async fn ask(api: &Api, target: &Target, verdict: &Verdict) -> Result<Answer, String> {
    let (verb, request) = request(target, verdict, Mode::DryRun);
    let attempted = format!("{verb} {target} (dry run)");
    let creates = matches!(verdict, Verdict::Create(_));
    match api.read(request).await {
        // A webhook may change a new object, so that one is looked at.
        Ok(body) => Ok(Answer::Agreed { after: if creates { after(target, &body) } else { None } }),
        Err(CallError::Status { code: 409, words, .. }) => Err(words),
        Err(CallError::Status { code: 404, words, .. }) if !creates => Ok(Answer::Unknown(format!("{attempted}: {words}"))),
        Err(CallError::Status { code: status @ 400..=500, words, .. }) if is_about_the_write(status, &words) => {
            Ok(Answer::Refused { status, words })
        }
        Err(error) => Ok(Answer::Unknown(error.failure(&attempted).to_string())),
    }
}

/// The object as it would be. A proxy may answer with a `Status` instead.
fn after(target: &Target, body: &Bytes) -> Option<Box<Fresh>> {
    let answer: Value = serde_json::from_slice(body).ok()?;
    if answer["kind"] == "Status" {
        return None;
    }
    fresh(target.kind, body).ok().map(Box::new)
}

/// Whether the real write would be refused, too. Not if only the dry run is refused, nor if the credentials (401) or
/// the server's load (408, 429) are the reason. If a required webhook doesn't answer, the API server says 500: that
/// would stop the real write.
fn is_about_the_write(status: u16, words: &str) -> bool {
    let squeezed: String = words.to_lowercase().chars().filter(|character| character.is_alphanumeric()).collect();
    let is_of_a_webhook = squeezed.contains("failedcallingwebhook");
    !matches!(status, 401 | 408 | 429) && (status < 500 || is_of_a_webhook) && !squeezed.contains("dryrun")
}

#[cfg(test)]
mod tests;
