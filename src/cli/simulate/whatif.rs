//! Windows, what-ifs and their times, as they are typed on the command line.

use chrono::TimeDelta;
use serde_json::{Value, json};

use crate::{
    api::{
        budget::Nodes,
        time::{Time, later},
        zone::Zone,
    },
    cli::typed,
    policy::{Policy, Window, read},
    schedule::window::Schedule,
};

/// The name of the policy of `--window`.
pub const POLICY: &str = "windows";

pub const DAILY: &str = "Mon-Sun";

/// The time of a what-if.
#[derive(Debug, Clone, PartialEq)]
pub enum When {
    /// From the opening of the first window on.
    For(TimeDelta),
    /// `[from, to)`.
    Between(Time, Time),
    /// Each day. `false`: in the zone of the windows instead of its own.
    Daily(Box<Window>, bool),
}

/// `FROM/TO`.
fn between(text: &str) -> Option<Result<When, String>> {
    let (from, to) = text.split_once('/')?;
    Some(match (typed::instant(from), typed::instant(to)) {
        (Ok(from), Ok(to)) if from < to => Ok(When::Between(from, to)),
        (Ok(_), Ok(_)) => Err("TO must be later than FROM".into()),
        (Err(why), _) | (_, Err(why)) => Err(why.into()),
    })
}

pub fn at_once(text: &str) -> Result<Nodes, &'static str> {
    (read::AT_ONCE.read)(&text.into()).ok_or(read::AT_ONCE.message)
}

/// An outage: `6h`, or `FROM/TO`.
pub fn outage(text: &str) -> Result<When, String> {
    let advice = "must be a duration such as 6h, or FROM/TO with two dates or timestamps";
    between(text).unwrap_or_else(|| typed::span(text).map(When::For).map_err(|_| advice.into()))
}

/// Hours without capacity: `02:00-03:00`, perhaps with a zone, or `FROM/TO`.
pub fn hours(text: &str) -> Result<When, String> {
    if let Some(when) = between(text).filter(|_| !text.contains(' ')) {
        return when;
    }
    let advice = || "must be hours such as 02:00-03:00 or \"02:00-03:00 Europe/Berlin\", or FROM/TO with two timestamps".to_owned();
    let entry = typed::window::entry(&format!("daily {text}")).map_err(|_| advice())?;
    let has_zone = text.split_whitespace().last().is_some_and(|word| word.starts_with(char::is_alphabetic));
    let policy = under(vec![entry])?;
    let window = policy.settings.windows.into_iter().next().ok_or_else(advice)?;
    Ok(When::Daily(Box::new(window), has_zone))
}

/// An entry of `maintenanceWindows`: `Wed,Sat 02:00-06:00 Europe/Berlin`.
pub fn window(text: &str) -> Result<Value, String> {
    let entry = typed::window::entry(text)?;
    under(vec![entry.clone()]).map(|_| entry)
}

/// A policy for every pool with these windows. The error names each wrong field.
pub fn under(windows: Vec<Value>) -> Result<Policy, String> {
    let object = json!({
        "metadata": {"name": POLICY, "uid": POLICY, "generation": 1},
        "spec": {"nodePoolSelector": {}, "maintenanceWindows": windows, "surge": {"readyTimeout": "20m"}},
    });
    let policy = read::policy(&object);
    let problems = policy.problems.iter().map(|problem| {
        let text = problem.to_string();
        text.strip_prefix("spec.maintenanceWindows[0].").unwrap_or(&text).to_owned()
    });
    let problems: Vec<String> = problems.collect();
    if problems.is_empty() { Ok(policy) } else { Err(problems.join("; ")) }
}

impl When {
    /// The stretches of time between these instants, in order.
    pub fn stretches(&self, from: Time, until: Time, zone: Zone, first_opening: Option<Time>) -> Vec<(Time, Time)> {
        match self {
            Self::For(span) => {
                let begin = first_opening.unwrap_or(from);
                vec![(begin, later(begin, *span))]
            }
            Self::Between(from, to) => vec![(*from, *to)],
            Self::Daily(window, has_zone) => {
                let window = Window { timezone: if *has_zone { window.timezone } else { zone }, ..(**window).clone() };
                let schedule = Schedule::of(&[window], from);
                let inside = schedule.occurrences.iter().filter(|occurrence| occurrence.end > from && occurrence.start < until);
                inside.map(|occurrence| (occurrence.start, occurrence.end)).collect()
            }
        }
    }
}
