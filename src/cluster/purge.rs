//! Keeps the Raft log as small as the members allow.
//!
//! Each member purges its own log. It never purges an entry that is not durable in its own store.
//! It keeps the entries that another member has not applied durably, unless the log exceeds its
//! limit or the disk is nearly full. That member then needs a snapshot.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::members::index;
use super::shared::NodeShared;

const PURGE_INTERVAL: Duration = Duration::from_millis(200);

/// A smaller log is left alone, because each purge costs an fsync of the store.
const PURGED_SIZE_MIN: u64 = 16 << 20;

/// The log's store is compacted once purged entries take this much of the disk.
const GARBAGE_SIZE_MAX: u64 = 96 << 20;

/// On a nearly full disk, this size replaces both of the sizes above.
const FULL_DISK_SIZE: u64 = 2 << 20;

/// The facts that decide how far a log may be purged. The numbers are indexes of entries.
#[derive(Clone, Copy, Debug)]
struct LogPosition {
    first: u64,
    last: u64,
    /// The last entry that is durable in this member's store.
    durable: u64,
    /// The last entry that is durable in the stores of all other members.
    durable_elsewhere: u64,
    /// The snapshot that another member is receiving ends with this entry.
    pinned: Option<u64>,
    /// The size of the entries, in bytes.
    size: u64,
    is_disk_full: bool,
}

impl LogPosition {
    /// Returns the last entry to purge. `size_max` is the size to keep for lagging members.
    fn purge_limit(self, size_max: u64) -> u64 {
        let mut wanted = if self.is_disk_full {
            self.last
        } else if self.size > size_max {
            self.first.midpoint(self.last)
        } else {
            0
        };
        // A server that is receiving a snapshot needs the entries after it. Keep them, up to a limit.
        if let Some(pinned) = self.pinned
            && self.size < size_max.saturating_mul(4)
        {
            wanted = wanted.min(pinned);
        }
        wanted.max(self.durable_elsewhere).min(self.durable)
    }
}

impl NodeShared {
    /// Purges the Raft log, and frees the space of its purged entries, while Raft runs.
    pub(super) async fn purge_log(self: Arc<Self>, size_max: u64) {
        let Ok(raft) = self.raft() else { return };
        // The last purged entry whose space has been freed.
        let mut freed = None;
        loop {
            sleep(PURGE_INTERVAL).await;
            let Some(metrics) = self.metrics().filter(|it| it.running_state.is_ok()) else {
                return;
            };

            let first = index(metrics.purged.as_ref()) + 1;
            let position = LogPosition {
                first,
                last: metrics.last_log_index.unwrap_or(0),
                durable: index(metrics.snapshot.as_ref()),
                durable_elsewhere: self.observations.lock().durable_elsewhere(&metrics),
                pinned: self.log_pins.lock().iter().min().copied(),
                size: self.log.size_from(first).unwrap_or(0),
                is_disk_full: self.db.is_disk_nearly_full(),
            };
            let threshold = |usual: u64| if position.is_disk_full { FULL_DISK_SIZE } else { usual };

            // Errors mean that Raft has stopped, which the next round sees.
            if position.size > threshold(PURGED_SIZE_MIN).min(size_max) {
                if metrics.last_applied > metrics.snapshot {
                    // Taking a snapshot syncs the store.
                    let _ = raft.trigger().snapshot().await;
                }
                let _ = raft.trigger().purge_log(position.purge_limit(size_max)).await;
            }

            // A compaction must rewrite the remaining entries, so it waits until they are the smaller part.
            let garbage_size = self.log.disk_size().saturating_sub(position.size);
            let has_room =
                self.db.disk_space().is_none_or(|(free, _)| free > position.size + FULL_DISK_SIZE);
            if garbage_size > threshold(GARBAGE_SIZE_MAX).max(position.size)
                && has_room
                && freed != metrics.purged
            {
                freed = metrics.purged;
                let log = self.log.clone();
                if let Ok(Err(error)) = spawn_blocking(move || log.free_before(first)).await {
                    tracing::warn!(%error, "could not free the space of purged Raft log entries");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE_MAX: u64 = 1000;

    /// Another member lags behind at entry 20.
    const LAGGING: LogPosition = LogPosition {
        first: 10,
        last: 110,
        durable: 100,
        durable_elsewhere: 20,
        pinned: None,
        size: 500,
        is_disk_full: false,
    };

    #[test]
    fn entries_are_kept_for_other_members_until_space_is_short() {
        assert_eq!(LAGGING.purge_limit(SIZE_MAX), 20);
        assert_eq!(LogPosition { size: 1001, ..LAGGING }.purge_limit(SIZE_MAX), 60);
        assert_eq!(
            LogPosition { size: 1001, pinned: Some(30), ..LAGGING }.purge_limit(SIZE_MAX),
            30
        );
        assert_eq!(
            LogPosition { size: 4000, pinned: Some(30), ..LAGGING }.purge_limit(SIZE_MAX),
            60
        );
    }

    #[test]
    fn no_entry_is_purged_before_it_is_durable_in_the_own_store() {
        assert_eq!(LogPosition { durable_elsewhere: 110, ..LAGGING }.purge_limit(SIZE_MAX), 100);
        assert_eq!(LogPosition { is_disk_full: true, ..LAGGING }.purge_limit(SIZE_MAX), 100);
        assert_eq!(LogPosition { size: 1001, durable: 15, ..LAGGING }.purge_limit(SIZE_MAX), 15);
    }
}
