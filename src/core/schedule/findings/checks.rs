//! The condition and the message of each finding. The messages of [`WINDOW_FIT`](super::advice::WINDOW_FIT) get their
//! advice later.

use chrono::TimeDelta;

use super::PoolCheck;
use crate::{
    api::{
        karpenter::AUTO_MODE_CAP,
        keys,
        time::{duration_in_words, show, to_annotation},
    },
    policy::{AgeThreshold, drift::template_warning},
    schedule::derive::Derivation,
};

impl PoolCheck<'_> {
    /// Returns a finding's message if no maintenance window ever opens.
    pub(super) fn no_windows(&self) -> Option<String> {
        let entries = self.settings.windows.len();
        self.derivation.period.is_none().then(|| {
            format!("no maintenance window ever opens (valid entries: {entries}): add a window whose days and times exist in its time zone")
        })
    }

    /// Returns a finding's message if `minRotationChances` is below 1.
    pub(super) fn k_below_one(&self) -> Option<String> {
        let k = self.min_chances();
        (k < 1).then(|| format!("minRotationChances is {k}: set it to at least 1, preferably 2"))
    }

    /// Returns a warning if `minRotationChances` is exactly 1.
    pub(super) fn k_below_two(&self) -> Option<String> {
        (self.min_chances() == 1).then(|| "minRotationChances is 1, so a node that misses its only window expires at any hour".to_owned())
    }

    /// Returns a finding's message if the derived age threshold isn't positive: `expireAfter` is too short for the
    /// windows.
    pub(super) fn a_non_positive(&self) -> Option<String> {
        let Derivation { expire_after, lead_time, age_threshold, t_rot, .. } = *self.derivation;
        if self.settings.age_threshold != AgeThreshold::Auto || age_threshold? > TimeDelta::zero() {
            return None;
        }
        let [lifetime, lead, wait, rotation] = [expire_after?, lead_time?, lead_time? - t_rot, t_rot].map(duration_in_words);
        let k = self.min_chances();
        Some(format!(
            "nodes expire after {lifetime}, but must live longer than {lead} (up to {wait} for {k} windows, plus up to {rotation} for a \
             rotation)"
        ))
    }

    /// Returns a finding's message if the explicit `ageThreshold` isn't positive.
    pub(super) fn override_non_positive(&self) -> Option<String> {
        let age = self.override_age()?;
        (age <= TimeDelta::zero()).then(|| format!("ageThreshold is {}: set it to a duration longer than 0, or to auto", show(age)))
    }

    /// Returns a finding's message if the explicit `ageThreshold` guarantees no window before a node expires.
    pub(super) fn override_g_below_one(&self) -> Option<String> {
        let (chances, message) = self.override_chances()?;
        (chances < 1).then_some(message)
    }

    /// Returns a warning if the explicit `ageThreshold` guarantees some windows, but fewer than `minRotationChances`.
    pub(super) fn override_g_below_k(&self) -> Option<String> {
        let (chances, message) = self.override_chances()?;
        (1 <= chances && chances < self.min_chances()).then_some(message)
    }

    /// Returns a warning if the age threshold is shorter than the time between windows, so nodes are replaced in nearly
    /// each.
    pub(super) fn a_very_aggressive(&self) -> Option<String> {
        let (age, closest) = (self.derivation.age_threshold?, self.schedule.rhythm.closest.or(self.derivation.period)?);
        let [young, apart] = [age, closest].map(duration_in_words);
        (TimeDelta::zero() < age && age < closest)
            .then(|| format!("nodes are replaced after {young}, in nearly every window, because windows are at least {apart} apart"))
    }

    /// Returns a warning if the windows never close, and nodes become due too late for `pauseWhile` to delay them.
    pub(super) fn no_time_to_pause(&self) -> Option<String> {
        let comes_due_late =
            self.schedule.always_open && self.settings.age_threshold == AgeThreshold::Auto && self.settings.max_age.is_none();
        let age = self.derivation.age_threshold.filter(|_| comes_due_late && self.settings.pause_while.is_some())?.num_hours();
        let spare = (age / 2).min(24);
        (spare > 0).then(|| {
            format!(
                "the windows never close, so a node becomes due only just before it expires, and pauseWhile can't delay it: set \
                 ageThreshold to {}h, which allows a pause of {spare}h",
                age - spare
            )
        })
    }

    /// Returns a warning if the NodePool's `terminationGracePeriod` is unset or invalid.
    pub(super) fn grace_unset(&self) -> Option<String> {
        let spec = &self.pool.spec.template.spec;
        let why = match (&spec.termination_grace_period, spec.grace()) {
            (_, Some(_)) => return None,
            (None, None) => "is unset".to_owned(),
            (Some(text), None) => format!("is invalid ({text:?})"),
        };
        let timeout = show(self.settings.drain_timeout);
        Some(format!(
            "terminationGracePeriod of the NodePool {why}, so a drain can hang indefinitely, and estimates use drainTimeout ({timeout}) \
             instead. Set it in the NodePool's template, unless Pods with karpenter.sh/do-not-disrupt must always finish: Karpenter \
             deletes them when the grace period ends. {}",
            template_warning(self.pool, self.settings)
        ))
    }

    /// Returns a warning if `expireAfter` plus `terminationGracePeriod` exceeds the 21-day limit of EKS Auto Mode.
    pub(super) fn hard_cap_exceeded(&self) -> Option<String> {
        let spec = &self.pool.spec.template.spec;
        let (longest, grace, cap) = (spec.longest_life()?, spec.grace()?, show(AUTO_MODE_CAP));
        let Some(lifetime) = self.derivation.expire_after else {
            return Some(format!("expireAfter Never exceeds the {cap} that EKS Auto Mode allows"));
        };
        let [total, life, grace] = [lifetime + grace, lifetime, grace].map(show);
        (lifetime > longest)
            .then(|| format!("expireAfter {life} + terminationGracePeriod {grace} = {total}, over the {cap} that EKS Auto Mode allows"))
    }

    /// Returns a warning if `retryBackoff` is shorter than `readyTimeout`.
    pub(super) fn retry_backoff_short(&self) -> Option<String> {
        let (backoff, timeout) = (self.settings.retry_backoff, self.settings.ready_timeout);
        let [short, long] = [backoff, timeout].map(show);
        (backoff < timeout).then(|| {
            format!(
                "retryBackoff {short} is shorter than readyTimeout {long}, so a failing node is retried sooner than an attempt can \
                 take: raise it to {long} or more"
            )
        })
    }

    /// Returns a warning if nodes become due faster than the windows can replace them.
    pub(super) fn throughput_below_arrival(&self) -> Option<String> {
        let age = self.derivation.age_threshold.filter(|age| *age > TimeDelta::zero())?;
        let (period, capacity) = if self.schedule.always_open {
            // One rotation follows the other.
            (self.rotation_with_cooldown(), self.derivation.capacity)
        } else {
            (TimeDelta::weeks(1), self.derivation.throughput(self.settings).in_a_week(self.schedule)?)
        };
        let claims = self.claims;
        // The product may be too long for a `TimeDelta`.
        let product = |span: TimeDelta, count: i64| i128::from(span.num_milliseconds()) * i128::from(count);
        let [within, each] = [age, period].map(duration_in_words);
        let nodes = if claims == 1 { "node becomes" } else { "nodes become" };
        (product(age, capacity) < product(period, claims))
            .then(|| format!("{claims} {nodes} due within {within}, but the windows can replace only {capacity} in {each}"))
    }

    /// Returns a warning if the windows couldn't replace all nodes before they expire, should all have the same age.
    pub(super) fn throughput_burst_shortfall(&self) -> Option<String> {
        let period = self.derivation.period?;
        // Nodes that never expire can wait for their turn.
        self.derivation.expire_after?;
        let (claims, k, capacity) = (self.claims, self.min_chances(), self.derivation.capacity);
        // With `replaceDrifted`, the first nodes are replaced before their age threshold.
        let age = self.derivation.age_threshold.filter(|_| self.settings.replace_drifted && !self.schedule.always_open);
        let ahead = age.map_or(TimeDelta::zero(), |age| age - self.schedule.earliest_turn(age, self.settings.max_age));
        let windows = k + (ahead.num_seconds() / period.num_seconds().max(1)).max(0);
        let admitted = windows * capacity;
        (k > 0 && claims > admitted)
            .then(|| format!("if all {claims} nodes have the same age, their {windows} windows can replace only {admitted} of them"))
    }

    /// Returns a warning if a rotation and its cooldown take longer than the shortest time between two windows.
    pub(super) fn rotation_spans_next_window(&self) -> Option<String> {
        let (gap, round) = (self.schedule.gap?, self.rotation_with_cooldown());
        let [rotation, cooldown, sum, between] = [self.derivation.t_rot_est, self.settings.cooldown_after, round, gap].map(show);
        (round > gap).then(|| {
            format!(
                "a rotation of {rotation} + cooldownAfter {cooldown} = {sum} is longer than the {between} between two windows, so a \
                 late rotation delays the next window: leave more time between the windows, or merge them"
            )
        })
    }

    /// Returns a warning if `provisioningEstimate` exceeds `readyTimeout`, which is then used instead.
    pub(super) fn provisioning_estimate_clamped(&self) -> Option<String> {
        clamped(("provisioningEstimate", self.settings.provisioning_estimate?), ("readyTimeout", self.settings.ready_timeout))
    }

    /// Returns a warning if `drainEstimate` exceeds `terminationGracePeriod`, which is then used instead.
    pub(super) fn drain_estimate_clamped(&self) -> Option<String> {
        clamped(("drainEstimate", self.settings.drain_estimate?), ("terminationGracePeriod", self.pool.spec.template.spec.grace()?))
    }

    /// Returns a warning if the NodePool's `minValues` prevents requiring a label's old value of the replacement node.
    pub(super) fn requirement_dropped(&self) -> Option<String> {
        let required = self.settings.required.iter().map(String::as_str).filter(|key| *key != keys::ZONE_LABEL);
        let conflicts = required.chain([keys::ZONE_LABEL]).filter_map(|key| {
            let choice = self.pool.min_values(key);
            let volumes = if key == keys::ZONE_LABEL { ", and nodes with PersistentVolumes are not replaced" } else { "" };
            (choice > 1).then(|| {
                format!(
                    "minValues of {key} is {choice}, so the replacement node can't be required to keep the old value{volumes}: set it \
                     to 1, or remove it"
                )
            })
        });
        let conflicts: Vec<String> = conflicts.collect();
        (!conflicts.is_empty()).then(|| conflicts.join("; "))
    }

    /// Returns a warning if the NodePool is static (`spec.replicas`), so that no rotation can start.
    pub(super) fn static_pool(&self) -> Option<String> {
        let replicas = self.pool.spec.replicas?;
        Some(format!(
            "spec.replicas is {replicas}, and Karpenter doesn't launch nodes for Pods in a static NodePool, so no rotation starts: \
             exclude the NodePool in nodePoolSelector, or use a NodePool without spec.replicas"
        ))
    }

    /// Returns `None`. It stands in for the findings that other modules check with more data, such as
    /// [`super::claims`].
    pub(super) fn checked_elsewhere(&self) -> Option<String> {
        None
    }

    /// Returns the policy's `minRotationChances`.
    pub(super) fn min_chances(&self) -> i64 {
        self.settings.min_rotation_chances
    }

    /// Returns the policy's explicit `ageThreshold`, or `None` for `auto`.
    fn override_age(&self) -> Option<TimeDelta> {
        if let AgeThreshold::Override(age) = self.settings.age_threshold { Some(age) } else { None }
    }

    /// Returns how many windows the explicit `ageThreshold` guarantees, with a message that explains the number.
    /// Returns `None` for `auto`, and if nodes never expire or no window opens.
    fn override_chances(&self) -> Option<(i64, String)> {
        let Derivation { expire_after, period, chances, t_rot, .. } = *self.derivation;
        let [age, lifetime, period, rotation] = [self.override_age()?, expire_after?, period?, t_rot].map(duration_in_words);
        let (chances, between) = (chances?, self.longest_wait());
        let message = format!(
            "nodes expire after {lifetime}, windows are up to {period} apart{between}, and a rotation can take {rotation}, so an \
             ageThreshold of {age} guarantees {} of the {} windows in minRotationChances",
            chances.max(0),
            self.min_chances()
        );
        Some((chances, message))
    }

    /// Returns the expected duration of a rotation plus `cooldownAfter`.
    pub(super) fn rotation_with_cooldown(&self) -> TimeDelta {
        self.derivation.t_rot_est + self.settings.cooldown_after
    }

    /// Returns " (between START and START)" for the two window starts that are farthest apart, or an empty string. A
    /// clock change may make that wait longer than usual.
    fn longest_wait(&self) -> String {
        let Some((first, second)) = self.schedule.period_between else { return String::new() };
        format!(" (between {} and {})", to_annotation(first), to_annotation(second))
    }
}

/// Returns a warning if the named estimate exceeds the named limit.
fn clamped((name, estimate): (&str, TimeDelta), (bound, limit): (&str, TimeDelta)) -> Option<String> {
    let [high, low] = [estimate, limit].map(show);
    (estimate > limit).then(|| format!("{name} {high} is above {bound} {low}, which is used instead: lower it to {low}"))
}
