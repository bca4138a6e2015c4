//! Delivers a store's events to its observers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::broadcast::{Receiver, Sender};

use super::bytes::ShownFiles;
use super::new_tables::{self, ListedTable};
use crate::{Event, Listener, Trace};

/// How many events an observer may lag behind.
const BEHIND_MAX: usize = 4096;

/// The maximum number of writes that are shown individually between two ticks (periodic status
/// updates). Beyond this limit, ticks report only the number of writes.
pub(super) const WRITES_SHOWN: u32 = 16;

/// How many recent fsync durations are kept.
const SYNCS_KEPT: usize = 512;

/// How many finished jobs are kept.
const JOBS_KEPT: usize = 16;

/// How long the record for the slowest read is kept, in milliseconds.
const SLOWEST_KEPT_MS: u64 = 60_000;

/// An event for observers.
#[derive(Clone, Debug)]
pub(crate) enum FeedItem {
    /// An event from the store. The end of a job comes with the job's small SSTables.
    Store(Event, Vec<ListedTable>),
    /// The slowest read of the last minute: its stored key, and its steps.
    Read(Vec<u8>, Trace),
}

/// Listens to a store, and passes its events on to observers.
#[derive(Debug)]
pub struct EventFeed {
    watchers: Sender<Arc<FeedItem>>,
    /// How many writes may still be shown individually before the next tick (periodic status
    /// update).
    writes_left: AtomicU32,
    /// The number of writes that were not shown individually.
    skipped_writes: AtomicU64,
    /// The duration of the slowest recent read, in nanoseconds.
    slowest_ns: AtomicU64,
    /// When the slowest recent read was recorded, as a timestamp in milliseconds.
    slowest_ms: AtomicU64,
    recent: Mutex<Recent>,
    /// The store's files. The first observer supplies them.
    files: Mutex<Option<ShownFiles>>,
}

#[derive(Debug, Default)]
struct Recent {
    running: BTreeMap<u64, Event>,
    ended: VecDeque<Event>,
    syncs_us: VecDeque<u64>,
}

impl Default for EventFeed {
    fn default() -> EventFeed {
        EventFeed {
            watchers: Sender::new(BEHIND_MAX),
            writes_left: AtomicU32::new(0),
            skipped_writes: AtomicU64::new(0),
            slowest_ns: AtomicU64::new(0),
            slowest_ms: AtomicU64::new(0),
            recent: Mutex::default(),
            files: Mutex::default(),
        }
    }
}

impl EventFeed {
    /// Whether there are observers.
    #[inline]
    pub(crate) fn is_watched(&self) -> bool {
        self.watchers.receiver_count() > 0
    }

    /// Returns whether a read of `ns` nanoseconds is the slowest of the last minute, and records it
    /// if so.
    pub(crate) fn is_slowest(&self, ns: u64, now_ms: u64) -> bool {
        let is_old = self.slowest_ms.load(Ordering::Relaxed) + SLOWEST_KEPT_MS < now_ms;
        let is_slowest = is_old || ns > self.slowest_ns.load(Ordering::Relaxed);
        if is_slowest {
            self.slowest_ns.store(ns, Ordering::Relaxed);
            self.slowest_ms.store(now_ms, Ordering::Relaxed);
        }
        is_slowest
    }

    /// Reports a read that had to wait for the disk.
    pub(crate) fn read(&self, key: &[u8], trace: Trace) {
        self.broadcast(FeedItem::Read(key.to_vec(), trace));
    }

    /// Subscribes to all events from here on.
    pub(crate) fn watch(&self) -> Receiver<Arc<FeedItem>> {
        self.watchers.subscribe()
    }

    /// Sets where the entries of new SSTables are read from.
    pub(super) fn set_files(&self, files: ShownFiles) {
        *self.files.lock() = Some(files);
    }

    /// Sets how many writes are shown individually until the next tick (periodic status update).
    /// `writes` is the number of writes since the previous tick. If that number is too high, no
    /// writes are shown.
    pub(super) fn ticked(&self, writes: u64) {
        let writes_to_show = if writes > u64::from(WRITES_SHOWN) { 0 } else { WRITES_SHOWN };
        self.writes_left.store(writes_to_show, Ordering::Relaxed);
    }

    /// Returns the number of writes that were not shown individually.
    pub(super) fn skipped_writes(&self) -> u64 {
        self.skipped_writes.load(Ordering::Relaxed)
    }

    /// Returns the running jobs, and the finished jobs with the latest first.
    pub(super) fn jobs(&self) -> (Vec<Event>, Vec<Event>) {
        let recent = self.recent.lock();
        (recent.running.values().cloned().collect(), recent.ended.iter().cloned().collect())
    }

    /// Returns the median and the 99th percentile of the recent fsync durations, in milliseconds.
    pub(super) fn sync_ms(&self) -> Option<(f64, f64)> {
        let mut times: Vec<u64> = self.recent.lock().syncs_us.iter().copied().collect();
        times.sort_unstable();
        let at = |share: usize| times.get(times.len() * share / 100).map(|us| *us as f64 / 1000.0);
        at(50).zip(at(99))
    }

    fn broadcast(&self, item: FeedItem) {
        // Sending fails only if there are no observers, so the error is ignored.
        let _ = self.watchers.send(Arc::new(item));
    }
}

impl Listener for EventFeed {
    fn event(&self, event: &Event) {
        match event {
            Event::FlushBegun { job, .. } | Event::CompactionBegun { job, .. } => {
                self.recent.lock().running.insert(*job, event.clone());
            }
            Event::FlushEnded { job, .. } | Event::CompactionEnded { job, .. } => {
                let mut recent = self.recent.lock();
                recent.running.remove(job);
                recent.ended.push_front(event.clone());
                recent.ended.truncate(JOBS_KEPT);
            }
            // The event does not identify the failed job, so clear the whole list of running jobs.
            // Any other job is listed again, as finished, when it ends.
            Event::JobFailed { .. } => self.recent.lock().running.clear(),
            _ => {}
        }

        if !self.is_watched() {
            return;
        }
        if let Event::Synced { us, .. } = event {
            let mut recent = self.recent.lock();
            recent.syncs_us.push_front(*us);
            recent.syncs_us.truncate(SYNCS_KEPT);
            if self.writes_left.load(Ordering::Relaxed) == 0 {
                return;
            }
        }

        let mut tables = Vec::new();
        if matches!(
            event,
            Event::FlushSplit { .. } | Event::FlushEnded { .. } | Event::CompactionEnded { .. }
        ) && let Some(files) = &*self.files.lock()
        {
            tables = new_tables::list(files, event);
        }
        self.broadcast(FeedItem::Store(event.clone(), tables));
    }

    fn wants_writes(&self) -> bool {
        if !self.is_watched() {
            return false;
        }
        let one_less = |left: u32| left.checked_sub(1);
        let is_shown =
            self.writes_left.try_update(Ordering::Relaxed, Ordering::Relaxed, one_less).is_ok();
        if !is_shown {
            self.skipped_writes.fetch_add(1, Ordering::Relaxed);
        }
        is_shown
    }
}
