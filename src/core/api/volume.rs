//! Reduces a PersistentVolume to what decides whether its Pod can take it to another node.

use k8s_openapi::api::core::v1::NodeSelectorTerm;
use serde::Deserialize;
use serde_json::Value;

/// The CSI driver of Azure Container Storage for local NVMe disks. Its volumes have no node affinity.
const AZURE_LOCAL_DISK: &str = "localdisk.csi.acstor.io";

/// The PersistentVolume behind a PersistentVolumeClaim.
#[derive(Debug, Clone, PartialEq)]
pub enum Volume {
    /// The claim is bound to this volume. `terms` are those of the volume's node affinity.
    Bound {
        name: String,
        terms: Vec<NodeSelectorTerm>,
    },
    /// The claim is bound to a volume whose type keeps the data on the Pod's node, whatever its node affinity says.
    Local {
        name: String,
        terms: Vec<NodeSelectorTerm>,
        /// Whether it is a `hostPath`, which may really be a network mount.
        is_host_path: bool,
    },
    Unbound,
    /// noderotation lacks permission to read it.
    Forbidden,
}

impl Volume {
    /// Classifies the PersistentVolume with this name and `spec`. A `hostPath` that several nodes may mount is assumed to be
    /// a network mount.
    pub fn from_spec(name: &str, spec: &Value) -> Self {
        let terms = Vec::deserialize(&spec["nodeAffinity"]["required"]["nodeSelectorTerms"]).unwrap_or_default();
        let mut modes = spec["accessModes"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let is_host_path = spec["hostPath"].is_object() && !modes.any(|mode| mode.ends_with("Many"));
        if is_host_path || spec["csi"]["driver"] == AZURE_LOCAL_DISK {
            return Self::Local { name: name.into(), terms, is_host_path };
        }
        Self::Bound { name: name.into(), terms }
    }
}
