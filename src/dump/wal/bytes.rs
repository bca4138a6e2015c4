//! `--hex`: shows the bytes of each field of a WAL, and those of its corrupt and torn regions.

use std::path::PathBuf;

use crate::cli::{CliResult, Status};
use crate::dump::Dump;
use crate::dump::hex_dump::HexLayout;
use crate::inspect::frames::{self, FileExpectation};
use crate::inspect::wal::read_wal;
use crate::inspect::{FileKind, FileWindow};
use crate::vfs::File;

pub(super) fn hex(mut dump: Dump<'_>, paths: &[PathBuf], layout: HexLayout) -> CliResult {
    dump.dump_paths(
        paths,
        |live| Ok(live.wals),
        |dump: &mut Dump<'_>, file: &dyn File, expect| dump_wal(dump, file, expect, layout),
    )?;
    Ok(dump.status)
}

/// Dumps one WAL, and returns whether it is intact.
fn dump_wal(
    dump: &mut Dump<'_>,
    file: &dyn File,
    expect: FileExpectation,
    layout: HexLayout,
) -> CliResult<bool> {
    // Some corruption, such as a wrong sequence number, belongs to no single field.
    let totals = read_wal(file, &expect, &mut |item| -> CliResult<()> {
        if let Some(found) = item.finding().filter(|found| found.is_corruption()) {
            dump.add_status(Status::Corruption);
            dump.out.error(found);
        }
        Ok(())
    })?;

    dump.out.line(format_args!("{}: WAL, {} bytes", file.path().display(), file.size()?))?;
    let mut window = FileWindow::growing(file, file.size()?);
    let mut part = String::new();
    frames::layout(file, FileKind::Wal, &expect, &mut |region| {
        if part != region.part {
            part.clone_from(&region.part);
            dump.out.line(&part)?;
        }
        layout.print_from_file(&mut window, &region, dump.out)
    })?;
    Ok(totals.corrupt == 0)
}
