//! The start of a WAL or a manifest of any engine.

use std::path::Path;

use super::finding_text::verdict;
use super::foreign_log::{engines, kind_of};
use super::part::Part;
use crate::cli::{ByteString, CliResult, fields, finding};
use crate::dump::Dump;
use crate::foreign::store::journal::{Dialect, ForeignJournal};
use crate::inspect::frames::FileHeader;
use crate::inspect::{Finding, Header, utc};

pub(super) trait HeaderPart: Part {
    fn facts(&self) -> FileFacts<'_>;
}

/// The facts for the title of a file in a terminal view.
pub(super) struct FileFacts<'a> {
    pub(super) path: &'a Path,
    pub(super) size: u64,
    /// The engines that may have written the file, unless that is BeachDB.
    pub(super) engines: Option<String>,
    /// Whether the title must say that the store no longer needs the file.
    pub(super) is_retained: bool,
    pub(super) corruption: Option<&'a Finding>,
}

/// The start of a file of LevelDB, RocksDB or Pebble, which has no header on disk.
pub(super) struct ForeignHeader<'a> {
    pub(super) journal: &'a ForeignJournal,
    pub(super) size: u64,
}

impl Part for FileHeader {
    fn print_json(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        dump.out.report(fields!(
            "header",
            path: ByteString::of(&self.path),
            kind: self.kind,
            size: self.size,
            ..header: &self.header,
            keyspace_names: dump.legend_field(),
            ..corruption: finding::corruption(self.corruption.as_ref()),
        ))?;
        dump.is_legend_due = false;
        Ok(())
    }

    fn print_text(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        let facts = match self.header {
            Some(Header { kind, number, version, id, store, created_ms, .. }) => {
                let made = utc(created_ms);
                format!("{kind} {number}, format {version}, id {id}, store {store}, made {made}")
            }
            None => self.kind.to_string(),
        };
        dump.out.line(format_args!("{}: {facts}, {} bytes", self.path.display(), self.size))?;
        dump.print_legend()?;

        let Some(corruption) = &self.corruption else { return Ok(()) };
        dump.out.line(format_args!("0x00000000       64 header  {}", verdict(corruption)))
    }
}

impl HeaderPart for FileHeader {
    fn facts(&self) -> FileFacts<'_> {
        let corruption = self.corruption.as_ref();
        FileFacts {
            path: &self.path,
            size: self.size,
            engines: None,
            is_retained: false,
            corruption,
        }
    }
}

impl Part for ForeignHeader<'_> {
    fn print_json(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        let ForeignHeader { journal, size } = *self;
        dump.out.report(fields!(
            "header",
            path: ByteString::of(journal.file.path()),
            kind: kind_of(journal),
            size,
            number: journal.source.number,
            engines: journal.engines.iter().copied().map(Dialect::id).collect::<Vec<_>>(),
            old: (!journal.is_live).then_some(true),
        ))
    }

    fn print_text(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        let ForeignHeader { journal, size } = *self;
        let path = journal.file.path().display();
        let old = if journal.is_live { "" } else { "old " };
        let kind = kind_of(journal);
        let number = journal.source.number.map_or(String::new(), |number| format!(" {number}"));
        dump.out.line(format!("{path}: {old}{kind}{number} of {}, {size} bytes", engines(journal)))
    }
}

impl HeaderPart for ForeignHeader<'_> {
    fn facts(&self) -> FileFacts<'_> {
        FileFacts {
            path: self.journal.file.path(),
            size: self.size,
            engines: Some(engines(self.journal)),
            is_retained: !self.journal.is_live,
            corruption: None,
        }
    }
}
