//! The tags of an edit's fields. They are stored on disk, and must never be reused.

use super::{Cause, Reason};
use crate::format::table::DESCRIPTION_FIELDS;
use crate::format::tagged::Content::{One, Parts};
use crate::format::tagged::Encoding::{
    Code, Fixed, Id, IdBits, Number, Offset, Text, Time, TimeDifference,
};
use crate::format::tagged::Part::{self, Fields, List, Value};
use crate::format::tagged::tagged_fields;

const FILE_NUMBER: Part = Value("file number", Number);
const LEVEL: Part = Value("level", Fixed(1));

tagged_fields! {
    /// The fields of an edit.
    const EDIT_FIELDS;

    TIME = 1, "time", One(Time);
    REASON = 2, "reason", One(Code(reason));
    JOB = 3, "job", One(Number);
    STORE = 4, "store", Parts(&[
        Value("id", Id),
        Value("format version", Fixed(2)),
        Value("key order", Text),
    ]);
    NEXT_FILE = 5, "next file", One(Number);
    LAST_SEQNO = 6, "last sequence number", One(Number);
    WAL_ADDED = 7, "added WAL", Parts(&[FILE_NUMBER, Value("file id", Id), Value("size", Number)]);
    WAL_GROWN = 8, "grown WAL", Parts(&[FILE_NUMBER, Value("size", Number)]);
    WAL_ENDED = 9, "ended WAL", Parts(&[FILE_NUMBER, Value("end", Offset)]);
    WAL_DROPPED = 10, "dropped WAL", One(Number);
    WALS_DROPPED_UPTO = 11, "WALs dropped up to", One(Number);
    WAL_SYNCED = 12, "synced WAL", Parts(&[FILE_NUMBER, Value("fsynced end", Offset)]);
    TABLE_ADDED = 13, "added SSTable", Parts(&[LEVEL, Fields(DESCRIPTION_FIELDS)]);
    TABLE_REMOVED = 14, "removed SSTable", Parts(&[LEVEL, FILE_NUMBER]);
    LINEAGE = 15, "lineage", Parts(&[
        Value("previous manifest", Number),
        Value("earlier edits", Number),
        Value("earlier manifests", Number),
    ]);
    COUNTERS = 16, "counters", Parts(&[
        Value("flushes", Number),
        Value("compactions", Number),
        Value("flushed bytes", Number),
        Value("compaction input bytes", Number),
        Value("compaction output bytes", Number),
        Value("user bytes", Number),
    ]);

    // A reader may skip the fields from here on.
    TIMELINE = 128, "write times", Parts(&[List("timed run", &[
        ("seqno distance", Number),
        ("seqno span", Number),
        ("time distance", TimeDifference),
        ("time span", TimeDifference),
    ])]);
    DROPPED_WALS = 129, "past WALs", Parts(&[List("past WAL", &[
        ("file number", Number),
        ("file id", Id),
        ("end", Offset),
        ("last flushed sequence number", Number),
    ])]);
    PAST_TREES = 130, "past trees", Parts(&[List("past tree", &[
        ("edit", Number),
        ("time", Time),
        ("XOR of the file ids", IdBits),
        ("last sequence number", Number),
    ])]);
    LAST_INGEST = 131, "last ingest", Parts(&[
        Value("WAL", Number),
        Value("sequence number", Number),
        Value("file id bits", IdBits),
    ]);
    UNFLUSHED_DELETES = 132, "unflushed deletes", One(Number);
    UNDO_POINTS = 133, "undo points", Parts(&[
        Value("last exact sequence number", Number),
        List("undo point", &[("sequence number", Number), ("time", Time), ("user bytes", Number)]),
    ]);
    CAUSE = 134, "cause", One(Code(cause));
}

fn reason(content: &[u8]) -> Option<String> {
    let &[code] = content else { return None };
    Some(Reason::from_repr(code)?.to_string())
}

fn cause(content: &[u8]) -> Option<String> {
    Some(Cause::decode(content)?.to_string())
}
