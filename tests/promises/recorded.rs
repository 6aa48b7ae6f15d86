//! Clusters as released versions left them, served on loopback. `stored/VERSION.jsonl` has the objects of a real control
//! plane after passes of that commit, and `stored/VERSION.prom` the metrics of its last pass. Each NodePool has the name
//! of its state.

use chrono::{TimeDelta, Timelike};
use noderotation::clock::wall;
use noderotation_core::api::time::{Time, parse_annotation, to_annotation};
use serde_json::Value;

pub use crate::server::LEASE;
use crate::{program::Ended, server::Server};

/// They have the same pools.
pub const VERSIONS: [&str; 2] = ["5f4a4c0", "98ee4ae"];
/// It has the later formats: a mark, a moved workload, a rollout, histories, and a window for once.
pub const LATER: &str = "f31cee6";

/// It has a halted NodePool, and one with three rotations whose replacements are Ready.
pub const PARALLEL: &str = "179ff48";

/// It has a NodePool that workloads have halted, a rollout in flight, a shortage, and replaced nodes in its history.
pub const CANARY: &str = "421680ea";

/// It has a watched workload, a broken one, a halt, a wait for Jobs, and a freeze with a reason.
pub const WATCHES: &str = "dd0a42e2";

/// It has a halt, and two NodePools with a rollout in progress. One of those attempts has rejected a host.
pub const VERDICTS: &str = "0c5f381a";

/// It has a tainted replacement during a rollout, a postponed NodePool with two of its nodes, and a window with a halt and
/// broken workloads.
pub const POSTPONED: &str = "0cffe563";

/// It has a smaller placeholder during a rollout, a placeholder for a node with more CPUs, and a history with a held node
/// and the node of a broken workload.
pub const PROBLEMS: &str = "555a0967";

/// It has a failed rollout, two attempts that wait for two outages, and an open drift budget with a drifted node.
pub const FAILED_ROLLOUTS: &str = "4688ae62";

/// It has a drift budget with its closing entry, a second attempt after an excused timeout, and a history in which the stop
/// after failed rollouts was overridden.
pub const EXCUSED: &str = "47931c1b";

/// It has four overridden safeguards that are stored under their own names, and the drain of a Pod that selects its node by name.
pub const OVERRIDES: &str = "2848624e";

/// It has two waits for Jobs, of which one has finished, a due node behind the other, and an overridden local volume.
pub const WAITS: &str = "51200d20";

/// The last version with marks. It has a mark in flight, prelaunches, an open and a closed drift budget, a protected drifted
/// Node, a slow drain without a slot, a halt with failing nodes, and a move to a successor.
pub const MARKS: &str = "31355279";

/// All versions after those of [`VERSIONS`].
pub const LATER_VERSIONS: [&str; 12] =
    [LATER, PARALLEL, CANARY, WATCHES, VERDICTS, POSTPONED, PROBLEMS, FAILED_ROLLOUTS, EXCUSED, OVERRIDES, WAITS, MARKS];

pub fn file(name: &str) -> String {
    std::fs::read_to_string(format!("tests/promises/{name}")).unwrap()
}

pub fn pool(name: &str) -> String {
    format!("/apis/karpenter.sh/v1/nodepools/{name}")
}

pub struct Recorded(Server);

impl Recorded {
    /// The cluster as if its last pass had just ended.
    pub fn now(version: &str) -> Self {
        Self::at(version, wall())
    }

    /// The same for a server whose clock says `now`.
    pub fn at(version: &str, now: Time) -> Self {
        let text = file(&format!("stored/{version}.jsonl"));
        let lease: Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
        let then = parse_annotation(lease["spec"]["renewTime"].as_str().unwrap()).unwrap();
        let text = at_noon(&shifted(&text, now - then), now);
        let server = Server::healthy().with(text.lines().map(|line| line.parse().unwrap()));
        server.cluster.store(|store| store.now = Some(now));
        Self(server)
    }

    pub fn server(&self) -> &control_plane::memory::ApiServer {
        &self.0.cluster
    }

    pub fn run(&self, line: &str) -> Ended {
        self.0.run(line)
    }

    /// Runs a command that must succeed.
    #[track_caller]
    pub fn ok(&self, line: &str) -> Ended {
        self.run(line).exits(0)
    }

    pub fn annotation(&self, path: &str, key: &str) -> Option<String> {
        self.server().get(path)?["metadata"]["annotations"][format!("noderotation.io/{key}")].as_str().map(str::to_owned)
    }

    pub fn change(&self, path: &str, change: impl FnOnce(&mut Value)) {
        let mut object = self.server().get(path).unwrap();
        change(&mut object);
        self.server().store(|store| store.put(path, object));
    }

    pub fn annotate(&self, path: &str, key: &str, value: Option<&str>) {
        self.change(path, |object| {
            let (annotations, key) = (object["metadata"]["annotations"].as_object_mut().unwrap(), format!("noderotation.io/{key}"));
            annotations.remove(&key);
            annotations.extend(value.map(|value| (key, value.into())));
        });
    }

    /// The path of the NodeClaim whose rotation is in flight.
    pub fn in_flight(&self, name: &str) -> Option<String> {
        self.annotation(&pool(name), "active-rotation").map(|claim| format!("/apis/karpenter.sh/v1/nodeclaims/{claim}"))
    }

    pub fn drains(&self, name: &str) -> bool {
        self.server().get(&self.in_flight(name).unwrap()).unwrap()["metadata"]["deletionTimestamp"].is_string()
    }
}

/// Moves each time at the beginning of a quoted text, or after a slash.
fn shifted(text: &str, by: TimeDelta) -> String {
    const SECONDS: usize = "2030-01-07T06:00:00".len();
    let shift = |part: &str| {
        let (time, rest) = part.split_at_checked(SECONDS)?;
        Some(to_annotation(parse_annotation(&format!("{time}Z"))? + by)[..SECONDS].to_owned() + rest)
    };
    text.split_inclusive(['"', '/']).map(|part| shift(part).unwrap_or_else(|| part.into())).collect()
}

/// Moves each maintenance window to the time zone in which `now` is about noon.
///
/// A schedule that is always open starts a new window in the history at midnight. No recording may span that moment.
fn at_noon(text: &str, now: Time) -> String {
    let hours_west = i64::from(now.hour()) - 12;
    text.replace(r#""timezone":"UTC""#, &format!(r#""timezone":"Etc/GMT{hours_west:+}""#))
}
