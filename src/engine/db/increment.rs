//! Counters that transactions maintain: `increment`, and the keys of append logs.
//!
//! The last number of each append log is stored in the system keyspace, in the same batch as the
//! log's entry. The counter therefore outlives the entries, and stays consistent with them after a
//! crash, in checkpoints, and on the other servers of a cluster.

use crate::engine::read::value::Value;
use crate::engine::write::transaction::Transaction;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::keyspace::{Key, Keyspace, StoredKey};

/// The prefix of the keys that hold append log counters. The rest of each key is the append log's
/// own prefix, in its stored form.
const COUNTER_PREFIX: &[u8] = b"appended ";

/// The exclusive upper limit of append log numbers. A key such as `log:2026`, which sorts at or
/// after the key for this number, is not an entry of the append log.
const NUMBER_END: u64 = 10_000_000_000_000_000;

/// How many keys of neighbouring prefixes an append reads while it looks for entries that were
/// written without `append`.
const NEIGHBOURS_MAX: usize = 16;

/// The entries of `room1` and `room10` would be interleaved, so that no range holds only one log.
const ENDS_IN_DIGIT: &str =
    "the prefix of an append log must not end in a digit; add a separator, as in room1:";

/// # Append logs
impl Transaction {
    /// The number of digits that [`Transaction::append`] adds to a prefix.
    pub(crate) const DIGITS: usize = 20;

    /// Stores a value under the next key of an append log, and returns that key: `prefix` followed
    /// by a 20-digit number that starts at 1.
    ///
    /// Plain bytes are a key of the keyspace `default`. For another keyspace, use
    /// [`KeyspaceHandle::key`](crate::KeyspaceHandle::key).
    ///
    /// Entries become visible in key order, so a reader that resumes after the last key it saw
    /// misses no entry. No key is used twice, even if entries were deleted or have expired.
    ///
    /// The first four digits of every number are zeros, so `handle.prefix("room1:0000")` reads the log
    /// `room1:` without a nested log such as `room1:dead:`.
    ///
    /// ```
    /// # fn main() -> beachdb::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let db = beachdb::Db::open(dir.path())?;
    /// let key = db.transaction(|tx| tx.append("log:", "opened", Default::default()))?;
    /// assert_eq!(key, b"log:00000000000000000001");
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] if the prefix ends in a digit; otherwise as [`Transaction::get`].
    /// Nothing is written then.
    pub fn append(
        &mut self,
        prefix: impl Key,
        value: impl AsRef<[u8]>,
        attributes: Attributes,
    ) -> Result<Vec<u8>> {
        if Keyspace::split(&prefix.stored()).1.last().is_some_and(u8::is_ascii_digit) {
            return Err(Error::InvalidArgument(ENDS_IN_DIGIT.to_owned()));
        }

        prefix.prepare_write();
        let stored = self.reader.stored(&prefix)?;
        let (keyspace, prefix) = Keyspace::split(&stored);
        let counter = counter_key(&stored);
        let counted = self.get(&counter)?.and_then(|it| parse_number(&it));
        let last = self.last_number(keyspace, prefix, counted)?;

        let next = entry_key(prefix, last + 1);
        self.put(&counter, (last + 1).to_string());
        self.put_with(keyspace.key_ref(&next), value, attributes);
        Ok(next)
    }

    /// Returns the last number that an append log has used. It is higher than `counted`, the log's
    /// counter, if entries were written without `append`, for example by loading a dump.
    fn last_number(
        &mut self,
        keyspace: Keyspace,
        prefix: &[u8],
        counted: Option<u64>,
    ) -> Result<u64> {
        let last = counted.unwrap_or(0);
        let key = |number: u64| keyspace.key(entry_key(prefix, number));
        for (skipped, pair) in self.range(key(last + 1)..key(NUMBER_END)).rev().enumerate() {
            let (found, _) = pair?;
            let digits = &found[prefix.len()..];
            if digits.len() == Self::DIGITS
                && let Some(number) = parse_number(digits)
            {
                return Ok(number);
            }
            // Other keys can lie between the entries, so no seek can skip them. Read all of
            // them only for the first append, or if the next key is already taken.
            if skipped == NEIGHBOURS_MAX && counted.is_some() && self.get(key(last + 1))?.is_none()
            {
                break;
            }
        }
        Ok(last)
    }

    /// Makes an append log skip all numbers up to `last`, because the store that is being copied
    /// has already used them.
    #[cfg(feature = "cli")]
    pub(crate) fn raise_append_counter(&mut self, prefix: impl Key, last: u64) -> Result<()> {
        if last >= NUMBER_END {
            return Err(Error::InvalidArgument(format!("append log number {last} is too large")));
        }
        let counter = counter_key(&prefix.stored());
        let counted = self.get(&counter)?.and_then(|it| parse_number(&it));
        if counted.unwrap_or(0) < last {
            self.put(&counter, last.to_string());
        }
        Ok(())
    }

    /// If `op` writes the counter of an append log, returns the log's stored prefix and the
    /// counter's value.
    #[cfg(feature = "cli")]
    pub(crate) fn append_counter(op: crate::Op<'_>) -> Option<(&[u8], u64)> {
        let (Keyspace::SYSTEM, key) = Keyspace::split(op.key()) else { return None };
        Some((key.strip_prefix(COUNTER_PREFIX)?, parse_number(op.value())?))
    }

    /// Adds `by` to the decimal number stored under `key`, and returns the sum; see
    /// [`Db::increment`](crate::Db::increment).
    ///
    /// # Errors
    /// As [`Db::increment`](crate::Db::increment) and [`Transaction::get`].
    #[doc(hidden)]
    pub fn increment(&mut self, key: impl Key, by: i64) -> Result<i64> {
        self.increment_with(key, by, Attributes::default())
    }

    /// Like [`Transaction::increment`], but a counter that this call creates gets `attributes`; see
    /// [`Db::increment_with`](crate::Db::increment_with).
    ///
    /// # Errors
    /// As [`Transaction::increment`].
    #[doc(hidden)]
    pub fn increment_with(
        &mut self,
        key: impl Key,
        by: i64,
        attributes: Attributes,
    ) -> Result<i64> {
        key.prepare_write();
        let key = &StoredKey::from_stored(self.reader.stored(&key)?);
        let found = self.get(key)?;
        let stored = key.stored();
        let (_, user_key) = Keyspace::split(&stored);
        let sum = Transaction::sum(user_key, found.as_deref(), by)?;

        let attributes = found.as_ref().map_or(attributes, Value::attributes);
        self.put_with(key, sum.to_string(), attributes);
        Ok(sum)
    }

    /// Adds `by` to `old`, the integer stored under the user key `key`. An absent key counts as 0.
    pub(crate) fn sum(key: &[u8], old: Option<&[u8]>, by: i64) -> Result<i64> {
        let invalid = |what| Error::InvalidArgument(format!("{what} \"{}\"", key.escape_ascii()));
        let old = match old {
            Some(digits) => parse_canonical(digits)
                .ok_or_else(|| invalid("cannot increment the non-integer value of"))?,
            None => 0,
        };
        old.checked_add(by).ok_or_else(|| invalid("the sum would overflow the 64-bit value of"))
    }
}

fn entry_key(prefix: &[u8], number: u64) -> Vec<u8> {
    [prefix, format!("{number:020}").as_bytes()].concat()
}

/// The key that holds the last number of the append log with this stored prefix.
fn counter_key(stored_prefix: &[u8]) -> StoredKey {
    Keyspace::SYSTEM.key([COUNTER_PREFIX, stored_prefix].concat())
}

fn parse_number(digits: &[u8]) -> Option<u64> {
    str::from_utf8(digits).ok()?.parse().ok()
}

/// Parses only the canonical decimal form, because a value such as `007` is probably not a counter.
fn parse_canonical(digits: &[u8]) -> Option<i64> {
    let number: i64 = str::from_utf8(digits).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == digits).then_some(number)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::runtime::inline::InlineRuntime;
    use crate::vfs::sim::SimVfs;
    use crate::{Db, Options};

    fn open(vfs: &SimVfs) -> Result<Db> {
        let runtime = Arc::new(InlineRuntime::new(1));
        Options::new().vfs(Arc::new(vfs.clone())).runtime(runtime).open("sand")
    }

    /// Appends `count` entries, and returns the number of the last entry.
    fn append(db: &Db, prefix: &'static str, count: usize) -> Result<u64> {
        let key = db.transact(move |tx| {
            let mut key = Vec::new();
            for _ in 0..count {
                key = tx.append(prefix, "v", Attributes::default())?;
            }
            Ok::<_, Error>(key)
        })?;
        Ok(parse_number(&key[prefix.len()..]).expect("the key ends with a number"))
    }

    #[test]
    fn append_logs_with_neighbouring_prefixes_are_numbered_separately() -> Result<()> {
        for (first, second) in [("room:1:", "room:"), ("room:", "room:0:"), ("q:dead:", "q:")] {
            let db = open(&SimVfs::new())?;
            assert_eq!(append(&db, first, 300)?, 300);

            // The first append finds a loaded entry among the neighbour's entries.
            db.put(entry_key(second.as_bytes(), 3), "loaded")?;
            assert_eq!(append(&db, second, 2)?, 5, "{second}");

            for number in [6, 9] {
                db.put(entry_key(second.as_bytes(), number), "loaded")?;
            }
            assert_eq!(append(&db, second, 1)?, 10, "{second}");
            assert_eq!(append(&db, first, 1)?, 301, "{first}");
        }
        Ok(())
    }

    #[test]
    fn an_append_does_not_read_all_entries_of_a_neighbour() -> Result<()> {
        let vfs = SimVfs::new();
        let db = open(&vfs)?;
        append(&db, "q:", 1)?;
        db.transact(|tx| {
            for number in 1..=2000 {
                tx.put(entry_key(b"q:1", number), [b'v'; 400]);
            }
            Ok::<(), Error>(())
        })?;
        db.flush()?;
        db.close()?;

        let db = open(&vfs)?;
        let blocks_read = || db.stats().reads.blocks_read;
        let before = blocks_read();
        assert_eq!(append(&db, "q:", 1)?, 2);
        let appended = blocks_read();

        assert_eq!(db.prefix("q:").count(), 2002);
        assert!(appended - before < blocks_read() - appended);
        Ok(())
    }
}
