//! Finds the NodePools that placeholders can't serve, and decides which of them are left to Karpenter.
//!
//! No generated policy selects such a NodePool, so that it doesn't keep the others from being rotated.

use chrono::TimeDelta;
use noderotation_core::{
    api::{budget, karpenter::NodePool, quantity::Resources, time::duration_in_words},
    headroom,
    policy::{
        drift::{is_built_in, keeps_nodes},
        resolve::governing,
    },
    schedule::findings::{Code, findings},
};

use super::input::PolicyInput;
use crate::world::{
    fleet::PoolSpec,
    scenario::{
        Rule,
        verdict::{Exception, Trouble, Verdict},
    },
};

/// Windows that are too rare for nodes with at least this lifetime are the mistake, and not the NodePool.
const ORDINARY_LIFETIME: TimeDelta = TimeDelta::weeks(1);

/// Why placeholders can't serve a NodePool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    Static,
    /// Neither its `spec.limits` nor those of a NodePool that shares its Pods have room for a replacement node.
    Full,
    /// Its `expireAfter` is too short for the windows.
    ShortLived {
        lifetime: TimeDelta,
        needed: TimeDelta,
    },
}

/// How `init` treats a NodePool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Service {
    Served,
    /// No policy selects it.
    LeftToKarpenter(Cause),
    /// A policy must keep selecting it, so the report only advises.
    Advised(Cause),
    /// No NodePool of the cluster can be served, so the answer is No.
    Refused(Cause),
}

impl Service {
    pub(super) fn cause(self) -> Option<Cause> {
        match self {
            Self::Served => None,
            Self::LeftToKarpenter(cause) | Self::Advised(cause) | Self::Refused(cause) => Some(cause),
        }
    }

    pub(super) fn is_left_to_karpenter(self) -> bool {
        matches!(self, Self::LeftToKarpenter(_))
    }
}

/// Returns how each NodePool is treated. `rules` are the NodePools under a default policy with the requested windows.
/// `confined` names those whose Pods have proved unable to use the room of another NodePool.
pub(super) fn decide(rules: &[Rule<'_>], input: &PolicyInput, confined: &[String]) -> Vec<Service> {
    let pools = Vec::from_iter(rules.iter().map(|rule| &*rule.pool.pool));
    let with_cause = |rule: &Rule<'_>, cause: Option<Cause>| match cause {
        // The step for its repair comes first.
        _ if input.repaired.contains(&rule.pool.pool.metadata.name) => Service::Served,
        None => Service::Served,
        Some(cause) if is_governed(&rule.pool.pool, input) || !can_be_excluded(&rule.pool.pool, &pools) => Service::Advised(cause),
        Some(cause) => Service::LeftToKarpenter(cause),
    };
    let own = Vec::from_iter(rules.iter().map(|rule| with_cause(rule, cause_in_spec(rule))));
    // A placeholder only launches in a NodePool that has a policy.
    let with_room = rules.iter().zip(&own).filter(|(rule, own)| !own.is_left_to_karpenter() && !is_full(rule.pool));
    let with_room = Vec::from_iter(with_room.map(|(rule, _)| &*rule.pool.pool));
    let lacks_room = |Rule { pool: spec, policy, .. }: &Rule<'_>| {
        let overflows = with_room.iter().any(|other| headroom::shares_pods(&spec.pool, other));
        let is_kept = policy.is_some_and(|policy| keeps_nodes(&spec.pool, &policy.settings));
        is_full(spec) && !is_kept && (!overflows || confined.contains(&spec.pool.metadata.name))
    };
    let all = rules.iter().zip(&own).map(|(rule, own)| match own {
        Service::Served => with_cause(rule, lacks_room(rule).then_some(Cause::Full)),
        _ => *own,
    });
    let all = Vec::from_iter(all);
    if all.iter().all(|service| service.is_left_to_karpenter()) {
        return all.into_iter().filter_map(Service::cause).map(Service::Refused).collect();
    }
    all
}

/// Returns the cause that depends neither on the NodePool's usage nor on other NodePools.
fn cause_in_spec(Rule { pool: spec, policy, schedule, derivation, .. }: &Rule<'_>) -> Option<Cause> {
    if spec.pool.spec.replicas.is_some() {
        return Some(Cause::Static);
    }
    let lifetime = derivation.expire_after.filter(|lifetime| *lifetime < ORDINARY_LIFETIME)?;
    let found = findings((*policy)?, schedule, &spec.pool, spec.size(), derivation);
    // With less, each node would be replaced in the first window after its launch.
    let needed = derivation.lead_time? + derivation.period?;
    found.iter().any(|finding| finding.code == Code::ANonPositive).then_some(Cause::ShortLived { lifetime, needed })
}

/// Whether the NodePool has a policy already. Without that, it must also lose its drift budget, and Karpenter then drains
/// its drifted nodes at once.
fn is_governed(pool: &NodePool, input: &PolicyInput) -> bool {
    !governing(&input.existing, &pool.metadata.labels).is_empty() || budget::has_ours(pool)
}

/// Whether the NodePool can do without a policy. A move to a successor needs one on both sides, and a built-in NodePool
/// can't be labeled.
pub(super) fn can_be_excluded(pool: &NodePool, all: &[&NodePool]) -> bool {
    let is_successor = all.iter().any(|other| other.successor() == Some(&pool.metadata.name));
    !is_successor && pool.successor().is_none() && !is_built_in(pool)
}

/// Whether the NodePool's status shows that its limits have no room for another node. A manifest has no status.
fn is_full(spec: &PoolSpec) -> bool {
    let (pool, nodes) = (&*spec.pool, spec.size());
    let Some(node) = average_node(pool, nodes) else { return false };
    // Karpenter fills a NodePool until less than a node is left. Only NodeClaims show how large a node is.
    let has_less_than_a_node = !spec.given.is_empty() && headroom::headroom(pool, &node, nodes).is_ok_and(|lacking| !lacking.is_empty());
    let needs_room = pool.successor().is_none() && !spec.has_spare_node && !headroom::is_closed(pool);
    needs_room && (spec.is_full() || has_less_than_a_node)
}

/// Returns the resources of the average node, or `None` if the NodePool's status has no usage.
pub(super) fn average_node(pool: &NodePool, nodes: usize) -> Option<Resources> {
    let mut node = Resources::from_raw(&pool.status.resources).ok().filter(|used| !used.0.is_empty())?;
    let nodes = i128::try_from(nodes.max(1)).ok()?;
    node.0.values_mut().for_each(|used| used.0 /= nodes);
    Some(node)
}

/// Returns the verdict on a NodePool, given that of its forecast. `rules` are all NodePools under the generated policies.
pub(super) fn verdict(forecast: Verdict, service: Service, rule: &Rule<'_>, rules: &[Rule<'_>]) -> Verdict {
    let falls_back = rule.policy.is_some_and(|policy| policy.settings.forceful_fallback);
    match service {
        Service::LeftToKarpenter(cause) => {
            let message = describe(cause, &rule.pool.pool, rules);
            Verdict { exceptions: [(Exception::LeftToKarpenter, message)].into(), ..Verdict::default() }
        }
        Service::Refused(Cause::Static) => Verdict { trouble: Some(Trouble::Finding(Code::StaticNodePool)), ..Verdict::default() },
        // No policy decides when its drifted nodes are replaced.
        Service::Advised(Cause::Static) => Verdict { trouble: None, ..forecast },
        // Even if no node expires, none would get a new AMI.
        Service::Advised(Cause::Full) | Service::Refused(Cause::Full) if !falls_back => {
            Verdict { trouble: forecast.trouble.or(Some(Trouble::NoRoom)), ..forecast }
        }
        Service::Served | Service::Advised(_) | Service::Refused(_) => forecast,
    }
}

/// Says why a NodePool is left to Karpenter, and what brings it in.
fn describe(cause: Cause, pool: &NodePool, rules: &[Rule<'_>]) -> String {
    match cause {
        Cause::Static => "Karpenter launches no replacement node in a static NodePool. Move the Pods to one without spec.replicas.".into(),
        Cause::Full => {
            let remedy = remedy_for_overflow(pool, rules).unwrap_or_else(|| "Raise the limits by at least one node".into());
            format!("spec.limits leaves no room for a replacement node. {remedy}.")
        }
        Cause::ShortLived { lifetime, needed } => format!(
            "An expireAfter of {} is too short for these windows. Raise it to {}h or more, which makes all nodes drift.",
            duration_in_words(lifetime),
            (needed.num_days() + 1) * 24
        ),
    }
}

/// Returns the advice for a full NodePool whose Pods overflow to one in which no placeholder may launch, if there is one.
pub(super) fn remedy_for_overflow(pool: &NodePool, rules: &[Rule<'_>]) -> Option<String> {
    let unusable = rules.iter().filter(|other| other.policy.is_none() || !headroom::shares_pods(pool, &other.pool.pool));
    let unusable = Vec::from_iter(unusable.map(|other| &*other.pool.pool));
    headroom::overflow(pool, &unusable).map(|_| headroom::remedy(pool, &unusable))
}
