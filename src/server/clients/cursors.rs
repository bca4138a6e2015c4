//! `SCAN` cursors: numbers that stand for the key at which a scan continues.

use std::collections::BTreeMap;

/// The maximum total size of all cursors, in bytes.
const SIZE_MAX: usize = 8 << 20;
/// The overhead of each cursor beyond its key.
const OVERHEAD: usize = 64;

/// The keys at which scans continue, by cursor number. When the size limit is exceeded, the oldest
/// cursors are dropped, because they are probably abandoned.
#[derive(Debug)]
pub(crate) struct ScanCursors {
    next: u64,
    keys: BTreeMap<u64, Vec<u8>>,
    size: usize,
}

impl ScanCursors {
    /// Starts at a random number, so that cursors from an earlier server run are invalid.
    pub(crate) fn new(seed: u64) -> ScanCursors {
        // JavaScript represents integers exactly only below 2^53.
        let next = (seed >> 12).max(1);
        ScanCursors { next, keys: BTreeMap::new(), size: 0 }
    }

    /// Returns a new cursor for a scan that continues at `key`.
    pub(crate) fn insert(&mut self, key: Vec<u8>) -> u64 {
        self.next += 1;
        self.size += key.len() + OVERHEAD;
        self.keys.insert(self.next, key);
        while self.size > SIZE_MAX
            && let Some((_, oldest)) = self.keys.pop_first()
        {
            self.size -= oldest.len() + OVERHEAD;
        }
        self.next
    }

    /// Returns the key of a cursor. The cursor stays valid, so a client that missed the reply can
    /// retry.
    pub(crate) fn key(&self, number: u64) -> Option<&[u8]> {
        self.keys.get(&number).map(Vec::as_slice)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_scans_are_forgotten_first() {
        let mut cursors = ScanCursors::new(u64::MAX);
        let first = cursors.insert(b"a".to_vec());
        assert_eq!((cursors.key(first), cursors.key(first + 1)), (Some(&b"a"[..]), None));
        assert!(first < 1 << 53);

        let mut last = None;
        for _ in 0..200 {
            last = Some(cursors.insert(vec![0; 64 << 10]));
        }
        assert!(cursors.key(first).is_none() && cursors.key(last.unwrap()).is_some());
        assert!(cursors.size <= SIZE_MAX);
    }
}
