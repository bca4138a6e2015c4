//! `beach-sstDump get`: looks up a key in SSTables.

use std::path::Path;

use super::entry::Entry;
use super::{foreign, metadata};
use crate::cli::dump::finding_text::verdict;
use crate::cli::dump::selection::unknown_keyspace;
use crate::cli::store::Catalog;
use crate::cli::view::store_of;
use crate::cli::{ByteString, CliResult, CommandError, Dump, Status, fields, plural};
use crate::inspect::table::{self, EntryReport, FilterAnswer, GetItem, GetTotals};
use crate::inspect::{TableMeta, live_files};
use crate::shell_command::ShellCommand;
use crate::vfs::{Access, File, Vfs};
use crate::{Error, Keyspace};

/// Returns the keyspace of `--keyspace`. An SSTable has only numbers, so its store supplies the names.
pub(super) fn keyspace(dump: &Dump<'_>, path: &Path, name: Option<&str>) -> CliResult<Keyspace> {
    let Some(name) = name else { return Ok(Keyspace::DEFAULT) };
    if let Ok(keyspace) = name.parse() {
        return Ok(keyspace);
    }

    // Another engine's SSTable holds a single column family.
    if let Ok(file) = dump.vfs.open(path, Access::Read)
        && !live_files::is_dir(&dump.vfs, path)
        && let Some(file) = foreign::open(dump, &*file)
    {
        return match foreign::family_name(&file)? {
            Some(own) if own != name => Err(CommandError::Usage(format!(
                "this SSTable belongs to the column family {own}, not to {name}"
            ))),
            _ => Ok(Keyspace::DEFAULT),
        };
    }

    let names = Catalog::load(store_of(path))?.keyspaces;
    names
        .and_then(|names| names.get(name).copied())
        .ok_or_else(|| CommandError::Usage(unknown_keyspace(name)))
}

/// Looks up a key in one SSTable, or in the SSTables of a store.
pub(super) fn get(mut dump: Dump<'_>, path: &Path, user: &[u8]) -> CliResult {
    if dump.is_foreign_store(path) {
        let detail = format!(
            "another engine wrote it, so `get` accepts only a single SSTable from it; run: {} find KEY",
            ShellCommand::beach(path)
        );
        return Err(Error::NotOurs { path: path.to_owned(), expected: "store", detail }.into());
    }

    dump.defer_legend(path);
    if dump.out.is_json() {
        dump.name_keyspace(Keyspace::split(user).0)?;
    }

    let totals = if live_files::is_dir(&dump.vfs, path) {
        in_store(&mut dump, path, user)?
    } else {
        let file = dump.vfs.open(path, Access::Read)?;
        in_table(&mut dump, &*file, user)?
    };

    let found = if totals.versions > 0 { Status::Done } else { Status::Negative };
    let damage = if totals.damaged > 0 { Status::Damage } else { Status::Done };
    if !dump.is_incomplete {
        dump.out.summary(totals)?;
    }
    Ok(dump.status.combine(found).combine(damage))
}

fn in_store(dump: &mut Dump<'_>, dir: &Path, user: &[u8]) -> CliResult<GetTotals> {
    let may_hold = |table: &TableMeta| {
        (&*table.smallest.user..=&*table.largest.user).contains(&user)
            || table.ranges.tombstones.iter().any(|range| range.touches(user, user))
    };

    let mut all = GetTotals::default();
    dump.tables_if(dir, may_hold, |dump, file, level| {
        dump.out.report(fields!("table", path: ByteString::of(file.path()), level))?;
        let level = level.map_or(String::new(), |level| format!(" {level}"));
        dump.out.line(format_args!("{}{level}", file.path().display()))?;
        let totals = in_table(dump, file, user)?;
        all.versions += totals.versions;
        all.blocks += totals.blocks;
        all.damaged += totals.damaged;
        all.false_positive |= totals.false_positive;
        Ok(true)
    })?;

    if all.versions == 0 && !dump.is_incomplete {
        dump.out.hint("no SSTable has the key in this keyspace; --keyspace selects another, and `beach find` also searches the WAL files");
    }
    Ok(all)
}

fn in_table(dump: &mut Dump<'_>, file: &dyn File, user: &[u8]) -> CliResult<GetTotals> {
    let totals = match foreign::open(dump, file) {
        Some(file) => foreign::get(dump, &file, Keyspace::split(user).1)?,
        None => in_native_table(dump, file, user)?,
    };
    if totals.false_positive {
        dump.out.line("the filter let the key pass: a false positive")?;
    }
    if totals.versions == 0 {
        let blocks = plural(totals.blocks, "block");
        let key = dump.quoted_key(user);
        dump.out.line(format!("{key} is not in the table; searched {blocks}"))?;
    }
    Ok(totals)
}

fn in_native_table(dump: &mut Dump<'_>, file: &dyn File, user: &[u8]) -> CliResult<GetTotals> {
    let (mut totals, covering) = table::get(file, user, &mut |item| print(dump, &item))?;
    for range in covering {
        totals.versions += 1;
        let found = EntryReport { key: &range.from, trailer: range.trailer(), value: &range.to };
        let entry = Entry::from(found);
        dump.out.report(fields!("range_tombstone", ..entry: entry.fields(dump.out)))?;
        dump.out.encoded_line_with(|line, out| {
            line.extend_from_slice(b"a range tombstone covers the key: ");
            entry.text_into(line, out);
        })?;
    }
    Ok(totals)
}

fn print(dump: &mut Dump<'_>, item: &GetItem<'_>) -> CliResult<()> {
    match item {
        GetItem::Filter(answer) => {
            dump.out.report(fields!("filter", answer))?;
            dump.out.line(match answer {
                FilterAnswer::None => "filter: none, every key passes",
                FilterAnswer::Unknown => "filter: damaged, no answer",
                FilterAnswer::Negative => "filter: negative, the key is not here",
                FilterAnswer::Passes => "filter: passes, the key may be here",
            })
        }
        GetItem::Block(block, handle, versions) => {
            dump.out.report(fields!("block", block, ..handle, versions))?;
            let offset = handle.offset;
            let size = handle.size;
            let versions = plural(*versions, "version");
            dump.out.line(format!("block {block} at {offset:#x}, {size} bytes: {versions}"))
        }
        GetItem::Version { entry, offset, found } => {
            print_version(dump, *entry, *offset, &Entry::from(*found))
        }
        GetItem::Damage(found) => {
            dump.finding(Some(found))?;
            dump.out.line(format!("{}{}", verdict(found), metadata::keys(dump, found)))
        }
    }
}

/// Prints the entry with this index in its block. `offset` is the place of its value in the file.
pub(super) fn print_version(
    dump: &mut Dump<'_>,
    index: u64,
    offset: Option<u64>,
    entry: &Entry<'_>,
) -> CliResult<()> {
    let offset = entry.value.and(offset);
    dump.out.report(fields!("version", entry: index, ..version: entry.fields(dump.out), offset))?;
    dump.out.encoded_line_with(|line, out| {
        line.extend_from_slice(format!("    entry {index}: ").as_bytes());
        entry.text_into(line, out);
        if let Some(offset) = offset {
            line.extend_from_slice(format!(", value at {offset:#x}").as_bytes());
        }
    })
}
