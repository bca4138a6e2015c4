//! `--hex`: shows the bytes of each field of a WAL, and those of its corrupt and torn regions.

use std::path::PathBuf;

use crate::cli::dump::foreign_log;
use crate::cli::dump::hex_dump::{self, LINE_SIZE};
use crate::cli::{CliResult, Dump, Output, Status};
use crate::inspect::FileKind;
use crate::inspect::frames::{self, FileExpectation};
use crate::inspect::region::{Purpose, Region};
use crate::inspect::table::WindowReader;
use crate::inspect::wal::read_log;
use crate::vfs::File;

pub(super) fn hex(mut dump: Dump<'_>, paths: &[PathBuf]) -> CliResult {
    for path in paths {
        foreign_log::reject_foreign(path, "--hex")?;
    }
    dump.dump_paths(paths, |live| live.logs, dump_log)?;
    Ok(dump.status)
}

/// Dumps one WAL, and returns whether it is intact.
fn dump_log(dump: &mut Dump<'_>, file: &dyn File, expect: FileExpectation) -> CliResult<bool> {
    // Some corruption, such as a wrong sequence number, belongs to no single field.
    let totals = read_log(file, &expect, &mut |item| -> CliResult<()> {
        if let Some(found) = item.finding().filter(|found| found.is_damage()) {
            dump.add_status(Status::Damage);
            dump.out.error(found);
        }
        Ok(())
    })?;

    dump.out.line(format_args!("{}: WAL, {} bytes", file.path().display(), file.size()?))?;
    let mut window = WindowReader::new(file, file.size()?);
    let mut part = String::new();
    frames::layout(file, FileKind::Wal, &expect, &mut |region| {
        if part != region.part {
            part.clone_from(&region.part);
            dump.out.line(&part)?;
        }
        print_region(&mut window, &region, dump.out)
    })?;
    Ok(totals.damaged == 0)
}

fn print_region(
    window: &mut WindowReader<&dyn File>,
    region: &Region,
    out: &mut Output,
) -> CliResult<()> {
    let Region { offset, size, purpose, .. } = *region;
    if purpose == Purpose::Preallocated {
        return out.line(format_args!(" {offset:#010x}  {size} bytes"));
    }
    let is_unverified = matches!(purpose, Purpose::Torn | Purpose::Unexplained);
    if is_unverified {
        out.line(format_args!(" {size} unverified bytes: {}", region.value))?;
    }

    for at in (offset..offset + size).step_by(LINE_SIZE) {
        let bytes = window.get(at, (offset + size - at).min(LINE_SIZE as u64))?;
        let label = if is_unverified {
            format!("|{}|", hex_dump::as_text(bytes))
        } else if at == offset {
            hex_dump::label(region)
        } else {
            String::new()
        };
        out.line(format_args!(" {}", hex_dump::line(at, bytes, &label)))?;
    }
    Ok(())
}
