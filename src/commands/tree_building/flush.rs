//! `flush`: writes the memtable to an SSTable.

use crate::cli::{CliResult, Output, Status, fields};
use crate::session::{Ending, IfMissing, Opening, Session, Writer};

/// Flushes the data that is only in the WAL to an SSTable.
pub(crate) fn flush(session: &Session, out: &mut Output) -> CliResult {
    let tables = session.write(Opening::new(IfMissing::Fail), out, |writer, _| match writer {
        Writer::Local(db) => {
            db.flush()?;
            Ok(db.tables().len())
        }
        #[cfg(all(feature = "server", unix))]
        Writer::Served(server) => server.flush(),
    })?;
    session.close(Ending::Maintained)?;
    out.end(Status::Done, fields!(tables))
}
