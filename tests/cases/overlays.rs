//! Manifests that don't mean what they seem to: overlays that aren't built, and fields at the wrong level.

use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use serde_json::{Value, json};

use crate::{
    program::{Ended, POLICY, ended, fed, noderotation},
    reading::pool,
};

const COMMANDS: [&str; 3] = ["check", "simulate --days 1 --nodes 1", "init --window 'daily 01:00-05:00' --nodes 1"];
const BUILD: &str = "`kubectl kustomize 'git/my staging'`";

/// Runs a command in a repository with a base, and this overlay.
fn with_overlay(command: &str, overlay: &str) -> Ended {
    let folder = tempfile::tempdir().unwrap();
    let git = folder.path().join("git");
    fs::create_dir_all(git.join("my staging")).unwrap();
    fs::write(git.join("base.yaml"), format!("{POLICY}---\n{}", pool("web"))).unwrap();
    fs::write(git.join("my staging/kustomization.yaml"), overlay).unwrap();
    ended(noderotation(command).current_dir(&folder).env("PATH", "/without-kubectl"))
}

#[test]
fn a_kustomization_with_patches_gets_one_warning_with_the_command_that_builds_it() {
    let patches = "patches: [{path: a}, {path: b}]\npatchesStrategicMerge: [c]";
    for command in COMMANDS {
        for head in ["", "apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization\n"] {
            let said = with_overlay(&format!("{command} -f git"), &format!("{head}{patches}")).exits(0).to_string();
            assert_eq!(said.matches(BUILD).count(), 1, "{said}");
        }
        let only_overlay = with_overlay(&format!("{command} -f 'git/my staging'"), patches).exits(2).to_string();
        assert!(only_overlay.contains("because kubectl is not installed"), "{only_overlay}");
        with_overlay(&format!("{command} -f git"), "resources: [../base.yaml]\npatches: []").exits(0).never_says("kubectl kustomize");
    }
}

#[test]
fn a_flux_kustomization_with_patches_gets_the_warning_with_the_command_of_flux() {
    let flux = |patches: Value| {
        let (metadata, spec) = (json!({"name": "pools", "namespace": "ops"}), json!({"path": "/git", "patches": patches}));
        json!({"apiVersion": "kustomize.toolkit.fluxcd.io/v1", "kind": "Kustomization", "metadata": metadata, "spec": spec}).to_string()
    };
    let (patched, plain) = (flux(json!([{"patch": "a"}])), flux(json!([])));
    let build = "`flux build kustomization pools -n ops --path git --kustomization-file 'git/my staging/kustomization.yaml' --dry-run`";
    for command in COMMANDS {
        let said = with_overlay(&format!("{command} -f git"), &patched).exits(0).to_string();
        assert_eq!(said.matches(build).count(), 1, "{said}");
        with_overlay(&format!("{command} -f git"), &plain).exits(0).never_says("flux build");
    }
    with_overlay("check -f git -o json", &patched).prints("PatchesNotApplied").prints("spec.patches");
}

#[test]
fn each_field_that_changes_objects_gets_the_warning() {
    for field in ["patches", "patchesStrategicMerge", "patchesJson6902", "replacements", "transformers"] {
        with_overlay("check -f git", &format!("{field}: [a]")).exits(0).prints(BUILD);
    }
}

#[test]
fn a_field_at_the_wrong_level_is_reported_with_its_right_place() {
    let check = |spec: Value| {
        let mut pool = pool("web");
        json_patch::merge(&mut pool["spec"], &spec);
        fed("check -", format!("{POLICY}---\n{pool}"))
    };
    check(json!({"limits": {"cpu": 100, "weight": 10}})).exits(0).prints("with warnings").prints("write it as spec.weight");
    check(json!({"template": {"disruption": {"budgets": [{"nodes": "0"}]}}})).exits(1).prints("write it as spec.disruption ");
    check(json!({"budgets": [{"nodes": "0"}]})).exits(1).prints("write it as spec.disruption.budgets ");
    check(json!({"disruption": {"schedule": "@daily"}})).exits(1).prints("write it as spec.disruption.budgets[].schedule");
    let resources = json!({"cpu": 100, "memory": "1Ti", "nodes": 9, "pods": 900, "example.com/weight": 8});
    check(json!({"limits": resources})).exits(0).never_says("UnknownField");
}

/// Returns the line with the answer. `init` prints it on standard error.
fn first_line(ended: &Ended) -> &str {
    if ended.log.is_empty() { &ended.stdout } else { &ended.log }.lines().next().unwrap()
}

#[test]
fn a_kustomization_below_that_may_change_the_answer_makes_it_unknown() {
    let selecting = POLICY.replace("{}", "{matchExpressions: [{key: team, operator: DoesNotExist}]}");
    let run = |command: &str, overlay: &str| {
        let folder = tempfile::tempdir().unwrap();
        let component = "{apiVersion: kustomize.config.k8s.io/v1alpha1, kind: Component, patches: [{target: {kind: NodePool}}]}";
        let files = [
            ("git/base/all.yaml", &*format!("{selecting}---\n{}", pool("web"))),
            ("git/base/kustomization.yaml", "resources: [all.yaml]"),
            ("git/prod/kustomization.yaml", overlay),
            ("git/prod/app.yaml", "kind: Deployment"),
            ("short/kustomization.yaml", component),
        ];
        write_all(folder.path(), &files);
        ended(noderotation(&format!("{command} -f git")).current_dir(&folder)).exits(0)
    };
    let changes = ["namePrefix: prod-", "labels: [{pairs: {team: a}}]", "commonLabels: {team: a}", "components: [../../short]"];
    for (command, change) in COMMANDS.into_iter().flat_map(|command| changes.map(|change| (command, change))) {
        let overlay = format!("resources: [../base]\n{change}");
        let unknown = run(command, &overlay);
        let line = first_line(&unknown);
        assert!(
            line.contains("Unknown: git/prod/kustomization.yaml may change") && line.contains("Pass the directory git/prod"),
            "{unknown}"
        );
        unknown.never_says("Yes").never_says("Ready to apply");
        run(&format!("{command} -o json"), &overlay).prints("\"notBuilt\": \"git/prod/");
        run(command, &format!("resources: [app.yaml]\n{change}")).never_says("Unknown");
    }
    run("check -o json", "resources: [../base]\ncommonLabels: {stage: prod}").never_says("notBuilt");
}

fn write_all(folder: &Path, files: &[(&str, &str)]) {
    for (name, text) in files {
        fs::create_dir_all(folder.join(name).parent().unwrap()).unwrap();
        fs::write(folder.join(name), text).unwrap();
    }
}

#[test]
fn a_build_that_fails_is_an_error_with_its_cause() {
    let folder = tempfile::tempdir().unwrap();
    let failing = "#!/bin/sh\necho \"error: can't fetch https://me:s3cret@git.example.com/base?token=s3cret\" >&2; exit 1";
    let all = format!("{POLICY}---\n{}", pool("web"));
    write_all(
        folder.path(),
        &[("prod/all.yaml", &all), ("prod/Kustomization", "resources: [all.yaml]\nnamespace: a"), ("bin/kubectl", failing)],
    );
    fs::set_permissions(folder.path().join("bin/kubectl"), fs::Permissions::from_mode(0o755)).unwrap();
    for (path, cause) in [("none", "kubectl is not installed"), ("bin", "kubectl failed (can't fetch …@git.example.com/base)")] {
        for command in COMMANDS {
            let mut program = noderotation(&format!("{command} -f prod"));
            let failed = ended(program.current_dir(&folder).env("PATH", folder.path().join(path))).exits(2).never_says("s3cret");
            assert_eq!(failed.stdout, "");
            failed.logs(&format!("prod/Kustomization can't be built, because {cause}")).logs("the tool that deploys this directory");
        }
    }
    write_all(folder.path(), &[("prod/Kustomization", "resources: [./all.yaml]\npatches: []")]);
    ended(noderotation("check prod").current_dir(&folder).env("PATH", folder.path().join("bin"))).exits(0).prints("Ready to apply");
}
