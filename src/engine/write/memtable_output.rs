//! Writes the entries of a memtable to SSTables, for a flush or a checkpoint.
//!
//! The numbered rules in the comments are those of `docs/internals/durability.md`.

use std::path::Path;
use std::sync::Arc;

use super::full_disk::FullDiskFilter;
use crate::engine::compaction::entry_counts::EntryCounts;
use crate::engine::compaction::output_splitter::SplitKeys;
use crate::engine::memtable::Memtable;
use crate::engine::options::Options;
use crate::engine::tree::files::FileManager;
use crate::error::Result;
use crate::format::key::{self, Trailer};
use crate::format::range_tombstone::{RangeTombstone, RangeTombstones};
use crate::format::table::{Origin, TableMeta};
use crate::runtime::probe::Probe;
use crate::table::{Compression, TableWriter, WriterOptions};
use crate::types::{FileNumber, Level, SeqNo, ValueKind};
use crate::vfs::Vfs;
use crate::vfs::sim::SimVfs;

/// Describes the SSTables to write for a memtable.
pub(crate) struct MemtableOutput<'a> {
    pub(crate) memtable: &'a Arc<Memtable>,
    /// The sequence numbers of the readers, in ascending order. An entry that is overwritten, or
    /// deleted by one of the memtable's range tombstones, is written only if a reader still sees
    /// it. Entries newer than the last reader are left out.
    pub(crate) readers: &'a [SeqNo],
    pub(crate) job: u64,
    /// The WALs that hold the memtable's entries.
    pub(crate) wals: &'a [FileNumber],
    pub(crate) compression: Compression,
    pub(crate) filter: Option<&'a FullDiskFilter>,
    /// A new SSTable starts at each of these keys. They are in ascending order.
    pub(crate) split_keys: &'a [Vec<u8>],
}

impl<'a> MemtableOutput<'a> {
    /// Describes one SSTable that belongs to no job, and replaces no WAL.
    pub(crate) fn copy_of(
        memtable: &'a Arc<Memtable>,
        readers: &'a [SeqNo],
        options: &Options,
    ) -> MemtableOutput<'a> {
        MemtableOutput {
            memtable,
            readers,
            job: 0,
            wals: &[],
            compression: options.block_compression(),
            filter: None,
            split_keys: &[],
        }
    }

    /// Writes the SSTables, gives them their final names, and returns them in key order. Also returns
    /// what happened to the entries that they lack.
    pub(crate) fn write(&self, files: &FileManager) -> Result<(Vec<TableMeta>, EntryCounts)> {
        let mut output = OutputWriter {
            files,
            plan: self,
            upto: self.readers.last().copied().unwrap_or(SeqNo::MAX),
            split_keys: SplitKeys(self.split_keys),
            has_ranges: false,
            created: Vec::new(),
            named_count: 0,
            writer: None,
            finished: Vec::new(),
            counts: EntryCounts::default(),
        };
        if let Err(error) = output.write() {
            // If this fails too, the next open removes the files.
            let _ = output.remove_files();
            return Err(error);
        }
        Ok((output.finished, output.counts))
    }

    /// Describes the SSTables that [`MemtableOutput::write`] would create. It writes them into memory.
    pub(crate) fn predict(&self, options: &Options, own: &FileManager) -> Result<Vec<TableMeta>> {
        let vfs: Arc<dyn Vfs> = Arc::new(SimVfs::volatile());
        let dir = Path::new("prediction");
        vfs.create_dir_all(dir)?;
        let files = FileManager::new(options, &vfs, dir, own.store, own.next_number());
        Ok(self.write(&files)?.0)
    }
}

/// The state of [`MemtableOutput::write`].
struct OutputWriter<'a> {
    files: &'a FileManager,
    plan: &'a MemtableOutput<'a>,
    /// The sequence number of the last reader. Newer entries are left out.
    upto: SeqNo,
    split_keys: SplitKeys<'a>,
    /// Whether the memtable had range tombstones when the flush began.
    has_ranges: bool,
    created: Vec<FileNumber>,
    /// The number of created files that have their final names.
    named_count: usize,
    /// The current SSTable. Its file is created for the first entry that is kept.
    writer: Option<TableWriter>,
    finished: Vec<TableMeta>,
    counts: EntryCounts,
}

impl OutputWriter<'_> {
    fn write(&mut self) -> Result<()> {
        self.add_entries()?;
        self.finish_table()?;

        // A repair without the manifest recognises an incomplete flush by its temporary files. They
        // must be durable before the first rename.
        if self.finished.len() > 1 {
            Probe::SplitFlush.hit();
            self.files.sync_dir()?;
        }
        for table in &self.finished {
            self.files.name_table(table.number)?;
            self.named_count += 1;
        }
        Ok(())
    }

    /// Removes the files after a failure. The temporary ones go last, because they mark the others
    /// as incomplete.
    fn remove_files(self) -> Result<()> {
        // Close the file before it is removed.
        drop(self.writer);

        let (named, temporary) = self.created.split_at(self.named_count);
        for number in named {
            self.files.vfs.remove(&self.files.table_path(*number))?;
        }
        if !named.is_empty() {
            self.files.sync_dir()?;
        }
        for number in temporary {
            self.files.remove_table(*number);
        }
        Ok(())
    }

    /// Merges the memtable's entries and range tombstones in key order, and adds those that a
    /// reader still needs.
    fn add_entries(&mut self) -> Result<()> {
        // Clone the `Arc` so that the lock is released at once. Holding the lock would block the
        // next range delete.
        let ranges = self.plan.memtable.ranges().map(|ranges| Arc::clone(&ranges.read()));
        self.has_ranges = ranges.is_some();
        let mut tombstones = ranges.iter().flat_map(|it| RangeTombstones::iter(it)).peekable();
        let mut entries = self.plan.memtable.iter();
        entries.first();

        // The key and trailer of the previous entry. If the current entry has the same
        // key, the previous entry is a newer version of it.
        let mut previous_key = Vec::new();
        let mut previous: Option<Trailer> = None;
        loop {
            let entry = entries.valid().then(|| entries.key());
            let comes_first = |tombstone: &RangeTombstone| {
                let start = (&*tombstone.from, tombstone.trailer());
                entry.is_none_or(|entry| key::compare(start, entry).is_lt())
            };
            if let Some(tombstone) = tombstones.next_if(comes_first) {
                self.add(&tombstone.from, tombstone.trailer(), &tombstone.to)?;
                continue;
            }
            let Some((user_key, trailer)) = entry else { return Ok(()) };

            // Rule 13: a version is kept if it is the newest version that some reader sees.
            let seqno = trailer.seqno();
            let is_same_key = previous_key == user_key;
            let newer = previous.filter(|_| is_same_key);
            let is_deleted =
                |ranges: &RangeTombstones| ranges.hide_version(user_key, seqno, self.plan.readers);
            if ranges.as_deref().is_some_and(is_deleted) {
                self.counts.dropped.count_hidden(trailer, /* by_delete */ true);
            } else if let Some(newer) = newer.filter(|it| self.is_hidden_by(seqno, it.seqno())) {
                let is_in_range =
                    ranges.as_ref().is_some_and(|it| it.hide_version(user_key, seqno, &[]));
                self.counts.dropped.count_hidden(trailer, is_in_range || newer.is_tombstone());
            } else {
                self.add_version(user_key, trailer, entries.value())?;
            }

            if !is_same_key {
                previous_key.clear();
                previous_key.extend_from_slice(user_key);
            }
            previous = Some(trailer);
            entries.next();
        }
    }

    /// Whether the version `newer` of a key hides its version `seqno` from every reader.
    fn is_hidden_by(&self, seqno: SeqNo, newer: SeqNo) -> bool {
        if newer > self.upto {
            return false;
        }
        let first = self.plan.readers.partition_point(|reader| *reader < seqno);
        self.plan.readers.get(first).is_none_or(|reader| *reader >= newer)
    }

    /// Adds a version of a key. On a full disk, leaves out a deleted version, and replaces an expired
    /// value by a tombstone.
    #[inline]
    fn add_version(&mut self, user_key: &[u8], trailer: Trailer, value: &[u8]) -> Result<()> {
        match self.plan.filter {
            Some(filter) if filter.is_deleted(user_key, trailer) => {
                self.counts.dropped.count_hidden(trailer, /* by_delete */ true);
                Ok(())
            }
            Some(filter) if filter.horizon.is_expired(trailer, value) => {
                self.counts.expired_to_tombstones += 1;
                self.add(user_key, Trailer::new(trailer.seqno(), ValueKind::Delete), &[])
            }
            _ => self.add(user_key, trailer, value),
        }
    }

    /// Adds an entry to the SSTable, unless it is newer than every reader.
    fn add(&mut self, user_key: &[u8], trailer: Trailer, value: &[u8]) -> Result<()> {
        if trailer.seqno() > self.upto {
            return Ok(());
        }
        if self.split_keys.advance_to(user_key) {
            self.finish_table()?;
        }
        let writer = match &mut self.writer {
            Some(writer) => writer,
            None => self.create_table()?,
        };
        writer.add(user_key, trailer, value)
    }

    fn create_table(&mut self) -> Result<&mut TableWriter> {
        let options =
            WriterOptions { compression: self.plan.compression, ..WriterOptions::default() };
        let origin = (Origin::Flush, self.plan.job);
        let (number, mut writer) =
            self.files.create_table(origin, Level(0), self.plan.wals, options)?;
        self.created.push(number);

        writer.timeline = Arc::new(self.plan.memtable.timeline(self.upto));
        if self.has_ranges {
            // Record the sequence number up to which range tombstones have been applied to this
            // SSTable. The tombstones of later memtables have not been applied.
            let oldest = self.plan.readers.first().copied().unwrap_or_default();
            writer.applied_upto = oldest.min(self.plan.memtable.max_seqno());
        }
        Ok(self.writer.insert(writer))
    }

    fn finish_table(&mut self) -> Result<()> {
        if let Some(writer) = self.writer.take() {
            self.finished.push(writer.finish()?);
        }
        Ok(())
    }
}
