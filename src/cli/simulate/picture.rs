//! Renders the forecast as an SVG chart of drains by day and hour, with the windows shaded.
//!
//! Drains that would overlap share a marker, which shows their number. Rows below each panel count the outages and
//! the forced drains.

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use chrono::{NaiveDate, NaiveTime, TimeDelta, Timelike};
use noderotation_core::api::{
    safe_text::first_of,
    time::{Time, later},
};

use super::report::calendar;
use crate::{
    cli::screen::counted,
    world::{
        history::{Entry, Event, WorkloadOutage, is_open},
        scenario::forecast::{Forecast, PoolForecast},
    },
};

/// The size of a panel's plot area. The margins are in the template.
const WIDTH: f64 = 660.0;
const HEIGHT: f64 = 240.0;
/// The space that a marker needs.
const MARKER_WIDTH: f64 = 20.0;
const MARKER_HEIGHT: f64 = 22.0;
/// The maximum number of drains that a marker's tooltip lists.
const LISTED: usize = 12;
/// The maximum number of labeled days.
const TICKS: usize = 6;

#[derive(Template)]
#[template(path = "picture.svg")]
pub(super) struct Picture {
    /// Whether it is a standalone file, which needs an XML namespace and a size.
    is_file: bool,
    zone: String,
    ticks: Vec<(f64, String)>,
    windows: Vec<Shade>,
    panels: Vec<Panel>,
}

/// The rectangle of a maintenance window on one day.
struct Shade {
    x: f64,
    y: f64,
    width: f64,
    height: f64,
}

struct Panel {
    name: &'static str,
    summary: String,
    markers: Vec<Marker>,
    /// The center of each column that has outages, with their number.
    outages: Vec<(f64, usize)>,
    /// The same for the drains that end by force.
    forced: Vec<(f64, usize)>,
}

struct Marker {
    x: f64,
    y: f64,
    /// The worst impact among its drains.
    harm: Harm,
    drains: usize,
    outages: usize,
    tooltip: String,
}

struct DrainBar<'a> {
    claim: &'a str,
    at: Time,
    is_in_window: bool,
    /// The number of outages that it causes.
    outages: usize,
}

impl DrainBar<'_> {
    /// Returns the drain's worst impact, which selects the shape of its marker.
    fn harm(&self) -> Harm {
        match self {
            Self { outages: 1.., .. } => Harm::Outage,
            Self { is_in_window: false, .. } => Harm::Outside,
            Self { is_in_window: true, .. } => Harm::None,
        }
    }
}

/// The impact of a drain, from least to most severe.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Harm {
    None,
    Outside,
    Outage,
}

impl Harm {
    const ALL: [Self; 3] = [Self::None, Self::Outside, Self::Outage];

    /// Returns the ID of the SVG shape that marks a drain with this impact.
    fn shape(self) -> &'static str {
        match self {
            Self::None => "calm",
            Self::Outside => "outside",
            Self::Outage => "gap",
        }
    }

    /// Returns the label of this impact in the chart's legend.
    fn describe(self) -> &'static str {
        match self {
            Self::None => "in a window",
            Self::Outside => "outside windows",
            Self::Outage => "some with an outage",
        }
    }
}

/// Renders the chart as a standalone SVG file.
pub(super) fn svg_file(forecast: &Forecast) -> String {
    Picture { is_file: true, ..Picture::new(forecast, None) }.to_string() + "\n"
}

impl Picture {
    /// Lays out the chart, with one panel each for today, noderotation and, if given, rollouts.
    pub(super) fn new(forecast: &Forecast, with_rollouts: Option<&Forecast>) -> Self {
        let plot = Plot::new(forecast);
        let today = plot.panel("Today", forecast, &forecast.timeline_without, |pool| &pool.outages_without);
        let with = plot.panel("With noderotation", forecast, &forecast.timeline, |pool| &pool.outages);
        let with_rollouts = with_rollouts.map(|other| plot.panel("With rollouts", other, &other.timeline, |pool| &pool.outages));
        let tick = |(index, day): (usize, &NaiveDate)| (round(plot.day_width() * index as f64), day.format("%-d %b").to_string());
        let is_inside = |(x, _): &(f64, String)| *x < WIDTH * 0.93;
        Self {
            is_file: false,
            zone: forecast.zone.to_string(),
            ticks: plot.days.iter().enumerate().step_by(plot.days.len().div_ceil(TICKS).max(1)).map(tick).filter(is_inside).collect(),
            windows: plot.windows(),
            panels: [today, with].into_iter().chain(with_rollouts).collect(),
        }
    }
}

/// Maps the times of a forecast to chart coordinates.
struct Plot<'a> {
    forecast: &'a Forecast,
    /// The days of the forecast, in the time zone of the windows.
    days: Vec<NaiveDate>,
}

impl<'a> Plot<'a> {
    /// Returns the chart's coordinate system, with one column for each day of the forecast.
    fn new(forecast: &'a Forecast) -> Self {
        let [first, last] = [forecast.from, forecast.to].map(|at| forecast.zone.local(at).date_naive());
        Self { forecast, days: first.iter_days().take_while(|day| *day <= last).collect() }
    }

    /// Returns the width of one day's column, in SVG units.
    fn day_width(&self) -> f64 {
        WIDTH / self.days.len() as f64
    }

    /// Returns the index of the forecast's day that contains `at`, in the time zone of the windows.
    fn day_index(&self, at: Time) -> usize {
        let date = self.forecast.zone.local(at).date_naive();
        self.days.partition_point(|day| *day < date)
    }

    /// Returns the coordinates of a time: the left edge of its day, and the vertical position of its time of day.
    fn coordinates(&self, at: Time) -> (f64, f64) {
        let seconds = self.forecast.zone.local(at).num_seconds_from_midnight();
        (self.day_width() * self.day_index(at) as f64, HEIGHT * f64::from(seconds) / 86_400.0)
    }

    /// Returns the rectangles for the windows of all NodePools, split at midnight.
    fn windows(&self) -> Vec<Shade> {
        let Forecast { from, to, zone, pools, .. } = self.forecast;
        let all = pools.iter().flat_map(|pool| &pool.windows).map(|window| (window.start.max(*from), window.end.min(*to)));
        let mut shades = Vec::new();
        for (mut start, end) in BTreeSet::from_iter(all) {
            while start < end {
                let tomorrow = zone.local(start).date_naive().succ_opt().and_then(|day| zone.instants(day.and_time(NaiveTime::MIN)));
                let stop = tomorrow.map_or(end, |(midnight, _)| midnight).clamp(later(start, TimeDelta::seconds(1)), end);
                let ((x, top), (_, bottom)) = (self.coordinates(start), self.coordinates(later(stop, -TimeDelta::seconds(1))));
                shades.push(Shade { x: round(x), y: round(top), width: round(self.day_width()), height: round((bottom - top).max(0.0)) });
                start = stop;
            }
        }
        shades
    }

    /// Builds the panel for one timeline, with a summary line and a marker for each group of drains.
    fn panel(
        &self,
        name: &'static str,
        forecast: &Forecast,
        timeline: &[Entry],
        outages_of: fn(&PoolForecast) -> &Vec<WorkloadOutage>,
    ) -> Panel {
        let drains = drains(&forecast.pools, timeline, outages_of);
        let markers = self.markers(&drains);
        let columns = markers.chunk_by(|one, other| one.x == other.x);
        let outages = columns.map(|column| (column[0].x, column.iter().map(|marker| marker.outages).sum()));
        let outages = outages.filter(|(_, count)| *count > 0).collect();
        Panel { name, summary: summary(forecast, &drains, most_at_once(timeline)), markers, outages, forced: self.forced(timeline) }
    }

    /// Returns the center of each column in which drains end by force, with their number.
    fn forced(&self, timeline: &[Entry]) -> Vec<(f64, usize)> {
        let mut columns: BTreeMap<usize, usize> = BTreeMap::new();
        for entry in timeline.iter().filter(|entry| entry.event == Event::Forced) {
            *columns.entry(self.column(entry.at)).or_default() += 1;
        }
        columns.into_iter().map(|(column, drains)| (round(self.center(column)), drains)).collect()
    }

    /// Returns how many days share a column. In a long forecast, a day is narrower than a marker.
    fn days_per_column(&self) -> usize {
        (MARKER_WIDTH / self.day_width()).ceil() as usize
    }

    fn column(&self, at: Time) -> usize {
        self.day_index(at) / self.days_per_column()
    }

    fn center(&self, column: usize) -> f64 {
        let days = column * self.days_per_column()..((column + 1) * self.days_per_column()).min(self.days.len());
        self.day_width() * (days.start + days.end) as f64 / 2.0
    }

    /// Groups the drains that would overlap, and returns a marker for each group.
    fn markers(&self, drains: &[DrainBar<'_>]) -> Vec<Marker> {
        let mut columns: BTreeMap<usize, Vec<(f64, &DrainBar<'_>)>> = BTreeMap::new();
        for drain in drains {
            let y = self.coordinates(drain.at).1.clamp(MARKER_HEIGHT / 2.0, HEIGHT - MARKER_HEIGHT / 2.0);
            columns.entry(self.column(drain.at)).or_default().push((y, drain));
        }
        let mut markers = Vec::new();
        for (column, mut placed) in columns {
            let x = self.center(column);
            placed.sort_by(|(one, _), (other, _)| one.total_cmp(other));
            while let Some(&(y, _)) = placed.first() {
                let overlapping = placed.partition_point(|(other, _)| *other < y + MARKER_HEIGHT);
                markers.push(self.marker(x, y, &Vec::from_iter(placed.drain(..overlapping).map(|(_, drain)| drain))));
            }
        }
        markers
    }

    /// Returns one marker for these drains, with their totals and a tooltip that lists them.
    fn marker(&self, x: f64, y: f64, drains: &[&DrainBar<'_>]) -> Marker {
        let line = |drain: &&DrainBar<'_>| {
            let workloads = counted(drain.outages, "workload", "workloads");
            let down = if self.forecast.lacks_pods { String::new() } else { format!(": {workloads} down") };
            format!("{}, {}{down}", drain.claim, calendar(self.forecast).date_time(drain.at))
        };
        Marker {
            x: round(x),
            y: round(y),
            harm: drains.iter().map(|drain| drain.harm()).max().unwrap_or(Harm::None),
            drains: drains.len(),
            outages: drains.iter().map(|drain| drain.outages).sum(),
            tooltip: first_of(drains.iter().map(line), LISTED, ["\n"; 2]),
        }
    }
}

/// Returns the first drain of each NodeClaim in the timeline, with its outages and whether it was in a window.
fn drains<'a>(pools: &[PoolForecast], timeline: &'a [Entry], outages_of: fn(&PoolForecast) -> &Vec<WorkloadOutage>) -> Vec<DrainBar<'a>> {
    let mut outages: BTreeMap<&String, usize> = BTreeMap::new();
    pools.iter().flat_map(outages_of).for_each(|outage| *outages.entry(&outage.claim).or_default() += 1);
    let mut known = BTreeSet::new();
    let drain = |Entry { at, pool, claim, .. }: &'a Entry| DrainBar {
        claim,
        at: *at,
        is_in_window: pools.iter().any(|other| other.name == *pool && is_open(&other.windows, *at)),
        outages: outages.get(claim).copied().unwrap_or_default(),
    };
    timeline.iter().filter(|entry| entry.event.begins_drain() && known.insert(&entry.claim)).map(drain).collect()
}

/// Returns the most nodes that are draining at the same time.
fn most_at_once(timeline: &[Entry]) -> usize {
    let (mut draining, mut most) = (BTreeSet::new(), 0);
    for entry in timeline {
        if entry.event.begins_drain() {
            draining.insert(&entry.claim);
        } else if entry.event == Event::Gone {
            draining.remove(&entry.claim);
        }
        most = most.max(draining.len());
    }
    most
}

/// Returns a panel's summary line, which counts its drains and outages.
fn summary(forecast: &Forecast, drains: &[DrainBar<'_>], most_at_once: usize) -> String {
    let Some(worst) = drains.iter().map(|drain| drain.outages).max() else { return "No drains.".into() };
    let outside = drains.iter().filter(|drain| !drain.is_in_window).count();
    let outages = match drains.iter().map(|drain| drain.outages).sum() {
        _ if forecast.lacks_pods => "Outages are unknown".to_owned(),
        0 => "No outages".to_owned(),
        all => format!("{}, up to {worst} per drain", counted(all, "outage", "outages")),
    };
    format!("{}, {outside} outside windows, up to {most_at_once} at once. {outages}.", counted(drains.len(), "drain", "drains"))
}

/// Rounds to one decimal place.
fn round(length: f64) -> f64 {
    (length * 10.0).round() / 10.0
}
