//! [`Db`], the public handle. It is implemented on top of a `StoreReader` and a `StoreWriter`.

pub(super) mod changes;
pub(super) mod checkpoint;
mod increment;
mod keyspaces;
#[cfg(any(all(feature = "server", unix), feature = "browser"))]
mod memtable_summary;
#[cfg(feature = "lab")]
pub(super) mod planned_read;
pub(super) mod readable;
#[cfg(all(feature = "server", unix))]
mod server_hooks;
mod settings;
mod stats;
mod writes;

use std::ops::ControlFlow;
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::open::load::LoadedStore;
use super::open::{self, read_only};
use super::options::Options;
use super::read::cursor::Cursor;
use super::read::get::PinnedValue;
use super::read::iter::Iter;
use super::read::reader::StoreReader;
use super::read::snapshot::Snapshot;
use super::read::trace::Trace;
use super::read::value::Value;
use super::stats::Recovery;
use super::write::request::is_in_callback;
use super::write::writer::StoreWriter;
use crate::error::{self, Result};
use crate::format::attributes::Attributes;
use crate::format::keyspace::{Key, KeyBounds};
use crate::format::origin::Origin;
use crate::table::NoObserver;
use crate::vfs::sim::SimVfs;

/// An open store. Clones are cheap, refer to the same store, and can be used from any thread or
/// task.
///
/// Dropping the last clone closes the store without a sync: durable writes stay durable, and
/// buffered writes stay buffered. [`Db::close`] syncs and reports errors.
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

impl Options {
    /// Opens the store in `dir` for reading and writing, and recovers it if the last writer did not
    /// close it.
    ///
    /// # Errors
    /// [`crate::Error::Locked`] while another handle has it open for writing,
    /// [`crate::Error::NoStore`] if there is no store and none may be created,
    /// [`crate::Error::Corruption`] if a file is corrupt in a way that no crash explains. In all
    /// these cases nothing has been changed.
    pub fn open(self, dir: impl AsRef<Path>) -> Result<Db> {
        let writer = open::open(dir.as_ref(), self)?;
        let reader = Arc::clone(&writer.reader);
        Ok(Db::new(Some(writer), reader))
    }

    /// Creates an empty store in memory with these options; see [`Db::in_memory`].
    ///
    /// # Errors
    /// As [`Options::open`].
    pub fn open_in_memory(self) -> Result<Db> {
        self.vfs(Arc::new(SimVfs::volatile())).create(true).open("memory")
    }

    /// Opens the store in `dir` read-only: takes no lock, writes nothing, works alongside a writer,
    /// and sees the store as of now.
    ///
    /// # Errors
    /// As [`Options::open`], and [`crate::Error::Moved`] if a writer keeps removing files faster
    /// than they can be opened.
    pub fn open_read_only(self, dir: impl AsRef<Path>) -> Result<Db> {
        let (reader, _) = read_only::open_read_only(dir.as_ref(), &self, None)?;
        Ok(Db::new(None, reader))
    }
}

impl Db {
    fn new(writer: Option<Arc<StoreWriter>>, reader: Arc<StoreReader>) -> Db {
        let clones = DbClones {
            writer: writer.clone(),
            last_loaded: Mutex::default(),
            closed: Mutex::default(),
        };
        Db { writer, reader, clones: Arc::new(clones) }
    }

    /// Opens the store in `dir` for reading and writing, creating it if the directory is missing or
    /// empty. To change settings, use [`Options`].
    ///
    /// # Errors
    /// As [`Options::open`].
    pub fn open(dir: impl AsRef<Path>) -> Result<Db> {
        Options::new().open(dir)
    }

    /// Creates an empty store that exists only in memory, for example for a test. It runs the same
    /// engine on a simulated disk, and its data is gone when the last handle is dropped. The paths
    /// of checkpoints and ingested files refer to that simulated disk too.
    ///
    /// # Errors
    /// As [`Options::open`].
    #[doc(alias("temporary", "InMemoryBackend", "mem_env"))]
    pub fn in_memory() -> Result<Db> {
        Options::new().open_in_memory()
    }

    /// The identity that ties keyspace handles to this store.
    pub(crate) fn origin(&self) -> Origin {
        self.reader.origin
    }

    /// Opens the store in `dir` read-only: takes no lock, writes nothing, and works alongside a
    /// writer. The handle shows the store as of now until [`Db::refresh`].
    ///
    /// # Errors
    /// As [`Options::open_read_only`].
    pub fn open_read_only(dir: impl AsRef<Path>) -> Result<Db> {
        Options::new().open_read_only(dir)
    }

    /// Moves a read-only handle to the current state of the store. Its existing snapshots and
    /// iterators do not move. Does nothing on a writing handle, which always shows the latest
    /// state. A refresh is very cheap if nothing has changed.
    ///
    /// # Errors
    /// As [`Db::open_read_only`]; the handle then keeps its old state.
    pub fn refresh(&self) -> Result<()> {
        if self.writer.is_some() {
            return Ok(());
        }
        self.reader.refresh(&mut self.clones.last_loaded.lock())
    }

    /// Returns the value of `key`, or `None` if the key is absent. The value is pinned, not copied.
    ///
    /// # Errors
    /// [`crate::Error::Corruption`] or [`crate::Error::Io`] when an SSTable that may hold the key
    /// cannot be read: `None` always means that the key is absent.
    /// [`crate::Error::InvalidArgument`] for a key of more than 65,535 bytes.
    pub fn get(&self, key: impl Key) -> Result<Option<Value>> {
        let key = self.reader.stored_for_direct_read(&key)?;
        Ok(self.reader.get(&key, None, &mut NoObserver)?.map(PinnedValue::into_value))
    }

    /// Passes the value of `key` to `read` and returns the result, or `None` if the key is absent. The
    /// value is only borrowed: cheaper than [`Db::get`] for a value that is copied or looked at once.
    ///
    /// # Errors
    /// As [`Db::get`].
    pub fn get_with<R>(&self, key: impl Key, read: impl FnOnce(&[u8]) -> R) -> Result<Option<R>> {
        let key = self.reader.stored_for_direct_read(&key)?;
        Ok(self.reader.get(&key, None, &mut NoObserver)?.map(|found| read(found.bytes())))
    }

    /// Like [`Db::get`], with a trace: every memtable and SSTable that was searched or skipped, and
    /// why. If the read fails, the trace ends where it failed.
    ///
    /// # Errors
    /// As [`Db::get`].
    pub fn get_traced(&self, key: impl Key) -> (Trace, Result<Option<Value>>) {
        let (trace, found) = match self.reader.stored_for_direct_read(&key) {
            Ok(key) => self.reader.get_traced(&key, /* is_exact */ true, |_| true),
            Err(error) => (None, Err(error)),
        };
        (trace.unwrap_or_default(), found)
    }

    /// Returns the values of `keys`, in the same order, all from one snapshot.
    ///
    /// Keys that need a disk read are read concurrently.
    ///
    /// # Errors
    /// As [`Db::get`].
    pub fn multi_get<K: Key>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Value>>> {
        // The keys can be iterated only once, so their origins are collected as they are read.
        let mut origin = Origin::ANY;
        let keys = keys.into_iter().inspect(|key| origin = origin.and(key.origin()));
        let values = self.snapshot().multi_get(keys)?;
        self.reader.check_origin(self.reader.direct_origin(origin))?;
        Ok(values)
    }

    /// Like [`Db::get`], but never reads from disk.
    ///
    /// # Errors
    /// [`crate::Error::NotInMemory`] if a disk read is needed; otherwise as [`Db::get`].
    pub fn get_in_memory(&self, key: impl Key) -> Result<Option<Value>> {
        let (found, _missing) = crate::table::from_memory(|| self.get(key));
        found
    }

    /// Takes a snapshot: the store as of now.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        Snapshot::new(&self.reader)
    }

    /// Every pair of the default keyspace in key order, as of now.
    #[must_use]
    pub fn iter(&self) -> Iter {
        Iter::new(&self.reader, KeyBounds::all())
    }

    /// The pairs with a key in `range`, as of now.
    #[must_use]
    pub fn range<K: Key, R: RangeBounds<K>>(&self, range: R) -> Iter {
        Iter::new(&self.reader, KeyBounds::range(range))
    }

    /// The pairs whose key begins with `prefix`, as of now.
    #[must_use]
    pub fn prefix(&self, prefix: impl Key) -> Iter {
        Iter::new(&self.reader, KeyBounds::prefix(prefix))
    }

    /// Every pair of the store as of now, in all keyspaces including the system keyspace, with
    /// stored keys ([`StoredKey::from_stored`](crate::StoredKey::from_stored)). Meant for comparing
    /// or copying stores.
    #[must_use]
    pub fn everything(&self) -> Iter {
        Iter::new(&self.reader, KeyBounds::everything())
    }

    /// A cursor over every pair of the default keyspace, as of now, not yet positioned. The cheapest way to
    /// read many pairs.
    #[must_use]
    pub fn cursor(&self) -> Cursor {
        Cursor::new(&self.reader, KeyBounds::all())
    }

    /// A cursor over the pairs with a key in `range`, as of now.
    #[must_use]
    pub fn cursor_within<K: Key, R: RangeBounds<K>>(&self, range: R) -> Cursor {
        Cursor::new(&self.reader, KeyBounds::range(range))
    }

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
    /// db.put_with("lease", "ada", db.expiring_in(minute))?;
    /// assert_eq!(db.get("lease")?.as_deref(), Some(&b"ada"[..]));
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn expiring_in(&self, lifetime: Duration) -> Attributes {
        Attributes::expiring_after(self.now_ms(), lifetime.as_millis())
    }

    /// What recovery found when the store was opened.
    #[must_use]
    pub fn recovery(&self) -> &Recovery {
        &self.reader.recovery
    }

    /// Closes the store: flushes if the next open would have much to replay, syncs buffered writes,
    /// and marks the WAL as closed. The store stays locked until all its clones, iterators, cursors
    /// and snapshots are dropped.
    ///
    /// A handle that has flushed also runs the merge that is due, and more merges while the store has
    /// over eight sorted runs. It then reclaims space if the store has too much garbage. To skip that
    /// work, call [`Db::stop_compactions`] first.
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
                writer.compactions.close();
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
