//! Deprecated items, which only other programs use. Each inner module is re-exported at the path that its name spells.

use std::{collections::BTreeMap, fmt};

use chrono::TimeDelta;
use k8s_openapi::api::core::v1::{NodeSelectorTerm, Taint};

use crate::{
    api::{
        budget::Nodes,
        karpenter::{NodeClaim, NodePool},
        meta::Meta,
        pod::Pod,
        quantity::Resources,
        time::Time,
    },
    effect::{Effect, Fresh, Verdict},
    pods::{budgets::Budgets, fit::LabelRequirement, workload::Workload},
    policy::{Blackout, ReplacementMethod, Settings, drift::Setting},
    rotation::{
        blocker::Blocker,
        blocker_table::{BlockerCode, Then, Urgency},
        context::PoolContext,
        notice::Notice,
        records::{
            canary,
            moved::{Drained, Moved},
        },
        state::PoolState,
        step::{Entry, Intent, OnRefused, Planned},
        surge::request::SurgeRequest,
    },
    schedule::window::{Occurrence, Schedule},
    view::{Answer, Missing, View},
};

pub mod api {
    #[deprecated = "renamed to `safe_text`"]
    pub mod line {
        pub use crate::api::safe_text::*;
    }
}

pub mod api_deployment {
    #[deprecated = "renamed to `MoveAnnotation`"]
    pub use crate::api::deployment::MoveAnnotation as Wish;
}

pub mod api_karpenter {
    use super::*;

    #[deprecated = "renamed to `REPLACEMENT_TIMEOUT`"]
    pub const PATIENCE: TimeDelta = crate::api::karpenter::REPLACEMENT_TIMEOUT;
}

pub mod api_time {
    use super::*;

    #[deprecated = "renamed to `duration_in_words`"]
    pub fn words(span: TimeDelta) -> impl fmt::Display {
        crate::api::time::duration_in_words(span)
    }
}

pub mod effect {
    use super::*;

    #[deprecated = "renamed to `apply_for_dry_run`"]
    pub fn rehearse(effect: &Effect, fresh: Option<&Fresh>, pass: &str) -> Verdict {
        crate::effect::apply_for_dry_run(effect, fresh, pass)
    }
}

pub mod pods {
    use super::*;

    #[deprecated = "renamed to `will_be_recreated`"]
    pub fn comes_back(pod: &Pod) -> bool {
        crate::pods::will_be_recreated(pod)
    }
}

pub mod pods_budgets {
    use super::*;

    #[deprecated = "renamed to `in_namespace_of`"]
    pub fn beside<'a>(pod: &Pod, by_namespace: &'a BTreeMap<String, Budgets>) -> &'a Budgets {
        crate::pods::budgets::in_namespace_of(pod, by_namespace)
    }
}

pub mod pods_fit {
    use super::*;

    #[deprecated = "renamed to `LabelRequirement`"]
    pub type Wish<'a> = crate::pods::fit::LabelRequirement<'a>;

    #[deprecated = "renamed to `placement_obstacle`"]
    pub fn unwelcome(pod: &Pod, taints: &[Taint], is_met: impl Fn(&LabelRequirement<'_>) -> bool) -> Option<String> {
        crate::pods::fit::placement_obstacle(pod, taints, is_met)
    }
}

pub mod pods_limits {
    use super::*;

    #[deprecated = "renamed to `exceeded_by_pods`"]
    pub fn of_pods(pods: &[Pod]) -> Option<String> {
        crate::pods::limits::exceeded_by_pods(pods)
    }

    #[deprecated = "renamed to `exceeded_by_pdbs`"]
    pub fn of_budgets(pods: &[Pod], budgets: &BTreeMap<String, Budgets>) -> Option<String> {
        crate::pods::limits::exceeded_by_pdbs(pods, budgets)
    }
}

pub mod pods_requests {
    use super::*;

    #[deprecated = "renamed to `pins_to_nodes`"]
    pub fn name_nodes(terms: &[NodeSelectorTerm], node: Option<&str>) -> bool {
        crate::pods::requests::pins_to_nodes(terms, node)
    }
}

pub mod pods_template {
    #[deprecated = "renamed to `normalized_label`"]
    pub fn known_as(key: &str) -> &str {
        crate::pods::template::normalized_label(key)
    }
}

pub mod policy {
    #[deprecated = "renamed to `ReplacementMethod`"]
    pub use crate::policy::ReplacementMethod as Way;
}

pub mod policy_drift {
    use super::*;

    #[deprecated = "renamed to `recommended_setting`"]
    pub fn choice(pool: &NodePool, by: ReplacementMethod) -> Setting {
        crate::policy::drift::recommended_setting(pool, by)
    }
}

pub mod rotation_blockers {
    pub use crate::rotation::{blocker, blocker_table as table};

    #[deprecated = "renamed to `ready_replicas`"]
    pub mod services {
        pub use crate::rotation::blockers::ready_replicas::*;
    }
}

pub mod rotation_blockers_daemon_sets {
    use super::*;

    #[deprecated = "only the rules need this"]
    pub fn hold(context: &PoolContext<'_>, claim: &NodeClaim, new: &str) -> Result<Option<Blocker>, Missing> {
        Ok(crate::rotation::blockers::daemon_sets::find_hold(context, claim, new)?.map(Blocker::from))
    }

    #[deprecated = "renamed to `override_reason`"]
    pub fn yields_to(
        context: &PoolContext<'_>,
        verdict: &canary::Verdict,
        claim: &NodeClaim,
        (new, started): (&str, Time),
    ) -> Result<Option<Urgency>, Missing> {
        crate::rotation::blockers::daemon_sets::override_reason(context, verdict, claim, (new, started))
    }
}

pub mod rotation_blockers_ready_replicas {
    use super::*;

    #[deprecated = "only the rules need this"]
    pub fn holds(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Vec<Blocker>, Missing> {
        Ok(crate::rotation::blockers::ready_replicas::find_holds(context, claim)?.into_iter().map(Blocker::from).collect())
    }

    #[deprecated = "only the rules need this"]
    pub fn colocation_blocker(context: &PoolContext<'_>, claim: &NodeClaim, host: &str) -> Result<Option<Blocker>, Missing> {
        Ok(crate::rotation::blockers::colocation::find(context, claim, host)?.map(Blocker::from))
    }

    #[deprecated = "only the rules need this"]
    pub fn gathering(context: &PoolContext<'_>, claim: &NodeClaim, host: &str) -> Result<Option<Blocker>, Missing> {
        #[expect(deprecated, reason = "it has two old names")]
        colocation_blocker(context, claim, host)
    }
}

pub mod rotation_records_moved {
    #[deprecated = "renamed to `LegacyCanary`"]
    pub type Trial = crate::rotation::records::moved::LegacyCanary;
}

pub mod rotation_report_history {
    use super::*;

    #[deprecated = "only the rules need this"]
    pub fn update<'a>(
        context: &PoolContext<'_>,
        state: &PoolState,
        skipped: &[Blocker],
        intents: &[&Intent],
        notices: impl Iterator<Item = &'a Notice>,
    ) -> Result<Option<Box<Entry>>, Missing> {
        let skipped = Vec::from_iter(skipped.iter().map(Blocker::to_cause));
        crate::rotation::report::history::next_entry(context, state, &skipped, intents, notices)
    }
}

pub mod rotation_rollouts {
    use super::*;

    #[deprecated = "only the rules need this"]
    pub fn hold(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
        Ok(crate::rotation::rollouts::find_hold(context, claim)?.map(Blocker::from))
    }

    #[deprecated = "renamed to `expected_outages`"]
    pub fn gaps(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Notice>, Missing> {
        crate::rotation::rollouts::expected_outages(context, claim)
    }
}

pub mod schedule {
    #[deprecated = "renamed to `one_off_window`"]
    pub mod once {
        pub use crate::schedule::one_off_window::*;
    }

    #[deprecated = "renamed to `missed_windows`"]
    pub mod settle {
        pub use crate::schedule::missed_windows::*;
    }
}

pub mod schedule_findings {
    #[deprecated = "renamed to `PoolCheck`"]
    pub type On<'a> = crate::schedule::findings::PoolCheck<'a>;
}

pub mod schedule_one_off_window {
    use super::*;

    #[deprecated = "renamed to `read`"]
    pub fn of(pool: &Meta) -> Option<Occurrence> {
        crate::schedule::one_off_window::read(pool)
    }
}

pub mod view {
    #[deprecated = "renamed to `DryRun`"]
    pub use crate::view::DryRun as Rehearsal;
}

impl Nodes {
    #[deprecated = "renamed to `count_in`"]
    pub fn of(self, pool: usize) -> usize {
        self.count_in(pool)
    }
}

impl NodePool {
    #[deprecated = "renamed to `min_values`"]
    pub fn choice(&self, key: &str) -> usize {
        self.min_values(key)
    }
}

impl BlockerCode {
    #[deprecated = "renamed to `overridden_by`"]
    pub fn yields_to(self) -> &'static [Urgency] {
        self.overridden_by()
    }

    #[deprecated = "renamed to `override_effect`"]
    pub fn then(self) -> Option<Then> {
        self.override_effect()
    }
}

impl Moved {
    #[deprecated = "passes also report the workloads that this removes"]
    pub fn fit(&mut self) {
        self.make_room();
    }

    /// Returns the workloads that were healthy before a drain, and have not been confirmed healthy since.
    #[deprecated = "no rule needs this list"]
    pub fn in_doubt(&self) -> impl Iterator<Item = &Workload> {
        let earlier = self.earlier.iter().filter(|earlier| earlier.in_doubt).map(|earlier| &earlier.workload);
        self.drains.values().flat_map(Drained::whole_before).chain(earlier)
    }
}

impl Planned {
    /// Prepends `first` to the writes that are sent if this write is rejected, unless there are none.
    #[deprecated(note = "pass all writes to `refused`")]
    pub fn undo_first(&mut self, first: &[Self]) {
        if let OnRefused::Instead(_, writes) = &mut self.on_refused
            && !writes.is_empty()
        {
            writes.splice(..0, first.iter().cloned());
        }
    }
}

impl SurgeRequest {
    #[deprecated = "renamed to `check_band`"]
    pub fn judge_band(self, node: &Resources, allocatable: &Resources) -> Self {
        self.check_band(node, allocatable)
    }
}

impl Schedule {
    #[deprecated = "renamed to `worst_creation_times`"]
    pub fn unlucky_births(&self, now: Time) -> impl Iterator<Item = Time> {
        self.worst_creation_times(now)
    }

    #[deprecated = "renamed to `from_settings`"]
    pub fn under(settings: &Settings, now: Time) -> Self {
        Self::from_settings(settings, now)
    }

    #[deprecated = "renamed to `with_blackouts`"]
    pub fn without(self, blackouts: &[Blackout], now: Time) -> Self {
        self.with_blackouts(blackouts, now)
    }
}

impl View {
    #[deprecated = "renamed to `dry_run`"]
    pub fn rehearsal(&self, effect: Effect) -> Result<&Answer, Missing> {
        self.dry_run(effect)
    }
}

impl crate::rotation::report::incident::Incident {
    #[deprecated = "use `with_forecast`, whose summary also says what the NodePool does next"]
    pub fn of(basis: crate::rotation::report::estimate::Basis<'_>, pool: &str) -> Option<Self> {
        Self::with_forecast(basis, &crate::rotation::step::Assessment { pool: pool.into(), ..Default::default() }, &Default::default())
    }
}
