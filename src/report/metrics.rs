//! Renders the metrics of a pass in the Prometheus text format. Counters and histograms come from the totals stored on
//! the NodePools, so they include all earlier passes.
//!
//! [`METRICS`] declares each metric together with the function that reads it, and `docs/metrics.md` is checked against
//! that table. Samples have no timestamps, because a Pushgateway rejects them.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;
use noderotation_core::{
    api::time::Time,
    rotation::step::Assessment,
    stored::totals::{BUCKETS, Histogram, Totals},
};
use prometheus::{
    TextEncoder, proto,
    proto::{MetricFamily, MetricType},
};

use crate::pass::{PoolOutcome, Stage};

mod table;

pub use table::METRICS;

pub const POOL_LABEL: &str = "nodepool";
const REASON_LABEL: &str = "reason";
const COMMIT_LABEL: &str = "commit";
/// The labels of metrics that users may also have as grouping labels.
const SHARED_LABELS: [&str; 2] = [REASON_LABEL, COMMIT_LABEL];

#[derive(Debug, Clone, Copy)]
pub struct Metric {
    pub name: &'static str,
    pub labels: &'static [&'static str],
    pub help: &'static str,
    pub source: Source,
}

/// The function that reads a metric's values. It also decides the type.
#[derive(Debug, Clone, Copy)]
pub enum Source {
    /// A gauge per NodePool.
    PoolGauge(fn(&Assessment) -> f64),
    /// A gauge of 1 per problem of a NodePool.
    Problems,
    /// Counters per NodePool, by the values of the second label, if there is one.
    PoolCounters(fn(&Totals) -> Vec<(&'static str, u64)>),
    /// Histograms per NodePool over [`BUCKETS`], by the values of the second label.
    PoolHistograms(fn(&Totals) -> Vec<(&'static str, &Histogram)>),
    /// Gauges of the pass, by the values of the only label, if there is one.
    PassGauges(fn(&PassFacts) -> Vec<(&'static str, f64)>),
    /// A gauge of 1 with the version and the commit.
    Build,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Gauge,
    /// A gauge whose name ends in `_count`: `promtool check metrics` accepts no gauge of such a name.
    Untyped,
    Counter,
    Histogram,
}

/// How far a pass got. It decides which series are exported, and how.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// All steps succeeded. All series are exported and replace the old ones, so those of deleted NodePools disappear.
    Complete,
    /// At least one NodePool failed. All series are exported except the time of the last success, which keeps its
    /// value.
    PoolsFailed,
    /// The cluster was not read completely, or the Lease was lost. Only the series about the pass are exported.
    NoView,
}

/// The values of the metrics about the pass itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PassFacts {
    /// The end time of the pass, by the server's clock if it is known.
    pub finished: Time,
    pub duration: TimeDelta,
    /// The number of errors by stage. Stages without errors are omitted.
    pub errors: BTreeMap<Stage, u64>,
    pub extent: Extent,
    pub version: &'static str,
    /// Empty if the build doesn't know it.
    pub commit: &'static str,
}

impl Metric {
    /// Returns the Prometheus type of the metric.
    pub fn kind(&self) -> Kind {
        match self.source {
            Source::PoolGauge(_) if self.name.ends_with("_count") => Kind::Untyped,
            Source::PoolGauge(_) | Source::Problems | Source::PassGauges(_) | Source::Build => Kind::Gauge,
            Source::PoolCounters(_) => Kind::Counter,
            Source::PoolHistograms(_) => Kind::Histogram,
        }
    }

    /// Collects all series of this metric, for the pass or for each NodePool that a policy governs.
    fn family(&self, pass: &PassFacts, pools: &[&PoolOutcome]) -> MetricFamily {
        let mut family = MetricFamily::default();
        family.set_name(self.name.into());
        family.set_help(self.help.into());
        let mut add = |labels: &[&str], (kind, mut series): Series| {
            series.set_label(self.labels.iter().zip(labels).map(|(name, value)| label(name, value)).collect());
            family.set_field_type(kind);
            family.mut_metric().push(series);
        };
        if let Source::Problems = self.source {
            // A failed pass only replaces the metrics that it pushes, so without this series the last problem would stay.
            add(&[], gauge(0.0));
            for seen in pools.iter().map(|pool| &pool.assessment) {
                let reasons = BTreeSet::from_iter(seen.problems.iter().map(|kind| kind.name()));
                reasons.into_iter().for_each(|reason| add(&[&seen.pool, reason], gauge(1.0)));
            }
            return family;
        }
        for PoolOutcome { assessment: seen, totals, .. } in pools.iter().filter(|pool| pool.assessment.governed) {
            match self.source {
                Source::PoolGauge(read) if !seen.unjudged => add(&[&seen.pool], gauge(read(seen))),
                Source::PoolCounters(read) => read(totals).into_iter().for_each(|(of, count)| add(&[&seen.pool, of], counter(count))),
                Source::PoolHistograms(read) => read(totals).into_iter().for_each(|(of, total)| add(&[&seen.pool, of], histogram(total))),
                _ => {}
            }
        }
        match self.source {
            Source::PassGauges(read) => read(pass).into_iter().for_each(|(of, value)| add(&[of], gauge(value))),
            Source::Build => add(&[pass.version, pass.commit], gauge(1.0)),
            _ => {}
        }
        family
    }
}

/// Returns the label names that a grouping label must not use: `job`, `le`, and the labels of [`METRICS`] except the
/// shared ones.
pub fn reserved_labels() -> Vec<&'static str> {
    let mut names: Vec<&str> = METRICS.iter().flat_map(|metric| metric.labels.iter().copied()).chain(["job", "le"]).collect();
    names.retain(|name| !SHARED_LABELS.contains(name));
    names.sort_unstable();
    names.dedup();
    names
}

/// Renders the metrics of a pass in Prometheus' text format. NodePools that no policy governs only have series for problems.
pub fn text(pass: &PassFacts, pools: &[&PoolOutcome]) -> String {
    let encoded = |metric: &Metric| {
        // The encoder refuses only a family without series. It has no untyped metrics.
        let text = TextEncoder::new().encode_to_string(&[metric.family(pass, pools)]).unwrap_or_default();
        if metric.kind() == Kind::Untyped { text.replace(" gauge\n", " untyped\n") } else { text }
    };
    METRICS.iter().filter(|metric| pass.extent != Extent::NoView || metric.name.starts_with("noderotation_pass_")).map(encoded).collect()
}

/// Renames a shared label in rendered metrics if a grouping label has this name, as Prometheus does in a conflict.
#[cfg(feature = "cluster")]
pub(super) fn make_room_for(grouping_label: &str, text: String) -> String {
    if !SHARED_LABELS.contains(&grouping_label) {
        return text;
    }
    text.replace(&format!(",{grouping_label}=\""), &format!(",exported_{grouping_label}=\""))
}

type Series = (MetricType, proto::Metric);

/// Builds a label pair.
fn label(name: &str, value: &str) -> proto::LabelPair {
    let mut label = proto::LabelPair::default();
    label.set_name(name.into());
    label.set_value(value.into());
    label
}

/// Builds a gauge series with this value.
fn gauge(value: f64) -> Series {
    let mut gauge = proto::Gauge::default();
    gauge.set_value(value);
    (MetricType::GAUGE, proto::Metric::from_gauge(gauge))
}

/// Builds a counter series with this value.
fn counter(count: u64) -> Series {
    let (mut series, mut counter) = (proto::Metric::default(), proto::Counter::default());
    counter.set_value(count as f64);
    series.set_counter(counter);
    (MetricType::COUNTER, series)
}

/// Builds a histogram series from stored bucket counts. The `prometheus` crate's own histogram can only observe single
/// samples.
fn histogram(stored: &Histogram) -> Series {
    let mut cumulative = 0_u64;
    let buckets = BUCKETS.iter().zip(stored.buckets).map(|(bound, samples)| {
        cumulative = cumulative.saturating_add(samples);
        let mut bucket = proto::Bucket::default();
        bucket.set_upper_bound(*bound as f64);
        bucket.set_cumulative_count(cumulative);
        bucket
    });
    let (mut series, mut histogram) = (proto::Metric::default(), proto::Histogram::default());
    histogram.set_bucket(buckets.collect());
    // Manually edited counters must not produce a histogram that servers reject.
    histogram.set_sample_count(stored.count.max(cumulative));
    histogram.set_sample_sum(stored.sum as f64);
    series.set_histogram(histogram);
    (MetricType::HISTOGRAM, series)
}

#[cfg(test)]
mod tests;
