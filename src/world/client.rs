//! Implements [`Cluster`] for the simulated cluster, so that real passes can run against it.

use std::{cell::RefCell, collections::BTreeSet};

use noderotation_core::{
    api::time::Time,
    effect::{Effect, Outcome},
    rotation::notice::Notice,
    view::{Need, View},
};
use serde_json::Value;

use super::models::World;
use crate::cluster::{Cluster, Failure};

pub struct FakeClient<'a>(pub &'a RefCell<World>);

impl Cluster for FakeClient<'_> {
    fn now(&self) -> Time {
        self.0.borrow().now
    }

    async fn load(&self) -> Result<View, Failure> {
        Ok(self.0.borrow().view.clone())
    }

    async fn read(&self, view: &mut View, needs: &BTreeSet<Need>) {
        needs.iter().for_each(|need| self.0.borrow().answer(need, &mut view.facts));
    }

    async fn apply(&self, effect: &Effect) -> Result<Outcome, Failure> {
        let pass = self.now().timestamp().to_string();
        Ok(self.0.borrow_mut().perform(effect, &pass))
    }

    async fn publish(&self, notices: &[Notice]) {
        notices.iter().for_each(|notice| self.0.borrow_mut().record_notice(notice));
    }

    async fn write_status(&self, _policy: &str, _version: &str, _status: &Value) -> Result<(), Failure> {
        Ok(())
    }
}
