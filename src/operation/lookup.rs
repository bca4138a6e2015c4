//! Reads several keys from one snapshot, for `get`, `exists` and `ttl`.

use crate::text::expiry;
use crate::{Attributes, Keyspace, PlannedRead, Result, Value};

/// The values of some keys. All times refer to the system clock.
#[derive(Debug)]
pub(crate) struct Lookup {
    /// The value and attributes of each key, or `None` if the key is absent.
    pub values: Vec<Option<(Vec<u8>, Attributes)>>,
    /// The time of the read, in milliseconds since 1970.
    pub now_ms: u64,
}

/// Reads these keys, whatever the tags of their values. It copies the values, so that they do not
/// pin the store's blocks.
pub(crate) fn look_up(
    store: &PlannedRead<'_>,
    keyspace: Keyspace,
    keys: &[&[u8]],
) -> Result<Lookup> {
    let values = store.multi_get(keyspace, keys)?;
    let ahead_ms = store.ahead_ms();
    let with_attributes = |value: Value| {
        let attributes = expiry::to_system_clock(value.attributes(), ahead_ms);
        (value.to_vec(), attributes)
    };
    let values = values.into_iter().map(|value| value.map(with_attributes)).collect();
    Ok(Lookup { values, now_ms: store.now_ms().saturating_sub(ahead_ms) })
}
