//! Walks BeachDB's WALs, and reports their selected parts and the store's ingests to the view.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use super::filter::{RecordFilter, Shown};
use super::frame::{Frame, LastPeriod};
use super::operation::{Operation, Source};
use super::view::WalView;
use crate::cli::{CliResult, waiting};
use crate::dump::Dump;
use crate::inspect::frames::FileExpectation;
use crate::inspect::ingests::{Ingest, ingests, manifest_stamp};
use crate::inspect::unclosed::WalEnd;
use crate::inspect::wal::{WalFrame, WalItem, WalRecord, WalTotals, read_wal};
use crate::types::{FileNumber, SeqNo};
use crate::vfs::File;
use crate::vfs::os::OsVfs;

/// The state of a dump of WALs, over all files.
pub(super) struct WalReader {
    pub(super) filter: RecordFilter,
    pub(super) view: Box<dyn WalView>,
    /// The totals of the files that have ended.
    pub(super) totals: WalTotals,
    /// How the current WAL ends so far.
    end: WalEnd,
    /// The path and the last sequence number of the latest live WAL that was never finished.
    unfinished: Option<(PathBuf, SeqNo)>,
    /// The ingests of the current store that are newer than the records so far.
    ingests: VecDeque<Ingest>,
    followed: Option<FollowedStore>,
    /// The sequence number after the last batch or ingest.
    next_seqno: SeqNo,
    /// Whether WALs may have been removed between the last batch and the next.
    may_have_missed_wals: bool,
    last_period: LastPeriod,
}

/// The store whose WALs are being followed.
#[derive(Debug)]
struct FollowedStore {
    dir: PathBuf,
    newest_ingest: SeqNo,
    /// The manifests before this one have already been searched for ingests.
    manifest: FileNumber,
}

impl WalReader {
    pub(super) fn new(filter: RecordFilter, view: Box<dyn WalView>) -> WalReader {
        WalReader {
            filter,
            view,
            totals: WalTotals::default(),
            end: WalEnd::default(),
            unfinished: None,
            ingests: VecDeque::new(),
            followed: None,
            next_seqno: SeqNo::ZERO,
            may_have_missed_wals: false,
            last_period: LastPeriod::default(),
        }
    }

    /// Starts a store, whose ingests are then shown between the batches.
    pub(super) fn begin_store(&mut self, ingests: Vec<Ingest>, with_old: bool) {
        self.filter.first_unskipped = None;
        self.ingests = ingests.into_iter().filter(|it| with_old || !it.is_old).collect();
    }

    /// Like [`WalReader::begin_store`], but also shows the ingests that happen later. `manifest`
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

    /// Dumps a whole WAL, and returns whether it is intact.
    pub(super) fn wal(
        &mut self,
        dump: &mut Dump<'_>,
        file: &dyn File,
        expect: &FileExpectation,
    ) -> CliResult<bool> {
        let mut bar = dump.out.reading_bar("dump", Some(file.size()?));
        let read = read_wal(file, expect, &mut |item| {
            bar.set(item.extent().0);
            self.item(dump, &item)
        });
        drop(bar);
        self.view.flush(dump.out)?;

        let totals = read?;
        self.note_copied_writes(dump, file.path(), &totals, expect)?;
        self.end_of_file(dump, file.path(), &totals)?;
        Ok(totals.corrupt == 0)
    }

    pub(super) fn item(&mut self, dump: &mut Dump<'_>, item: &WalItem<'_>) -> CliResult<()> {
        if let WalItem::Frame(frame) = item
            && let WalRecord::Batch(payload, count) = &frame.content
        {
            // A recovery copies the last writes before a crash into the next WAL.
            let is_repeated = payload.first.plus(*count) <= self.next_seqno && *count > 0;
            if is_repeated && self.followed.is_some() && frame.finding.is_none() {
                return Ok(());
            }

            // An ingest takes a sequence number without writing to the WAL, so it leaves a gap.
            if payload.first != self.next_seqno {
                self.look_for_ingests();
            }
            self.ingests_before(dump, payload.first)?;
            self.warn_of_missed_writes(dump, payload.first)?;
            self.may_have_missed_wals = false;
            self.next_seqno = payload.first.plus(*count);
        }

        let shown = self.filter.item(item);
        self.end.add(item);
        match item {
            WalItem::Header(header) => {
                dump.note_header(header.header);
                self.view.header(dump, *header)?;
            }
            WalItem::Frame(frame) => self.frame(dump, frame, shown)?,
            WalItem::Hole(hole) => {
                self.view.hole(dump, hole)?;
                if self.filter.stats.is_none() {
                    self.view.unverified_bytes(dump, hole)?;
                }
            }
            WalItem::Unused { offset, size } => self.view.unused(dump, *offset, *size)?,
        }
        dump.finding(item.finding())
    }

    /// Takes note of a frame that is not wanted, so that a copy of it is not shown either.
    pub(super) fn skip(&mut self, frame: &WalFrame<'_>) {
        if let WalRecord::Batch(payload, count) = &frame.content {
            self.next_seqno = payload.first.plus(*count);
        }
    }

    fn frame(
        &mut self,
        dump: &mut Dump<'_>,
        frame: &WalFrame<'_>,
        mut shown: Shown,
    ) -> CliResult<()> {
        match shown {
            Shown::No => return Ok(()),
            Shown::WithItsOps => {}
            Shown::Yes => self.announce(dump, frame)?,
        }

        for op in Operation::all_in(frame) {
            let Source::BeachDb(stored) = op.source else { continue };
            dump.extend_legend(stored)?;
            if !self.filter.takes_op(&op) {
                continue;
            }
            if shown == Shown::WithItsOps {
                shown = Shown::Yes;
                self.announce(dump, frame)?;
            }
            dump.name_keyspace(op.keyspace)?;
            self.view.operation(dump, &op, &mut self.filter.names)?;
        }
        Ok(())
    }

    /// Reports a frame without its operations.
    fn announce(&mut self, dump: &mut Dump<'_>, frame: &WalFrame<'_>) -> CliResult<()> {
        let is_filtered = self.filter.is_active();
        self.view.frame(dump, &Frame { frame, is_filtered, last_period: &self.last_period })
    }

    /// Notes that the next WAL may not be the successor of the last one. The writes up to `upto` have
    /// been read, or are not wanted.
    pub(super) fn expect_missed_wals(&mut self, upto: SeqNo) {
        self.may_have_missed_wals = true;
        self.next_seqno = self.next_seqno.max(upto.plus(1));
    }

    /// Warns if the writes just before `seqno` were in WALs that have been removed.
    fn warn_of_missed_writes(&mut self, dump: &mut Dump<'_>, seqno: SeqNo) -> CliResult<()> {
        if self.may_have_missed_wals && seqno > self.next_seqno {
            let first = self.next_seqno;
            let last = seqno.0 - 1;
            self.view.flush(dump.out)?;
            dump.out.warn(format_args!(
                "the writes with seqno {first} to {last} are not shown, because their WALs were removed before they were read"
            ));
        }
        Ok(())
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
        self.view.flush(dump.out)
    }

    /// Shows the ingests that are older than a sequence number.
    fn ingests_before(&mut self, dump: &mut Dump<'_>, seqno: SeqNo) -> CliResult<()> {
        while let Some(ingest) = self.ingests.pop_front_if(|it| it.seqno < seqno) {
            self.warn_of_missed_writes(dump, ingest.seqno)?;
            self.next_seqno = self.next_seqno.max(ingest.seqno.plus(1));
            if self.filter.takes_ingest(&ingest) {
                self.view.ingest(dump, &ingest, &mut self.filter.names)?;
            }
        }
        Ok(())
    }

    /// Says so if the WAL that was just read repeats the writes of an unfinished WAL of its store.
    fn note_copied_writes(
        &mut self,
        dump: &mut Dump<'_>,
        path: &Path,
        totals: &WalTotals,
        expect: &FileExpectation,
    ) -> CliResult<()> {
        let Some((first, last, _)) = totals.prefix.seqnos else { return Ok(()) };
        if expect.id.is_none() || totals.ending(expect).is_complete() {
            return Ok(());
        }

        let is_copy = self.unfinished.as_ref().is_some_and(|(earlier, upto)| {
            earlier.parent() == path.parent() && earlier.as_path() < path && first <= *upto
        });
        if is_copy && totals.promised == 0 {
            return self.view.copied_writes(dump);
        }
        self.unfinished = Some((path.to_owned(), last));
        Ok(())
    }

    /// Ends a WAL of any engine, and adds it to the totals.
    pub(super) fn end_of_file(
        &mut self,
        dump: &mut Dump<'_>,
        path: &Path,
        totals: &WalTotals,
    ) -> CliResult<()> {
        self.view.end_of_file(dump, path, totals, &std::mem::take(&mut self.end))?;
        self.totals.frames += totals.frames;
        self.totals.batches += totals.batches;
        self.totals.ops += totals.ops;
        self.totals.ops_missing += totals.ops_missing;
        self.totals.torn += totals.torn;
        self.totals.corrupt += totals.corrupt;
        self.totals.gaps += totals.gaps;
        Ok(())
    }
}

/// The dump reports problems of the manifest when it lists the WALs, so they are ignored here.
pub(super) fn read_ingests(dir: &Path) -> Vec<Ingest> {
    read_ingests_since(dir, FileNumber::default())
}

fn read_ingests_since(dir: &Path, since: FileNumber) -> Vec<Ingest> {
    waiting::retry_while_moved(|| ingests(&OsVfs, dir, since)).unwrap_or_default()
}
