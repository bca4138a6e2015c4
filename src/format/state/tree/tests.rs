use proptest::prelude::*;

use super::*;
use crate::format::key::{InternalKey, Trailer};
#[cfg(target_os = "linux")]
use crate::format::state::State;
use crate::format::table::Handle;
use crate::types::{FileId, ValueKind};

/// An SSTable with the keys `first..=last`. Its sequence numbers are derived from its file number.
fn table(number: u64, first: u64, last: u64) -> TableMeta {
    let key = |key: u64| InternalKey {
        user: key.to_be_bytes().to_vec(),
        trailer: Trailer::new(SeqNo(number), ValueKind::Put),
    };
    let handle = Handle { offset: 0, size: 0 };
    TableMeta {
        number: FileNumber(number),
        id: FileId(number),
        size: 1,
        smallest: key(first),
        largest: key(last),
        min_seqno: SeqNo(number / 2),
        max_seqno: SeqNo(number / 2),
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

fn adding(tables: impl IntoIterator<Item = (u8, TableMeta)>) -> Edit {
    let tables_added = tables.into_iter().map(|(level, table)| (Level(level), table)).collect();
    Edit { tables_added, ..Edit::default() }
}

fn numbers(tree: &Tree, level: u8) -> Vec<u64> {
    tree.level(Level(level)).map(|table| table.number.0).collect()
}

/// L0 is sorted by age and the other levels by key, for any order of edits. The SSTables of one
/// ingest are adjacent.
#[test]
fn each_level_has_its_order() {
    let mut tree = Tree::default();
    for number in [4, 9, 5, 2] {
        let edit =
            adding([(0, table(number, 1, 9)), (3, table(number + 100, 9 - number, 9 - number))]);
        tree.apply(&edit).expect("an edit");
    }
    assert_eq!(numbers(&tree, 0), [9, 5, 4, 2]);
    assert_eq!(numbers(&tree, 3), [109, 105, 104, 102]);
    assert_eq!(tree.count(), 8);
    assert_eq!(tree.table(FileNumber(105)).map(|(level, _)| level), Some(Level(3)));
}

/// Each kind of invalid SSTable change is rejected with its own message.
#[test]
fn an_edit_that_contradicts_the_tree_is_refused() {
    let mut tree = Tree::default();
    tree.apply(&adding([(0, table(1, 1, 5)), (6, table(2, 10, 20))])).expect("an edit");
    let removing = |level, number| Edit {
        tables_removed: vec![(Level(level), FileNumber(number))],
        ..Edit::default()
    };

    for (edit, reason) in [
        (removing(0, 2), "SSTable 000002 is not in L0"),
        (removing(7, 2), "there is no level L7"),
        (removing(0, 3), "SSTable 000003 is not in L0"),
        (adding([(3, table(1, 1, 5))]), "SSTable 000001 is added twice"),
        (adding([(0, table(3, 1, 5)), (4, table(3, 1, 5))]), "SSTable 000003 is added twice"),
        (adding([(7, table(3, 1, 5))]), "there is no level L7"),
        (adding([(6, table(3, 1, 10))]), "SSTable 000003 overlaps another in L6"),
        (adding([(6, table(3, 20, 30))]), "SSTable 000003 overlaps another in L6"),
        (adding([(6, table(3, 12, 13))]), "SSTable 000003 overlaps another in L6"),
        (adding([(6, table(3, 1, 30))]), "SSTable 000003 overlaps another in L6"),
        (
            adding([(5, table(3, 1, 3)), (5, table(4, 3, 4))]),
            "SSTable 000004 overlaps another in L5",
        ),
        // These SSTables have reversed bounds.
        (adding([(6, table(3, 15, 1))]), "SSTable 000003 overlaps another in L6"),
        (adding([(6, table(3, 10, 1))]), "SSTable 000003 overlaps another in L6"),
    ] {
        assert_eq!(tree.around(&edit).apply(&edit), Err(reason.to_owned()));
        assert_eq!(tree.clone().apply(&edit), Err(reason.to_owned()));
    }
}

prop_compose! {
    /// An edit over a small range of file numbers and keys, so that many edits conflict with the
    /// tree.
    fn edits()(
        removed in prop::collection::vec((0u8..4, 0u64..12), 0..3),
        added in prop::collection::vec((0u8..4, 0u64..12, 0u64..30, 0u64..5), 0..3),
    ) -> Edit {
        let added = added.into_iter();
        Edit {
            tables_removed: removed.into_iter().map(|(l, n)| (Level(l), FileNumber(n))).collect(),
            ..adding(added.map(|(level, number, first, more)| {
                (level, table(number, first, first + more))
            }))
        }
    }
}

proptest! {
    /// Applying an edit to `tree.around(edit)` gives the same result as applying it to the whole
    /// tree. Accepted edits build up the tree for the later ones.
    #[test]
    fn the_surroundings_of_an_edit_speak_for_the_tree(
        edits in prop::collection::vec(edits(), 1..40)
    ) {
        let mut tree = Tree::default();
        for edit in edits {
            let mut after = tree.clone();
            let taken = after.apply(&edit);
            prop_assert_eq!(&tree.around(&edit).apply(&edit), &taken);
            if taken.is_ok() {
                prop_assert_eq!(after.tables().count(), after.count());
                tree = after;
            }
        }
    }
}

/// Applying 16 times as many SSTables takes about 16 times as long, both in a single edit and with
/// one edit each. A quadratic algorithm would take 256 times as long. Because the machine may be
/// busy, the test measures CPU time and takes the fastest of several runs.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_time_for_an_edit_does_not_grow_with_the_tree() {
    let processor_ns = || -> u64 {
        // Yielding updates the CPU time, which is otherwise updated only at each scheduler tick.
        std::thread::yield_now();
        let stat = std::fs::read_to_string("/proc/thread-self/schedstat").expect("its times");
        stat.split(' ').next().and_then(|ns| ns.parse().ok()).expect("a number")
    };
    let fastest = |work: &dyn Fn()| {
        let run = |_| {
            let started = processor_ns();
            work();
            processor_ns() - started
        };
        (0..7).map(run).min().unwrap_or_default()
    };

    // Generates `count` SSTables in a scattered key order, neither ascending nor descending.
    let scattered = |count: u64| {
        (0..count).map(move |n| (n * 7919) % count).map(|n| (6, table(n + 1, 10 * n, 10 * n + 9)))
    };
    let at_once = |count| {
        let edit = adding(scattered(count));
        fastest(&|| State::default().apply(&edit).expect("an edit"))
    };
    let one_by_one = |count| {
        let edits: Vec<Edit> = scattered(count).map(|table| adding([table])).collect();
        fastest(&|| {
            let mut state = State::default();
            for edit in &edits {
                state.check(edit).expect("an edit");
                state.apply(edit).expect("an edit");
            }
        })
    };

    for (what, time) in [("at once", &at_once as &dyn Fn(u64) -> u64), ("one by one", &one_by_one)]
    {
        let few = time(1_000);
        let many = time(16_000);
        println!("{what}: {few} ns for 1,000 tables, {many} ns for 16,000");
        assert!(many < few * 80, "{what}: {few} ns for 1,000 tables, {many} ns for 16,000");
    }
}
