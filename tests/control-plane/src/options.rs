//! The options of a control plane.

use std::path::PathBuf;
use std::time::Duration;

/// The programs to start, and the delays of Pods.
#[derive(Clone, Debug)]
pub struct Options {
    /// Starts Karpenter and creates its CRDs (default). Without it, only the API server, its controllers, the scheduler
    /// and kwok run.
    pub karpenter: bool,
    /// Time from the moment at which a Pod gets its Node until it is Ready, also for placeholders (default: 5 s). Many
    /// mistakes in a rotation only show if Pods need time. Only whole seconds count. A Pod may take one second longer,
    /// because Kubernetes' times have no fractions.
    pub pod_ready_delay: Duration,
    /// A file with instance types, instead of the 144 types of Karpenter's KWOK provider. If no type fits a NodePool,
    /// Karpenter never launches a node for it. The provider reads the file once, and ignores `Available`.
    pub instance_types: Option<PathBuf>,
    /// The time that Karpenter waits for more Pods before it launches nodes (default: 1 s, as in Karpenter).
    pub batch_idle: Duration,
    /// The answers of kubelets to `kubectl logs` and `kubectl port-forward`. By default kubelets have no port.
    pub kubelet: Option<Kubelet>,
    /// Another build of Karpenter than the one with the KWOK provider.
    pub provider: Option<Provider>,
}

/// Karpenter with the provider of a cloud. It creates no Nodes, so the test must.
#[derive(Clone, Debug)]
pub struct Provider {
    pub program: PathBuf,
    pub crds: PathBuf,
    pub environment: Vec<(&'static str, String)>,
}

/// Answers requests in place of a kubelet, because no container runs.
#[derive(Clone, Debug)]
pub struct Kubelet {
    /// The log of every container, in the format of the CRI: `2030-01-01T00:00:00Z stdout F some text`.
    pub log: PathBuf,
    /// A port that every Pod has, and the port on loopback that answers for it.
    pub forward: (u16, u16),
}

impl Default for Options {
    fn default() -> Options {
        Options {
            karpenter: true,
            pod_ready_delay: Duration::from_secs(5),
            instance_types: None,
            batch_idle: Duration::from_secs(1),
            kubelet: None,
            provider: None,
        }
    }
}
