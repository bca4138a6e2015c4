//! [`Db`], the public handle. It is implemented on top of a `StoreReader` and a `StoreWriter`.

// The API page of `Db` shows the methods in the order of these modules, so the everyday ones are first.
mod opening;
mod reads;
mod writes;

pub(super) mod changes;
pub(super) mod checkpoint;
#[cfg(feature = "cli")]
pub(super) mod history;
mod increment;
#[cfg(all(feature = "server", unix))]
mod key_count;
pub(super) mod keyspaces;
#[cfg(any(all(feature = "server", unix), feature = "browser"))]
mod memtable_summary;
#[cfg(feature = "lab")]
pub(super) mod planned_read;
pub(super) mod readable;
#[cfg(all(feature = "server", unix))]
mod server_hooks;
mod settings;
mod space_estimate;
mod stats;

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::open::load::LoadedStore;
use super::read::reader::StoreReader;
use super::write::request::is_in_callback;
use super::write::writer::StoreWriter;
use crate::error::{self, Result};
use crate::format::attributes::Attributes;

/// An open store. Clones are cheap, refer to the same store, and can be used from any thread or
/// task.
///
/// [`Db::open`] opens the store, and [`Db::open_keyspace`] returns a
/// [handle](crate::KeyspaceHandle) with all reads and writes of one keyspace. The `Db` itself has
/// the operations that span keyspaces, such as snapshots, batches and transactions.
///
/// ```
/// # fn main() -> beachdb::Result<()> {
/// # let home = tempfile::tempdir().unwrap();
/// # let dir = home.path().join("shop");
/// let db = beachdb::Db::open(dir)?;
/// let orders = db.open_keyspace("orders")?;
/// orders.put("order:1", "paid")?;
/// assert!(orders.contains_key("order:1")?);
/// db.close()
/// # }
/// ```
///
/// Dropping the last clone closes the store without a sync: durable writes stay durable, and
/// buffered writes stay buffered. It waits for merges only if the store has too many sorted runs.
/// [`Db::close`] syncs, reports errors, and leaves less work to the next open.
#[derive(Clone)]
#[doc(alias("Database", "store"))]
pub struct Db {
    /// Present only on writing handles.
    pub(super) writer: Option<Arc<StoreWriter>>,
    pub(super) reader: Arc<StoreReader>,
    /// Declared last, so that the fields above are already dropped when `DbClones::drop` counts the
    /// references to the reader.
    clones: Arc<DbClones>,
}

/// The state that all clones of a handle share. Dropping it closes the store.
struct DbClones {
    writer: Option<Arc<StoreWriter>>,
    /// The state that a read-only handle last loaded, from which the next refresh continues. Locked
    /// during a refresh.
    last_loaded: Mutex<Option<LoadedStore>>,
    /// The result of `close`. Locked while the store is being closed.
    closed: Mutex<Option<Result<()>>>,
}

/// # Time and TTLs
impl Db {
    /// The store's time in milliseconds since 1970. A value has expired if its expiry time is at or
    /// before this time.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.reader.now_ms()
    }

    /// How many milliseconds [`Db::now_ms`] is ahead of the system clock. This is 0 unless the
    /// system clock was set back.
    #[must_use]
    pub fn ahead_ms(&self) -> u64 {
        self.reader.ahead_ms()
    }

    /// Returns the attributes for a value with a TTL of `lifetime`, counted from [`Db::now_ms`].
    ///
    /// ```
    /// # fn main() -> beachdb::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let db = beachdb::Db::open(dir.path())?;
    /// let minute = std::time::Duration::from_secs(60);
    /// let leases = db.open_keyspace("leases")?;
    /// leases.put_with("pier", "ada", db.expiring_in(minute))?;
    /// assert_eq!(leases.get("pier")?.as_deref(), Some(&b"ada"[..]));
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn expiring_in(&self, lifetime: Duration) -> Attributes {
        Attributes::expiring_after(self.now_ms(), lifetime.as_millis())
    }
}

/// # Closing
impl Db {
    /// Closes the store: flushes if the next open would have much to replay, syncs buffered writes,
    /// and marks the WAL as closed. The store stays locked until all its clones, keyspace handles,
    /// iterators, cursors and snapshots are dropped.
    ///
    /// If the store has flushed since it was opened, this also runs the merge that is due, and more
    /// merges while there are over eight sorted runs. It then reclaims space if the store has too much
    /// garbage. To skip that work, call [`Db::stop_compactions`] first.
    ///
    /// This closes the store for all clones. Writes that are already queued are committed first.
    /// Later writes fail with [`crate::Error::Closed`] and change nothing. Reads keep working, and
    /// see the store as it was when it was closed. Calling `close` on another clone returns the
    /// same result as this call. Clones of a read-only handle are not affected.
    ///
    /// # Errors
    /// As [`Db::write`]. The store is closed even then, and the next open recovers it.
    pub fn close(self) -> Result<()> {
        self.close_with_progress(&|_| ControlFlow::Continue(()))
    }

    /// Replaces [`crate::Error::Poisoned`] with the failure that has poisoned this handle.
    #[cfg(feature = "lab")]
    pub(crate) fn cause_of(&self, error: crate::Error) -> crate::Error {
        match (&error, &self.writer) {
            (crate::Error::Poisoned(_), Some(writer)) => writer.poison.reason().unwrap_or(error),
            _ => error,
        }
    }

    /// Like [`Db::close`], but a poisoned handle returns the failure that has poisoned it.
    #[cfg(feature = "lab")]
    pub(crate) fn close_with_cause(self) -> Result<()> {
        self.clone().close().map_err(|error| self.cause_of(error))
    }

    /// Whether every write of this handle has been fsynced.
    #[cfg(feature = "cli")]
    pub(crate) fn is_durable(&self) -> bool {
        self.writer.as_ref().is_none_or(|writer| !writer.write_state.lock().wal.is_dirty())
    }

    /// Like [`Db::close`]. While it waits for compactions, it calls `report` with the bytes that they
    /// have read. A `Break` cancels them.
    pub(crate) fn close_with_progress(
        &self,
        report: &dyn Fn(u64) -> ControlFlow<()>,
    ) -> Result<()> {
        let Some(writer) = &self.writer else { return Ok(()) };
        writer.reader.check_may_wait()?;
        if Arc::strong_count(&self.clones) > 1 {
            error::register_holder(Arc::<DbClones>::downgrade(&self.clones));
        }

        // Do not block in a callback: another thread that is already closing the store may be
        // waiting for that callback.
        let closed = &self.clones.closed;
        let mut result = if is_in_callback() {
            closed.try_lock().ok_or(error::Error::Closed)?
        } else {
            closed.lock()
        };

        let compacted = || writer.reader.counters.compacted_bytes_in.get();
        let before = compacted();
        let on_poll = || {
            if report(compacted() - before + writer.compactions.progress()).is_break() {
                writer.compactions.cancel();
            }
        };
        // Only the first call closes the store. Later calls return its result.
        result.get_or_insert_with(|| writer.close(&on_poll)).clone()
    }
}

impl error::LockHolder for DbClones {
    fn describe(self: Arc<Self>, lock: &Path) -> Option<String> {
        let reader = Arc::clone(&self.writer.as_ref()?.reader);
        reader.describe(lock).map(|_| "a clone of its Db".to_owned())
    }
}

impl Drop for DbClones {
    fn drop(&mut self) {
        let Some(writer) = &self.writer else { return };
        if writer.reader.is_in_forked_child() {
            // Everything here belongs to the parent: close nothing, and wait for no thread, since
            // threads do not survive a fork.
            std::mem::forget(Arc::clone(writer));
            return;
        }

        writer.compact_before_drop();
        writer.close_without_sync();
        // A snapshot or iterator may still hold the reader, which keeps the store locked. If so,
        // register the reader, so that the error of a later open can say what holds the lock. One
        // of the references is the writer's.
        if Arc::strong_count(&writer.reader) > 1 {
            error::register_holder(Arc::<StoreReader>::downgrade(&writer.reader));
        }
    }
}

impl std::fmt::Debug for Db {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Db").field("dir", &self.reader.files.dir).finish_non_exhaustive()
    }
}
