//! Runs one pass as a process: connects, takes the Lease, runs the pass, reports, and chooses the exit code.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use chrono::{SubsecRound, TimeDelta};
use noderotation_core::{
    api::{
        state::anchor,
        time::{Time, format_duration},
    },
    rotation::{
        context::{Config, Recording},
        step::Step,
    },
};

use super::{RunArgs, webhook_message};
use crate::{
    cli::{
        connection::{LogClock, start},
        exit::ExitCode,
    },
    cluster::{Cluster, Failure},
    kube::{
        call::chain,
        clock::Clock,
        lease::{LastPass, Record, freezes::Seen},
        prometheus::Prometheus,
        session::{Session, SessionSettings},
        stop::Stop,
    },
    pass,
    pass::{Look, PassReport, Stage},
    report::{
        grouping, log,
        metrics::{Extent, PassFacts, text},
        push::{Gateway, write},
    },
};

/// Runs one pass, delivers its metrics and webhook messages, and returns the exit code.
pub(super) fn execute(args: &RunArgs, gateway: Option<&Gateway>, prometheus: Prometheus) -> ExitCode {
    start(args.reporting.log_format, log::DEFAULT_FILTER, async |stop, clock| {
        let began = Instant::now();
        let Some(result) = connect_and_run(args, prometheus, stop, clock).await else {
            return stop.requested().map_or(ExitCode::Done, ExitCode::from);
        };
        let result = result.with_signal(stop);
        let finished = clock.get().map_or_else(|| Clock::local().now(), |clock| clock.now());
        report(args, gateway, &result, finished, began.elapsed()).await;
        // Webhooks come last, after the Lease is released.
        if let Some(address) = &args.reporting.webhook {
            webhook_message::send(address, &args.reporting, &result.report.digests).await;
        }
        if result.may_work_elsewhere {
            linger(args.linger.unwrap_or_default().saturating_sub(began.elapsed()), stop).await;
        }
        result.code
    })
}

/// Keeps the Pod running for this long, or until a signal, so that the scheduler puts the next pass on another node. The
/// metrics must have been pushed before, or they would overwrite those of that pass.
async fn linger(time: Duration, stop: &Stop) {
    if time.is_zero() {
        return;
    }
    tracing::info!("exiting in {}s, so that the next pass runs on another node", time.as_secs());
    tokio::select! {
        () = tokio::time::sleep(time) => {}
        () = stop.wait() => {}
    }
}

/// The result of a pass: its exit code, how much of the cluster its metrics cover, and its report.
struct PassResult {
    code: ExitCode,
    extent: Extent,
    report: PassReport,
    /// Whether it failed for a reason that may lie with its node.
    may_work_elsewhere: bool,
}

impl PassResult {
    /// Returns the result of a pass that failed in `stage`, before it read the cluster.
    fn failed_early(code: ExitCode, stage: Stage) -> Self {
        let errors = BTreeMap::from([(stage, 1)]);
        Self { code, extent: Extent::NoView, report: PassReport { errors, ..PassReport::default() }, may_work_elsewhere: false }
    }

    /// Logs why the pass couldn't start, and returns a failed result with the exit code for that cause.
    fn from_startup_failure(failure: &Failure, server: &str) -> Self {
        match failure {
            Failure::Preflight(message) | Failure::NotInstalled(message) => {
                tracing::error!(%server, "preflight failed: {message}");
                Self::failed_early(ExitCode::NotConnected, Stage::Preflight)
            }
            Failure::ClocksApart(_) => {
                tracing::error!("no rotation starts: {failure}");
                Self::failed_early(ExitCode::Failed, Stage::Preflight)
            }
            failure => {
                tracing::error!(%server, error = %failure, "can't acquire the Lease");
                Self::failed_early(ExitCode::NotConnected, Stage::Lease)
            }
        }
    }

    /// Returns the result of a pass that ran, deriving from its report the exit code and how complete the metrics are.
    fn from_report(report: PassReport) -> Self {
        let (code, extent) = match &report.aborted {
            Some(Failure::LeaseLost(_)) => (ExitCode::LeaseLost, Extent::NoView),
            _ if !report.had_view => (ExitCode::Failed, Extent::NoView),
            _ if report.failed() => (ExitCode::Failed, Extent::PoolsFailed),
            _ => (ExitCode::Done, Extent::Complete),
        };
        Self { code, extent, report, may_work_elsewhere: false }
    }

    /// Replaces the exit code with that of the signal, if one was received.
    fn with_signal(self, stop: &Stop) -> Self {
        Self { code: stop.requested().map_or(self.code, ExitCode::from), ..self }
    }

    /// Returns the summary of this pass that is stored on the Lease for `status`.
    fn to_last_pass(&self, now: Time) -> LastPass {
        let PassReport { pools, errors, aborted, .. } = &self.report;
        let failed = pools.iter().filter(|(_, outcome)| outcome.failed).map(|(pool, _)| pool.clone());
        let counts = errors.iter().map(|(stage, count)| format!("{count} in {}", stage.name())).collect::<Vec<_>>().join(", ");
        let why = match aborted {
            Some(failure) => failure.to_string(),
            None if counts.is_empty() => counts,
            None => format!("errors: {counts}"),
        };
        LastPass::new(now, self.code as u8, failed, &why)
    }
}

/// Connects, acquires the Lease, and runs the pass. Returns `None` if there is nothing to report: another pass holds
/// the Lease, or a signal arrived while connecting.
async fn connect_and_run(args: &RunArgs, prometheus: Prometheus, stop: &Stop, clock: &LogClock) -> Option<PassResult> {
    let connected = tokio::select! {
        connected = args.access.connect() => connected,
        () = stop.wait() => return None,
    };
    let (client, server) = match connected {
        Ok(connected) => connected,
        Err(error) => {
            tracing::error!("can't connect to the cluster: {}", chain(&error));
            return Some(PassResult::failed_early(ExitCode::NotConnected, Stage::Connect));
        }
    };
    let settings = args.access.settings(args.deadline, stop);
    let mut session =
        Session::begin(client.clone(), settings.clone()).asking(prometheus).with_implicit_rollouts(args.are_rollouts_implicit());
    // This is the only place that sets it, so it can't fail.
    let _ = clock.set(session.clock());
    let failure = match session.take_lease(args.wait_for_lease.unwrap_or_default()).await {
        Ok(None) => return Some(run_with_lease(args, session, stop, &server).await),
        Ok(Some(held)) => {
            tracing::info!("skipping this pass: {held}");
            return None;
        }
        // The Lease is the first object that is read. The preflight check can find a more general cause, such as
        // missing permissions.
        Err(failure) if failure.is_of_one_request() && session.clock().is_of_server() => session.preflight().await.err().unwrap_or(failure),
        Err(failure @ Failure::ClocksApart(_)) => {
            if let Err(failure) =
                continue_without_clock(args, Session::begin(client, SessionSettings { apart: TimeDelta::MAX, ..settings }), &failure).await
            {
                tracing::error!(error = %failure, "rotations in flight can't continue");
            }
            failure
        }
        Err(failure) => failure,
    };
    let is_unanswered = matches!(failure, Failure::Call { .. } | Failure::Deadline(_)) && !session.clock().is_of_server();
    let may_work_elsewhere = is_unanswered || matches!(failure, Failure::ClocksApart(_));
    Some(PassResult { may_work_elsewhere, ..PassResult::from_startup_failure(&failure, &server) })
}

/// Runs the pass while holding the Lease, then releases the Lease with a summary of the result.
async fn run_with_lease(args: &RunArgs, session: Session, stop: &Stop, server: &str) -> PassResult {
    session.clock().warn_if_local();
    let Record { since, last: before, freezes_seen, .. } = session.lease().await.ok().flatten().unwrap_or_default();
    let late =
        since.and_then(|since| late_pass_warning(session.now() - since, args.config().cadence)).inspect(|late| tracing::warn!("{late}"));
    let last_look = before.as_ref().and_then(|before| before.looked_at);
    let recorded = before.as_ref().and_then(|before| before.setup);
    let setup = args.setup_to_record(recorded);
    let look = pass::look(&session, &Config { history: Some(Recording { last_look }), ..args.config_over(recorded) }).await;
    let this_look = look.as_ref().ok().map(|look| look.now.trunc_subsecs(0));
    if let Ok(look) = &look {
        record_freezes(&session, &freezes_seen, look).await;
    }
    let queries = look.as_ref().map(|look| look.view.facts.queries.clone()).unwrap_or_default();
    let result = match look {
        Err(failure @ (Failure::Preflight(_) | Failure::NotInstalled(_))) => PassResult::from_startup_failure(&failure, server),
        look => PassResult::from_report(pass::pass_over(&session, args.concurrency.get(), look).await),
    };
    let mut result = result.with_signal(stop);
    let volumes_unlisted = session.volumes_unlisted().unwrap_or_else(|| before.as_ref()?.volumes_unlisted.clone());
    let events_refused = session.events_refused(before.is_some_and(|before| before.events_refused.is_some())).await;
    let looked_at = this_look.filter(|_| !result.report.is_history_behind).or(last_look);
    let last =
        LastPass { events_refused, volumes_unlisted, late, looked_at, setup, ..result.to_last_pass(session.now()).with_queries(queries) };
    if last.events_refused.is_some() {
        result.report.errors.insert(Stage::Events, 1);
    }
    session.close(Some(last)).await;
    result
}

/// Returns a warning if the time since the previous pass is more than twice the cadence. Up to 2 minutes are always
/// accepted, because a Pod can take that long to start.
fn late_pass_warning(elapsed: TimeDelta, cadence: TimeDelta) -> Option<String> {
    (elapsed / 2 > cadence.max(TimeDelta::minutes(1))).then(|| {
        let (elapsed, cadence) = (format_duration(TimeDelta::seconds(elapsed.num_seconds())), format_duration(cadence));
        format!("{elapsed} elapsed between two passes, but --cadence is {cadence}: check the CronJob's schedule, and that its Pods start promptly")
    })
}

/// Records the current freezes on the Lease if they have changed, and emits an Event for each one that was removed
/// early.
async fn record_freezes(session: &Session, before: &Seen, Look { view, now, .. }: &Look) {
    let seen = before.updated(view, *now);
    if seen != *before {
        session.publish(&seen.removals(before, view)).await;
        session.remember(&seen).await;
    }
}

/// Continues the rotations in flight with only the steps that don't depend on the time. This runs when the local and
/// server clocks disagree, so that no node stays cordoned.
async fn continue_without_clock(args: &RunArgs, mut session: Session, why: &Failure) -> Result<(), Failure> {
    let is_in_flight = session.load().await?.pools.values().any(|pool| anchor(&pool.metadata).is_some());
    if !is_in_flight || session.take_lease(Duration::ZERO).await?.is_some() {
        return Ok(());
    }
    let session = session.with_implicit_rollouts(args.are_rollouts_implicit());
    let recorded = session.lease().await.ok().flatten().and_then(|record| record.setup());
    let look = pass::look(&session, &args.config_over(recorded)).await;
    let steps = look.iter().flat_map(|look| look.decision.steps.values());
    for step in steps.filter_map(Step::without_clock) {
        let errors = pass::take_step(&session, &step).await.errors.join("; ");
        tracing::info!(nodepool = step.assessment.pool, action = step.action.to_string(), errors, "{}", step.detail);
    }
    let last = LastPass::new(session.now(), ExitCode::Failed as u8, std::iter::empty(), &why.to_string());
    session.close(Some(LastPass { setup: args.setup_to_record(recorded), ..last })).await;
    look.map(drop)
}

/// Logs the result, and delivers the metrics to the file and the Pushgateway. A failure here doesn't change the exit
/// code: totals are stored in the cluster, so the next pass delivers them again.
async fn report(args: &RunArgs, gateway: Option<&Gateway>, result: &PassResult, finished: Time, took: Duration) {
    let facts = PassFacts {
        finished,
        duration: TimeDelta::from_std(took).unwrap_or(TimeDelta::MAX),
        errors: result.report.errors.clone(),
        extent: result.extent,
        version: env!("CARGO_PKG_VERSION"),
        commit: env!("BUILT_COMMIT"),
    };
    let pools: Vec<_> = result.report.pools.values().collect();
    let failed = pools.iter().filter(|pool| pool.failed).count();
    let milliseconds = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
    tracing::info!(pools = pools.len(), failed, exit = result.code as u8, milliseconds, "the pass is done");
    let text = text(&facts, &pools);
    if let Some(file) = &args.reporting.metrics_file
        && let Err(error) = write(file, &text)
    {
        tracing::warn!("the metrics were not written: {}", chain(&error));
    }
    if let Some(gateway) = gateway
        && let Err(error) = gateway.push(result.extent, grouping::without_conflicts(&args.reporting.grouping, text)).await
    {
        tracing::warn!("the metrics were not pushed: {}", chain(&error));
    }
}
