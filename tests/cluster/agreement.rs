//! Compares the simulated cluster (the world) with a real control plane. Both play the same scenes, with the same
//! results.
//!
//! A scene ([`scene::scenes`]) is a pool with a workload, a policy, and the actions of an operator. All scenes run at
//! the same time, with a pass every two seconds. The world has an API server in memory, the real client, and a clock
//! that jumps. On the other side, real passes work with real Karpenter. The world has the same delays as the control
//! plane, and no value is adjusted to make the results equal. [`story`] describes both sides in the same words, from
//! the objects of the API alone.
//!
//! # Rules of the comparison ([`compare`])
//! - **Transitions:** Each pool has the same transitions, with the same details. A third Node is a difference, and so
//!   is a drain before the replacement is Ready, another counter, or one more attempt.
//! - **Order:** Transitions of one NodeClaim have the same order. So do those of two NodeClaims, if the world has more
//!   time between them than a cadence and the slowest pass. With less time, no pass could know which came first.
//! - **Times** are measured from the last event whose time an object has: a start, a deletion or a count.
//!   - No transition may come earlier than in the world by more than one cadence. A busy machine only makes things
//!     later, so this finds each delay that the world has and Karpenter lacks.
//!   - A busy machine makes one pool late, but hardly all of them. So if three or more pools make the same transition,
//!     the quickest may be late by one cadence and two of the slowest passes: one that looked too early, and the one
//!     that acts. This finds long delays that the world lacks.
//!
//! # Known differences
//! - Karpenter repeats a refused eviction after 0.1 s, 0.2 s, and so on up to 10 s. The world has whole seconds. If a
//!   Pod becomes Ready just then, either this or the next eviction succeeds. The world takes the earlier one, and the
//!   scenes change budgets in the middle between two.
//! - kwok starts Pods on Nodes that are not Ready. No kubelet does that, so such a placeholder doesn't count.
//! - KWOK reports that the instance of a deleted Node is gone. So a Node that isn't Ready ends at once, without a
//!   drain. Real providers don't do that, and neither does the world. So the end of a Node that was never Ready is left
//!   out.
//! - With KWOK, `spec.limits` count the requests of Pods. The limits of a scene have the same room on both sides.

use std::{collections::BTreeMap, time::Duration};

use noderotation::world::fleet::Model;

mod compare;
mod embedded;
mod operator;
mod real;
mod scene;
mod story;

/// The time for which Karpenter gathers Pods. It has two reasons:
///
/// - Times have whole seconds. A NodeClaim counts as new only if its second is later than the start of the attempt.
/// - If this time ends between the deletes of a NodeClaim and its placeholder, Karpenter launches a third Node. So it
///   must be longer than a pass needs for both, even on a busy machine.
const BATCH: Duration = Duration::from_secs(2);
/// The time until Pods are Ready, also placeholders. It takes up to a second more.
const POD_READY: Duration = Duration::from_secs(3);

#[tokio::test(flavor = "multi_thread")]
async fn simulated_and_real_clusters_have_the_same_history() {
    assert_same_history(scene::scenes()).await;
}

/// The forecast for Karpenter alone rests on this.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn karpenter_replaces_drifted_nodes_in_both_alike() {
    assert_same_history(scene::of_drift()).await;
}

async fn assert_same_history(scenes: Vec<scene::Scene>) {
    let copy = scenes.clone();
    let in_world = tokio::task::spawn_blocking(move || embedded::play(&copy, &embedded::model()));
    let real = real::play(&scenes).await;
    let world = in_world.await.unwrap();
    let differences = compare::differences(&world, &real.rows, real.slowest);
    let told = |rows: &BTreeMap<String, Vec<story::Row>>| rows.iter().map(|(pool, rows)| compare::listed(pool, rows)).collect::<String>();
    assert!(
        differences.is_empty(),
        "{}\n\nIn the world:\n{}\nOn the real control plane, with passes of {:?} at most:\n{}",
        differences.join("\n"),
        told(&world),
        real.slowest,
        told(&real.rows)
    );
}

/// Compares the world with itself, after one delay has changed.
#[test]
#[ignore = "make verify"]
fn a_wrong_delay_of_more_than_a_cadence_is_found() {
    let mut scenes = scene::scenes();
    scenes.retain(|scene| ["plain", "wide", "held"].contains(&scene.name));
    let right = embedded::play(&scenes, &embedded::model());
    assert_eq!(compare::differences(&right, &right, Duration::ZERO), [""; 0]);
    let differs = |model: Model| {
        let found = compare::differences(&embedded::play(&scenes, &model), &right, Duration::ZERO);
        found.first().and_then(|first| first.split(':').next().map(str::to_owned))
    };
    let early = Some("too early".to_owned());
    assert_eq!(differs(Model { batch: 5, ..embedded::model() }), early);
    assert_eq!(differs(Model { initialize: 5..=5, ..embedded::model() }), early);
    assert_eq!(differs(Model { pause: 7..=7, ..embedded::model() }), early);
    assert_eq!(differs(Model { terminate: 9..=9, ..embedded::model() }), early);
    assert_eq!(differs(Model { drain: 9, ..embedded::model() }), early);
    assert_eq!(differs(Model { pause: 0..=0, ..embedded::model() }), Some("too late, and all others more so".to_owned()));
}
