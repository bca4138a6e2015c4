//! The list of SSTables in every terminal view.

use super::{GAP, KeyRoom, KeyShortener, Rows, Width, print_wrapped, width_of};
use crate::SeqNo;
use crate::cli::output::{DIM, PLAIN, RED, Style};
use crate::cli::{CliResult, Output, size};
use crate::text::encode::printable;

/// Keys that would have to be cut to fewer columns than this get a line of their own.
const CUT_WIDTH_MIN: usize = 28;

/// A narrower view does not show sequence numbers.
const SEQNOS_WIDTH_MIN: usize = 100;

/// The text before and between the keys on a line of their own.
const INDENT: &str = "       ";
const BETWEEN: &str = " .. ";

/// The columns before the keys. The first `TEXT_COLUMNS` are aligned to the left.
const HEADINGS: [&str; 6] = ["level", "SSTable", "size", "entries", "tombstones", "seqnos"];
const TEXT_COLUMNS: usize = 2;

/// An SSTable. A column that no row knows is left out.
#[derive(Debug, Default)]
pub(crate) struct SstableRow {
    pub(crate) level: Option<u8>,
    pub(crate) name: String,
    pub(crate) size: u64,
    /// The numbers of entries and of tombstones.
    pub(crate) counts: Option<[u64; 2]>,
    /// The lowest and the highest sequence number.
    pub(crate) seqnos: Option<(SeqNo, SeqNo)>,
    /// The first and the last key, formatted for output.
    pub(crate) keys: [String; 2],
    pub(crate) is_corrupt: bool,
    /// The sentences below the row, each with its color.
    pub(crate) notes: Vec<(Style, String)>,
}

impl SstableRow {
    fn cells(&self, view_width: usize) -> [String; 6] {
        let level = self.level.map_or("?".to_owned(), |level| format!("L{level}"));
        let counts = self.counts.map(|counts| counts.map(|count| count.to_string()));
        let [entries, tombstones] = counts.unwrap_or_default();
        let seqnos = match self.seqnos {
            Some((low, high)) if view_width >= SEQNOS_WIDTH_MIN => format!("{low}..{high}"),
            _ => String::new(),
        };
        [level, self.name.clone(), size(self.size), entries, tombstones, seqnos]
    }
}

/// Prints the legend of the keys, the headings and the rows. Returns whether a key lost a part that
/// the legend does not state.
pub(crate) fn print_sstables(out: &mut Output, tables: &[SstableRow]) -> CliResult<bool> {
    let cells: Vec<_> = tables.iter().map(|table| table.cells(out.view_width())).collect();
    let mut shown_columns = Vec::new();
    let mut columns = Vec::new();
    let mut room = out.view_width();
    for (index, heading) in HEADINGS.into_iter().enumerate() {
        let widest = cells.iter().map(|row| width_of(&row[index])).max().unwrap_or(0);
        if widest > 0 {
            let width = widest.max(heading.len());
            let aligned = if index < TEXT_COLUMNS { Width::Text } else { Width::Number };
            columns.push((heading, aligned(width)));
            shown_columns.push(index);
            room = room.saturating_sub(width + GAP.len());
        }
    }

    let keys: Vec<_> = tables.iter().flat_map(|it| &it.keys).map(|key| printable(key)).collect();
    let keys: Vec<&str> = keys.iter().map(|key| &**key).collect();
    let (is_inline, key_width) = place_keys(&keys, room, out.view_width());
    let short = KeyShortener::default().shorten(&keys, KeyRoom::of(key_width));
    for line in &short.legend {
        print_wrapped(out, DIM, line)?;
    }
    if is_inline {
        let first_keys = short.cells.iter().step_by(2);
        let width = first_keys.map(|key| width_of(key)).fold("first key".len(), usize::max);
        columns.extend([("first key", Width::Text(width)), ("last key", Width::Rest)]);
    }

    let rows = Rows::new(out, columns);
    rows.print_headings(out)?;
    for ((table, cells), keys) in tables.iter().zip(&cells).zip(short.cells.chunks(2)) {
        let color = if table.is_corrupt { RED } else { PLAIN };
        let mut row: Vec<_> = shown_columns.iter().map(|at| (color, cells[*at].as_str())).collect();
        if is_inline {
            row.extend(keys.iter().map(|key| (color, key.as_str())));
        }
        rows.print(out, &row)?;
        if !is_inline && table.keys != ["", ""] {
            out.spans(&[(color, &format!("{INDENT}{}", keys.join(BETWEEN)))])?;
        }
        for (color, text) in &table.notes {
            print_wrapped(out, *color, text)?;
        }
    }
    Ok(short.is_lossy)
}

/// Returns whether the pairs of keys go into the `room` that their rows leave, and the width that
/// one key may have.
fn place_keys(keys: &[&str], room: usize, view_width: usize) -> (bool, usize) {
    let widest = keys.iter().map(|key| width_of(key)).fold("first key".len(), usize::max);
    let inline_width = room.saturating_sub(GAP.len()) / 2;
    if inline_width >= widest.min(CUT_WIDTH_MIN) {
        return (true, inline_width);
    }

    let line_width = view_width.saturating_sub(INDENT.len() + BETWEEN.len());
    let all_fit = keys.chunks(2).all(|pair| width_of(pair[0]) + width_of(pair[1]) <= line_width);
    (false, if all_fit { widest } else { (line_width / 2).max(6) })
}
