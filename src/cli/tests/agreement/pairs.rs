//! Two holds on one node. The pairs come from the table of blockers.

use noderotation_core::{
    rotation::testing::{holds_of, kinds_of_holds},
    testing::fleet::Object,
};

use super::*;

fn with_grace(grace: Option<&str>) -> Fleet {
    due().old_claim(|claim| claim.spec("terminationGracePeriod", json!(grace)))
}

/// Gives the node `a` both holds, each with a Pod of its own.
fn with_both(fleet: Fleet, [first, second]: [BlockerKind; 2]) -> Fleet {
    let mut fleet = troubles::add(fleet, first);
    let held = Object(fleet.get(Kind::Pod, "app-a"));
    fleet.objects.insert((Kind::Pod, "first-a".into()), held);
    let fleet = fleet.patch(Kind::Pod, "first-a", json!({"metadata": {"name": "first-a", "uid": "first-a"}}));
    troubles::add(fleet.pod("app-a", "node-a", |pod| pod), second)
}

fn config_of(fleet: &Fleet) -> Config {
    Config { rollouts: fleet.rollouts, ..config() }
}

fn has_hold(fleet: &Fleet, kind: BlockerKind) -> bool {
    let config = config_of(fleet);
    holds_of(look_closely(fleet, &config).0.basis(&config), "a").unwrap().contains(&kind)
}

/// Returns the screens and Events that promise to replace the node.
fn promising(fleet: &Fleet) -> Vec<&'static str> {
    let (nodes, others) = texts(fleet, &config_of(fleet));
    let is_promise = |answer: &Answer| matches!(answer, Answer::On(_) | Answer::InProgress | Answer::NotToday);
    let of_sentences = others.iter().filter(|(_, text)| read_sentences(text).iter().any(is_promise)).map(|(source, _)| *source);
    is_promise(&read_table(&nodes)).then_some("nodes").into_iter().chain(of_sentences).collect()
}

#[test]
fn no_screen_promises_a_replacement_if_one_of_two_holds_lets_the_node_expire() {
    let (mut tried, mut wrong) = (0, Vec::new());
    for grace in [Some("1h"), None] {
        let expires = |kind: &BlockerKind| promising(&troubles::add(with_grace(grace), *kind)).is_empty();
        let fatal = Vec::from_iter(kinds_of_holds().into_iter().filter(expires));
        for pair in kinds_of_holds().into_iter().flat_map(|other| fatal.iter().map(move |fatal| [other, *fatal])) {
            let fleet = with_both(with_grace(grace), pair);
            // Some holds rule each other out, as when the Pods that would cause one can't be read.
            if pair[0] != pair[1] && has_hold(&fleet, pair[1]) {
                tried += 1;
                wrong.extend(promising(&fleet).into_iter().map(|source| format!("{pair:?}, grace {grace:?}: {source}")));
            }
        }
    }
    assert!(tried > 150, "{tried}");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_protected_pod_without_a_grace_period_is_named_instead_of_a_deploy() {
    let fleet = with_both(with_grace(None), [BlockerKind::NoRollout, BlockerKind::Protection]);
    let (nodes, others) = texts(&fleet, &config_of(&fleet));
    for (source, text) in others.into_iter().filter(|(source, _)| *source != "rotate").chain([("nodes", nodes)]) {
        assert!(text.contains("shop/app-a") && !text.contains("rollout"), "{source}: {text}");
    }
}

#[test]
fn a_pod_that_fits_no_new_node_is_named_instead_of_a_protected_one() {
    let fleet = with_both(due(), [BlockerKind::Protection, BlockerKind::FitsNoNewNode]);
    for (source, text) in ["pass", "status", "plan", "nodes"].map(|source| (source, screen(&fleet, source))) {
        assert!(text.contains("on any new node") && !text.contains("first-a"), "{source}: {text}");
    }
}

#[test]
fn a_request_warns_about_a_local_volume_beside_any_other_hold() {
    for other in kinds_of_holds() {
        let fleet = with_both(due(), [other, BlockerKind::LocalVolume]);
        let fleet = fleet.old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1))));
        if has_hold(&fleet, BlockerKind::LocalVolume) {
            let (_, text) = texts(&fleet, &config_of(&fleet)).1.into_iter().find(|(source, _)| *source == "rotate").unwrap();
            assert!(text.contains("destroys the data"), "{other:?}: {text}");
        }
    }
}
