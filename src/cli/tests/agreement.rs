//! Causes each blocker, and compares what the screens and the Events say about whether and when the node `a` is replaced.

use std::{collections::BTreeSet, fmt::Write};

use noderotation_core::{
    api::keys,
    effect::{Fresh, Kind, Target, Verdict, apply},
    rotation::{
        blocker_table::BlockerKind,
        context::{Config, LookAhead, Recording},
        decide::{decide, schedules},
        records,
        report::estimate::{Basis, HeldNodes},
        step::Action,
    },
    testing::fleet::{Fleet, ago, config, due, mins, now, secs, surged, troubles},
    view::Need,
};
use serde_json::{Value, json};

use crate::{
    cli::{forecast, forecast::Estimates, nodes, plan, rotate, screen::Format, status},
    pass::Look,
};

mod halts;
mod incident;
mod limits;
mod losses;
mod order;
mod pairs;
mod predictions;
mod sentences;
mod spare_node;
mod urgent_fix;

/// What a reader takes from a text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Answer {
    InProgress,
    /// The rotation starts on this day.
    On(String),
    /// The drain doesn't begin now.
    Stopped,
    NotToday,
    /// The node is not replaced, or nobody knows when.
    NoDate,
    /// Karpenter replaces the node by itself, or the screen says that it doesn't know.
    Any,
}

const TODAY: &str = "Wed 2 Dec";

/// The phrases that promise a replacement on the day that follows them.
const DATED: [&str; 3] = ["replaced on ", "replaced by force on ", "replaced anyway from "];
const AT_ONCE: [&str; 4] = ["replaced now", "replaced anyway, because", "starting the rotation", "Started the rotation"];
const UNDATED: [&str; 6] =
    ["can't be replaced", "starts its rotation after", "left to expire", "will expire on", "may expire on", "can be cordoned from"];
const STOPPED: [&str; 3] = ["is blocked", "is cordoned, but", "is only cordoned"];

impl Answer {
    /// Returns the answer of a text that begins with a day.
    fn on(text: &str) -> Self {
        Self::On(Vec::from_iter(text.split([' ', ',', '.']).take(3)).join(" "))
    }

    fn agrees_with(&self, of_nodes: &Self) -> bool {
        match (self, of_nodes) {
            (Self::Any, _) | (_, Self::Any) => true,
            (Self::Stopped, _) => *of_nodes != Self::InProgress,
            (Self::NotToday, _) => ![Self::InProgress, Self::on(TODAY)].contains(of_nodes),
            (Self::On(day), Self::InProgress) => day == TODAY,
            _ => self == of_nodes,
        }
    }
}

/// Returns the answers in the lines of a text that are about the node.
fn read_sentences(text: &str) -> BTreeSet<Answer> {
    let mut answers = BTreeSet::new();
    for line in text.lines().filter(|line| ["node-a ", "NodeClaim a ", "drain of a "].iter().any(|name| line.contains(name))) {
        let says = |phrases: &[&str]| phrases.iter().any(|phrase| line.contains(phrase));
        answers.extend(DATED.iter().filter_map(|phrase| Some(Answer::on(line.split_once(phrase)?.1))));
        answers.extend(says(&[&format!("replaced by {TODAY}")]).then(|| Answer::on(TODAY)));
        answers.extend(says(&UNDATED).then_some(Answer::NoDate));
        answers.extend(line.contains("at the last moment").then_some(Answer::NotToday));
        if says(&STOPPED) {
            answers.insert(Answer::Stopped);
        } else if says(&AT_ONCE) {
            answers.insert(Answer::on(TODAY));
        }
    }
    answers
}

/// Returns the answer in the column REPLACEMENT of a table.
fn read_table(text: &str) -> Answer {
    if text.starts_with("This answer is incomplete") {
        return Answer::Any;
    }
    let column = text.lines().find_map(|line| line.find("REPLACEMENT")).unwrap();
    let cell = &text.lines().find(|line| line.starts_with("node-a  ")).unwrap()[column..];
    match cell.split(' ').next() {
        Some("now") => Answer::InProgress,
        Some("at") => Answer::Any,
        Some("expires" | "may" | "unknown" | "never") => Answer::NoDate,
        _ => Answer::on(cell.trim_start_matches("by ")),
    }
}

/// Reads the cluster and decides, as a pass or a command with these settings does.
fn look(fleet: &Fleet, config: &Config) -> Look {
    let mut view = fleet.load();
    let now = now() + fleet.delay;
    let schedules = schedules(&view, now);
    loop {
        let decision = decide(&view, now, config, &schedules);
        if decision.needs.is_empty() {
            return Look { records: records::read(&view), view, schedules, decision, now };
        }
        fleet.answer(&mut view, &decision.needs);
    }
}

/// Also reads the Pods of all nodes, as the commands other than `status` do.
fn look_closely(fleet: &Fleet, config: &Config) -> (Look, Estimates) {
    let mut look = look(fleet, config);
    look.decision.steps.retain(|pool, _| pool == "web");
    let claims = Vec::from_iter(look.view.claims_of("web").map(|claim| claim.metadata.name.clone()));
    fleet.answer(&mut look.view, &[Need::NodesOfPool("web".into())].into());
    loop {
        let needs = Basis { now: now(), ..look.basis(config) }.add_holds("web", &claims, &mut HeldNodes::new());
        if needs.is_empty() {
            break;
        }
        fleet.answer(&mut look.view, &needs);
    }
    let estimates = forecast::from_complete_view(&look, config);
    (look, estimates)
}

/// Returns the screen of `nodes`, and the other texts with their sources.
fn texts(fleet: &Fleet, config: &Config) -> (String, Vec<(&'static str, String)>) {
    let looking = |look_ahead| Config { look_ahead, ..config.clone() };
    let (pass, config_of_status) = (look(fleet, config), looking(LookAhead::Everywhere));
    let calendar = forecast::calendar(&pass);
    let step = &pass.decision.steps["web"];
    let events = step.events().map(|event| calendar.localize_timestamps(&event.message));
    let details = [calendar.localize_timestamps(&step.detail)];
    let drain = (step.action == Action::Drain).then(|| "NodeClaim a is replaced now".to_owned());

    let of_status = look(fleet, &config_of_status);
    let (of_plan, estimates_of_plan) = look_closely(fleet, &looking(LookAhead::In("web".into())));
    let (of_nodes, estimates) = look_closely(fleet, config);
    let claim = &of_nodes.view.claims["a"];
    let request =
        claim.metadata.annotation(keys::ROTATE_REQUESTED).and_then(|_| rotate::describe_request(&of_nodes, config, &estimates, claim).ok());
    let others = vec![
        ("pass", Vec::from_iter(events.chain(details).chain(drain)).join("\n")),
        ("status", status::tests::screen(&of_status, &config_of_status, Format::Table)),
        ("plan", plan::tests::screen(&of_plan, estimates_of_plan)),
        ("rotate", request.unwrap_or_default()),
    ];
    (nodes::default_nodes_screen(&of_nodes, config), others)
}

type Change = fn(Fleet) -> Fleet;

const CASES: [(&str, Change); 3] = [
    ("alone", |fleet| fleet),
    ("requested", |fleet| fleet.old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(secs(1))))),
    ("frozen", |fleet| fleet.note(keys::FREEZE, "9999-12-31T23:59:59Z")),
];

fn stages() -> [(&'static str, Fleet); 4] {
    let later = json!([{"timezone": "UTC", "days": ["Wed", "Sat"], "start": "20:00", "end": "24:00"}]);
    [
        ("due", due()),
        ("before its window", due().setting("maintenanceWindows", later)),
        ("without a grace period", due().old_claim(|claim| claim.spec("terminationGracePeriod", Value::Null))),
        ("in flight", surged(mins(5))),
    ]
}

#[test]
fn no_two_screens_or_events_disagree_about_a_node() {
    let (mut table, mut wrong) = (String::new(), String::new());
    for (kind, (stage, fleet)) in BlockerKind::ALL.iter().flat_map(|kind| stages().map(|stage| (*kind, stage))) {
        let mut answers = Vec::new();
        for (case, change) in CASES {
            let fleet = change(troubles::add(fleet.clone(), kind));
            let max_in_flight = (kind == BlockerKind::MaxInFlight).then_some(1);
            let (nodes, others) = texts(&fleet, &Config { max_in_flight, rollouts: fleet.rollouts, drains: fleet.drains, ..config() });
            let of_nodes = read_table(&nodes);
            for (source, text) in others {
                let mut said = read_sentences(&text);
                said.extend((source == "plan").then(|| read_table(&text)));
                if !said.iter().all(|answer| answer.agrees_with(&of_nodes)) {
                    writeln!(wrong, "{kind:?}, {stage}, {case}: nodes says {of_nodes:?}, {source} says {said:?}\n{nodes}{text}").unwrap();
                }
            }
            answers.push(match of_nodes {
                Answer::On(day) => day,
                other => format!("{other:?}"),
            });
        }
        writeln!(table, "{kind:?}, {stage}: {}", answers.join(" | ")).unwrap();
    }
    assert!(wrong.is_empty(), "{wrong}");
    insta::assert_snapshot!("alone_requested_frozen", table);
}

/// Returns the text of one screen, as `texts` names it.
fn screen(fleet: &Fleet, source: &str) -> String {
    let (nodes, others) = texts(fleet, &config());
    others.into_iter().find(|(name, _)| *name == source).map_or(nodes, |(_, text)| text)
}

#[test]
fn each_fact_stands_once_and_in_plain_words() {
    let status = screen(&surged(mins(5)), "status");
    assert!(status.contains("its replacement node-b is Ready. The next pass starts the drain"), "{status}");
    let plan = screen(&due().budgeted(), "plan");
    assert_eq!(plan.matches("can't be drained now").count(), 1, "{plan}");
}

#[test]
fn plan_lists_a_slow_drain_among_the_rotations_in_flight() {
    let plan_in = |format, fleet: Fleet| {
        let (look, estimates) = look_closely(&fleet.with_slow_drain("slow", mins(120)), &config());
        plan::tests::screen_in(format, &look, estimates)
    };
    let in_flight = |fleet| {
        let plan: Value = serde_json::from_str(&plan_in(Format::Json, fleet)).unwrap();
        let (first, further) = (&plan["pools"][0]["inFlight"], &plan["pools"][0]["furtherInFlight"]);
        json!([first["claim"], first["state"], further[0]["claim"], further[1]])
    };
    assert_eq!(in_flight(due()), json!(["slow", "draining", null, null]));
    assert_eq!(in_flight(surged(mins(5))), json!(["a", "pending", "slow", null]));
    for (format, words) in [(Format::Wide, "slow on node-slow, draining: "), (Format::Table, "Pod shop/app-slow: waiting for eviction")] {
        let plan = plan_in(format, surged(mins(5)));
        assert!(plan.contains(words), "{plan}");
    }
}

#[test]
fn status_names_the_pod_slots_that_a_failed_attempt_has_lacked() {
    let full = surged(mins(16)).pod("second", "node-a", |pod| pod);
    let full = full.patch(Kind::Node, "node-b", json!({"status": {"allocatable": {"pods": "1"}}}));
    let status = screen(&after_pass(full), "status");
    assert!(status.contains("The attempt on node-a failed") && status.contains("only 1 of its 1 Pod slots are free"), "{status}");
}

#[test]
fn during_rollouts_status_has_the_timeout_of_the_pass() {
    let record = json!({"since": noderotation_core::testing::fleet::ago(mins(2)), "node": "node-b", "deployments": ["shop/a"]});
    let rolling = surged(mins(10)).opting_in("a").old_claim(|claim| claim.note(keys::ROLLOUTS, record.to_string()));
    let status: Value = serde_json::from_str(&status_in(Format::Json, &rolling)).unwrap();
    let flight = &status["inFlight"][0];
    assert_eq!(flight["until"], "2026-12-02T03:13:00Z");
    assert!(flight["waitingFor"].as_str().unwrap().contains("Until 2026-12-02T03:13:00Z"), "{flight}");
}

fn status_in(format: Format, fleet: &Fleet) -> String {
    let config = Config { look_ahead: LookAhead::Everywhere, rollouts: fleet.rollouts, ..config() };
    status::tests::screen(&look(fleet, &config), &config, format)
}

/// Returns the cluster with what a pass writes on its NodePools and NodeClaims.
fn after_pass(mut fleet: Fleet) -> Fleet {
    let pass = look(&fleet, &Config { history: Some(Recording { last_look: None }), ..config() });
    for step in pass.decision.steps.values() {
        for planned in step.history.iter().flat_map(|entry| &entry.write).chain(step.writes()) {
            let Target { kind, name, .. } = planned.effect.target();
            let fresh = match kind {
                Kind::NodePool => fleet.load().pools.remove(&name).map(Fresh::NodePool),
                Kind::NodeClaim => fleet.load().claims.remove(&name).map(Fresh::NodeClaim),
                _ => None,
            };
            if let Verdict::Patch(patch) = apply(&planned.effect, fresh.as_ref(), "pass") {
                fleet = fleet.patch(kind, &name, patch.to_value());
            }
        }
    }
    fleet
}

#[test]
fn a_node_that_is_not_due_is_neither_forced_for_a_new_job_nor_in_backoff() {
    let young = due().old_claim(|claim| claim.age(mins(30)));
    let job = json!({"metadata": {"annotations": {keys::DO_NOT_DISRUPT: "9h"}, "creationTimestamp": ago(mins(1))}});
    let nodes = screen(&young.clone().patch(Kind::Pod, "app-a", job), "nodes");
    assert!(nodes.contains(", about ") && !nodes.contains("by force"), "{nodes}");
    let is_in_backoff = |fleet: Fleet| screen(&fleet.old_claim(|claim| claim.failed(mins(1))), "status").contains("is not retried before");
    assert_eq!([young, due()].map(is_in_backoff), [false, true]);
}
