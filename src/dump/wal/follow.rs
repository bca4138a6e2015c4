//! `beach-walDump --follow`: reads a WAL file as it grows, and then its successors.
//!
//! Output is flushed before each poll of the WAL, so no output is lost when a signal ends the
//! process immediately.

use std::path::Path;
use std::time::Duration;

use super::reader::{WalReader, read_ingests};
use super::view::Summary;
use super::window::StoreHistory;
use crate::cli::{CliResult, CommandError, Output, fields};
use crate::dump::Dump;
use crate::dump::args::WalArgs;
use crate::inspect::follow::{Follower, has_frame, next_wal, open_wal};
use crate::inspect::frames::FileExpectation;
use crate::inspect::ingests::manifest_stamp;
use crate::inspect::live_files;
use crate::inspect::wal::{WalItem, WalTotals};
use crate::vfs::open_if_exists;
use crate::{Error, FileNumber, SeqNo};

/// The interval between polls of the WAL.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) fn follow(
    args: &WalArgs,
    path: &Path,
    reader: &mut WalReader,
    out: &mut Output,
) -> CliResult {
    let dump = Dump::new(out);
    let mut following = Following { dump, reader, skips_existing: args.tail, manifest: None };
    if live_files::is_dir(&following.dump.vfs, path) {
        following.reader.view.begin_path(&mut following.dump, path);
        following.store(args, path)?;
    } else {
        let expect = following.dump.recorded_wal(path);
        following.wal(path, expect, None)?;
    }

    let Following { mut dump, reader, .. } = following;
    let totals = reader.totals;
    reader.view.summary(&mut dump, &Summary { totals, ..Summary::default() })?;
    dump.end(fields!(..totals, shown: reader.filter.shown()))
}

struct Following<'a, 'o> {
    dump: Dump<'o>,
    reader: &'a mut WalReader,
    /// Whether the next poll skips intact frames. With `--tail`, this is true for the first poll,
    /// so that the existing content is not printed.
    skips_existing: bool,
    /// The number and the size of the manifest when it was last searched for ingests.
    manifest: Option<(FileNumber, u64)>,
}

impl Following<'_, '_> {
    /// Follows the WAL files of a store, starting with the first live file. Ends only with an error,
    /// a signal, or `--limit`.
    fn store(&mut self, args: &WalArgs, dir: &Path) -> CliResult<()> {
        let live = live_files::live(&self.dump.vfs, dir)?;
        for found in live.findings.iter().filter(|found| found.is_corruption()) {
            self.dump.out.error(format!("{found}; selecting files by name instead"));
        }

        let start = if args.tail { live.wals.last() } else { live.wals.first() };
        let Some((mut path, mut expect)) = start.cloned() else {
            let detail = "it has no WAL file".to_owned();
            return Err(Error::NoStore { path: dir.to_owned(), detail }.into());
        };

        let manifest = live.manifest.as_deref().map(live_files::number_of).unwrap_or_default();
        if args.wants_old_wals() {
            let history = args.window.wals(dir, StoreHistory::read(dir)?, &mut self.dump)?;
            if args.asks_for_history()
                && let Some(gap) = history.gap
            {
                self.dump.out.warn(gap.warning);
            }
            self.reader.follow_store(
                dir,
                manifest,
                history.ingests,
                /* with_old */ true,
                args.tail,
            );
            for past in &history.wals {
                let wal = &past.wal;
                if wal.number < live_files::number_of(&path) {
                    self.reader.wal(&mut self.dump, &*wal.file, &wal.expect)?;
                }
            }
        } else {
            self.reader.follow_store(
                dir,
                manifest,
                read_ingests(dir),
                /* with_old */ false,
                args.tail,
            );
        }

        let mut read_upto = live.state.as_ref().map_or(SeqNo::ZERO, |state| state.last_seqno);
        loop {
            let last = match self.wal(&path, expect, Some(dir)) {
                // A flush has removed this WAL since the directory was listed.
                Err(CommandError::Engine(error)) if error.is_not_found() => WalTotals::default(),
                last => last?,
            };
            if self.reader.filter.quota.is_used_up() {
                return Ok(());
            }
            let Some(next) = next_wal(&self.dump.vfs, dir, &path)? else {
                return Err(Error::Moved { path }.into());
            };

            // A store removes its oldest WALs first, so none can be missing while this one exists.
            read_upto = read_upto.max(last.last_seqno.unwrap_or_default());
            if open_wal(&self.dump.vfs, &path).is_err() {
                self.reader.expect_missed_wals(read_upto);
            }
            path = next;

            // After a crash, the next WAL repeats the records of this WAL that were not recorded as
            // synced. So the next WAL's first sequence number is known only if this WAL ended
            // cleanly.
            let first_seqno = if last.prefix.is_ended {
                last.last_seqno.map(|seqno| seqno.plus(1))
            } else {
                None
            };
            let end = live.wals.iter().find(|(wal, _)| *wal == path).and_then(|(_, it)| it.end);
            expect = FileExpectation { first_seqno, end, ..FileExpectation::default() };
        }
    }

    /// Follows one WAL file until it stops growing.
    fn wal(
        &mut self,
        path: &Path,
        expect: FileExpectation,
        dir: Option<&Path>,
    ) -> CliResult<WalTotals> {
        let file = open_wal(&self.dump.vfs, path)?;
        let mut follower = Follower::begin(&*file, &expect);
        loop {
            let skips = std::mem::take(&mut self.skips_existing);
            let polled = follower.poll::<CommandError>(&mut |item| match item {
                WalItem::Frame(frame) if skips && frame.finding.is_none() => {
                    self.reader.skip(&frame);
                    Ok(())
                }
                item => self.reader.item(&mut self.dump, &item),
            });
            self.reader.view.pause(self.dump.out)?;
            let has_new_data = polled?;
            self.dump.out.flush_stdout()?;

            if self.reader.filter.quota.is_used_up() {
                break;
            }
            if has_new_data {
                continue;
            }
            let is_replaced = match dir {
                Some(dir) => follower.is_abandoned(&self.dump.vfs, dir)?,
                None => follower.is_replaced(&self.dump.vfs),
            };
            if is_replaced {
                return Err(Error::Moved { path: path.to_owned() }.into());
            }
            if self.is_complete(&follower, path, dir)? {
                break;
            }

            // These ingests were found before the last poll, so all earlier batches have been shown.
            self.reader.remaining_ingests(&mut self.dump)?;
            self.dump.out.flush_stdout()?;
            self.dump.out.pause(POLL_INTERVAL)?;
            let manifest = dir.and_then(|dir| manifest_stamp(&self.dump.vfs, dir));
            if manifest != self.manifest {
                self.manifest = manifest;
                self.reader.look_for_ingests();
            }
        }

        // At the limit, the end of the file may be a record that is still being written.
        let finished = if self.reader.filter.quota.is_used_up() {
            Ok(())
        } else {
            follower.finish::<CommandError>(&mut |item| self.reader.item(&mut self.dump, &item))
        };
        self.reader.view.flush(self.dump.out)?;
        finished?;

        let totals = follower.totals();
        self.reader.end_of_file(&mut self.dump, path, &totals)?;
        self.dump.out.flush_stdout()?;
        self.dump.count_file(totals.corrupt == 0);
        Ok(totals)
    }

    /// Whether this WAL file has stopped growing: its last frame marks its end, or its successor
    /// has frames.
    fn is_complete(&self, wal: &Follower<'_>, path: &Path, dir: Option<&Path>) -> CliResult<bool> {
        let Some(dir) = dir else { return Ok(wal.is_ended()) };
        let Some(next) = next_wal(&self.dump.vfs, dir, path)? else { return Ok(false) };
        if wal.is_ended() {
            return Ok(true);
        }
        let Some(file) = open_if_exists(&self.dump.vfs, &next)? else { return Ok(false) };
        Ok(has_frame(&*file)?)
    }
}
