//! NodePools as people keep them in Git, and clusters as `kubectl` prints them.

use std::{io::Write, process::Stdio};

use control_plane::{one_in, peak_memory};
use serde_json::{Value, json};

use crate::program::{Ended, POLICY, fed, noderotation};

const TEMPLATE_DRIFT: &str = "After a change of spec.template, Karpenter replaces every node of the NodePool, at any hour.";
const AUTO_MODE: &str = "nodeClassRef: {group: eks.amazonaws.com, kind: NodeClass, name: default}";

/// A NodePool whose template has these fields in line 5, and the policy.
fn pool(fields: &str) -> String {
    format!(
        "apiVersion: karpenter.sh/v1\nkind: NodePool\nmetadata: {{name: web}}\nspec:\n  template: {{spec: {{{fields}}}}}\n---\n{POLICY}"
    )
}

const CHECK: &str = "check --at 2026-12-01 -";

fn check(text: &str) -> Ended {
    fed(CHECK, text)
}

fn simulate(text: &str) -> Ended {
    fed("simulate --from 2026-12-01 --nodes 3 --days 12 -f -", text)
}

/// As `>` in PowerShell writes it.
pub fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn absent_and_null_fields_have_their_defaults() {
    let both = |fields: &str| [check, simulate].map(|command| command(&pool(fields)));
    check(&pool("")).exits(0).prints("Nodes expire after 30 days");
    assert_eq!(both(""), both("expireAfter: 720h"));
    assert_eq!(both("expireAfter: null, taints: ~, requirements: , nodeClassRef: null"), both(""));
    assert_eq!(both(AUTO_MODE), both(&format!("{AUTO_MODE}, expireAfter: 336h, terminationGracePeriod: 24h")));
}

#[test]
fn a_dropped_field_is_reported_with_its_place_and_the_value_that_counts() {
    let moved = pool("").replace("  template", "  disruption: {expireAfter: 336h}\n  template");
    for text in [moved.replace("sh/v1", "sh/v1beta1"), moved, pool("expiresAfter: 336h"), pool("expire_after: 336h")] {
        let words = "the API server drops this field, so 720h applies: write it as spec.template.spec.expireAfter. After a change";
        check(&text).exits(1).prints(words);
        simulate(&text).exits(0).prints(words);
    }
    check(&pool("").replace("kind: NodePool", "kind: Nodepool")).exits(0).prints("did you mean NodePool?");
    check(&pool("kubelet: {}")).exits(0).prints("warning: NodePool web: spec.template.spec.kubelet: {}: no such field");
}

#[test]
fn advice_warns_of_drift_and_stays_within_the_cap_of_auto_mode() {
    let over = check(&pool(&format!("{AUTO_MODE}, expireAfter: 490h")));
    over.exits(1).prints(&format!("= 514h, over the 504h that EKS Auto Mode allows: set expireAfter to 480h. {TEMPLATE_DRIFT}"));
    let until = |day| check(&format!("{}  blackouts: [{{timezone: UTC, from: 2026-12-19, to: {day}}}]\n", pool(AUTO_MODE)));
    until("2027-01-07").exits(0).prints("EKS Auto Mode limits expireAfter to 480h: shorten the blackout");
    until("2027-01-02").exits(0).prints(&format!("h avoids it. {TEMPLATE_DRIFT}"));
}

#[test]
fn a_wrong_duration_is_refused_with_the_right_form() {
    for (wrong, right) in [("30d", "write 720h"), ("1.5h", "write 1h30m"), ("336hr", "such as 336h"), ("${x}", "render the template first")]
    {
        let text = pool(&format!("expireAfter: {wrong:?}"));
        for words in ["-:5:34: ", right] {
            check(&text).exits(1).prints(words);
            simulate(&text).exits(2).logs(words);
        }
    }
}

#[test]
fn glued_and_pasted_documents_get_the_remedy() {
    check(&pool("").replace("---\n", ""))
        .exits(1)
        .prints("-:6:1: error: duplicate mapping key `apiVersion`: is a `---` missing before this line?");
    simulate(&pool("").replace("\n---", "---")).exits(2).logs("a `---` must be on its own line");
    check(&format!("```yaml\n{POLICY}```\n")).exits(1).prints("line 1: this is neither YAML nor JSON");
    check(&POLICY.replacen(' ', "\u{a0}", 1)).exits(1).prints("line 1: replace the non-breaking space");
}

#[test]
fn every_form_of_a_list_is_read() {
    let text = pool("terminationGracePeriod: 1h");
    let item: Value = serde_yaml_ng::from_str(text.split("---").next().unwrap()).unwrap();
    let bare = json!({"metadata": item["metadata"], "spec": item["spec"]});
    for list in [
        format!("[{item}]"),
        format!("- {item}"),
        format!("{{}}{item:#}\n{{\"items\": null}}"),
        format!("---\n{{\n  items: [{item},],\n  kind: \"List\",\n}}"),
        format!("items:\n- kind: List\n  items: [{item}]"),
        format!("apiVersion: karpenter.sh/v1\nitems: [{bare}]\nkind: NodePoolList"),
        format!(r#"{{"kind": "NodePoolList", "apiVersion": "karpenter.sh/v1", "items": [{bare}]}}"#),
    ] {
        assert_eq!(check(&format!("{list}\n---\n{POLICY}")), check(&text), "{list}");
    }
}

#[test]
fn text_of_a_file_begins_no_line_and_hides_nothing() {
    let forged = r#""x\n::stop-commands::y \e[8m""#;
    let blackout = format!("{POLICY}  blackouts: [{{timezone: UTC, from: 2026-12-02, to: 2026-12-03, reason: {forged}}}]\n");
    for text in
        [blackout, format!("{POLICY}  {forged}: 1\n"), pool(&format!("{forged}: 1")), POLICY.replace("nights", "'::stop-commands::y'")]
    {
        let both = [check(&text), simulate(&text)].map(|ended| ended.never_says("\n::").never_says("\u{1b}").to_string()).concat();
        assert!(both.contains("stop-commands"), "{both}");
    }
}

/// A list with 20 Pods on each node, as YAML and as JSON.
fn lists_of(nodes: usize) -> [String; 2] {
    let metadata = json!({"name": "NODE", "creationTimestamp": "2026-11-30T00:00:00Z", "labels": {"karpenter.sh/nodepool": "web"}});
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata});
    let container = json!({"name": "c", "env": vec![json!({"name": "V", "value": "v"}); 20], "resources": {"requests": {"cpu": 0.1}}});
    let metadata = json!({"name": "p", "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "NODE", "uid": "u"}]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"nodeName": "NODE", "containers": [container]}});
    let items = |item: fn(&Value) -> String| {
        let of_node = item(&node) + &item(&pod).repeat(20);
        String::from_iter((0..nodes).map(|number| of_node.replace("NODE", &format!("n{number}"))))
    };
    let yaml = items(|item| serde_yaml_ng::to_string(&[item]).unwrap());
    let json = items(|item| format!("{item},"));
    [format!("items:\n{yaml}kind: List\n"), format!("{{\"items\": [{json}{{}}], \"kind\": \"List\"}}\n")]
}

/// The peak memory of `simulate` for this input. It must say `expected`.
fn memory_for(input: &str, expected: &str) -> u64 {
    let mut child = noderotation("simulate --from 2026-12-01 --days 1 -f -").stdin(Stdio::piped()).spawn().unwrap();
    let memory = peak_memory(child.id());
    child.stdin.as_mut().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(said.contains(expected), "{said}");
    memory.join().unwrap()
}

/// The memory of the program itself, which is mostly its code in a debug build.
const PROGRAM_BYTES: u64 = 60_000_000;

/// A syntax error in the last line ends the program when it has read the list.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux tells the memory of a process in /proc")]
fn a_large_cluster_is_read_from_a_pipe_in_little_memory() {
    let nodes = 5000 / one_in(40);
    for list in lists_of(nodes) {
        let input = list + "---\n}";
        let bytes = memory_for(&input, &format!("error: -:{}:", input.lines().count()));
        // 150 MB for 5,000 nodes, as `docs/commands.md` states.
        assert!(bytes < PROGRAM_BYTES + 18_000 * nodes as u64, "{bytes} bytes for {input:.20}");
    }
}

/// The simulated cluster keeps each Pod as an object, beside the input and the facts of a pass.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux tells the memory of a process in /proc")]
fn the_memory_of_a_forecast_is_proportional_to_the_cluster() {
    let nodes = 5000 / one_in(40);
    for list in lists_of(nodes) {
        let bytes = memory_for(&list, &format!("{nodes} nodes"));
        // 380 MB for 5,000 nodes. `docs/commands.md` states about 350 MB.
        assert!(bytes < PROGRAM_BYTES + 64_000 * nodes as u64, "{bytes} bytes for {list:.20}");
    }
}

/// The same policy with carriage returns, a byte order mark, aliases, as JSON, in a `List`, and among empty
/// documents.
#[test]
fn other_forms_of_the_same_yaml_give_the_same_policy() {
    let plain = check(POLICY).exits(0);
    let aliased = POLICY.replace("[{", "[&w {").replace("}]", "}, *w]");
    let listed = format!("apiVersion: v1\nkind: List\nitems:\n- {}", POLICY.trim().replace('\n', "\n  "));
    let json = serde_json::to_string(&serde_yaml_ng::from_str::<Value>(POLICY).unwrap()).unwrap();
    let tabbed = json.replace(",\"", ",\n\t\"");
    let variants = [
        POLICY.replace('\n', "\r\n"),
        format!("\u{feff}{POLICY}"),
        aliased,
        listed,
        json,
        tabbed,
        format!("---\n# none\n---\n{POLICY}---\n...\n"),
    ];
    for variant in variants {
        assert_eq!(check(&variant), plain, "{variant}");
    }
}

/// YAML that means something else than it seems to. `check` refuses it quickly and names the place. It never
/// guesses.
#[test]
fn ambiguous_yaml_is_refused_with_its_place() {
    let levels = (1..10).map(|level| format!("l{level}: &l{level} [{}]\n", format!("*l{},", level - 1).repeat(10)));
    let bomb = format!("l0: &l0 x\n{}", String::from_iter(levels));
    for (broken, told) in [
        (POLICY.replace(" {name: nights}", "\n\tname: nights"), "-:4:2: error: tabs disallowed"),
        (POLICY.replace("nights", "a, name: b"), "-:3:21: error: duplicate mapping key `name`: remove one of the two"),
        (POLICY.replace("nights", "no"), "metadata.name: false"),
        (POLICY.replace("\"01:00\"", "\u{201c}01:00\u{201d}"), "spec.maintenanceWindows[0].start"),
        (POLICY.replace(" UTC", "\u{a0}UTC"), "spec.maintenanceWindows[0].timezone: missing"),
        (POLICY.replace("nights", "{{ .Values.name }}"), "-:3:19: error: a key must be a string: if this is a template, render it first"),
        (POLICY.replace("nodePoolSelector: {}", "nodePoolSelector:"), "spec.nodePoolSelector"),
        (format!("a: {}", "[".repeat(20_000)), "recursion limit exceeded"),
        ("[".repeat(100_000), "recursion limit exceeded"),
        ("- ".repeat(130), "recursion limit exceeded"),
        (bomb, "too large or too complex"),
    ] {
        check(&broken).exits(1).prints(told);
    }
    assert_eq!(fed(CHECK, utf16(POLICY)), check(POLICY));
    fed(CHECK, &utf16(POLICY)[2..]).exits(1).prints("[InvalidYaml]");
}

#[test]
fn without_pods_no_outages_are_counted() {
    let page = tempfile::NamedTempFile::new().unwrap();
    for command in ["simulate", "init --window 'daily 01:00-05:00'"] {
        fed(&format!("{command} --from 2026-12-01 --nodes 3 -f - --html {}", page.path().display()), pool(""))
            .exits(0)
            .never_says("Outages inside");
        let page = std::fs::read_to_string(&page).unwrap();
        assert!(page.contains("Your workloads and PDBs were not used") && page.contains("kubectl get"), "{command}");
        assert!(!page.contains("No outages"), "{command}");
    }
}

#[test]
fn limits_without_room_stop_rotations() {
    let full = pool("").replacen("spec:\n", "status: {resources: {cpu: 8, nodes: 1}}\nspec:\n  limits: {cpu: 8}\n", 1);
    check(&full).prints("so no rotation starts");
}

#[test]
fn what_the_api_server_rejects_is_not_ready_to_apply() {
    let with = |fields: &str| check(&pool("").replace("  template", &format!("  disruption: {{{fields}}}\n  template")));
    with("consolidateAfter: 0s, consolidationPolicy: WhenUnderutilized").exits(1).prints("such as WhenEmptyOrUnderutilized");
    with("consolidateAfter: 1d").exits(1).prints("spec.disruption.consolidateAfter: \"1d\": must be Never, or whole hours");
    check(&pool("nodeClassRef: {group: karpenter.k8s.aws, name: default}")).exits(1).prints("nodeClassRef.kind");
    for span in ["0s", "Never", "1h30m"] {
        with(&format!("consolidateAfter: {span}, consolidationPolicy: Balanced")).exits(0);
    }
}
