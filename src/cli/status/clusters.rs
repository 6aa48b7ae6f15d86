//! Queries the status of several clusters in parallel, and renders one row for each.

use std::{cmp::Reverse, time::Duration};

use futures::future::join_all;
use noderotation_core::rotation::report::problems::Kind;
use serde::Serialize;

use super::{model::Status, summary};
use crate::{
    cli::{
        cluster_flags::ClusterFlags,
        connection::{ClusterAccessArgs, Connection},
        exit::{CommandError, ExitCode, fail},
        screen::{Format, Screen, Styled, Tone, counted, or_dash, to_json_or_yaml},
    },
    kube::{call::chain, connect::contexts, stop::Stop},
};

/// The time limit for one cluster, unless `--request-timeout` is set. Its exec plugin has a separate limit.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Serialize)]
pub(super) struct Clusters {
    /// The clusters, the most serious first.
    pub clusters: Vec<ClusterStatus>,
}

#[derive(Serialize)]
pub(super) struct ClusterStatus {
    pub context: String,
    pub state: ClusterState,
    /// The reason why the status couldn't be read.
    pub error: Option<String>,
    pub status: Option<Status>,
    #[serde(skip)]
    flags: ClusterFlags,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum ClusterState {
    Fine,
    /// `freeze --all` is in effect, and nothing else is wrong.
    Frozen,
    NeedsYou,
    NotInstalled,
    NoAnswer,
}

impl ClusterState {
    /// Classifies a cluster that responded as fine, frozen, or in need of action.
    fn from_status(status: &Status) -> Self {
        let has_other_trouble = status.passes.need_action() || status.needs_you.iter().any(|need| need.reason != Kind::Frozen);
        match status.cluster_freeze_end() {
            Some(_) if !has_other_trouble => Self::Frozen,
            _ if status.needs_action() => Self::NeedsYou,
            _ => Self::Fine,
        }
    }

    /// Returns the colored table cell for this state.
    fn cell(self) -> Styled {
        let (message, tone) = match self {
            Self::Fine => ("OK", Tone::Good),
            Self::Frozen => ("frozen", Tone::Warning),
            Self::NeedsYou => ("action needed", Tone::Bad),
            Self::NotInstalled => ("not installed", Tone::Bad),
            Self::NoAnswer => ("no response", Tone::Bad),
        };
        Styled(message.into(), tone)
    }
}

/// Calls `read` for all selected contexts in parallel, and returns the results, the most serious first. A cluster that
/// fails or times out gets an entry with its error.
pub(super) async fn query_all(
    access: &ClusterAccessArgs,
    stop: &Stop,
    read: impl AsyncFn(&Connection) -> Result<Status, CommandError>,
) -> Result<Clusters, CommandError> {
    let flags = &access.connection;
    let names = contexts(flags.kubeconfig.as_deref(), &flags.context).map_err(|error| fail(ExitCode::NotConnected, &chain(&error)))?;
    let time_limit = flags.request_timeout.map_or(CLUSTER_TIMEOUT, |timeout| timeout * 2);
    let access_to = |context: &String| {
        let mut access = access.clone();
        access.connection.context = vec![context.clone()];
        access
    };
    let status_of = async |context: &String| {
        let access = access_to(context);
        // Without this, each exec plugin that is still queued would need its own Ctrl-C.
        let connection = tokio::select! {
            biased;
            () = stop.wait() => return Err("interrupted".to_owned().into()),
            connection = access.reach(stop) => connection?,
        };
        // Let the other clients be built first, on this thread, so that their time doesn't count against this cluster.
        tokio::task::yield_now().await;
        let answer = tokio::time::timeout(time_limit, read(&connection)).await;
        answer.unwrap_or_else(|_| Err(format!("no complete response within {time_limit:?}").into()))
    };
    let answers = join_all(names.iter().map(status_of)).await;
    let cluster = |(context, answer): (String, Result<Status, CommandError>)| {
        let flags = access_to(&context).cluster_flags();
        match answer {
            Ok(status) => ClusterStatus { context, flags, state: ClusterState::from_status(&status), error: None, status: Some(status) },
            Err(error) => {
                let state = if error.is_not_installed { ClusterState::NotInstalled } else { ClusterState::NoAnswer };
                ClusterStatus { context, flags, state, error: Some(error.why), status: None }
            }
        }
    };
    let mut clusters = Vec::from_iter(names.into_iter().zip(answers).map(cluster));
    clusters.sort_by_key(|cluster| Reverse(cluster.severity()));
    Ok(Clusters { clusters })
}

/// The sort key of clusters, from the least to the most serious.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
    Fine,
    Frozen,
    NeedsYou(usize),
    Unknown,
    PodsAreDown,
}

impl ClusterStatus {
    /// Returns how serious the cluster's state is, for sorting.
    fn severity(&self) -> Severity {
        match &self.status {
            None => Severity::Unknown,
            Some(status) if status.needs_you.iter().any(|need| need.reason.is_outage()) => Severity::PodsAreDown,
            Some(status) if status.needs_action() => Severity::NeedsYou(status.needs_you.len()),
            Some(_) if self.state == ClusterState::Frozen => Severity::Frozen,
            Some(_) => Severity::Fine,
        }
    }

    /// Returns the cluster's table row: context, state, rotations in flight, and its most serious problem or its
    /// freeze.
    fn row(&self, screen: Screen) -> Vec<Styled> {
        let name = Styled(self.context.clone(), Tone::Strong);
        let Some(status) = &self.status else {
            return vec![
                name,
                self.state.cell(),
                or_dash(None::<usize>),
                or_dash(self.error.as_ref().map(|error| self.flags.add_to(error))),
            ];
        };
        let needs = summary::describe_problems(status, screen);
        let more = if needs.len() > 1 { format!(" (and {} more)", needs.len() - 1) } else { String::new() };
        let frozen = || Some(format!("until {}", status.calendar.date_time_with_zone(status.cluster_freeze_end()?)));
        let warning = || summary::describe_warnings(status).into_iter().next();
        let why = needs.first().map(|first| format!("{first}{more}")).or_else(warning).or_else(frozen);
        vec![name, self.state.cell(), Styled::plain(status.in_flight.len()), or_dash(why.map(|why| self.flags.add_to(&why)))]
    }
}

/// Renders the clusters as JSON, as YAML, or as a table below a one-line summary.
pub(super) fn render(all: &Clusters, format: Format, screen: Screen) -> String {
    if let Format::Json | Format::Yaml = format {
        return to_json_or_yaml(all, format == Format::Yaml);
    }
    let rows = all.clusters.iter().map(|cluster| cluster.row(screen)).collect();
    let table = screen.table_or_list(&["CONTEXT", "STATE", "IN FLIGHT", "DETAILS"], rows, &[]);
    let [silent, absent] =
        [ClusterState::NoAnswer, ClusterState::NotInstalled].map(|state| all.clusters.iter().filter(|one| one.state == state).count());
    let needy = all.clusters.iter().filter_map(|cluster| cluster.status.as_ref()).filter(|status| status.needs_action()).count();
    let warned = all.clusters.iter().filter_map(|cluster| cluster.status.as_ref()).filter(|status| !status.warnings.is_empty()).count();
    let total = counted(all.clusters.len(), "cluster", "clusters");
    let lacking = if absent > 0 { format!(" noderotation is not installed in {absent}.") } else { String::new() };
    let headline = match (needy, silent, absent) {
        (0, 0, 0) if warned > 0 => Styled(format!("Of {total}, {} a warning.", counted(warned, "has", "have")), Tone::Warning),
        (0, 0, 0) => Styled(format!("No action needed in {total}."), Tone::Good),
        _ => Styled(
            format!(
                "Of {total}, {} action, and {} respond.{lacking}",
                counted(needy, "needs", "need"),
                counted(silent, "doesn't", "don't")
            ),
            Tone::Bad,
        ),
    };
    if screen.headers { format!("{}\n{table}", screen.lines(&[headline])) } else { table }
}
