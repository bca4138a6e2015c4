//! Shows how far the range tombstones of SSTables reach. An SSTable's own keys include only the first
//! key of each range.

use crate::cli::{CliResult, Output, plural};
use crate::inspect::{RangeTombstone, TableMeta};
use crate::{Keyspace, Level};

/// The text lists this many range tombstones. A queue can have thousands.
const SHOWN_MAX: usize = 10;

/// Prints a line for each of the first range tombstones in these SSTables.
pub(super) fn print(tables: &[(Level, TableMeta)], out: &mut Output) -> CliResult<()> {
    let mut all = tables.iter().flat_map(|(_, table)| {
        table.ranges.tombstones.iter().map(move |tombstone| (table, tombstone))
    });
    for (table, RangeTombstone { from, to, seqno }) in all.by_ref().take(SHOWN_MAX) {
        let end = match Keyspace::split_end(from, to) {
            Some(end) => format!("up to {}", out.data.user_key(end)),
            None => "to the end of its keyspace".to_owned(),
        };
        let from = out.data.key(from);
        let name = super::file_name(table, out);
        out.sentence("", &format!("range tombstone #{seqno} in {name} deletes from {from} {end}"))?;
    }

    match all.count() as u64 {
        0 => Ok(()),
        more => {
            out.line(format_args!("--json lists {} too", plural(more, "other range tombstone")))
        }
    }
}
