//! The table of the terminal view, whose columns are as wide as their content needs.
//!
//! Lines are held back in groups of [`PENDING_MAX`], so that the columns can be measured in bounded
//! memory. A column appears once a row has content for it. If later rows change the layout, the
//! headings are printed again.

use textwrap::core::display_width;

use crate::SeqNo;
use crate::cli::output::{DIM, PLAIN, YELLOW};
use crate::cli::view::{Rows, Width, print_wrapped};
use crate::cli::{CliResult, Output};
use crate::inspect::utc;
use crate::text::encode::printable;

/// The maximum number of lines that are held back.
const PENDING_MAX: usize = 2000;

const COLUMN_COUNT: usize = 9;
const HEADINGS: [&str; COLUMN_COUNT] =
    ["", "seqno", "time UTC", "op", "keyspace", "key", "value", "TTL", "state"];

// The indexes of the columns that the layout treats specially.
const SEQNO: usize = 1;
const TIME: usize = 2;
const KEYSPACE: usize = 4;
const KEY: usize = 5;
const VALUE: usize = 6;

/// The number of spaces between two columns.
const GAP_WIDTH: usize = 2;
/// The time column is dropped if it leaves less than this width for the key and the value.
const DATA_WIDTH_MIN: usize = 16;

/// The width of each column. A column of width 0 is not shown.
type Widths = [usize; COLUMN_COUNT];

/// An operation, or a transaction marker of another engine.
#[derive(Debug, Default)]
pub(super) struct Row {
    /// Whether the row is the first of its batch, and whether it is the last.
    pub(super) batch_edges: (bool, bool),
    pub(super) seqno: Option<SeqNo>,
    pub(super) written_ms: Option<u64>,
    pub(super) op: &'static str,
    /// The keyspace's name, or `None` for the default keyspace.
    pub(super) keyspace: Option<String>,
    pub(super) key: String,
    pub(super) value: String,
    pub(super) ttl: String,
    /// The reason why recovery does not apply the operation as it stands, if there is one.
    pub(super) state: &'static str,
    /// Whether the row is bookkeeping, as opposed to the user's data.
    pub(super) is_secondary: bool,
}

#[derive(Debug)]
enum Line {
    /// A sentence and its color.
    Text(&'static str, String),
    Row {
        cells: Box<[String; COLUMN_COUNT]>,
        date: String,
        is_secondary: bool,
    },
}

/// Prints rows, and the sentences between them.
#[derive(Debug)]
pub(super) struct OpTable {
    pending: Vec<Line>,
    width: usize,
    /// The brackets for the only, first, middle and last row of a batch.
    brackets: [&'static str; 4],
    /// The width of the widest cell so far, for each column.
    needed: Widths,
    /// The layout of the last headings that were printed for this file.
    headed: Option<Widths>,
    /// The date of the last row that was printed under those headings.
    date: String,
    /// Whether any cell was shortened or left out.
    pub(super) is_shortened: bool,
}

impl OpTable {
    /// When a WAL is followed, the rows arrive one by one. The columns then start with spare room,
    /// so that the layout seldom changes.
    pub(super) fn new(out: &Output, is_following: bool) -> OpTable {
        let has_unicode = out.ascii_fallback("│") == "│";
        let (width, mut needed) = (out.view_width(), Widths::default());
        if is_following {
            (needed[SEQNO], needed[KEY], needed[VALUE]) = (7, width / 4, width);
        }
        OpTable {
            pending: Vec::new(),
            width,
            brackets: if has_unicode {
                ["─", "┌", "│", "└"]
            } else {
                ["-", "/", "|", "\\"]
            },
            needed,
            headed: None,
            date: String::new(),
            is_shortened: false,
        }
    }

    /// Prints the pending lines, and makes the next row start with headings.
    pub(super) fn restart(&mut self, out: &mut Output) -> CliResult<()> {
        self.flush(out)?;
        self.headed = None;
        Ok(())
    }

    pub(super) fn text(
        &mut self,
        out: &mut Output,
        color: &'static str,
        text: String,
    ) -> CliResult<()> {
        self.push(out, Line::Text(color, text))
    }

    pub(super) fn row(&mut self, out: &mut Output, row: &Row) -> CliResult<()> {
        let bracket = match row.batch_edges {
            (true, true) => self.brackets[0],
            (true, false) => self.brackets[1],
            (false, false) => self.brackets[2],
            (false, true) => self.brackets[3],
        };
        let seqno = row.seqno.map_or(String::new(), |seqno| seqno.to_string());
        let written = row.written_ms.map_or(String::new(), utc);
        let (date, time) = written.split_once('T').unwrap_or_default();
        let time = time.get(.."00:00:00".len()).unwrap_or_default();
        let keyspace = row.keyspace.as_deref().unwrap_or_default();
        let texts: [&str; COLUMN_COUNT] =
            [bracket, &seqno, time, row.op, keyspace, &row.key, &row.value, &row.ttl, row.state];
        let mut cells = texts.map(|text| clipped(text, self.width));
        for (needed, cell) in self.needed.iter_mut().zip(&cells) {
            *needed = display_width(cell).max(*needed);
        }
        // The name is added after measuring, because the default keyspace alone needs no column.
        if row.keyspace.is_none() && !row.is_secondary {
            cells[KEYSPACE].push_str("default");
        }
        let (cells, is_secondary) = (Box::new(cells), row.is_secondary);
        self.push(out, Line::Row { cells, date: date.to_owned(), is_secondary })
    }

    fn push(&mut self, out: &mut Output, line: Line) -> CliResult<()> {
        self.pending.push(line);
        if self.pending.len() < PENDING_MAX { Ok(()) } else { self.flush(out) }
    }

    /// Prints the pending lines.
    pub(super) fn flush(&mut self, out: &mut Output) -> CliResult<()> {
        let widths = fit(self.needed, self.width);
        let shown: Vec<usize> = (0..COLUMN_COUNT).filter(|index| widths[*index] > 0).collect();
        let column = |&index: &usize| match index {
            SEQNO => (HEADINGS[index], Width::Number(widths[index])),
            _ => (HEADINGS[index], Width::Text(widths[index])),
        };
        let rows = Rows::new(out, shown.iter().map(column).collect());
        for line in std::mem::take(&mut self.pending) {
            let (cells, date, is_secondary) = match line {
                Line::Row { cells, date, is_secondary } => (cells, date, is_secondary),
                Line::Text(color, text) => {
                    print_wrapped(out, color, &text)?;
                    continue;
                }
            };
            if self.headed.replace(widths) != Some(widths) {
                rows.print_headings(out)?;
                self.date.clear();
            }
            if widths[TIME] > 0 && !date.is_empty() && date != self.date {
                let indent = " ".repeat(total_width(&widths[..TIME]));
                out.colored_line(DIM, &format!("{indent}{date}"), "")?;
                self.date = date;
            }
            self.is_shortened |= (0..COLUMN_COUNT).any(|index| {
                self.needed[index] > 0 && display_width(&cells[index]) > widths[index]
            });
            let data = if is_secondary { DIM } else { PLAIN };
            let colors = [DIM, data, DIM, data, data, data, data, data, YELLOW];
            let cells: Vec<_> =
                shown.iter().map(|&index| (colors[index], cells[index].as_str())).collect();
            rows.print(out, &cells)?;
        }
        Ok(())
    }
}

/// Escapes a cell's text, and drops the part that lies far beyond a line of this width.
fn clipped(text: &str, width: usize) -> String {
    let start: String = text.chars().take(4 * width).collect();
    printable(&start).replace('\t', r"\t")
}

/// Returns the width of the shown columns, each with the gap that follows it.
fn total_width(widths: &[usize]) -> usize {
    widths.iter().filter(|width| **width > 0).map(|width| width + GAP_WIDTH).sum()
}

/// Fits the columns into a line. The key and the value share the room that the other columns leave.
fn fit(needed: Widths, line_width: usize) -> Widths {
    let mut widths = needed;
    widths[KEYSPACE] = widths[KEYSPACE].min(line_width / 6);
    for (width, heading) in widths.iter_mut().zip(HEADINGS).filter(|(width, _)| **width > 0) {
        *width = heading.len().max(*width);
    }
    let (key, value) = (std::mem::take(&mut widths[KEY]), std::mem::take(&mut widths[VALUE]));
    let room_beside = |others: &Widths| line_width.saturating_sub(total_width(others) + GAP_WIDTH);
    if room_beside(&widths) < DATA_WIDTH_MIN.min(key + value) {
        widths[TIME] = 0;
    }
    let room = room_beside(&widths).max(HEADINGS[KEY].len() + HEADINGS[VALUE].len());
    widths[KEY] = key.min(room.saturating_sub(value).max(room / 2));
    widths[VALUE] = value.min(room - widths[KEY]);
    widths
}
