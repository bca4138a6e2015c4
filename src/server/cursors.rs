//! Positions of scans: `SCAN` gives its caller a number that stands for a key.

use std::collections::BTreeMap;

/// The most that the keys of all cursors may take, in bytes.
const SIZE_MAX: usize = 8 << 20;
/// The overhead of each cursor beyond its key.
const OVERHEAD: usize = 64;

/// The keys where scans continue, by cursor number. When there are too many, the oldest are
/// dropped: those are probably abandoned.
#[derive(Debug)]
pub(crate) struct ScanCursors {
    next: u64,
    keys: BTreeMap<u64, Vec<u8>>,
    size: usize,
}

impl ScanCursors {
    /// Starts at a random number, so that cursors from an earlier run mean nothing.
    pub(crate) fn new(seed: u64) -> ScanCursors {
        // JavaScript keeps whole numbers only below 2^53.
        let next = (seed >> 12).max(1);
        ScanCursors { next, keys: BTreeMap::new(), size: 0 }
    }

    /// The cursor for a scan that continues after a key.
    pub(crate) fn remember(&mut self, key: Vec<u8>) -> u64 {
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

    /// The key that a cursor stands for. A client that missed the reply may ask again.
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
        let first = cursors.remember(b"a".to_vec());
        assert_eq!((cursors.key(first), cursors.key(first + 1)), (Some(&b"a"[..]), None));
        assert!(first < 1 << 53);
        let last = (0..200).map(|_| cursors.remember(vec![0; 64 << 10])).last();
        assert!(cursors.key(first).is_none() && cursors.key(last.unwrap()).is_some());
        assert!(cursors.size <= SIZE_MAX);
    }
}
