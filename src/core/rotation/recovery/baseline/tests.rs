use serde_json::json;

use super::*;
use crate::{
    stored::moved::BYTES,
    testing::fleet::{mins, now, typed},
};

const HEALTHY: Count = Count { ready: 1, is_degraded: false, is_steady: true };

fn workload(index: usize) -> Workload {
    typed(&json!(["shop", "Deployment", format!("app-{index:04}"), null]))
}

fn counts(workloads: usize, count: Count) -> Counts {
    (0..workloads).map(|index| (workload(index), Some(count))).collect()
}

#[test]
fn a_drain_gets_as_many_workloads_as_fit_and_a_recount_loses_none_of_them() {
    let claim = "n".repeat(69);
    let ill = Count { is_degraded: true, ..HEALTHY };
    for (count, mentions) in [(HEALTHY, 1), (ill, 2), (Count { is_steady: false, ..HEALTHY }, 2), (Count { is_steady: false, ..ill }, 3)] {
        let mut moved = Moved::default();
        let unwatched = store_counts(&mut moved, &claim, counts(1500, count), now(), false);
        let stored = moved.drains[&claim].workloads.len();
        assert_eq!(stored + unwatched.len(), 1500);
        assert!((moved.bytes()..moved.bytes() + mentions * workload(0).bytes()).contains(&BYTES), "{} bytes", moved.bytes());
        assert_eq!(store_counts(&mut moved, &claim, counts(stored, count), now(), false), []);
    }
}

#[test]
fn a_recount_keeps_the_time_of_the_first_count_and_the_canary() {
    let mut moved = Moved::default();
    store_counts(&mut moved, "a", counts(1, HEALTHY), now(), true);
    store_counts(&mut moved, "a", counts(1, HEALTHY), now() + mins(1), false);
    assert_eq!((moved.drains["a"].since, moved.drains["a"].is_canary), (now(), true));
}
