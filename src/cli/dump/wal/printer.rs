//! Sends the parts of a WAL to the view that the command line selects.

use std::path::Path;

use super::WalArgs;
use super::print::{self, RecordFilter};
use super::terminal::TerminalView;
use crate::cli::{CliResult, Dump, Output};
use crate::inspect::wal::{LogItem, LogTotals};

/// Selects the records of WALs and prints them.
#[derive(Debug)]
pub(super) struct LogPrinter {
    pub(super) filter: RecordFilter,
    /// The terminal view, or `None` for the physical view and for JSON.
    pub(super) view: Option<TerminalView>,
}

impl LogPrinter {
    pub(super) fn new(args: &WalArgs, key: Option<Vec<u8>>, out: &Output) -> LogPrinter {
        let with_ops = args.ops || args.has_default_view(out);
        let is_pretty = !args.ops && args.view.is_pretty(out);
        LogPrinter {
            filter: RecordFilter::new(args.window, key, with_ops),
            view: is_pretty.then(|| TerminalView::new(out, args.follow || args.tail)),
        }
    }

    pub(super) fn item(&mut self, dump: &mut Dump<'_>, item: &LogItem<'_>) -> CliResult<()> {
        match &mut self.view {
            Some(view) => view.item(dump.out, item, &mut self.filter),
            None => print::item(dump, item, &mut self.filter),
        }
    }

    /// Prints the lines that the terminal view has held back. Call this before an error is
    /// reported, so that the rows before the error appear.
    pub(super) fn flush(&mut self, out: &mut Output) -> CliResult<()> {
        self.view.as_mut().map_or(Ok(()), |view| view.flush(out))
    }

    pub(super) fn end_of_file(
        &mut self,
        dump: &mut Dump<'_>,
        path: &Path,
        totals: &LogTotals,
    ) -> CliResult<()> {
        let Some(view) = &mut self.view else { return print::end_of_file(dump, path, totals) };
        view.flush(dump.out)?;
        dump.report_corrupt_file(path, totals.damaged)
    }
}
