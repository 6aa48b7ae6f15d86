//! A decision as stable lines of text, and what every check does for free.

use super::{
    fleet::{Fleet, config},
    writes::words,
};
use crate::{
    api::{
        events::{Kind, Reason},
        time::{Time, to_annotation},
    },
    rotation::{
        decide::{self, Decision, ROUNDS},
        notice::Notice,
        scene::Config,
        step::{OnRefused, Planned, Say, Step},
    },
    view::{Need, View},
};

/// Decides the fleet's pass, in rounds as a pass does: what was asked in each, the sweep, and the step of every pool.
/// On the way it proves that the answer is always the same, also where the API server orders lists differently.
pub fn check(fleet: &Fleet, now: Time) -> String {
    let (view, asked) = read(fleet, now);
    let text = asked + &render(&decide(&view, now, &config()));
    assert_eq!(text.lines().last(), render(&decide(&view, now, &config())).lines().last());
    let mut shuffled = view.clone();
    shuffled.facts.pods_on.values_mut().for_each(|pods| pods.reverse());
    shuffled.facts.budgets.values_mut().for_each(|budgets| budgets.reverse());
    shuffled.unreadable.reverse();
    assert_eq!(decide(&view, now, &config()), decide(&shuffled, now, &config()), "the order of lists must not matter");
    text
}

/// Only the steps' first lines: for tables.
pub fn action(fleet: &Fleet, now: Time) -> String {
    let (view, _) = read(fleet, now);
    let decision = decide(&view, now, &config());
    let steps = decision.steps.values().map(|step| format!("{}: {}", step.action.code, step.action.detail));
    steps.chain(decision.errors.values().map(|error| format!("error: {error}"))).collect::<Vec<_>>().join("\n")
}

/// The step of the only pool.
pub fn only_step(fleet: &Fleet, now: Time) -> Step {
    let (view, _) = read(fleet, now);
    let decision = decide(&view, now, &config());
    assert_eq!((decision.steps.len(), decision.errors.len()), (1, 0), "{:?}", decision.errors);
    decision.steps.into_values().next().unwrap()
}

/// Loads the View and reads the facts in rounds; answers what each asked for.
pub fn read(fleet: &Fleet, now: Time) -> (View, String) {
    read_with(fleet, now, &config())
}

/// The same under other flags.
pub fn read_with(fleet: &Fleet, now: Time, config: &Config) -> (View, String) {
    let mut view = fleet.load();
    let mut asked = String::new();
    for _ in 0..=ROUNDS {
        let needs = decide(&view, now, config).needs;
        if needs.is_empty() {
            return (view, asked);
        }
        let mut words: Vec<String> = needs.iter().map(asks).collect();
        words.sort_by_key(|words| words.starts_with("rehearsal").then(|| words.clone()));
        asked += &format!("asks {}\n", words.join(", "));
        fleet.answer(&mut view, &needs);
    }
    panic!("the rounds do not suffice")
}

pub fn decide(view: &View, now: Time, config: &Config) -> Decision {
    decide::decide(view, now, config, &decide::schedules(view, now))
}

fn asks(need: &Need) -> String {
    match need {
        Need::NodesOfPool(pool) => format!("nodes of {pool}"),
        Need::Node(node) => node.clone(),
        Need::PodsOn(node) if node.is_empty() => "pods without a node".into(),
        Need::PodsOn(node) => format!("pods on {node}"),
        Need::BudgetsIn(namespace) => format!("budgets in {namespace}"),
        Need::Volume(_, claim) => format!("volume of {claim}"),
        Need::ClaimEvents(_) => need.to_string(),
        Need::EventsAbout(pod) => format!("events about {pod}"),
        Need::Rehearsal(rehearsal) => format!("rehearsal: {}", words(&rehearsal.0)),
    }
}

fn render(decision: &Decision) -> String {
    let mut lines: Vec<String> = decision.sweep.iter().map(|planned| format!("sweep: {}", effect(planned))).collect();
    for (pool, step) in &decision.steps {
        lines.push(format!("{pool}: {}: {}", step.action.code, step.action.detail));
        lines.extend(step.aside.iter().map(|planned| format!("  aside: {}", effect(planned))));
        lines.extend(step.effects.iter().map(|planned| format!("  {}", effect(planned))));
        lines.extend(step.conditions.iter().map(|notice| format!("  ! {}", told(notice))));
        lines.extend(step.error.iter().map(|error| format!("  error: {error}")));
        lines.extend(step.wake_at.iter().map(|wake| format!("  wakes {}", to_annotation(*wake))));
    }
    lines.extend(decision.errors.iter().map(|(pool, error)| format!("{pool}: error: {error}")));
    lines.join("\n")
}

/// Names for the ways back that most writes have.
const WAYS_BACK: [(&str, &str); 3] = [
    ("give up", "release web from a at 2026-12-02T03:00:00Z: WithoutOutcome, unsign web"),
    ("step aside", "restore node-a from a, back off a at 2026-12-02T03:00:00Z, give up"),
    ("clean up", "delete the placeholder rotation/noderotation-surge-a of a, step aside"),
];

fn effect(planned: &Planned) -> String {
    let mut text = words(&planned.effect);
    if planned.gone_is_fine {
        text += " | gone is fine";
    }
    let is_of_every_write = |notice: &Notice| notice.reason == Reason::NodePoolRefused.about().name;
    if let OnRefused::Instead(Some(notice), _) = &planned.on_refused
        && !is_of_every_write(notice)
    {
        text += &format!(" | refused: {}", notice.reason);
    }
    if !planned.instead().is_empty() {
        let writes = planned.instead().iter().map(|planned| words(&planned.effect)).collect::<Vec<_>>().join(", ");
        text += &format!(" | instead: {}", WAYS_BACK.iter().fold(writes, |writes, (name, long)| writes.replace(long, name)));
    }
    if let Some(say) = &planned.say {
        text += &format!(" | says {}", says(say));
    }
    text
}

fn says(say: &Say) -> String {
    match say {
        Say::Released { announce_expired, .. } => {
            if *announce_expired {
                "the outcome, RotationExpired too".into()
            } else {
                "the outcome".into()
            }
        }
        Say::Failed { why, .. } => format!("RotationFailed: {why}"),
        Say::Notice(notice) => notice.reason.into(),
        Say::Notices(notices) => notices.iter().map(|notice| notice.reason).collect::<Vec<_>>().join(", "),
        Say::Log(line) => format!("log: {line}"),
    }
}

fn told(notice: &Notice) -> String {
    let kind = match notice.kind {
        Kind::Normal => "Normal",
        Kind::Warning => "Warning",
    };
    let subject = if notice.subject.is_empty() { String::new() } else { format!(" ({})", notice.subject) };
    format!("{kind} {} on {} {}{subject}: {}", notice.reason, notice.regarding.kind, notice.regarding.name, notice.message)
}
