//! Human-readable tables that fit the terminal's width.

use std::fmt;

use comfy_table::{CellAlignment, ColumnConstraint, ContentArrangement, Width, presets};

use crate::cli::output::BOLD;
use crate::text::encode::printable;

/// The minimum width of a wrapped column, in characters.
const WRAPPED_MIN: usize = 16;

/// A human-readable table. A column that contains only numbers is right-aligned.
#[derive(Clone, Debug, Default)]
pub(crate) struct TextTable {
    header: Vec<Column>,
    rows: Vec<Vec<String>>,
    hides_from_right: bool,
}

#[derive(Clone, Debug)]
struct Column {
    name: String,
    is_optional: bool,
}

impl TextTable {
    /// Creates a table from tab-separated column names. A column whose name ends in `?` is
    /// optional, and is hidden if the terminal is too narrow.
    pub(crate) fn new(header: &str) -> TextTable {
        let column = |name: &String| Column {
            name: name.trim_end_matches('?').to_owned(),
            is_optional: name.ends_with('?'),
        };
        TextTable { header: cells(header).iter().map(column).collect(), ..TextTable::default() }
    }

    /// Makes the rightmost optional column the first to be hidden, instead of the leftmost.
    pub(crate) fn hiding_from_right(self) -> TextTable {
        TextTable { hides_from_right: true, ..self }
    }

    /// Adds a row of tab-separated cells. Encoded keys and values never contain tabs.
    pub(crate) fn row(&mut self, row: impl fmt::Display) {
        self.rows.push(cells(&row.to_string()));
    }

    /// Returns the rendered table, and the names of the columns that were hidden to fit the
    /// terminal's width. Only the last column wraps.
    pub(super) fn render(&self, color: bool, terminal: Option<usize>) -> (String, Vec<&str>) {
        let widths: Vec<usize> =
            (0..self.header.len()).map(|index| self.column_width(index)).collect();
        let mut shown: Vec<usize> = (0..widths.len()).collect();
        let width =
            |shown: &[usize]| shown.iter().map(|index| widths[*index] + 2).sum::<usize>() - 2;
        let limit = terminal.unwrap_or(usize::MAX / 2);

        // Hide optional columns until the table fits.
        let mut hidden = Vec::new();
        while width(&shown) > limit
            && let Some(at) = self.next_to_hide(&shown)
        {
            hidden.push(self.header[shown.remove(at)].name.as_str());
        }

        let mut table = comfy_table::Table::new();
        table.load_style(presets::NOTHING);
        table.set_content_arrangement(ContentArrangement::Disabled);
        table.set_header(shown.iter().map(|index| &self.header[*index].name));
        for row in &self.rows {
            table.add_row(shown.iter().filter_map(|index| row.get(*index)));
        }
        for (index, column) in shown.iter().zip(table.column_iter_mut()) {
            let before = if *index == 0 { 0 } else { 2 };
            column.set_padding((before, 0));
            if self.is_numeric(*index) {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }

        // If the table is still too wide, wrap its last column.
        let last = shown.last().copied().unwrap_or_default();
        let room = (limit + widths[last]).saturating_sub(width(&shown));
        if room < widths[last] && room >= WRAPPED_MIN && !self.is_numeric(last) {
            table.set_content_arrangement(ContentArrangement::Dynamic).set_width(limit as u16);
            let fixed = ColumnConstraint::Absolute(Width::Fixed(room as u16 + 2));
            for (index, column) in shown.iter().zip(table.column_iter_mut()) {
                column.set_constraint(if *index == last {
                    fixed
                } else {
                    ColumnConstraint::ContentWidth
                });
            }
        }

        let mut text = table.trim_fmt();
        if color {
            let (header, rows) = text.split_at(text.find('\n').unwrap_or(text.len()));
            text = format!("{BOLD}{header}{BOLD:#}{rows}");
        }
        (text, hidden)
    }

    /// Returns the position in `shown` of the optional column that is hidden next.
    fn next_to_hide(&self, shown: &[usize]) -> Option<usize> {
        let is_optional = |index: &usize| self.header[*index].is_optional;
        if self.hides_from_right {
            shown.iter().rposition(is_optional)
        } else {
            shown.iter().position(is_optional)
        }
    }

    fn column_width(&self, index: usize) -> usize {
        let cells = self.rows.iter().filter_map(|row| row.get(index)).map(|cell| &cell[..]);
        let cells = cells.chain([self.header[index].name.as_str()]);
        cells.map(textwrap::core::display_width).max().unwrap_or_default()
    }

    fn is_numeric(&self, index: usize) -> bool {
        let fits = |row: &Vec<String>| row.get(index).is_some_and(|cell| is_number(cell));
        !self.rows.is_empty() && self.rows.iter().all(fits)
    }
}

fn cells(row: &str) -> Vec<String> {
    row.split('\t').map(|cell| printable(cell).into_owned()).collect()
}

/// Whether the cell is a number, a size with a unit, or a dash for a missing value.
fn is_number(cell: &str) -> bool {
    let (number, unit) = cell.split_once(' ').unwrap_or((cell, ""));
    let digits =
        |text: &str| text.bytes().all(|byte| byte.is_ascii_digit() || b".,".contains(&byte));
    cell == "-"
        || (!number.is_empty() && digits(number) && matches!(unit, "" | "B"))
        || (digits(number) && unit.len() == 3 && unit.ends_with("iB"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares the whole table to check the alignment. Without a terminal, nothing wraps.
    #[test]
    fn tables_line_up() {
        let mut table = TextTable::new("level\tfiles\trange");
        table.row(format_args!("L0\t2\t{}", "1".repeat(200)));
        table.row("L1\t12.5 KiB\t2 .. 3");
        let (text, _) = table.render(false, None);
        assert_eq!(
            text,
            format!(
                "level     files  range\nL0            2  {}\nL1     12.5 KiB  2 .. 3",
                "1".repeat(200)
            )
        );
        assert!(table.render(true, None).0.contains("\x1b["));
    }

    /// As the terminal narrows, optional columns are hidden first, and then the last column wraps.
    /// Numbers never wrap.
    #[test]
    fn tables_fit_the_terminal() {
        let mut table = TextTable::new("level\tof raw?\tentries\tkeys");
        table.row("L0\t0.40\t123456\tcustomer:0001 .. customer:0002");
        let lines = |width| {
            let (text, hidden) = table.render(false, Some(width));
            (text.lines().map(|line| line.trim_end().to_owned()).collect::<Vec<_>>(), hidden)
        };
        let (all, hidden) = lines(60);
        assert_eq!((all.len(), hidden.len()), (2, 0), "{all:?}");
        let (narrow, hidden) = lines(48);
        assert_eq!(hidden, ["of raw"]);
        assert_eq!(
            narrow,
            ["level  entries  keys", "L0      123456  customer:0001 .. customer:0002"]
        );
        let (wrapped, _) = lines(36);
        assert_eq!(
            wrapped[1..],
            ["L0      123456  customer:0001 ..", "                customer:0002"]
        );
    }
}
