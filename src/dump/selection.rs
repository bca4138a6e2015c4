//! Selects keys in the dump programs. The options mean the same as in `beach scan`.

use std::cell::Cell;
use std::path::{Path, PathBuf};

use crate::cli::range::KeyFilter;
use crate::cli::{CliResult, CommandError, Common, terminal_table};
use crate::dump::Dump;
use crate::dump::args::{OpKind, SelectArgs};
use crate::dump::keyspace_legend::keyspace_names;
use crate::foreign::store::journal::{ForeignKind, ForeignState};
use crate::foreign::store::keyspace_of_family;
use crate::inspect::selection::KeySelection;
use crate::inspect::{is_one_key, live_files};
use crate::session::Catalog;
use crate::{DEFAULT_NAME, Keyspace};

impl SelectArgs {
    pub(super) fn is_given(&self) -> bool {
        self.has_more_than_keyspace() || self.keyspace.is_some()
    }

    /// Whether any option but `--limit` was given.
    pub(super) fn selects_keys(&self) -> bool {
        self.key.is_some() || self.keys.is_given() || self.keyspace.is_some()
    }

    pub(super) fn has_more_than_keyspace(&self) -> bool {
        self.key.is_some() || self.keys.is_given() || self.limit.is_some()
    }

    /// Fails if any option is given. `what` names the part of the command line that excludes them.
    pub(super) fn refuse(&self, what: &str) -> CliResult<()> {
        let options = "--key, --prefix, --from, --to, --match, --keyspace and --limit";
        if self.is_given() {
            return Err(CommandError::Usage(format!("{options} cannot be combined with {what}")));
        }
        Ok(())
    }

    pub(super) fn selection(&self, common: &Common) -> CliResult<Selection> {
        let mut filter = KeyFilter::new(common, &self.keys)?;
        if let Some(key) = &self.key {
            filter.require_key(common, &common.decode("--key", key)?, /* is_prefix */ false);
        }

        let prefix = self.keys.prefix.as_ref();
        let prefix = prefix.map(|it| common.decode("--prefix", it)).transpose()?;
        Ok(Selection {
            is_given: self.is_given(),
            keyspace: self.keyspace.clone(),
            filter,
            prefix_size: prefix.map_or(0, |prefix| prefix.len()),
            limit: self.limit,
            kinds: Vec::new(),
            is_keyspace_known: Cell::new(false),
        })
    }
}

impl From<ForeignKind> for OpKind {
    fn from(kind: ForeignKind) -> OpKind {
        match kind {
            ForeignKind::Deletion => OpKind::Del,
            ForeignKind::RangeDeletion => OpKind::DelRange,
            ForeignKind::Merge => OpKind::Merge,
            _ => OpKind::Put,
        }
    }
}

/// The keys that the command line selects.
#[derive(Clone, Debug, Default)]
pub(super) struct Selection {
    /// Whether any option was given.
    pub(super) is_given: bool,
    keyspace: Option<String>,
    pub(super) filter: KeyFilter,
    /// The length of `--prefix`.
    pub(super) prefix_size: usize,
    pub(super) limit: Option<u64>,
    /// The kinds that `--op` names.
    kinds: Vec<OpKind>,
    is_keyspace_known: Cell<bool>,
}

impl Selection {
    /// Restricts the selection to these kinds of operation, if there are any.
    pub(super) fn with_kinds(mut self, kinds: &[OpKind]) -> Selection {
        self.is_given |= !kinds.is_empty();
        self.kinds = kinds.to_vec();
        self
    }

    /// Whether a kind of operation is selected. `--op del` includes range deletes.
    pub(super) fn has_kind(&self, kind: OpKind) -> bool {
        self.kinds.is_empty()
            || self.kinds.contains(&kind)
            || (kind == OpKind::DelRange && self.kinds.contains(&OpKind::Del))
    }

    /// Returns the selected keys of one store. `number_of` looks up the name of a keyspace.
    pub(super) fn keys(
        &self,
        number_of: impl FnOnce(&str) -> Option<Keyspace>,
    ) -> KeySelection<'_> {
        let keyspace = self.keyspace.as_deref().map(|name| {
            // Parsing any other name would only build an error message.
            let is_number = name.starts_with('#') || name == DEFAULT_NAME;
            let found = if is_number { name.parse().ok() } else { number_of(name) };
            if found.is_some() {
                self.is_keyspace_known.set(true);
            }
            found.unwrap_or(Keyspace::NONEXISTENT)
        });
        KeySelection { keyspace, range: &self.filter.range }
    }

    /// Returns the selected keys of the store that is, or contains, the path.
    pub(super) fn keys_at(&self, path: &Path) -> KeySelection<'_> {
        self.keys(|name| {
            let names = keyspace_names(terminal_table::store_of(path));
            names.into_iter().find(|(_, other)| other == name).map(|(keyspace, _)| keyspace)
        })
    }

    /// Returns the selected keys of another engine's store.
    pub(super) fn foreign_keys(&self, state: Option<&ForeignState>) -> KeySelection<'_> {
        self.keys(|name| {
            let (number, _) = state?.families.iter().find(|(_, family)| family.name == name)?;
            Some(keyspace_of_family(*number))
        })
    }

    /// Whether a user key is selected, provided that its keyspace is.
    pub(super) fn has_key(&self, key: &[u8]) -> bool {
        self.filter.range.contains(key) && self.filter.matches(key)
    }

    /// Whether the selection overlaps the user keys from `first` to just before `end`. A pattern
    /// is applied only to a range of one key.
    pub(super) fn overlaps(&self, first: &[u8], end: Option<&[u8]>) -> bool {
        if end.is_some_and(|end| is_one_key(first, end)) {
            return self.has_key(first);
        }
        KeySelection { keyspace: None, range: &self.filter.range }.overlaps(first, end)
    }

    /// Whether any option but `--limit` and `--op` was given.
    pub(super) fn selects_keys(&self) -> bool {
        self.keyspace.is_some() || !self.filter.selects_all()
    }

    /// Fails if no input had a keyspace of the selected name. An unreadable input may have had it.
    pub(super) fn check_keyspace(&self, dump: &Dump<'_>, paths: &[PathBuf]) -> CliResult<()> {
        let Some(name) = &self.keyspace else { return Ok(()) };
        if self.is_keyspace_known.get() || name.parse::<Keyspace>().is_ok() || dump.is_incomplete {
            return Ok(());
        }

        // The dump has not looked the name up in a store that has no file of this kind.
        for dir in paths.iter().filter(|path| live_files::is_dir(&dump.vfs, path)) {
            if Catalog::load(dir)?.names().values().any(|other| other == name) {
                return Ok(());
            }
        }
        Err(CommandError::Usage(unknown_keyspace(name)))
    }
}

/// Returns the message for a keyspace name that no store has.
pub(super) fn unknown_keyspace(name: &str) -> String {
    format!(
        "found no keyspace named {name}; for a file outside its store, give the number that the dump shows, like '#2'"
    )
}
