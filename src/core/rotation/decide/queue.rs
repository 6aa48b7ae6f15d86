//! Orders the reads of a pass: rotations in flight, then watched workloads, and then the searches for new work by their
//! deadlines. A few NodePools are read to the end before the next begin, so a limit leaves few of them half read.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    api::time::Time,
    candidates::urgency,
    rotation::{context::PoolContext, postponement},
    view::{Missing, Need, View},
};

/// The number of NodePools whose facts are read in one round.
const AT_A_TIME: usize = 8;

/// How much of its bytes and time a pass has left for reading.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Allowance {
    #[default]
    Plenty,
    /// Only the part that is reserved for one search.
    Reserve,
    /// Nothing, because of this limit.
    Spent(String),
}

/// What facts are needed for, in the order in which they are read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    /// A list of Nodes counts against no limit, and shows what else its NodePool needs.
    NodeList,
    Rotations,
    Watches,
    Search,
}

/// The place of a NodePool in the queue. The fields are in the order of their weight.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    work: Work,
    is_unselected: bool,
    is_without_candidate: bool,
    urgency: Option<(bool, bool, Option<Time>, Time)>,
    has_precedence: bool,
}

/// The NodePools that wait for facts.
#[derive(Default)]
pub(super) struct Queue {
    waiting: BTreeMap<String, (Place, BTreeSet<Need>)>,
    /// For each NodePool, a fact that was requested and never arrived.
    unanswered: BTreeMap<String, Need>,
    /// All facts that were requested. A NodePool may get some through others while it waits.
    requested: BTreeSet<Need>,
    /// The NodePool whose search began first. The reserve is for that one.
    first_search: Option<String>,
    /// The postponed NodePool that is read first and alone in this pass.
    favored: Option<String>,
    allowance: Allowance,
}

impl Place {
    pub(super) fn of(context: &PoolContext<'_>, is_selected: bool) -> Self {
        let is_rotating = !context.anchors.is_empty();
        Self {
            work: if is_rotating { Work::Rotations } else { Work::Watches },
            is_unselected: !is_selected,
            is_without_candidate: context.candidates().is_empty(),
            urgency: context.candidates().first().map(urgency),
            has_precedence: postponement::has_precedence(context),
        }
    }

    pub(super) fn for_search(self) -> Self {
        Self { work: Work::Search, ..self }
    }
}

impl Queue {
    /// Queues those of a NodePool's missing facts whose read has not been tried yet. Each round therefore requests a new
    /// one, which ends a pass even if a fact never arrives.
    pub(super) fn add(&mut self, view: &View, pool: &str, mut place: Place, Missing(missing): &Missing) {
        let mut needs = BTreeSet::from_iter(missing.iter().filter(|need| !view.facts.failed.contains_key(need)).cloned());
        match needs.extract_if(.., |need| self.requested.contains(need)).last() {
            Some(need) => self.unanswered.insert(pool.into(), need),
            None => self.unanswered.remove(pool),
        };
        if needs.is_empty() {
            return;
        }
        if needs.iter().all(|need| matches!(need, Need::NodesOfPool(_))) {
            place.work = Work::NodeList;
        }
        self.waiting.insert(pool.into(), (place, needs));
    }

    /// Takes the NodePools of the next round from the queue, and returns them with the facts to read.
    pub(super) fn next_round(&mut self, allowance: Allowance, pass: usize) -> Option<(Vec<String>, BTreeSet<Need>)> {
        self.allowance = allowance;
        let pools = self.choose(pass)?;
        let mut needs = BTreeSet::new();
        for pool in &pools {
            let (place, own) = self.waiting.remove(pool)?;
            if place.work == Work::Search {
                self.first_search.get_or_insert_with(|| pool.clone());
            }
            needs.extend(own.into_iter().filter(|need| self.requested.insert(need.clone())));
        }
        Some((pools, needs))
    }

    /// Returns the NodePools whose turn it is, or `None` if nothing more can be read.
    fn choose(&mut self, pass: usize) -> Option<Vec<String>> {
        let mut queue = Vec::from_iter(self.waiting.iter().map(|(pool, (place, _))| (*place, pool)));
        if let Allowance::Spent(_) = self.allowance {
            queue.retain(|(place, _)| place.work != Work::Search);
        }
        queue.sort_by_key(|(place, _)| (place.work, !place.has_precedence, *place));
        let (first, _) = *queue.first()?;

        if self.allowance == Allowance::Reserve {
            let mut searches = queue.iter().filter(|(place, _)| place.work == Work::Search);
            let reserved = searches.find(|(_, pool)| self.first_search.as_ref().is_none_or(|first| first == *pool));
            return reserved.or(queue.first()).map(|(_, pool)| vec![(*pool).clone()]);
        }
        if first.work != Work::NodeList && self.favored.is_none() {
            // They take turns, because one may exceed the limits by itself. Each turn includes a narrowed search.
            let postponed = Vec::from_iter(queue.iter().filter(|(place, _)| place.has_precedence));
            self.favored = postponed.get(pass / postponement::CYCLE % postponed.len().max(1)).map(|(_, pool)| (*pool).clone());
        }
        queue.retain(|(place, _)| place.work == first.work);
        match queue.iter().find(|(_, pool)| self.favored.as_ref() == Some(pool)) {
            Some((_, pool)) => Some(vec![(*pool).clone()]),
            None => Some(queue.into_iter().take(AT_A_TIME).map(|(_, pool)| pool.clone()).collect()),
        }
    }

    /// Returns the facts that NodePools are still waiting for.
    pub(super) fn needs(&self) -> BTreeSet<Need> {
        self.waiting.values().flat_map(|(_, needs)| needs).cloned().collect()
    }

    /// Returns the limit because of which this NodePool is still waiting, or `None` if it isn't.
    pub(super) fn limit_of(&self, pool: &str) -> Option<String> {
        match &self.allowance {
            Allowance::Spent(limit) if self.waiting.contains_key(pool) => Some(limit.clone()),
            _ => self.unanswered.get(pool).map(|need| format!("{need}: no answer")),
        }
    }
}
