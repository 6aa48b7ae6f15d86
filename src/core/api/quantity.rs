//! Parses and computes with Kubernetes quantities exactly, as whole nano-units in an `i128`. The usual crate uses
//! `f64`, whose rounding can change whether a Pod fits.
//!
//! Reading follows apimachinery's `resource.ParseQuantity`, with two differences. A quantity beyond an `i64` of whole
//! units becomes the largest one instead of wrapping. A text without any digit (`m`, `.`, `+`) is refused instead of
//! being 0.

use std::{borrow::Cow, collections::BTreeMap, fmt};

use k8s_openapi::apimachinery::pkg::api::resource::Quantity as ApiQuantity;
use serde_json::Value;

use super::karpenter::RawResources;

/// Nano-units in one unit.
const UNIT: i128 = 1_000_000_000;
/// The largest quantity, in nano-units: `i64::MAX` units, since that is what Kubernetes itself computes with.
const MAX: i128 = i64::MAX as i128 * UNIT;

/// An exact quantity of a resource, in nano-units (1 cpu = 10^9, 1 byte = 10^9).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Hash)]
pub struct Quantity(pub i128);

/// A quantity that can't be read. It never counts as 0: the placeholder would reserve too little, and the node would be
/// deleted all the same.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {value} is not a valid quantity")]
pub struct UnreadableQuantity {
    pub path: String,
    /// The invalid value as JSON.
    pub value: String,
}

impl UnreadableQuantity {
    /// Prefixes the error's path with `place`, the location of the resource list in its object.
    pub fn within(self, place: impl fmt::Display) -> Self {
        Self { path: format!("{place}{}", self.path), ..self }
    }
}

impl Quantity {
    pub const ZERO: Self = Self(0);

    /// Creates a quantity of this many whole units, such as CPUs or bytes.
    pub fn units(units: i64) -> Self {
        Self::saturated(i128::from(units) * UNIT)
    }

    pub(crate) fn millis(millis: i64) -> Self {
        Self(Self::units(millis).0 / 1000)
    }

    /// Creates a quantity from nano-units, clamped to the range that Kubernetes supports.
    fn saturated(nanos: i128) -> Self {
        Self(nanos.clamp(-MAX, MAX))
    }

    /// Reads `[+-] digits [. digits] [suffix]` as Kubernetes does, rounded up (away from zero) to nano-units.
    pub fn parse(text: &str) -> Option<Self> {
        let (whole, rest) = split_digits(text.strip_prefix(['+', '-']).unwrap_or(text));
        let (fraction, suffix) = rest.strip_prefix('.').map_or(("", rest), split_digits);
        if whole.is_empty() && fraction.is_empty() {
            return None;
        }
        let (factor, power) = read_suffix(suffix)?;
        let digits = if fraction.is_empty() { Cow::Borrowed(whole) } else { [whole, fraction].concat().into() };
        let digits = digits.trim_start_matches('0');
        // So many digits fit into an `i128` beside the factor. Further ones only round up.
        let (digits, cut) = digits.split_at(digits.len().min(if factor == 1 { 38 } else { 20 }));
        let number = digits.parse().unwrap_or(0) * factor + i128::from(cut.bytes().any(|digit| digit != b'0'));
        let behind_point = i64::try_from(fraction.len()).ok()? - i64::try_from(cut.len()).ok()?;
        let nanos = scale(number, power.saturating_sub(behind_point));
        Some(Self::saturated(if text.starts_with('-') { -nanos } else { nanos }))
    }

    /// Reads a quantity from a field of an object: a text, or a JSON number as in `limits: {cpu: 1000, nodes: 0}`.
    pub fn parse_value(value: &Value) -> Option<Self> {
        match value {
            Value::String(text) => Self::parse(text),
            Value::Number(number) => Self::parse(&number.to_string()),
            Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => None,
        }
    }

    /// Returns the quantity in whole units, rounded up (away from zero).
    pub fn value(self) -> i64 {
        let whole = self.0 / UNIT + (self.0 % UNIT).signum();
        i64::try_from(whole).unwrap_or(if whole < 0 { i64::MIN } else { i64::MAX })
    }

    pub fn saturating_add(self, other: Self) -> Self {
        Self::saturated(self.0.saturating_add(other.0))
    }

    /// Subtracts `other` without overflowing. The result may be negative.
    pub fn saturating_sub(self, other: Self) -> Self {
        Self::saturated(self.0.saturating_sub(other.0))
    }

    pub fn is_positive(self) -> bool {
        self.0 > 0
    }

    /// Formats the quantity for a resource: bytes with a binary suffix where they are divisible (`2933Mi`), everything
    /// else decimal (`1500m`, `2`, `1k`). Parsing the result gives the same quantity.
    pub fn canonical(self, resource: &str) -> String {
        let bytes = matches!(resource, "memory" | "ephemeral-storage" | "storage") || resource.starts_with("hugepages-");
        if !bytes || self.0 % UNIT != 0 {
            return self.to_string();
        }
        let whole = self.0 / UNIT;
        let divisible = BINARY.iter().rev().find(|(_, power)| whole != 0 && whole % (1 << power) == 0);
        match divisible {
            Some((suffix, power)) => format!("{}{suffix}", whole / (1 << power)),
            None => whole.to_string(),
        }
    }
}

/// Binary suffixes and their powers of two.
const BINARY: [(&str, u32); 6] = [("Ki", 10), ("Mi", 20), ("Gi", 30), ("Ti", 40), ("Pi", 50), ("Ei", 60)];
/// Decimal suffixes, as powers of ten of a nano-unit.
const DECIMAL: [(&str, u32); 10] =
    [("n", 0), ("u", 3), ("m", 6), ("", 9), ("k", 12), ("M", 15), ("G", 18), ("T", 21), ("P", 24), ("E", 27)];

impl fmt::Display for Quantity {
    /// Writes the canonical decimal form, with the largest suffix that leaves a whole number.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (suffix, power) in DECIMAL.iter().rev() {
            let unit = 10_i128.pow(*power);
            if self.0 != 0 && self.0 % unit == 0 {
                return write!(formatter, "{}{suffix}", self.0 / unit);
            }
        }
        write!(formatter, "0")
    }
}

/// Returns `number * 10^shift`, rounded up to a whole number, or [`MAX`] on overflow.
fn scale(number: i128, shift: i64) -> i128 {
    let power = u32::try_from(shift.unsigned_abs()).ok().and_then(|power| 10_i128.checked_pow(power));
    match power {
        _ if number == 0 => 0,
        Some(power) if shift < 0 => number / power + i128::from(number % power > 0),
        Some(power) => number.checked_mul(power).unwrap_or(MAX),
        None if shift < 0 => 1,
        None => MAX,
    }
}

/// Splits a text into its leading digits and the rest.
fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}

/// Parses a suffix such as `Mi`, `m` or `e3` into the factor and the power of ten that convert to nano-units.
fn read_suffix(suffix: &str) -> Option<(i128, i64)> {
    if let Some((_, power)) = DECIMAL.iter().find(|(name, _)| *name == suffix) {
        return Some((1, i64::from(*power)));
    }
    if let Some((_, power)) = BINARY.iter().find(|(name, _)| *name == suffix) {
        return Some((1 << power, 9));
    }
    // `1E` alone is exa, found above; with digits behind it is an exponent.
    let exponent: i64 = suffix.strip_prefix(['e', 'E'])?.parse().ok()?;
    Some((1, exponent.saturating_add(9)))
}

/// Quantities by resource. A missing resource counts as 0.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Resources(pub BTreeMap<String, Quantity>);

impl Resources {
    /// Reads a list that may hold texts and numbers, as Karpenter's objects do.
    pub fn from_raw(raw: &RawResources) -> Result<Self, UnreadableQuantity> {
        let read = |(resource, value): (&String, &Value)| match Quantity::parse_value(value) {
            Some(quantity) => Ok((resource.clone(), quantity)),
            None => Err(unreadable(resource, value.to_string())),
        };
        Self::try_collect(raw.iter().map(read))
    }

    /// Parses a Pod's resource requests. A negative one is an error, because it would cancel the requests of other
    /// Pods.
    pub fn from_api(list: &BTreeMap<String, ApiQuantity>) -> Result<Self, UnreadableQuantity> {
        let read = |(resource, ApiQuantity(text)): (&String, &ApiQuantity)| match Quantity::parse(text) {
            Some(quantity) if quantity < Quantity::ZERO => Err(unreadable(resource, format!("{} (below 0)", quantity.canonical(resource)))),
            Some(quantity) => Ok((resource.clone(), quantity)),
            None => Err(unreadable(resource, format!("{text:?}"))),
        };
        Self::try_collect(list.iter().map(read))
    }

    /// Collects the entries, or returns the first error. `collect` would first copy them into a list and sort it.
    fn try_collect(entries: impl Iterator<Item = Result<(String, Quantity), UnreadableQuantity>>) -> Result<Self, UnreadableQuantity> {
        let mut resources = Self::default();
        for entry in entries {
            let (resource, quantity) = entry?;
            resources.0.insert(resource, quantity);
        }
        Ok(resources)
    }

    /// Converts the quantities to a resource list of the Kubernetes API, in canonical form.
    pub fn to_api(&self) -> BTreeMap<String, ApiQuantity> {
        self.0.iter().map(|(resource, quantity)| (resource.clone(), ApiQuantity(quantity.canonical(resource)))).collect()
    }

    pub fn get(&self, resource: &str) -> Quantity {
        self.0.get(resource).copied().unwrap_or_default()
    }

    pub fn add(&mut self, other: &Self) {
        for (resource, quantity) in &other.0 {
            match self.0.get_mut(resource) {
                Some(sum) => *sum = sum.saturating_add(*quantity),
                None => drop(self.0.insert(resource.clone(), *quantity)),
            }
        }
    }

    /// Raises each resource to that of another list, if it is larger there.
    pub fn raise_to(&mut self, other: &Self) {
        for (resource, quantity) in &other.0 {
            let have = self.0.entry(resource.clone()).or_default();
            *have = *quantity.max(have);
        }
    }

    /// Subtracts `other` from each resource that `self` has. Results may be negative.
    pub fn saturating_sub(&self, other: &Self) -> Self {
        Self(self.0.iter().map(|(resource, quantity)| (resource.clone(), quantity.saturating_sub(other.get(resource)))).collect())
    }

    /// Whether no quantity exceeds that of the same resource in `room`.
    pub fn fits(&self, room: &Self) -> bool {
        self.0.iter().all(|(resource, quantity)| *quantity <= room.get(resource))
    }
}

/// Builds the error for an invalid quantity, with the resource name as its JSON path.
fn unreadable(resource: &str, value: String) -> UnreadableQuantity {
    let path = if resource.contains(['/', '.']) { format!("['{resource}']") } else { format!(".{resource}") };
    UnreadableQuantity { path, value }
}

#[cfg(test)]
mod tests;
