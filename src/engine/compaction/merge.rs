//! Merges the inputs of a compaction into one sequence of entries.
//!
//! Only the source with the smallest entry keeps a huge value in memory, so memory use does not
//! grow with the number of sources.

use std::cmp::Ordering;
use std::sync::Arc;

use crate::engine::tournament::{Contender, Tournament};
use crate::error::{Error, Result};
use crate::format::key::{self, Trailer};
use crate::table::{Table, TableScan};

/// One input run: SSTables in key order, read one after the other.
pub(super) struct Source {
    /// The SSTables after the current one.
    tables: std::vec::IntoIter<Arc<Table>>,
    /// The scan of the current SSTable, positioned on an entry. `None` at the end of the run.
    scan: Option<TableScan>,
    /// The complete user key of the current entry. Callers may take it with `mem::swap`, to avoid a
    /// copy.
    pub(super) user: Vec<u8>,
    /// Eight bytes of the current key, taken after the shared prefix, as an integer for fast
    /// comparisons.
    head: u64,
    /// Length of the prefix that all keys of the merge share.
    skip: usize,
    /// The number of entries in the blocks read so far from the current SSTable.
    entries: u64,
}

/// A merging iterator over several sorted runs.
pub(super) struct Merge {
    pub(super) sources: Vec<Source>,
    tournament: Tournament,
}

impl Source {
    /// Starts at the first entry of the run.
    fn new(tables: Vec<Arc<Table>>, skip: usize) -> Result<Source> {
        let mut tables = tables.into_iter();
        let scan = tables.next().map(TableScan::new);
        let mut source = Source { tables, scan, user: Vec::new(), head: 0, skip, entries: 0 };
        source.next_block()?;
        source.release_value();
        Ok(source)
    }

    /// The current scan; `None` at the end of the run.
    #[inline]
    pub(super) fn scan(&self) -> Option<&TableScan> {
        self.scan.as_ref()
    }

    /// Sequence number and kind of the current entry.
    #[inline]
    pub(super) fn trailer(&self) -> Trailer {
        self.scan.as_ref().map_or(Trailer::LAST, TableScan::trailer)
    }

    /// Value of the current entry.
    #[inline]
    pub(super) fn value(&self) -> &[u8] {
        let entry = self.scan.as_ref().and_then(TableScan::entry);
        entry.map_or(&[], |(block, entry)| block.value(entry))
    }

    /// Releases the current block from memory if it holds a huge value.
    fn release_value(&mut self) {
        if let Some(scan) = &mut self.scan {
            scan.release_value();
        }
    }

    /// Reloads the current block if it was released from memory because it holds a huge value.
    pub(super) fn reload_value(&mut self) -> Result<()> {
        match &mut self.scan {
            Some(scan) => scan.reload_value(),
            None => Ok(()),
        }
    }

    /// Whether the current entry is the first of a block.
    #[inline]
    pub(super) fn begins_block(&self) -> bool {
        matches!(self.scan.as_ref().and_then(TableScan::entry), Some((_, 0)))
    }

    /// Returns the corruption error for a key that is out of order.
    #[cold]
    pub(super) fn out_of_order(&self) -> Error {
        let Some(scan) = &self.scan else {
            return Error::InvalidArgument(
                "internal error: a compaction input has no current entry".to_owned(),
            );
        };
        let offset = scan.stored().map(|stored| stored.place.1);
        Error::corruption(scan.table().path(), offset, "data block: keys out of order")
    }

    /// Moves to the first entry of the next block, which may be in the next SSTable.
    fn next_block(&mut self) -> Result<()> {
        while let Some(scan) = &mut self.scan {
            // Rule 16 in docs/internals/durability.md: if a compaction cannot read an input, it installs
            // nothing.
            if scan.next_block()? {
                self.entries += scan.entry().map_or(0, |(block, _)| block.count() as u64);
                self.load();
                return Ok(());
            }

            // The SSTable has ended. Check its number of entries, and go on to the next SSTable.
            let meta = scan.table().meta();
            let found = std::mem::take(&mut self.entries);
            if found != meta.entries {
                let detail = format!("{found} entries, the manifest records {}", meta.entries);
                return Err(Error::corruption(scan.table().path(), None, detail));
            }
            if let Some(finished) = self.scan.take()
                && let Some(table) = self.tables.next()
            {
                self.scan = Some(finished.reused_for(table));
            }
        }
        Ok(())
    }

    #[inline]
    fn load(&mut self) {
        let Some((block, entry)) = self.scan.as_ref().and_then(TableScan::entry) else { return };
        self.user.clear();
        self.user.extend_from_slice(block.prefix());
        self.user.extend_from_slice(block.suffix(entry));
        self.head = block.head(entry, self.skip);
    }
}

impl Contender for Source {
    #[inline]
    fn head(&self) -> Option<u64> {
        self.scan.is_some().then_some(self.head)
    }

    fn order(&self, other: &Source) -> Ordering {
        self.user.cmp(&other.user).then_with(|| other.trailer().cmp(&self.trailer()))
    }
}

impl Merge {
    /// Starts at the very first entry. Each run must be sorted by key, without overlap.
    pub(super) fn new(runs: Vec<Vec<Arc<Table>>>) -> Result<Merge> {
        let metas = || runs.iter().flatten().map(|table| table.meta());
        let smallest = metas().map(|meta| &meta.smallest.user).min();
        let largest = metas().map(|meta| &meta.largest.user).max();
        let skip = match smallest.zip(largest) {
            Some((smallest, largest)) => key::common_size(smallest, largest),
            None => 0,
        };

        let sources = runs.into_iter().map(|tables| Source::new(tables, skip));
        let mut merge =
            Merge { sources: sources.collect::<Result<_>>()?, tournament: Tournament::new() };
        merge.tournament.begin(&merge.sources, true);
        Ok(merge)
    }

    /// Returns the index of the source with the smallest entry, or `None` when all are exhausted.
    #[inline]
    pub(super) fn first(&self) -> Option<usize> {
        self.tournament.winner()
    }

    /// The smallest current user key among the other sources.
    pub(super) fn first_of_others(&self) -> Option<&[u8]> {
        let index = self.tournament.runner_up(&self.sources)?;
        Some(&self.sources[index].user)
    }

    /// Advances to the next entry. `index` must be the source with the smallest entry.
    #[inline]
    pub(super) fn next(&mut self, index: usize) -> Result<()> {
        let source = &mut self.sources[index];
        if !source.scan.as_mut().is_some_and(TableScan::step) {
            return self.skip_block(index);
        }
        source.load();
        self.tournament.replay(&self.sources);
        Ok(())
    }

    /// Skips the rest of the current block of source `index`, which must have the smallest entry.
    pub(super) fn skip_block(&mut self, index: usize) -> Result<()> {
        self.sources[index].next_block()?;
        self.tournament.replay(&self.sources);
        if self.first() != Some(index) {
            self.sources[index].release_value();
        }
        Ok(())
    }
}
