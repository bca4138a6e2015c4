//! Names the public paths in `beachdb::inspect`.

use std::path::PathBuf;

use beachdb::inspect::{
    ClosePayload, Code, Compression, Counters, Edit, EndPayload, FileKind, FileType, Filter,
    Finding, FrameKind, GapPayload, Handle, Header, InternalKey, Lineage, LogMeta, MarkPayload, Op,
    Period, Properties, Reason, Severity, State, StoreInfo, TableMeta, Timeline, Trailer, identify,
    recognise, utc,
};

values! { Trailer }
same! { ClosePayload = beachdb::format::frame::ClosePayload }
variants! { Code:
    CurrentMissing CurrentDamaged ManifestHeader ManifestFlip ManifestZeros ManifestHole
    ManifestForeign ManifestMisplaced ManifestCut EditUnreadable EditContradicts ManifestStranger
    ManifestTorn ManifestMissing ManifestEmpty ManifestOlder FooterDamaged PropertiesDamaged
    FilterDamaged IndexDamaged BlockDamaged BlockMalformed KeysDescend IndexDisagrees FilterHides
    PropertiesDisagree TableCut TableForeign TableMissing TableDisagrees TableUnchecked LogHeader
    LogFlip LogZeros LogHole LogForeign LogMisplaced LogCut RecordUnreadable RecordOutOfOrder
    LogStranger LogTorn LogGap LogMissing LogsGap OldLogDamaged TablesOverlap SeqnoBeyond
    LevelsInverted FileOfAnotherStore FileNumberReused Orphan UnknownFile Leftover Unexplained Moved
    Uncertain BlobDamaged
}
members! { Code: ALL id page severity title }
same! { Compression = beachdb::Compression }
variants! { Compression: None Lz4 }
same! { Counters = beachdb::format::edit::Counters }
same! { Edit = beachdb::format::edit::Edit }
same! { EndPayload = beachdb::format::frame::EndPayload }
same! { FileKind = beachdb::format::header::FileKind }
variants! { FileKind: Wal Manifest }
same! { FileType = beachdb::record::FileType }
variants! { FileType: Log Manifest Table Current Unknown }
same! { Filter = beachdb::format::filter::Filter }
fields! { Finding: code path offset size level keys what why is_foreign }
members! { Finding: at detail in_level is_damage next_step of_keys severity }
signatures! { Finding:
    fn because(this: Finding, why: impl Into<String>) -> Finding;
    fn new(code: Code, path: impl Into<PathBuf>, what: impl Into<String>) -> Finding;
}
same! { FrameKind = beachdb::format::frame::FrameKind }
variants! { FrameKind: Batch Mark Close End Edit Gap Time }
same! { GapPayload = beachdb::format::frame::GapPayload }
same! { Handle = beachdb::format::table::Handle }
same! { Header = beachdb::format::header::Header }
same! { InternalKey = beachdb::format::key::InternalKey }
same! { Lineage = beachdb::format::edit::Lineage }
same! { LogMeta = beachdb::format::edit::LogMeta }
same! { MarkPayload = beachdb::format::frame::MarkPayload }
same! { Op = beachdb::Op }
variants! { Op: Put PutWith Delete DeleteRange }
same! { Period = beachdb::format::timeline::Period }
same! { Properties = beachdb::format::table::Properties }
same! { Reason = beachdb::format::edit::Reason }
variants! { Reason: Create Flush Compaction Move Ingest Recovery Grow Rollover Rotate }
variants! { Severity: Notice Damage }
same! { State = beachdb::format::state::State }
same! { StoreInfo = beachdb::format::edit::StoreInfo }
same! { TableMeta = beachdb::format::table::TableMeta }
same! { Timeline = beachdb::format::timeline::Timeline }
same! { Trailer = beachdb::format::key::Trailer }

mod bytes {
    use beachdb::inspect::bytes::{ByteSums, ByteUse, Sum};

    members! { ByteSums: compaction_frees of total }
    variants! { ByteUse:
        Live Shadowed Tombstones Index Filter Properties Trailers LogLive LogShadowed LogTombstones
        LogOverhead LogUnused LogDead OldLogs Manifest History Names Orphans Damaged Unknown
    }
    members! { ByteUse: ALL }
    fields! { Sum: bytes count }
}

mod check {
    use beachdb::inspect::check::{CheckOptions, CheckReport, check, code_of};

    fields! { CheckOptions: threads progress known }
    fields! { CheckReport: files bytes entries damaged notices failed }
    members! { CheckReport: is_sound }
}

mod coverage {
    use beachdb::inspect::coverage::{Bytes, FileCoverage, coverage};

    fields! { Bytes: field padding preallocated torn other unexplained }
    members! { Bytes: total }
    fields! { FileCoverage: path kind bytes }
}

mod diff {
    use beachdb::inspect::diff::{DiffItem, DiffTotals, DiffVisitor, LeftOut, diff, side};

    variants! { DiffItem: Key { key old new } Finding { 0 } Progress { 0 } }
    fields! { DiffTotals: added removed changed equal damaged left_out read }
    members! { DiffTotals: is_equal }
    fields! { LeftOut: unmerged wide }
}

mod directory {
    use beachdb::inspect::directory::check_directory;
}

mod du {
    #[cfg(feature = "cli")]
    use beachdb::inspect::du::du_foreign;
    use beachdb::inspect::du::{Du, DuItem, LargestPrefixes, PrefixCut, PrefixSum, du};

    fields! { Du: sums files damaged }
    variants! { DuItem: Prefix { 0 } Finding { 0 } Progress { 0 } }
    members! { LargestPrefixes: add finish new }
    variants! { PrefixCut: Bytes { 0 } Separator { 0 1 } }
    fields! { PrefixSum: prefix live shadowed tombstones }
    members! { PrefixSum: bytes }
}

mod find {
    use beachdb::inspect::find::{
        FindItem, FindTotals, Maker, Sought, VersionFate, find, find_among, past_versions,
    };

    variants! { FindItem: Version { 0 1 2 } Finding { 0 } Progress { 0 } }
    fields! { FindTotals: keys versions returned damaged }
    fields! { Maker: origin job created_ms }
    variants! { Sought: Key { 0 } Prefix { 0 } }
    members! { Sought: query }
    variants! { VersionFate: Returned Deletes Merged Shadowed Expired Hidden Dead { 0 } }
}

mod finding {
    use beachdb::inspect::finding::{Code, Finding, Severity};

    same! { Code = beachdb::inspect::Code }
    variants! { Code:
        CurrentMissing CurrentDamaged ManifestHeader ManifestFlip ManifestZeros ManifestHole
        ManifestForeign ManifestMisplaced ManifestCut EditUnreadable EditContradicts
        ManifestStranger ManifestTorn ManifestMissing ManifestEmpty ManifestOlder FooterDamaged
        PropertiesDamaged FilterDamaged IndexDamaged BlockDamaged BlockMalformed KeysDescend
        IndexDisagrees FilterHides PropertiesDisagree TableCut TableForeign TableMissing
        TableDisagrees TableUnchecked LogHeader LogFlip LogZeros LogHole LogForeign LogMisplaced
        LogCut RecordUnreadable RecordOutOfOrder LogStranger LogTorn LogGap LogMissing LogsGap
        OldLogDamaged TablesOverlap SeqnoBeyond LevelsInverted FileOfAnotherStore FileNumberReused
        Orphan UnknownFile Leftover Unexplained Moved Uncertain BlobDamaged
    }
    same! { Finding = beachdb::inspect::Finding }
    same! { Severity = beachdb::inspect::Severity }
    variants! { Severity: Notice Damage }
}

mod follow {
    use beachdb::inspect::wal::LogItem;
    use beachdb::{Error, Result};

    use beachdb::inspect::follow::{Follower, has_frame, next_log, open_log};

    members! { Follower: begin is_ended is_replaced totals }
    signatures! { Follower:
        fn finish['f, E: From<Error>](
            this: &mut Follower<'f>, visit: &mut (dyn FnMut(LogItem<'_>) -> Result<(), E> + '_)
        ) -> Result<(), E>;
        fn look['f, E: From<Error>](
            this: &mut Follower<'f>, visit: &mut (dyn FnMut(LogItem<'_>) -> Result<(), E> + '_)
        ) -> Result<bool, E>;
    }
}

#[cfg(feature = "cli")]
mod foreign {
    use beachdb::inspect::foreign::{
        ForeignStore, ForeignSurvey, dialect_of, doctor, is_table, write_fixed,
    };

    members! { ForeignStore: findings has_manifest keyspaces live_tables open other_order survey }
    fields! { ForeignSurvey: tables logs log_bytes log_ops last_seqno findings report }

    mod parts {
        use beachdb::inspect::foreign::parts::{
            ForeignBlock, ForeignEntry, ForeignHandle, ForeignHead, ForeignItem, ForeignKind,
            is_foreign_table, read_foreign_table,
        };

        fields! { ForeignBlock: position handle packing entries bounds findings }
        fields! { ForeignEntry: position key seqno kind value }
        members! { ForeignEntry: is_tombstone }
        same! { ForeignHandle = beachdb::format::foreign::table::ForeignHandle }
        fields! { ForeignHead: format footer properties meta }
        members! { ForeignHead: engine index meta_blocks properties_block ranges }
        variants! { ForeignItem: Head { 0 1 } Block { 0 } Entry { 0 } }
        same! { ForeignKind = beachdb::format::foreign::dialect::ForeignKind }
        variants! { ForeignKind: Value Deletion Merge RangeDeletion Blob Columns TimedValue }
    }

    mod records {
        use beachdb::vfs::File;
        use beachdb::{Error, Result};

        use beachdb::inspect::foreign::records::{ForeignPart, ForeignRecord, RecordFile};

        variants! { ForeignPart:
            Record { 0 } Remark { 0 1 } Hole { 0 } Remains { 0 1 2 } Unused { 0 1 }
        }
        fields! { ForeignRecord: bytes offset size is_skipped log }
        fields! { RecordFile: dialect is_log number }
        members! { RecordFile: unreadable }
        signatures! { RecordFile:
            fn walk[E: From<Error>](
                this: RecordFile, file: &dyn File, size: u64,
                visit: &mut dyn FnMut(ForeignPart<'_>) -> Result<(), E>
            ) -> Result<(), E>;
        }
    }

    mod written {
        use beachdb::Result;
        use beachdb::format::foreign::content::Undecodable;

        use beachdb::inspect::foreign::written::{
            BatchItem, BlobAmount, Dialect, ForeignBatch, ForeignEdit, ForeignFamily,
            ForeignJournal, ForeignJournals, ForeignKind, ForeignOp, ForeignState, NamedTable,
            PieceRole, is_packed, previous_log, time_sizes,
        };

        same! { BatchItem = beachdb::format::foreign::batch::BatchItem }
        variants! { BatchItem: Op Note Begin Prepared Commit Rollback }
        same! { BlobAmount = beachdb::format::foreign::edit::BlobAmount }
        same! { Dialect = beachdb::format::foreign::dialect::Dialect }
        variants! { Dialect: LevelDb RocksDb Pebble }
        same! { ForeignBatch = beachdb::format::foreign::batch::ForeignBatch }
        same! { ForeignEdit = beachdb::format::foreign::edit::ForeignEdit }
        same! { ForeignFamily = beachdb::format::foreign::edit::ForeignFamily }
        fields! { ForeignJournal: file source engines is_live }
        signatures! { ForeignJournal:
            fn decode[T](
                this: &ForeignJournal, decode: impl Fn(Dialect) -> Result<T, Undecodable>
            ) -> Result<Option<T>>;
        }
        fields! { ForeignJournals: files state findings lost_logs }
        members! { ForeignJournals: of }
        same! { ForeignKind = beachdb::format::foreign::dialect::ForeignKind }
        variants! { ForeignKind: Value Deletion Merge RangeDeletion Blob Columns TimedValue }
        same! { ForeignOp = beachdb::format::foreign::batch::ForeignOp }
        same! { ForeignState = beachdb::format::foreign::edit::ForeignState }
        same! { NamedTable = beachdb::format::foreign::content::NamedTable }
        same! { PieceRole = beachdb::format::foreign::record::PieceRole }
        variants! { PieceRole: Part Compression TimeSizes Previous End Unknown }
    }
}

mod frames {
    use beachdb::inspect::Finding;

    use beachdb::inspect::frames::{
        Expect, FileHeader, FilePart, FrameReport, Hole, HoleClass, layout, region_at, regions_at,
    };

    fields! { Expect: id size promised end first_seqno }
    fields! { FileHeader: path kind size header damage }
    variants! { FilePart<u8>: Header { 0 } Frame { 0 } Hole { 0 } Unused { offset size } }
    signatures! { FilePart<_>:
        fn extent[F: FrameReport](this: &FilePart<'_, F>) -> (u64, u64);
        fn finding['s, F: FrameReport](this: &'s FilePart<'_, F>) -> Option<&'s Finding>;
    }
    fields! { Hole: offset size class finding flipped seqno_before seqno_after }
    members! { Hole: is_damage ops_missing }
    variants! { HoleClass: TornTail Hole ZeroFilled FlippedBit Foreign Misplaced }
}

mod manifest {
    use beachdb::inspect::frames::FilePart;

    use beachdb::inspect::manifest::{ManifestEdit, ManifestItem, ManifestTotals, read_manifest};

    fields! { ManifestEdit: offset size synced_upto edit number damage }
    same! { ManifestItem<'static> = FilePart<'static, Box<ManifestEdit>> }
    fields! { ManifestTotals: header edits torn damaged state state_end is_partial }

    mod history {
        use beachdb::{Error, Result};

        use beachdb::inspect::manifest::history::{
            AppliedEdit, HistoryTotals, Link, ManifestHistory, MissingEdits, Moment, TreeChange,
            between,
        };

        fields! { AppliedEdit: number path offset size edit change state }
        members! { AppliedEdit: is_restatement }
        fields! { HistoryTotals: edits numbers damaged gaps state }
        fields! { Link: file expect lineage }
        fields! { ManifestHistory: links findings }
        members! { ManifestHistory: of_file of_store size }
        signatures! { ManifestHistory:
            fn read[E: From<Error>](
                this: &ManifestHistory, visit: &mut dyn FnMut(Moment<'_>) -> Result<(), E>
            ) -> Result<HistoryTotals, E>;
        }
        fields! { MissingEdits: first last }
        variants! { Moment: Manifest { 0 } MissingEdits { 0 } Edit { 0 } Finding { 0 } }
        fields! { TreeChange: added removed }
    }

    mod story {
        use beachdb::inspect::manifest::story::{Descendant, FileEvent, Happening, Story};

        fields! { Descendant: generation level size made dropped }
        fields! { FileEvent: edit time_ms reason job what }
        variants! { Happening:
            Made { level from } Known Moved { level from_level } Dropped { level into } Gone
            LogBegun { size } LogGrown { size } LogEnded { end } LogDropped { into } Manifest
        }
        fields! { Story: number events table log is_live descendants }
        members! { Story: hear is_known of }
    }

    mod summary {
        use beachdb::inspect::manifest::summary::{Bucket, Summary, Traffic};

        fields! { Bucket: traffic tables bytes }
        fields! { Summary: by_reason by_time total times_ms }
        members! { Summary: hear width_ms }
        fields! { Traffic:
            edits tables_added tables_removed tables_moved bytes_in bytes_out user_bytes
        }
        members! { Traffic: write_amplification }
    }
}

mod past {
    use beachdb::inspect::past::{Past, PastLog, old_logs};

    fields! { Past: timeline logs }
    members! { Past: of }
    fields! { PastLog: log seqnos is_whole }
}

mod region {
    use beachdb::inspect::region::{Purpose, Region, RegionVisitor};

    variants! { Purpose: Field Padding Preallocated Torn Other Unexplained }
    fields! { Region: offset size purpose part name value is_packed }
}

mod repair {
    use std::path::Path;

    use beachdb::inspect::versions::KeyVersion;
    use beachdb::runtime::Runtime;
    use beachdb::vfs::Vfs;
    use beachdb::{Error, Result};

    use beachdb::inspect::repair::{
        Loss, LostKey, RepairAction, RepairPlan, RepairStep, Repaired, plan,
    };

    fields! { Loss: path offset size what is_certain keys seqnos ops }
    variants! { LostKey: Older { 0 } Missing { key seqno path } }
    variants! { RepairAction: Copy Rewrite Merge Replay Rebuild LeaveOut }
    fields! { RepairPlan: dir store findings steps losses }
    members! { RepairPlan: apply is_needed }
    signatures! { RepairPlan:
        fn apply_with[E: From<Error>](
            this: &RepairPlan, vfs: &dyn Vfs, out: &Path, runtime: &dyn Runtime, leaves_out: bool,
            visit: &mut dyn FnMut(&KeyVersion<'_>) -> Result<(), E>
        ) -> Result<Repaired, E>;
        fn name_lost_keys[E: From<Error>](
            this: &RepairPlan, vfs: &dyn Vfs, visit: &mut dyn FnMut(LostKey<'_>) -> Result<(), E>
        ) -> Result<(), E>;
    }
    fields! { RepairStep: action path level why }
    fields! { Repaired: store tables table_bytes entries last_seqno }
}

mod rewind {
    use beachdb::inspect::rewind::{
        Kinship, RewindItem, RewindQuery, RewindTotals, RewindVisitor, Uncertainty, rewind,
    };

    variants! { Kinship: Proven Unproven Refuted }
    variants! { RewindItem:
        Copy { 0 1 } Change { 0 1 } UnknownKey { 0 1 2 } UnknownRange { 0 1 2 } Finding { 0 }
        Progress { 0 }
    }
    fields! { RewindQuery: range upto now_ms }
    fields! { RewindTotals:
        seq seq_max puts deletes unchanged expired unknown guesses unknown_ranges damaged
    }
    variants! { Uncertainty: Dropped Timing Damaged }
}

mod salvage {
    use beachdb::inspect::salvage::{Salvaged, salvage};

    fields! { Salvaged: found frames batches ops gaps lost_bytes torn_bytes is_header_lost size }
    members! { Salvaged: has_losses }
}

mod store {
    use beachdb::inspect::store::{Live, expect_created, is_dir, live};

    fields! { Live: manifest manifest_expect logs tables state findings }
}

mod table {
    use beachdb::inspect::Finding;
    use beachdb::vfs::File;
    use beachdb::{Error, Result};

    use beachdb::inspect::table::{
        BlockReport, BytePlace, EntryReport, FilterAnswer, FooterReport, GetItem, GetTotals,
        Histogram, PartBytes, PartName, Sizes, TableItem, TableTotals, TableVisitor, at, get,
        layout, part, read_table,
    };

    fields! { BlockReport: position handle stored entries bounds damage }
    fields! { BytePlace: offset byte region packed fields entry finding }
    fields! { EntryReport: key trailer value }
    variants! { FilterAnswer: None Unknown Negative Passes }
    fields! { FooterReport: path size offset end footer id is_id_guessed flipped damage }
    variants! { GetItem: Filter { 0 } Block { 0 1 2 } Version { entry offset found } Damage { 0 } }
    fields! { GetTotals: versions blocks false_positive damaged }
    fields! { Histogram: keys values blocks prefixes other_prefixes }
    signatures! { Histogram:
        fn add[E: From<Error>](
            this: &mut Histogram, file: &dyn File, prefix_size: usize,
            damage: &mut dyn FnMut(&Finding) -> Result<(), E>
        ) -> Result<TableTotals, E>;
    }
    fields! { PartBytes: name handle bytes regions content is_arranged finding flipped }
    members! { PartBytes: bytes_of }
    variants! { PartName: Data { 0 } Filter Properties Index Root Footer }
    fields! { Sizes: count sum bounds }
    members! { Sizes: buckets }
    variants! { TableItem:
        Footer { 0 } Properties { 0 1 } Filter { 0 1 } Index { 0 1 } Root { 0 1 } Block { 0 }
        Entry { 0 } Damage { 0 }
    }
    members! { TableItem: finding }
    fields! { TableTotals: blocks entries tombstones distinct_keys raw_bytes seqnos bounds damaged }

    mod doctor {
        use beachdb::inspect::table::doctor::{
            Cure, DamageCause, Diagnosis, changes, doctor, write_fixed,
        };

        fields! { Cure: offset bytes from }
        variants! { DamageCause:
            FlippedBit { offset bit } Overwritten { offset size byte sector_size }
            Elsewhere { offset size from_offset from_path } Foreign Cut { size }
            Appended { offset size } Unknown Written
        }
        fields! { Diagnosis: finding causes cure }
    }
}

mod versions {
    use beachdb::inspect::versions::{
        Dead, KeyRange, KeyVersion, Progress, VersionDetail, VersionPlace, VersionQuery, Versions,
    };

    variants! { Dead:
        Orphan DroppedLog OldLog BehindTail BehindDamage BehindEnd Flushed NoManifest DroppedFamily
        Pending RolledBack ValueLost
    }
    fields! { KeyRange: from to }
    members! { KeyRange: contains key prefix }
    fields! { KeyVersion:
        key seqno kind value value_size attributes is_expired bytes dead deleted_by place detail
    }
    members! { KeyVersion: is_value stored }
    fields! { Progress: done total }
    fields! { VersionDetail: is_operand timestamp columns blob }
    fields! { VersionPlace: path offset size position table }
    members! { VersionPlace: level }
    fields! { VersionQuery: range values dead_files now_ms }
    members! { Versions: next of_store of_table progress tables take_findings }
    #[cfg(feature = "cli")]
    members! { Versions: of_foreign }
}

mod view {
    use beachdb::inspect::view::{StoreLog, StoreTable, View};

    fields! { StoreLog: number file expect is_live }
    fields! { StoreTable: number file level meta is_live position surveyed }
    members! { StoreTable: filter path properties rank }
    fields! { View: dir names state manifest manifest_expect logs tables findings }
    members! { View: take }
}

mod wal {
    use beachdb::inspect::frames::FilePart;

    use beachdb::inspect::wal::{LogFrame, LogItem, LogPrefix, LogRecord, LogTotals, read_log};

    fields! { LogFrame: offset size kind synced_upto content written sides finding }
    members! { LogFrame: damage ops_missing }
    same! { LogItem<'static> = FilePart<'static, LogFrame<'static>> }
    fields! { LogPrefix: end seqnos is_ended is_broken }
    same! { LogRecord = beachdb::format::frame::LogRecord }
    variants! { LogRecord: Batch Mark Close End Gap Time Nonsense }
    fields! { LogTotals:
        frames batches ops ops_missing torn gaps damaged first_seqno last_seqno promised is_ended
        prefix
    }
}
