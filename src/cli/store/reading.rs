//! Opens a store for reading, which needs no lock.

use std::path::Path;
use std::rc::Rc;

use super::keyspaces::hint_if_unknown_keyspace;
use super::script::kept;
use super::writing::report_dropped;
use crate::cli::{Args, CliResult, Output, waiting};
use crate::inspect::view::StoreView;
use crate::vfs::os::OsVfs;
use crate::{Db, Options, Result};

/// Opens the store read-only for iteration. Retries if a writer removes files meanwhile. Never
/// creates anything.
pub(crate) fn open_reader(args: &Args, out: &mut Output) -> CliResult<Rc<Db>> {
    // An iteration reads each block and index only once, so little memory is enough.
    read_with(args, out, &Options::new().filters(false).memory_size(16 << 20), Ok)
}

/// Opens the store read-only and calls `read`. Retries both if a writer removes files meanwhile.
pub(crate) fn read<T>(
    args: &Args,
    out: &mut Output,
    read: impl FnMut(Rc<Db>) -> Result<T>,
) -> CliResult<T> {
    read_with(args, out, &Options::new(), read)
}

/// Like [`read`], with the given engine options.
pub(crate) fn read_with<T>(
    args: &Args,
    out: &mut Output,
    options: &Options,
    mut read: impl FnMut(Rc<Db>) -> Result<T>,
) -> CliResult<T> {
    let dir = args.store.dir()?;
    if let Some(db) = kept(dir) {
        hint_if_unknown_keyspace(args, &db, out);
        return Ok(read(db)?);
    }
    let found = waiting::retry_while_moved(|| {
        let db = Rc::new(options.clone().open_read_only(dir)?);
        Ok((read(Rc::clone(&db))?, db))
    });
    let (found, db) = found?;
    hint_if_unknown_keyspace(args, &db, out);
    // A torn tail may be a record that is still being written, so print a hint rather than a
    // warning.
    report_dropped(db.recovery(), |text| out.hint(text));
    Ok(found)
}

/// Opens a view of a store's files. Retries if a writer removes files meanwhile.
pub(crate) fn view(dir: &Path) -> CliResult<StoreView> {
    Ok(waiting::retry_while_moved(|| StoreView::take(&OsVfs, dir))?)
}
