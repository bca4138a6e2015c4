//! Names the keyspaces of a store in the physical view and in JSON, which show them by number.

use std::collections::BTreeMap;
use std::path::Path;

use super::Dump;
use crate::cli::{CliResult, view};
use crate::inspect::{Op, live_files};
use crate::{Db, Keyspace};

impl Dump<'_> {
    /// Starts a path argument. If it is a BeachDB store, this looks up the names of its keyspaces.
    pub(super) fn load_legend(&mut self, path: &Path) {
        let is_store = live_files::is_dir(&self.vfs, path) && !self.is_foreign_store(path);
        let mut names = if is_store { view::keyspace_names(path) } else { BTreeMap::new() };
        names.remove(&Keyspace::DEFAULT);
        self.is_legend_due = names.keys().any(|keyspace| *keyspace != Keyspace::SYSTEM);
        self.out.data.legend = names;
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
