//! Defines the flags that configure a pass, shared by all commands that decide as a pass does.

use chrono::TimeDelta;
use clap::{Args, builder::NonEmptyStringValueParser};
use noderotation_core::{
    api::keys::DEFAULT_NAMESPACE,
    rotation::context::{Config, LookAhead, PlaceholderSettings},
};

use super::value_parsers;

/// The default of `--placeholder-image`.
pub const DEFAULT_PLACEHOLDER_IMAGE: &str =
    "registry.k8s.io/pause:3.10@sha256:ee6521f290b2168b6e0935a181d4cff9be1ac3f505666ef0e3c98fae8199917a";

const DEFAULT_CADENCE: TimeDelta = TimeDelta::minutes(1);
/// The heading of these flags in `--help`.
const HEADING: &str = "Pass settings";

#[derive(Debug, Clone, Args)]
pub struct SetupArgs {
    /// The namespace in which noderotation is installed, with its Lease and placeholder Pods
    #[arg(short, long, value_name = "NAME", default_value = DEFAULT_NAMESPACE, value_parser = NonEmptyStringValueParser::new(), env = "NODEROTATION_NAMESPACE", help_heading = HEADING)]
    pub namespace: String,

    /// The interval between passes. Each rotation's time limit includes four intervals [default: 1m]
    ///
    /// Scheduled passes record this flag, --rollouts, --drains and --max-in-flight on the Lease. All other commands use
    /// the recorded values unless you set the flag. A manual `run` uses all of them except the cadence.
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::parse_span, env = "NODEROTATION_CADENCE", help_heading = HEADING)]
    pub cadence: Option<TimeDelta>,

    /// Move opted-in single-replica Deployments by a rollout, without downtime. Requires permissions on Deployments
    #[arg(long, env = "NODEROTATION_ROLLOUTS", help_heading = HEADING)]
    pub rollouts: bool,

    /// Evict protected Pods that have opted in, during a maintenance window. Requires permissions on Pods
    #[arg(long, env = "NODEROTATION_DRAINS", help_heading = HEADING)]
    pub drains: bool,
}

impl SetupArgs {
    /// Returns the pass settings that these flags select. The placeholder settings are the defaults, which `run`
    /// overrides.
    pub fn config(&self) -> Config {
        let image = DEFAULT_PLACEHOLDER_IMAGE.into();
        let placeholder = PlaceholderSettings {
            priority_class: noderotation_core::api::keys::SURGE_PRIORITY_CLASS.into(),
            namespace: self.namespace.clone(),
            image,
            pull_secrets: Vec::new(),
        };
        Config {
            cadence: self.cadence.unwrap_or(DEFAULT_CADENCE),
            placeholder,
            rehearse: false,
            max_in_flight: None,
            rollouts: self.rollouts,
            drains: self.drains,
            look_ahead: LookAhead::Nowhere,
            history: None,
        }
    }

    /// Returns the settings that scheduled passes recorded on the Lease (`noted`), overridden by any flags that are
    /// set.
    #[cfg(feature = "cluster")]
    pub fn config_over(&self, noted: Option<crate::kube::lease::Setup>) -> Config {
        let Some(noted) = noted else { return self.config() };
        Config {
            cadence: self.cadence.unwrap_or(noted.cadence()),
            rollouts: self.rollouts || noted.rollouts,
            drains: self.drains || noted.drains,
            max_in_flight: noted.max_in_flight.map(std::num::NonZeroUsize::get),
            ..self.config()
        }
    }
}
