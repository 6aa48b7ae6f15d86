//! Pools that rotate and fail without end, for passes in trouble. In the end the counters must agree with the API
//! server's audit log.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use control_plane::{Request, Workload};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::{
    passes::{Passes, annotation},
    policy::{With, now, policy},
    pools::{large, pool},
    shell::Pass,
};

/// The nodes of this pool come too late for its policy, so its attempts are rolled back.
pub const SLOW: &str = "slow";
/// This pool has so many nodes, and at most as many slots.
pub const WIDE: (&str, u32) = ("wide", 3);
pub const POOLS: [&str; 4] = ["red", "green", WIDE.0, SLOW];

/// Each Node has one Pod.
pub async fn start() -> Passes {
    let passes = Passes::quick().await;
    for name in POOLS.into_iter().filter(|name| *name != WIDE.0) {
        passes.launch(&pool(name).label("rotate", "quick"), &Workload::new(name, name).without_budget()).await;
    }
    passes.launch(&pool(WIDE.0), &large(WIDE.0, WIDE.1).without_budget()).await;
    passes.install(&pool(SLOW).registration_delay("12s")).await;
    passes.apply(&policies()).await;
    passes
}

fn policies() -> [Value; 3] {
    let slow = policy(SLOW).with("surge.readyTimeout", "5s").with("surge.retryBackoff", "2s");
    [policy("quick"), slow, wide_policy(WIDE.1)]
}

pub fn wide_policy(slots: u32) -> Value {
    policy(WIDE.0).with("surge.maxSurge", slots)
}

/// A pass in trouble may fail, but only with a documented exit code.
pub fn exit_code(pass: &Pass) -> i32 {
    let code = pass.code.unwrap();
    assert!([0, 1, 3, 4].contains(&code) && !pass.log.contains("panicked"), "exit {code}:\n{}", pass.log);
    code
}

/// Stops new rotations, and runs passes until none is in flight. No mark of a rotation may be left.
pub async fn settle(passes: &Passes) {
    // A closed window only prevents starts. `suspend` would also hold the drains, until their attempts fail.
    let [start, end] = [6, 10].map(|hours| (now() + TimeDelta::hours(hours)).format("%R").to_string());
    let later = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": start, "end": end}]);
    passes.apply(&policies().map(|policy| policy.with("maintenanceWindows", later.clone()))).await;
    passes.until("nothing is in flight", async || join_all(POOLS.map(|pool| passes.anchor(pool))).await.iter().all(Option::is_none)).await;
    // One more pass removes the leftovers.
    passes.good_pass().await;
    let marks = ["active-rotation", "surge-for", "cordoned", "do-not-disrupt", "started-at", "surge-claim"];
    let left = passes.leftovers().await.join("\n");
    assert!(!marks.iter().any(|mark| left.contains(mark)), "{left}");
    assert_eq!(passes.placeholders().await, [""; 0]);
}

/// The stored writes of NodeClaims. If a client died before the answer, the log has the status 504, stored or not.
pub fn stored(passes: &Passes, is_stored_unanswered: impl Fn(&Request) -> bool) -> Vec<Request> {
    let writes = passes.requests().into_iter().filter(|request| request.is_write() && request.resource == "nodeclaims");
    writes.filter(|write| write.code == 200 || (write.code == 504 && is_stored_unanswered(write))).collect()
}

pub fn sets_state(write: &Request, state: &str) -> bool {
    annotation(&write.body, "state").as_deref() == Some(state)
}

/// Each outcome is counted once, and reported at most once. Returns all successes, failures and expiries.
pub async fn check_outcomes(passes: &Passes, stored: &[Request]) -> [usize; 3] {
    for pool in POOLS {
        let totals = passes.totals(pool).await;
        let counted = ["success", "failure", "expired"].map(|outcome| totals[outcome].as_u64().unwrap_or(0) as usize);
        assert_eq!(counted, outcomes(stored, pool), "{pool}: the counters (left) and the audit log (right)");
    }
    let all = outcomes(stored, "");
    println!("successes, failures and expiries: {all:?}");
    for (reason, happened) in [("RotationCompleted", all[0]), ("RotationExpired", all[2])] {
        let notes = passes.told(reason, "").await;
        assert!(BTreeSet::from_iter(&notes).len() == notes.len() && notes.len() <= happened, "{happened} happened: {notes:#?}");
    }
    all
}

/// The outcomes of NodeClaims whose names begin so. A success was marked as `draining` and deleted. A failure was stored
/// as `failed` with one more retry.
fn outcomes(stored: &[Request], prefix: &str) -> [usize; 3] {
    let writes = || stored.iter().filter(|write| write.name.starts_with(prefix));
    let marked = |state| writes().filter(|write| sets_state(write, state)).map(|write| &write.name).collect::<BTreeSet<_>>();
    let deleted = writes().filter(|write| write.verb == "delete").map(|write| &write.name).collect();
    let failed = writes().filter(|write| sets_state(write, "failed") && annotation(&write.body, "retry-count").is_some());
    [marked("draining").intersection(&deleted).count(), failed.count(), marked("expired").len()]
}
