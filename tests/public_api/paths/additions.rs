//! Names the public paths that the other modules of `paths` do not cover. They are grouped by the smallest feature that
//! provides them. The generic methods among them are pinned in `handles` and `generics`.

mod always {
    use beachdb::BottomCompression::{Inherit as _, Zstd as _};
    use beachdb::Cause::Recompression as _;
    use beachdb::Error::Codec as _;
    use beachdb::Event::FlushSplit as _;
    use beachdb::Settings as _;
    use beachdb::engine::Cause::Recompression as _;
    use beachdb::engine::compaction::Cause::Recompression as _;
    use beachdb::engine::compaction::run::OlderTables as _;
    use beachdb::engine::{Readable as _, Settings as _, WriteFuture as _};
    use beachdb::error::Error::Codec as _;
    use beachdb::format::BottomCompression::{Inherit as _, Zstd as _};
    use beachdb::format::bloom_filter::{
        Filter as _, build as _, hash as _, insert as _, line_index as _,
    };
    use beachdb::format::filename::FileName::{
        CheckpointTemp as _, Current as _, CurrentTemp as _, Lock as _, Log as _, Manifest as _,
        OldLog as _, Other as _, Table as _, TableAside as _,
    };
    use beachdb::format::filename::{
        CHECKPOINT_TEMP as _, CLUSTER_INCOMING as _, CLUSTER_LOG as _, CURRENT as _,
        CURRENT_SIZE as _, CURRENT_TEMP as _, FileName as _, LOCK as _, decode_current as _,
        encode_current as _, log as _, manifest as _, old_log as _, parse as _, table as _,
        table_kept as _, table_obsolete as _, table_temp as _,
    };
    use beachdb::format::foreign::may_identify_database as _;
    use beachdb::format::range_tombstone::{
        Covered as _, RangeTombstone as _, RangeTombstones as _, ReaderBefore as _,
        after_prefix as _, ends as _, within_prefix as _,
    };
    use beachdb::format::tuple::Element::{Bytes as _, Integer as _, String as _, Tuple as _};
    use beachdb::format::tuple::{Element as _, KeyReader as _, KeyWriter as _, elements as _};
    use beachdb::format::{
        BottomCompression as _, bloom_filter as _, filename as _, range_tombstone as _, tuple as _,
    };
    use beachdb::inspect::Code::{LogUnread as _, SeqnosSkipped as _};
    use beachdb::inspect::find::KeyQuery::{Key as _, Prefix as _};
    use beachdb::inspect::find::{KeyQuery as _, TableProducer as _};
    use beachdb::inspect::finding::Code::{LogUnread as _, SeqnosSkipped as _};
    use beachdb::inspect::frames::FileExpectation as _;
    use beachdb::inspect::live_files::{
        Live as _, LiveFiles as _, expect_created as _, is_dir as _, live as _,
    };
    use beachdb::inspect::log_history::{LogHistory as _, Past as _, PastLog as _, old_logs as _};
    use beachdb::inspect::manifest::file_history as _;
    use beachdb::inspect::manifest::file_history::FileEventKind::{
        Dropped as _, Gone as _, Known as _, LogBegun as _, LogDropped as _, LogEnded as _,
        LogGrown as _, Made as _, Manifest as _, Moved as _,
    };
    use beachdb::inspect::manifest::file_history::Happening::{
        Dropped as _, Gone as _, Known as _, LogBegun as _, LogDropped as _, LogEnded as _,
        LogGrown as _, Made as _, Manifest as _, Moved as _,
    };
    use beachdb::inspect::manifest::file_history::{
        Descendant as _, FileEvent as _, FileEventKind as _, FileHistory as _, Happening as _,
        Story as _,
    };
    use beachdb::inspect::manifest::history::HistoryEvent as _;
    use beachdb::inspect::manifest::history::HistoryEvent::{
        Edit as _, Finding as _, Manifest as _, MissingEdits as _,
    };
    use beachdb::inspect::manifest::story::FileEventKind::{
        Dropped as _, Gone as _, Known as _, LogBegun as _, LogDropped as _, LogEnded as _,
        LogGrown as _, Made as _, Manifest as _, Moved as _,
    };
    use beachdb::inspect::manifest::story::{FileEventKind as _, FileHistory as _};
    use beachdb::inspect::past::LogHistory as _;
    use beachdb::inspect::rewind::CopyRelation as _;
    use beachdb::inspect::rewind::CopyRelation::{Proven as _, Refuted as _, Unproven as _};
    use beachdb::inspect::store::LiveFiles as _;
    use beachdb::inspect::table::doctor::BytePatch as _;
    use beachdb::inspect::versions::DeadReason as _;
    use beachdb::inspect::versions::DeadReason::{
        BehindDamage as _, BehindEnd as _, BehindTail as _, DroppedFamily as _, DroppedLog as _,
        Flushed as _, NoManifest as _, OldLog as _, Orphan as _, Pending as _, RolledBack as _,
        ValueLost as _,
    };
    use beachdb::inspect::view::StoreView as _;
    use beachdb::inspect::{Origin as _, live_files as _, log_history as _};
    use beachdb::record::ScanItem::{Bad as _, Frame as _, Zeros as _};
    use beachdb::record::{BadRegion as _, ScanItem as _};
    use beachdb::runtime::ordered::ResultSink as _;
    use beachdb::runtime::parallel as _;
    use beachdb::runtime::parallel::{Give as _, ResultSink as _, Stopped as _, in_order as _};
    use beachdb::runtime::processes::ProcessSignal::{Continue as _, End as _, Pause as _};
    use beachdb::runtime::processes::{
        ProcessSignal as _, shell_command as _, signal_process as _, was_killed as _,
    };
    use beachdb::runtime::streams::{AsStream as _, nonblocking_pipe as _, unbuffered_stdin as _};
    use beachdb::table::TableCounter::{
        BlockBytesRead as _, BlockRead as _, CacheHit as _, CacheMiss as _,
        FilterFalsePositive as _, FilterNegative as _, FilterPassed as _,
    };
    use beachdb::table::{NoObserver as _, RawBlock as _, TableCounter as _, TableObserver as _};
    use beachdb::{
        BottomCompression as _, CodecError as _, EncodeKey as _, FromPair as _, HandleKey as _,
        KeyPrefix as _, KeyRange as _, KeyReader as _, KeyWriter as _, KeyspaceHandle as _,
        KeyspaceIter as _, NoBound as _, Readable as _, TableMeta as _, TypedKey as _,
        TypedKeyspace as _, TypedValue as _, UserKey as _, Writable as _, WriteFuture as _,
    };

    members! { beachdb::Db: in_memory open_keyspace write_async }
    members! { beachdb::Iter: try_count }
    members! { beachdb::Options: bottom_compression open_in_memory }
    members! { beachdb::Value: to_str }
    members! { beachdb::engine::Db: in_memory open_keyspace write_async }
    members! { beachdb::engine::Iter: try_count }
    members! { beachdb::engine::Options: bottom_compression open_in_memory }
    members! { beachdb::engine::Value: to_str }
    members! { beachdb::engine::compaction::run::OlderTables: new }
    members! { beachdb::format::bloom_filter::Filter:
        decode fill from_lines line_count may_contain may_contain_in piece probes size
    }
    members! { beachdb::format::filename::FileName: number }
    members! { beachdb::format::filter::Filter: from_lines }
    members! { beachdb::format::range_tombstone::Covered: from }
    members! { beachdb::format::range_tombstone::RangeTombstone: from touches trailer }
    members! { beachdb::format::range_tombstone::RangeTombstones:
        append bury bury_all hide_range hide_version insert is_empty iter newest_within over
        size_bytes spans touch wrote
    }
    members! { beachdb::format::ranges::RangeTombstones: hide_range hide_version }
    members! { beachdb::inspect::Filter: from_lines }
    members! { beachdb::inspect::find::KeyQuery: query }
    members! { beachdb::inspect::log_history::LogHistory: of }
    members! { beachdb::inspect::log_history::Past: of }
    members! { beachdb::inspect::manifest::file_history::FileHistory: add_event hear is_known of }
    members! { beachdb::inspect::manifest::file_history::Story: add_event hear is_known of }
    members! { beachdb::inspect::manifest::story::FileHistory: add_event hear is_known of }
    members! { beachdb::inspect::manifest::story::Story: add_event }
    members! { beachdb::inspect::manifest::summary::Summary: add_event }
    members! { beachdb::inspect::past::LogHistory: of }
    members! { beachdb::inspect::table::BlockReport: storage }
    members! { beachdb::inspect::table::doctor::BytePatch: from }
    members! { beachdb::inspect::view::StoreView: take }
    members! { beachdb::runtime::processes::ChildProcess: signal }
    fields! { beachdb::format::range_tombstone::Covered: is_final seqno to }
    fields! { beachdb::format::range_tombstone::RangeTombstone: seqno to }
    fields! { beachdb::inspect::find::TableProducer: created_ms job origin }
    fields! { beachdb::inspect::frames::FileExpectation: end first_seqno id promised size }
    fields! { beachdb::inspect::live_files::Live:
        findings logs manifest manifest_expect state tables
    }
    fields! { beachdb::inspect::live_files::LiveFiles:
        findings logs manifest manifest_expect state tables
    }
    fields! { beachdb::inspect::log_history::LogHistory: logs timeline }
    fields! { beachdb::inspect::log_history::Past: logs timeline }
    fields! { beachdb::inspect::log_history::PastLog: is_whole log seqnos }
    fields! { beachdb::inspect::manifest::file_history::Descendant:
        dropped generation level made size
    }
    fields! { beachdb::inspect::manifest::file_history::FileEvent:
        edit job reason time_ms what
    }
    fields! { beachdb::inspect::manifest::file_history::FileHistory:
        descendants events is_live log number table
    }
    fields! { beachdb::inspect::manifest::file_history::Story:
        descendants events is_live log number table
    }
    fields! { beachdb::inspect::manifest::story::FileHistory:
        descendants events is_live log number table
    }
    fields! { beachdb::inspect::past::LogHistory: logs timeline }
    fields! { beachdb::inspect::store::LiveFiles:
        findings logs manifest manifest_expect state tables
    }
    fields! { beachdb::inspect::table::doctor::BytePatch: bytes offset }
    fields! { beachdb::inspect::view::StoreView:
        dir findings logs manifest manifest_expect names state tables
    }
    fields! { beachdb::record::BadRegion: bytes detail flipped frames_after offset }
    fields! { beachdb::table::RawBlock: block compression incompressible place sealed }
}

#[cfg(feature = "lab")]
mod with_lab {
    use beachdb::crash::artifact::FaultScenario as _;
    use beachdb::crash::artifact::FaultScenario::{
        Damage as _, Faults as _, Metamorphic as _, Mixed as _, Power as _, Repair as _,
    };
    use beachdb::crash::fuzz::{FuzzTarget as _, TARGETS as _, run as _};
    use beachdb::crash::history::{TestCase as _, Thresholds as _};
    use beachdb::crash::kill::concurrent_faults as _;
    use beachdb::crash::kill::concurrent_faults::{CrowdCounts as _, run as _};
    use beachdb::crash::model::history::HistoryStep::{
        Background as _, BackgroundStep as _, Checkpoint as _, Compact as _, Drop as _, Flush as _,
        Ingest as _, Inspect as _, Iterate as _, Kill as _, Refresh as _, Release as _,
        Reopen as _, Settle as _, Snapshot as _, Sync as _, Together as _, WaitForCompactions as _,
        Write as _,
    };
    use beachdb::crash::model::history::{
        ALPHABET as _, HistoryStep as _, KeyChange as _, Setup as _, Shape as _, TestCase as _,
        Thresholds as _, key_bytes as _,
    };
    use beachdb::crash::model::oracle::OpEffect::{
        Deleted as _, DeletedUpTo as _, Expiring as _, Value as _,
    };
    use beachdb::crash::model::oracle::{
        Batch as _, Broken as _, OpEffect as _, Oracle as _, Pairs as _, Violation as _,
        content_of as _, expect_ok as _, failing as _, first_difference as _, get_past_errors as _,
        scan_to_error as _,
    };
    use beachdb::crash::model::runner::{
        DIR as _, Happened as _, HistoryRunner as _, Player as _, StoreFiles as _,
        live_tables as _, store_files as _, table_files as _,
    };
    use beachdb::crash::model::{history as _, oracle as _, runner as _};
    use beachdb::crash::mutants::insert_mutants as _;
    use beachdb::crash::oracle::expect_ok as _;
    use beachdb::crash::player::HistoryRunner as _;
    use beachdb::crash::sim::artifact::FaultScenario as _;
    use beachdb::crash::sim::artifact::FaultScenario::{
        Damage as _, Faults as _, Metamorphic as _, Mixed as _, Power as _, Repair as _,
    };
    use beachdb::crash::{
        SeededRng as _, WorkerConfig as _, fuzz as _, kill as _, model as _, with_failpoint as _,
    };
    use beachdb::lab::artifact::FaultScenario as _;
    use beachdb::lab::artifact::FaultScenario::{
        Damage as _, Faults as _, Metamorphic as _, Mixed as _, Power as _, Repair as _,
    };
    use beachdb::lab::fuzz::{FuzzTarget as _, TARGETS as _, run as _};
    use beachdb::lab::history::{TestCase as _, Thresholds as _};
    use beachdb::lab::kill::concurrent_faults as _;
    use beachdb::lab::kill::concurrent_faults::{CrowdCounts as _, run as _};
    use beachdb::lab::model::history::HistoryStep::{
        Background as _, BackgroundStep as _, Checkpoint as _, Compact as _, Drop as _, Flush as _,
        Ingest as _, Inspect as _, Iterate as _, Kill as _, Refresh as _, Release as _,
        Reopen as _, Settle as _, Snapshot as _, Sync as _, Together as _, WaitForCompactions as _,
        Write as _,
    };
    use beachdb::lab::model::history::{
        ALPHABET as _, HistoryStep as _, KeyChange as _, Setup as _, Shape as _, TestCase as _,
        Thresholds as _, key_bytes as _,
    };
    use beachdb::lab::model::oracle::OpEffect::{
        Deleted as _, DeletedUpTo as _, Expiring as _, Value as _,
    };
    use beachdb::lab::model::oracle::{
        Batch as _, Broken as _, OpEffect as _, Oracle as _, Pairs as _, Violation as _,
        content_of as _, expect_ok as _, failing as _, first_difference as _, get_past_errors as _,
        scan_to_error as _,
    };
    use beachdb::lab::model::runner::{
        DIR as _, Happened as _, HistoryRunner as _, Player as _, StoreFiles as _,
        live_tables as _, store_files as _, table_files as _,
    };
    use beachdb::lab::model::{history as _, oracle as _, runner as _};
    use beachdb::lab::mutants::insert_mutants as _;
    use beachdb::lab::oracle::expect_ok as _;
    use beachdb::lab::player::HistoryRunner as _;
    use beachdb::lab::sim::artifact::FaultScenario as _;
    use beachdb::lab::sim::artifact::FaultScenario::{
        Damage as _, Faults as _, Metamorphic as _, Mixed as _, Power as _, Repair as _,
    };
    use beachdb::lab::{
        SeededRng as _, WorkerConfig as _, fuzz as _, kill as _, model as _, with_failpoint as _,
    };

    members! { beachdb::crash::SeededRng: below new }
    members! { beachdb::crash::WorkerConfig: new }
    members! { beachdb::crash::artifact::FaultScenario: failed name }
    members! { beachdb::crash::history::TestCase:
        churning exhaustive exhaustive_count layered mixed seeded
    }
    members! { beachdb::crash::history::Thresholds: forgets options }
    members! { beachdb::crash::model::history::HistoryStep: COMPACT_ALL delete put }
    members! { beachdb::crash::model::history::KeyChange: time }
    members! { beachdb::crash::model::history::Setup:
        churning exhaustive exhaustive_count layered mixed seeded
    }
    members! { beachdb::crash::model::history::Shape: forgets options }
    members! { beachdb::crash::model::history::TestCase:
        churning exhaustive exhaustive_count layered mixed seeded
    }
    members! { beachdb::crash::model::history::Thresholds: forgets options }
    members! { beachdb::crash::model::oracle::Oracle:
        acknowledge acknowledge_at acknowledged all_durable batches_of check check_shown content
        due durable expires hash ingested issue issue_ingest issued keep_first keys lose_power
        new now_ms ops withdraw wrote
    }
    members! { beachdb::crash::model::runner::HistoryRunner:
        check db finish held_count let_go new open step
    }
    members! { beachdb::crash::model::runner::Player:
        check db finish held_count let_go new open step
    }
    members! { beachdb::crash::player::HistoryRunner:
        check db finish held_count let_go new open step
    }
    members! { beachdb::crash::sim::artifact::FaultScenario: failed name }
    members! { beachdb::lab::SeededRng: below new }
    members! { beachdb::lab::WorkerConfig: new }
    members! { beachdb::lab::artifact::FaultScenario: failed name }
    members! { beachdb::lab::history::TestCase:
        churning exhaustive exhaustive_count layered mixed seeded
    }
    members! { beachdb::lab::history::Thresholds: forgets options }
    members! { beachdb::lab::model::history::HistoryStep: COMPACT_ALL delete put }
    members! { beachdb::lab::model::history::KeyChange: time }
    members! { beachdb::lab::model::history::Setup:
        churning exhaustive exhaustive_count layered mixed seeded
    }
    members! { beachdb::lab::model::history::Shape: forgets options }
    members! { beachdb::lab::model::history::TestCase:
        churning exhaustive exhaustive_count layered mixed seeded
    }
    members! { beachdb::lab::model::history::Thresholds: forgets options }
    members! { beachdb::lab::model::oracle::Oracle:
        acknowledge acknowledge_at acknowledged all_durable batches_of check check_shown content
        due durable expires hash ingested issue issue_ingest issued keep_first keys lose_power
        new now_ms ops withdraw wrote
    }
    members! { beachdb::lab::model::runner::HistoryRunner:
        check db finish held_count let_go new open step
    }
    members! { beachdb::lab::model::runner::Player:
        check db finish held_count let_go new open step
    }
    members! { beachdb::lab::player::HistoryRunner:
        check db finish held_count let_go new open step
    }
    members! { beachdb::lab::sim::artifact::FaultScenario: failed name }
    fields! { beachdb::crash::WorkerConfig: bank closing dir readers vfs }
    fields! { beachdb::crash::history::TestCase: seed shape steps }
    fields! { beachdb::crash::history::Thresholds:
        compressed log_size manifest_size memtable_size strategy table_size
    }
    fields! { beachdb::crash::kill::concurrent_faults::CrowdCounts:
        acknowledged failed runs shared snapshots
    }
    fields! { beachdb::crash::model::history::KeyChange: key ms size to }
    fields! { beachdb::crash::model::history::Setup: seed shape steps }
    fields! { beachdb::crash::model::history::Shape:
        compressed log_size manifest_size memtable_size strategy table_size
    }
    fields! { beachdb::crash::model::history::TestCase: seed shape steps }
    fields! { beachdb::crash::model::history::Thresholds:
        compressed log_size manifest_size memtable_size strategy table_size
    }
    fields! { beachdb::crash::model::oracle::Broken: expected found }
    fields! { beachdb::crash::model::oracle::Violation: expected found }
    fields! { beachdb::crash::model::runner::Happened:
        checkpoints compactions dropped_shadowed dropped_tombstones flushes late_iterators
        merges refreshes rollovers
    }
    fields! { beachdb::crash::model::runner::HistoryRunner: oracle runtime vfs }
    fields! { beachdb::crash::model::runner::Player: oracle runtime vfs }
    fields! { beachdb::crash::player::HistoryRunner: oracle runtime vfs }
    fields! { beachdb::lab::WorkerConfig: bank closing dir readers vfs }
    fields! { beachdb::lab::history::TestCase: seed shape steps }
    fields! { beachdb::lab::history::Thresholds:
        compressed log_size manifest_size memtable_size strategy table_size
    }
    fields! { beachdb::lab::kill::concurrent_faults::CrowdCounts:
        acknowledged failed runs shared snapshots
    }
    fields! { beachdb::lab::model::history::KeyChange: key ms size to }
    fields! { beachdb::lab::model::history::Setup: seed shape steps }
    fields! { beachdb::lab::model::history::Shape:
        compressed log_size manifest_size memtable_size strategy table_size
    }
    fields! { beachdb::lab::model::history::TestCase: seed shape steps }
    fields! { beachdb::lab::model::history::Thresholds:
        compressed log_size manifest_size memtable_size strategy table_size
    }
    fields! { beachdb::lab::model::oracle::Broken: expected found }
    fields! { beachdb::lab::model::oracle::Violation: expected found }
    fields! { beachdb::lab::model::runner::Happened:
        checkpoints compactions dropped_shadowed dropped_tombstones flushes late_iterators
        merges refreshes rollovers
    }
    fields! { beachdb::lab::model::runner::HistoryRunner: oracle runtime vfs }
    fields! { beachdb::lab::model::runner::Player: oracle runtime vfs }
    fields! { beachdb::lab::player::HistoryRunner: oracle runtime vfs }
}

#[cfg(feature = "cli")]
mod with_cli {
    use beachdb::format::foreign::content::ForeignDecodeError as _;
    use beachdb::format::foreign::content::ForeignDecodeError::{Malformed as _, Unknown as _};
    use beachdb::format::foreign::record::repair_bit_flip as _;
    use beachdb::inspect::foreign::journal as _;
    use beachdb::inspect::foreign::journal::BatchItem::{
        Begin as _, Commit as _, Note as _, Op as _, Prepared as _, Rollback as _,
    };
    use beachdb::inspect::foreign::journal::Dialect::{LevelDb as _, Pebble as _, RocksDb as _};
    use beachdb::inspect::foreign::journal::ForeignKind::{
        Blob as _, Columns as _, Deletion as _, Merge as _, RangeDeletion as _, TimedValue as _,
        Value as _,
    };
    use beachdb::inspect::foreign::journal::PieceRole::{
        Compression as _, End as _, Part as _, Previous as _, TimeSizes as _, Unknown as _,
    };
    use beachdb::inspect::foreign::journal::{
        BatchItem as _, BlobAmount as _, Dialect as _, ForeignBatch as _, ForeignEdit as _,
        ForeignFamily as _, ForeignJournal as _, ForeignJournals as _, ForeignKind as _,
        ForeignOp as _, ForeignState as _, NamedTable as _, PieceRole as _, is_packed as _,
        previous_log as _, time_sizes as _,
    };

    members! { beachdb::format::foreign::table::ForeignFooter: repair_bit_flip }
    members! { beachdb::format::foreign::table::properties::ForeignProperties: global_seqno_range }
    members! { beachdb::inspect::foreign::journal::Dialect: id kind name }
    members! { beachdb::inspect::foreign::journal::ForeignBatch: commit count decode ops }
    members! { beachdb::inspect::foreign::journal::ForeignEdit: decode }
    members! { beachdb::inspect::foreign::journal::ForeignFamily: blobs }
    members! { beachdb::inspect::foreign::journal::ForeignJournals: of }
    members! { beachdb::inspect::foreign::journal::ForeignKind: id }
    members! { beachdb::inspect::foreign::journal::ForeignState: apply is_complete waiting }
    fields! { beachdb::inspect::foreign::journal::BlobAmount: count size }
    fields! { beachdb::inspect::foreign::journal::ForeignBatch: first }
    fields! { beachdb::inspect::foreign::journal::ForeignEdit:
        blobs_added comparator family family_added garbage group_rest id is_family_dropped
        last_seqno log log_to_keep logs_tracked logs_tracked_from next_file other_tags
        previous_log tables_added tables_removed
    }
    fields! { beachdb::inspect::foreign::journal::ForeignFamily: comparator log name tables }
    fields! { beachdb::inspect::foreign::journal::ForeignJournal: engines file is_live source }
    fields! { beachdb::inspect::foreign::journal::ForeignJournals:
        files findings lost_logs state
    }
    fields! { beachdb::inspect::foreign::journal::ForeignOp:
        family is_prepared key kind trailer value
    }
    fields! { beachdb::inspect::foreign::journal::ForeignState:
        families last_seqno log_to_keep next_file previous_log tracked_logs
    }
    fields! { beachdb::inspect::foreign::journal::NamedTable:
        has_range_keys is_end_excluded keys lacks_times oldest_blob path seqnos size
    }
}

#[cfg(feature = "server")]
mod with_server {
    use beachdb::cluster::ClusterEvent::{Ended as _, Guest as _, Leader as _};
    use beachdb::cluster::{
        ClusterEvent as _, ClusterEventSink as _, ForwardedClient as _, NO_LEADER_ERROR as _,
        StoreSnapshot as _,
    };
    use beachdb::crash::linear::is_linearizable as _;
    use beachdb::crash::model::linearizability as _;
    use beachdb::crash::model::linearizability::KeyAction::{
        Increment as _, Read as _, Write as _, WriteNew as _,
    };
    use beachdb::crash::model::linearizability::{
        ClientAction as _, KeyAction as _, is_linear as _, is_linearizable as _,
    };
    use beachdb::lab::linear::is_linearizable as _;
    use beachdb::lab::model::linearizability as _;
    use beachdb::lab::model::linearizability::KeyAction::{
        Increment as _, Read as _, Write as _, WriteNew as _,
    };
    use beachdb::lab::model::linearizability::{
        ClientAction as _, KeyAction as _, is_linear as _, is_linearizable as _,
    };
    use beachdb::runtime::sockets::raise_backlog as _;
    use beachdb::server::RespValue::{Bytes as _, List as _, Number as _, Refusal as _, Word as _};
    use beachdb::server::{
        NodeOptions as _, NodeStart as _, PeerTls as _, RespClient as _, RespValue as _,
    };

    members! { beachdb::cluster::Replica: forward_to_leader }
    members! { beachdb::server::Caller: connect_local connect_with_timeout }
    members! { beachdb::server::RespClient:
        answer beside connect_local connect_with_patience connect_with_timeout send
    }
    members! { beachdb::server::Server: bind_with_election_timeout }
    fields! { beachdb::cluster::ForwardedClient: input introduction output socket }
    fields! { beachdb::crash::model::linearizability::ClientAction: action began client ended }
    fields! { beachdb::lab::model::linearizability::ClientAction: action began client ended }
}
