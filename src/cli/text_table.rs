//! Tables for people, which fit the terminal.

use std::fmt;

use comfy_table::{Cell, CellAlignment, ColumnConstraint, ContentArrangement, Width, presets};

use crate::text::encode::printable;

/// Text is not wrapped into less than so many columns.
const WRAPPED_MIN: usize = 16;

/// A table for people. A column whose every cell is a number stands to the right.
#[derive(Clone, Debug, Default)]
pub(crate) struct TextTable {
    header: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl TextTable {
    /// A table with these columns; tabs stand between the names. One that ends in `?` is left out if the terminal is too
    /// narrow for all.
    pub(crate) fn new(header: &str) -> TextTable {
        TextTable { header: cells(header), rows: Vec::new() }
    }

    /// Adds a row, a cell a column, with tabs between them. Encoded keys and values have none.
    pub(crate) fn row(&mut self, row: impl fmt::Display) {
        self.rows.push(cells(&row.to_string()));
    }

    /// The text, and the names of the columns that a terminal of this width has no room for. Only the last column wraps.
    pub(super) fn render(&self, color: bool, terminal: Option<usize>) -> (String, Vec<&str>) {
        let widths: Vec<usize> =
            (0..self.header.len()).map(|index| self.column_width(index)).collect();
        let mut shown: Vec<usize> = (0..widths.len()).collect();
        let width =
            |shown: &[usize]| shown.iter().map(|index| widths[*index] + 2).sum::<usize>() - 2;
        let limit = terminal.unwrap_or(usize::MAX / 2);
        let mut hidden = Vec::new();
        while width(&shown) > limit
            && let Some(at) = shown.iter().position(|index| self.header[*index].ends_with('?'))
        {
            hidden.push(self.header[shown.remove(at)].trim_end_matches('?'));
        }
        let mut table = comfy_table::Table::new();
        table.load_style(presets::NOTHING);
        #[cfg(unix)]
        table.force_no_tty();
        table.set_content_arrangement(ContentArrangement::Disabled);
        let header = |index: &usize| {
            let cell = Cell::new(self.header[*index].trim_end_matches('?'));
            match color {
                #[cfg(unix)]
                true => cell.add_attribute(comfy_table::Attribute::Bold),
                _ => cell,
            }
        };
        table.set_header(shown.iter().map(header).collect::<Vec<_>>());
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
        #[cfg(unix)]
        if color {
            table.enforce_styling();
        }
        (table.trim_fmt(), hidden)
    }

    fn column_width(&self, index: usize) -> usize {
        let cells = self.rows.iter().filter_map(|row| row.get(index)).map(|cell| &cell[..]);
        let cells = cells.chain([self.header[index].trim_end_matches('?')]);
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

/// A number, one with a unit, or the dash that stands for none.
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

    /// The whole table, to see the alignment; nothing wraps where no terminal is.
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

    /// First the columns go that may, then the last one wraps, and numbers never do.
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
