//! Parses the windows and what-if periods that are given on the command line.

use chrono::TimeDelta;
use noderotation_core::{
    api::{
        budget::Nodes,
        time::{Time, later},
        zone::Zone,
    },
    policy::{Policy, Window, read},
    schedule::window::Schedule,
};
use serde_json::{Value, json};

use crate::cli::value_parsers;

/// The name of the policy that `--window` creates.
pub(crate) const POLICY: &str = "windows";

/// The value of `days` for a window on every day.
pub(crate) const DAILY: &str = "Mon-Sun";

/// The period during which a what-if applies.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum WhatIfPeriod {
    /// A period of this length that starts when the first window opens.
    For(TimeDelta),
    /// The period from the first time up to, but not including, the second.
    Between(Time, Time),
    /// Fixed hours of every day. If the flag is false, they are in the time zone of the maintenance windows.
    Daily(Box<Window>, bool),
}

/// Parses a period written as `FROM/TO`. Returns `None` if the text has no slash.
fn parse_between(text: &str) -> Option<Result<WhatIfPeriod, String>> {
    let (from, to) = text.split_once('/')?;
    Some(match (value_parsers::parse_time(from), value_parsers::parse_time(to)) {
        (Ok(from), Ok(to)) if from < to => Ok(WhatIfPeriod::Between(from, to)),
        (Ok(_), Ok(_)) => Err("TO must be later than FROM".into()),
        (Err(why), _) | (_, Err(why)) => Err(why.into()),
    })
}

/// Parses a number or percentage of nodes, for `--max-surge`.
pub(crate) fn parse_node_count(text: &str) -> Result<Nodes, &'static str> {
    (read::NODES.read)(&text.into()).ok_or(read::NODES.message)
}

/// Parses the value of `--outage`: a duration such as `6h`, or `FROM/TO`.
pub(crate) fn parse_missed_passes(text: &str) -> Result<WhatIfPeriod, String> {
    let advice = "must be a duration such as 6h, or FROM/TO with two dates or timestamps";
    parse_between(text).unwrap_or_else(|| value_parsers::parse_span(text).map(WhatIfPeriod::For).map_err(|_| advice.into()))
}

/// Parses the value of `--fail-capacity`: daily hours such as `02:00-03:00` with an optional time zone, or `FROM/TO`.
pub(crate) fn parse_hours(text: &str) -> Result<WhatIfPeriod, String> {
    if let Some(when) = parse_between(text).filter(|_| !text.contains(' ')) {
        return when;
    }
    let advice = || "must be hours such as 02:00-03:00 or \"02:00-03:00 Europe/Berlin\", or FROM/TO with two timestamps".to_owned();
    let entry = value_parsers::window::parse_window(&format!("daily {text}")).map_err(|_| advice())?;
    let has_zone = text.split_whitespace().last().is_some_and(|word| word.starts_with(char::is_alphabetic));
    let policy = policy_with_windows(vec![entry])?;
    let window = policy.settings.windows.into_iter().next().ok_or_else(advice)?;
    Ok(WhatIfPeriod::Daily(Box::new(window), has_zone))
}

/// Parses and validates a `--window` such as `Wed,Sat 02:00-06:00 Europe/Berlin`, and returns it as an entry of
/// `maintenanceWindows`.
pub(crate) fn parse_window(text: &str) -> Result<Value, String> {
    let entry = value_parsers::window::parse_window(text)?;
    policy_with_windows(vec![entry.clone()]).map(|_| entry)
}

/// Builds a policy with these windows that selects every NodePool. The error lists each invalid field.
pub(crate) fn policy_with_windows(windows: Vec<Value>) -> Result<Policy, String> {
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

impl WhatIfPeriod {
    /// Returns the start and end of each period in which the what-if applies, in order. Daily periods are limited to
    /// those that overlap `from..until`.
    pub(crate) fn intervals(&self, from: Time, until: Time, zone: Zone, first_opening: Option<Time>) -> Vec<(Time, Time)> {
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
