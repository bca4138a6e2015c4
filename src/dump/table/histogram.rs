//! `beach-sstDump histogram`: shows the distribution of sizes and key prefixes.

use std::path::PathBuf;
use std::sync::Arc;

use super::largest_values::{LargeValue, LargestValues};
use crate::Level;
use crate::cli::{CliResult, KeyFields, TextTable, fields, plural, terminal_table};
use crate::dump::Dump;
use crate::dump::keyspace_legend::keyspace_names;
use crate::dump::table_files::TableFile;
use crate::foreign::store::parts::{ForeignItem, read_foreign_table};
use crate::inspect::table::{Histogram, Sizes, TableItem, TableTotals};
use crate::shell_command::ShellCommand;
use crate::vfs::File;

/// The width of the longest bar, in terminal columns.
const BAR_WIDTH: u64 = 40;

/// The maximum number of prefixes to list. The prefixes with the most entries are chosen.
const PREFIXES_SHOWN: usize = 64;

/// Counts sizes and prefixes over all given SSTables.
pub(super) fn histogram(mut dump: Dump<'_>, paths: &[PathBuf], prefix_size: usize) -> CliResult {
    // JSON has the numbers of keyspaces. So does a histogram of several stores, whose names may differ.
    let mut stores: Vec<_> = paths.iter().map(|path| terminal_table::store_of(path)).collect();
    stores.dedup();
    if let [store] = stores[..]
        && !dump.out.is_json()
    {
        dump.out.data.keyspaces = keyspace_names(store);
    }

    let mut counts = Histogram::default();
    let mut largest = LargestValues::default();
    let mut entries = 0;
    let mut corrupt = 0;
    dump.tables(paths, |dump, TableFile { file, level, is_foreign }| {
        let count = if *is_foreign { count_foreign } else { count_native };
        let totals = count(dump, file, *level, &mut counts, &mut largest, prefix_size)?;
        entries += totals.entries;
        corrupt += totals.corrupt;
        if totals.corrupt > 0 {
            let path = file.path().display();
            let places = plural(totals.corrupt, "corrupt place");
            let command = ShellCommand::new("beach-sstDump").path(file.path());
            dump.out.error(format!("{path} has {places}; run: {command}"));
        }
        Ok(totals.corrupt == 0)
    })?;

    for (name, title, sizes) in [
        ("key_size", "key sizes in bytes", &counts.keys),
        ("value_size", "value sizes in bytes", &counts.values),
        ("block_entries", "entries per data block", &counts.blocks),
    ] {
        print_distribution(&mut dump, name, title, sizes)?;
    }
    largest.print(dump.out)?;
    prefixes(&mut dump, prefix_size, &counts)?;
    dump.end(fields!(
        entries,
        prefixes: counts.prefixes.len(),
        other_prefixes_entries: counts.other_prefixes,
        damaged: corrupt,
    ))
}

/// Counts the entries of a BeachDB SSTable.
fn count_native(
    dump: &mut Dump<'_>,
    file: &Arc<dyn File>,
    level: Option<Level>,
    counts: &mut Histogram,
    largest: &mut LargestValues,
    prefix_size: usize,
) -> CliResult<TableTotals> {
    counts.add(&**file, prefix_size, &mut |item| {
        if let TableItem::Entry(entry) = &item
            && let Some(value) = entry.user_value()
        {
            largest.offer(value.len(), file.path(), || {
                let KeyFields { keyspace, key, .. } = dump.out.data.key_fields(entry.key);
                LargeValue { keyspace, key: key.0.to_vec(), seqno: entry.trailer.seqno() }
            });
        }
        let found = item.finding().map(|found| found.clone().in_level(level));
        dump.finding(found.as_ref())
    })
}

/// Adds the entries of a foreign SSTable to the histogram.
fn count_foreign(
    dump: &mut Dump<'_>,
    file: &Arc<dyn File>,
    level: Option<Level>,
    counts: &mut Histogram,
    largest: &mut LargestValues,
    prefix_size: usize,
) -> CliResult<TableTotals> {
    let mut family = None;
    read_foreign_table(file, (None, true), &mut |item| match item {
        ForeignItem::Head(head, findings) => {
            family = head.properties.family_name().filter(|name| name != crate::DEFAULT_NAME);
            dump.table_findings(findings, level)
        }
        ForeignItem::Block(block) => {
            if block.position.is_some() && block.entries > 0 {
                counts.blocks.add(block.entries);
            }
            dump.table_findings(&block.findings, level)
        }
        ForeignItem::Entry(entry) => {
            counts.keys.add(entry.key.len() as u64);
            if !entry.is_tombstone() {
                counts.values.add(entry.value.len() as u64);
                largest.offer(entry.value.len(), file.path(), || LargeValue {
                    keyspace: family.clone(),
                    key: entry.key.to_vec(),
                    seqno: entry.seqno,
                });
            }
            let prefix = &entry.key[..prefix_size.min(entry.key.len())];
            counts.count(&crate::Key::stored(prefix), 1);
            Ok(())
        }
    })
}

fn print_distribution(
    dump: &mut Dump<'_>,
    name: &str,
    title: &str,
    sizes: &Sizes,
) -> CliResult<()> {
    let buckets = sizes.buckets();
    for (from, upto, count) in &buckets {
        dump.out.report(fields!("bucket", of: name, from, upto, count))?;
    }

    let Some((low, high)) = sizes.bounds else { return Ok(()) };
    let mean = sizes.sum as f64 / sizes.count.max(1) as f64;
    dump.out
        .line(format!("{title}: {} counted, {low} to {high}, {mean:.1} on average", sizes.count))?;
    let most = buckets.iter().map(|(_, _, count)| *count).max().unwrap_or(1);
    let mut table = TextTable::new("from\tto\tcount\t");
    for (from, upto, count) in buckets {
        table.row(format_args!("{from}\t{upto}\t{count}\t{}", bar(count, most)));
    }
    dump.out.table(&table)?;
    dump.out.line("")
}

fn prefixes(dump: &mut Dump<'_>, size: usize, counts: &Histogram) -> CliResult<()> {
    for (prefix, count) in &counts.prefixes {
        let KeyFields { keyspace, key: prefix, .. } = dump.out.data.key_fields(prefix);
        dump.out.report(fields!("prefix", keyspace, prefix, count))?;
    }

    let mut shown: Vec<(&Vec<u8>, u64)> =
        counts.prefixes.iter().map(|(prefix, count)| (prefix, *count)).collect();
    shown.sort_by_key(|(prefix, count)| (std::cmp::Reverse(*count), *prefix));
    let most = shown.first().map_or(1, |(_, count)| *count);
    let left: u64 = shown.iter().skip(PREFIXES_SHOWN).map(|(_, count)| count).sum();
    let others = shown.len().saturating_sub(PREFIXES_SHOWN);
    shown.truncate(PREFIXES_SHOWN);
    shown.sort_unstable();

    dump.out.line(format!("entries by the first {} of the key:", plural(size as u64, "byte")))?;
    let mut table = TextTable::new("prefix\tcount\t");
    for (prefix, count) in shown {
        let KeyFields { keyspace, key, .. } = dump.out.data.key_fields(prefix);
        let label = keyspace.map_or(String::new(), |name| format!("[{name}] "));
        table.row(format_args!("{label}{}\t{count}\t{}", dump.quoted(key.0), bar(count, most)));
    }
    dump.out.table(&table)?;

    let left = left + counts.other_prefixes;
    match (others, left) {
        (_, 0) => Ok(()),
        (0, left) => dump.out.line(format!("and {left} entries with other prefixes")),
        (others, left) => dump.out.line(format!("and {left} entries with {others} other prefixes")),
    }
}

/// Draws a bar for `count`, scaled to the largest count, `most`. A nonzero count is at least one
/// column wide.
fn bar(count: u64, most: u64) -> String {
    let width = (count * BAR_WIDTH).div_ceil(most.max(1));
    "#".repeat(usize::try_from(width).unwrap_or_default())
}
