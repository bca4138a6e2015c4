//! Read-only handles: opens a store without the lock, possibly alongside a writer, and refreshes
//! it.

use std::path::Path;
use std::sync::Arc;

use super::load::{self, CaughtUp, Cutoffs, LoadedStore, ReadPlan};
use super::{StoreContents, new_reader, no_store};
use crate::engine::counters::HandleCounters;
use crate::engine::options::Options;
use crate::engine::read::reader::StoreReader;
use crate::engine::stats::{DroppedTail, Recovery};
use crate::engine::tree::files::{FileManager, or_current_dir};
use crate::engine::tree::superversion::SuperVersion;
use crate::engine::tree::version::Version;
use crate::error::{Corruption, Error, Result};
use crate::format::edit::LogMeta;
use crate::format::filename;
use crate::format::state::State;
use crate::record;
use crate::runtime::Runtime;
use crate::types::{FileNumber, SeqNo};
use crate::vfs::{Access, Vfs};

/// How many times a reader retries because a writer changed the files in the meantime.
const READ_ATTEMPTS_MAX: usize = 100;

/// The delays, in microseconds, between a reader's rechecks of apparent corruption. The writer may
/// have been preempted in the middle of a record.
const RECHECK_DELAYS_US: [u64; 3] = [1_000, 10_000, 40_000];

/// Opens a store for reading, without locking it or writing to it. With a `plan`, only the planned
/// reads are correct, and a listing is correct only up to the returned cutoffs.
pub(crate) fn open_read_only(
    dir: &Path,
    options: &Options,
    plan: Option<&ReadPlan<'_>>,
) -> Result<(Arc<StoreReader>, Cutoffs)> {
    let dir = or_current_dir(dir);
    if !options.vfs.exists(dir)? {
        return Err(no_store(dir, "no such directory"));
    }
    let vfs = match options.vfs.hold_dir(dir) {
        Ok(vfs) => vfs,
        // Another process has just removed the directory.
        Err(error) if error.is_not_found() => return Err(no_store(dir, "no such directory")),
        Err(error) => return Err(record::no_dir(&*options.vfs, dir, error)),
    };

    load_with_retries(&*vfs, &*options.runtime, dir, plan, |mut loaded| {
        let cutoffs = std::mem::take(&mut loaded.cutoffs);
        let reader = reader_of(&vfs, dir, options, loaded)?;
        Ok((Arc::new(reader), cutoffs))
    })
}

/// A durable set of SSTables, and the WAL that continues after them.
pub(crate) struct DurableTables {
    pub(crate) version: Arc<Version>,
    /// The last sequence number in the SSTables.
    pub(crate) seqno: SeqNo,
    pub(crate) wal: LogMeta,
    /// The manifest's file number and end offset.
    pub(crate) manifest: (FileNumber, u64),
    /// The last sequence number in the WALs.
    pub(crate) logged_seqno: SeqNo,
}

impl DurableTables {
    pub(crate) fn of(
        state: &State,
        manifest: (FileNumber, u64),
        version: Arc<Version>,
        logged_seqno: SeqNo,
    ) -> Self {
        let wal = state.logs.values().next().map(|wal| wal.meta).unwrap_or_default();
        DurableTables { version, seqno: state.last_seqno, wal, manifest, logged_seqno }
    }
}

impl StoreReader {
    /// Reads the store's current set of SSTables, without refreshing the handle.
    pub(crate) fn durable_tables(&self) -> Result<DurableTables> {
        let files = &self.files;
        // The memtable is not used, so plan no reads.
        let plan = ReadPlan::default();
        load_with_retries(&*files.vfs, &*files.runtime, &files.dir, Some(&plan), |loaded| {
            // The last edit may not be durable: the writer is still syncing it, or was killed
            // before it could record the sync. Sync the manifest here before relying on that edit.
            // The first edit is an exception, because it is durable before CURRENT names the file.
            let is_first_edit = loaded.state.edits <= 1;
            let is_known_durable = is_first_edit || loaded.manifest_promised >= loaded.manifest_end;
            if !is_known_durable {
                loaded.manifest_file.sync()?;
            }

            let version = Version::from_state(
                &loaded.state,
                &self.superversion.load().version,
                &self.tables,
            )?;
            let manifest = (loaded.manifest_header.number, loaded.manifest_end);
            Ok(DurableTables::of(&loaded.state, manifest, Arc::new(version), loaded.last_seqno))
        })
    }

    /// Moves a read-only handle to the current state of the store.
    ///
    /// The first refresh reloads everything. Most handles are never refreshed, so opening keeps no
    /// state for an incremental refresh.
    pub(crate) fn refresh(&self, last: &mut Option<LoadedStore>) -> Result<()> {
        if let Some(loaded) = last.take()
            && let Some(caught_up) = self.catch_up(loaded)
        {
            *last = Some(caught_up);
            return Ok(());
        }

        let files = &self.files;
        *last = load_with_retries(&*files.vfs, &*files.runtime, &files.dir, None, |mut loaded| {
            if loaded.store.id != files.store {
                let detail = "it was replaced by a different store after this handle was opened";
                return Err(no_store(&files.dir, detail));
            }
            self.publish_loaded(&mut loaded)?;
            Ok(loaded.with_fingerprints())
        })?;
        Ok(())
    }

    /// Reads and publishes only the data that is new since the last refresh. Returns `None` if the
    /// whole store must be reloaded.
    fn catch_up(&self, mut loaded: LoadedStore) -> Option<LoadedStore> {
        let published = loaded.read_upto();
        for us in [0].into_iter().chain(RECHECK_DELAYS_US) {
            if us > 0 {
                self.files.runtime.sleep_us(us);
            }
            match loaded.catch_up(&*self.files.vfs, &self.files.dir) {
                Ok(CaughtUp::Fully) => {
                    if loaded.read_upto() != published {
                        self.publish_loaded(&mut loaded).ok()?;
                    }
                    return Some(loaded);
                }
                Ok(CaughtUp::Partly) => {}
                Ok(CaughtUp::Lost) | Err(_) => return None,
            }
        }
        None
    }

    /// Replaces the superversion of a read-only handle with the loaded state.
    fn publish_loaded(&self, loaded: &mut LoadedStore) -> Result<()> {
        let previous = Arc::clone(&self.superversion.load().version);
        let version = Arc::new(Version::from_state(&loaded.state, &previous, &self.tables)?);
        loaded.memtable_writer.allow_dead_runs(version.may_have_dead_runs());
        // A checkpoint of this handle needs file numbers above those of its SSTables.
        self.files.raise_next(loaded.next_number());
        *self.lifetime.lock() = loaded.state.counters;

        let superversion = SuperVersion {
            memtable: Arc::clone(&loaded.memtable),
            immutables: Vec::new(),
            version,
            frozen_at: Some(loaded.last_seqno),
        };
        self.find_new_keyspaces(&superversion, loaded.last_seqno)?;
        let _clock_guard = self.clock.lock();
        self.refresh_time(&superversion, loaded.last_seqno)?;
        self.replace_superversion(|_| superversion);
        loaded.published.push(Arc::downgrade(&self.superversion.load()));
        Ok(())
    }
}

/// A torn tail or corruption that a reader has found, but that may only be a write in progress.
#[derive(PartialEq)]
enum SuspectedCorruption {
    Tails(Vec<DroppedTail>),
    Corruption(Corruption),
}

/// Rechecks suspected corruption before a reader accepts it as real.
struct Recheck<'a> {
    runtime: &'a dyn Runtime,
    suspected: Option<SuspectedCorruption>,
    checks: usize,
}

impl Recheck<'_> {
    /// Returns true once all checks have found the same `suspected` result. Otherwise sleeps until
    /// the next check is due, and returns false.
    fn confirm(&mut self, suspected: SuspectedCorruption) -> bool {
        if self.suspected.as_ref() != Some(&suspected) {
            self.suspected = Some(suspected);
            self.checks = 0;
        }
        let Some(&us) = RECHECK_DELAYS_US.get(self.checks) else { return true };
        self.checks += 1;
        self.runtime.sleep_us(us);
        false
    }
}

/// Loads a store that may have an active writer, and passes the result to `make`. A write in
/// progress can look like corruption or a torn tail, so either is treated as real only if several
/// loads give exactly the same result. If a file disappears before it is opened, the store is
/// loaded again.
fn load_with_retries<T>(
    vfs: &dyn Vfs,
    runtime: &dyn Runtime,
    dir: &Path,
    plan: Option<&ReadPlan<'_>>,
    mut make: impl FnMut(LoadedStore) -> Result<T>,
) -> Result<T> {
    let mut recheck = Recheck { runtime, suspected: None, checks: 0 };
    for _ in 0..READ_ATTEMPTS_MAX {
        let attempt = load_read_only(vfs, dir, plan).and_then(|loaded| {
            let dropped = loaded.dropped();
            if dropped.is_empty() || recheck.confirm(SuspectedCorruption::Tails(dropped)) {
                return make(loaded).map(Some);
            }
            // The tail may belong to a write that is in progress, so the loop loads the store again.
            Ok(None)
        });

        match attempt {
            Ok(Some(result)) => return Ok(result),
            Ok(None) | Err(Error::Moved { .. }) => {}
            Err(Error::Corruption(found)) => {
                if recheck.confirm(SuspectedCorruption::Corruption(found.clone())) {
                    return Err(Error::Corruption(found));
                }
            }
            Err(error) => return Err(error),
        }
    }
    Err(Error::Moved { path: dir.join(filename::CURRENT) })
}

fn load_read_only(vfs: &dyn Vfs, dir: &Path, plan: Option<&ReadPlan<'_>>) -> Result<LoadedStore> {
    match record::read_current(vfs, dir)? {
        Some(number) => load::load(vfs, dir, number, Access::Read, plan),
        None => Err(super::no_current(vfs, dir)),
    }
}

fn reader_of(
    vfs: &Arc<dyn Vfs>,
    dir: &Path,
    options: &Options,
    mut loaded: LoadedStore,
) -> Result<StoreReader> {
    let next = loaded.next_number();
    // Only statistics depend on the settings, so unreadable settings must not prevent reads.
    let options = options.clone().with_saved(loaded.settings(&**vfs, dir).unwrap_or_default());
    let files = Arc::new(FileManager::new(&options, vfs, dir, loaded.store.id, next));
    let counters = Arc::new(HandleCounters::default());
    let contents = StoreContents {
        state: &loaded.state,
        memtable: Arc::clone(&loaded.memtable),
        has_plain_keys: loaded.has_plain_keys(),
        recovery: Recovery::of(&loaded, loaded.is_clean()),
    };
    let reader = new_reader(options, files, counters, contents, None)?;
    loaded.memtable_writer.allow_dead_runs(reader.superversion.load().may_have_dead_runs());
    Ok(reader)
}
