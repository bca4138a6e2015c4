//! The entries of a table, past damage. A block that one flipped bit explains is read with that bit restored; without footer or
//! index, blocks are found by their checksums.

use super::{ForeignNotes, finding, known, read, stored};
use crate::error::Result;
use crate::format::foreign::content::{NamedTable, Undecodable, split_key};
use crate::format::foreign::table::{
    self, FOOTER_SIZE, ForeignEntries, ForeignHandle, SIZE_MAX, TRAILER_SIZE,
};
use crate::format::key::{self, Trailer};
use crate::format::keyspace::Key;
use crate::format::table::TableMeta;
use crate::inspect::bytes::ByteUse;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::view::StoreTable;

/// How much of a table without an index is searched for blocks.
const SEARCHED_MAX: u64 = 128 << 20;
/// After damage in such a table: the largest block that is looked for, and how many bytes are summed up before giving up.
const GUESSED_SIZE_MAX: usize = 256 << 10;
const GUESSED_MAX: usize = 1 << 30;

/// A table of a foreign store.
#[derive(Clone, Debug)]
pub(super) struct ForeignTable {
    pub(super) file: StoreTable,
    /// Where it ends: bytes may have been appended to the file.
    pub(super) size: u64,
    /// Its first and last key, if it is known to be ordered by bytes.
    pub(super) keys: Option<(Vec<u8>, Vec<u8>)>,
}

/// A data block, and a key that none of its keys is above, if the index was readable.
type IndexedBlock = (ForeignHandle, Option<Vec<u8>>);

impl ForeignTable {
    pub(super) fn new(file: StoreTable) -> Result<ForeignTable> {
        Ok(ForeignTable { size: file.file.size()?, file, keys: None })
    }

    /// Takes over what the manifest says, unless the size shows that it is about another file.
    pub(super) fn describe(
        &mut self,
        named: &NamedTable,
        is_bytewise: bool,
    ) -> Result<Option<Finding>> {
        let keys = (stored(&named.keys.0), stored(&named.keys.1));
        let end = || read(&*self.file.file, named.size.saturating_sub(8), 8);
        if self.size == named.size || self.size > named.size && table::has_magic(&end()?) {
            (self.size, self.keys) = (named.size, is_bytewise.then_some(keys));
            return Ok(None);
        }
        let what = format!("it has {} bytes, the manifest says {}", self.size, named.size);
        Ok(Some(self.finding(Code::TableCut, what).of_keys(&keys.0, &keys.1)))
    }

    /// Reads all of it, and sets its keys if it is ordered by bytes. Returns its problems.
    pub(super) fn find_order(&mut self) -> Result<Vec<Finding>> {
        let mut notes = ForeignNotes::default();
        let meta = self.survey(true, &mut notes)?;
        if notes
            .findings
            .iter()
            .any(|it| matches!(it.code, Code::KeysDescend | Code::IndexDisagrees))
        {
            return Ok(Vec::new());
        }
        self.keys = Some((meta.smallest.user, meta.largest.user));
        Ok(notes.findings)
    }

    /// Reads all entries, and sums them up. The smallest and largest key are so by their bytes.
    pub(super) fn survey(&self, is_ordered: bool, notes: &mut ForeignNotes) -> Result<TableMeta> {
        let mut meta =
            TableMeta { number: self.file.number, size: self.size, ..TableMeta::default() };
        let mut walk = ForeignWalk::open(self.clone(), is_ordered, notes)?;
        while walk.advance(notes)? {
            let (is_first, seqno) = (meta.entries == 0, walk.trailer.seqno());
            if is_first || walk.key < meta.smallest.user {
                meta.smallest.user.clone_from(&walk.key);
            }
            if walk.key > meta.largest.user {
                meta.largest.user.clone_from(&walk.key);
            }
            meta.min_seqno = if is_first { seqno } else { meta.min_seqno.min(seqno) };
            meta.max_seqno = meta.max_seqno.max(seqno);
            meta.entries += 1;
            meta.tombstones += u64::from(walk.trailer.is_tombstone());
            meta.raw_bytes += (walk.key.len() + walk.entries.value().len()) as u64;
        }
        Ok(meta)
    }

    pub(super) fn finding(&self, code: Code, what: impl Into<String>) -> Finding {
        finding(code, self.file.path(), what).in_level(self.file.level)
    }

    /// The handles of meta index and index.
    fn footer(&self) -> Result<Option<[ForeignHandle; 2]>> {
        let Some(offset) = self.size.checked_sub(FOOTER_SIZE) else { return Ok(None) };
        let handles =
            known(&*self.file.file, table::footer(&read(&*self.file.file, offset, FOOTER_SIZE)?))?;
        Ok(handles.filter(|[meta, index]| meta.end() <= index.offset && index.end() <= offset))
    }

    /// A block with its trailer, if it is intact or one flipped bit explains it. `part` makes the finding.
    fn sealed(
        &self,
        handle: ForeignHandle,
        part: &dyn Fn(&str) -> Finding,
        notes: &mut ForeignNotes,
    ) -> Result<Option<Vec<u8>>> {
        if handle.end() > self.size || handle.size > SIZE_MAX as u64 {
            notes.findings.push(part("it is too large"));
            return Ok(None);
        }
        let mut sealed = read(&*self.file.file, handle.offset, handle.size + TRAILER_SIZE)?;
        notes.read += sealed.len() as u64;
        if table::is_intact(&sealed) {
            return Ok(Some(sealed));
        }
        let found = part("checksum mismatch");
        let Some((byte, bit)) = table::flipped_bit(&sealed) else {
            notes.findings.push(found);
            return Ok(None);
        };
        sealed[byte] ^= 1 << bit;
        let offset = handle.offset + byte as u64;
        notes.flips.insert(handle.offset, (offset, bit));
        notes.findings.push(found.because(format!(
            "one flipped bit explains it (bit {bit} at {offset:#x}), so nothing is lost; test the memory and the disk"
        )));
        Ok(Some(sealed))
    }

    fn entries(
        &self,
        handle: ForeignHandle,
        part: &dyn Fn(&str) -> Finding,
        notes: &mut ForeignNotes,
    ) -> Result<Option<ForeignEntries>> {
        let Some(sealed) = self.sealed(handle, part, notes)? else { return Ok(None) };
        let entries =
            known(&*self.file.file, table::unpack(&sealed))?.and_then(ForeignEntries::new);
        if entries.is_none() {
            notes.findings.push(part("its checksum is right, but it cannot be unpacked"));
        }
        Ok(entries)
    }

    fn part(&self, code: Code, name: &str, handle: ForeignHandle) -> impl Fn(&str) -> Finding {
        move |what| self.finding(code, format!("{name}: {what}")).at(handle.offset, handle.size)
    }

    /// The blocks that the meta index names. Early tables of RocksDB differ from LevelDB's only there.
    fn meta_blocks(
        &self,
        meta: ForeignHandle,
        notes: &mut ForeignNotes,
    ) -> Result<Vec<ForeignHandle>> {
        let part = self.part(Code::FilterDamaged, "meta index", meta);
        let mut entries = self.entries(meta, &part, notes)?.unwrap_or_default();
        let mut handles = Vec::new();
        while let Some((name, value)) = entries.advance() {
            if name.starts_with(b"rocksdb.") {
                let what = "the format of RocksDB".to_owned();
                known::<()>(&*self.file.file, Err(Undecodable::Unknown(what)))?;
            }
            let end = handles.last().map_or(0, |last: &ForeignHandle| last.end());
            handles.extend(ForeignHandle::decode(value).filter(|it| it.offset >= end));
        }
        Ok(handles)
    }

    /// Checks the filters' checksums; no read here needs them.
    pub(super) fn check_filters(&self, notes: &mut ForeignNotes) -> Result<()> {
        let Some([meta, _]) = self.footer()? else { return Ok(()) };
        for handle in self.meta_blocks(meta, &mut ForeignNotes::default())? {
            self.sealed(handle, &self.part(Code::FilterDamaged, "filter", handle), notes)?;
        }
        Ok(())
    }

    /// The data blocks. Counts all other bytes, and the trailers.
    fn blocks(&self, notes: &mut ForeignNotes) -> Result<Vec<IndexedBlock>> {
        notes.overhead.add(ByteUse::Unknown, self.file.file.size()?.saturating_sub(self.size), 0);
        let Some([meta, index]) = self.footer()? else {
            let what = "it has no footer; its blocks are found by their checksums";
            notes.findings.push(self.finding(Code::FooterDamaged, what));
            return self.search(notes);
        };
        self.meta_blocks(meta, notes)?;
        let part = self.part(Code::IndexDamaged, "index", index);
        let Some(entries) = self.entries(index, &part, notes)? else { return self.search(notes) };
        let Some(blocks) = indexed(entries, meta.offset) else {
            notes.findings.push(part("it does not describe the table"));
            return self.search(notes);
        };
        let data: u64 = blocks.iter().map(|(handle, _)| handle.size).sum();
        let filters = index.offset - blocks.last().map_or(0, |(handle, _)| handle.end());
        notes.overhead.add(ByteUse::Index, index.size, 0);
        notes.overhead.add(ByteUse::Filter, filters, 0);
        notes.overhead.add(ByteUse::Trailers, self.size - data - filters - index.size, 0);
        Ok(blocks)
    }

    /// Finds the data blocks without an index.
    fn search(&self, notes: &mut ForeignNotes) -> Result<Vec<IndexedBlock>> {
        let bytes = read(&*self.file.file, 0, self.size.min(SEARCHED_MAX))?;
        let (mut blocks, mut at, mut done, mut guessed) = (Vec::<IndexedBlock>::new(), 0, 0, 0);
        let mut gap = |from: u64, to: u64| {
            let found = self.finding(Code::BlockDamaged, "no intact block is here");
            notes.findings.extend((from < to).then(|| found.at(from, to - from)));
        };
        while at < bytes.len() && guessed < GUESSED_MAX {
            let mut rest = &bytes[at..];
            if at as u64 != done {
                // A block follows the number of a compression and a checksum, and does not begin with zeros.
                let may_begin = at >= 5 && bytes[at - 5] <= 4 && !rest.starts_with(&[0, 0]);
                rest = &rest[..if may_begin { rest.len().min(GUESSED_SIZE_MAX) } else { 0 }];
            }
            let Some(size) = table::block_size(rest) else {
                (at, guessed) = (at + 1, guessed + rest.len());
                continue;
            };
            let handle = ForeignHandle { offset: at as u64, size: size as u64 };
            gap(done, handle.offset);
            let content = table::unpack(&rest[..size + TRAILER_SIZE as usize]);
            let first = blocks.first().map(|(first, _)| *first).filter(|it| it.offset == 0);
            if known(&*self.file.file, content)?.is_none_or(|it| is_data(it, handle, first)) {
                blocks.push((handle, None));
            }
            (at, done) = (handle.end() as usize, handle.end());
        }
        if self.size - done > FOOTER_SIZE {
            gap(done, self.size);
        }
        let data: u64 = blocks.iter().map(|(handle, _)| handle.size).sum();
        notes.overhead.add(ByteUse::Damaged, self.size - data, 0);
        Ok(blocks)
    }
}

/// The blocks of an index, if they follow one another from the start of the file to at most `end`.
fn indexed(mut entries: ForeignEntries, end: u64) -> Option<Vec<IndexedBlock>> {
    let (mut blocks, mut offset, mut key_bytes) = (Vec::new(), 0, 0);
    while !entries.is_done() {
        let (key, value) = entries.advance()?;
        let handle =
            ForeignHandle::decode(value).filter(|it| it.offset == offset && it.end() <= end)?;
        // Keys that share their bytes could otherwise take any amount of memory.
        key_bytes = Some(key_bytes + key.len()).filter(|it| *it <= SIZE_MAX / 2)?;
        blocks.push((handle, Some(stored(split_key(key)?.0))));
        offset = handle.end();
    }
    Some(blocks)
}

/// Whether a block that was found by its checksum holds versions, and is no filter or index. `first` is the file's first block.
fn is_data(content: Vec<u8>, handle: ForeignHandle, first: Option<ForeignHandle>) -> bool {
    let entries = || ForeignEntries::new(content.clone()).unwrap_or_default();
    let index = indexed(entries(), handle.offset).and_then(|it| Some(it.first()?.0));
    let is_index = index.is_some() && (first.is_none() || first == index);
    let mut entries = entries();
    while entries.advance().is_some_and(|(key, _)| version_of(key).is_some()) {
        if entries.is_done() {
            return !is_index;
        }
    }
    false
}

/// The user key and trailer of a value or tombstone.
fn version_of(key: &[u8]) -> Option<(&[u8], Trailer)> {
    split_key(key).filter(|(_, trailer)| trailer.0 as u8 <= 1)
}

/// A position in a table.
#[derive(Debug)]
pub(super) struct ForeignWalk {
    pub(super) table: ForeignTable,
    /// Entries that are out of the order of bytes are reported, and left out with the rest of their block.
    is_ordered: bool,
    blocks: Vec<IndexedBlock>,
    next_block: usize,
    pub(super) entries: ForeignEntries,
    /// The entries of this block so far, and their share of its bytes.
    count: u64,
    counted: u64,
    has_begun: bool,
    pub(super) key: Vec<u8>,
    pub(super) trailer: Trailer,
    /// The current entry's share of its block's bytes.
    pub(super) bytes: u64,
}

impl ForeignWalk {
    /// Before the first entry.
    pub(super) fn open(
        table: ForeignTable,
        is_ordered: bool,
        notes: &mut ForeignNotes,
    ) -> Result<ForeignWalk> {
        let blocks = table.blocks(notes)?;
        // A search in the wrong table might otherwise read no block, and notice nothing.
        if let (Some((_, Some(end))), Some((first, last))) = (blocks.last(), &table.keys)
            && end < last
        {
            let found = table
                .finding(Code::TableDisagrees, "it ends before the key that the manifest says");
            notes.findings.push(found.of_keys(first, last));
        }
        Ok(ForeignWalk {
            blocks,
            table,
            is_ordered,
            next_block: 0,
            entries: ForeignEntries::default(),
            count: 0,
            counted: 0,
            has_begun: false,
            key: Vec::new(),
            trailer: Trailer::FIRST,
            bytes: 0,
        })
    }

    /// Leaves out the blocks that the index puts before `from`, and after the first that reaches `to`.
    pub(super) fn narrow(&mut self, from: Option<&Vec<u8>>, to: Option<&Vec<u8>>) {
        let before =
            |key| self.blocks.iter().take_while(|(_, last)| last.as_ref() < Some(key)).count();
        if self.blocks.first().is_some_and(|(_, last)| last.is_some()) {
            let (first, last) = (from.map_or(0, before), to.map_or(self.blocks.len(), before));
            self.next_block = first;
            self.blocks.truncate(last + 1);
        }
    }

    /// The current entry's block, its position in the table, and the entry's position in it.
    pub(super) fn place(&self) -> (ForeignHandle, u64, u64) {
        (self.blocks[self.next_block - 1].0, self.next_block as u64 - 1, self.count - 1)
    }

    /// Moves to the next entry, and returns whether there is one.
    pub(super) fn advance(&mut self, notes: &mut ForeignNotes) -> Result<bool> {
        loop {
            if !self.entries.is_done() {
                let Err((code, what)) = self.step() else { return Ok(true) };
                notes.findings.push(self.block_finding(code, what));
                self.entries = ForeignEntries::default();
            } else if let Some((handle, _)) = self.blocks.get(self.next_block) {
                self.next_block += 1;
                let part = |what: &str| self.block_finding(Code::BlockDamaged, what);
                self.entries = self.table.entries(*handle, &part, notes)?.unwrap_or_default();
                (self.count, self.counted) = (0, 0);
            } else {
                return Ok(false);
            }
            if self.entries.is_done() {
                let left = self.blocks[self.next_block - 1].0.size - self.counted;
                notes.overhead.add(ByteUse::Damaged, left, 0);
            }
        }
    }

    fn step(&mut self) -> Result<(), (Code, &'static str)> {
        let (floor, ceiling) = index_keys(&self.blocks, self.next_block - 1);
        let version = self.entries.advance().and_then(|(key, _)| version_of(key));
        let (key, trailer) = version.ok_or((Code::BlockMalformed, "an entry is invalid"))?;
        let key = key.stored();
        if self.is_ordered {
            let is_outside = |first: Option<&[u8]>, last: Option<&[u8]>| {
                first.is_some_and(|it| *key < *it) || last.is_some_and(|it| *key > *it)
            };
            if is_outside(floor, ceiling) {
                return Err((Code::IndexDisagrees, "a key is not where the index says"));
            }
            if self.table.keys.as_ref().is_some_and(|it| is_outside(Some(&it.0), Some(&it.1))) {
                return Err((Code::TableDisagrees, "a key is not where the manifest says"));
            }
            if self.has_begun && key::compare((&self.key, self.trailer), (&key, trailer)).is_gt() {
                return Err((Code::KeysDescend, "keys are out of order"));
            }
        }
        (*key).clone_into(&mut self.key);
        let counted = self.entries.share_of(self.blocks[self.next_block - 1].0.size);
        (self.bytes, self.counted) = (counted - self.counted, counted);
        (self.trailer, self.count, self.has_begun) = (trailer, self.count + 1, true);
        Ok(())
    }

    /// A finding about the current block, with the keys that it may hold.
    fn block_finding(&self, code: Code, what: &str) -> Finding {
        let block = self.next_block - 1;
        let found =
            self.table.part(code, &format!("data block {block}"), self.blocks[block].0)(what);
        let (floor, ceiling) = index_keys(&self.blocks, block);
        match (floor.or(self.table.keys.as_ref().map(|it| &*it.0)), ceiling) {
            (Some(first), Some(last)) => found.of_keys(first, last),
            _ => found,
        }
    }
}

/// The index keys before and after a block.
fn index_keys(blocks: &[IndexedBlock], block: usize) -> (Option<&[u8]>, Option<&[u8]>) {
    let key = |block: usize| blocks[block].1.as_deref();
    (block.checked_sub(1).and_then(key), key(block))
}
