//! Warns the user of a command that relies on the next pass, if passes have stopped.

use super::{calendar::Calendar, connection::Connection, forecast::describe::OVERDUE_CADENCES};
use crate::{
    api::{
        safe_text::shell_word,
        time::{later, parse_annotation},
    },
    cluster::Cluster,
    kube::session::Session,
};

/// Returns lines that state this `consequence` and how to run a pass, each after a line break. It is empty unless the
/// Lease shows that the next pass is overdue.
pub async fn warning(connection: &Connection, session: &Session, calendar: Calendar, consequence: &str) -> String {
    let Ok(Some(lease)) = session.lease().await else { return String::new() };
    // `abort` renews the Lease without a pass.
    let last = lease.last.as_ref().and_then(|last| parse_annotation(&last.ended_at)).or(lease.since);
    let Some(last) = last else { return String::new() };
    let cadence = connection.setup.config_over(lease.setup()).cadence;
    if session.now() <= later(last, cadence * OVERDUE_CADENCES) {
        return String::new();
    }
    let namespace = shell_word(&connection.terms.namespace);
    format!(
        "\nNo pass has finished since {}. {consequence}\nTo run a pass now: noderotation run -n {namespace} --wait-for-lease 60s",
        calendar.date_time_with_zone(last)
    )
}
