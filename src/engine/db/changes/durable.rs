//! What a follower knows to be durable. It reads ahead in the logs for their marks, and in the manifests as far as those
//! promise: so it knows the store as it was at some mark, and nothing that a power loss could take back.

use std::collections::{BTreeMap, VecDeque};

use super::frames::{FollowedDir, FrameTail};
use crate::error::{Error, Result};
use crate::format::edit::{Edit, Reason};
use crate::format::frame::{FrameKind, LogRecord};
use crate::format::names::{self, FileName};
use crate::format::table::TableMeta;
use crate::record;
use crate::types::{FileId, FileNumber, SeqNo};

/// What the manifests say of a log.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogFate {
    pub(super) id: FileId,
    /// Where a recovery has ended it: what follows there does not count.
    pub(super) end: Option<u64>,
    /// The last sequence number in tables when it was dropped.
    pub(super) dropped_at: Option<SeqNo>,
}

/// An ingest: it came after `after`, while `log` was the live one.
#[derive(Debug)]
pub(super) struct PastIngest {
    pub(super) log: FileNumber,
    pub(super) after: SeqNo,
    pub(super) seqno: SeqNo,
    pub(super) tables: Vec<TableMeta>,
    /// Tells it from another history's ingest with the same number.
    pub(super) checksum: u32,
}

#[derive(Debug, Default)]
pub(super) struct DurablePast {
    pub(super) logs: BTreeMap<FileNumber, LogFate>,
    pub(super) ingests: VecDeque<PastIngest>,
    /// Everything up to this is in tables.
    pub(super) flushed: SeqNo,
    /// Everything in logs before this place is on stable storage.
    pub(super) synced: (FileNumber, u64),
    /// How far the manifests were read, and how many edits that was in the store's life.
    manifest: (FileNumber, u64),
    edits: u64,
    /// Where the next mark is looked for; the frame before that, and whether it ended the log.
    pub(super) ahead: FrameTail,
    last: Option<(u64, u32)>,
    is_ended: bool,
    /// Whether the directory once had no later log.
    was_newest: bool,
}

impl DurablePast {
    /// Begins with the manifest under which a log was made, and at an offset in that log.
    pub(super) fn from(dir: &FollowedDir, log: FileNumber, offset: u64) -> Result<DurablePast> {
        let current = record::read_current(dir.vfs(), &dir.files.dir)?.unwrap_or_default();
        let mut oldest = first_edit(dir, current)?.ok_or_else(replaced)?;
        while let Some(lineage) = oldest.1.lineage.filter(|_| oldest.1.next_file > Some(log))
            && lineage.previous < oldest.0.0
            && let Some(older) = first_edit(dir, lineage.previous)?
        {
            oldest = older;
        }
        let mut past = DurablePast { ahead: dir.log(log)?, ..DurablePast::default() };
        past.ahead.offset = past.ahead.offset.max(offset);
        past.take(oldest.0, oldest.1);
        Ok(past)
    }

    /// Takes note of promises about a log and a manifest, which were made in this order.
    pub(super) fn promised(
        &mut self,
        dir: &FollowedDir,
        log: Option<(FileNumber, u64)>,
        manifest: (FileNumber, u64),
    ) -> Result<()> {
        let (mut later, mut number) = (Vec::new(), manifest.0);
        while number > self.manifest.0 {
            let (place, first) = first_edit(dir, number)?.ok_or_else(too_old)?;
            let lineage = first.lineage.filter(|it| it.previous < number).ok_or_else(too_old)?;
            later.push((place, first, lineage.edits));
            number = lineage.previous;
        }
        for (place, first, edits) in later.into_iter().rev() {
            // A manifest may end with an edit that failed, and that its successor does not count.
            self.read_edits(dir, |past| past.edits < edits)?;
            self.take(place, first);
        }
        self.read_edits(dir, |past| past.manifest < manifest)?;
        self.synced = self.synced.max(log.unwrap_or_default());
        Ok(())
    }

    fn read_edits(&mut self, dir: &FollowedDir, goes_on: impl Fn(&Self) -> bool) -> Result<()> {
        if !goes_on(self) {
            return Ok(());
        }
        let mut tail = dir.manifest(self.manifest.0)?;
        tail.offset = self.manifest.1;
        while goes_on(self) {
            let edit = next_edit(&mut tail)?.ok_or_else(too_old)?;
            self.take((tail.number, tail.offset), edit);
        }
        Ok(())
    }

    fn take(&mut self, end: (FileNumber, u64), edit: Edit) {
        self.manifest = end;
        self.edits = edit.lineage.map_or(self.edits, |it| it.edits).saturating_add(1);
        let after = self.flushed;
        self.flushed = edit.last_seqno.unwrap_or(after);
        for log in edit.logs_added {
            self.logs.entry(log.number).or_insert(LogFate {
                id: log.id,
                end: None,
                dropped_at: None,
            });
        }
        for (log, end) in edit.logs_ended {
            self.logs.entry(log).and_modify(|it| it.end = Some(end));
        }
        for log in edit.logs_dropped {
            self.logs.entry(log).and_modify(|it| it.dropped_at = Some(self.flushed));
        }
        if edit.reason == Reason::Ingest {
            let tables: Vec<_> = edit.tables_added.into_iter().map(|(_, table)| table).collect();
            let log = self.logs.keys().next_back().copied().unwrap_or_default();
            let checksum = tables.first().map_or(0, |table| table.id.0 as u32);
            self.ingests.push_back(PastIngest {
                log,
                after,
                seqno: self.flushed,
                tables,
                checksum,
            });
        }
    }

    /// Reads on to the next mark; returns whether there was one.
    pub(super) fn look_ahead(&mut self, dir: &FollowedDir) -> Result<bool> {
        loop {
            let (log, offset) = (self.ahead.number, self.ahead.offset);
            let Some(head) = self.ahead.head()? else {
                let Some(next) = self.next_log(dir)? else { return Ok(false) };
                // This one may have got its last frames meanwhile.
                if self.ahead.head()?.is_none() {
                    (self.ahead, self.last, self.is_ended) = (next, None, false);
                }
                continue;
            };
            let mut promise = None;
            if matches!(head.kind, FrameKind::Mark | FrameKind::Close) {
                let record =
                    self.ahead.payload(&head)?.map(|it| LogRecord::decode(head.kind, offset, it));
                promise = record.and_then(|record| record.ok()?.manifest_promise());
                // It is just being written, unless a crash has torn it.
                if promise.is_none() && self.next_log(dir)?.is_none() {
                    return Ok(false);
                }
            }
            if let Some(manifest) = promise {
                self.promised(
                    dir,
                    (head.synced_upto > 0).then_some((log, head.synced_upto)),
                    manifest,
                )?;
            }
            self.last = Some((offset, self.ahead.checksum()));
            self.is_ended = head.kind == FrameKind::End;
            self.ahead.pass(&head);
            if promise.is_some() {
                return Ok(true);
            }
        }
    }

    /// The next log that has a frame: then this one is no longer written.
    fn next_log(&mut self, dir: &FollowedDir) -> Result<Option<FrameTail>> {
        // A writer in this process ends each of its logs, and the directory may be large.
        if self.was_newest && !self.is_ended && dir.by_path.is_none() {
            return Ok(None);
        }
        let number = |name: &String| match names::parse(name) {
            FileName::Log(it) | FileName::OldLog(it) if it > self.ahead.number => Some(it),
            _ => None,
        };
        let mut later: Vec<_> = dir.vfs().list(&dir.files.dir)?.iter().filter_map(number).collect();
        later.sort_unstable();
        for number in later {
            let mut log = dir.log(number)?;
            if log.head()?.is_some() {
                return Ok(Some(log));
            }
        }
        self.was_newest = true;
        Ok(None)
    }

    /// Opens the newest log again by its name; returns whether it still has what was read of it.
    pub(super) fn open_again(&mut self, dir: &FollowedDir) -> Result<bool> {
        let mut again = dir.log(self.ahead.number)?;
        let is_same =
            again.id == self.ahead.id && self.last.map_or(Ok(true), |it| again.find(it))?;
        if is_same {
            self.ahead.file = again.file;
        }
        Ok(is_same)
    }
}

/// A manifest's first edit, and where that ends; none if the manifest is gone.
fn first_edit(dir: &FollowedDir, number: FileNumber) -> Result<Option<((FileNumber, u64), Edit)>> {
    let mut tail = dir.manifest(number)?;
    Ok(next_edit(&mut tail)?.map(|edit| ((number, tail.offset), edit)))
}

fn next_edit(tail: &mut FrameTail) -> Result<Option<Edit>> {
    let Some(head) = tail.head()? else { return Ok(None) };
    let edit = tail.payload(&head)?.and_then(|payload| Edit::decode(payload).ok());
    tail.pass(&head);
    Ok(edit)
}

pub(super) fn too_old() -> Error {
    Error::BeginAgain("what was written after this position is no longer kept")
}

pub(super) fn replaced() -> Error {
    Error::BeginAgain("this position is from another store or server, or from before a restore")
}
