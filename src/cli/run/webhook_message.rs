//! Builds and sends the webhook message that summarizes a maintenance window.

use noderotation_core::{
    api::safe_text::{for_chat, list_first},
    rotation::report::history::digest::Digest,
};
use serde_json::{Value, json};

use super::ReportingArgs;
use crate::{
    cli::{calendar::Calendar, outcomes, outcomes::PoolOutcomes},
    report::{grouping, webhook::Webhook},
};

/// The maximum number of workloads that a message lists.
const NAMED: usize = 3;

/// Posts each summary of a maintenance window (digest) to the webhook. A failure is only logged, because the NodePool's
/// history keeps the same information.
pub(super) async fn send(address: &str, args: &ReportingArgs, digests: &[Digest]) {
    let cluster = args.cluster_name.as_deref().map(str::trim).or_else(|| grouping::cluster(&args.grouping));
    let messages = digests.iter().map(|digest| build_message(digest, cluster));
    // The format comes from a Secret. It is validated here, so that an invalid value doesn't stop the pass.
    let messages: Vec<Value> = match args.webhook_format.as_deref().map_or("slack", str::trim) {
        "slack" => messages.collect(),
        "plain" => messages.map(|message| json!({"text": message["text"]})).collect(),
        other => return tracing::warn!("webhook messages are disabled: --webhook-format is {other:?}, but must be slack or plain"),
    };
    let results = match Webhook::new(address) {
        Ok(_) if digests.is_empty() => return,
        Ok(webhook) => webhook.post(&messages).await,
        Err(error) => return tracing::warn!("webhook messages are disabled: {error}"),
    };
    for (digest, result) in digests.iter().zip(results) {
        match result {
            Ok(()) => tracing::info!(policy = digest.policy, "sent the summary of the last window to the webhook"),
            Err(error) => {
                tracing::warn!(policy = digest.policy, "the webhook may not have received the summary of the last window: {error}")
            }
        }
    }
}

/// Builds the JSON message for one window: a Slack-compatible text, and the same facts as structured fields.
fn build_message(digest: &Digest, cluster: Option<&str>) -> Value {
    let Digest { policy, zone, window, next, pools, gaps, not_back } = digest;
    let calendar = Calendar { now: window.end, zone: *zone };
    let of_pools: Vec<PoolOutcomes<'_>> =
        pools.iter().map(|(pool, entry)| PoolOutcomes { pool, tally: &entry.tally, held: entry.held }).collect();
    let mut text = format!(
        "{}{policy}, {} {zone}: {}.",
        cluster.map(|cluster| format!("{cluster}, ")).unwrap_or_default(),
        calendar.time_range(window.start, window.end),
        outcomes::summarize(&of_pools).unwrap_or("no node was replaced".into()),
    );
    if !not_back.is_empty() {
        text += &format!(" Not recovered after a drain: {}.", list_first(not_back, NAMED));
    }
    text.extend(gaps.iter().map(|gap| format!(" No pass ran from {}.", calendar.time_range(gap.from, gap.to))));
    text.extend(next.map(|next| format!(" Next window: {}.", calendar.date_time(next))));
    json!({
        "text": for_chat(&text),
        "mrkdwn": false,
        "unfurl_links": false,
        "noderotation": {
            "cluster": cluster, "policy": policy, "opensAt": window.start, "closesAt": window.end, "nextOpensAt": next,
            "pools": pools, "gaps": gaps, "notBack": not_back,
        },
    })
}
