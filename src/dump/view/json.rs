//! The view of `--json`: an object for each part of a file.

use super::FrameView;
use crate::cli::{CliResult, fields};
use crate::dump::Dump;
use crate::dump::header::HeaderPart;
use crate::inspect::frames::Hole;

pub(in crate::dump) struct JsonView;

impl FrameView for JsonView {
    fn header(&mut self, dump: &mut Dump<'_>, header: &dyn HeaderPart) -> CliResult<()> {
        header.print_json(dump)
    }

    fn hole(&mut self, dump: &mut Dump<'_>, hole: &Hole) -> CliResult<()> {
        let Hole { offset, size, class, finding, flipped, seqno_before, seqno_after } = hole;
        dump.out.report(fields!(
            "hole",
            offset,
            size,
            class,
            damaged: hole.is_corruption(),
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
        wal: Option<u32>,
    ) -> CliResult<()> {
        dump.out.report(fields!("remains", offset, size, log: wal))
    }
}
