//! Prints what a compaction has dropped, and what it had to keep.

use serde::Serialize;

use crate::cli::{CliResult, Output, fields, plural};
use crate::{DroppedEntries, KeptEntries};

pub(super) fn print_dropped(
    dropped: &DroppedEntries,
    expired_to_tombstones: u64,
    out: &mut Output,
) -> CliResult<()> {
    if expired_to_tombstones > 0 {
        let values = plural(expired_to_tombstones, "value");
        let tombstones = if expired_to_tombstones == 1 { "a tombstone" } else { "tombstones" };
        out.line(format_args!("expired: {values} became {tombstones}"))?;
    }

    let counts = [
        (dropped.overwritten, "overwritten value"),
        (dropped.deleted, "deleted value"),
        (dropped.expired, "expired value"),
        (dropped.evicted, "evicted value"),
        (dropped.tombstones, "tombstone"),
    ];
    let counts = counts.into_iter().filter(|(count, _)| *count > 0);
    let parts: Vec<_> = counts.map(|(count, noun)| plural(count, noun)).collect();
    if parts.is_empty() {
        return out.line("dropped: nothing");
    }
    out.sentence("", &format!("dropped: {}", parts.join(", ")))
}

pub(super) fn print_kept(kept: &KeptEntries, out: &mut Output) -> CliResult<()> {
    let counts = [
        (kept.for_older_versions, "tombstone", "because an older version may lie below"),
        (kept.for_snapshots, "entry", "for a snapshot or a running read"),
        (kept.for_undo, "entry", "for the undo of a recent range delete"),
        (kept.for_other_tables, "range tombstone", "because the range reaches other SSTables"),
    ];
    for (count, noun, reason) in counts {
        if count > 0 {
            out.line(format_args!("kept: {}, {reason}", plural(count, noun)))?;
        }
    }
    Ok(())
}

pub(super) fn dropped_fields(
    dropped: &DroppedEntries,
    expired_to_tombstones: u64,
) -> impl Serialize + use<> {
    fields!(
        dropped_shadowed: dropped.values(),
        dropped_tombstones: dropped.tombstones,
        dropped_overwritten: dropped.overwritten,
        dropped_deleted: dropped.deleted,
        dropped_expired: dropped.expired,
        dropped_evicted: dropped.evicted,
        expired_to_tombstones,
    )
}

pub(super) fn kept_fields(kept: &KeptEntries) -> impl Serialize + use<> {
    fields!(
        kept_for_older_versions: kept.for_older_versions,
        kept_for_snapshots: kept.for_snapshots,
        kept_for_undo: kept.for_undo,
        kept_for_other_tables: kept.for_other_tables,
    )
}
