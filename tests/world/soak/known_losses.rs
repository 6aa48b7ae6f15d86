//! The early losses that no rule prevents yet, although the judge of losses has no exception for them.

use super::{
    Told,
    losses::{
        BESIDE_EVICTED_VOLUME, IN_LAST_GRACE_PERIOD, NAME, OF_UNHEALTHY_WORKLOAD, ON_REQUEST, WITH_THE_FAILING_POD, WITHOUT_ITS_POD,
        WITHOUT_SAFEGUARDS, play_and_compare,
    },
    seeds::FIXED_SEEDS,
};
use crate::scenario::Scenario;

/// Each cause, with the fixed seeds that show it.
const KNOWN: [(&str, &[u64]); 7] = [
    (IN_LAST_GRACE_PERIOD, &[155, 214]),
    (BESIDE_EVICTED_VOLUME, &[235]),
    (WITHOUT_SAFEGUARDS, &[301, 377]),
    (WITHOUT_ITS_POD, &[475]),
    (WITH_THE_FAILING_POD, &[429]),
    (ON_REQUEST, &[615]),
    (OF_UNHEALTHY_WORKLOAD, &[726]),
];

/// Plays a seed, and prints its known losses instead of objecting to them. A fixed seed must have just those that are
/// listed for it, and any other seed may have each.
pub fn play_seed(scenario: &Scenario) -> Told {
    let (seed, mut told) = (scenario.seed, play_and_compare(scenario, None));
    for (cause, _) in KNOWN.iter().filter(|(_, seeds)| seeds.contains(&seed) || seed >= FIXED_SEEDS) {
        let losses = Vec::from_iter(told.wrong.extract_if(.., |wrong| wrong.ends_with(cause)));
        losses.iter().for_each(|loss| println!("soak: seed {seed} has a known loss: {loss}"));
        if losses.is_empty() && seed < FIXED_SEEDS {
            told.wrong.push(format!("{NAME} the seed is listed, but has no loss{cause}"));
        }
    }
    told
}

/// One seed each with a local volume, a long Job and a bad AMI.
#[test]
fn a_sample_of_seeds_has_no_early_loss() {
    for seed in [43, 123, 53] {
        assert_eq!(play_seed(&Scenario::of(seed)).wrong, [""; 0], "seed {seed}");
    }
}
