//! Writes log lines to standard error, as text or JSON. The core logs nothing: passes turn its notices into log lines.

use std::fmt;

use chrono::SecondsFormat;
use noderotation_core::api::{safe_text::one_line, time::Time};
use tracing::{Subscriber, field::Field};
use tracing_subscriber::{
    field::MakeExt,
    filter::{ParseError, Targets},
    fmt::{
        MakeWriter,
        format::{Writer, debug_fn},
        time::FormatTime,
    },
    layer::SubscriberExt,
};

/// The environment variable with `tracing` directives, such as `debug` or `noderotation=debug,kube=info`.
pub const FILTER_VARIABLE: &str = "NODEROTATION_LOG";
/// The default log filter of a pass. The client library is silenced, because it would log every failed attempt.
pub const DEFAULT_FILTER: &str = "warn,kube_client=off,noderotation=info";

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line, for log collectors.
    Json,
}

/// Formats log timestamps from the pass's clock, so that they agree with the times inside the messages.
struct Timer<N>(N);

impl<N: Fn() -> Time> FormatTime for Timer<N> {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        writer.write_str(&(self.0)().to_rfc3339_opts(SecondsFormat::Millis, true))
    }
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{FILTER_VARIABLE}={0:?} is not a valid log filter, such as debug or noderotation=debug,kube=info: {1}")]
    Filter(String, ParseError),
    #[error("setting up logging")]
    Taken(#[from] tracing::subscriber::SetGlobalDefaultError),
}

/// Starts logging to standard error, for the whole process. `now` reads the pass's clock.
pub fn init(format: LogFormat, filter: &str, colour: bool, now: impl Fn() -> Time + Send + Sync + 'static) -> Result<(), Error> {
    let filter: Targets = filter.parse().map_err(|error| Error::Filter(filter.into(), error))?;
    tracing::subscriber::set_global_default(subscriber(format, filter, colour, now, std::io::stderr))?;
    Ok(())
}

/// Builds a `tracing` subscriber that writes filtered log lines to `writer`, with timestamps from `now`.
fn subscriber<N, W>(format: LogFormat, filter: Targets, colour: bool, now: N, writer: W) -> Box<dyn Subscriber + Send + Sync>
where
    N: Fn() -> Time + Send + Sync + 'static,
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let registry = tracing_subscriber::registry().with(filter);
    let lines = tracing_subscriber::fmt::layer().with_timer(Timer(now)).with_writer(writer);
    match format {
        LogFormat::Text => Box::new(registry.with(lines.with_ansi(colour).with_target(false).fmt_fields(debug_fn(field).delimited(" ")))),
        LogFormat::Json => Box::new(registry.with(lines.json().flatten_event(true).with_current_span(false).with_span_list(false))),
    }
}

/// Writes one field of a text log line as `name=value`, or the message without a name. Line breaks are removed.
fn field(writer: &mut Writer<'_>, field: &Field, value: &dyn fmt::Debug) -> fmt::Result {
    let value = format!("{value:?}");
    let value = one_line(&value);
    if field.name() == "message" { write!(writer, "{value}") } else { write!(writer, "{}={value}", field.name()) }
}

#[cfg(test)]
mod tests {

    use noderotation_core::api::time::parse_annotation;

    use super::*;

    fn now() -> Time {
        parse_annotation("2030-01-02T03:04:05.678Z").unwrap()
    }

    fn lines(format: LogFormat, log: impl FnOnce()) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        tracing::subscriber::with_default(subscriber(format, DEFAULT_FILTER.parse().unwrap(), false, now, file.reopen().unwrap()), log);
        std::fs::read_to_string(file).unwrap()
    }

    #[test]
    fn text_lines_carry_time_level_message_and_fields() {
        let text = lines(LogFormat::Text, || {
            tracing::info!(pool = "web", claim = "web-1", "rotation started");
            tracing::debug!("not told by default");
            tracing::info!(target: "kube", "nor is what libraries say");
            tracing::warn!(target: "kube", "unless it is a warning");
        });
        assert_eq!(
            text,
            "2030-01-02T03:04:05.678Z  INFO rotation started pool=\"web\" claim=\"web-1\"\n\
             2030-01-02T03:04:05.678Z  WARN unless it is a warning\n"
        );
    }

    #[test]
    fn nothing_that_is_logged_begins_a_line_of_its_own() {
        let text = lines(LogFormat::Text, || tracing::info!(error = %"x\n2030 ERROR forged", "it says {}", "a\nb\u{1b}[2J"));
        assert_eq!(text, "2030-01-02T03:04:05.678Z  INFO it says a b\\u{1b}[2J error=x 2030 ERROR forged\n");
    }

    #[test]
    fn json_lines_carry_the_same_as_one_flat_object() {
        let text = lines(LogFormat::Json, || tracing::info!(pool = "web", claims = 3, "looked"));
        let value: serde_json::Value = serde_json::from_str(&text).unwrap();
        let expected = serde_json::json!({
            "timestamp": "2030-01-02T03:04:05.678Z", "level": "INFO", "target": "noderotation::report::log::tests",
            "message": "looked", "pool": "web", "claims": 3,
        });
        assert_eq!(value, expected);
    }

    #[test]
    fn a_filter_that_cannot_be_read_is_named_with_its_variable() {
        let error = init(LogFormat::Text, "noderotation=loud", false, now).unwrap_err();
        assert!(error.to_string().starts_with("NODEROTATION_LOG=\"noderotation=loud\" is not a valid log filter"), "{error}");
    }
}
