//! Explains the bytes of WALs and manifests, which have the same frames: `--hex` and `at`.

use std::path::{Path, PathBuf};

use super::Dump;
use super::hex_dump::HexLayout;
use crate::cli::{ByteString, CliResult, Output, Status, fields};
use crate::inspect::frames::{self, FileExpectation};
use crate::inspect::live_files::LiveFiles;
use crate::inspect::manifest::read_manifest;
use crate::inspect::region::{Purpose, Region};
use crate::inspect::wal::read_wal;
use crate::inspect::{FileKind, FileWindow, Finding};
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, File, Vfs};

/// Runs `--hex`: shows the bytes of each field, and those of the corrupt and torn regions. A store
/// stands for its live WALs, or for its current manifest.
pub(super) fn hex(
    mut dump: Dump<'_>,
    kind: FileKind,
    paths: &[PathBuf],
    layout: HexLayout,
) -> CliResult {
    let pick = |live: LiveFiles| {
        Ok(match kind {
            FileKind::Wal => live.wals,
            FileKind::Manifest => {
                Vec::from_iter(live.manifest.map(|it| (it, live.manifest_expect)))
            }
        })
    };

    let mut regions = 0;
    dump.dump_paths(paths, pick, |dump, file, expect| {
        let findings = corruption(file, kind, &expect)?;
        print_heading(dump, file, kind, &findings)?;

        let mut window = FileWindow::growing(file, file.size()?);
        let mut part = String::new();
        frames::layout(file, kind, &expect, &mut |region| {
            regions += 1;
            if dump.out.is_json() {
                return report_region(&mut window, &region, dump.out);
            }
            if part != region.part {
                part.clone_from(&region.part);
                dump.out.line(&part)?;
            }
            layout.print_from_file(&mut window, &region, dump.out)
        })?;
        Ok(findings.is_empty())
    })?;
    dump.end(fields!(regions))
}

/// Returns the corruption in a file. Some of it, such as a wrong sequence number, belongs to no single
/// field.
fn corruption(
    file: &dyn File,
    kind: FileKind,
    expect: &FileExpectation,
) -> CliResult<Vec<Finding>> {
    let mut findings = Vec::new();
    let mut keep = |found: Option<&Finding>| -> CliResult<()> {
        findings.extend(found.filter(|found| found.is_corruption()).cloned());
        Ok(())
    };
    match kind {
        FileKind::Wal => _ = read_wal(file, expect, &mut |item| keep(item.finding()))?,
        FileKind::Manifest => _ = read_manifest(file, expect, &mut |item| keep(item.finding()))?,
    }
    Ok(findings)
}

fn print_heading(
    dump: &mut Dump<'_>,
    file: &dyn File,
    kind: FileKind,
    findings: &[Finding],
) -> CliResult<()> {
    for found in findings {
        dump.add_status(Status::Corruption);
        dump.out.error(found);
    }

    let path = file.path();
    let size = file.size()?;
    dump.out.line(format_args!("{}: {}, {size} bytes", path.display(), kind.name()))?;
    let kind = kind.name().to_lowercase();
    dump.out.report(fields!("header", path: ByteString::of(path), kind, size))?;
    for found in findings {
        dump.finding(Some(found))?;
    }
    Ok(())
}

fn report_region(
    window: &mut FileWindow<&dyn File>,
    region: &Region,
    out: &mut Output,
) -> CliResult<()> {
    let hex = match region.purpose {
        Purpose::Preallocated => None,
        _ => Some(hex::encode(window.get(region.offset, region.size)?)),
    };
    out.report(fields!("region", ..region, hex))
}

/// Runs `at`: shows the part and the field that the byte at `offset` belongs to.
pub(super) fn at(kind: FileKind, path: &Path, offset: u64, out: &mut Output) -> CliResult {
    let file = OsVfs.open(path, Access::Read)?;
    let found = frames::region_at(&*file, kind, &FileExpectation::default(), offset)?;
    let Some(region) = found else {
        let size = file.size()?;
        out.hint(format_args!("{} has only {size} bytes", path.display()));
        out.summary(fields!(regions: 0))?;
        return Ok(Status::Negative);
    };

    out.line(format!("{}@{offset:#x}: {}", path.display(), region_line(&region)))?;
    out.report(fields!("region", ..region: &region, byte: offset))?;
    let status = match region.purpose {
        Purpose::Unexplained => Status::Corruption,
        _ => Status::Done,
    };
    out.end(status, fields!(regions: 1))
}

/// Formats a region, as in `batch frame at 0x40: first seqno = 1 (field, 8 bytes from 0x58)`.
fn region_line(region: &Region) -> String {
    let Region { offset, size, purpose, part, name, value, .. } = region;
    let value = if value.is_empty() { String::new() } else { format!(" = {value}") };
    let s = if *size == 1 { "" } else { "s" };
    format!("{part}: {name}{value} ({purpose}, {size} byte{s} from {offset:#x})")
}
