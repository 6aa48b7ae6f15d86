//! The answer of `init` for people: the policies, then all that the operator must do and know.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{
    answer::{Answer, Outcome, Rival},
    changes::Change,
};
use crate::{
    api::line::{first_of, shell_word},
    cli::{
        screen::Screen,
        simulate::text::{headline, remarks, three_answers},
    },
};

const PAGE: Screen = Screen { width: Some(116), height: None, colour: false, headers: true };
/// Pools that a sentence names.
const NAMED: usize = 20;

/// An administrator applies it, so it has no text from the cluster but valid names.
pub fn manifest(answer: &Answer) -> String {
    answer.manifests.join("---\n")
}

pub fn report(answer: &Answer) -> String {
    let mut parts = changes(&answer.changes);
    parts.extend(answer.rivals.iter().map(rival).map(|sentence| paragraph(&sentence)));
    if !answer.exceptions.is_empty() {
        let lines = answer.exceptions.iter().map(|exception| paragraph(&format!("- {}: {}", exception.pool, exception.message)));
        parts.push(format!("No policy can help with this:\n{}", String::from_iter(lines)));
    }
    parts.extend((!answer.is_safe).then(|| too_little_time(answer)));
    let assumed = answer.forecast.assumed.iter().map(|line| paragraph(&format!("- {line}")));
    let proof =
        paragraph(&format!("The forecast, with these changes and a new image on day {}: {}", answer.image_day, headline(&answer.forecast)));
    parts.push(proof + &String::from_iter(assumed));
    parts.extend(remarks(&answer.forecast).iter().map(|remark| paragraph(remark)));
    parts.push(three_answers(&answer.forecast, PAGE).replace("remarks below", "remarks above"));
    parts.join("\n")
}

fn paragraph(text: &str) -> String {
    PAGE.wrap(text, 2) + "\n"
}

/// Pools with the same change share its lines.
fn changes(changes: &[Change]) -> Vec<String> {
    let mut alike: BTreeMap<(&str, &str), Vec<&Change>> = BTreeMap::new();
    changes.iter().for_each(|change| alike.entry((&change.manifest, &change.cost)).or_default().push(change));
    let part = |((manifest, cost), changes): ((&str, &str), Vec<&Change>)| {
        let pools = Vec::from_iter(changes.iter().map(|change| change.pool.as_str()));
        let lines: String = manifest.lines().map(|line| format!("    {line}\n")).collect();
        let words = Vec::from_iter(pools.iter().map(|pool| shell_word(pool))).join(" ");
        let command =
            |kind, patch: &Value| format!("    kubectl patch nodepool {words} --type={kind} -p {}\n", shell_word(&patch.to_string()));
        let mut text = paragraph(&format!("Change the manifest of NodePool {}:", pools.join(", ")));
        text += &format!("{lines}{}Without a manifest:\n{}", paragraph(cost), command("merge", &changes[0].patch));
        text.extend(
            changes[0].patch_afterwards.iter().map(|patch| format!("In any case, after the first pass:\n{}", command("json", patch))),
        );
        text
    };
    alike.into_iter().map(part).collect()
}

fn rival(Rival { policy, outcome, pools }: &Rival) -> String {
    let pools = first_of(pools, NAMED, [", "; 2]);
    match outcome {
        Outcome::Wins => format!(
            "The existing policy {policy} would win on {pools}, so the forecast doesn't hold there. Delete it, or keep it on purpose."
        ),
        Outcome::Ties => format!("The existing policy {policy} would tie on {pools}, and nothing would start there. Delete it."),
        Outcome::Replaced => format!(
            "The existing policy {policy} has other settings, which an apply replaces. Copy those that you need, such as blackouts."
        ),
    }
}

fn too_little_time(answer: &Answer) -> String {
    let flag = |window: &Value| {
        let [start, end, zone] = ["start", "end", "timezone"].map(|field| window[field].as_str().unwrap_or_default());
        format!("--window \"daily {start}-{end} {zone}\"")
    };
    let remedy = match &answer.better_windows {
        Some(windows) => format!("These are enough: {}", Vec::from_iter(windows.iter().map(flag)).join(" ")),
        None => {
            "Not even 12 hours on every day are enough. Raise expireAfter, or replace the oldest nodes by `noderotation open` first.".into()
        }
    };
    let lines = answer.troubles.iter().map(|(pool, trouble)| paragraph(&format!("- {pool}: {trouble}")));
    format!("The windows are too short or too rare:\n{}{}", String::from_iter(lines), paragraph(&remedy))
}
