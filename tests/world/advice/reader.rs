//! Carries out each command and step on a screen. It only uses the true cause where a sentence has a condition.

use noderotation::world::models::World;
use noderotation_core::{
    api::{keys, time::to_annotation},
    effect::Kind,
};

use super::trouble::{Trouble, down};
use crate::{operator::Operator, runbook::INDEFINITELY};

pub fn follow(screen: &str, trouble: &mut Trouble, world: &mut World) {
    for sentence in screen.lines().flat_map(|line| line.split(". ")) {
        let commands = Vec::from_iter(sentence.split('`').skip(1).step_by(2).filter(|code| code.contains(' ')));
        let pins = sentence.split(' ').any(|word| word.eq_ignore_ascii_case("pin"));
        if (commands.is_empty() && !pins) || !applies(sentence, trouble, world) {
            continue;
        }
        if pins {
            trouble.pin(world);
        }
        commands.into_iter().for_each(|command| run(command, world));
    }
}

/// Says why an operator couldn't rely on this screen of one NodePool at night.
pub fn flaw(screen: &str) -> Option<&'static str> {
    let words = Vec::from_iter(screen.split_whitespace().map(|word| word.trim_start_matches('`').to_lowercase()));
    let asks_for_action = words.iter().any(|word| ["check", "fix", "pin", "raise", "freeze", "rotate", "abort"].contains(&word.as_str()));
    // The summary also counts failures that need no action any more.
    let has_failure = screen.split("So far:").next().is_some_and(|present| present.contains("fail"));
    if words.len() > 250 {
        Some("it has more than 250 words")
    } else if screen.starts_with("No action needed") && asks_for_action {
        Some("it asks for an action")
    } else if screen.matches(" failed attempt").count() > 1 {
        Some("failed attempts have several lines")
    } else if screen.starts_with("Action needed") && has_failure && screen.matches("docs/runbook.md#").count() != 1 {
        Some("it doesn't name one section of the runbook")
    } else if screen.matches('(').count() != screen.matches(')').count() {
        Some("a parenthesis is not closed")
    } else {
        None
    }
}

fn applies(sentence: &str, trouble: &Trouble, world: &World) -> bool {
    match sentence.split_once(", ").unwrap_or_default().0 {
        "If the AMI is bad" => trouble.cause.is_bad_ami(),
        // That is for the next working day, when the cause is known.
        "If the AMI is good" => false,
        "If that lasts" => true,
        "After a fix" => trouble.pinned_at.is_some(),
        "Once the cause is resolved" => down(world).is_empty(),
        condition if condition.starts_with("If ") => panic!("unknown condition: {sentence}"),
        _ => true,
    }
}

fn run(command: &str, world: &mut World) {
    match Vec::from_iter(command.split(' '))[..] {
        ["noderotation", "freeze", pool] => world.annotate(Kind::NodePool, pool, keys::FREEZE, Some(INDEFINITELY)),
        ["noderotation", "unfreeze", pool] => world.annotate(Kind::NodePool, pool, keys::FREEZE, None),
        ["noderotation", "rotate", node] => {
            let (claim, _) = world.view.claims.iter().find(|(name, claim)| *name == node || claim.node() == Some(node)).unwrap();
            world.annotate(Kind::NodeClaim, &claim.clone(), keys::ROTATE_REQUESTED, Some(&to_annotation(world.now)));
        }
        ["noderotation", "status" | "nodes" | "plan", ..] | ["kubectl", "describe", ..] => {}
        _ => panic!("unknown command: {command}"),
    }
}
