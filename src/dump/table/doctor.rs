//! `beach-sstDump doctor`: diagnoses and fixes corrupt SSTables.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::cli::{CliResult, CommandError, Status, fields, plural};
use crate::dump::Dump;
use crate::dump::finding_text::{affected_keys, verdict};
use crate::dump::table_files::TableFile;
use crate::foreign::store as foreign;
use crate::inspect::live_files;
use crate::inspect::open_files::FileOpener;
use crate::inspect::table::doctor::{self, Diagnosis};
use crate::vfs::File;

/// Diagnoses corrupt SSTables. With `copy`, writes a fixed copy of a single SSTable.
pub(super) fn doctor(mut dump: Dump<'_>, paths: &[PathBuf], copy: Option<&Path>) -> CliResult {
    if copy.is_some() && paths.len() > 1 {
        return Err(CommandError::Usage("--write-fixed takes only one SSTable".to_owned()));
    }

    let others = open_all(&dump, paths);
    let mut corrupt = 0;
    let mut fixable = 0;
    let mut written = None;
    dump.tables(paths, |dump, table| {
        let file = &*table.file;
        let other_tables = others.iter().filter(|other| other.path() != file.path());
        let other_tables: Vec<&dyn File> = other_tables.map(|other| &**other).collect();
        let mut diagnoses = if table.is_foreign {
            foreign::doctor(Arc::clone(&table.file))?
        } else {
            doctor::doctor(file, &other_tables)?
        };

        for notice in diagnoses.extract_if(.., |it| !it.finding.is_corruption()) {
            dump.out.warn(&notice.finding);
        }
        for diagnosis in &mut diagnoses {
            diagnosis.finding = diagnosis.finding.clone().in_level(table.level);
            if diagnosis.cure.is_none() {
                dump.note_recoverable(&diagnosis.finding);
            }
            print_diagnosis(dump, diagnosis)?;
        }

        let patched = diagnoses.iter().filter(|diagnosis| diagnosis.cure.is_some()).count();
        corrupt += diagnoses.len() as u64;
        fixable += patched as u64;
        let path = file.path().display();
        let problems = plural(diagnoses.len() as u64, "problem");
        dump.out.line(match diagnoses.len() {
            0 => format!("{path}: intact, nothing to do"),
            _ => format!("{path}: {problems}, of which {patched} can be fixed"),
        })?;

        if let Some(copy) = copy {
            written = write(dump, table, &diagnoses, copy)?;
            return Ok(diagnoses.is_empty() || written.is_some());
        }
        Ok(diagnoses.is_empty())
    })?;

    if written.is_some_and(|left| left > 0) {
        dump.add_status(Status::Losses);
    }
    dump.end(fields!(damaged: corrupt, mendable: fixable, left: written))
}

/// Opens all SSTables at the paths. Skips any SSTable that cannot be opened, because the dump
/// reports that error later.
fn open_all(dump: &Dump<'_>, paths: &[PathBuf]) -> Vec<Arc<dyn File>> {
    let mut opener = FileOpener::new(&dump.vfs, Path::new("."));
    let mut files = Vec::new();
    for path in paths {
        let tables = if live_files::is_dir(&dump.vfs, path) {
            live_files::live(&dump.vfs, path).map(|live| live.tables).unwrap_or_default()
        } else {
            vec![(path.clone(), None)]
        };
        files.extend(tables.iter().filter_map(|(path, _)| opener.open(path).ok()?));
    }
    files
}

fn print_diagnosis(dump: &mut Dump<'_>, diagnosis: &Diagnosis) -> CliResult<()> {
    let Diagnosis { finding, causes, cure } = diagnosis;
    if dump.out.is_json() {
        dump.finding(Some(finding))?;
        let cure = cure.as_ref();
        return dump.out.report(fields!(
            "diagnosis",
            code: finding.code.id(),
            offset: finding.offset,
            size: finding.size,
            causes,
            mendable: cure.is_some(),
            cure_offset: cure.map(|cure| cure.offset),
            cure_size: cure.map(|cure| cure.bytes.len()),
            cure_from: cure.map(|cure| cure.from),
        ));
    }

    let place = match (finding.offset, finding.size) {
        (Some(offset), Some(size)) => format!("{offset:#010x} {size:>8} "),
        _ => String::new(),
    };
    dump.out.line(format!("{place}{}{}", verdict(finding), affected_keys(dump, finding)))?;
    for cause in causes {
        dump.out.line(format!("    cause: {cause}"))?;
    }

    dump.out.line(match cure {
        Some(cure) if cure.bytes.is_empty() => {
            format!("    cure: truncate the file at {:#x}, by {}", cure.offset, cure.from)
        }
        Some(cure) if cure.bytes.len() == 1 => {
            format!("    cure: {:#04x} at {:#x}, by {}", cure.bytes[0], cure.offset, cure.from)
        }
        Some(cure) => {
            let size = cure.bytes.len();
            format!("    cure: {size} bytes at {:#x}, rebuilt from {}", cure.offset, cure.from)
        }
        None => "    cure: none is known".to_owned(),
    })
}

/// Writes the fixed copy, if anything can be fixed. Returns the number of corrupt regions left in
/// the copy.
fn write(
    dump: &mut Dump<'_>,
    table: &TableFile,
    diagnoses: &[Diagnosis],
    copy: &Path,
) -> CliResult<Option<u64>> {
    let changes = doctor::changes(diagnoses);
    if changes.is_empty() {
        if !diagnoses.is_empty() {
            dump.out.error(format!("nothing can be fixed; {} was not written", copy.display()));
        }
        return Ok(None);
    }

    let write_fixed = if table.is_foreign { foreign::write_fixed } else { doctor::write_fixed };
    let left = write_fixed(&dump.vfs, &*table.file, &changes, copy)?;
    let copy = copy.display();
    match left {
        0 => dump.out.hint(format!("wrote {copy}; the copy is intact")),
        _ => dump.out.warn(format!("wrote {copy}, with {} left", plural(left, "corrupt place"))),
    }
    Ok(Some(left))
}
