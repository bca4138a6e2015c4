//! `--db DIR` and `$BEACH_DB`, which the dump programs accept in place of a path argument.

use std::path::PathBuf;

use crate::cli::{CliResult, CommandError};
use crate::dump::args::StoreOption;
use crate::dump::wildcards;
use crate::vfs::os::OsVfs;

impl StoreOption {
    /// Returns the given paths, followed by `--db`. If there are none, returns the fallback or
    /// `$BEACH_DB`. An empty `BEACH_DB` counts as unset.
    pub(super) fn paths(&self, given: &[PathBuf]) -> CliResult<Vec<PathBuf>> {
        let mut paths: Vec<_> = if cfg!(windows) {
            given.iter().flat_map(|path| wildcards::expand(&OsVfs, path)).collect()
        } else {
            given.to_vec()
        };
        if let Some(db) = &self.db {
            paths.push(db.clone());
        }
        if !paths.is_empty() {
            return Ok(paths);
        }

        let named = std::env::var_os("BEACH_DB").filter(|name| !name.is_empty());
        let Some(dir) = self.fallback.clone().or(named.map(PathBuf::from)) else {
            let what = "no file or store named; give FILE|DIR or --db DIR, or set BEACH_DB=DIR";
            return Err(CommandError::Usage(what.to_owned()));
        };
        Ok(vec![dir])
    }
}
