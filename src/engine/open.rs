//! Opening: creating a store, resuming a closed one, recovering an unclosed one.
//!
//! Invariants:
//! - Nothing is written before the lock is held and the directory is known to be a BeachDB store or free for one.
//! - Reopening after a clean close writes only the pid in LOCK.
//! - After a crash, everything replayed is made durable (`recover`), and the ends of the logs are
//!   recorded in the manifest, before the store can be used. Nothing is appended after a torn tail.
//! - Orphans are removed only after all of that has succeeded.

use std::path::Path;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use parking_lot::{Condvar, Mutex};

use super::clock::StoreClock;
use super::compaction::state::Compactions;
use super::core::{Core, Poison, WriteSide, Writing};
use super::counters::HandleCounters;
use super::events::Event;
use super::files::{Failure, Files};
use super::flush::RemovedLogs;
use super::image::{self, CaughtUp, Image, Vacancy};
use super::manifest::Manifest;
use super::memtable::Memtable;
use super::obsolete::remove_left_over;
use super::options::Options;
use super::recover;
use super::snapshot::SnapshotList;
use super::superversion::SuperVersion;
use super::tables::TableSpace;
use super::throttle::Throttle;
use super::version::Version;
use super::wal::{Resumed, Wal};
use super::write::CommitQueue;
use super::{DroppedTail, Recovery};
use crate::error::{Corruption, Error, Result};
use crate::format::FORMAT_VERSION;
use crate::format::edit::{Edit, Reason, StoreInfo};
use crate::format::keyspace::STORE_ORDER;
use crate::format::names::{self};
use crate::format::state::State;
use crate::format::table::TableMeta;
use crate::record;
use crate::runtime::{Priority, Runtime, Step};
use crate::types::{FileNumber, SeqNo, StoreId};
use crate::vfs::{Access, Fill, Lock, Vfs};

/// With this many logs, a writing handle flushes, so that many short-lived processes in a row do not replay ever more.
pub(super) const LIVE_LOGS_MAX: usize = 4;

/// How often a reader retries because a writer changed the files in the meantime.
const READ_ATTEMPTS_MAX: usize = 100;

/// Microseconds between a reader's checks of something that looks damaged: the writer may have been
/// preempted in the middle of a record.
const LOOKS_APART_US: [u64; 3] = [1_000, 10_000, 40_000];

/// Opens for reading and writing.
pub(super) fn open(dir: &Path, options: Options) -> Result<Arc<Core>> {
    let dir = or_here(dir);
    prepare_dir(&*options.vfs, dir, options.create)?;
    let vfs = options.vfs.hold_dir(dir)?;
    let pid = format!("{}\n", std::process::id());
    let lock = vfs.lock(&dir.join(names::LOCK), pid.as_bytes())?;
    // Only under the lock can CURRENT be relied on.
    let core = match record::read_current(&*vfs, dir)? {
        Some(number) => {
            let image = image::load(&*vfs, dir, number, Access::ReadWrite)?;
            resume((&vfs, dir), options, image, lock)?
        }
        None => {
            check_free(&*vfs, dir)?;
            create((&vfs, dir), options, lock)?
        }
    };
    let core = Arc::new(core);
    start_workers(&core);
    core.report(&opened(&core.recovery));
    core.flush_if_many_logs();
    Ok(core)
}

/// Opens for reading: no lock, nothing written.
pub(super) fn open_read_only(dir: &Path, options: Options) -> Result<Arc<Core>> {
    let dir = or_here(dir);
    if !options.vfs.exists(dir)? {
        return Err(no_store(dir, "no such directory"));
    }
    let held = options.vfs.hold_dir(dir);
    let vfs = held.map_err(|error| record::no_dir(&*options.vfs, dir, error))?;
    let make = |image| read_core((&vfs, dir), &options, image);
    read_until_sound(&*vfs, &*options.runtime, dir, make).map(Arc::new)
}

/// Replaces an empty path, the parent of a bare file name, by the current directory.
pub(super) fn or_here(dir: &Path) -> &Path {
    if dir.as_os_str().is_empty() { Path::new(".") } else { dir }
}

fn no_store(dir: &Path, detail: &str) -> Error {
    Error::NoStore { path: dir.to_owned(), detail: detail.to_owned() }
}

/// What looks wrong to a reader, but may just be a write in progress.
#[derive(PartialEq)]
enum Wrong {
    Tails(Vec<DroppedTail>),
    Damage(Corruption),
}

/// Rechecks what looks wrong before a reader believes it.
struct Recheck<'a> {
    runtime: &'a dyn Runtime,
    wrong: Option<Wrong>,
    looks: usize,
}

impl Recheck<'_> {
    /// Whether every check has found exactly this. If more checks are needed, waits until the next one is due.
    fn confirm(&mut self, wrong: Wrong) -> bool {
        if self.wrong.as_ref() != Some(&wrong) {
            (self.wrong, self.looks) = (Some(wrong), 0);
        }
        let Some(&us) = LOOKS_APART_US.get(self.looks) else { return true };
        self.looks += 1;
        self.runtime.sleep_us(us);
        false
    }
}

/// Reads a store next to an active writer, and passes the result to `make`. Damage or a torn tail
/// counts only if several reads find exactly the same, since it may be a write in progress. If a file
/// disappears before it is opened, everything is read again.
fn read_until_sound<T>(
    vfs: &dyn Vfs,
    runtime: &dyn Runtime,
    dir: &Path,
    mut make: impl FnMut(Image) -> Result<T>,
) -> Result<T> {
    let mut recheck = Recheck { runtime, wrong: None, looks: 0 };
    for _ in 0..READ_ATTEMPTS_MAX {
        let made = read_image(vfs, dir).and_then(|image| {
            let dropped = image.dropped();
            if dropped.is_empty() || recheck.confirm(Wrong::Tails(dropped)) {
                return make(image).map(Some);
            }
            Ok(None)
        });
        match made {
            Ok(Some(made)) => return Ok(made),
            Ok(None) | Err(Error::Moved { .. }) => {}
            Err(Error::Corruption(found)) => {
                if recheck.confirm(Wrong::Damage(found.clone())) {
                    return Err(Error::Corruption(found));
                }
            }
            Err(error) => return Err(error),
        }
    }
    Err(Error::Moved { path: dir.join(names::CURRENT) })
}

fn read_image(vfs: &dyn Vfs, dir: &Path) -> Result<Image> {
    match record::read_current(vfs, dir)? {
        Some(number) => image::load(vfs, dir, number, Access::Read),
        None => {
            image::vacancy(vfs, dir)?;
            Err(no_store(dir, "it has no CURRENT"))
        }
    }
}

/// Makes sure that the directory holds a store or may hold one; creates it if allowed.
fn prepare_dir(vfs: &dyn Vfs, dir: &Path, create: bool) -> Result<()> {
    if !vfs.exists(dir)? {
        if !create {
            return Err(no_store(dir, "no such directory"));
        }
        return create_dir(vfs, dir);
    }
    if record::read_current(vfs, dir)?.is_some() {
        return Ok(());
    }
    match check_creatable(vfs, dir, create) {
        // Another process was creating the store, which looked damaged until it had its CURRENT.
        Err(_) if record::read_current(vfs, dir)?.is_some() => Ok(()),
        checked => checked,
    }
}

fn check_creatable(vfs: &dyn Vfs, dir: &Path, create: bool) -> Result<()> {
    if create {
        return check_free(vfs, dir);
    }
    image::vacancy(vfs, dir)?;
    Err(no_store(dir, "it has no CURRENT"))
}

/// Creates the directory and missing parents, and makes their names durable.
pub(crate) fn create_dir(vfs: &dyn Vfs, dir: &Path) -> Result<()> {
    let mut made = Vec::new();
    for ancestor in dir.ancestors() {
        if ancestor.as_os_str().is_empty() || vfs.exists(ancestor)? {
            break;
        }
        made.push(ancestor);
    }
    vfs.create_dir_all(dir)?;
    // Rule 9: creating a store makes its name durable too.
    for path in made {
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        vfs.sync_dir(parent.unwrap_or(Path::new(".")))?;
    }
    Ok(())
}

fn check_free(vfs: &dyn Vfs, dir: &Path) -> Result<()> {
    match image::vacancy(vfs, dir)? {
        Vacancy::Free => Ok(()),
        Vacancy::Unfinished => Err(no_store(dir, "it holds a checkpoint that was not finished")),
        Vacancy::Taken(name) => {
            Err(no_store(dir, &format!("it holds other files ({name}) and no CURRENT")))
        }
    }
}

/// The first number above those of a partly created store.
fn first_number(names: &[String]) -> FileNumber {
    let seen = names.iter().filter_map(|name| names::parse(name).number());
    FileNumber(seen.map(|number| number.0.saturating_add(1)).max().unwrap_or(1))
}

/// The file system that holds a store's directory, and the directory.
type StoreDir<'a> = (&'a Arc<dyn Vfs>, &'a Path);

fn create(held: StoreDir<'_>, options: Options, lock: Box<dyn Lock>) -> Result<Core> {
    let store = StoreId(options.runtime.random_u64());
    let names = held.0.list(held.1)?;
    let files = Arc::new(Files::new(&options, held, store, first_number(&names)));
    let counters = Arc::new(HandleCounters::default());
    // It will either be synced often or stay small, so filling it with zeros pays off.
    let log = files.create_log(Fill::Zeros, 0, 0)?;
    let first = Edit {
        reason: Reason::Create,
        store: Some(StoreInfo {
            id: store,
            comparator: STORE_ORDER.to_owned(),
            format_version: FORMAT_VERSION,
        }),
        last_seqno: Some(SeqNo::ZERO),
        logs_added: vec![log.0],
        ..Edit::default()
    };
    let manifest =
        Manifest::create(&files, first, options.manifest_size).map_err(Failure::into_error)?;
    let mut wal = Wal::fresh(&files, &counters, log);
    wal.mark()?;
    remove_left_over(&files, manifest.state(), manifest.position().0, names)?;
    let (memtable, memtable_writer) = Memtable::new();
    let writing = Writing {
        memtable_logs: vec![wal.number()],
        wal,
        memtable: memtable_writer,
        last_seqno: SeqNo::ZERO,
    };
    let side = write_side(manifest, writing, lock);
    let recovery = Recovery::created();
    core(options, files, counters, Some(side), memtable, (&State::default(), false), recovery)
}

fn resume(held: StoreDir<'_>, options: Options, image: Image, lock: Box<dyn Lock>) -> Result<Core> {
    if image.has_plain_keys() {
        return Err(Error::Outdated { path: held.1.to_owned() });
    }
    let next = image.next_number();
    let files = Arc::new(Files::new(&options, held, image.store.id, next));
    let counters = Arc::new(HandleCounters::default());
    let clean = image.is_clean();
    let recovery = Recovery::of(&image, clean);
    let mut state = image.state.clone();
    if let Some(store) = state.store.as_mut().filter(|_| image.is_of_older_format()) {
        (store.comparator, store.format_version) = (STORE_ORDER.to_owned(), FORMAT_VERSION);
    }
    let mut manifest = Manifest::resume(
        &files,
        Arc::clone(&image.manifest_file),
        &image.manifest_header,
        state,
        image.manifest_end,
        options.manifest_size,
    );
    if image.is_of_older_format() {
        // Older versions of this program would read its manifest, but not what is written from now on. The new one, which
        // is started before that, they refuse.
        manifest.distrust_tail();
    }
    // Rule 7: nothing is appended after a torn tail.
    let wal = if clean {
        resume_clean(&files, &counters, &image)?
    } else {
        recover::recover(&files, &counters, &mut manifest, &image)?
    };
    manifest.mend().map_err(Failure::into_error)?;
    remove_left_over(&files, manifest.state(), manifest.position().0, image.names)?;
    let state = manifest.state().clone();
    let writing = Writing {
        memtable_logs: state.logs.keys().copied().collect(),
        wal,
        memtable: image.memtable_writer,
        last_seqno: image.last_seqno,
    };
    let side = write_side(manifest, writing, lock);
    core(options, files, counters, Some(side), image.memtable, (&state, false), recovery)
}

/// Continues the log that was closed cleanly.
fn resume_clean(files: &Arc<Files>, counters: &Arc<HandleCounters>, image: &Image) -> Result<Wal> {
    let Some((live, older)) = image.logs.split_last() else {
        // Cannot happen: `is_clean` has checked the last log.
        return Err(Error::corruption(&files.dir, None, "a closed store without a log"));
    };
    let scan = &live.facts.scan;
    // A promise in the live log covers the older ones too.
    let unsynced: Vec<_> = older
        .iter()
        .filter(|log| log.facts.recorded_end.is_none() && scan.promised == 0)
        .map(|log| (log.meta.number, Arc::clone(&log.file)))
        .collect();
    let at = Resumed {
        end: scan.valid_end,
        synced_upto: scan.promised,
        dirty: !unsynced.is_empty() || live.records_end > scan.promised,
        unsynced,
    };
    Ok(Wal::resume(files, counters, (live.meta, Arc::clone(&live.file)), at))
}

fn write_side(manifest: Manifest, writing: Writing, lock: Box<dyn Lock>) -> WriteSide {
    let edits = manifest.state().edits;
    WriteSide {
        queue: CommitQueue::default(),
        writing: Mutex::new(writing),
        manifest: Mutex::new(manifest),
        poison: Poison::default(),
        background_error: Mutex::new(None),
        failed_flushes: AtomicU32::new(0),
        flusher: OnceLock::new(),
        removed_logs: RemovedLogs::default(),
        compactor: OnceLock::new(),
        compactions: Compactions::default(),
        throttle: Throttle::default(),
        // Every job appends an edit, so the number of edits is above all job ids so far.
        next_job: AtomicU64::new(edits.saturating_add(1)),
        lock,
    }
}

fn read_core(held: StoreDir<'_>, options: &Options, image: Image) -> Result<Core> {
    let next = image.next_number();
    let files = Arc::new(Files::new(options, held, image.store.id, next));
    let recovery = Recovery::of(&image, image.is_clean());
    let counters = Arc::new(HandleCounters::default());
    let state = (&image.state, image.has_plain_keys());
    let memtable = Arc::clone(&image.memtable);
    core(options.clone(), files, counters, None, memtable, state, recovery)
}

fn core(
    options: Options,
    files: Arc<Files>,
    counters: Arc<HandleCounters>,
    writer: Option<WriteSide>,
    memtable: Arc<Memtable>,
    (state, has_plain_keys): (&State, bool),
    recovery: Recovery,
) -> Result<Core> {
    let tables = Arc::new(TableSpace::new(&options, &files, writer.is_none()));
    let version = Arc::new(Version::from_state(state, &Version::default(), &tables)?);
    let recovery = Recovery { network: files.vfs.network_name(&files.dir), ..recovery };
    let visible = AtomicU64::new(recovery.last_seqno.0);
    let frozen_at = writer.is_none().then_some(recovery.last_seqno);
    let view = SuperVersion { memtable, immutables: Vec::new(), version, frozen_at };
    let clock = StoreClock::default();
    let is_dirty = writer.as_ref().is_some_and(|side| side.writing.lock().wal.is_dirty());
    clock.read(&view, recovery.last_seqno, !is_dirty)?;
    tables.budget.share_with_memtables(&view, 0);
    Ok(Core {
        options,
        files,
        tables,
        counters,
        recovery,
        has_plain_keys,
        last_image: Mutex::default(),
        lifetime: Mutex::new(state.counters),
        writer,
        superversion: ArcSwap::from_pointee(view),
        tree: Mutex::new(()),
        tree_changed: Condvar::new(),
        visible,
        clock,
        snapshots: SnapshotList::default(),
        last_keyspace: AtomicU32::new(0),
    })
}

fn opened(recovery: &Recovery) -> Event {
    Event::Opened {
        clean: recovery.clean,
        logs: recovery.logs,
        replayed_bytes: recovery.replayed_bytes,
        dropped_tails: recovery.dropped.len() as u64,
        network: recovery.network,
    }
}

fn start_workers(core: &Arc<Core>) {
    let Some(side) = &core.writer else { return };
    let runtime = &core.files.runtime;
    let weak = Arc::downgrade(core);
    let step = move || weak.upgrade().map_or(Step::Idle, |core| core.flush_step());
    let flusher = runtime.spawn("beachdb-flush", Priority::Normal, Box::new(step));
    let weak = Arc::downgrade(core);
    let step = move || weak.upgrade().map_or(Step::Idle, |core| core.compaction_step());
    let compactor = runtime.spawn("beachdb-compact", Priority::Patient, Box::new(step));
    let weak = Arc::downgrade(core);
    let step = move || weak.upgrade().map_or(Step::Idle, |core| core.commit_step());
    let committer = runtime.spawn("beachdb-commit", Priority::Normal, Box::new(step));
    // Each is set only here.
    let _ = side.queue.worker.set(committer);
    let _ = core.tables.collector.set(Arc::downgrade(&compactor));
    let _ = side.flusher.set(flusher);
    let _ = side.compactor.set(compactor);
    StoreClock::start(core);
    // Even without writes there is work to do when values expire, and where ranges were deleted.
    let has_work =
        |table: &TableMeta| table.expiry.half_ms < u64::MAX || !table.ranges.tombstones.is_empty();
    if core.superversion.load().version.tables().any(|it| has_work(&it.meta)) {
        side.wake_compactor();
    }
}

impl Core {
    /// Moves a read-only handle to the current state of the store. Does nothing on a writing handle.
    /// The first time, everything is read again: most handles never look twice, and remember nothing for it.
    pub(super) fn refresh(&self) -> Result<()> {
        if self.writer.is_some() {
            return Ok(());
        }
        let dir = &self.files.dir;
        let mut last = self.last_image.lock();
        *last = last.take().and_then(|image| self.catch_up(image));
        if last.is_some() {
            return Ok(());
        }
        *last = read_until_sound(&*self.files.vfs, &*self.files.runtime, dir, |image| {
            if image.store.id != self.files.store {
                let detail = "another store has taken its place".to_owned();
                return Err(Error::NoStore { path: dir.clone(), detail });
            }
            self.show(&image)?;
            Ok(image.remembered())
        })?;
        Ok(())
    }

    /// Reads only what is new since the last refresh, and shows it; `None` if the whole store has to be read.
    fn catch_up(&self, mut image: Image) -> Option<Image> {
        let shown = image.read_upto();
        for us in [0].into_iter().chain(LOOKS_APART_US) {
            if us > 0 {
                self.files.runtime.sleep_us(us);
            }
            match image.catch_up(&*self.files.vfs, &self.files.dir) {
                Ok(CaughtUp::Fully) => {
                    let is_shown = image.read_upto() == shown || self.show(&image).is_ok();
                    return is_shown.then_some(image);
                }
                Ok(CaughtUp::Partly) => {}
                Ok(CaughtUp::Lost) | Err(_) => return None,
            }
        }
        None
    }

    /// Replaces the view of a read-only handle by what was read.
    fn show(&self, image: &Image) -> Result<()> {
        let previous = Arc::clone(&self.superversion.load().version);
        let version = Arc::new(Version::from_state(&image.state, &previous, &self.tables)?);
        // A checkpoint of this handle needs numbers above those of its tables.
        self.files.raise_next(image.next_number());
        *self.lifetime.lock() = image.state.counters;
        let (memtable, frozen_at) = (Arc::clone(&image.memtable), Some(image.last_seqno));
        let view = SuperVersion { memtable, immutables: Vec::new(), version, frozen_at };
        let _held = self.clock.hold();
        self.clock.read(&view, image.last_seqno, false)?;
        self.replace_view(|_| view);
        Ok(())
    }

    /// Flushes after many crashes in a row: perhaps no process ever gets to close the store.
    fn flush_if_many_logs(&self) {
        let Some(side) = &self.writer else { return };
        let mut writing = side.writing.lock();
        if self.recovery.clean || writing.memtable_logs.len() <= LIVE_LOGS_MAX {
            return;
        }
        if let Err(error) = self.rotate(side, &mut writing, 0) {
            *side.background_error.lock() = Some(error);
        }
    }
}
