//! The view of `--json`: an object for each part of a file.

use serde::Serialize;

use super::FrameView;
use crate::cli::dump::foreign_log::kind_of;
use crate::cli::{ByteString, CliResult, Dump, fields, finding};
use crate::foreign::store::journal::{Dialect, ForeignJournal};
use crate::foreign::store::records::ForeignRecord;
use crate::inspect::Finding;
use crate::inspect::frames::{FileHeader, Hole};

pub(in crate::cli::dump) struct JsonView;

impl FrameView for JsonView {
    fn header(&mut self, dump: &mut Dump<'_>, header: &FileHeader) -> CliResult<()> {
        dump.out.report(fields!(
            "header",
            path: ByteString::of(&header.path),
            kind: header.kind,
            size: header.size,
            ..header: &header.header,
            keyspace_names: dump.legend_field(),
            ..damage: finding::damage(header.damage.as_ref()),
        ))?;
        dump.is_legend_due = false;
        Ok(())
    }

    fn foreign_header(
        &mut self,
        dump: &mut Dump<'_>,
        journal: &ForeignJournal,
        size: u64,
    ) -> CliResult<()> {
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

    fn hole(&mut self, dump: &mut Dump<'_>, hole: &Hole) -> CliResult<()> {
        let Hole { offset, size, class, finding, flipped, seqno_before, seqno_after } = hole;
        dump.out.report(fields!(
            "hole",
            offset,
            size,
            class,
            damaged: hole.is_damage(),
            code: finding.code.id(),
            detail: finding.detail(),
            flipped_offset: flipped.map(|(offset, _)| offset),
            flipped_bit: flipped.map(|(_, bit)| bit),
            seqno_before,
            seqno_after,
            ops_missing: hole.ops_missing(),
        ))
    }

    fn unused(&mut self, dump: &mut Dump<'_>, offset: u64, size: u64) -> CliResult<()> {
        dump.out.report(fields!("unused", offset, size))
    }

    fn remains(
        &mut self,
        dump: &mut Dump<'_>,
        offset: u64,
        size: u64,
        log: Option<u32>,
    ) -> CliResult<()> {
        dump.out.report(fields!("remains", offset, size, log))
    }
}

impl JsonView {
    /// Prints another engine's record as an object of the kind `t`.
    pub(in crate::cli::dump) fn record(
        dump: &mut Dump<'_>,
        t: &str,
        record: &ForeignRecord<'_>,
        content: impl Serialize,
        damage: Option<&Finding>,
    ) -> CliResult<()> {
        dump.out.report(fields!(
            t,
            offset: record.offset,
            size: record.size,
            synced_upto: 0,
            ..content,
            skipped: record.is_skipped.then_some(true),
            ..damage: finding::damage(damage),
        ))
    }
}
