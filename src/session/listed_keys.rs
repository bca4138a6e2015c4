//! Finds the keys of a browser's storage by the text that `scan --decode chromium` lists for them.

use std::collections::{BTreeSet, HashMap};

use crate::cli::{CliResult, CommandError, Output, range};
use crate::foreign::chromium::browser_storage::is_item;
use crate::foreign::store::ForeignStore;
use crate::inspect::versions::VersionQuery;
use crate::text::excerpt;
use crate::{KeyInterval, Keyspace};

/// Maps each wanted text to the user keys that are listed as that text.
pub(super) struct ListedKeys(HashMap<Vec<u8>, BTreeSet<Vec<u8>>>);

impl ListedKeys {
    pub(super) fn new(texts: impl IntoIterator<Item = Vec<u8>>) -> ListedKeys {
        ListedKeys(texts.into_iter().map(|text| (text, BTreeSet::new())).collect())
    }

    /// Compares a key of the store with the wanted texts.
    pub(super) fn observe(&mut self, stored: &[u8], out: &Output) {
        let (_, key) = Keyspace::split(stored);
        if !is_item(key) {
            return;
        }
        for text in [&out.data.plain_key(key)[..], out.data.user_key(key).as_bytes()] {
            if let Some(keys) = self.0.get_mut(text) {
                keys.insert(key.to_vec());
            }
        }
    }

    /// Replaces a text by the key that is listed as that text. Fails if there are several such keys.
    pub(super) fn resolve(&self, text: &mut Vec<u8>) -> CliResult<()> {
        let Some(keys) = self.0.get(text) else { return Ok(()) };
        if keys.len() > 1 {
            return Err(CommandError::Usage(format!(
                "{} keys are listed as {}; `scan --decode chromium --match` shows them all",
                keys.len(),
                excerpt(text)
            )));
        }
        if let Some(key) = keys.first() {
            text.clone_from(key);
        }
        Ok(())
    }
}

/// Replaces a listed text by its key, even if that key is deleted. A text that is itself a key stays
/// as it is.
pub(crate) fn resolve_among_all_versions(
    store: &ForeignStore,
    keyspace: Keyspace,
    text: &mut Vec<u8>,
    out: &mut Output,
) -> CliResult<()> {
    let range = range::in_keyspace(keyspace, KeyInterval::default());
    let query = VersionQuery { range, dead_files: true, ..VersionQuery::default() };
    let mut versions = store.versions(query)?;

    let mut listed = ListedKeys::new([text.clone()]);
    while let Some(version) = versions.next()? {
        if *version.key == *keyspace.stored(text) {
            return Ok(());
        }
        listed.observe(version.key, out);
    }
    listed.resolve(text)
}
