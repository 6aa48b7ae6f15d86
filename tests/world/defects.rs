//! A test of the ledger: real defects, one for each invariant, are caught by the seeds that the soak plays.

use noderotation::{
    api::{keys, totals::Totals},
    effect::{ClaimWrite, Effect, Kind, NodeWrite, Outcome, PlaceholderWrite, PoolWrite},
    rotation::surge::pod::claim_of,
    view::View,
    world::pool::PoolWorld,
};

use crate::{operator::Operator, soak::story};

/// A defect of the engine, planted in its View, its writes or its notices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Defect {
    /// (1) It does not see anchors, nor keep them.
    BlindToAnchors,
    /// (2) It never removes its marks from Nodes.
    LeaveMarks,
    /// (3) It keeps the placeholder through the drain, so that Karpenter brings a third node.
    KeepPlaceholder,
    /// (3) It uncordons Nodes that somebody else cordoned.
    Uncordon,
    /// (4) It takes every hour for an open window.
    IgnoreWindows,
    /// (5) It believes a placeholder to run that doesn't.
    BelieveTheSurge,
    /// (6) It counts an outcome twice.
    CountTwice,
    /// (7) It tells everything twice.
    AnnounceTwice,
    /// (8) It never releases an anchor.
    NeverRelease,
}

const DEFECTS: [(Defect, &str); 9] = [
    (Defect::BlindToAnchors, "(1)"),
    (Defect::LeaveMarks, "(2)"),
    (Defect::KeepPlaceholder, "(3)"),
    (Defect::Uncordon, "(3)"),
    (Defect::IgnoreWindows, "(4)"),
    (Defect::BelieveTheSurge, "(5)"),
    (Defect::CountTwice, "(6)"),
    (Defect::AnnounceTwice, "(7)"),
    (Defect::NeverRelease, "(8)"),
];

impl Defect {
    /// Whether a write is left out, and reported as done.
    pub fn swallows(self, effect: &Effect) -> bool {
        match self {
            Self::BlindToAnchors => matches!(effect, Effect::Claim(_, ClaimWrite::BackOff { .. })),
            Self::LeaveMarks => matches!(effect, Effect::Node(_, NodeWrite::Restore { .. })),
            Self::KeepPlaceholder => matches!(effect, Effect::Placeholder(PlaceholderWrite::Delete { .. })),
            Self::NeverRelease => matches!(effect, Effect::Pool(_, PoolWrite::Release { .. })),
            _ => false,
        }
    }

    /// Does its own writes before an effect.
    pub fn prepares(self, effect: &Effect, pool: &mut PoolWorld) {
        if let (Self::BlindToAnchors, Effect::Pool(name, PoolWrite::Anchor { is_fallback: false, .. })) = (self, effect) {
            pool.annotate(Kind::NodePool, name, keys::ACTIVE_ROTATION, None);
        }
    }

    /// Does its own writes after an effect.
    pub fn spoils(self, effect: &Effect, outcome: &Outcome, pool: &mut PoolWorld) {
        if !matches!(outcome, Outcome::Landed { .. }) {
            return;
        }
        match (self, effect) {
            (Self::Uncordon, Effect::Node(node, NodeWrite::Restore { .. })) => pool.cordon(node, true),
            (Self::CountTwice, Effect::Pool(_, PoolWrite::Release { .. })) => {
                let name = pool.name.clone();
                let mut totals = Totals::of(&pool.view.pools[&name].metadata).unwrap_or_default();
                totals.outcomes.success += 1;
                pool.annotate(Kind::NodePool, &name, keys::TOTALS, Some(&totals.to_annotation()));
            }
            _ => {}
        }
    }

    /// Falsifies the View.
    pub fn deceives(self, view: &mut View) {
        match self {
            Self::BlindToAnchors => {
                for pool in view.pools.values_mut() {
                    pool.metadata.annotations.remove(keys::ACTIVE_ROTATION);
                }
            }
            Self::IgnoreWindows => {
                for policy in view.policies.values_mut() {
                    for window in &mut policy.settings.windows {
                        (window.start, window.end) = (0, 24 * 60);
                        window.days = chrono::WeekdaySet::ALL;
                    }
                }
            }
            Self::BelieveTheSurge => {
                let hosts: Vec<(String, String)> =
                    view.claims.values().filter_map(|claim| Some((claim.metadata.name.clone(), claim.node()?.to_owned()))).collect();
                for pod in view.placeholders.values_mut() {
                    let elsewhere = hosts.iter().find(|(claim, _)| claim_of(pod) != Some(claim));
                    let Some((_, node)) = elsewhere else { continue };
                    pod.spec.get_or_insert_default().node_name.get_or_insert_with(|| node.clone());
                    pod.status.get_or_insert_default().phase = Some("Running".into());
                }
            }
            _ => {}
        }
    }
}

#[test]
fn every_planted_defect_is_caught_by_the_seeds_that_run() {
    for (defect, invariant) in DEFECTS {
        let catches = |seed| story(seed, Some(defect)).wrong.iter().any(|wrong| wrong.starts_with(invariant));
        assert!((0..200).any(catches), "{defect:?} was caught by none of 200 seeds");
    }
}
