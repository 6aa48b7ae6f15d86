//! Passes in which a single read fails or exceeds its limit, each beside the complete pass over the same cluster.

use noderotation_core::{effect::Kind, stored::anchors::Anchor};

use super::*;
use crate::operator::Operator;

const ERROR: &str = "HTTP 500";

/// A cluster in which the reads for which `fault` has a cause fail.
struct Faulty<'a, F> {
    night: &'a Night,
    fault: F,
    asked: RefCell<BTreeSet<Need>>,
}

impl<F: Fn(&Need) -> Option<Unread>> Cluster for Faulty<'_, F> {
    fn now(&self) -> Time {
        self.night.now()
    }

    async fn load(&self) -> Result<View, Failure> {
        self.night.load().await
    }

    async fn read(&self, view: &mut View, needs: &BTreeSet<Need>) {
        self.asked.borrow_mut().extend(needs.iter().cloned());
        for need in needs {
            match (self.fault)(need) {
                Some(why) => drop(view.facts.failed.insert(need.clone(), why)),
                None => self.night.pool().answer(need, &mut view.facts),
            }
        }
    }

    async fn apply(&self, effect: &Effect) -> Result<Outcome, Failure> {
        self.night.apply(effect).await
    }

    async fn publish(&self, _: &[Notice]) {}

    async fn write_status(&self, _: &str, _: &str, _: &Value) -> Result<(), Failure> {
        Ok(())
    }
}

/// Decides a pass, and returns it with all that it has tried to read.
fn look_with(night: &Night, fault: impl Fn(&Need) -> Option<Unread>) -> (Look, BTreeSet<Need>) {
    let cluster = Faulty { night, fault, asked: RefCell::default() };
    let config = Config { history: Some(Recording { last_look: None }), ..night.config.clone() };
    let view = night.pool().view.clone();
    (decide_with_facts(&cluster, view, &config, &night.schedules).now_or_never().unwrap(), cluster.asked.take())
}

/// A bad night. The seed also chooses whether Pods roll, and whether workloads or DaemonSets fail.
fn troubled_night(seed: u64) -> Night {
    let mut scenario = bad_night(seed, &mut Pcg64Mcg::seed_from_u64(seed));
    if seed / 4 % 2 == 1 {
        scenario.model.bad_image_for_daemons = scenario.pod_fault.take().map(|fault| fault.period);
    }
    if seed.is_multiple_of(3) {
        scenario.config.rollouts = true;
        scenario.pools[0].placed.iter_mut().step_by(2).for_each(|placed| placed.workload.moves_by = Some(keys::BY_ROLLOUT));
    }
    night_of(scenario)
}

/// Returns the ways in which this read can go wrong. Only tenants' lists have limits.
fn faults(need: &Need) -> Vec<Unread> {
    let has_limit = matches!(need, Need::PodsOn(_) | Need::PodsOf(_) | Need::Scales(..) | Need::BudgetsIn(_) | Need::Volume(..));
    let over_limit = has_limit.then(|| Unread::OverLimit(LIMIT.into()));
    [Unread::Failed(ERROR.into())].into_iter().chain(over_limit).collect()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Harm {
    EndsHalt,
    LosesWatch,
    StartsMore,
    MovesOtherPods,
}

fn harms([before, whole, part]: &[After; 3]) -> Vec<Harm> {
    let loses = |of: fn(&After) -> &BTreeSet<Workload>| !(of(before) & of(whole)).is_subset(of(part));
    let found = [
        (Harm::EndsHalt, before.is_halted && whole.is_halted && !part.is_halted),
        (Harm::LosesWatch, loses(|after| &after.watched) || loses(|after| &after.broken)),
        // It may start another node in place of the one that it can't check.
        (Harm::StartsMore, part.disrupted.len() > whole.disrupted.len()),
        (Harm::MovesOtherPods, !part.moved.is_subset(&whole.moved)),
    ];
    found.into_iter().filter_map(|(harm, is_found)| is_found.then_some(harm)).collect()
}

/// The exceptions for oversized lists, which keep one tenant from stopping a NodePool. `docs/security.md` has them too.
fn is_excused(need: &Need, why: &Unread, harm: Harm) -> bool {
    match (need, why) {
        (_, Unread::Failed(_) | Unread::Forbidden(_) | Unread::Postponed(_)) => false,
        // The workload is no longer watched, so nothing waits for it. A halt stays.
        (Need::PodsOf(_), Unread::OverLimit(_)) => harm != Harm::EndsHalt,
        // A new node shows nothing about its AMI, and an old one is held.
        (Need::PodsOn(_), Unread::OverLimit(_)) => matches!(harm, Harm::StartsMore | Harm::MovesOtherPods),
        (_, Unread::OverLimit(_)) => false,
    }
}

/// Returns the harms that no exception covers, if this read goes wrong in the pass that `complete` has decided.
fn objections(night: &Night, complete: &Look, need: &Need, why: &Unread) -> Vec<String> {
    let (look, _) = look_with(night, |other| (other == need).then(|| why.clone()));
    let steps = [None, complete.decision.steps.get("web"), look.decision.steps.get("web")];
    let details = steps.map(|step| step.map(|step| &step.detail));
    let unexcused = harms(&steps.map(|step| After::new(&look, step))).into_iter().filter(|harm| !is_excused(need, why, *harm));
    unexcused.map(|harm| format!("{harm:?} at {}: {need}: {why}: {details:?}", look.now)).collect()
}

#[test]
fn one_failed_read_ends_no_halt_loses_no_watch_and_disrupts_nothing_more() {
    let (mut wrong, mut cases) = (Vec::new(), 0);
    let one_in = control_plane::one_in(16);
    for seed in 0..24 {
        let night = troubled_night(seed);
        for minute in 0..60 {
            let (complete, needs) = look_with(&night, |_| None);
            for need in needs.iter().skip(minute % one_in).step_by(one_in) {
                for why in faults(need) {
                    wrong.extend(objections(&night, &complete, need, &why).iter().map(|what| format!("seed {seed}: {what}")));
                    cases += 1;
                }
            }
            play(&night, complete);
        }
    }
    assert!(wrong.is_empty() && cases > 500, "{cases} cases\n{}", wrong.join("\n"));
}

#[test]
fn while_any_kind_of_read_keeps_failing_attempts_time_out_and_can_be_aborted() {
    let kinds: [fn(&Need) -> bool; 7] = [
        |need| matches!(need, Need::PodsOn(_)),
        |need| matches!(need, Need::PodsOf(_)),
        |need| matches!(need, Need::BudgetsIn(_)),
        |need| matches!(need, Need::Scales(..)),
        |need| matches!(need, Need::Deployment(..)),
        |need| matches!(need, Need::Node(_)),
        |need| matches!(need, Need::NodesOfPool(_)),
    ];
    for (kind, is_failing) in kinds.into_iter().enumerate() {
        for (seed, is_aborted) in [(0, false), (0, true), (9, false), (9, true)] {
            let night = troubled_night(seed);
            let anchors = || Vec::from_iter(Anchor::all(&night.pool().view.pools["web"].metadata).into_iter().map(|anchor| anchor.claim));
            while anchors().is_empty() {
                play(&night, look_with(&night, |_| None).0);
            }
            let claim = anchors().remove(0);
            if is_aborted {
                night.pool().annotate(Kind::NodePool, "web", keys::ABORT, Some(&claim));
            }
            let minutes = if is_aborted { 1 } else { 17 };
            let mut told = String::new();
            for _ in 0..minutes {
                let (look, _) = look_with(&night, |need| is_failing(need).then(|| Unread::Failed(ERROR.into())));
                let step = look.decision.steps.get("web").map(|step| (&step.detail, &step.error));
                told += &format!("{:?} {step:?}\n", look.decision.errors);
                play(&night, look);
            }
            assert!(!anchors().contains(&claim) && (is_aborted || told.contains(ERROR)), "kind {kind}, seed {seed}: {told}");
        }
    }
}

#[test]
fn after_days_without_the_pods_of_one_node_the_others_are_replaced_and_passes_still_name_the_read() {
    let night = Night::new(3, &json!({"ageThreshold": "100h"}), |scenario| {
        scenario.pools[0].nodes.iter_mut().for_each(|node| node.created = later(begin(), TimeDelta::hours(-100)));
    });
    let claim = night.old_claims().remove(0);
    let unread = Need::PodsOn(night.pool().view.claims[&claim].node().unwrap().into());
    for day in 0..3 {
        night.pool().advance(later(begin(), TimeDelta::hours(24 * day + 2)));
        let mut errors = Vec::new();
        for _ in 0..120 {
            let (look, _) = look_with(&night, |need| (*need == unread).then(|| Unread::Failed(ERROR.into())));
            errors.extend(look.decision.steps["web"].error.clone());
            play(&night, look);
        }
        assert_eq!(errors.last(), Some(&format!("{unread}: {ERROR}")), "day {day}");
    }
    assert_eq!(night.old_claims(), [claim]);
}
