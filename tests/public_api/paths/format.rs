//! Names the public paths in `beachdb::format`.

use beachdb::format::{FORMAT_VERSION, TABLE_VERSION};

mod attributes {
    use beachdb::format::attributes::{ATTRIBUTES_SIZE, Attributes};

    same! { Attributes = beachdb::Attributes }
}

mod batch {
    use beachdb::format::batch::{
        BATCH_HEADER_SIZE, BATCH_SIZE_MAX, Decoder, Op, TIME_KEY, WriteBatch, broken_limit,
        read_time, validate,
    };

    members! { Decoder: left new }
    same! { Op = beachdb::Op }
    variants! { Op: Put PutWith Delete DeleteRange }
    same! { WriteBatch = beachdb::WriteBatch }
}

mod block {
    use beachdb::format::block::{
        Block, BlockKind, Builder, CONTENT_SIZE_MAX, Compression, PrefixPlace, Sealed, Sealer,
        TRAILER_SIZE, check, compression_of, origin, unseal, unseal_into,
    };

    members! { Block:
        compare content count into_content key_is lower_bound new place prefix search size
        size_of_first suffix touch_keys trailer user_key value value_range verify_order
    }
    variants! { BlockKind: Data Index Filter Properties Root }
    members! { BlockKind: from_repr }
    members! { Builder: add add_within count finish first_key is_empty new raw_size size size_with }
    same! { Compression = beachdb::Compression }
    variants! { Compression: None Lz4 }
    variants! { PrefixPlace: Before After Within { 0 } }
    fields! { Sealed: kind compression is_arranged content_size stored }
    members! { Sealer: copy new seal }
}

mod coding {
    use beachdb::format::coding::{
        ByteReader, FlippedBit, crc32, find_flipped_bit, mix, put_field, put_sized, put_varint,
    };

    members! { ByteReader: field is_empty new position sized take u16 u32 u64 u8 varint }
    signatures! { ByteReader:
        fn array['a, const N: usize](this: &mut ByteReader<'a>) -> Option<[u8; N]>;
    }
    variants! { FlippedBit: Data { byte bit } Checksum { bit } }
}

mod edit {
    use beachdb::format::edit::{
        Counters, Edit, HINT_TAG_MIN, Lineage, LogMeta, Reason, StoreInfo,
    };

    fields! { Edit:
        time_ms reason job store next_file last_seqno logs_added logs_grown logs_ended logs_dropped
        logs_dropped_upto log_synced tables_added tables_removed lineage counters timeline
    }
    members! { Edit: decode encode }
    fields! { Lineage: previous edits rollovers }
    fields! { LogMeta: number id size }
    variants! { Reason: Create Flush Compaction Move Ingest Recovery Grow Rollover Rotate }
    members! { Reason: from_repr }
    fields! { StoreInfo: id comparator format_version }
}

mod filter {
    use beachdb::format::filter::{Filter, build, hash, insert, line_index};

    members! { Filter: decode fill line_count may_contain may_contain_in piece probes size }
}

mod foreign {
    use beachdb::format::foreign::{HEAD_SIZE, database, may_tell, recognise};

    #[cfg(feature = "cli")]
    mod batch {
        use beachdb::format::foreign::batch::{BatchItem, ForeignBatch, ForeignOp};

        variants! { BatchItem:
            Op { 0 } Note { 0 } Begin { is_early } Prepared { 0 } Commit { 0 1 } Rollback { 0 }
        }
        fields! { ForeignBatch: first count }
        members! { ForeignBatch: commit decode ops }
        fields! { ForeignOp: family key trailer kind value is_prepared }
    }

    #[cfg(feature = "cli")]
    mod content {
        use beachdb::format::foreign::content::{NamedTable, Undecodable, split_key};

        fields! { NamedTable:
            size keys is_end_excluded seqnos path oldest_blob has_range_keys lacks_times
        }
        variants! { Undecodable: Malformed Unknown { 0 } }
    }

    #[cfg(feature = "cli")]
    mod dialect {
        use beachdb::format::foreign::dialect::{Dialect, ForeignKind};

        variants! { Dialect: LevelDb RocksDb Pebble }
        members! { Dialect: id kind name }
        variants! { ForeignKind: Value Deletion Merge RangeDeletion Blob Columns TimedValue }
        members! { ForeignKind: id }
    }

    #[cfg(feature = "cli")]
    mod edit {
        use beachdb::format::foreign::edit::{
            BlobAmount, ForeignEdit, ForeignFamily, ForeignState,
        };

        fields! { BlobAmount: count size }
        fields! { ForeignEdit:
            family family_added is_family_dropped group_rest id comparator log previous_log
            log_to_keep next_file last_seqno tables_removed tables_added blobs_added garbage
            logs_tracked logs_tracked_from other_tags
        }
        members! { ForeignEdit: decode }
        fields! { ForeignFamily: name comparator log tables }
        members! { ForeignFamily: blobs }
        fields! { ForeignState:
            families previous_log log_to_keep next_file last_seqno tracked_logs
        }
        members! { ForeignState: apply is_complete waiting }
    }

    #[cfg(feature = "cli")]
    mod record {
        use beachdb::format::foreign::record::{
            BLOCK_SIZE, HEADER_SIZE, PieceRole, RecordPiece, SYNCED_SIZE, any_piece, claimed_size,
            is_packed, masked, mend, piece, previous_log, time_sizes,
        };

        variants! { PieceRole:
            Part { is_first is_last } Compression TimeSizes Previous End Unknown { 0 }
        }
        variants! { RecordPiece: Intact { role header log data } Cut { 0 } Invalid }
    }

    #[cfg(feature = "cli")]
    mod table {
        use beachdb::format::foreign::table::{
            FOOTER_SIZE_MAX, ForeignFooter, ForeignFormat, ForeignHandle, SIZE_MAX, TRAILER_SIZE,
            has_magic,
        };

        fields! { ForeignFooter: offset format meta index }
        members! { ForeignFooter: decode mended }
        fields! { ForeignFormat: dialect version checksum }
        members! { ForeignFormat: LEVELDB has_value_prefix }
        fields! { ForeignHandle: offset size }
        members! { ForeignHandle: end read }

        mod checksum {
            use beachdb::format::foreign::table::checksum::{
                BlockChecksum, ChecksumKind, is_compression, possible_sizes,
            };

            fields! { BlockChecksum: kind context }
            members! { BlockChecksum: block_sizes fitted flipped_bit is_intact of }
            variants! { ChecksumKind: None Crc32c Xxh32 Xxh64 Xxh3 }
            members! { ChecksumKind: from_repr }
        }

        mod entries {
            use beachdb::format::foreign::table::entries::{ForeignEntries, IndexEncoding};

            members! { ForeignEntries:
                advance advance_index finish into_bytes is_done may_be new share_of value
                value_place
            }
            fields! { IndexEncoding: is_delta has_first_key is_user_key has_two_levels }
        }

        mod properties {
            use beachdb::format::foreign::table::properties::ForeignProperties;

            values! { ForeignProperties }
            fields! { ForeignProperties: 0 }
            members! { ForeignProperties:
                comparator decode family family_name handle has_timestamps index_encoding ingested
                is_of_pebble lacks_timestamps late_bytes merge_operator number
            }
        }

        mod unpack {
            use beachdb::format::foreign::table::unpack::{ForeignCompression, Unpacker};

            variants! { ForeignCompression: None Snappy Zlib Deflate Lz4 Zstd }
            members! { ForeignCompression: of }
            members! { Unpacker: unpack with_dictionary }
        }
    }

    #[cfg(feature = "cli")]
    mod value {
        use beachdb::format::foreign::value::{
            BLOB_HEADER_SIZE, BlobPlace, BlobReference, WideColumns, blob, blob_reference, columns,
        };

        fields! { BlobPlace: file offset size compression }
        fields! { BlobReference: expires place inline }
    }
}

mod frame {
    use beachdb::format::frame::{
        BatchPayload, ClosePayload, Decoded, EndPayload, FRAME_ALIGN, FRAME_HEADER_SIZE, FrameKind,
        GapPayload, Head, LogRecord, MAGIC, MEND_SIZE_MAX, MarkPayload, PAYLOAD_SIZE_MAX,
        TERMINATOR, TimePayload, decode, encode, encode_header, frame_size, head,
    };

    fields! { BatchPayload: first batch }
    members! { BatchPayload: decode encode_first }
    fields! { ClosePayload: log_end manifest manifest_synced }
    members! { ClosePayload: decode encode }
    variants! { Decoded:
        Frame { kind synced_upto payload size } Torn { size } Zeros Damaged { detail flipped }
    }
    fields! { EndPayload: log_end }
    members! { EndPayload: decode encode }
    variants! { FrameKind: Batch Mark Close End Edit Gap Time }
    members! { FrameKind: from_repr }
    fields! { GapPayload: offset size }
    members! { GapPayload: decode encode }
    fields! { Head: kind synced_upto payload_size }
    members! { Head: is_whole size }
    variants! { LogRecord:
        Batch { 0 1 } Mark { 0 } Close { 0 } End { 0 } Gap { 0 } Time { 0 } Nonsense
    }
    members! { LogRecord: ops }
    fields! { MarkPayload: manifest manifest_synced }
    members! { MarkPayload: decode encode }
    fields! { TimePayload: first time_ms }
    members! { TimePayload: decode encode }
}

mod header {
    use beachdb::format::header::{FileKind, HEADER_SIZE, Header, HeaderError};

    variants! { FileKind: Wal Manifest }
    members! { FileKind: magic name sniff }
    fields! { Header: kind version number id store created_ms }
    members! { Header: decode encode }
    variants! { HeaderError: TooShort NotOurs { 0 } Newer { 0 } Damaged { 0 } }
}

mod key {
    use beachdb::format::key::{
        InternalKey, KEY_SIZE_MAX, Trailer, VALUE_SIZE_MAX, compare, separator,
    };
}

mod keyspace {
    use std::ops::RangeBounds;

    use beachdb::format::keyspace::{
        DEFAULT_NAME, Key, KeyBounds, KeyRef, Keyspace, STORE_ORDER, StoredKey,
    };

    same! { dyn Key = dyn beachdb::Key }
    members! { KeyBounds: all begins_before ends_after everything from outer plain plain_below to }
    signatures! { KeyBounds:
        fn prefix(prefix: impl Key) -> KeyBounds;
        fn range[K: Key, R: RangeBounds<K>](range: R) -> KeyBounds;
        fn range_or_everything[K: Key, R: RangeBounds<K>](range: R) -> KeyBounds;
    }
    same! { KeyRef = beachdb::KeyRef }
    same! { Keyspace = beachdb::Keyspace }
    same! { StoredKey = beachdb::StoredKey }
}

mod names {
    use beachdb::format::names::{
        CHECKPOINT_TEMP, CLUSTER_INCOMING, CLUSTER_LOG, CURRENT, CURRENT_SIZE, CURRENT_TEMP,
        FileName, LOCK, decode_current, encode_current, log, manifest, old_log, parse, table,
        table_kept, table_obsolete, table_temp,
    };

    variants! { FileName:
        Table { 0 } TableAside { 0 } Log { 0 } OldLog { 0 } Manifest { 0 } Current CurrentTemp
        CheckpointTemp Lock Other
    }
    members! { FileName: number }
}

mod ranges {
    use beachdb::format::ranges::{
        Covered, RangeTombstone, RangeTombstones, ReaderBefore, after_prefix, ends, within_prefix,
    };

    fields! { Covered: from to seqno is_final }
    members! { RangeTombstones:
        append bury bury_all insert is_empty iter newest_within over size_bytes spans touch wrote
    }
}

mod state {
    use beachdb::format::state::{LogState, State, TablePosition, Tree};

    fields! { LogState: meta end }
    fields! { State:
        store next_file last_seqno logs logs_dropped_upto log_synced tree lineage counters edits
        timeline
    }
    members! { State: apply check tables to_edit }
    variants! { TablePosition<u8>: Age { 0 } Key { 0 } }
    members! { TablePosition<_>: of }
    members! { Tree: around count level overlapping table tables }
}

mod table {
    use beachdb::format::table::{
        BlockPlace, COMPARATOR, FOOTER_SIZE, FilterPieces, Footer, Handle, IndexBuilder, IndexForm,
        LeafPlace, MAGIC, Origin, PIECE_LINES, Properties, Root, TableExpiry, TableMeta,
        TableRanges, expiry, leaves, may_end_with,
    };

    fields! { BlockPlace: handle expires_ms }
    members! { BlockPlace: decode of }
    fields! { FilterPieces: probes lines checksums }
    members! { FilterPieces: place }
    members! { IndexBuilder: add finish new size with_whole_keys }
    variants! { IndexForm: Leaves Single WholeKeys }
    members! { IndexForm: of_version }
    fields! { LeafPlace: size checksum blocks expires_ms }
    members! { LeafPlace: decode }
    fields! { Root: filter leaves }
    members! { Root: build decode }
}

mod timeline {
    use beachdb::format::timeline::{MARK_MS, Period, TimedRun, Timeline};

    fields! { TimedRun: first last period }
    members! { Timeline: add end_at last_at mark period_of period_over set stretches thin }
}
