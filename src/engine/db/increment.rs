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

impl Transaction {
    /// The number of digits that [`Transaction::append`] adds to a prefix.
    pub(crate) const DIGITS: usize = 20;

    /// Stores a value under the next key of an append log, and returns that key: `prefix` followed
    /// by a 20-digit number that starts at 1.
    ///
    /// Entries become visible in key order, so a reader that resumes after the last key it saw
    /// misses no entry. No key is used twice, even if entries were deleted or have expired.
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
    /// As [`Transaction::get`]; nothing is written then.
    pub fn append(
        &mut self,
        prefix: impl Key,
        value: impl AsRef<[u8]>,
        attributes: Attributes,
    ) -> Result<Vec<u8>> {
        let stored = self.reader.stored(&prefix)?;
        let (keyspace, prefix) = Keyspace::split(&stored);
        let key = |number: u64| [prefix, format!("{number:020}").as_bytes()].concat();
        let counter = counter_key(&stored);
        let mut last = self.get(&counter)?.and_then(|it| parse_number(&it)).unwrap_or(0);
        // Entries may also have been written without `append`, for example by loading a dump.
        for pair in self.range(keyspace.key(key(last + 1))..keyspace.key(key(NUMBER_END))).rev() {
            if let Some(number) = pair?.0[prefix.len()..].get(..Self::DIGITS).and_then(parse_number)
            {
                last = number;
                break;
            }
        }
        let next = key(last + 1);
        self.put(&counter, (last + 1).to_string());
        self.put_with(keyspace.key_ref(&next), value, attributes);
        Ok(next)
    }

    /// Makes an append log skip all numbers up to `last`, because the store that is being copied
    /// has already used them.
    #[cfg(feature = "cli")]
    pub(crate) fn raise_append_counter(&mut self, prefix: impl Key, last: u64) -> Result<()> {
        if last >= NUMBER_END {
            return Err(Error::InvalidArgument(format!("append log number {last} is too large")));
        }
        let counter = counter_key(&prefix.stored());
        if self.get(&counter)?.and_then(|it| parse_number(&it)).unwrap_or(0) < last {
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
    pub fn increment(&mut self, key: impl Key, by: i64) -> Result<i64> {
        let key = &StoredKey::from_stored(self.reader.stored(&key)?);
        let found = self.get(key)?;
        let sum = Transaction::sum(Keyspace::split(&key.stored()).1, found.as_deref(), by)?;
        self.put_with(
            key,
            sum.to_string(),
            found.as_ref().map(Value::attributes).unwrap_or_default(),
        );
        Ok(sum)
    }

    /// Adds `by` to `old`, the integer stored under the user key `key`. An absent key counts as 0.
    pub(crate) fn sum(key: &[u8], old: Option<&[u8]>, by: i64) -> Result<i64> {
        // Accept only the canonical decimal form: a value such as `007` is probably not a counter.
        let number = |old: &[u8]| {
            let number: i64 = str::from_utf8(old).ok()?.parse().ok()?;
            (number.to_string().as_bytes() == old).then_some(number)
        };
        let invalid = |what| Error::InvalidArgument(format!("{what} \"{}\"", key.escape_ascii()));
        let old = old
            .map_or(Some(0), number)
            .ok_or_else(|| invalid("cannot increment the non-integer value of"))?;
        old.checked_add(by).ok_or_else(|| invalid("the sum would overflow the 64-bit value of"))
    }
}

/// The key that holds the last number of the append log with this stored prefix.
fn counter_key(stored_prefix: &[u8]) -> StoredKey {
    Keyspace::SYSTEM.key([COUNTER_PREFIX, stored_prefix].concat())
}

fn parse_number(digits: &[u8]) -> Option<u64> {
    str::from_utf8(digits).ok()?.parse().ok()
}
