//! `flush`: writes the memtable to an SSTable.

use crate::cli::{Args, CliResult, Output, Status, fields};
use crate::session::Session;

/// Flushes the data that is only in the WAL to an SSTable.
pub(crate) fn flush(args: &Args, session: &Session, out: &mut Output) -> CliResult {
    #[cfg(all(feature = "server", unix))]
    if let Some(counts) = crate::session::remote::RemoteStore::compact(args, &[b"LOG"])? {
        return out.end(Status::Done, fields!(tables: counts.first()));
    }
    let db = session.open(args, /* create */ false, out)?;
    db.flush()?;
    let tables = db.tables().len();
    session.close(db, /* no_sync */ false, out)?;
    out.end(Status::Done, fields!(tables))
}
