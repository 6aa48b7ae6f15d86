//! Faults at the writes of each kind of rotation.

use chrono::TimeDelta;
use control_plane::one_in;
use noderotation_core::api::time::later;
use serde_json::json;

use crate::{
    faults::FAULTS,
    moves,
    scenario::{Meddling, Scenario, begin, pool},
    soak::play,
};

/// Each kind by its name, with the Event that shows it.
fn kinds() -> [(&'static str, &'static str, Scenario); 13] {
    let due = |change: &dyn Fn(&mut Scenario)| {
        let mut scenario =
            Scenario { length: TimeDelta::hours(64), pools: vec![pool("web", 1, "168h", Some("1h"), 0)], ..Scenario::quiet() };
        scenario.pools[0].nodes[0].created = later(begin(), -TimeDelta::hours(100));
        change(&mut scenario);
        scenario
    };
    // The first window opens after two hours. 30 s later the rotation is pending, and after 70 s it drains.
    let meddled =
        |seconds: i64, deed| Scenario { meddling: vec![(later(begin(), TimeDelta::seconds(2 * 3600 + seconds)), deed)], ..due(&|_| ()) };
    let fallback = due(&|scenario| {
        scenario.policy["surge"]["forcefulFallback"] = json!({"enabled": true});
        scenario.pools[0].nodes[0].created = later(begin(), -TimeDelta::hours(165));
    });
    // After the first node, the other three are in flight together.
    let several = |no_capacity| {
        let mut scenario = Scenario { pools: vec![pool("web", 4, "168h", None, 0)], ..due(&|_| ()) };
        scenario.policy["surge"]["maxSurge"] = json!(4);
        scenario.policy["surge"]["settleTimeout"] = json!("0s");
        scenario.pools[0].workloads[0].max_unavailable = None;
        scenario.pools[0].nodes.iter_mut().for_each(|node| node.created = later(begin(), -TimeDelta::hours(100)));
        scenario.model.register = 200..=200;
        scenario.model.no_capacity = no_capacity;
        scenario
    };
    let shortage = (later(begin(), TimeDelta::minutes(122)), later(begin(), TimeDelta::hours(3)));
    [
        ("several", "RotationCompleted", several(Vec::new())),
        ("several fail", "RotationFailed", several(vec![shortage])),
        ("success", "RotationStarted", due(&|_| ())),
        ("rollback", "RotationFailed", due(&|scenario| scenario.model.no_capacity = vec![(begin(), later(begin(), TimeDelta::hours(3)))])),
        ("never-ready", "RotationStarted", due(&|scenario| scenario.model.one_in_never_ready = 2)),
        ("fallback", "ForcefulFallback", fallback),
        ("forced", "RotationStarted", due(&|scenario| scenario.pools[0].workloads[0].max_unavailable = Some(0))),
        // Karpenter launches a node for the deleted one, beside that for the placeholder.
        ("overtaken", "RotationExpired", Scenario { calm: false, ..meddled(30, Meddling::DeleteInFlight) }),
        ("ungoverned", "GovernanceLost", meddled(30, Meddling::Ungovern(300))),
        ("abandoned", "GovernanceLost", meddled(70, Meddling::Ungovern(300))),
        ("successor", "RotationCompleted", moves::moving(due(&|_| ()))),
        ("redirected", "RotationReleased", moves::moving(meddled(30, Meddling::Successor(None)))),
        ("frozen", "RotationStarted", meddled(5, Meddling::Freeze(120))),
    ]
}

#[test]
fn every_kind_of_rotation_survives_faults_at_its_writes() {
    for (index, (name, outcome, scenario)) in kinds().into_iter().enumerate() {
        let plain = play(&scenario, None, None);
        assert!(plain.wrong.is_empty(), "{name}: {:#?}\n{}", plain.wrong, plain.log.join("\n"));
        assert!(plain.rotations > 0, "{name} rotates nothing:\n{}", plain.log.join("\n"));
        assert!(plain.notices.iter().any(|notice| notice.reason == outcome), "{name}: {:#?}", plain.log);
        let every = (1..=plain.attempted.len() as u64).flat_map(|write| FAULTS.map(|fault| (write, fault)));
        // 101 is prime to the number of faults, and each kind begins elsewhere.
        for (write, fault) in every.skip(7 * index % one_in(101)).step_by(one_in(101)) {
            let told = play(&scenario, None, Some((write, fault)));
            assert!(told.wrong.is_empty(), "{name}, {fault:?} at write {write}: {:#?}\n{}", told.wrong, told.log.join("\n"));
        }
    }
}
