//! The table of all metrics.

use chrono::TimeDelta;

use super::{Assessment, Extent, Metric, POOL_LABEL, Source, Stage};
use crate::{
    api::{state::Due, time::Time},
    candidates::Bucket,
    rotation::{
        blockers::{blocker::Blocker, table::BlockerCode},
        step::{Drain, Drift},
    },
    schedule::{derive::Derivation, findings::Level},
};

const POOL: &[&str] = &[POOL_LABEL];

/// All metrics, in the order of the docs' table.
pub const METRICS: &[Metric] = &[
    gauge("noderotation_candidates", "NodeClaims that may be rotated now.", |pool| bucket(pool, Bucket::Eligible)),
    gauge("noderotation_in_backoff", "NodeClaims past their age threshold whose last attempt failed too recently.", |pool| {
        bucket(pool, Bucket::InBackoff)
    }),
    gauge("noderotation_held", "NodeClaims that are due, and whose nodes can't be drained now. 0 while no window is open.", |pool| {
        bucket(pool, Bucket::Held)
    }),
    gauge("noderotation_workloads_not_back", "Workloads with fewer Ready Pods than before a drain, after settleTimeout.", |pool| {
        count(pool.not_back)
    }),
    gauge("noderotation_new_nodes_bad", "1 while the NodePool is halted, because new nodes break workloads or a DaemonSet.", |pool| {
        flag(pool.are_nodes_bad)
    }),
    gauge("noderotation_in_progress", "1 while a rotation is in flight.", |pool| flag(pool.flights().next().is_some())),
    gauge("noderotation_surging", "Rotations by placeholder that have a slot of maxSurge.", |pool| count(pool.in_flight.len())),
    gauge("noderotation_marked", "NodeClaims that Karpenter is replacing.", |pool| count(pool.marked.len())),
    gauge("noderotation_mark_ignored", "1 since Karpenter ignored a mark, until it replaces a marked node.", |pool| {
        flag(pool.is_mark_ignored)
    }),
    gauge("noderotation_drift_not_held", "1 while driftInWindows can't use the NodePool's budgets.", |pool| {
        flag(pool.drift == Drift::NotHeld)
    }),
    gauge("noderotation_drift_endless", "1 while drifted nodes stay because new nodes drift, too.", |pool| {
        flag(pool.drift == Drift::Endless)
    }),
    gauge("noderotation_drift_stalled", "Drifted NodeClaims that have stayed through two windows, while no other has gone.", |pool| {
        count(pool.drift_stalled)
    }),
    // A label for the reason would take its name away from `--grouping`.
    gauge("noderotation_due_by_age", "NodeClaims due by their age.", |pool| due(pool, Due::Age)),
    gauge("noderotation_due_by_blackout", "NodeClaims due before a blackout.", |pool| due(pool, Due::Blackout)),
    gauge("noderotation_due_by_request", "NodeClaims due by a request.", |pool| due(pool, Due::Asked)),
    gauge("noderotation_due_by_restart", "NodeClaims due by a restart.", |pool| due(pool, Due::Restart)),
    gauge("noderotation_due_by_drift", "NodeClaims due by drift alone.", |pool| due(pool, Due::Drift)),
    gauge(
        "noderotation_in_progress_since_timestamp",
        "When the rotation in flight began, in Unix seconds; 0 without one, and in the pass that begins it.",
        |pool| instant(pool.flights().filter_map(|flight| flight.begun).min()),
    ),
    gauge("noderotation_window_active", "1 while a maintenance window of the pool's policy is open.", |pool| flag(pool.window.is_some())),
    gauge("noderotation_policy_conflict", "1 while several policies match the pool with equal specificity: nothing starts.", |pool| {
        flag(!pool.conflict.is_empty())
    }),
    gauge("noderotation_blocked", "1 while a fatal finding stops every start.", |pool| {
        flag(pool.findings.iter().any(|finding| finding.code.level() == Level::Fatal))
    }),
    gauge("noderotation_needs_repair", "1 while a gate is closed that only a repair opens.", |pool| {
        flag(pool.gates.iter().any(Blocker::needs_repair))
    }),
    gauge("noderotation_suspended", "1 while the pool's policy is suspended: nothing starts.", |pool| {
        flag(pool.gates.iter().any(|gate| gate.code == BlockerCode::Suspended))
    }),
    gauge(
        "noderotation_freeze_until_timestamp",
        "Until when the operator's freeze stops every start, in Unix seconds; 0 without one.",
        |pool| instant(pool.freeze_until),
    ),
    gauge(
        "noderotation_age_threshold_seconds",
        "A: the age from which on a NodeClaim of the pool's template is rotated; 0 where it never is.",
        |pool| span(pool, |derived| derived.age_threshold),
    ),
    gauge(
        "noderotation_rotation_chances",
        "G: windows that each NodeClaim is guaranteed to see before its deadline; 0 where it never expires.",
        |pool| derivation(pool).and_then(|derived| derived.chances).unwrap_or(0) as f64,
    ),
    gauge("noderotation_throughput_capacity", "C: starts that one window admits; 0 where nothing ever comes due.", |pool| {
        derivation(pool).map_or(0, |derived| derived.capacity) as f64
    }),
    gauge("noderotation_t_rot_estimate_seconds", "How long one rotation is expected to take; 0 where nothing ever comes due.", |pool| {
        span(pool, |derived| Some(derived.t_rot_est))
    }),
    gauge(
        "noderotation_t_rot_bound_seconds",
        "How long one rotation may take at most, as deadlines are judged; 0 where nothing ever comes due.",
        |pool| span(pool, |derived| Some(derived.t_rot)),
    ),
    gauge(
        "noderotation_window_period_seconds",
        "P: the longest time from one window's start to the next one's; 0 where nothing ever comes due.",
        |pool| span(pool, |derived| derived.period),
    ),
    gauge("noderotation_short_lead_nodes", "NodeClaims whose lifetime is no longer than their lead time.", |pool| count(pool.short_lead)),
    gauge("noderotation_drain_blocked", "1 while a drain takes longer than estimated.", |pool| flag(pool.drain >= Drain::Blocked)),
    gauge("noderotation_drain_stuck", "1 while a drain is past its bound: somebody has to look.", |pool| flag(pool.drain == Drain::Stuck)),
    gauge("noderotation_retry_count", "The most failed attempts of any NodeClaim of the pool.", |pool| f64::from(pool.retry_count)),
    gauge(
        "noderotation_next_deadline_timestamp",
        "When Karpenter expires the first of the pool's NodeClaims, in Unix seconds; 0 for never.",
        |pool| instant(pool.next_deadline),
    ),
    gauge("noderotation_oldest_node_age_seconds", "The age of the pool's oldest NodeClaim; 0 without one.", |pool| {
        seconds(pool.oldest_age)
    }),
    gauge("noderotation_max_age_seconds", "maxAge of the pool's policy; 0 without one.", |pool| span(pool, |derived| derived.max_age)),
    Metric {
        name: "noderotation_nodes_expired_total",
        labels: POOL,
        help: "Nodes that Karpenter ended at their deadlines.",
        source: Source::PoolCounters(|totals| vec![("", totals.nodes_expired)]),
    },
    Metric {
        name: "noderotation_drains_forced_total",
        labels: POOL,
        help: "Drains of rotations in which Karpenter ended Pods by force. A replaced node is a success all the same.",
        source: Source::PoolCounters(|totals| vec![("", totals.drains_forced)]),
    },
    Metric {
        name: "noderotation_completed_total",
        labels: &[POOL_LABEL, "outcome"],
        help: "Rotations that ended, by outcome: success, failure (rolled back or aborted) or expired (deleted by someone else).",
        source: Source::PoolCounters(|totals| {
            vec![("success", totals.outcomes.success), ("failure", totals.outcomes.failure), ("expired", totals.outcomes.expired)]
        }),
    },
    Metric {
        name: "noderotation_forceful_fallback_total",
        labels: POOL,
        help: "Rotations started without a surge, because the deadline was too near.",
        source: Source::PoolCounters(|totals| vec![("", totals.outcomes.fallback)]),
    },
    Metric {
        name: "noderotation_window_missed_total",
        labels: POOL,
        help: "Windows that closed with something due and nothing rotated.",
        source: Source::PoolCounters(|totals| vec![("", totals.window_missed)]),
    },
    Metric {
        name: "noderotation_duration_seconds",
        labels: &[POOL_LABEL, "phase"],
        help: "How long the phases of successful rotations took: surge_wait (until the replacement was Ready) and drain (until the old node was gone).",
        source: Source::PoolHistograms(|totals| vec![("surge_wait", &totals.surge_wait), ("drain", &totals.drain)]),
    },
    Metric {
        name: "noderotation_pass_timestamp_seconds",
        labels: &[],
        help: "When the last pass ended, in Unix seconds.",
        source: Source::PassGauges(|pass| vec![("", instant(Some(pass.finished)))]),
    },
    Metric {
        name: "noderotation_pass_duration_seconds",
        labels: &[],
        help: "How long the last pass took.",
        source: Source::PassGauges(|pass| vec![("", pass.duration.num_milliseconds() as f64 / 1000.0)]),
    },
    Metric {
        name: "noderotation_pass_errors",
        labels: &["stage"],
        help: "Errors of the last pass, by stage.",
        source: Source::PassGauges(|pass| {
            Stage::ALL.iter().map(|(stage, name)| (*name, pass.errors.get(stage).copied().unwrap_or(0) as f64)).collect()
        }),
    },
    Metric {
        name: "noderotation_pass_success_timestamp_seconds",
        labels: &[],
        help: "When the last pass that did everything ended, in Unix seconds.",
        source: Source::PassGauges(
            |pass| {
                if pass.extent == Extent::Complete { vec![("", instant(Some(pass.finished)))] } else { Vec::new() }
            },
        ),
    },
    Metric {
        name: "noderotation_build_info",
        labels: &["version"],
        help: "Always 1; the label says which version ran.",
        source: Source::PassGauges(|pass| vec![(pass.version, 1.0)]),
    },
];

const fn gauge(name: &'static str, help: &'static str, read: fn(&Assessment) -> f64) -> Metric {
    Metric { name, labels: POOL, help, source: Source::PoolGauge(read) }
}

fn bucket(pool: &Assessment, bucket: Bucket) -> f64 {
    count(pool.census.get(&bucket).copied().unwrap_or(0))
}

fn due(pool: &Assessment, reason: Due) -> f64 {
    count(pool.due.get(&reason).copied().unwrap_or(0))
}

fn count(count: usize) -> f64 {
    count as f64
}

fn flag(holds: bool) -> f64 {
    f64::from(u8::from(holds))
}

fn instant(time: Option<Time>) -> f64 {
    time.map_or(0, |time| time.timestamp()) as f64
}

/// The derivation for the pool's template; `None` if its NodeClaims never become due.
fn derivation(pool: &Assessment) -> Option<&Derivation> {
    pool.derivation.as_ref().filter(|derived| derived.expire_after.is_some() || derived.age_threshold.is_some())
}

fn span(pool: &Assessment, read: impl Fn(&Derivation) -> Option<TimeDelta>) -> f64 {
    seconds(derivation(pool).and_then(read))
}

fn seconds(span: Option<TimeDelta>) -> f64 {
    span.map_or(0, |span| span.num_seconds()) as f64
}
