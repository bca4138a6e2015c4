//! The terminal view of WALs: one row per operation, with corruption in place, and a summary.

use std::path::Path;

use super::rows::{self, Clock, Row};
use super::{Marker, Summary, WalView};
use crate::cli::output::{BOLD, PLAIN, YELLOW};
use crate::cli::terminal_table::{PagedTable, print_wrapped, unclosed_notice};
use crate::cli::{CliResult, Output, Status, plural};
use crate::dump::finding_text::{FindingText, missing_ops};
use crate::dump::header::{FileFacts, HeaderPart};
use crate::dump::view::FrameView;
use crate::dump::wal::frame::FramePart;
use crate::dump::wal::keyspace_names::KeyspaceNames;
use crate::dump::wal::operation::Operation;
use crate::dump::{Dump, hex_dump};
use crate::inspect::Finding;
use crate::inspect::frames::{Hole, HoleClass};
use crate::inspect::ingests::Ingest;
use crate::inspect::unclosed::WalEnd;
use crate::inspect::wal::WalTotals;
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, Vfs};

/// The most bytes of a corrupt region that are shown.
const UNVERIFIED_SIZE_MAX: u64 = 150;

/// The state of the terminal view, over all files of a dump.
#[derive(Debug)]
pub(super) struct TerminalView {
    table: PagedTable,
    clock: Clock,
    /// Whether `table` has the columns for a Raft log.
    has_raft_columns: bool,
    is_following: bool,
    is_filtered: bool,
    /// The title of the current file, until it is printed.
    title: Option<String>,
    has_title: bool,
    has_hinted: bool,
    /// Whether the engine skips the current record, because corruption comes before it.
    is_record_skipped: bool,
    ops_shown: u64,
    ingests_shown: u64,
    torn_tails: u64,
    /// The sentences about WALs that are not closed, for the summary.
    notices: Vec<String>,
}

impl FrameView for TerminalView {
    /// The rows get the names of keyspaces as they need them.
    fn begin_path(&mut self, _: &mut Dump<'_>, _: &Path) {}

    fn header(&mut self, dump: &mut Dump<'_>, header: &dyn HeaderPart) -> CliResult<()> {
        let FileFacts { path, engines, is_retained, corruption, .. } = header.facts();
        let retained = if is_retained { "retained " } else { "" };
        let writer =
            engines.map_or(String::new(), |engines| format!(" ({retained}WAL of {engines})"));
        self.begin_file(dump.out, format!("{}{writer}", path.display()))?;

        let Some(found) = corruption else { return Ok(()) };
        self.finding(dump.out, found, "Notice", "")
    }

    fn hole(&mut self, dump: &mut Dump<'_>, hole: &Hole) -> CliResult<()> {
        let is_torn_tail = hole.class == HoleClass::TornTail && !hole.is_corruption();
        self.torn_tails += u64::from(is_torn_tail);
        let found = hole.finding.clone().at(hole.offset, hole.size);
        let label = if is_torn_tail { "Torn tail" } else { "Hole" };
        self.finding(dump.out, &found, label, &missing_ops(hole))
    }
}

impl WalView for TerminalView {
    fn frame(&mut self, dump: &mut Dump<'_>, frame: &dyn FramePart) -> CliResult<()> {
        self.is_record_skipped = frame.is_skipped();
        let Some(found) = frame.finding() else { return Ok(()) };
        self.finding(dump.out, found, if frame.is_gap() { "Gap" } else { "Notice" }, "")
    }

    fn operation(
        &mut self,
        dump: &mut Dump<'_>,
        op: &Operation<'_>,
        names: &mut KeyspaceNames,
    ) -> CliResult<()> {
        self.ops_shown += 1;
        #[cfg(all(feature = "server", unix))]
        if let crate::dump::wal::operation::Source::BeachDb(stored) = op.source
            && names.is_of_raft_log(stored)
        {
            self.print_title(dump.out)?;
            if !self.has_raft_columns {
                self.switch_table(dump.out, super::raft_rows::table(dump.out))?;
            }
            for row in super::raft_rows::rows(dump.out, stored, op.written_ms) {
                self.table.row(dump.out, row)?;
            }
            return Ok(());
        }
        self.row(dump.out, Row::of_operation(dump.out, op, names))
    }

    fn marker(&mut self, dump: &mut Dump<'_>, marker: &Marker<'_>) -> CliResult<()> {
        self.row(dump.out, Row::of_marker(dump.out, marker))
    }

    fn ingest(
        &mut self,
        dump: &mut Dump<'_>,
        ingest: &Ingest,
        names: &mut KeyspaceNames,
    ) -> CliResult<()> {
        self.ingests_shown += 1;
        self.row(dump.out, Row::of_ingest(dump.out, ingest, names))
    }

    /// Shows the start of a corrupt region as text, which often still has a key.
    fn unverified_bytes(&mut self, dump: &mut Dump<'_>, hole: &Hole) -> CliResult<()> {
        let out = &mut *dump.out;
        if !hole.is_corruption() || hole.class == HoleClass::ZeroFilled {
            return Ok(());
        }
        // A flush may have renamed the WAL meanwhile.
        let Ok(file) = OsVfs.open(&hole.finding.path, Access::Read) else { return Ok(()) };
        let mut bytes = vec![0; hole.size.min(UNVERIFIED_SIZE_MAX) as usize];
        let size = file.read_at(&mut bytes, hole.offset)?;

        let heading = "It begins with these unverified bytes (see also --hex):".to_owned();
        self.table.text(out, YELLOW, heading)?;
        for line in bytes[..size].chunks(out.view_width().saturating_sub(4).max(1)) {
            self.table.text(out, PLAIN, format!("  |{}|", hex_dump::as_text(line)))?;
        }
        Ok(())
    }

    fn copied_writes(&mut self, dump: &mut Dump<'_>) -> CliResult<()> {
        self.print_title(dump.out)?;
        let text = "An interrupted recovery copied these writes from an earlier WAL. The next recovery ignores this copy.";
        self.table.text(dump.out, YELLOW, text.to_owned())
    }

    fn flush(&mut self, out: &mut Output) -> CliResult<()> {
        self.table.flush(out)
    }

    /// Names the option that shows everything, the first time that something was shortened.
    fn pause(&mut self, out: &mut Output) -> CliResult<()> {
        self.table.flush(out)?;
        if self.table.is_shortened && !self.has_hinted {
            self.has_hinted = true;
            out.hint("some rows are shortened to fit; --ops shows every operation in full");
        }
        Ok(())
    }

    fn end_of_file(
        &mut self,
        dump: &mut Dump<'_>,
        path: &Path,
        totals: &WalTotals,
        end: &WalEnd,
    ) -> CliResult<()> {
        self.is_record_skipped = false;
        if !self.is_following {
            self.notices.extend(unclosed_notice(end));
        }
        self.table.flush(dump.out)?;
        dump.report_corrupt_file(path, totals.corrupt);
        Ok(())
    }

    /// Prints the statistics, if any, and the summary line.
    fn summary(&mut self, dump: &mut Dump<'_>, summary: &Summary<'_>) -> CliResult<()> {
        let Summary { totals: ref all, stats, is_live_only, has_key_range, .. } = *summary;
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
                format!("Showing {}", plural(self.ops_shown, "operation"))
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
            (all.corrupt, "corrupt region"),
            (all.ops_missing, "missing operation"),
            (all.gaps, "gap"),
            (self.torn_tails, "torn tail"),
            (all.torn.saturating_sub(self.torn_tails), "hole"),
        ];
        let others = others.into_iter().filter(|(count, _)| *count > 0);
        parts.extend(others.map(|(count, word)| plural(count, word)));
        let (color, verdict) = dump.verdict(all.corrupt, "no corruption");
        parts.extend(verdict.map(str::to_owned));
        let history = summary.history_text().map_or(String::new(), |text| format!("; {text}"));

        if self.has_title {
            dump.out.line("")?;
        }
        if let Some(stats) = stats {
            stats.print(dump.out)?;
        }
        // A corrupt store does not open, and `--stats` has this view even in a plain pipe.
        let is_plain_pipe = stats.is_some() && !dump.out.is_terminal();
        if dump.status != Status::Corruption && !is_plain_pipe {
            for notice in &self.notices {
                print_wrapped(dump.out, YELLOW, notice)?;
            }
        }
        print_wrapped(dump.out, color, &format!("{}{history}.", parts.join(", ")))?;
        self.pause(dump.out)
    }
}

impl TerminalView {
    pub(super) fn new(out: &Output, is_following: bool, is_filtered: bool) -> TerminalView {
        TerminalView {
            table: rows::table(out),
            clock: Clock::default(),
            has_raft_columns: false,
            is_following,
            is_filtered,
            title: None,
            has_title: false,
            has_hinted: false,
            is_record_skipped: false,
            ops_shown: 0,
            ingests_shown: 0,
            torn_tails: 0,
            notices: Vec::new(),
        }
    }

    /// Starts a file. A selection omits a file that contributes no line.
    fn begin_file(&mut self, out: &mut Output, title: String) -> CliResult<()> {
        self.title = Some(title);
        if self.is_filtered && !self.is_following { Ok(()) } else { self.print_title(out) }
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

    fn row(&mut self, out: &mut Output, mut row: Row<'_>) -> CliResult<()> {
        self.print_title(out)?;
        if self.has_raft_columns {
            self.switch_table(out, rows::table(out))?;
        }
        if self.is_record_skipped && matches!(row.state, "" | rows::PREPARED) {
            row.state = "skipped";
        }
        row.add_to(&mut self.table, &mut self.clock, out)
    }

    /// Switches between the ordinary columns and those for a Raft log.
    fn switch_table(&mut self, out: &mut Output, mut table: PagedTable) -> CliResult<()> {
        self.table.flush(out)?;
        table.is_shortened = self.table.is_shortened;
        self.table = table;
        self.has_raft_columns = !self.has_raft_columns;
        self.table.restart(out, self.is_following)
    }

    /// Shows a finding with its code and offset. `label` names it, unless it is corruption.
    fn finding(
        &mut self,
        out: &mut Output,
        found: &Finding,
        label: &str,
        suffix: &str,
    ) -> CliResult<()> {
        let FindingText { color, text } = FindingText::in_wal(out, found, label);
        self.print_title(out)?;
        self.table.text(out, color, text + suffix)
    }
}
