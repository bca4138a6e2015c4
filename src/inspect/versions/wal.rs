//! Presents the WALs of a store as a single sorted source of versions. Each pass over the WALs
//! fills one [`SortWindow`] with the next operations in key order. One pass is enough for WALs of
//! the usual size. For larger WALs the window grows, so that the total time stays proportional to
//! their size.

use std::cmp::Reverse;
use std::rc::Rc;

use super::DeadReason;
use super::run::VersionSearch;
use super::window::SortWindow;
use crate::KeyInterval;
use crate::error::{Error, Result};
use crate::format::attributes::ATTRIBUTES_SIZE;
use crate::format::batch::Op;
use crate::format::filename::FileName;
use crate::format::frame::{BatchPayload, FrameKind};
use crate::format::header::HEADER_SIZE;
use crate::format::key::Trailer;
use crate::format::range_tombstone::RangeTombstone;
use crate::inspect::bytes::ByteUse;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::inventory::StoreWal;
use crate::inspect::live_files::name_of;
use crate::inspect::wal::{WalItem, WalRecord, WalTotals, read_wal};
use crate::record::{ScanItem, Scanner};
use crate::types::{FileId, SeqNo, ValueKind};
use crate::vfs::File;

/// The memory budget in bytes for buffered operations.
pub(super) const BUDGET: u64 = 24 << 20;

/// The approximate maximum number of passes over the WALs after the first pass.
const PASSES_MAX: u64 = 12;

/// The memory overhead of a buffered operation beyond its key and value, in bytes.
const OP_SIZE: u64 = 160;

/// Selects the keys whose operations are worth sorting.
pub(crate) trait KeyFilter: std::fmt::Debug {
    fn accepts(&self, key: &[u8]) -> bool;
}

#[derive(Debug)]
pub(super) struct Wals {
    wals: Vec<StoreWal>,
    range: KeyInterval,
    pub(super) filter: Option<Rc<dyn KeyFilter>>,
    with_values: bool,
    /// Operations up to this sequence number are in SSTables, so recovery skips them.
    in_tables: SeqNo,
    window: SortWindow<OpKey, OpData>,
    /// The memory that all operations of this pass would take, in bytes.
    offered: u64,
}

/// An operation's sort key: by user key, then newest version first, then by location in the WALs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OpKey {
    pub(super) user: Vec<u8>,
    trailer: Reverse<Trailer>,
    pub(super) wal: usize,
    pub(super) offset: u64,
    pub(super) op: u64,
}

impl OpKey {
    pub(super) fn trailer(&self) -> Trailer {
        self.trailer.0
    }
}

/// The data of an operation that is not part of its sort key.
#[derive(Clone, Debug)]
pub(super) struct OpData {
    pub(super) frame_size: u64,
    pub(super) dead: Option<DeadReason>,
    pub(super) value_size: u64,
    /// Empty if values were not requested.
    pub(super) value: Vec<u8>,
}

impl Wals {
    pub(super) fn new(
        wals: Vec<StoreWal>,
        range: KeyInterval,
        with_values: bool,
        in_tables: SeqNo,
        budget: u64,
    ) -> Wals {
        let window = SortWindow::new(budget);
        Wals { wals, range, filter: None, with_values, in_tables, window, offered: 0 }
    }

    /// Adds the WALs in `more` that are not included yet. Must be called before the first read.
    pub(super) fn add(&mut self, mut more: Vec<StoreWal>) {
        more.retain(|wal| self.wals.iter().all(|known| known.number != wal.number));
        self.wals.append(&mut more);
    }

    /// Moves to the next operation, if there is one.
    pub(super) fn advance(&mut self) -> Result<()> {
        if self.window.advance() { self.read(&mut VersionSearch::default()) } else { Ok(()) }
    }

    pub(super) fn current(&self) -> Option<(&OpKey, &OpData)> {
        self.window.first()
    }

    pub(super) fn head(&self) -> Option<(&[u8], Trailer)> {
        self.current().map(|(key, _)| (key.user.as_slice(), key.trailer()))
    }

    pub(super) fn wal(&self, wal: usize) -> Option<&StoreWal> {
        self.wals.get(wal)
    }

    /// Reads all WALs once, and fills the sort window with the next operations in key order.
    pub(super) fn read(&mut self, search: &mut VersionSearch) -> Result<()> {
        // If recovery would stop in one WAL, it would ignore all later WALs. `later_dead` then
        // holds the reason why no read sees their operations.
        let mut later_dead = None;
        let wals = std::mem::take(&mut self.wals);
        for (wal, source) in wals.iter().enumerate() {
            let dead = match name_of(source.file.path()) {
                _ if source.is_live => later_dead,
                FileName::OldWal(_) => Some(DeadReason::OldWal),
                _ => Some(DeadReason::DroppedWal),
            };
            let ends_with = self.read_one(wal, source, dead, search)?;
            if source.is_live {
                later_dead = ends_with;
            }
        }
        self.wals = wals;
        self.window.raise_budget(std::mem::take(&mut self.offered) / PASSES_MAX);
        Ok(())
    }

    /// Reads one WAL. `dead` is the reason why no read sees this WAL's operations, if there is one.
    /// Returns the same kind of reason for the later WALs, if recovery would ignore them.
    fn read_one(
        &mut self,
        wal: usize,
        source: &StoreWal,
        mut dead: Option<DeadReason>,
        search: &mut VersionSearch,
    ) -> Result<Option<DeadReason>> {
        let StoreWal { file, expect, .. } = source;
        let mut id = None;
        let mut unused_offset = 0;
        let mut unused_size = 0;
        let mut findings = Vec::new();
        let bytes = &mut search.overhead;

        let read = read_wal::<Error>(&**file, expect, &mut |item| {
            findings.extend(item.finding().cloned());
            match item {
                WalItem::Header(header) => {
                    id = header.id;
                    let is_lost = header.header.is_none();
                    let what = if is_lost { ByteUse::Corrupt } else { ByteUse::WalOverhead };
                    bytes.add(what, header.size.min(HEADER_SIZE as u64), 0);
                }
                WalItem::Hole(hole) => {
                    let (what, why) = if hole.is_corruption() {
                        (ByteUse::Corrupt, DeadReason::BehindCorruption)
                    } else {
                        (ByteUse::WalDead, DeadReason::BehindTail)
                    };
                    bytes.add(what, hole.size, 0);
                    dead.get_or_insert(why);
                }
                WalItem::Unused { offset, size } => {
                    unused_offset = offset;
                    unused_size += size;
                }
                WalItem::Frame(frame) => {
                    if frame.corruption().is_some() || matches!(frame.content, WalRecord::Gap(_)) {
                        dead.get_or_insert(DeadReason::BehindCorruption);
                    }
                    let records = self.ops(&frame.content, frame.offset, frame.size, wal, dead);
                    for tombstone in range_tombstones(&frame.content) {
                        let ranges = match dead {
                            None if tombstone.seqno > self.in_tables => &mut search.ranges,
                            Some(DeadReason::OldWal) => &mut search.old_ranges,
                            _ => continue,
                        };
                        super::delete_range(ranges, &tombstone);
                        if search.wants_history {
                            search.deletions.add_tombstone(tombstone, &self.range);
                        }
                    }
                    match frame.content {
                        WalRecord::Nonsense => bytes.add(ByteUse::Corrupt, frame.size, 0),
                        _ => bytes.add(ByteUse::WalOverhead, frame.size - records, 0),
                    }
                }
            }
            Ok(())
        });

        let totals = match read {
            Err(Error::NotOurs { detail, .. }) => {
                let size = file.size()?;
                bytes.add(ByteUse::Corrupt, size, 0);
                let found = Finding::new(Code::WalHeader, file.path(), detail);
                findings.push(found.at(0, size.min(HEADER_SIZE as u64)));
                dead.get_or_insert(DeadReason::BehindCorruption);
                WalTotals::default()
            }
            read => read?,
        };

        let mut later_dead = dead;
        if later_dead.is_none() && !totals.ending(expect).is_complete() {
            later_dead = Some(DeadReason::BehindTail);
        }

        // The space after the recovered end may hold operations that recovery discarded.
        if let Some(id) = id
            && expect.end == Some(unused_offset)
        {
            let dead = if source.is_live { DeadReason::BehindEnd } else { DeadReason::DroppedWal };
            let discarded = self.after_end(&**file, id, unused_offset, wal, dead)?;
            bytes.add(ByteUse::WalDead, discarded, 0);
            unused_size = unused_size.saturating_sub(discarded);
        }
        bytes.add(ByteUse::WalUnused, unused_size, 0);
        search.add_findings(findings, source.is_live);
        Ok(later_dead)
    }

    /// Reads the discarded operations after `offset`, where recovery ended the WAL. Returns the
    /// number of discarded bytes, excluding unused space.
    fn after_end(
        &mut self,
        file: &dyn File,
        id: FileId,
        offset: u64,
        wal: usize,
        dead: DeadReason,
    ) -> Result<u64> {
        let mut discarded = 0;
        let mut scanner = Scanner::new(file, id, offset, None)?;
        while let Some(item) = scanner.next()? {
            match item {
                ScanItem::Frame { offset, kind, payload, size, .. } => {
                    discarded += size;
                    if kind == FrameKind::Batch
                        && let Ok(payload) = BatchPayload::decode(payload)
                    {
                        self.ops(&WalRecord::Batch(payload, 0), offset, size, wal, Some(dead));
                    }
                }
                ScanItem::Bad { offset, data_end, .. } => {
                    discarded += data_end.saturating_sub(offset)
                }
                ScanItem::Zeros { .. } => {}
            }
        }
        Ok(discarded)
    }

    /// Offers a record's operations to the window, and returns the total size of their keys and
    /// values. `offset` and `frame_size` locate the record's frame.
    fn ops(
        &mut self,
        record: &WalRecord<'_>,
        offset: u64,
        frame_size: u64,
        wal: usize,
        dead: Option<DeadReason>,
    ) -> u64 {
        let mut bytes = 0;
        for (op, (seqno, content)) in (0..).zip(record.ops()) {
            let value_size = content.value().len() as u64;
            bytes += content.key().len() as u64 + value_size;
            if !self.range.contains(content.key())
                || self.filter.as_ref().is_some_and(|filter| !filter.accepts(content.key()))
            {
                continue;
            }

            let value = match content.kind() {
                _ if self.with_values => content.value(),
                // The value of a range tombstone is its end key.
                ValueKind::DeleteRange => content.value(),
                ValueKind::PutWith => &content.value()[..ATTRIBUTES_SIZE],
                ValueKind::Put | ValueKind::Delete => &[],
            };
            let size = (content.key().len() + value.len()) as u64 + OP_SIZE;
            self.offered += size;

            // Most keys are outside the current sort window, so skip them before copying the key.
            let SortWindow { floor, limit, .. } = &self.window;
            if floor.as_ref().is_some_and(|floor| content.key() < floor.user.as_slice())
                || limit.as_ref().is_some_and(|limit| content.key() > limit.user.as_slice())
            {
                continue;
            }

            let flushed = (seqno <= self.in_tables).then_some(DeadReason::Flushed);
            let dead = dead.or(flushed);
            let trailer = Reverse(Trailer::new(seqno, content.kind()));
            let key = OpKey { user: content.key().to_vec(), trailer, wal, offset, op };
            self.window.offer(key, size, || OpData {
                frame_size,
                dead,
                value_size,
                value: value.to_vec(),
            });
        }
        bytes
    }
}

fn range_tombstones(record: &WalRecord<'_>) -> impl Iterator<Item = RangeTombstone> {
    record.ops().filter_map(|(seqno, op)| {
        let Op::DeleteRange { from, to } = op else { return None };
        Some(RangeTombstone { from: from.to_vec(), to: to.to_vec(), seqno })
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use super::*;
    use crate::inspect::inventory::StoreView;
    use crate::runtime::inline::InlineRuntime;
    use crate::vfs::sim::SimVfs;
    use crate::{Durability, Options, WriteBatch};

    #[test]
    fn ten_times_the_operations_take_no_more_passes() -> Result<()> {
        let passes = |count: u64| -> Result<u64> {
            let vfs = SimVfs::new();
            let db = Options::new()
                .vfs(Arc::new(vfs.clone()))
                .runtime(Arc::new(InlineRuntime::new(1)))
                .open("db")?;
            let mut batch = WriteBatch::new();
            for number in 0..count {
                batch.put(format!("{:05}", number * 7 % count), "v");
            }
            db.write(batch, Durability::Sync)?;

            let view = StoreView::take(&vfs, Path::new("db"))?;
            let mut wals =
                Wals::new(view.wals, KeyInterval::default(), true, SeqNo::ZERO, 10 * OP_SIZE);
            wals.read(&mut VersionSearch::default())?;
            let mut passes = 1;
            for number in 0..count {
                assert_eq!(
                    wals.head().map(|(key, _)| key),
                    Some(format!("{number:05}").as_bytes())
                );
                let floor = wals.window.floor.clone();
                wals.advance()?;
                passes += u64::from(wals.window.floor != floor);
            }
            Ok(passes)
        };

        let few = passes(300)?;
        let many = passes(3000)?;
        assert!(few > 2 && many <= few + 1, "{few} passes, then {many}");
        Ok(())
    }
}
