//! The places of marks, bands and bars on the page.

use std::{collections::BTreeMap, fmt};

use chrono::{NaiveDate, NaiveTime, TimeDelta};

use crate::{
    api::time::{Time, later},
    cli::simulate::text,
    world::{
        history::{Entry, Event},
        scenario::{
            forecast::{Forecast, PoolForecast},
            sum::{Stretch, Tally},
        },
    },
};

/// A part of the width or the height, in thousandths of a percent.
#[derive(Debug, Clone, Copy, PartialEq, PartialOrd)]
pub struct Share(i64);

const WHOLE: i64 = 100_000;
/// From here on, a mark has too little room on its right.
const LATE: Share = Share(92_000);

pub struct Tick {
    pub left: Share,
    pub label: String,
}

/// A window or a blackout, behind the marks.
pub struct Band {
    pub kind: &'static str,
    pub left: Share,
    pub width: Share,
    pub label: String,
}

pub struct Lane {
    pub name: &'static str,
    pub marks: Vec<Mark>,
}

/// The events of one kind on a day, or in a week, at the time of the first one.
pub struct Mark {
    pub kind: &'static str,
    pub left: Share,
    /// Near the end of the timeline, a mark stands on the left of its moment.
    pub is_late: bool,
    pub day: NaiveDate,
    pub count: usize,
    pub label: String,
}

pub struct Chart {
    pub name: &'static str,
    pub label: String,
    pub bars: Vec<Bar>,
}

pub struct Bar {
    pub kind: &'static str,
    pub left: Share,
    pub width: Share,
    pub top: Share,
    pub height: Share,
    pub label: String,
}

/// The number of nodes over time, below the limit of `spec.limits`.
pub struct Headroom {
    pub limit: Share,
    /// A path of SVG.
    pub line: String,
}

impl Share {
    fn of(part: i64, whole: i64) -> Self {
        Self(part.clamp(0, whole.max(1)).saturating_mul(WHOLE) / whole.max(1))
    }

    fn at(forecast: &Forecast, at: Time) -> Self {
        Self::of((at - forecast.from).num_seconds(), (forecast.to - forecast.from).num_seconds())
    }
}

impl fmt::Display for Share {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{:03}", self.0 / 1000, self.0 % 1000)
    }
}

pub fn ticks(forecast: &Forecast) -> Vec<Tick> {
    let days = (forecast.to - forecast.from).num_days().max(1);
    let times = (0..days).step_by(usize::try_from(days / 4).unwrap_or(1).max(1)).map(|day| later(forecast.from, TimeDelta::days(day)));
    let tick = |at| Tick { left: Share::at(forecast, at), label: forecast.zone.local(at).format("%-d %b").to_string() };
    times.map(tick).filter(|tick| tick.left < LATE).collect()
}

/// The windows, then the blackouts.
pub fn bands(forecast: &Forecast, pool: &PoolForecast) -> Vec<Band> {
    let calendar = text::calendar(forecast);
    let band = |kind, name: &str, from, to| {
        let [left, right] = [from, to].map(|at| Share::at(forecast, at));
        Band { kind, left, width: Share(right.0 - left.0), label: format!("{name}, {}", calendar.stretch(from, to)) }
    };
    let windows = pool.windows.iter().map(|window| band("window", "window", window.start, window.end));
    let blackouts =
        pool.blackouts.iter().map(|one| band("blackout", if one.reason.is_empty() { "blackout" } else { &one.reason }, one.start, one.end));
    windows.chain(blackouts).collect()
}

/// Lanes without a mark are left out: the sentence above them has the zeros.
pub fn lanes(forecast: &Forecast, with: &[&Entry], without: &[&Entry]) -> Vec<Lane> {
    let expired = [(Event::Expired, "expired", "expired by Karpenter")];
    let drifted = [(Event::Drifted, "rotated", "replaced for drift")];
    let troubles = [
        (Event::Failed, "failed", "attempts failed"),
        (Event::WindowMissed, "failed", "windows missed"),
        (Event::Forced, "expired", "drains ended by force"),
    ];
    let lane = |name, entries: &[&Entry], events: &[(Event, &'static str, &str)]| Lane {
        name,
        marks: events.iter().flat_map(|(event, kind, word)| marks(forecast, entries, *event, kind, word)).collect(),
    };
    let lanes = [
        lane("Replaced", with, &[(Event::Draining, "rotated", "replaced")]),
        lane("Drifted", with, &drifted),
        lane("Failed", with, &troubles),
        lane("Expired", with, &expired),
        lane("Drifted without noderotation", without, &drifted),
        lane("Expired without noderotation", without, &expired),
    ];
    lanes.into_iter().filter(|lane| !lane.marks.is_empty()).collect()
}

fn marks(forecast: &Forecast, entries: &[&Entry], event: Event, kind: &'static str, word: &str) -> Vec<Mark> {
    let mut days: BTreeMap<NaiveDate, (Time, usize)> = BTreeMap::new();
    for entry in entries.iter().filter(|entry| entry.event == event) {
        days.entry(forecast.day(entry.at)).or_insert((entry.at, 0)).1 += 1;
    }
    let mark = |(day, (at, count)): (NaiveDate, (Time, usize))| {
        let left = Share::at(forecast, at);
        Mark { kind, left, is_late: left > LATE, day, count, label: format!("{}: {count} {word}", text::day(forecast, day)) }
    };
    days.into_iter().map(mark).collect()
}

/// The nodes that end on a day, or in a week.
#[derive(Clone, Copy)]
struct Ends {
    replaced: usize,
    expired: usize,
}

impl Ends {
    fn of(tallies: &[&Tally]) -> Self {
        let sum = |events: &[Event]| tallies.iter().flat_map(|tally| events.iter().map(|event| tally.of(*event))).sum();
        Self { replaced: sum(&[Event::Draining, Event::Drifted, Event::Fallback]), expired: sum(&[Event::Expired]) }
    }
}

/// The ends of all pools, with noderotation and without, and the number of nodes that the full height stands for.
pub fn charts(forecast: &Forecast) -> ([Chart; 2], usize) {
    let stretches = forecast.stretches(None);
    let ends = |of: fn(&Stretch) -> Ends| stretches.iter().map(|stretch| (stretch.day, of(stretch))).collect::<Vec<_>>();
    let with = ends(|stretch| Ends::of(&[&stretch.inside, &stretch.outside]));
    let without = ends(|stretch| Ends::of(&[&stretch.without]));
    let most = with.iter().chain(&without).map(|(_, ends)| ends.replaced + ends.expired).max().unwrap_or_default();
    ([chart(forecast, "With noderotation", &with, most), chart(forecast, "Without", &without, most)], most)
}

fn chart(forecast: &Forecast, name: &'static str, days: &[(NaiveDate, Ends)], most: usize) -> Chart {
    let height = |count: usize| Share::of(whole(count), whole(most));
    let mut bars = Vec::new();
    for (day, Ends { replaced, expired }) in days.iter().copied() {
        let Some((from, _)) = forecast.zone.instants(day.and_time(NaiveTime::MIN)) else { continue };
        let [left, right] = [from, later(from, TimeDelta::days(forecast.step()))].map(|at| Share::at(forecast, at));
        let bar = |kind, count, below, word: &str| Bar {
            kind,
            left,
            width: Share((right.0 - left.0) * 4 / 5),
            top: Share(WHOLE - height(count + below).0),
            height: height(count),
            label: format!("{}: {count} {word}", text::day(forecast, day)),
        };
        bars.extend((expired > 0).then(|| bar("expired", expired, 0, "expired")));
        bars.extend((replaced > 0).then(|| bar("rotated", replaced, expired, "replaced")));
    }
    let sum = |count: fn(&Ends) -> usize| days.iter().map(|(_, ends)| count(ends)).sum::<usize>();
    Chart { name, label: format!("{name}: {} nodes replaced, {} expired", sum(|ends| ends.replaced), sum(|ends| ends.expired)), bars }
}

/// `None` if `spec.limits` has no number of nodes.
pub fn headroom(forecast: &Forecast, pool: &PoolForecast, entries: &[&Entry]) -> Option<Headroom> {
    let limit = pool.node_limit?;
    let mut count = whole(pool.nodes);
    let mut steps = vec![(forecast.from, count)];
    for entry in entries {
        count += match entry.event {
            Event::Launched => 1,
            Event::Gone | Event::LaunchFailed => -1,
            _ => continue,
        };
        steps.push((entry.at, count));
    }
    // One node more or less must be visible in a large pool, too.
    let counts = || steps.iter().map(|(_, count)| *count).chain([limit]);
    let (bottom, top) = (counts().min()?.saturating_sub(1), counts().max()?.saturating_add(1));
    let level = |count: i64| Share::of(top.saturating_sub(count), top.saturating_sub(bottom));
    let line: String = steps.iter().map(|(at, count)| format!("H{}V{}", Share::at(forecast, *at), level(*count))).collect();
    Some(Headroom { limit: level(limit), line: format!("M0 {}{line}H100", level(whole(pool.nodes))) })
}

fn whole(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
