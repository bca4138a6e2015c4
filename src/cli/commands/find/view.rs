//! The terminal view of `find`: one row per version, with rare details on a line below the row.

use textwrap::core::display_width;

use super::{details, range_delete, written};
use crate::Keyspace;
use crate::cli::args::FindArgs;
use crate::cli::output::{DIM, GREEN, PLAIN, RED};
use crate::cli::view::{Rows, Width, date_and_time, print_labelled, print_wrapped};
use crate::cli::{CliResult, Output, plural, size};
use crate::inspect::find::{FindTotals, VersionFate};
use crate::inspect::versions::{DeadReason, KeyVersion, VersionPlace};
use crate::inspect::{Period, Timeline};

const SEQNO_WIDTH: usize = 8;
const SIZE_WIDTH: usize = 10;
const STATUS_WIDTH: usize = 8;
const TIME_WIDTH: usize = 20;
const PLACE_WIDTH: usize = 24;
/// The column of times is left out if it would make keys or values narrower than this.
const DATA_WIDTH_MIN: usize = 16;
/// The widest that a column of keys becomes, so that a wide terminal keeps a row together.
const KEY_WIDTH_MAX: usize = 48;

/// A table of versions that fits the terminal.
pub(super) struct FindView {
    rows: Rows,
    /// The width of the keys, or `None` if a single key was requested and needs no column.
    key_width: Option<usize>,
    /// The width of the values, or `None` if their sizes are shown instead.
    value_width: Option<usize>,
    has_times: bool,
    has_headings: bool,
    /// Whether a time was shown that is only the start of a period.
    has_period: bool,
    /// Whether a cell was shortened or a column was left out.
    is_shortened: bool,
}

impl FindView {
    /// Chooses the columns. The stores of other engines do not record when a version was written.
    pub(super) fn new(out: &Output, options: &FindArgs, is_foreign: bool) -> FindView {
        let has_keys = options.prefix || options.is_pattern;
        let data_columns = usize::from(has_keys) + usize::from(options.values);
        // Every column but the last is followed by a gap of two spaces.
        let sizes = if options.values { 0 } else { SIZE_WIDTH + 2 };
        let used = SEQNO_WIDTH + 2 + sizes + STATUS_WIDTH + 2 + PLACE_WIDTH + 2 * data_columns;
        let mut left = out.view_width().saturating_sub(used);
        let has_times = !is_foreign && left >= TIME_WIDTH + 2 + DATA_WIDTH_MIN * data_columns;
        if has_times {
            left -= TIME_WIDTH + 2;
        }
        let key_width = has_keys.then(|| (left / data_columns).clamp(6, KEY_WIDTH_MAX));
        let rest = left.saturating_sub(key_width.unwrap_or(0)).max(6);
        let value_width = options.values.then_some(rest);
        let columns = [
            key_width.map(|width| ("key", Width::Text(width))),
            Some(("seqno", Width::Number(SEQNO_WIDTH))),
            Some(match value_width {
                Some(width) => ("value", Width::Text(width)),
                None => ("value size", Width::Number(SIZE_WIDTH)),
            }),
            Some(("status", Width::Text(STATUS_WIDTH))),
            has_times.then_some(("written (UTC)", Width::Text(TIME_WIDTH))),
            Some(("place", Width::Share(1))),
        ];
        FindView {
            rows: Rows::new(out, columns.into_iter().flatten().collect()),
            key_width,
            value_width,
            has_times,
            has_headings: false,
            has_period: false,
            is_shortened: !is_foreign && !has_times,
        }
    }

    /// Prints a version, after the headings if it is the first version.
    pub(super) fn print(
        &mut self,
        out: &mut Output,
        version: &KeyVersion<'_>,
        state: VersionFate,
        timeline: &Timeline,
    ) -> CliResult<()> {
        if !std::mem::replace(&mut self.has_headings, true) {
            self.rows.print_headings(out)?;
        }
        let key = self.key_width.map(|_| out.data.key(version.key));
        let value = match self.value_width {
            _ if version.kind.is_tombstone() => (DIM, "(deleted)".to_owned()),
            Some(_) => (PLAIN, out.data.value_of(Keyspace::split(version.key).1, version.value)),
            None => (PLAIN, size(version.value_size)),
        };
        let place = short_place(&version.place);
        let is_cut =
            |text: &str, width: Option<usize>| width.is_some_and(|it| display_width(text) > it);
        self.is_shortened |= is_cut(key.as_deref().unwrap_or_default(), self.key_width)
            || is_cut(&value.1, self.value_width)
            || is_cut(&place, Some(PLACE_WIDTH));
        let time = self.has_times.then(|| self.time(written(version, timeline)));
        let seqno = version.seqno.to_string();
        let cells = [
            key.as_deref().map(|key| (PLAIN, key)),
            Some((PLAIN, seqno.as_str())),
            Some((value.0, value.1.as_str())),
            Some(status(state)),
            time.as_deref().map(|time| (DIM, time)),
            Some((PLAIN, place.as_str())),
        ];
        self.rows.print(out, &cells.into_iter().flatten().collect::<Vec<_>>())?;
        let mut notes = Vec::new();
        notes.extend(version.detail.is_operand.then(|| "merge operand".to_owned()));
        notes.extend(matches!(status(state).1, "dead" | "hidden").then(|| state.to_string()));
        notes.extend(range_delete(version, state, timeline).map(|by| format!("deleted {by}")));
        notes.extend(details(out, version, self.value_width.is_some()));
        match notes.is_empty() {
            true => Ok(()),
            false => print_labelled(out, ("", SEQNO_WIDTH), &notes.join("; ")),
        }
    }

    /// Prints the totals, and a hint if anything was shortened.
    pub(super) fn end(&self, out: &mut Output, totals: FindTotals) -> CliResult<()> {
        if totals.versions == 0 {
            return Ok(());
        }
        let (versions, keys) = (plural(totals.versions, "version"), plural(totals.keys, "key"));
        let returned = plural(totals.returned, "value");
        out.line("")?;
        print_wrapped(out, PLAIN, &format!("{versions} of {keys}; reads return {returned}"))?;
        if self.has_period {
            print_wrapped(out, DIM, "A + means that the version was written then or later.")?;
        }
        if self.is_shortened {
            out.flush_stdout()?;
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
fn status(state: VersionFate) -> (&'static str, &'static str) {
    match state {
        VersionFate::Returned => (GREEN, "returned"),
        VersionFate::Deletes => (PLAIN, "deletes"),
        VersionFate::Merged => (GREEN, "merged"),
        VersionFate::Shadowed => (DIM, "shadowed"),
        VersionFate::Expired => (DIM, "expired"),
        VersionFate::Hidden => (RED, "hidden"),
        VersionFate::Dead(DeadReason::OldLog) => (DIM, "old WAL"),
        VersionFate::Dead(_) => (DIM, "dead"),
    }
}

/// Formats the level, the file, and the offset of the block or record: `L6 000007.sst@0x1271`.
pub(crate) fn short_place(place: &VersionPlace<'_>) -> String {
    let level = place.level().map_or(String::new(), |level| format!("{level} "));
    let name = place.path.file_name().unwrap_or_default().to_string_lossy();
    format!("{level}{name}@{:#x}", place.offset)
}
