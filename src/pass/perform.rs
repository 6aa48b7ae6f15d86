//! Performs the writes of one NodePool's step in order, and reports each successful write before the next. Stops where
//! the next pass has to read the cluster again.

use noderotation_core::{
    api::keys,
    effect::{ClaimWrite, Effect, Fresh, NodeWrite, Outcome},
    rotation::{
        notice::Notice,
        step::{OnLanded, OnRefused, Planned, Step},
    },
    stored::{anchors::Anchor, totals::Totals},
};

use crate::cluster::{Cluster, Failure};

/// The combined result of several writes.
#[derive(Debug, Default)]
pub struct Performed {
    pub errors: Vec<String>,
    /// A failure that ends the whole pass.
    pub aborted: Option<Failure>,
    /// Notices about rejected writes, with the API server's messages.
    pub conditions: Vec<Notice>,
    /// The Events for the workloads of the drains that have begun. They are not published yet.
    pub evictions: Vec<Notice>,
    /// The value of the NodePool's totals annotation, if a write has changed it.
    counted: Option<String>,
    /// The NodePool's anchors (its records of rotations in progress) after the last write to it; `None` without such a
    /// write.
    pub anchors: Option<Vec<Anchor>>,
    /// Whether a write did not succeed, so that the later ones were skipped.
    is_cut_short: bool,
    /// Whether the API server has rejected a new taint.
    is_taint_rejected: bool,
}

impl Performed {
    /// Returns the NodePool's counters after the last write, or `None` if no write changed them or they can't be
    /// parsed.
    pub fn totals(&self) -> Option<Totals> {
        Totals::read(self.counted.as_deref()?).ok()
    }

    /// Whether any write failed, or the pass was aborted.
    pub fn failed(&self) -> bool {
        !self.errors.is_empty() || self.aborted.is_some()
    }
}

/// The result of writing a NodePool's history.
pub(super) enum HistoryWrite {
    Landed,
    /// There was nothing to add, or the API server rejected the write.
    Nothing,
    Failed,
}

/// Writes a NodePool's history annotation, then performs its step, and returns both results. In the other order, the
/// step would change the history that was read. A failure to write the history blocks no rotation.
pub(super) async fn write_history_and_apply_step(cluster: &impl Cluster, step: &Step) -> (HistoryWrite, Performed) {
    let Some((entry, write)) = step.history.as_ref().and_then(|entry| Some((entry, entry.write.as_ref()?))) else {
        return (HistoryWrite::Nothing, take_step(cluster, step).await);
    };
    cluster.publish(&entry.events).await;
    let written = alone(cluster, write).await;
    if written.aborted.is_some() {
        return (HistoryWrite::Failed, written);
    }
    cluster.publish(&written.conditions).await;
    let recorded = match written.anchors {
        _ if written.failed() => HistoryWrite::Failed,
        None => HistoryWrite::Nothing,
        Some(_) => HistoryWrite::Landed,
    };
    (recorded, written.then(take_step(cluster, step).await))
}

/// Performs the writes that were decided for one NodePool (its step) in order, then publishes the step's Events.
pub async fn take_step(cluster: &impl Cluster, step: &Step) -> Performed {
    let mut performed = apply_each(cluster, &step.before, Performed::default()).await;
    let mut may_start = true;
    for writes in &step.running {
        if performed.aborted.is_none() {
            let of_rotation = apply_in_order(cluster, writes).await;
            may_start &= !of_rotation.is_cut_short;
            performed = performed.then(of_rotation);
        }
    }
    if let Some(start) = step.start.as_ref().filter(|_| may_start && performed.aborted.is_none()) {
        performed = apply_start(cluster, &start.command.effects, performed).await;
    }
    if performed.aborted.is_none() {
        let events: Vec<Notice> = performed.conditions.iter().chain(step.events()).cloned().collect();
        cluster.publish(&events).await;
    }
    performed
}

/// Applies writes that don't depend on each other, and adds their results to `performed`.
async fn apply_each(cluster: &impl Cluster, writes: &[Planned], mut performed: Performed) -> Performed {
    for planned in writes {
        if performed.aborted.is_none() && !performed.is_futile(planned) {
            performed = performed.then(alone(cluster, planned).await);
        }
    }
    performed
}

/// Applies the writes of a start. It begins with the taints of the due nodes, and doesn't depend on them.
async fn apply_start(cluster: &impl Cluster, writes: &[Planned], performed: Performed) -> Performed {
    let is_taint = |planned: &&Planned| matches!(planned.effect, Effect::Node(_, NodeWrite::Taint { .. }));
    let (taints, rest) = writes.split_at(writes.iter().take_while(is_taint).count());
    let performed = apply_each(cluster, taints, performed).await;
    if performed.aborted.is_some() {
        return performed;
    }
    performed.then(apply_in_order(cluster, rest).await)
}

/// Applies a single write on which no other write depends. If it fails, the next pass retries it.
pub async fn alone(cluster: &impl Cluster, planned: &Planned) -> Performed {
    apply_in_order(cluster, [planned]).await
}

/// Performs writes in order until one stops the sequence. If that one was rejected, performs its alternative writes
/// instead.
async fn apply_in_order<'a>(cluster: &impl Cluster, effects: impl IntoIterator<Item = &'a Planned>) -> Performed {
    let mut performed = Performed::default();
    let mut instead: &[Planned] = &[];
    for planned in effects {
        match apply_write(cluster, planned, &mut performed).await {
            Continuation::Next => continue,
            Continuation::Stop => {}
            Continuation::Instead => instead = planned.instead(),
        }
        performed.is_cut_short = true;
        break;
    }
    // A rejected undo doesn't skip the others: the anchor must be removed in any case.
    for planned in instead {
        if matches!(apply_write(cluster, planned, &mut performed).await, Continuation::Stop) {
            break;
        }
    }
    performed
}

/// What to do after a write: continue, skip the remaining writes, or perform its alternative writes.
enum Continuation {
    Next,
    Stop,
    /// Stop, and apply the fallback writes of the rejected one.
    Instead,
}

/// Performs one write, records its result in `performed`, and reports it if it succeeded. Returns how to continue.
async fn apply_write(cluster: &impl Cluster, planned: &Planned, performed: &mut Performed) -> Continuation {
    let outcome = match cluster.apply(&planned.effect).await {
        Ok(outcome) => outcome,
        Err(failure) if failure.is_of_one_request() => {
            performed.errors.push(failure.to_string());
            return performed.record_miss(planned, &failure.to_string());
        }
        Err(failure) => {
            performed.aborted = Some(failure);
            return Continuation::Stop;
        }
    };
    performed.record_outcome(&outcome);
    if let (Some(report), Outcome::Landed { before, .. }) = (&planned.on_landed, &outcome) {
        match report {
            OnLanded::Events(notices) => cluster.publish(notices).await,
            OnLanded::Log(line) => tracing::info!("{line}"),
            OnLanded::Drain { log, events } => {
                tracing::info!("{log}");
                performed.evictions.extend_from_slice(events);
            }
            OnLanded::Found(message) => cluster.publish(before.as_ref().and_then(|pool| message(pool, &planned.effect)).as_slice()).await,
        }
    }
    match outcome {
        Outcome::Landed { .. } | Outcome::Already => Continuation::Next,
        Outcome::Gone => {
            tracing::debug!("{}: not written: the object no longer exists", planned.effect);
            if planned.gone_is_fine { Continuation::Next } else { Continuation::Stop }
        }
        Outcome::Raced(why) => {
            tracing::debug!("{}: not written: {why}", planned.effect);
            performed.record_miss(planned, &why)
        }
        Outcome::Refused { status, words: message } => performed.record_rejection(planned, status, &message),
    }
}

fn adds_taint(planned: &Planned) -> bool {
    matches!(planned.effect, Effect::Node(_, NodeWrite::Taint { is_due: true }))
}

impl Performed {
    /// Merges the result of `later` writes into this one.
    pub fn then(mut self, later: Self) -> Self {
        self.errors.extend(later.errors);
        self.conditions.extend(later.conditions);
        self.evictions.extend(later.evictions);
        self.aborted = self.aborted.or(later.aborted);
        self.counted = later.counted.or(self.counted);
        self.anchors = later.anchors.or(self.anchors);
        self.is_taint_rejected |= later.is_taint_rejected;
        self
    }

    /// Whether this write adds a taint after one was rejected. Some clusters, such as AKS Automatic, reject all of them.
    /// Removals are always sent, or one protected Node would keep all others tainted.
    fn is_futile(&self, planned: &Planned) -> bool {
        self.is_taint_rejected && adds_taint(planned)
    }

    /// Remembers the NodePool's counters and rotations in progress, if this was a successful write to it.
    fn record_outcome(&mut self, outcome: &Outcome) {
        if let Outcome::Landed { before, after: Some(Fresh::NodePool(pool)) } = outcome {
            let counted = pool.metadata.annotation(keys::TOTALS);
            if before.as_ref().is_none_or(|before| before.metadata.annotation(keys::TOTALS) != counted) {
                self.counted = counted.map(str::to_owned);
            }
            self.anchors = Some(Anchor::all(&pool.metadata));
        }
    }

    /// Returns how to continue after a write that was neither stored nor rejected.
    fn record_miss(&mut self, planned: &Planned, why: &str) -> Continuation {
        match (&planned.effect, &planned.on_refused) {
            (_, OnRefused::GoOn(event)) if planned.is_skippable => {
                self.conditions.push(Notice { message: format!("{}: {why}", event.message), ..event.clone() });
                Continuation::Next
            }
            // No later write depends on the deletion of an unused node.
            (Effect::Claim(_, ClaimWrite::Reap { .. }), _) => Continuation::Next,
            _ => Continuation::Stop,
        }
    }

    /// Records that the API server rejected a write, and returns how to continue. It is an error unless the write was
    /// optional.
    fn record_rejection(&mut self, planned: &Planned, status: u16, text: &str) -> Continuation {
        self.is_taint_rejected |= adds_taint(planned);
        let (refusal, after) = match &planned.on_refused {
            OnRefused::GoOn(refusal) => (Some(refusal), Continuation::Next),
            OnRefused::Instead(refusal, _) => (refusal.as_ref(), Continuation::Instead),
        };
        let with_message = |event: &Notice| Notice { message: format!("{} ({status}): {text}", event.message), ..event.clone() };
        self.conditions.extend(refusal.map(with_message));
        if let Continuation::Next = after {
            return after;
        }
        self.errors.push(format!("{}: the API server rejected the write ({status}): {text}", planned.effect.target()));
        after
    }
}
