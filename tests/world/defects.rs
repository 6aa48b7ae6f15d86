//! A test of the ledger and the judges: real defects, one for each invariant and promise, are caught by the
//! seeds that the soak plays, or on a night that is made for them.

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{Placed, WorkloadSpec},
    models::World,
    size::Size,
};
use noderotation_core::{
    api::{
        budget::Nodes,
        keys,
        time::{later, to_annotation},
    },
    effect::{ClaimWrite, Effect, Kind, NodeWrite, Outcome, PlaceholderWrite, PoolWrite},
    rotation::surge::pod::claim_of,
    stored::totals::Totals,
    view::{View, Volume},
};
use serde_json::{Value, json};

use crate::{
    canary::with_single_workloads,
    mixed,
    mixed::{Situation, minute},
    night::limit,
    operator::Operator,
    outcomes::Exception,
    scenario::{Meddling, Scenario, begin, pool},
    soak::play,
    stranded,
};

/// A defect of the engine, planted in its View, its writes or its notices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Defect {
    /// (1) It does not see anchors, nor keep them.
    BlindToAnchors,
    /// (2) It never removes its marks from Nodes.
    LeaveMarks,
    /// (3) It keeps the placeholder through the drain, so that Karpenter brings a third node.
    KeepPlaceholder,
    /// (3) It uncordons Nodes that somebody else cordoned.
    Uncordon,
    /// It takes every hour for an open window.
    IgnoreWindows,
    /// (5) It believes a placeholder to run that doesn't.
    BelieveTheSurge,
    /// It counts an outcome twice.
    CountTwice,
    /// (7) It tells everything twice.
    AnnounceTwice,
    /// (8) It never releases an anchor.
    NeverRelease,
    EditBudgets,
    OverwriteHash,
    IgnoreMaxSurge,
    IgnoreLimits,
    KeepTaints,
    /// It takes every query for one without a result.
    BlindToIncidents,
    /// It sees no workload, so neither their last Pods nor their hosts.
    BlindToWorkloads,
    /// It skips the cooldown for every requested node.
    TakeRequestsForRepairs,
    /// Its cooldown outlasts the night.
    StopAfterOneNode,
    /// It sees no volume, and takes each drifted node for a requested one.
    BlindToStrandedPods,
}

/// Each with the name of its objection, and the seed at which the search begins. Some need rare troubles.
const DEFECTS: [(Defect, &str, u64); 9] = [
    (Defect::BlindToAnchors, "(1)", 0),
    (Defect::LeaveMarks, "(2)", 0),
    (Defect::KeepPlaceholder, "(3)", 48),
    (Defect::Uncordon, "(3)", 0),
    (Defect::IgnoreWindows, "(gates)", 0),
    (Defect::BelieveTheSurge, "(5)", 0),
    (Defect::CountTwice, "(counts)", 0),
    (Defect::AnnounceTwice, "(7)", 0),
    (Defect::NeverRelease, "(8)", 0),
];

impl Defect {
    /// Whether a write is left out, and reported as done.
    pub fn swallows(self, effect: &Effect) -> bool {
        match self {
            Self::BlindToAnchors => matches!(effect, Effect::Claim(_, ClaimWrite::BackOff { .. })),
            Self::LeaveMarks => matches!(effect, Effect::Node(_, NodeWrite::Restore { .. })),
            Self::KeepPlaceholder => matches!(effect, Effect::Placeholder(PlaceholderWrite::Delete { .. })),
            Self::NeverRelease => matches!(effect, Effect::Pool(_, PoolWrite::Release { .. })),
            Self::KeepTaints => matches!(effect, Effect::Node(_, NodeWrite::Taint { is_due: false })),
            _ => false,
        }
    }

    /// Does its own writes before an effect.
    pub fn prepares(self, effect: &Effect, pool: &mut World) {
        if let (Self::BlindToAnchors, Effect::Pool(name, PoolWrite::Anchor { is_fallback: false, .. })) = (self, effect) {
            pool.annotate(Kind::NodePool, name, keys::ACTIVE_ROTATION, None);
        }
    }

    /// Does its own writes after an effect.
    pub fn spoils(self, effect: &Effect, outcome: &Outcome, pool: &mut World) {
        if !matches!(outcome, Outcome::Landed { .. }) {
            return;
        }
        match (self, effect) {
            (Self::Uncordon, Effect::Node(node, NodeWrite::Restore { .. })) => pool.cordon(node, true),
            (Self::EditBudgets, Effect::Pool(name, PoolWrite::Anchor { .. })) => {
                pool.view.pools.get_mut(name).unwrap().spec.disruption = json!({"budgets": [{"nodes": "0"}]});
            }
            (Self::OverwriteHash, Effect::Claim(claim, ClaimWrite::BeginAttempt { .. })) => {
                pool.annotate(Kind::NodeClaim, claim, keys::HASH, Some("other"));
            }
            (Self::CountTwice, Effect::Pool(name, PoolWrite::Release { .. })) => {
                let mut totals = Totals::of(&pool.view.pools[name].metadata).unwrap_or_default();
                totals.outcomes.success += 1;
                pool.annotate(Kind::NodePool, name, keys::TOTALS, Some(&totals.to_annotation()));
            }
            _ => {}
        }
    }

    /// Falsifies the View.
    pub fn deceives(self, view: &mut View) {
        match self {
            Self::BlindToAnchors => {
                for pool in view.pools.values_mut() {
                    pool.metadata.annotations.remove(keys::ACTIVE_ROTATION);
                }
            }
            Self::IgnoreWindows => {
                for policy in view.policies.values_mut() {
                    for window in &mut policy.settings.windows {
                        (window.start, window.end) = (0, 24 * 60);
                        window.days = chrono::WeekdaySet::ALL;
                    }
                }
            }
            Self::IgnoreMaxSurge => view.policies.values_mut().for_each(|policy| policy.settings.max_surge = Nodes::Percent(100)),
            Self::BlindToIncidents => view.policies.values_mut().for_each(|policy| policy.settings.pause_while = None),
            Self::BlindToWorkloads => view.policies.values_mut().for_each(|policy| policy.settings.settle_timeout = TimeDelta::zero()),
            Self::StopAfterOneNode => view.policies.values_mut().for_each(|policy| policy.settings.cooldown_after = TimeDelta::hours(12)),
            Self::TakeRequestsForRepairs
                if view.claims.values().any(|claim| claim.metadata.annotation(keys::ROTATE_REQUESTED).is_some()) =>
            {
                view.policies.values_mut().for_each(|policy| policy.settings.cooldown_after = TimeDelta::zero());
            }
            Self::BlindToStrandedPods => {
                for claim in view.claims.values_mut().filter(|claim| claim.drifted_at().is_some()) {
                    claim.metadata.annotations.insert(keys::ROTATE_REQUESTED.into(), to_annotation(begin()));
                }
            }
            Self::IgnoreLimits => view.pools.values_mut().for_each(|pool| pool.spec.limits = None),
            Self::BelieveTheSurge => {
                let hosts: Vec<(String, String)> =
                    view.claims.values().filter_map(|claim| Some((claim.metadata.name.clone(), claim.node()?.to_owned()))).collect();
                for pod in view.placeholders.values_mut() {
                    let elsewhere = hosts.iter().find(|(claim, _)| claim_of(pod) != Some(claim));
                    let Some((_, node)) = elsewhere else { continue };
                    pod.spec.get_or_insert_default().node_name.get_or_insert_with(|| node.clone());
                    pod.status.get_or_insert_default().phase = Some("Running".into());
                }
            }
            _ => {}
        }
    }

    /// Falsifies the facts that a pass has read.
    pub fn misreads(self, view: &mut View) {
        if self == Self::BlindToStrandedPods {
            view.facts.volumes.values_mut().for_each(|volume| *volume = Volume::Unbound);
        }
    }
}

#[test]
fn every_planted_defect_is_caught_by_the_seeds_that_run() {
    for (defect, invariant, first) in DEFECTS {
        let catches =
            |seed| play(&Scenario::without_hazards(seed), Some(defect), None).wrong.iter().any(|wrong| wrong.starts_with(invariant));
        let seed = (first..first + 200).find(|seed| catches(*seed));
        assert!(seed.is_some(), "{defect:?} was caught by none of 200 seeds");
        println!("{defect:?}: {seed:?}");
    }
}

#[test]
fn a_drain_without_a_ready_replacement_is_caught_after_the_nodepool_was_replaced() {
    let mut night = night_of_workloads(json!({}), false);
    night.meddling = vec![(begin(), Meddling::ReplacePool)];
    let [sound, planted] = [None, Some(Defect::BelieveTheSurge)].map(|defect| play(&night, defect, None).wrong);
    assert_eq!(sound, [""; 0]);
    assert!(planted.iter().any(|wrong| wrong.starts_with("(5)")), "{planted:?}");
}

/// Six due nodes, a window from 02:00, and slow launches. Few seeds have the trouble that shows this defect.
fn night_for(defect: Defect) -> Scenario {
    let mut scenario = Scenario { calm: false, trouble: TimeDelta::hours(10), length: TimeDelta::hours(18), ..Scenario::quiet() };
    scenario.policy["surge"] = json!({"maxSurge": 6, "cooldownAfter": "0s"});
    scenario.policy["ageThreshold"] = json!("10h");
    scenario.model.register = 200..=200;
    scenario.pools = vec![pool("web", 6, "336h", Some("1h"), 0)];
    scenario.pools[0].workloads[0].max_unavailable = None;
    match defect {
        Defect::EditBudgets | Defect::OverwriteHash => {}
        Defect::IgnoreMaxSurge => scenario.policy["surge"]["maxSurge"] = json!(1),
        Defect::IgnoreLimits => limit(&mut scenario, "nodes", 7),
        Defect::StopAfterOneNode => {
            scenario.policy["surge"]["maxSurge"] = json!(1);
            scenario.policy["maintenanceWindows"][0]["end"] = json!("09:00");
        }
        Defect::KeepTaints => scenario.meddling = vec![(minute(2), Meddling::Ungovern(60))],
        _ => panic!("the seeds show {defect:?}"),
    }
    scenario
}

#[test]
fn every_planted_defect_that_needs_a_night_of_its_own_is_caught() {
    let defects = [
        (Defect::EditBudgets, "(untouched)"),
        (Defect::OverwriteHash, "(untouched)"),
        (Defect::IgnoreMaxSurge, "(in flight)"),
        (Defect::IgnoreLimits, "(limits)"),
        (Defect::StopAfterOneNode, "(progress)"),
        (Defect::KeepTaints, "(leftovers)"),
    ];
    let misjudged = defects.into_iter().filter_map(|(defect, judge)| {
        let [sound, planted] = [None, Some(defect)].map(|planted| play(&night_for(defect), planted, None).wrong);
        let is_caught = sound.is_empty() && planted.iter().any(|wrong| wrong.starts_with(judge));
        (!is_caught).then(|| format!("{defect:?}: {sound:?} without it, {planted:?} with it"))
    });
    assert_eq!(Vec::from_iter(misjudged), [""; 0]);
}

/// Six due nodes that each run one Pod. With `pairs`, the workloads have two replicas, on neighbouring nodes.
fn night_of_workloads(surge: Value, pairs: bool) -> Scenario {
    let mut scenario = Scenario { calm: false, trouble: TimeDelta::hours(10), length: TimeDelta::hours(18), ..Scenario::quiet() };
    scenario.policy["surge"] = surge;
    scenario.policy["ageThreshold"] = json!("10h");
    scenario.pools = vec![pool("web", 6, "336h", Some("1h"), 0)];
    scenario.pools[0].pool.spec.disruption = json!({"budgets": [{"nodes": "100%"}]});
    with_single_workloads(&mut scenario);
    if pairs {
        let placed = std::mem::take(&mut scenario.pools[0].placed);
        let pair = |two: &[Placed]| Placed {
            workload: WorkloadSpec { replicas: 2, request: Size::pod(100, 64), ..two[0].workload.clone() },
            nodes: two.iter().flat_map(|one| one.nodes.clone()).collect(),
        };
        scenario.pools[0].placed = placed.chunks(2).map(pair).collect();
    }
    scenario
}

#[test]
fn each_judge_of_outages_catches_a_planted_defect() {
    let slots = || json!({"maxSurge": 5, "cooldownAfter": "0s"});
    let mut bad_ami = night_of_workloads(slots(), false);
    bad_ami.model.bad_image = Some(begin()..later(begin(), TimeDelta::hours(10)));
    let mut incident = night_of_workloads(slots(), false);
    incident.policy["pauseWhile"] = json!("ALERTS");
    incident.meddling = vec![(begin(), Meddling::Incident(500))];
    let mut crash = night_of_workloads(slots(), true);
    crash.meddling = vec![(begin(), Meddling::Crash("on-node-web-4".into(), 500)), (begin(), Meddling::Crash("on-node-web-2".into(), 500))];
    crash.pools[0].placed.iter_mut().for_each(|placed| placed.workload.ready_after = 300..=300);
    let mut one_due_node = night_of_workloads(slots(), true);
    one_due_node.pools[0].nodes.truncate(2);
    one_due_node.pools[0].placed.truncate(1);
    one_due_node.pools[0].nodes[1].created = begin();
    one_due_node.pools[0].nodes[1].zone = 0;
    let nights = [
        ("(canary)", Defect::BlindToWorkloads, bad_ami),
        ("(warnings)", Defect::BlindToIncidents, incident),
        ("(last Pods)", Defect::BlindToWorkloads, crash),
        ("(gathering)", Defect::BlindToWorkloads, one_due_node),
    ];
    let misjudged = nights.into_iter().filter_map(|(judge, defect, night)| {
        let [sound, planted] = [None, Some(defect)].map(|planted| play(&night, planted, None).wrong);
        let is_caught = sound.is_empty() && planted.iter().any(|wrong| wrong.starts_with(judge));
        (!is_caught).then(|| format!("{judge}: {sound:?} without the defect, {planted:?} with it"))
    });
    assert_eq!(Vec::from_iter(misjudged), [""; 0]);
}

#[test]
fn the_judge_of_stranded_pods_catches_both_kinds() {
    let night = mixed::night(21, Situation::NewAmi, 3);
    let [sound, planted] = [None, Some(Defect::BlindToStrandedPods)].map(|defect| play(&night, defect, None).wrong);
    assert_eq!(sound, [""; 0]);
    for workload in [stranded::BY_HOSTNAME, stranded::BY_NAME, stranded::DATABASE] {
        assert!(planted.iter().any(|wrong| wrong.starts_with("(stranding)") && wrong.ends_with(workload)), "{workload}: {planted:?}");
    }
}

#[test]
fn an_unready_pod_that_no_rotation_has_moved_excuses_no_skipped_cooldown() {
    let mut night = mixed::night(0, Situation::OneDueNode, 1);
    night.policy["surge"]["cooldownAfter"] = json!("1h");
    night.trouble = TimeDelta::hours(6);
    let on_first_claim = format!("app-{}-0", night.pools[0].nodes.len() - 1);
    night.meddling = vec![(minute(40), Meddling::Crash(on_first_claim, 5)), (minute(40), Meddling::Ask(0))];
    assert_eq!(play(&night, None, None).wrong, [""; 0]);
    let wrong = play(&night, Some(Defect::TakeRequestsForRepairs), None).wrong;
    assert!(wrong.iter().any(|wrong| wrong.ends_with("web-0 behind the gate cooldown")), "{wrong:?}");
}

#[test]
fn a_larger_host_excuses_nothing_without_a_placeholder_of_a_whole_node() {
    let mut night = mixed::cluster(0, 1);
    let spec = &mut night.pools[0];
    spec.nodes.truncate(2);
    spec.nodes[0].created -= mixed::AGE_THRESHOLD;
    [spec.nodes[0].capacity, spec.nodes[1].capacity] = [spec.instances[0], spec.instances[2]];
    spec.placed.retain(|placed| placed.workload.name == "pair-0");
    assert!(play(&night, None, None).exceptions.iter().any(|(exception, _)| *exception == Exception::LargerHost));
    let wrong = play(&night, Some(Defect::BlindToWorkloads), None).wrong;
    assert!(wrong.iter().any(|wrong| wrong.starts_with("(gathering)")), "{wrong:?}");
}
