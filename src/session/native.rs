//! Reads a BeachDB store, which needs no lock: through its server if that is faster, and otherwise from its files.

use std::path::Path;

use super::keyspaces::{Catalog, check_keyspace, check_keyspace_among};
use super::pairs::NativePairs;
use super::{Session, is_served, report_dropped};
use crate::Rule;
use crate::cli::{CliResult, Output, size, waiting};
use crate::inspect::inventory::StoreView;
use crate::operation::{self, Lookup, Record};
use crate::shell_command::ShellCommand;
use crate::vfs::os::OsVfs;
use crate::{Db, Keyspace, Listing, Options, PlannedRead, ReadPlan, Recovery, Result};

/// A replay of more than this many bytes of WAL takes longer than the rest of a short command.
const SLOW_REPLAY_SIZE: u64 = 4 << 20;

/// With at most this many keys, loading the Bloom filters costs more time than it saves. So does
/// opening every SSTable in advance, because the reads are quickly repeated if a writer removes one.
const FEW_KEYS: usize = 20;

/// A BeachDB store, which a server may have open.
#[derive(Clone, Copy)]
pub(crate) struct NativeStore<'s> {
    session: &'s Session,
}

/// The pairs of one range, from the faster of two sources.
pub(crate) enum ListedPairs<'s> {
    /// The server has sent the whole listing.
    #[cfg_attr(not(all(feature = "server", unix)), allow(dead_code, reason = "there is no server"))]
    Received(Vec<Record>),
    /// The store is open, with only the part of the WAL that the listing needs.
    Planned(PlannedRead<'s>),
}

impl<'s> NativeStore<'s> {
    pub(super) fn new(session: &'s Session) -> NativeStore<'s> {
        NativeStore { session }
    }

    /// Reads keys from one snapshot of the keyspace of `--in`.
    pub(crate) fn look_up(self, keys: &[Vec<u8>], out: &mut Output) -> CliResult<Lookup> {
        let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
        #[cfg(all(feature = "server", unix))]
        if let Some(found) = self.look_up_in_server(&keys, out)? {
            return Ok(found);
        }

        self.session.catch_up(self.session.dir()?, out)?;
        let has_many_keys = keys.len() > FEW_KEYS;
        let mut options = if has_many_keys { Options::new() } else { single_pass_options() };
        options.pins_tables = has_many_keys;
        let mut sorted = keys.clone();
        sorted.sort_unstable();
        let plan = ReadPlan { keys: &sorted, listing: None };
        let look_up = |store: &PlannedRead<'_>| operation::look_up(store, store.keyspace()?, &keys);
        let (found, _) = self.read_planned(&options, plan, out, look_up)?;
        Ok(found)
    }

    #[cfg(all(feature = "server", unix))]
    fn look_up_in_server(self, keys: &[&[u8]], out: &mut Output) -> CliResult<Option<Lookup>> {
        // A member without a leader would refuse, so --allow-stale reads the member's own files.
        if self.session.options.allow_stale && crate::cluster::is_member_store(self.session.dir()?)
        {
            return Ok(None);
        }
        self.ask_server(out, |server, out| {
            let Some((found, has_keyspace)) = server.look_up(keys)? else { return Ok(None) };
            if !has_keyspace && found.values.iter().all(Option::is_none) {
                super::check_served_keyspace(self.session, server, out)?;
            }
            Ok(Some(found))
        })
    }

    /// Lists one range of the keyspace of `--in`. If the store is opened, `other_keys` can be read too.
    pub(crate) fn list<'p>(
        self,
        listing: Listing<'p>,
        other_keys: &'p [&'p [u8]],
        out: &mut Output,
    ) -> CliResult<ListedPairs<'p>>
    where
        's: 'p,
    {
        #[cfg(all(feature = "server", unix))]
        if let Some(pairs) = super::served::list(self.session, listing, out) {
            return Ok(ListedPairs::Received(pairs));
        }
        let plan = ReadPlan { keys: other_keys, listing: Some(listing) };
        let ((), store) = self.read_planned(&single_pass_options(), plan, out, |_| Ok(()))?;
        Ok(ListedPairs::Planned(store))
    }

    /// Returns a snapshot, for a command that reads each block only once.
    pub(crate) fn pairs(self, out: &mut Output) -> CliResult<NativePairs> {
        let keyspace_name = self.session.options.keyspace.clone();
        self.read_with(&single_pass_options(), out, |db| {
            Ok(NativePairs {
                db: db.clone(),
                snapshot: db.snapshot(),
                keyspace_name: keyspace_name.clone(),
            })
        })
    }

    /// Returns the keyspace of `--in` and the store's time, for a command that reads the files
    /// directly. Also passes the keyspace names to `out`.
    pub(crate) fn catalog(self, out: &mut Output) -> CliResult<(Keyspace, u64)> {
        Catalog::load(self.session.dir()?)?.select_keyspace(self.session, out)
    }

    /// Opens the store read-only and calls `read`. Retries both if a writer removes files meanwhile.
    pub(crate) fn read<T>(
        self,
        out: &mut Output,
        read: impl FnMut(&Db) -> Result<T>,
    ) -> CliResult<T> {
        self.read_with(&Options::new(), out, read)
    }

    /// Like [`NativeStore::read`], for a copy, which must leave the store's server its free space.
    pub(crate) fn copy<T>(
        self,
        out: &mut Output,
        mut copy: impl FnMut(&Db) -> Result<T>,
    ) -> CliResult<T> {
        let kept_free = super::kept_free_space(self.session.dir()?);
        self.read(out, |db| {
            db.keep_free(kept_free);
            copy(db)
        })
    }

    fn read_with<T>(
        self,
        options: &Options,
        out: &mut Output,
        mut read: impl FnMut(&Db) -> Result<T>,
    ) -> CliResult<T> {
        let dir = self.session.dir()?;
        if let Some(local) = &*self.session.local.borrow() {
            check_keyspace(self.session, local.db(), out)?;
            return Ok(read(local.db())?);
        }

        let (found, db) = waiting::retry_while_moved(|| {
            let db = options.clone().open_read_only(dir)?;
            Ok((read(&db)?, db))
        })?;
        check_keyspace(self.session, &db, out)?;
        report_replay(dir, db.recovery(), out);
        Ok(found)
    }

    /// Like [`NativeStore::read`], but opens the store only for the reads of `plan` in the keyspace of
    /// `--in`. That is faster, because it builds only a small memtable. Also returns the store.
    fn read_planned<'p, T>(
        self,
        options: &Options,
        plan: ReadPlan<'p>,
        out: &mut Output,
        mut read: impl FnMut(&PlannedRead<'p>) -> Result<T>,
    ) -> CliResult<(T, PlannedRead<'p>)>
    where
        's: 'p,
    {
        let dir = self.session.dir()?;
        let keyspace_name = self.session.options.keyspace_name();
        if let Some(local) = &*self.session.local.borrow() {
            check_keyspace(self.session, local.db(), out)?;
            let store = PlannedRead::new(local.db().clone(), keyspace_name, plan);
            return Ok((read(&store)?, store));
        }

        let (found, store) = waiting::retry_while_moved(|| {
            let store = options.open_for(dir, keyspace_name, plan)?;
            Ok((read(&store)?, store))
        })?;
        if store.keyspace().is_ok_and(|keyspace| keyspace == Keyspace::NONEXISTENT)
            && let Ok(names) = store.keyspace_names()
        {
            check_keyspace_among(self.session, names.into_values(), out)?;
        }
        report_replay(dir, store.recovery(), out);
        Ok((found, store))
    }

    /// Calls `ask` with the store's server. Returns `None` if there is no server, or if it stops or hangs.
    /// A cluster member that hangs is an error, because its files may lack acknowledged writes.
    #[cfg(all(feature = "server", unix))]
    pub(crate) fn ask_server<T>(
        self,
        out: &mut Output,
        ask: impl FnOnce(&mut super::ServedStore, &mut Output) -> CliResult<Option<T>>,
    ) -> CliResult<Option<T>> {
        use crate::cli::CommandError;

        let options = &self.session.options;
        if self.session.local.borrow().is_some() {
            return Ok(None);
        }
        let mut server = match super::ServedStore::connect(options) {
            Ok(Some(server)) => server,
            Ok(None) => return Ok(None),
            Err(CommandError::Vacuous(_)) if !crate::cluster::is_member_store(options.dir()?) => {
                let wait = super::connection::first_answer_limit(options);
                out.warn(format_args!(
                    "the server did not answer within {wait:?}; reading the store's files instead"
                ));
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        match ask(&mut server, out) {
            Err(CommandError::Disconnected(_)) => Ok(None),
            answer => answer,
        }
    }

    /// Returns the server's text for each request. Returns `None` if there is no server, or if a reply takes
    /// longer than `wait`.
    #[cfg(all(feature = "server", unix))]
    pub(crate) fn server_reports<const N: usize>(
        self,
        requests: [&[&str]; N],
        wait: std::time::Duration,
    ) -> Option<[String; N]> {
        let mut server =
            super::connection::Connection::open_briefly(self.session.dir().ok()?, wait)?;
        let mut reports = Vec::new();
        for request in requests {
            let Ok(crate::server::RespValue::Bytes(text)) = server.query(request) else {
                return None;
            };
            reports.push(String::from_utf8(text?).ok()?);
        }
        reports.try_into().ok()
    }

    /// Returns the rules that start a compaction. A running server is asked for them, because its
    /// options may differ from the saved settings that `db` has.
    pub(crate) fn compaction_rules(self, db: &Db) -> Vec<Rule> {
        #[cfg(all(feature = "server", unix))]
        if let wait = super::connection::first_answer_limit(&self.session.options)
            && let Some([json]) = self.server_reports([&["COMPACTSTEP", "RULES"]], wait)
            && let Ok(rules) = serde_json::from_str(&json)
        {
            return rules;
        }
        db.compaction_rules()
    }

    /// Asks the server, if one is running, to sync its buffered writes. Waits up to `--wait` for that.
    pub(crate) fn request_sync(self) -> CliResult<()> {
        #[cfg(all(feature = "server", unix))]
        {
            use super::connection::{Connection, first_answer_limit};

            let wait = first_answer_limit(&self.session.options);
            if let Some(mut server) = Connection::open_briefly(self.session.dir()?, wait) {
                // If the sync fails, the writes are not durable, so it is correct not to show them.
                let _ = server.query(&["CHANGES"]);
            }
        }
        Ok(())
    }
}

/// The options for a command that reads each block only once. It needs little memory, and loading
/// the Bloom filters would cost more time than it saves.
fn single_pass_options() -> Options {
    Options::with_memory(16 << 20).cache_size(2 << 20).filters(false)
}

/// Prints a hint if the replay of the WAL dropped a torn tail, or took long.
fn report_replay(dir: &Path, recovery: &Recovery, out: &mut Output) {
    // A torn tail may be a record that is still being written, so print a hint rather than a
    // warning.
    report_dropped(recovery, |text| out.hint(text));

    let replayed = recovery.replayed_bytes;
    if replayed > SLOW_REPLAY_SIZE && !is_served(dir) {
        let replayed = size(replayed);
        let flush = ShellCommand::beach(dir).words("flush");
        out.hint(format_args!(
            "each command first reads {replayed} of WAL; to save that time, run: {flush}"
        ));
    }
}

/// Opens a view of a store's files. Retries if a writer removes files meanwhile.
pub(crate) fn view(dir: &Path) -> CliResult<StoreView> {
    Ok(waiting::retry_while_moved(|| StoreView::take(&OsVfs, dir))?)
}
