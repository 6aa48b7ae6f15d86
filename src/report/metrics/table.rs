//! Declares every metric, with its help text and the function that reads its value.

use chrono::TimeDelta;
use noderotation_core::{
    api::{state::Due, time::Time},
    candidates::Bucket,
    rotation::{
        blocker::Blocker,
        blocker_table::BlockerKind,
        step::{Drain, Drift},
    },
    schedule::{derive::Derivation, findings::Level},
};

use super::{Assessment, COMMIT_LABEL, Extent, Metric, POOL_LABEL, REASON_LABEL, Source, Stage};

const POOL: &[&str] = &[POOL_LABEL];

/// All metrics, in the order of the docs' table.
pub const METRICS: &[Metric] = &[
    Metric {
        name: "noderotation_problem",
        labels: &[POOL_LABEL, REASON_LABEL],
        help: "1 for each reason why the NodePool needs action. One series without labels is always 0.",
        source: Source::Problems,
    },
    gauge("noderotation_candidates", "NodeClaims that are eligible for rotation now.", |pool| bucket(pool, Bucket::Eligible)),
    gauge("noderotation_in_backoff", "NodeClaims past their age threshold that are in backoff after a failed attempt.", |pool| {
        bucket(pool, Bucket::InBackoff)
    }),
    gauge(
        "noderotation_held",
        "Due NodeClaims whose nodes can't be drained now. 0 while a gate, such as a closed window or a halt, keeps passes from checking them.",
        |pool| bucket(pool, Bucket::Held),
    ),
    gauge("noderotation_workloads_not_back", "Workloads that are broken after a drain, and have not recovered yet.", |pool| {
        count(pool.not_back)
    }),
    gauge("noderotation_workloads_down", "Broken workloads that lack at least half of their Pods.", |pool| count(pool.down)),
    gauge("noderotation_new_nodes_bad", "1 while the NodePool is halted because workloads or a DaemonSet fail on new nodes.", |pool| {
        flag(pool.are_nodes_bad)
    }),
    gauge("noderotation_in_progress", "1 while a rotation is in progress.", |pool| flag(pool.flights().next().is_some())),
    gauge("noderotation_surging", "Rotations that are in progress and count against maxSurge.", |pool| count(pool.in_slots().count())),
    gauge("noderotation_drift_endless", "1 while drifted nodes are not replaced because new nodes are also drifted.", |pool| {
        flag(pool.drift == Drift::Endless)
    }),
    gauge(
        "noderotation_drift_stalled",
        "Drifted NodeClaims that have waited for two windows in which no drifted node was replaced.",
        |pool| count(pool.drift_stalled),
    ),
    gauge("noderotation_due_by_age", "NodeClaims that are due because of their age.", |pool| due(pool, Due::Age)),
    gauge("noderotation_due_by_blackout", "NodeClaims that are due ahead of a blackout.", |pool| due(pool, Due::Blackout)),
    gauge("noderotation_due_by_request", "NodeClaims that are due because a user requested their rotation.", |pool| due(pool, Due::Asked)),
    gauge("noderotation_due_by_restart", "NodeClaims that are due because a user requested a restart.", |pool| due(pool, Due::Restart)),
    gauge("noderotation_due_by_repair", "NodeClaims that are due because the workloads of a halt fail on them.", |pool| {
        due(pool, Due::Repair)
    }),
    gauge("noderotation_due_by_drift", "NodeClaims that are due only because they are drifted.", |pool| due(pool, Due::Drift)),
    gauge(
        "noderotation_in_progress_since_timestamp",
        "Start time of the oldest rotation in progress, in Unix seconds; 0 if there is none, in the pass that starts it, and while it waits for Jobs.",
        |pool| unix_seconds(pool.flights().filter_map(|flight| flight.begun).min()),
    ),
    gauge("noderotation_window_active", "1 while a maintenance window of the NodePool's policy is open.", |pool| {
        flag(pool.window.is_some())
    }),
    gauge(
        "noderotation_next_window_timestamp",
        "Start time of the next maintenance window, in Unix seconds; 0 if there is none.",
        |pool| unix_seconds(pool.next_window),
    ),
    gauge(
        "noderotation_policy_conflict",
        "1 while several policies match the NodePool with equal specificity, so no rotation starts.",
        |pool| flag(!pool.conflict.is_empty()),
    ),
    gauge("noderotation_blocked", "1 while a fatal finding blocks all new rotations.", |pool| {
        flag(pool.findings.iter().any(|finding| finding.code.level() == Level::Fatal))
    }),
    gauge("noderotation_needs_repair", "1 while the NodePool is blocked by a problem that a user must fix.", |pool| {
        flag(pool.gates.iter().any(Blocker::needs_repair))
    }),
    gauge("noderotation_postponed_seconds", "How long the limits of a pass have postponed the NodePool; 0 if they don't.", |pool| {
        seconds(pool.postponed_for)
    }),
    gauge("noderotation_suspended", "1 while the NodePool's policy is suspended, so no rotation starts.", |pool| {
        flag(pool.gates.iter().any(|gate| gate.kind == BlockerKind::Suspended))
    }),
    gauge(
        "noderotation_freeze_until_timestamp",
        "End time of the freeze that pauses new rotations, in Unix seconds; 0 if there is none.",
        |pool| unix_seconds(pool.freeze_until),
    ),
    gauge(
        "noderotation_age_threshold_seconds",
        "Age at which a NodeClaim from the NodePool's current template becomes due; 0 if it never does.",
        |pool| derived_seconds(pool, |derived| derived.age_threshold),
    ),
    gauge(
        "noderotation_rotation_chances",
        "Number of windows that each NodeClaim is guaranteed to get before it expires; 0 if it never expires.",
        |pool| derivation(pool).and_then(|derived| derived.chances).unwrap_or(0) as f64,
    ),
    gauge("noderotation_throughput_capacity", "Number of rotations that can start in one window; 0 if nodes never become due.", |pool| {
        derivation(pool).map_or(0, |derived| derived.capacity) as f64
    }),
    gauge("noderotation_t_rot_estimate_seconds", "Estimated duration of one rotation; 0 if nodes never become due.", |pool| {
        derived_seconds(pool, |derived| Some(derived.t_rot_est))
    }),
    gauge(
        "noderotation_t_rot_bound_seconds",
        "Maximum duration of one rotation, as assumed when planning for expiration; 0 if nodes never become due.",
        |pool| derived_seconds(pool, |derived| Some(derived.t_rot)),
    ),
    gauge(
        "noderotation_window_period_seconds",
        "Longest time between the starts of two consecutive windows; 0 if nodes never become due.",
        |pool| derived_seconds(pool, |derived| derived.period),
    ),
    gauge("noderotation_short_lead_nodes", "NodeClaims whose lifetime is no longer than their lead time.", |pool| count(pool.short_lead)),
    gauge("noderotation_drain_blocked", "1 while a drain takes longer than estimated.", |pool| flag(pool.drain >= Drain::Blocked)),
    gauge("noderotation_drain_stuck", "1 while a drain has exceeded its maximum duration and needs attention.", |pool| {
        flag(pool.drain == Drain::Stuck)
    }),
    gauge("noderotation_retry_count", "Highest number of failed attempts of any NodeClaim in the NodePool.", |pool| {
        f64::from(pool.retry_count)
    }),
    gauge(
        "noderotation_next_deadline_timestamp",
        "Time at which the next NodeClaim of the NodePool expires, in Unix seconds; 0 if none expires.",
        |pool| unix_seconds(pool.next_deadline),
    ),
    gauge(
        "noderotation_data_loss_near",
        "1 while a node expires in less time than a rotation can take, and has a local volume or can't be checked.",
        |pool| flag(pool.is_data_loss_near),
    ),
    gauge(
        "noderotation_pause_too_long",
        "1 while a node will expire in a blackout that begins within 7 days, or before the end of a freeze of at most a year.",
        |pool| flag(pool.is_pause_too_long),
    ),
    gauge("noderotation_oldest_node_age_seconds", "Age of the NodePool's oldest NodeClaim; 0 if there is none.", |pool| {
        seconds(pool.oldest_age)
    }),
    gauge("noderotation_max_age_seconds", "maxAge of the NodePool's policy; 0 if it is not set.", |pool| {
        derived_seconds(pool, |derived| derived.max_age)
    }),
    Metric {
        name: "noderotation_nodes_expired_total",
        labels: POOL,
        help: "Nodes that Karpenter deleted because they expired.",
        source: Source::PoolCounters(|totals| vec![("", totals.nodes_expired)]),
    },
    Metric {
        name: "noderotation_drains_forced_total",
        labels: POOL,
        help: "Rotations in whose drain Karpenter forcibly deleted Pods. If the node was replaced, the outcome is still success.",
        source: Source::PoolCounters(|totals| vec![("", totals.drains_forced)]),
    },
    Metric {
        name: "noderotation_completed_total",
        labels: &[POOL_LABEL, "outcome"],
        help: "Finished rotations, by outcome: success, failure (rolled back or aborted) or expired (deleted by someone else).",
        source: Source::PoolCounters(|totals| {
            vec![("success", totals.outcomes.success), ("failure", totals.outcomes.failure), ("expired", totals.outcomes.expired)]
        }),
    },
    Metric {
        name: "noderotation_forceful_fallback_total",
        labels: POOL,
        help: "Rotations started without a replacement node, because the node was about to expire.",
        source: Source::PoolCounters(|totals| vec![("", totals.outcomes.fallback)]),
    },
    Metric {
        name: "noderotation_window_missed_total",
        labels: POOL,
        help: "Windows that closed with at least one node due and none replaced.",
        source: Source::PoolCounters(|totals| vec![("", totals.window_missed)]),
    },
    Metric {
        name: "noderotation_duration_seconds",
        labels: &[POOL_LABEL, "phase"],
        help: "Duration of the phases of successful rotations: surge_wait (until the replacement node was Ready) and drain (until the old node was deleted).",
        source: Source::PoolHistograms(|totals| vec![("surge_wait", &totals.surge_wait), ("drain", &totals.drain)]),
    },
    Metric {
        name: "noderotation_pass_timestamp_seconds",
        labels: &[],
        help: "End time of the last pass, in Unix seconds.",
        source: Source::PassGauges(|pass| vec![("", unix_seconds(Some(pass.finished)))]),
    },
    Metric {
        name: "noderotation_pass_duration_seconds",
        labels: &[],
        help: "Duration of the last pass.",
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
        help: "End time of the last fully successful pass, in Unix seconds.",
        source: Source::PassGauges(|pass| {
            if pass.extent == Extent::Complete { vec![("", unix_seconds(Some(pass.finished)))] } else { Vec::new() }
        }),
    },
    Metric {
        name: "noderotation_build_info",
        labels: &["version", COMMIT_LABEL],
        help: "Always 1; the labels show the version that ran the last pass, and its commit if the build knows it.",
        source: Source::Build,
    },
];

/// Declares a gauge with one series per NodePool, whose value `read` computes.
const fn gauge(name: &'static str, help: &'static str, read: fn(&Assessment) -> f64) -> Metric {
    Metric { name, labels: POOL, help, source: Source::PoolGauge(read) }
}

/// Returns how many of the NodePool's NodeClaims are in the given state, such as eligible or held.
fn bucket(pool: &Assessment, bucket: Bucket) -> f64 {
    count(pool.census.get(&bucket).copied().unwrap_or(0))
}

/// Returns how many of the NodePool's NodeClaims are due for rotation for this reason.
fn due(pool: &Assessment, reason: Due) -> f64 {
    count(pool.due.get(&reason).copied().unwrap_or(0))
}

/// Converts a count to a sample value.
fn count(count: usize) -> f64 {
    count as f64
}

/// Converts a condition to a sample value: 1 if it holds, otherwise 0.
fn flag(holds: bool) -> f64 {
    f64::from(u8::from(holds))
}

/// Converts a time to Unix seconds, or to 0 if there is none.
fn unix_seconds(time: Option<Time>) -> f64 {
    time.map_or(0, |time| time.timestamp()) as f64
}

/// Returns the schedule figures (age threshold, capacity and so on) for the NodePool's template, or `None` if its
/// NodeClaims never become due.
fn derivation(pool: &Assessment) -> Option<&Derivation> {
    pool.derivation.as_ref().filter(|derived| derived.expire_after.is_some() || derived.age_threshold.is_some())
}

/// Returns the duration that `read` selects from the NodePool's schedule figures, in seconds, or 0 if there is none.
fn derived_seconds(pool: &Assessment, read: impl Fn(&Derivation) -> Option<TimeDelta>) -> f64 {
    seconds(derivation(pool).and_then(read))
}

/// Converts a duration to seconds, or to 0 if there is none.
fn seconds(span: Option<TimeDelta>) -> f64 {
    span.map_or(0, |span| span.num_seconds()) as f64
}
