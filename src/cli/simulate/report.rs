//! Assembles the report of `simulate` and `init`. The modules `text` and `html` lay it out.

use chrono::NaiveDate;
use noderotation_core::api::keys;

use super::{
    advice,
    command_line::CommandLine,
    comparison::{Comparison, compare},
    step::{Detail, NextStep, Priority},
    verdict_text, warnings,
    warnings::Warning,
};
use crate::{
    cli::{
        calendar::Calendar,
        screen::{Styled, counted},
    },
    world::{
        history::Remedy,
        scenario::{forecast::Forecast, outages::WorkloadOutages},
    },
};

pub(crate) const QUESTION: &str = "Are all nodes replaced in a window, before they expire?";
/// The notice that precedes the verdict for the example fleet.
pub(crate) const EXAMPLE: &str = "This is an example fleet. Use --from-cluster to forecast your own cluster.";
/// The headings of [`ForecastReport::workloads`].
pub(crate) const WORKLOAD_COLUMNS: [&str; 5] = ["Workload", "Outages today", "Inside windows", "Outside windows", "Remedy"];

pub(crate) struct ForecastReport<'a> {
    pub forecast: &'a Forecast,
    pub with_rollouts: Option<&'a Forecast>,
    /// The answer to [`QUESTION`].
    pub verdict: Styled,
    pub comparison: Comparison,
    /// The next steps, required ones first.
    pub steps: Vec<NextStep>,
    pub warnings: Vec<String>,
    pub assumptions: Vec<String>,
}

/// The parts of a report that differ between the commands.
#[derive(Default)]
pub(crate) struct Parts<'a> {
    pub with_rollouts: Option<&'a Forecast>,
    pub steps: Vec<NextStep>,
    pub warnings: Vec<Warning<'a>>,
    pub assumptions: Vec<String>,
}

impl<'a> ForecastReport<'a> {
    /// Builds the verdict, comparison, warnings and assumptions of a forecast, and adds the command's own parts.
    pub(crate) fn new(forecast: &'a Forecast, Parts { with_rollouts, mut steps, warnings, assumptions }: Parts<'a>) -> Self {
        let calendar = calendar(forecast);
        steps.sort_by_key(|step| step.priority);
        Self {
            forecast,
            with_rollouts,
            verdict: verdict_text::verdict(forecast),
            comparison: compare(forecast, with_rollouts, calendar),
            steps,
            warnings: warnings::summary(forecast, calendar, warnings),
            assumptions: forecast.assumed.iter().cloned().chain(assumptions).chain([consolidation_assumption(forecast)]).collect(),
        }
    }

    /// Builds the report of `simulate`. An unsafe forecast always gets at least one required step.
    pub(crate) fn for_simulate(forecast: &'a Forecast, with_rollouts: Option<&'a Forecast>, command: &CommandLine) -> Self {
        let mut steps = Vec::from_iter(advice::rollouts_for_outages(forecast).into_iter().chain(advice::steps(forecast, command)));
        if !forecast.is_safe() && steps.iter().all(|step| step.priority != Priority::Required) {
            steps.push(NextStep::required("Open longer windows, or let `noderotation init` choose the settings."));
        }
        if forecast.is_example && steps.is_empty() {
            let init = Detail::Command(r#"noderotation init --window "daily 01:00-05:00" > policies.yaml"#.into());
            steps.push(NextStep::required("Generate policies for your own cluster. That changes nothing in it.").with([init]));
        }
        Self::new(forecast, Parts { with_rollouts, steps, ..Parts::default() })
    }

    /// Describes the cluster, the period and the assumed AMI in one line.
    pub(crate) fn scope(&self) -> String {
        let forecast = self.forecast;
        let ami = match forecast.new_ami_at {
            Some(at) => format!("assuming a new AMI on {}", calendar(forecast).day(at)),
            None => "assuming no new AMI".into(),
        };
        format!(
            "{}{} in {}, {} from {}, {ami}",
            forecast.source.as_ref().map(|source| format!("{source}: ")).unwrap_or_default(),
            counted(forecast.sum(|pool| pool.nodes), "node", "nodes"),
            counted(forecast.pools.len(), "NodePool", "NodePools"),
            counted(usize::try_from((forecast.to - forecast.from).num_days()).unwrap_or_default(), "day", "days"),
            calendar(forecast).date_time_with_zone(forecast.from),
        )
    }

    /// Returns the verdict, the cost and the next steps, for the JSON field `answers`.
    pub(crate) fn three_answers(&self) -> [String; 3] {
        let steps = Vec::from_iter(self.steps.iter().map(NextStep::heading)).join(" ");
        [self.verdict.0.clone(), verdict_text::describe_cost(self.forecast), if steps.is_empty() { "Nothing.".into() } else { steps }]
    }

    /// Returns the full messages of all findings and of each reason's first Event, for `-o wide` and the HTML page.
    pub(crate) fn all_findings(&self) -> Vec<String> {
        warnings::all_findings(self.forecast, calendar(self.forecast))
    }

    /// Returns a row for each workload that has an outage, today or with noderotation.
    pub(crate) fn workloads(&self) -> Vec<[String; 5]> {
        let row = |outages @ WorkloadOutages { kind, namespace, name, with, without, .. }: &WorkloadOutages| {
            let [today, inside, outside] = [without.all(), with.inside, with.outside].map(|count| count.to_string());
            [format!("{kind} {namespace}/{name}"), today, inside, outside, self.remedy(outages)]
        };
        self.forecast.outages.iter().map(row).collect()
    }

    /// Returns the advice that would prevent a workload's outages, or `-` if it has none with noderotation.
    fn remedy(&self, outages: &WorkloadOutages) -> String {
        match outages.remedy {
            _ if outages.with.all() == 0 => "-".into(),
            Remedy::Rollout if !self.forecast.rollout_namespaces.contains(&outages.namespace) => {
                format!("label its namespace {}={}", keys::MOVE, keys::BY_ROLLOUT)
            }
            Remedy::Rollout if !self.forecast.has_rollouts => "install the component `rollouts`".into(),
            Remedy::Replica if outages.kind == "Deployment" => "add a replica, if its volumes allow that".into(),
            Remedy::Rollout | Remedy::Replica => "add a replica".into(),
            Remedy::Spread => "add a PDB or a topology spread".into(),
        }
    }
}

/// Returns the assumption that consolidation isn't simulated, with the NodePools in which it runs outside the windows.
fn consolidation_assumption(forecast: &Forecast) -> String {
    let pools = advice::list_pools_where(forecast, |pool| pool.consolidates);
    let outside = if pools.is_empty() { pools } else { format!(". It also runs outside the windows in {pools}") };
    format!("consolidation isn't simulated. It doesn't use rollouts, so its drains add outages to every column{outside}")
}

/// Returns a date formatter for the forecast's time zone, which treats the start of the forecast as now.
pub(crate) fn calendar(forecast: &Forecast) -> Calendar {
    Calendar { now: forecast.from, zone: forecast.zone }
}

/// Formats the label of a table row: the date, prefixed with `week of` if the forecast is summarized by week.
pub(crate) fn row_label(forecast: &Forecast, day: NaiveDate) -> String {
    let week = if forecast.step() == 7 { "week of " } else { "" };
    format!("{week}{}", day.format("%a %-d %b %Y"))
}
