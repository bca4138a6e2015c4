//! Checks the protocols for lock-free reads, in every interleaving that the memory model allows.
//!
//! These are models and not the engine's own code, because `loom` cannot run an arena of raw
//! memory. Each model has the same atomics, in the same order and with the same memory orderings,
//! as the code that it is named after. All but the rotation model are also run with a weaker
//! ordering or a reordered step, and must then fail.

use loom::sync::atomic::{AtomicU64, Ordering};
use loom::sync::{Arc, Mutex};
use loom::thread;

/// Runs a model in every interleaving, and returns whether all its assertions hold.
fn holds(model: impl Fn() + Sync + Send + 'static) -> bool {
    let run = std::panic::AssertUnwindSafe(|| loom::model(model));
    std::panic::catch_unwind(run).is_ok()
}

/// Models a leaf of the memtable (`engine/memtable/node`). Each slot is written once, and one word
/// lists the used slots.
struct Leaf {
    permutation: AtomicU64,
    slots: [AtomicU64; 2],
}

impl Leaf {
    fn new() -> Leaf {
        Leaf { permutation: AtomicU64::new(0), slots: [AtomicU64::new(0), AtomicU64::new(0)] }
    }

    fn insert(&self, index: u64, publish: Ordering) {
        self.slots[index as usize].store(index + 1, Ordering::Relaxed);
        self.permutation.store(index + 1, publish);
    }

    /// Returns the number of entries, and asserts that each is completely written.
    fn count(&self) -> u64 {
        let count = self.permutation.load(Ordering::Acquire);
        for index in 0..count {
            assert_eq!(self.slots[index as usize].load(Ordering::Relaxed), index + 1, "half made");
        }
        count
    }
}

/// One writer inserts two entries and makes each visible. A reader must find every visible entry.
fn leaf_model(publish: Ordering, show: Ordering) -> bool {
    holds(move || {
        let leaf = Arc::new((Leaf::new(), AtomicU64::new(0)));
        let writer = {
            let leaf = Arc::clone(&leaf);
            thread::spawn(move || {
                for index in 0..2 {
                    leaf.0.insert(index, publish);
                    leaf.1.store(index + 1, show);
                }
            })
        };
        let visible = leaf.1.load(Ordering::Acquire);
        assert!(leaf.0.count() >= visible, "an entry that is visible is not there");
        writer.join().expect("the writer");
    })
}

/// With the engine's orderings, a reader finds every visible entry completely written. With relaxed
/// stores to the permutation and to the visible sequence number, the model fails.
#[test]
fn a_reader_finds_every_visible_entry_of_a_leaf() {
    assert!(leaf_model(Ordering::Release, Ordering::Release));
    assert!(!leaf_model(Ordering::Relaxed, Ordering::Relaxed));
}

/// Models the split of a leaf. The writer copies the entry to a new leaf, points the parent to the
/// new leaf, and inserts the next entry there. A reader that still uses the old leaf finds all the
/// earlier entries.
fn split_model(publish: Ordering) -> bool {
    holds(move || {
        // The leaves, the index of the leaf that the parent points to, and the visible sequence
        // number.
        let tree = Arc::new(([Leaf::new(), Leaf::new()], AtomicU64::new(0), AtomicU64::new(0)));
        tree.0[0].insert(0, Ordering::Release);
        tree.2.store(1, Ordering::Release);
        let writer = {
            let tree = Arc::clone(&tree);
            thread::spawn(move || {
                // A node is built before it is reachable, so relaxed stores are enough.
                tree.0[1].slots[0].store(1, Ordering::Relaxed);
                tree.0[1].permutation.store(1, Ordering::Relaxed);
                tree.1.store(1, publish);
                tree.0[1].insert(1, Ordering::Release);
                tree.2.store(2, Ordering::Release);
            })
        };
        let visible = tree.2.load(Ordering::Acquire);
        let leaf = tree.1.load(Ordering::Acquire);
        assert!(tree.0[leaf as usize].count() >= visible, "an entry was lost in the split");
        writer.join().expect("the writer");
    })
}

/// While a leaf is split, every visible entry stays reachable; if the new leaf were published with
/// a relaxed store, it might not.
#[test]
fn a_split_hides_nothing() {
    assert!(split_model(Ordering::Release));
    assert!(!split_model(Ordering::Relaxed));
}

/// Models a memtable rotation between two writes. The superversion includes the second memtable
/// before any write in it is visible (`StoreReader::replace_superversion`,
/// `StoreWriter::commit_group`). If `first` is set, the reader loads the superversion before the
/// visible sequence number, as `StoreReader::seqno_of` does.
fn rotation_model(first: bool) -> bool {
    holds(move || {
        // The entries of the two memtables, whether the superversion has the second memtable, the
        // visible sequence number, and the last acknowledged write.
        let cells: [AtomicU64; 5] = std::array::from_fn(|_| AtomicU64::new(0));
        let store = Arc::new(cells);

        let writer = {
            let store = Arc::clone(&store);
            thread::spawn(move || {
                let [one, two, view, visible, acknowledged] = &*store;
                one.store(1, Ordering::Release);
                visible.store(1, Ordering::Release);
                view.store(1, Ordering::Release);
                two.store(1, Ordering::Release);
                visible.store(2, Ordering::Release);
                acknowledged.store(2, Ordering::Release);
            })
        };

        let [one, two, view, visible, acknowledged] = &*store;
        let acknowledged = acknowledged.load(Ordering::Acquire);
        let (view, seqno) = if first {
            (view.load(Ordering::Acquire), visible.load(Ordering::Acquire))
        } else {
            let seqno = visible.load(Ordering::Acquire);
            (view.load(Ordering::Acquire), seqno)
        };

        let second = view == 1 && seqno >= 2 && two.load(Ordering::Acquire) == 1;
        let found = u64::from(seqno >= 1 && one.load(Ordering::Acquire) == 1) + u64::from(second);
        assert!(found >= acknowledged, "a write that had returned is not seen");
        // The state is consistent: a reader that sees the newer write also sees the older one.
        assert!(!second || found == 2);
        if view == 1 {
            assert_eq!(found, seqno, "the view holds all up to the number");
        }

        writer.join().expect("the writer");
    })
}

/// However a rotation interleaves with a read, the reader sees every acknowledged write and a
/// consistent state.
#[test]
fn a_superversion_and_a_sequence_number_are_consistent() {
    assert!(rotation_model(true));
}

/// Models taking a snapshot while a newer version becomes visible and a compaction decides which
/// versions to keep (`SnapshotList::pin`, `StoreWriter::merge_into`). If `inside` is set, the
/// visible sequence number is read while the snapshot list is locked.
fn snapshot_model(inside: bool) -> bool {
    holds(move || {
        // The pinned sequence numbers, the visible sequence number, and whether the old version
        // still exists.
        let store = Arc::new((Mutex::new(Vec::new()), AtomicU64::new(1), AtomicU64::new(1)));

        let compactor = {
            let store = Arc::clone(&store);
            thread::spawn(move || {
                store.1.store(2, Ordering::Release);
                let pinned = store.0.lock().expect("the list").clone();
                if !pinned.contains(&1) {
                    store.2.store(0, Ordering::Release);
                }
            })
        };

        let early = store.1.load(Ordering::Acquire);
        let seqno = {
            let mut pinned = store.0.lock().expect("the list");
            let seqno = if inside { store.1.load(Ordering::Acquire) } else { early };
            pinned.push(seqno);
            seqno
        };

        compactor.join().expect("the compactor");
        let kept = store.2.load(Ordering::Acquire) == 1;
        assert!(seqno == 2 || kept, "the version that the snapshot sees was dropped");
    })
}

/// A snapshot taken during a compaction never loses its version; it could, if the sequence number
/// were read before the list is locked.
#[test]
fn a_snapshot_reads_its_sequence_number_under_the_list_lock() {
    assert!(snapshot_model(true));
    assert!(!snapshot_model(false));
}
