//! The forecast as one picture: days against hours, the windows shaded, and each drain a point that shows its harm.

use std::collections::BTreeSet;

use askama::Template;
use chrono::{NaiveDate, NaiveTime, TimeDelta, Timelike};

use super::text::calendar;
use crate::{
    api::time::{Time, later},
    cli::screen::counted,
    world::{
        history::{Entry, Event, Gap, is_open},
        scenario::forecast::{Forecast, PoolForecast},
    },
};

/// The size of a panel's plot. `templates/picture.svg` has the margins.
const WIDTH: f64 = 660.0;
const HEIGHT: f64 = 168.0;
/// Days with a label, at most.
const TICKS: usize = 6;

#[derive(Template)]
#[template(path = "picture.svg")]
pub struct Picture {
    /// A page has its namespaces from HTML.
    is_file: bool,
    zone: String,
    ticks: Vec<(f64, String)>,
    windows: Vec<Shade>,
    panels: [Panel; 2],
}

struct Shade {
    x: f64,
    y: f64,
    width: f64,
    height: f64,
}

struct Panel {
    name: &'static str,
    summary: String,
    points: Vec<Point>,
}

struct Point {
    x: f64,
    y: f64,
    harm: Harm,
    label: String,
}

/// The worst is last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Harm {
    None,
    Outside,
    Gap,
    Forced,
}

impl Harm {
    const ALL: [Self; 4] = [Self::None, Self::Outside, Self::Gap, Self::Forced];

    /// The name of its shape in the template.
    fn shape(self) -> &'static str {
        match self {
            Self::None => "calm",
            Self::Outside => "outside",
            Self::Gap => "gap",
            Self::Forced => "forced",
        }
    }

    fn words(self) -> &'static str {
        match self {
            Self::None => "in a window",
            Self::Outside => "at other hours",
            Self::Gap => "with a service down",
            Self::Forced => "ended by force",
        }
    }
}

pub fn file(forecast: &Forecast) -> String {
    Picture { is_file: true, ..Picture::of(forecast) }.to_string() + "\n"
}

impl Picture {
    pub fn of(forecast: &Forecast) -> Self {
        let plot = Plot::of(forecast);
        let tick = |(index, day): (usize, &NaiveDate)| (round(plot.column() * index as f64), day.format("%-d %b").to_string());
        let is_inside = |(x, _): &(f64, String)| *x < WIDTH * 0.93;
        Self {
            is_file: false,
            zone: forecast.zone.to_string(),
            ticks: plot.days.iter().enumerate().step_by(plot.days.len().div_ceil(TICKS).max(1)).map(tick).filter(is_inside).collect(),
            windows: plot.windows(),
            panels: [
                plot.panel("Without noderotation", &forecast.timeline_without, |pool| &pool.gaps_without),
                plot.panel("With noderotation", &forecast.timeline, |pool| &pool.gaps),
            ],
        }
    }
}

struct Plot<'a> {
    forecast: &'a Forecast,
    /// In the zone of the windows.
    days: Vec<NaiveDate>,
}

impl<'a> Plot<'a> {
    fn of(forecast: &'a Forecast) -> Self {
        let [first, last] = [forecast.from, forecast.to].map(|at| forecast.zone.local(at).date_naive());
        Self { forecast, days: first.iter_days().take_while(|day| *day <= last).collect() }
    }

    fn column(&self) -> f64 {
        WIDTH / self.days.len() as f64
    }

    /// The left edge of its day, and the height of its hour.
    fn place(&self, at: Time) -> (f64, f64) {
        let local = self.forecast.zone.local(at);
        let day = self.days.partition_point(|day| *day < local.date_naive());
        (self.column() * day as f64, HEIGHT * f64::from(local.num_seconds_from_midnight()) / 86_400.0)
    }

    /// The windows of all pools, cut at each midnight.
    fn windows(&self) -> Vec<Shade> {
        let Forecast { from, to, zone, pools, .. } = self.forecast;
        let all = pools.iter().flat_map(|pool| &pool.windows).map(|window| (window.start.max(*from), window.end.min(*to)));
        let mut shades = Vec::new();
        for (mut start, end) in BTreeSet::from_iter(all) {
            while start < end {
                let tomorrow = zone.local(start).date_naive().succ_opt().and_then(|day| zone.instants(day.and_time(NaiveTime::MIN)));
                let stop = tomorrow.map_or(end, |(midnight, _)| midnight).clamp(later(start, TimeDelta::seconds(1)), end);
                let ((x, top), (_, bottom)) = (self.place(start), self.place(later(stop, -TimeDelta::seconds(1))));
                shades.push(Shade { x: round(x), y: round(top), width: round(self.column()), height: round((bottom - top).max(0.0)) });
                start = stop;
            }
        }
        shades
    }

    fn panel(&self, name: &'static str, timeline: &[Entry], gaps: fn(&PoolForecast) -> &Vec<Gap>) -> Panel {
        let pools = &self.forecast.pools;
        let forced = BTreeSet::from_iter(timeline.iter().filter(|entry| entry.event == Event::Forced).map(|entry| &entry.claim));
        let with_gap = BTreeSet::from_iter(pools.iter().flat_map(gaps).map(|gap| &gap.claim));
        let mut known = BTreeSet::new();
        let mut points = Vec::new();
        for Entry { at, pool, claim, .. } in timeline.iter().filter(|entry| entry.event.begins_drain() && known.insert(&entry.claim)) {
            let Some(index) = pools.iter().position(|other| other.name == *pool) else { continue };
            let harm = if forced.contains(claim) {
                Harm::Forced
            } else if with_gap.contains(claim) {
                Harm::Gap
            } else if is_open(&pools[index].windows, *at) {
                Harm::None
            } else {
                Harm::Outside
            };
            // Pools stand side by side in a day, because they often drain in the same minute.
            let (x, y) = self.place(*at);
            let x = x + self.column() * (index as f64 + 0.5) / pools.len() as f64;
            let label = format!("{claim}, {}", calendar(self.forecast).moment(*at));
            points.push(Point { x: round(x), y: round(y), harm, label });
        }
        // The worst are drawn last, so nothing hides them.
        points.sort_by_key(|point| point.harm);
        Panel { name, summary: summary(&points), points }
    }
}

fn summary(points: &[Point]) -> String {
    let part = |alike: &[Point]| format!("{} {}", alike.len(), alike[0].harm.words());
    let parts = Vec::from_iter(points.chunk_by(|one, other| one.harm == other.harm).map(part));
    let drains = counted(points.len(), "drain", "drains");
    if parts.is_empty() { drains } else { format!("{drains}: {}", parts.join(", ")) }
}

fn round(length: f64) -> f64 {
    (length * 10.0).round() / 10.0
}
