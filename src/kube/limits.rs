//! Limits the size of lists that tenants control: Pods, PodDisruptionBudgets and Events. Without limits, one tenant
//! could use up the memory or the time of every pass.
//!
//! If a namespace's list is too large, its workloads are read one by one. Rotations in flight are read first, and then the
//! nodes with the earliest deadlines.

use std::{
    collections::BTreeMap,
    io,
    sync::{Mutex, PoisonError},
};

use serde::Serialize;

const MIB: usize = 1 << 20;
/// The maximum size of one page, in bytes. The largest object that etcd stores fits.
pub(super) const PAGE_BYTES: usize = 4 * MIB;
/// The limits on response bytes, for one list and for a pass. They bound the time that reads take.
pub(super) const RECEIVED: Limit = Limit { of: "API responses", list: 16 * MIB, pass: 384 * MIB };
/// The limits on the memory of retained objects, as estimated by [`estimate_memory`].
pub(super) const KEPT: Limit = Limit { of: "retained object data", list: 4 * MIB, pass: 64 * MIB };

/// From this fraction on, a limit of the pass is reserved for one search.
pub(super) const RESERVED: f64 = 0.8;
/// From this fraction on, too little of a limit is left for a search.
pub(super) const SPENT: f64 = 0.98;

/// The limit that a read has exceeded, with a message. Only that of a list says anything about its objects.
#[derive(Debug)]
pub(crate) enum Exceeded {
    List(String),
    Pass(String),
}

/// A limit in bytes for one list and for a whole pass. `of` describes what is counted.
pub(super) struct Limit {
    of: &'static str,
    pub list: usize,
    pass: usize,
}

/// Tracks the bytes that a pass has used under one limit, by owner: a namespace or a NodePool.
pub(super) struct Ledger {
    limit: Limit,
    used: Mutex<BTreeMap<String, usize>>,
}

impl Ledger {
    pub(super) fn new(limit: Limit) -> Self {
        Self { limit, used: Mutex::default() }
    }

    /// Adds `bytes` to the usage of `owner` and to the list's total `of_list`, and fails if either exceeds its limit.
    /// An owner may use no more than what remains free, so there is always room for the others.
    pub(super) fn charge(&self, owner: &str, of_list: &mut usize, bytes: usize) -> Result<(), Exceeded> {
        let Limit { of, list, pass } = self.limit;
        let mut used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        let free = pass.saturating_sub(used.values().sum());
        let own = used.entry(owner.into()).or_default();
        if *own > free || free == 0 {
            return Err(Exceeded::Pass(format!("the limit is {} MiB of {of}, and the part available to {owner} is used up", pass / MIB)));
        }
        *own += bytes.min(list);
        *of_list += bytes;
        if *of_list > list {
            return Err(Exceeded::List(format!("more than {} MiB of {of}: look for very large objects in {owner}", list / MIB)));
        }
        Ok(())
    }

    /// Returns the fraction of its limit that the pass has used.
    pub(super) fn used(&self) -> f64 {
        let used: usize = self.used.lock().unwrap_or_else(PoisonError::into_inner).values().sum();
        used as f64 / self.limit.pass as f64
    }

    /// Says that the pass has reached this limit.
    pub(super) fn describe(&self) -> String {
        format!("the limit of {} MiB of {} was reached", self.limit.pass / MIB, self.limit.of)
    }
}

/// Estimates the bytes of memory that a value takes. A short field or an empty object takes much more than its JSON.
pub(super) fn estimate_memory(value: &impl Serialize) -> usize {
    struct Scale(usize);
    impl io::Write for Scale {
        fn write(&mut self, json: &[u8]) -> io::Result<usize> {
            self.0 += match json {
                b"{" => 96,
                b"," => 24,
                text => text.len(),
            };
            Ok(json.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let mut scale = Scale(0);
    serde_json::to_writer(&mut scale, value).map_or(KEPT.pass, |()| scale.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_owner_takes_the_room_of_the_others() {
        let ledger = Ledger::new(KEPT);
        let takes = |owner| (0..100).take_while(|_| ledger.charge(owner, &mut 0, MIB).is_ok()).count();
        assert_eq!(["a", "b", "a", "c"].map(takes), [33, 16, 0, 8]);
    }
}
