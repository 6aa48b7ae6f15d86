//! Faults at the writes of each kind of rotation.

use chrono::TimeDelta;
use control_plane::one_in;
use noderotation::api::time::later;
use serde_json::json;

use crate::{
    door::FAULTS,
    scenario::{Meddling, Scenario, begin, pool},
    soak::play,
};

/// The kinds: their name, and how the quiet scenario is changed for them.
fn kinds() -> Vec<(&'static str, Scenario)> {
    let quiet = || Scenario { length: TimeDelta::hours(64), pools: vec![pool("web", 1, "168h", Some("1h"), 0)], ..Scenario::quiet() };
    // The first window opens after two hours.
    let [pending, draining] = [30, 70].map(|seconds| later(begin(), TimeDelta::seconds(2 * 3600 + seconds)));
    let due = |mut scenario: Scenario| {
        for pool in &mut scenario.pools {
            for node in &mut pool.nodes {
                node.created = later(begin(), -TimeDelta::hours(100));
            }
        }
        scenario
    };
    let mut rollback = due(quiet());
    rollback.model.no_capacity = vec![(begin(), later(begin(), TimeDelta::hours(3)))];
    let mut never_ready = due(quiet());
    never_ready.model.one_in_never_ready = 2;
    let mut fallback = due(quiet());
    fallback.policy["surge"]["forcefulFallback"] = json!({"enabled": true});
    for node in &mut fallback.pools[0].nodes {
        node.created = later(begin(), -TimeDelta::hours(165));
    }
    let mut forced = due(quiet());
    forced.pools[0].workloads[0].max_unavailable = Some(0);
    // Karpenter launches a node for the deleted one, beside that for the placeholder.
    let mut overtaken = Scenario { calm: false, ..due(quiet()) };
    overtaken.meddling = vec![(pending, Meddling::DeleteInFlight)];
    let mut ungoverned = due(quiet());
    ungoverned.meddling = vec![(pending, Meddling::Ungovern(300))];
    let abandoned = Scenario { meddling: vec![(draining, Meddling::Ungovern(300))], ..due(quiet()) };
    let mut frozen = due(quiet());
    frozen.meddling = vec![(later(begin(), TimeDelta::seconds(2 * 3600 + 5)), Meddling::Freeze(120))];
    vec![
        ("success", due(quiet())),
        ("rollback", rollback),
        ("never-ready", never_ready),
        ("fallback", fallback),
        ("forced", forced),
        ("overtaken", overtaken),
        ("ungoverned", ungoverned),
        ("abandoned", abandoned),
        ("frozen", frozen),
    ]
}

#[test]
fn every_kind_of_rotation_survives_faults_at_its_writes() {
    let mut stories = 0;
    let only = std::env::var("NODEROTATION_KIND").ok();
    for (name, scenario) in kinds().into_iter().filter(|(name, _)| only.as_ref().is_none_or(|only| only == name)) {
        let plain = play(&scenario, None, None);
        assert!(plain.wrong.is_empty(), "{name}: {:#?}\n{}", plain.wrong, plain.log.join("\n"));
        assert!(plain.rotations > 0, "{name} rotates nothing:\n{}", plain.log.join("\n"));
        let outcome = match name {
            "rollback" => "RotationFailed",
            "fallback" => "ForcefulFallback",
            "overtaken" => "RotationExpired",
            "ungoverned" | "abandoned" => "GovernanceLost",
            _ => "RotationStarted",
        };
        assert!(plain.notices.iter().any(|notice| notice.reason == outcome), "{name}: {:#?}", plain.log);
        let every = (1..=plain.writes).flat_map(|write| FAULTS.map(|fault| (write, fault)));
        // 11 is prime to the number of faults: each comes at every eleventh write.
        for (write, fault) in every.step_by(one_in(11)) {
            let told = play(&scenario, None, Some((write, fault)));
            assert!(told.wrong.is_empty(), "{name}, {fault:?} at write {write}: {:#?}\n{}", told.wrong, told.log.join("\n"));
            stories += 1;
        }
        println!("{name}: {} writes", plain.writes);
    }
    println!("{stories} stories");
}
