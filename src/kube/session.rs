//! One process's use of a real API server: [`Cluster`] for a pass, and the Lease.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::join_all;
use kube::{api::Patch, core::Request as Resource};
use rand::{RngCore, TryRngCore, rngs::OsRng};
use serde_json::{Value, json};
use tokio::{sync::OnceCell, time::Instant};

use super::{
    call::{Api, CallError, after},
    clock::Clock,
    events::Teller,
    execute::perform,
    facts,
    lease::{
        self, Held, LONGEST_HOLD, LastPass, Lease, Record, Taken,
        freezes::{Seen, freeze_all},
    },
    load,
    preflight::preflight,
    query::{self, Prometheus},
    resource::{POLICIES, patch_params},
};
use crate::{
    api::{keys::FREEZES_SEEN, query::QueryResult, time::Time},
    cluster::{Cluster, Failure},
    effect::{Effect, Outcome},
    rotation::notice::Notice,
    view::{Need, View},
};

pub use super::call::Terms;

/// A pass takes no longer, since the Lease of a killed one stops all others.
const LONGEST_PASS: Duration = Duration::from_secs(120);

/// A connection on which a pass can begin. It reads, and writes nothing until it holds the Lease.
pub struct Session {
    pub(super) api: Api,
    lease: Lease,
    found: OnceCell<Result<Option<Record>, Failure>>,
    /// The id that signs this pass's writes.
    pub pass: String,
    teller: Teller,
    /// `None` for commands of people. They get the results of the last pass.
    prometheus: Option<Prometheus>,
}

impl Session {
    /// Begins, and proves that everything needed is served and readable. This sets the clock, too.
    pub async fn open(client: kube::Client, terms: Terms) -> Result<Self, Failure> {
        let session = Self::begin(client, terms);
        session.preflight().await?;
        Ok(session)
    }

    pub async fn preflight(&self) -> Result<(), Failure> {
        preflight(&self.api).await
    }

    /// Begins without a request. The first answer sets the clock.
    pub fn begin(client: kube::Client, mut terms: Terms) -> Self {
        if terms.deadline > LONGEST_PASS {
            tracing::warn!("--deadline exceeds the maximum of 2 minutes: using 2m");
            terms.deadline = LONGEST_PASS;
        }
        let (lease, pass) = (Lease::untaken(), format!("{:016x}", OsRng.unwrap_err().next_u64()));
        Self {
            api: Api::new(client, terms),
            teller: Teller::new(&lease.identity, &pass),
            lease,
            found: OnceCell::new(),
            pass,
            prometheus: None,
        }
    }

    /// The same session, which evaluates queries itself.
    pub fn asking(self, prometheus: Prometheus) -> Self {
        Self { prometheus: Some(prometheus), ..self }
    }

    /// The same session with a clock that other sessions share, so that a wrong local clock is reported once.
    pub fn with_clock(mut self, clock: Arc<Clock>) -> Self {
        self.api.clock = clock;
        self
    }

    async fn query(&self, query: &str) -> QueryResult {
        let Some(prometheus) = &self.prometheus else {
            let last = self.lease().await.ok().flatten().and_then(|record| record.last);
            return last.and_then(|mut last| last.pause_while.remove(query)).unwrap_or(QueryResult::NotAsked);
        };
        // Other pools must keep time for their writes.
        let limit = query::TIMEOUT.min(self.api.deadline.saturating_duration_since(Instant::now()) / 4);
        tokio::select! {
            result = prometheus.ask(query, limit) => result,
            () = self.api.terms.stop.wait() => QueryResult::Failed { why: CallError::Interrupted.to_string() },
        }
    }

    /// Takes the Lease, so that writes are allowed. Waits as [`Lease::take`] does while another process holds it; `Some`:
    /// it still does. The deadline counts from now on.
    pub async fn take_lease(&mut self, patience: Duration) -> Result<Option<Held>, Failure> {
        let wait = if patience.is_zero() { patience } else { patience.max(LONGEST_HOLD) };
        self.api.deadline = after(wait.saturating_add(self.api.terms.deadline));
        match self.lease.take(&self.api, self.api.terms.deadline, patience).await? {
            Taken::Ours { until, found } => {
                self.found = OnceCell::from(Ok(found.map(|record| *record)));
                self.api.writable_until = Some(until);
                self.api.deadline = after((until - self.api.clock.now()).to_std().unwrap_or_default());
                Ok(None)
            }
            Taken::Theirs(held) => Ok(Some(held)),
        }
    }

    /// The Lease as this session found it. `None`: there was none.
    pub async fn lease(&self) -> Result<Option<Record>, Failure> {
        self.found.get_or_init(|| lease::look(&self.api)).await.clone()
    }

    pub async fn annotate_lease(&self, key: &str, value: Option<&str>) -> Result<Record, Failure> {
        lease::annotate(&self.api, key, value).await
    }

    /// Notes freezes on the Lease. A failure costs only an Event, so it is only logged.
    pub async fn remember(&self, seen: &Seen) {
        let text = (!seen.0.is_empty()).then(|| json!(seen).to_string());
        if let Err(failure) = self.annotate_lease(FREEZES_SEEN, text.as_deref()).await {
            tracing::warn!("{failure}");
        }
    }

    /// The View without the freeze of all pools.
    pub async fn load_as_stored(&self) -> Result<View, Failure> {
        load::load(&self.api).await
    }

    /// See [`Teller::refusal`].
    pub async fn events_refused(&self, before: bool) -> Option<String> {
        self.teller.refusal(&self.api, before).await
    }

    /// Gives the Lease back after the last write, with word of how the pass ended.
    pub async fn close(self, last: Option<LastPass>) {
        self.lease.release(&self.api, last).await;
    }

    /// The clock that the API server's answers set.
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
        // A pass has read the Lease when it took it. People who may not read it still get their plan.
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

    async fn apply(&self, effect: &Effect) -> Result<Outcome, Failure> {
        perform(&self.api, &self.pass, effect).await
    }

    async fn tell(&self, notices: &[Notice]) {
        self.teller.tell(&self.api, notices).await;
    }

    /// A merge patch: a field that must go stands in it as `null`.
    async fn write_status(&self, policy: &str, resource_version: &str, status: &Value) -> Result<(), Failure> {
        let patch = Patch::Merge(json!({"metadata": {"resourceVersion": resource_version}, "status": status}));
        match self.api.write(Resource::new(POLICIES).patch_subresource("status", policy, &patch_params(false), &patch)).await {
            // Changed or deleted meanwhile: the next pass sees to it.
            Err(error) if !matches!(error.code(), Some(404 | 409)) => {
                Err(error.failure(&format!("patch the status of RotationPolicy {policy}")))
            }
            _ => Ok(()),
        }
    }
}
