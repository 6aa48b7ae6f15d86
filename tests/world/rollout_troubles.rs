//! Deployments in a labeled Namespace whose rollouts can't happen. The name of each says why.

use std::collections::BTreeSet;

use noderotation::world::{
    fleet::{NAMESPACE, NodeSpec, Placed, WorkloadSpec},
    models::World,
    size::Size,
};
use noderotation_core::{
    api::{deployment::Condition, events::Reason, time::parse_annotation},
    effect::{DeploymentWrite, Effect, Outcome, Patch},
    rotation::notice::Notice,
    view::Facts,
};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;

use crate::{
    scenario::{Scenario, one_of},
    soak::play,
};

const QUOTA_ERROR: &str = "exceeded quota: team, requested: pods=1, used: pods=1, limited: pods=1";

#[derive(Debug, Clone, Copy, PartialEq)]
enum Trouble {
    Rejected,
    Reverted,
    QuotaFull,
}

const TROUBLES: [Trouble; 3] = [Trouble::Rejected, Trouble::Reverted, Trouble::QuotaFull];

impl Trouble {
    fn prefix(self) -> String {
        format!("{self:?}-").to_lowercase()
    }

    fn of_deployment(name: &str) -> Option<Self> {
        TROUBLES.into_iter().find(|trouble| name.starts_with(&trouble.prefix()))
    }

    fn of_write(effect: &Effect) -> Option<Self> {
        match effect {
            Effect::Deployment { name, write: DeploymentWrite::RollOut { .. }, .. } => Self::of_deployment(name),
            _ => None,
        }
    }
}

/// Gives one in four troubled worlds such Deployments.
pub fn add_to_some(scenario: &mut Scenario) {
    if !scenario.calm && Pcg64Mcg::seed_from_u64(scenario.seed ^ 0x2011).random_bool(0.25) {
        add(scenario);
    }
}

/// Puts one such Deployment on each of the first three nodes of every NodePool.
fn add(scenario: &mut Scenario) {
    let rng = &mut Pcg64Mcg::seed_from_u64(scenario.seed ^ 0x2012);
    scenario.config.rollouts = true;
    for spec in &mut scenario.pools {
        let deployment = |node: &NodeSpec| {
            let name = one_of(rng, TROUBLES).prefix() + &node.claim;
            let workload = WorkloadSpec { name, request: Size::pod(20, 16), is_deployment: true, ..WorkloadSpec::default() };
            Placed { workload, nodes: vec![node.node.clone()] }
        };
        let deployments = Vec::from_iter(spec.nodes.iter().take(3).map(deployment));
        spec.placed.extend(deployments);
    }
}

/// Returns the Namespaces that have the label.
pub fn labeled_namespaces(scenario: &Scenario) -> BTreeSet<String> {
    let mut placed = scenario.pools.iter().flat_map(|spec| &spec.placed);
    placed.any(|placed| Trouble::of_deployment(&placed.workload.name).is_some()).then(|| NAMESPACE.into()).into_iter().collect()
}

pub fn is_rejected(effect: &Effect) -> bool {
    Trouble::of_write(effect) == Some(Trouble::Rejected)
}

/// Performs an admitted write, with the reaction of a GitOps tool or a quota.
pub fn perform(world: &mut World, effect: &Effect, pass: &str) -> Outcome {
    match Trouble::of_write(effect) {
        Some(Trouble::Reverted) => {
            let outcome = world.perform(effect, pass);
            world.patch(&effect.target(), Patch::default().template(None));
            outcome
        }
        // The quota has no room for a second Pod, but for the successor of an evicted one.
        Some(Trouble::QuotaFull) => {
            refuse_pods(world, &effect.target().name, true);
            let outcome = world.perform(effect, pass);
            refuse_pods(world, &effect.target().name, false);
            outcome
        }
        Some(Trouble::Rejected) | None => world.perform(effect, pass),
    }
}

fn refuse_pods(world: &mut World, deployment: &str, is_refused: bool) {
    let named = world.workloads.iter_mut().filter(|workload| workload.name.as_ref().is_some_and(|name| name.name() == deployment));
    named.for_each(|workload| workload.is_refused = is_refused);
}

/// Adds the condition of the Deployment controller to each Deployment whose new Pod the quota blocks.
pub fn add_conditions(facts: &mut Facts) {
    for deployment in facts.deployments.values_mut().flatten() {
        let is_blocked =
            Trouble::of_deployment(&deployment.metadata.name) == Some(Trouble::QuotaFull) && deployment.status.updated_replicas == 0;
        let since = deployment.spec.template.moved_at.as_ref().and_then(|stamp| parse_annotation(stamp.split(' ').next()?));
        if is_blocked && since.is_some() {
            deployment.status.conditions =
                vec![Condition { reason: "FailedCreate".into(), message: QUOTA_ERROR.into(), last_transition_time: since }];
        }
    }
}

/// Returns an objection for each Event that blames such a Deployment for a failed attempt or a held node. A rollout
/// is really stuck if a fault has rejected the write that reverts it.
pub fn objections(notices: &[Notice]) -> Vec<String> {
    let is_about_one = |notice: &&Notice| TROUBLES.iter().any(|trouble| notice.message.contains(&format!("/{}", trouble.prefix())));
    let blames_rollout =
        |notice: &&Notice| notice.is(Reason::RolloutFailed) || (notice.is(Reason::NodeHeld) && notice.message.contains("rollout"));
    let rejected = notices.iter().filter(|notice| notice.is(Reason::RolloutRefused)).map(|notice| &notice.subject);
    let stuck = BTreeSet::from_iter(rejected.filter(|name| name.contains(&Trouble::QuotaFull.prefix())));
    let blames_stuck_one = |notice: &&Notice| stuck.iter().any(|name| notice.message.contains(*name));
    let blaming = notices.iter().filter(blames_rollout).filter(is_about_one).filter(|notice| !blames_stuck_one(notice));
    blaming.map(|notice| format!("(best effort) {}", notice.message)).collect()
}

#[test]
fn rollouts_that_cannot_happen_cause_no_failed_attempt_and_no_expiry() {
    let mut causes = BTreeSet::new();
    // These seeds have no other trouble.
    for seed in (0..20).step_by(control_plane::one_in(10)).map(|index| 12 + index * 12) {
        let mut scenario = Scenario::without_hazards(seed);
        assert!(scenario.calm);
        let expired_without_them = play(&scenario, None, None).price.expired;
        add(&mut scenario);
        let told = play(&scenario, None, None);
        assert_eq!(told.wrong, [""; 0], "seed {seed}");
        assert_eq!(told.notices.iter().filter(|notice| notice.is(Reason::RotationFailed)).count(), 0, "seed {seed}");
        assert_eq!(told.price.expired, expired_without_them, "seed {seed}");
        let abandoned = told.notices.iter().filter(|notice| notice.is(Reason::RolloutAbandoned));
        causes.extend(abandoned.filter_map(|notice| Trouble::of_deployment(&notice.regarding.name)).map(Trouble::prefix));
    }
    assert_eq!(causes, TROUBLES.map(Trouble::prefix).into());
}
