//! The tree at the end of the terminal view: a row per SSTable, or per level if the tree is large.

use super::TerminalView;
use crate::cli::output::BOLD;
use crate::cli::terminal_table::{SstableRow, print_sstables, print_wrapped};
use crate::cli::{CliResult, Output, plural, size};
use crate::dump::manifest::parts::{KeyKind, TreeRow};
use crate::dump::range_reach::{RangeReach, note_below_row};

/// A tree with more SSTables than this has one row per level.
const TABLE_ROWS_MAX: usize = 20;

impl TerminalView {
    /// Prints a title and the SSTables of a tree, which must be ordered by level.
    pub(super) fn print_tree(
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
            let TreeRow { level, name, size, counts, seqnos, reach, .. } = table;
            let level = Some(level);
            rows.push(SstableRow {
                level,
                name,
                size,
                counts,
                seqnos,
                keys,
                notes: Vec::from_iter(reach.map(|reach| note_below_row(&reach.terminal_text(out)))),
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
        reach: tables.iter().filter_map(|it| it.reach).reduce(RangeReach::union),
    })
}

/// Adds up numbers from a manifest. They are not trusted, so the sum saturates.
fn sum(tables: &[TreeRow<'_>], number: impl Fn(&TreeRow<'_>) -> u64) -> u64 {
    tables.iter().map(number).fold(0, u64::saturating_add)
}
