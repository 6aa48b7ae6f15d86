//! The metric that makes an imminent expiration critical.

use super::*;
use crate::{
    rotation::{
        blocker_table::BlockerKind,
        context::{Config, Recording},
    },
    testing::fleet::troubles,
    view::Need,
};

fn is_reported(fleet: &Fleet) -> bool {
    let config = Config { history: Some(Recording { last_look: None }), ..config() };
    check::decided(fleet, &config).steps["web"].assessment.is_data_loss_near
}

/// The node `a` expires after so long. The NodePool is frozen, so no search reads its Pods.
fn expiring(left: TimeDelta) -> Fleet {
    fleet().claim("a", |claim| claim.age(days(14) - left)).note(keys::FREEZE, ago(-days(1)))
}

#[test]
fn only_a_local_volume_that_is_about_to_be_destroyed_is_reported() {
    let kinds = [BlockerKind::LocalVolume, BlockerKind::UnusedVolume, BlockerKind::Protection];
    assert_eq!(kinds.map(|kind| is_reported(&troubles::add(expiring(mins(30)), kind))), [true, true, false]);
    assert_eq!(kinds.map(|kind| is_reported(&troubles::add(expiring(days(1)), kind))), [false; 3]);
}

#[test]
fn data_that_its_owner_has_given_up_is_not_reported() {
    let with_volume = troubles::add(expiring(mins(30)), BlockerKind::LocalVolume);
    assert!(!is_reported(&with_volume.change(Kind::Pod, "app-a", |pod| pod.note(keys::MOVE, keys::BY_EVICTION))));
}

#[test]
fn a_node_that_can_not_be_checked_is_reported() {
    let failing = [(Need::LocalVolumes, "timeout".into())].into();
    assert!(is_reported(&Fleet { failing, ..expiring(mins(30)) }));
}

#[test]
fn among_many_expiring_nodes_only_local_volumes_are_reported() {
    let many = (0..60).fold(expiring(mins(30)), |fleet, index| fleet.claim(&format!("n{index}"), |claim| claim.age(days(14) - mins(20))));
    assert!(!is_reported(&many));
    assert!(is_reported(&troubles::add(many, BlockerKind::UnusedVolume)));
}
