//! Checks the invariants after every request of a pass, by the objects and the history of the server's one pool.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use noderotation::{
    api::totals::Totals,
    world::{history::Event, pool::PoolWorld},
};

use crate::{
    ledger::{anchor, history, leftovers_of, surge_runs, violations},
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
}

impl Invariants {
    /// Judges a fork of this server.
    pub fn of(server: &Server) -> Self {
        let server = fork(server);
        // The surge of a drain under way can't be seen any more.
        let (claims, surged) = look(&server, |pools| (pools[0].view.claims.len(), drained(&pools[0]).cloned().collect()));
        let judge = Self { server, most_claims: claims + 1, surged: Arc::new(Mutex::new(surged)), wrong: Arc::default() };
        judge.judge("the beginning");
        judge
    }

    pub fn judge(&self, after: &str) {
        look(&self.server, |pools| {
            let (pool, mut surged) = (&pools[0], self.surged.lock().unwrap());
            surged.extend(pool.view.claims.keys().filter(|claim| surge_runs(pool, claim)).cloned());
            let (mut wrong, claims) = (violations(pool, &BTreeMap::new()), pool.view.claims.len());
            wrong.extend((claims > self.most_claims).then(|| format!("(3) the pool has {claims} claims")));
            let mut may_go = surged.clone();
            wrong.extend(
                drained(pool)
                    .filter(|claim| !may_go.remove(*claim))
                    .map(|claim| format!("(5) {claim} was deleted twice, or without a Ready surge")),
            );
            self.wrong.lock().unwrap().extend(wrong.iter().map(|wrong| format!("{} after {after}: {wrong}", pool.now)));
        });
    }

    /// Nothing was ever wrong, nothing is in flight or left over, and each rotation was counted once.
    pub fn assert_rest(&self, words: &str) {
        let is_at_rest = self.is_at_rest();
        look(&self.server, |pools| {
            let pool = &pools[0];
            let words = format!("{words}\n{}", history(pool).join("\n"));
            assert_eq!(self.wrong.lock().unwrap().first(), None, "{words}");
            assert!(is_at_rest, "it never comes to rest: {words}");
            assert_eq!(leftovers_of(pool), [""; 0], "left over at rest: {words}");
            let counted = Totals::of(&pool.view.pools[&pool.name].metadata).unwrap().outcomes;
            let happened = drained(pool).filter(|claim| !pool.view.claims.contains_key(*claim)).count();
            assert_eq!((counted.success, counted.expired), (happened as u64, 0), "counted, and happened: {words}");
        });
    }

    /// Whether no rotation is in flight, and one has been.
    pub fn is_at_rest(&self) -> bool {
        look(&self.server, |pools| anchor(&pools[0]).is_none() && drained(&pools[0]).count() > 0)
    }
}

/// The claims that the program deleted, in order.
fn drained(pool: &PoolWorld) -> impl Iterator<Item = &String> {
    pool.history.iter().filter(|entry| entry.event == Event::Draining).map(|entry| &entry.claim)
}
