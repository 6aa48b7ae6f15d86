//! What the screens say when a command reaches one of its own limits.

use std::{cell::Cell, collections::BTreeSet};

use futures::FutureExt;
use noderotation_core::{
    api::time::Time,
    effect::{Effect, Outcome},
    rotation::{decide::Allowance, notice::Notice},
    testing::fleet::{Fleet, config, due, mins, now, surged},
    view::{Need, Unread, View},
};
use serde_json::Value;

use crate::{
    cli::{forecast, plan, preview, screen::Format, status},
    cluster::{Cluster, Failure},
};

const LIMIT: &str = "the limit of the test was reached";

/// A cluster whose first list of Pods reaches the limit.
struct Limited {
    fleet: Fleet,
    is_spent: Cell<bool>,
}

impl Cluster for Limited {
    fn now(&self) -> Time {
        now()
    }

    async fn load(&self) -> Result<View, Failure> {
        Ok(self.fleet.load())
    }

    async fn read(&self, view: &mut View, needs: &BTreeSet<Need>) {
        let (of_pods, others): (BTreeSet<_>, _) = needs.iter().cloned().partition(|need| matches!(need, Need::PodsOn(_)));
        self.fleet.answer(view, &others);
        for need in of_pods {
            self.is_spent.set(true);
            view.facts.failed.insert(need, Unread::Postponed(LIMIT.into()));
        }
    }

    fn allowance(&self) -> Allowance {
        if self.is_spent.get() { Allowance::Spent(LIMIT.into()) } else { Allowance::Plenty }
    }

    async fn apply(&self, _: &Effect) -> Result<Outcome, Failure> {
        unreachable!("a preview writes nothing")
    }

    async fn publish(&self, _: &[Notice]) {}

    async fn write_status(&self, _: &str, _: &str, _: &Value) -> Result<(), Failure> {
        unreachable!("a preview writes nothing")
    }
}

#[test]
fn a_limit_is_named_once_and_is_neither_a_problem_nor_fine() {
    for fleet in [due(), surged(mins(5))] {
        let (view, cluster) = (fleet.load(), Limited { fleet, is_spent: false.into() });
        let look = preview::decide(&cluster, view, &config(), |_| true).now_or_never().unwrap();
        let estimates = forecast::from_complete_view(&look, &config());
        for screen in [status::tests::screen(&look, &config(), Format::Table), plan::tests::screen(&look, estimates)] {
            assert_eq!(["Not checked by this command", LIMIT].map(|words| screen.matches(words).count()), [1, 1], "{screen}");
            assert!(!screen.to_lowercase().contains("action needed") && !screen.contains("failing"), "{screen}");
        }
    }
}
