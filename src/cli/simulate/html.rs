//! The forecast as a page: one file, no script, no network. `templates/page.html` escapes every value. Marks on the
//! timeline are links to the day's row in the table, so that keyboards and screen readers reach them.

use askama::Template;

use super::{
    answers::{Answer, answers},
    text,
};
use crate::{
    cli::screen::counted,
    world::{
        history::Entry,
        scenario::{
            forecast::{Forecast, PoolForecast},
            sum::Stretch,
        },
    },
};

mod timeline;

use timeline::{Band, Chart, Headroom, Lane, Tick};

/// Events that are listed for each pool; `-o json` has all of them.
const LISTED: usize = 2000;

#[derive(Template)]
#[template(path = "page.html")]
struct Page<'a> {
    forecast: &'a Forecast,
    version: &'static str,
    answers: [Answer; 3],
    headline: String,
    /// `day` or `week`.
    stretch: &'static str,
    ticks: Vec<Tick>,
    charts: [Chart; 2],
    /// The full height of the charts.
    scale: String,
    compared: Vec<(&'static str, [usize; 2])>,
    remarks: Vec<String>,
    pools: Vec<Pool<'a>>,
}

struct Pool<'a> {
    name: &'a str,
    about: String,
    size: String,
    bands: Vec<Band>,
    blackouts: Vec<String>,
    lanes: Vec<Lane>,
    headroom: Option<Headroom>,
    days: Vec<(String, Stretch)>,
    events: Vec<&'a Entry>,
    unlisted: usize,
}

pub fn page(forecast: &Forecast) -> String {
    let stretch = if forecast.step() == 7 { "week" } else { "day" };
    let (charts, most) = timeline::charts(forecast);
    let page = Page {
        forecast,
        version: env!("CARGO_PKG_VERSION"),
        answers: answers(forecast),
        headline: text::headline(forecast),
        stretch,
        ticks: timeline::ticks(forecast),
        charts,
        scale: format!("{} in a {stretch}", counted(most, "node", "nodes")),
        compared: text::comparison(forecast),
        remarks: text::remarks(forecast),
        pools: forecast.pools.iter().map(|pool| Pool::of(forecast, pool)).collect(),
    };
    page.to_string()
}

impl<'a> Pool<'a> {
    fn of(forecast: &'a Forecast, pool: &'a PoolForecast) -> Self {
        let of_pool = |timeline: &'a [Entry]| timeline.iter().filter(|entry| entry.pool == pool.name).collect::<Vec<_>>();
        let mut events = of_pool(&forecast.timeline);
        let lanes = timeline::lanes(forecast, &events, &of_pool(&forecast.timeline_without));
        let headroom = timeline::headroom(forecast, pool, &events);
        let unlisted = events.split_off(events.len().min(LISTED)).len();
        let bands = timeline::bands(forecast, pool);
        let limit = pool.node_limit.map(|limit| format!("; spec.limits allow {limit}")).unwrap_or_default();
        Self {
            name: &pool.name,
            about: about(pool),
            size: format!("Nodes: {} at first, {} at most{limit}.", pool.nodes, pool.with.most_nodes),
            blackouts: bands[pool.windows.len()..].iter().map(|band| band.label.clone()).collect(),
            bands,
            lanes,
            headroom,
            days: forecast.stretches(Some(&pool.name)).into_iter().map(|stretch| (text::day(forecast, stretch.day), stretch)).collect(),
            events,
            unlisted,
        }
    }
}

fn about(pool: &PoolForecast) -> String {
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
