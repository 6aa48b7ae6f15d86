//! Decides for all screens whether passes have stopped, and warns the user of a command that relies on them.

use chrono::TimeDelta;
use noderotation_core::api::time::{Time, later};

use super::{
    calendar::Calendar,
    connection::{Connection, Lease},
};
use crate::{
    cluster::Cluster,
    kube::{
        lease::{LastPass, Record},
        session::Session,
    },
};

/// Passes are overdue after this many cadences. A single skipped or hanging pass is harmless, as the next one catches
/// up.
const CADENCES: i32 = 3;

pub(super) struct Overdue {
    /// When the last pass ended.
    last: Time,
    pub since: Time,
}

/// Returns since when the next pass is overdue, if it is. `abort` and passes that are killed renew the Lease too, so its
/// own time only counts if no pass has ever ended.
pub(super) fn find(lease: &Record, now: Time, cadence: TimeDelta) -> Option<Overdue> {
    let last = lease.last.as_ref().and_then(LastPass::ended).or(lease.since)?;
    let since = later(last, cadence * CADENCES);
    (since < now).then_some(Overdue { last, since })
}

/// Returns lines that state this `consequence` and how to run a pass, each after a line break. It is empty unless the
/// next pass is overdue.
pub(super) async fn warning(connection: &Connection, session: &Session, calendar: Calendar, consequence: &str) -> String {
    let Ok(Some(lease)) = session.lease().await else { return String::new() };
    let cadence = connection.setup.config_over(lease.setup()).cadence;
    let Some(Overdue { last, .. }) = find(&lease, session.now(), cadence) else { return String::new() };
    format!(
        "\nNo pass has finished since {}. {consequence}\nTo run a pass now: noderotation run --wait-for-lease 60s",
        calendar.date_time_with_zone(last)
    )
}

/// Returns a warning for a forecast if no pass has ever run, or if the next one is overdue.
pub(super) fn missed_passes_warning(lease: &Lease, now: Time, cadence: TimeDelta, calendar: Calendar) -> Option<String> {
    let since = match lease.as_ref().ok()? {
        None => "in this cluster yet".into(),
        Some(record) => format!("since {}", calendar.date_time(find(record, now, cadence)?.last)),
    };
    Some(format!("No pass has run {since}. Until the CronJob runs, noderotation replaces no nodes."))
}
