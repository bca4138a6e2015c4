//! `--unverified`: prints the entries in the truncated and corrupt parts of another engine's WALs
//! and SSTables.

use std::path::{Path, PathBuf};

use super::table_files::TableFile;
use crate::cli::{ByteString, CliResult, CommandError, Output, Status, fields, finding, plural};
use crate::dump::Dump;
use crate::foreign::store::unverified::{self, PartialEntry, UnverifiedItem};
use crate::inspect::{FileKind, FileType, identify};
use crate::vfs::File;

/// Prints the unverified operations of the WALs at the paths, including obsolete WALs.
pub(super) fn wals(mut dump: Dump<'_>, paths: &[PathBuf]) -> CliResult {
    let mut count = 0;
    let mut dump_wal = |dump: &mut Dump<'_>, file: &dyn File, number| {
        reject_own(file)?;
        unverified::read_wal(file, number, &mut |item| print(dump, file.path(), item, &mut count))
            .map(|()| true)
    };
    for path in paths {
        let is_recognized = dump.dump_foreign_files(
            path,
            FileKind::Wal,
            /* with_old */ true,
            |dump, wal, _| dump_wal(dump, &*wal.file, wal.source.number),
        )?;
        // A WAL without an intact fragment cannot be recognized, but may still have readable data.
        if !is_recognized {
            let path = std::slice::from_ref(path);
            dump.dump_paths(
                path,
                |live| Ok(live.wals),
                |dump, file, _| dump_wal(dump, file, None),
            )?;
        }
    }
    end(dump, count)
}

/// Prints the unverified entries of the SSTables at the paths.
pub(super) fn tables(mut dump: Dump<'_>, paths: &[PathBuf]) -> CliResult {
    let mut count = 0;
    dump.tables(paths, |dump, TableFile { file, .. }| {
        reject_own(&**file)?;
        unverified::read_table(file, &mut |item| print(dump, file.path(), item, &mut count))
            .map(|()| true)
    })?;
    end(dump, count)
}

fn reject_own(file: &dyn File) -> CliResult<()> {
    match identify(file)? {
        FileType::Unknown => Ok(()),
        _ => Err(CommandError::Usage(format!(
            "--unverified reads only the WALs and SSTables of LevelDB, RocksDB and Pebble, but not {}; for BeachDB's files, see --hex",
            file.path().display()
        ))),
    }
}

/// Prints an item. `count` is the number of entries printed so far.
fn print(
    dump: &mut Dump<'_>,
    path: &Path,
    item: UnverifiedItem<'_>,
    count: &mut u64,
) -> CliResult<()> {
    match item {
        UnverifiedItem::Finding(found) => {
            dump.add_status(finding::status(found));
            finding::report(dump.out, found)?;
            if found.is_corruption() {
                dump.out.error(found);
            } else {
                dump.out.hint(found);
            }
            Ok(())
        }
        UnverifiedItem::ColumnarBlock(offset) => {
            let place = finding::place(path, Some(offset), None);
            dump.out
                .warn(format_args!("{place}: --unverified cannot decode a corrupt columnar block"));
            Ok(())
        }
        UnverifiedItem::Entry(offset, entry) => {
            *count += 1;
            print_entry(dump.out, path, offset, entry)
        }
    }
}

fn print_entry(
    out: &mut Output,
    path: &Path,
    offset: u64,
    entry: PartialEntry<'_>,
) -> CliResult<()> {
    let PartialEntry { key, seqno, kind, value, value_size } = entry;
    if out.is_json() {
        return out.report(fields!(
            "unverified",
            key: ByteString(key),
            seqno,
            kind: kind.id(),
            value_size,
            readable_size: value.len(),
            value: ByteString(value),
            path: ByteString::of(path),
            offset,
        ));
    }

    let key = out.data.user_key(key);
    let kind = kind.id().to_uppercase();
    let readable = value.len();
    let value = out.data.value(value);
    out.line(format!(
        "{key}\t#{seqno}\t{kind}\tunverified, {readable} of {value_size} bytes\t{value}"
    ))
}

fn end(mut dump: Dump<'_>, count: u64) -> CliResult {
    if count > 0 {
        let entries = plural(count, "unverified entry");
        dump.out.warn(format_args!("printed {entries}; any of these bytes may be wrong"));
    } else if !dump.is_incomplete {
        dump.out.hint("found no readable entry in a truncated or corrupt region");
    }
    dump.add_status(if count > 0 { Status::Losses } else { Status::Negative });
    dump.end(fields!(entries: count))
}
