//! RocksDB's TTL databases (`DBWithTTL`), which append the time of its write to every value.

use super::ForeignStore;
use crate::format::attributes::Attributes;

/// The size of a write time: seconds since 1970, in little-endian order.
pub(super) const WRITE_TIME_SIZE: usize = 4;

/// How long a column family of a TTL database keeps its values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lifetime {
    Seconds(u64),
    Unlimited,
    /// An older RocksDB has not recorded the TTL in its OPTIONS file.
    Unknown,
}

impl ForeignStore {
    /// Removes the write time from a value of a TTL database and sets its expiry. Returns whether
    /// the pair is visible.
    pub(super) fn apply_ttl(
        &self,
        key: &[u8],
        value: &mut Vec<u8>,
        attributes: &mut Attributes,
        now_ms: u64,
    ) -> bool {
        let Some(lifetime) = self.options_of(key).and_then(|it| it.lifetime) else { return true };
        let Some(&time) = value.last_chunk::<WRITE_TIME_SIZE>() else { return true };
        value.truncate(value.len() - WRITE_TIME_SIZE);

        let mut counts = self.settings.counts.lock();
        counts.with_unknown_ttl += u64::from(lifetime == Lifetime::Unknown);
        let Lifetime::Seconds(seconds) = lifetime else { return true };
        let expires_ms = (u64::from(u32::from_le_bytes(time)) + seconds) * 1000;
        attributes.expires_ms = Some(expires_ms);
        counts.expired += u64::from(expires_ms <= now_ms);
        expires_ms > now_ms || !self.settings.hides_expired
    }
}
