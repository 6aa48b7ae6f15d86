//! Implements [`Cluster`] for one process's connection to a real API server, and manages its Lease.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::join_all;
use kube::{api::Patch, core::Request as Resource};
use noderotation_core::{
    api::{keys::FREEZES_SEEN, query::QueryResult, time::Time},
    effect::{Effect, Outcome},
    rotation::{decide::Allowance, notice::Notice},
    view::{Need, View},
};
use rand::{Rng, rand_core::UnwrapErr, rngs::SysRng};
use serde_json::{Value, json};
use tokio::{sync::OnceCell, time::Instant};

pub use super::call::SessionSettings;
use super::{
    call::{Api, CallError, after},
    clock::Clock,
    events::EventPublisher,
    execute::perform,
    facts, lease,
    lease::{
        Held, LONGEST_HOLD, LastPass, Lease, Record, Taken,
        freezes::{Seen, freeze_all},
    },
    load,
    preflight::preflight,
    prometheus,
    prometheus::Prometheus,
    resource::{POLICIES, patch_params},
};
use crate::cluster::{Cluster, Failure};

/// The maximum duration of a pass, because the Lease of a killed pass blocks all others until it expires.
const LONGEST_PASS: Duration = Duration::from_secs(120);

/// A connection to a cluster. The writes of a pass are rejected until it holds the Lease.
pub struct Session {
    pub(super) api: Api,
    lease: Lease,
    /// The Lease as this session first read it.
    found: OnceCell<Result<Option<Record>, Failure>>,
    /// The ID that signs this pass's writes.
    pub pass: String,
    events: EventPublisher,
    /// `None` for users' commands, which use the query results that the last pass recorded.
    prometheus: Option<Prometheus>,
}

impl Session {
    /// Creates a session, and checks that the required resources are served and readable. This also sets the clock.
    pub async fn open(client: kube::Client, settings: SessionSettings) -> Result<Self, Failure> {
        let session = Self::begin(client, settings);
        session.preflight().await?;
        Ok(session)
    }

    /// Checks that NodePools, NodeClaims and RotationPolicies are served and may be listed.
    pub async fn preflight(&self) -> Result<(), Failure> {
        preflight(&self.api).await
    }

    /// Creates a session without sending a request, and caps its deadline at 2 minutes. The first response sets the
    /// clock.
    pub fn begin(client: kube::Client, mut settings: SessionSettings) -> Self {
        if settings.deadline > LONGEST_PASS {
            tracing::warn!("--deadline exceeds the maximum of 2 minutes: using 2m");
            settings.deadline = LONGEST_PASS;
        }
        let (lease, pass) = (Lease::untaken(), format!("{:016x}", UnwrapErr(SysRng).next_u64()));
        Self {
            api: Api::new(client, settings),
            events: EventPublisher::new(&lease.identity, &pass),
            lease,
            found: OnceCell::new(),
            pass,
            prometheus: None,
        }
    }

    /// Makes the session send `pauseWhile` queries to Prometheus, instead of using the results of the last pass.
    pub fn asking(self, prometheus: Prometheus) -> Self {
        Self { prometheus: Some(prometheus), ..self }
    }

    /// Makes a missing permission for rollouts hold the nodes that need it, without failing the pass or evicting their
    /// Pods. That is for a pass which takes `--rollouts` from the Lease.
    pub(crate) fn with_implicit_rollouts(mut self, are_implicit: bool) -> Self {
        self.api.are_rollouts_implicit = are_implicit;
        self
    }

    /// Makes the session use a clock that other sessions share, so that a wrong local clock is reported only once.
    pub fn with_clock(mut self, clock: Arc<Clock>) -> Self {
        self.api.clock = clock;
        self
    }

    /// Returns the result of a `pauseWhile` query: from Prometheus, or else as the last pass recorded it on the Lease.
    async fn query(&self, query: &str) -> QueryResult {
        let Some(prometheus) = &self.prometheus else {
            let last = self.lease().await.ok().flatten().and_then(|record| record.last);
            return last.and_then(|mut last| last.pause_while.remove(query)).unwrap_or(QueryResult::NotAsked);
        };
        // Other NodePools need the remaining time for their writes.
        let limit = prometheus::TIMEOUT.min(self.api.deadline.saturating_duration_since(Instant::now()) / 4);
        tokio::select! {
            result = prometheus.ask(query, limit) => result,
            () = self.api.settings.stop.wait() => QueryResult::Failed { why: CallError::Interrupted.to_string() },
        }
    }

    /// Acquires the Lease, which allows writes, and restarts the pass's deadline. Waits as [`Lease::take`] does while
    /// another process holds it. Returns `None` on success, or else the other holder.
    pub async fn take_lease(&mut self, patience: Duration) -> Result<Option<Held>, Failure> {
        let wait = if patience.is_zero() { patience } else { patience.max(LONGEST_HOLD) };
        self.api.deadline = after(wait.saturating_add(self.api.settings.deadline));
        match self.lease.take(&self.api, self.api.settings.deadline, patience).await? {
            Taken::Ours { until, found } => {
                self.found = OnceCell::from(Ok(found.map(|record| *record)));
                self.api.writable_until = Some(until);
                self.api.deadline = after((until - self.api.clock.now()).to_std().unwrap_or_default());
                Ok(None)
            }
            Taken::Theirs(held) => Ok(Some(held)),
        }
    }

    /// Returns the Lease as this session first read it, or `None` if it did not exist.
    pub async fn lease(&self) -> Result<Option<Record>, Failure> {
        self.found.get_or_init(|| lease::look(&self.api)).await.clone()
    }

    /// Sets an annotation on the Lease (`None` removes it), and returns the updated Lease.
    pub async fn annotate_lease(&self, key: &str, value: Option<&str>) -> Result<Record, Failure> {
        lease::annotate(&self.api, key, value).await
    }

    /// Records the current freezes on the Lease, so that a later pass can report their early removal. A failure is only
    /// logged.
    pub async fn remember(&self, seen: &Seen) {
        let text = (!seen.0.is_empty()).then(|| json!(seen).to_string());
        if let Err(failure) = self.annotate_lease(FREEZES_SEEN, text.as_deref()).await {
            tracing::warn!("{failure}");
        }
    }

    /// Reads the View without applying the cluster-wide freeze to its NodePools.
    pub async fn load_as_stored(&self) -> Result<View, Failure> {
        load::load(&self.api).await
    }

    /// Returns whether this session has tried to list the local volumes and, if it couldn't, why.
    pub fn volumes_unlisted(&self) -> Option<Option<String>> {
        self.api.volumes_unlisted.get().cloned()
    }

    /// Returns the API server's error message if it forbids creating Events. See [`EventPublisher::refusal`] for
    /// `before`.
    pub async fn events_refused(&self, before: bool) -> Option<String> {
        self.events.refusal(&self.api, before).await
    }

    /// Releases the Lease, and records `last`, the result of the pass, on it.
    pub async fn close(self, last: Option<LastPass>) {
        self.lease.release(&self.api, last).await;
    }

    /// Returns the clock that follows the API server's time.
    pub fn clock(&self) -> Arc<Clock> {
        Arc::clone(&self.api.clock)
    }
}

impl Cluster for Session {
    fn now(&self) -> Time {
        self.api.clock.now()
    }

    async fn load(&self) -> Result<View, Failure> {
        let (view, lease) = futures::join!(self.load_as_stored(), self.lease());
        let mut view = view?;
        // A pass has read the Lease when it acquired it. Users who may not read it still get their plan.
        if let Ok(Some(Record { freeze: Some(freeze), .. })) = lease {
            freeze_all(&mut view, &freeze);
        }
        Ok(view)
    }

    async fn read(&self, view: &mut View, needs: &BTreeSet<Need>) {
        let queries = needs.iter().filter_map(|need| if let Need::Query(query) = need { Some(query) } else { None });
        let results = join_all(queries.map(async |query| (query.clone(), self.query(query).await)));
        let (results, ()) = futures::join!(results, facts::read(&self.api, &self.pass, view, needs));
        view.facts.queries.extend(results);
    }

    fn allowance(&self) -> Allowance {
        self.api.allowance()
    }

    async fn apply(&self, effect: &Effect) -> Result<Outcome, Failure> {
        perform(&self.api, &self.pass, effect).await
    }

    async fn publish(&self, notices: &[Notice]) {
        self.events.publish(&self.api, notices).await;
    }

    async fn publish_to_tenants(&self, notices: &[Notice]) {
        self.events.publish_to_tenants(&self.api, notices).await;
    }

    /// Writes the status as a merge patch, so a field that must be removed has to be `null` in `status`.
    async fn write_status(&self, policy: &str, resource_version: &str, status: &Value) -> Result<(), Failure> {
        let patch = Patch::Merge(json!({"metadata": {"resourceVersion": resource_version}, "status": status}));
        match self.api.write(Resource::new(POLICIES).patch_subresource("status", policy, &patch_params(false), &patch)).await {
            // The policy was changed or deleted meanwhile. The next pass handles it.
            Err(error) if !matches!(error.code(), Some(404 | 409)) => {
                Err(error.failure(&format!("patch the status of RotationPolicy {policy}")))
            }
            _ => Ok(()),
        }
    }
}
