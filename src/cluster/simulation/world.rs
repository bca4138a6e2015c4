//! The simulated servers. They run the real tasks of a member, on simulated disks and clocks.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use openraft::Membership;
use openraft::async_runtime::WatchReceiver;
use openraft::storage::RaftLogStorage;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::network::SimNetwork;
use crate::cluster::entry::{ClusterNode, Members, NodeIdentity, StoredLogId};
use crate::cluster::log::RaftLog;
use crate::cluster::shared::{NodeParts, NodeShared, RaftHandle};
use crate::cluster::state_machine::StateMachine;
use crate::cluster::tests::TestEnv;
use crate::cluster::timing::Timing;
use crate::cluster::transport::PeerTransport;
use crate::cluster::{ClusterEvent, ELECTION_TIMEOUT, Impairment, io_error};
use crate::format::filename::CLUSTER_LOG;
use crate::lab::SeededRng;
use crate::lab::model::linearizability::ClientAction;
use crate::vfs::fault::FaultVfs;
use crate::vfs::sim::{CrashPlan, SimVfs};
use crate::{Clock, Db};

/// The directory of each server's store.
pub(super) const DIR: &str = "node";

/// The time at which a simulation starts, in milliseconds since 1970.
const START_MS: u64 = 1_800_000_000_000;

/// How far a skewed clock is ahead.
pub(super) const SKEW_MS: i64 = 7_200_000;

/// The Raft log is so small that a lagging server soon needs a snapshot.
const LOG_SIZE: u64 = 16 << 10;

/// A running server, until its power fails.
#[derive(Clone)]
pub(super) struct SimNode {
    /// Distinguishes restarts of a server. An earlier incarnation can no longer send or receive
    /// messages.
    pub(super) incarnation: u64,
    pub(super) disk: SimVfs,
    pub(super) shared: Arc<NodeShared>,
    pub(super) raft: RaftHandle,
    /// The fault of the server's disk or clock.
    pub(super) fault: Arc<Mutex<Option<Impairment>>>,
    /// The reason why the server has stopped by itself.
    pub(super) end: Arc<Mutex<Option<String>>>,
}

/// The state shared by all tasks of a simulation.
pub(super) struct World {
    pub(super) seed: u64,
    pub(super) node_count: u64,
    started: Instant,
    rng: Mutex<SeededRng>,
    pub(super) nodes: Mutex<BTreeMap<u64, SimNode>>,
    incarnations: Mutex<u64>,
    /// Broken links: no message gets from the first server to the second.
    pub(super) broken_links: Mutex<BTreeSet<(u64, u64)>>,
    /// How far the clocks of some servers are ahead, also across their restarts.
    pub(super) clock_errors_ms: Mutex<BTreeMap<u64, i64>>,
    pub(super) histories: Mutex<BTreeMap<String, Vec<ClientAction>>>,
}

pub(super) fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Steps the engine's background jobs with random delays for as long as `db` is open. `step_count`
/// returns how many jobs to step in a round.
pub(in crate::cluster) fn run_threads(
    lab: &TestEnv,
    db: &Arc<Db>,
    step_count: impl Fn() -> u64 + Send + 'static,
) {
    let runtime = lab.runtime.clone();
    let alive = Arc::downgrade(db);
    tokio::spawn(async move {
        for round in 0.. {
            if alive.strong_count() == 0 {
                break;
            }
            let count = step_count();
            for step in 0..count {
                runtime.step_one((round + step * count) as usize);
            }
            sleep(ms(1 + count % 2)).await;
        }
    });
}

impl World {
    pub(super) async fn start(seed: u64, node_count: u64) -> Arc<World> {
        let world = Arc::new(World {
            seed,
            node_count,
            started: Instant::now(),
            rng: Mutex::new(SeededRng::new(seed, 0)),
            nodes: Mutex::default(),
            incarnations: Mutex::default(),
            broken_links: Mutex::default(),
            clock_errors_ms: Mutex::default(),
            histories: Mutex::default(),
        });
        for number in world.numbers() {
            world.boot(number, None).await.expect("a new server starts");
        }
        world
    }

    pub(super) fn numbers(&self) -> impl Iterator<Item = u64> + use<> {
        1..=self.node_count
    }

    pub(super) fn below(&self, most: u64) -> u64 {
        self.rng.lock().below(most)
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// The time of a correct clock.
    pub(super) fn now_ms(&self) -> u64 {
        START_MS + self.elapsed().as_millis() as u64
    }

    /// Returns a server, if it is running.
    pub(super) fn node(&self, number: u64) -> Option<SimNode> {
        self.nodes.lock().get(&number).filter(|node| node.end.lock().is_none()).cloned()
    }

    /// Returns the seed and the Raft metrics of all servers as text.
    pub(super) fn describe(&self) -> String {
        let nodes = self.nodes.lock();
        let metrics_lines =
            nodes.values().map(|node| node.raft.metrics().borrow_watched().to_string());
        format!("seed {}:\n{}", self.seed, metrics_lines.collect::<Vec<_>>().join("\n"))
    }

    /// Breaks the links between two servers in both directions.
    pub(super) fn disconnect(&self, first: u64, second: u64) {
        self.broken_links.lock().extend([(first, second), (second, first)]);
    }

    /// Returns one of the selected servers that is ready to lead.
    pub(super) fn leader(&self, is_selected: impl Fn(u64) -> bool) -> Option<u64> {
        let leads = |number: u64| self.node(number).is_some_and(|node| node.shared.term() > 0);
        self.numbers().find(|number| is_selected(*number) && leads(*number))
    }

    /// Starts a server on its disk, or on a new disk.
    pub(super) async fn boot(
        self: &Arc<Self>,
        number: u64,
        disk: Option<SimVfs>,
    ) -> io::Result<()> {
        let incarnation = {
            let mut incarnations = self.incarnations.lock();
            *incarnations += 1;
            *incarnations
        };
        let is_new = disk.is_none();
        let disk = disk.unwrap_or_default();
        let fault = Arc::new(Mutex::new(None));
        let has_fault = |wanted: Impairment| {
            let fault = Arc::clone(&fault);
            move || *fault.lock() == Some(wanted)
        };

        // The store and the Raft log share the disk, but each has its own background jobs.
        let store = TestEnv::on(disk.clone());
        let log_store = TestEnv::on(disk.clone());
        let vfs =
            FaultVfs::over_sim(disk.clone()).nearly_full_while(has_fault(Impairment::FullDisk));
        let options = store.options().vfs(Arc::new(vfs)).clock(Clock::Written);
        let db = Arc::new(options.open(Path::new(DIR)).map_err(io_error)?);
        db.keep_free(crate::server::free_space_threshold(u64::MAX));
        let log = RaftLog::open(&Path::new(DIR).join(CLUSTER_LOG), log_store.options());
        let mut log = log.map_err(io_error)?;
        let world = Arc::clone(self);
        run_threads(&store, &db, move || world.below(8));
        let world = Arc::clone(self);
        let is_stalled = has_fault(Impairment::StalledDisk);
        run_threads(&log_store, &db, move || if is_stalled() { 0 } else { world.below(8) });

        if is_new {
            let all: BTreeMap<_, _> =
                self.numbers().map(|it| (it, ClusterNode::default())).collect();
            let members = Membership::new(vec![self.numbers().collect()], all).map_err(io_error)?;
            let first = StoredLogId { term: 0, leader: 0, index: 0 };
            let members = Members::of(Some(&first.id()), &members);
            StateMachine::bootstrap(&db, &members, first).map_err(io_error)?;
            log.purge(first.id()).await?;
        }

        let world = Arc::clone(self);
        let is_skewed = has_fault(Impairment::ClockSkew);
        let clock = Box::new(move || {
            let lasting_ms = world.clock_errors_ms.lock().get(&number).copied().unwrap_or(0);
            world.now_ms().saturating_add_signed(if is_skewed() { SKEW_MS } else { lasting_ms })
        });
        let end = Arc::new(Mutex::new(None));
        let reported_end = Arc::clone(&end);
        let on_event = Box::new(move |event| {
            if let ClusterEvent::Ended(why) = event {
                *reported_end.lock() = Some(why);
            }
        });

        let me = NodeIdentity { cluster: "simulated".to_owned(), node: number, life: 0 };
        let transport = Arc::new(PeerTransport::new(
            None,
            /* requires_auth */ false,
            Timing { election: ELECTION_TIMEOUT },
        ));
        let shared = Arc::new(NodeShared::new(NodeParts {
            me,
            address: String::new(),
            db,
            dir: Path::new(DIR),
            log,
            transport,
            system_clock: clock,
            on_event,
        }));

        let network = SimNetwork { world: Arc::clone(self), number, incarnation };
        shared.start(network.clone(), move |to, _| network.peer(to), LOG_SIZE).await?;
        let raft = shared.raft()?.clone();
        self.nodes.lock().insert(number, SimNode { incarnation, disk, shared, raft, fault, end });
        Ok(())
    }

    /// Crashes a server with a power loss or a process kill, and returns the resulting disk.
    pub(super) fn crash(&self, number: u64) -> Option<SimVfs> {
        let node = self.nodes.lock().remove(&number)?;
        let plans: Vec<CrashPlan> = CrashPlan::all(self.below(1 << 20)).collect();
        let left = match self.below(3) {
            0 => node.disk.kill(),
            _ => node.disk.crash(&plans[self.below(plans.len() as u64) as usize]),
        };
        // The old Raft instance can no longer reach other servers, so it may shut down in the
        // background.
        tokio::spawn(async move { drop(node.raft.shutdown().await) });
        Some(left)
    }
}
