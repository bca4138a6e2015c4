//! Loads a file of records into a temporary store, which sorts them for `diff` in bounded memory.

use std::path::Path;

use super::load::{RecordConverter, warn_of_repeats};
use crate::bulk::RepeatFinder;
use crate::bulk::args::FileArgs;
use crate::cli::{CliResult, CommandError, Output, ShutdownGuard, Status};
use crate::commands::args::Args;
use crate::commands::input::{self, RecordInput, to_command_error};
use crate::foreign::store::dialect_of;
use crate::inspect::inventory::StoreView;
use crate::inspect::{FileType, identify};
use crate::session::{Catalog, Session};
use crate::sys::scratch::ScratchDir;
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, Vfs as _};
use crate::{Db, Durability, Error, Options, WriteBatch};

/// A batch is written when it has this many bytes.
const BATCH_SIZE: usize = 256 << 10;

/// The store that `load` would make of a file. Its files are open, and have no names any more.
pub(crate) struct LoadedFile {
    pub(crate) view: StoreView,
    pub(crate) catalog: Catalog,
    /// The status that `load` would have.
    pub(crate) status: Status,
}

/// Whether a path names an input for `load`, and neither a store nor one of its files.
pub(crate) fn has_records(path: &Path) -> bool {
    if path == Path::new("-") {
        return true;
    }
    if !path.is_file() {
        return path.exists() && !path.is_dir();
    }
    // An SSTable that has lost its end is known only by its name.
    let kind = OsVfs.open(path, Access::Read).and_then(|file| identify(&*file));
    matches!(kind, Ok(FileType::Unknown))
        && path.extension().is_none_or(|it| it != "sst" && it != "ldb")
        && dialect_of(&OsVfs, path).is_none()
}

impl LoadedFile {
    /// Reads the whole file. Its expiry times are converted for a store whose clock is `ahead_ms` ahead.
    pub(crate) fn of(
        path: &Path,
        options: &FileArgs,
        ahead_ms: u64,
        args: &Args,
        session: &Session,
        out: &mut Output,
    ) -> CliResult<LoadedFile> {
        if cfg!(target_family = "wasm") {
            return Err(CommandError::needs_the_program());
        }
        let RecordInput { mut reader, size, .. } = input::open_records(path, options, session)?;

        // A signal must not leave the temporary directory behind.
        let signals = ShutdownGuard::begin();
        let scratch = ScratchDir::create("diff")?;
        let dir = scratch.path();
        let db = Options::new().old_logs_size(0).open(dir)?;

        let mut converter = RecordConverter::new(&db, args, session, ahead_ms)?;
        let mut repeats = RepeatFinder::new(dir);
        let mut progress = out.bytes_bar("read", size);
        let mut batch = WriteBatch::new();
        while let Some(item) = reader.next() {
            signals.check()?;
            let input = item.map_err(|why| to_command_error(path, why))?;
            let (key, attributes) = converter.convert(&input).map_err(|error| match error {
                Error::InvalidArgument(why) => to_command_error(path, reader.error(why)),
                other => other.into(),
            })?;
            if !reader.is_dump() {
                repeats.add(&input, reader.record_line())?;
            }

            batch.put_with(key, &input.record.value, attributes);
            if batch.as_bytes().len() >= BATCH_SIZE {
                db.write(std::mem::take(&mut batch), Durability::Buffered)?;
                progress.set(reader.lines.position());
            }
        }
        finish(db, batch)?;
        drop(progress);

        let mut status = Status::Done;
        if let Some(repeats) = repeats.finish()? {
            warn_of_repeats(&repeats, /* keeps_first */ false, out);
            status = Status::Losses;
        }
        let view = StoreView::take(&OsVfs, dir)?;
        let mut catalog = Catalog::load(dir)?;
        catalog.ahead_ms = ahead_ms;
        signals.check()?;
        Ok(LoadedFile { view, catalog, status })
    }
}

/// Puts all records into SSTables, which are faster to compare than a WAL.
fn finish(db: Db, last_batch: WriteBatch) -> crate::Result<()> {
    db.write(last_batch, Durability::Buffered)?;
    db.stop_compactions();
    db.flush()
}
