//! Runs one pass over any [`Cluster`]: loads it, decides, applies the decision, and writes the policies' status. Real
//! passes and `simulate` share this code. The caller turns the [`PassReport`] into metrics and an exit code.

use std::collections::BTreeMap;

use futures::{StreamExt, stream};
use noderotation_core::{
    api::{events::Reason, keys, meta::Meta, time::Time},
    candidates::soonest,
    policy::status,
    rotation::{
        blocker_table::BlockerKind,
        context::Config,
        decide::{Decision, Draft, Schedules, schedules},
        notice::Notice,
        placeholder::flight,
        records,
        records::Records,
        report::{
            estimate::Basis,
            history::digest::{Closed, Digest, digests},
            problems,
        },
        step::{Assessment, Step},
    },
    stored::{anchors::Anchor, totals::Totals},
    view::View,
};

use crate::cluster::{Cluster, Failure};

mod perform;

use perform::HistoryWrite;
pub use perform::{Performed, alone, take_step};

/// The result of one pass.
#[derive(Debug, Default)]
pub struct PassReport {
    pub pools: BTreeMap<String, PoolOutcome>,
    /// The number of errors in each stage.
    pub errors: BTreeMap<Stage, u64>,
    /// The reason why the pass ended early: a lost Lease, the deadline, a signal, or a failed list request.
    pub aborted: Option<Failure>,
    /// Whether the cluster was read successfully.
    pub had_view: bool,
    /// The earliest time at which another pass has work to do if the cluster doesn't change; `None` for never.
    pub wake_at: Option<Time>,
    /// Summaries of the windows that this pass has closed in the last NodePool of their policy.
    pub digests: Vec<Digest>,
    /// Whether the history of a NodePool may be missing something that this pass has observed.
    pub is_history_behind: bool,
    /// The Events for the workloads of the drains that have begun. They are published last.
    pub evictions: Vec<Notice>,
}

/// The result of a pass for one NodePool.
#[derive(Debug, Clone)]
pub struct PoolOutcome {
    /// The assessment of the NodePool, with the rotations that are in progress after the pass's writes.
    pub assessment: Assessment,
    /// The NodePool's counters after the pass's writes.
    pub totals: Totals,
    pub failed: bool,
}

/// The part of a pass that an error belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    Connect,
    /// Checking that the kinds that a pass needs are served and readable.
    Preflight,
    Lease,
    Load,
    /// Deciding: objects that could not be evaluated.
    Decide,
    /// Writing: rejections, timeouts and lost connections.
    Execute,
    Status,
    /// The API server forbids creating Events. This does not fail the pass.
    Events,
}

impl Stage {
    /// All stages in the order of a pass, with the values of the label `stage`.
    pub const ALL: [(Self, &str); 8] = [
        (Self::Connect, "connect"),
        (Self::Preflight, "preflight"),
        (Self::Lease, "lease"),
        (Self::Load, "load"),
        (Self::Decide, "decide"),
        (Self::Execute, "execute"),
        (Self::Status, "status"),
        (Self::Events, "events"),
    ];

    /// Returns the value of the metric label `stage`.
    pub fn name(self) -> &'static str {
        Self::ALL[self as usize].1
    }
}

/// The state of the cluster as it was read, and the decision that is based on it.
pub struct Look {
    /// Facts can be added to it. A change to its objects needs a new `Look`.
    pub view: View,
    pub records: Records,
    pub schedules: Schedules,
    pub decision: Decision,
    /// The server's time at the decision.
    pub now: Time,
}

impl Look {
    /// Returns the inputs of estimates.
    pub fn basis<'a>(&'a self, config: &'a Config) -> Basis<'a> {
        Basis { view: &self.view, now: self.now, config, schedules: &self.schedules, records: &self.records }
    }
}

/// Reads the cluster and decides what a pass would do now, without changing anything.
pub async fn look(cluster: &impl Cluster, config: &Config) -> Result<Look, Failure> {
    let view = cluster.load().await?;
    let schedules = schedules(&view, cluster.now());
    Ok(decide_with_facts(cluster, view, config, &schedules).await)
}

/// Decides the next step of each NodePool. If the decision needs more data (facts), such as the Pods of a node, reads
/// it and decides again.
pub async fn decide_with_facts(cluster: &impl Cluster, view: View, config: &Config, schedules: &Schedules) -> Look {
    decide_for(cluster, view, config, schedules, &|_| true, &[]).await
}

/// Decides like [`decide_with_facts`], but previews only the selected NodePools, and reads them first. The `skipped`
/// ones get no step.
pub(crate) async fn decide_for(
    cluster: &impl Cluster,
    mut view: View,
    config: &Config,
    schedules: &Schedules,
    is_selected: &(dyn Fn(&str) -> bool + Sync),
    skipped: &[&str],
) -> Look {
    let records = records::read(&view);
    let mut draft = Draft::new(&records, &view, config, schedules, is_selected);
    draft.skip(skipped);
    loop {
        let now = cluster.now();
        draft.update(&view, now);
        match draft.next_needs(cluster.allowance(), now) {
            Some(needs) => cluster.read(&mut view, &needs).await,
            None => return Look { decision: draft.finish(&view, now), view, records, schedules: schedules.clone(), now },
        }
    }
}

/// Runs one pass, working on up to `concurrency` NodePools at a time.
pub async fn pass(cluster: &impl Cluster, config: &Config, concurrency: usize) -> PassReport {
    let look = look(cluster, config).await;
    pass_over(cluster, concurrency, look).await
}

/// Finishes a pass: applies the decision that [`look`] returned, or reports its failure.
pub async fn pass_over(cluster: &impl Cluster, concurrency: usize, look: Result<Look, Failure>) -> PassReport {
    match look {
        Ok(look) => carry_out(cluster, concurrency, look).await,
        Err(failure) => {
            tracing::error!(error = %failure, "failed to read the cluster");
            let mut report = PassReport::default();
            report.count_error(Stage::Load);
            report.aborted = Some(failure);
            report
        }
    }
}

/// Applies a decision: cleans up leftovers (the sweep), takes each NodePool's step, and updates the policies' status.
pub async fn carry_out(cluster: &impl Cluster, concurrency: usize, look: Look) -> PassReport {
    let Look { view, mut decision, now, .. } = look;
    for (name, pool) in &view.pools {
        if let Some(step) = decision.steps.get_mut(name) {
            step.assessment.problems = problems::reasons(pool, step, now);
        }
    }
    let mut report = PassReport { had_view: true, ..PassReport::default() };
    for unreadable in &view.unreadable {
        tracing::error!(kind = unreadable.kind, name = unreadable.name, error = unreadable.why, "failed to parse an object");
        report.count_error(Stage::Load);
    }
    let mut refusals = Vec::new();
    for planned in &decision.sweep {
        if report.aborted.is_none() {
            let performed = alone(cluster, planned).await;
            report.record_errors("", &performed);
            refusals.extend(performed.conditions);
        }
    }
    if report.aborted.is_none() {
        cluster.publish(&refusals).await;
    }
    for (pool, error) in &decision.errors {
        tracing::error!(nodepool = pool, error, "failed to evaluate the NodePool");
        report.count_error(Stage::Decide);
        report.pools.extend(view.pools.get(pool).map(|seen| (pool.clone(), PoolOutcome::unjudged(&seen.metadata))));
    }
    if report.aborted.is_none() {
        let outages: Vec<_> =
            decision.steps.values().flat_map(Step::events).filter(|event| event.is(Reason::WorkloadNotBack)).cloned().collect();
        let closed = apply_steps(cluster, decision.steps, concurrency, &mut report).await;
        report.digests = digests(&view, &closed, &outages, now);
    }
    report.is_history_behind |= report.aborted.is_some();
    write_status(cluster, &view, now, &mut report).await;
    cluster.publish_to_tenants(&report.evictions).await;
    report
}

/// Performs the writes of each NodePool's step, and records the outcomes in `report`. Returns the windows that were
/// recorded as closed in the NodePools' histories.
async fn apply_steps(cluster: &impl Cluster, steps: BTreeMap<String, Step>, concurrency: usize, report: &mut PassReport) -> Closed {
    // If the deadline ends the writes, it should only cost starts.
    let mut steps = Vec::from_iter(steps);
    steps.sort_by_key(|(_, step)| step.start.is_some() && step.running.is_empty());
    let work = steps.into_iter().map(async |(pool, step)| {
        let (recorded, performed) = perform::write_history_and_apply_step(cluster, &step).await;
        (pool, step, recorded, performed)
    });
    let mut closed = Closed::new();
    let mut done = stream::iter(work).buffer_unordered(concurrency.max(1));
    while let Some((pool, step, recorded, performed)) = done.next().await {
        log_step(&pool, &step);
        if let Some(error) = &step.error {
            tracing::error!(nodepool = pool, error, "failed to decide the next step of the NodePool");
            report.count_error(Stage::Decide);
        }
        report.record_errors(&pool, &performed);
        report.evictions.extend_from_slice(&performed.evictions);
        report.wake_at = soonest(report.wake_at, step.wait.wake_at());
        let failed = step.error.is_some() || performed.failed();
        let totals = performed.totals().unwrap_or_else(|| step.assessment.totals.clone());
        match recorded {
            HistoryWrite::Landed => closed.extend(step.history.and_then(|entry| Some((pool.clone(), (entry.closed?, entry.history))))),
            HistoryWrite::Nothing => {}
            HistoryWrite::Failed => report.is_history_behind = true,
        }
        let mut assessment = *step.assessment;
        if let Some(anchors) = &performed.anchors {
            // A node that has waited for its Jobs starts with the anchor that it had.
            assessment.in_flight.retain(|seen| step.start.as_ref().is_none_or(|start| start.candidate.claim != seen.claim));
            let seen = |anchor: &Anchor| assessment.in_flight.iter().find(|seen| seen.claim == anchor.claim).cloned();
            assessment.in_flight = anchors.iter().map(|anchor| seen(anchor).unwrap_or_else(|| flight::begun(&anchor.claim))).collect();
        }
        report.pools.insert(pool, PoolOutcome { assessment, totals, failed });
    }
    closed
}

/// Logs one line with the NodePool's action and its NodeClaim counts.
fn log_step(pool: &str, step: &Step) {
    let assessment = &step.assessment;
    if !assessment.governed && assessment.flights().next().is_none() {
        tracing::debug!(nodepool = pool, "no RotationPolicy matches this NodePool");
        return;
    }
    tracing::info!(
        nodepool = pool,
        policy = assessment.policy.as_deref().unwrap_or_default(),
        action = step.action.to_string(),
        census = assessment.census.iter().map(|(bucket, count)| format!("{bucket} {count}")).collect::<Vec<_>>().join(", "),
        "{}",
        step.detail
    );
}

/// Updates the status of each RotationPolicy from the outcomes of its NodePools, if it has changed.
async fn write_status(cluster: &impl Cluster, view: &View, now: Time, report: &mut PassReport) {
    for policy in view.policies.values() {
        if report.aborted.is_some() {
            return;
        }
        let governed = report.pools.values().map(|outcome| &outcome.assessment).filter(|seen| seen.conflict.is_empty());
        let governed: Vec<_> = governed.filter(|seen| seen.policy.as_deref() == Some(policy.name.as_str())).collect();
        let numbers = status::Numbers {
            pools: governed.len(),
            rotating: governed.iter().filter(|seen| seen.flights().next().is_some()).count(),
            due: governed.iter().flat_map(|seen| seen.due.values()).sum(),
            drifted: governed.iter().map(|seen| seen.drifted).sum(),
            held: governed.iter().map(|seen| seen.held).sum(),
            frozen: governed.iter().filter(|seen| seen.gates.iter().any(|gate| gate.kind == BlockerKind::Frozen)).count(),
            halted: governed.iter().filter(|seen| seen.are_nodes_bad).count(),
        };
        let tied = report.pools.values().filter(|outcome| outcome.assessment.conflict.contains(&policy.name));
        let tied: Vec<String> = tied.map(|outcome| outcome.assessment.pool.clone()).collect();
        let status = status::status(policy, numbers, &tied, now);
        if !status::changed(policy, &status) {
            continue;
        }
        if let Err(failure) = cluster.write_status(&policy.name, &policy.resource_version, &status).await {
            tracing::warn!(policy = policy.name, error = %failure, "failed to update the status of the RotationPolicy");
            report.count_error(Stage::Status);
            report.abort(&failure);
        }
    }
}

impl PoolOutcome {
    /// Returns the failed outcome of a NodePool that could not be evaluated, with the counters that are stored on it.
    fn unjudged(pool: &Meta) -> Self {
        let totals = Totals::of(pool).unwrap_or_default();
        // Only a NodePool that a policy has governed at some time has counters to export.
        let governed = pool.annotation(keys::TOTALS).is_some();
        let assessment = Assessment {
            pool: pool.name.clone(),
            governed,
            unjudged: true,
            problems: problems::of_unjudged(pool),
            ..Assessment::default()
        };
        Self { assessment, totals, failed: true }
    }
}

impl PassReport {
    /// Whether the pass was aborted or had any error, so that the exit code must report a failure.
    pub fn failed(&self) -> bool {
        self.aborted.is_some() || self.errors.values().any(|count| *count > 0)
    }

    /// Counts one error in this stage.
    fn count_error(&mut self, stage: Stage) {
        *self.errors.entry(stage).or_default() += 1;
    }

    /// Logs and counts the failed writes of a NodePool, and marks the pass as aborted if one of them requires it.
    fn record_errors(&mut self, pool: &str, performed: &Performed) {
        for error in &performed.errors {
            tracing::error!(nodepool = pool, error, "a write failed");
            self.count_error(Stage::Execute);
        }
        if let Some(failure) = &performed.aborted {
            self.count_error(if matches!(failure, Failure::LeaseLost(_)) { Stage::Lease } else { Stage::Execute });
            self.abort(failure);
        }
    }

    /// Marks the pass as aborted by `failure`, unless only a single request failed or the pass is already aborted.
    fn abort(&mut self, failure: &Failure) {
        if !failure.is_of_one_request() && self.aborted.is_none() {
            tracing::error!(error = %failure, "the pass was aborted");
            self.aborted = Some(failure.clone());
        }
    }
}
