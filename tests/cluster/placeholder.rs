//! Placeholders at the limits of the API server's validation.

use std::collections::BTreeSet;

use control_plane::ControlPlane;
use k8s_openapi::api::core::v1::NodeAffinity;
use noderotation_core::{
    api::{
        karpenter::NodePool,
        quantity::{Quantity, Resources},
    },
    rotation::{context::PlaceholderSettings, surge::pod::placeholder},
};
use serde_json::{Value, json};

use crate::passes::{NAMESPACE, OUR_PODS};

/// Names that are equal in their first 63 characters, and one with a hyphen as the 63rd.
pub async fn long_names_are_labels(plane: &ControlPlane) {
    let mut labels = BTreeSet::new();
    for claim in [format!("p-{}", "a".repeat(66)), format!("p-{}b", "a".repeat(65)), format!("p{}-{}", "a".repeat(61), "b".repeat(9))] {
        let pod = plane.admits(OUR_PODS, &pod(&claim, &[("cpu", "1")])).await.unwrap();
        assert!(labels.insert(pod["metadata"]["labels"]["noderotation.io/surge-for"].to_string()), "{labels:?}");
    }
}

pub async fn hugepages_and_devices_need_their_limits(plane: &ControlPlane) {
    let mut pod = pod("gpu-1", &[("cpu", "1500m"), ("memory", "2933Mi"), ("example.com/gpu", "2"), ("hugepages-2Mi", "64Mi")]);
    plane.admits(OUR_PODS, &pod).await.unwrap();
    pod["spec"]["containers"][0]["resources"]["limits"] = Value::Null;
    let refused = plane.admits(OUR_PODS, &pod).await.unwrap_err().0;
    assert!(refused.contains("Limit must be set for non overcommitable resources"), "{refused}");
}

/// A placeholder as a pass creates it.
fn pod(claim: &str, request: &[(&str, &str)]) -> Value {
    let request = request.iter().map(|(resource, text)| ((*resource).to_owned(), Quantity::parse(text).unwrap()));
    let settings = PlaceholderSettings {
        priority_class: "noderotation-surge".into(),
        namespace: NAMESPACE.into(),
        image: "registry.invalid/pause".into(),
        pull_secrets: Vec::new(),
    };
    let pool: NodePool = serde_json::from_value(json!({"metadata": {"name": "gpu"}})).unwrap();
    let claim = serde_json::from_value(json!({"metadata": {"name": claim}})).unwrap();
    json!(placeholder(&settings, &pool, &claim, &Resources(request.collect()), NodeAffinity::default()))
}
