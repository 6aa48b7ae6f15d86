use noderotation_core::api::time::parse_annotation;
use proptest::prelude::*;

use super::*;
use crate::cli::objects::FileContents;

const POLICY: &str = "\
apiVersion: noderotation.io/v1alpha1
kind: RotationPolicy
metadata:
  name: nights
spec:
  nodePoolSelector: {}
  maintenanceWindows:
    - timezone: Europe/Berlin
      days: [Wed, Sat]
      start: \"02:00\"
      end: \"06:00\"
";
const POOL: &str = "\
---
apiVersion: karpenter.sh/v1
kind: NodePool
metadata:
  name: web
spec:
  template:
    spec:
      expireAfter: 336h
      terminationGracePeriod: 1h
";

const PIPE: Screen = Screen::PIPE;

fn options() -> CheckOptions {
    CheckOptions { now: parse_annotation("2026-11-30T07:00:00Z").unwrap(), cadence: TimeDelta::minutes(1), nodes: 0, pool: None }
}

fn validate_files(files: &[(&str, &str)], options: &CheckOptions) -> validate::CheckResult {
    let mut input = Input::default();
    for (name, text) in files {
        input.add(name, FileContents::new(text.as_bytes()).unwrap()).unwrap();
    }
    super::validate_all(input, options)
}

fn rendered(files: &[(&str, &str)]) -> String {
    summary::text(&validate_files(files, &options()), &options(), PIPE)
}

#[test]
fn a_good_policy_tells_its_windows_and_its_pools_what_follows() {
    insta::assert_snapshot!(rendered(&[("policy.yaml", POLICY), ("pools.yaml", POOL)]));
}

#[test]
fn each_problem_has_its_place_and_what_would_be_right() {
    let text = POLICY
        .replace("Europe/Berlin", "CET+1")
        .replace("02:00", "2:00")
        .replace("[Wed, Sat]", "[Wed, Saturday]")
        .replace("spec:", "spec:\n  minRotationChance: 2\n  surge:\n    readyTimeout: 1,5h");
    insta::assert_snapshot!(rendered(&[("policy.yaml", &text), ("broken.yaml", "a: [\n")]));
}

#[test]
fn conflicts_findings_and_doubles_are_told_where_they_are_to_be_mended() {
    let saturdays = POLICY.replace("[Wed, Sat]", "[Sat]").replace("nights", "saturdays");
    let tied = format!("{POLICY}{POOL}---\n{saturdays}---\n{saturdays}");
    insta::assert_snapshot!(rendered(&[("all.yaml", &tied)]));
    let fatal = format!("{}{}", saturdays, POOL.replace("      terminationGracePeriod: 1h\n", ""));
    insta::assert_snapshot!(rendered(&[("fatal.yaml", &fatal)]));
}

#[test]
fn json_has_the_documented_shape() {
    insta::assert_snapshot!(details::json(&validate_files(&[("p.yaml", POLICY), ("n.yaml", POOL)], &options()), &options()));
    let broken = validate_files(&[("broken.yaml", &POLICY.replace("06:00", "6:00"))], &options());
    let json: serde_json::Value = serde_json::from_str(&details::json(&broken, &options())).unwrap();
    let expected = serde_json::json!([{
        "file": "broken.yaml", "line": 11, "column": 12, "severity": "error", "code": "InvalidField", "object": "RotationPolicy nights",
        "path": "spec.maintenanceWindows[0].end", "message": "\"6:00\": must be \"HH:MM\" with two digits each, from \"00:00\" to \"24:00\"",
    }]);
    assert_eq!(json["diagnostics"], expected);
}

#[test]
fn ci_systems_get_each_diagnostic_with_its_place() {
    let diagnostics = validate_files(&[("a,b.yaml", &format!("{POLICY}  suspend: 5%\n"))], &options()).diagnostics;
    let message = r#"RotationPolicy nights: spec.suspend: "5%": must be true or false"#;
    assert_eq!(
        ci::github(&diagnostics),
        [format!("error file=a%2Cb.yaml,line=12,col=12,title=InvalidField::{}", message.replace('%', "%25"))]
    );
    let sarif: serde_json::Value = serde_json::from_str(&ci::sarif(&diagnostics)).unwrap();
    let expected = serde_json::json!([{
        "ruleId": "InvalidField", "level": "error", "message": {"text": message},
        "locations": [{"physicalLocation": {"artifactLocation": {"uri": "a%2Cb.yaml"}, "region": {"startLine": 12, "startColumn": 12}}}],
    }]);
    assert_eq!(sarif["runs"][0]["results"], expected);
}

#[test]
fn a_lifetime_on_the_command_line_stands_for_a_pool() {
    let pool = serde_json::from_value(serde_json::json!({"spec": {"template": {"spec": {"expireAfter": "72h"}}}})).unwrap();
    let options = CheckOptions { pool: Some(pool), nodes: 500, ..options() };
    insta::assert_snapshot!(details::text(&validate_files(&[("policy.yaml", POLICY)], &options), &options, PIPE));
}

#[test]
fn a_blackout_that_nodes_do_not_outlive_is_told() {
    let blackout = "  blackouts:\n    - {timezone: Europe/Berlin, from: \"2026-12-19\", to: \"2027-01-04\", reason: holidays}\n";
    insta::assert_snapshot!(rendered(&[("all.yaml", &format!("{POLICY}{blackout}{POOL}"))]));
    // Without a NodePool nobody knows how long nodes live.
    assert!(!rendered(&[("policy.yaml", &format!("{POLICY}{blackout}"))]).contains("BlackoutCutsChances"));
}

#[test]
fn only_times_at_which_something_may_start_are_told() {
    let with = |fields: &str| rendered(&[("policy.yaml", &format!("{POLICY}{fields}"))]);
    // The blackout begins in the middle of the second window.
    insta::assert_snapshot!(with(
        "  blackouts:\n    - {timezone: America/New_York, from: \"2026-12-04\", to: \"2026-12-12\", reason: sale}\n"
    ));
    assert_eq!(
        with("  suspend: true\n"),
        "Ready to apply: 1 policy, 0 errors, 0 warnings\n\nnights: suspended, so no rotation starts until spec.suspend is false\n"
    );
    assert!(with("  pauseWhile: ALERTS\n").contains("check doesn't evaluate the query"));
    assert!(!with("status: {}\nkinds: RotationPolicy\n").contains("  next "), "the API server would refuse it");
}

#[test]
fn files_under_which_nothing_would_ever_rotate_end_with_2() {
    let codes = |text: &str| {
        let result = validate_files(&[("all.yaml", text)], &options());
        (result.exit_code(), result.diagnostics.into_iter().map(|diagnostic| (diagnostic.code, diagnostic.line)).collect::<Vec<_>>())
    };
    let idle = |code, line| (ExitCode::Usage, vec![(code, line)]);
    assert_eq!(codes(POLICY), (ExitCode::Done, vec![]));
    assert_eq!(codes(""), idle("NoPolicy", 1));
    assert_eq!(codes(POOL), (ExitCode::Usage, vec![("NoPolicy", 1), ("Ungoverned", 5)]));
    assert_eq!(codes(&POLICY.replace("noderotation.io", "noderotations.io")), idle("UnknownKind", 1));
    assert_eq!(codes(&POLICY.replace("RotationPolicy", "RotationPolicies")), idle("UnknownKind", 2));
    let both = |one: &str, other: &str| {
        let under = |selector| POLICY.replace("nodePoolSelector: {}", &format!("nodePoolSelector: {selector}"));
        codes(&format!("{}---\n{}", under(one), under(other).replace("nights", "other")))
    };
    assert_eq!(both("{}", "{}"), idle("PolicyConflict", 18));
    let expression = "{matchExpressions: [{key: team, operator: In, values: [a]}]}";
    assert_eq!(both("{matchLabels: {team: a}}", expression), idle("PolicyConflict", 18));
    assert_eq!(both("{matchLabels: {team: a}}", "{}"), (ExitCode::Done, vec![]));
}

#[test]
fn a_pool_at_its_limit_is_reported() {
    let messages = |limits: &str, used: &str, nodes| {
        let pool = format!("{POOL}status: {{resources: {{{used}}}}}\n")
            .replace("spec:\n  template", &format!("spec:\n  limits: {{{limits}}}\n  template"));
        let options = CheckOptions { nodes, ..options() };
        let result = validate_files(&[("all.yaml", &format!("{POLICY}{pool}"))], &options);
        result.diagnostics.into_iter().map(|diagnostic| diagnostic.message).collect::<Vec<_>>()
    };
    let full = |room: &str| {
        vec![format!(
            "the limits leave no room for a replacement node, so no rotation starts ({room}). \
             Raise the limits of NodePool web by at least one node"
        )]
    };
    assert_eq!(messages("nodes: 4", "", 4), full("nodes: 1 requested, 0 remaining of limit 4"));
    let gpu = "nvidia.com/gpu: 1";
    assert_eq!(messages(gpu, gpu, 1), full("nvidia.com/gpu: 1 requested, 0 remaining of limit 1"));
    assert_eq!(messages("nvidia.com/gpu: 0, nodes: 5", "cpu: 8", 4), [""; 0]);
}

proptest! {

    /// Any damage to a file is told, and never a panic.
    #[test]
    fn no_damage_panics(at in 0..POLICY.len() + POOL.len(), remove in 0..40usize, insert in "[-a-z:\\[\\]{}&*<\"' \n0-9~!|>#%@`,.\\PC]{0,6}") {
        let text = format!("{POLICY}{POOL}");
        let damaged = format!("{}{insert}{}", &text[..at], &text[(at + remove).min(text.len())..]);
        let result = validate_files(&[("damaged.yaml", &damaged)], &options());
        details::text(&result, &options(), PIPE);
    }
}
