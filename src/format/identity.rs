//! Checks whether a file is the one that the manifest refers to. These pure functions are shared by
//! opening a store, `check`, `repair` and `find`.
//!
//! Each function returns a description of the mismatch, or `None` if the file matches.

use super::header::Header;
use super::table::{Footer, TableMeta};
use crate::types::{FileId, FileNumber, StoreId};

/// Checks that a WAL or manifest has at least its recorded size, `least`. It may be larger, because
/// these files grow.
pub(crate) fn too_short(size: u64, least: u64) -> Option<String> {
    (size < least).then(|| format!("the file has {size} bytes, expected at least {least}"))
}

/// Compares the header of a WAL or manifest with the expected store, id and number, where these are
/// known.
pub(crate) fn header_mismatch(
    header: &Header,
    store: Option<StoreId>,
    id: Option<FileId>,
    number: Option<FileNumber>,
) -> Option<String> {
    let what = if let Some(store) = store.filter(|store| *store != header.store) {
        format!("it belongs to store {}, but the manifest belongs to store {store}", header.store)
    } else if let Some(id) = id.filter(|id| *id != header.id) {
        format!("its id is {}, the manifest records {id}", header.id)
    } else if number.is_some_and(|number| number != header.number) {
        format!("it was created as file number {}", header.number)
    } else {
        return None;
    };
    Some(format!("a foreign or older file: {what}"))
}

/// Checks the size of an SSTable, which never changes.
pub(crate) fn size_mismatch(size: u64, meta: &TableMeta) -> Option<String> {
    (size != meta.size)
        .then(|| format!("the file has {size} bytes, the manifest records {}", meta.size))
}

/// Checks the file id of an SSTable. The store id is not compared, because a checkpoint links the
/// SSTable into another store.
pub(crate) fn table_id_mismatch(footer: &Footer, meta: &TableMeta) -> Option<String> {
    let id = footer.id;
    let expected = meta.id;
    (id != expected).then(|| format!("its file id is {id}, the manifest records {expected}"))
}
