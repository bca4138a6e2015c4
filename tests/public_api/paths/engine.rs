//! Names the public paths in `beachdb::engine`.

use beachdb::engine::{
    Action, Cause, Change, ChangePosition, Changes, Checkpoint, Clock, Cursor, Db, DroppedTail,
    Durability, Event, IngestWriter, Iter, LevelStats, Listener, MemoryStats, NextWrite, Options,
    ReadStats, Recovery, Snapshot, StallStats, Stats, Strategy, SyncTimes, TableBuilder, Trace,
    TraceBlock, TraceOutcome, TracePlace, TraceStep, Transaction, UndoMark, Value,
};

same! { Action = beachdb::Action }
variants! { Action: Merge Move Drop }
same! { Cause = beachdb::Cause }
variants! { Cause: Runs LevelFull Tombstones Manual Expired Deleted SmallTables }
same! { Change = beachdb::Change }
same! { ChangePosition = beachdb::ChangePosition }
same! { Changes = beachdb::Changes }
same! { Checkpoint = beachdb::Checkpoint }
same! { Clock = beachdb::Clock }
variants! { Clock: System Written }
same! { Cursor = beachdb::Cursor }
same! { Db = beachdb::Db }
same! { DroppedTail = beachdb::DroppedTail }
same! { Durability = beachdb::Durability }
variants! { Durability: Sync Buffered }
same! { Event = beachdb::Event }
variants! { Event:
    Opened Logged Synced Rotated FlushBegun FlushEnded CompactionBegun Merging CompactionEnded
    Ingested JobFailed Slowed Stopped
}
same! { IngestWriter = beachdb::IngestWriter }
same! { Iter = beachdb::Iter }
same! { LevelStats = beachdb::LevelStats }
same! { dyn Listener = dyn beachdb::Listener }
same! { MemoryStats = beachdb::MemoryStats }
same! { NextWrite = beachdb::NextWrite }
same! { Options = beachdb::Options }
same! { ReadStats = beachdb::ReadStats }
same! { Recovery = beachdb::Recovery }
same! { Snapshot = beachdb::Snapshot }
same! { StallStats = beachdb::StallStats }
same! { Stats = beachdb::Stats }
same! { Strategy = beachdb::Strategy }
variants! { Strategy: Hybrid Leveled SizeTiered Fifo }
same! { SyncTimes = beachdb::SyncTimes }
same! { TableBuilder = beachdb::TableBuilder }
same! { Trace = beachdb::Trace }
same! { TraceBlock = beachdb::TraceBlock }
same! { TraceOutcome = beachdb::TraceOutcome }
variants! { TraceOutcome: OutOfRange TooNew FilterNegative FalsePositive Absent Found Failed }
same! { TracePlace = beachdb::TracePlace }
variants! { TracePlace: Memtable Immutable Table Level }
same! { TraceStep = beachdb::TraceStep }
same! { Transaction = beachdb::Transaction }
same! { UndoMark = beachdb::UndoMark }
same! { Value = beachdb::Value }

mod compaction {
    use beachdb::engine::compaction::{Action, Cause, Strategy};

    same! { Action = beachdb::Action }
    variants! { Action: Merge Move Drop }
    same! { Cause = beachdb::Cause }
    variants! { Cause: Runs LevelFull Tombstones Manual Expired Deleted SmallTables }
    same! { Strategy = beachdb::Strategy }
    variants! { Strategy: Hybrid Leveled SizeTiered Fifo }

    mod run {
        use beachdb::engine::compaction::run::{MergePlan, Merged, Older, run};

        fields! { MergePlan:
            runs snapshots now_ms older ranges applied_upto is_needed below table_size
        }
        fields! { Merged:
            tables entries_in entries_out dropped_shadowed dropped_tombstones expired bytes_in
            bytes_out blocks_in blocks_copied
        }
        members! { Older: new }
    }
}

mod memtable {
    use beachdb::engine::memtable::{MemValue, Memtable, MemtableIter, MemtableWriter};

    members! { Memtable:
        allocated_bytes entries get is_empty iter max_seqno new ranges raw_key_bytes raw_value_bytes
        size_bytes tombstones
    }
    members! { MemtableIter:
        first is_older key last leave next prev seek seek_before valid value value_pinned
    }
    members! { MemtableWriter: insert insert_batch insert_entry memtable publish_ranges }
}
