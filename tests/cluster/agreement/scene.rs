//! The scenes. Each has a pool, a policy, and the actions of an operator.

use control_plane::{NEVER_READY_LABEL, Pool, Workload};
use serde_json::{Value, json};

use crate::policy::{With, policy};

/// The time between two passes, in seconds.
pub const CADENCE: i64 = 2;
/// One pool with one workload. It is the same in the world and on the real control plane.
#[derive(Clone)]
pub struct Scene {
    /// The name of the pool, the policy and the workload.
    pub name: &'static str,
    /// The number of Pods, and the cpus of each.
    pub pods: (u32, u32),
    /// `maxUnavailable` of the PodDisruptionBudget.
    pub away: u32,
    /// True if there is a second Node, which is empty and protected by its operator.
    pub spare: bool,
    /// Seconds from the launch of an instance to its Node.
    pub registration: i64,
    /// The reason why no replacement comes.
    pub stall: Stall,
    /// `expireAfter` and `terminationGracePeriod`.
    pub ends: (&'static str, &'static str),
    /// Fields of the policy, by their paths below `spec`.
    pub fields: Vec<(&'static str, Value)>,
    /// The actions of the operator. Each comes this many seconds after all of these transitions have happened.
    pub deeds: Vec<(&'static [&'static str], i64, Deed)>,
    /// The transition that ends the scene.
    pub end: &'static str,
}

/// Reasons why no replacement comes.
#[derive(Clone, Copy, PartialEq)]
pub enum Stall {
    Nothing,
    /// The limits of the pool have room for the placeholder, but not for a new instance.
    Limits,
    /// New Nodes register, but never become Ready.
    NeverReady,
}

/// An action of an operator.
#[derive(Clone)]
pub enum Deed {
    /// A merge patch of the NodePool.
    Pool(Value),
    /// A merge patch of the policy.
    Policy(Value),
    /// `maxUnavailable` of the workload's PodDisruptionBudget.
    Budget(u32),
    /// Deletes the NodeClaim with this name in the story.
    Delete(&'static str),
    /// Asks for this NodeClaim, so that it is drained even if it is held.
    Request(&'static str),
    /// Protects the Node of this NodeClaim from disruption.
    Protect(&'static str),
}

impl Scene {
    fn new(name: &'static str) -> Self {
        Self {
            name,
            pods: (2, 3),
            away: 1,
            spare: false,
            registration: 2,
            stall: Stall::Nothing,
            ends: ("720h", "10m"),
            fields: vec![("surge.cooldownAfter", json!("1h"))],
            deeds: Vec::new(),
            end: "success pool",
        }
    }

    fn field(mut self, path: &'static str, value: Value) -> Self {
        self.fields.push((path, value));
        self
    }

    fn deed(mut self, at: &'static [&'static str], later: i64, deed: Deed) -> Self {
        self.deeds.push((at, later, deed));
        self
    }

    /// The pool at the start.
    pub fn pool(&self) -> Pool {
        Pool::new(self.name)
            .label("rotate", self.name)
            .expire_after(self.ends.0)
            .termination_grace_period(self.ends.1)
            .registration_delay(&format!("{}s", self.registration))
            .requirement(json!({"key": "topology.kubernetes.io/zone", "operator": "In", "values": ["test-zone-a"]}))
            // The template changes, so Karpenter sees drift. It must not replace the Nodes.
            .budget("0")
    }

    pub fn workload(&self) -> Workload {
        let (count, cpus) = self.pods;
        Workload::new(self.name, self.name).replicas(count).cpu(&cpus.to_string()).max_unavailable(self.away)
    }

    /// The patch of the NodePool that stops replacements. `used` cpus already count against the limits.
    pub fn stalled(&self, used: u32) -> Option<Value> {
        let (count, cpus) = self.pods;
        match self.stall {
            Stall::Nothing => None,
            Stall::Limits => Some(json!({"spec": {"limits": {"cpu": (used + count * cpus + 1).to_string()}}})),
            Stall::NeverReady => Some(template_label(json!("true"))),
        }
    }

    pub fn policy(&self) -> Value {
        self.fields.iter().fold(policy(self.name), |policy, (path, value)| policy.with(path, value.clone()))
    }
}

fn template_label(value: Value) -> Value {
    json!({"spec": {"template": {"metadata": {"labels": {NEVER_READY_LABEL: value}}}}})
}

fn no_limits() -> Value {
    json!({"spec": {"limits": null}})
}

/// Starts or ends a freeze.
fn frozen(is_frozen: bool) -> Value {
    json!({"metadata": {"annotations": {"noderotation.io/freeze": is_frozen.then_some("2100-01-01T00:00:00Z")}}})
}

/// Gives the second attempt enough time.
fn patient() -> Deed {
    Deed::Policy(json!({"spec": {"surge": {"readyTimeout": "3m"}}}))
}

/// The scenes in which Karpenter replaces a node for drift, and no pass does anything.
pub fn of_drift() -> Vec<Scene> {
    let new_ami = json!({"spec": {"disruption": {"budgets": [{"nodes": "1"}]}, "template": {"metadata": {"labels": {"ami": "new"}}}}});
    let drifted =
        |name| Scene { end: "gone a", ..Scene::new(name) }.field("ageThreshold", json!("100h")).deed(&[], 0, Deed::Pool(new_ami.clone()));
    // In the second, another Node has room.
    vec![drifted("drifted"), Scene { pods: (1, 5), spare: true, ..drifted("roomy") }]
}

/// The scenes of rotations. No two events of a pool may race, unless the test compares their order.
pub fn scenes() -> Vec<Scene> {
    vec![
        // One Pod after the other, because of the PodDisruptionBudget.
        Scene::new("plain"),
        // All Pods at the same time.
        Scene { pods: (3, 2), away: 3, ..Scene::new("wide") },
        // Another Node has room.
        Scene { pods: (1, 5), spare: true, ..Scene::new("absorbed") },
        // No node is launched. The second attempt comes after a pause.
        Scene { stall: Stall::Limits, ..Scene::new("late") }
            .field("surge.readyTimeout", json!("8s"))
            .field("surge.retryBackoff", json!("6s"))
            .deed(&["failure pool"], 0, patient())
            .deed(&["failure pool"], 0, Deed::Pool(no_limits())),
        // The new node never becomes Ready, and is deleted. Before it has registered, Karpenter alone would end it.
        Scene { stall: Stall::NeverReady, ..Scene::new("unready") }
            .field("surge.retryBackoff", json!("6s"))
            .deed(&["registered b"], 0, Deed::Policy(json!({"spec": {"surge": {"readyTimeout": "1s"}}})))
            .deed(&["failure pool"], 0, patient())
            .deed(&["failure pool"], 0, Deed::Pool(template_label(Value::Null))),
        // Somebody deletes the old NodeClaim while the rotation waits for the replacement. Its drain can't end before
        // the pass has counted it.
        Scene { registration: 8, end: "gone a", ..Scene::new("taken") }
            .deed(&["started a"], 0, Deed::Budget(0))
            .deed(&["launched b"], 1, Deed::Delete("a"))
            .deed(&["expired pool"], 0, Deed::Pool(frozen(true)))
            .deed(&["expired pool", "ready b"], 2, Deed::Budget(2)),
        // Somebody deletes the new node while a freeze stops the rotation. Another one comes in the same attempt,
        // which needs time for two launches.
        Scene::new("bereft")
            .field("surge.readyTimeout", json!("6m"))
            .deed(&["asked surge"], 0, Deed::Pool(frozen(true)))
            .deed(&["placed surge"], 0, Deed::Delete("b"))
            .deed(&["deleted b"], 0, Deed::Pool(frozen(false))),
        // The PodDisruptionBudget blocks the drain for a while. Somebody deletes the NodeClaim again, which changes
        // nothing.
        Scene::new("held")
            .deed(&["started a"], 0, Deed::Request("a"))
            .deed(&["started a"], 0, Deed::Budget(0))
            .deed(&["deleted a"], 0, Deed::Delete("a"))
            .deed(&["deleted a"], 10, Deed::Budget(2)),
        // Too late for a replacement. The longest rotation is 1m + 20m + 8s, so this is true when the NodeClaim is 12 s
        // old.
        Scene { ends: ("21m20s", "20m"), away: 2, ..Scene::new("forced") }
            .field("surge.readyTimeout", json!("1m"))
            .field("surge.forcefulFallback", json!({"enabled": true})),
    ]
}
