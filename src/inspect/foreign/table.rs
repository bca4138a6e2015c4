//! The entries of a table, past damage. A block that one flipped bit explains is read with that bit restored; without footer or
//! index, blocks are found by their checksums.

mod blocks;
mod head;
mod index;
mod search;
mod walk;

use super::{ForeignNotes, finding, read};
use crate::error::Result;
use crate::format::foreign::content::NamedTable;
use crate::format::foreign::dialect::{Dialect, ForeignKind};
use crate::format::foreign::table::{self, ForeignHandle};
use crate::format::keyspace::Keyspace;
use crate::format::table::TableMeta;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::view::StoreTable;
use crate::types::SeqNo;

pub use head::ForeignHead;
pub(super) use walk::ForeignWalk;

/// A table of a foreign store. What the store knows of it is set in its fields; [`ForeignTable::head`] reads what it says itself.
#[derive(Clone, Debug)]
pub(super) struct ForeignTable {
    pub(super) file: StoreTable,
    /// Where it ends: bytes may have been appended to the file.
    pub(super) size: u64,
    /// Its first and last key, if it is known to be ordered by bytes.
    pub(super) keys: Option<(Vec<u8>, Vec<u8>)>,
    /// The engine of its store. It decides where the table's own bytes do not.
    pub(super) dialect: Option<Dialect>,
    /// All keys are handed on as keys of this keyspace.
    pub(super) keyspace: Keyspace,
    /// Its smallest and largest sequence number by the manifest: an ingested table gets its number from them.
    pub(super) seqnos: Option<(u64, u64)>,
}

impl ForeignTable {
    pub(super) fn new(file: StoreTable) -> Result<ForeignTable> {
        let (size, keyspace) = (file.file.size()?, Keyspace::DEFAULT);
        Ok(ForeignTable { file, size, keys: None, dialect: None, keyspace, seqnos: None })
    }

    /// Takes over what the manifest says, unless the size shows that it is about another file.
    pub(super) fn describe(
        &mut self,
        named: &NamedTable,
        is_bytewise: bool,
    ) -> Result<Option<Finding>> {
        let stored = |key: &[u8]| self.keyspace.key(key).into_stored();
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

    /// Reads all entries and range deletions, and sums them up. The smallest and largest key are so by their bytes.
    pub(super) fn survey(&self, is_ordered: bool, notes: &mut ForeignNotes) -> Result<TableMeta> {
        let mut meta =
            TableMeta { number: self.file.number, size: self.size, ..TableMeta::default() };
        let mut add = |keys: [&[u8]; 2], seqno: SeqNo, is_tombstone: bool, size: usize| {
            let is_first = meta.entries == 0;
            if is_first || *keys[0] < *meta.smallest.user {
                keys[0].clone_into(&mut meta.smallest.user);
            }
            if *keys[1] > *meta.largest.user {
                keys[1].clone_into(&mut meta.largest.user);
            }
            meta.min_seqno = if is_first { seqno } else { meta.min_seqno.min(seqno) };
            meta.max_seqno = meta.max_seqno.max(seqno);
            meta.entries += 1;
            meta.tombstones += u64::from(is_tombstone);
            meta.raw_bytes += size as u64;
        };
        let mut walk = ForeignWalk::open(self.clone(), is_ordered, notes)?;
        while walk.advance(notes)? {
            let (key, is_tombstone) = (&*walk.key, walk.kind == ForeignKind::Deletion);
            add([key, key], walk.trailer.seqno(), is_tombstone, key.len() + walk.value().len());
        }
        for range in self.range_deletions(&walk.head, notes)? {
            let keys = [(&*range.from).min(&*range.to), (&*range.from).max(&*range.to)];
            add(keys, range.trailer.seqno(), true, range.from.len() + range.to.len());
        }
        Ok(meta)
    }

    pub(super) fn finding(&self, code: Code, what: impl Into<String>) -> Finding {
        finding(code, self.file.path(), what).in_level(self.file.level)
    }

    /// Makes the findings about one block.
    fn part(&self, code: Code, name: &str, handle: ForeignHandle) -> impl Fn(&str) -> Finding {
        move |what| self.finding(code, format!("{name}: {what}")).at(handle.offset, handle.size)
    }
}
