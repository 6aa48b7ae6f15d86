//! The simulated Karpenter without a policy, after a change of the template. The real one does the same.

use chrono::TimeDelta;
use noderotation::world::history::Event;
use noderotation_core::api::time::later;
use serde_json::{Value, json};

use crate::{
    night::{Night, fill, limit},
    operator::Operator,
    scenario::{Scenario, begin},
    variations::pin_the_oldest,
};

/// Returns a night without a policy. `replaceDrifted` only gives the NodePool its first hash.
fn unchanged(nodes: usize, change: impl FnOnce(&mut Scenario)) -> Night {
    let night = Night::new(nodes, &json!({"replaceDrifted": true}), change);
    night.pool().view.policies.clear();
    night
}

fn after_drift(night: Night) -> Night {
    night.pool().change_template(0);
    night.pool().advance(later(begin(), TimeDelta::hours(3)));
    night
}

#[test]
fn a_node_that_is_not_ready_uses_up_the_default_budget() {
    let night = unchanged(5, |scenario| scenario.pools[0].pool.spec.disruption = Value::Null);
    night.pool().lose_node("web-4");
    assert_eq!(after_drift(night).count(Event::Drifted), 0);
}

#[test]
fn a_percentage_counts_the_replacement_of_a_node_that_drains() {
    let night = unchanged(10, |scenario| {
        fill(scenario);
        scenario.pools[0].pool.spec.disruption = Value::Null;
        scenario.model.drain = 7200;
        scenario.pools[0].nodes.iter_mut().for_each(|node| node.grace = None);
    });
    assert_eq!(after_drift(night).count(Event::Drifted), 2);
}

#[test]
fn a_node_is_not_replaced_if_its_pod_selects_a_label_that_no_new_node_has() {
    let night = unchanged(3, |scenario| pin_the_oldest(&mut scenario.pools[0], 1));
    assert_eq!(after_drift(night).old_claims(), ["web-0"]);
}

#[test]
fn commands_leave_their_old_nodes_out_of_the_limits_unless_the_pool_is_above_them() {
    for (cpu, most_claims, left) in [(24, 6, 0), (16, 3, 3)] {
        let night = after_drift(unchanged(3, |scenario| {
            fill(scenario);
            limit(scenario, "cpu", cpu);
        }));
        assert_eq!((night.most_claims(), night.old_claims().len()), (most_claims, left), "{cpu}");
    }
}

#[test]
fn nodes_above_their_limit_are_replaced_if_their_pods_fit_the_others() {
    let night = unchanged(3, |scenario| {
        fill(scenario);
        scenario.pools[0].workloads[0].request.cpu = 100;
        limit(scenario, "nodes", 2);
    });
    assert_eq!(after_drift(night).old_claims(), [""; 0]);
}

#[test]
fn one_batch_of_pods_exceeds_a_limit_of_nodes_but_none_of_cpu() {
    for (resource, amount, launched) in [("nodes", 3, 3), ("cpu", 24, 1), ("nodes", 2, 0)] {
        let night = unchanged(2, |scenario| {
            fill(scenario);
            limit(scenario, resource, amount);
        });
        night.pool().scale(0, 0, 5);
        night.pool().advance(later(begin(), TimeDelta::hours(2)));
        assert_eq!(night.count(Event::Launched), launched, "{resource}: {amount}");
    }
}
