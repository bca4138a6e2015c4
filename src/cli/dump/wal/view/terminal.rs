//! The terminal view of WALs: one row per operation, with corruption in place, and a summary.

use std::path::PathBuf;

use super::filter::{RecordFilter, Shown};
use super::keyspace_names::KeyspaceNames;
use super::rows::{self, Row};
use super::stats::OpStats;
use crate::cli::dump::{attributes_text, hex_dump};
use crate::cli::output::{BOLD, PLAIN, RED, YELLOW};
use crate::cli::view::{PagedTable, print_wrapped, unclosed_notice};
use crate::cli::{CliResult, Dump, Output, Status, finding, plural};
use crate::inspect::frames::{FileExpectation, Hole, HoleClass};
use crate::inspect::ingests::Ingest;
use crate::inspect::unclosed::LogEnd;
use crate::inspect::wal::{LogFrame, LogItem, LogRecord, LogTotals};
use crate::inspect::{Finding, Op};
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, Vfs};
use crate::{Attributes, Keyspace, SeqNo};

/// The most bytes of a corrupt region that are shown.
const UNVERIFIED_SIZE_MAX: u64 = 150;

/// The state of the terminal view, over all files of a dump.
#[derive(Debug)]
pub(super) struct TerminalView {
    table: PagedTable,
    /// Whether `table` has the columns for a Raft log.
    has_raft_columns: bool,
    brackets: [&'static str; 4],
    is_following: bool,
    is_filtered: bool,
    /// Whether a file that contributes no line is omitted.
    omits_empty_files: bool,
    /// The title of the current file, until it is printed.
    title: Option<String>,
    has_title: bool,
    has_hinted: bool,
    ops_shown: u64,
    ingests_shown: u64,
    torn_tails: u64,
    end: LogEnd,
    /// The path and the last sequence number of the latest live WAL that was never finished.
    unfinished: Option<(PathBuf, SeqNo)>,
    /// The sentences about WALs that are not closed, for the summary.
    notices: Vec<String>,
}

impl TerminalView {
    pub(super) fn new(out: &Output, is_following: bool, is_filtered: bool) -> TerminalView {
        TerminalView {
            table: rows::table(out),
            has_raft_columns: false,
            is_following,
            brackets: rows::brackets(out),
            is_filtered,
            omits_empty_files: is_filtered && !is_following,
            title: None,
            has_title: false,
            has_hinted: false,
            ops_shown: 0,
            ingests_shown: 0,
            torn_tails: 0,
            end: LogEnd::default(),
            unfinished: None,
            notices: Vec::new(),
        }
    }

    /// Shows one item of a BeachDB WAL.
    pub(super) fn item(
        &mut self,
        out: &mut Output,
        item: &LogItem<'_>,
        filter: &mut RecordFilter,
    ) -> CliResult<()> {
        let shown = filter.item(item);
        self.end.add(item);
        match item {
            LogItem::Header(header) => {
                self.title(out, header.path.display().to_string())?;
                match &header.damage {
                    Some(found) => self.finding(out, found),
                    None => Ok(()),
                }
            }
            LogItem::Frame(frame) if shown != Shown::No => self.frame(out, frame, filter),
            LogItem::Hole(hole) => {
                self.hole(out, hole)?;
                if filter.stats.is_none() {
                    self.unverified_bytes(out, hole)?;
                }
                Ok(())
            }
            LogItem::Frame(_) | LogItem::Unused { .. } => Ok(()),
        }
    }

    /// Starts a file.
    pub(super) fn title(&mut self, out: &mut Output, title: String) -> CliResult<()> {
        self.title = Some(title);
        if self.omits_empty_files { Ok(()) } else { self.print_title(out) }
    }

    fn print_title(&mut self, out: &mut Output) -> CliResult<()> {
        let Some(title) = self.title.take() else { return Ok(()) };
        self.table.restart(out, self.is_following)?;
        if self.has_title {
            out.line("")?;
        }
        self.has_title = true;
        print_wrapped(out, BOLD, &title)
    }

    fn frame(
        &mut self,
        out: &mut Output,
        frame: &LogFrame<'_>,
        filter: &mut RecordFilter,
    ) -> CliResult<()> {
        if let Some(found) = &frame.finding {
            let label = if matches!(frame.content, LogRecord::Gap(_)) { "Gap" } else { "Notice" };
            self.describe(out, label, found, "")?;
        }
        let LogRecord::Batch(_, count) = frame.content else { return Ok(()) };
        let written_ms = frame.written.map(|period| period.from_ms);
        for (position, (seqno, op)) in (1..=count).zip(frame.content.ops()) {
            if filter.takes_op(seqno, &op) {
                #[cfg(all(feature = "server", unix))]
                if filter.names.is_of_raft_log(op) {
                    self.raft_operation(out, op, written_ms)?;
                    continue;
                }
                let batch_edges = (position == 1, position == count);
                let row = Self::row_of(out, op, written_ms, &mut filter.names);
                self.operation(out, Row { batch_edges, seqno: Some(seqno), ..row })?;
            }
        }
        Ok(())
    }

    #[cfg(all(feature = "server", unix))]
    fn raft_operation(
        &mut self,
        out: &mut Output,
        op: Op<'_>,
        written_ms: Option<u64>,
    ) -> CliResult<()> {
        self.print_title(out)?;
        if !self.has_raft_columns {
            self.switch_table(out, super::raft_rows::table(out))?;
        }

        self.ops_shown += 1;
        for row in super::raft_rows::rows(out, op, written_ms) {
            self.table.row(out, row)?;
        }
        Ok(())
    }

    /// Switches between the ordinary columns and those for a Raft log.
    fn switch_table(&mut self, out: &mut Output, mut table: PagedTable) -> CliResult<()> {
        self.table.flush(out)?;
        table.is_shortened = self.table.is_shortened;
        self.table = table;
        self.has_raft_columns = !self.has_raft_columns;
        self.table.restart(out, self.is_following)
    }

    pub(super) fn ingest(
        &mut self,
        out: &mut Output,
        ingest: &Ingest,
        names: &mut KeyspaceNames,
    ) -> CliResult<()> {
        let (keyspace, first) = Keyspace::split(&ingest.smallest.user);
        let (last_keyspace, last) = Keyspace::split(&ingest.largest.user);
        let label = match names.name(last_keyspace) {
            Some(name) if last_keyspace != keyspace => format!("[{name}] "),
            _ => String::new(),
        };

        self.ingests_shown += 1;
        let row = Row {
            batch_edges: (true, true),
            seqno: Some(ingest.seqno),
            written_ms: Some(ingest.time_ms),
            op: "ingest",
            keyspace: names.name(keyspace),
            key: key_text(out, first),
            value: plural(ingest.sum(|it| it.entries), "entry"),
            range_end: Some(("through", label + &key_text(out, last))),
            ..Row::default()
        };
        self.row(out, row)
    }

    fn row_of(out: &Output, op: Op<'_>, written_ms: Option<u64>, names: &mut KeyspaceNames) -> Row {
        let (keyspace, key) = Keyspace::split(op.key());
        let mut range_end = None;
        let mut ttl = String::new();
        let (name, value) = match op {
            Op::Delete { .. } => ("del", String::new()),
            Op::DeleteRange { from, to } => {
                range_end = Keyspace::split_end(from, to).map(|end| up_to(out, end));
                ("del range", if range_end.is_some() { "" } else { "to the end" }.to_owned())
            }
            Op::Put { .. } | Op::PutWith { .. } => {
                let (mut attributes, value) = Attributes::of(op.kind(), op.value());
                // Without a write time the TTL is unknown, so the expiry time follows the value.
                if let Some(written_ms) = written_ms
                    && let Some(expires_ms) = attributes.expires_ms.take()
                {
                    ttl = ttl_text(expires_ms.saturating_sub(written_ms));
                }
                let mut text =
                    raft_entry(out, op).unwrap_or_else(|| or_empty(out.data.value(value)));
                if attributes != Attributes::default() {
                    text += &format!(" ({})", attributes_text(attributes).trim_start());
                }
                ("put", text)
            }
        };

        Row {
            written_ms,
            op: name,
            keyspace: names.name(keyspace),
            key: key_text(out, key),
            value,
            range_end,
            ttl,
            is_secondary: keyspace == Keyspace::SYSTEM,
            ..Row::default()
        }
    }

    /// Shows an operation, and counts it for the summary.
    pub(super) fn operation(&mut self, out: &mut Output, row: Row) -> CliResult<()> {
        self.ops_shown += 1;
        self.row(out, row)
    }

    /// Shows a row without counting it as an operation.
    pub(super) fn row(&mut self, out: &mut Output, row: Row) -> CliResult<()> {
        self.print_title(out)?;
        if self.has_raft_columns {
            self.switch_table(out, rows::table(out))?;
        }
        self.table.row(out, row.into_cells(self.brackets, out.is_unabridged()))
    }

    pub(super) fn hole(&mut self, out: &mut Output, hole: &Hole) -> CliResult<()> {
        let is_torn_tail = hole.class == HoleClass::TornTail && !hole.is_damage();
        self.torn_tails += u64::from(is_torn_tail);
        let mut missing =
            finding::missing((hole.seqno_before, hole.seqno_after), hole.ops_missing());
        if hole.ops_missing().is_some() {
            missing += " missing";
        }
        let found = hole.finding.clone().at(hole.offset, hole.size);
        self.describe(out, if is_torn_tail { "Torn tail" } else { "Hole" }, &found, &missing)
    }

    /// Shows the start of a corrupt region as text, which often still has a key.
    fn unverified_bytes(&mut self, out: &mut Output, hole: &Hole) -> CliResult<()> {
        if !hole.is_damage() || hole.class == HoleClass::ZeroFilled {
            return Ok(());
        }
        // A flush may have renamed the WAL meanwhile.
        let Ok(file) = OsVfs.open(&self.end.path, Access::Read) else { return Ok(()) };
        let mut bytes = vec![0; hole.size.min(UNVERIFIED_SIZE_MAX) as usize];
        let size = file.read_at(&mut bytes, hole.offset)?;

        let heading = "It begins with these unverified bytes (see also --hex):".to_owned();
        self.table.text(out, YELLOW, heading)?;
        for line in bytes[..size].chunks(out.view_width().saturating_sub(4).max(1)) {
            self.table.text(out, PLAIN, format!("  |{}|", hex_dump::as_text(line)))?;
        }
        Ok(())
    }

    /// Says so if the WAL that was just read repeats the writes of an unfinished WAL of its store.
    pub(super) fn explain_copied_writes(
        &mut self,
        out: &mut Output,
        totals: &LogTotals,
        expect: &FileExpectation,
    ) -> CliResult<()> {
        let Some((first, last, _)) = totals.prefix.seqnos else { return Ok(()) };
        if expect.id.is_none() || totals.ending(expect).is_complete() {
            return Ok(());
        }

        let path = &self.end.path;
        let is_copy = self.unfinished.as_ref().is_some_and(|(earlier, upto)| {
            earlier.parent() == path.parent() && earlier < path && first <= *upto
        });
        if !is_copy || totals.promised > 0 {
            self.unfinished = Some((path.clone(), last));
            return Ok(());
        }

        self.print_title(out)?;
        let text = "An interrupted recovery copied these writes from an earlier WAL. The next recovery ignores this copy.";
        self.table.text(out, YELLOW, text.to_owned())
    }

    pub(super) fn end_of_file(&mut self, out: &mut Output) -> CliResult<()> {
        let end = std::mem::take(&mut self.end);
        if !self.is_following
            && let Some(notice) = unclosed_notice(&end)
        {
            self.notices.push(notice);
        }
        self.flush(out)
    }

    pub(super) fn finding(&mut self, out: &mut Output, found: &Finding) -> CliResult<()> {
        self.describe(out, "Notice", found, "")
    }

    /// Shows a finding with its code and offset. `label` names it, unless it is corruption.
    fn describe(
        &mut self,
        out: &mut Output,
        label: &str,
        found: &Finding,
        suffix: &str,
    ) -> CliResult<()> {
        out.note_finding(found);
        let (color, label) = if found.is_damage() { (RED, "Corruption") } else { (YELLOW, label) };
        let size = found.size.filter(|size| *size > 0);
        let size = size.map_or(String::new(), |size| format!(" ({})", plural(size, "byte")));
        let code = found.code;
        let offset = found.offset.unwrap_or(0);
        let detail = found.detail();
        let text = format!("{label} {code} at offset {offset:#x}{size}: {detail}{suffix}");
        self.print_title(out)?;
        self.table.text(out, color, text)
    }

    /// Prints the lines that were held back.
    pub(super) fn flush(&mut self, out: &mut Output) -> CliResult<()> {
        self.table.flush(out)
    }

    /// Names the option that shows everything, the first time that something was shortened.
    pub(super) fn hint_if_shortened(&mut self, out: &mut Output) -> CliResult<()> {
        if self.table.is_shortened && !self.has_hinted {
            self.has_hinted = true;
            out.flush_stdout()?;
            out.hint("some rows are shortened to fit; --ops shows every operation in full");
        }
        Ok(())
    }

    /// Prints the statistics, if any, and the summary line. `is_live_only` is whether the dump read
    /// just the live WALs of stores.
    pub(super) fn summary(
        &mut self,
        dump: &mut Dump<'_>,
        all: &LogTotals,
        is_live_only: bool,
        has_key_range: bool,
        stats: Option<&OpStats>,
    ) -> CliResult<()> {
        if dump.is_incomplete && !self.has_title && self.title.is_none() {
            return Ok(());
        }

        let ops = plural(all.ops, "operation");
        let (verb, selected, ingests) = match stats {
            Some(stats) => ("Counted", stats.logged_ops(), stats.ingests()),
            None => ("Showing", self.ops_shown, self.ingests_shown),
        };
        let mut parts = vec![match all.ops {
            _ if dump.is_incomplete => {
                format!("The dump is incomplete: {} shown", plural(self.ops_shown, "operation"))
            }
            0 if is_live_only => "The live WALs have no operations".to_owned(),
            0 if self.is_filtered => "The WALs that were read have no operations".to_owned(),
            0 => "No operations".to_owned(),
            // A selection may leave whole WALs unread, so its total is not that of the store.
            total if self.is_filtered || total != selected => {
                let note = if has_key_range && selected == 0 {
                    " (--from and --to select keys)"
                } else {
                    ""
                };
                format!("{verb} {selected} of {ops} read from {}{note}", plural(dump.files, "WAL"))
            }
            _ => format!("{ops} in {}", plural(all.batches, "batch")),
        }];

        let others = [
            (ingests, "ingest"),
            (all.damaged, "corrupt region"),
            (all.ops_missing, "missing operation"),
            (all.gaps, "gap"),
            (self.torn_tails, "torn tail"),
            (all.torn.saturating_sub(self.torn_tails), "hole"),
        ];
        let others = others.into_iter().filter(|(count, _)| *count > 0);
        parts.extend(others.map(|(count, word)| plural(count, word)));
        let is_corrupt = matches!(dump.status, Status::Damage);
        if is_corrupt && all.damaged == 0 {
            parts.push("corruption elsewhere in the store".to_owned());
        } else if !is_corrupt && !dump.is_incomplete {
            parts.push("no corruption".to_owned());
        }

        if self.has_title {
            dump.out.line("")?;
        }
        if let Some(stats) = stats {
            stats.print(dump.out)?;
        }
        // A corrupt store does not open, and `--stats` has this view even in a plain pipe.
        let is_plain_pipe = stats.is_some() && !dump.out.is_terminal();
        if !is_corrupt && !is_plain_pipe {
            for notice in &self.notices {
                print_wrapped(dump.out, YELLOW, notice)?;
            }
        }
        let color = if is_corrupt { RED } else { PLAIN };
        print_wrapped(dump.out, color, &format!("{}.", parts.join(", ")))?;
        self.hint_if_shortened(dump.out)
    }
}

/// Makes an empty key or value visible.
pub(super) fn or_empty(text: String) -> String {
    if text.is_empty() { "\"\"".to_owned() } else { text }
}

pub(super) fn key_text(out: &Output, key: &[u8]) -> String {
    or_empty(out.data.compact_user_key(key))
}

/// Describes the exclusive end of a range delete.
pub(super) fn up_to(out: &Output, end: &[u8]) -> (&'static str, String) {
    ("up to", key_text(out, end))
}

/// If this operation stores a Raft log entry, describes the writes in that entry.
#[cfg(all(feature = "server", unix))]
fn raft_entry(out: &Output, op: Op<'_>) -> Option<String> {
    let Op::Put { key, value } = op else { return None };
    let entry = crate::cluster::record::RaftEntry::read(key, value)?;
    Some(crate::cli::raft_log::line(&entry, out))
}

#[cfg(not(all(feature = "server", unix)))]
fn raft_entry(_: &Output, _: Op<'_>) -> Option<String> {
    None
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
