//! The Bloom filter of an open SSTable, read either in partitions or whole.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use super::cache::{Cached, TableBlocks};
use super::nonblocking::{TablePart, track_missing};
use super::observer::{NoObserver, TableObserver};
use super::parts::{damaged, read_block, read_partition};
use super::reader::{LOAD_WHOLE_DIVISOR, Table};
use super::stats::{HeldPart, TableCounter};
use crate::error::Result;
use crate::format::block::BlockKind;
use crate::format::bloom_filter::{Filter, line_index};
use crate::format::table::{FilterPieces, PIECE_LINES};

/// An SSTable's Bloom filter: the parts that are in memory, and the file locations of the rest.
#[derive(Debug, Default)]
pub(super) struct TableFilter {
    whole: OnceLock<Filter>,
    /// `None` if the filter can only be read whole.
    partitions: Option<Partitions>,
}

#[derive(Debug)]
struct Partitions {
    place: FilterPieces,
    cached: TableBlocks<Filter>,
    /// The number of partitions read so far.
    reads: AtomicU32,
}

impl TableFilter {
    /// Returns a disabled filter, which rules out no key.
    pub(super) fn disabled() -> TableFilter {
        TableFilter { whole: OnceLock::from(Filter::default()), partitions: None }
    }

    /// Returns a filter that is read in partitions, or a disabled filter if the SSTable has none.
    pub(super) fn partitioned(place: FilterPieces, cached: TableBlocks<Filter>) -> TableFilter {
        if place.lines == 0 {
            return TableFilter::disabled();
        }
        let partitions = Partitions { place, cached, reads: AtomicU32::new(0) };
        TableFilter { whole: OnceLock::new(), partitions: Some(partitions) }
    }

    /// Returns the filter if it is loaded whole.
    #[inline]
    pub(super) fn whole(&self) -> Option<&Filter> {
        self.whole.get()
    }

    /// Returns the memory that the filter uses before any of it is loaded, in bytes.
    pub(super) fn size(&self) -> u64 {
        let partitions = self.partitions.as_ref();
        partitions.map_or(0, |partitions| {
            partitions.place.checksums.len() as u64 * 4 + partitions.cached.size()
        })
    }
}

impl Table {
    /// Returns `false` if the Bloom filter rules out every user key with this hash.
    ///
    /// The call may read the filter from the file. If that read fails, the result is `true`, so that no key is
    /// wrongly reported as absent.
    #[doc(hidden)]
    #[deprecated(note = "use `Table::get`, which checks the Bloom filter and reports read errors")]
    #[must_use]
    pub fn may_contain(&self, hash: u64) -> bool {
        self.check_filter(hash, &mut NoObserver).unwrap_or(true)
    }

    /// Returns `false` if the Bloom filter rules out every user key with this hash.
    ///
    /// # Errors
    /// As [`Table::get`].
    #[inline(always)]
    pub(super) fn check_filter(
        &self,
        hash: u64,
        observer: &mut impl TableObserver,
    ) -> Result<bool> {
        let (exists, may_contain) = match self.filter.whole.get() {
            Some(filter) => (filter.probes() > 0, filter.may_contain(hash)),
            None => track_missing(self.meta().id, TablePart::Filter(hash), || {
                self.check_filter_slow(hash, observer)
            })?,
        };
        self.stats().count(if may_contain {
            TableCounter::FilterPassed
        } else {
            TableCounter::FilterNegative
        });
        observer.filter(exists, may_contain);
        Ok(may_contain)
    }

    /// Checks a filter that is not yet loaded whole. Returns whether the SSTable has a filter, and
    /// whether a key with this hash may be present.
    #[inline(never)]
    fn check_filter_slow(
        &self,
        hash: u64,
        observer: &mut impl TableObserver,
    ) -> Result<(bool, bool)> {
        let whole = |filter: &Filter| (filter.probes() > 0, filter.may_contain(hash));
        let Some(Partitions { place, cached, reads }) = &self.filter.partitions else {
            return self
                .load_filter(true, observer)
                .map(|found| found.map_or((false, true), whole));
        };
        let line = line_index(hash, place.lines);
        let (number, line) = (line / PIECE_LINES, line % PIECE_LINES);
        if let Some(partition) = cached.get(number).as_ref() {
            return Ok((true, partition.may_contain_in(line, hash)));
        }
        let reads = reads.fetch_add(1, Ordering::Relaxed) as usize + 1;
        if reads * LOAD_WHOLE_DIVISOR >= place.checksums.len()
            && let Some(filter) = self.load_filter(false, observer)?
        {
            return Ok(whole(filter));
        }
        let (handle, checksum) = (place.place(self.meta().filter, number), place.checksums[number]);
        let bytes =
            read_partition(self.file(), self.meta().id, (BlockKind::Filter, handle), checksum)?;
        observer.read(u64::from(handle.size));
        let partition = Arc::new(Cached::new(Filter::from_lines(place.probes, &bytes)));
        cached.insert(number, &partition);
        Ok((true, partition.may_contain_in(line, hash)))
    }

    /// Loads the whole filter, if `is_needed` is set or there is memory for it.
    fn load_filter(
        &self,
        is_needed: bool,
        observer: &mut impl TableObserver,
    ) -> Result<Option<&Filter>> {
        let size = u64::from(self.meta().filter.size);
        let (whole, part) = (&self.filter.whole, (HeldPart::Filter, size, is_needed));
        let filter = self.account().load_whole(whole, part, || self.read_filter())?;
        if filter.is_some() {
            self.filter.partitions.as_ref().inspect(|partitions| partitions.cached.clear());
            observer.read(size);
        }
        Ok(filter)
    }

    /// Reads the whole filter from the file.
    pub(super) fn read_filter(&self) -> Result<Filter> {
        let (file, meta) = (self.file(), self.meta());
        let content = read_block(file, meta.id, BlockKind::Filter, meta.filter)?;
        Filter::decode(&content).map_err(damaged(file, BlockKind::Filter, meta.filter))
    }
}
