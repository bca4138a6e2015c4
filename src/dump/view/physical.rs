//! The physical view, which is the default in a pipe: a line for each part of a file, with its offset.

use super::FrameView;
use crate::cli::CliResult;
use crate::dump::Dump;
use crate::dump::finding_text::{missing_ops, verdict};
use crate::dump::header::HeaderPart;
use crate::inspect::frames::Hole;

pub(in crate::dump) struct PhysicalView;

impl FrameView for PhysicalView {
    fn header(&mut self, dump: &mut Dump<'_>, header: &dyn HeaderPart) -> CliResult<()> {
        header.print_text(dump)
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
        wal: Option<u32>,
    ) -> CliResult<()> {
        let what = match wal {
            Some(wal) => format!("log {wal}, which had this file before"),
            None => "an earlier use of the file, or a crash".to_owned(),
        };
        dump.out.line(format!("{offset:#010x} {size:>8} left by {what}"))
    }
}
