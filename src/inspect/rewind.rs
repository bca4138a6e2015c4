//! Finds out what keys held at an earlier moment, and what it takes to bring them back.
//!
//! Invariants:
//! - A change is called proven only if the files rule out every other state of the key at that moment. That a version
//!   is the newest one left from then proves nothing: a flush or a merge may have dropped a later one.
//! - Whatever is not reported as unknown is as it was then, once the changes are made. That includes keys of which no
//!   file has a trace: they are reported by range.
//! - Deadlines are not turned back. A value whose deadline has passed is the same as none, as it is for a merge.
//! - Memory holds a few versions of one key, a window of the logs, and the ends of tables and of deleted ranges.

mod copies;
mod gaps;
mod logs;
mod marks;
mod proof;
mod reader;

use std::collections::BTreeSet;
use std::path::Path;

use serde::Serialize;

use super::finding::Finding;
use super::manifest::history::ManifestHistory;
use super::past::Past;
use super::versions::{KeyRange, Progress, Versions};
use super::view::View;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::types::SeqNo;
use crate::vfs::Vfs;
use gaps::Outline;
use logs::TrustedLogs;
use marks::KeyMarks;
use proof::{Held, Hindsight, TableSet};
use reader::{KeyReader, SeenVersion};

pub use copies::Kinship;

/// What to bring back.
#[derive(Clone, Debug)]
pub struct RewindQuery {
    /// The keys, as they are stored.
    pub range: KeyRange,
    /// The last operation that was certainly written by the moment, and the last that possibly was.
    pub upto: (SeqNo, SeqNo),
    /// Values with a deadline up to this time have expired, in milliseconds since 1970.
    pub now_ms: u64,
}

/// Something found on the way.
#[derive(Debug)]
pub enum RewindItem<'a> {
    /// A checkpoint or backup that is not known to share the store's history.
    Copy(&'a Path, Kinship),
    /// A key that is proven to have held this value then, or none, and holds something else now.
    Change(&'a [u8], Option<(&'a [u8], Attributes)>),
    /// A key of which nobody can tell what it held; with the last value that it is known to have had before, if it holds
    /// something else now.
    UnknownKey(&'a [u8], Uncertainty, Option<(&'a [u8], Attributes)>),
    /// There may have been more keys then, from the first up to but excluding the second, than any file shows.
    /// The second is empty if there is no end.
    UnknownRange(&'a [u8], &'a [u8], Uncertainty),
    /// A damaged place.
    Finding(&'a Finding),
    /// Progress in reading the store's tables.
    Progress(Progress),
}

/// Why the files do not say what was there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Uncertainty {
    /// A flush or a merge may have dropped it.
    #[strum(to_string = "a flush or a merge may have dropped what was there")]
    Dropped,
    /// It may have been written just before the moment, or just after.
    #[strum(to_string = "writes may have come just before that time, or just after")]
    Timing,
    /// A file that may hold it is damaged.
    #[strum(to_string = "a file is damaged there")]
    Damaged,
}

/// The result of a rewind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RewindTotals {
    /// The last operation that was certainly written by the moment.
    pub seq: SeqNo,
    /// The last that possibly was.
    pub seq_max: SeqNo,
    /// Keys that had another value.
    pub puts: u64,
    /// Keys that were absent.
    pub deletes: u64,
    /// Keys that have the value that they had.
    pub unchanged: u64,
    /// Keys that are absent, and whose value from then is past its deadline.
    pub expired: u64,
    /// Keys of which it is not known.
    pub unknown: u64,
    /// Of those, keys with an earlier value to guess.
    pub guesses: u64,
    /// Ranges in which keys may have vanished.
    pub unknown_ranges: u64,
    /// Findings that are damage.
    pub damaged: u64,
}

/// What [`rewind`] calls with everything that it finds.
pub type RewindVisitor<'v, E> = dyn FnMut(RewindItem<'_>) -> Result<(), E> + 'v;

/// Compares what keys hold with what they held, by the store's files and those of `copies`: checkpoints and backups.
/// Keys come in their order, ranges after them.
///
/// # Errors
/// [`Error::InvalidArgument`] for a moment that has not come yet; [`Error::Corruption`] if the manifest is unreliable;
/// [`Error::Moved`] if a log changed while it was read.
pub fn rewind<E: From<Error>>(
    vfs: &dyn Vfs,
    (view, past): (&View, &Past),
    copies: &[View],
    wanted: &RewindQuery,
    visit: &mut RewindVisitor<'_, E>,
) -> Result<RewindTotals, E> {
    let mut store = TableSet::of(view)?;
    let history = ManifestHistory::of_store(vfs, &view.dir)?;
    let outline = Outline::read(&history, store.edits)?;
    let logs = TrustedLogs::read(view, past, &outline, &wanted.range)?;
    let (early, late) = (wanted.upto.0, wanted.upto.1.min(logs.last).max(wanted.upto.0));
    if early > logs.last {
        let what = format!("there is no seqno {early} yet; the last is {}", logs.last);
        return Err(Error::InvalidArgument(what).into());
    }
    let mut sets =
        copies::nearest(copies, (&store, &outline, &logs, &past.timeline), early, visit)?;
    store.is_kin = true;
    sets.insert(0, store);

    let moments = BTreeSet::from([early, late]).into_iter();
    let hindsights = moments.map(|at| Hindsight::of(at, &history, &sets, &logs, &wanted.range));
    let hindsights = hindsights.collect::<Result<_>>()?;
    let tables = sets.iter().map(|it| Versions::of_tables(it.tables.clone(), wanted.range.clone()));
    let tables = tables.collect::<Result<_>>()?;
    let mut reader = KeyReader::new(tables, logs.runs.iter(), wanted.range.clone(), (early, late))?;
    let mut rewinder = Rewinder::new(sets, hindsights, &logs, wanted);
    loop {
        let more = reader.next()?;
        rewinder.take_findings(&mut reader, visit)?;
        if !more {
            break;
        }
        rewinder.key(&reader.key, &reader.versions, visit)?;
        if let Some(progress) = reader.progress() {
            visit(RewindItem::Progress(progress))?;
        }
    }
    rewinder.ranges(visit)?;
    Ok(RewindTotals { seq: early, seq_max: late, ..rewinder.totals })
}

struct Rewinder<'a> {
    wanted: &'a RewindQuery,
    /// The store's tables, then those of copies.
    sets: Vec<TableSet>,
    /// One for each end of the moment, or one for both.
    hindsights: Vec<Hindsight>,
    /// The range deletes that count now.
    deleted_now: KeyMarks,
    /// The damage in live logs, until it is reported; and whether there is any: then any key may hold anything now.
    log_damage: (Vec<Finding>, bool),
    totals: RewindTotals,
}

impl<'a> Rewinder<'a> {
    fn new(
        sets: Vec<TableSet>,
        hindsights: Vec<Hindsight>,
        logs: &TrustedLogs,
        wanted: &'a RewindQuery,
    ) -> Rewinder<'a> {
        let unflushed = logs.tombstones.iter().filter(|it| it.seqno > sets[0].upto);
        let deleted_now = KeyMarks::of(sets[0].tombstones().chain(unflushed), SeqNo::MAX);
        let log_damage = (logs.damage.clone(), !logs.damage.is_empty());
        let totals = RewindTotals::default();
        Rewinder { wanted, sets, hindsights, deleted_now, log_damage, totals }
    }

    fn take_findings<E>(
        &mut self,
        reader: &mut KeyReader<'_>,
        visit: &mut RewindVisitor<'_, E>,
    ) -> Result<(), E> {
        let mut found = std::mem::take(&mut self.log_damage.0);
        for (index, set) in self.sets.iter_mut().enumerate() {
            found.extend(set.take_damage(reader.take_findings(index)));
        }
        self.totals.damaged += found.len() as u64;
        found.iter().try_for_each(|finding| visit(RewindItem::Finding(finding)))
    }

    fn key<E>(
        &mut self,
        key: &[u8],
        versions: &[SeenVersion],
        visit: &mut RewindVisitor<'_, E>,
    ) -> Result<(), E> {
        let now_ms = self.wanted.now_ms;
        let unexpired = |value: &(&[u8], Attributes)| !value.1.is_expired(now_ms);
        let in_tables = self.sets[0].upto;
        let is_read = |it: &&SeenVersion| it.set.map_or(it.seqno > in_tables, |set| set == 0);
        let now = Held::newest(versions.iter().filter(is_read), self.deleted_now.at(key));
        let now = now.value.filter(unexpired);
        let is_same = |then: Option<_>| then.filter(unexpired) == now && !self.is_now_lost(key);
        match self.then(key, versions) {
            Ok(then) if is_same(then.value) => {
                self.totals.unchanged += u64::from(now.is_some());
                self.totals.expired += u64::from(now.is_none() && then.value.is_some());
                Ok(())
            }
            Ok(then) => {
                self.totals.puts += u64::from(then.value.is_some());
                self.totals.deletes += u64::from(then.value.is_none());
                visit(RewindItem::Change(key, then.value))
            }
            Err(why) => {
                let guess = self.hindsights[0].guess(key, versions);
                let guess = guess.filter(|it| unexpired(it) && !is_same(Some(*it)));
                self.totals.unknown += 1;
                self.totals.guesses += u64::from(guess.is_some());
                visit(RewindItem::UnknownKey(key, why, guess))
            }
        }
    }

    /// Whether it is not known what the key holds now.
    fn is_now_lost(&self, key: &[u8]) -> bool {
        self.log_damage.1 || self.sets[0].is_damaged(key)
    }

    /// What the key held from the earliest that the moment may be to the latest.
    fn then<'v>(&self, key: &[u8], versions: &'v [SeenVersion]) -> Result<Held<'v>, Uncertainty> {
        let is_damaged = || self.sets.iter().any(|set| set.is_kin && set.is_damaged(key));
        let why = || if is_damaged() { Uncertainty::Damaged } else { Uncertainty::Dropped };
        let proven = |at: &Hindsight| at.proven(key, versions, &self.sets).ok_or_else(why);
        let [early, late] = &self.hindsights[..] else { return proven(&self.hindsights[0]) };
        let last = proven(late)?;
        if last.value.is_some() {
            return if last.seqno <= early.at { Ok(last) } else { Err(Uncertainty::Timing) };
        }
        let is_quiet = !late.may_be_written_after(early.at, key, versions);
        (proven(early)?.value.is_none() && is_quiet).then_some(last).ok_or(Uncertainty::Timing)
    }

    /// Reports where a key without any version could not be proven absent. That changes only where some mark does.
    fn ranges<E>(&mut self, visit: &mut RewindVisitor<'_, E>) -> Result<(), E> {
        let range = &self.wanted.range;
        let marks = self.hindsights.iter().flat_map(Hindsight::marks);
        let marks = marks.chain(self.sets.iter().map(|set| &set.damaged));
        let mut starts: BTreeSet<&[u8]> = marks.flat_map(KeyMarks::starts).collect();
        starts.insert(range.from.as_deref().unwrap_or_default());
        let doubt = |key: &[u8]| match self.is_now_lost(key) {
            true => Some(Uncertainty::Damaged),
            false => self.then(key, &[]).err(),
        };
        let inside = starts.into_iter().filter(|key| range.contains(key));
        let mut steps: Vec<_> = inside.map(|key| (key, doubt(key))).collect();
        steps.dedup_by_key(|(_, why)| *why);
        let mut count = 0;
        for (index, (from, why)) in steps.iter().enumerate() {
            let to = steps.get(index + 1).map(|(next, _)| *next).or(range.to.as_deref());
            let Some(why) = why else { continue };
            count += 1;
            visit(RewindItem::UnknownRange(from, to.unwrap_or_default(), *why))?;
        }
        self.totals.unknown_ranges = count;
        Ok(())
    }
}
