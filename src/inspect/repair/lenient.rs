//! Reads as much as a failing disk allows. Unreadable parts are returned as zeros, which then fail
//! their checksums.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::inspect::corrected_byte;
use crate::inspect::frames::{FileExpectation, FileHeader};
use crate::inspect::manifest::{ManifestItem, read_manifest};
use crate::vfs::{Access, File, Fill, Lock, Vfs};

/// The granularity at which disk reads succeed or fail.
const PAGE_SIZE: usize = 4096;

/// A read-only file system on which bad sectors never make a read fail.
#[derive(Debug)]
pub(super) struct LenientVfs<V> {
    pub(super) vfs: V,
    /// Whether to correct flipped bits when reading a manifest.
    pub(super) corrects_flips: bool,
}

fn read_only_error(path: &Path) -> Error {
    Error::io("change", path, std::io::ErrorKind::ReadOnlyFilesystem.into())
}

impl<V: Deref<Target: Vfs> + Debug + Send + Sync> Vfs for LenientVfs<V> {
    fn hold_dir(&self, dir: &Path) -> Result<Arc<dyn Vfs>> {
        let vfs = self.vfs.hold_dir(dir)?;
        Ok(Arc::new(LenientVfs { vfs, corrects_flips: self.corrects_flips }))
    }

    fn create(&self, path: &Path) -> Result<Arc<dyn File>> {
        Err(read_only_error(path))
    }

    fn open(&self, path: &Path, _access: Access) -> Result<Arc<dyn File>> {
        let file =
            LenientFile { file: self.vfs.open(path, Access::Read)?, patches: BTreeMap::new() };
        let patches = if self.corrects_flips { flip_patches(&file)? } else { BTreeMap::new() };
        Ok(Arc::new(LenientFile { patches, ..file }))
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        self.vfs.exists(path)
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>> {
        self.vfs.list(dir)
    }

    fn rename(&self, from: &Path, _to: &Path) -> Result<()> {
        Err(read_only_error(from))
    }

    fn link(&self, from: &Path, _to: &Path) -> Result<()> {
        Err(read_only_error(from))
    }

    fn remove(&self, path: &Path) -> Result<()> {
        Err(read_only_error(path))
    }

    fn create_dir_all(&self, path: &Path) -> Result<bool> {
        Err(read_only_error(path))
    }

    fn sync_dir(&self, path: &Path) -> Result<()> {
        Err(read_only_error(path))
    }

    fn lock(&self, path: &Path, _content: &[u8]) -> Result<Box<dyn Lock>> {
        Err(read_only_error(path))
    }
}

/// Returns the patches, by offset, that correct a manifest's flipped bits. The result is empty for
/// other files.
fn flip_patches(file: &dyn File) -> Result<BTreeMap<u64, Vec<u8>>> {
    let mut patches = BTreeMap::new();
    let read = read_manifest(file, &FileExpectation::default(), &mut |item| {
        if let ManifestItem::Header(FileHeader { header: Some(header), .. }) = &item {
            patches.insert(0, header.encode().to_vec());
        } else if let ManifestItem::Hole(hole) = &item
            && let Some((offset, bit)) = hole.flipped
        {
            patches.insert(offset, corrected_byte(file, (offset, bit))?);
        }
        Ok::<(), Error>(())
    });
    match read {
        Err(Error::NotOurs { .. }) => Ok(BTreeMap::new()),
        read => read.map(|_| patches),
    }
}

/// A file whose unreadable parts read as zeros, with patches applied on top.
#[derive(Debug)]
pub(super) struct LenientFile {
    pub(super) file: Arc<dyn File>,
    /// Replacement bytes by offset.
    pub(super) patches: BTreeMap<u64, Vec<u8>>,
}

impl LenientFile {
    /// Reads page by page, so that a bad page affects no other.
    fn read_pages(&self, buffer: &mut [u8], offset: u64) -> Result<usize> {
        let left = self.size()?.saturating_sub(offset);
        let size = buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let mut at = 0;
        while at < size {
            let from = offset + at as u64;
            let to_boundary = PAGE_SIZE - (from % PAGE_SIZE as u64) as usize;
            let page = &mut buffer[at..size.min(at + to_boundary)];
            let read = self.file.read_at(page, from).unwrap_or(0);
            page[read..].fill(0);
            at += page.len();
        }
        Ok(size)
    }
}

impl File for LenientFile {
    fn has_descriptor(&self) -> bool {
        self.file.has_descriptor()
    }

    fn path(&self) -> &Path {
        self.file.path()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<usize> {
        let read = match self.file.read_at(buffer, offset) {
            Ok(read) => read,
            Err(_) => self.read_pages(buffer, offset)?,
        };
        let end = offset + read as u64;
        for (&at, bytes) in &self.patches {
            let from = at.max(offset);
            let to = (at + bytes.len() as u64).min(end);
            if from < to {
                let patch = &bytes[(from - at) as usize..(to - at) as usize];
                buffer[(from - offset) as usize..(to - offset) as usize].copy_from_slice(patch);
            }
        }
        Ok(read)
    }

    fn write_at(&self, _bytes: &[u8], _offset: u64) -> Result<()> {
        Err(read_only_error(self.path()))
    }

    fn allocate(&self, _size: u64, _fill: Fill) -> Result<()> {
        Err(read_only_error(self.path()))
    }

    fn sync(&self) -> Result<()> {
        Err(read_only_error(self.path()))
    }

    fn size(&self) -> Result<u64> {
        self.file.size()
    }
}
