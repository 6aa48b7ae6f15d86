//! What the rules cost in mixed clusters. The judges only say whether a night was wrong; these figures also show a rule
//! that makes it worse.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use noderotation::world::{history::Event, models::World};
use noderotation_core::api::{events::Reason, karpenter::NodeClaim, time::Time};

use super::{
    Told,
    alone::{gathered, outages},
    play,
};
use crate::{
    defects::Defect,
    judges::{
        history::History,
        snapshot::{Pool, Snapshot},
    },
    mixed,
    mixed::{AGE_THRESHOLD, Situation, minute},
};

/// Clusters of 8 to 14 nodes, which a debug build plays in a minute. In two, only StatefulSets fail on the bad AMI.
const SEEDS: &[u64] = &[0, 10, 19, 29];

/// The heading, situation, slots and seeds of each column.
const COLUMNS: [(&str, Situation, u32, &[u64]); 7] = [
    ("OneDueNode", Situation::OneDueNode, 1, SEEDS),
    // No other node has room for the Pods of the due one.
    ("NoRoom", Situation::OneDueNode, 1, &[7, 39, 50]),
    ("NewAmi", Situation::NewAmi, 1, SEEDS),
    ("NewAmi", Situation::NewAmi, 3, SEEDS),
    ("BadAmi", Situation::BadAmi, 1, SEEDS),
    ("BadAmi", Situation::BadAmi, 3, SEEDS),
    // Only StatefulSets fail, and a canary has none.
    ("PartlyBad", Situation::BadAmi, 10, &[4]),
];

/// The figures of one or more nights.
#[derive(Debug, Default, Clone, Copy)]
pub struct Score {
    /// The nodes that are still due at the end.
    pub nodes_left: usize,
    /// From the opening of the window until the last due node is gone, or until the end if one is left.
    time_to_finish: TimeDelta,
    outages: usize,
    /// The length of all outages.
    downtime: TimeDelta,
    /// The most workloads without a Ready Pod at once.
    most_down: usize,
    gathered: usize,
    pods_moved: usize,
    launches: usize,
    pub failed_attempts: usize,
    pub expirations: usize,
    /// The most nodes that were cordoned at once without being replaced.
    cordoned: usize,
    /// The longest time from the start of a rotation to its drain.
    longest_wait: TimeDelta,
}

impl Score {
    pub fn of(Told { history, world, notices, .. }: &Told) -> Self {
        let count = |event| world.history.iter().filter(|entry| entry.event == event).count();
        let pools = history.moments.iter().flat_map(|moment| &moment.cluster.pools);
        Self {
            nodes_left: nodes_left(world),
            time_to_finish: finish(world) - minute(0),
            outages: outages(history),
            downtime: downtime(history),
            most_down: history.moments.iter().map(|moment| workloads_down(&moment.cluster)).max().unwrap_or_default(),
            gathered: gathered(history),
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
            nodes_left: self.nodes_left + other.nodes_left,
            time_to_finish: self.time_to_finish + other.time_to_finish,
            outages: self.outages + other.outages,
            downtime: self.downtime + other.downtime,
            most_down: self.most_down.max(other.most_down),
            gathered: self.gathered + other.gathered,
            pods_moved: self.pods_moved + other.pods_moved,
            launches: self.launches + other.launches,
            failed_attempts: self.failed_attempts + other.failed_attempts,
            expirations: self.expirations + other.expirations,
            cordoned: self.cordoned.max(other.cordoned),
            longest_wait: self.longest_wait.max(other.longest_wait),
        }
    }

    /// Returns the figures with their names, in the order of the table.
    fn cells(self) -> [(&'static str, String); 12] {
        [
            ("nodes left", self.nodes_left.to_string()),
            ("minutes to finish", self.time_to_finish.num_minutes().to_string()),
            ("outages", self.outages.to_string()),
            ("minutes down", self.downtime.num_minutes().to_string()),
            ("most workloads down", self.most_down.to_string()),
            ("gathered replicas", self.gathered.to_string()),
            ("Pods moved", self.pods_moved.to_string()),
            ("launches", self.launches.to_string()),
            ("failed attempts", self.failed_attempts.to_string()),
            ("expirations", self.expirations.to_string()),
            ("most cordoned bystanders", self.cordoned.to_string()),
            ("most minutes to a drain", self.longest_wait.num_minutes().to_string()),
        ]
    }
}

fn nodes_left(world: &World) -> usize {
    let is_old = |claim: &NodeClaim| minute(0) - claim.metadata.creation_timestamp.unwrap() >= AGE_THRESHOLD;
    world.view.claims.values().filter(|claim| is_old(claim) || claim.drifted_at().is_some()).count()
}

fn finish(world: &World) -> Time {
    match world.history.iter().rfind(|entry| entry.event == Event::Gone) {
        Some(last) if nodes_left(world) == 0 => last.at,
        Some(_) | None => world.now,
    }
}

fn workloads_down(cluster: &Snapshot) -> usize {
    cluster.services.iter().filter(|service| service.serving().next().is_none()).count()
}

fn downtime(history: &History) -> TimeDelta {
    let mut sum = TimeDelta::zero();
    for pair in history.moments.windows(2) {
        let down = workloads_down(&pair[0].cluster);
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

/// CONTRIBUTING.md says what to do if a figure changes. `--nocapture` shows the figures of each seed.
#[test]
fn mixed_clusters() {
    let play_seeds = |(heading, situation, slots, seeds): (&str, Situation, u32, &[u64])| {
        let scores = seeds.iter().map(|seed| {
            let told = play(&mixed::night(*seed, situation, slots), None, None);
            let (night, score) = (format!("{heading}, {slots} slots, seed {seed}"), Score::of(&told));
            assert_eq!(told.wrong, [""; 0], "{night}");
            println!("{night}: {}", score.cells().map(|(name, figure)| format!("{figure} {name}")).join(", "));
            score
        });
        scores.fold(Score::default(), Score::and).cells()
    };
    let columns =
        std::thread::scope(|scope| COLUMNS.map(|column| scope.spawn(move || play_seeds(column))).map(|thread| thread.join().unwrap()));
    let row = |name: &str, cells: [String; 7]| format!("{name:24}{}\n", cells.map(|cell| format!("{cell:>12}")).concat());
    let mut table = row("", COLUMNS.map(|(heading, ..)| heading.into()));
    table += &row("slots", COLUMNS.map(|(_, _, slots, _)| slots.to_string()));
    for (index, (name, _)) in columns[0].iter().enumerate() {
        table += &row(name, columns.each_ref().map(|column| column[index].1.clone()));
    }
    insta::assert_snapshot!(table);
}

#[test]
fn a_stall_makes_it_worse() {
    let night = mixed::night(SEEDS[0], Situation::NewAmi, 1);
    let [sound, stalled] = [None, Some(Defect::StopAfterOneNode)].map(|defect| Score::of(&play(&night, defect, None)));
    assert_eq!([sound.nodes_left, stalled.nodes_left], [0, night.pools[0].nodes.len() - 1]);
    assert!(stalled.time_to_finish > sound.time_to_finish, "{stalled:?}");
}
