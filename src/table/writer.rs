//! Writes an SSTable.

mod blocks;
mod sample;

use std::cmp::Ordering;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::TABLE_VERSION;
use crate::format::block::{BlockKind, Builder, CONTENT_SIZE_MAX, Compression, HUGE_SIZE, Sealer};
use crate::format::bloom_filter;
use crate::format::key::{self, InternalKey, KEY_SIZE_MAX, Trailer, VALUE_SIZE_MAX};
use crate::format::range_tombstone::{RangeTombstone, are_valid_ends};
use crate::format::table::{
    BlockPlace, BlockSettings, COMPARATOR, FOOTER_SIZE, Footer, Handle, IndexBuilder, Origin,
    Properties, Root, TableExpiry, TableMeta, TableRanges, expiry, is_large_block,
};
use crate::format::timeline::Timeline;
use crate::runtime::Runtime;
use crate::types::{FileId, FileNumber, Level, SeqNo, StoreId, ValueKind};
use crate::vfs::File;

/// Bytes buffered before they are written to the file.
const BUFFER_SIZE: usize = 256 << 10;

/// Upper limit of [`WriterOptions::block_size`].
const BLOCK_SIZE_MAX: usize = 16 << 20;

/// An SSTable should be at least this many times as large as its index, which may be read whole.
/// Likewise, a data block should be at least this many times as large as its index key.
const INDEX_RATIO: u64 = 16;

/// The largest index size, in bytes, that still leaves room for the entries of two more data
/// blocks.
const INDEX_SIZE_MAX: u64 = CONTENT_SIZE_MAX as u64 - 3 * KEY_SIZE_MAX as u64;

/// The data block size doubles each time the index grows by this many bytes. This keeps the index
/// within the maximum block size even if the SSTable cannot be split.
const INDEX_STEP: u64 = 32 << 20;

/// Options for writing an SSTable.
#[derive(Clone, Debug)]
pub struct WriterOptions {
    /// Target size of a data block's content, in bytes. Default 4096.
    ///
    /// A larger entry gets its own block. If keys are long and differ only towards the end, blocks
    /// are larger, to keep the index small in comparison.
    pub block_size: usize,
    /// The compression to try on data blocks. Default LZ4.
    pub compression: Compression,
    /// Bloom filter bits for each user key; 0 means no filter. Default 10.
    pub filter_bits_per_key: u32,
    /// Syncs the file after every this many bytes, so that finishing a large SSTable does not cause
    /// one huge fsync. Default `None`: a single fsync at the end.
    pub sync_bytes: Option<u64>,
}

impl Default for WriterOptions {
    fn default() -> WriterOptions {
        WriterOptions {
            block_size: BlockSettings::default().size as usize,
            compression: Compression::default(),
            filter_bits_per_key: 10,
            sync_bytes: None,
        }
    }
}

/// The origin of an SSTable, which is stored in its properties.
#[derive(Clone, Debug)]
pub struct TableOrigin {
    /// The store that the SSTable belongs to.
    pub store: StoreId,
    /// The number in the file name.
    pub number: FileNumber,
    /// The file id, which is random and never reused.
    pub id: FileId,
    /// The level that the SSTable is written for.
    pub level: Level,
    /// The kind of operation that writes the SSTable.
    pub origin: Origin,
    /// The id of the job that writes the SSTable.
    pub job: u64,
    /// The input SSTables of the compaction.
    pub inputs: Vec<FileNumber>,
    /// The creation time, in milliseconds since 1970.
    pub created_ms: u64,
}

impl TableOrigin {
    /// Returns the origin of an SSTable that is started now, with a new id, no job and no inputs.
    pub(crate) fn new(
        store: StoreId,
        number: FileNumber,
        level: Level,
        origin: Origin,
        runtime: &dyn Runtime,
    ) -> TableOrigin {
        let id = FileId(runtime.random_u64());
        let created_ms = runtime.now_ms();
        TableOrigin { store, number, id, level, origin, job: 0, inputs: Vec::new(), created_ms }
    }
}

/// The facts about a data block that its index entry is made from.
#[derive(Debug)]
struct BlockBounds {
    first: Vec<u8>,
    last: InternalKey,
    expires_ms: Option<u64>,
}

/// Writes ascending entries to a new SSTable file.
///
/// After an error, or if the writer is dropped unfinished, the file is unusable and the caller must
/// remove it.
#[derive(Debug)]
pub struct TableWriter {
    file: Arc<dyn File>,
    options: WriterOptions,
    /// The SSTable's origin, and the counts so far.
    pub(super) properties: Properties,
    sealer: Sealer,
    sample: Option<sample::Sample>,
    /// With Zstandard, the latest finished data block after the sample.
    held_block: Option<sample::HeldBlock>,
    /// The data block being filled.
    block: Builder,
    /// The index of the finished data blocks.
    index: IndexBuilder,
    /// Hashes of the user keys, for the Bloom filter.
    hashes: Vec<u64>,
    /// The number of bytes written to the file.
    written: u64,
    /// The bytes not yet written to the file.
    buffer: Vec<u8>,
    /// The number of bytes that are synced.
    synced: u64,
    /// Content of the block being compressed and checksummed. The buffer is kept to reuse its
    /// memory.
    content: Vec<u8>,
    smallest: Option<InternalKey>,
    /// The user key of the last entry added.
    user_key: Vec<u8>,
    /// The trailer (sequence number and kind) of the last entry added.
    trailer: Trailer,
    ranges: Vec<RangeTombstone>,
    /// The expiry times of the values added.
    expiry_times: Vec<u64>,
    /// The latest expiry time in the current block, or `None` if one of its entries never expires.
    block_expires_ms: Option<u64>,
    /// The store's range tombstones up to this sequence number are already applied: none of them
    /// deletes an entry of this SSTable.
    pub applied_upto: SeqNo,
    /// When the entries were written, as far as that is known.
    pub timeline: Arc<Timeline>,
    /// The first error; nothing is written after it.
    failed: Option<Error>,
}

impl TableWriter {
    /// Starts an SSTable in a file that was just created.
    #[must_use]
    pub fn new(file: Arc<dyn File>, options: WriterOptions, origin: TableOrigin) -> TableWriter {
        let TableOrigin { store, number, id, level, origin, job, inputs, created_ms } = origin;
        TableWriter {
            sealer: Sealer::new(id, options.compression),
            options: WriterOptions {
                block_size: options.block_size.min(BLOCK_SIZE_MAX),
                ..options
            },
            file,
            properties: Properties {
                store,
                id,
                number,
                format_version: TABLE_VERSION,
                writer: concat!("beachdb ", env!("CARGO_PKG_VERSION")).to_owned(),
                origin,
                job,
                level,
                inputs,
                created_ms,
                min_seqno: SeqNo::MAX,
                comparator: COMPARATOR.to_owned(),
                ..Properties::default()
            },
            sample: None,
            held_block: None,
            block: Builder::new(),
            index: IndexBuilder::default(),
            hashes: Vec::new(),
            written: 0,
            synced: 0,
            buffer: Vec::new(),
            content: Vec::new(),
            smallest: None,
            user_key: Vec::new(),
            trailer: Trailer::FIRST,
            ranges: Vec::new(),
            expiry_times: Vec::new(),
            block_expires_ms: Some(0),
            applied_upto: SeqNo::ZERO,
            timeline: Arc::default(),
            failed: None,
        }
    }

    /// Records the store's settings in the SSTable's properties.
    pub(crate) fn record_settings(&mut self, settings: BlockSettings) {
        self.properties.block_settings = settings;
    }

    /// Appends an entry, whose key must be greater than the one before it.
    ///
    /// # Errors
    /// [`Error::Io`] if a write fails; [`Error::InvalidArgument`] if the index has reached the
    /// maximum block size, which takes hundreds of gigabytes. The SSTable cannot be finished after
    /// these errors. A range tombstone with invalid ends is an invalid argument too, and is left out.
    pub fn add(&mut self, user_key: &[u8], trailer: Trailer, value: &[u8]) -> Result<()> {
        self.check()?;
        assert!(
            value.len() <= VALUE_SIZE_MAX,
            "a value of {} bytes exceeds VALUE_SIZE_MAX",
            value.len()
        );
        assert!(trailer.kind().is_some(), "unknown entry kind {}", trailer.0 as u8);

        // A crafted SSTable can hold such an entry. In the manifest, it would keep the store from opening.
        let is_range_delete = trailer.kind() == Some(ValueKind::DeleteRange);
        if is_range_delete && !are_valid_ends(user_key, value) {
            let what = format!("the range delete with seqno {} has invalid ends", trailer.seqno());
            return Err(Error::InvalidArgument(what));
        }

        // `self.user_key` starts out empty, so an empty key in the first entry compares equal to
        // it. That key must still count as new.
        let new_key = match self.user_key.as_slice().cmp(user_key) {
            Ordering::Less => true,
            Ordering::Equal if self.trailer > trailer => self.smallest.is_none(),
            _ => panic!("keys must ascend"),
        };

        // A huge value gets a block of its own below. Any other entry joins the current block if it
        // fits, and otherwise starts the next block.
        let target = self.options.block_size as u64;
        let is_huge = value.len() >= HUGE_SIZE;
        if is_huge {
            self.finish_pending_blocks()?;
        } else {
            let mut has_joined = self.block.add_within(target, user_key, trailer, value);
            if !has_joined {
                let limit = self.block_size_before(user_key);
                has_joined = self.block.add_within(limit, user_key, trailer, value);
            }
            if !has_joined {
                self.finish_block()?;
                self.block.add(user_key, trailer, value);
            }
        }

        self.count(user_key.len(), trailer, value);
        if is_range_delete {
            self.ranges.push(RangeTombstone {
                from: user_key.to_vec(),
                to: value.to_vec(),
                seqno: trailer.seqno(),
            });
        }
        self.trailer = trailer;
        if new_key {
            self.user_key.clear();
            self.user_key.extend_from_slice(user_key);
            self.begin_key();
        }

        if is_huge {
            self.put_huge(user_key, value)?;
        }
        Ok(())
    }

    /// Writes an entry with a huge value as a block of its own, in chunks. The caller has already
    /// added the entry to the counts.
    #[cold]
    fn put_huge(&mut self, user_key: &[u8], value: &[u8]) -> Result<()> {
        let offset = self.offset();
        let head = Builder::head_of(user_key, self.trailer, value.len());
        let [head, rest, trailer] = self.sealer.seal_huge(head, value, offset);
        self.buffer.extend_from_slice(&head);
        self.put_chunks(rest.chunks(BUFFER_SIZE).chain([&*trailer]))?;
        let bounds = self.take_bounds(user_key.to_vec());
        self.add_to_index(bounds, Handle { offset, size: (self.offset() - offset) as u32 })
    }

    fn put_chunks<'p>(&mut self, chunks: impl Iterator<Item = &'p [u8]>) -> Result<()> {
        for chunk in chunks {
            self.buffer.extend_from_slice(chunk);
            self.write_if_full()?;
        }
        Ok(())
    }

    fn count(&mut self, key_size: usize, trailer: Trailer, value: &[u8]) {
        let counts = &mut self.properties;
        counts.entries += 1;
        counts.tombstones += u64::from(trailer.is_tombstone());
        counts.raw_key_bytes += key_size as u64;
        counts.raw_value_bytes += value.len() as u64;
        counts.min_seqno = counts.min_seqno.min(trailer.seqno());
        counts.max_seqno = counts.max_seqno.max(trailer.seqno());

        match expiry(trailer, value) {
            Some(expires_ms) => {
                self.expiry_times.push(expires_ms);
                self.block_expires_ms = self.block_expires_ms.map(|latest| latest.max(expires_ms));
            }
            None => self.block_expires_ms = None,
        }
    }

    /// Returns the target size of the current block, assuming that the next block starts with the
    /// key `next`. The target grows with the length of the index key that separates the two blocks,
    /// and with the size of the index.
    #[cold]
    fn block_size_before(&self, next: &[u8]) -> u64 {
        let separator = key::separator(&self.user_key, next);
        let key_size = separator.map_or(self.user_key.len(), |user_key| user_key.len()) as u64;
        // A store with small blocks has chosen a large index.
        let is_small = self.properties.block_settings.size < BlockSettings::default().size;
        let size_for_key = if is_small { 0 } else { key_size * INDEX_RATIO };
        let size = size_for_key.max(self.options.block_size as u64);
        (size << (self.index.size() / INDEX_STEP)).min(BLOCK_SIZE_MAX as u64)
    }

    /// Records a new user key, `self.user_key`, in the Bloom filter and the properties.
    fn begin_key(&mut self) {
        self.properties.distinct_keys += 1;
        if self.options.filter_bits_per_key > 0 {
            self.hashes.push(bloom_filter::hash(&self.user_key));
        }
        if self.smallest.is_none() {
            self.smallest =
                Some(InternalKey { user: self.user_key.clone(), trailer: self.trailer });
        }
    }

    /// Size of the SSTable so far, in bytes, counting the blocks that are not written yet uncompressed.
    #[must_use]
    pub fn written_bytes(&self) -> u64 {
        let sample = self.sample.as_ref().map_or(0, |sample| sample.size);
        let held_block = self.held_block.as_ref().map_or(0, |block| block.content.len() as u64);
        let current_block = if self.block.is_empty() { 0 } else { self.block.size() };
        self.offset() + sample + held_block + current_block
    }

    /// Returns the size to compare with the target size of an SSTable: the bytes written so far, or
    /// 16 times the size of the index if that is larger.
    #[must_use]
    pub fn counted_bytes(&self) -> u64 {
        self.written_bytes().max(self.index.size() * INDEX_RATIO)
    }

    /// Number of entries so far.
    #[must_use]
    pub fn entries(&self) -> u64 {
        self.properties.entries
    }

    /// Writes the rest of the SSTable and syncs the file.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] if no entry was added; otherwise any error from the file.
    pub fn finish(self) -> Result<TableMeta> {
        let file = Arc::clone(&self.file);
        let meta = self.finish_without_sync()?;
        // Rule 8: sync now, so that the SSTable is durable before a manifest edit references it.
        file.sync()?;
        Ok(meta)
    }

    /// Like [`TableWriter::finish`], but leaves the fsync to the caller.
    pub fn finish_without_sync(mut self) -> Result<TableMeta> {
        self.check()?;
        let Some(smallest) = self.smallest.take() else {
            return Err(Error::InvalidArgument("an SSTable needs at least one entry".to_owned()));
        };
        self.finish_pending_blocks()?;

        let tombstones = std::mem::take(&mut self.ranges).into();
        let properties = Properties {
            smallest,
            largest: InternalKey { user: self.user_key.clone(), trailer: self.trailer },
            data_bytes: self.offset(),
            ranges: TableRanges { tombstones, applied_upto: self.applied_upto },
            expiry: TableExpiry::of(std::mem::take(&mut self.expiry_times), self.entries()),
            written: self
                .timeline
                .period_over(self.properties.min_seqno, self.properties.max_seqno),
            ..self.properties.clone()
        };

        let filter_content = bloom_filter::build(&self.hashes, self.options.filter_bits_per_key);
        let filter = self.put_block(BlockKind::Filter, &filter_content)?;

        let mut content = Vec::new();
        properties.encode(&mut content);
        if self.index.names_large_blocks {
            Properties::mark_named_blocks(&mut content);
        }
        let properties_handle = self.put_block(BlockKind::Properties, &content)?;

        content.clear();
        self.index.finish(&mut content);
        let index = self.put_block(BlockKind::Index, &content)?;

        let root =
            Root::build(properties.id, (filter.offset, &filter_content), (index.offset, &content))
                .expect("a newly built index and Bloom filter are well-formed");
        self.put_block(BlockKind::Root, &root)?;

        let footer = Footer {
            id: properties.id,
            filter,
            properties: properties_handle,
            index,
            version: properties.format_version,
        };
        let offset = self.offset();
        footer.encode(&mut self.buffer, offset);
        self.write_out()?;

        Ok(TableMeta::of(&properties, &footer, offset + FOOTER_SIZE as u64))
    }

    /// Writes the current data block, if there is one, and adds it to the index. With Zstandard,
    /// the block is held back first.
    fn finish_block(&mut self) -> Result<()> {
        let Some(first) = self.block.first_key().map(<[u8]>::to_vec) else { return Ok(()) };
        let mut content = std::mem::take(&mut self.content);
        content.clear();
        self.block.finish(&mut content);
        let bounds = self.take_bounds(first);

        if self.uses_zstd() {
            return self.hold_back(sample::HeldBlock { content, bounds });
        }

        let handle = self.put_block(BlockKind::Data, &content);
        self.content = content;
        self.add_to_index(bounds, handle?)
    }

    /// Returns the bounds of the data block that ends with the last key added.
    fn take_bounds(&mut self, first: Vec<u8>) -> BlockBounds {
        let last = InternalKey { user: self.user_key.clone(), trailer: self.trailer };
        BlockBounds { first, last, expires_ms: self.block_expires_ms.replace(0) }
    }

    fn add_to_index(&mut self, bounds: BlockBounds, handle: Handle) -> Result<()> {
        if self.index.size() > INDEX_SIZE_MAX {
            return self.fail(Error::InvalidArgument(format!(
                "{}: the SSTable is too large for one index; divide its keys among several SSTables",
                self.file.path().display()
            )));
        }
        let BlockBounds { first, last, expires_ms } = bounds;
        self.index.names_large_blocks |= is_large_block(handle, &last.user);
        self.index.add(&first, last, BlockPlace { handle, expires_ms });
        self.properties.data_blocks += 1;
        self.write_if_full()
    }

    /// Appends `content` to the file as a block with a checksummed trailer.
    fn put_block(&mut self, kind: BlockKind, content: &[u8]) -> Result<Handle> {
        let offset = self.offset();
        let size = self.sealer.seal(&mut self.buffer, kind, content, offset);
        self.write_if_full()?;
        Ok(Handle { offset, size })
    }

    /// The size of the file once the buffer is written.
    fn offset(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    fn write_if_full(&mut self) -> Result<()> {
        if self.buffer.len() < BUFFER_SIZE {
            return Ok(());
        }
        self.write_out()?;
        if let Some(interval) = self.options.sync_bytes
            && self.written - self.synced >= interval
        {
            self.sync()?;
        }
        Ok(())
    }

    fn write_out(&mut self) -> Result<()> {
        if let Err(error) = self.file.write_at(&self.buffer, self.written) {
            return self.fail(error);
        }
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    fn sync(&mut self) -> Result<()> {
        if let Err(error) = self.file.sync() {
            return self.fail(error);
        }
        self.synced = self.written;
        Ok(())
    }

    fn fail(&mut self, error: Error) -> Result<()> {
        self.failed = Some(error.clone());
        Err(error)
    }

    fn check(&self) -> Result<()> {
        match &self.failed {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }
}
