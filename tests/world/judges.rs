//! The promises that hold in every simulated cluster. The soak, the interleavings and the fuzzer record a
//! [`History`] of their cluster's objects, and these judges read it. They know nothing of the rules' steps.

mod counts;
pub mod gates;
pub mod history;
mod in_flight;
mod leftovers;
pub mod limits;
mod progress;
pub mod snapshot;
mod starts;
mod untouched;

use history::History;

/// An error says when and how a promise was broken first.
type Ruling = Result<(), String>;

type Judge = fn(&History) -> Ruling;

pub const JUDGES: [(&str, Judge); 8] = [
    ("(gates)", gates::nothing_starts_behind_a_closed_gate),
    ("(untouched)", untouched::no_pass_changes_a_spec_or_a_hash),
    ("(in flight)", in_flight::no_more_is_in_flight_than_allowed),
    ("(limits)", limits::no_more_nodes_are_asked_for_than_the_limits_hold),
    ("(progress)", progress::a_due_node_that_can_be_replaced_is_replaced),
    ("(starts)", starts::no_node_is_started_again_and_again),
    ("(counts)", counts::each_end_is_counted_once_and_rightly),
    ("(leftovers)", leftovers::nothing_is_left_without_a_policy),
];

/// The broken promises, each after the name of its judge.
pub fn objections(history: &History) -> Vec<String> {
    JUDGES.iter().filter_map(|(name, judge)| Some(format!("{name} {}", judge(history).err()?))).collect()
}
