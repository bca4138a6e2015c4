//! Numbers that transactions keep: sums, and the keys of logs.
//!
//! The last number of each log is a pair in the store's own keyspace, written in the same batch as its entry. So it outlives the
//! entries, and goes wherever they go: through crashes, into checkpoints, to the other servers of a cluster.

use crate::engine::read::value::Value;
use crate::engine::write::transaction::Transaction;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::keyspace::{Key, Keyspace, StoredKey};

/// The prefix of the keys that hold the last numbers; the stored form of the log's prefix follows.
const LAST: &[u8] = b"appended ";

/// No log comes this far, so keys from here on belong to something else: `log:2026`, say.
const NUMBER_END: u64 = 10_000_000_000_000_000;

impl Transaction {
    /// The number of digits that [`Transaction::append`] adds to a prefix.
    pub(crate) const DIGITS: usize = 20;

    /// Stores a value under the next key of a log, and returns that key: `prefix` and a number of 20 digits, from 1 on.
    ///
    /// Entries become visible in the order of their keys, so whoever reads on after the last key seen misses none. No key
    /// is used twice, even if entries were deleted or have expired.
    ///
    /// ```
    /// # fn main() -> beachdb::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let db = beachdb::Db::open(dir.path())?;
    /// let key = db.transact(|tx| tx.append("log:", "opened", Default::default()))?;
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
        let stored = prefix.stored();
        let (keyspace, prefix) = Keyspace::split(&stored);
        let key = |number: u64| [prefix, format!("{number:020}").as_bytes()].concat();
        let number_in = |digits: &[u8]| str::from_utf8(digits).ok()?.parse::<u64>().ok();
        let counter = Keyspace::SYSTEM.key([LAST, &stored].concat());
        let mut last = self.get(&counter)?.and_then(|it| number_in(&it)).unwrap_or(0);
        // Entries may also have come another way, as from a dump.
        for pair in self.range(keyspace.key(key(last + 1))..keyspace.key(key(NUMBER_END))).rev() {
            if let Some(number) = pair?.0[prefix.len()..].get(..Self::DIGITS).and_then(number_in) {
                last = number;
                break;
            }
        }
        let next = key(last + 1);
        self.put(&counter, (last + 1).to_string());
        self.put_with(keyspace.key_ref(&next), value, attributes);
        Ok(next)
    }

    /// As [`crate::Db::increment`].
    pub(crate) fn increment(&mut self, key: &StoredKey, by: i64) -> Result<i64> {
        let found = self.get(key)?;
        let attributes = found.as_ref().map(Value::attributes).unwrap_or_default();
        // Canonical form only: `007` is an identifier, or a mistake.
        let number = |old: &[u8]| {
            let number: i64 = str::from_utf8(old).ok()?.parse().ok()?;
            (number.to_string().as_bytes() == old).then_some(number)
        };
        let old = found.as_deref().map_or(Some(0), number);
        let wrong = |what: &str| {
            let stored = key.stored();
            let key = Keyspace::split(&stored).1.escape_ascii();
            Error::InvalidArgument(format!("{what} \"{key}\""))
        };
        let old: i64 = old.ok_or_else(|| wrong("there is no integer under"))?;
        let sum = old.checked_add(by).ok_or_else(|| wrong("the sum is too large for"))?;
        self.put_with(key, sum.to_string(), attributes);
        Ok(sum)
    }
}
