//! The answer of `init` for people: the policies, and a report that begins with the verdict.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{
    answer::{Answer, Outcome, Rival},
    changes::Change,
    rollouts::Rollouts,
};
use crate::{
    api::{
        keys,
        line::{first_of, shell_word},
    },
    cli::{
        screen::Screen,
        simulate::text::{calendar, headline, remarks, three_answers},
    },
};

const PAGE: Screen = Screen { width: Some(116), height: None, colour: false, headers: true };
/// Pools that a sentence names.
const NAMED: usize = 20;

/// An administrator applies it, so it has no text from the cluster but valid names.
pub fn manifest(answer: &Answer) -> String {
    let warning =
        if answer.is_safe { "" } else { "# NOT SAFE: no policy keeps every node safe with these windows. This is the mildest try.\n" };
    warning.to_owned() + &answer.manifests.join("---\n")
}

pub fn report(answer: &Answer) -> String {
    // A wrapped flag can't be copied.
    let mut parts = vec![three_answers(&answer.answers[..2], PAGE)];
    parts[0] += &three_answers(&answer.answers[2..], Screen { width: PAGE.width.filter(|_| answer.better_windows.is_none()), ..PAGE });
    parts.extend(list("Not safe:", answer.troubles.iter()));
    parts.extend(list("No policy can help with this:", answer.exceptions.iter().map(|exception| (&exception.pool, &exception.message))));
    parts.extend(list("These policies have a price:", answer.prices.iter()));
    let lead = if answer.forecast.needs_no_passes() { "Only if you install it all the same: " } else { "" };
    parts.extend(changes(&answer.changes, lead));
    parts.extend(answer.rivals.iter().map(rival).map(|sentence| paragraph(&sentence)));
    parts.extend(answer.rollouts.iter().map(rollouts));
    parts.extend(changes(&answer.offers, "Optional, to keep consolidation in the windows: "));
    parts.push(proof(answer));
    parts.extend(remarks(&answer.forecast).iter().map(|remark| paragraph(remark)));
    parts.join("\n")
}

fn paragraph(text: &str) -> String {
    PAGE.wrap(text, 2) + "\n"
}

fn list<'a>(heading: &str, of_pools: impl Iterator<Item = (&'a String, &'a String)>) -> Option<String> {
    let lines: String = of_pools.map(|(pool, words)| paragraph(&format!("- {pool}: {words}"))).collect();
    (!lines.is_empty()).then(|| format!("{heading}\n{lines}"))
}

fn proof(Answer { forecast, image_at, .. }: &Answer) -> String {
    let image = image_at.map_or("no new image".into(), |at| format!("a new image on {}", calendar(forecast).moment(at)));
    let assumed = forecast.assumed.iter().map(|line| paragraph(&format!("- {line}")));
    paragraph(&format!("The forecast, with the needed changes and {image}: {}", headline(forecast))) + &String::from_iter(assumed)
}

/// Pools with the same change share its lines.
fn changes(changes: &[Change], lead: &str) -> Vec<String> {
    let mut alike: BTreeMap<(&str, &str, String), Vec<&Change>> = BTreeMap::new();
    changes.iter().for_each(|change| alike.entry((&change.manifest, &change.cost, change.patch.to_string())).or_default().push(change));
    alike.values().map(|changes| change(changes[0], &Vec::from_iter(changes.iter().map(|change| change.pool.as_str())), lead)).collect()
}

fn change(change: &Change, pools: &[&str], lead: &str) -> String {
    let choice = if change.loosens {
        "Your choice, because it loosens a budget: "
    } else if change.patch_afterwards.is_some() && lead.is_empty() {
        "Your choice, because your budgets leave the manifest: "
    } else {
        ""
    };
    let verb = if lead.is_empty() && choice.is_empty() { "Change" } else { "change" };
    let heading = paragraph(&format!("{lead}{choice}{verb} the manifest of NodePool {}:", pools.join(", ")));
    let lines: String = change.manifest.lines().map(|line| format!("    {line}\n")).collect();
    let when = if change.patch_afterwards.is_some() {
        "Then at once, because the apply removes your entries. Also without a manifest:"
    } else {
        "Without a manifest:"
    };
    let (kind, patch): (_, &Value) = change.addition.as_ref().map_or(("merge", &change.patch), |addition| ("json", addition));
    let command = format!("kubectl patch nodepool {} --type={kind} -p {}", words(pools.iter().copied()), shell_word(&patch.to_string()));
    format!("{heading}{lines}{}{when}\n    {command}\n", paragraph(&change.cost))
}

fn words<'a>(names: impl Iterator<Item = &'a str>) -> String {
    Vec::from_iter(names.map(shell_word)).join(" ")
}

fn rollouts(Rollouts { namespaces, gaps_before, gaps_after, unread, .. }: &Rollouts) -> String {
    let doubt = if unread.is_empty() {
        String::new()
    } else {
        format!(" These were not read, and keep their gaps if their strategy is Recreate: {}.", first_of(unread, NAMED, [", "; 2]))
    };
    let offer = format!(
        "Optional, for {gaps_after} gaps instead of {gaps_before}: let Deployments move by a rollout. Each must bear two Pods at once, as in \
         its own deploys.{doubt} Install the component `rollouts` if you lack it (docs/workloads.md), and label the namespaces:"
    );
    let namespaces = words(namespaces.iter().map(String::as_str));
    format!("{}    kubectl label namespace {namespaces} {}={}\n", paragraph(&offer), keys::MOVE, keys::BY_ROLLOUT)
}

fn rival(Rival { policy, outcome, pools, is_kept }: &Rival) -> String {
    let pools = first_of(pools, NAMED, [", "; 2]);
    let fields =
        if *is_kept { "The new policies have its other fields." } else { "First copy the fields that you need, such as blackouts." };
    match outcome {
        Outcome::Wins => format!(
            "The existing policy {policy} would win on {pools}, so the forecast doesn't hold there. Delete it, or keep it on purpose. {fields}"
        ),
        Outcome::Ties => format!("The existing policy {policy} would tie on {pools}, and nothing would start there. Delete it. {fields}"),
        Outcome::Replaced => {
            format!(
                "An apply changes the windows, the selector, maxAge, maxSurge or the way of the existing policy {policy}. Its other fields stay."
            )
        }
    }
}
