//! All of noderotation's annotations on a NodePool fit into Kubernetes' limit, even if each is full.

use std::collections::BTreeMap;

use super::*;
use crate::stored::{
    anchors::{self, Anchor},
    history, moved, rejections,
    slow_drains::{self, SlowDrain, SlowDrains},
};

/// `TotalAnnotationSizeLimitB` in `k8s.io/apimachinery/pkg/api/validation/objectmeta.go`.
const LIMIT: usize = 256 << 10;
/// Room for our short annotations, and for those of Karpenter and kubectl.
const OTHERS: usize = 8 << 10;

/// Returns the longest names of NodeClaims: a NodePool's name has up to 63 characters.
fn names(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|index| format!("{}-{index:05}", "n".repeat(63)))
}

fn bytes(value: &impl serde::Serialize) -> usize {
    serde_json::to_string(value).unwrap().len()
}

#[test]
fn the_size_limits_of_all_annotations_fit_into_one_nodepool() {
    let time = ago(mins(1));
    let drain: SlowDrain =
        typed(&json!({"reason": "Placeholder", "uid": "u".repeat(36), "due": "blackout", "begun": time, "deleted": time}));
    let slow = SlowDrains { claims: names(slow_drains::MOST).map(|name| (name, drain.clone())).collect(), tainted: false };
    let anchor = |claim| -> Anchor {
        typed(&json!({
            "claim": claim, "state": "draining", "drainingAt": time, "surgeWait": "1h59m59s", "surgePath": "provisioned",
            "failuresCountedAt": time,
        }))
    };
    let sizes = [
        ("marks", bytes(&slow)),
        // A slot has either a rotation or a cooldown, which is shorter.
        ("further-rotations", bytes(&Vec::from_iter(names(anchors::MOST).map(anchor)))),
        ("abort", bytes(&Vec::from_iter(names(anchors::MOST)))),
        ("moved-workloads", moved::BYTES),
        ("history", history::MOST_BYTES),
        ("rejections", rejections::MOST_BYTES),
    ];
    let sum: usize = sizes.iter().map(|(_, bytes)| bytes).sum();
    assert!(sum + OTHERS <= LIMIT, "{sum} bytes: {sizes:?}");
}

#[test]
fn the_entries_of_drains_count_toward_the_limit_of_their_record() {
    let drained =
        json!({"since": ago(mins(2)), "workloads": [[["shop", "StatefulSet", "db", null], 1]], "first": true, "ended": ago(mins(1))});
    let record: moved::Moved = typed(&json!({"drains": BTreeMap::from_iter(names(slow_drains::MOST).map(|name| (name, &drained)))}));
    assert!(bytes(&record) + record.room() <= moved::BYTES, "{} bytes, and room for {}", bytes(&record), record.room());
}
