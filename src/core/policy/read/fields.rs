//! Provides the trait through which [`super`] declares a policy's fields, and the [`Reader`] that parses an object with
//! it. A test has a second implementation, which writes the schema of the CRD.

use std::{collections::BTreeMap, ops::RangeInclusive};

use serde_json::{Map, Value};

use crate::{api::safe_text::one_line, policy::Problem};

/// The maximum number of characters that a message quotes of an invalid value.
const QUOTED: usize = 200;

const UNKNOWN: &str = "no such field";

/// The type of a field's value: its schema, parser and validation.
pub struct Kind<T> {
    /// The schema in the CRD, as JSON.
    #[allow(dead_code, reason = "only the test that writes the CRD reads it")]
    pub schema: &'static str,
    /// The error message, which describes a valid value.
    pub message: &'static str,
    /// Reads a value; `None` if it is not of this type.
    pub read: fn(&Value) -> Option<T>,
    pub rule: Option<ValidationRule<T>>,
}

/// An additional validation rule for a value.
pub struct ValidationRule<T> {
    /// The condition in CEL, for the API server.
    #[allow(dead_code, reason = "only the test that writes the CRD reads it")]
    pub cel: &'static str,
    pub message: &'static str,
    /// The same condition in Rust.
    pub holds: fn(&T) -> bool,
}

/// The type of a list field: its allowed lengths and the type of its items.
pub struct List<T> {
    pub sizes: RangeInclusive<usize>,
    pub message: &'static str,
    pub item: Kind<T>,
    /// A rule of the list in the CRD that each item must meet.
    pub rule: Option<ValidationRule<T>>,
}

/// Visits the fields of one object in the order of their declaration. Each method returns `None` if its field is unset
/// or invalid.
pub trait Fields: Sized {
    /// Declares which fields must be set. Call it before reading them.
    fn require(&mut self, names: &'static [&'static str]);

    /// Declares and reads a scalar field. Returns `None` if it is unset or invalid.
    fn value<T>(&mut self, name: &'static str, help: &str, kind: &Kind<T>) -> Option<T>;

    /// Declares and reads a list of scalars. Returns `None` if it is unset, or if an item is invalid.
    fn list<T>(&mut self, name: &'static str, help: &str, list: &List<T>) -> Option<Vec<T>>;

    /// Declares and reads a map of strings. Returns `None` if it is unset, or if an entry is invalid.
    fn map(&mut self, name: &'static str, help: &str, key: &Kind<String>, value: &Kind<String>) -> Option<BTreeMap<String, String>>;

    /// Declares a nested object, and reads it with `read`. Returns `None` if it is unset, or if anything in it is
    /// invalid.
    fn object<T>(&mut self, name: &'static str, help: &str, read: impl FnOnce(&mut Self) -> T) -> Option<T>;

    /// Declares a list of objects, and reads each with `read`. Invalid objects are left out.
    fn objects<T>(
        &mut self,
        name: &'static str,
        help: [&str; 2],
        sizes: RangeInclusive<usize>,
        message: &str,
        read: impl Fn(&mut Self) -> Option<T>,
    ) -> Vec<T>;

    /// Declares a rule over several fields, as `cel` for the CRD, and reports `message` unless it `holds`. Nothing is
    /// reported if the field `name` already has a problem.
    fn rule(&mut self, name: &str, cel: &str, message: &str, holds: bool);

    /// Whether the field is set. It is always false when the schema is generated.
    fn has(&self, _name: &str) -> bool {
        false
    }

    /// Reads a field into `setting`, which keeps its default if the field is unset or invalid.
    fn set<T>(&mut self, setting: &mut T, name: &'static str, help: &str, kind: &Kind<T>) {
        if let Some(value) = self.value(name, help, kind) {
            *setting = value;
        }
    }
}

/// Parses an object and collects its validation errors. As for the API server, a field that is `null` is unset.
pub struct Reader<'a> {
    path: String,
    fields: &'a Map<String, Value>,
    known: Vec<&'static str>,
    required: &'static [&'static str],
    problems: Vec<Problem>,
}

impl<'a> Reader<'a> {
    /// Reads the object at `path` with `read`. Returns `None` if that adds to `problems`. Unknown fields are problems
    /// too, because they would have no effect.
    pub fn read<T>(value: &'a Value, path: &str, problems: &mut Vec<Problem>, read: impl FnOnce(&mut Self) -> T) -> Option<T> {
        let Some(fields) = value.as_object() else {
            problems.push(problem(path, Some(value), "must be an object"));
            return None;
        };
        let before = problems.len();
        let mut reader = Self { path: path.into(), fields, known: Vec::new(), required: &[], problems: std::mem::take(problems) };
        let answer = read(&mut reader);
        for (name, value) in fields.iter().filter(|(name, _)| !reader.known.contains(&name.as_str())) {
            let message = format!("{UNKNOWN}: valid fields are {}", reader.known.join(", "));
            reader.problems.push(problem(&reader.at(name), Some(value), &message));
        }
        *problems = reader.problems;
        (problems.len() == before).then_some(answer)
    }

    /// Accepts these fields without validating them.
    pub fn allow(&mut self, names: &[&'static str]) {
        self.known.extend(names);
    }

    /// Returns the full path of a field of this object.
    fn at(&self, name: &str) -> String {
        if self.path.is_empty() { name.into() } else { format!("{}.{name}", self.path) }
    }

    /// Returns a field's value and path if it is set, and registers it as known. A missing required field is reported
    /// with `message`.
    fn get(&mut self, name: &'static str, message: &str) -> Option<(&'a Value, String)> {
        self.known.push(name);
        let path = self.at(name);
        let value = self.fields.get(name).filter(|value| !value.is_null());
        if value.is_none() && self.required.contains(&name) {
            self.problems.push(problem(&path, None, message));
        }
        Some((value?, path))
    }

    /// Returns the items of a list field with their paths. A value that is no list, or has the wrong length, is
    /// reported.
    fn items(&mut self, name: &'static str, sizes: &RangeInclusive<usize>, message: &str) -> Option<Vec<(&'a Value, String)>> {
        let (value, path) = self.get(name, message)?;
        let Some(items) = value.as_array().filter(|items| items.len() >= *sizes.start()) else {
            self.problems.push(problem(&path, Some(value), message));
            return None;
        };
        if items.len() > *sizes.end() {
            let message = format!("must have at most {} entries", sizes.end());
            self.problems.push(problem(&path, Some(&items.len().into()), &message));
        }
        Some(items.iter().enumerate().map(|(index, item)| (item, format!("{path}[{index}]"))).collect())
    }

    /// Parses and validates a value. If it is invalid, this records a problem and returns `None`.
    fn check<T>(&mut self, value: &Value, path: &str, kind: &Kind<T>, rule: Option<&ValidationRule<T>>) -> Option<T> {
        let read = (kind.read)(value);
        let broken = |read: &T| kind.rule.iter().chain(rule).find(|rule| !(rule.holds)(read));
        let message = read.as_ref().map_or(Some(kind.message), |read| broken(read).map(|rule| rule.message));
        if let Some(message) = message {
            self.problems.push(problem(path, Some(value), message));
            return None;
        }
        read
    }
}

/// Whether the problem is about an unknown field.
pub fn is_unknown(problem: &Problem) -> bool {
    problem.message.rsplit(": ").nth(1) == Some(UNKNOWN)
}

/// Builds a problem that quotes the start of the invalid value, or says "missing", followed by `message`.
fn problem(path: &str, value: Option<&Value>, message: &str) -> Problem {
    let mut text = value.map_or("missing".into(), Value::to_string);
    if let Some((cut, _)) = text.char_indices().nth(QUOTED) {
        text.truncate(cut);
        text.push('…');
    }
    Problem { path: one_line(path).into_owned(), message: format!("{}: {message}", one_line(&text)) }
}

impl Fields for Reader<'_> {
    fn has(&self, name: &str) -> bool {
        self.fields.get(name).is_some_and(|value| !value.is_null())
    }

    fn require(&mut self, names: &'static [&'static str]) {
        self.required = names;
    }

    fn value<T>(&mut self, name: &'static str, _: &str, kind: &Kind<T>) -> Option<T> {
        let (value, path) = self.get(name, kind.message)?;
        self.check(value, &path, kind, None)
    }

    fn list<T>(&mut self, name: &'static str, _: &str, list: &List<T>) -> Option<Vec<T>> {
        let items = self.items(name, &list.sizes, list.message)?;
        let read: Vec<Option<T>> = items.into_iter().map(|(item, path)| self.check(item, &path, &list.item, list.rule.as_ref())).collect();
        read.into_iter().collect()
    }

    fn map(&mut self, name: &'static str, _: &str, key: &Kind<String>, value: &Kind<String>) -> Option<BTreeMap<String, String>> {
        let (object, path) = self.get(name, "")?;
        let Some(fields) = object.as_object() else {
            self.problems.push(problem(&path, Some(object), "must be a map of strings"));
            return None;
        };
        let mut entry = |(name, text): (&String, &Value)| {
            let path = format!("{path}.{name}");
            Some((self.check(&name.as_str().into(), &path, key, None)?, self.check(text, &path, value, None)?))
        };
        let read: Vec<_> = fields.iter().map(&mut entry).collect();
        read.into_iter().collect()
    }

    fn object<T>(&mut self, name: &'static str, _: &str, read: impl FnOnce(&mut Self) -> T) -> Option<T> {
        let (value, path) = self.get(name, "must be an object")?;
        Self::read(value, &path, &mut self.problems, read)
    }

    fn objects<T>(
        &mut self,
        name: &'static str,
        _: [&str; 2],
        sizes: RangeInclusive<usize>,
        message: &str,
        read: impl Fn(&mut Self) -> Option<T>,
    ) -> Vec<T> {
        let items = self.items(name, &sizes, message).unwrap_or_default();
        items.into_iter().filter_map(|(item, path)| Self::read(item, &path, &mut self.problems, &read)?).collect()
    }

    fn rule(&mut self, name: &str, _: &str, message: &str, holds: bool) {
        let path = self.at(name);
        if !holds && !self.problems.iter().any(|problem| problem.path.starts_with(&path)) {
            self.problems.push(problem(&path, self.fields.get(name), message));
        }
    }
}
