//! Starts a real Kubernetes control plane with Karpenter's KWOK provider on loopback, for tests and demos. It also has
//! an API server in memory ([`memory`]).
//!
//! ```no_run
//! # async fn example() -> Result<(), control_plane::Error> {
//! use control_plane::{ControlPlane, Options, Pool};
//!
//! let plane = ControlPlane::start(Options::default()).await?;
//! let workload = plane.part_filled_fleet(&Pool::new("web").expire_after("720h"), 3).await?;
//! assert_eq!(plane.pods_by_node(&workload).await?.len(), 3);
//! # Ok(())
//! # }
//! ```
//!
//! A start takes about 5 s on 2 cores, and about 750 MB of memory. `tests/tools/build` builds the programs once, in
//! about 5 minutes. Karpenter launches a NodeClaim 1.4 s after a Pod asks for it, and its Node is Initialized a second
//! later. [`ControlPlane::part_filled_fleet`] takes 11 s if Pods need 5 s. With a budget of one Pod, a drain takes a
//! little more than 5 s for each Pod.
//!
//! # Differences from a production cluster
//! - The scheduler tries a waiting Pod again after a second at most.
//! - Karpenter's KWOK provider creates the Node object, and kwok simulates its kubelet. No container ever runs.
//!   [`Options::kubelet`] has the answers to `kubectl logs` and `kubectl port-forward`.
//! - `capacity` of a Node and its NodeClaim is not that of the instance, but the sum of the Pods for which it was
//!   launched. `spec.limits` count this value. `allocatable` is that of the instance.
//! - All programs are administrators, each under its own name. A program under test gets only the rights of its
//!   ServiceAccount: [`ControlPlane::kubeconfig_for`].
//! - Karpenter opens its ports for metrics and health on all addresses, because it has no option for that. All other
//!   ports are on loopback.
//!
//! # Capacity that does not come
//! | Result | Use |
//! |---|---|
//! | No NodeClaim | [`Pool::limits`], or [`Pool::requirement`] that no type meets, or [`Options::instance_types`] |
//! | A NodeClaim that never registers | [`Pool::registration_delay`], at any time |
//! | A Node that registers, but never becomes Ready | [`ControlPlane::hold_new_nodes`], from now on |
//! | Nothing at all | [`ControlPlane::stop_karpenter`] |
//!
//! The KWOK provider never refuses a launch for lack of capacity, because it treats every offering as available.
//! [`Options::provider`] runs one that does.

mod argo_cd;
mod audit;
mod components;
mod control_plane;
mod credentials;
mod directory;
mod error;
mod fill;
mod fleet;
mod kubectl;
mod loopback;
pub mod memory;
mod monitoring;
mod options;
mod peak;
mod process;
mod programs;
mod sample;
mod stages;
mod until_signal;
mod wait;
mod watch;

pub use argo_cd::ArgoCd;
pub use audit::{ACCOUNT, Request};
pub use control_plane::ControlPlane;
pub use error::{Attempt, Error};
pub use fill::{has_condition, is_ready};
pub use fleet::{INSTANCE_TYPE, Pool, Workload};
pub use kubectl::api;
pub use loopback::is_isolated;
pub use monitoring::{Alertmanager, Prometheus, Pushgateway};
pub use options::{Kubelet, Options, Provider};
pub use peak::peak_memory;
pub use programs::kubectl_folder;
pub use sample::one_in;
pub use stages::{BUSY_LABEL, DELAY_ANNOTATION, NEVER_READY_LABEL, SLOW_START_ANNOTATION};
pub use until_signal::until_signal;
pub use watch::follow;
