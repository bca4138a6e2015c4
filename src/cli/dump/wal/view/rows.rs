//! The columns of the terminal view.

use crate::DEFAULT_NAME;
use crate::SeqNo;
use crate::cli::Output;
use crate::cli::output::{DIM, PLAIN, YELLOW};
use crate::cli::view::{Column, PagedRow, PagedTable};
use crate::text::datetime::{date_and_time, is_utc};

pub(super) fn table(out: &Output) -> PagedTable {
    let columns = vec![
        ("", Column::Text),
        ("seqno", Column::Number),
        time_column(),
        ("op", Column::Text),
        ("keyspace", Column::Keyspace),
        ("key", Column::Key),
        ("value", Column::Value),
        ("TTL", Column::Text),
        ("state", Column::Text),
    ];
    PagedTable::new(out, columns)
}

pub(super) fn time_column() -> (&'static str, Column) {
    (if is_utc() { "time UTC" } else { "time" }, Column::Optional)
}

/// Returns the caption and the cell for the time of a write. A row of an unabridged view has its own
/// date, because `grep` would drop a caption.
pub(super) fn split_date(written_ms: Option<u64>, is_unabridged: bool) -> (String, String) {
    let written = written_ms.map_or(String::new(), date_and_time);
    match written.split_once(' ') {
        Some((date, time)) if !is_unabridged => (date.to_owned(), time.to_owned()),
        _ => (String::new(), written),
    }
}

/// Returns the brackets for the only, first, middle and last row of a batch.
pub(super) fn brackets(out: &Output) -> [&'static str; 4] {
    let has_unicode = out.ascii_fallback("│") == "│";
    if has_unicode { ["─", "┌", "│", "└"] } else { ["-", "/", "|", "\\"] }
}

/// An operation, an ingest, or a transaction marker of another engine.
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
    /// See [`PagedRow::range_end`].
    pub(super) range_end: Option<(&'static str, String)>,
    pub(super) ttl: String,
    /// The reason why recovery does not apply the operation as it stands, if there is one.
    pub(super) state: &'static str,
    /// Whether the row is bookkeeping, as opposed to the user's data.
    pub(super) is_secondary: bool,
}

impl Row {
    pub(super) fn into_cells(self, brackets: [&str; 4], is_unabridged: bool) -> PagedRow {
        let bracket = match self.batch_edges {
            (true, true) => brackets[0],
            (true, false) => brackets[1],
            (false, false) => brackets[2],
            (false, true) => brackets[3],
        };
        let (date, time) = split_date(self.written_ms, is_unabridged);
        let keyspace = if self.is_secondary { "" } else { DEFAULT_NAME };
        let data = if self.is_secondary { DIM } else { PLAIN };
        let cells = vec![
            (DIM, bracket.to_owned()),
            (data, self.seqno.map_or(String::new(), |seqno| seqno.to_string())),
            (DIM, time),
            (data, self.op.to_owned()),
            (data, self.keyspace.unwrap_or_else(|| keyspace.to_owned())),
            (data, self.key),
            (data, self.value),
            (data, self.ttl),
            (YELLOW, self.state.to_owned()),
        ];
        PagedRow { cells, caption: date, range_end: self.range_end }
    }
}
