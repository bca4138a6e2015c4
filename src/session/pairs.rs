//! The key-value pairs that `scan` and `dump` print, from a BeachDB store or another engine's.

use super::foreign::PairReader;
use crate::cli::{CliResult, Output, Status, range};
use crate::text::expiry;
use crate::{Attributes, Db, KeyInterval, Keyspace, Snapshot};

/// A consistent view of the store on the command line.
pub(crate) trait PairSource {
    /// The keyspace of `--in`, or the default keyspace.
    fn selected_keyspace(&self) -> CliResult<Keyspace>;

    /// Returns all keyspaces with their names, and prepares a pass over each of them.
    fn all_keyspaces(&mut self) -> CliResult<Vec<(String, Keyspace)>>;

    /// Passes the pairs in a range of user keys to `visit`, until it returns false.
    fn visit_pairs(
        &mut self,
        keyspace: Keyspace,
        range: KeyInterval,
        is_reverse: bool,
        out: &mut Output,
        visit: impl FnMut(&[u8], &[u8], Attributes, &mut Output) -> CliResult<bool>,
    ) -> CliResult<()>;

    /// Warns if the output is incomplete, and returns the resulting exit status.
    fn end(self, out: &mut Output) -> CliResult;
}

/// A snapshot of a BeachDB store.
pub(crate) struct NativePairs {
    pub(crate) db: Db,
    pub(crate) snapshot: Snapshot,
    /// The name that `--in` gives.
    pub(super) keyspace_name: Option<String>,
}

impl PairSource for NativePairs {
    fn selected_keyspace(&self) -> CliResult<Keyspace> {
        let Some(name) = &self.keyspace_name else { return Ok(Keyspace::DEFAULT) };
        Ok(self.snapshot.keyspace(name)?)
    }

    fn all_keyspaces(&mut self) -> CliResult<Vec<(String, Keyspace)>> {
        Ok(self.snapshot.keyspaces()?.into_iter().collect())
    }

    fn visit_pairs(
        &mut self,
        keyspace: Keyspace,
        range: KeyInterval,
        is_reverse: bool,
        out: &mut Output,
        mut visit: impl FnMut(&[u8], &[u8], Attributes, &mut Output) -> CliResult<bool>,
    ) -> CliResult<()> {
        if range::is_empty(&range) {
            return Ok(());
        }
        let ahead_ms = self.db.ahead_ms();
        self.snapshot.list(keyspace, range::listing(&range, usize::MAX, is_reverse), |pair| {
            let attributes = expiry::to_system_clock(pair.attributes(), ahead_ms);
            visit(pair.key(), pair.value(), attributes, out)
        })
    }

    fn end(self, _: &mut Output) -> CliResult {
        Ok(Status::Done)
    }
}

impl PairSource for PairReader {
    fn selected_keyspace(&self) -> CliResult<Keyspace> {
        Ok(self.keyspace)
    }

    fn all_keyspaces(&mut self) -> CliResult<Vec<(String, Keyspace)>> {
        let keyspaces = self.store.keyspaces();
        if keyspaces.len() > 1 {
            self.store.read_wals_once(|_| true)?;
        }
        Ok(keyspaces)
    }

    fn visit_pairs(
        &mut self,
        keyspace: Keyspace,
        range: KeyInterval,
        is_reverse: bool,
        out: &mut Output,
        mut visit: impl FnMut(&[u8], &[u8], Attributes, &mut Output) -> CliResult<bool>,
    ) -> CliResult<()> {
        self.keyspace = keyspace;
        let read = if is_reverse { PairReader::backwards } else { PairReader::forwards };
        read(self, range, out, &mut |key, (value, attributes), out| {
            visit(key, value, attributes, out)
        })
    }

    fn end(self, out: &mut Output) -> CliResult {
        PairReader::end(self, out)
    }
}
