//! Provides the trait through which [`super`] declares a policy's fields, and the [`Reader`] that parses an object with
//! it. A test has a second implementation, which writes the schema of the CRD.

use std::{collections::BTreeMap, ops::RangeInclusive};

use serde_json::{Map, Value};

use crate::{api::safe_text::one_line, policy::Problem};

/// The most characters of an invalid value that a message quotes.
const QUOTED: usize = 200;

const UNKNOWN: &str = "no such field";

/// The type of a field, with its schema, parser and validation.
pub struct Kind<T> {
    /// The schema in the CRD, as JSON.
    #[allow(dead_code, reason = "only the test that writes the CRD reads it")]
    pub schema: &'static str,
    /// The error message, which says what a valid value looks like.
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

/// The type of a list field.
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
    /// Declares which fields are required. Call it before declaring those fields.
    fn require(&mut self, names: &'static [&'static str]);

    /// Declares a scalar field, and returns its value.
    fn value<T>(&mut self, name: &'static str, help: &str, kind: &Kind<T>) -> Option<T>;

    /// Declares a list of scalars, and returns its items.
    fn list<T>(&mut self, name: &'static str, help: &str, list: &List<T>) -> Option<Vec<T>>;

    /// Declares a map of strings, and returns its entries.
    fn map(&mut self, name: &'static str, help: &str, key: &Kind<String>, value: &Kind<String>) -> Option<BTreeMap<String, String>>;

    /// Declares a nested object, and returns the result of `read`, or `None` if any of its fields is invalid.
    fn object<T>(&mut self, name: &'static str, help: &str, read: impl FnOnce(&mut Self) -> T) -> Option<T>;

    /// Declares a list of objects, and returns the valid ones.
    fn objects<T>(
        &mut self,
        name: &'static str,
        help: [&str; 2],
        sizes: RangeInclusive<usize>,
        message: &str,
        read: impl Fn(&mut Self) -> Option<T>,
    ) -> Vec<T>;

    /// Declares a rule across several fields, with its condition in CEL and whether it `holds`. A violation isn't
    /// reported if the field `name` already has an error.
    fn rule(&mut self, name: &str, cel: &str, message: &str, holds: bool);

    /// Returns whether the object sets this field.
    fn has(&self, _name: &str) -> bool {
        false
    }

    /// Declares a scalar field, and overwrites `setting` if the field has a valid value.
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
    /// Parses one object with `read`, and appends its errors to `problems`. Returns `None` if there are any. An unknown
    /// field is an error, because it would be silently ignored.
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

    /// Returns a field's value and path, and marks it as known. A missing required field is reported with `message`.
    fn get(&mut self, name: &'static str, message: &str) -> Option<(&'a Value, String)> {
        self.known.push(name);
        let path = self.at(name);
        let value = self.fields.get(name).filter(|value| !value.is_null());
        if value.is_none() && self.required.contains(&name) {
            self.problems.push(problem(&path, None, message));
        }
        Some((value?, path))
    }

    /// Returns the items of a list field with their paths, and reports a wrong type or length.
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

    /// Parses a value and checks its rules. If it is invalid, records the error and returns `None`.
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

/// Returns whether the problem reports an unknown field.
pub fn is_unknown(problem: &Problem) -> bool {
    problem.message.rsplit(": ").nth(1) == Some(UNKNOWN)
}

/// Builds a validation error that quotes the value, shortened and made safe for one line.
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
