//! The long annotations of each NodePool. Rules look at those of all pools, so a pass reads them once.

use std::collections::BTreeMap;

use super::{moved::Moved, step::Step};
use crate::{
    api::{encoded::Encoded, keys, marks::Marks, meta::Meta, totals::Totals},
    effect::{Effect, PoolWrite},
    view::View,
};

/// By the name of the NodePool.
pub type Records = BTreeMap<String, OfPool>;

#[derive(Default)]
pub struct OfPool {
    pub marks: Encoded<Marks>,
    pub moved: Encoded<Moved>,
    /// `None` if they can't be read.
    pub totals: Option<Totals>,
}

pub fn read(view: &View) -> Records {
    let mut records = Records::new();
    for pool in view.pools.values() {
        let mut of_pool = OfPool { totals: Totals::of(&pool.metadata).ok(), ..OfPool::default() };
        of_pool.update(&pool.metadata);
        records.insert(pool.metadata.name.clone(), of_pool);
    }
    records
}

impl OfPool {
    /// Reads the marks and the moved workloads, if their text is new. No decision depends on the totals.
    pub fn update(&mut self, pool: &Meta) {
        let [marks, moved] = [keys::MARKS, keys::MOVED].map(|key| pool.annotation(key));
        if marks != self.marks.text() {
            self.marks = Encoded::found(marks, Marks::of(pool));
        }
        if moved != self.moved.text() {
            self.moved = Encoded::found(moved, Moved::of(pool));
        }
    }

    /// Takes up those that a step writes. If they land, [`Self::update`] needn't read them.
    pub fn expect(&mut self, step: &Step) {
        self.moved = step.moved.clone();
        for planned in step.writes() {
            if let Effect::Pool(_, PoolWrite::Record(record)) = &planned.effect {
                self.marks = record.to.clone();
            }
        }
    }
}
