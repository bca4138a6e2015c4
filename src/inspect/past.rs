//! What a store still knows of its past: when operations were written, and which of them are in logs, old or live.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::follow::open_log;
use super::frames::Expect;
use super::manifest::history::{ManifestHistory, Moment};
use super::view::{StoreLog, View};
use super::wal::{LogItem, LogRecord, read_log};
use crate::error::{Error, Result};
use crate::format::header::FileKind;
use crate::format::names::FileName;
use crate::format::timeline::{TimedRun, Timeline};
use crate::record;
use crate::types::SeqNo;
use crate::vfs::Vfs;

/// The logs of a store, and the times of its operations.
#[derive(Debug)]
pub struct Past {
    /// Exact to the second for what is in logs, coarser for what is older.
    pub timeline: Timeline,
    /// The old logs and then the live ones, oldest first.
    pub logs: Vec<PastLog>,
}

/// A log, and what it holds.
#[derive(Debug)]
pub struct PastLog {
    /// The log. Where a recovery has ended it is in its `expect`, for an old one too: what follows there does not count.
    pub log: StoreLog,
    /// Its operations up to its end or its first hole, which are known to have been the store's. An old log that a crash has cut
    /// off has none once the manifest that says where is gone. Numbers between two logs were lost, or skipped by an ingest.
    pub seqnos: Option<RangeInclusive<SeqNo>>,
    /// Whether it was ended, and has no hole before that end.
    pub is_whole: bool,
}

impl Past {
    /// Reads all logs once. What is wrong with them is left to other readers.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn of(vfs: &dyn Vfs, view: &View) -> Result<Past> {
        let timeline = view.state.as_ref().map(|state| state.timeline.clone()).unwrap_or_default();
        let mut past = Past { timeline, logs: Vec::new() };
        for log in old_logs(vfs, view)?.into_iter().chain(view.logs.iter().cloned()) {
            let (seqnos, is_whole) = past.read(&log)?.unwrap_or_default();
            past.logs.push(PastLog { log, seqnos, is_whole });
        }
        Ok(past)
    }

    fn read(&mut self, log: &StoreLog) -> Result<Option<(Option<RangeInclusive<SeqNo>>, bool)>> {
        let mut stretches: Vec<TimedRun> = Vec::new();
        let read = read_log::<Error>(&*log.file, &log.expect, &mut |item| {
            if let LogItem::Frame(frame) = item
                && let (LogRecord::Batch(batch, count @ 1..), Some(period)) =
                    (frame.content, frame.written)
            {
                let (first, last) = (batch.first, batch.first.plus(count - 1));
                match stretches.last_mut() {
                    // Out of order, which is damage.
                    Some(before) if first <= before.last => {}
                    Some(before) if before.period == period => before.last = last,
                    _ => stretches.push(TimedRun { first, last, period }),
                }
            }
            Ok(())
        });
        let Some(totals) = record::readable(read)? else { return Ok(None) };
        if !(log.is_live || log.expect.end.is_some() || totals.is_ended) {
            return Ok(None);
        }
        stretches.into_iter().for_each(|it| self.timeline.set(it));
        let seqnos = totals.prefix.seqnos.map(|(first, last, _)| first..=last);
        Ok(Some((seqnos, totals.damaged == 0 && totals.ending(&log.expect).is_whole())))
    }
}

/// The store's old logs, oldest first. Those of other stores are left out.
///
/// # Errors
/// [`Error::Io`].
pub fn old_logs(vfs: &dyn Vfs, view: &View) -> Result<Vec<StoreLog>> {
    let store = view.state.as_ref().and_then(|state| Some(state.store.as_ref()?.id));
    let (mut logs, mut others) = (Vec::new(), view.others());
    others.sort();
    for (name, path) in others {
        let number = match (name, &view.state) {
            (FileName::OldLog(number), _) => number,
            // Its writer has yet to rename it, or has done so since the directory was listed.
            (FileName::Log(number), Some(state)) if number <= state.logs_dropped_upto => number,
            _ => continue,
        };
        let file = match open_log(vfs, &path) {
            Err(error) if error.is_not_found() => continue,
            file => file?,
        };
        let header = record::readable(record::read_header(&*file, FileKind::Wal))?;
        if header.zip(store).is_none_or(|(header, store)| header.store == store) {
            logs.push(StoreLog { number, file, expect: Expect::default(), is_live: false });
        }
    }
    if logs.is_empty() {
        return Ok(logs);
    }
    let mut ends = BTreeMap::new();
    ManifestHistory::of_store(vfs, &view.dir)?.read::<Error>(&mut |moment| {
        if let Moment::Edit(applied) = moment {
            ends.extend(applied.edit.logs_ended.iter().copied());
        }
        Ok(())
    })?;
    logs.iter_mut().for_each(|log| log.expect.end = ends.get(&log.number).copied());
    Ok(logs)
}
