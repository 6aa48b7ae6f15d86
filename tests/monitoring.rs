//! Files that are shipped beside the program, checked without a cluster: alerts, dashboard, manifests, policies.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may panic anywhere")]

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use noderotation::{cli::setup::DEFAULT_PLACEHOLDER_IMAGE, report::metrics::METRICS};
use noderotation_core::rotation::report::problems;
use serde_json::{Value, json};

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// All documents of a YAML file.
fn documents(path: &str) -> Vec<Value> {
    use serde::Deserialize;
    serde_yaml_ng::Deserializer::from_str(&read(path)).map(|document| Value::deserialize(document).unwrap()).collect()
}

const RULES: &str = "kustomize/overlays/monitoring/rules.yaml";
const PROMETHEUS_RULE: &str = "kustomize/overlays/monitoring/prometheusrule.yaml";
const DASHBOARD: &str = "kustomize/overlays/monitoring/dashboard.json";

fn alerts() -> Vec<Value> {
    documents(RULES)[0]["groups"][0]["rules"].as_array().unwrap().clone()
}

#[test]
fn the_operators_rules_are_the_plain_ones() {
    let plain = read(RULES);
    let rules = &plain[plain.find("groups:").unwrap()..];
    let indented: String = rules.lines().map(|line| if line.is_empty() { "\n".into() } else { format!("  {line}\n") }).collect();
    let object = read(PROMETHEUS_RULE);
    let head = &object[..object.find("\nspec:\n").unwrap() + "\nspec:\n".len()];
    let wanted = format!("{head}{indented}");
    if std::env::var_os("UPDATE_RULES").is_some() {
        fs::write(PROMETHEUS_RULE, wanted).unwrap();
        return;
    }
    assert!(object == wanted, "{PROMETHEUS_RULE} differs from {RULES}; UPDATE_RULES=1 cargo test --test monitoring writes it anew");
    assert_eq!(documents(PROMETHEUS_RULE)[0]["spec"]["groups"], documents(RULES)[0]["groups"]);
}

#[test]
fn every_alert_says_how_bad_what_and_what_to_do() {
    for alert in alerts() {
        let name = alert["alert"].as_str().unwrap();
        let severity = alert["labels"]["severity"].as_str();
        assert!(matches!(severity, Some("critical" | "warning")), "{name}: {severity:?}");
        for field in ["summary", "description"] {
            assert!(alert["annotations"][field].as_str().is_some_and(|text| text.len() > 20), "{name}: {field}");
        }
        assert_eq!(alert["annotations"]["runbook_url"], format!("docs/runbook.md#{}", name.to_lowercase()));
        assert!(read("docs/runbook.md").contains(&format!("\n### {name}\n")), "docs/runbook.md lacks {name}");
    }
}

#[test]
fn each_reason_of_status_has_exactly_one_alert() {
    let (page, alerts) = (read("docs/monitoring.md"), alerts());
    let rule = |name: &str| alerts.iter().find(|alert| alert["alert"] == name).unwrap_or_else(|| panic!("there is no alert {name}"));
    let for_the_rest = rule("NoderotationActionNeeded");
    let mut documented = BTreeMap::new();
    for row in page.lines().skip_while(|line| !line.starts_with("| Reasons")).skip(2).take_while(|line| line.starts_with('|')) {
        let cells = Vec::from_iter(row.split('|').map(str::trim));
        for reason in cells[1].split('`').skip(1).step_by(2) {
            assert_eq!(documented.insert(reason, cells[2].to_owned()), None, "{reason} is in two rows");
        }
    }
    let reasons = Vec::from_iter(problems::Kind::ALL.iter().filter(|kind| kind.needs_action()).map(|kind| kind.name()));
    for reason in &reasons {
        documented.entry(reason).or_insert(format!("Noderotation{reason}"));
    }
    for (reason, alert) in &documented {
        assert_eq!(for_the_rest["expr"].to_string().contains(reason), rule(alert) == for_the_rest, "{reason}");
        assert_eq!(problems::Kind::named(reason).unwrap().alert().unwrap(), *alert);
    }
    assert_eq!(documented.len(), reasons.len());
}

#[test]
fn copies_of_manifests_are_true() {
    let [component, overlay] = ["components", "overlays"].map(|kind| read(&format!("kustomize/{kind}/eks-auto-mode/placement.yaml")));
    assert_eq!(component, overlay);
}

/// With `postBuild`, Flux substitutes each `${name}` in a manifest, and rejects one that is unset.
#[test]
fn the_dashboard_has_no_variable_that_flux_would_substitute() {
    let dashboard = read(DASHBOARD);
    assert_eq!(dashboard.lines().find(|line| line.contains("${")), None);
}

/// Flux drops symbolic links.
#[test]
fn the_chart_has_true_copies_of_the_manifests_that_it_reads() {
    let templates: String =
        fs::read_dir("charts/noderotation/templates").unwrap().map(|entry| fs::read_to_string(entry.unwrap().path()).unwrap()).collect();
    let quoted = templates.split('"').map(|text| text.trim_start_matches("manifests/"));
    let named = quoted.filter(|text| text.starts_with("kustomize/") || text.starts_with("cronjob/"));
    let copies = named.map(|path| (path, format!("charts/noderotation/manifests/{path}")));
    const CRD: &str = "crds/noderotation.io_rotationpolicies.yaml";
    for (original, copy) in copies.chain([(CRD, format!("charts/noderotation/{CRD}"))]) {
        if std::env::var_os("UPDATE_CHART").is_some() {
            fs::create_dir_all(Path::new(&copy).parent().unwrap()).unwrap();
            fs::copy(original, &copy).unwrap();
        }
        assert_eq!(fs::canonicalize(&copy).ok(), Some(fs::canonicalize(".").unwrap().join(&copy)), "{copy} must be a file");
        assert!(read(&copy) == read(original), "{copy} differs; UPDATE_CHART=1 cargo test --test monitoring writes it anew");
    }
}

/// Every expression of alerts or of a dashboard, with the name of its alert or panel.
fn expressions<'a>(value: &'a Value, place: &'a str) -> Vec<(&'a str, &'a str)> {
    let place = value["title"].as_str().or(value["alert"].as_str()).unwrap_or(place);
    let inner = value.as_array().into_iter().flatten().chain(value.as_object().into_iter().flat_map(|fields| fields.values()));
    inner.flat_map(|inner| expressions(inner, place)).chain(value["expr"].as_str().map(|text| (place, text))).collect()
}

#[test]
fn every_series_that_is_asked_for_is_one_of_ours() {
    let names: BTreeSet<&str> = METRICS.iter().map(|metric| metric.name).collect();
    let mut asked = BTreeSet::new();
    for (place, expression) in expressions(&[alerts().into(), read(DASHBOARD).parse::<Value>().unwrap()].into(), "") {
        for word in expression.split(|letter: char| !letter.is_alphanumeric() && letter != '_') {
            let family = ["_bucket", "_sum", "_count"].iter().find_map(|suffix| word.strip_suffix(suffix));
            let family = family.filter(|family| names.contains(family)).unwrap_or(word);
            if word.starts_with("noderotation_") {
                assert!(names.contains(family), "{place}: there is no {word}");
                asked.insert(family.to_owned());
            }
        }
    }
    let unused: Vec<&str> = names.iter().copied().filter(|name| !asked.contains(*name)).collect();
    // Alerts and dashboard show the last success; the end of a failed pass says little.
    assert_eq!(unused, ["noderotation_pass_timestamp_seconds"], "neither an alert nor the dashboard shows them");
}

/// The panels of a dashboard, also those in collapsed rows.
fn panels(dashboard: &Value) -> impl Iterator<Item = &Value> {
    dashboard["panels"].as_array().unwrap().iter().flat_map(|panel| panel["panels"].as_array().into_iter().flatten().chain([panel]))
}

/// A point of a week's graph stands for 10 to 30 passes.
#[test]
fn no_graph_shows_a_plain_gauge() {
    let dashboard: Value = read(DASHBOARD).parse().unwrap();
    let graphs = panels(&dashboard).filter(|panel| panel["type"] == "timeseries" || panel["type"] == "state-timeline");
    let mut queries = graphs.flat_map(|panel| panel["targets"].as_array().unwrap()).map(|target| target["expr"].as_str().unwrap());
    assert_eq!(queries.find(|query| !query.contains([' ', '['])), None);
}

/// Grafana merges values that are between the same thresholds.
#[test]
fn timelines_draw_0_and_1_differently() {
    let dashboard: Value = read(DASHBOARD).parse().unwrap();
    let timelines = panels(&dashboard).filter(|panel| panel["type"] == "state-timeline");
    assert_eq!(Vec::from_iter(timelines.map(|panel| &panel["fieldConfig"]["defaults"]["thresholds"]["steps"][1]["value"])), [1; 3]);
}

#[test]
fn each_alert_has_its_panel_and_each_panel_knows_the_cluster() {
    let dashboard: Value = read(DASHBOARD).parse().unwrap();
    let words = |text: &'_ str| Vec::from_iter(text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').map(str::to_owned));
    let targets = panels(&dashboard).flat_map(|panel| panel["targets"].as_array().into_iter().flatten());
    let mut shown = BTreeSet::new();
    for target in targets {
        let [query, legend] = ["expr", "legendFormat"].map(|field| target[field].as_str().unwrap());
        assert_eq!(query.matches("noderotation_").count(), query.matches("cluster=~\"$cluster\"").count(), "{query}");
        assert!(legend.contains("{{cluster}}"), "{query}: {legend}");
        shown.extend(words(query));
    }
    for (alert, query) in expressions(&alerts().into(), "") {
        let missing = words(query).into_iter().find(|word| word.starts_with("noderotation_") && !shown.contains(word));
        assert_eq!(missing, None, "no panel shows this metric of {alert}");
    }
}

/// If these labels differ, passes can't push.
#[test]
fn the_network_policy_admits_passes_to_the_pushgateway() {
    let policy = documents("kustomize/overlays/pushgateway/networkpolicy.yaml").remove(0);
    let gateway = &documents("kustomize/overlays/pushgateway/pushgateway.yaml")[0]["spec"]["template"];
    let pass = &documents("cronjob/cronjob.yaml")[0]["spec"]["jobTemplate"]["spec"]["template"];
    let selects = |selector: &Value, pod: &Value| {
        selector["matchLabels"].as_object().unwrap().iter().all(|(key, value)| pod["metadata"]["labels"][key] == *value)
    };
    assert!(selects(&policy["spec"]["podSelector"], gateway));
    let rule = &policy["spec"]["ingress"][0];
    assert!(selects(&rule["from"][0]["podSelector"], pass));
    assert_eq!(rule["ports"][0]["port"], gateway["spec"]["containers"][0]["ports"][0]["name"]);
}

/// A tenant can give its Pods any label.
#[test]
fn the_network_policy_admits_no_other_namespace_than_monitoring() {
    let policy = documents("kustomize/overlays/pushgateway/networkpolicy.yaml").remove(0);
    let peers = policy["spec"]["ingress"].as_array().unwrap().iter().flat_map(|rule| rule["from"].as_array().unwrap());
    let monitoring = json!({"matchExpressions": [{"key": "kubernetes.io/metadata.name", "operator": "In", "values": ["monitoring"]}]});
    let prometheus = json!({"matchLabels": {"app.kubernetes.io/name": "prometheus"}});
    let from_elsewhere = Vec::from_iter(peers.filter(|peer| peer.get("namespaceSelector").is_some() || peer.get("ipBlock").is_some()));
    assert_eq!(from_elsewhere, [&json!({"namespaceSelector": monitoring, "podSelector": prometheus})]);
}

#[test]
fn the_image_has_the_version_of_the_program() {
    let image = &documents("cronjob/cronjob.yaml")[0]["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"][0]["image"];
    assert_eq!(image, &format!("noderotation:{}", env!("CARGO_PKG_VERSION")));
    let chart = &documents("charts/noderotation/Chart.yaml")[0];
    assert_eq!([&chart["version"], &chart["appVersion"]], [env!("CARGO_PKG_VERSION"); 2]);
    assert!(read("Dockerfile").contains(concat!("/rust:", env!("CARGO_PKG_RUST_VERSION"))));
}

/// Turns a schema of a CRD into JSON Schema. Helm and editors then refuse unknown fields, too.
fn to_json_schema(schema: &mut Value) {
    let Some(fields) = schema.as_object_mut() else { return };
    if fields.remove("x-kubernetes-int-or-string").is_some() {
        fields.insert("type".into(), json!(["integer", "string"]));
    }
    fields.retain(|key, _| key != "format" && !key.starts_with("x-kubernetes-"));
    if let Some(Value::Object(properties)) = fields.get_mut("properties") {
        properties.values_mut().for_each(to_json_schema);
        fields.insert("additionalProperties".into(), false.into());
    }
    for key in ["items", "additionalProperties"] {
        fields.get_mut(key).into_iter().for_each(to_json_schema);
    }
}

/// In values, `null` means unset: a second file of values may remove any field of the first.
fn allow_null(schema: &mut Value) {
    let Some(fields) = schema.as_object_mut() else { return };
    for (key, value) in fields {
        match (key.as_str(), value) {
            ("type", value @ Value::String(_)) => *value = json!([value, "null"]),
            ("type", Value::Array(types)) if !types.contains(&json!("null")) => types.push("null".into()),
            ("enum", Value::Array(values)) if !values.contains(&Value::Null) => values.push(Value::Null),
            ("properties" | "definitions", Value::Object(inner)) => inner.values_mut().for_each(allow_null),
            ("additionalProperties", inner) => allow_null(inner),
            _ => {}
        }
    }
}

#[test]
fn the_chart_has_the_schema_of_the_crd() {
    const SCHEMA: &str = "charts/noderotation/values.schema.json";
    let crd: Value = serde_yaml_ng::from_str(noderotation::CRD).unwrap();
    let mut wanted: Value = read(SCHEMA).parse().unwrap();
    let policy = &mut wanted["definitions"]["policy"];
    *policy = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"].clone();
    to_json_schema(policy);
    allow_null(&mut wanted);
    let wanted = format!("{wanted:#}\n");
    if std::env::var_os("UPDATE_CRD").is_some() {
        return fs::write(SCHEMA, wanted).unwrap();
    }
    assert!(read(SCHEMA) == wanted, "{SCHEMA} differs from the CRD; UPDATE_CRD=1 cargo test --test monitoring writes it anew");
}

#[test]
fn actions_are_pinned_by_commit_and_images_by_digest() {
    let pinned = |name: &str, by: &str, length: usize| {
        let digits = name.split_once(by).map_or("", |(_, after)| after.split(' ').next().unwrap());
        assert!(digits.len() == length && digits.chars().all(|digit| digit.is_ascii_hexdigit()), "{name}");
    };
    for entry in [".github/workflows", ".github/actions/make"].into_iter().flat_map(|folder| fs::read_dir(folder).unwrap()) {
        let text = fs::read_to_string(entry.unwrap().path()).unwrap();
        let actions = text.lines().filter_map(|line| line.split_once("uses: ")).map(|(_, action)| action);
        actions.filter(|action| !action.starts_with("./")).for_each(|action| pinned(action, "@", 40));
    }
    let gateway = &documents("kustomize/overlays/pushgateway/pushgateway.yaml")[0]["spec"]["template"]["spec"]["containers"][0]["image"];
    for image in [gateway.as_str().unwrap(), DEFAULT_PLACEHOLDER_IMAGE] {
        pinned(image, "@sha256:", 64);
    }
    assert!(read("kustomize/components/image-mirror/kustomization.yaml").contains(&format!("{DEFAULT_PLACEHOLDER_IMAGE:?}")));
}

#[test]
fn every_policy_to_copy_is_valid() {
    for entry in fs::read_dir("kustomize/policies").unwrap() {
        let path = entry.unwrap().path().display().to_string();
        let policy = &documents(&path)[0];
        assert_eq!(policy["spec"]["surge"]["readyTimeout"], "20m", "{path}: Karpenter gives a registration 15 minutes");
        assert_eq!(noderotation_core::policy::read::policy(policy).problems, [], "{path}");
        assert!(read("docs/install.md").contains(&path), "docs/install.md lacks {path}");
    }
}

/// One right: where, group, resource (with the name it is restricted to), verb.
type Right = (String, String, String, String);

fn granted() -> BTreeSet<Right> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let list = |value: &Value| value.as_array().map(|items| items.iter().map(text).collect::<Vec<_>>()).unwrap_or_default();
    let mut rights = BTreeSet::new();
    for role in documents("kustomize/without-cronjob/rbac.yaml").iter().filter(|object| object["rules"].is_array()) {
        let place = role["metadata"]["namespace"].as_str().unwrap_or("cluster");
        for rule in role["rules"].as_array().unwrap() {
            for group in list(&rule["apiGroups"]) {
                let group = if group.is_empty() { "core".into() } else { group };
                for resource in list(&rule["resources"]) {
                    let names = list(&rule["resourceNames"]);
                    let resource = names.first().map_or(resource.clone(), |name| format!("{resource}/{name}"));
                    rights.extend(list(&rule["verbs"]).into_iter().map(|verb| (place.into(), group.clone(), resource.clone(), verb)));
                }
            }
        }
    }
    rights
}

#[test]
fn security_md_explains_every_permission() {
    let page = read("docs/security.md");
    let explained: BTreeSet<Right> = page
        .lines()
        .skip_while(|line| !line.starts_with("| In | Resource"))
        .skip(2)
        .take_while(|line| line.starts_with('|'))
        .flat_map(|line| {
            let cells: Vec<&str> = line.trim_matches('|').split('|').map(|cell| cell.trim().trim_matches('`')).collect();
            assert!(cells.len() == 4 && !cells[3].is_empty(), "{line}");
            let (resource, name) = cells[1].split_once('/').map_or((cells[1], String::new()), |(kind, name)| (kind, format!("/{name}")));
            let (resource, group) = resource.split_once('.').unwrap_or((resource, "core"));
            cells[2].split(", ").map(|verb| (cells[0].into(), group.into(), format!("{resource}{name}"), verb.into())).collect::<Vec<_>>()
        })
        .collect();
    assert_eq!(explained, granted(), "docs/security.md (left), kustomize/without-cronjob/rbac.yaml (right)");
}

#[test]
fn commands_name_files_that_are_there() {
    let mut missing = Vec::new();
    for page in ["README.md", "docs/install.md", "docs/uninstall.md", "docs/runbook.md"] {
        for line in read(page).lines().filter(|line| line.trim_start().starts_with("kubectl") || line.starts_with("sed")) {
            let files = line.split_whitespace().filter(|word| word.starts_with("kustomize/") && !word.contains('*'));
            missing.extend(files.filter(|file| !Path::new(file).exists()).map(|file| format!("{page}: {file}")));
        }
    }
    assert_eq!(missing, Vec::<String>::new());
}
