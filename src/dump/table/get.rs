//! `beach-sstDump get`: looks up a key in SSTables.

use std::path::Path;
use std::sync::Arc;

use super::entry::Entry;
use super::foreign_parts::block_name;
use crate::cli::terminal_table::store_of;
use crate::cli::{ByteString, CliResult, CommandError, Status, fields, plural};
use crate::dump::Dump;
use crate::dump::finding_text::{affected_keys, verdict};
use crate::dump::selection::unknown_keyspace;
use crate::dump::table_files::TableFile;
use crate::foreign::store::parts::{ForeignBlock, ForeignItem, read_foreign_table};
use crate::inspect::table::{self, EntryReport, FilterAnswer, GetItem, GetTotals, TableTotals};
use crate::inspect::{Finding, KeyProbes, TableMeta, live_files};
use crate::session::Catalog;
use crate::shell_command::ShellCommand;
use crate::vfs::File;
use crate::{Error, Keyspace};

/// Returns the keyspace of `--keyspace`. An SSTable has only numbers, so its store supplies the names.
pub(super) fn keyspace(dump: &Dump<'_>, path: &Path, name: Option<&str>) -> CliResult<Keyspace> {
    let Some(name) = name else { return Ok(Keyspace::DEFAULT) };
    if let Ok(keyspace) = name.parse() {
        return Ok(keyspace);
    }

    // Another engine's SSTable holds a single column family.
    if !live_files::is_dir(&dump.vfs, path)
        && let Ok(TableFile { file, is_foreign: true, .. }) = TableFile::open(path)
    {
        return match family_name(&file)? {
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

/// Returns the name of an SSTable's column family, if its properties have one.
fn family_name(file: &Arc<dyn File>) -> CliResult<Option<String>> {
    let mut name = None;
    read_foreign_table(file, (Some(b""), true), &mut |item| -> CliResult<()> {
        if let ForeignItem::Head(head, _) = item {
            name = head.properties.family_name();
        }
        Ok(())
    })?;
    Ok(name)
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
        in_table(&mut dump, &TableFile::open(path)?, user)?
    };

    let found = if totals.versions > 0 { Status::Done } else { Status::Negative };
    let corruption = if totals.corrupt > 0 { Status::Corruption } else { Status::Done };
    if !dump.is_incomplete {
        dump.out.summary(totals)?;
    }
    Ok(dump.status.combine(found).combine(corruption))
}

fn in_store(dump: &mut Dump<'_>, dir: &Path, user: &[u8]) -> CliResult<GetTotals> {
    let may_hold = |table: &TableMeta| {
        (&*table.smallest.user..=&*table.largest.user).contains(&user)
            || table.ranges.tombstones.iter().any(|range| range.touches(user, user))
    };

    let mut all = GetTotals::default();
    dump.tables_if(dir, may_hold, |dump, table| {
        let TableFile { file, level, .. } = table;
        dump.out.report(fields!("table", path: ByteString::of(file.path()), level))?;
        let level = level.map_or(String::new(), |level| format!(" {level}"));
        dump.out.line(format_args!("{}{level}", file.path().display()))?;
        let totals = in_table(dump, table, user)?;
        all.versions += totals.versions;
        all.blocks += totals.blocks;
        all.corrupt += totals.corrupt;
        all.false_positive |= totals.false_positive;
        Ok(true)
    })?;

    if all.versions == 0 && !dump.is_incomplete {
        dump.out.hint("no SSTable has the key in this keyspace; --keyspace selects another, and `beach find` also searches the WAL files");
    }
    Ok(all)
}

fn in_table(dump: &mut Dump<'_>, table: &TableFile, user: &[u8]) -> CliResult<GetTotals> {
    let totals = if table.is_foreign {
        in_foreign_table(dump, &table.file, Keyspace::split(user).1)?
    } else {
        in_native_table(dump, &*table.file, user)?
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

/// Looks up a user key without consulting the Bloom filter.
fn in_foreign_table(dump: &mut Dump<'_>, file: &Arc<dyn File>, key: &[u8]) -> CliResult<GetTotals> {
    let print_findings = |dump: &mut Dump<'_>, findings: &[Finding]| -> CliResult<()> {
        for found in findings {
            dump.note_recoverable(found);
            dump.finding(Some(found))?;
            dump.out.line(format!("{}{}", verdict(found), affected_keys(dump, found)))?;
        }
        Ok(())
    };

    let totals = read_foreign_table(file, (Some(key), true), &mut |item| match item {
        ForeignItem::Head(head, findings) => {
            dump.out.source.engine = head.engine().map(|it| it.id());
            print_findings(dump, findings)
        }
        ForeignItem::Block(ForeignBlock { position, handle, entries, findings, .. }) => {
            if *entries > 0 {
                let t = if position.is_some() { "block" } else { "range_deletions" };
                dump.out.report(fields!(t, block: position, ..handle, versions: entries))?;
                let name = block_name(*position);
                let versions = plural(*entries, "version");
                dump.out.line(format!(
                    "{name} at {:#x}, {} bytes: {versions}",
                    handle.offset, handle.size
                ))?;
            }
            print_findings(dump, findings)
        }
        ForeignItem::Entry(it) => print_version(dump, it.position, None, &Entry::from(it)),
    })?;
    let TableTotals { entries: versions, blocks, corrupt, .. } = totals;
    Ok(GetTotals { versions, blocks, corrupt, false_positive: false })
}

fn print(dump: &mut Dump<'_>, item: &GetItem<'_>) -> CliResult<()> {
    match item {
        GetItem::Filter(answer, probes) => {
            dump.out.report(fields!("filter", answer, ..probes))?;
            dump.out.line(match answer {
                FilterAnswer::None => "filter: none, every key passes",
                FilterAnswer::Unknown => "filter: corrupt, no answer",
                FilterAnswer::Negative => "filter: negative, the key is not here",
                FilterAnswer::Passes => "filter: passes, the key may be here",
            })?;
            match probes {
                Some(probes) => print_probes(dump, probes),
                None => Ok(()),
            }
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
        GetItem::Corruption(found) => {
            dump.finding(Some(found))?;
            dump.out.line(format!("{}{}", verdict(found), affected_keys(dump, found)))
        }
    }
}

/// Prints the positions of the probed bits, and the value of each below it.
fn print_probes(dump: &mut Dump<'_>, KeyProbes { line, bits }: &KeyProbes) -> CliResult<()> {
    let label = format!("probed bits of line {line}");
    let positions: String = bits.iter().map(|it| format!("{:4}", it.bit)).collect();
    let values: String = bits.iter().map(|it| format!("{:4}", u8::from(it.is_set))).collect();
    dump.out.line(format_args!("    {label} {positions}"))?;
    dump.out.line(format_args!("    {:1$} {values}", "their values", label.len()))
}

/// Prints the entry with this index in its block. `offset` is the place of its value in the file.
fn print_version(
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
