//! The files in a foreign directory: parses their names, and detects the engine that wrote them.

use std::path::Path;
use std::sync::Arc;

use super::backup::Backup;
use super::{ForeignNotes, discover, is_table, read};
use crate::error::Error;
use crate::foreign::format::dialect::Dialect;
use crate::foreign::format::record::{self, RecordPiece};
use crate::foreign::format::table::{FOOTER_SIZE_MAX, ForeignFooter};
use crate::format::{filename, signatures};
use crate::inspect::{FileType, identify};
use crate::record::identify::is_go_store;
use crate::vfs::{self, Access, File, Vfs};

/// The kind of a file, according to its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ForeignName<'a> {
    Table(u64),
    Wal(u64),
    /// The continuation of a Pebble WAL after a failover: the WAL's number and the segment's index.
    Segment(u64, u64),
    Blobs(u64),
    Manifest,
    Options,
    /// Pebble's replacement for CURRENT. The marker with the highest number names the manifest.
    Marker(u64, &'a str),
    /// A UUID, as in Flink's checkpoints. The kind of file can only be determined from its content.
    Random,
    Other,
}

impl ForeignName<'_> {
    pub(super) fn of(name: &str) -> ForeignName<'_> {
        let number = |digits: &str| {
            let is_number = digits.len() >= 6 && digits.bytes().all(|it| it.is_ascii_digit());
            if is_number { digits.parse::<u64>().ok() } else { None }
        };
        let found = match (name.split_once('.'), name.split_once('-')) {
            (Some((digits, "ldb" | "sst")), _) => number(digits).map(ForeignName::Table),
            (Some((stem, "log")), _) => match stem.split_once('-') {
                Some((digits, index)) => match (number(digits), index.parse()) {
                    (Some(number), Ok(index)) => Some(ForeignName::Segment(number, index)),
                    _ => None,
                },
                None => number(stem).map(ForeignName::Wal),
            },
            (Some((digits, "blob")), _) => number(digits).map(ForeignName::Blobs),
            (Some(("marker", rest)), _) => (rest.strip_prefix("manifest."))
                .and_then(|rest| rest.split_once('.'))
                .and_then(|(digits, name)| Some(ForeignName::Marker(number(digits)?, name))),
            (_, Some(("MANIFEST", digits))) => number(digits).map(|_| ForeignName::Manifest),
            (_, Some(("OPTIONS", digits))) => number(digits).map(|_| ForeignName::Options),
            _ => name.split('-').map(str::len).eq([8, 4, 4, 4, 12]).then_some(ForeignName::Random),
        };
        found.unwrap_or(ForeignName::Other)
    }
}

/// Returns the engine that wrote the files in a directory, or `None` if any of the files is
/// BeachDB's.
#[must_use]
pub fn dialect_of(vfs: &dyn Vfs, dir: &Path) -> Option<Dialect> {
    let open = |name: &str| vfs.open(&dir.join(name), Access::Read).ok();
    let head = |name: &str, size| open(name).and_then(|it| vfs::read_all(&*it, size).ok());
    let current = head(filename::CURRENT, signatures::HEAD_SIZE).unwrap_or_default();
    if filename::decode_current(&current).is_ok() {
        return None;
    }

    let names = vfs.list(dir).ok().filter(|names| !is_go_store(vfs, dir, names))?;
    let is_ours = |name: &String| {
        let is_ours = |it: Arc<dyn File>| identify(&*it).is_ok_and(|it| it != FileType::Unknown);
        filename::parse(name).number().is_some() && open(name).is_some_and(is_ours)
    };
    if Backup::newest_in(vfs, dir).is_some() && !names.iter().any(is_ours) {
        return Some(Dialect::RocksDb);
    }

    let is_foreign = |name: &String| match ForeignName::of(name) {
        ForeignName::Table(_) | ForeignName::Random => open(name).is_some_and(|it| is_table(&*it)),
        ForeignName::Wal(_) | ForeignName::Segment(..) | ForeignName::Manifest => {
            head(name, record::BLOCK_SIZE as u64)
                .is_some_and(|head| matches!(record::piece(&head), RecordPiece::Intact { .. }))
        }
        name => matches!(name, ForeignName::Marker(..)),
    };
    let is_plain = signatures::is_plain_current(&current);
    let by_name = |name: &String| match ForeignName::of(name) {
        ForeignName::Marker(..) => Some(Dialect::Pebble),
        ForeignName::Options if head(name, 64)?.starts_with(b"[Version]") => Some(Dialect::Pebble),
        ForeignName::Options => Some(Dialect::RocksDb),
        _ => None,
    };
    let named = names.iter().rev().find_map(by_name);

    // A foreign CURRENT and an engine-specific file name are enough, which avoids opening thousands
    // of SSTables.
    if is_plain && named.is_some() {
        return named;
    }
    let has_foreign_file = is_plain || names.iter().any(is_foreign);
    if !has_foreign_file || names.iter().any(is_ours) {
        return None;
    }

    // The store is foreign. Its file names, its SSTables or its manifest identify the engine.
    if named.is_some() {
        return named;
    }
    if names.iter().any(|name| name == "IDENTITY") {
        return Some(Dialect::RocksDb);
    }
    let by_table = |name: &String| match ForeignName::of(name) {
        ForeignName::Table(_) | ForeignName::Random => {
            let file = open(name)?;
            let size = file.size().ok()?;
            let end = read(&*file, size.saturating_sub(FOOTER_SIZE_MAX), FOOTER_SIZE_MAX).ok()?;
            let detected = ForeignFooter::decode(&end, size).ok()?.format.dialect;
            (detected != Dialect::LevelDb).then_some(detected)
        }
        _ => None,
    };
    if let Some(dialect) = names.iter().rev().find_map(by_table) {
        return Some(dialect);
    }
    match discover::manifest(vfs, dir, &names, Dialect::LevelDb, &mut ForeignNotes::default()) {
        Err(Error::Unsupported { .. }) => Some(Dialect::RocksDb),
        _ => Some(Dialect::LevelDb),
    }
}
