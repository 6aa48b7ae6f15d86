//! Under uneven windows, nodes come due as late as their chances allow.

use rand::{RngExt, SeedableRng, seq::IndexedRandom};
use rand_pcg::Pcg64Mcg;
use serde_json::{Value, json};

use super::fleets::{forecast, pool};

/// The days of the windows, and the most days from one to the next.
const WINDOWS: [(&[&str], i64); 5] = [(&["Sat", "Sun"], 6), (&["Mon-Fri"], 3), (&["Tue-Thu"], 5), (&["Wed", "Sat"], 4), (&["Fri-Sun"], 5)];

/// The cautious age takes each of two windows to come only after the longest wait.
#[test]
fn no_seeded_fleet_has_an_expiry_that_a_cautious_age_would_avoid() {
    for seed in (0..40).step_by(control_plane::one_in(20)) {
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        let (days, longest_wait) = *WINDOWS.choose(&mut rng).unwrap();
        let [life, grace] = [[336, 480], [1, 24]].map(|hours: [i64; 2]| *hours.choose(&mut rng).unwrap());
        let (nodes, one_age) = (rng.random_range(4..33), rng.random_range(0..150));
        let ages = Vec::from_iter((0..nodes).map(|_| if seed % 3 == 1 { rng.random_range(0..life - 100) } else { one_age }));
        let fleet = pool("web", &json!({"expireAfter": format!("{life}h"), "terminationGracePeriod": format!("{grace}h")}), ages);
        let expired = |age: Value| {
            let windows = json!([{"timezone": "UTC", "days": days, "start": "01:00", "end": "05:00"}]);
            let spec = json!({"nodePoolSelector": {}, "maintenanceWindows": windows, "ageThreshold": age});
            let policy =
                json!({"apiVersion": "noderotation.io/v1alpha1", "kind": "RotationPolicy", "metadata": {"name": "p"}, "spec": spec});
            forecast(&[fleet.clone(), vec![policy]], "28").pools[0].with.expired
        };
        let cautious_age = life - 2 * 24 * longest_wait - grace - 1;
        let found = expired(json!("auto"));
        assert!(found == 0 || found <= expired(json!(format!("{cautious_age}h"))), "seed {seed}: {found} nodes expire");
    }
}
