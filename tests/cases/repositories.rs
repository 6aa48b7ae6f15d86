//! The root of a repository as the input: most of its files are not about NodePools, and some aren't even YAML.

use std::{fs, os::unix::fs::symlink};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    files::utf16,
    program::{Ended, POLICY, ended, noderotation},
};

const CHECK: &str = "check";
const SIMULATE: &str = "simulate --from 2026-12-01 --days 1 --nodes 1";
const INIT: &str = "init --from 2026-12-01 --window 'daily 01:00-05:00' --nodes 1";

const POOL: &str = "apiVersion: karpenter.sh/v1\nkind: NodePool\nmetadata:\n  name: web\nspec: {template: {spec: {}}}\n";
const PDB: &str = "apiVersion: policy/v1\nkind: PodDisruptionBudget\nmetadata:\n  name: web\nspec: {minAvailable: 1}\n";
const POD: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec: {containers: []}\n";
const CHART: &str = "kind: Deployment\nmetadata:\n  name: {{ .Release.Name }}\n# For the NodePool with karpenter.sh/nodepool: web\n";
const TERRAFORM: &str = r#"resource "kubernetes_manifest" "gpu" { manifest = { apiVersion = "karpenter.sh/v1", kind = "NodePool" } }"#;
const FROM_CLUSTER: &str = "`kubectl get nodepools -o yaml --show-managed-fields`";
const WEAKENED: &str = "objects that were left out";

struct Repository(TempDir);

impl Repository {
    fn empty() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// One with a NodePool and its policy.
    fn new() -> Self {
        Self::empty().with("nodes/pool.yaml", POOL).with("nodes/policy.yaml", POLICY)
    }

    fn with(self, file: &str, contents: impl AsRef<[u8]>) -> Self {
        let path = self.0.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, contents).unwrap();
        self
    }

    fn with_running_pod(self) -> Self {
        self.with("dump.yaml", format!("{POD}status: {{phase: Running}}\n"))
    }

    fn with_five_invalid_files(self) -> Self {
        self.with("api/openapi.yaml", "info:\n  title: Orders: version two\n")
            .with("chart/templates/crd.yaml", "{{- if .Values.crds }}\nproperties:\n  resourceVersion:\n    type: string\n")
            .with("chart/templates/deployment.yaml", CHART)
            .with("locale/latin1.json", b"{\"name\": \"caf\xe9\"}")
            .with("tenants/template.yaml", "kind: Namespace\nmetadata:\n  name: {CUSTOMER}-shop\n")
    }

    fn run(&self, command: &str) -> Ended {
        ended(noderotation(&format!("{command} -f .")).current_dir(&self.0).env("PATH", "/without-kubectl"))
    }

    fn json(&self, command: &str) -> Value {
        self.run(&format!("{command} -o json")).exits(0).stdout.parse().unwrap()
    }

    /// Asserts that all commands fail with these words.
    #[track_caller]
    fn is_refused(&self, flags: &str, words: &str) {
        self.run(&format!("{CHECK} {flags}")).exits(1).prints(words);
        for command in [SIMULATE, INIT] {
            self.run(&format!("{command} {flags}")).exits(2).logs(words);
        }
    }
}

#[test]
fn one_note_counts_the_invalid_files_and_names_the_first() {
    let repository = Repository::new().with_five_invalid_files();
    for command in [CHECK, SIMULATE, INIT] {
        let said = repository.run(command).exits(0).never_says(WEAKENED).never_says("tenants/").to_string();
        let notes = Vec::from_iter(said.lines().filter(|line| line.contains("skipped")));
        assert!(matches!(notes[..], [note] if note.contains("./api/openapi.yaml:2:") && note.contains("first of 5 files")), "{said}");
    }
}

#[test]
fn wide_and_json_output_list_the_skipped_files() {
    let repository = Repository::new().with_five_invalid_files();
    let count = |text: String| text.matches("this file is skipped").count();
    for (command, field) in [(CHECK, "diagnostics"), (SIMULATE, "assumed"), (INIT, "leftOut")] {
        assert_eq!(count(repository.run(&format!("{command} -o wide")).exits(0).to_string()), 5, "{command}");
        assert_eq!(count(repository.json(command)[field].to_string()), 5, "{command}");
    }
}

#[test]
fn manifests_of_pods_change_no_forecast() {
    let repository = Repository::new().with("examples/pod.yaml", POD);
    assert_eq!(repository.json(SIMULATE), Repository::new().json(SIMULATE));
    let templated = repository.with("examples/pdb.yaml", PDB.replace("1}", "'${MIN}'}"));
    templated.run(SIMULATE).exits(0).prints("./examples/pdb.yaml:5:22: this file is skipped").never_says(WEAKENED);
}

#[test]
fn an_invalid_file_that_may_define_a_nodepool_or_policy_is_refused() {
    let unversioned = POOL.replace("karpenter.sh/v1", "{{ .Values.version }}");
    let behind_an_error = format!("{CHART}---\n{POOL}");
    for text in [POOL.replace("web", "{{ .Values.name }}"), unversioned, behind_an_error, POLICY.replace("kind:", "kind")] {
        let repository = Repository::new().with("other.yaml", text);
        repository.is_refused("", "fix it, or pipe the rendered manifests into this command");
        repository.is_refused("", "name only the directories of your NodePools and policies");
    }
    Repository::new().with("other.yaml", POLICY.replace("01:00", "1:00")).is_refused("", "spec.maintenanceWindows[0].start");
    Repository::new().with("other.yaml", POLICY.replace("RotationPolicy", "Policy")).run(CHECK).exits(2).prints("[UnknownKind]");
    Repository::new().with("other.yaml", &utf16(POOL)[2..]).run("check -o wide").prints("this file is skipped");
}

#[test]
fn a_dump_that_is_cut_off_is_refused() {
    let dump = r#"{"items": [{"kind": "Pod", "metadata": {"resourceVersion": "4711"}}, {"kind": "#;
    Repository::new().with("dump.json", dump).is_refused("", "so it isn't skipped: export it again");
}

#[test]
fn a_named_file_is_refused_even_if_its_directory_comes_first() {
    Repository::new().with_five_invalid_files().is_refused("-f . -f api/openapi.yaml", "Fix the file, render it if it is a template");
}

#[test]
fn without_a_nodepool_or_policy_no_file_is_skipped() {
    let repository = Repository::empty().with("chart.yaml", CHART);
    repository.is_refused("", "./chart.yaml:3:");
    repository.run(CHECK).never_says("skipped");
    repository.with("latin1.json", b"caf\xe9").run(CHECK).fails(2, "reading ./latin1.json: the file is not UTF-8");
}

#[test]
fn a_nodepool_that_another_tool_renders_is_reported_as_left_out() {
    let pool: Value = serde_yaml_ng::from_str(POOL).unwrap();
    for (file, text) in [
        ("main.tf", TERRAFORM.to_owned()),
        ("pool.yaml.tftpl", POOL.replace("web", "${name}")),
        ("values.yaml", json!({"extraObjects": [pool]}).to_string()),
        ("release.yaml", json!({"kind": "HelmRelease", "spec": {"values": {"templates": [POOL]}}}).to_string()),
    ] {
        let repository = Repository::new().with(file, &text);
        repository.run(CHECK).exits(0).prints("[LeftOut]").prints(FROM_CLUSTER);
        repository.run(SIMULATE).exits(0).prints(WEAKENED).prints(&format!("Left out: ./{file}:1:")).prints(FROM_CLUSTER);
        let only_that = Repository::empty().with(file, &text).with("chart.yaml", CHART);
        only_that.run(INIT).fails(2, "there is no NodePool in").logs(FROM_CLUSTER);
        only_that.with("policy.yaml", POLICY).run(INIT).fails(2, "there is no NodePool in").logs(FROM_CLUSTER);
    }
}

#[test]
fn a_reference_to_a_nodepool_is_not_left_out() {
    let reference = "kind: Check\ntarget: {apiVersion: karpenter.sh/v1, kind: NodePool, name: web}\n";
    let repository = Repository::new().with("check.yaml", reference).with("tags.tf", r#"tags = { "karpenter.sh/discovery" = "NodePool" }"#);
    repository.run(CHECK).exits(0).never_says("LeftOut");
}

/// Returns the ways in which a kustomization can patch objects of this kind. Its file `patch` has the kind.
fn patches_of(group: &str, kind: &str) -> [Value; 7] {
    let text = format!("kind: {kind}\n");
    [
        json!({"patches": [{"target": {"kind": kind}, "patch": "[]"}]}),
        json!({"patches": [{"target": {"group": group}, "patch": "[]"}]}),
        json!({"patches": [{"patch": text}]}),
        json!({"patches": [{"path": "patch"}]}),
        json!({"patchesStrategicMerge": ["patch"]}),
        json!({"patchesJson6902": [{"target": {"kind": kind}, "path": "other"}]}),
        json!({"replacements": [{"source": {"kind": "ConfigMap"}, "targets": [{"select": {"kind": kind}}]}]}),
    ]
}

#[test]
fn a_patch_weakens_the_verdict_only_if_it_may_reach_an_object_that_the_forecast_uses() {
    // Whether it does without Pods, and with them.
    for (group, kind, expected) in [
        ("apps", "Deployment", [false, false]),
        ("policy", "PodDisruptionBudget", [false, true]),
        ("karpenter.sh", "NodePool", [true, true]),
        ("noderotation.io", "RotationPolicy", [true, true]),
    ] {
        for patches in patches_of(group, kind) {
            let is_weakened = |repository: Repository| {
                let repository = repository.with("app/kustomization.yaml", patches.to_string()).with("app/patch", format!("kind: {kind}"));
                let said = repository.run(SIMULATE).exits(0).stdout;
                said.contains(WEAKENED) || said.contains("Unknown: ")
            };
            assert_eq!([Repository::new(), Repository::new().with_running_pod()].map(is_weakened), expected, "{patches}");
        }
    }
}

#[test]
fn a_target_without_a_plain_kind_may_reach_a_nodepool() {
    for target in [json!({"labelSelector": "team=a"}), json!({"kind": "Node.*"})] {
        let patches = json!({"patches": [{"target": target, "patch": "kind: Deployment"}]});
        Repository::new().with("prod/kustomization.yaml", patches.to_string()).run(CHECK).exits(0).prints("[PatchesNotApplied]");
    }
}

#[test]
fn a_skipped_pdb_weakens_the_verdict_only_beside_pods() {
    let repository = Repository::new().with("chart/pdb.yaml", PDB.replace("web", "{{ .Release.Name }}"));
    repository.run(SIMULATE).exits(0).never_says(WEAKENED);
    let repository = repository.with_running_pod();
    repository.run(SIMULATE).exits(0).prints(WEAKENED).prints("`kubectl get pdb -A -o yaml`");
    repository.run(CHECK).exits(0).never_says("LeftOut");
}

#[test]
fn each_file_of_a_large_repository_with_a_link_to_itself_is_read_once() {
    let mut repository = Repository::new();
    for number in 0..2_000 {
        let text = if number % 2 == 0 { CHART } else { "kind: ConfigMap\n" };
        repository = repository.with(&format!("apps/{}/{number}.yaml", number / 100), text);
    }
    symlink("..", repository.0.path().join("apps/root")).unwrap();
    repository.run(CHECK).exits(0).prints("the first of 1000 files");
}

#[test]
fn variables_in_labels_and_taints_get_one_note_unless_a_policy_selects_by_them() {
    let mut pool: Value = serde_yaml_ng::from_str(POOL).unwrap();
    pool["metadata"]["labels"] = json!({"cluster": "${cluster_name}", "${domain}/team": "a"});
    let taints = json!([{"key": "${domain}/gpu", "value": "${gpu:=true}", "effect": "NoSchedule"}]);
    pool["spec"]["template"] = json!({"metadata": {"labels": {"cluster": "eks-${cluster_name}"}}, "spec": {"taints": taints}});
    let repository = Repository::new().with("nodes/pool.yaml", pool.to_string());
    for command in [CHECK, SIMULATE, INIT] {
        let said = repository.run(command).exits(0).to_string();
        assert_eq!(said.matches("render the template").count(), 1, "{said}");
    }
    let mut policy: Value = serde_yaml_ng::from_str(POLICY).unwrap();
    policy["spec"]["nodePoolSelector"] = json!({"matchExpressions": [{"key": "cluster", "operator": "NotIn", "values": ["prod"]}]});
    repository.with("nodes/policy.yaml", policy.to_string()).is_refused("", "a policy selects by this label: render the template");
}

#[test]
fn a_file_that_is_only_a_patch_is_not_read_unless_it_is_named() {
    let limits = POOL.replace("template: {spec: {}}", "limits: {cpu: 100}");
    for patches in ["patches: [{path: a-limits.yaml}]", "patchesStrategicMerge: [../prod/a-limits.yaml]"] {
        let repository = Repository::new().with("prod/a-limits.yaml", &limits).with("prod/kustomization.yaml", patches);
        for command in [CHECK, SIMULATE, INIT] {
            let said = repository.run(command).exits(0).to_string();
            assert!(said.contains("`kubectl kustomize ./prod`"), "{said}");
        }
        repository.run("check -f prod/a-limits.yaml").exits(1).prints("spec.template");
        repository.with("dev/kustomization.yaml", "resources: [../prod/a-limits.yaml]").run(CHECK).exits(1).prints("spec.template");
    }
}

#[test]
fn init_selects_by_no_label_that_has_a_variable_in_another_nodepool() {
    let pool = |name: &str, team: &str, spec: &str| {
        POOL.replace("web", &format!("{name}\n  labels: {{team: '{team}'}}")).replace("spec: {template", spec)
    };
    let pools = [pool("web", "${team}", "spec: {template"), pool("fixed", "data", "spec: {replicas: 2, template")];
    let repository = Repository::empty().with("pools.yaml", pools.join("---\n"));
    let policies = repository.run(&INIT.replace("--nodes 1", "--nodes 2")).exits(0).prints(r#"key: "rotation-policy""#).stdout;
    repository.with("policies.yaml", policies).run(CHECK).never_says("has a variable");
}

#[test]
fn sarif_has_a_uri_for_any_file_name() {
    let repository = Repository::empty().with("my nodes/100%#é.yaml", POLICY.replace("01:00", "1:00"));
    repository.run("check -o sarif").exits(1).prints(r#""uri": "./my%20nodes/100%25%23%C3%A9.yaml""#);
}
