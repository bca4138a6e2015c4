//! Formats the place of a version in its store's files.

use crate::inspect::versions::VersionPlace;

/// Formats the file of a version, and the version's exact position in that file.
pub(crate) fn long_place(place: &VersionPlace<'_>) -> String {
    let VersionPlace { offset, position, table, .. } = place;
    let path = place.path.display();
    match table {
        None => format!("{path} record at {offset:#x} operation {position}"),
        Some((table, block)) => {
            let level = table.level.map_or(String::new(), |level| format!(" {level}"));
            format!("{path}{level} block {block} at {offset:#x} entry {position}")
        }
    }
}

/// Formats the level, the file, and the offset of the block or record: `L6 000007.sst@0x1271`.
pub(crate) fn short_place(place: &VersionPlace<'_>) -> String {
    let level = place.level().map_or(String::new(), |level| format!("{level} "));
    let name = place.path.file_name().unwrap_or_default().to_string_lossy();
    format!("{level}{name}@{:#x}", place.offset)
}
