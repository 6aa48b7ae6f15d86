//! Finds the passes that a forecast can skip although a NodePool polls.
//!
//! While the cluster doesn't change, a decision only depends on the time. So a *probe* decides a later pass in advance. If
//! it is as idle as the last one, so are the passes between them. Otherwise a bisection finds the first that differs.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use noderotation_core::{
    api::{
        budget,
        time::{Time, later},
    },
    rotation::{
        decide::Decision,
        notice::Explains,
        step::{Action, Step, Wait},
    },
};

use crate::world::models::World;

/// The most passes that one probe stands for. It bounds what a probe could miss of a change that no step has named, and
/// that is over again.
const LONGEST_JUMP: i32 = 30;

/// The time after a pass that wrote nothing, for as long as further passes would repeat it.
pub(super) struct IdleTime {
    outlines: BTreeMap<String, Outline>,
    /// Karpenter's `DisruptionBlocked` Events, which change without any other object.
    blocked: BTreeMap<String, String>,
    /// The last pass that a probe has covered.
    probed: Time,
    /// From this time on, passes must run.
    end: Time,
}

/// What a step without writes reports and waits for. Messages are left out, because they state durations, and a forecast
/// only keeps the first of each.
#[derive(PartialEq)]
struct Outline {
    action: Action,
    events: Vec<(&'static str, String, Option<Explains>)>,
    polls: bool,
    wait: Wait,
}

impl IdleTime {
    /// Returns the idle time after this decision, or `None` if it writes or no NodePool polls. `waits` are those of all
    /// NodePools after it.
    pub(super) fn after(decision: &Decision, waits: &BTreeMap<String, Wait>, world: &World, until: Time) -> Option<Self> {
        if waits.values().all(|wait| wait.poll.is_none()) {
            return None;
        }
        let outlines = outlines(decision)?;
        let of_steps = decision.steps.values().flat_map(assessed_times).filter(|time| world.now < *time);
        let named = waits.values().filter_map(|wait| wait.until).chain(of_steps).fold(until, Time::min);
        let budget_changes = world.view.pools.values().filter_map(|pool| budget::next_change(budget::all(pool), world.now));
        Some(Self { outlines, blocked: world.blocked_claims(), probed: world.now, end: budget_changes.fold(named, Time::min) })
    }

    /// Whether a pass would read something else than the idle one did.
    pub(super) fn is_outdated(&self, world: &World) -> bool {
        world.has_news() || world.blocked_claims() != self.blocked
    }

    /// Whether the pass at `now` would repeat the idle one. `probe` returns the decision at a later time.
    pub(super) fn includes(&mut self, now: Time, cadence: TimeDelta, mut probe: impl FnMut(Time) -> Decision) -> bool {
        if self.probed < now {
            let passes = Vec::from_iter((0..LONGEST_JUMP).map(|count| later(now, cadence * count)).take_while(|at| *at < self.end));
            let Some((last, earlier)) = passes.split_last() else { return false };
            // NodePools that don't poll are waiting, so a probe has no step for them.
            let is_known = |(pool, outline): (&String, &Outline)| self.outlines.get(pool) == Some(outline);
            let mut repeats = |at: &Time| outlines(&probe(*at)).is_some_and(|outlines| outlines.iter().all(is_known));
            if !repeats(last) {
                self.end = passes[earlier.partition_point(repeats)];
            }
            self.probed = *last;
        }
        now < self.end
    }
}

/// Returns the outline of each step, or `None` if the decision writes.
fn outlines(decision: &Decision) -> Option<BTreeMap<String, Outline>> {
    let outline = |step: &Step| Outline {
        action: step.action,
        events: step.events().map(|event| (event.reason, event.subject.clone(), event.explains)).collect(),
        polls: step.wait.poll.is_some(),
        wait: Wait { poll: None, ..step.wait.clone() },
    };
    let is_idle = decision.sweep.is_empty() && decision.steps.values().flat_map(Step::writes).next().is_none();
    is_idle.then(|| decision.steps.iter().map(|(pool, step)| (pool.clone(), outline(step))).collect())
}

/// Returns the times at which a short chance to act can begin or end, such as an early retry. A step that polls needn't
/// wait for them, but it reports them.
fn assessed_times(step: &Step) -> impl Iterator<Item = Time> {
    let seen = &step.assessment;
    let times = [seen.window.map(|window| window.end), seen.next_window, seen.next_change, seen.next_deadline];
    times.into_iter().chain(seen.gates.iter().map(|gate| gate.until)).flatten()
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use noderotation_core::{
        api::{events::Reason, keys},
        effect::PoolWrite,
        rotation::{
            blocker::Blocker,
            blocker_table::BlockerKind,
            notice::{Notice, Regarding},
            step::Planned,
        },
        schedule::window::Occurrence,
        testing::fleet::{at, fleet},
    };
    use serde_json::json;

    use super::*;
    use crate::world::fleet::Given;

    fn minute(number: i64) -> Time {
        later(at("2026-12-02T02:00:00Z"), TimeDelta::minutes(number))
    }

    fn polling_step() -> Step {
        Step {
            history: None,
            before: Vec::new(),
            running: Vec::new(),
            start: None,
            assessment: Box::default(),
            action: Action::Idle,
            detail: String::new(),
            events: Vec::new(),
            wait: Wait::poll(minute(1)),
            error: None,
            is_standstill: false,
        }
    }

    /// Returns the minute of the first pass that runs after an idle one, and the number of probes. Only the passes in
    /// `chance` would do something else.
    fn next_pass(chance: Range<i64>, change: fn(&mut Step, &mut World)) -> (i64, usize) {
        let (mut step, mut world) = (polling_step(), World::new(Vec::new(), &Given::default(), &BTreeMap::new(), minute(0)));
        world.view = fleet().load();
        change(&mut step, &mut world);
        let decide = |at: Time| {
            let action = if (minute(chance.start)..minute(chance.end)).contains(&at) { Action::Start } else { Action::Idle };
            Decision { steps: [("web".into(), Step { action, ..step.clone() })].into(), ..Decision::default() }
        };
        let waits = [("web".into(), step.wait.clone())].into();
        let (mut idle, mut probes) = (IdleTime::after(&decide(minute(0)), &waits, &world, minute(240)).unwrap(), 0);
        let mut probe = |at| {
            probes += 1;
            decide(at)
        };
        let next = (1..=240).find(|number| !idle.includes(minute(*number), TimeDelta::minutes(1), &mut probe));
        (next.unwrap(), probes)
    }

    #[test]
    fn a_few_probes_find_the_first_pass_that_differs() {
        for first in 1..=240 {
            let (found, probes) = next_pass(first..first + i64::from(LONGEST_JUMP), |_, _| {});
            assert!(found == first && probes <= 14, "minute {found} instead of {first}, after {probes} probes");
        }
    }

    #[test]
    fn a_step_that_writes_says_or_awaits_something_else_differs() {
        let view = fleet().load();
        let held = |subject: &str, message: &str| {
            Notice::new(Reason::NodeHeld, Regarding::pool(&view.pools["web"].metadata), "web", message.into()).on(subject)
        };
        let idle = Step { events: vec![held("a", "for 1m")], ..polling_step() };
        let outline = |step: Step| outlines(&Decision { steps: [("web".into(), step)].into(), ..Decision::default() });
        let repeats = |step: Step| outline(step) == outline(idle.clone());
        assert!(repeats(Step { events: vec![held("a", "for 2m")], wait: Wait::poll(minute(2)), ..idle.clone() }));

        assert!(!repeats(Step { events: vec![held("b", "for 1m")], ..idle.clone() }));
        assert!(!repeats(Step { wait: Wait::default(), ..idle.clone() }));
        let write = Planned::on_pool(&view.pools["web"], PoolWrite::Note { key: keys::ALERTED_AT, from: None, to: None });
        assert!(!repeats(Step { before: vec![write.clone()], ..idle.clone() }));
        assert!(outlines(&Decision { sweep: vec![write], ..Decision::default() }).is_none());
    }

    #[test]
    fn no_probe_jumps_over_a_short_chance_at_a_named_time() {
        assert_eq!(next_pass(47..49, |_, _| {}).0, 240, "without a name, this chance is too short");
        let names: [fn(&mut Step, &mut World); _] = [
            |step, _| step.wait.until = Some(minute(47)),
            |step, _| step.assessment.window = Some(Occurrence { start: minute(0), end: minute(47) }),
            |step, _| step.assessment.next_window = Some(minute(47)),
            |step, _| step.assessment.next_change = Some(minute(47)),
            |step, _| step.assessment.next_deadline = Some(minute(47)),
            |step, _| step.assessment.gates.push(Blocker::until(BlockerKind::Cooldown, "", minute(47))),
            |_, world| {
                let budget = json!({"nodes": "0", "schedule": "0 2 * * *", "duration": "47m"});
                world.view.pools.get_mut("web").unwrap().spec.disruption = json!({"budgets": [budget]});
            },
        ];
        assert_eq!(names.map(|name| next_pass(47..49, name).0), [47; 7]);
    }
}
