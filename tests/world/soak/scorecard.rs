//! What the rules cost in mixed clusters. The judges only say whether a night was wrong; these figures also show a rule
//! that makes it worse.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use noderotation::{
    api::{events::Reason, time::Time},
    rotation::notice::Notice,
    world::{history::Event, models::World},
};

use super::{alone::outages, play};
use crate::{
    judges::{history::History, snapshot::Pool},
    mixed::{self, NIGHTS},
};

/// Clusters of 8 to 14 nodes, which a debug build plays in a minute. In two, only StatefulSets fail on the bad AMI.
const SEEDS: [u64; 4] = [0, 10, 19, 29];

/// The figures of one or more nights.
#[derive(Debug, Default, Clone, Copy)]
pub struct Score {
    outages: usize,
    /// The length of all outages.
    downtime: TimeDelta,
    pods_moved: usize,
    launches: usize,
    failed_attempts: usize,
    expirations: usize,
    /// The most nodes that were cordoned at once without being replaced.
    cordoned: usize,
    /// The longest time from the start of a rotation to its drain.
    longest_wait: TimeDelta,
}

impl Score {
    pub fn of(history: &History, world: &World, notices: &[Notice]) -> Self {
        let count = |event| world.history.iter().filter(|entry| entry.event == event).count();
        let pools = history.moments.iter().flat_map(|moment| &moment.cluster.pools);
        Self {
            outages: outages(history),
            downtime: downtime(history),
            pods_moved: world.pools.iter().map(|pool| pool.moved.inside + pool.moved.outside).sum(),
            launches: count(Event::Launched),
            failed_attempts: notices.iter().filter(|notice| notice.is(Reason::RotationFailed)).count(),
            expirations: count(Event::Expired),
            cordoned: pools.map(cordoned_bystanders).max().unwrap_or_default(),
            longest_wait: longest_wait(history),
        }
    }

    fn and(self, other: Self) -> Self {
        Self {
            outages: self.outages + other.outages,
            downtime: self.downtime + other.downtime,
            pods_moved: self.pods_moved + other.pods_moved,
            launches: self.launches + other.launches,
            failed_attempts: self.failed_attempts + other.failed_attempts,
            expirations: self.expirations + other.expirations,
            cordoned: self.cordoned.max(other.cordoned),
            longest_wait: self.longest_wait.max(other.longest_wait),
        }
    }

    /// Returns the figures with their names, in the order of the table.
    fn cells(self) -> [(&'static str, String); 8] {
        [
            ("outages", self.outages.to_string()),
            ("minutes down", self.downtime.num_minutes().to_string()),
            ("Pods moved", self.pods_moved.to_string()),
            ("launches", self.launches.to_string()),
            ("failed attempts", self.failed_attempts.to_string()),
            ("expirations", self.expirations.to_string()),
            ("most cordoned bystanders", self.cordoned.to_string()),
            ("most minutes to a drain", self.longest_wait.num_minutes().to_string()),
        ]
    }
}

fn downtime(history: &History) -> TimeDelta {
    let mut sum = TimeDelta::zero();
    for pair in history.moments.windows(2) {
        let down = pair[0].cluster.services.iter().filter(|service| service.serving().next().is_none()).count();
        sum += (pair[1].cluster.now - pair[0].cluster.now) * i32::try_from(down).unwrap();
    }
    sum
}

fn cordoned_bystanders(pool: &Pool) -> usize {
    let cordoned =
        pool.claims().filter(|claim| claim.node().and_then(|node| pool.nodes.get(node)).is_some_and(|node| node.spec.unschedulable));
    cordoned.filter(|claim| !claim.metadata.is_deleting() && !pool.is_anchored(&claim.metadata.name)).count()
}

fn longest_wait(history: &History) -> TimeDelta {
    let mut starts: BTreeMap<&str, Time> = BTreeMap::new();
    let mut longest = TimeDelta::zero();
    for cluster in history.moments.iter().map(|moment| &moment.cluster) {
        let mut waiting = BTreeMap::new();
        for claim in cluster.pools.iter().flat_map(Pool::anchored) {
            let name = claim.metadata.name.as_str();
            let start = starts.get(name).copied().unwrap_or(cluster.now);
            if claim.metadata.is_deleting() {
                longest = longest.max(cluster.now - start);
            } else {
                waiting.insert(name, start);
            }
        }
        starts = waiting;
    }
    longest
}

/// CONTRIBUTING.md says what to do if a figure changes.
#[test]
fn mixed_clusters() {
    let play_seeds = |(situation, slots)| {
        let scores = SEEDS.map(|seed| {
            let told = play(&mixed::night(seed, situation, slots), None, None);
            assert_eq!(told.wrong, [""; 0], "seed {seed}, {situation:?}, {slots} slots");
            told.score
        });
        scores.into_iter().fold(Score::default(), Score::and).cells()
    };
    let columns =
        std::thread::scope(|scope| NIGHTS.map(|night| scope.spawn(move || play_seeds(night))).map(|thread| thread.join().unwrap()));
    let row = |name: &str, cells: [String; 6]| format!("{name:24}{}\n", cells.map(|cell| format!("{cell:>12}")).concat());
    let mut table = row("", NIGHTS.map(|(situation, _)| format!("{situation:?}")));
    table += &row("slots", NIGHTS.map(|(_, slots)| slots.to_string()));
    for (index, (name, _)) in columns[0].iter().enumerate() {
        table += &row(name, columns.each_ref().map(|column| column[index].1.clone()));
    }
    insta::assert_snapshot!(table);
}
