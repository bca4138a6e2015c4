//! Names the keyspaces of a store in the physical view and in JSON, which show them by number.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::Dump;
use crate::cli::{CliResult, terminal_table, waiting};
use crate::inspect::{Header, Op, live_files};
use crate::vfs::os::OsVfs;
use crate::{DEFAULT_NAME, Db, Keyspace, Options, ReadPlan, session};

/// The legend for a single file or a lookup. It names only the keyspaces that are printed, and reads
/// the store only when it needs a name.
pub(super) struct LazyLegend {
    path: PathBuf,
    /// The header of a WAL, which may have been copied here from another store.
    header: Option<Header>,
    /// The names that have not been printed, once they have been read.
    names: Option<BTreeMap<Keyspace, String>>,
}

impl Dump<'_> {
    /// Starts a path argument. If it is a BeachDB store, this looks up the names of its keyspaces.
    pub(super) fn load_legend(&mut self, path: &Path) {
        let is_store = live_files::is_dir(&self.vfs, path) && !self.is_foreign_store(path);
        let mut names = if is_store { keyspace_names(path) } else { BTreeMap::new() };
        names.remove(&Keyspace::DEFAULT);
        self.is_legend_due = names.keys().any(|keyspace| *keyspace != Keyspace::SYSTEM);
        self.out.data.legend = names;
        self.lazy_legend = None;
        if !is_store {
            self.defer_legend(path);
        }
    }

    pub(super) fn defer_legend(&mut self, path: &Path) {
        self.lazy_legend = Some(LazyLegend { path: path.to_owned(), header: None, names: None });
    }

    /// Takes note of the header of the file that is being dumped.
    pub(super) fn note_header(&mut self, header: Option<Header>) {
        if let Some(legend) = &mut self.lazy_legend {
            legend.header = header;
        }
    }

    /// Names the keyspace of a key that is about to be printed, if the legend was deferred.
    #[inline]
    pub(super) fn name_keyspace(&mut self, keyspace: Keyspace) -> CliResult<()> {
        let Some(legend) = &self.lazy_legend else { return Ok(()) };
        let is_due = legend.names.as_ref().is_none_or(|names| names.contains_key(&keyspace));
        let is_plain = keyspace == Keyspace::SYSTEM && !self.out.is_json();
        if keyspace == Keyspace::DEFAULT || is_plain || !is_due {
            return Ok(());
        }
        self.look_up_name(keyspace)
    }

    fn look_up_name(&mut self, keyspace: Keyspace) -> CliResult<()> {
        let Some(mut legend) = self.lazy_legend.take() else { return Ok(()) };
        let names = legend.names.get_or_insert_with(|| {
            let store = self.store_at(&legend.path);
            let is_own =
                store.may_own(legend.header.as_ref()) && !store.is_of_another_store(&legend.path);
            if is_own { store.keyspace_names().clone() } else { BTreeMap::new() }
        });
        let name = names.remove(&keyspace);
        self.lazy_legend = Some(legend);
        if let Some(name) = name {
            self.print_name(keyspace, &name)?;
            self.out.data.legend.insert(keyspace, name);
        }
        Ok(())
    }

    /// Returns the names for the JSON header of the store's first file.
    pub(super) fn legend_field(&self) -> Option<BTreeMap<String, String>> {
        let names = self.out.data.legend.iter();
        let fields = names.map(|(keyspace, name)| (keyspace.to_string(), name.clone()));
        self.is_legend_due.then(|| fields.collect())
    }

    /// Prints the names after the first line about the store's first file.
    pub(super) fn print_legend(&mut self) -> CliResult<()> {
        if std::mem::take(&mut self.is_legend_due) {
            for (keyspace, name) in self.out.data.legend.clone() {
                self.print_name(keyspace, &name)?;
            }
        }
        Ok(())
    }

    /// Adds the name that an operation assigns, if the legend lacks it. Such a keyspace was dropped
    /// before the dump began, or was created since.
    pub(super) fn extend_legend(&mut self, op: Op<'_>) -> CliResult<()> {
        let legend = &mut self.out.data.legend;
        if !legend.is_empty()
            && self.lazy_legend.is_none()
            && let Some((keyspace, name)) = Db::keyspace_named(op)
            && !legend.contains_key(&keyspace)
        {
            legend.insert(keyspace, name.clone());
            self.print_name(keyspace, &name)?;
        }
        Ok(())
    }

    fn print_name(&mut self, keyspace: Keyspace, name: &str) -> CliResult<()> {
        self.out.line(format_args!("keyspace {keyspace} is {name}"))
    }
}

/// Returns `None` if the directory holds no readable store, or the header is from another store.
pub(super) fn names_for_file(
    dir: &Path,
    header: Option<&Header>,
) -> Option<BTreeMap<Keyspace, String>> {
    let state = live_files::live(&OsVfs, dir).ok()?.state?;
    let store = state.store.as_ref()?.id;
    if header.is_some_and(|header| header.store != store) {
        return None;
    }
    Some(keyspace_names(dir))
}

/// Returns the keyspace names of the store in `dir`. A view shows a keyspace without a readable name
/// by its number.
pub(super) fn keyspace_names(dir: &Path) -> BTreeMap<Keyspace, String> {
    let read = || {
        // With a plan, the store is opened without loading its WALs into memory.
        let plan = ReadPlan { keys: &[], listing: None };
        Options::new().open_for(dir, DEFAULT_NAME, plan)?.keyspace_names()
    };
    let mut names =
        waiting::retry_while_moved(read).unwrap_or_else(|_| session::surviving_names(dir));
    // If the user has taken this name, the store's own records are shown by their number.
    if names.values().all(|name| name != terminal_table::INTERNAL) {
        names.insert(Keyspace::SYSTEM, terminal_table::INTERNAL.to_owned());
    }
    names
}
