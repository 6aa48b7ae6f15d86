//! Advice for a pool that needs several placeholders at a time.

use super::{Code, On};
use crate::{
    api::{anchors, budget::Nodes},
    policy::{Settings, Way},
    schedule::derive::Derivation,
};

const THROUGHPUT: [Code; 2] = [Code::ThroughputBelowArrival, Code::ThroughputBurstShortfall];
/// For a pool that needs fewer, a small change of the windows is enough.
const WORTHWHILE: u32 = 3;

impl On<'_> {
    /// The smallest `maxSurge` that ends a finding about throughput.
    pub(super) fn enough_surge(&self, code: Code) -> Option<u32> {
        if self.settings.by != Way::Placeholder || !THROUGHPUT.contains(&code) {
            return None;
        }
        let is_enough = |slots: &u32| {
            let settings = Settings { max_surge: Nodes::Count(*slots), ..self.settings.clone() };
            let derivation = Derivation { at_once: (*slots).into(), ..*self.derivation };
            let derivation = derivation.under(&settings, self.schedule, self.derivation.expire_after);
            let after = On { settings: &settings, derivation: &derivation, ..*self };
            THROUGHPUT.iter().all(|code| after.check(*code).is_none())
        };
        (2..).take(anchors::MOST - 1).find(is_enough).filter(|enough| self.settings.allows_several() || *enough >= WORTHWHILE)
    }
}
