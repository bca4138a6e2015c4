//! Creating a cluster, joining a cluster, and taking a store out of its cluster.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::time::{Instant, sleep};

use super::entry::{ClusterNode, Members, NodeIdentity, StoredLogId};
use super::log::{RaftLog, dir_creation_time_in, owner_in};
use super::state_machine::{StateMachine, StoreSnapshot};
use super::transport::{ConnectionPurpose, PeerConnection, PeerRejection, PeerTls, PeerTransport};
use super::{invalid_argument, removal_command};
use crate::backup::{creation_time_ns, remove, retire};
use crate::format::filename::{CLUSTER_INCOMING, CLUSTER_LOG, CURRENT};
use crate::runtime::Runtime as _;
use crate::runtime::threads::ThreadRuntime;
use crate::{Db, Error, Options, Result};

/// How long a server keeps trying to join.
const JOIN_MAX: Duration = Duration::from_secs(30);

/// The id of the entry that stands for the contents with which a store enters its new cluster.
const FIRST_ENTRY: StoredLogId = StoredLogId { term: 0, leader: 0, index: 0 };

/// How a server starts in a cluster. Only [`init_cluster`] creates a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeStart {
    /// The server already belongs to a cluster.
    Again,
    /// The server joins through the member with this peer address, unless it is a member already.
    Join(String),
}

/// A server's settings in a cluster.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    /// The server's node number. Optional if the server already belongs to the cluster.
    pub number: Option<u64>,
    /// The address on which the server listens for its peers.
    pub listen: SocketAddr,
    /// The host name that peers use for this server, if any. It is needed when the server's
    /// certificate contains only that name and no IP address. With a port, as in `db1:7381`, it is
    /// the whole address that peers use.
    pub name: Option<String>,
    /// Whether the server may join a cluster.
    pub start: NodeStart,
    /// The TLS settings for connections between servers. Needed if other machines can reach the
    /// address.
    pub tls: Option<PeerTls>,
    /// Bytes of Raft log to keep for lagging servers. When the log grows beyond this, half of it is
    /// purged, and servers that need the purged entries get a full snapshot.
    pub log_size: u64,
    /// Options for the store that holds the Raft log. Its memory budget is at most that of the
    /// server's store.
    pub log_options: Options,
}

impl NodeOptions {
    /// Returns the default settings for a server that listens for its peers at this address.
    #[must_use]
    pub fn new(listen: SocketAddr, start: NodeStart) -> NodeOptions {
        NodeOptions {
            number: None,
            listen,
            name: None,
            start,
            tls: None,
            log_size: 1 << 30,
            log_options: default_log_options(),
        }
    }

    /// Returns the address at which the peers reach a server that listens on `bound`.
    pub(crate) fn advertised(&self, bound: SocketAddr) -> String {
        match &self.name {
            Some(address) if split_address(address).is_some() => address.clone(),
            Some(host) => format!("{host}:{}", bound.port()),
            None => bound.to_string(),
        }
    }
}

fn default_log_options() -> Options {
    // A member that catches up reads its log in order, which would only fill a large cache.
    Options::new().old_logs_size(0).cache_size(2 << 20)
}

/// Splits `HOST:PORT` without resolving the host. Returns `None` if there is no valid port.
pub(crate) fn split_address(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host, port.parse().ok()?))
}

/// Returns the directory of a store's Raft log.
fn log_dir(store: &Path) -> PathBuf {
    store.join(CLUSTER_LOG)
}

/// Whether a store belongs to a server of a cluster, or is such a server's Raft log.
#[must_use]
pub(crate) fn is_of_cluster(store: &Path) -> bool {
    let is_log = |of: &Path| log_dir(of) == store && of.join(CURRENT).exists();
    is_member_store(store) || store.parent().is_some_and(is_log)
}

/// Whether a store holds the data of a cluster's server.
pub(crate) fn is_member_store(store: &Path) -> bool {
    log_dir(store).exists()
}

/// Checks whether a server could start in its cluster with the store in `dir`. `db` is that store,
/// if it exists. Reads only local files, and changes nothing.
///
/// # Errors
/// The reason why the server could not start.
pub(crate) fn check(db: Option<&Db>, dir: &Path, options: &NodeOptions) -> Result<()> {
    let log = options.log_options.clone().open_read_only(log_dir(dir));
    let log = existing_log(log, dir, options)?;
    let known = log.as_ref().map(owner_in).transpose()?.flatten();
    check_start_options(known.as_ref(), db, dir, options)?;
    match (known, db, log) {
        (Some(me), Some(db), Some(log)) => {
            check_not_copied(&me, db, dir, dir_creation_time_in(&log)?)
        }
        _ => Ok(()),
    }
}

/// Rejects a copied or restored server directory. The copy may lack writes that the server
/// acknowledged later. Together with another server that was offline, it could then form a majority
/// without those writes.
fn check_not_copied(me: &NodeIdentity, db: &Db, dir: &Path, recorded: Option<u64>) -> Result<()> {
    let found = creation_time_ns(&log_dir(dir));
    let is_same = match (recorded, found) {
        // A recorded time of 0 marks the Raft log as unusable.
        (Some(0), _) => false,
        (Some(recorded), Some(found)) => recorded == found,
        _ => true,
    };
    let members = StoreSnapshot(db.snapshot()).members().map_err(invalid_argument)?;
    if is_same || members.is_sole_voter(me.node) {
        return Ok(());
    }
    Err(invalid_argument(format!(
        "{} was restored or copied, and may lack writes that server {} has acknowledged: remove that server ({}) and let a new server join; if all servers were copied, see: beach cluster recover --help",
        dir.display(),
        me.node,
        removal_command(me.node)
    )))
}

/// Returns the opened Raft log, or `None` if it does not exist and may be created.
fn existing_log<T>(log: Result<T>, dir: &Path, options: &NodeOptions) -> Result<Option<T>> {
    match log {
        Err(Error::NoStore { .. }) if options.start == NodeStart::Again => Err(not_a_member(dir)),
        Err(Error::NoStore { .. }) => Ok(None),
        log => log.map(Some),
    }
}

fn not_a_member(dir: &Path) -> Error {
    invalid_argument(format!(
        "{} does not belong to a cluster yet; join one with --join, and if this server has lost its files, first remove its number there; for a new cluster, see: beach cluster init --help",
        dir.display()
    ))
}

/// Checks that a server could start with these options. `known` is the identity in its Raft log, if
/// any.
fn check_start_options(
    known: Option<&NodeIdentity>,
    db: Option<&Db>,
    dir: &Path,
    options: &NodeOptions,
) -> Result<()> {
    if let Some(member) = known.filter(|it| !it.cluster.is_empty()) {
        if options.number.is_some_and(|number| number != member.node) {
            return Err(invalid_argument(format!(
                "--node does not match: {} is node {} of its cluster",
                dir.display(),
                member.node
            )));
        }
        return Ok(());
    }
    if options.start == NodeStart::Again {
        return Err(not_a_member(dir));
    }

    let lacks_number = match options.number {
        Some(number) => number == 0,
        None => known.is_none(),
    };
    if lacks_number {
        return Err(invalid_argument(
            "a server needs a number in its cluster: give --node, 1 or more",
        ));
    }
    if let Some(pair) = db.and_then(|db| db.everything().next()) {
        pair?;
        return Err(invalid_argument(format!(
            "{} already contains keys, which joining would discard; join with a new store",
            dir.display()
        )));
    }
    Ok(())
}

/// Returns the directory in which a snapshot from another server is staged until it is complete.
pub(super) fn incoming_dir(store: &Path) -> PathBuf {
    store.join(CLUSTER_INCOMING)
}

/// Creates a cluster whose only member is the store `db` in `dir`, with this node number. The store's
/// contents become those of the cluster. Its server then starts with [`NodeStart::Again`].
///
/// # Errors
/// [`Error::InvalidArgument`] when the store already belongs to a cluster, or the number is 0; as
/// [`Options::open`] and [`Db::write`]. After any other error, the call can be repeated.
pub fn init_cluster(db: &Db, dir: &Path, number: u64) -> Result<()> {
    if number == 0 {
        return Err(invalid_argument("a server's number must be 1 or more"));
    }
    let log_path = log_dir(dir);
    let log = RaftLog::open(&log_path, default_log_options().permissions_of(dir))?;
    if let Some(member) = log.owner()?.filter(|it| !it.cluster.is_empty()) {
        return Err(invalid_argument(format!(
            "{} is already node {} of a cluster",
            dir.display(),
            member.node
        )));
    }

    let random = ThreadRuntime::default();
    let cluster = format!("{:016x}", random.random_u64());
    let me = NodeIdentity { cluster, node: number, life: random.random_u64() };
    // The server enters its address at its first start.
    write_first_member(db, &me, "")?;

    // The owner comes last, because it makes the store a member.
    let failed = |error| Error::io("write", &log_path, error);
    log.reconcile_with_applied(FIRST_ENTRY.id()).map_err(failed)?;
    log.set_owner(&me).map_err(failed)
}

fn write_first_member(db: &Db, me: &NodeIdentity, address: &str) -> Result<()> {
    let own = ClusterNode { address: address.to_owned(), life: me.life };
    StateMachine::bootstrap(db, &Members::alone(me.node, own, FIRST_ENTRY), FIRST_ENTRY)
}

/// Opens or creates a server's Raft log, and returns it with the server's identity. A new server
/// first joins the cluster.
pub(super) fn open_raft_log(
    db: &Db,
    dir: &Path,
    options: &NodeOptions,
    address: &str,
    transport: &Arc<PeerTransport>,
    runtime: &Runtime,
) -> Result<(RaftLog, NodeIdentity)> {
    let log_path = log_dir(dir);
    let memory_size = options.log_options.memory_size.min(db.stats().memory.budget);
    let log_options = options.log_options.clone().memory_size(memory_size).permissions_of(dir);
    let open = |create| RaftLog::open(&log_path, log_options.clone().create(create));
    let log = existing_log(open(false), dir, options)?;
    let known = log.as_ref().map(RaftLog::owner).transpose()?.flatten();

    // Check the options before creating the Raft log, because its existence marks this store as
    // part of a cluster.
    check_start_options(known.as_ref(), Some(db), dir, options)?;
    remove(&incoming_dir(dir))?;
    let log = match log {
        Some(log) => log,
        None => open(true)?,
    };

    let random = ThreadRuntime::default();
    // A server that has not joined yet may try again under another number.
    let keeps_identity =
        |known: &NodeIdentity| options.number.is_none_or(|number| number == known.node);
    let mut me = known.filter(keeps_identity).unwrap_or_else(|| NodeIdentity {
        cluster: String::new(),
        node: options.number.unwrap_or_default(),
        life: random.random_u64(),
    });

    // The creation time of the log's directory reveals a later copy or restore.
    let failed = |error| Error::io("write", &log_path, error);
    if !me.cluster.is_empty() {
        check_not_copied(&me, db, dir, log.birth()?)?;
    }
    if let Some(birth) = creation_time_ns(&log_path)
        && log.birth()? != Some(birth)
    {
        log.set_dir_creation_time(birth).map_err(failed)?;
    }

    if me.cluster.is_empty()
        && let NodeStart::Join(other) = &options.start
    {
        log.set_owner(&me).map_err(failed)?;
        let own = ClusterNode { address: address.to_owned(), life: me.life };
        me.cluster = match runtime.block_on(join(me.node, other, transport, own))? {
            Ok(cluster) => cluster,
            Err(refusal) => {
                // Without its Raft log, the store is free for any other use again.
                drop(log);
                retire(&log_path)?;
                return Err(invalid_argument(refusal));
            }
        };
        log.set_owner(&me).map_err(failed)?;
    } else if has_never_run(db, &log)? {
        write_first_member(db, &me, address)?;
    }
    Ok((log, me))
}

/// Whether a store is as [`init_cluster`] has left it.
fn has_never_run(db: &Db, log: &RaftLog) -> Result<bool> {
    let applied = StoreSnapshot(db.snapshot()).last_applied().map_err(invalid_argument)?;
    Ok(log.last_vote().is_none() && applied.is_some_and(|it| it.id() == FIRST_ENTRY.id()))
}

/// Sends join requests until one is accepted or `JOIN_MAX` has passed, and returns the cluster's
/// id, or else its reason for a refusal. After an error, a request may still have been accepted.
async fn join(
    number: u64,
    other: &str,
    transport: &Arc<PeerTransport>,
    own: ClusterNode,
) -> Result<Result<String, String>> {
    let mut address = other.to_owned();
    let mut last_logged = String::new();
    let began = Instant::now();
    let handshake = transport.handshake("", number, None, ConnectionPurpose::Join(own));
    loop {
        let why = match PeerConnection::connect(&address, transport, &handshake).await {
            Ok(Ok((_, cluster))) => return Ok(Ok(cluster)),
            Ok(Err(PeerRejection::Refused(why))) => return Ok(Err(why)),
            Ok(Err(PeerRejection::Elsewhere(leader))) => {
                address = leader.unwrap_or_else(|| other.to_owned());
                "the cluster has no leader".to_owned()
            }
            // The servers do not trust each other's certificates, or use different protocols.
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                return Err(invalid_argument(format!(
                    "cannot join the cluster at {address}: {error}; each server's --peer-ca must trust the other server's --tls-cert"
                )));
            }
            Err(error) => {
                address = other.to_owned();
                error.to_string()
            }
        };

        if last_logged != why {
            tracing::warn!(%why, %address, "cannot join the cluster yet");
            last_logged.clone_from(&why);
        }
        if began.elapsed() > transport.timing.scaled(JOIN_MAX) {
            // Unlike a wrong argument, this error makes a service manager try again.
            let timeout = std::io::Error::new(ErrorKind::TimedOut, why);
            return Err(Error::io("join the cluster at", other, timeout));
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Takes a store out of its cluster, after applying all entries of its Raft log. Returns the number
/// of entries applied.
///
/// # Errors
/// [`Error::InvalidArgument`] when the store belongs to no cluster, or when the Raft log or the
/// store cannot be read.
pub(crate) fn leave(db: Arc<Db>, dir: &Path) -> Result<u64> {
    let log_path = log_dir(dir);
    let log = match RaftLog::open(&log_path, Options::new().create(false)) {
        Err(Error::NoStore { .. }) => {
            return Err(invalid_argument(format!(
                "{} does not belong to a cluster",
                dir.display()
            )));
        }
        opened => opened?,
    };

    let mut machine = StateMachine::recover(Arc::clone(&db), &log).map_err(invalid_argument)?;
    let applied = machine.apply_all(&log).map_err(invalid_argument)?;
    db.sync()?;
    drop(log);

    // From here on, the store is a standalone store.
    retire(&log_path)?;
    retire(&incoming_dir(dir))?;
    Ok(applied)
}
