//! A decision as stable lines of text, and what every check does for free.

use crate::{
    api::{events::Reason, time::to_annotation},
    effect::{Effect, PoolWrite},
    rotation::{
        context::Config,
        decide,
        decide::{Decision, ROUNDS},
        notice::Notice,
        step::{OnLanded, OnRefused, Planned, Step},
    },
    testing::{
        fleet::{Fleet, config, now},
        writes::words,
    },
    view::{Need, View},
};

/// Decides the fleet's pass, in rounds as a pass does: what was asked in each, the sweep, and the step of every pool.
/// On the way it proves that the answer is always the same, also where the API server orders lists differently.
pub fn check(fleet: &Fleet) -> String {
    let (mut view, asked) = read(fleet, &config());
    let decision = decide(fleet, &view, &config());
    view.facts.pods_on.values_mut().for_each(|pods| *pods = pods.iter().rev().cloned().collect());
    view.facts.budgets.values_mut().for_each(|budgets| *budgets = budgets.clone().into_vec().into_iter().rev().collect());
    view.unreadable.reverse();
    assert_eq!(decision, decide(fleet, &view, &config()), "the order of lists must not matter");
    let text = (asked + &render(&decision)).replace(&format!("at {}", to_annotation(now())), "now");
    NAMES.iter().fold(text, |text, (name, writes)| text.replace(writes, name))
}

#[track_caller]
pub fn assert_step_contains(fleet: &Fleet, words: &[&str]) {
    let told = check(fleet);
    assert!(words.iter().all(|words| told.contains(words)), "{words:?}\n{told}");
}

/// The whole step of `variant` is that of `base`, but for these words.
#[track_caller]
pub fn assert_like(variant: &Fleet, base: &Fleet, differences: &[(&str, &str)]) {
    let expected = differences.iter().fold(check(base), |text, (from, to)| {
        assert!(text.contains(from), "{from:?}\n{text}");
        text.replace(from, to)
    });
    assert_eq!(check(variant), expected);
}

/// Only the steps' first lines: for tables.
pub fn action(fleet: &Fleet) -> String {
    let decision = decided(fleet, &config());
    let steps = decision.steps.values().map(|step| format!("{}: {}", step.action, step.detail));
    steps.chain(decision.errors.values().map(|error| format!("error: {error}"))).collect::<Vec<_>>().join("\n")
}

/// The step of the only pool.
pub fn only_step(fleet: &Fleet) -> Step {
    let decision = decided(fleet, &config());
    assert_eq!((decision.steps.len(), decision.errors.len()), (1, 0), "{:?}", decision.errors);
    decision.steps.into_values().next().unwrap()
}

/// Returns `placeholder` and the NodeClaim whose rotation starts, or nothing.
pub fn starts(fleet: &Fleet) -> String {
    let anchored = |planned: &Planned| match &planned.effect {
        Effect::Pool(_, PoolWrite::Anchor { claim, .. }) => Some(format!("placeholder {claim}")),
        _ => None,
    };
    Vec::from_iter(only_step(fleet).effects().filter_map(anchored)).join(" ")
}

pub fn decided(fleet: &Fleet, config: &Config) -> Decision {
    decide(fleet, &read(fleet, config).0, config)
}

pub fn buckets(step: &Step) -> String {
    step.assessment.census.iter().map(|(bucket, count)| format!("{bucket} {count}")).collect::<Vec<_>>().join(", ")
}

/// Loads the View and reads the facts in rounds; answers what each asked for.
pub fn read(fleet: &Fleet, config: &Config) -> (View, String) {
    let mut view = fleet.load();
    let mut asked = String::new();
    for _ in 0..=ROUNDS {
        let needs = decide(fleet, &view, config).needs;
        if needs.is_empty() {
            return (view, asked);
        }
        let mut words: Vec<String> = needs.iter().map(asks).collect();
        words.sort_by_key(|words| words.starts_with("dry run").then(|| words.clone()));
        asked += &format!("asks {}\n", words.join(", "));
        fleet.answer(&mut view, &needs);
    }
    panic!("the rounds do not suffice")
}

pub fn decide(fleet: &Fleet, view: &View, config: &Config) -> Decision {
    let now = now() + fleet.delay;
    let config = &Config { rollouts: fleet.rollouts, drains: fleet.drains, ..config.clone() };
    decide::decide(view, now, config, &decide::schedules(view, now))
}

fn asks(need: &Need) -> String {
    match need {
        Need::NodesOfPool(pool) if pool.is_empty() => "other nodes".into(),
        Need::NodesOfPool(pool) => format!("nodes of {pool}"),
        Need::Node(node) => node.clone(),
        Need::PodsOn(node) if node.is_empty() => "pods without a node".into(),
        Need::PodsOn(node) => format!("pods on {node}"),
        Need::PodsOf(workload) => format!("pods of {}", workload.name()),
        Need::Scales(..) | Need::Scale(_) | Need::Deployment(..) | Need::RolloutNamespaces => need.to_string(),
        Need::BudgetsIn(namespace) => format!("budgets in {namespace}"),
        Need::Volume(_, claim) => format!("volume of {claim}"),
        Need::LocalVolumes => "local volumes".into(),
        Need::BlockedClaims | Need::Query(_) | Need::PodsWith(..) | Need::CsiDrivers(_) => need.to_string(),
        Need::EventsAbout(pod) => format!("events about {pod}"),
        Need::DryRun(dry_run) => format!("dry run: {}", words(&dry_run.0)),
    }
}

fn render(decision: &Decision) -> String {
    let mut lines: Vec<String> = decision.sweep.iter().map(|planned| format!("sweep: {}", effect(planned))).collect();
    for (pool, step) in &decision.steps {
        lines.push(format!("{pool}: {}: {}", step.action, step.detail));
        lines.extend(step.before.iter().map(|planned| format!("  aside: {}", effect(planned))));
        lines.extend(step.effects().map(|planned| format!("  {}", effect(planned))));
        lines.extend(step.events().map(|notice| format!("  ! {}", told(notice, &step.detail))));
        lines.extend(step.error.iter().map(|error| format!("  error: {error}")));
        lines.extend(step.wait.wake_at().iter().map(|wake| format!("  wakes {}", to_annotation(*wake))));
    }
    lines.extend(decision.errors.iter().map(|(pool, error)| format!("{pool}: error: {error}")));
    lines.join("\n")
}

/// Names for the ways back and the writes that most steps have, so that a snapshot shows its own rule.
const NAMES: [(&str, &str); 6] = [
    ("give up", "release web from a now: WithoutOutcome, unsign web"),
    ("step aside", "restore node-a from a, back off a now, give up"),
    ("clean up", "delete the placeholder rotation/noderotation-surge-a of a, step aside"),
    ("[begin a]", "begin a from [None, Pending] now | refused: SurgeRefused | instead: give up"),
    ("[cordon node-a]", "cordon node-a for a | gone is fine | refused: SurgeRefused"),
    ("[delete the placeholder]", "delete the placeholder rotation/noderotation-surge-a of a | gone is fine"),
];

/// The action on [`super::due`].
pub const STARTS: &str = "start: starting the rotation of NodeClaim a on Node node-a, age 144h, deadline 2026-12-10T03:00:00Z";
pub const IDLE: &str = "idle: no node is eligible for replacement";

fn effect(planned: &Planned) -> String {
    let mut text = words(&planned.effect);
    if planned.gone_is_fine {
        text += " | gone is fine";
    }
    if let OnRefused::Instead(Some(notice), _) = &planned.on_refused
        && !notice.is(Reason::NodePoolRefused)
    {
        text += &format!(" | refused: {}", notice.reason);
    }
    if !planned.instead().is_empty() {
        let writes = planned.instead().iter().map(|planned| words(&planned.effect)).collect::<Vec<_>>().join(", ");
        // In other words than the write itself, which tests search for.
        text += &format!(" | instead: {}", writes.replace("revert the rollout", "undo the rollout"));
    }
    if let Some(say) = planned.on_landed.as_ref().and_then(says) {
        text += &format!(" | says {say}");
    }
    text
}

fn says(say: &OnLanded) -> Option<String> {
    Some(match say {
        // `evictions.rs` has these.
        OnLanded::Drain { .. } => return None,
        OnLanded::Found(_) => "the outcome".into(),
        OnLanded::Events(notices)
            if let [notice] = &notices[..]
                && notice.reason == "RotationFailed" =>
        {
            format!("RotationFailed: {}", notice.message)
        }
        OnLanded::Events(notices) => notices.iter().map(|notice| notice.reason).collect::<Vec<_>>().join(", "),
        OnLanded::Log(line) => format!("log: {line}"),
    })
}

fn told(notice: &Notice, action: &str) -> String {
    let kind = notice.kind;
    let message = if notice.message == action { "[the words of the action]" } else { &notice.message };
    let subject = if notice.subject.is_empty() { String::new() } else { format!(" ({})", notice.subject) };
    format!("{kind:?} {} on {} {}{subject}: {message}", notice.reason, notice.regarding.kind, notice.regarding.name)
}

#[track_caller]
pub fn assert_in_order(fleet: &Fleet, first: &str, second: &str) {
    let told = check(fleet);
    let at = |words: &str| told.find(words).unwrap_or_else(|| panic!("{words}: {told}"));
    assert!(at(first) < at(second), "{told}");
}
