//! Parses a stream of JSON values. The YAML parser is slower, and would need a `---` between them.

use std::{
    cell::Cell,
    fmt,
    io::{self, BufRead, Read},
};

use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor},
};
use serde_json::Value;

use super::{
    tree::{Content, ParseError, Position, TreeBuilder},
    yaml::float_to_json,
};

/// Returns whether these first bytes of a file are valid JSON so far. A brace isn't enough, because YAML can start with
/// one.
pub(super) fn looks_like_json(head: &[u8]) -> bool {
    IgnoredAny::deserialize(&mut serde_json::Deserializer::from_slice(head)).err().is_none_or(|error| error.is_eof())
}

/// Feeds consecutive JSON objects and arrays to `builder`, and returns the position at which something else starts.
pub(super) fn read(text: &mut impl BufRead, builder: &mut TreeBuilder<'_>) -> Result<Position, ParseError> {
    let token = Cell::new(Position::START);
    let mut cursor = Cursor { text, next: Position::START, token: &token, inside: Inside::Space };
    let mut tokens = Tokens { builder, token: &token, stop: None };
    loop {
        match cursor.text.fill_buf().map_err(ParseError::Unreadable)?.first() {
            Some(byte) if byte.is_ascii_whitespace() => cursor.read_exact(&mut [0]).map_err(ParseError::Unreadable)?,
            Some(b'{' | b'[') => {
                let read = (&mut tokens).deserialize(&mut serde_json::Deserializer::from_reader(&mut cursor));
                read.map_err(|error| match tokens.stop.take() {
                    Some(stop) => stop,
                    None if error.is_io() => ParseError::Unreadable(error.into()),
                    None if error.is_eof() => cursor.next.syntax_error("unexpected end of file: a bracket is not closed"),
                    None => token.get().syntax_error(error.to_string().split(" at line ").next().unwrap_or_default()),
                })?;
            }
            _ => return Ok(cursor.next),
        }
    }
}

/// A reader that records where the last token started. `serde_json` reports no positions, but reads byte by byte.
struct Cursor<'a, R> {
    text: R,
    next: Position,
    token: &'a Cell<Position>,
    inside: Inside,
}

/// The kind of token that the cursor is in.
#[derive(Clone, Copy)]
enum Inside {
    Space,
    Word,
    Text,
    Escape,
}

impl<R: BufRead> Read for Cursor<'_, R> {
    /// Reads one byte, skips the indentation after a newline, and updates the positions.
    #[inline]
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let ([byte, rest @ ..], Some(first)) = (self.text.fill_buf()?, into.first_mut()) else { return Ok(0) };
        // Indentation is most of what `kubectl` prints.
        let (byte, indent) = (*byte, if *byte == b'\n' { rest.iter().take_while(|next| **next == b' ').count() } else { 0 });
        self.text.consume(1 + indent);
        *first = byte;
        self.inside = match (self.inside, byte) {
            (Inside::Text, b'\\') => Inside::Escape,
            (Inside::Text, b'"') => Inside::Space,
            (Inside::Text | Inside::Escape, _) => Inside::Text,
            (_, ..=b' ' | b',' | b':' | b']' | b'}') => Inside::Space,
            (Inside::Word, _) => Inside::Word,
            (Inside::Space, _) => {
                self.token.set(self.next);
                match byte {
                    b'"' => Inside::Text,
                    b'{' | b'[' => Inside::Space,
                    _ => Inside::Word,
                }
            }
        };
        match byte {
            b'\n' => self.next = Position { line: self.next.line + 1, column: 1 + indent },
            // UTF-8 continuation bytes don't start a column.
            0x80..0xc0 => {}
            _ => self.next.column += 1,
        }
        Ok(1)
    }
}

/// A `serde` visitor that passes each token to the builder.
struct Tokens<'a, 'b> {
    builder: &'a mut TreeBuilder<'b>,
    token: &'a Cell<Position>,
    /// The builder's error, which a `serde` error can't carry.
    stop: Option<ParseError>,
}

impl Tokens<'_, '_> {
    /// Calls `token` with the tree builder and the current token's position. If that fails, it stores the error and
    /// aborts the deserializer.
    fn forward<E: Error>(&mut self, token: impl FnOnce(&mut TreeBuilder<'_>, Position) -> Result<(), ParseError>) -> Result<(), E> {
        token(self.builder, self.token.get()).map_err(|stop| {
            self.stop = Some(stop);
            E::custom("")
        })
    }

    /// Passes a scalar value to the builder.
    fn scalar<E: Error>(&mut self, value: Value) -> Result<(), E> {
        self.forward(|builder, at| builder.scalar(at, value, 0))
    }
}

impl<'de> DeserializeSeed<'de> for &mut Tokens<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        if self.builder.may_skip() { deserializer.deserialize_ignored_any(self) } else { deserializer.deserialize_any(self) }
    }
}

impl<'de> Visitor<'de> for &mut Tokens<'_, '_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a value")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        self.scalar(Value::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        self.scalar(value.into())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.scalar(value.into())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.scalar(value.into())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        self.scalar(float_to_json(value))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<(), E> {
        self.scalar(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        self.forward(|builder, at| builder.begin(at, Content::List(Vec::new()), 0))?;
        while items.next_element_seed(&mut *self)?.is_some() {}
        self.forward(|builder, _| builder.end())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        self.forward(|builder, at| builder.begin(at, Content::Object(Vec::new()), 0))?;
        while entries.next_key_seed(&mut *self)?.is_some() {
            entries.next_value_seed(&mut *self)?;
        }
        self.forward(|builder, _| builder.end())
    }
}
