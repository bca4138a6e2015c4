//! The operations of one atomic batch before it is committed, and the result of the commit.

use std::collections::HashMap;
use std::time::Duration;

use serde::Serialize;

use super::execute::{self, PX, PXAT, TAG};
use super::{AppendCounter, Operation, Record};
use crate::KeyInterval;
use crate::format::batch::BATCH_SIZE_MAX;
use crate::format::coding::{ByteReader, put_sized, put_varint};
use crate::text::{ByteString, excerpt, fields};
use crate::{Attributes, Keyspace};

/// A batch of parsed operations. Building it needs no open store, so the store can stay unlocked
/// while the input is read.
///
/// Each operation is stored as the name and arguments that [`execute`](super::execute) takes. The
/// encoding is compact, because a batch may have millions of operations.
#[derive(Debug)]
pub(crate) struct PendingBatch {
    encoded: Vec<u8>,
    /// The names of the keyspaces. The first is the default for operations that do not name a
    /// keyspace.
    keyspaces: Vec<String>,
    indexes: HashMap<String, usize>,
    count: u64,
    /// A lower bound for the size of the engine's batch, in bytes.
    size: usize,
    last_line: u64,
}

/// One operation of a [`PendingBatch`].
#[derive(Debug)]
pub(crate) struct PendingOperation<'a> {
    /// The operation's line number in the input.
    pub line: u64,
    /// An index into [`PendingBatch::keyspaces`].
    pub keyspace: usize,
    /// The operation's name, key and other arguments.
    pub words: Vec<&'a [u8]>,
}

impl PendingBatch {
    /// Starts a batch whose operations use this keyspace unless they name another.
    pub(crate) fn new(keyspace: &str) -> PendingBatch {
        let keyspaces = vec![keyspace.to_owned()];
        // Keep a default keyspace like `#7` out of the map of names. As the default, `#7` means
        // keyspace number 7. Inside an operation, it means the keyspace named `lost 7` (see
        // `stored_name`).
        let named = keyspaces.iter().filter(|name| !name.starts_with('#'));
        let indexes = named.map(|name| (name.clone(), 0)).collect();
        PendingBatch { encoded: Vec::new(), keyspaces, indexes, count: 0, size: 0, last_line: 0 }
    }

    /// Returns the operations so far, and leaves this batch empty.
    pub(crate) fn take(&mut self) -> PendingBatch {
        std::mem::replace(self, PendingBatch::new(&self.keyspaces[0]))
    }

    /// Adds the operation from input line number `line`, or returns why it cannot be added.
    pub(crate) fn push(&mut self, line: u64, operation: Operation) -> Result<(), String> {
        match operation {
            Operation::Put(record, ttl) => self.push_value(line, execute::PUT, record, ttl),
            Operation::PutIfAbsent(record, ttl) => {
                self.push_value(line, execute::PUT_IF_ABSENT, record, ttl)
            }
            Operation::Append(record, ttl) => self.push_value(line, execute::APPEND, record, ttl),
            Operation::Increment { keyspace, key, by, ttl, expires_ms } => {
                let value = by.to_string().into_bytes();
                let attributes = Attributes { expires_ms, tag: 0 };
                let record = Record { keyspace, key, value, attributes };
                self.push_value(line, execute::INCR, record, ttl)
            }
            Operation::Expect(keyspace, key, Some(value)) => {
                self.push_words(line, keyspace, &[execute::EXPECT, &key, &value])
            }
            Operation::Expect(keyspace, key, None) => {
                self.push_words(line, keyspace, &[execute::EXPECT, &key])
            }
            Operation::Delete(keyspace, key) => {
                self.push_words(line, keyspace, &[execute::DEL, &key])
            }
            Operation::DeleteRange(keyspace, range) => {
                self.push_range(line, execute::DEL_RANGE, keyspace, range)
            }
            Operation::AnyKey(range) => self.push_range(line, execute::ANY, None, range),
            Operation::DeleteMatching(pattern) => {
                self.push_words(line, None, &[execute::DEL_MATCH, &pattern])
            }
            Operation::Expire { key, ttl } => {
                let ttl_ms = ttl.map(|ttl| milliseconds(ttl).to_string());
                let mut words = vec![execute::EXPIRE, &key];
                words.extend(ttl_ms.as_ref().map(String::as_bytes));
                self.push_words(line, None, &words)
            }
            Operation::Rename { old, new, if_absent } => {
                let mut words = vec![execute::RENAME, &old, &new];
                if if_absent {
                    words.push(execute::NX);
                }
                self.push_words(line, None, &words)
            }
            Operation::Commit(commit) => {
                for AppendCounter { keyspace, prefix, last } in commit.append_counters {
                    let last = last.to_string();
                    self.push_words(line, keyspace, &[execute::RESERVE, &prefix, last.as_bytes()])?;
                }
                // Return without incrementing `count`: append counters are bookkeeping, not user
                // operations.
                return Ok(());
            }
        }?;
        self.count += 1;
        Ok(())
    }

    /// The number of operations, without commits.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// Whether there is nothing to execute.
    pub(crate) fn is_empty(&self) -> bool {
        self.encoded.is_empty()
    }

    /// The approximate size of the batch's keys and values, in bytes.
    pub(crate) fn size_bytes(&self) -> usize {
        self.size
    }

    /// The line number of the last operation.
    pub(crate) fn last_line(&self) -> u64 {
        self.last_line
    }

    /// The names of the keyspaces that the operations may use.
    pub(crate) fn keyspaces(&self) -> &[String] {
        &self.keyspaces
    }

    /// The operations in the order in which they were added.
    pub(crate) fn operations(&self) -> impl Iterator<Item = PendingOperation<'_>> {
        let mut reader = ByteReader::new(&self.encoded);
        std::iter::from_fn(move || {
            let line = reader.varint()?;
            let keyspace = reader.varint()?;
            let count = reader.u8()?;
            let words = (0..count).map(|_| reader.sized(usize::MAX)).collect::<Option<_>>()?;
            Some(PendingOperation { line, keyspace: keyspace as usize, words })
        })
    }

    fn push_range(
        &mut self,
        line: u64,
        name: &[u8],
        keyspace: Option<String>,
        range: KeyInterval,
    ) -> Result<(), String> {
        let mut words = vec![name, range.from.as_deref().unwrap_or_default()];
        words.extend(range.to.as_deref());
        self.push_words(line, keyspace, &words)
    }

    fn push_value(
        &mut self,
        line: u64,
        name: &[u8],
        Record { keyspace, key, value, attributes }: Record,
        ttl: Option<Duration>,
    ) -> Result<(), String> {
        if ttl.is_none() && attributes == Attributes::default() {
            return self.push_words(line, keyspace, &[name, &key, &value]);
        }

        let ttl_ms = ttl.map(milliseconds);
        let tag = Some(u64::from(attributes.tag)).filter(|tag| *tag > 0);
        let options = [(TAG, tag), (PX, ttl_ms), (PXAT, attributes.expires_ms)];
        let options = options.map(|(name, number)| Some((name, number?.to_string())));
        let mut words = vec![name, &key, &value];
        for (option, number) in options.iter().flatten() {
            words.extend([*option, number.as_bytes()]);
        }
        self.push_words(line, keyspace, &words)
    }

    fn push_words(
        &mut self,
        line: u64,
        keyspace: Option<String>,
        words: &[&[u8]],
    ) -> Result<(), String> {
        /// The minimum overhead of an operation in the engine's batch, in bytes, besides its key
        /// and value.
        const OVERHEAD_MIN: usize = 2;
        /// The maximum overhead of an operation in `encoded`, in bytes.
        const OVERHEAD_MAX: usize = 256;

        let size = words[1..].iter().take(2).map(|word| word.len()).sum::<usize>() + OVERHEAD_MIN;
        if self.size + size > BATCH_SIZE_MAX {
            return Err(format!("the batch is larger than {} MiB", BATCH_SIZE_MAX >> 20));
        }
        let keyspace = match keyspace {
            Some(name) => self.index_of(name)?,
            None => 0,
        };
        let reserved = self.encoded.try_reserve(size + OVERHEAD_MAX);
        reserved.map_err(|_| "the batch does not fit into memory")?;

        put_varint(&mut self.encoded, line);
        put_varint(&mut self.encoded, keyspace as u64);
        self.encoded.push(words.len() as u8);
        for word in words {
            put_sized(&mut self.encoded, word);
        }
        self.size += size;
        self.last_line = line;
        Ok(())
    }

    fn index_of(&mut self, name: String) -> Result<usize, String> {
        if let Some(index) = self.indexes.get(&name) {
            return Ok(*index);
        }
        // Give each keyspace a single index. Otherwise an operation would not see that an earlier
        // operation has created the keyspace.
        let stored = stored_name(&name)?;
        let index = *self.indexes.entry(stored.clone()).or_insert(self.keyspaces.len());
        if index == self.keyspaces.len() {
            self.keyspaces.push(stored);
        }
        self.indexes.insert(name, index);
        Ok(index)
    }
}

fn milliseconds(ttl: Duration) -> u64 {
    u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)
}

/// Maps the keyspace name in an input record to the name under which the record is stored. Returns
/// an error message if the name is invalid.
///
/// A keyspace that has lost its name is printed as a number, like `#7`. That number is meaningless
/// in another store, so it is mapped to the name `lost 7`.
pub(crate) fn stored_name(name: &str) -> Result<String, String> {
    if name.len() > 1000 {
        return Err(format!("the keyspace name \"{}\" is too long", excerpt(name)));
    }
    let name = match name.strip_prefix('#') {
        Some(number) if number.parse::<u32>().is_ok() => format!("lost {number}"),
        _ => name.to_owned(),
    };
    Keyspace::check_name(&name)?;
    Ok(name)
}

/// The `expect` conditions of a batch, with their line numbers and keys.
#[derive(Debug, Default)]
pub(crate) struct Conditions {
    keys: Vec<(u64, Vec<u8>)>,
    /// Whether the batch already contains a write. A condition after a write is ambiguous: the user
    /// may want it to check the written value, or to guard the write.
    has_writes: bool,
}

impl Conditions {
    /// Records the next operation. Fails if it is a condition that follows a write.
    pub(crate) fn record(&mut self, line: u64, operation: &Operation) -> Result<(), String> {
        match operation {
            Operation::Expect(..) if self.has_writes => {
                return Err("a condition must come before the writes of its batch".to_owned());
            }
            Operation::Expect(_, key, _) => self.keys.push((line, key.clone())),
            _ => self.has_writes = true,
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The key of the condition in this line.
    pub(crate) fn key(&self, line: u64) -> &[u8] {
        self.keys.iter().find(|(at, _)| *at == line).map_or(&[], |(_, key)| key)
    }
}

/// The result of committing a batch.
#[derive(Debug)]
pub(crate) enum BatchEnd {
    /// The batch was written. Holds the results of the operations that have one.
    Written(Vec<OperationResult>),
    /// Nothing was written, because the condition in this line does not hold.
    Unmet(u64),
    /// Nothing was written, because the operation in this line is invalid for this reason.
    Refused(u64, String),
}

/// The result of an input line: the key that an `append` was assigned, a number such as the sum of an
/// `incr`, or whether a `put_if_absent` has written.
#[derive(Debug, Default)]
pub(crate) struct OperationResult {
    pub line: u64,
    pub key: Option<Vec<u8>>,
    pub number: Option<i64>,
    pub written: Option<bool>,
}

impl OperationResult {
    pub(crate) fn has_kept_key(&self) -> bool {
        self.written == Some(false)
    }

    pub(crate) fn fields(&self) -> impl Serialize {
        let OperationResult { line, number: value, written, .. } = *self;
        fields!("result", line, key: self.key.as_deref().map(ByteString), value, written)
    }
}
