//! `checkpoint`: copies a store, and shares its SSTables where it can.

use std::path::Path;

use crate::cli::{CliResult, Output, Status, fields, plural, size};
use crate::commands::args::Args;
use crate::session::Session;
use crate::vfs::os::OsVfs;

/// Writes a checkpoint of the store to a new directory. Uses a read-only handle, so it works while
/// another process is writing.
pub(crate) fn checkpoint(
    args: &Args,
    target: &Path,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    crate::vfs::expect_parent(target)?;
    let checkpoint = session.native().read(out, |db| db.checkpoint(target))?;
    OsVfs::hand_over_store(target, args.store.dir()?);

    let tables = checkpoint.tables;
    let linked = checkpoint.linked;
    let bytes = checkpoint.table_bytes;
    out.hint(format_args!(
        "{} holds {} of {}, {linked} of them shared with {}",
        target.display(),
        plural(tables, "SSTable"),
        size(bytes),
        args.store.dir()?.display(),
    ));
    out.end(
        Status::Done,
        fields!(store: checkpoint.store, seq: checkpoint.last_seqno, tables, linked, bytes),
    )
}
