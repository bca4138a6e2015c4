//! Accidents that are larger than a sector: a page of zeros, and an older copy of the store that is
//! laid over it.

use super::{ACCIDENTS_PER_IMAGE, CRASH_POINTS, DiskImage};
use crate::lab::campaigns::damage::kinds::{CorruptFile, CorruptionKind};
use crate::lab::campaigns::damage::used_len;
use crate::lab::model::history::TestCase;
use crate::lab::model::rng::SeededRng;
use crate::lab::model::runner::{StoreFiles, store_files};

const PAGE_SIZE: usize = 4096;

/// The number of older copies that are laid over one disk image, each in a case of its own.
const OVERLAYS: usize = 4;

/// Returns the changed files of each accident. Every file loses its first page, its last used page,
/// and a random page.
pub(super) fn all(setup: &TestCase, image: &DiskImage) -> Vec<Vec<CorruptFile>> {
    let files = store_files(&image.disk);
    let mut rng = SeededRng::new(setup.seed, 0xacc1);
    let mut accidents = Vec::new();
    for (path, bytes) in &files {
        let last = used_len(bytes).saturating_sub(1) / PAGE_SIZE;
        let mut pages = vec![0, rng.below(last as u64 + 1) as usize, last];
        pages.dedup();
        for page in pages {
            let kind = CorruptionKind::Fill { at: page * PAGE_SIZE, size: PAGE_SIZE, byte: 0 };
            accidents.push(vec![CorruptFile { path: path.clone(), kind }]);
        }
    }

    for _ in 0..OVERLAYS.min(image.older.len()) {
        let step = rng.below(image.older.len() as u64) as usize;
        let mut changed = Vec::new();
        for (path, bytes) in &image.older[step] {
            if files.get(path) != Some(bytes) {
                changed.push(CorruptFile { path: path.clone(), kind: CorruptionKind::Older(step) });
            }
        }
        accidents.push(changed);
    }
    accidents
}

/// Whether a case is an accident to the closed store that overwrote no file but `CURRENT`. The
/// store's own manifest and WAL then still determine every key.
pub(super) fn spares_closed_store(case: u64, changed: &[CorruptFile], files: &StoreFiles) -> bool {
    let is_closed = case / ACCIDENTS_PER_IMAGE > CRASH_POINTS as u64 + 1;
    is_closed
        && changed.iter().all(|it| it.path.ends_with("CURRENT") || !files.contains_key(&it.path))
}
