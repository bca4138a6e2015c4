//! Chooses the deepest possible level for an ingested SSTable. Does no I/O.

use crate::engine::compaction::state::JobRange;
use crate::format::state::Tree;
use crate::format::table::TableMeta;
use crate::types::Level;

/// Returns the level for an ingested SSTable: the deepest level that the SSTable can reach from L0
/// without meeting data in its key range. Returns L0 if L0 itself overlaps. Overlapping data is
/// older, so it must stay below the ingested SSTable.
///
/// A running compaction may write SSTables anywhere in its key range at its output level, and
/// assumes that its inputs include everything above that level. So an SSTable that overlaps this
/// key range may go only to L0, or to a level below the compaction's output level.
pub(super) fn level_for(tree: &Tree, table: &TableMeta, running: Option<&JobRange>) -> Level {
    let touches = |smallest: &[u8], largest: &[u8]| {
        smallest <= table.largest.user.as_slice() && table.smallest.user.as_slice() <= largest
    };
    let is_clear = |level: &Level| match level {
        Level(0) => {
            !tree.level(*level).any(|other| touches(&other.smallest.user, &other.largest.user))
        }
        _ => tree.overlapping(*level, table).next().is_none(),
    };

    let deepest = (0..=Level::MAX.0).map(Level).take_while(is_clear).last().unwrap_or(Level(0));
    if let Some(job) = running
        && touches(&job.smallest, &job.largest)
        && deepest <= job.output
    {
        return Level(0);
    }
    deepest
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::format::edit::Edit;
    use crate::format::key::{InternalKey, Trailer};
    use crate::format::state::State;
    use crate::format::table::Handle;
    use crate::types::{FileId, FileNumber, SeqNo, ValueKind};

    fn table(smallest: &str, largest: &str) -> TableMeta {
        let key = |user: &str| InternalKey {
            user: user.as_bytes().to_vec(),
            trailer: Trailer::new(SeqNo(1), ValueKind::Put),
        };
        let handle = Handle { offset: 0, size: 0 };
        TableMeta {
            number: FileNumber(1),
            id: FileId(1),
            size: 1,
            smallest: key(smallest),
            largest: key(largest),
            min_seqno: SeqNo(1),
            max_seqno: SeqNo(1),
            entries: 1,
            tombstones: 0,
            raw_bytes: 1,
            filter: handle,
            properties: handle,
            index: handle,
            ranges: Default::default(),
            expiry: Default::default(),
        }
    }

    fn tree(tables: &[(u8, &str, &str)]) -> Arc<Tree> {
        let mut edit = Edit::default();
        for (number, (level, smallest, largest)) in (1..).map(FileNumber).zip(tables) {
            let table = TableMeta { number, ..table(smallest, largest) };
            edit.tables_added.push((Level(*level), table));
        }
        let mut state = State::default();
        state.apply(&edit).expect("a tree");
        state.tree
    }

    /// An SSTable sinks past levels with nothing in its range, and stops above the first level that
    /// overlaps it. Deeper levels do not matter. One shared key is an overlap; a gap between two
    /// SSTables is not.
    #[test]
    fn a_table_is_placed_above_the_first_overlapping_level() {
        let levels = tree(&[(0, "m", "p"), (3, "a", "c"), (3, "e", "g"), (6, "a", "z")]);
        for (smallest, largest, level) in [
            ("n", "n", 0),
            ("a", "z", 0),
            ("p", "q", 0),
            ("q", "r", 5),
            ("d", "d", 5),
            ("d", "e", 2),
            ("c", "d", 2),
            ("b", "b", 2),
        ] {
            let found = level_for(&levels, &table(smallest, largest), None);
            assert_eq!(found, Level(level), "{smallest}..{largest}");
        }
        assert_eq!(level_for(&tree(&[]), &table("a", "z"), None), Level::MAX);
    }

    /// Within its key range, a compaction from L3 into L4 leaves only L0 and the levels below L4
    /// free.
    #[test]
    fn a_table_stays_out_of_a_running_jobs_way() {
        let span = |output| JobRange {
            output: Level(output),
            smallest: b"d".to_vec(),
            largest: b"k".to_vec(),
        };
        let tree = tree(&[(5, "a", "f"), (6, "a", "z")]);
        for (smallest, largest, output, level) in [
            ("g", "h", 4, 5),
            ("g", "h", 5, 0),
            ("a", "b", 4, 4),
            ("a", "d", 4, 0),
            ("k", "l", 6, 0),
            ("l", "m", 6, 5),
            ("g", "h", 0, 5),
        ] {
            let found = level_for(&tree, &table(smallest, largest), Some(&span(output)));
            assert_eq!(found, Level(level), "{smallest}..{largest} beside a job into L{output}");
        }
    }
}
