//! A table whose rows end with the first and the last key of an SSTable.

use textwrap::core::display_width;

use super::{GAP, KeyRoom, KeyShortener, Rows, Width, ellipsis, print_wrapped};
use crate::cli::output::DIM;
use crate::cli::{CliResult, Output};
use crate::text::encode::printable;

/// Keys that would have to be cut to fewer columns than this get a line of their own.
const CUT_WIDTH_MIN: usize = 28;

/// The widest that a column of keys becomes, so that a wide terminal keeps a row together.
const KEY_WIDTH_MAX: usize = 56;

/// The text before and between the keys on a line of their own.
const INDENT: &str = "       ";
const BETWEEN: &str = " .. ";

/// Prints each row at once.
#[derive(Debug)]
pub(crate) struct RangeRows {
    rows: Rows,
    key_width: usize,
    keys: KeyShortener,
    /// Whether a key lost a part that no legend states.
    pub(crate) is_shortened: bool,
}

impl RangeRows {
    /// `columns` are the columns before the keys.
    pub(crate) fn new(out: &Output, mut columns: Vec<(&'static str, Width)>) -> RangeRows {
        let fixed = |(_, width): &(_, Width)| match width {
            Width::Text(width) | Width::Number(width) => width + GAP.len(),
            Width::Rest => GAP.len(),
        };
        let used = columns.iter().map(fixed).sum::<usize>() + GAP.len();
        let key_width = (out.view_width().saturating_sub(used) / 2).clamp(6, KEY_WIDTH_MAX);
        columns.extend([("first key", Width::Text(key_width)), ("last key", Width::Rest)]);
        let keys = KeyShortener::new(ellipsis(out));
        RangeRows { rows: Rows::new(out, columns), key_width, keys, is_shortened: false }
    }

    pub(crate) fn print_headings(&self, out: &mut Output) -> CliResult<()> {
        self.rows.print_headings(out)
    }

    pub(crate) fn print(
        &mut self,
        out: &mut Output,
        color: &str,
        cells: &[String],
        keys: &[String; 2],
    ) -> CliResult<()> {
        let keys = keys.each_ref().map(|key| printable(key));
        let widths = keys.each_ref().map(|key| display_width(key));
        let is_inline = self.key_width >= widths[0].max(widths[1]).min(CUT_WIDTH_MIN);
        let room = out.view_width().saturating_sub(INDENT.len() + BETWEEN.len());
        let width = if is_inline {
            self.key_width
        } else {
            room.saturating_sub(widths[0].min(widths[1])).max(room / 2).max(6)
        };

        let short = self.keys.shorten(&[&keys[0], &keys[1]], KeyRoom::of(width));
        self.is_shortened |= short.is_lossy;
        for line in &short.legend {
            print_wrapped(out, DIM, line)?;
        }

        let mut row: Vec<_> = cells.iter().map(|text| (color, text.as_str())).collect();
        if is_inline {
            row.extend(short.cells.iter().map(|text| (color, text.as_str())));
            return self.rows.print(out, &row);
        }
        self.rows.print(out, &row)?;
        out.spans(&[(color, &format!("{INDENT}{}", short.cells.join(BETWEEN)))])
    }
}
