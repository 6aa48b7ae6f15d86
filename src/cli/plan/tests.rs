use noderotation_core::{
    api::{
        karpenter::{Condition, NodePool},
        keys,
    },
    schedule::findings::{Code, Finding},
};

use super::*;
use crate::{
    cli::{forecast::from_complete_view, relative_time::TimeFormatter},
    fixture,
    pass::Look,
};

const SCREEN: Screen = Screen { width: Some(120), ..Screen::PIPE };

fn plan(pool: Option<&str>) -> Plan {
    let filter = PoolFilterArgs { pool: pool.map(str::to_owned), policy: None };
    let look = filter.select(fixture::look()).unwrap();
    Plan::new(&look, from_complete_view(&look, &fixture::config()))
}

/// The screen of `plan POOL` in a pipe.
pub fn screen(look: &Look, estimates: crate::cli::forecast::Estimates) -> String {
    screen_in(Format::Table, look, estimates)
}

pub fn screen_in(format: Format, look: &Look, estimates: crate::cli::forecast::Estimates) -> String {
    render(&Plan::new(look, estimates), true, format, Screen { width: None, ..SCREEN }, TimeFormatter::at(look.now))
}

fn rendered(pool: Option<&str>, format: Format, screen: Screen) -> String {
    render(
        &plan(pool),
        pool.is_some(),
        format,
        screen,
        TimeFormatter { now: fixture::at(fixture::NOW), zone: "America/New_York".parse().ok() },
    )
}

#[test]
fn the_table_has_a_line_for_every_pool_and_fits_the_terminal() {
    for width in [80, 120, 200] {
        let text = rendered(None, Format::Table, Screen { width: Some(width), ..SCREEN });
        assert!(text.lines().all(|line| line.chars().count() <= usize::from(width)), "{text}");
        insta::assert_snapshot!(format!("table_{width}"), text);
    }
    insta::assert_snapshot!("wide_in_a_pipe", rendered(None, Format::Wide, Screen { width: None, headers: false, ..SCREEN }));
    assert_eq!(rendered(None, Format::Name, SCREEN).lines().next(), Some("nodepool.karpenter.sh/alone"));
}

#[test]
fn a_pool_in_depth_shows_numbers_gates_candidates_and_the_writes_with_their_conditions() {
    for pool in ["web", "batch", "api"] {
        insta::assert_snapshot!(format!("deep_{pool}"), rendered(Some(pool), Format::Wide, SCREEN));
    }
}

#[test]
fn one_pool_is_described_in_sentences_with_the_day_of_each_node() {
    insta::assert_snapshot!(
        "words",
        ["web", "batch", "tied", "alone"].map(|pool| rendered(Some(pool), Format::Table, SCREEN)).join("\n---\n")
    );
}

#[test]
fn json_has_the_documented_shape() {
    insta::assert_snapshot!(rendered(Some("web"), Format::Json, SCREEN));
}

#[test]
fn colour_only_where_it_is_asked_for() {
    assert!(!rendered(None, Format::Table, SCREEN).contains('\u{1b}'));
    assert!(rendered(None, Format::Table, Screen { color: true, ..SCREEN }).contains("\u{1b}["));
}

#[test]
fn no_window_promises_a_start_that_a_gate_forbids() {
    let promised = |change: &dyn Fn(&mut NodePool)| {
        let (mut view, now, config) = (fixture::view(), fixture::at(fixture::NOW), fixture::config());
        change(view.pools.get_mut("web").unwrap());
        let look = fixture::look_at(view, now, &config);
        let plan = Plan::new(&look, from_complete_view(&look, &config));
        plan.pools.last().unwrap().forecast.iter().map(|window| window.claims.len()).collect::<Vec<_>>()
    };
    let frozen = |until: &str| promised(&|pool| drop(pool.metadata.annotations.insert(keys::FREEZE.into(), until.into())));
    assert_eq!(promised(&|_| ()), [3, 0, 1]);
    assert_eq!(frozen("2026-12-05T04:50:00Z"), [1, 0, 1]);
    assert_eq!(frozen("2026-12-06T00:00:00Z"), [0, 0, 1]);
    assert_eq!(frozen("soon"), [0; 3]);
    assert_eq!(promised(&|pool| pool.spec.replicas = Some(3)), [0; 3]);
    assert_eq!(promised(&|pool| pool.metadata.deletion_timestamp = Some(fixture::at(fixture::NOW))), [0; 3]);
    let unready = Condition { kind: "Ready".into(), status: "False".into(), ..Condition::default() };
    assert_eq!(promised(&|pool| pool.status.conditions.push(unready.clone())), [0; 3]);
}

#[test]
fn ec2_node_names_stay_whole_at_80_columns() {
    const NODE: &str = "ip-192-168-100-200.ap-southeast-2.compute.internal";
    for name in ["web", "batch"] {
        let mut plan = plan(Some(name));
        let pool = &mut plan.pools[0];
        pool.ends.nodes.iter_mut().for_each(|node| node.node = Some(NODE.into()));
        pool.in_flight.iter_mut().for_each(|flight| flight.node = Some(NODE.into()));
        pool.candidates.iter_mut().for_each(|candidate| candidate.node = NODE.into());
        pool.step.error = Some(format!("the API server rejected the update of Node {NODE}"));
        plan.errors.insert(format!("Node {NODE}"), "a field has an unexpected type".into());
        for (is_detailed, format) in [(false, Format::Table), (false, Format::Wide), (true, Format::Table), (true, Format::Wide)] {
            let [text, unwrapped] =
                [Some(80), None].map(|width| render(&plan, is_detailed, format, Screen { width, ..SCREEN }, TimeFormatter::at(plan.now)));
            assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
            assert_eq!(text.matches(NODE).count(), unwrapped.matches(NODE).count(), "{text}");
        }
    }
}

#[test]
fn a_limit_of_the_pace_is_only_in_the_table_while_a_node_is_due() {
    let mut plan = plan(None);
    plan.pools.iter_mut().for_each(|pool| pool.findings = vec![Finding::new(Code::PaceLimited, "bottleneck".into())]);
    assert!(summary::render_pools(&plan, SCREEN).contains("bottleneck"));
    plan.pools.iter_mut().flat_map(|pool| &mut pool.ends.nodes).for_each(|node| node.due = None);
    assert!(!summary::render_pools(&plan, SCREEN).contains("bottleneck"));
}
