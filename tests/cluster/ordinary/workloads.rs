//! The objects for the facts in `workloads.json`.

use control_plane::SLOW_START_ANNOTATION;
use noderotation_core::api::keys::{HOSTNAME_LABEL, ZONE_LABEL};
use serde_json::{Value, json};

use crate::placement::volume;

pub const ZONES: [&str; 3] = ["test-zone-a", "test-zone-b", "test-zone-c"];
/// Rows of one service have the same value, as the StatefulSets for each zone have in their chart.
pub const SERVICE_LABEL: &str = "app.kubernetes.io/name";

pub struct Row(pub Value);

pub fn rows() -> Vec<Row> {
    let facts: Value = serde_json::from_str(include_str!("workloads.json")).unwrap();
    facts["workloads"].as_array().unwrap().iter().cloned().map(Row).collect()
}

impl Row {
    /// `namespace/name`.
    pub fn full_name(&self) -> &str {
        self.0["name"].as_str().unwrap()
    }

    pub fn is_single(&self) -> bool {
        self.0["replicas"] == 1 && self.0["service"].is_null()
    }

    pub fn can_roll_out(&self) -> bool {
        self.0["kind"] == "Deployment" && self.0["update"] != "Recreate"
    }

    /// The number of Pods that its controller creates while there is no node.
    pub fn pods_without_nodes(&self) -> usize {
        let replicas = self.0["replicas"].as_u64().unwrap_or(0) as usize;
        let is_ordered = self.0["kind"] == "StatefulSet" && self.0["parallel"].is_null();
        if is_ordered { replicas.min(1) } else { replicas }
    }

    pub fn objects(&self) -> Vec<Value> {
        let (namespace, name) = self.full_name().split_once('/').unwrap();
        let service = self.0["service"].as_str().unwrap_or(name);
        let of_service = json!({"matchLabels": {SERVICE_LABEL: service}});
        let labels = json!({"app": name, SERVICE_LABEL: service});
        // A minute before the first probe becomes 12 s.
        let slow_start = (self.0["probe"].as_u64().unwrap_or(0) / 5).to_string();
        let template =
            json!({"metadata": {"labels": labels, "annotations": {SLOW_START_ANNOTATION: slow_start}}, "spec": self.pod(&of_service)});
        let mut spec = json!({"selector": {"matchLabels": labels}, "template": template});
        json_patch::merge(&mut spec, &self.of_its_kind());
        let object = |api_version: &str, kind: &Value, name: &str, spec: Value| json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name, "namespace": namespace}, "spec": spec});
        let mut objects = vec![json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}})];
        objects.extend(self.volumes(namespace, name));
        if self.0["pdb"].is_object() {
            let mut budget = self.0["pdb"].clone();
            budget["selector"] = of_service;
            objects.push(object("policy/v1", &json!("PodDisruptionBudget"), service, budget));
        }
        objects.push(object("apps/v1", &self.0["kind"], name, spec));
        objects
    }

    fn of_its_kind(&self) -> Value {
        let row = &self.0;
        let strategy = match &row["update"] {
            Value::Array(limits) => json!({"rollingUpdate": {"maxSurge": limits[0], "maxUnavailable": limits[1]}}),
            Value::Null => Value::Null,
            kind => json!({"type": kind}),
        };
        let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        json!({
            "replicas": row["replicas"],
            "strategy": strategy,
            "podManagementPolicy": row["parallel"].as_bool().map(|_| "Parallel"),
            "volumeClaimTemplates": row["volume"].as_bool().map(|_| json!([{"metadata": {"name": "data"}, "spec": claim}])),
        })
    }

    fn pod(&self, of_service: &Value) -> Value {
        let row = &self.0;
        let each = |field: &str| row[field].as_array().into_iter().flatten();
        let key = |over: &Value| if over == "zone" { ZONE_LABEL } else { HOSTNAME_LABEL };
        let term = |apart: &Value| json!({"topologyKey": key(&apart[0]), "labelSelector": of_service});
        let (required, preferred): (Vec<&Value>, Vec<&Value>) = each("apart").partition(|apart| apart[1] == "must");
        let preferred = preferred.into_iter().map(|apart| json!({"weight": apart[1], "podAffinityTerm": term(apart)}));
        let spread = row["spread"].is_string().then(|| {
            json!([{"maxSkew": 1, "topologyKey": key(&row["spread"]), "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": of_service}])
        });
        let requests = json!({"cpu": row["cpu"].as_u64().map(|cpu| format!("{cpu}m")), "memory": row["memory"].as_u64().map(|mib| format!("{mib}Mi"))});
        let mut container = json!({"name": "main", "image": "none"});
        json_patch::merge(&mut container, &json!({"resources": {"requests": requests}}));
        container["ports"] = each("ports").map(|port| json!({"containerPort": port, "hostPort": port})).collect();
        json!({
            "containers": [container],
            "affinity": {"podAntiAffinity": {
                "requiredDuringSchedulingIgnoredDuringExecution": Value::from_iter(required.into_iter().map(term)),
                "preferredDuringSchedulingIgnoredDuringExecution": Value::from_iter(preferred),
            }},
            "topologySpreadConstraints": spread,
            "tolerations": Value::from_iter(each("tolerates").map(toleration)),
            "terminationGracePeriodSeconds": row["grace"],
            "priorityClassName": row["priority"].as_str().map(|kind| format!("system-{kind}-critical")),
        })
    }

    /// The replicas of a service take turns with the zones.
    fn volumes(&self, namespace: &str, name: &str) -> Vec<Value> {
        let replicas = self.0["replicas"].as_u64().filter(|_| self.0["volume"] == true).unwrap_or(0);
        let first = ZONES.iter().position(|zone| name.ends_with(&zone["test-".len()..])).unwrap_or(0);
        let of_replica = |(replica, zone): (u64, &&str)| {
            let term = json!({"matchExpressions": [{"key": ZONE_LABEL, "operator": "In", "values": [zone]}]});
            let [volume, mut claim] = volume(&format!("data-{name}-{replica}"), &term);
            claim["metadata"]["namespace"] = json!(namespace);
            [volume, claim]
        };
        (0..replicas).zip(&ZONES[first..]).flat_map(of_replica).collect()
    }
}

fn toleration(text: &Value) -> Value {
    let mut parts = text.as_str().unwrap().split(':');
    let (key, effect, seconds) = (parts.next(), parts.next(), parts.next());
    json!({"key": key, "operator": "Exists", "effect": effect, "tolerationSeconds": seconds.map(|seconds| seconds.parse::<u64>().unwrap())})
}
