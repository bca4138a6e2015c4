//! Builds SSTables outside any store.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::engine::options::Options;
use crate::engine::read::get::check_key;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::key::{Trailer, VALUE_SIZE_MAX};
use crate::format::keyspace::{Key, Keyspace};
use crate::format::table::{Origin, TableMeta};
use crate::table::{TableOrigin, TableWriter, WriterOptions};
use crate::types::{FileNumber, Level, SeqNo, StoreId, ValueKind};
use crate::vfs::Vfs;

/// Keys in error messages are truncated to this many bytes.
const DISPLAY_KEY_SIZE_MAX: usize = 64;

/// Builds an SSTable as a standalone file, for [`Db::ingest`](crate::Db::ingest).
///
/// No store is needed, so many processes can build SSTables that are then ingested together. The
/// file is an ordinary SSTable that belongs to no store, and the tools can read it.
///
/// ```
/// # fn main() -> beachdb::Result<()> {
/// # let dir = tempfile::tempdir().unwrap();
/// # let tides = dir.path().join("tides.sst");
/// # let sand = dir.path().join("sand");
/// use beachdb::{Db, TableBuilder};
///
/// let mut table = TableBuilder::create(&tides)?;
/// table.put("high", "6:12")?;
/// table.put("low", "12:25")?;
/// table.finish()?;
///
/// let db = Db::open(&sand)?;
/// db.ingest([&tides])?;
/// assert_eq!(db.get("low")?.as_deref(), Some(&b"12:25"[..]));
/// # Ok(()) }
/// ```
///
/// Dropping the builder before [`TableBuilder::finish`] removes the file.
#[derive(Debug)]
#[doc(alias("SstFileWriter"))]
pub struct TableBuilder {
    vfs: Arc<dyn Vfs>,
    path: PathBuf,
    order: KeyOrderChecker,
    /// `None` once the builder has finished or failed.
    writer: Option<TableWriter>,
    finished: bool,
}

impl TableBuilder {
    /// Creates the file and starts an SSTable in it, with default [`Options`].
    ///
    /// # Errors
    /// [`Error::Io`], also when the file already exists.
    pub fn create(path: impl AsRef<Path>) -> Result<TableBuilder> {
        Options::new().build_table(path)
    }

    /// Adds a key-value pair. Keys must be added in ascending order.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] when the key is out of order or a limit is exceeded: the pair is
    /// rejected, and the table is unchanged. After [`Error::Io`] the table cannot be finished.
    pub fn put(&mut self, key: impl Key, value: impl AsRef<[u8]>) -> Result<()> {
        key.prepare_write();
        self.add(&key.stored(), ValueKind::Put, value.as_ref())
    }

    /// Adds a key-value pair with attributes.
    ///
    /// # Errors
    /// As [`TableBuilder::put`].
    pub fn put_with(
        &mut self,
        key: impl Key,
        value: impl AsRef<[u8]>,
        attributes: Attributes,
    ) -> Result<()> {
        let (kind, value) = attributes.stored(value.as_ref());
        key.prepare_write();
        self.add(&key.stored(), kind, &value)
    }

    /// Adds a tombstone, which deletes the key when the table is ingested. Keys must be added in ascending order.
    ///
    /// # Errors
    /// As [`TableBuilder::put`].
    pub fn delete(&mut self, key: impl Key) -> Result<()> {
        key.prepare_write();
        self.add(&key.stored(), ValueKind::Delete, &[])
    }

    /// Size of the file so far, in bytes.
    #[must_use]
    pub fn written_bytes(&self) -> u64 {
        self.writer.as_ref().map_or(0, TableWriter::written_bytes)
    }

    /// Writes the remaining blocks, makes the file and its name durable, and returns the SSTable's
    /// metadata.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] if there are no entries; [`Error::Io`]. The file is then removed.
    pub fn finish(mut self) -> Result<TableMeta> {
        let writer = self.writer.take().ok_or_else(earlier_failure_error)?;
        let meta = writer.finish()?;
        self.vfs.sync_dir(self.path.parent().unwrap_or(Path::new("")))?;
        self.finished = true;
        Ok(meta)
    }

    fn add(&mut self, key: &[u8], kind: ValueKind, value: &[u8]) -> Result<()> {
        let writer = self.writer.as_mut().ok_or_else(earlier_failure_error)?;
        self.order.check(key, value)?;
        // The entry gets its sequence number when it is ingested.
        let added = writer.add(key, Trailer::new(SeqNo::ZERO, kind), value);
        if added.is_err() {
            self.writer = None;
        }
        added
    }
}

impl Drop for TableBuilder {
    fn drop(&mut self) {
        if !self.finished {
            // A destructor cannot report an error.
            let _ = self.vfs.remove(&self.path);
        }
    }
}

fn earlier_failure_error() -> Error {
    Error::InvalidArgument("an earlier write to this SSTable failed".to_owned())
}

/// # Building SSTables
impl Options {
    /// Starts a standalone SSTable, using the blocks and the file system of these options.
    ///
    /// # Errors
    /// As [`TableBuilder::create`].
    pub fn build_table(&self, path: impl AsRef<Path>) -> Result<TableBuilder> {
        let path = path.as_ref().to_owned();
        let file = self.vfs.create(&path)?;
        let origin = TableOrigin::new(
            StoreId::default(),
            FileNumber::default(),
            Level(0),
            Origin::Ingest,
            &*self.runtime,
        );
        let compression = self.block_compression();
        let block_size = self.block_size_max() as usize;
        let options = WriterOptions { compression, block_size, ..WriterOptions::default() };
        let mut writer = TableWriter::new(file, options, origin);
        writer.record_settings(self.block_settings());
        Ok(TableBuilder {
            vfs: Arc::clone(&self.vfs),
            path,
            order: KeyOrderChecker::default(),
            writer: Some(writer),
            finished: false,
        })
    }
}

/// Checks that keys ascend.
#[derive(Debug, Default)]
pub(super) struct KeyOrderChecker {
    /// Whether keys in the system keyspace are allowed, as when copying a whole store.
    pub(super) allows_system_keys: bool,
    /// The last key.
    last: Option<Vec<u8>>,
}

impl KeyOrderChecker {
    /// Checks that a pair is within the size limits and that its key is greater than the previous
    /// key. Then records the key.
    pub(super) fn check(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        check_key(key)?;
        if value.len() > VALUE_SIZE_MAX {
            let detail = format!("value has {} bytes, limit is {VALUE_SIZE_MAX}", value.len());
            return Err(Error::InvalidArgument(detail));
        }

        let is_reserved = match Keyspace::parse(key) {
            Some((keyspace, _)) => keyspace == Keyspace::SYSTEM && !self.allows_system_keys,
            None => true,
        };
        if is_reserved {
            let detail = "the data has keys reserved for a store's internal use: ingest SSTables made by TableBuilder, or load a dump";
            return Err(Error::InvalidArgument(detail.to_owned()));
        }

        if let Some(last) = &self.last
            && key <= last.as_slice()
        {
            let key = display_key(key);
            let last = display_key(last);
            let detail =
                format!("key {key} is not greater than the previous key {last}: keys must ascend");
            return Err(Error::InvalidArgument(detail));
        }

        let last = self.last.get_or_insert_default();
        last.clear();
        last.extend_from_slice(key);
        Ok(())
    }
}

/// The key in quotes, truncated.
fn display_key(stored: &[u8]) -> String {
    let (_, key) = Keyspace::split(stored);
    let cut = &key[..key.len().min(DISPLAY_KEY_SIZE_MAX)];
    let more = if cut.len() < key.len() { "…" } else { "" };
    format!("\"{}{more}\"", cut.escape_ascii())
}
