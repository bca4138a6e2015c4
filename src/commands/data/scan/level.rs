//! `--delimiter`: lists one level of path-like keys, as S3 does.
//!
//! The level lies below the selected prefix. A key that has the delimiter after that prefix is in a
//! *folder*, which is the key up to the end of that delimiter. A listing has each folder once.

use std::ops::Bound;

use crate::cli::{CliResult, CommandError, Common, range};
use crate::commands::args::ScanArgs;
use crate::text::glob;
use crate::{Cursor, KeyInterval, Keyspace, Snapshot};

/// The state of a listing with `--delimiter`.
pub(super) struct Level {
    /// The size of the prefix that all selected keys share.
    prefix_size: usize,
    delimiter: Vec<u8>,
    /// The folder that was listed last.
    folder: Option<Vec<u8>>,
}

impl Level {
    /// Returns `None` without `--delimiter`.
    pub(super) fn of(common: &Common, options: &ScanArgs) -> CliResult<Option<Level>> {
        let Some(delimiter) = &options.delimiter else { return Ok(None) };
        let delimiter = common.decode("--delimiter", delimiter)?;
        if delimiter.is_empty() {
            return Err(CommandError::Usage(
                "--delimiter is empty; is a variable unset?".to_owned(),
            ));
        }
        if common.key_decoder().is_some() {
            return Err(CommandError::Usage("--delimiter cannot divide decoded keys".to_owned()));
        }

        let prefix = options.keys.prefix.as_ref().map(|it| common.decode("--prefix", it));
        let prefix = prefix.transpose()?.unwrap_or_default();
        let pattern = range::pattern(common, options.keys.pattern.as_ref())?.unwrap_or_default();
        let prefix_size = prefix.len().max(glob::literal_prefix(&pattern).len());
        Ok(Some(Level { prefix_size, delimiter, folder: None }))
    }

    /// Returns the folder of a selected key, if it has one, and remembers that folder as listed.
    pub(super) fn enter<'k>(&mut self, key: &'k [u8]) -> Option<&'k [u8]> {
        let index = memchr::memmem::find(key.get(self.prefix_size..)?, &self.delimiter)?;
        let folder = &key[..self.prefix_size + index + self.delimiter.len()];
        folder.clone_into(self.folder.get_or_insert_default());
        Some(folder)
    }

    /// Returns the folder that was listed last, if the key is in it.
    pub(super) fn listed_folder_of(&self, key: &[u8]) -> Option<&[u8]> {
        self.folder.as_deref().filter(|folder| key.starts_with(folder))
    }

    /// Returns a cursor on the first key of the listing.
    pub(super) fn start(
        snapshot: &Snapshot,
        keyspace: Keyspace,
        range: &KeyInterval,
        is_reverse: bool,
    ) -> CliResult<Cursor> {
        let from = Bound::Included(keyspace.key(range.from.as_deref().unwrap_or_default()));
        let to = range.to.as_ref().map_or(Bound::Unbounded, |to| Bound::Excluded(keyspace.key(to)));
        let mut cursor = snapshot.cursor_within((from, to));
        if is_reverse { cursor.last() } else { cursor.first() }?;
        Ok(cursor)
    }

    /// Moves to the next key, and leaves a listed folder with one seek. Returns false at the end.
    pub(super) fn advance(&self, cursor: &mut Cursor, is_reverse: bool) -> CliResult<bool> {
        // A step is much cheaper than a seek, and it is enough for a folder with one key.
        if is_reverse { cursor.prev() } else { cursor.next() }?;
        if cursor.valid()
            && let Some(folder) = self.listed_folder_of(cursor.key())
        {
            if is_reverse {
                cursor.seek_back(folder)?;
            } else if let Some(after) = KeyInterval::prefix(folder).to {
                cursor.seek(after)?;
            } else {
                return Ok(false);
            }
        }
        Ok(cursor.valid())
    }
}
