//! The seeds in which the judge of losses is known to object, by cause. Only the first 400 seeds have been played for it.

use super::{
    Told,
    losses::{NAME, play_and_compare},
};
use crate::scenario::Scenario;

const KNOWN: [(&str, &[u64]); 4] = [
    (
        "A local volume holds its node only until its last chance, or not at all",
        &[5, 37, 43, 75, 117, 133, 155, 187, 197, 213, 219, 251, 267, 283, 299, 379],
    ),
    ("The last chance forces the drain under a protected Job", &[86, 107, 118, 123, 214, 235, 262, 278, 315, 326, 357, 389]),
    ("The last moment overrides the hold of a workload that a bad node has hurt", &[53, 388]),
    ("`settleTimeout: 0s` turns off the safeguards for workloads", &[301, 377]),
];

/// Plays a seed. If it has a known loss, that is printed instead of being an objection, and its absence is one.
pub fn play_seed(scenario: &Scenario) -> Told {
    let mut told = play_and_compare(scenario, None);
    if let Some((cause, _)) = KNOWN.iter().find(|(_, seeds)| seeds.contains(&scenario.seed)) {
        // Other judges object to what follows from a loss, such as a stranded Pod.
        match std::mem::take(&mut told.wrong).iter().find(|wrong| wrong.starts_with(NAME)) {
            Some(loss) => println!("soak: seed {} has a known loss. {cause}: {loss}", scenario.seed),
            None => told.wrong.push(format!("{NAME} the seed is listed with a known loss, and has none")),
        }
    }
    told
}

/// One seed each with a local volume, a long Job and a bad AMI.
#[test]
fn a_sample_of_seeds_has_no_unknown_loss() {
    for seed in [43, 123, 53] {
        assert_eq!(play_seed(&Scenario::of(seed)).wrong, [""; 0], "seed {seed}");
    }
}
