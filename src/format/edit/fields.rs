//! Encodes and decodes the tagged fields of an edit.

use super::tags::{
    CAUSE, COUNTERS, JOB, LAST_SEQNO, LINEAGE, NEXT_FILE, REASON, STORE, TABLE_ADDED,
    TABLE_REMOVED, TIME, TIMELINE, WAL_ADDED, WAL_DROPPED, WAL_ENDED, WAL_GROWN, WAL_SYNCED,
    WALS_DROPPED_UPTO,
};
use super::{Cause, Counters, Edit, Lineage, LogMeta, Reason, StoreInfo};
use crate::format::coding::{ByteReader, put_filled, put_numbers, put_varint};
use crate::format::table::TableMeta;
use crate::format::timeline::Timeline;
use crate::types::{FileId, FileNumber, Level, SeqNo, StoreId};

/// The fields that every edit has.
pub(super) const REQUIRED: [u8; 3] = [TIME, REASON, JOB];

/// Whether an edit may have several fields with this tag.
pub(super) fn may_repeat(tag: u8) -> bool {
    matches!(tag, WAL_ADDED | WAL_GROWN | WAL_ENDED | WAL_DROPPED | TABLE_ADDED | TABLE_REMOVED)
}

/// Encodes the fields in tag order. Repeated fields keep the order of their list.
pub(super) fn encode(edit: &Edit) -> Vec<u8> {
    let mut fields = Vec::new();
    let out = &mut fields;
    put_numbers(out, TIME, &[edit.time_ms]);
    put_filled(out, REASON, |out| out.push(edit.reason as u8));
    put_numbers(out, JOB, &[edit.job]);

    if let Some(store) = &edit.store {
        put_filled(out, STORE, |out| {
            out.extend_from_slice(&store.id.0.to_le_bytes());
            out.extend_from_slice(&store.format_version.to_le_bytes());
            out.extend_from_slice(store.comparator.as_bytes());
        });
    }
    if let Some(number) = edit.next_file {
        put_numbers(out, NEXT_FILE, &[number.0]);
    }
    if let Some(seqno) = edit.last_seqno {
        put_numbers(out, LAST_SEQNO, &[seqno.0]);
    }

    encode_wals(out, edit);
    for (level, table) in &edit.tables_added {
        put_filled(out, TABLE_ADDED, |out| {
            out.push(level.0);
            table.encode(out);
        });
    }
    for (level, number) in &edit.tables_removed {
        put_filled(out, TABLE_REMOVED, |out| {
            out.push(level.0);
            put_varint(out, number.0);
        });
    }

    if let Some(Lineage { previous, edits, rollovers }) = edit.lineage {
        put_numbers(out, LINEAGE, &[previous.0, edits, rollovers]);
    }
    if let Some(counters) = &edit.counters {
        put_numbers(out, COUNTERS, &counters_as_array(counters));
    }
    if !edit.timeline.stretches().is_empty() {
        put_filled(out, TIMELINE, |out| edit.timeline.encode(out));
    }
    if let Some(cause) = edit.cause {
        put_filled(out, CAUSE, |out| out.extend(cause.encode()));
    }
    fields
}

fn encode_wals(out: &mut Vec<u8>, edit: &Edit) {
    for wal in &edit.logs_added {
        put_filled(out, WAL_ADDED, |out| {
            put_varint(out, wal.number.0);
            out.extend_from_slice(&wal.id.0.to_le_bytes());
            put_varint(out, wal.size);
        });
    }
    for (number, size) in &edit.wals_grown {
        put_numbers(out, WAL_GROWN, &[number.0, *size]);
    }
    for (number, end) in &edit.wals_ended {
        put_numbers(out, WAL_ENDED, &[number.0, *end]);
    }
    for number in &edit.logs_dropped {
        put_numbers(out, WAL_DROPPED, &[number.0]);
    }
    if let Some(number) = edit.wals_dropped_upto {
        put_numbers(out, WALS_DROPPED_UPTO, &[number.0]);
    }
    if let Some((number, upto)) = edit.wal_synced {
        put_numbers(out, WAL_SYNCED, &[number.0, upto]);
    }
}

/// Decodes one field into the edit. Trailing bytes in the field are an error.
pub(super) fn decode(edit: &mut Edit, tag: u8, bytes: &[u8]) -> Result<(), String> {
    let mut cursor = ByteReader::new(bytes);
    let known = match tag {
        STORE => return decode_store(edit, bytes),
        TABLE_ADDED => return decode_table(edit, bytes),
        REASON => return decode_reason(edit, bytes),
        TIME..=COUNTERS => decode_numbers(edit, tag, &mut cursor),
        _ => return Err(format!("unknown field {tag}")),
    };
    match known {
        Some(()) if cursor.is_empty() => Ok(()),
        _ => Err(format!("field {tag} is malformed")),
    }
}

/// Decodes a hint: an optional field that does not affect the store's state. A malformed hint is
/// ignored.
pub(super) fn decode_hint(edit: &mut Edit, tag: u8, bytes: &[u8]) {
    match tag {
        TIMELINE => edit.timeline = Timeline::decode(bytes).unwrap_or_default(),
        CAUSE => edit.cause = Cause::decode(bytes),
        _ => {}
    }
}

fn decode_numbers(edit: &mut Edit, tag: u8, cursor: &mut ByteReader<'_>) -> Option<()> {
    match tag {
        TIME => edit.time_ms = cursor.varint()?,
        JOB => edit.job = cursor.varint()?,
        NEXT_FILE => edit.next_file = Some(number(cursor)?),
        LAST_SEQNO => edit.last_seqno = Some(seqno(cursor)?),
        WAL_ADDED => {
            edit.logs_added.push(LogMeta {
                number: number(cursor)?,
                id: FileId(cursor.u64()?),
                size: cursor.varint()?,
            });
        }
        WAL_GROWN => edit.wals_grown.push((number(cursor)?, cursor.varint()?)),
        WAL_ENDED => edit.wals_ended.push((number(cursor)?, cursor.varint()?)),
        WAL_DROPPED => edit.logs_dropped.push(number(cursor)?),
        WALS_DROPPED_UPTO => edit.wals_dropped_upto = Some(number(cursor)?),
        WAL_SYNCED => edit.wal_synced = Some((number(cursor)?, cursor.varint()?)),
        TABLE_REMOVED => edit.tables_removed.push((level(cursor)?, number(cursor)?)),
        LINEAGE => {
            edit.lineage = Some(Lineage {
                previous: number(cursor)?,
                edits: cursor.varint()?,
                rollovers: cursor.varint()?,
            });
        }
        _ => edit.counters = Some(read_counters(cursor)?),
    }
    Some(())
}

fn decode_store(edit: &mut Edit, bytes: &[u8]) -> Result<(), String> {
    let mut cursor = ByteReader::new(bytes);
    let (Some(id), Some(format_version)) = (cursor.u64(), cursor.u16()) else {
        return Err(format!("field {STORE} is malformed"));
    };
    let comparator = String::from_utf8(bytes[cursor.position()..].to_vec())
        .map_err(|_| "the comparator's name is not UTF-8".to_owned())?;
    edit.store = Some(StoreInfo { id: StoreId(id), comparator, format_version });
    Ok(())
}

fn decode_table(edit: &mut Edit, bytes: &[u8]) -> Result<(), String> {
    let mut cursor = ByteReader::new(bytes);
    let level = level(&mut cursor).ok_or_else(|| format!("field {TABLE_ADDED} is malformed"))?;
    edit.tables_added.push((level, TableMeta::decode(&bytes[cursor.position()..])?));
    Ok(())
}

fn decode_reason(edit: &mut Edit, bytes: &[u8]) -> Result<(), String> {
    let &[byte] = bytes else { return Err(format!("field {REASON} is malformed")) };
    edit.reason = Reason::from_repr(byte).ok_or_else(|| format!("unknown reason {byte}"))?;
    Ok(())
}

fn number(cursor: &mut ByteReader<'_>) -> Option<FileNumber> {
    cursor.varint().map(FileNumber)
}

fn seqno(cursor: &mut ByteReader<'_>) -> Option<SeqNo> {
    cursor.varint().map(SeqNo).filter(|&seqno| seqno <= SeqNo::MAX)
}

fn level(cursor: &mut ByteReader<'_>) -> Option<Level> {
    cursor.u8().map(Level).filter(|&level| level <= Level::MAX)
}

fn counters_as_array(counters: &Counters) -> [u64; 6] {
    [
        counters.flushes,
        counters.compactions,
        counters.flushed_bytes,
        counters.compacted_bytes_in,
        counters.compacted_bytes_out,
        counters.user_bytes,
    ]
}

fn read_counters(cursor: &mut ByteReader<'_>) -> Option<Counters> {
    Some(Counters {
        flushes: cursor.varint()?,
        compactions: cursor.varint()?,
        flushed_bytes: cursor.varint()?,
        compacted_bytes_in: cursor.varint()?,
        compacted_bytes_out: cursor.varint()?,
        user_bytes: cursor.varint()?,
    })
}
