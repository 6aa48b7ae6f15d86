//! Holds the state, statistics and random number generator of one simulated NodePool.

use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc};

use k8s_openapi::api::core::v1::{NodeAffinity, NodeSelectorRequirement};
use noderotation_core::{
    api::{karpenter::Node, shared::Shared, time::Time},
    rotation::notice::Notice,
    schedule::{findings::Finding, window::Occurrence},
};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use rustc_hash::FxHashMap;
use sha2::{Digest, Sha256};

use super::shape::{InstanceType, Labels, Shape, WELL_KNOWN};
use crate::world::{
    fleet::{Model, PoolSpec},
    history::{Condition, MostDown, Moved, WorkloadOutage, is_open},
    size::Size,
};

#[derive(Clone)]
pub struct Pool {
    pub name: String,
    /// The initial configuration. Its nodes and workloads are moved out during setup.
    pub spec: PoolSpec,
    pub nodes: Arc<BTreeMap<String, Shared<Node>>>,
    /// The conditions that passes reported, by reason.
    pub conditions: BTreeMap<&'static str, Condition>,
    /// The initial findings about the rate of rotations, if something other than the number of slots limits it.
    pub pace: Vec<Finding>,
    /// The first Event about each NodeClaim that was held.
    pub held: BTreeMap<String, Notice>,
    /// The losses that hold each NodeClaim at the start of a forecast.
    pub losses: BTreeMap<String, Vec<String>>,
    pub most_down: MostDown,
    pub moved: Moved,
    /// The outages of workloads so far.
    pub outages: Vec<WorkloadOutage>,
    pub(super) model: Arc<Model>,
    /// The annotations with the hash of the template. Empty if no rule could notice them.
    pub(super) hash: Labels,
    /// One node shape (labels and DaemonSet Pods) for each zone of the initial nodes.
    pub(super) shapes: Vec<Shape>,
    /// The known instance types, by capacity.
    pub(super) instance_types: FxHashMap<Size, InstanceType>,
    /// After a launch failed for lack of capacity, the time before which none is tried. `None` once a launch succeeds.
    pub(super) unavailable_until: Option<Time>,
    rng: Pcg64Mcg,
    /// The number of Pods that have left its nodes, and whose replacements are not Ready yet.
    down: u32,
    windows: Arc<Vec<Occurrence>>,
}

impl Pool {
    /// Creates a simulated NodePool. Its random durations and failures are determined by `seed` and its name.
    pub fn new(spec: PoolSpec, model: Arc<Model>, seed: u64) -> Self {
        let name = spec.pool.metadata.name.clone();
        let digest = Sha256::digest(format!("{seed}/{name}"));
        let mut bytes = [0_u8; 16];
        bytes.copy_from_slice(&digest[..16]);
        Self {
            name,
            spec,
            nodes: Arc::default(),
            conditions: BTreeMap::new(),
            pace: Vec::new(),
            held: BTreeMap::new(),
            losses: BTreeMap::new(),
            most_down: MostDown::default(),
            moved: Moved::default(),
            outages: Vec::new(),
            model,
            hash: Labels::default(),
            shapes: Vec::new(),
            instance_types: FxHashMap::default(),
            unavailable_until: None,
            rng: Pcg64Mcg::from_seed(bytes),
            down: 0,
            windows: Arc::default(),
        }
    }

    /// Sets the maintenance windows, so that disruptions inside and outside of them are counted separately.
    pub fn under(mut self, windows: Arc<Vec<Occurrence>>) -> Self {
        self.windows = windows;
        self
    }

    /// Returns a random number in `range`.
    pub(super) fn draw(&mut self, range: &RangeInclusive<i64>) -> i64 {
        self.rng.random_range(range.clone())
    }

    /// Returns a random duration in seconds, from the range that `range` selects in the model.
    pub(super) fn delay(&mut self, range: fn(&Model) -> &RangeInclusive<i64>) -> i64 {
        self.rng.random_range(range(&self.model).clone())
    }

    /// Decides at random whether an operation fails, with the odds that `one_in` selects in the model.
    pub(super) fn fails(&mut self, one_in: fn(&Model) -> u32, now: Time) -> bool {
        let is_sound = self.model.sound_from.is_some_and(|from| from <= now);
        let count = one_in(&self.model);
        count > 0 && !is_sound && self.rng.random_ratio(1, count)
    }

    /// Returns whether the cloud has no capacity at this time.
    pub(super) fn lacks_capacity(&self, now: Time) -> bool {
        self.model.no_capacity.iter().any(|(from, to)| *from <= now && now < *to)
    }

    /// Returns the instance type with this capacity, creating a synthetic one if none is known.
    pub(super) fn instance_type(&mut self, capacity: Size) -> &InstanceType {
        self.instance_types.entry(capacity).or_insert_with(|| InstanceType::synthetic(capacity))
    }

    /// Returns whether Karpenter launches no node for a Pod with this affinity. A preferred term counts like a required
    /// one, as in the strictest versions, 1.0 to 1.4.
    pub(super) fn ignores(&self, affinity: &NodeAffinity) -> bool {
        let template = &self.spec.pool.spec.template;
        let is_refused = |term: &NodeSelectorRequirement| {
            let (key, values) = (term.key.as_str(), term.values.as_deref().unwrap_or_default());
            let is_known = WELL_KNOWN.contains(&key)
                || term.operator == "DoesNotExist"
                || self.shapes.iter().any(|shape| shape.of_claim.contains_key(key))
                || template.metadata.labels.contains_key(key)
                || template.spec.requirements.iter().any(|requirement| requirement.key == key);
            !is_known || (term.operator == "In" && values.len() < self.spec.pool.min_values(key))
        };
        let required =
            affinity.required_during_scheduling_ignored_during_execution.iter().flat_map(|required| &required.node_selector_terms);
        let preferred = affinity.preferred_during_scheduling_ignored_during_execution.iter().flatten().map(|term| &term.preference);
        required.chain(preferred).flat_map(|term| term.match_expressions.iter().flatten()).any(is_refused)
    }

    /// Counts a Pod that has to leave its node, as inside or outside the windows.
    pub(super) fn count_move(&mut self, now: Time) {
        *if is_open(&self.windows, now) { &mut self.moved.inside } else { &mut self.moved.outside } += 1;
    }

    /// Counts one more Pod as unavailable, and updates the peak for the current period: before, inside or outside of
    /// windows.
    pub(super) fn count_unavailable_pod(&mut self, now: Time) {
        self.down += 1;
        let most = if is_open(&self.windows, now) {
            &mut self.most_down.inside
        } else if self.windows.first().is_some_and(|first| now < first.start) {
            &mut self.most_down.before
        } else {
            &mut self.most_down.outside
        };
        *most = (*most).max(self.down);
    }

    /// Counts one Pod fewer as unavailable.
    pub(super) fn count_recovered_pod(&mut self) {
        self.down = self.down.saturating_sub(1);
    }
}
