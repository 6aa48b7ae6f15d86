//! A rotation is stopped at one of its writes. Then the write is refused, or an annotation of ours gets a broken value.

use chrono::TimeDelta;
use control_plane::one_in;
use noderotation::{
    cluster::Cluster,
    pass::{look, take_step},
};
use noderotation_core::{
    api::{keys, time::later},
    effect::Kind,
};

use crate::{
    faults::Fault,
    faulty_cluster::FaultyCluster,
    operator::Operator,
    refused::{FIRST, Trouble, scenario},
};

/// The last write before each state.
const STATES: [(Trouble, &str); 9] = [
    (Trouble::None, "record the closed windows"),
    (Trouble::None, "record the start of the rotation"),
    (Trouble::None, "create the placeholder"),
    (Trouble::None, "set the state to draining"),
    (Trouble::None, "so that Karpenter drains"),
    (Trouble::NeverReady, "and count the attempt"),
    (Trouble::NeverReady, "and count the outcome"),
    (Trouble::Deleted, "set the state to expired"),
    (Trouble::Late, "set the state to draining"),
];

fn faulty_cluster(trouble: Trouble, fault: Option<(u64, Fault)>) -> FaultyCluster {
    let cluster = FaultyCluster::new(&scenario(trouble, None), fault);
    if trouble == Trouble::Deleted {
        cluster.pass();
        cluster.world.borrow_mut().delete_claim(FIRST);
    }
    cluster
}

/// Runs passes for up to three hours, until a write has these words. Returns its number.
fn until(cluster: &FaultyCluster, words: &str) -> Option<u64> {
    (0..60).find_map(|_| {
        cluster.pass();
        let found = cluster.ledger.borrow().log.iter().zip(1..).find_map(|(line, number)| line.contains(words).then_some(number));
        if found.is_none() {
            cluster.advance(later(cluster.now(), TimeDelta::minutes(3)));
        }
        found
    })
}

#[test]
fn no_broken_value_blocks_a_pool_for_good() {
    let (huge, node) = ("9".repeat(10_000), format!("node-{FIRST}"));
    let values = ["", "-1", "2999-01-01T00:00:00Z", "{\"success\":\"three\"", &huge];
    let objects = [(Kind::NodePool, "web"), (Kind::NodeClaim, FIRST), (Kind::Node, &node)];
    // A freeze that can't be read, or a successor that doesn't exist, stops the pool on purpose.
    let ours = keys::ANNOTATIONS.iter().map(|key| key.key).filter(|key| ![keys::FREEZE, keys::SUCCESSOR].contains(key));
    let broken = ours.flat_map(|key| objects.map(|object| values.map(|value| (key, object, value)))).flatten();
    let step = one_in(149);
    for (index, (trouble, words)) in STATES.into_iter().enumerate() {
        let write = until(&faulty_cluster(trouble, None), words).expect(words);
        for (key, (kind, name), value) in broken.clone().skip(index % step).step_by(step) {
            let cluster = faulty_cluster(trouble, Some((write, Fault::DieAfter)));
            until(&cluster, words);
            cluster.world.borrow_mut().annotate(kind, name, key, Some(value));
            let next = until(&cluster, "record the start of the rotation of web-1");
            assert!(next.is_some(), "after {words:?}, {key} of {name} is {value:.40}: {:#?}", cluster.ledger.borrow().log);
        }
    }
}

#[test]
fn a_start_that_is_refused_anywhere_fails_the_pool_leaves_no_mark_and_says_so() {
    let anchor = until(&faulty_cluster(Trouble::None, None), "record the start of the rotation").unwrap();
    for write in anchor..anchor + 4 {
        let cluster = faulty_cluster(Trouble::None, Some((write, Fault::Refuse)));
        let report = cluster.pass();
        assert!(report.failed() && report.pools["web"].failed && report.pools["web"].assessment.in_flight.is_empty());
        assert!(cluster.world.borrow().view.marked.values().all(|node| node.metadata.annotation(keys::SURGE_FOR).is_none()));
        let told: Vec<&str> = cluster.told.borrow().iter().map(|notice| notice.reason).collect();
        let expected: &[&str] =
            if write == anchor { &["NodePoolRefused"] } else { &["RotationStarted", "RotationReleased", "SurgeRefused"] };
        assert!(told.starts_with(expected), "{write}: {told:?}");
    }
}

#[tokio::test]
async fn a_step_ends_at_a_write_whose_condition_no_longer_holds() {
    let cluster = faulty_cluster(Trouble::None, None);
    let step = look(&cluster, &cluster.config).await.unwrap().decision.steps.remove("web").unwrap();
    cluster.world.borrow_mut().annotate(Kind::NodePool, "web", keys::FREEZE, Some("soon"));
    assert!(step.start.is_some() && !take_step(&cluster, &step).await.failed());
    assert!(cluster.ledger.borrow().log.iter().all(|line| !line.contains(FIRST) || line.contains("taint")));
}
