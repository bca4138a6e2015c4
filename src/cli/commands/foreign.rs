//! Stores of LevelDB: which commands take them, and their pairs for `get`, `scan` and `dump`.

use std::collections::{HashSet, VecDeque};
use std::path::Path;

use super::session;
use crate::cli::args::{StatsArgs, Verb};
use crate::cli::{Args, Outcome, Output, Status, finding, waiting};
use crate::inspect::Finding;
use crate::inspect::diff::Latest;
use crate::inspect::foreign::{ForeignStore, ForeignSurvey, is_leveldb};
use crate::inspect::versions::{KeyRange, VersionQuery, Versions};
use crate::vfs::os::OsVfs;
use crate::{Error, Keyspace};

/// Bytes of pairs that are kept to list them backwards, and what each takes beyond its key and value.
const REVERSED_MAX: usize = 64 << 20;
const PAIR_SIZE: usize = 100;

/// The engine whose store this command is about to read, unless that is BeachDB. Refuses all other commands on such a store.
pub(super) fn engine(args: &Args, verb: &Verb) -> Outcome<Option<&'static str>> {
    let reads = match verb {
        Verb::Diff(_) | Verb::Tour { .. } | Verb::Completions { .. } | Verb::Man { .. } => {
            return Ok(None);
        }
        #[cfg(feature = "server")]
        Verb::Play(_) | Verb::Cert(_) | Verb::User(_) => return Ok(None),
        Verb::Explain(explain) if explain.verb.is_none() => return Ok(None),
        Verb::Get(_) | Verb::Exists { .. } | Verb::Scan(_) | Verb::Dump { .. } => true,
        Verb::Find(_) | Verb::Du(_) | Verb::Lsm(_) => true,
        Verb::Check { coverage: false } | Verb::Stats(StatsArgs { watch: None, .. }) => true,
        _ => false,
    };
    match args.store.dir().ok().filter(|dir| is_leveldb(&OsVfs, dir)) {
        Some(dir) if !reads => Err(refusal(dir).into()),
        dir => Ok(dir.map(|_| ForeignStore::ENGINE)),
    }
}

fn refusal(dir: &Path) -> Error {
    let detail = format!(
        "it looks like a LevelDB database, which BeachDB only reads, with scan, get, exists, find, dump, diff, du, \
         and plain check, lsm and stats; to move it: beach --db {} dump | beach --db NEW load -",
        dir.display()
    );
    Error::NoStore { path: dir.to_owned(), detail }
}

/// Opens the command's store, if it is a foreign one.
pub(super) fn open(args: &Args, out: &mut Output) -> Outcome<Option<ForeignStore>> {
    if out.engine.is_none() {
        return Ok(None);
    }
    let dir = args.store.dir()?;
    let store = waiting::while_moved(|| ForeignStore::open(&OsVfs, dir))?;
    if let Some(name) = store.other_order() {
        out.hint(format_args!(
            "keys are listed by their bytes; the program orders them by \"{name}\""
        ));
    }
    Ok(Some(store))
}

/// Reads all of a store, with a progress bar.
pub(super) fn survey(store: &ForeignStore, out: &Output) -> Outcome<ForeignSurvey> {
    let mut bar = out.bytes_bar("read", None);
    Ok(store.survey(&mut |done, total| bar.reach(done, Some(total)))?)
}

/// Tells of damage on standard error, where it does not mix with data, and returns the status that it leads to.
pub(super) fn tell(findings: &[Finding], out: &mut Output) -> Outcome {
    let mut status = Status::Done;
    for found in findings.iter().filter(|found| found.is_damage()) {
        out.finish()?;
        out.error(finding::line(out, found));
        status = Status::Damage;
    }
    Ok(status)
}

/// Takes a key and its value, and returns whether it wants more.
type PairVisitor<'v> = dyn FnMut(&[u8], &[u8], &mut Output) -> Outcome<bool> + 'v;

/// Reads the pairs of a foreign store, past damage.
#[derive(Debug)]
pub(super) struct PairReader {
    store: ForeignStore,
    keyspace: Keyspace,
    told: HashSet<Finding>,
}

impl PairReader {
    /// A reader for the command's store, if it is a foreign one.
    pub(super) fn open(args: &Args, out: &mut Output) -> Outcome<Option<PairReader>> {
        let Some(store) = open(args, out)? else { return Ok(None) };
        let (keyspace, _) = session::catalog(args, args.store.dir()?, out)?;
        Ok(Some(PairReader { store, keyspace, told: HashSet::new() }))
    }

    pub(super) fn get(&mut self, key: &[u8], out: &mut Output) -> Outcome<Option<Vec<u8>>> {
        let mut found = None;
        self.forwards(KeyRange::key(key), out, &mut |_, value, _| {
            found = Some(value.to_vec());
            Ok(false)
        })?;
        Ok(found)
    }

    /// Visits the pairs in a range of user keys.
    pub(super) fn forwards(
        &mut self,
        range: KeyRange,
        out: &mut Output,
        visit: &mut PairVisitor<'_>,
    ) -> Outcome<()> {
        let range = super::range::in_keyspace(self.keyspace, range);
        let wanted = VersionQuery { range, values: true, ..VersionQuery::default() };
        let mut pairs = Latest::new(Versions::of_foreign(&self.store, wanted)?);
        loop {
            let is_there = pairs.seek()?;
            let mut found = pairs.versions.take_findings();
            found.retain(|it| it.is_damage() && self.told.insert(it.clone()));
            tell(&found, out)?;
            if !is_there || !visit(Keyspace::split(&pairs.key).1, &pairs.value, out)? {
                return Ok(());
            }
        }
    }

    /// The same from the last pair on: the range is read forwards for as many of its last pairs as fit, again and again.
    pub(super) fn backwards(
        &mut self,
        mut range: KeyRange,
        out: &mut Output,
        visit: &mut PairVisitor<'_>,
    ) -> Outcome<()> {
        let weight = |(key, value): &(Vec<u8>, Vec<u8>)| key.len() + value.len() + PAIR_SIZE;
        let mut is_partial = true;
        while std::mem::take(&mut is_partial) {
            let (mut last, mut size) = (VecDeque::new(), 0);
            self.forwards(range.clone(), out, &mut |key, value, _| {
                while size > REVERSED_MAX
                    && let Some(first) = last.pop_front()
                {
                    (size, is_partial) = (size - weight(&first), true);
                }
                let pair = (key.to_vec(), value.to_vec());
                size += weight(&pair);
                last.push_back(pair);
                Ok(true)
            })?;
            for (key, value) in last.into_iter().rev() {
                if !visit(&key, &value, out)? {
                    return Ok(());
                }
                range.to = Some(key);
            }
        }
        Ok(())
    }

    /// Says what the damage means for the answer, and returns the status that it leads to.
    pub(super) fn end(self, out: &mut Output) -> Outcome {
        if self.told.iter().any(|found| !found.is_mended()) {
            out.finish()?;
            out.warn("this is the newest that is left: keys may be missing, have older values, or have been deleted");
        }
        Ok(if self.told.is_empty() { Status::Done } else { Status::Damage })
    }
}
