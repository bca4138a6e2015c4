//! Read-only handles: opens a store without the lock, possibly alongside a writer, and refreshes
//! it.

use std::path::Path;
use std::sync::Arc;

use super::image::{self, CaughtUp, Image};
use super::{StoreDir, new_reader, no_store};
use crate::engine::counters::HandleCounters;
use crate::engine::options::Options;
use crate::engine::read::reader::StoreReader;
use crate::engine::stats::{DroppedTail, Recovery};
use crate::engine::tree::files::{Files, or_here};
use crate::engine::tree::superversion::SuperVersion;
use crate::engine::tree::version::Version;
use crate::error::{Corruption, Error, Result};
use crate::format::edit::LogMeta;
use crate::format::names;
use crate::format::state::State;
use crate::record;
use crate::runtime::Runtime;
use crate::types::{FileNumber, SeqNo};
use crate::vfs::{Access, Vfs};

/// How many times a reader retries because a writer changed the files in the meantime.
const READ_ATTEMPTS_MAX: usize = 100;

/// The delays, in microseconds, between a reader's rechecks of apparent corruption. The writer may
/// have been preempted in the middle of a record.
const LOOKS_APART_US: [u64; 3] = [1_000, 10_000, 40_000];

/// Opens for reading: no lock, nothing written.
pub(crate) fn open_read_only(dir: &Path, options: Options) -> Result<Arc<StoreReader>> {
    let dir = or_here(dir);
    if !options.vfs.exists(dir)? {
        return Err(no_store(dir, "no such directory"));
    }
    let vfs = options.vfs.hold_dir(dir).map_err(|error| match error.is_not_found() {
        // Another process has just removed the directory.
        true => no_store(dir, "no such directory"),
        false => record::no_dir(&*options.vfs, dir, error),
    })?;
    let make = |image| reader_of((&vfs, dir), &options, image);
    read_until_sound(&*vfs, &*options.runtime, dir, make).map(Arc::new)
}

/// A durable set of SSTables, and the WAL that continues after them.
pub(crate) struct DurableTables {
    pub(crate) version: Arc<Version>,
    pub(crate) seqno: SeqNo,
    pub(crate) log: LogMeta,
    /// The end of the manifest. `written` is the last sequence number in the WALs.
    pub(crate) manifest: (FileNumber, u64),
    pub(crate) written: SeqNo,
}

impl DurableTables {
    pub(crate) fn of(
        state: &State,
        manifest: (FileNumber, u64),
        version: Arc<Version>,
        written: SeqNo,
    ) -> Self {
        let log = state.logs.values().next().map(|log| log.meta).unwrap_or_default();
        DurableTables { version, seqno: state.last_seqno, log, manifest, written }
    }
}

impl StoreReader {
    /// Reads the store's current set of SSTables, without refreshing the handle.
    pub(crate) fn durable_tables(&self) -> Result<DurableTables> {
        read_until_sound(&*self.files.vfs, &*self.files.runtime, &self.files.dir, |image| {
            // The writer is still syncing its last edit, or was killed before it could record the
            // sync.
            if image.manifest_promised < image.manifest_end && image.state.edits > 1 {
                image.manifest_file.sync()?;
            }
            let version =
                Version::from_state(&image.state, &self.superversion.load().version, &self.tables)?;
            let manifest = (image.manifest_header.number, image.manifest_end);
            Ok(DurableTables::of(&image.state, manifest, Arc::new(version), image.last_seqno))
        })
    }

    /// Moves a read-only handle to the current state of the store.
    ///
    /// The first refresh reloads everything. Most handles are never refreshed, so opening keeps no
    /// state for an incremental refresh.
    pub(crate) fn refresh(&self, last: &mut Option<Image>) -> Result<()> {
        let dir = &self.files.dir;
        *last = last.take().and_then(|image| self.catch_up(image));
        if last.is_some() {
            return Ok(());
        }
        *last = read_until_sound(&*self.files.vfs, &*self.files.runtime, dir, |mut image| {
            if image.store.id != self.files.store {
                let detail = "another store has taken its place".to_owned();
                return Err(Error::NoStore { path: dir.clone(), detail });
            }
            self.show(&mut image)?;
            Ok(image.remembered())
        })?;
        Ok(())
    }

    /// Reads and publishes only the data that is new since the last refresh. Returns `None` if the
    /// whole store must be reloaded.
    fn catch_up(&self, mut image: Image) -> Option<Image> {
        let shown = image.read_upto();
        for us in [0].into_iter().chain(LOOKS_APART_US) {
            if us > 0 {
                self.files.runtime.sleep_us(us);
            }
            match image.catch_up(&*self.files.vfs, &self.files.dir) {
                Ok(CaughtUp::Fully) => {
                    let is_shown = image.read_upto() == shown || self.show(&mut image).is_ok();
                    return is_shown.then_some(image);
                }
                Ok(CaughtUp::Partly) => {}
                Ok(CaughtUp::Lost) | Err(_) => return None,
            }
        }
        None
    }

    /// Replaces the superversion of a read-only handle with the loaded state.
    fn show(&self, image: &mut Image) -> Result<()> {
        let previous = Arc::clone(&self.superversion.load().version);
        let version = Arc::new(Version::from_state(&image.state, &previous, &self.tables)?);
        // A checkpoint of this handle needs file numbers above those of its SSTables.
        self.files.raise_next(image.next_number());
        *self.lifetime.lock() = image.state.counters;
        let (memtable, frozen_at) = (Arc::clone(&image.memtable), Some(image.last_seqno));
        let view = SuperVersion { memtable, immutables: Vec::new(), version, frozen_at };
        let _held = self.clock.hold();
        self.clock.read(&view, image.last_seqno, false)?;
        self.replace_view(|_| view);
        image.shown.push(Arc::downgrade(&self.superversion.load()));
        Ok(())
    }
}

/// A torn tail or corruption that a reader has found, but that may only be a write in progress.
#[derive(PartialEq)]
enum Wrong {
    Tails(Vec<DroppedTail>),
    Damage(Corruption),
}

/// Rechecks suspected corruption before a reader accepts it as real.
struct Recheck<'a> {
    runtime: &'a dyn Runtime,
    wrong: Option<Wrong>,
    looks: usize,
}

impl Recheck<'_> {
    /// Returns true once all checks have found the same `suspected` result. Otherwise sleeps until
    /// the next check is due, and returns false.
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

/// Loads a store that may have an active writer, and passes the result to `make`. Corruption or a
/// torn tail is accepted only if several loads find exactly the same, since it may be a write in
/// progress. If a file disappears before it is opened, the store is loaded again.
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

fn reader_of(held: StoreDir<'_>, options: &Options, image: Image) -> Result<StoreReader> {
    let next = image.next_number();
    let files = Arc::new(Files::new(options, held, image.store.id, next));
    let recovery = Recovery::of(&image, image.is_clean());
    let counters = Arc::new(HandleCounters::default());
    let state = (&image.state, image.has_plain_keys());
    let memtable = Arc::clone(&image.memtable);
    new_reader(options.clone(), files, counters, None, memtable, state, recovery)
}
