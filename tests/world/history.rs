//! The history of a night, whatever happens to the passes: each node stands in it once, and no window has two digests.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use control_plane::one_in;
use noderotation::cluster::Cluster;
use noderotation_core::{
    api::{events::Reason, time::Time},
    rotation::{context::Recording, report::history::digest::Digest},
    stored::{
        history::{Gap, History, Nodes},
        totals::Totals,
    },
};
use serde_json::json;

use crate::{
    faults::{FAULTS, Fault},
    faulty_cluster::FaultyCluster,
    operator::Operator,
    scenario::{Scenario, begin, pool},
};

fn minute(count: i64) -> Time {
    begin() + TimeDelta::minutes(count)
}

/// The window is open from minute 10 to 25. `web` has a due node, and Karpenter expires both nodes of `jobs` before it.
fn night() -> Scenario {
    let mut scenario = Scenario::quiet();
    scenario.config.history = Some(Recording { last_look: None });
    scenario.policy["maintenanceWindows"] = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": "00:10", "end": "00:25"}]);
    scenario.pools = vec![pool("jobs", 2, "168h", Some("1h"), 0), pool("web", 1, "168h", Some("1h"), 0)];
    let life = TimeDelta::hours(168);
    scenario.pools[0].nodes[0].created = minute(4) - life;
    scenario.pools[0].nodes[1].created = minute(7) - life;
    scenario.pools[1].nodes[0].created = begin() - TimeDelta::hours(130);
    scenario
}

fn play(scenario: &Scenario, fault_at: Option<(u64, Fault)>, minutes: impl Iterator<Item = i64>) -> (FaultyCluster, Vec<Digest>) {
    let cluster = FaultyCluster::new(scenario, fault_at);
    for count in minutes {
        cluster.advance(minute(count).max(cluster.now()));
        cluster.pass();
    }
    let digests = cluster.digests.take();
    (cluster, digests)
}

fn stored(cluster: &FaultyCluster, pool: &str) -> (History, Totals) {
    let meta = cluster.world.borrow().view.pools[pool].metadata.clone();
    (History::of(&meta).unwrap(), Totals::of(&meta).unwrap())
}

fn expiry_events(cluster: &FaultyCluster) -> BTreeSet<String> {
    cluster.told.borrow().iter().filter(|notice| notice.is(Reason::NodeExpired)).map(|notice| notice.claim().into()).collect()
}

fn names(nodes: &Nodes) -> String {
    assert_eq!(nodes.count as usize, nodes.claims.len());
    nodes.claims.join(" ")
}

#[test]
fn a_night_is_recorded_once_whatever_meets_each_write() {
    let (plain, digests) = play(&night(), None, 0..32);
    let [digest] = &digests[..] else { panic!("{digests:?}") };
    assert_eq!((digest.window.end, digest.next), (minute(25), Some(minute(24 * 60 + 10))));
    assert_eq!([&digest.pools["web"].tally.replaced, &digest.pools["jobs"].tally.expired].map(names), ["web-0", "jobs-0 jobs-1"]);

    let every = (1..=plain.attempted.borrow().len() as u64).flat_map(|write| FAULTS.map(|fault| (write, fault)));
    let sampled = every.enumerate().filter(|(index, (_, fault))| *fault == Fault::DieAfter || index % one_in(11) == 0);
    for fault_at in sampled.map(|(_, fault_at)| Some(fault_at)).chain([None]) {
        let (cluster, digests) = play(&night(), fault_at, 0..32);
        let [(jobs, of_jobs), (web, of_web)] = ["jobs", "web"].map(|pool| stored(&cluster, pool));
        assert_eq!((jobs.windows.len(), web.windows.len()), (1, 1), "{fault_at:?}");
        assert_eq!((names(&jobs.windows[0].tally.expired), of_jobs.nodes_expired), ("jobs-0 jobs-1".into(), 2), "{fault_at:?}");
        assert_eq!(expiry_events(&cluster), ["jobs-0", "jobs-1"].map(String::from).into(), "{fault_at:?}");
        assert_eq!(u64::from(web.windows[0].tally.replaced.count), of_web.outcomes.success, "{fault_at:?}");
        assert!(digests.len() <= 1 && of_web.nodes_expired == 0 && jobs.gaps.is_empty(), "{fault_at:?}: {digests:?}");
    }
}

#[test]
fn missed_passes_are_recorded_and_their_nodes_are_not_counted_as_seen() {
    let (cluster, digests) = play(&night(), None, (0..2).chain(40..42));
    let (jobs, totals) = stored(&cluster, "jobs");
    assert_eq!(jobs.gaps, [Gap { from: minute(1), to: minute(40) }]);
    assert_eq!((names(&jobs.windows[0].tally.unseen), totals.nodes_expired), ("jobs-0 jobs-1".into(), 0));
    assert_eq!(Vec::from_iter(digests[0].gaps.clone()), jobs.gaps);
}

#[test]
fn a_node_that_is_replaced_before_its_deadline_has_not_expired() {
    let cluster = FaultyCluster::new(&night(), None);
    cluster.pass();
    cluster.world.borrow_mut().delete_claim("jobs-1");
    for count in 1..10 {
        cluster.advance(minute(count));
        cluster.pass();
    }
    assert_eq!(names(&stored(&cluster, "jobs").0.current.expired), "jobs-0");
}
