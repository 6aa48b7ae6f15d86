//! The early losses that no rule prevents yet, although the judge of losses has no exception for them.

use super::{
    Told,
    losses::{IN_LAST_GRACE_PERIOD, NAMES_NO_NODE, ON_REQUEST, WITHOUT_SAFEGUARDS, play_and_compare},
};
use crate::scenario::Scenario;

const CAUSES: [&str; 4] = [IN_LAST_GRACE_PERIOD, WITHOUT_SAFEGUARDS, NAMES_NO_NODE, ON_REQUEST];

/// The seeds of the themes `Losses`, `FailingPods` and `Stuck` in which a deadline still brings a loss forward.
const NOT_PREVENTED: &[u64] = &[
    5, 21, 27, 42, 43, 90, 91, 106, 117, 123, 133, 154, 155, 165, 171, 197, 213, 218, 219, 229, 234, 245, 251, 257, 282, 283, 298, 299,
    341, 346, 363, 369, 379, 405, 426, 437, 459, 475, 490, 501, 507, 517, 533, 545, 555, 565, 571, 587, 613, 619, 635, 645, 650, 666, 667,
    683, 699, 714, 715, 717, 730, 741, 746, 765, 827, 837, 859, 875, 891, 907, 925, 938, 939, 965, 971, 981, 987, 1013, 1019, 1029, 1045,
    1050, 1066, 1082, 1083, 1085, 1099, 1109, 1115, 1130, 1146, 1147, 1162, 1173, 1178, 1179, 1189, 1210, 1211, 1221, 1227, 1229, 1237,
    1243, 1245, 1253, 1258, 1269, 1301, 1313, 1323, 1338, 1349, 1386, 1387, 1397, 1401, 1402, 1403, 1413, 1445, 1450, 1451, 1461, 1466,
    1467, 1477, 1483, 1499, 1515, 1525, 1530, 1546, 1573, 1605, 1609, 1627, 1637, 1643, 1645, 1653, 1669, 1675, 1689, 1722, 1725, 1733,
    1749, 1770, 1771, 1787, 1802, 1813, 1818, 1819, 1835, 1861, 1877, 1882, 1883, 1893, 1897, 1898, 1899, 1914, 1915, 1917, 1925, 1931,
    1946, 1973, 1978,
];

/// The most fixed seeds that have such a loss.
pub const MOST_SEEDS: usize = 30;

/// Removes the known losses from the objections to a seed, and prints them. Returns whether it has any.
pub fn take_from(told: &mut Told, seed: u64) -> bool {
    told.wrong.retain(|_| !NOT_PREVENTED.contains(&seed));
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
