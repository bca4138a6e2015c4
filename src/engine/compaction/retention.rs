//! Decides which versions of a key a compaction keeps. These are the drop rules of a compaction
//! iterator; the loop that applies them is in `run`.
//!
//! This module is pure. It examines the versions of one user key, newest first. The live snapshots
//! divide the sequence numbers into stripes, and all versions within a stripe are visible to the
//! same readers.
//!
//! - Only the newest version in each stripe is kept. The others are *shadowed*: every reader that
//!   sees them also sees the newer version.
//! - A tombstone is needed only to hide older versions. If the next older version that is kept is
//!   also a tombstone, reads find nothing with either, so the newer tombstone is dropped. If no
//!   older version is kept and none exists outside the compaction, the tombstone hides nothing and
//!   is dropped too. This is correct for any set of snapshots: a read that would have reached the
//!   tombstone finds nothing either way.
//!
//! Both rules rely on an invariant of the tree. A version outside the compaction is either older
//! than every version of its key in the inputs, if its SSTable is older than the inputs, or else
//! newer than all of them. A snapshot taken after the snapshot list was read sees everything in the
//! inputs, so it needs only the newest version of each key.

use crate::format::key::Trailer;
use crate::format::table::TableMeta;
use crate::types::SeqNo;

/// Decides which versions to keep, one key after another.
#[derive(Debug)]
pub(super) struct RetentionPolicy<'a> {
    /// Live snapshots, ascending.
    snapshots: &'a [SeqNo],
    /// The snapshot stripe (interval between two snapshots) of the last version kept, or `None` if
    /// no version of this key is kept yet.
    stripe: Option<usize>,
    /// A tombstone whose output is deferred until it is known whether an older version of its key
    /// remains.
    held: Option<Trailer>,
}

/// What to do with a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VersionVerdict {
    /// Write the version. If a tombstone of the same key was held back, it is given here and must
    /// be written first.
    Keep(Option<Trailer>),
    /// Hold the version back. It is a tombstone, needed only if an older version follows.
    Hold,
    /// Hold this tombstone back, and drop the newer tombstone that was held so far.
    HoldInstead,
    /// Drop the version, because a newer one hides it from all readers.
    Shadowed,
}

impl<'a> RetentionPolicy<'a> {
    /// Creates a policy for these live snapshots, which must be in ascending order.
    pub(super) fn new(snapshots: &'a [SeqNo]) -> RetentionPolicy<'a> {
        debug_assert!(snapshots.is_sorted(), "snapshots must be in ascending order");
        RetentionPolicy { snapshots, stripe: None, held: None }
    }

    /// Ends the current key and returns the held tombstone, if any. That tombstone is needed only
    /// if an older version of the key may exist outside the compaction.
    #[inline]
    pub(super) fn end_key(&mut self) -> Option<Trailer> {
        self.stripe = None;
        self.held.take()
    }

    /// Drops the held tombstone. Returns whether there was one.
    pub(super) fn drop_held(&mut self) -> bool {
        self.held.take().is_some()
    }

    /// Decides what to do with the next version of the key, which must be older than the previous
    /// versions.
    #[inline]
    pub(super) fn decide(&mut self, trailer: Trailer) -> VersionVerdict {
        let stripe = self.stripe_of(trailer.seqno());
        if self.stripe.replace(stripe) == Some(stripe) {
            return VersionVerdict::Shadowed;
        }
        if !trailer.is_tombstone() {
            return VersionVerdict::Keep(self.held.take());
        }
        match self.held.replace(trailer) {
            None => VersionVerdict::Hold,
            Some(_) => VersionVerdict::HoldInstead,
        }
    }

    /// Returns the entry's snapshot stripe: the number of snapshots that are too old to see
    /// `seqno`.
    #[inline]
    fn stripe_of(&self, seqno: SeqNo) -> usize {
        match self.snapshots.last() {
            // A snapshot at sequence number s sees entries up to and including s (Rule 13 in
            // docs/internals/durability.md).
            Some(&last) if seqno <= last => self.snapshots.partition_point(|&s| s < seqno),
            _ => self.snapshots.len(),
        }
    }
}

/// The SSTables outside a compaction that may hold versions older than its inputs.
///
/// Keys must be checked in ascending order.
#[derive(Clone, Debug, Default)]
pub(crate) struct OlderTables<'a> {
    /// SSTables that may overlap each other.
    loose: Vec<&'a TableMeta>,
    /// Sorted runs of non-overlapping SSTables. An SSTable is removed from its run once the checked
    /// keys have passed its end.
    runs: Vec<&'a [&'a TableMeta]>,
}

impl<'a> OlderTables<'a> {
    /// Creates the set. The SSTables in `loose` may overlap. Each of `runs` must be sorted by key,
    /// without overlap.
    #[must_use]
    pub(crate) fn new(
        loose: Vec<&'a TableMeta>,
        runs: Vec<&'a [&'a TableMeta]>,
    ) -> OlderTables<'a> {
        OlderTables { loose, runs }
    }

    /// Whether an older version of the key may exist.
    pub(super) fn may_hold(&mut self, user: &[u8]) -> bool {
        let begins = |table: &TableMeta| table.smallest.user.as_slice() <= user;
        let ends = |table: &TableMeta| table.largest.user.as_slice() < user;
        if self.loose.iter().any(|table| begins(table) && !ends(table)) {
            return true;
        }

        for run in &mut self.runs {
            while let Some((first, rest)) = run.split_first()
                && ends(first)
            {
                *run = rest;
            }
            if run.first().is_some_and(|table| begins(table)) {
                return true;
            }
        }
        false
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::format::key::InternalKey;
    use crate::format::table::Handle;
    use crate::support::by_tier;
    use crate::types::{FileId, FileNumber, ValueKind};

    /// Returns the sequence number of the value that a read at `seqno` finds. `versions` is sorted
    /// newest first.
    fn read(versions: &[Trailer], seqno: u64) -> Option<u64> {
        let found = versions.iter().find(|version| version.seqno().0 <= seqno)?;
        (found.kind() == Some(ValueKind::Put)).then_some(found.seqno().0)
    }

    /// Returns the versions that a compaction keeps, and the numbers of shadowed versions and of
    /// tombstones that it drops.
    fn merge(versions: &[Trailer], snapshots: &[SeqNo], older: bool) -> (Vec<Trailer>, [usize; 2]) {
        let mut retention = RetentionPolicy::new(snapshots);
        let mut kept = Vec::new();
        let mut shadowed = 0;
        let mut tombstones = 0;
        for &version in versions {
            match retention.decide(version) {
                VersionVerdict::Keep(held) => kept.extend(held.into_iter().chain([version])),
                VersionVerdict::Hold => {}
                VersionVerdict::HoldInstead => tombstones += 1,
                VersionVerdict::Shadowed => shadowed += 1,
            }
        }
        match retention.end_key() {
            Some(held) if older => kept.push(held),
            Some(_) => tombstones += 1,
            None => {}
        }
        (kept, [shadowed, tombstones])
    }

    /// Builds versions with sequence numbers 2, 4, 6, …, newest first. Each bit of `kinds` selects
    /// a put or a delete.
    fn versions(count: usize, kinds: u32) -> Vec<Trailer> {
        let kind = |i| if kinds >> i & 1 == 1 { ValueKind::Put } else { ValueKind::Delete };
        (1..=count).rev().map(|i| Trailer::new(SeqNo(2 * i as u64), kind(i - 1))).collect()
    }

    /// Checks every history of up to six versions against every set of snapshots at, between,
    /// before and after them. Outside the compaction there is an older value, an older tombstone or
    /// nothing. Every snapshot and the latest reader must get the same result before and after. The
    /// output must also be minimal: removing any kept version could change what some reader sees.
    #[test]
    fn retention_preserves_every_read_and_is_minimal() {
        let mut cases = 0;
        for count in 1..=by_tier(4, 6usize) {
            for kinds in 0..1 << count {
                let versions = versions(count, kinds);
                // Snapshots at 1, 2, …, 2 × count + 1.
                for set in 0..1u32 << (2 * count + 1) {
                    let snapshots: Vec<SeqNo> = (0..=2 * count as u64)
                        .filter(|i| set >> i & 1 == 1)
                        .map(|i| SeqNo(i + 1))
                        .collect();
                    check(&versions, &snapshots);
                    cases += 1;
                }
            }
        }
        assert!(cases > by_tier(9000, 500_000), "{cases} cases");
    }

    fn check(versions: &[Trailer], snapshots: &[SeqNo]) {
        let value = Trailer::new(SeqNo(0), ValueKind::Put);
        let tombstone = Trailer::new(SeqNo(0), ValueKind::Delete);
        let readers = || snapshots.iter().map(|s| s.0).chain([SeqNo::MAX.0]);
        let same = |left: &[Trailer], elsewhere: Option<Trailer>| {
            let with = |list: &[Trailer]| -> Vec<Trailer> {
                list.iter().copied().chain(elsewhere).collect()
            };
            let before = with(versions);
            let after = with(left);
            readers().all(|reader| read(&before, reader) == read(&after, reader))
        };

        for older in [true, false] {
            let (kept, dropped) = merge(versions, snapshots, older);
            let context = || format!("{versions:?} at {snapshots:?}, older {older}: {kept:?}");
            assert_eq!(kept.len() + dropped[0] + dropped[1], versions.len(), "{}", context());
            assert!(kept.is_sorted_by(|a, b| a > b), "{}", context());

            // Reads must stay the same whatever lies outside the compaction, and every kept version
            // must be needed for that.
            let possible: &[Option<Trailer>] =
                if older { &[None, Some(value), Some(tombstone)] } else { &[None] };
            let right = |list: &[Trailer]| possible.iter().all(|&elsewhere| same(list, elsewhere));
            assert!(right(&kept), "{}", context());
            for index in 0..kept.len() {
                let mut fewer = kept.clone();
                fewer.remove(index);
                assert!(!right(&fewer), "{}, without {index}", context());
            }
        }
    }

    /// Shows on one example history which versions are kept for various sets of snapshots.
    #[test]
    fn example_histories_keep_the_expected_versions() {
        let put = |seqno| Trailer::new(SeqNo(seqno), ValueKind::Put);
        let del = |seqno| Trailer::new(SeqNo(seqno), ValueKind::Delete);
        let history = [put(9), del(7), put(5), del(3)];
        let kept = |snapshots: &[u64], older| {
            let snapshots: Vec<SeqNo> = snapshots.iter().map(|&s| SeqNo(s)).collect();
            merge(&history, &snapshots, older).0
        };
        assert_eq!(kept(&[], true), [put(9)]);
        assert_eq!(kept(&[7], false), [put(9)]); // Snapshot 7 finds no value either way.
        assert_eq!(kept(&[7], true), [put(9), del(7)]);
        assert_eq!(kept(&[5, 8], false), [put(9), del(7), put(5)]);
        assert_eq!(kept(&[4], true), [put(9), del(3)]);
        assert_eq!(kept(&[4, 8], true), [put(9), del(3)]); // One tombstone is as good as two.
        assert_eq!(merge(&history, &[SeqNo(4), SeqNo(8)], /* older */ true).1, [1, 1]);
        assert_eq!(merge(&history, &[SeqNo(4), SeqNo(8)], /* older */ false).1, [1, 2]);
    }

    /// Returns SSTable metadata with these bounds. The other fields are placeholders.
    pub(in crate::engine::compaction) fn table(smallest: &str, largest: &str) -> TableMeta {
        let key = |user: &str| InternalKey { user: user.into(), trailer: Trailer::FIRST };
        TableMeta {
            number: FileNumber(1),
            id: FileId(1),
            size: 0,
            smallest: key(smallest),
            largest: key(largest),
            min_seqno: SeqNo(1),
            max_seqno: SeqNo(1),
            entries: 1,
            tombstones: 0,
            raw_bytes: 0,
            filter: Handle::default(),
            properties: Handle::default(),
            index: Handle::default(),
            ranges: Default::default(),
            expiry: Default::default(),
        }
    }

    /// Looks up keys of one and two letters, in ascending order with every stride, in overlapping
    /// SSTables and in runs. The result must match a search of all SSTables.
    #[test]
    fn may_hold_matches_a_search_of_all_tables() {
        let run = [table("b", "b"), table("d", "ea"), table("h", "h")];
        let other = [table("eb", "f")];
        let loose = [table("m", "p"), table("n", "q"), table("b", "c")];
        let run_refs: Vec<_> = run.iter().collect();
        let other_refs: Vec<_> = other.iter().collect();
        let all: Vec<&TableMeta> = run.iter().chain(&other).chain(&loose).collect();
        let keys: Vec<String> =
            ('a'..='r').flat_map(|c| ["", "a", "b", "c"].map(|end| format!("{c}{end}"))).collect();

        for stride in 1..keys.len() {
            let mut older =
                OlderTables::new(loose.iter().collect(), vec![run_refs.as_slice(), &other_refs]);
            for key in keys.iter().step_by(stride) {
                let key = key.as_bytes();
                let covers = |t: &&TableMeta| *t.smallest.user <= *key && *key <= *t.largest.user;
                assert_eq!(older.may_hold(key), all.iter().any(covers), "{key:?}");
            }
        }
        assert!(!OlderTables::default().may_hold(b"a"));
    }
}
