//! Checks the invariants after every request of a pass, by the objects and the history of the server's one pool.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use noderotation::world::{history::Event, models::World};
use noderotation_core::stored::totals::Totals;

use crate::{
    judges::{history::History, objections, snapshot::Snapshot},
    ledger::{anchor, history, leftovers, surge_runs, violations},
    scenario::config,
    served::{Server, fork, look},
};

/// A server with its judge.
#[derive(Clone)]
pub struct Invariants {
    pub server: Server,
    /// One more than at the beginning. A placeholder that is kept through a drain brings another.
    pub most_claims: usize,
    /// Claims whose surge was seen Ready.
    surged: Arc<Mutex<BTreeSet<String>>>,
    wrong: Arc<Mutex<Vec<String>>>,
    history: Arc<Mutex<History>>,
}

impl Invariants {
    /// Judges a fork of this server.
    pub fn of(server: &Server) -> Self {
        let server = fork(server);
        // The surge of a drain under way can't be seen any more.
        let (claims, surged) = look(&server, |world| (world.view.claims.len(), drained(world).cloned().collect()));
        let history = Arc::new(Mutex::new(History::new(&config(), snapshot(&server))));
        let judge = Self { server, most_claims: claims + 1, surged: Arc::new(Mutex::new(surged)), wrong: Arc::default(), history };
        judge.judge("the beginning");
        judge
    }

    /// Adds to the history, with the cluster as it is now.
    pub fn record<T>(&self, add: impl FnOnce(&mut History, Snapshot) -> T) -> T {
        add(&mut self.history.lock().unwrap(), snapshot(&self.server))
    }

    pub fn judge(&self, after: &str) {
        look(&self.server, |world| {
            let mut surged = self.surged.lock().unwrap();
            surged.extend(world.view.claims.keys().filter(|claim| surge_runs(world, claim)).cloned());
            let (mut wrong, claims) = (violations(world, &BTreeMap::new(), &Default::default()), world.view.claims.len());
            wrong.extend((claims > self.most_claims).then(|| format!("(3) the pool has {claims} claims")));
            let mut may_go = surged.clone();
            wrong.extend(
                drained(world)
                    .filter(|claim| !may_go.remove(*claim))
                    .map(|claim| format!("(5) {claim} was deleted twice, or without a Ready surge")),
            );
            self.wrong.lock().unwrap().extend(wrong.iter().map(|wrong| format!("{} after {after}: {wrong}", world.now)));
        });
    }

    /// Nothing was ever wrong, nothing is in flight or left over, and each rotation was counted once.
    pub fn assert_rest(&self, words: &str) {
        let is_at_rest = self.is_at_rest();
        look(&self.server, |world| {
            let words = format!("{words}\n{}", history(world).join("\n"));
            assert_eq!(self.wrong.lock().unwrap().first(), None, "{words}");
            assert_eq!(objections(&self.history.lock().unwrap()), [""; 0], "{words}");
            assert!(is_at_rest, "it never comes to rest: {words}");
            assert_eq!(leftovers(world), BTreeSet::new(), "left over at rest: {words}");
            let counted = Totals::of(&world.view.pools[&world.pools[0].name].metadata).unwrap().outcomes;
            let happened = drained(world).filter(|claim| !world.view.claims.contains_key(*claim)).count();
            assert_eq!((counted.success, counted.expired), (happened as u64, 0), "counted, and happened: {words}");
        });
    }

    /// Whether no rotation is in flight, and one has been.
    pub fn is_at_rest(&self) -> bool {
        look(&self.server, |world| anchor(world, &world.pools[0].name).is_none() && drained(world).count() > 0)
    }
}

fn snapshot(server: &Server) -> Snapshot {
    look(server, Snapshot::of)
}

/// The claims that were replaced, in order.
fn drained(world: &World) -> impl Iterator<Item = &String> {
    world.history.iter().filter(|entry| entry.event == Event::Draining).map(|entry| &entry.claim)
}
