//! Reduces a PersistentVolume to what decides whether its Pod can take it to another node.

use k8s_openapi::api::core::v1::NodeSelectorTerm;
use serde::Deserialize;
use serde_json::Value;

/// The CSI driver of Azure Container Storage for local NVMe disks. Its volumes have no node affinity.
const AZURE_LOCAL_DISK: &str = "localdisk.csi.acstor.io";
/// The in-tree disks, each with the CSI driver that attaches them.
const MIGRATED: [(&str, &str); 3] =
    [("awsElasticBlockStore", "ebs.csi.aws.com"), ("azureDisk", "disk.csi.azure.com"), ("gcePersistentDisk", "pd.csi.storage.gke.io")];

/// The PersistentVolume behind a PersistentVolumeClaim.
#[derive(Debug, Clone, PartialEq)]
pub enum Volume {
    /// The claim is bound to this volume. `terms` are those of the volume's node affinity, and `driver` is its CSI driver.
    Bound { name: String, terms: Vec<NodeSelectorTerm>, driver: Option<String> },
    /// The claim is bound to a volume whose type keeps the data on the Pod's node, whatever its node affinity says.
    Local {
        name: String,
        terms: Vec<NodeSelectorTerm>,
        /// Whether it is a `hostPath` or `local` path, which may really be a network mount.
        is_path: bool,
    },
    /// The claim has no volume, or is deleted with its Pod.
    Unbound,
    /// noderotation lacks permission to read it.
    Forbidden,
}

impl Volume {
    /// Returns the name of the volume that this PersistentVolumeClaim is bound to, unless it is ephemeral. Such a claim belongs
    /// to a Pod, and is named after it.
    pub fn name_in(claim: &Value) -> Option<&str> {
        let (name, owners) = (claim["metadata"]["name"].as_str()?, claim["metadata"]["ownerReferences"].as_array());
        let mut pods = owners.into_iter().flatten().filter(|owner| owner["kind"] == "Pod").filter_map(|owner| owner["name"].as_str());
        claim["spec"]["volumeName"].as_str().filter(|_| !pods.any(|pod| name.starts_with(&format!("{pod}-"))))
    }

    /// Classifies the PersistentVolume with this name and `spec`. A path that several nodes may mount is assumed to be
    /// a network mount.
    pub fn from_spec(name: &str, spec: &Value) -> Self {
        let terms = Vec::deserialize(&spec["nodeAffinity"]["required"]["nodeSelectorTerms"]).unwrap_or_default();
        let mut modes = spec["accessModes"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let is_path = (spec["hostPath"].is_object() || spec["local"].is_object()) && !modes.any(|mode| mode.ends_with("Many"));
        if is_path || spec["csi"]["driver"] == AZURE_LOCAL_DISK {
            return Self::Local { name: name.into(), terms, is_path };
        }
        let migrated = MIGRATED.iter().find(|(field, _)| spec[field].is_object()).map(|(_, driver)| *driver);
        Self::Bound { name: name.into(), terms, driver: spec["csi"]["driver"].as_str().or(migrated).map(str::to_owned) }
    }
}
