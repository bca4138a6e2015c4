//! The views of a WAL. Each prints the operations of all engines in its method `operation`.
//!
//! The terminal view has two tables: `rows` for operations, and `raft_rows` for the entries of a Raft log.

mod json;
mod physical;
#[cfg(all(feature = "server", unix))]
mod raft_rows;
mod rows;
mod terminal;

use std::path::Path;

use super::filter::RecordFilter;
use super::frame::FramePart;
use super::keyspace_names::KeyspaceNames;
use super::operation::Operation;
use super::stats::OpStats;
use crate::SeqNo;
use crate::cli::output::terminal::HAS_TERMINAL_VIEW;
use crate::cli::{CliResult, Output};
use crate::dump::Dump;
use crate::dump::args::WalArgs;
use crate::dump::view::{FrameView, JsonView, PhysicalView};
use crate::inspect::frames::Hole;
use crate::inspect::ingests::Ingest;
use crate::inspect::unclosed::WalEnd;
use crate::inspect::wal::WalTotals;
use terminal::TerminalView;

/// Returns the view that the command line selects.
pub(super) fn choose(args: &WalArgs, filter: &RecordFilter, out: &Output) -> Box<dyn WalView> {
    // The statistics are tables, so they have the terminal view even in a pipe.
    let is_pretty = if args.stats {
        HAS_TERMINAL_VIEW && !out.is_json()
    } else {
        !args.ops && args.view.is_pretty(out)
    };
    if !is_pretty {
        return for_programs(out);
    }
    Box::new(TerminalView::new(out, args.follow || args.tail, filter.is_active()))
}

/// Returns JSON or the physical view.
pub(super) fn for_programs(out: &Output) -> Box<dyn WalView> {
    if out.is_json() { Box::new(JsonView) } else { Box::new(PhysicalView) }
}

/// An item of another engine's batch that is not an operation, such as the commit of a transaction.
pub(super) struct Marker<'a> {
    pub(super) kind: &'static str,
    pub(super) transaction: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    /// The first and the last sequence number that a commit gives to its transaction.
    pub(super) seqnos: Option<(SeqNo, SeqNo)>,
    /// See [`Operation::batch_edges`].
    pub(super) batch_edges: (bool, bool),
}

/// The result of a whole dump.
#[derive(Default)]
pub(super) struct Summary<'a> {
    pub(super) totals: WalTotals,
    pub(super) stats: Option<&'a OpStats>,
    /// Whether the dump read just the live WALs of stores.
    pub(super) is_live_only: bool,
    /// Whether `--from` or `--to` was given.
    pub(super) has_key_range: bool,
    /// The last write that a selection could not search, because no WAL has it any more.
    pub(super) begins_after: Option<SeqNo>,
}

impl Summary<'_> {
    fn history_text(&self) -> Option<String> {
        self.begins_after.map(|seqno| format!("the retained WALs begin after seqno {seqno}"))
    }
}

/// Prints the content of WALs. A view that omits a part keeps the default method.
pub(super) trait WalView: FrameView {
    /// Prints a frame without its operations.
    fn frame(&mut self, dump: &mut Dump<'_>, frame: &dyn FramePart) -> CliResult<()>;

    fn operation(
        &mut self,
        dump: &mut Dump<'_>,
        op: &Operation<'_>,
        names: &mut KeyspaceNames,
    ) -> CliResult<()>;

    fn marker(&mut self, dump: &mut Dump<'_>, marker: &Marker<'_>) -> CliResult<()>;

    fn ingest(
        &mut self,
        dump: &mut Dump<'_>,
        ingest: &Ingest,
        names: &mut KeyspaceNames,
    ) -> CliResult<()>;

    /// Shows the first bytes of an unreadable region of a BeachDB WAL.
    fn unverified_bytes(&mut self, _: &mut Dump<'_>, _: &Hole) -> CliResult<()> {
        Ok(())
    }

    /// Says that the current WAL only repeats the writes of an unfinished WAL before it.
    fn copied_writes(&mut self, _: &mut Dump<'_>) -> CliResult<()> {
        Ok(())
    }

    /// Prints the lines that were held back. Call this before an error, so that the rows before it appear.
    fn flush(&mut self, _: &mut Output) -> CliResult<()> {
        Ok(())
    }

    /// Like [`WalView::flush`], for a dump that now waits for further writes.
    fn pause(&mut self, _: &mut Output) -> CliResult<()> {
        Ok(())
    }

    /// Ends a file. `end` says how a BeachDB WAL ends.
    fn end_of_file(
        &mut self,
        dump: &mut Dump<'_>,
        path: &Path,
        totals: &WalTotals,
        end: &WalEnd,
    ) -> CliResult<()>;

    fn summary(&mut self, dump: &mut Dump<'_>, summary: &Summary<'_>) -> CliResult<()> {
        if let Some(stats) = summary.stats {
            stats.print(dump.out)?;
        }
        summary.history_text().map_or(Ok(()), |text| dump.out.line(text))
    }
}
