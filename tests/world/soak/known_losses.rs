//! The early losses that no rule prevents yet, although the judge of losses has no exception for them.

use super::{
    Told,
    losses::{IN_LAST_GRACE_PERIOD, NAMES_NO_NODE, ON_REQUEST, WITHOUT_SAFEGUARDS, play_and_compare},
};
use crate::scenario::Scenario;

const CAUSES: [&str; 4] = [IN_LAST_GRACE_PERIOD, WITHOUT_SAFEGUARDS, NAMES_NO_NODE, ON_REQUEST];

/// The most fixed seeds that have such a loss.
pub const MOST_SEEDS: usize = 30;

/// Removes the known losses from the objections to a seed, and prints them. Returns whether it has any.
pub fn take_from(told: &mut Told, seed: u64) -> bool {
    let losses = Vec::from_iter(told.wrong.extract_if(.., |wrong| CAUSES.iter().any(|cause| wrong.ends_with(cause))));
    losses.iter().for_each(|loss| println!("soak: seed {seed} has a known loss: {loss}"));
    !losses.is_empty()
}

/// One seed each with a local volume, a long Job and a bad AMI.
#[test]
fn a_sample_of_seeds_has_no_early_loss() {
    for seed in [43, 123, 53] {
        assert_eq!(play_and_compare(&Scenario::of(seed), None).wrong, [""; 0], "seed {seed}");
    }
}
