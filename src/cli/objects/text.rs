//! Parses a byte stream into objects: detects its encoding and syntax, and enforces size limits.

use std::{
    cell::Cell,
    io::{self, BufReader, Read},
};

use encoding_rs_io::DecodeReaderBytesBuilder;

use super::{
    json,
    tree::{ParseError, ParsedValue, Position, TreeBuilder},
    yaml,
};

/// The size limits of one file. Kubernetes supports up to 150,000 Pods, and objects of up to 3 MiB.
pub(super) const MAX_BYTES: u64 = 4 << 30;
const MAX_OBJECTS: usize = 500_000;
const MAX_OBJECT_BYTES: u64 = 64 << 20;
/// The number of bytes that are inspected to tell JSON from YAML.
const HEAD: u64 = 1 << 20;

/// Decodes UTF-8, or UTF-16 with a byte order mark as PowerShell's `>` writes it.
pub(super) fn decoded(bytes: impl Read) -> impl Read {
    DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(bytes)
}

/// The decoded contents of a file, whose beginning is buffered.
pub(crate) struct FileContents<'a> {
    head: Vec<u8>,
    rest: Box<dyn Read + 'a>,
}

impl<'a> FileContents<'a> {
    pub(crate) fn new(bytes: impl Read + 'a) -> io::Result<Self> {
        let mut rest = Box::new(decoded(bytes));
        let mut head = Vec::new();
        rest.by_ref().take(HEAD).read_to_end(&mut head)?;
        Ok(Self { head, rest })
    }

    /// Returns the file's first whitespace-separated word, or `None` if its beginning is blank.
    pub(crate) fn first_word(&self) -> Option<&[u8]> {
        self.head.split(u8::is_ascii_whitespace).find(|word| !word.is_empty())
    }

    /// Parses the contents as JSON or YAML and calls `take` for each object, up to the first error.
    pub(crate) fn for_each_object(self, take: &mut dyn FnMut(ParsedValue)) -> Result<(), ParseError> {
        let (of_object, mut count) = (Cell::new(0), 0);
        let mut take = |node| {
            take(node);
            of_object.set(0);
            count += 1;
            if count > MAX_OBJECTS { Err(ParseError::Unreadable(too_large())) } else { Ok(()) }
        };
        let mut builder = TreeBuilder::new(&mut take);
        let mut text = BufReader::new(LimitedReader { bytes: self.head.chain(self.rest), total: 0, of_object: &of_object });
        let start = if json::looks_like_json(&self.head) { json::read(&mut text, &mut builder)? } else { Position::START };
        yaml::read(&mut text, start, &mut builder)
    }
}

/// Returns the error for a file that exceeds the limit on bytes or objects.
pub(super) fn too_large() -> io::Error {
    io::Error::other(format!("it has more than {} GiB or {MAX_OBJECTS} objects: omit the Pods, or use --from-cluster", MAX_BYTES >> 30))
}

/// A reader that fails when the file or the current object exceeds its size limit.
struct LimitedReader<'a, R> {
    bytes: R,
    total: u64,
    of_object: &'a Cell<u64>,
}

impl<R: Read> Read for LimitedReader<'_, R> {
    /// Reads from the inner reader, and fails once the file or the current object exceeds its size limit.
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.bytes.read(into)?;
        self.total += count as u64;
        self.of_object.update(|bytes| bytes + count as u64);
        if self.of_object.get() > MAX_OBJECT_BYTES {
            return Err(io::Error::other(format!("one object has more than {} MiB: is it the output of kubectl?", MAX_OBJECT_BYTES >> 20)));
        }
        if self.total > MAX_BYTES { Err(too_large()) } else { Ok(count) }
    }
}
