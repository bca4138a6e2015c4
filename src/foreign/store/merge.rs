//! The standard merge operators of RocksDB and Pebble.

use super::ForeignStore;
use super::ttl::WRITE_TIME_SIZE;
use crate::foreign::format::table::SIZE_MAX;
use crate::inspect::versions::{DeadReason, KeyVersion};
use crate::types::SeqNo;

/// The kind of a merge operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::EnumString, strum::VariantNames)]
#[strum(serialize_all = "lowercase")]
pub(crate) enum MergeKind {
    /// RocksDB's operator that joins the values with a delimiter.
    StringAppend,
    /// RocksDB's operator that adds little-endian 64-bit integers.
    Uint64Add,
    /// Pebble's operator that joins the values without a delimiter.
    Concatenate,
    /// The operands are not merged.
    None,
}

/// A merge operator, as far as an OPTIONS file or the user specifies it.
#[derive(Clone, Debug, Default)]
pub(crate) struct MergeSettings {
    pub(crate) kind: Option<MergeKind>,
    pub(crate) delimiter: Option<Vec<u8>>,
}

/// Computes the value of one key from its versions, which are added newest first.
#[derive(Debug)]
pub(crate) struct Merger {
    /// The result so far, or `None` if the value cannot be determined.
    result: Option<PartialResult>,
    needs_more: bool,
    /// The sequence number and the value's checksum of the last version that no manifest covers.
    last: Option<(SeqNo, u32)>,
    /// Whether the base value has wide columns besides the default column.
    pub(crate) is_wide: bool,
    /// Whether each value ends with its write time, as in a TTL database.
    has_write_times: bool,
    /// The write time of the newest operand, with which the result ends.
    write_time: Option<[u8; WRITE_TIME_SIZE]>,
    /// Whether the size of a value did not suit the operator.
    pub(super) has_odd_operand: bool,
}

#[derive(Debug)]
enum PartialResult {
    Sum(u64),
    /// The bytes are in reverse order, so that an older value is prepended in linear time. Every
    /// value is followed by a delimiter.
    Joined {
        reversed: Vec<u8>,
        delimiter: Vec<u8>,
    },
}

impl ForeignStore {
    /// Returns a merger for a stored key, or `None` if the operator or its delimiter is unknown.
    pub(crate) fn merger(&self, key: &[u8]) -> Option<Merger> {
        let recorded = self.options_of(key);
        let settings = || [&self.settings.merge].into_iter().chain(recorded.map(|it| &it.merge));
        let joined = |delimiter| PartialResult::Joined { reversed: Vec::new(), delimiter };
        let result = match settings().find_map(|it| it.kind)? {
            MergeKind::StringAppend => joined(settings().find_map(|it| it.delimiter.clone())?),
            MergeKind::Concatenate => joined(Vec::new()),
            MergeKind::Uint64Add => PartialResult::Sum(0),
            MergeKind::None => return None,
        };

        Some(Merger {
            result: Some(result),
            needs_more: true,
            last: None,
            is_wide: false,
            has_write_times: recorded.is_some_and(|it| it.lifetime.is_some()),
            write_time: None,
            has_odd_operand: false,
        })
    }
}

impl Merger {
    /// Whether an older version could still change the value.
    pub(crate) fn needs_more(&self) -> bool {
        self.needs_more && self.result.is_some()
    }

    /// Adds the key's next older version. Versions that a read does not reach are ignored.
    pub(crate) fn add(&mut self, version: &KeyVersion<'_>) {
        match version.dead {
            _ if !self.needs_more() => return,
            Some(DeadReason::ValueLost) => self.result = None,
            Some(DeadReason::NoManifest) => {
                // Obsolete files are read too, so an operand may occur twice. If the copies differ,
                // one of them already includes an unknown number of the older operands.
                let checksum = crc32c::crc32c(version.value);
                if let Some((last_seqno, last_checksum)) =
                    self.last.replace((version.seqno, checksum))
                    && last_seqno == version.seqno
                {
                    if last_checksum != checksum {
                        self.result = None;
                    }
                    return;
                }
            }
            Some(dead) if !dead.is_read_if_foreign() => return,
            _ => {}
        }

        self.needs_more = version.is_value() && version.detail.is_operand;
        if version.is_value() {
            self.is_wide = !version.detail.columns.is_empty();
            self.add_value(version.value);
        }
    }

    /// Returns the merged value, or `None` if it cannot be determined or is too large.
    pub(crate) fn finish(self) -> Option<Vec<u8>> {
        let mut value = match self.result? {
            PartialResult::Sum(sum) => sum.to_le_bytes().to_vec(),
            PartialResult::Joined { reversed: mut bytes, delimiter } => {
                bytes.truncate(bytes.len().checked_sub(delimiter.len())?);
                bytes.reverse();
                bytes
            }
        };
        if let Some(time) = self.write_time {
            value.extend(time);
        }
        Some(value)
    }

    fn add_value(&mut self, mut value: &[u8]) {
        if self.has_write_times {
            // RocksDB fails the merge of a value that is too short for a write time.
            let Some((rest, time)) = value.split_last_chunk() else {
                self.result = None;
                return;
            };
            value = rest;
            self.write_time.get_or_insert(*time);
        }

        match &mut self.result {
            // RocksDB counts a value of any other size than eight bytes as zero.
            Some(PartialResult::Sum(sum)) => {
                self.has_odd_operand |= value.len() != size_of::<u64>();
                *sum = sum.wrapping_add(value.try_into().map_or(0, u64::from_le_bytes));
            }
            Some(PartialResult::Joined { reversed, delimiter })
                if reversed.len() + value.len() <= SIZE_MAX =>
            {
                reversed.extend(delimiter.iter().chain(value).rev());
            }
            _ => self.result = None,
        }
    }
}
