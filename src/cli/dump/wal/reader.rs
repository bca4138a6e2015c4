//! Sends the parts of a WAL to the view that the command line selects.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use super::filter::RecordFilter;
use super::print;
use super::terminal::TerminalView;
use crate::cli::args::WalArgs;
use crate::cli::output::terminal::HAS_TERMINAL_VIEW;
use crate::cli::{CliResult, Dump, Output, waiting};
use crate::inspect::ingests::{Ingest, ingests, manifest_stamp};
use crate::inspect::wal::{LogItem, LogRecord, LogTotals};
use crate::types::{FileNumber, SeqNo};
use crate::vfs::os::OsVfs;

/// Selects the records of WALs and prints them.
#[derive(Debug)]
pub(super) struct LogPrinter {
    pub(super) filter: RecordFilter,
    /// The terminal view, or `None` for the physical view and for JSON.
    pub(super) view: Option<TerminalView>,
    /// The ingests of the current store that are newer than the records so far.
    ingests: VecDeque<Ingest>,
    followed: Option<FollowedStore>,
    /// The sequence number after the last batch.
    next_seqno: SeqNo,
}

/// The store whose WALs are being followed.
#[derive(Debug)]
struct FollowedStore {
    dir: PathBuf,
    newest_ingest: SeqNo,
    /// The manifests before this one have already been searched for ingests.
    manifest: FileNumber,
}

impl LogPrinter {
    pub(super) fn new(args: &WalArgs, filter: RecordFilter, out: &Output) -> LogPrinter {
        let is_pretty = if args.stats {
            HAS_TERMINAL_VIEW && !out.is_json()
        } else {
            !args.ops && args.view.is_pretty(out)
        };
        let is_following = args.follow || args.tail;
        let is_filtered = filter.is_active();
        let view = is_pretty.then(|| TerminalView::new(out, is_following, is_filtered));
        LogPrinter {
            filter,
            view,
            ingests: VecDeque::new(),
            followed: None,
            next_seqno: SeqNo::ZERO,
        }
    }

    /// Starts a store, whose ingests are then shown between the batches.
    pub(super) fn begin_store(&mut self, ingests: Vec<Ingest>, with_old: bool) {
        self.filter.first_unskipped = None;
        self.ingests = ingests.into_iter().filter(|it| with_old || !it.is_old).collect();
    }

    /// Like [`LogPrinter::begin_store`], but also shows the ingests that happen later. `manifest`
    /// was current before `ingests` were read.
    pub(super) fn follow_store(
        &mut self,
        dir: &Path,
        manifest: FileNumber,
        ingests: Vec<Ingest>,
        with_old: bool,
        skips_existing: bool,
    ) {
        let newest_ingest = ingests.last().map_or(SeqNo::ZERO, |it| it.seqno);
        self.begin_store(ingests, with_old);
        self.followed = Some(FollowedStore { dir: dir.to_owned(), newest_ingest, manifest });
        if skips_existing {
            self.ingests.clear();
        }
    }

    pub(super) fn item(&mut self, dump: &mut Dump<'_>, item: &LogItem<'_>) -> CliResult<()> {
        if let LogItem::Frame(frame) = item
            && let LogRecord::Batch(payload, count) = &frame.content
        {
            let expected = std::mem::replace(&mut self.next_seqno, payload.first.plus(*count));
            // An ingest takes a sequence number without writing to the WAL, so it leaves a gap.
            if payload.first != expected {
                self.look_for_ingests();
            }
            self.ingests_before(dump, payload.first)?;
        }
        match &mut self.view {
            Some(view) => view.item(dump.out, item, &mut self.filter),
            None => print::item(dump, item, &mut self.filter),
        }
    }

    /// Queues the new ingests of the store that is being followed.
    pub(super) fn look_for_ingests(&mut self) {
        let Some(store) = &mut self.followed else { return };
        let stamp = manifest_stamp(&OsVfs, &store.dir);
        for ingest in read_ingests_since(&store.dir, store.manifest) {
            if ingest.seqno > store.newest_ingest {
                store.newest_ingest = ingest.seqno;
                self.ingests.push_back(ingest);
            }
        }
        if let Some((number, _)) = stamp {
            store.manifest = number;
        }
    }

    /// Shows the ingests that no batch follows.
    pub(super) fn remaining_ingests(&mut self, dump: &mut Dump<'_>) -> CliResult<()> {
        self.ingests_before(dump, SeqNo::MAX)?;
        self.flush(dump.out)
    }

    /// Shows the ingests that are older than a sequence number.
    fn ingests_before(&mut self, dump: &mut Dump<'_>, seqno: SeqNo) -> CliResult<()> {
        while let Some(ingest) = self.ingests.pop_front_if(|it| it.seqno < seqno) {
            if !self.filter.takes_ingest(&ingest) {
                continue;
            }
            match &mut self.view {
                Some(view) => view.ingest(dump.out, &ingest, &mut self.filter.names)?,
                None => print::ingest(dump, &ingest)?,
            }
        }
        Ok(())
    }

    /// Prints the lines that the terminal view has held back. Call this before an error is
    /// reported, so that the rows before the error appear.
    pub(super) fn flush(&mut self, out: &mut Output) -> CliResult<()> {
        let Some(view) = &mut self.view else { return Ok(()) };
        view.flush(out)
    }

    pub(super) fn end_of_file(
        &mut self,
        dump: &mut Dump<'_>,
        path: &Path,
        totals: &LogTotals,
    ) -> CliResult<()> {
        let Some(view) = &mut self.view else { return print::end_of_file(dump, path, totals) };
        view.end_of_file(dump.out)?;
        dump.report_corrupt_file(path, totals.damaged)
    }
}

/// The dump reports problems of the manifest when it lists the WALs, so they are ignored here.
pub(super) fn read_ingests(dir: &Path) -> Vec<Ingest> {
    read_ingests_since(dir, FileNumber::default())
}

fn read_ingests_since(dir: &Path, since: FileNumber) -> Vec<Ingest> {
    waiting::retry_while_moved(|| ingests(&OsVfs, dir, since)).unwrap_or_default()
}
