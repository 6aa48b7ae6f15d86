//! Renders the report as one HTML file without scripts or external resources. The template escapes every value.

use askama::Template;
use noderotation_core::schedule::window::Closure;

use super::{picture::Picture, report, report::ForecastReport, step::Detail};
use crate::world::{
    history::Entry,
    scenario::{
        forecast::{Forecast, PoolForecast},
        periods::Stretch,
    },
};

mod headroom;

use headroom::{Headroom, headroom};

/// The maximum number of events that are listed for each NodePool. `-o json` has all of them.
const LISTED: usize = 2000;

#[derive(Template)]
#[template(path = "page.html")]
struct HtmlPage<'a> {
    forecast: &'a Forecast,
    report: &'a ForecastReport<'a>,
    /// The YAML that `init` prints.
    policies: Option<&'a str>,
    version: &'static str,
    /// The period of each table row: `day` or `week`.
    stretch: &'static str,
    picture: Picture,
    findings: Vec<String>,
    workloads: Vec<[String; 5]>,
    pools: Vec<PoolSection<'a>>,
}

/// The section of the page about one NodePool.
struct PoolSection<'a> {
    name: &'a str,
    about: String,
    size: String,
    blackouts: Vec<String>,
    headroom: Option<Headroom>,
    days: Vec<(String, Stretch)>,
    events: Vec<&'a Entry>,
    unlisted: usize,
}

/// Renders the report as an HTML page. `policies` is the YAML that `init` generated.
pub(crate) fn page(report: &ForecastReport<'_>, policies: Option<&str>) -> String {
    let forecast = report.forecast;
    let page = HtmlPage {
        forecast,
        report,
        policies,
        version: env!("CARGO_PKG_VERSION"),
        stretch: if forecast.step() == 7 { "week" } else { "day" },
        picture: Picture::new(forecast, report.with_rollouts),
        findings: report.all_findings(),
        workloads: report.workloads(),
        pools: forecast.pools.iter().map(|pool| PoolSection::new(forecast, pool)).collect(),
    };
    page.to_string()
}

impl<'a> PoolSection<'a> {
    /// Collects a NodePool's summary, chart, daily figures and events for the page.
    fn new(forecast: &'a Forecast, pool: &'a PoolForecast) -> Self {
        let mut events = Vec::from_iter(forecast.timeline.iter().filter(|entry| entry.pool == pool.name));
        let headroom = headroom(forecast, pool, &events);
        let unlisted = events.split_off(events.len().min(LISTED)).len();
        let blackout = |Closure { start, end, reason, .. }: &Closure| {
            format!("{}, {}", if reason.is_empty() { "blackout" } else { reason }, report::calendar(forecast).time_range(*start, *end))
        };
        let limit = pool.node_limit.map(|limit| format!("; spec.limits allow {limit}")).unwrap_or_default();
        Self {
            name: &pool.name,
            about: describe_pool(pool),
            size: format!("Nodes: {} at the start, {} at most{limit}.", pool.nodes, pool.with.most_nodes),
            blackouts: pool.blackouts.iter().map(blackout).collect(),
            headroom,
            days: forecast
                .stretches(Some(&pool.name))
                .into_iter()
                .map(|stretch| (report::row_label(forecast, stretch.day), stretch))
                .collect(),
            events,
            unlisted,
        }
    }
}

/// Returns sentences with the NodePool's policy and its counts of rotations, failures and expirations.
fn describe_pool(pool: &PoolForecast) -> String {
    let policy = match &pool.policy {
        Some(policy) => format!("Policy {policy}"),
        None if pool.conflict.is_empty() => "No policy".into(),
        None => format!("Policies in conflict: {}", pool.conflict.join(", ")),
    };
    let outcomes = pool.outcomes;
    format!(
        "{policy}. {} rotated, {} without a surge, {} attempts failed, {} expired, {} windows missed. Without noderotation {} expire.",
        outcomes.success, outcomes.fallback, outcomes.failure, pool.with.expired, pool.window_missed, pool.forced_without
    )
}
