//! Verifies that the store holds exactly the keys that the benchmark wrote.

use super::Written;
use super::stream::{KeyBuilder, KeyOp};
use crate::{Db, Result};

/// One in this many pairs is also read by a get.
const SAMPLE_EVERY: u64 = 101;

/// The result of the comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verification {
    /// The store holds exactly the keys that were written.
    Correct {
        /// Number of keys.
        keys: u64,
    },
    /// The keys are readable and in order. The expected keys are unknown, because the store was not
    /// empty at the start of the run.
    Readable {
        /// Number of keys.
        keys: u64,
    },
    /// Verification failed, for the given reason.
    Mismatch(String),
}

/// Replays the streams, and returns for each key number whether the key must exist.
///
/// No thread deletes a key that another thread of its workload puts, so their order does not matter.
pub(super) fn expected(space: u64, written: &[Written]) -> Vec<bool> {
    let mut keys = vec![false; usize::try_from(space).unwrap_or(usize::MAX)];
    for (stream, taken) in written.iter().flat_map(|one| &one.streams) {
        for op in stream.clone().take(usize::try_from(*taken).unwrap_or(usize::MAX)) {
            match op {
                KeyOp::Put(number) => keys[number as usize] = true,
                KeyOp::Delete(number) => keys[number as usize] = false,
                KeyOp::Get(_) | KeyOp::GetAbsent(_) | KeyOp::Seek(_) => {}
            }
        }
    }
    keys
}

/// Scans the store, and compares its keys with `expected`.
pub(super) fn verify(db: &Db, key_size: usize, expected: Option<&[bool]>) -> Result<Verification> {
    let keys = KeyBuilder::new(key_size);
    let wrong = |what| Ok(Verification::Mismatch(what));

    let mut count = 0;
    let mut last = Vec::new();
    for pair in db.iter() {
        let (key, value) = pair?;
        let key_text = key.escape_ascii();
        if key <= last {
            return wrong(format!("the scan is out of order at key \"{key_text}\""));
        }
        if let Some(expected) = expected
            && keys.number(&key).and_then(|number| expected.get(number as usize)) != Some(&true)
        {
            return wrong(format!("the store contains the unexpected key \"{key_text}\""));
        }
        if count % SAMPLE_EVERY == 0 && db.get(&key)?.as_ref() != Some(&value) {
            return wrong(format!(
                "a get and a scan return different results for the key \"{key_text}\""
            ));
        }
        count += 1;
        last = key;
    }

    let Some(expected) = expected else { return Ok(Verification::Readable { keys: count }) };
    let expected_count = expected.iter().filter(|exists| **exists).count() as u64;
    if expected_count != count {
        return wrong(format!("expected {expected_count} keys, found {count}"));
    }
    Ok(Verification::Correct { keys: count })
}
