//! Parses a maintenance window as users type it, or as `check` prints it. The policy reader validates its values.

use chrono::Weekday;
use noderotation_core::api::zone::Zone;
use serde_json::{Value, json};

const FORM: &str = "specify days, hours and a time zone, such as \"Wed,Sat 02:00-06:00 Europe/Berlin\". The default time zone is UTC";

/// Parses text such as `Wed,Sat 02:00-06:00 Europe/Berlin` or `every night 1:00 to 5:00 utc` into a JSON entry of
/// `maintenanceWindows`.
pub(crate) fn parse_window(text: &str) -> Result<Value, String> {
    let text = text.replace(" to ", "-").replace('–', "-");
    let text = text.split('-').map(str::trim).collect::<Vec<_>>().join("-");
    let (days, rest) = text.split_at(text.find(|letter: char| letter.is_ascii_digit()).ok_or(FORM)?);
    let (hours, zone) = match Vec::from_iter(rest.split_whitespace())[..] {
        [hours] => (hours, "UTC"),
        [hours, zone] => (hours, zone),
        _ => return Err(FORM.into()),
    };
    let (start, end) = parse_hours(hours)?;
    let zone = Zone::in_any_case(zone).map_or(zone, |zone| zone.name());
    let words = days.split([' ', ',']).filter(|word| !["", "every", "and"].contains(&word.to_lowercase().as_str()));
    let mut days: Vec<String> = words.flat_map(parse_days).collect();
    // In "every Saturday night", the last word may mean Saturday or Sunday.
    if days.len() == 1 && ["day", "night"].contains(&days[0].to_lowercase().as_str()) && text.to_lowercase().starts_with("every") {
        days = parse_days("daily");
    }
    if days.is_empty() {
        return Err(FORM.into());
    }
    Ok(json!({"timezone": zone, "days": days, "start": start, "end": end}))
}

/// Splits a range such as `1:00-5:00` into its start and end as `HH:MM`. Fails if a one-digit end could mean the
/// afternoon.
fn parse_hours(hours: &str) -> Result<(String, String), String> {
    let input = hours.split_once('-').ok_or(FORM)?;
    let [start, end] = [input.0, input.1].map(|time| if time.find(':') == Some(1) { format!("0{time}") } else { time.to_owned() });
    let may_be_afternoon = end != input.1 && end < start && start.as_str() < "13:00";
    if may_be_afternoon {
        return Err(format!("{hours} could end in the afternoon or on the next day: use two digits for the end hour, from 00:00 to 24:00"));
    }
    Ok((start, end))
}

/// Converts a word such as `weekdays` or `Saturday` into items of `days`. An unknown word is returned unchanged.
fn parse_days(word: &str) -> Vec<String> {
    let day = |name: &str| name.parse::<Weekday>().or_else(|_| name.trim_end_matches('s').parse()).ok();
    let range = || word.split_once('-').and_then(|(first, last)| Some(format!("{}-{}", day(first)?, day(last)?)));
    match word.to_lowercase().as_str() {
        "daily" | "nightly" => vec!["Mon-Sun".into()],
        "weekday" | "weekdays" => vec!["Mon-Fri".into()],
        "weekend" | "weekends" => vec!["Sat".into(), "Sun".into()],
        _ => vec![day(word).map(|day| day.to_string()).or_else(range).unwrap_or_else(|| word.into())],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> String {
        let entry = parse_window(text).unwrap();
        let [start, end, zone] = ["start", "end", "timezone"].map(|field| entry[field].as_str().unwrap().to_owned());
        let days = entry["days"].as_array().unwrap().iter().map(|day| day.as_str().unwrap());
        format!("{} {start}-{end} {zone}", Vec::from_iter(days).join(","))
    }

    #[test]
    fn a_window_with_one_meaning_is_read() {
        for (input, meant) in [
            ("Wed,Sat 02:00-06:00 Europe/Berlin", "Wed,Sat 02:00-06:00 Europe/Berlin"),
            ("daily 1:00-5:00", "Mon-Sun 01:00-05:00 UTC"),
            ("Sat, Sun 22:00 - 5:30 utc", "Sat,Sun 22:00-05:30 UTC"),
            ("Saturday 01:00-05:00 europe/berlin", "Sat 01:00-05:00 Europe/Berlin"),
            ("every Saturday and sundays 01:00–05:00", "Sat,Sun 01:00-05:00 UTC"),
            ("weekdays 01:00-05:00 America/Port-au-Prince", "Mon-Fri 01:00-05:00 America/Port-au-Prince"),
            ("Weekends 01:00-05:00 Etc/GMT-2", "Sat,Sun 01:00-05:00 Etc/GMT-2"),
            ("Friday to Monday 09:00-05:00", "Fri-Mon 09:00-05:00 UTC"),
            // As `check` prints them.
            ("every night 01:00 to 05:00 Europe/Berlin", "Mon-Sun 01:00-05:00 Europe/Berlin"),
            ("every day 10:00 to 24:00 UTC", "Mon-Sun 10:00-24:00 UTC"),
            ("Tue, Wed, Thu 02:00 to 06:00 Asia/Tokyo", "Tue,Wed,Thu 02:00-06:00 Asia/Tokyo"),
        ] {
            assert_eq!(read(input), meant);
        }
    }

    #[test]
    fn a_window_with_two_meanings_or_none_is_not_guessed() {
        for text in ["", "daily", "01:00-05:00", "every 01:00-05:00", "daily 01:00", "daily 01:00-05:00 UTC always"] {
            assert_eq!(parse_window(text), Err(FORM.into()), "{text}");
        }
        assert!(parse_window("weekdays 9:00-5:00").unwrap_err().starts_with("9:00-5:00 could end in the afternoon"));
        // The reader of policies refuses these words by name.
        assert_eq!(read("every Saturday night 1-5 PST"), "Sat,night 1-5 PST");
    }
}
