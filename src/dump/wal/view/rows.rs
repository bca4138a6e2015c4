//! The columns of the terminal view.

use super::Marker;
use crate::cli::output::{DIM, PLAIN, YELLOW};
use crate::cli::terminal_table::{Column, Content, PagedTable};
use crate::cli::{CliResult, Output, plural};
use crate::dump::args::OpKind;
use crate::dump::wal::keyspace_names::KeyspaceNames;
use crate::dump::wal::operation::{Operation, Source};
use crate::dump::{attributes_text, foreign_value};
use crate::inspect::ingests::Ingest;
use crate::text::datetime::{date_and_time, is_utc};
use crate::{Attributes, DEFAULT_NAME, Keyspace, SeqNo};

/// The state of an operation whose transaction is not committed yet.
pub(super) const PREPARED: &str = "prepared";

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

/// An operation, an ingest, or a transaction marker of another engine.
#[derive(Debug, Default)]
pub(super) struct Row<'a> {
    /// Whether the row is the first of its batch, and whether it is the last.
    batch_edges: (bool, bool),
    seqno: Option<SeqNo>,
    written_ms: Option<u64>,
    op: &'static str,
    /// The keyspace's name, or `None` for the default keyspace.
    keyspace: Option<String>,
    key: Content<'a>,
    value: Content<'a>,
    /// See [`crate::cli::terminal_table::PagedRow::range_end`].
    range_end: Option<(&'static str, Content<'a>)>,
    ttl: String,
    /// The reason why recovery does not apply the operation as it stands, if there is one.
    pub(super) state: &'static str,
    /// Whether the row is bookkeeping, as opposed to the user's data.
    is_secondary: bool,
}

impl<'a> Row<'a> {
    pub(super) fn of_operation(
        out: &Output,
        op: &Operation<'a>,
        names: &mut KeyspaceNames,
    ) -> Row<'a> {
        let mut row = Row {
            batch_edges: op.batch_edges,
            seqno: op.seqno,
            written_ms: op.written_ms,
            op: if op.kind == OpKind::DelRange { "del range" } else { op.kind.into() },
            keyspace: op.selectable_name(names),
            key: key_cell(op.key),
            range_end: op.end.map(|end| ("up to", key_cell(end))),
            is_secondary: op.keyspace == Keyspace::SYSTEM,
            ..Row::default()
        };

        // Without a write time the TTL is unknown, so the expiry time follows the value.
        let mut attributes = op.attributes;
        if let Some(written_ms) = op.written_ms
            && let Some(expires_ms) = attributes.expires_ms.take()
        {
            row.ttl = ttl_text(expires_ms.saturating_sub(written_ms));
        }
        if let Some(value) = op.value {
            row.value = value_cell(out, op, value, attributes);
        } else if op.kind == OpKind::DelRange && op.end.is_none() {
            row.value = "to the end".into();
        }

        if let Source::Foreign(resolved) = op.source {
            if op.value.is_some() {
                row.op = resolved.op.kind.id();
            }
            if resolved.is_old {
                row.state = if resolved.family.is_some() { "flushed" } else { "dropped" };
            } else if resolved.op.is_prepared {
                row.state = PREPARED;
            }
        }
        row
    }

    pub(super) fn of_marker(out: &Output, marker: &Marker<'_>) -> Row<'a> {
        let mut parts = Vec::new();
        match marker.seqnos {
            Some((first, last)) if first == last => parts.push(format!("as seqno {first}")),
            Some((first, last)) => parts.push(format!("as seqno {first} to {last}")),
            None => {}
        }
        parts.extend(marker.value.map(|value| out.data.encode(value)));

        Row {
            batch_edges: marker.batch_edges,
            op: marker.kind,
            key: marker.transaction.map_or(String::new(), |name| out.data.encode(name)).into(),
            value: parts.join(", ").into(),
            is_secondary: true,
            ..Row::default()
        }
    }

    pub(super) fn of_ingest(
        out: &Output,
        ingest: &'a Ingest,
        names: &mut KeyspaceNames,
    ) -> Row<'a> {
        let (keyspace, first) = Keyspace::split(&ingest.smallest.user);
        let (last_keyspace, last) = Keyspace::split(&ingest.largest.user);
        let label = match names.name(last_keyspace) {
            Some(name) if last_keyspace != keyspace => format!("[{name}] "),
            _ => String::new(),
        };

        Row {
            batch_edges: (true, true),
            seqno: Some(ingest.seqno),
            written_ms: Some(ingest.time_ms),
            op: "ingest",
            keyspace: names.name(keyspace),
            key: key_cell(first),
            value: plural(ingest.sum(|it| it.entries), "entry").into(),
            range_end: Some((
                "through",
                (label + &or_empty(out.data.compact_user_key(last))).into(),
            )),
            ..Row::default()
        }
    }

    pub(super) fn add_to(
        self,
        table: &mut PagedTable,
        clock: &mut Clock,
        out: &mut Output,
    ) -> CliResult<()> {
        let bracket = match self.batch_edges {
            (true, true) => "─",
            (true, false) => "┌",
            (false, false) => "│",
            (false, true) => "└",
        };
        if clock.written_ms != self.written_ms {
            let texts = split_date(self.written_ms, out.is_unabridged());
            *clock = Clock { written_ms: self.written_ms, texts };
        }
        let (date, time) = &clock.texts;

        let keyspace = if self.is_secondary { "" } else { DEFAULT_NAME };
        let data = if self.is_secondary { DIM } else { PLAIN };
        let cells = [
            (DIM, bracket.into()),
            (data, self.seqno.map_or(Content::default(), |seqno| Content::Number(seqno.0))),
            (DIM, time.as_str().into()),
            (data, self.op.into()),
            (data, self.keyspace.as_deref().unwrap_or(keyspace).into()),
            (data, self.key),
            (data, self.value),
            (data, self.ttl.into()),
            (YELLOW, self.state.into()),
        ];
        table.add(out, &cells, date, self.range_end)
    }
}

/// The time of the last row, with its caption and its cell. Most rows repeat it.
#[derive(Debug, Default)]
pub(super) struct Clock {
    written_ms: Option<u64>,
    texts: (String, String),
}

/// Makes an empty key or value visible.
fn or_empty(text: String) -> String {
    if text.is_empty() { "\"\"".to_owned() } else { text }
}

fn key_cell(key: &[u8]) -> Content<'_> {
    if key.is_empty() { or_empty(String::new()).into() } else { Content::Key(key) }
}

/// Returns the cell of a value, with the attributes that have no column.
fn value_cell<'a>(
    out: &Output,
    op: &Operation<'_>,
    value: &'a [u8],
    attributes: Attributes,
) -> Content<'a> {
    #[cfg(all(feature = "server", unix))]
    if let Some(entry) = op.raft_entry() {
        return crate::dump::raft_log::line(&entry, out).into();
    }
    let has_attributes = attributes != Attributes::default();
    let text = match op.source {
        Source::BeachDb(_) if !has_attributes && !value.is_empty() => return Content::Value(value),
        Source::BeachDb(_) => out.data.value(value),
        Source::Foreign(resolved) => foreign_value::describe(out, resolved.op.kind, op.key, value),
    };
    if !has_attributes {
        return or_empty(text).into();
    }
    format!("{} ({})", or_empty(text), attributes_text(attributes).trim_start()).into()
}

/// Formats the time from a write's time mark to its expiry in its two largest units, as in `1h30m`.
///
/// A writer computes the expiry time up to a second after the mark, or just before it. So a
/// remainder of nearly a second fits two TTLs, and the rounder one is shown.
fn ttl_text(length_ms: u64) -> String {
    const UNITS: [(u64, &str); 5] =
        [(365 * 86_400, "y"), (86_400, "d"), (3600, "h"), (60, "m"), (1, "s")];
    if length_ms == 0 {
        return "expired".to_owned();
    }
    let seconds = length_ms / 1000;
    let rounds_up = length_ms % 1000 >= 900 && !seconds.is_multiple_of(5);
    let mut left = (seconds + u64::from(rounds_up)).max(1);
    let first = UNITS.iter().position(|(unit, _)| left >= *unit).unwrap_or(0);
    let mut text = String::new();
    for &(unit, name) in UNITS.iter().skip(first).take(2) {
        if left >= unit {
            text += &format!("{}{name}", left / unit);
        }
        left %= unit;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_ttl_is_shown_exactly_wherever_the_time_mark_lies() {
        for length_ms in [5_399_990, 5_400_000, 5_400_999] {
            assert_eq!(ttl_text(length_ms), "1h30m");
        }
        assert_eq!([0, 998, 1998, 86_400_000].map(ttl_text), ["expired", "1s", "2s", "1d"]);
    }
}
