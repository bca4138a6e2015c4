//! The tree at the end of the terminal view: a row per SSTable, or per level if the tree is large.

use super::TerminalView;
use crate::SeqNo;
use crate::cli::dump::manifest::tree::StoreVersion;
use crate::cli::dump::manifest::view::ForeignVersion;
use crate::cli::output::{BOLD, DIM, YELLOW};
use crate::cli::view::{SstableRow, print_sstables, print_wrapped};
use crate::cli::{CliResult, Output, plural, size};
use crate::foreign::store::KeyOrder;

/// A tree with more SSTables than this has one row per level.
const TABLE_ROWS_MAX: usize = 20;

/// An SSTable, or all SSTables of a level.
struct TreeRow<'a> {
    level: u8,
    name: String,
    size: u64,
    /// The numbers of entries and of tombstones, if the manifest records them.
    counts: Option<[u64; 2]>,
    seqnos: Option<(SeqNo, SeqNo)>,
    first_key: &'a [u8],
    last_key: &'a [u8],
}

/// The form and the order of the keys in a tree.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyKind {
    /// BeachDB's stored keys, which include the keyspace.
    Stored,
    /// Another engine's keys, in bytewise order.
    Bytewise,
    /// Another engine's keys, in an order that only its application implements.
    Custom,
}

impl TerminalView {
    /// Prints a version of a BeachDB store.
    pub(super) fn tree(&mut self, out: &mut Output, version: &StoreVersion) -> CliResult<()> {
        let state = &version.state;
        let tables = state.tables().map(|(level, table)| TreeRow {
            level: level.0,
            name: format!("{}.sst", table.number),
            size: table.size,
            counts: Some([table.entries, table.tombstones]),
            seqnos: Some((table.min_seqno, table.max_seqno)),
            first_key: &table.smallest.user,
            last_key: &table.largest.user,
        });
        let title = format!("Tree after edit {}", state.edits);
        self.print_tree(out, &title, tables.collect(), KeyKind::Stored)?;

        if crate::BottomCompression::of(state) == crate::BottomCompression::Zstd {
            print_wrapped(out, DIM, "The bottom level is compressed with zstd.")?;
        }
        if !state.logs.is_empty() {
            let names: Vec<_> = state.logs.keys().map(|number| format!("{number}.wal")).collect();
            let names = names.join(", ");
            let seqno = state.last_seqno;
            print_wrapped(out, DIM, &format!("Writes after seqno {seqno} go to {names}."))?;
        }
        print_if_partial(out, version.is_partial)
    }

    /// Prints each column family of another engine's version.
    pub(super) fn foreign_tree(
        &mut self,
        out: &mut Output,
        version: &ForeignVersion,
    ) -> CliResult<()> {
        let ForeignVersion { ref state, edits: edit, is_partial, .. } = *version;
        for family in state.families.values() {
            let tables = family.tables.iter().map(|((level, number), table)| TreeRow {
                level: *level,
                name: format!("{number:06}"),
                size: table.size,
                counts: None,
                seqnos: None,
                first_key: &table.keys.0,
                last_key: &table.keys.1,
            });
            let title = match state.families.len() {
                1 => format!("Tree after edit {edit}"),
                _ => format!("Column family {} after edit {edit}", family.name),
            };
            let is_bytewise = KeyOrder::is_plain(family.comparator.as_deref());
            let kind = if is_bytewise { KeyKind::Bytewise } else { KeyKind::Custom };
            self.print_tree(out, &title, tables.collect(), kind)?;

            let blobs = family.blobs().count() as u64;
            if blobs > 0 {
                let text = format!("Large values are in {}.", plural(blobs, "blob file"));
                print_wrapped(out, DIM, &text)?;
            }
        }

        if state.waiting() > 0 {
            let edits = plural(state.waiting() as u64, "edit");
            let text = format!("The tree leaves out {edits} of an incomplete atomic group.");
            print_wrapped(out, YELLOW, &text)?;
        }
        print_if_partial(out, is_partial)
    }

    /// Prints a title and the SSTables of a tree, which must be ordered by level.
    fn print_tree(
        &mut self,
        out: &mut Output,
        title: &str,
        mut tables: Vec<TreeRow<'_>>,
        kind: KeyKind,
    ) -> CliResult<()> {
        out.line("")?;
        if tables.is_empty() {
            return print_wrapped(out, BOLD, &format!("{title}: no SSTables"));
        }
        let count = plural(tables.len() as u64, "SSTable");
        let total = sum(&tables, |it| it.size);
        print_wrapped(out, BOLD, &format!("{title}: {count}, {}", size(total)))?;

        if tables.len() > TABLE_ROWS_MAX && !self.lists_whole_tree && !out.is_unabridged() {
            self.is_summarized = true;
            let levels = tables.chunk_by(|a, b| a.level == b.level);
            tables = levels.filter_map(|level| level_row(level, kind)).collect();
        }

        let mut rows = Vec::new();
        for table in tables {
            let keys = [table.first_key, table.last_key].map(|key| match kind {
                KeyKind::Stored => out.data.compact_key(key),
                KeyKind::Bytewise | KeyKind::Custom => out.data.compact_user_key(key),
            });
            let TreeRow { level, name, size, counts, seqnos, .. } = table;
            let level = Some(level);
            rows.push(SstableRow {
                level,
                name,
                size,
                counts,
                seqnos,
                keys,
                ..SstableRow::default()
            });
        }
        self.is_shortened |= print_sstables(out, &rows)?;
        Ok(())
    }
}

/// Adds up the SSTables of a level. The key range is empty if the order of the keys is unknown.
fn level_row<'a>(tables: &[TreeRow<'a>], kind: KeyKind) -> Option<TreeRow<'a>> {
    let first = tables.first()?;
    let (first_key, last_key) = match kind {
        KeyKind::Custom => Default::default(),
        KeyKind::Stored | KeyKind::Bytewise => (
            tables.iter().map(|it| it.first_key).min()?,
            tables.iter().map(|it| it.last_key).max()?,
        ),
    };
    let counts = [0, 1].map(|column| sum(tables, |it| it.counts.unwrap_or_default()[column]));
    Some(TreeRow {
        level: first.level,
        name: plural(tables.len() as u64, "file"),
        size: sum(tables, |it| it.size),
        counts: first.counts.and(Some(counts)),
        seqnos: None,
        first_key,
        last_key,
    })
}

/// Adds up numbers from a manifest. They are not trusted, so the sum saturates.
fn sum(tables: &[TreeRow<'_>], number: impl Fn(&TreeRow<'_>) -> u64) -> u64 {
    tables.iter().map(number).fold(0, u64::saturating_add)
}

fn print_if_partial(out: &mut Output, is_partial: bool) -> CliResult<()> {
    if is_partial {
        print_wrapped(out, YELLOW, "Later edits could not be applied to this tree.")?;
    }
    Ok(())
}
