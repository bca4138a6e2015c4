//! The state that all parts of a running server share.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};

use super::admin::handover::Handover;
use super::admin::log::ClientLog;
use super::admin::metrics::ServerMetrics;
use super::admin::parameters::Parameters;
use super::admin::service_manager::ServiceManager;
use super::clients::auth::{User, UserFile};
use super::clients::cursors::ScanCursors;
use super::clients::memory_pool::LargeValues;
use super::clients::secret_files;
use super::clients::watches::Watches;
use super::request_error::{RequestError, refuse};
use super::scripts::Scripts;
use super::store::databases::Databases;
use super::store::disk_space::HistoryNote;
use crate::SERVER_KEYSPACE as OWN_KEYSPACE;
use crate::cluster::Replica;
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use crate::web_ui::live::EventFeed;
use crate::{Db, Durability, Error, Key, KeyRef, Result, SeqNo, Transaction, Value};

/// The number of latency samples kept for each kind of event.
const LATENCIES_MAX: usize = 160;

/// Key for the last time that a test write succeeded.
const PROBE_KEY: &str = "mark";

/// Makes a test write: stores the current time under a key in the server's reserved keyspace.
pub(crate) fn write_probe(tx: &mut Transaction, now_ms: u64) -> Result<()> {
    let own = tx.keyspace(OWN_KEYSPACE)?;
    tx.put(own.key(PROBE_KEY), now_ms.to_string());
    Ok(())
}

/// The server's atomic counters.
#[derive(Debug, Default)]
pub(crate) struct ServerStats {
    pub(crate) commands: AtomicU64,
    pub(crate) connections: AtomicU64,
    pub(crate) rejected: AtomicU64,
    /// Clients disconnected because of the memory they used.
    pub(crate) evicted: AtomicU64,
    /// Clients disconnected because they did not read their replies.
    pub(crate) stalled: AtomicU64,
    pub(crate) hits: AtomicU64,
    pub(crate) misses: AtomicU64,
    pub(crate) errors: AtomicU64,
    pub(crate) read_bytes: AtomicU64,
    pub(crate) written_bytes: AtomicU64,
    /// The number of commits.
    pub(crate) commits: AtomicU64,
    /// The total number of requests in all commits.
    pub(crate) committed_commands: AtomicU64,
    /// Requests that had to wait for the disk.
    pub(crate) cold: AtomicU64,
}

/// Adds to a counter.
pub(crate) fn count(counter: &AtomicU64, by: u64) {
    counter.fetch_add(by, Ordering::Relaxed);
}

/// A client's entry in `CLIENT LIST`.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientInfo {
    pub(crate) id: u64,
    pub(crate) address: String,
    pub(crate) local_address: String,
    /// Whether the client connected through the Unix socket in the store's directory, which only
    /// the store's owner can reach.
    pub(crate) is_owner: bool,
    pub(crate) name: String,
    pub(crate) driver: String,
    pub(crate) driver_version: String,
    pub(crate) since_ms: u64,
    pub(crate) active_ms: u64,
    pub(crate) database: usize,
    pub(crate) protocol: u8,
    /// Commands queued for `EXEC`.
    pub(crate) queued: Option<usize>,
    pub(crate) watched: usize,
    pub(crate) input_size: usize,
    pub(crate) output_size: usize,
    pub(crate) memory_size: usize,
    pub(crate) command: &'static str,
    /// The user, once it is known.
    pub(crate) user: Option<Arc<User>>,
    pub(crate) is_monitor: bool,
    /// Whether the client is marked for disconnection.
    pub(crate) is_killed: bool,
    /// Whether the client has closed its side of the connection.
    pub(crate) is_read_closed: bool,
    /// Whether the client can no longer receive a reply.
    pub(crate) is_gone: bool,
}

/// An entry of the slow log.
#[derive(Clone, Debug)]
pub(crate) struct SlowCommand {
    pub(crate) id: i64,
    pub(crate) at_s: i64,
    pub(crate) took_us: i64,
    pub(crate) arguments: Vec<Vec<u8>>,
    pub(crate) address: String,
    pub(crate) name: String,
}

/// The state of a running server, apart from its connections.
#[derive(Debug)]
pub(crate) struct ServerState {
    /// The server's Raft node, if it belongs to a cluster.
    pub(crate) node: OnceLock<Replica>,
    /// The term in which this server is the leader, as last seen by the event loop. 0 if it is not
    /// the leader.
    pub(crate) term: AtomicU64,
    pub(crate) handover: Handover,
    /// The command-line options that every member of the cluster needs, with their values.
    pub(crate) shared_options: OnceLock<Vec<(String, String)>>,
    /// The Raft log index of the last proposal known to this server.
    pub(crate) proposal: Arc<AtomicU64>,
    pub(crate) db: Arc<Db>,
    pub(crate) parameters: Parameters,
    pub(crate) users: UserFile,
    /// The file from which a reload reads the password.
    pub(crate) password_file: OnceLock<std::path::PathBuf>,
    /// Events in the store, for observers.
    pub(crate) feed: Arc<EventFeed>,
    /// Flush a memtable after this many entries.
    pub(crate) memtable_entries: Option<u64>,
    /// Whether `DEL` writes a tombstone even for an absent key.
    pub(crate) deletes_absent_keys: AtomicBool,
    pub(crate) page_writes: bool,
    pub(crate) databases: RwLock<Databases>,
    /// While a change of `databases` is pending: the sequence number at which that table was right.
    pub(crate) pending_databases: Mutex<Option<SeqNo>>,
    pub(crate) watches: Watches,
    pub(crate) scripts: Scripts,
    pub(crate) cursors: Mutex<ScanCursors>,
    pub(crate) large_values: LargeValues,
    pub(crate) clients: Mutex<BTreeMap<u64, Arc<Mutex<ClientInfo>>>>,
    /// Whether any client in `clients` is marked for disconnection.
    pub(crate) has_killed_clients: AtomicBool,
    pub(crate) stats: ServerStats,
    pub(crate) metrics: Mutex<ServerMetrics>,
    pub(crate) slowlog: Mutex<VecDeque<SlowCommand>>,
    pub(crate) slowlog_next_id: AtomicI64,
    pub(crate) log: ClientLog,
    pub(crate) service_manager: ServiceManager,
    /// Latency samples by event: the time in seconds since 1970, and the latency in milliseconds.
    pub(crate) latencies: Mutex<BTreeMap<&'static str, VecDeque<(i64, i64)>>>,
    /// The number of `MONITOR` clients.
    pub(crate) monitors: AtomicU64,
    /// The output not yet sent to the `MONITOR` clients.
    pub(crate) monitored: Mutex<Vec<u8>>,
    /// When the last checkpoint was made, in seconds since 1970.
    pub(crate) saved_s: AtomicI64,
    pub(crate) is_saving: AtomicBool,
    pub(crate) wants_save: AtomicBool,
    /// Whether a client is waiting for `COMPACT` to finish.
    pub(crate) is_compacting: AtomicBool,
    /// Whether a memtable flush was requested, for example so that deletes free disk space soon.
    pub(crate) wants_flush: AtomicBool,
    pub(crate) has_save_failed: AtomicBool,
    /// Whether the disk is so full that only reads and deletes are accepted.
    pub(crate) is_disk_full: AtomicBool,
    pub(crate) history_note: HistoryNote,
    /// How many times the leader has changed. A change makes the sessions of HTTP clients obsolete, because
    /// a connection to the former leader may be closed.
    pub(crate) leader_changes: AtomicU64,
    /// Commands in the last second.
    pub(crate) ops_per_sec: AtomicU64,
    /// The time of the last write, by the monotonic clock.
    pub(crate) wrote_ms: AtomicU64,
    /// The memory limit for clients' buffers.
    pub(crate) memory_max: usize,
    /// Whether the server was asked to stop.
    pub(crate) is_stopping: Arc<AtomicBool>,
    /// Whether the server has sent its last replies during shutdown, so that running scans can
    /// stop.
    pub(crate) is_drained: Arc<AtomicBool>,
    pub(crate) runtime: ThreadRuntime,
    /// When the server started, on the monotonic clock of [`ticks_ms`](ServerState::ticks_ms).
    pub(crate) started_ms: u64,
    /// When the server started, in milliseconds since 1970.
    pub(crate) started_at_ms: u64,
    pub(crate) run_id: String,
    /// Whether any of the server's addresses is reachable from other machines.
    pub(crate) is_public: bool,
    /// The address on which the server listens for clients.
    pub(crate) address: std::net::SocketAddr,
    pub(crate) dir: std::path::PathBuf,
}

impl ServerState {
    /// Creates the state for a store that was just opened.
    ///
    /// # Errors
    /// As [`Db::get`].
    pub(crate) fn new(
        db: Arc<Db>,
        parameters: Parameters,
        users: UserFile,
        address: std::net::SocketAddr,
        dir: std::path::PathBuf,
    ) -> Result<ServerState> {
        let runtime = ThreadRuntime::default();
        let random = || format!("{:016x}", runtime.random_u64());
        let run_id = format!("{}{}{}", random(), random(), &random()[..8]);
        let now_ms = runtime.now_ms();
        let memory_max = usize::try_from(db.stats().memory.budget).unwrap_or(usize::MAX);

        Ok(ServerState {
            node: OnceLock::new(),
            term: AtomicU64::new(0),
            handover: Handover::default(),
            shared_options: OnceLock::new(),
            proposal: Arc::default(),
            databases: RwLock::new(Databases::load(&db)?),
            pending_databases: Mutex::default(),
            memory_max,
            db,
            parameters,
            users,
            password_file: OnceLock::new(),
            feed: Arc::default(),
            memtable_entries: None,
            deletes_absent_keys: AtomicBool::new(false),
            page_writes: false,
            watches: Watches::default(),
            scripts: Scripts::default(),
            cursors: Mutex::new(ScanCursors::new(runtime.random_u64())),
            large_values: LargeValues::new(memory_max),
            clients: Mutex::default(),
            has_killed_clients: AtomicBool::new(false),
            stats: ServerStats::default(),
            metrics: Mutex::default(),
            slowlog: Mutex::default(),
            slowlog_next_id: AtomicI64::new(0),
            log: ClientLog::default(),
            service_manager: ServiceManager::default(),
            latencies: Mutex::default(),
            monitors: AtomicU64::new(0),
            monitored: Mutex::default(),
            saved_s: AtomicI64::new(i64::try_from(now_ms / 1000).unwrap_or(0)),
            is_saving: AtomicBool::new(false),
            wants_save: AtomicBool::new(false),
            is_compacting: AtomicBool::new(false),
            wants_flush: AtomicBool::new(false),
            has_save_failed: AtomicBool::new(false),
            is_disk_full: AtomicBool::new(false),
            history_note: HistoryNote::default(),
            leader_changes: AtomicU64::new(0),
            ops_per_sec: AtomicU64::new(0),
            wrote_ms: AtomicU64::new(0),
            is_stopping: Arc::default(),
            is_drained: Arc::default(),
            started_ms: runtime.monotonic_us() / 1000,
            started_at_ms: now_ms,
            runtime,
            run_id,
            is_public: !address.ip().is_loopback(),
            address,
            dir,
        })
    }

    /// Whether clients have to authenticate.
    pub(crate) fn requires_auth(&self) -> bool {
        self.parameters.has_password() || self.users.is_used()
    }

    /// Reloads the users file and the password file. Clients whose login has changed are disconnected.
    ///
    /// # Errors
    /// If a file cannot be read or is malformed. Its previous content then stays in effect.
    pub(crate) fn reload_logins(&self) -> Result<()> {
        let reloaded = self.reload_password().and(self.users.reload());
        for info in self.clients.lock().values() {
            let mut info = info.lock();
            info.is_killed |= info.user.as_ref().is_some_and(|user| !self.users.is_current(user));
        }
        self.has_killed_clients.store(true, Ordering::Release);
        reloaded
    }

    fn reload_password(&self) -> Result<()> {
        let Some(path) = self.password_file.get() else { return Ok(()) };
        let password = secret_files::read_password(path)?;
        if self.parameters.get("requirepass") != password {
            self.parameters
                .set(&[(b"requirepass", password.as_bytes())])
                .map_err(Error::InvalidArgument)?;
            self.users.revoke_password_logins();
        }
        Ok(())
    }

    /// The time in microseconds since 1970.
    #[allow(
        clippy::disallowed_methods,
        reason = "clients ask for it, and nothing else depends on it"
    )]
    pub(crate) fn now_us(&self) -> u64 {
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        u64::try_from(since.unwrap_or_default().as_micros()).unwrap_or(u64::MAX)
    }

    /// The time in seconds since 1970.
    pub(crate) fn now_s(&self) -> i64 {
        i64::try_from(self.runtime.now_ms() / 1000).unwrap_or(0)
    }

    /// Whether this server may execute writes: it is standalone, or the leader of its cluster.
    pub(crate) fn is_leader(&self) -> bool {
        self.node.get().is_none() || self.term.load(Ordering::Acquire) > 0
    }

    /// Returns the time for a request that begins now, in milliseconds since 1970.
    pub(crate) fn now_ms(&self) -> u64 {
        self.node.get().map_or_else(|| self.db.now_ms(), Replica::now_ms)
    }

    /// Milliseconds of the monotonic clock.
    pub(crate) fn ticks_ms(&self) -> u64 {
        self.runtime.monotonic_us() / 1000
    }

    /// Reads a key, and reports a trace of the read to the event feed if it is the slowest recent
    /// read. May block on the disk.
    ///
    /// # Errors
    /// As [`Db::get`].
    pub(crate) fn get_watched(&self, key: KeyRef<'_>) -> Result<Option<Value>> {
        let (trace, found) =
            self.db.get_traced_if(key, |ns| self.feed.is_slowest(ns, self.ticks_ms()));
        if let Some(trace) = trace {
            self.feed.read(&key.stored(), trace);
        }
        found
    }

    /// Counts an error reply.
    pub(crate) fn record_error(&self, why: &str) {
        count(&self.stats.errors, 1);
        self.metrics.lock().record_error(why);
    }

    /// Reports a command's error, if it comes from the store.
    #[cold]
    pub(crate) fn note_error(&self, error: &RequestError) {
        if let RequestError::Store(error) = error {
            self.note_store_error(error);
        }
    }

    /// Logs an error of the store, and reports it to the cluster, because it may reveal corruption.
    pub(crate) fn note_store_error(&self, error: &Error) {
        self.log.store_error(error);
        if let Some(node) = self.node.get() {
            node.note_error(error);
        }
    }

    /// Waits until this server's own store has every write that its cluster has acknowledged.
    ///
    /// # Errors
    /// If the server cannot confirm that.
    pub(crate) fn catch_up(&self) -> std::result::Result<(), RequestError> {
        let Some(node) = self.node.get() else { return Ok(()) };
        node.prepare_full_read().or_else(|why| refuse(format!("CLUSTERDOWN {why}")))
    }

    /// Records a latency sample if it reaches `latency-monitor-threshold`.
    pub(crate) fn record_latency(&self, what: &'static str, took_us: u64) {
        let least_ms = self.parameters.latency_ms();
        let took_ms = i64::try_from(took_us / 1000).unwrap_or(i64::MAX);
        if least_ms == 0 || took_ms < least_ms {
            return;
        }
        let mut latencies = self.latencies.lock();
        let delays = latencies.entry(what).or_default();
        delays.push_back((self.now_s(), took_ms));
        if delays.len() > LATENCIES_MAX {
            delays.pop_front();
        }
    }

    /// How durable a write is when it is acknowledged.
    pub(crate) fn durability(&self) -> Durability {
        if self.parameters.is_synced() { Durability::Sync } else { Durability::Buffered }
    }
}
