//! The command line as its users meet it: help, errors and exit codes of the built program.

use std::process::Command;

use crate::program::{Ended, POLICY, PROGRAM, ended, fed, noderotation};

fn run(line: &str) -> Ended {
    ended(&mut noderotation(line))
}

#[test]
fn help_says_what_it_is_for_and_what_to_type() {
    insta::assert_snapshot!(run("--help"));
}

#[test]
fn help_of_run_teaches_flags_variables_and_exit_codes() {
    insta::assert_snapshot!(run("run --help"));
}

#[test]
fn without_a_command_it_prints_help_and_exits_2() {
    let text = run("").to_string();
    assert!(text.starts_with("exit 2\n--- stdout\n--- stderr\nReplaces Karpenter nodes"), "{text}");
}

#[test]
fn bad_usage_exits_2_and_says_what_would_be_right() {
    let cases = [
        "run --cadence 1.5",
        "run --deadline 0s",
        "run --concurrency 0",
        "run --log-format xml",
        "run --pushgateway gw:9091",
        "run --pushgateway http://gw --grouping nodepool=x",
        "run --pushgateway http://gw --grouping job=x",
        "run --pushgateway http://gw --grouping 1a=x",
        "run --pushgateway http://gw --grouping a",
        "run --pushgateway http://gw --grouping a=1,b=2 --grouping a=3",
        "completion tcsh",
        "rotate",
        "turn",
        "check",
        "check --expire-after 2y -",
        "check --tgp 1h -",
        "freeze web --until tomorrow",
        "freeze web --until 2030-01-07T06:00:00Z --for 1h",
        "plan -o html",
        "plan web --policy nights",
        "simulate --days 0",
        "simulate --nodes 2 --pools 3",
        "simulate --window 'Wed 02:00-06:00 CEST'",
        "simulate --window 02:00-06:00",
        "simulate --expire-after 2y",
        "simulate --from tomorrow",
        "simulate --fail-capacity 2am",
        "simulate --outage 0s",
        "simulate -f missing.yaml",
        "simulate -f x.yaml --from-cluster",
    ];
    let told = cases.map(|line| format!("$ noderotation {}\n{}", line.replace('\'', ""), run(line).fails(2, "")));
    insta::assert_snapshot!(told.join("\n"));
}

#[test]
fn a_variable_stands_for_a_flag_and_its_error_says_which() {
    ended(noderotation("run").env("NODEROTATION_CADENCE", "soon")).fails(2, "invalid value 'soon' for '--cadence <DURATION>'");
}

#[test]
fn completions_are_printed_for_the_usual_shells() {
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        run(&format!("completion {shell}")).exits(0).prints("unfreeze").prints("max-in-flight");
    }
}

#[test]
fn check_ends_with_0_1_or_2() {
    fed("check -", POLICY).exits(0).prints("Ready to apply: 1 policy");
    fed("check -", POLICY.replace("01:00", "1:00"))
        .exits(1)
        .prints("-:6:90: error: RotationPolicy nights: spec.maintenanceWindows[0].start: ");
    fed("check --expire-after 24h --tgp 1h -", POLICY).exits(1).prints("[ANonPositive]");
    for line in ["check -", "simulate -f -"] {
        run(line).fails(2, "standard input is empty: did kubectl fail?");
    }
    let empty = tempfile::tempdir().unwrap();
    ended(noderotation("check .").current_dir(empty.path())).fails(2, "there is no .yaml, .yml or .json file in . or its subdirectories");
    run("check missing.yaml").fails(2, "reading missing.yaml: No such file");
}

#[test]
fn help_of_simulate_teaches_fleets_what_ifs_and_exit_codes() {
    insta::assert_snapshot!(run("simulate --help"));
}

#[test]
fn a_forecast_is_the_same_byte_for_byte_and_a_pipe_gets_nothing_else() {
    let [first, second] = ["simulate --nodes 4 --pools 2 --days 8 --from 2026-12-01 -o json --seed 5"; 2].map(run);
    assert!(first.stdout.len() > 1000 && first.log.is_empty(), "{first}");
    assert_eq!(first.exits(0), second);
    assert!(fed("simulate --days 1 -o yaml --policy -", POLICY).exits(0).prints("policy: nights").stdout.starts_with("seed: 1\n"));
    run("simulate --days 1 --html /no/such/folder/page.html").fails(1, "writing /no/such/folder/page.html: ");
}

#[test]
fn without_a_cluster_commands_say_what_was_tried() {
    for line in ["plan", "status", "simulate --from-cluster", "freeze web --yes", "rotate web-1 --yes", "abort web --yes"] {
        run(&format!("{line} --kubeconfig missing")).fails(3, "no kubeconfig at missing: set KUBECONFIG or --kubeconfig");
    }
}

#[test]
fn crd_prints_what_crds_holds() {
    let stdout = std::fs::read_to_string("crds/noderotation.io_rotationpolicies.yaml").unwrap();
    assert_eq!(run("crd"), Ended { code: 0, stdout, log: String::new() });
}

#[test]
fn the_plugin_of_kubectl_has_its_own_help_and_completions() {
    let directory = tempfile::tempdir().unwrap();
    let plugin = directory.path().join("kubectl-noderotation");
    std::os::unix::fs::symlink(PROGRAM, &plugin).unwrap();
    ended(Command::new(plugin).env_clear().args(["plan", "--help"])).prints("Usage: kubectl noderotation plan [OPTIONS] [POOL]");
    let (script, offers) = (run("completion kubectl").stdout, |stdout| Ended { code: 0, stdout, log: String::new() });
    for (words, offered) in [("s", "status\nsimulate\n"), ("run --dry", "--dry-run\n"), ("plan ", "")] {
        let mut shell = Command::new("/bin/sh");
        shell.env_clear().env("PATH", directory.path()).args(["-c", &script, "kubectl_complete-noderotation"]);
        assert_eq!(ended(shell.args(words.split(' '))), offers(format!("{offered}:4\n")));
    }
}

#[test]
fn with_json_as_output_errors_are_json() {
    let home = tempfile::tempdir().unwrap();
    for (line, code, words) in [
        ("plan -o json", 3, &*format!("no kubeconfig at {}/.kube/config", home.path().display())),
        ("status --cadence soon --output=json", 2, "invalid value 'soon' for '--cadence"),
        ("check -ojson missing\u{9b}.yaml", 2, "reading missing"),
        ("simulate --output json -f missing.yaml", 2, "reading missing.yaml"),
    ] {
        let Ended { stdout, log, .. } = ended(noderotation(line).env("HOME", home.path())).exits(code);
        let error: serde_json::Value = log.parse().unwrap();
        assert_eq!((&error["exitCode"], &*stdout), (&code.into(), ""), "{line}");
        assert!(error["error"].as_str().unwrap().starts_with(words), "{error}");
    }
}

#[test]
fn a_forecast_advises_only_what_helps() {
    run("simulate --window 'Sat 02:00-06:00'").prints("no rotation can start").never_says("one-off").never_says("first opportunity");
    run("simulate --days 2").prints("noderotation init --window").never_says("Next steps: none");
}
