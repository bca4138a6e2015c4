//! Opens a store: creates it, resumes it after a clean close, or recovers it after a crash.
//!
//! Invariants:
//! - Nothing is written before the lock is held and the directory is known to be a BeachDB store or
//!   free for one.
//! - An ordinary reopening after a clean close writes only the pid in LOCK.
//! - After a crash, everything replayed is made durable (`recover`), and the ends of the WALs are
//!   recorded in the manifest, before the store can be used. Nothing is appended after a torn tail.
//! - Nothing is appended to a WAL or manifest that has another hard link, as after `cp -al`. The
//!   write would also change the other copy of the store.
//! - Orphan files are removed only after all of that has succeeded.

pub(super) mod load;
mod orphans;
mod ownership;
pub(super) mod read_only;
mod recover;
mod validate;

use std::io::ErrorKind;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::ArcSwap;
use parking_lot::{Condvar, Mutex};

use super::counters::HandleCounters;
use super::events::Event;
use super::memtable::Memtable;
use super::options::Options;
use super::read::clock::StoreClock;
use super::read::reader::StoreReader;
use super::read::snapshot::SnapshotList;
use super::settings::Settings;
use super::stats::Recovery;
use super::tree::files::{FileManager, WriteFailure, or_current_dir};
use super::tree::retained_wals;
use super::tree::superversion::SuperVersion;
use super::tree::table_cache::TableCache;
use super::tree::version::Version;
use super::write::close::LIVE_WALS_MAX;
use super::write::full_disk::release_reserve;
use super::write::manifest::Manifest;
use super::write::wal::{ResumeState, Wal};
use super::write::writer::{StoreWriter, WriteState};
use crate::error::{Error, Result};
use crate::format::edit::{Edit, Reason, StoreInfo};
use crate::format::keyspace::STORE_ORDER;
use crate::format::origin::Origin;
use crate::format::state::State;
use crate::format::{BottomCompression, filename};
use crate::record;
use crate::runtime::{Priority, Step, Worker};
use crate::types::{SeqNo, StoreId};
use crate::vfs::{Access, Fill, Lock, Vfs};
use load::{LoadedStore, MissingCurrent};
use orphans::{remove_earlier_attempts, remove_orphans};

/// After a change of compression, background compactions wait this many microseconds. A manual
/// compaction often follows, and would rewrite the recompressed SSTables a second time.
const RECOMPRESSION_DELAY_US: u64 = 1_000_000;

/// How many times a writer tries to lock a directory that other processes are creating and removing
/// concurrently.
const LOCK_ATTEMPTS_MAX: usize = 10;

/// Opens for reading and writing.
pub(super) fn open(dir: &Path, options: Options) -> Result<Arc<StoreWriter>> {
    let dir = or_current_dir(dir);
    let lacks_space =
        |opened: &Result<_>| opened.as_ref().is_err_and(retained_wals::is_retryable_with_space);
    let mut opened = open_once(dir, options.clone());
    if lacks_space(&opened) && retained_wals::remove_all(&*options.vfs, dir) {
        opened = open_once(dir, options.clone());
    }
    if lacks_space(&opened) && release_reserve(&*options.vfs, dir) {
        opened = open_once(dir, options);
    }
    opened
}

/// Opens or creates a store. The numbered steps are those of "Recovery" in
/// docs/internals/architecture.md.
fn open_once(dir: &Path, options: Options) -> Result<Arc<StoreWriter>> {
    // Step 1: lock the directory, and read CURRENT.
    let (vfs, lock) = lock_dir(dir, &options)?;
    #[cfg(all(feature = "server", unix))]
    let (vfs, disk_calls) = crate::vfs::progress::count_calls(vfs);

    // CURRENT can be relied on only while the lock is held.
    let writer = match record::read_current(&*vfs, dir)? {
        Some(number) => {
            ownership::check_member(&*vfs, dir, &options)?;

            // Steps 2 and 3: apply the manifest's edits, and replay the live WALs.
            let loaded = load::load(&*vfs, dir, number, Access::ReadWrite, None)?;
            let saved = loaded.settings(&*vfs, dir)?;

            // Steps 4 and 5: make the replayed writes durable, and remove the orphan files.
            let writer = resume(&vfs, dir, options.with_saved(saved), loaded, lock)?;
            if saved.bottom_compression.is_some() {
                // The manifest records the compression now.
                Settings { bottom_compression: None, ..saved }.write(&*vfs, dir)?;
            }
            writer
        }
        None => {
            check_free(&*vfs, dir)?;
            create(&vfs, dir, options, lock)?
        }
    };

    #[cfg(all(feature = "server", unix))]
    let writer = writer.with_disk_calls(disk_calls);
    let writer = Arc::new(writer);
    start_workers(&writer);
    writer.reader.report(&opened_event(&writer.reader.recovery));
    writer.free_space_at_open();
    writer.flush_if_replayed_too_much();
    Ok(writer)
}

pub(super) fn no_store(dir: &Path, detail: &str) -> Error {
    Error::NoStore { path: dir.to_owned(), detail: detail.to_owned() }
}

/// Creates the directory if necessary, and locks it. Returns the file system that holds it open,
/// and the lock.
///
/// Until the lock is held, another process can create a store in the directory, or remove one
/// together with the directory. A missing file or a half-made store is therefore an error only if
/// every attempt finds it.
fn lock_dir(dir: &Path, options: &Options) -> Result<(Arc<dyn Vfs>, Box<dyn Lock>)> {
    for _ in 1..LOCK_ATTEMPTS_MAX {
        match try_lock_dir(dir, options) {
            Err(error) if may_be_transient(&error) => {}
            result => return result,
        }
    }
    try_lock_dir(dir, options)
}

fn try_lock_dir(dir: &Path, options: &Options) -> Result<(Arc<dyn Vfs>, Box<dyn Lock>)> {
    prepare_dir(dir, options)?;
    let vfs = options.vfs.hold_dir(dir)?;
    let vfs = vfs.with_permissions_of(&dir.join(filename::CURRENT)).unwrap_or(vfs);

    let pid = format!("{}\n", crate::runtime::process_id());
    let lock = vfs.lock(&dir.join(filename::LOCK), pid.as_bytes())?;
    Ok((vfs, lock))
}

/// Whether another process may have caused this error by creating or removing the store.
fn may_be_transient(error: &Error) -> bool {
    matches!(error, Error::Corruption(_))
        || matches!(error.io_kind(), Some(ErrorKind::NotFound | ErrorKind::AlreadyExists))
}

/// Makes sure that the directory holds a store or may hold one; creates it if allowed.
fn prepare_dir(dir: &Path, options: &Options) -> Result<()> {
    let vfs = &*options.vfs;
    let create = options.create;
    if !vfs.exists(dir)? {
        if !create {
            return Err(no_store(dir, "no such directory"));
        }
        return create_dir(vfs, dir);
    }
    if record::read_current(vfs, dir)?.is_some() {
        return ownership::check_parent(dir, options);
    }
    match check_creatable(vfs, dir, create) {
        // Another process was creating the store, which looked corrupt until CURRENT was written.
        Err(_) if record::read_current(vfs, dir)?.is_some() => Ok(()),
        checked => checked,
    }
}

fn check_creatable(vfs: &dyn Vfs, dir: &Path, create: bool) -> Result<()> {
    if create {
        return check_free(vfs, dir);
    }
    Err(no_current(vfs, dir))
}

/// Returns the error for a directory without CURRENT, in which no store may be created.
fn no_current(vfs: &dyn Vfs, dir: &Path) -> Error {
    match load::classify_missing_current(vfs, dir) {
        Ok(MissingCurrent::Unfinished) => no_store(dir, load::UNFINISHED_COPY),
        Ok(_) => no_store(dir, "it has no CURRENT"),
        Err(error) => error,
    }
}

/// Creates the directory and missing parents, and makes their names durable.
pub(crate) fn create_dir(vfs: &dyn Vfs, dir: &Path) -> Result<()> {
    let mut missing_dirs = Vec::new();
    for ancestor in dir.ancestors() {
        if ancestor.as_os_str().is_empty() || vfs.exists(ancestor)? {
            break;
        }
        missing_dirs.push(ancestor);
    }
    vfs.create_dir_all(dir)?;

    // Sync the parent of each new directory, so that the store's path survives a crash (Rule 9 in
    // docs/internals/durability.md).
    for path in missing_dirs {
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        vfs.sync_dir(parent.unwrap_or(Path::new(".")))?;
    }
    Ok(())
}

fn check_free(vfs: &dyn Vfs, dir: &Path) -> Result<()> {
    match load::classify_missing_current(vfs, dir)? {
        MissingCurrent::Free => Ok(()),
        MissingCurrent::Unfinished => Err(no_store(dir, load::UNFINISHED_COPY)),
        MissingCurrent::Taken(name) => {
            Err(no_store(dir, &format!("it holds other files ({name}) and no CURRENT")))
        }
    }
}

/// Creates an empty store in a locked directory.
fn create(
    vfs: &Arc<dyn Vfs>,
    dir: &Path,
    options: Options,
    lock: Box<dyn Lock>,
) -> Result<StoreWriter> {
    let store = StoreId(options.runtime.random_u64());
    let names = vfs.list(dir)?;
    // Start the file numbers above those of any partly created store.
    let next = filename::number_above(&names);
    let files = Arc::new(FileManager::new(&options, vfs, dir, store, next));
    let counters = Arc::new(HandleCounters::default());
    remove_earlier_attempts(&files, names)?;

    // Fill the first WAL with zeros. That pays off if it is synced often, and costs little if it
    // stays small.
    let (meta, wal_file) = files.create_wal(Fill::Zeros, 0, 0)?;
    let first = Edit {
        reason: Reason::Create,
        store: Some(StoreInfo {
            id: store,
            comparator: STORE_ORDER.to_owned(),
            format_version: options
                .settings
                .bottom_compression
                .unwrap_or_default()
                .format_version(),
        }),
        last_seqno: Some(SeqNo::ZERO),
        logs_added: vec![meta],
        ..Edit::default()
    };
    let manifest =
        Manifest::create(&files, first, options.manifest_size).map_err(WriteFailure::into_error)?;
    let mut wal = Wal::fresh(&files, &counters, meta, wal_file);
    wal.mark()?;

    let (memtable, memtable_writer) = Memtable::new();
    let write_state = WriteState {
        memtable_wals: vec![wal.number()],
        wal,
        memtable: memtable_writer,
        last_seqno: SeqNo::ZERO,
        spare: None,
    };
    let contents = StoreContents {
        state: manifest.state(),
        memtable,
        has_plain_keys: false,
        recovery: Recovery::created(),
    };
    let access = WriteAccess { lock, is_wal_dirty: write_state.wal.is_dirty() };
    let reader = new_reader(options, files, counters, contents, Some(access))?;
    Ok(StoreWriter::new(reader, manifest, write_state))
}

/// Continues writing to a loaded store, after recovery if that is needed.
fn resume(
    vfs: &Arc<dyn Vfs>,
    dir: &Path,
    options: Options,
    loaded: LoadedStore,
    lock: Box<dyn Lock>,
) -> Result<StoreWriter> {
    if loaded.has_plain_keys() {
        return Err(Error::Outdated { path: dir.to_owned() });
    }
    let next = loaded.next_number();
    let files = Arc::new(FileManager::new(&options, vfs, dir, loaded.store.id, next));
    let counters = Arc::new(HandleCounters::default());
    let clean = loaded.is_clean();
    let recovery = Recovery::of(&loaded, clean);

    // Resume the manifest, in a new format if the store is old or its compression changes.
    let mut state = loaded.state.clone();
    let remembered = BottomCompression::of(&state);
    let compression = options.settings.bottom_compression.unwrap_or(remembered);
    let changes_format = loaded.is_of_older_format() || compression != remembered;
    if changes_format && let Some(store) = &mut state.store {
        store.comparator = STORE_ORDER.to_owned();
        store.format_version = compression.format_version();
    }
    let mut manifest = Manifest::resume(
        &files,
        Arc::clone(&loaded.manifest_file),
        &loaded.manifest_header,
        state,
        loaded.manifest_end,
        options.manifest_size,
    );
    manifest.undo_hint = loaded.undo_hint.clone();

    // After a change of format, older versions of BeachDB would accept the existing manifest, but
    // cannot read the new data. A new manifest makes them refuse the store.
    let is_shared = loaded.manifest_file.has_other_links()?;
    if changes_format || is_shared {
        manifest.require_rollover();
    }

    // Append to the last WAL only after a clean close, and never after a torn tail (Rule 7 in
    // docs/internals/durability.md). A new manifest also needs a new WAL, because the close frames of the
    // last WAL name the old manifest.
    let wal = if loaded.can_continue()? && compression == remembered && !is_shared {
        resume_clean(&files, &counters, &loaded)?
    } else {
        recover::recover(&files, &counters, &mut manifest, &loaded)?
    };
    manifest.roll_over_after_failure().map_err(WriteFailure::into_error)?;
    remove_orphans(&files, &manifest, loaded.state.wals_dropped_upto, loaded.names)?;

    let state = manifest.state().clone();
    let mut write_state = WriteState {
        memtable_wals: state.logs.keys().copied().collect(),
        wal,
        memtable: loaded.memtable_writer,
        last_seqno: loaded.last_seqno,
        spare: None,
    };
    let contents =
        StoreContents { state: &state, memtable: loaded.memtable, has_plain_keys: false, recovery };
    let access = WriteAccess { lock, is_wal_dirty: write_state.wal.is_dirty() };
    let reader = new_reader(options, files, counters, contents, Some(access))?;
    write_state.memtable.allow_dead_runs(reader.superversion.load().may_have_dead_runs());
    reader.restore_undo_points(&manifest.undo_hint);

    let writer = StoreWriter::new(reader, manifest, write_state);
    if compression != remembered {
        let now_us = writer.reader.files.runtime.monotonic_us();
        writer
            .compactions
            .state
            .lock()
            .schedule
            .postpone_jobs_until(now_us + RECOMPRESSION_DELAY_US);
    }
    Ok(writer)
}

/// Continues writing in a WAL that was closed cleanly.
fn resume_clean(
    files: &Arc<FileManager>,
    counters: &Arc<HandleCounters>,
    loaded: &LoadedStore,
) -> Result<Wal> {
    let Some((live, older)) = loaded.wals.split_last() else {
        // Cannot happen: `is_clean` has checked the last WAL.
        return Err(Error::corruption(
            &files.dir,
            None,
            "the store is marked as cleanly closed, but has no WAL",
        ));
    };

    let scan = &live.facts.scan;
    // If any part of the live WAL is recorded as synced, the older WALs are fully synced too.
    let unsynced: Vec<_> = older
        .iter()
        .filter(|wal| wal.facts.recorded_end.is_none() && scan.promised == 0)
        .map(|wal| (wal.meta.number, Arc::clone(&wal.file)))
        .collect();
    let at = ResumeState {
        end: scan.valid_end,
        synced_upto: scan.promised,
        last_time_mark_ms: loaded.last_time_mark_ms,
        dirty: !unsynced.is_empty() || live.records_end > scan.promised,
        unsynced,
    };
    Ok(Wal::resume(files, counters, live.meta, Arc::clone(&live.file), at))
}

/// The contents of a store at the time when a handle opens it.
struct StoreContents<'a> {
    state: &'a State,
    /// The writes that were replayed from the WALs.
    memtable: Arc<Memtable>,
    /// See [`StoreReader::has_plain_keys`].
    has_plain_keys: bool,
    recovery: Recovery,
}

/// The extra input for the read side of a writing handle.
struct WriteAccess {
    /// The store's directory lock.
    lock: Box<dyn Lock>,
    /// Whether a replayed write may not be on stable storage.
    is_wal_dirty: bool,
}

/// Creates the read side of a handle. `access` is `None` for a read-only handle.
fn new_reader(
    options: Options,
    files: Arc<FileManager>,
    counters: Arc<HandleCounters>,
    contents: StoreContents<'_>,
    access: Option<WriteAccess>,
) -> Result<StoreReader> {
    let StoreContents { state, memtable, has_plain_keys, recovery } = contents;
    let is_read_only = access.is_none();
    let tables = Arc::new(TableCache::new(&options, &files, is_read_only));
    let version = Arc::new(Version::from_state(state, &Version::default(), &tables)?);
    let recovery = Recovery { network: files.vfs.network_name(&files.dir), ..recovery };
    let visible = Arc::new(AtomicU64::new(recovery.last_seqno.0));
    let frozen_at = is_read_only.then_some(recovery.last_seqno);
    let superversion = SuperVersion { memtable, immutables: Vec::new(), version, frozen_at };

    let clock = StoreClock::default();
    let is_dirty = access.as_ref().is_some_and(|access| access.is_wal_dirty);
    clock.load(&superversion, recovery.last_seqno, !is_dirty)?;
    tables.budget.reserve_for_memtables(&superversion, 0);

    let reader = StoreReader {
        options,
        files,
        tables,
        counters,
        recovery,
        has_plain_keys,
        lifetime: Mutex::new(state.counters),
        lock: access.map(|access| access.lock),
        superversion: ArcSwap::from_pointee(superversion),
        superversion_lock: Mutex::new(()),
        tree_changed: Condvar::new(),
        visible,
        clock,
        snapshots: SnapshotList::default(),
        undo: Mutex::default(),
        kept_free: 0.into(),
        new_keyspaces: Arc::default(),
        origin: Origin::unique(),
    };
    reader.restore_clock_offset();
    Ok(reader)
}

fn opened_event(recovery: &Recovery) -> Event {
    Event::Opened {
        clean: recovery.clean,
        logs: recovery.logs,
        replayed_bytes: recovery.replayed_bytes,
        dropped_tails: recovery.dropped.len() as u64,
        network: recovery.network,
    }
}

fn start_workers(writer: &Arc<StoreWriter>) {
    use Priority::{Normal, Patient};

    start_worker(writer, &writer.flusher, "beachdb-flush", Normal, StoreWriter::flush_step);
    let compactor = start_worker(
        writer,
        &writer.compactor,
        "beachdb-compact",
        Patient,
        StoreWriter::compaction_step,
    );
    start_worker(writer, &writer.queue.worker, "beachdb-commit", Normal, StoreWriter::commit_step);
    start_worker(
        writer,
        &writer.reader.clock.worker,
        "beachdb-clock",
        Normal,
        StoreWriter::clock_step,
    );
    // This cannot fail, because the cell is set only here.
    let _ = writer.reader.tables.collector.set(compactor);

    // Even without new writes, the store may have garbage to reclaim or SSTables to recompress. A
    // short-lived process leaves the garbage to its `close`, and saves starting a thread.
    let options = &writer.reader.options;
    let may_recompress = options.settings.bottom_compression == Some(BottomCompression::Zstd);
    let may_reclaim = !options.is_short_lived && writer.may_have_garbage();
    if may_recompress || may_reclaim {
        writer.wake_compactor();
    }
}

/// Starts a worker that calls `step`, and stores it in `slot`. The worker does not keep the store
/// open.
fn start_worker(
    writer: &Arc<StoreWriter>,
    slot: &OnceLock<Arc<dyn Worker>>,
    name: &'static str,
    priority: Priority,
    step: fn(&StoreWriter) -> Step,
) -> Weak<dyn Worker> {
    let weak = Arc::downgrade(writer);
    let step = move || match weak.upgrade() {
        Some(writer) => step(&writer),
        None => Step::Idle,
    };
    let worker =
        slot.get_or_init(|| writer.reader.files.runtime.spawn(name, priority, Box::new(step)));
    Arc::downgrade(worker)
}

impl StoreWriter {
    /// Starts a flush if many crashes in a row have left many WALs. The flush at close is not
    /// enough, because no process may ever close the store. Also starts one if a handle with a
    /// larger memory budget has left more writes than this handle should hold.
    fn flush_if_replayed_too_much(&self) {
        let mut write_state = self.write_state.lock();
        let has_many_wals =
            !self.reader.recovery.clean && write_state.memtable_wals.len() > LIVE_WALS_MAX;
        let size_max =
            self.reader.options.memtable_size_max().max(self.reader.options.memory_size / 2);
        if !has_many_wals && write_state.memtable.memtable().size_bytes() <= size_max {
            return;
        }
        if let Err(error) = self.rotate(&mut write_state, /* expected */ 0) {
            *self.background_error.lock() = Some(error);
        }
    }
}
