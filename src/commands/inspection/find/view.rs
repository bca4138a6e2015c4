//! The terminal view of `find`: one row per version, with rare details on a line below the row.

use super::{PrintContext, details, written};
use crate::cli::output::{DIM, GREEN, PLAIN, RED, Style};
use crate::cli::terminal_table::{Column, PagedRow, PagedTable, print_wrapped, short_place};
use crate::cli::{CliResult, Output, plural, size};
use crate::commands::args::FindArgs;
use crate::inspect::Period;
use crate::inspect::find::{FindTotals, Removal, VersionFate};
use crate::inspect::versions::{DeadReason, KeyVersion};
use crate::text::datetime::{date_and_time, is_utc};
use crate::{Keyspace, ValueKind};

/// A table of versions that fits the terminal.
pub(super) struct FindView {
    table: PagedTable,
    /// Whether there is a column of keys. A single requested key needs none.
    has_keys: bool,
    /// Whether values are shown instead of their sizes.
    has_values: bool,
    has_times: bool,
    /// Whether a time was shown that is only the start of a period.
    has_period: bool,
}

impl FindView {
    /// Chooses the columns. The stores of other engines do not record when a version was written.
    pub(super) fn new(out: &Output, options: &FindArgs, is_foreign: bool) -> FindView {
        let columns = vec![
            ("key", Column::Key),
            ("seqno", Column::Number),
            if options.values { ("value", Column::Value) } else { ("value size", Column::Number) },
            ("status", Column::Text),
            (if is_utc() { "written (UTC)" } else { "written (local)" }, Column::Optional),
            ("place", Column::Text),
        ];
        FindView {
            table: PagedTable::new(out, columns),
            has_keys: options.prefix || options.is_pattern,
            has_values: options.values,
            has_times: !is_foreign,
            has_period: false,
        }
    }

    /// Adds a version to the table.
    pub(super) fn print(
        &mut self,
        out: &mut Output,
        version: &KeyVersion<'_>,
        state: VersionFate,
        PrintContext { timeline, removal, .. }: PrintContext<'_>,
    ) -> CliResult<()> {
        let key = self.has_keys.then(|| out.data.compact_key(version.key));
        let value = if version.kind == ValueKind::DeleteRange {
            (DIM, "(range delete)".to_owned())
        } else if version.kind.is_tombstone() {
            (DIM, "(deleted)".to_owned())
        } else if self.has_values {
            (PLAIN, out.data.value_of(Keyspace::split(version.key).1, version.value))
        } else {
            (PLAIN, size(version.value_size))
        };
        let (status_color, status_word) = status(state);
        let time = self.has_times.then(|| self.time(written(version, timeline)));
        let cells = vec![
            (PLAIN, key.unwrap_or_default()),
            (PLAIN, version.seqno.to_string()),
            value,
            (status_color, status_word.to_owned()),
            (DIM, time.unwrap_or_default()),
            (PLAIN, short_place(&version.place)),
        ];
        self.table.row(out, PagedRow { cells, ..PagedRow::default() })?;

        let mut notes = Vec::new();
        if version.detail.is_operand {
            notes.push("merge operand".to_owned());
        }
        if version.kind == ValueKind::DeleteRange {
            notes.push(match Keyspace::split_end(version.key, version.value) {
                Some(end) => format!("the range goes up to {}", out.data.compact_user_key(end)),
                None => "the range goes to the end".to_owned(),
            });
        }
        if matches!(status_word, "dead" | "hidden") {
            notes.push(state.to_string());
        }
        if let Some(Removal { seqno, is_range_delete: true }) = removal {
            let mut note = format!("deleted by range delete #{seqno}");
            if let Some(period) = timeline.period_of(seqno) {
                note += &format!(" at {}", self.time(Some(period)));
            }
            notes.push(note);
        }
        notes.extend(details(out, version, self.has_values));
        if notes.is_empty() {
            return Ok(());
        }
        self.note(out, notes.join("; "))
    }

    /// Adds a sentence about the preceding versions.
    pub(super) fn note(&mut self, out: &mut Output, text: String) -> CliResult<()> {
        self.table.note(out, text)
    }

    /// Prints the rows that were held back.
    pub(super) fn flush(&mut self, out: &mut Output) -> CliResult<()> {
        self.table.flush(out)
    }

    /// Prints the totals, and a hint if anything was shortened.
    pub(super) fn end(&self, out: &mut Output, totals: FindTotals) -> CliResult<()> {
        if totals.versions == 0 {
            return Ok(());
        }
        let versions = plural(totals.versions, "version");
        let keys = plural(totals.keys, "key");
        let reads =
            totals.returned.map(|count| format!("; reads return {}", plural(count, "value")));
        out.line("")?;
        print_wrapped(out, PLAIN, &format!("{versions} of {keys}{}", reads.unwrap_or_default()))?;
        if self.has_period {
            print_wrapped(out, DIM, "A + means that the version was written then or later.")?;
        }
        if self.table.is_shortened {
            out.hint("some details do not fit; --physical shows them all");
        }
        Ok(())
    }

    /// Formats the start of a period. A `+` marks a period that is longer than a moment.
    fn time(&mut self, period: Option<Period>) -> String {
        let Some(period) = period else { return "-".to_owned() };
        let is_long = period.to_string().contains("..");
        self.has_period |= is_long;
        format!("{}{}", date_and_time(period.from_ms), if is_long { "+" } else { "" })
    }
}

/// Returns the color and the word for what a read does with a version.
fn status(state: VersionFate) -> (Style, &'static str) {
    match state {
        VersionFate::Returned => (GREEN, "returned"),
        VersionFate::Deletes => (PLAIN, "deletes"),
        VersionFate::Merged => (GREEN, "merged"),
        VersionFate::Shadowed => (DIM, "shadowed"),
        VersionFate::Expired => (DIM, "expired"),
        VersionFate::Unknown => (PLAIN, "unknown"),
        VersionFate::Hidden => (RED, "hidden"),
        VersionFate::Dead(DeadReason::OldWal) => (DIM, "retained"),
        VersionFate::Dead(_) => (DIM, "dead"),
    }
}
