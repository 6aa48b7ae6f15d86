//! Builds values with their source positions from YAML or JSON tokens.
//!
//! Each item of a top-level list is emitted as soon as it is complete, so a list of any length takes the memory of one
//! item.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use serde_json::Value;

/// The maximum nesting depth of objects and lists.
const MAX_DEPTH: usize = 128;
/// The maximum size in bytes of the values that are in memory at one time.
const MAX_HELD_BYTES: usize = 128 << 20;
/// The bytes that YAML aliases may copy, in addition to 100 times the size of the literal values.
const ALIAS_ALLOWANCE: usize = 16 << 20;

/// A position in a file. Lines and columns count from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    pub line: usize,
    pub column: usize,
}

impl Position {
    pub(crate) const START: Self = Self { line: 1, column: 1 };

    /// Returns a syntax error at this position.
    pub(crate) fn syntax_error(self, why: impl Into<String>) -> ParseError {
        ParseError::Syntax(self, why.into())
    }
}

/// An error that stops the parsing of a file.
#[derive(Debug)]
pub(crate) enum ParseError {
    /// A syntax error at this position.
    Syntax(Position, String),
    Unreadable(io::Error),
}

/// A parsed value, with the position of its first character.
#[derive(Debug, Clone)]
pub(crate) struct ParsedValue {
    pub at: Position,
    pub content: Content,
}

#[derive(Debug, Clone)]
pub(crate) enum Content {
    /// A string, number, boolean or null.
    Scalar(Value),
    List(Vec<ParsedValue>),
    Object(Vec<Field>),
}

/// A key, its position, and its value.
type Field = (String, Position, ParsedValue);

/// An object or list that is still being parsed.
struct OpenCollection {
    node: ParsedValue,
    /// The key whose value comes next.
    key: Option<(String, Position)>,
    anchor: usize,
    /// The value of [`TreeBuilder::held`] when it started.
    held_before: usize,
}

/// Assembles parser tokens into values, within limits on depth, memory and alias expansion.
pub(super) struct TreeBuilder<'a> {
    take: &'a mut dyn FnMut(ParsedValue) -> Result<(), ParseError>,
    open: Vec<OpenCollection>,
    /// Anchored values and their sizes, by anchor number. 0 means no anchor.
    anchors: BTreeMap<usize, (ParsedValue, usize)>,
    /// The number of bytes that the values in `open` take.
    held: usize,
    /// The number of bytes that the values in `anchors` take.
    anchored: usize,
    /// The number of bytes that aliases may still copy.
    credit: usize,
}

impl<'a> TreeBuilder<'a> {
    /// Returns a builder that calls `take` for each item of a top-level list, and for each document without its items.
    pub(super) fn new(take: &'a mut dyn FnMut(ParsedValue) -> Result<(), ParseError>) -> Self {
        Self { take, open: Vec::new(), anchors: BTreeMap::new(), held: 0, anchored: 0, credit: ALIAS_ALLOWANCE }
    }

    /// Returns whether the next value is `metadata.managedFields`, which can be skipped. It is often half of an object,
    /// and is not read from files.
    pub(super) fn may_skip(&self) -> bool {
        matches!(&self.open[..], [.., outer, inner] if inner.is_at("managedFields") && outer.is_at("metadata"))
    }

    /// Adds a scalar as the next key or value. `anchor` is the number of its YAML anchor, or 0 for none.
    pub(super) fn scalar(&mut self, at: Position, value: Value, anchor: usize) -> Result<(), ParseError> {
        let held_before = self.reserve(at, size_of::<ParsedValue>() + value.as_str().map_or(0, str::len))?;
        self.credit = self.credit.saturating_add(100 * (self.held - held_before));
        self.add_complete(ParsedValue { at, content: Content::Scalar(value) }, anchor, held_before)
    }

    /// Starts a nested object or list. `anchor` is the number of its YAML anchor, or 0 for none.
    pub(super) fn begin(&mut self, at: Position, content: Content, anchor: usize) -> Result<(), ParseError> {
        self.check_depth(at, 1)?;
        let held_before = self.reserve(at, size_of::<ParsedValue>())?;
        self.open.push(OpenCollection { node: ParsedValue { at, content }, key: None, anchor, held_before });
        Ok(())
    }

    /// Closes the innermost object or list. For an object, it rejects duplicate keys and expands merge keys.
    pub(super) fn end(&mut self) -> Result<(), ParseError> {
        let Some(OpenCollection { mut node, anchor, held_before, .. }) = self.open.pop() else { return Ok(()) };
        if let Content::Object(fields) = &mut node.content {
            reject_duplicate_keys(fields, self.open.is_empty())?;
            expand_merge_keys(fields)?;
        }
        self.add_complete(node, anchor, held_before)
    }

    /// Resolves a YAML alias by adding a copy of the anchored value. Fails if the alias is recursive or exceeds a
    /// limit.
    pub(super) fn alias(&mut self, at: Position, anchor: usize) -> Result<(), ParseError> {
        let (node, size) =
            self.anchors.get(&anchor).ok_or_else(|| at.syntax_error("recursive alias: it is used inside the value that it refers to"))?;
        self.credit = self.credit.checked_sub(*size).ok_or_else(|| at.syntax_error("too large or too complex: expand the YAML aliases"))?;
        self.check_depth(at, node.depth())?;
        let (node, size) = (ParsedValue { at, ..node.clone() }, *size);
        let held_before = self.reserve(at, size)?;
        self.add_complete(node, 0, held_before)
    }

    /// Fails if `levels` more levels of nesting would exceed the maximum depth.
    fn check_depth(&self, at: Position, levels: usize) -> Result<(), ParseError> {
        if self.open.len() + levels > MAX_DEPTH {
            Err(at.syntax_error(format!("recursion limit exceeded: more than {MAX_DEPTH} levels")))
        } else {
            Ok(())
        }
    }

    /// Adds `bytes` to the memory in use, and returns the previous total. Fails if that exceeds the limit.
    fn reserve(&mut self, at: Position, bytes: usize) -> Result<usize, ParseError> {
        self.held += bytes;
        if self.held + self.anchored > MAX_HELD_BYTES {
            return Err(
                at.syntax_error(format!("too large or too complex: one object takes more than {} MiB of memory", MAX_HELD_BYTES >> 20))
            );
        }
        Ok(self.held - bytes)
    }

    /// Adds a complete value to its parent, or emits it if it is a document or an item of a top-level list.
    fn add_complete(&mut self, mut node: ParsedValue, anchor: usize, held_before: usize) -> Result<(), ParseError> {
        if anchor != 0 {
            self.anchored += self.held - held_before;
            self.reserve(node.at, 0)?;
            self.anchors.insert(anchor, (node.clone(), self.held - held_before));
        }
        if self.open.is_empty() {
            (self.anchors, self.anchored) = (BTreeMap::new(), 0);
        }
        if self.may_skip() {
            (node.content, self.held) = (Content::Scalar(Value::Null), held_before);
        }
        let is_whole = match &self.open[..] {
            [] => true,
            [list] => list.is_list(),
            // An item without a kind is kept until the kind of its list is known.
            [object, list] => object.is_at("items") && list.is_list() && node.inherit_kind(&object.node),
            _ => false,
        };
        match self.open.last_mut().filter(|_| !is_whole) {
            Some(open) => open.push(node),
            None => {
                self.held = held_before;
                self.emit(node)
            }
        }
    }

    /// Passes each item of a list to the callback, and then the value itself. As in `kubectl`, any object with `items`
    /// is a list.
    fn emit(&mut self, mut node: ParsedValue) -> Result<(), ParseError> {
        let items = match &mut node.content {
            Content::Object(fields) => fields.iter_mut().find(|(name, ..)| name == "items").map(|(.., items)| &mut items.content),
            other => Some(other),
        };
        if let Some(Content::List(items)) = items {
            for mut item in std::mem::take(items) {
                item.inherit_kind(&node);
                self.emit(item)?;
            }
        }
        (self.take)(node)
    }
}

impl OpenCollection {
    fn is_list(&self) -> bool {
        matches!(self.node.content, Content::List(_))
    }

    /// Returns whether the next value belongs to the key `name`.
    fn is_at(&self, name: &str) -> bool {
        self.key.as_ref().is_some_and(|(key, _)| key == name)
    }

    /// Adds a value as the next list item, key or field value. Fails if a key isn't a scalar.
    fn push(&mut self, node: ParsedValue) -> Result<(), ParseError> {
        match (&mut self.node.content, self.key.take(), node) {
            (Content::List(items), _, node) => items.push(node),
            (Content::Object(fields), Some((key, at)), node) => fields.push((key, at, node)),
            (.., ParsedValue { at, content: Content::Scalar(Value::String(key)) }) => self.key = Some((key, at)),
            (.., ParsedValue { at, content: Content::Scalar(key) }) => self.key = Some((key.to_string(), at)),
            (.., node) => return Err(node.at.syntax_error("a key must be a string: if this is a template, render it first")),
        }
        Ok(())
    }
}

/// Fails if an object has a duplicate key.
fn reject_duplicate_keys(fields: &[Field], is_document: bool) -> Result<(), ParseError> {
    // `kubectl` prints keys in order, which rules out duplicates.
    if fields.is_sorted_by(|one, next| one.0 < next.0) {
        return Ok(());
    }
    let mut seen = BTreeSet::new();
    let Some((key, at, _)) = fields.iter().find(|(key, ..)| key != "<<" && !seen.insert(key)) else { return Ok(()) };
    let advice = if is_document { "is a `---` missing before this line?" } else { "remove one of the two" };
    Err(at.syntax_error(format!("duplicate mapping key `{key}`: {advice}")))
}

/// Expands YAML merge keys (`<<`) in place. As in `kubectl`, a later line wins, and so does the first of several merged
/// objects.
fn expand_merge_keys(fields: &mut Vec<Field>) -> Result<(), ParseError> {
    if !fields.iter().any(|(key, ..)| key == "<<") {
        return Ok(());
    }
    let mut merged = BTreeMap::new();
    for (key, at, value) in fields.drain(..) {
        if key != "<<" {
            merged.insert(key, (at, value));
            continue;
        }
        let sources = if let Content::List(sources) = value.content { sources } else { vec![value] };
        for source in sources.into_iter().rev() {
            let Content::Object(more) = source.content else {
                return Err(at.syntax_error("the value of `<<` must be an object, or a list of objects"));
            };
            merged.extend(more.into_iter().map(|(key, at, value)| (key, (at, value))));
        }
    }
    fields.extend(merged.into_iter().map(|(key, (at, value))| (key, at, value)));
    Ok(())
}

impl ParsedValue {
    pub(super) const NULL: Self = Self { at: Position::START, content: Content::Scalar(Value::Null) };

    /// Converts the value to JSON, dropping null fields as the API server does.
    pub(crate) fn json(&self) -> Value {
        self.json_with(false)
    }

    /// Converts the value to JSON, keeping null fields.
    pub(crate) fn as_written(&self) -> Value {
        self.json_with(true)
    }

    /// Converts the value to JSON, keeping null fields only if `nulls` is set.
    fn json_with(&self, nulls: bool) -> Value {
        match &self.content {
            Content::Scalar(value) => value.clone(),
            Content::List(items) => items.iter().map(|item| item.json_with(nulls)).collect(),
            Content::Object(fields) => {
                let fields = fields.iter().map(|(name, _, value)| (name.clone(), value.json_with(nulls)));
                fields.filter(|(_, value)| nulls || !value.is_null()).collect()
            }
        }
    }

    /// Returns the non-empty string at this path of keys.
    pub(crate) fn text(&self, keys: &[&str]) -> Option<&str> {
        match (&self.content, keys) {
            (Content::Scalar(value), []) => value.as_str().filter(|text| !text.is_empty()),
            (Content::Object(fields), [key, rest @ ..]) => fields.iter().find(|(name, ..)| name == key)?.2.text(rest),
            _ => None,
        }
    }

    /// Returns how deeply objects and lists are nested in this value. A scalar has depth 0.
    fn depth(&self) -> usize {
        match &self.content {
            Content::Scalar(_) => 0,
            Content::List(items) => 1 + items.iter().map(Self::depth).max().unwrap_or_default(),
            Content::Object(fields) => 1 + fields.iter().map(|(.., value)| value.depth()).max().unwrap_or_default(),
        }
    }

    /// Copies `kind` and `apiVersion` from the enclosing list if this item has no kind, and returns whether it has one
    /// now. The API server omits them in lists such as `PodList`.
    fn inherit_kind(&mut self, list: &Self) -> bool {
        if self.text(&["kind"]).is_some() {
            return true;
        }
        let kind = list.text(&["kind"]).and_then(|kind| kind.strip_suffix("List"));
        let (Some(kind), Some(version), Content::Object(fields)) = (kind, list.text(&["apiVersion"]), &mut self.content) else {
            return false;
        };
        for (key, text) in [("kind", kind), ("apiVersion", version)] {
            fields.retain(|(name, ..)| name != key);
            fields.push((key.into(), self.at, Self { at: self.at, content: Content::Scalar(text.into()) }));
        }
        true
    }

    /// Returns the position of a path such as `spec.maintenanceWindows[0].start`: that of a scalar's value, or of an
    /// object's or list's key. For a missing field, it returns the position of the nearest parent.
    pub(crate) fn locate(&self, path: &str) -> Position {
        self.locate_from(path, self.at)
    }

    /// Returns the position of `path` below this value, or `nearest` if it doesn't exist.
    fn locate_from(&self, path: &str, nearest: Position) -> Position {
        if path.is_empty() {
            return self.at;
        }
        match &self.content {
            Content::Scalar(_) => self.at,
            Content::List(items) => {
                let index = path.strip_prefix('[').and_then(|rest| rest.split_once(']'));
                let found = index.and_then(|(index, rest)| Some((items.get(index.parse::<usize>().ok()?)?, rest)));
                found.map_or(nearest, |(item, rest)| item.locate_from(rest, item.at))
            }
            Content::Object(fields) => {
                let path = path.strip_prefix('.').unwrap_or(path);
                // Label keys contain dots, so the longest matching key wins.
                let fits = |name: &str| {
                    path.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('.') || rest.starts_with('['))
                };
                let found = fields.iter().filter(|(name, ..)| fits(name)).max_by_key(|(name, ..)| name.len());
                found.map_or(nearest, |(name, at, value)| match path.get(name.len()..) {
                    None | Some("") if matches!(value.content, Content::Scalar(_)) => value.at,
                    None | Some("") => *at,
                    Some(rest) => value.locate_from(rest, *at),
                })
            }
        }
    }
}
