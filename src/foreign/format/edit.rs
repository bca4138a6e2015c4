//! Decodes the version edits in a foreign manifest, and builds the state that results from applying
//! them.

mod tags;

use std::collections::BTreeMap;

use self::tags::*;
use super::content::ForeignDecodeError::{self, Malformed, Unknown};
use super::content::{NamedTable, family, number, sized, split_key};
use super::dialect::Dialect::{self, LevelDb, Pebble, RocksDb};
use super::pebble_blob::BlobCatalog;
use crate::format::coding::ByteReader;

/// If a RocksDB tag has this bit set, a reader that does not recognize the tag may skip it.
const SKIPPABLE_TAG: u64 = 1 << 13;
/// If the tag of a custom field has this bit set, a reader must not skip the field.
const NEEDED_FIELD: u64 = 1 << 6;

const VIRTUAL: &str = "Pebble virtual SSTables";

/// A number of values in a blob file, and their size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BlobAmount {
    /// The number of values.
    pub count: u64,
    /// Their size in bytes, including keys and headers.
    pub size: u64,
}

/// One record of a manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForeignEdit {
    /// The column family that the edit applies to.
    pub family: u32,
    /// The column family's name, if the edit creates the column family.
    pub family_added: Option<String>,
    /// Whether the edit drops the column family.
    pub is_family_dropped: bool,
    /// If the edit is part of an atomic group, the number of edits that follow in the group.
    pub group_rest: Option<u64>,
    /// The database id.
    pub id: Option<String>,
    /// The name of the column family's comparator; see [`ForeignFamily`].
    pub comparator: Option<String>,
    /// The number of the column family's first live WAL; see [`ForeignFamily`].
    pub wal: Option<u64>,
    /// The number of an earlier WAL that is still live; see [`ForeignState`].
    pub previous_wal: Option<u64>,
    /// The number of the oldest WAL that RocksDB still needs; see [`ForeignState`].
    pub wal_to_keep: Option<u64>,
    /// The first unused file number; see [`ForeignState`].
    pub next_file: Option<u64>,
    /// The last sequence number when the edit was written; see [`ForeignState`].
    pub last_seqno: Option<u64>,
    /// The level and file number of each removed SSTable.
    pub tables_removed: Vec<(u8, u64)>,
    /// The level, file number and metadata of each added SSTable.
    pub tables_added: Vec<((u8, u64), NamedTable)>,
    /// The added blob files, by file number.
    pub blobs_added: Vec<(u64, BlobAmount)>,
    /// The new garbage in blob files, by file number.
    pub garbage: Vec<(u64, BlobAmount)>,
    /// The number of each tracked WAL, and the offset up to which it is synced.
    pub wals_tracked: Vec<(u64, Option<u64>)>,
    /// WALs below this number are no longer tracked.
    pub wals_tracked_from: Option<u64>,
    /// The tags in the edit that have no field of their own here.
    pub other_tags: Vec<u64>,
}

impl ForeignEdit {
    /// Decodes the edit in a manifest record.
    ///
    /// # Errors
    /// If any part of the edit cannot be decoded.
    pub fn decode(dialect: Dialect, record: &[u8]) -> Result<ForeignEdit, ForeignDecodeError> {
        ForeignEdit::decode_with_blobs(dialect, record, &mut BlobCatalog::default())
    }

    /// Like [`ForeignEdit::decode`], and applies what the edit says about Pebble's blob files.
    fn decode_with_blobs(
        dialect: Dialect,
        record: &[u8],
        catalog: &mut BlobCatalog,
    ) -> Result<ForeignEdit, ForeignDecodeError> {
        let mut edit = ForeignEdit::default();
        let reader = &mut ByteReader::new(record);
        while !reader.is_empty() {
            edit.read(dialect, number(reader)?, reader, catalog)?;
        }
        Ok(edit)
    }

    fn read(
        &mut self,
        dialect: Dialect,
        tag: u64,
        reader: &mut ByteReader<'_>,
        catalog: &mut BlobCatalog,
    ) -> Result<(), ForeignDecodeError> {
        match (dialect, tag) {
            (_, COMPARATOR) => self.comparator = Some(name(reader)?),
            (_, LOG_NUMBER) => self.wal = Some(number(reader)?),
            (_, NEXT_FILE_NUMBER) => self.next_file = Some(number(reader)?),
            (_, LAST_SEQUENCE) => self.last_seqno = Some(number(reader)?),
            (_, COMPACT_POINTER) => {
                level(reader)?;
                sized(reader)?;
                self.other_tags.push(tag);
            }
            (_, DELETED_FILE) => self.tables_removed.push((level(reader)?, number(reader)?)),
            (_, NEW_FILE)
            | (
                RocksDb | Pebble,
                NEW_FILE_WITH_SEQNOS | NEW_FILE_WITH_PATH | NEW_FILE_WITH_FIELDS,
            )
            | (Pebble, NEW_FILE_WITH_RANGE_KEYS) => {
                self.table(dialect, tag, reader, catalog)?;
            }
            (_, PREVIOUS_LOG_NUMBER) => self.previous_wal = Some(number(reader)?),
            (LevelDb, _) => {
                return Err(Unknown(format!("a RocksDB or Pebble version edit (tag {tag})")));
            }
            (Pebble, EXCISED_RANGE) => {
                // An excised range: two keys and two numbers. The edit lists the affected SSTables
                // separately.
                sized(reader)?;
                sized(reader)?;
                number(reader)?;
                number(reader)?;
                self.other_tags.push(tag);
            }
            (Pebble, BACKING_TABLE_CREATED | BACKING_TABLE_REMOVED) => {
                return Err(Unknown(VIRTUAL.into()));
            }
            (Pebble, NEW_BLOB_FILE) => {
                catalog.read_added(reader)?;
                self.other_tags.push(tag);
            }
            (Pebble, DELETED_BLOB_FILE) => {
                catalog.read_removed(reader)?;
                self.other_tags.push(tag);
            }
            (Pebble, MARKED_FOR_COMPACTION) => {
                level(reader)?;
                number(reader)?;
                self.other_tags.push(tag);
            }
            (RocksDb, MIN_LOG_TO_KEEP) => self.wal_to_keep = Some(number(reader)?),
            (RocksDb, COLUMN_FAMILY) => self.family = family(reader)?,
            (RocksDb, COLUMN_FAMILY_ADDED) => self.family_added = Some(name(reader)?),
            (RocksDb, COLUMN_FAMILY_DROPPED) => self.is_family_dropped = true,
            (RocksDb, MAX_COLUMN_FAMILY) => {
                number(reader)?;
                self.other_tags.push(tag);
            }
            (RocksDb, IN_ATOMIC_GROUP) => self.group_rest = Some(number(reader)?),
            (RocksDb, BLOB_FILE_ADDED | OLD_BLOB_FILE_ADDED) => {
                self.blobs_added.push(blobs(reader, 2)?)
            }
            (RocksDb, BLOB_GARBAGE | OLD_BLOB_GARBAGE) => self.garbage.push(blobs(reader, 0)?),
            (RocksDb, DB_ID) => self.id = Some(name(reader)?),
            (RocksDb, WAL_ADDED) => self.wals_tracked.push(tracked_wal(reader)?),
            (RocksDb, WALS_DELETED) => self.wals_tracked_from = Some(number(reader)?),
            (RocksDb, SIZED_WAL_ADDED) => {
                self.wals_tracked.push(tracked_wal(&mut ByteReader::new(sized(reader)?))?);
            }
            (RocksDb, SIZED_WALS_DELETED) => {
                self.wals_tracked_from = Some(number(&mut ByteReader::new(sized(reader)?))?);
            }
            (RocksDb, _) if tag & SKIPPABLE_TAG != 0 => {
                sized(reader)?;
                self.other_tags.push(tag);
            }
            _ => return Err(Unknown(format!("an edit with tag {tag}"))),
        }
        Ok(())
    }

    fn table(
        &mut self,
        dialect: Dialect,
        tag: u64,
        reader: &mut ByteReader<'_>,
        catalog: &mut BlobCatalog,
    ) -> Result<(), ForeignDecodeError> {
        let table_level = level(reader)?;
        let file_number = number(reader)?;
        let path = if tag == NEW_FILE_WITH_PATH { number(reader)? } else { 0 };
        let size = number(reader)?;

        let has_range_keys = tag == NEW_FILE_WITH_RANGE_KEYS;
        let has_four_keys = has_range_keys && reader.u8().ok_or(Malformed)? & 1 == 1;
        let mut key = || split_key(sized(reader)?).ok_or(Malformed);
        let (first, _) = key()?;
        let (last, last_trailer) = key()?;
        if has_four_keys {
            key()?;
            key()?;
        }

        let seqnos = if tag == NEW_FILE { None } else { Some((number(reader)?, number(reader)?)) };
        let mut table = NamedTable {
            size,
            keys: (first.to_vec(), last.to_vec()),
            is_end_excluded: last_trailer.0 | 0xff == u64::MAX,
            seqnos,
            path,
            has_range_keys,
            ..NamedTable::default()
        };

        // The newer tags have custom fields, which end with field 1.
        while tag >= NEW_FILE_WITH_FIELDS
            && let field @ (0 | 2..) = number(reader)?
        {
            let mut content = || sized(reader).map(ByteReader::new);
            match (dialect, field) {
                (RocksDb, FIELD_MIN_LOG_TO_KEEP) => {
                    self.wal_to_keep = Some(content()?.u64().ok_or(Malformed)?)
                }
                (RocksDb, FIELD_OLDEST_BLOB_FILE) => {
                    table.oldest_blob = Some(number(&mut content()?)?).filter(|it| *it > 0)
                }
                (RocksDb, FIELD_HAS_TIMESTAMPS) => table.lacks_times = content()?.u8() == Some(0),
                (RocksDb, FIELD_PATH) => table.path = number(&mut content()?)?,
                (Pebble, _) if VIRTUAL_FIELDS.contains(&field) => {
                    return Err(Unknown(VIRTUAL.into()));
                }
                (Pebble, FIELD_BLOB_REFERENCES) => {
                    catalog.read_references(file_number, 1, reader)?
                }
                (Pebble, FIELD_BLOB_REFERENCES_2) => {
                    catalog.read_references(file_number, 2, reader)?
                }
                _ => skip(field, reader)?,
            }
        }
        self.tables_added.push(((table_level, file_number), table));
        Ok(())
    }
}

fn level(reader: &mut ByteReader<'_>) -> Result<u8, ForeignDecodeError> {
    Ok(number(reader).ok().filter(|level| *level < 100).ok_or(Malformed)? as u8)
}

/// Reads a name and escapes it if it is not safe to print.
fn name(reader: &mut ByteReader<'_>) -> Result<String, ForeignDecodeError> {
    Ok(printable_name(sized(reader)?))
}

/// Returns a name as it is if it is printable text, and with escapes otherwise.
pub(crate) fn printable_name(bytes: &[u8]) -> String {
    let text = str::from_utf8(bytes).ok().filter(|text| !text.contains(char::is_control));
    text.map_or_else(|| bytes.escape_ascii().to_string(), str::to_owned)
}

fn skip(field: u64, reader: &mut ByteReader<'_>) -> Result<(), ForeignDecodeError> {
    match field & NEEDED_FIELD {
        0 => sized(reader).map(drop),
        _ => Err(Unknown(format!("an edit with field {field}"))),
    }
}

/// Reads a blob file's number, value count and size. Then skips `skipped` length-prefixed checksum
/// strings and the custom fields.
fn blobs(
    reader: &mut ByteReader<'_>,
    skipped: usize,
) -> Result<(u64, BlobAmount), ForeignDecodeError> {
    let file_number = number(reader)?;
    let amount = BlobAmount { count: number(reader)?, size: number(reader)? };
    for _ in 0..skipped {
        sized(reader)?;
    }
    while let field @ 1.. = number(reader)? {
        skip(field, reader)?;
    }
    Ok((file_number, amount))
}

fn tracked_wal(reader: &mut ByteReader<'_>) -> Result<(u64, Option<u64>), ForeignDecodeError> {
    let wal = number(reader)?;
    let mut synced = None;
    loop {
        match number(reader)? {
            1 => return Ok((wal, synced)),
            2 => synced = Some(number(reader)?),
            field => return Err(Unknown(format!("a tracked WAL with field {field}"))),
        }
    }
}

/// A column family as recorded in a manifest. LevelDB and Pebble have only column family 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForeignFamily {
    /// The name. Column family 0 is called `default`.
    pub name: String,
    /// The name of the comparator.
    pub comparator: Option<String>,
    /// The number of the first WAL whose operations on this column family are live.
    pub wal: Option<u64>,
    /// The SSTables by level and file number.
    pub tables: BTreeMap<(u8, u64), NamedTable>,
    /// For each blob file, by number: the amount of all its values, and the amount that is garbage.
    blobs: BTreeMap<u64, (BlobAmount, BlobAmount)>,
}

impl ForeignFamily {
    /// Returns the file number, total content and garbage of each live blob file. Blob files older
    /// than the oldest one that an SSTable refers to are not live, because RocksDB removes them.
    pub fn blobs(&self) -> impl Iterator<Item = (u64, BlobAmount, BlobAmount)> {
        let oldest = self.tables.values().filter_map(|table| table.oldest_blob).min();
        let live_blobs = oldest.into_iter().flat_map(|oldest| self.blobs.range(oldest..));
        live_blobs.map(|(number, (all, garbage))| (*number, *all, *garbage))
    }

    fn add(&mut self, edit: ForeignEdit) {
        self.comparator = edit.comparator.or(self.comparator.take());
        self.wal = self.wal.max(edit.wal);
        // An edit may add and remove the same table: removals come first.
        for place in &edit.tables_removed {
            self.tables.remove(place);
        }
        self.tables.extend(edit.tables_added);

        for (number, amount) in edit.blobs_added {
            self.blobs.insert(number, (amount, BlobAmount::default()));
        }
        for (number, more) in edit.garbage {
            let Some((all, garbage)) = self.blobs.get_mut(&number) else { continue };
            garbage.count = garbage.count.saturating_add(more.count);
            garbage.size = garbage.size.saturating_add(more.size);
            if garbage.count >= all.count {
                self.blobs.remove(&number);
            }
        }
    }
}

/// The state that results from applying a manifest's edits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignState {
    /// The column families by number, excluding dropped ones. Column family 0 always exists.
    pub families: BTreeMap<u32, ForeignFamily>,
    /// The number of one earlier WAL that is still live, or 0 for none.
    pub previous_wal: u64,
    /// RocksDB needs no WAL below this number, not even for a prepared transaction.
    pub wal_to_keep: Option<u64>,
    /// The first file number that was not used.
    pub next_file: Option<u64>,
    /// The last sequence number when the last edit was written.
    pub last_seqno: Option<u64>,
    /// The WALs that RocksDB tracks, and the offset up to which each is synced.
    pub tracked_wals: BTreeMap<u64, Option<u64>>,
    tracked_from: u64,
    pub(crate) pebble_blobs: BlobCatalog,
    /// The edits of an atomic group that is not yet complete.
    group: Vec<ForeignEdit>,
}

impl Default for ForeignState {
    fn default() -> ForeignState {
        let family = ForeignFamily { name: "default".into(), ..ForeignFamily::default() };
        ForeignState {
            families: [(0, family)].into(),
            previous_wal: 0,
            wal_to_keep: None,
            next_file: None,
            last_seqno: None,
            tracked_wals: BTreeMap::new(),
            tracked_from: 0,
            pebble_blobs: BlobCatalog::default(),
            group: Vec::new(),
        }
    }
}

impl ForeignState {
    /// Applies an edit. An edit in an atomic group is buffered until the group is complete.
    ///
    /// # Errors
    /// If the edit interrupts an atomic group, or if the edit or its group is inconsistent with the
    /// existing column families. The state is unreliable after an error.
    pub fn apply(&mut self, edit: ForeignEdit) -> Result<(), ForeignDecodeError> {
        let expected = self.group.last().and_then(|last| last.group_rest?.checked_sub(1));
        let fits = expected.is_none() || expected == edit.group_rest;
        if !fits {
            self.group.clear();
        }
        let is_last = edit.group_rest.is_none_or(|rest| rest == 0);
        self.group.push(edit);
        if is_last {
            for edit in std::mem::take(&mut self.group) {
                self.add(edit)?;
            }
        }
        if fits { Ok(()) } else { Err(Malformed) }
    }

    /// Decodes and applies the edit in a manifest record.
    pub(crate) fn apply_record(
        &mut self,
        dialect: Dialect,
        record: &[u8],
    ) -> Result<(), ForeignDecodeError> {
        let edit = ForeignEdit::decode_with_blobs(dialect, record, &mut self.pebble_blobs)?;
        self.pebble_blobs.forget_removed_tables(&edit);
        self.apply(edit)
    }

    /// The numbers of all live blob files.
    pub(crate) fn live_blobs(&self) -> impl Iterator<Item = u64> {
        let of_families =
            self.families.values().flat_map(|family| family.blobs().map(|(number, ..)| number));
        of_families.chain(self.pebble_blobs.live_files())
    }

    /// The number of edits that are not applied because their atomic group is incomplete.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.group.len()
    }

    /// Whether the state has every field that the engine needs to open the store.
    #[must_use]
    pub fn is_complete(&self, dialect: Dialect) -> bool {
        // Pebble omits a WAL number of 0.
        let has_wal = dialect == Pebble || self.families.values().any(|it| it.wal.is_some());
        has_wal && self.next_file.is_some() && self.last_seqno.is_some()
    }

    fn add(&mut self, mut edit: ForeignEdit) -> Result<(), ForeignDecodeError> {
        self.previous_wal = edit.previous_wal.unwrap_or(self.previous_wal);
        self.wal_to_keep = self.wal_to_keep.max(edit.wal_to_keep);
        self.next_file = edit.next_file.or(self.next_file);
        self.last_seqno = self.last_seqno.max(edit.last_seqno);

        for (wal, synced) in edit.wals_tracked.iter().filter(|(wal, _)| *wal >= self.tracked_from) {
            let known = self.tracked_wals.entry(*wal).or_default();
            *known = (*known).max(*synced);
        }
        if let Some(from) = edit.wals_tracked_from.filter(|from| *from > self.tracked_from) {
            self.tracked_wals = self.tracked_wals.split_off(&from);
            self.tracked_from = from;
        }

        let number = edit.family;
        let is_known = self.families.contains_key(&number);
        match (edit.family_added.take(), edit.is_family_dropped) {
            (None, false) => {}
            (Some(name), false) if !is_known => {
                self.families.insert(number, ForeignFamily { name, ..ForeignFamily::default() });
            }
            (None, true) if number > 0 => {
                self.families.remove(&number).ok_or(Malformed)?;
                return Ok(());
            }
            _ => return Err(Malformed),
        }
        self.families.get_mut(&number).ok_or(Malformed)?.add(edit);
        Ok(())
    }
}
