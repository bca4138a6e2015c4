//! Lists the entries of a store's files for the web UI, together with the parts that cannot be read.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::axis::keyspace_of;
use crate::inspect::Finding;
use crate::inspect::versions::{VersionPlace, Versions};
use crate::text::encode::cut;
use crate::text::json::{ByteString, KeyFields, Nullable};
use crate::{Keyspace, Result, TableMeta, ValueKind};

/// How many bytes of a value are shown.
const VALUE_SHOWN: usize = 100;

/// Bytes that are written as text, or in base64 if they are not text.
#[derive(Clone, Debug, Serialize)]
pub(super) struct OwnedBytes(#[serde(serialize_with = "crate::types::bytes")] Vec<u8>);

#[derive(Clone, Debug, Serialize)]
pub(super) struct EntryFields {
    keyspace: Option<String>,
    key: OwnedBytes,
    /// For a range tombstone, the end of its range. An empty end is the end of the keyspace.
    to: Option<OwnedBytes>,
    value: Nullable<OwnedBytes>,
    expires_ms: Option<u64>,
    seq: u64,
    /// The offset of its frame or block.
    at: u64,
    size: u64,
}

/// A part of an SSTable that cannot be read, and the range of the keys that it may hold.
#[derive(Clone, Debug, Serialize)]
pub(super) struct CorruptPart {
    offset: Option<u64>,
    what: String,
    first: Option<OwnedBytes>,
    first_in: Option<String>,
    last: Option<OwnedBytes>,
    last_in: Option<String>,
}

/// The entries that a read may see.
#[derive(Debug)]
pub(super) struct Listing {
    by_file: BTreeMap<PathBuf, Vec<EntryFields>>,
    /// A file that is named here may have more entries than are listed.
    pub(super) corruption: Vec<Finding>,
}

impl Listing {
    /// Reads the first `limit` versions.
    pub(super) fn read(mut versions: Versions, limit: u64) -> Result<Listing> {
        let mut by_file: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for _ in 0..limit {
            let Some(version) = versions.next()? else { break };
            if version.dead.is_some() {
                continue;
            }

            let KeyFields { keyspace, key, .. } = key_fields(version.key);
            let to = (version.kind == ValueKind::DeleteRange)
                .then(|| Keyspace::split_end(version.key, version.value).unwrap_or_default());
            let has_value = !version.kind.is_tombstone();
            let VersionPlace { offset: at, size, .. } = version.place;
            let entry = EntryFields {
                keyspace,
                key: OwnedBytes(key.0.to_vec()),
                to: to.map(|to| OwnedBytes(to.to_vec())),
                value: Nullable(has_value.then(|| value_preview(version.value))),
                expires_ms: version.attributes.expires_ms,
                seq: version.seqno.0,
                at,
                size,
            };
            by_file.entry(version.place.path.to_owned()).or_default().push(entry);
        }

        let mut corruption = versions.take_findings();
        corruption.retain(Finding::is_corruption);
        Ok(Listing { by_file, corruption })
    }

    /// Returns the entries of a file, up to a sequence number.
    pub(super) fn entries_up_to(&self, path: &Path, seqno: u64) -> Vec<EntryFields> {
        let entries = self.by_file.get(path).into_iter().flatten();
        entries.filter(|entry| entry.seq <= seqno).cloned().collect()
    }

    /// Returns the corrupt parts of an SSTable. A part whose keys are unknown may hold any key of `table`.
    pub(super) fn corrupt_parts(&self, path: &Path, table: Option<&TableMeta>) -> Vec<CorruptPart> {
        let user_key = |stored: &Vec<u8>| OwnedBytes(Keyspace::split(stored).1.to_vec());
        let mut parts = Vec::new();
        for finding in self.corruption.iter().filter(|finding| finding.path == path) {
            let keys = finding.keys.as_ref();
            let first = keys.map(|(first, _)| first).or(table.map(|table| &table.smallest.user));
            let last = keys.map(|(_, last)| last).or(table.map(|table| &table.largest.user));
            parts.push(CorruptPart {
                offset: finding.offset,
                what: finding.what.clone(),
                first: first.map(user_key),
                first_in: first.and_then(|key| keyspace_of(key)),
                last: last.map(user_key),
                last_in: last.and_then(|key| keyspace_of(key)),
            });
        }
        parts
    }
}

pub(super) fn key_fields(stored: &[u8]) -> KeyFields<'_> {
    KeyFields {
        keyspace: keyspace_of(stored),
        keyspace_name: None,
        key: ByteString(Keyspace::split(stored).1),
    }
}

/// Returns a short value, or the start of a long value followed by an ellipsis. Text stays text.
pub(super) fn value_preview(value: &[u8]) -> OwnedBytes {
    if value.len() <= VALUE_SHOWN {
        return OwnedBytes(value.to_vec());
    }
    OwnedBytes([cut(value, VALUE_SHOWN), "…".as_bytes()].concat())
}
