//! Applies the writes of one step in order. The Events of each write are published before the next write, and a
//! sequence stops where the next pass has to reevaluate.

use crate::{
    api::{anchors::Anchor, keys, totals::Totals},
    cluster::{Cluster, Failure},
    effect::{Fresh, Outcome},
    rotation::{
        notice::Notice,
        step::{OnLanded, OnRefused, Planned, Step},
    },
};

/// The accumulated result of a sequence of writes.
#[derive(Debug, Default)]
pub struct Performed {
    pub errors: Vec<String>,
    /// A failure that ends the whole pass.
    pub aborted: Option<Failure>,
    /// The Events that report rejected writes, including the API server's message.
    pub conditions: Vec<Notice>,
    /// The value of the NodePool's totals annotation, if a write has changed it.
    counted: Option<String>,
    /// The NodePool's anchors after the last write to it; `None` without such a write.
    pub anchors: Option<Vec<Anchor>>,
    /// Whether the result of a write has prevented the later writes of its sequence.
    is_cut_short: bool,
}

impl Performed {
    /// Returns the NodePool's totals after the last write; `None` if no write has changed them, or they can't be
    /// parsed.
    pub fn totals(&self) -> Option<Totals> {
        Totals::read(self.counted.as_deref()?).ok()
    }

    pub fn failed(&self) -> bool {
        !self.errors.is_empty() || self.aborted.is_some()
    }
}

/// The result of writing a NodePool's history.
pub enum HistoryWrite {
    Landed,
    /// There was nothing to add, or the API server rejected the write.
    Nothing,
    Failed,
}

/// Writes the history of a NodePool, then applies its step. In the opposite order, the step's outcomes would change the
/// history that was read. A failure to write the history does not block rotations.
pub async fn write_history_and_apply_step(cluster: &impl Cluster, step: &Step) -> (HistoryWrite, Performed) {
    let Some((entry, write)) = step.history.as_ref().and_then(|entry| Some((entry, entry.write.as_ref()?))) else {
        return (HistoryWrite::Nothing, take_step(cluster, step).await);
    };
    cluster.tell(&entry.events).await;
    let written = alone(cluster, write).await;
    if written.aborted.is_some() {
        return (HistoryWrite::Failed, written);
    }
    cluster.tell(&written.conditions).await;
    let recorded = match written.anchors {
        _ if written.failed() => HistoryWrite::Failed,
        None => HistoryWrite::Nothing,
        Some(_) => HistoryWrite::Landed,
    };
    (recorded, written.then(take_step(cluster, step).await))
}

/// Applies the step of one NodePool: its writes in order, then its Events.
pub async fn take_step(cluster: &impl Cluster, step: &Step) -> Performed {
    let mut performed = Performed::default();
    for planned in &step.before {
        if performed.aborted.is_none() {
            performed = performed.then(alone(cluster, planned).await);
        }
    }
    let mut may_start = true;
    for writes in &step.running {
        if performed.aborted.is_none() {
            let of_rotation = apply_in_order(cluster, writes).await;
            may_start &= !of_rotation.is_cut_short;
            performed = performed.then(of_rotation);
        }
    }
    if let Some(start) = step.start.as_ref().filter(|_| may_start && performed.aborted.is_none()) {
        performed = performed.then(apply_in_order(cluster, &start.command.effects).await);
    }
    for planned in step.last_writes() {
        if !performed.failed() {
            performed = performed.then(alone(cluster, planned).await);
        }
    }
    if performed.aborted.is_none() {
        let events: Vec<Notice> = performed.conditions.iter().chain(step.events()).cloned().collect();
        cluster.tell(&events).await;
    }
    performed
}

/// Applies a single write on which no other write depends. If it fails, the next pass retries it.
pub async fn alone(cluster: &impl Cluster, planned: &Planned) -> Performed {
    apply_in_order(cluster, [planned]).await
}

/// Applies writes in order, and stops at the first that doesn't succeed. If that one was rejected, its fallback writes
/// are applied.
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
    // A rejected fallback write doesn't block the others, so the anchor is always removed.
    for planned in instead {
        if matches!(apply_write(cluster, planned, &mut performed).await, Continuation::Stop) {
            break;
        }
    }
    performed
}

/// How a sequence of writes continues after one of them.
enum Continuation {
    Next,
    Stop,
    /// Stop, and apply the fallback writes of the rejected one.
    Instead,
}

/// Applies one write, publishes its Events, and adds its result to `performed`. Returns how to continue.
async fn apply_write(cluster: &impl Cluster, planned: &Planned, performed: &mut Performed) -> Continuation {
    let outcome = match cluster.apply(&planned.effect).await {
        Ok(outcome) => outcome,
        Err(failure @ Failure::Call { .. }) => {
            performed.errors.push(failure.to_string());
            return Continuation::Stop;
        }
        Err(failure) => {
            performed.aborted = Some(failure);
            return Continuation::Stop;
        }
    };
    performed.record_outcome(&outcome);
    if let (Some(report), Outcome::Landed { before, .. }) = (&planned.on_landed, &outcome) {
        match report {
            OnLanded::Events(notices) => cluster.tell(notices).await,
            OnLanded::Log(line) => tracing::info!("{line}"),
            OnLanded::Found(message) => cluster.tell(before.as_ref().and_then(|pool| message(pool, &planned.effect)).as_slice()).await,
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
            Continuation::Stop
        }
        Outcome::Refused { status, words: message } => performed.record_rejection(planned, status, &message),
    }
}

impl Performed {
    /// Returns this result combined with the result of later writes.
    pub fn then(mut self, later: Self) -> Self {
        self.errors.extend(later.errors);
        self.conditions.extend(later.conditions);
        self.aborted = self.aborted.or(later.aborted);
        self.counted = later.counted.or(self.counted);
        self.anchors = later.anchors.or(self.anchors);
        self
    }

    /// Records the totals and anchors of the NodePool that a successful write has returned.
    fn record_outcome(&mut self, outcome: &Outcome) {
        if let Outcome::Landed { before, after: Some(Fresh::NodePool(pool)) } = outcome {
            let counted = pool.metadata.annotation(keys::TOTALS);
            if before.as_ref().is_none_or(|before| before.metadata.annotation(keys::TOTALS) != counted) {
                self.counted = counted.map(str::to_owned);
            }
            self.anchors = Some(Anchor::all(&pool.metadata));
        }
    }

    /// Records the Event and the error for a write that the API server rejected. Returns how to continue.
    fn record_rejection(&mut self, planned: &Planned, status: u16, text: &str) -> Continuation {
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
