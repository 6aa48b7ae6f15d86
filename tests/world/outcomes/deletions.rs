//! A pass deletes no old NodeClaim during a freeze, or long after its window. Only a forceful fallback may.

use chrono::TimeDelta;
use noderotation_core::{api::time::later, stored::anchors::Anchor};

use super::{Case, Exception, drains::Drain, first};
use crate::judges::{
    gates::{is_frozen, is_window_open},
    history::History,
};

pub fn no_pass_drains_during_a_freeze_or_long_after_the_window(history: &History, drains: &[Drain<'_>]) -> Vec<Case> {
    if history.is_forged {
        return Vec::new();
    }
    let is_fallback = |drain: &Drain<'_>| {
        let pool = history.moments[drain.begun].cluster.pool(drain.pool.name());
        pool.and_then(|pool| Anchor::of(&pool.object.metadata, drain.name())).is_some_and(|anchor| anchor.is_fallback())
    };
    drains.iter().filter(|drain| !is_fallback(drain)).filter_map(|drain| case(history, drain)).collect()
}

fn case(history: &History, drain: &Drain<'_>) -> Option<Case> {
    let now = drain.now();
    if is_frozen(drain.pool, now) {
        return Some(Case { words: format!("{now}: a pass deletes {} during a freeze", drain.name()), exception: None });
    }
    // The launch has one `readyTimeout`, and so have the rollouts and a second launch after them. Missed passes get another.
    let limit = drain.settings().ready_timeout * if history.has_rollouts { 4 } else { 2 };
    let mut minutes = (0..=limit.num_minutes() + 1).map(|count| later(now, -TimeDelta::minutes(count)));
    if minutes.any(|at| is_window_open(history, drain.pool, at)) {
        return None;
    }
    let words = format!("{now}: a pass deletes {} more than {} minutes after the window", drain.name(), limit.num_minutes());
    Some(Case { words, exception: first([(Exception::OutOfTime, drain.is_out_of_time(history))]) })
}
