//! The Event or log line about a write that landed. Its words come from the object before and after the write.

use super::{
    notice::Notice,
    step::{Planned, Say},
};
use crate::{
    api::{
        events::Reason,
        keys,
        state::retry_count,
        time::{format_duration, to_annotation},
    },
    effect::{Effect, Ended, Fresh, Outcome, PoolWrite},
};

/// An Event with its log line, or a log line alone.
#[derive(Debug, Clone, PartialEq)]
pub enum Told {
    Notices(Vec<Notice>),
    Log(String),
}

/// The message about this outcome; `None` unless the write has landed.
pub fn told(planned: &Planned, outcome: &Outcome) -> Option<Told> {
    let Outcome::Landed { before, after } = outcome else { return None };
    let say = planned.say.as_deref()?;
    let notice = match say {
        Say::Log(line) => return Some(Told::Log(line.clone())),
        Say::Notices(notices) => return Some(Told::Notices(notices.clone())),
        Say::Notice(notice) => notice.clone(),
        Say::Failed { claim, pool, why } => {
            let retries = match after {
                Some(Fresh::NodeClaim(after)) => retry_count(&after.metadata),
                _ => 0,
            };
            let message = format!("Attempt {retries} on NodeClaim {} failed and was rolled back: {why}", claim.name);
            Notice::new(Reason::RotationFailed, claim.clone(), pool, message)
        }
        Say::Released { pool, claim, announce_expired } => {
            let before = before.as_ref()?;
            let Effect::Pool(_, PoolWrite::Release { end, at, .. }) = &planned.effect else { return None };
            match end.counts(before) {
                Ended::Success => {
                    let meta = &before.metadata;
                    let wait = meta.annotation(keys::SURGE_WAIT).map_or("without a surge".into(), |wait| format!("surge {wait}"));
                    let drain = meta.stamp(keys::DRAINING_AT).time().filter(|since| since <= at);
                    let drain = drain.map_or("drain of unknown length".into(), |since| format!("drain {}", format_duration(*at - since)));
                    let message = format!("NodeClaim {} was rotated at {}: {wait}, {drain}", claim.name, to_annotation(*at));
                    Notice::new(Reason::RotationCompleted, pool.clone(), &pool.name, message).on(&claim.name)
                }
                Ended::Expired if *announce_expired => {
                    let message = format!("NodeClaim {} was gone before its rotation could finish", claim.name);
                    Notice::new(Reason::RotationExpired, claim.clone(), &pool.name, message)
                }
                Ended::Expired | Ended::Failure => return Some(Told::Log(format!("released the anchor on NodeClaim {}", claim.name))),
                Ended::Nothing => return Some(Told::Log(format!("released the anchor on NodeClaim {} without an outcome", claim.name))),
            }
        }
    };
    Some(Told::Notices(vec![notice]))
}
