//! Parses the output of the user's program, and checks the store against it.
//!
//! An operation is confirmed once an `ok` line has acknowledged it. A key may hold the result of
//! any operation that is not known to be superseded. A confirmed operation A supersedes an
//! operation B if the same writer printed B earlier, or if B was confirmed before A was printed.
//! The store's previous content is treated as confirmed before the first line. An unconfirmed batch
//! must be present entirely or not at all.
//!
//! A transcript may span several executions. An operation that a kill left unconfirmed stays
//! unconfirmed, and any confirmed operation of a later execution supersedes it.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;

use serde::Serialize;
use serde_json::Value;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::Attributes;
use crate::lab::evidence::Replay;
use crate::operation::{Operation, is_log_line, parse_operation};
use crate::text::{ByteString, Encoding, fields};

/// The number of bytes of a value that are kept for messages.
const HEAD_SIZE: usize = 40;
/// How many bytes of a line are kept if it cannot be an operation.
const OTHER_LINE_SIZE: usize = 1024;
/// The value of `PrintedOp::confirmed` until the operation's `ok` line arrives.
const UNCONFIRMED: u64 = u64::MAX;

/// A keyspace name, a zero byte, and a key. Keyspace names cannot contain a zero byte.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NamedKey(Box<[u8]>);

impl NamedKey {
    pub(crate) fn new(keyspace: Option<&str>, key: &[u8]) -> NamedKey {
        NamedKey::joined(keyspace, 0, key)
    }

    fn joined(keyspace: Option<&str>, separator: u8, key: &[u8]) -> NamedKey {
        let name = keyspace.filter(|name| *name != "default").unwrap_or_default();
        NamedKey([name.as_bytes(), &[separator], key].concat().into())
    }

    fn parts(&self) -> (Option<&str>, &[u8]) {
        let mut parts = self.0.splitn(2, |byte| *byte == 0);
        let name = parts.next().and_then(|name| str::from_utf8(name).ok());
        (name.filter(|name| !name.is_empty()), parts.next().unwrap_or_default())
    }
}

impl fmt::Display for NamedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (keyspace, key) = self.parts();
        write!(f, "\"{}\"", Encoding::Escape.encode(key))?;
        if let Some(name) = keyspace {
            write!(f, " in {name}")?;
        }
        Ok(())
    }
}

/// A value's hash, size and first bytes: enough to compare it and to print it.
#[derive(Clone, Debug)]
pub(crate) struct ValueDigest {
    head: Box<[u8]>,
    size: usize,
    hash: u64,
    attributes: Attributes,
}

impl ValueDigest {
    pub(crate) fn new(value: &[u8], attributes: Attributes) -> ValueDigest {
        let head = value[..value.len().min(HEAD_SIZE)].into();
        ValueDigest { head, size: value.len(), hash: xxh3_64(value), attributes }
    }
}

/// Formats a value, or its absence, for a message.
fn shown(value: Option<&ValueDigest>) -> String {
    let Some(ValueDigest { head, size, hash, attributes }) = value else {
        return "nothing".to_owned();
    };
    let mut text = format!("\"{}\"", Encoding::Escape.encode(head));
    if *size > head.len() {
        text += &format!("... ({size} bytes, hash {:08x})", *hash as u32);
    }
    if let Some(at) = attributes.expires_ms {
        text += &format!(" until {at}");
    }
    if attributes.tag > 0 {
        text += &format!(" with tag {}", attributes.tag);
    }
    text
}

/// The contents of a store when it was read.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoreContents {
    pub(crate) pairs: BTreeMap<NamedKey, ValueDigest>,
    /// When the read ended, in milliseconds since 1970.
    pub(crate) now_ms: u64,
    /// Whether the source reports expiry times and tags.
    pub(crate) has_attributes: bool,
    /// The figures of the WAL replay, if the source is a BeachDB store.
    pub(crate) replay: Option<Replay>,
}

impl StoreContents {
    /// Returns a hash of the keys and values.
    pub(super) fn hash(&self) -> u64 {
        let pairs = self.pairs.iter();
        pairs.fold(0, |hash, (key, value)| xxh3_64_with_seed(&key.0, hash ^ value.hash))
    }

    /// Returns whether `found` matches `written`, allowing for expiry. The stored expiry time may
    /// be later than the printed one, because the store may have started the TTL later.
    fn matches(&self, written: Option<&ValueDigest>, found: Option<&ValueDigest>) -> bool {
        let Some(written) = written else { return found.is_none() };
        let Some(found) = found else { return written.attributes.is_expired(self.now_ms) };

        let has_same_bytes = written.hash == found.hash && written.size == found.size;
        let asked = written.attributes;
        let found_attributes = found.attributes;
        let has_same_attributes = asked.tag == found_attributes.tag
            && asked.expires_ms.is_some() == found_attributes.expires_ms.is_some()
            && asked.expires_ms <= found_attributes.expires_ms;
        has_same_bytes && (has_same_attributes || !self.has_attributes)
    }
}

/// A printed operation. It sets each key in `from..to` to `value`, or deletes the keys if `value`
/// is `None`.
#[derive(Debug)]
struct PrintedOp {
    from: NamedKey,
    to: NamedKey,
    value: Option<ValueDigest>,
    writer: usize,
    /// The number of earlier executions in the transcript.
    execution: u32,
    /// The number of the output line that contains the operation.
    line: u64,
    /// The line number of the operation's `commit`. Equal to `line` if there is no `commit`.
    batch: u64,
    /// The line number of the `ok` that confirmed the operation, or `UNCONFIRMED`.
    confirmed: u64,
}

/// One writer's operations that have not been confirmed by an `ok` yet.
#[derive(Debug, Default)]
struct UnconfirmedOps {
    writer: usize,
    indexes: Vec<usize>,
    /// How many of these operations have been followed by a `commit` line.
    committed: usize,
}

/// The parsed standard output of one execution, or of several consecutive executions.
#[derive(Debug, Default)]
pub(crate) struct Transcript {
    /// A time before the program started. No TTL can have begun earlier.
    began_ms: u64,
    operations: Vec<PrintedOp>,
    writers: HashMap<String, UnconfirmedOps>,
    /// The incomplete last line. It is ignored at the end, because the kill may have truncated it.
    partial: Vec<u8>,
    lines: u64,
    /// The number of the present execution.
    execution: u32,
    /// The number of `ok` lines that confirmed an operation.
    pub(crate) oks: u64,
    /// The number of confirmed operations.
    pub(crate) confirmed: u64,
    /// Whether any operation was read from the pipe before its `ok`, in a separate read. If so, the
    /// program flushes its output.
    pub(super) has_announced: bool,
}

/// A key whose value the transcript does not allow.
#[derive(Clone, Debug)]
pub(crate) struct WrongKey {
    /// The kind of violation: `lost`, `torn` or `unprinted`.
    pub(crate) kind: &'static str,
    key: NamedKey,
    /// The line that wrote the expected value. It is `None` for a value of the starting contents.
    line: Option<u64>,
    expected: String,
    should_be_absent: bool,
    found: String,
}

impl WrongKey {
    /// Whether the lost write is a delete.
    fn is_resurrected(&self) -> bool {
        self.kind == "lost" && self.should_be_absent
    }

    pub(crate) fn fields(&self) -> impl Serialize {
        let WrongKey { kind, line, expected, found, .. } = self;
        let (keyspace, key) = self.key.parts();
        fields!("wrong", kind, keyspace, key: ByteString(key), line, expected, found, resurrected: self.is_resurrected().then_some(true))
    }
}

impl fmt::Display for WrongKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let WrongKey { kind, key, line, expected, found, .. } = self;
        let source = match (line, *kind) {
            (Some(line), "torn") => format!("line {line}, in a partially written batch"),
            (Some(line), _) => format!("line {line}, acknowledged"),
            (None, _) => "as in the starting contents".to_owned(),
        };
        let kind = if self.is_resurrected() { "resurrected" } else { kind };
        write!(f, "{kind} {key}: expected {expected} ({source}), found {found}")
    }
}

/// The result of checking a store against a transcript.
#[derive(Debug, Default)]
pub(crate) struct CheckResult {
    pub(crate) wrong: Vec<WrongKey>,
    /// The number of keys that have a confirmed operation and whose value changed.
    pub(crate) changed: u64,
    /// The number of keys that have a confirmed operation but kept their value. A lost write to
    /// such a key is undetectable.
    pub(crate) unchanged: u64,
}

impl Transcript {
    pub(super) fn since(began_ms: u64) -> Transcript {
        Transcript { began_ms, ..Transcript::default() }
    }

    /// Parses the bytes of one read. Fails on a line that looks like an operation but is invalid.
    pub(crate) fn feed(&mut self, bytes: &[u8]) -> Result<(), String> {
        let earlier = self.operations.len();
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.partial.extend_from_slice(part);
            if part.ends_with(b"\n") {
                let line = std::mem::take(&mut self.partial);
                self.lines += 1;
                self.read(line.trim_ascii(), earlier).map_err(|why| {
                    let head = String::from_utf8_lossy(&line[..line.len().min(200)]);
                    format!("line {} of the program's output: {why}: {}", self.lines, head.trim())
                })?;
            } else if !self.partial.trim_ascii_start().starts_with(b"{") {
                self.partial.truncate(OTHER_LINE_SIZE);
            }
        }
        Ok(())
    }

    /// Begins the output of the next execution, whose line numbers continue those so far. Its `ok` lines
    /// cannot confirm the operations of an execution that has ended.
    pub(super) fn begin_execution(&mut self) {
        self.execution += 1;
        self.partial.clear();
        for open in self.writers.values_mut() {
            open.indexes.clear();
            open.committed = 0;
        }
    }

    /// How many operations were printed.
    pub(crate) fn printed(&self) -> u64 {
        self.operations.len() as u64
    }

    /// Whether one thread's `ok` may have been applied to another thread's operations.
    pub(crate) fn may_mix_writers(&self) -> bool {
        self.writers.len() == 1 && self.confirmed > self.oks
    }

    fn read(&mut self, line: &[u8], earlier: usize) -> Result<(), String> {
        let has = |word: &[u8]| line.windows(word.len()).any(|it| it == word);
        if let [b'o', b'k', name @ ..] = line
            && name.first().is_none_or(u8::is_ascii_whitespace)
        {
            self.confirm(&String::from_utf8_lossy(name.trim_ascii()), earlier);
        } else if line.starts_with(b"{") && has(b"\"op\"") && !is_log_line(line) {
            let name = if has(b"\"writer\"") { writer_name(line) } else { None };
            self.add_operation(name.unwrap_or_default(), parse_operation(line)?)?;
        }
        Ok(())
    }

    fn confirm(&mut self, name: &str, earlier: usize) {
        let Some(open) = self.writers.get_mut(name).filter(|open| !open.indexes.is_empty()) else {
            return;
        };
        self.oks += 1;
        self.confirmed += open.indexes.len() as u64;
        open.committed = 0;
        for index in open.indexes.drain(..) {
            self.has_announced |= index < earlier;
            self.operations[index].confirmed = self.lines;
        }
    }

    fn add_operation(&mut self, name: String, operation: Operation) -> Result<(), String> {
        let writer = self.writers.len();
        let line = self.lines;
        let open =
            self.writers.entry(name).or_insert(UnconfirmedOps { writer, ..Default::default() });

        let single_key = |key: Vec<u8>| (key.clone(), Some([key, vec![0]].concat()));
        let (keyspace, (from, to), value) = match operation {
            Operation::Put(mut record, ttl) => {
                if let Some(ttl) = ttl {
                    let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
                    record.attributes.expires_ms = Some(self.began_ms.saturating_add(ttl_ms));
                }
                let value = ValueDigest::new(&record.value, record.attributes);
                (record.keyspace, single_key(record.key), Some(value))
            }
            Operation::Delete(keyspace, key) => (keyspace, single_key(key), None),
            Operation::DeleteRange(keyspace, range) => {
                (keyspace, (range.from.unwrap_or_default(), range.to), None)
            }
            Operation::Commit(_) => {
                for index in &open.indexes[open.committed..] {
                    self.operations[*index].batch = line;
                }
                open.committed = open.indexes.len();
                return Ok(());
            }
            _ => {
                return Err("only put, del, del_range and commit are supported, because they state exactly which data is written".to_owned());
            }
        };

        let keyspace = keyspace.as_deref();
        let from = NamedKey::new(keyspace, &from);
        let to = match to {
            Some(to) => NamedKey::new(keyspace, &to),
            // This key sorts after every key of the keyspace.
            None => NamedKey::joined(keyspace, 1, b""),
        };
        open.indexes.push(self.operations.len());
        self.operations.push(PrintedOp {
            from,
            to,
            value,
            writer: open.writer,
            execution: self.execution,
            line,
            batch: line,
            confirmed: UNCONFIRMED,
        });
        Ok(())
    }

    /// Checks the content `after` the execution against the printed operations and the content
    /// `before` it.
    pub(crate) fn check(&self, before: &StoreContents, after: &StoreContents) -> CheckResult {
        let puts = self.operations.iter().filter(|it| it.value.is_some()).map(|it| &it.from);
        let keys: BTreeSet<&NamedKey> =
            before.pairs.keys().chain(after.pairs.keys()).chain(puts).collect();
        let mut waiting: Vec<&PrintedOp> =
            self.operations.iter().filter(|it| it.from < it.to).collect();
        waiting.sort_by(|one, other| other.from.cmp(&one.from));

        // `covering` holds the operations on the current key, in order of confirmation. `ends`
        // holds the ends of their key ranges.
        let mut covering = BTreeMap::new();
        let mut ends = BTreeSet::new();
        let mut checker = KeyChecker::default();
        for key in keys {
            while let Some(op) = waiting.pop_if(|op| op.from <= *key) {
                let place = (op.confirmed, op.line);
                covering.insert(place, op);
                ends.insert((&op.to, place));
            }
            while let Some((to, place)) = ends.first()
                && *to <= key
            {
                covering.remove(place);
                ends.pop_first();
            }
            checker.check_key(key, covering.values().rev().copied(), before.pairs.get(key), after);
        }

        let KeyChecker { mut judgement, present, absent } = checker;
        for (batch, wrong) in absent {
            if present.contains(&batch) {
                judgement.wrong.push(wrong);
            }
        }
        judgement
    }
}

/// Returns the field `writer` of a line of JSON. A value that is not a string keeps its JSON form.
fn writer_name(line: &[u8]) -> Option<String> {
    let fields: Value = serde_json::from_slice(line).ok()?;
    match fields.get("writer")? {
        Value::String(name) => Some(name.clone()),
        other => Some(other.to_string()),
    }
}

/// Checks keys one at a time, and accumulates the result.
#[derive(Default)]
struct KeyChecker {
    judgement: CheckResult,
    /// The unconfirmed batches that took effect on some key.
    present: BTreeSet<u64>,
    /// The keys on which an unconfirmed batch did not take effect, each with that batch. If the
    /// batch is also in `present`, it is torn.
    absent: Vec<(u64, WrongKey)>,
}

impl KeyChecker {
    /// Checks one key. `covering` yields the unconfirmed operations on it first, then the confirmed
    /// operations, latest confirmation first.
    fn check_key<'a>(
        &mut self,
        key: &NamedKey,
        mut covering: impl Iterator<Item = &'a PrintedOp> + Clone,
        old: Option<&ValueDigest>,
        after: &StoreContents,
    ) {
        let standing = candidate_ops(covering.clone());
        let found = after.pairs.get(key);
        let fits = |it: &&PrintedOp| after.matches(it.value.as_ref(), found);
        let last = standing.iter().copied().find(|it| it.confirmed != UNCONFIRMED);
        let is_old = after.matches(old, found);
        let wrong = |kind, by: Option<&PrintedOp>| {
            let expected = by.map_or(old, |it| it.value.as_ref());
            WrongKey {
                kind,
                key: key.clone(),
                line: by.map(|it| it.line),
                expected: shown(expected),
                should_be_absent: expected.is_none(),
                found: shown(found),
            }
        };

        if last.is_some() {
            if !is_old {
                self.judgement.changed += 1;
            } else if found.is_some() {
                self.judgement.unchanged += 1;
            }
        }

        // An operation must explain the value, unless the key may still have its old value.
        let fitting: Vec<&PrintedOp> = standing.iter().copied().filter(fits).collect();
        if last.is_some() || !is_old {
            let Some(first) = fitting.first() else {
                let source = covering.find(fits);
                let last_of_batch = source
                    .filter(|it| it.confirmed == UNCONFIRMED)
                    .and_then(|it| standing.iter().copied().find(|last| last.batch == it.batch));
                let violation = match source {
                    Some(_) if last_of_batch.is_some() => wrong("torn", last_of_batch),
                    None if found.is_some() && !is_old => wrong("unprinted", last),
                    _ => wrong("lost", last),
                };
                self.judgement.wrong.push(violation);
                return;
            };
            if fitting.len() == 1 && first.confirmed == UNCONFIRMED {
                self.present.insert(first.batch);
            }
        }

        // An unconfirmed batch is absent from this key if only earlier operations explain the value.
        for op in standing.iter().filter(|op| op.confirmed == UNCONFIRMED && op.batch != op.line) {
            let is_earlier = |other: &&PrintedOp| {
                other.confirmed < op.line
                    || other.execution < op.execution
                    || (other.writer == op.writer && other.line < op.line)
            };
            if fitting.iter().all(is_earlier) {
                self.absent.push((op.batch, wrong("torn", Some(op))));
            }
        }
    }
}

/// Returns the operations on a key that are not known to be superseded.
fn candidate_ops<'a>(covering: impl Iterator<Item = &'a PrintedOp>) -> Vec<&'a PrintedOp> {
    let mut standing = Vec::new();
    let mut newest_line = 0;
    let mut writers = BTreeSet::new();
    let mut batches = BTreeSet::new();
    for op in covering {
        // Only the last operation of each unconfirmed batch, and of each writer, can stand.
        let is_last = match op.confirmed {
            UNCONFIRMED => batches.insert(op.batch),
            confirmed if confirmed < newest_line => break,
            _ => {
                newest_line = newest_line.max(op.line);
                writers.insert(op.writer)
            }
        };
        if is_last {
            standing.push(op);
        }
    }

    // A confirmed operation supersedes all operations of earlier executions.
    let confirmed = standing.iter().filter(|it| it.confirmed != UNCONFIRMED);
    let newest_execution = confirmed.map(|it| it.execution).max().unwrap_or(0);
    standing.retain(|it| it.execution >= newest_execution);
    standing
}
