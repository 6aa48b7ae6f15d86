//! Renders the chart, and compares it with kustomize. `helm.rs` installs it.

use std::{collections::BTreeMap, fs, process::Command};

use super::{
    blocks,
    cronjob::pushgateway,
    kustomizations::{COMPONENTS, composed, over, without_karpenter},
    root,
};
use crate::{deploy_tools::installed, passes::NAMESPACE, policy::With, shell::Pass};
use control_plane::one_in;
use noderotation::cli::setup::DEFAULT_PLACEHOLDER_IMAGE;
use serde::Deserialize;
use serde_json::{Value, json};

/// Objects by their kind, namespace and name.
type Objects = BTreeMap<String, Value>;

/// Kustomize has a Namespace in the place of the first, and no step before an uninstall.
const ONLY_IN_THE_CHART: [&str; 2] = ["noderotation-pod-security", "noderotation-uninstall"];
const HELMS_LABELS: [&str; 3] = ["app.kubernetes.io/instance", "app.kubernetes.io/managed-by", "helm.sh/chart"];

#[tokio::test(flavor = "multi_thread")]
async fn the_chart_has_the_objects_of_kustomize_and_refuses_wrong_values() {
    let plane = without_karpenter().await.plane;
    let pairs = [
        (over("base"), json!({})),
        (composed(&COMPONENTS), as_all_components()),
        (over("overlays/monitoring"), json!({"pushgateway": {"enabled": true}, "monitoring": {"enabled": true}})),
    ];
    for version in ["helm4", "helm3"].into_iter().step_by(one_in(2)) {
        for (folder, values) in &pairs {
            let expected = plane.run_kubectl(&["kustomize", folder.path().to_str().unwrap()], "").await.unwrap();
            let rendered = helm(version, "template --include-crds", values).succeeded().stdout;
            assert_same(&comparable(&rendered), &comparable(&expected));
        }
        helm(version, "lint --strict", &documented_values()).succeeded();
        for (values, words) in wrong_values() {
            let refused = helm(version, "template", &values);
            assert!(refused.code == Some(1) && refused.log.contains(words), "{values}: {}", refused.log);
        }
        each_value_reaches_the_pods(version);
        null_means_unset(version);
        extra_env_replaces_ours(version);
    }
}

/// The settings of `kustomize/components/README.md`.
fn as_all_components() -> Value {
    let mirrored = |image: &str| format!("registry.example.com/mirror/{}", image.split_once('/').unwrap().1);
    let gateway = fs::read_to_string(root().join("kustomize/overlays/pushgateway/pushgateway.yaml")).unwrap();
    let gateway = gateway.lines().find_map(|line| line.trim().strip_prefix("image: ")).unwrap();
    json!({
        "image": {"repository": "registry.example.com/mirror/noderotation"},
        "placeholder": {"image": mirrored(DEFAULT_PLACEHOLDER_IMAGE)},
        "imagePullSecrets": [{"name": "mirror"}],
        "cadence": "2m",
        "cluster": "blue",
        "maxInFlight": 2,
        "prometheus": {"url": "http://prometheus.monitoring:9090"},
        "webhook": {"enabled": true},
        "people": {"enabled": true},
        "rollouts": {"enabled": true},
        "drains": {"enabled": true},
        "eksAutoMode": true,
        "pushgateway": {"enabled": true, "image": mirrored(gateway), "networkPolicy": {"monitoringNamespace": "monitoring"}},
        "monitoring": {"enabled": true, "runbookUrl": "https://git.example.com/noderotation/docs"},
    })
}

/// The shipped policies, and the values of the guide for Argo CD.
fn documented_values() -> Value {
    let set: Value = serde_yaml_ng::from_str(&blocks(&root().join("docs/guides/argo-cd.md"), "yaml")[0]).unwrap();
    let mut values = set.pointer("/spec/template/spec/sources/0/helm/valuesObject").unwrap().clone();
    for entry in fs::read_dir(root().join("kustomize/policies")).unwrap() {
        let path = entry.unwrap().path();
        let policy: Value = serde_yaml_ng::from_str(&fs::read_to_string(&path).unwrap()).unwrap();
        values["policies"][path.file_stem().unwrap().to_str().unwrap()] = policy["spec"].clone();
    }
    values
}

/// Each with the name that its error must have.
fn wrong_values() -> [(Value, &'static str); 8] {
    let policy = |path, value: &str| json!({"policies": {"web": crate::policy::policy("web").with(path, value)["spec"]}});
    [
        (json!({"rollout": {"enabled": true}}), "'rollout'"),
        (json!({"cadence": "90s"}), "/cadence"),
        (json!({"serviceAccount": {"name": "default"}}), "/serviceAccount/name"),
        (json!({"monitoring": {"enabled": true}}), "pushgateway.enabled"),
        (json!({"pushgateway": {"enabled": true, "url": "http://gateway"}}), "pushgateway.url"),
        (policy("surge.readyTimeout", "1,5h"), "/policies/web/surge/readyTimeout"),
        (policy("maxage", "21d"), "'maxage'"),
        (policy("pauseWhile", "up == 0"), "policies.web.pauseWhile needs prometheus.url"),
    ]
}

/// The values for which kustomize has no setting.
fn each_value_reaches_the_pods(version: &str) {
    let placement = json!({"nodeSelector": {"a": "b"}, "tolerations": [{"key": "a"}], "affinity": {"podAffinity": {}}});
    let mut values = json!({
        "image": {"tag": "edge", "digest": format!("sha256:{:064}", 0), "pullPolicy": "Always"},
        "serviceAccount": {"name": "rotator", "annotations": {"of": "account"}},
        "additionalLabels": {"of": "all"}, "cronJob": {"annotations": {"of": "cronjob"}},
        "podLabels": {"of": "label"}, "podAnnotations": {"of": "annotation"}, "priorityClassName": "high",
        "extraEnv": [{"name": "EXTRA"}], "extraVolumes": [{"name": "volume"}], "extraVolumeMounts": [{"name": "mount"}],
        "resources": {"limits": {"memory": "1Gi"}}, "pushgateway": placement,
    });
    json_patch::merge(&mut values, &placement);
    values["pushgateway"]["enabled"] = true.into();
    let objects = objects(&helm(version, "template", &values).succeeded().stdout);
    for (name, object) in &objects {
        assert_eq!(object["metadata"]["labels"]["of"], "all", "{name}");
    }
    let all = json!(objects).to_string();
    let once = ["noderotation:edge\"", "\"Always\"", "\"account\"", "\"of\":\"cronjob\"", "\"label\"", "\"annotation\"", "\"high\""];
    for part in
        once.into_iter().chain(["\"EXTRA\"", "\"volume\"", "\"mount\"", "\"1Gi\"", "podAntiAffinity", "\"key\":\"noderotation.io/due\""])
    {
        assert_eq!(all.matches(part).count(), 1, "{part} in {all}");
    }
    for part in ["\"a\":\"b\"", "[{\"key\":\"a\"}", "\"affinity\":{\"podAffinity\":{}"] {
        assert_eq!(all.matches(part).count(), 2, "{part} in {all}");
    }
    assert_eq!(all.matches("'system:serviceaccount:node-rotation-system:rotator'").count(), all.matches("is-a-pass").count());
}

/// Tries `null` for each value.
fn null_means_unset(version: &str) {
    let defaults: Value = serde_yaml_ng::from_str(&fs::read_to_string(root().join("charts/noderotation/values.yaml")).unwrap()).unwrap();
    let rendered = |values: &Value| objects(&helm(version, "template", values).succeeded().stdout);
    for depth in 1..=3 {
        let mut values = nulls(&defaults, depth);
        // Without its limits, a container has none.
        values["resources"] = Value::Null;
        assert!(rendered(&values) == rendered(&json!({})), "{values}");
        values["pushgateway"]["resources"] = Value::Null;
        let parts = json!({"pushgateway": {"enabled": true}, "monitoring": {"enabled": true}, "people": {"enabled": true}});
        json_patch::merge(&mut values, &parts);
        assert!(rendered(&values) == rendered(&parts), "{values}");
    }
    let policy = crate::policy::policy("web")["spec"].clone();
    let mut values = json!({"policies": {"web": policy, "dropped": null}});
    values["policies"]["web"]["maxAge"] = Value::Null;
    assert!(rendered(&values) == rendered(&json!({"policies": {"web": policy}})));
}

/// The values with `null` for all at this depth.
fn nulls(values: &Value, depth: usize) -> Value {
    let fields = values.as_object().filter(|_| depth > 0);
    fields.map_or(Value::Null, |fields| fields.iter().map(|(key, value)| (key.clone(), nulls(value, depth - 1))).collect())
}

/// Server-side apply refuses two variables of one name.
fn extra_env_replaces_ours(version: &str) {
    let policy = crate::policy::policy("web").with("pauseWhile", "up == 0");
    let variables =
        ["LOG_FORMAT", "MAX_IN_FLIGHT", "PROMETHEUS"].map(|name| json!({"name": format!("NODEROTATION_{name}"), "value": "mine"}));
    let values = json!({"maxInFlight": 2, "extraEnv": variables, "policies": {"web": policy["spec"]}});
    let all = json!(objects(&helm(version, "template", &values).succeeded().stdout)).to_string();
    for variable in variables {
        assert!(all.contains(&variable.to_string()) && all.matches(&variable["name"].to_string()).count() == 1, "{variable} in {all}");
    }
}

fn helm(version: &str, words: &str, values: &Value) -> Pass {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, values.to_string()).unwrap();
    let mut helm = Command::new(installed(version).join("bin/helm"));
    helm.args(words.split(' ')).arg(root().join("charts/noderotation")).args(["--namespace", NAMESPACE, "--values"]).arg(file.path());
    Pass::of(helm.output().unwrap())
}

fn objects(yaml: &str) -> Objects {
    let all = serde_yaml_ng::Deserializer::from_str(yaml).map(|document| Value::deserialize(document).unwrap());
    let named = |object: Value| (format!("{} {} {}", object["kind"], object["metadata"]["namespace"], object["metadata"]["name"]), object);
    all.filter(Value::is_object).map(named).collect()
}

/// Without the differences that change nothing.
fn comparable(yaml: &str) -> Objects {
    let mut objects = objects(&yaml.replace("minimum: 1.0", "minimum: 1"));
    objects.retain(|name, object| object["kind"] != "Namespace" && !ONLY_IN_THE_CHART.iter().any(|own| name.contains(own)));
    for object in objects.values_mut() {
        let labels = &mut object["metadata"]["labels"];
        labels["app.kubernetes.io/name"] = labels.get("app.kubernetes.io/name").cloned().unwrap_or("noderotation".into());
        labels.as_object_mut().unwrap().retain(|key, _| !HELMS_LABELS.contains(&key.as_str()));
        let Some(pod) = object.pointer_mut("/spec/jobTemplate/spec/template/spec") else { continue };
        resolve_pushgateway(pod["containers"][0]["env"].as_array_mut().unwrap());
        for list in ["/volumes", "/containers/0/volumeMounts", "/containers/0/env"] {
            pod.pointer_mut(list).unwrap().as_array_mut().unwrap().sort_by_key(|entry| entry["name"].to_string());
        }
    }
    objects
}

/// Kustomize needs two more variables for that address.
fn resolve_pushgateway(variables: &mut Vec<Value>) {
    let values = variables.iter().map(|variable| (variable["name"].as_str().unwrap(), variable["value"].as_str().unwrap_or(NAMESPACE)));
    let Some(address) = pushgateway(&values.collect()) else { return };
    variables.retain(|variable| !variable["name"].as_str().unwrap().contains("PUSHGATEWAY"));
    variables.push(json!({"name": "NODEROTATION_PUSHGATEWAY", "value": address}));
}

fn assert_same(rendered: &Objects, expected: &Objects) {
    assert_eq!(Vec::from_iter(rendered.keys()), Vec::from_iter(expected.keys()));
    for (name, object) in expected {
        assert!(rendered[name] == *object, "{name} of the chart is {:#}\nand not {object:#}", rendered[name]);
    }
}
