//! The workloads that are compared: each way in which a Pod states where it wants to run, and cases from the field.

use std::collections::BTreeSet;

use noderotation_core::api::keys;
use serde_json::{Value, json};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Row {
    /// Three replicas, on nodes with room to spare.
    Placement(Wish),
    /// A DaemonSet selects a label that nodes get late, and leaves too little room on the cheapest instance type.
    LateDaemonSet,
    /// The zone of a database's volume leaves its NodePool. A second NodePool allows it, but can't launch.
    RemovedZone,
    /// Three members have a StatefulSet each, and a soft anti-affinity to all three.
    Members,
    /// Two replicas with a soft anti-affinity are deployed during the first drain.
    DeployInDrain,
    /// A small DaemonSet only runs on spot nodes. The NodePool allows them but has none, and may allow a larger size.
    SpotDaemonSet { has_larger_size: bool },
    /// New nodes have fewer Pod slots than the old one has Pods.
    FewerPodSlots,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wish {
    way: Way,
    strength: Strength,
    topology: Topology,
    pub has_pdb: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    NodeAffinity,
    /// To the other replicas.
    PodAffinity,
    AntiAffinity,
    Spread,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Strength {
    Required,
    Preferred,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Topology {
    Hostname,
    Zone,
}

impl Row {
    pub fn all() -> Vec<Self> {
        let mut rows = Vec::new();
        for way in [Way::NodeAffinity, Way::PodAffinity, Way::AntiAffinity, Way::Spread] {
            for strength in [Strength::Required, Strength::Preferred] {
                for topology in [Topology::Hostname, Topology::Zone] {
                    rows.extend([false, true].map(|has_pdb| Self::Placement(Wish { way, strength, topology, has_pdb })));
                }
            }
        }
        rows.extend([Self::LateDaemonSet, Self::RemovedZone, Self::Members, Self::DeployInDrain, Self::FewerPodSlots]);
        rows.extend([false, true].map(|has_larger_size| Self::SpotDaemonSet { has_larger_size }));
        rows
    }

    /// Returns where its Pods want to run, if they say that.
    pub fn wish(self) -> Option<Wish> {
        match self {
            Self::Placement(wish) => Some(wish),
            Self::Members | Self::DeployInDrain | Self::SpotDaemonSet { .. } => Some(Wish::RATHER_APART),
            Self::LateDaemonSet | Self::RemovedZone | Self::FewerPodSlots => None,
        }
    }

    /// Returns the number of Pods of its workload.
    pub fn replicas(self) -> u32 {
        match self {
            Self::RemovedZone => 1,
            Self::LateDaemonSet | Self::DeployInDrain => 2,
            Self::Placement(_) | Self::Members | Self::SpotDaemonSet { .. } => 3,
            Self::FewerPodSlots => 4,
        }
    }

    pub fn name(self) -> String {
        match self {
            Self::Placement(Wish { way, strength, topology, has_pdb }) => {
                let pdb = if has_pdb { "-pdb" } else { "" };
                format!("{way:?}-{strength:?}-{topology:?}{pdb}").replace("Affinity", "-affinity").to_lowercase()
            }
            Self::LateDaemonSet => "late-daemonset".into(),
            Self::RemovedZone => "removed-zone".into(),
            Self::Members => "members".into(),
            Self::DeployInDrain => "deploy-in-drain".into(),
            Self::SpotDaemonSet { has_larger_size } => format!("spot-daemonset-{}", if has_larger_size { "two-sizes" } else { "one-size" }),
            Self::FewerPodSlots => "fewer-pod-slots".into(),
        }
    }
}

impl Wish {
    const RATHER_APART: Self = Self { way: Way::AntiAffinity, strength: Strength::Preferred, topology: Topology::Hostname, has_pdb: false };

    /// Returns the node label that the wish is about.
    pub fn key(self) -> &'static str {
        match self.topology {
            Topology::Hostname => keys::HOSTNAME_LABEL,
            Topology::Zone => keys::ZONE_LABEL,
        }
    }

    /// Returns the field of a Pod's spec that states the wish, and its value. A node affinity names the place `first`.
    pub fn constraint(self, app: &str, first: &str) -> (&'static str, Value) {
        let (required, preferred) = ("requiredDuringSchedulingIgnoredDuringExecution", "preferredDuringSchedulingIgnoredDuringExecution");
        let of_nodes = json!({"matchExpressions": [{"key": self.key(), "operator": "In", "values": [first]}]});
        let mut of_pods = json!({"topologyKey": self.key(), "labelSelector": {"matchLabels": {"app": app}}});
        let terms = match (self.way, self.strength) {
            (Way::NodeAffinity, Strength::Required) => json!({required: {"nodeSelectorTerms": [of_nodes]}}),
            (Way::NodeAffinity, Strength::Preferred) => json!({preferred: [{"weight": 100, "preference": of_nodes}]}),
            (_, Strength::Required) => json!({required: [of_pods]}),
            (_, Strength::Preferred) => json!({preferred: [{"weight": 100, "podAffinityTerm": of_pods}]}),
        };
        match self.way {
            Way::NodeAffinity => ("affinity", json!({"nodeAffinity": terms})),
            Way::PodAffinity => ("affinity", json!({"podAffinity": terms})),
            Way::AntiAffinity => ("affinity", json!({"podAntiAffinity": terms})),
            Way::Spread => {
                of_pods["maxSkew"] = json!(1);
                of_pods["whenUnsatisfiable"] = json!(if self.strength == Strength::Required { "DoNotSchedule" } else { "ScheduleAnyway" });
                ("topologySpreadConstraints", json!([of_pods]))
            }
        }
    }

    /// Whether Pods in these places have their wish. They ran in the places `first` at the beginning.
    pub fn is_met(self, places: &[&str], first: &[&str]) -> bool {
        let different = BTreeSet::from_iter(places).len();
        match self.way {
            Way::NodeAffinity => places.iter().all(|place| first.contains(place)),
            Way::PodAffinity => different <= 1,
            Way::AntiAffinity | Way::Spread => different == places.len(),
        }
    }
}
