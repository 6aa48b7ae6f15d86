//! No deadline is a reason to destroy data, a Job's work or a majority earlier than Karpenter would.

use super::{marks::starts, recovery::LAST_MOMENT, *};
use crate::{rotation::blocker_table::BlockerKind, view::Volume};

const STARTS_A: &str = "placeholder a";

fn at_age(fleet: &Fleet, age: TimeDelta) -> Fleet {
    fleet.clone().old_claim(|claim| claim.age(age))
}

fn requested(fleet: Fleet) -> Fleet {
    fleet.old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(6))))
}

fn without_grace(fleet: Fleet) -> Fleet {
    fleet.old_claim(|claim| claim.spec("terminationGracePeriod", Value::Null))
}

fn with_local_volume(fleet: Fleet) -> Fleet {
    troubles::add(fleet, BlockerKind::LocalVolume)
}

#[test]
fn only_a_request_drains_a_node_with_a_local_volume() {
    let local = with_local_volume(due());
    let expiring = at_age(&local, LAST_MOMENT);
    for fleet in [at_age(&local, days(13)), expiring.clone(), expiring.surge("forcefulFallback", json!({"enabled": true}))] {
        assert_step_contains(&fleet, &["web: idle", "Warning NodeHeld", "this one is left to expire on 2026-12-0"]);
    }
    let in_flight = at_age(&with_local_volume(surged(mins(5))), LAST_MOMENT);
    assert_step_contains(&in_flight, &["web: await-surge", "is local to the node"]);
    assert_step_contains(&requested(in_flight), &["delete claim a", "a safeguard (A local volume) applies, because a user requested it"]);
}

#[test]
fn a_request_is_only_offered_if_it_would_drain_the_node() {
    let local = with_local_volume(due());
    assert_step_contains(&local, &["run `noderotation rotate node-a`, which destroys the data"]);
    let told = check(&without_grace(local));
    assert!(told.contains("left to expire") && !told.contains("noderotation rotate"), "{told}");
}

#[test]
fn a_local_volume_is_given_up_at_the_last_chance_if_all_such_pods_allow_their_eviction() {
    let allowed = with_local_volume(due()).change(Kind::Pod, "app-a", |pod| pod.note(keys::MOVE, keys::BY_EVICTION));
    assert_eq!([days(6), days(13)].map(|age| starts(&at_age(&allowed, age))), ["", STARTS_A]);
    let volumes = allowed.get(Kind::Pod, "app-a")["spec"]["volumes"].clone();
    assert_eq!(starts(&at_age(&allowed.pod("db", "node-a", |pod| pod.spec("volumes", volumes)), days(13))), "");
}

#[test]
fn a_volume_without_node_affinity_is_local_if_its_type_says_so() {
    let with = |spec: Value| Fleet { volume: Some(Volume::from_spec("disk", &spec)), ..with_local_volume(due()) };
    let host_path = |modes: &[&str]| with(json!({"hostPath": {"path": "/data"}, "accessModes": modes}));
    let csi = |driver: &str| with(json!({"csi": {"driver": driver}, "accessModes": ["ReadWriteOnce"]}));
    for mode in ["ReadWriteOnce", "ReadWriteOncePod"] {
        assert_step_contains(&host_path(&[mode]), &["web: idle", "disk is local to the node", "add the access mode ReadWriteMany"]);
    }
    assert_step_contains(&csi("localdisk.csi.acstor.io"), &["web: idle", "delete PersistentVolumeClaim data and the Pod)"]);
    for shared in [host_path(&["ReadWriteOnce", "ReadWriteMany"]), host_path(&["ReadOnlyMany"]), csi("ebs.csi.aws.com")] {
        assert_eq!(starts(&shared), STARTS_A);
    }
}

#[test]
fn no_deadline_overrides_a_halt() {
    let halted = losing(at_age(&due(), LAST_MOMENT), &["one", "two"]);
    assert_step_contains(&halted, &["no rotation can start (new-nodes-bad)", "so nodes may expire"]);
    assert_eq!(starts(&requested(halted)), STARTS_A);
}

#[test]
fn no_deadline_takes_the_majority_of_a_workload_that_a_drain_has_hurt() {
    let one_down = |others: usize| {
        let fleet = at_age(&due(), LAST_MOMENT).other_pool("other", mins(20)).serving("node-a").unready("node-x", hours(1));
        (0..others).fold(fleet, |fleet, _| fleet.serving("node-other"))
    };
    let hurt = |others| one_down(others).watching("other", "db", others + 2, mins(1));
    assert_eq!([hurt(1), hurt(2), hurt(3), one_down(1)].each_ref().map(starts), ["", "", STARTS_A, STARTS_A]);
}
