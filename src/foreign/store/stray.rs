//! Reports files that look like WALs or SSTables, but are not read because of their names.

use std::sync::Arc;

use super::journal::ForeignJournal;
use super::{ForeignStore, finding, is_table};
use crate::error::Result;
use crate::foreign::format::record::{self, RecordPiece};
use crate::inspect::finding::Code;
use crate::vfs::{self, File};

impl ForeignStore {
    /// Adds a finding if a file that is not read has the content or the name of a WAL or SSTable.
    pub(super) fn report_if_stray(&mut self, file: &Arc<dyn File>) -> Result<()> {
        let path = file.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let ending = name.rsplit_once('.').map_or("", |(_, ending)| ending);
        // RocksDB renames an obsolete file to `.trash` before it deletes the file.
        if file.size()? == 0 || ending == "trash" || vfs::is_desktop_metadata(&name) {
            return Ok(());
        }

        let (code, kind, tool) = if matches!(ending, "sst" | "ldb") || is_table(&**file) {
            // A manifest lists every live SSTable, whereas any WAL may hold newer writes.
            let code = if self.has_manifest() { Code::Orphan } else { Code::Uncertain };
            (code, "an SSTable", "beach-sstDump")
        } else if is_wal(file, &name)? {
            (Code::WalUnread, "a WAL", "beach-walDump")
        } else {
            return Ok(());
        };
        let what = format!(
            "it looks like {kind}, but was not read because its name is unexpected or its number is taken; examine it with {tool}"
        );
        self.findings.push(finding(code, path, what));
        Ok(())
    }
}

/// Whether a file starts with a WAL record, or is a `.log` file that is numbered or binary.
fn is_wal(file: &Arc<dyn File>, name: &str) -> Result<bool> {
    let head = vfs::read_all(&**file, record::BLOCK_SIZE as u64)?;
    if !matches!(record::piece(&head), RecordPiece::Intact { .. }) {
        let is_numbered = name.bytes().take_while(u8::is_ascii_digit).count() >= 6;
        return Ok(name.ends_with(".log") && (is_numbered || head.contains(&0)));
    }
    // Manifests have the same record format.
    Ok(!matches!(ForeignJournal::recognise(Arc::clone(file)), Ok(Some(it)) if !it.source.is_wal))
}
