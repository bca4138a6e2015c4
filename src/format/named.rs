//! Whether a file is the one that the manifest names. Pure; opening, `check`, `repair` and `find` all go by it.
//!
//! Each function returns what is wrong, if anything is.

use super::header::Header;
use super::table::{Footer, TableMeta};
use crate::types::{FileId, FileNumber, StoreId};

/// A log or manifest may have grown, but never has less than it is known to have had.
pub(crate) fn too_short(size: u64, least: u64) -> Option<String> {
    (size < least).then(|| format!("it has {size} bytes, expected at least {least}"))
}

/// Compares the header of a log or manifest with as much as is known of the file.
pub(crate) fn other_file(
    header: &Header,
    store: Option<StoreId>,
    id: Option<FileId>,
    number: Option<FileNumber>,
) -> Option<String> {
    let what = if let Some(store) = store.filter(|store| *store != header.store) {
        format!("it is of store {}, the manifest is of {store}", header.store)
    } else if let Some(id) = id.filter(|id| *id != header.id) {
        format!("its id is {}, the manifest says {id}", header.id)
    } else if number.is_some_and(|number| number != header.number) {
        format!("it was made as number {}", header.number)
    } else {
        return None;
    };
    Some(format!("a foreign or older file: {what}"))
}

/// A table never changes its size.
pub(crate) fn other_size(size: u64, meta: &TableMeta) -> Option<String> {
    (size != meta.size).then(|| format!("it has {size} bytes, the manifest says {}", meta.size))
}

/// A table is known by its id alone: a checkpoint links it into another store.
pub(crate) fn other_table(footer: &Footer, meta: &TableMeta) -> Option<String> {
    let (id, said) = (footer.id, meta.id);
    (id != said).then(|| format!("its file id is {id}, the manifest says {said}"))
}
