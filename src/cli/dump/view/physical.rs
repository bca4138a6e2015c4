//! The physical view, which is the default in a pipe: a line for each part of a file, with its offset.

use std::fmt;

use super::FrameView;
use crate::cli::dump::finding_text::{missing_ops, verdict};
use crate::cli::dump::foreign_log::{engines, kind_of};
use crate::cli::{CliResult, Dump};
use crate::foreign::store::journal::ForeignJournal;
use crate::foreign::store::records::ForeignRecord;
use crate::inspect::frames::{FileHeader, Hole};
use crate::inspect::{Finding, Header, utc};

pub(in crate::cli::dump) struct PhysicalView;

impl FrameView for PhysicalView {
    fn header(&mut self, dump: &mut Dump<'_>, header: &FileHeader) -> CliResult<()> {
        let facts = match header.header {
            Some(Header { kind, number, version, id, store, created_ms, .. }) => {
                let made = utc(created_ms);
                format!("{kind} {number}, format {version}, id {id}, store {store}, made {made}")
            }
            None => header.kind.to_string(),
        };
        dump.out.line(format_args!("{}: {facts}, {} bytes", header.path.display(), header.size))?;
        dump.print_legend()?;

        let Some(damage) = &header.damage else { return Ok(()) };
        dump.out.line(format_args!("0x00000000       64 header  {}", verdict(damage)))
    }

    fn foreign_header(
        &mut self,
        dump: &mut Dump<'_>,
        journal: &ForeignJournal,
        size: u64,
    ) -> CliResult<()> {
        let path = journal.file.path().display();
        let old = if journal.is_live { "" } else { "old " };
        let kind = kind_of(journal);
        let number = journal.source.number.map_or(String::new(), |number| format!(" {number}"));
        dump.out.line(format!("{path}: {old}{kind}{number} of {}, {size} bytes", engines(journal)))
    }

    fn hole(&mut self, dump: &mut Dump<'_>, hole: &Hole) -> CliResult<()> {
        let Hole { offset, size, class, finding, .. } = hole;
        let missing = missing_ops(hole);
        dump.out.line(format!("{offset:#010x} {size:>8} {class}  {}{missing}", verdict(finding)))
    }

    fn unused(&mut self, dump: &mut Dump<'_>, offset: u64, size: u64) -> CliResult<()> {
        dump.out.line(format!("{offset:#010x} {size:>8} unused"))
    }

    fn remains(
        &mut self,
        dump: &mut Dump<'_>,
        offset: u64,
        size: u64,
        log: Option<u32>,
    ) -> CliResult<()> {
        let what = match log {
            Some(log) => format!("log {log}, which had this file before"),
            None => "an earlier use of the file, or a crash".to_owned(),
        };
        dump.out.line(format!("{offset:#010x} {size:>8} left by {what}"))
    }
}

impl PhysicalView {
    /// Prints the line of another engine's record.
    pub(in crate::cli::dump) fn record(
        dump: &mut Dump<'_>,
        record: &ForeignRecord<'_>,
        content: fmt::Arguments<'_>,
        damage: Option<&Finding>,
    ) -> CliResult<()> {
        let ForeignRecord { offset, size, is_skipped, .. } = *record;
        let skipped = if is_skipped { "; its engine skips it after the damage" } else { "" };
        let verdict = damage.map_or(String::new(), |found| format!("  {}", verdict(found)));
        dump.out.line(format_args!("{offset:#010x} {size:>8} {content}{skipped}{verdict}"))
    }
}
