//! Reads the WALs that RocksDB wrote before timestamps were switched on or off for a column family.
//! Such a WAL stays live if the store is reopened with `avoid_flush_during_recovery`.

use std::collections::HashSet;

use super::options::StoreOptions;
use super::records::{ForeignPart, RecordFile};
use super::{ForeignStore, family};
use crate::error::{Error, Result};
use crate::foreign::format::batch::ForeignOp;
use crate::foreign::format::dialect::{Dialect, ForeignKind};
use crate::foreign::format::record::{self, PieceRole};
use crate::inspect::inventory::StoreWal;
use crate::vfs::Vfs;

const TIMESTAMP_SIZE: usize = 8;

impl ForeignStore {
    /// Records for each column family the live WALs whose keys predate a switch.
    pub(super) fn find_switched_wals(&mut self, vfs: &dyn Vfs) -> Result<()> {
        // A switch needs a reopen, which starts a new WAL. So the newest WAL is never affected.
        let older = &self.wals[..self.wals.len().saturating_sub(1)];
        if self.dialect != Dialect::RocksDb || !self.has_manifest() || older.is_empty() {
            return Ok(());
        }

        let may_switch_on = self.may_switch_on(vfs)?;
        for (index, wal) in older.iter().enumerate().filter(|(_, wal)| wal.is_live) {
            let (declared, is_intact) = families_with_timestamps(wal)?;
            for (number, it) in &mut self.families {
                let format = it.key_format(family::keyspace(*number));
                let is_switched = if format.has_timestamps {
                    may_switch_on && is_intact && !declared.contains(number)
                } else {
                    // A custom comparator may have timestamps that its name does not reveal.
                    declared.contains(number)
                        && matches!(
                            format.order,
                            family::KeyOrder::Bytes | family::KeyOrder::Reversed
                        )
                };
                if is_switched {
                    it.switched_wals.insert(index);
                }
            }
        }
        Ok(())
    }

    /// Converts an operation from the WAL with index `log` to its family's current key format.
    /// `buffers` receive the new key, and the new end key of a range deletion.
    pub(super) fn with_current_timestamps<'a>(
        &self,
        op: ForeignOp<'a>,
        wal: usize,
        buffers: &'a mut [Vec<u8>; 2],
    ) -> ForeignOp<'a> {
        if !self.families.get(&op.family).is_some_and(|it| it.switched_wals.contains(&wal)) {
            return op;
        }

        let has_timestamps = self.key_format(op.family).has_timestamps;
        let convert = |key: &'a [u8], buffer: &'a mut Vec<u8>| -> &'a [u8] {
            if !has_timestamps {
                return &key[..key.len().saturating_sub(TIMESTAMP_SIZE)];
            }
            *buffer = [key, &[0; TIMESTAMP_SIZE]].concat();
            buffer
        };
        let [key, end] = buffers;
        let is_range = op.kind == ForeignKind::RangeDeletion;
        let value = if is_range { convert(op.value, end) } else { op.value };
        ForeignOp { key: convert(op.key, key), value, ..op }
    }

    /// Whether the options allow timestamps to be switched on. Otherwise a WAL may come from an
    /// early RocksDB, which wrote timestamps without declaring them.
    fn may_switch_on(&self, vfs: &dyn Vfs) -> Result<bool> {
        Ok(StoreOptions::read(vfs, &self.dir, &vfs.list(&self.dir)?)?.may_switch_timestamps)
    }
}

/// Returns the column families for which a WAL declares timestamps, and whether the WAL is intact.
fn families_with_timestamps(wal: &StoreWal) -> Result<(HashSet<u32>, bool)> {
    let mut families = HashSet::new();
    let mut is_intact = true;
    let source = RecordFile::wal(Dialect::RocksDb, wal.number.0);
    source.walk::<Error>(&*wal.file, wal.file.size()?, &mut |part| {
        match part {
            ForeignPart::Remark(PieceRole::TimeSizes, it) => {
                for (family, size) in record::time_sizes(it.bytes) {
                    if size == TIMESTAMP_SIZE {
                        families.insert(family);
                    }
                }
            }
            ForeignPart::Hole(hole) => is_intact &= !hole.is_corruption() || hole.flipped.is_some(),
            _ => {}
        }
        Ok(())
    })?;
    Ok((families, is_intact))
}
