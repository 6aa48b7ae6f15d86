//! The long annotations of each NodePool. Rules look at those of all pools, so a decision reads them once.

use std::collections::BTreeMap;

use super::moved::Moved;
use crate::{api::marks::Marks, view::View};

/// By the name of the NodePool.
pub type Records<'a> = BTreeMap<&'a str, OfPool>;

pub struct OfPool {
    /// Empty if the record can't be read.
    pub marks: Marks,
    /// `None` if the record can't be read.
    pub moved: Option<Moved>,
}

pub fn read(view: &View) -> Records<'_> {
    let of = |pool| OfPool { marks: Marks::of(pool).unwrap_or_default(), moved: Moved::of(pool) };
    view.pools.values().map(|pool| (pool.metadata.name.as_str(), of(&pool.metadata))).collect()
}
