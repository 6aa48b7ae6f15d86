//! A directory with a kustomization gets the answer for what real `kubectl kustomize` builds. No cluster runs.

use std::{fs, process::Command};

use control_plane::kubectl_folder;
use serde_json::json;
use tempfile::TempDir;

use crate::shell::{PROGRAM, Pass};

const COMMANDS: [&str; 3] = [
    "check --at 2026-12-01",
    "simulate --from 2026-12-01 --days 7 --nodes 1",
    "init --from 2026-12-01 --window 'Sat 01:00-05:00' --nodes 1",
];

fn pool(name: &str, life: &str) -> String {
    let template = json!({"spec": {"expireAfter": life, "terminationGracePeriod": "1h"}});
    json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": name}, "spec": {"template": template}}).to_string()
}

fn policy(selector: &str) -> String {
    format!(
        "apiVersion: noderotation.io/v1alpha1\nkind: RotationPolicy\nmetadata: {{name: weekly}}\nspec:\n  nodePoolSelector: {selector}\n  \
         maintenanceWindows: [{{timezone: UTC, days: [Sat], start: '01:00', end: '05:00'}}]\n"
    )
}

/// A repository whose directory `prod` has this kustomization, the NodePool `models`, a policy, and these other files.
fn repository(kustomization: &str, others: &[(&str, String)]) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let shorter =
        format!("apiVersion: kustomize.config.k8s.io/v1alpha1\nkind: Component\npatches: {}", json!([{"patch": pool("models", "72h")}]));
    let files = [
        ("prod/kustomization.yaml", kustomization.into()),
        ("prod/pool.yaml", pool("models", "720h")),
        ("prod/policies.yaml", policy("{}")),
        ("base/kustomization.yaml", "resources: [pool.yaml]".into()),
        ("base/pool.yaml", pool("general", "720h")),
        ("shorter/kustomization.yaml", shorter),
    ];
    for (name, text) in files.iter().chain(others) {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    folder
}

fn run(repository: &TempDir, script: &str) -> Pass {
    let mut bash = Command::new("/bin/bash");
    bash.args(["-c", &script.replace("noderotation", PROGRAM)]).current_dir(repository).env("PATH", kubectl_folder().unwrap());
    Pass::of(bash.output().unwrap())
}

/// Returns the exit code and the JSON of a command, without the places of diagnostics and those that only a directory has.
fn answer(ended: &Pass) -> (Option<i32>, serde_json::Value) {
    let mut answer: serde_json::Value = ended.stdout.parse().unwrap();
    if let Some(diagnostics) = answer.get_mut("diagnostics").and_then(|all| all.as_array_mut()) {
        diagnostics.retain(|one| one["code"] != "KustomizationBuilt" && one["code"] != "NotInBuild");
        *diagnostics = diagnostics.iter().map(|one| json!([one["code"], one["object"], one["message"]])).collect();
        diagnostics.sort_by_key(ToString::to_string);
    }
    // Only a forecast of a directory can name what the build leaves out.
    for list in ["assumed", "leftOut"] {
        if let Some(notes) = answer.get_mut(list).and_then(|all| all.as_array_mut()) {
            notes.retain(|note| !note.to_string().contains("`kubectl kustomize prod` leaves"));
        }
    }
    (ended.code, answer)
}

#[test]
fn a_directory_gets_the_answer_for_its_build() {
    let all = "resources: [pool.yaml, policies.yaml]";
    let selecting = [("prod/policies.yaml", policy("{matchLabels: {team: a}}"))];
    let cases = [
        (repository(&format!("{all}\ncomponents: [../shorter]"), &[]), 1, "ANonPositive"),
        (
            repository("resources: [pool.yaml]", &[]),
            2,
            "prod/policies.yaml:1:1: warning: RotationPolicy weekly: `kubectl kustomize prod` leaves",
        ),
        (repository("resources: [../base, pool.yaml, policies.yaml]", &[]), 0, "general: "),
        (repository(all, &[("prod/old.yaml", pool("model", "72h"))]), 0, "warning: NodePool model: `kubectl kustomize prod` leaves"),
        (repository(&format!("{all}\nlabels: [{{pairs: {{team: a}}}}]"), &selecting), 0, "models: "),
        (repository(&format!("{all}\ncommonLabels: {{team: a}}"), &selecting), 0, "models: "),
        (repository(&format!("{all}\nnamePrefix: prod-"), &[]), 0, "0 warnings"),
        (repository(&format!("{all}\npatches: [{{path: life.yaml}}]"), &[("prod/life.yaml", pool("models", "72h"))]), 1, "ANonPositive"),
    ];
    for (repository, code, words) in cases {
        let checked = run(&repository, "noderotation check prod");
        assert!(checked.code == Some(code) && checked.stdout.contains(words), "{words}: {checked:#?}");
        for command in COMMANDS {
            let built = run(&repository, &format!("kubectl kustomize prod | noderotation {command} -o json -f -"));
            let named = run(&repository, &format!("noderotation {command} -o json -f prod"));
            let comparable = |ended: &Pass| {
                let (code, mut answer) = answer(ended);
                // The verdict of `init` mentions what the build leaves out.
                if let Some(verdict) = answer.pointer_mut("/answers/0").filter(|_| words.contains("leaves")) {
                    verdict.take();
                }
                (code, answer.to_string().replace("-f prod", "-f -"))
            };
            assert_eq!(comparable(&named), comparable(&built), "{words}: {command}");
        }
    }
}

#[test]
fn each_command_says_in_one_line_that_it_has_read_the_build() {
    let repository = repository("resources: [../base, pool.yaml, policies.yaml]", &[]);
    for command in COMMANDS {
        let Pass { stdout, log, .. } = run(&repository, &format!("noderotation {command} -f prod"));
        assert_eq!((stdout + &log).matches("`kubectl kustomize prod`").count(), 1, "{command}");
    }
}

#[test]
fn a_mistake_is_reported_once_and_at_its_line() {
    let repository =
        repository("resources: [pool.yaml, policies.yaml]\nnamespace: a", &[("prod/policies.yaml", policy("{}").replace("Sat", "Sa"))]);
    let checked = run(&repository, "noderotation check prod");
    let errors = Vec::from_iter(checked.stdout.lines().filter(|line| line.contains("[InvalidField]")));
    assert!(matches!(errors[..], [error] if error.starts_with("prod/policies.yaml:6:")), "{checked:#?}");
}

#[test]
fn a_build_without_nodepools_and_policies_is_no_error() {
    let installation = [("prod/namespace.yaml", "{apiVersion: v1, kind: Namespace, metadata: {name: a}}".to_owned())];
    let checked = run(&repository("resources: [namespace.yaml]", &installation), "noderotation check prod").succeeded();
    assert!(checked.stdout.starts_with("Ready to apply: 1 policy") && checked.stdout.contains("Apply these separately"), "{checked:#?}");
}

#[test]
fn a_forecast_names_the_file_that_the_build_leaves_out() {
    for (listed, missed) in [("pool.yaml", "RotationPolicy weekly"), ("policies.yaml", "NodePool models")] {
        let repository = repository(&format!("resources: [{listed}]"), &[]);
        for command in &COMMANDS[1..] {
            let said = run(&repository, &format!("noderotation {command} -f prod").replace("--nodes 1", "--nodes 4")).said();
            assert!(said.contains(&format!("{missed}: `kubectl kustomize prod` leaves it out")), "{command}: {said}");
        }
    }
}

#[test]
fn a_build_that_fails_ends_each_command_with_its_cause() {
    let outside = "resources: [pool.yaml, policies.yaml, ../base/pool.yaml]";
    let chart = "resources: [pool.yaml, policies.yaml]\nhelmCharts: [{name: a}]";
    for (kustomization, cause) in [("resources: [pol.yaml]", "no such file"), (chart, "--enable-helm"), (outside, "is not in or below")] {
        let repository = repository(kustomization, &[]);
        for command in COMMANDS {
            let failed = run(&repository, &format!("noderotation {command} -f prod"));
            assert!(failed.code == Some(2) && failed.log.contains(cause), "{command}: {failed:#?}");
        }
    }
}

#[test]
fn overlays_with_the_policy_of_one_base_are_checked_one_by_one() {
    let files = [
        ("overlays/a/kustomization.yaml", "resources: [../../prod]".to_owned()),
        ("overlays/b/kustomization.yaml", "resources: [../../prod]".to_owned()),
        ("overlays/c/kustomization.yaml", "resources: [../../prod]\ncomponents: [../../shorter]".to_owned()),
    ];
    let repository = repository("resources: [pool.yaml, policies.yaml]", &files);
    let good = run(&repository, "noderotation check overlays/[ab] prod").succeeded();
    assert!(good.stdout.contains("weekly in overlays/b: "), "{good:#?}");
    let bad = run(&repository, "noderotation check overlays/*");
    let errors = Vec::from_iter(bad.stdout.lines().filter(|line| line.contains(": error: ")));
    assert!(bad.code == Some(1) && matches!(errors[..], [error] if error.starts_with("overlays/c/")), "{bad:#?}");
    assert!(run(&repository, "noderotation check overlays/a prod/policies.yaml").stdout.contains("[DuplicateName]"));
}

#[test]
fn a_remote_base_can_not_make_git_run_a_program() {
    let repository = repository("", &[("program", "#!/bin/sh\n: >\"$0.has-run\"".into())]);
    let prepare = r#"PATH=$PATH:/usr/bin:/bin; chmod +x program; git init --quiet remote
        echo "resources: ['file://$PWD/remote?ref=--upload-pack=$PWD/program']" >prod/kustomization.yaml"#;
    let refused = run(&repository, &format!("{prepare}\nnoderotation check prod"));
    assert!(refused.code == Some(2) && refused.log.contains("transport 'file' not allowed"), "{refused:#?}");
    assert!(!repository.path().join("program.has-run").exists());
}
