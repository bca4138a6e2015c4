//! Reads an SSTable's own metadata: footer, meta index, properties and range deletions.

use super::ForeignTable;
use super::blocks::{ForeignBlocks, note_flip};
use crate::error::Result;
use crate::foreign::format::content::{ForeignDecodeError, split_key};
use crate::foreign::format::dialect::Dialect;
use crate::foreign::format::table::checksum::ChecksumKind;
use crate::foreign::format::table::entries::{ForeignEntries, IndexEncoding};
use crate::foreign::format::table::properties::ForeignProperties;
use crate::foreign::format::table::{
    FOOTER_SIZE_MAX, ForeignFooter, ForeignFormat, ForeignHandle, SIZE_MAX, columnar,
};
use crate::foreign::store::{ForeignNotes, none_if_malformed, read};
use crate::format::coding::ByteReader;
use crate::format::key::Trailer;
use crate::inspect::finding::Code;

/// The possible names of the properties block in the meta index. The first name that is present is
/// used.
pub(super) const PROPERTIES: [&str; 2] = ["rocksdb.properties", "rocksdb.stats"];
/// The possible names of the range deletion block in the meta index. The first name that is present
/// is used.
pub(super) const RANGES: [&str; 2] = ["rocksdb.range_del2", "rocksdb.range_del"];
/// The name of the compression dictionary block in the meta index.
pub(super) const DICTIONARY: &str = "rocksdb.compression_dict";
/// The name of Pebble's index of value blocks in the meta index.
pub(super) const VALUE_INDEX: &str = "pebble.value_index";
/// The name of the property that names the key schema of columnar blocks.
const KEY_SCHEMA: &str = "pebble.colblk.schema";
/// The name of the index block in the meta index.
const INDEX: &str = "rocksdb.index";

/// The kind byte in the trailer of a range deletion.
const RANGE_DELETION_KIND: u8 = 15;

/// The metadata of an SSTable, which is read before its data blocks.
#[derive(Clone, Debug)]
pub struct ForeignHead {
    /// The SSTable's format. Without a footer, it is inferred from the blocks.
    pub format: ForeignFormat,
    /// The footer, or `None` if it is lost.
    pub footer: Option<ForeignFooter>,
    /// The table properties. Empty if they are lost, and for LevelDB, which writes none.
    pub properties: ForeignProperties,
    /// The meta index.
    pub meta: ForeignProperties,
    /// The data blocks that a checksum search found. `None` if no search was needed.
    pub(super) found: Option<Vec<ForeignHandle>>,
    /// Whether the keys have no sequence number and kind. Programs such as TensorFlow write such
    /// files with LevelDB's table library, outside any store.
    pub(crate) has_plain_keys: bool,
}

/// A range deletion from `from` (inclusive) to `to` (exclusive). Both bounds are keys in the
/// SSTable's keyspace, and are ordered by the store's comparator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::foreign::store) struct ForeignRangeDeletion {
    /// The start key of the deleted range.
    pub(in crate::foreign::store) from: Vec<u8>,
    pub(in crate::foreign::store) to: Vec<u8>,
    pub(in crate::foreign::store) trailer: Trailer,
    /// The block that contains the range deletion.
    pub(in crate::foreign::store) block: ForeignHandle,
}

impl ForeignHead {
    pub(super) fn new(format: ForeignFormat, footer: Option<ForeignFooter>) -> ForeignHead {
        ForeignHead {
            format,
            footer,
            properties: ForeignProperties::default(),
            meta: ForeignProperties::default(),
            found: None,
            has_plain_keys: false,
        }
    }

    /// Returns the engine that wrote the SSTable, if the footer or the properties identify it.
    #[must_use]
    pub fn engine(&self) -> Option<Dialect> {
        (self.footer.is_some() || !self.properties.0.is_empty()).then_some(self.format.dialect)
    }

    /// Returns the index block, or the top level of a partitioned index.
    #[must_use]
    pub fn index(&self) -> Option<ForeignHandle> {
        self.footer?.index.or_else(|| self.meta.handle(INDEX))
    }

    /// The block of range deletions, if there is one.
    #[must_use]
    pub fn ranges(&self) -> Option<ForeignHandle> {
        RANGES.iter().find_map(|name| self.meta.handle(name))
    }

    /// Whether the SSTable has range keys of Pebble, which are not read.
    pub(crate) fn has_range_keys(&self) -> bool {
        self.meta.0.contains_key("pebble.range_key")
    }

    /// Returns the blocks listed in the meta index, except the index block, in file order.
    #[must_use]
    pub fn meta_blocks(&self) -> Vec<(ForeignHandle, &str)> {
        let names = self.meta.0.keys().filter(|name| *name != INDEX);
        let mut all: Vec<_> = names.filter_map(|it| Some((self.meta.handle(it)?, &**it))).collect();
        all.sort_unstable();
        all.dedup_by(|(next, _), (last, _)| next.offset < last.end());
        all
    }

    /// The block of properties.
    #[must_use]
    pub fn properties_block(&self) -> Option<ForeignHandle> {
        PROPERTIES.iter().find_map(|name| self.meta.handle(name))
    }
}

impl ForeignTable {
    /// Reads the footer, meta index and properties. If any of them is lost, the whole SSTable is
    /// searched for blocks.
    pub(in crate::foreign::store) fn head(&self, notes: &mut ForeignNotes) -> Result<ForeignHead> {
        let footer = self.footer(notes)?;
        let mut head =
            ForeignHead::new(footer.map_or(ForeignFormat::LEVELDB, |it| it.format), footer);
        if self.dialect == Some(Dialect::Pebble) && head.format.version <= 2 {
            head.format.dialect = Dialect::Pebble;
        }
        if !self.read_meta(&mut head, notes)? {
            head = self.search(head, self.size, notes)?;
        }

        // The properties identify the engine more exactly than the footer does.
        let format = &mut head.format;
        if format.dialect == Dialect::LevelDb && !head.properties.0.is_empty() {
            format.dialect = Dialect::RocksDb;
        }
        if self.dialect.is_none() && format.version <= 2 && head.properties.is_of_pebble() {
            format.dialect = Dialect::Pebble;
        }

        let refuse = |what| {
            none_if_malformed::<()>(&*self.file.file, Err(ForeignDecodeError::Unknown(what)))
        };
        if let Some(name) = head.properties.0.get(KEY_SCHEMA)
            && head.format.is_columnar()
            && !columnar::is_known_schema(name)
        {
            refuse(format!("the Pebble key schema \"{}\"", name.escape_ascii()))?;
        }
        // Range keys may hide a store's keys, but a single SSTable can be dumped without them.
        if head.has_range_keys() && self.dialect.is_some() {
            refuse("a Pebble range key".to_owned())?;
        }

        if head.format.checksum.kind == ChecksumKind::None {
            let what = "it was written without checksums, so corruption cannot be detected";
            notes.findings.push(self.finding(Code::TableUnchecked, what));
        }
        head.has_plain_keys = self.has_plain_keys(&head)?;
        Ok(head)
    }

    /// Whether the SSTable is a standalone file in LevelDB's format, and its keys are not internal keys.
    /// An index key that cannot be an internal key is the sign of that, unless the other keys can.
    fn has_plain_keys(&self, head: &ForeignHead) -> Result<bool> {
        let may_have = self.dialect.is_none() && head.format.dialect == Dialect::LevelDb;
        if !may_have {
            return Ok(false);
        }
        let Some(index) = head.index() else { return Ok(false) };

        // The scan reads the index again, and reports its problems.
        let ignored = &mut ForeignNotes::default();
        let mut read_block = |handle| {
            let mut blocks = ForeignBlocks::new(head.format);
            let code = Code::IndexCorrupt;
            blocks.read_decoded(self, handle, code, "block", ForeignEntries::new, ignored)
        };
        let is_internal = |key: &[u8]| {
            split_key(key)
                .is_some_and(|(_, trailer)| Dialect::RocksDb.kind(trailer.0 as u8).is_ok())
        };

        let mut index = read_block(index)?.unwrap_or_default();
        while let Some((key, value)) = index.advance() {
            if is_internal(key) {
                continue;
            }
            let handle = ForeignHandle::read(&mut ByteReader::new(value));
            let (Some(handle), Some(_)) = (handle, split_key(key)) else { return Ok(true) };

            let mut entries = read_block(handle)?.unwrap_or_default();
            let mut internal_count = 0;
            let mut plain_count = 0;
            while let Some((key, _)) = entries.advance() {
                internal_count += u64::from(is_internal(key));
                plain_count += u64::from(!is_internal(key));
            }
            return Ok(internal_count == 0 || plain_count > internal_count);
        }
        Ok(false)
    }

    fn footer(&self, notes: &mut ForeignNotes) -> Result<Option<ForeignFooter>> {
        let offset = self.size.saturating_sub(FOOTER_SIZE_MAX);
        let end = read(&*self.file.file, offset, self.size - offset)?;
        let decoded = ForeignFooter::decode(&end, self.size);
        if decoded.is_err()
            && let Some((footer, (byte, bit))) = ForeignFooter::repair_bit_flip(&end, self.size)
        {
            let found = self.finding(Code::FooterCorrupt, "footer: checksum mismatch");
            let found = found.at(footer.offset, self.size - footer.offset);
            note_flip(found, offset + byte as u64, bit, notes);
            return Ok(Some(footer));
        }

        let footer = none_if_malformed(&*self.file.file, decoded)?;
        if footer.is_none() {
            let what = "it has no footer; its blocks are found by their checksums";
            notes.findings.push(self.finding(Code::FooterCorrupt, what));
        }
        Ok(footer)
    }

    /// Reads the meta index and the properties, and returns whether they suffice to read the
    /// SSTable.
    fn read_meta(&self, head: &mut ForeignHead, notes: &mut ForeignNotes) -> Result<bool> {
        let Some(footer) = head.footer else { return Ok(false) };
        let mut blocks = ForeignBlocks::new(head.format);

        // LevelDB's meta index lists only filters, so a LevelDB SSTable is readable without its
        // meta index. Rely on this only in a LevelDB store, because a standalone SSTable in this
        // format may come from an early RocksDB.
        let is_plain = head.format.dialect == Dialect::LevelDb;
        let code = if is_plain { Code::FilterCorrupt } else { Code::PropertiesCorrupt };
        match blocks.read_decoded(
            self,
            footer.meta,
            code,
            "meta index",
            ForeignProperties::decode,
            notes,
        )? {
            Some(meta) => head.meta = meta,
            None => return Ok(is_plain && self.dialect == Some(Dialect::LevelDb)),
        }

        let Some(handle) = head.properties_block() else { return Ok(head.index().is_some()) };
        // Ingestion may have written the global sequence number without updating the checksum. The
        // block is then verified with zeros in that place, and decoded with the number restored.
        let mut overwritten = None;
        if let Some(sealed) = blocks.raw(self, handle)?
            && let Some(place) =
                ForeignProperties::global_seqno_range(sealed[..handle.size as usize].to_vec())
            && !head.format.checksum.is_intact(sealed, handle.offset)
        {
            overwritten = Some((place.clone(), sealed[place.clone()].to_vec()));
            sealed[place].fill(0);
        }
        let decode = |mut block: Vec<u8>| {
            if let Some((place, bytes)) = overwritten {
                block.get_mut(place)?.copy_from_slice(&bytes);
            }
            ForeignProperties::decode(block)
        };
        head.properties = blocks
            .read_decoded(self, handle, Code::PropertiesCorrupt, "properties", decode, notes)?
            .unwrap_or_default();
        Ok(!head.properties.0.is_empty() && head.index().is_some())
    }

    /// Returns the sequence number that replaces 0 in the entries. It is nonzero only in an
    /// ingested SSTable.
    pub(super) fn global_seqno(&self, head: &ForeignHead) -> u64 {
        let is_rocksdb = head.format.dialect == Dialect::RocksDb;
        let own = if is_rocksdb { head.properties.ingested() } else { None };
        match self.seqnos {
            Some((smallest, largest)) if smallest == largest || own.is_some() => largest,
            Some(_) => 0,
            None => own.unwrap_or(0),
        }
    }

    /// Returns the range deletions as stored in the file. They may extend beyond the SSTable's key
    /// range in the manifest.
    pub(in crate::foreign::store) fn range_deletions(
        &self,
        head: &ForeignHead,
        notes: &mut ForeignNotes,
    ) -> Result<Vec<ForeignRangeDeletion>> {
        let Some(block) = head.ranges() else { return Ok(Vec::new()) };
        let time: &[u8] = if self.needs_timestamp_padding(head) { &[0; 8] } else { &[] };
        let stored = |key: &[u8]| self.keyspace.key([key, time].concat()).into_stored();
        let global_seqno = self.global_seqno(head);

        let decode = |content: Vec<u8>| {
            let content = if head.format.is_columnar() {
                columnar::range_deletion_rows(&content)?
            } else {
                content
            };
            let mut entries = ForeignEntries::new(content)?;
            let mut all = Vec::new();
            let mut size = 0;
            while !entries.is_done() {
                let (key, to) = entries.advance()?;
                size += key.len();
                let (from, trailer) = split_key(key)?;
                if size > SIZE_MAX || trailer.0 as u8 != RANGE_DELETION_KIND {
                    return None;
                }
                let trailer = with_global_seqno(trailer, global_seqno);
                all.push(ForeignRangeDeletion {
                    from: stored(from),
                    to: stored(to),
                    trailer,
                    block,
                });
            }
            Some(all)
        };

        let mut blocks = ForeignBlocks::new(head.format);
        let deletions = blocks.read_decoded(
            self,
            block,
            Code::BlockCorrupt,
            "range deletions",
            decode,
            notes,
        )?;
        Ok(deletions.unwrap_or_default())
    }

    /// Verifies the filter blocks, and all other meta blocks that are not needed to read the
    /// entries.
    pub(in crate::foreign::store) fn check_filters(&self, notes: &mut ForeignNotes) -> Result<()> {
        self.check_filters_of(&self.head(&mut ForeignNotes::default())?, notes)
    }

    pub(in crate::foreign::store) fn check_filters_of(
        &self,
        head: &ForeignHead,
        notes: &mut ForeignNotes,
    ) -> Result<()> {
        let needed = [&PROPERTIES[..], &RANGES, &[DICTIONARY, VALUE_INDEX]].concat();
        let encoding = head.properties.index_encoding().unwrap_or_default();
        let mut blocks = ForeignBlocks::new(head.format);
        for (handle, name) in head.meta_blocks() {
            if needed.contains(&name) {
                continue;
            }

            let mut parts = vec![handle];
            if name.starts_with("partitionedfilter.") {
                let decode = |it| handles(it, encoding);
                parts = blocks
                    .read_decoded(self, handle, Code::FilterCorrupt, "filter", decode, notes)?
                    .unwrap_or_default();
            }
            let name = if name.contains("filter.") { "filter" } else { name };
            for part in parts {
                let report = self.block_reporter(Code::FilterCorrupt, name, part);
                blocks.verify(self, part, &report, notes)?;
            }
        }
        Ok(())
    }
}

/// Returns the trailer with a sequence number of 0 replaced by `global_seqno`.
#[inline]
pub(super) fn with_global_seqno(trailer: Trailer, global_seqno: u64) -> Trailer {
    if trailer.0 >> 8 == 0 { Trailer(global_seqno << 8 | trailer.0) } else { trailer }
}

/// Returns the handles in an index block, or `None` if it is malformed or they are not in ascending
/// order.
pub(super) fn handles(content: Vec<u8>, encoding: IndexEncoding) -> Option<Vec<ForeignHandle>> {
    let mut entries = ForeignEntries::of_index(content)?;
    let mut all = Vec::<ForeignHandle>::new();
    while !entries.is_done() {
        let (_, handle, _) = entries.advance_index(encoding)?;
        if all.last().is_some_and(|last| last.end() > handle.offset) {
            return None;
        }
        all.push(handle);
    }
    Some(all)
}
