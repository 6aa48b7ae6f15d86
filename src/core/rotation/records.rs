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
    pub totals: Encoded<Totals>,
}

pub fn read(view: &View) -> Records {
    let mut records = Records::new();
    for pool in view.pools.values() {
        records.entry(pool.metadata.name.clone()).or_default().update(&pool.metadata);
    }
    records
}

impl OfPool {
    /// Reads those whose text is new.
    pub fn update(&mut self, pool: &Meta) {
        let [marks, moved, totals] = [keys::MARKS, keys::MOVED, keys::TOTALS].map(|key| pool.annotation(key));
        if marks != self.marks.text() {
            self.marks = Encoded::found(marks, Marks::of(pool));
        }
        if moved != self.moved.text() {
            self.moved = Encoded::found(moved, Moved::of(pool));
        }
        if totals != self.totals.text() {
            self.totals = Encoded::found(totals, Totals::of(pool).ok());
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
