//! Who gets the reads of a pass that reaches a limit, and what a postponed NodePool still does.

use super::*;
use crate::{
    effect::{Effect, PoolWrite},
    rotation::{
        context::{Config, Recording},
        decide::{Allowance, Decision, Draft, schedules},
        records,
    },
    stored::history::History,
    view::{Answer, Need, Unread},
};

/// Decides a pass that can list the Pods of only so many nodes. The last of these lists is its reserve.
fn with_lists(fleet: &Fleet, mut left: i32) -> Decision {
    let (mut view, now) = (fleet.load(), now() + fleet.delay);
    let config = Config { rehearse: true, history: Some(Recording { last_look: None }), ..config() };
    let (records, schedules) = (records::read(&view), schedules(&view, now));
    let mut draft = Draft::new(&records, &view, &config, &schedules, &|_| true);
    loop {
        draft.update(&view, now);
        let allowance = match left {
            ..0 => Allowance::Spent("no lists left".into()),
            0..=1 => Allowance::Reserve,
            2.. => Allowance::Plenty,
        };
        let Some(needs) = draft.next_needs(allowance, now) else { return draft.finish(&view, now) };
        for need in needs {
            let is_limited = matches!(&need, Need::PodsOn(node) if !node.is_empty());
            left -= i32::from(is_limited);
            if is_limited && left < 0 {
                view.facts.failed.insert(need, Unread::Postponed("no lists left".into()));
            } else {
                fleet.answer(&mut view, &[need].into());
            }
        }
    }
}

fn started(decision: &Decision) -> Vec<&str> {
    decision.steps.iter().filter(|(_, step)| step.start.is_some()).map(|(pool, _)| pool.as_str()).collect()
}

/// Adds the NodePools `p10` to `p29`, each with one due node. Higher numbers have earlier deadlines.
fn crowded(fleet: Fleet) -> Fleet {
    (10..30).fold(fleet, |fleet, number| fleet.other_pool(&format!("p{number}"), days(7) + hours(number)))
}

/// Adds so many due nodes to `web` whose Pods hold them.
fn held(fleet: Fleet, nodes: usize) -> Fleet {
    (0..nodes).fold(fleet, |fleet, index| {
        let name = format!("held{index}");
        let protected = |pod: Object| pod.note(keys::DO_NOT_DISRUPT, "true");
        fleet.claim(&name, |claim| claim.age(days(7))).pod(&format!("on-{name}"), &format!("node-{name}"), protected)
    })
}

#[test]
fn a_drain_gets_its_reads_first_and_the_earliest_deadlines_get_the_rest() {
    let decision = with_lists(&crowded(surged(mins(5))), 11);
    assert_eq!(decision.steps["web"].action, Action::Drain);
    assert_eq!(started(&decision), ["p21", "p22", "p23", "p24", "p25", "p26", "p27", "p28", "p29"]);
    assert_eq!(decision.steps["p10"].detail, "the search for a node to replace is postponed: no lists left");
    assert!(decision.errors.is_empty() && decision.steps.values().all(|step| step.error.is_none()));
}

#[test]
fn one_search_has_a_reserve() {
    assert_eq!(started(&with_lists(&crowded(surged(mins(5))), 1)), ["p29"]);
}

#[test]
fn a_nodepool_that_has_been_postponed_for_five_minutes_goes_first_in_every_other_pass() {
    let starts = |since, delay| {
        let fleet = Fleet { delay, ..crowded(due()).note(keys::POSTPONED_SINCE, ago(since)) };
        started(&with_lists(&fleet, 9)).contains(&"web")
    };
    assert_eq!([starts(mins(4), mins(0)), starts(mins(5), mins(0)), starts(mins(5), mins(1))], [false, true, false]);
}

#[test]
fn a_search_that_exceeds_the_limits_by_itself_reaches_every_node_in_the_end() {
    let fleet = held(due(), 14).note(keys::POSTPONED_SINCE, ago(mins(0)));
    let first = (0..40).find(|minute| !started(&with_lists(&Fleet { delay: mins(*minute), ..fleet.clone() }, 7)).is_empty());
    assert!(matches!(first, Some(15..)), "{first:?}");
}

#[test]
fn the_beginning_of_a_postponement_is_stored_until_a_search_finishes() {
    let stored = |fleet: &Fleet, lists| {
        with_lists(fleet, lists).steps["web"].writes().find_map(|planned| match &planned.effect {
            Effect::Pool(_, PoolWrite::Note { key: keys::POSTPONED_SINCE, to, .. }) => Some(to.clone()),
            _ => None,
        })
    };
    let earlier = due().note(keys::POSTPONED_SINCE, ago(mins(9)));
    assert_eq!([stored(&due(), 0), stored(&due(), 9)], [Some(Some(ago(mins(0)))), None]);
    assert_eq!([stored(&earlier, 0), stored(&earlier, 9)], [None, Some(None)]);
    assert_eq!(with_lists(&earlier, 0).steps["web"].assessment.postponed_for, Some(mins(9)));
}

#[test]
fn one_held_node_makes_a_search_read_two_more() {
    let fleet = (0..30).fold(held(fleet(), 1), |fleet, index| fleet.claim(&format!("n{index}"), |claim| claim));
    assert_eq!(read(&fleet, &config()).0.facts.pods_on.len(), 3);
}

#[test]
fn a_quota_that_rejects_the_next_placeholders_delays_no_drain_and_is_named() {
    let mut fleet = surged(mins(5)).surge("maxSurge", json!(3)).with_passed_canary();
    for name in (0..100).map(|index| format!("n{index}")) {
        fleet = fleet.claim(&name, |claim| claim);
        fleet
            .answers
            .insert(("create", format!("noderotation-surge-{name}")), Answer::Refused { status: 403, words: "exceeded quota".into() });
    }
    let step = &with_lists(&fleet, 999).steps["web"];
    assert_eq!((step.action, &step.error), (Action::Drain, &None));
    assert!(step.events().any(|event| event.message.contains("exceeded quota")));
    assert_eq!(step.assessment.postponed_for, None);
    // `dry_runs` fails after 24 rounds. A rejected start has several.
    assert!(dry_runs(&fleet) <= 10 * dry_runs(&due()), "{}", dry_runs(&fleet));
}

/// Returns how many dry runs a pass sends.
fn dry_runs(fleet: &Fleet) -> usize {
    read(fleet, &Config { rehearse: true, ..config() }).0.facts.dry_runs.len()
}

#[test]
fn with_no_placeholder_in_flight_a_node_behind_many_rejected_ones_starts() {
    let mut fleet = due();
    for name in (0..60).map(|index| format!("n{index}")) {
        fleet = fleet.claim(&name, |claim| claim.age(days(7)));
        fleet.answers.insert(("create", format!("noderotation-surge-{name}")), Answer::Refused { status: 403, words: "too large".into() });
    }
    assert_eq!(with_lists(&fleet, 999).steps["web"].start.as_ref().unwrap().candidate.claim, "a");
}

/// Adds older nodes that each have a protected Pod, and a single replica that would roll.
fn behind_held_nodes(fleet: Fleet, count: usize) -> Fleet {
    (0..count).map(|index| format!("held{index}")).fold(fleet, |fleet, name| {
        let fleet = fleet.claim(&name, |claim| claim.age(days(7))).opting_in(&name);
        fleet.pod(&format!("job-{name}"), &format!("node-{name}"), |pod| pod.note(keys::DO_NOT_DISRUPT, "true"))
    })
}

#[test]
fn a_free_node_behind_many_held_ones_starts_and_they_get_no_dry_run() {
    let fleet = behind_held_nodes(due(), 45);
    assert_eq!(with_lists(&fleet, 999).steps["web"].start.as_ref().unwrap().candidate.claim, "a");
    assert_eq!(dry_runs(&fleet), dry_runs(&due()));
}

#[test]
fn a_node_whose_hold_is_overridden_gets_the_dry_run_of_its_rollout() {
    let requested = |claim: Object| claim.note(keys::ROTATE_REQUESTED, ago(mins(1)));
    let held = behind_held_nodes(fleet(), 1);
    assert_eq!([dry_runs(&held), dry_runs(&held.change(Kind::NodeClaim, "held0", requested))], [0, dry_runs(&due()) + 1]);
}

#[test]
fn a_pass_ends_if_a_fact_never_arrives() {
    let (fleet, config) = (due(), config());
    let mut view = fleet.load();
    let (records, schedules) = (records::read(&view), schedules(&view, now()));
    let mut draft = Draft::new(&records, &view, &config, &schedules, &|_| true);
    for round in 0.. {
        draft.update(&view, now());
        let Some(mut needs) = draft.next_needs(Allowance::Plenty, now()) else { break };
        needs.remove(&Need::PodsOn("node-a".into()));
        fleet.answer(&mut view, &needs);
        assert!(round < 10);
    }
    let step = &draft.finish(&view, now()).steps["web"];
    assert!(step.start.is_none() && step.detail.ends_with("the Pods on Node node-a: no answer"), "{}", step.detail);
}

#[test]
fn a_postponed_search_clears_no_rejection_or_hold() {
    let history = json!(History { held: ["a".into()].into(), ..History::default() });
    let fleet = due().note(keys::REJECTIONS, json!({"a": {"kind": "rotation"}}).to_string()).note(keys::HISTORY, history.to_string());
    let clears = |lists| format!("{:?}", with_lists(&fleet, lists).steps["web"].before).contains(keys::REJECTIONS);
    assert_eq!([9, 0].map(clears), [true, false]);
    assert_eq!(with_lists(&fleet, 0).steps["web"].assessment.held, 1);
}

#[test]
fn a_nodepool_whose_rotations_cannot_be_checked_drains_nothing_and_fails_the_pass() {
    let step = &with_lists(&surged(mins(5)), 0).steps["web"];
    assert_eq!((step.action, step.effects().count()), (Action::Undecided, 0));
    assert!(step.error.as_ref().is_some_and(|error| error.ends_with("no lists left")));
}

#[test]
fn only_a_step_whose_rotations_were_not_checked_is_a_standstill() {
    let is_standstill = |fleet: &Fleet, lists| with_lists(fleet, lists).steps["web"].is_standstill;
    assert!(is_standstill(&surged(mins(5)), 0));
    assert!(!is_standstill(&surged(mins(5)), 9));
    assert!(!is_standstill(&due(), 0), "only its search is postponed");
}
