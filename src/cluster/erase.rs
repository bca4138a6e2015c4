//! Erases the history in a member's Raft log, whose entries have every key and value that was written.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::members::{error_text, index, matched_index};
use super::shared::NodeShared;

/// How long Raft may take to purge the entries.
const PURGE_MAX: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl NodeShared {
    /// Fails while a snapshot is in transit, because it keeps an earlier state of the store.
    pub(super) fn check_no_snapshot(&self) -> Result<(), String> {
        if self.incoming_dir.exists() || !self.log_pins.lock().is_empty() {
            return Err("this member is sending or receiving a snapshot".to_owned());
        }
        Ok(())
    }

    /// Removes all applied entries from the files of the Raft log. A member that lacks them then needs
    /// a snapshot.
    pub(super) async fn erase_log(self: &Arc<Self>) -> Result<(), String> {
        let timing = self.transport.timing;
        let last = self.log.applied().load(Ordering::Acquire);

        // A follower that is only a moment behind should not need a snapshot.
        let _ = timeout(timing.outage(), self.wait_for_followers(last)).await;

        let late = |_| "the Raft log could not be purged in time".to_owned();
        timeout(timing.scaled(PURGE_MAX), self.purge_through(last)).await.map_err(late)??;

        let log = self.log.clone();
        spawn_blocking(move || log.erase_history()).await.map_err(error_text)?.map_err(error_text)
    }

    /// Waits until all followers have an entry, if this member leads.
    async fn wait_for_followers(&self, entry: u64) {
        while let Some(metrics) = self.metrics().filter(|it| it.state.is_leader()) {
            let mut others = metrics.membership_config.nodes().filter(|(it, _)| **it != metrics.id);
            if others.all(|(node, _)| matched_index(&metrics, *node) >= Some(entry)) {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn purge_through(&self, last: u64) -> Result<(), String> {
        let raft = self.raft().map_err(error_text)?;
        while self.log.has_entries_through(last).map_err(error_text)? {
            // Raft purges only the entries of a snapshot, and taking a snapshot syncs the store.
            if self.metrics().is_some_and(|it| index(it.snapshot.as_ref()) < last) {
                raft.trigger().snapshot().await.map_err(error_text)?;
            }
            raft.trigger().purge_log(last).await.map_err(error_text)?;
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
