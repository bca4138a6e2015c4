//! Names the public paths in `beachdb::table`.

use beachdb::format::block::Block;
use beachdb::format::key::Trailer;
use beachdb::format::table::Handle;
use beachdb::{Result, SeqNo};

use beachdb::table::{
    BlockCache, BlockEntry, BlockValue, CacheCounts, Cached, CachedBlock, Compression, Count,
    Index, Leaf, MissingPart, Stored, Table, TableIter, TableMeta, TableOrigin, TablePart,
    TableScan, TableStats, TableWriter, Unwatched, Watch, WriterOptions, from_disk, from_memory,
    is_from_memory, may_hold, may_read, read_block, read_footer, verified_index,
    without_larger_blocks,
};

values! { Unwatched }
members! { BlockCache: capacity counts held needed new set_capacity set_limits size }
members! { BlockEntry: into_value value }
fields! { CacheCounts: blocks inserted evicted forgotten }
same! { CachedBlock = Cached<Block> }
same! { Compression = beachdb::Compression }
variants! { Compression: None Lz4 }
variants! { Count:
    FilterNegative FilterPassed FilterFalsePositive CacheHit CacheMiss BlockRead BlockBytesRead
}
members! { Index: block check_last count find handle new size }
members! { Leaf: find handle positions user_key }
fields! { MissingPart: table part }
fields! { Stored: block sealed compression incompressible place }
members! { Table:
    block_count check_file data_block fetch get index may_contain meta open open_file open_in path
    pinned_size place_of properties verify verify_parts with_stats
}
signatures! { Table:
    fn for_each_place(this: &Table, visit: impl FnMut(Vec<u8>, Handle)) -> Result<()>;
    fn get_watched(
        this: &Table, user: &[u8], seqno: SeqNo, hash: u64, watch: &mut impl Watch
    ) -> Result<Option<(Trailer, BlockEntry)>>;
}
members! { TableIter:
    begins_block expired_until first key last new next prev seek seek_before table valid value
    value_pinned without_caching
}
same! { TableMeta = beachdb::format::table::TableMeta }
fields! { TableOrigin: store number id level origin job inputs created_ms }
variants! { TablePart: Root Filter { 0 } Leaf { 0 } Data { 0 } }
members! { TableScan: block_bytes entry new next_block reused_for step stored table trailer }
members! { TableStats: add count filter_bytes get index_bytes open_tables }
fields! { TableWriter: applied_upto timeline }
members! { TableWriter: add add_block counted_bytes entries finish new written_bytes }
fields! { WriterOptions: block_size compression filter_bits_per_key sync_bytes }
