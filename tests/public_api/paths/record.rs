//! Names the public paths in `beachdb::record`.

use beachdb::record::{
    Bad, FileType, Item, LogScan, OnFrame, Scanner, Writer, WrittenFrame, identify, no_dir,
    read_current, read_header, scan_log,
};

fields! { Bad: offset detail flipped frames_after bytes }
variants! { FileType: Log Manifest Table Current Unknown }
members! { FileType: tool }
variants! { Item:
    Frame { offset kind synced_upto payload size } Bad { offset end data_end detail flipped }
    Zeros { offset end }
}
fields! { LogScan: header size valid_end records promised manifest_promise closed ended first_bad }
members! { Scanner: new next offset }
members! { Writer: discard_pending end file id new pending_size push trace write written }
members! { WrittenFrame: is_there }
