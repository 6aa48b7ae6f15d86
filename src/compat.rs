//! Deprecated items, which only other programs use. Each inner module is re-exported at the path that its name spells.

#[cfg(feature = "cluster")]
use crate::{
    api::meta::Meta,
    cli::{connection::Connection, exit::CommandError},
    cluster::Failure,
    effect::Target,
    kube::{call::Api, clock::Clock, events::EventPublisher, operator::Written, session::Session, stop::Stop},
};
use crate::{
    cli::Cli,
    cluster::Cluster,
    pass::Look,
    rotation::{
        context::{Config, Schedules},
        notice::Notice,
    },
    view::View,
    world::{history::Event, models::World, scenario::periods::Tally},
};

#[cfg(feature = "cluster")]
pub mod cli {
    #[deprecated = "renamed to `connection`"]
    pub mod reach {
        pub use crate::cli::connection::*;
    }
}

#[cfg(feature = "cluster")]
pub mod cli_connection {
    use crate::cli::exit::ExitCode;

    use super::*;

    #[deprecated = "renamed to `Connection`"]
    pub type Reached = crate::cli::connection::Connection;

    #[deprecated = "renamed to `ClusterAccessArgs`"]
    pub type ReachArgs = crate::cli::connection::ClusterAccessArgs;

    #[deprecated = "renamed to `run_interactive`"]
    pub fn operate(command: impl AsyncFnOnce(&Stop) -> Result<ExitCode, CommandError>) -> ExitCode {
        crate::cli::connection::run_interactive(command)
    }
}

#[cfg(feature = "cluster")]
pub mod kube {
    #[deprecated = "renamed to `prometheus`"]
    pub mod query {
        pub use crate::kube::prometheus::*;
    }
}

#[cfg(feature = "cluster")]
pub mod kube_call {
    #[deprecated = "renamed to `SessionSettings`"]
    pub type Terms = crate::kube::call::SessionSettings;
}

#[cfg(feature = "cluster")]
pub mod kube_events {
    #[deprecated = "renamed to `EventPublisher`"]
    pub type Teller = crate::kube::events::EventPublisher;
}

#[cfg(feature = "cluster")]
pub mod kube_session {
    #[deprecated = "renamed to `SessionSettings`"]
    pub type Terms = crate::kube::session::SessionSettings;
}

pub mod pass {
    use super::*;

    #[deprecated = "renamed to `decide_with_facts`"]
    pub async fn decided(cluster: &impl Cluster, view: View, config: &Config, schedules: &Schedules) -> Look {
        crate::pass::decide_with_facts(cluster, view, config, schedules).await
    }
}

pub mod world_fleet {
    #[deprecated = "renamed to `PodBehavior`"]
    pub type Habits = crate::world::fleet::PodBehavior;
}

pub mod world_history {
    #[deprecated = "renamed to `WorkloadOutage`"]
    pub type Gap = crate::world::history::WorkloadOutage;

    #[deprecated = "renamed to `OutageCounts`"]
    pub type Gaps = crate::world::history::OutageCounts;
}

pub mod world_models {
    #[deprecated = "renamed to `pod_template`"]
    pub mod origin {
        pub use crate::world::models::pod_template::*;
    }
}

pub mod world_models_pod_template {
    #[deprecated = "renamed to `PodTemplate`"]
    pub type Origin = crate::world::models::pod_template::PodTemplate;
}

pub mod world_scenario {
    #[deprecated = "renamed to `periods`"]
    pub mod sum {
        pub use crate::world::scenario::periods::*;
    }

    #[deprecated = "renamed to `outages`"]
    pub mod gaps {
        pub use crate::world::scenario::outages::*;
    }
}

pub mod world_scenario_objects {
    #[deprecated = "renamed to `LifetimeOverrides`"]
    pub type Instead = crate::world::scenario::objects::LifetimeOverrides;
}

pub mod world_scenario_outages {
    #[deprecated = "renamed to `WorkloadOutages`"]
    pub type WorkloadGaps = crate::world::scenario::outages::WorkloadOutages;
}

impl Cli {
    #[deprecated = "renamed to `parse_arguments`"]
    pub fn typed() -> Self {
        Self::parse_arguments()
    }
}

#[cfg(feature = "cluster")]
impl Connection {
    #[deprecated = "renamed to `unchecked_session`"]
    pub fn unproven(&self) -> Session {
        self.unchecked_session()
    }

    #[deprecated = "renamed to `preflight_error`"]
    pub fn not_ready(&self, error: &Failure) -> CommandError {
        self.preflight_error(error)
    }
}

#[cfg(feature = "cluster")]
impl Clock {
    #[deprecated = "renamed to `update_from_date_header`"]
    pub fn hear(&self, date: &str) {
        self.update_from_date_header(date)
    }

    #[deprecated = "renamed to `skew`"]
    pub fn apart(&self) -> chrono::TimeDelta {
        self.skew()
    }
}

#[cfg(feature = "cluster")]
impl EventPublisher {
    #[deprecated = "renamed to `publish`"]
    pub async fn tell(&self, api: &Api, notices: &[Notice]) {
        self.publish(api, notices).await
    }
}

#[cfg(feature = "cluster")]
impl Session {
    /// Sets an annotation on an object (`None` removes it), unless the object has changed since it was read as `seen`.
    #[deprecated = "unused: the commands write all their annotations in one patch"]
    pub async fn annotate(&self, target: &Target, seen: &Meta, key: &str, value: Option<&str>) -> Result<Written, Failure> {
        self.annotate_all(target, seen, &[(key, value)]).await
    }
}

impl World {
    #[deprecated = "renamed to `record_event`"]
    pub fn tell(&mut self, host: u32, event: Event, detail: String) {
        self.record_event(host, event, detail)
    }

    #[deprecated = "renamed to `record_notice`"]
    pub fn hear(&mut self, notice: &Notice) {
        self.record_notice(notice)
    }
}

impl Tally {
    #[deprecated = "renamed to `to_text`"]
    pub fn words(&self) -> String {
        self.to_text()
    }
}
