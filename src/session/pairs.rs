//! The key-value pairs that `scan` and `dump` print, from a BeachDB store or another engine's.

use std::rc::Rc;

use super::foreign::PairReader;
use super::reading::{read_with, single_pass_options};
use crate::cli::{Args, CliResult, Output, Status, range};
use crate::session::Session;
use crate::text::expiry;
use crate::{Attributes, Db, KeyInterval, Keyspace, Snapshot};

/// A consistent view of the store on the command line.
pub(crate) enum PairSource {
    Native(Rc<Db>, Snapshot),
    Foreign(Box<PairReader>),
}

impl PairSource {
    pub(crate) fn open(args: &Args, session: &Session, out: &mut Output) -> CliResult<PairSource> {
        if let Some(reader) = PairReader::open(args, session, out)? {
            return Ok(PairSource::Foreign(Box::new(reader)));
        }
        read_with(args, session, out, &single_pass_options(), |db| {
            let snapshot = db.snapshot();
            Ok(PairSource::Native(db, snapshot))
        })
    }

    /// The keyspace of `--in`, or the default keyspace.
    pub(crate) fn selected_keyspace(&self, args: &Args) -> CliResult<Keyspace> {
        Ok(match (self, &args.store.keyspace) {
            (PairSource::Foreign(reader), _) => reader.keyspace,
            (PairSource::Native(_, snapshot), Some(name)) => snapshot.keyspace(name)?,
            (PairSource::Native(..), None) => Keyspace::DEFAULT,
        })
    }

    /// All keyspaces, with their names.
    pub(crate) fn keyspaces(&self) -> CliResult<Vec<(String, Keyspace)>> {
        Ok(match self {
            PairSource::Native(_, snapshot) => snapshot.keyspaces()?.into_iter().collect(),
            PairSource::Foreign(reader) => reader.store.keyspaces(),
        })
    }

    /// Passes the pairs in a range of user keys to `visit`, until it returns false.
    pub(crate) fn visit_pairs(
        &mut self,
        keyspace: Keyspace,
        range: KeyInterval,
        is_reverse: bool,
        out: &mut Output,
        mut visit: impl FnMut(&[u8], &[u8], Attributes, &mut Output) -> CliResult<bool>,
    ) -> CliResult<()> {
        match self {
            PairSource::Foreign(reader) => {
                reader.keyspace = keyspace;
                let read = if is_reverse { PairReader::backwards } else { PairReader::forwards };
                read(reader, range, out, &mut |key, (value, attributes), out| {
                    visit(key, value, attributes, out)
                })
            }
            PairSource::Native(..) if range::is_empty(&range) => Ok(()),
            PairSource::Native(db, snapshot) => {
                let ahead_ms = db.ahead_ms();
                snapshot.list(keyspace, range::listing(&range, usize::MAX, is_reverse), |pair| {
                    let attributes = expiry::to_system_clock(pair.attributes(), ahead_ms);
                    visit(pair.key(), pair.value(), attributes, out)
                })
            }
        }
    }

    /// Warns if the output is incomplete, and returns the resulting exit status.
    pub(crate) fn end(self, out: &mut Output) -> CliResult {
        match self {
            PairSource::Native(..) => Ok(Status::Done),
            PairSource::Foreign(reader) => reader.end(out),
        }
    }
}
