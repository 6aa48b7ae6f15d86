//! The tables in `docs/` are the code's own tables, and every link leads somewhere. `UPDATE_DOCS=1 cargo test --test
//! docs` writes the tables anew; read the difference before committing it.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may panic anywhere")]

use std::{fs, path::Path};

#[allow(dead_code, reason = "shared with the tests that run the commands")]
#[path = "cluster/delivery/commands.rs"]
mod commands;
#[path = "cases/generated.rs"]
mod generated;

use commands::{BY_NOBODY, RunBy, commands, pages};
use generated::check_between;
use noderotation::report::metrics::METRICS;
use noderotation_core::{
    api::{
        events::{Kind, Lasting, REASONS},
        keys,
        keys::{ANNOTATIONS, Key},
    },
    rotation::blocker_table::{BlockerKind, Shown},
    schedule::findings::{FINDINGS, Level},
};
use serde_json::{Value, json};

/// Before and after a table that comes from the code.
const BEGIN: &str = "<!-- table from the code -->\n";
const END: &str = "<!-- end of table -->\n";

fn table(head: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let line = |cells: &[String]| format!("| {} |\n", cells.iter().map(|cell| cell.replace('|', "\\|")).collect::<Vec<_>>().join(" | "));
    let head: Vec<String> = head.iter().map(|&cell| cell.to_owned()).collect();
    let rule = format!("|{}\n", "---|".repeat(head.len()));
    std::iter::once(line(&head)).chain([rule]).chain(rows.into_iter().map(|row| line(&row))).collect()
}

/// One table for each heading, so that rows don't repeat what they have in common.
fn tables(head: &[&str], rows: impl IntoIterator<Item = (String, Vec<String>)>) -> String {
    let mut groups: Vec<(String, Vec<Vec<String>>)> = Vec::new();
    for (heading, row) in rows {
        match groups.iter_mut().find(|(other, _)| *other == heading) {
            Some((_, rows)) => rows.push(row),
            None => groups.push((heading, vec![row])),
        }
    }
    groups.into_iter().map(|(heading, rows)| format!("## {heading}\n\n{}", table(head, rows))).collect::<Vec<_>>().join("\n")
}

fn check(document: &str, table: &str) {
    check_between(&format!("docs/{document}"), [BEGIN, END], table);
}

fn code(text: &str) -> String {
    format!("`{text}`")
}

#[test]
fn metrics_are_documented() {
    let rows = METRICS.iter().map(|metric| {
        let kind = format!(" ({:?})", metric.kind()).to_lowercase().replace(" (gauge)", "");
        let heading = if metric.labels.contains(&"nodepool") { "With the label `nodepool`" } else { "About the pass" };
        let labels: Vec<&str> = metric.labels.iter().copied().filter(|label| *label != "nodepool").collect();
        let name = if labels.is_empty() { metric.name.into() } else { format!("{}{{{}}}", metric.name, labels.join(",")) };
        (heading.into(), vec![code(&name) + &kind, metric.help.into()])
    });
    check("metrics.md", &tables(&["Metric", "Meaning"], rows));
}

#[test]
fn events_are_documented() {
    let rows = REASONS.iter().map(|about| {
        let kind = match about.kind {
            Kind::Normal => " (Normal)",
            Kind::Warning => "",
        };
        let lasting = match about.lasting {
            Lasting::Transition => "Changes",
            Lasting::Condition => "Conditions",
        };
        (format!("{lasting} of a {}", about.on), vec![code(about.name) + kind, about.meaning.into()])
    });
    check("events.md", &tables(&["Reason", "Meaning"], rows));
}

#[test]
fn the_runbook_has_the_severity_and_the_delay_of_each_alert() {
    let rules: Value = serde_yaml_ng::from_str(&fs::read_to_string("kustomize/overlays/monitoring/rules.yaml").unwrap()).unwrap();
    let row = |rule: &Value| {
        let name = rule["alert"].as_str().unwrap();
        let [severity, delay] = [&rule["labels"]["severity"], &rule["for"]].map(|value| value.as_str().unwrap_or("none").to_owned());
        vec![format!("[{name}](#{})", name.to_lowercase()), severity, delay]
    };
    let mut rows = Vec::from_iter(rules["groups"][0]["rules"].as_array().unwrap().iter().map(row));
    rows.sort_by(|one, other| (&one[1], &one[0]).cmp(&(&other[1], &other[0])));
    check_between(
        "docs/runbook.md",
        ["<!-- table of alerts -->\n", "<!-- end of alerts -->\n"],
        &table(&["Alert", "Severity", "Delay"], rows),
    );
}

#[test]
fn findings_are_documented() {
    let rows = FINDINGS.iter().map(|(_, name, level, meaning)| {
        let level = match level {
            Level::Fatal => " (fatal)",
            Level::Warn => "",
        };
        vec![code(name) + level, (*meaning).into()]
    });
    check("findings.md", &table(&["Finding", "Meaning"], rows));
}

/// The manual has the keys that users set, or meet on their own objects.
#[test]
fn state_is_documented() {
    let visible = [keys::MOVED_AT, keys::SURGE_FOR, keys::CORDONED, keys::MARKED, keys::DUE];
    let is_for_users = |key: &&Key| key.purpose.starts_with("Set by") || visible.contains(&key.key);
    let (for_users, internal): (Vec<&Key>, Vec<&Key>) = ANNOTATIONS.iter().partition(is_for_users);
    let rows = for_users.iter().map(|key| vec![code(key.key), key.on.into(), key.value.into(), key.purpose.into()]);
    check("state.md", &table(&["Key", "On a", "Value", "Purpose"], rows));

    let rows = internal.iter().map(|key| (format!("On a {}", key.on), vec![code(key.key), key.value.into(), key.purpose.into()]));
    check_between("ARCHITECTURE.md", [BEGIN, END], &tables(&["Key", "Value", "Purpose"], rows).replace("## ", "### "));
}

/// `run --help` promises it.
#[test]
fn each_flag_of_a_pass_has_a_variable_of_its_name() {
    let program = <noderotation::cli::Cli as clap::CommandFactory>::command();
    for flag in program.find_subcommand("run").unwrap().get_arguments() {
        let name = flag.get_long().unwrap().to_uppercase().replace('-', "_");
        assert_eq!(flag.get_env().unwrap().to_str().unwrap(), format!("NODEROTATION_{name}"));
    }
}

/// Blockers with the same advice share a row. One of a single node is left out if it needs no action, or its Event names it.
#[test]
fn blockers_are_documented() {
    let mut rows: Vec<Vec<String>> = Vec::new();
    for blocker in BlockerKind::ALL.iter().filter(|blocker| blocker.row().remedy != "Nothing") {
        let row = blocker.row();
        if row.shown != Shown::Gate && ["Wait", "Read the last", "See ["].iter().any(|words| row.remedy.starts_with(words)) {
            continue;
        }
        let (name, separator) = if row.shown == Shown::Gate { (code(row.name), ", ") } else { (row.name.into(), ". ") };
        match rows.iter_mut().find(|other| other[1] == row.remedy) {
            Some(other) => other[0] += &format!("{separator}{name}"),
            None => rows.push(vec![name, row.remedy.into()]),
        }
    }
    check("runbook.md", &table(&["Blocker", "What to do"], rows));
}

/// Each name of the enum, from its source: the program itself needs no list of them.
#[test]
fn every_bucket_is_documented() {
    let page = fs::read_to_string("docs/json.md").unwrap().replace('-', "");
    let source = fs::read_to_string("src/core/candidates.rs").unwrap();
    let lines = source.split_once("enum Bucket {\n").unwrap().1.lines().take_while(|line| *line != "}");
    for variant in lines.filter(|line| !line.contains("//")).filter_map(|line| line.trim().strip_suffix(',')) {
        assert!(page.contains(&code(&variant.to_lowercase())), "docs/json.md lacks Bucket::{variant}");
    }
}

#[test]
fn every_link_leads_to_a_file() {
    let mut broken = Vec::new();
    for page in pages(Path::new(env!("CARGO_MANIFEST_DIR"))) {
        let text = fs::read_to_string(&page).unwrap();
        broken.extend(links(&text).filter(|link| !leads_somewhere(&page, link)).map(|link| format!("{}: {link}", page.display())));
    }
    assert!(broken.is_empty(), "\ncorrect the link, or write the file:\n  {}\n", broken.join("\n  "));
}

/// Alerts, Events and screens print these. They stay in logs, tickets and copied rules, so only remove one together with
/// its subject, and say so in the changelog.
#[test]
fn every_link_that_was_printed_leads_to_its_answer() {
    let printed = [
        "docs/commands.md",
        "docs/gitops.md#after-a-rollout",
        "docs/guides/new-image.md",
        "docs/install.md",
        "docs/json.md",
        "docs/runbook.md#noderotationrotationfailed",
        "docs/runbook.md#refused-writes",
        "docs/uninstall.md#with-flux-or-argo-cd",
        "docs/workloads.md",
        "docs/workloads.md#pods-that-start-slowly",
    ];
    for link in printed {
        assert!(leads_somewhere(Path::new("README.md"), link), "{link}");
    }
}

/// Runs a step of the release script in a tree with this changelog, where `gh` only prints the notes that it is given.
/// Returns its output, or its error.
fn run_release_step(step: &str, changelog: &str) -> Result<String, String> {
    let tree = tempfile::tempdir().unwrap();
    for folder in [".ci", "target"] {
        fs::create_dir(tree.path().join(folder)).unwrap();
    }
    fs::copy(".ci/release", tree.path().join(".ci/release")).unwrap();
    fs::write(tree.path().join("Cargo.toml"), "version = \"1.2.3\"\n").unwrap();
    fs::write(tree.path().join("CHANGELOG.md"), changelog).unwrap();
    let script = r#"gh() { [[ $4 == --notes-file ]] && cat "$5"; }; source .ci/release "$0""#;
    let mut bash = std::process::Command::new("bash");
    bash.args(["-c", script, step]).current_dir(&tree).env_clear().env("PATH", std::env::var_os("PATH").unwrap());
    bash.envs([("GITHUB_SERVER_URL", "https://git.example.com"), ("GITHUB_REPOSITORY", "a/b"), ("GITHUB_REF_NAME", "v1.2.3")]);
    let output = bash.envs([("REGISTRY", "registry.invalid"), ("TOKEN", "none")]).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

#[test]
fn the_notes_of_a_release_are_the_first_section_of_the_changelog_with_absolute_links() {
    let changelog = "# Changelog\n\n## New\n\n### Steps\n\n[a](docs/a.md#b), [c](#old), [d](https://d.example.com)\n\n## Old\n\nA step\n";
    let files = "https://git.example.com/a/b/blob/v1.2.3";
    let notes = format!("## New\n\n### Steps\n\n[a]({files}/docs/a.md#b), [c]({files}/CHANGELOG.md#old), [d](https://d.example.com)\n");
    assert_eq!(run_release_step("announce", changelog), Ok(notes));
    assert!(run_release_step("announce", &fs::read_to_string("CHANGELOG.md").unwrap()).is_ok());
}

#[test]
fn a_release_without_notes_is_neither_built_nor_announced() {
    for step in ["build", "announce"] {
        let error = run_release_step(step, "# Changelog\n\n## New\n\n## Old\n\nA step\n").unwrap_err();
        assert!(error.contains("CHANGELOG.md is missing or empty"), "{step}: {error}");
    }
}

#[test]
fn each_function_that_the_architecture_page_links_to_is_in_that_file() {
    let page = fs::read_to_string("ARCHITECTURE.md").unwrap();
    let links = page.split("[`").filter_map(|rest| rest.split_once(')')?.0.split_once("`](")).filter(|(_, file)| file.starts_with("src/"));
    let functions = Vec::from_iter(links.filter(|(name, file)| !file.ends_with(&format!("/{}.rs", name.trim_end_matches(".rs")))));
    assert!(functions.len() > 10, "{functions:?}");
    for (name, file) in functions {
        assert!(fs::read_to_string(file).unwrap().contains(&format!("fn {name}")), "{file} has no function {name}");
    }
}

fn links(text: &str) -> impl Iterator<Item = &str> {
    text.match_indices("](").filter_map(|(start, opening)| text[start + opening.len()..].split(')').next())
}

/// Whether a link's file is there, and in it the heading that it names.
fn leads_somewhere(document: &Path, link: &str) -> bool {
    if link.contains("://") {
        return true;
    }
    let (file, heading) = link.split_once('#').map_or((link, None), |(file, heading)| (file, Some(heading)));
    let target = if file.is_empty() { document.to_owned() } else { document.parent().unwrap().join(file) };
    match heading {
        None => target.exists(),
        Some(heading) => fs::read_to_string(target).is_ok_and(|text| text.lines().filter_map(anchor).any(|anchor| anchor == heading)),
    }
}

/// The anchor that a heading makes.
fn anchor(line: &str) -> Option<String> {
    let heading = line.strip_prefix('#')?.trim_start_matches('#').strip_prefix(' ')?;
    let kept = heading.to_lowercase().chars().filter(|next| next.is_alphanumeric() || " -_".contains(*next)).collect::<String>();
    Some(kept.replace(' ', "-"))
}

#[test]
fn every_command_is_run_by_a_test() {
    let commands = commands(Path::new(env!("CARGO_MANIFEST_DIR")));
    assert!(commands.len() > 50, "{commands:#?}");
    let by_none: Vec<String> = commands
        .iter()
        .filter(|command| command.run_by().is_none())
        .map(|command| format!("{}: {}", command.page.display(), command.text))
        .collect();
    assert!(by_none.is_empty(), "\nhave a test run it (tests/cluster/delivery/commands.rs says which can):\n  {}\n", by_none.join("\n  "));
    let page = fs::read_to_string("docs/compatibility.md").unwrap();
    let contributing = fs::read_to_string("CONTRIBUTING.md").unwrap();
    let (_, for_users) = page.split_once("\n## Untested\n").unwrap();
    let (_, for_developers) = contributing.split_once("No test covers").unwrap();
    let untested = [for_users, for_developers].concat();
    for command in BY_NOBODY {
        assert!(commands.iter().any(|other| other.text == command), "no page has {command:?} any more");
        let name = command.split(' ').take(2).collect::<Vec<_>>().join(" ");
        assert!(untested.contains(&name), "docs/compatibility.md or CONTRIBUTING.md must say why no test runs {command:?}");
    }
    let checks = fs::read_to_string("tests/tools/test").unwrap();
    for command in commands.iter().filter(|command| command.run_by() == Some(RunBy::Checks)) {
        assert!(checks.contains(&command.text), "tests/tools/test doesn't run {:?}", command.text);
    }
}

#[test]
fn each_guide_fits_a_screen() {
    for page in pages(Path::new(env!("CARGO_MANIFEST_DIR"))).into_iter().filter(|page| page.starts_with("docs/guides")) {
        let lines: usize = fs::read_to_string(&page).unwrap().lines().map(|line| line.len().div_ceil(160).max(1)).sum();
        assert!(lines <= 55, "{} has {lines} lines", page.display());
    }
}

#[test]
fn the_policy_to_copy_is_valid() {
    let text = fs::read_to_string("README.md").unwrap();
    let blocks: Vec<&str> = text.split("```").filter(|block| block.contains("kind: RotationPolicy\n")).collect();
    assert_eq!(blocks.len(), 1);
    let yaml = blocks[0].strip_prefix("yaml\n").unwrap();
    let policy = noderotation_core::policy::read::policy(&serde_yaml_ng::from_str(yaml).unwrap());
    assert_eq!(policy.problems, []);
}

/// The first block of YAML in a page that has this word.
fn block(page: &str, word: &str) -> Value {
    let text = fs::read_to_string(page).unwrap();
    let mut blocks = text.split("```").filter_map(|block| block.strip_prefix("yaml\n"));
    serde_yaml_ng::from_str(blocks.find(|block| block.contains(word)).unwrap()).unwrap()
}

#[test]
fn the_pool_of_ones_own_needs_no_change_under_the_recommended_policy() {
    let pool = tempfile::NamedTempFile::new().unwrap();
    fs::write(&pool, json!([block("docs/guides/new-image.md", "kind: NodePool"), block("README.md", "# policies.yaml")]).to_string())
        .unwrap();
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_noderotation")).env_clear().arg("check").arg(pool.path()).output().unwrap();
    let told = String::from_utf8(output.stdout).unwrap();
    assert!(told.starts_with("Ready to apply: ") && told.contains("apps: "), "{told}");
}

/// The guide's NodePool has a higher weight than the built-in one, so it gets the new Pods of all workloads. The limits of
/// `general-purpose` are in <https://docs.aws.amazon.com/eks/latest/userguide/set-builtin-node-pools.html>.
#[test]
fn the_auto_mode_nodepool_of_the_guide_allows_only_what_the_built_in_one_allows() {
    let pool = serde_json::from_value(block("docs/guides/new-image.md", "kind: NodePool")).unwrap();
    let labels = [
        ("kubernetes.io/arch", "amd64", "arm64"),
        ("kubernetes.io/os", "linux", "windows"),
        ("karpenter.sh/capacity-type", "on-demand", "spot"),
        ("eks.amazonaws.com/instance-category", "m", "t"),
        ("eks.amazonaws.com/instance-generation", "5", "4"),
    ];
    for (key, allowed, forbidden) in labels {
        let rules = noderotation_core::pods::template::Rules::of(&pool, key);
        assert!(rules.allow(&allowed.into()), "{key} must allow {allowed}");
        assert!(!rules.allow(&forbidden.into()), "{key} must not allow {forbidden}");
    }
}

/// README and the chart show the policy that `init` writes for a plain pool.
#[test]
fn the_recommended_policy_is_that_of_init() {
    let pool = tempfile::NamedTempFile::new().unwrap();
    fs::write(&pool, "{apiVersion: karpenter.sh/v1, kind: NodePool, metadata: {name: web}, spec: {template: {spec: {}}}}").unwrap();
    let mut init = std::process::Command::new(env!("CARGO_BIN_EXE_noderotation"));
    init.env_clear().args(["init", "--window", "daily 01:00-05:00 Europe/Berlin", "--nodes", "5", "-o", "json", "-f"]).arg(pool.path());
    let answer: Value = serde_json::from_slice(&init.output().unwrap().stdout).unwrap();
    assert_eq!(json!([block("README.md", "# policies.yaml")]), answer["policies"]);
    let manifest: Value = serde_yaml_ng::from_str(answer["changes"][0]["manifest"].as_str().unwrap()).unwrap();
    assert_eq!(block("README.md", "reasons: [Drifted]"), manifest);

    let policies = json!({"by-placeholder": answer["policies"][0]["spec"]});
    assert_eq!(block("docs/install.md", "# values.yaml")["policies"], policies);
    let values = fs::read_to_string("charts/noderotation/values.yaml").unwrap();
    let example = values.split_once("policies: {}\n").unwrap().1.split_once("\n\n").unwrap().0.replace('#', "");
    assert_eq!(serde_yaml_ng::from_str::<Value>(&example).unwrap(), policies);
}

/// A forecast from a fixed day is always the same.
const FORECAST: &str = "noderotation simulate --from 2026-12-01 --policy policies.yaml --picture forecast.svg";

#[test]
fn the_picture_in_the_readme_is_true() {
    assert!(fs::read_to_string("benches/README.md").unwrap().contains(FORECAST));
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("policies.yaml"), block("README.md", "# policies.yaml").to_string()).unwrap();
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_noderotation"));
    command.env_clear().current_dir(&folder).args(FORECAST.split_whitespace().skip(1)).output().unwrap();
    let picture = fs::read_to_string(folder.path().join("forecast.svg")).unwrap();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        fs::write("docs/forecast.svg", &picture).unwrap();
    }
    assert!(fs::read_to_string("docs/forecast.svg").unwrap() == picture, "`UPDATE_DOCS=1 cargo test --test docs` writes docs/forecast.svg");
}

/// The resource of each kustomization in docs/install.md.
const KUSTOMIZATIONS: [&str; 2] = ["kustomize/overlays/monitoring", "kustomize/base"];

#[test]
fn the_documented_installations_enable_rollouts() {
    assert_eq!(block("docs/install.md", "# values.yaml")["rollouts"]["enabled"], true);
    let application = &block("docs/guides/argo-cd.md", "kind: ApplicationSet")["spec"]["template"]["spec"];
    assert_eq!(application["sources"][0]["helm"]["valuesObject"]["rollouts"]["enabled"], true);
    for resource in KUSTOMIZATIONS {
        let components = block("docs/install.md", resource)["components"].to_string();
        assert!(components.contains("noderotation/kustomize/components/rollouts"), "{resource}: {components}");
    }
}

/// With the pull policy `IfNotPresent`, a tag that two builds share keeps the old program running.
#[test]
fn the_documented_images_are_tagged_with_the_commit() {
    for resource in KUSTOMIZATIONS {
        assert_eq!(block("docs/install.md", resource)["images"][0]["newTag"], "COMMIT", "{resource}");
    }
    assert_eq!(block("docs/install.md", "# values.yaml")["image"]["tag"], "COMMIT");
    let chart = &block("docs/guides/argo-cd.md", "kind: ApplicationSet")["spec"]["template"]["spec"]["sources"][0];
    assert_eq!(chart["helm"]["valuesObject"]["image"]["tag"], chart["targetRevision"]);
    for command in commands(Path::new(env!("CARGO_MANIFEST_DIR"))).iter().filter(|command| command.text.contains("YOUR/REPOSITORY")) {
        assert!(command.text.contains("/noderotation:$(git ") && command.text.contains("rev-parse HEAD)"), "{command:?}");
    }
}

#[test]
fn each_rule_has_a_row_with_words_that_the_program_prints_and_says_when_it_applies_and_ends() {
    let page = fs::read_to_string("docs/rules.md").unwrap();
    let (table, rules) = page.split_once("\n## ").unwrap();
    let mut source = String::new();
    let mut next = vec![Path::new("src").to_owned()];
    while let Some(path) = next.pop() {
        match fs::read_dir(&path) {
            Ok(entries) => next.extend(entries.map(|entry| entry.unwrap().path()).filter(|path| !path.to_string_lossy().contains("tests"))),
            Err(_) => source += &fs::read_to_string(path).unwrap_or_default(),
        }
    }
    let rows = Vec::from_iter(table.lines().filter(|line| line.starts_with('|') && line.contains("](#")));
    let mut quotes = rows.iter().flat_map(|row| row.split('"').skip(1).step_by(2));
    assert_eq!(quotes.find(|words| !source.contains(words)), None, "the program doesn't print these words");

    let sections = Vec::from_iter(rules.split("\n#").filter(|section| section.contains("- **When:**")));
    for section in &sections {
        let heading = anchor(&format!("#{}", section.lines().next().unwrap())).unwrap();
        assert!(rows.iter().any(|row| row.contains(&format!("](#{heading})"))), "the table lacks {heading}");
        assert!(section.contains("- **Effect:**") && section.contains("- **Ends"), "{heading} lacks its effect or its end");
    }
    assert_eq!(sections.len(), rows.len());
}
