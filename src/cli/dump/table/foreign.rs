//! `beach-sstDump` for the SSTables of LevelDB, RocksDB and Pebble.

use std::path::Path;
use std::sync::Arc;

use super::entry::Entry;
use super::get::print_version;
use super::largest_values::{LargeValue, LargestValues};
use super::metadata;
use crate::cli::dump::OpenedFile;
use crate::cli::dump::finding_text::verdict;
use crate::cli::dump::recorded::TableRecord;
use crate::cli::{ByteString, CliResult, Dump, Output, Status, fields, finding, plural, waiting};
use crate::foreign::store::parts::{
    ForeignBlock, ForeignEntry, ForeignHandle, ForeignHead, ForeignItem, is_foreign_table,
    read_foreign_table,
};
use crate::foreign::store::{ForeignStore, dialect_of};
use crate::inspect::table::{GetTotals, Histogram, TableTotals};
use crate::inspect::{Finding, live_files};
use crate::shell_command::ShellCommand;
use crate::vfs::{Access, File, Vfs};
use crate::{Error, Level};

impl Dump<'_> {
    pub(in crate::cli::dump) fn is_foreign_store(&self, path: &Path) -> bool {
        live_files::is_dir(&self.vfs, path) && dialect_of(&self.vfs, path).is_some()
    }

    /// Opens the live SSTables of a LevelDB, RocksDB or Pebble store, and reports corruption in the
    /// store's other files.
    pub(in crate::cli::dump) fn foreign_tables(
        &mut self,
        dir: &Path,
    ) -> crate::Result<Vec<OpenedFile<TableRecord>>> {
        let store = waiting::retry_while_moved(|| ForeignStore::open_without_scan(&self.vfs, dir))?;
        for found in store.findings().iter().filter(|it| it.is_damage()) {
            self.add_status(Status::Damage);
            self.out.error(found);
            self.elsewhere.push(found.clone());
        }
        Ok(store
            .live_tables()
            .map(|(file, level)| (Ok(Arc::clone(file)), TableRecord { level, meta: None }))
            .collect())
    }
}

/// Reopens the file if it is another engine's SSTable.
pub(super) fn open(dump: &Dump<'_>, file: &dyn File) -> Option<Arc<dyn File>> {
    dump.vfs.open(file.path(), Access::Read).ok().filter(is_foreign_table)
}

/// Returns the name of an SSTable's column family, if its properties have one.
pub(super) fn family_name(file: &Arc<dyn File>) -> CliResult<Option<String>> {
    let mut name = None;
    read_foreign_table(file, (Some(b""), true), &mut |item| -> CliResult<()> {
        if let ForeignItem::Head(head, _) = item {
            name = head.properties.family_name();
        }
        Ok(())
    })?;
    Ok(name)
}

/// Fails if the file is another engine's SSTable. `what` names the requested option or command,
/// which supports only BeachDB's format.
pub(super) fn reject_foreign(dump: &Dump<'_>, file: &dyn File, what: &str) -> CliResult<()> {
    let Some(file) = open(dump, file) else { return Ok(()) };
    let detail = format!(
        "LevelDB, RocksDB or Pebble wrote it, and {what} supports only BeachDB's SSTables; run: {}",
        ShellCommand::new("beach-sstDump --entries").path(file.path())
    );
    Err(Error::NotOurs { path: file.path().to_owned(), expected: "table", detail }.into())
}

/// Looks up a user key without consulting the Bloom filter.
pub(super) fn get(dump: &mut Dump<'_>, file: &Arc<dyn File>, key: &[u8]) -> CliResult<GetTotals> {
    let print_findings = |dump: &mut Dump<'_>, findings: &[Finding]| -> CliResult<()> {
        for found in findings {
            dump.note_recoverable(found);
            dump.finding(Some(found))?;
            dump.out.line(format!("{}{}", verdict(found), metadata::keys(dump, found)))?;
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
                let name = name(*position);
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
    let TableTotals { entries: versions, blocks, damaged, .. } = totals;
    Ok(GetTotals { versions, blocks, damaged, false_positive: false })
}

/// Adds the entries of a foreign SSTable to the histogram.
pub(super) fn count(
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
            report(dump, findings, level)
        }
        ForeignItem::Block(block) => {
            if block.position.is_some() && block.entries > 0 {
                counts.blocks.add(block.entries);
            }
            report(dump, &block.findings, level)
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

fn report(dump: &mut Dump<'_>, findings: &[Finding], level: Option<Level>) -> CliResult<()> {
    for found in findings {
        dump.note_recoverable(found);
    }
    for found in findings {
        dump.finding(Some(&found.clone().in_level(level)))?;
    }
    Ok(())
}

pub(super) fn head(
    dump: &mut Dump<'_>,
    file: &dyn File,
    head: &ForeignHead,
    findings: &[Finding],
    level: Option<Level>,
) -> CliResult<()> {
    let path = file.path();
    let size = file.size()?;
    let checksum = head.format.checksum.kind;
    let engine = head.engine();
    let version = head.footer.map(|it| it.format.version);
    dump.out.source.engine = engine.map(|it| it.id());
    dump.out.report(fields!(
        "header",
        path: ByteString::of(path),
        kind: "table",
        size,
        footer_offset: head.footer.map(|it| it.offset),
        format_version: version,
        engine: dump.out.source.engine,
        checksum,
    ))?;

    let engine = engine.map_or("LevelDB, RocksDB or Pebble", |it| it.name());
    let version = version.map_or(String::new(), |it| format!(", format {it}"));
    dump.out.line(format!(
        "{}: table of {engine}{version}, checksum {checksum}, {size} bytes",
        path.display()
    ))?;

    let mut parts = head.meta_blocks();
    parts.retain(|(handle, _)| Some(*handle) != head.ranges());
    if let Some(index) = head.index() {
        parts.push((index, "index"));
    }
    if let Some(footer) = head.footer {
        let own = ForeignHandle { offset: footer.offset, size: size - footer.offset };
        parts.extend([(footer.meta, "meta index"), (own, "footer")]);
    }
    parts.sort_unstable();
    for (handle, name) in parts.into_iter().rev() {
        let is_damaged = findings.iter().any(|it| it.offset == Some(handle.offset));
        dump.out.report(fields!("meta", name, ..handle))?;
        dump.out.line(place(handle, name, is_damaged))?;
        if Some(handle) == head.properties_block() {
            properties(dump, head)?;
        }
    }

    for found in findings {
        let offset = found.offset.map_or(String::new(), |it| format!("{it:#010x} "));
        dump.out.line(format!("{offset}{}{}", verdict(found), metadata::keys(dump, found)))?;
    }
    warn_of_range_keys(dump.out, head);
    if head.has_plain_keys {
        dump.out.hint("this SSTable has plain keys, so it is not part of a store; each entry is shown as a put with sequence number 0");
    }
    if head.properties.ingested() == Some(0) && head.properties.family().is_none() {
        dump.out.hint("this SSTable was built for ingestion: its sequence number 0 is a placeholder, and the store's manifest holds the real one");
    }
    report(dump, findings, level)
}

/// Returns the text that names an SSTable's column family before each key.
pub(super) fn family_label(head: &ForeignHead) -> String {
    let family = head.properties.family_name().filter(|name| name != "default");
    family.map_or(String::new(), |name| format!("[{name}] "))
}

pub(super) fn warn_of_range_keys(out: &mut Output, head: &ForeignHead) {
    if head.has_range_keys() {
        out.warn("this SSTable also has Pebble range keys, which are not shown");
    }
}

fn properties(dump: &mut Dump<'_>, head: &ForeignHead) -> CliResult<()> {
    for (name, value) in &head.properties.0 {
        let number = head.properties.number(name);
        dump.out.report(
            fields!("property", name, number, value: number.is_none().then_some(ByteString(value))),
        )?;
        let value =
            number.map_or_else(|| format!("\"{}\"", value.escape_ascii()), |it| it.to_string());
        dump.out.line(format!("    {name} {value}"))?;
    }
    Ok(())
}

pub(super) fn block(
    dump: &mut Dump<'_>,
    block: &ForeignBlock,
    compression: Option<&str>,
    level: Option<Level>,
) -> CliResult<()> {
    let ForeignBlock { position, handle, packing, entries, bounds, findings } = block;
    dump.out.report(fields!(
        t: if position.is_some() { "block" } else { "range_deletions" },
        block: position,
        ..handle,
        compression: &compression,
        content_size: packing.map(|(_, size)| size),
        entries: bounds.as_ref().map(|_| entries),
        first: bounds.as_ref().map(|it| ByteString(&it[0].0)),
        last: bounds.as_ref().map(|it| ByteString(&it[1].0)),
        ..damage: finding::damage(findings.first()),
    ))?;

    let mut about = Vec::new();
    if let Some(compression) = &compression
        && let Some((_, size)) = packing
    {
        about.push(format!("{compression}, {size} bytes of content"));
    }
    if let Some(bounds) = bounds {
        let [first, last] = bounds.each_ref().map(|(key, seqno, kind)| {
            let mut line = Vec::new();
            let bound = ForeignEntry { position: 0, key, seqno: *seqno, kind: *kind, value: &[] };
            Entry::from(bound).key_into(&mut line, dump.out);
            String::from_utf8_lossy(&line).into_owned()
        });
        about.push(format!("{}, {first} .. {last}", plural(*entries, "entry")));
    }

    let mut line = place(*handle, &name(*position), !findings.is_empty());
    if !about.is_empty() {
        line += &format!("  {}", about.join(", "));
    }
    for found in findings {
        let keys = if bounds.is_none() { metadata::keys(dump, found) } else { String::new() };
        line += &format!("  {}: {}{keys}", found.code, found.detail());
    }
    dump.out.line(line)?;
    report(dump, findings, level)
}

fn name(position: Option<u64>) -> String {
    position.map_or("range deletions".to_owned(), |it| format!("block {it}"))
}

fn place(handle: ForeignHandle, name: &str, is_damaged: bool) -> String {
    let verdict = if is_damaged { "DAMAGED" } else { "ok" };
    format!("{:#010x} {:>8} {name:<11} {verdict}", handle.offset, handle.size)
}
