//! Simulates whole clusters in one thread, with all events and their timing determined by a seed.
//! Messages are delayed or lost, the power fails, and disks lose unsynced data. Clients must still
//! see one consistent store.
//!
//! `SEEDS=5000 cargo test --release --lib cluster::simulation` runs 5,000 seeds, `SEED=17` a single one.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, ReadPolicy, SnapshotResponse, VoteRequest,
    VoteResponse,
};
use openraft::storage::RaftLogStorage;
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use openraft::{AsyncRuntime, Membership, Raft};
use openraft_rt_sim::{SimInstant, SimRuntime};
use parking_lot::Mutex;

use super::entry::{ClusterNode, Members, Proposal, RaftTypes, StoredLogId};
use super::node::{CommitFailure, confirm_read, propose, raft_config};
use super::shared::RaftHandle;
use super::state_machine::{StateMachine, StoreSnapshot, last_proposal};
use super::tests::TestEnv;
use super::timing::{ELECTION_TIMEOUT, Timing};
use super::{RaftLog, io_error};
use crate::lab::SeededRng;
use crate::lab::model::linearizability::{ClientAction, KeyAction, is_linearizable};
use crate::support::by_tier;
use crate::vfs::sim::{CrashPlan, SimVfs};
use crate::{Clock, Db, Durability, Error, Key, Keyspace, Transaction};

const CLIENTS: u64 = 4;
const KEYS: u64 = 3;

/// How long clients send requests.
const WORKLOAD_TIME: Duration = Duration::from_secs(12);
/// How long the servers may take to converge after the clients have stopped.
const CONVERGE_TIME: Duration = Duration::from_secs(5);

/// A running server, until its power fails.
#[derive(Clone)]
struct SimNode {
    /// Distinguishes restarts of a server. An earlier incarnation can no longer send or receive
    /// messages.
    incarnation: u64,
    disk: SimVfs,
    db: Arc<Db>,
    raft: RaftHandle,
}

/// The state shared by all tasks of a simulation.
struct World {
    node_count: u64,
    rng: Mutex<SeededRng>,
    nodes: Mutex<BTreeMap<u64, SimNode>>,
    incarnations: Mutex<u64>,
    /// Broken links: no message gets from the first server to the second.
    broken_links: Mutex<BTreeSet<(u64, u64)>>,
    /// The (incarnation, term) pairs of the leaders that have applied all entries committed before
    /// their term.
    ready_leaders: Mutex<BTreeSet<(u64, u64)>>,
    histories: Mutex<BTreeMap<String, Vec<ClientAction>>>,
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn now() -> u64 {
    let since = SimInstant::try_now().expect("simulated time").elapsed_since_start();
    u64::try_from(since.as_nanos()).expect("a short time")
}

impl World {
    fn below(&self, most: u64) -> u64 {
        self.rng.lock().below(most)
    }

    fn node(&self, number: u64) -> Option<SimNode> {
        self.nodes.lock().get(&number).cloned()
    }

    /// Returns the Raft metrics of all servers as text.
    fn describe(&self) -> String {
        let nodes = self.nodes.lock();
        let shown = nodes.values().map(|node| node.raft.metrics().borrow_watched().to_string());
        shown.collect::<Vec<_>>().join("\n")
    }

    /// Simulates the delivery of a message. It is lost by chance, if the link is broken, or if the
    /// sender is gone.
    async fn deliver(&self, from: (u64, u64), to: u64) -> Result<SimNode, Unreachable<RaftTypes>> {
        let (delay, is_lost) = (self.below(4), self.below(100) == 0);
        SimRuntime::sleep(ms(delay)).await;
        let is_alive = self.node(from.0).is_some_and(|node| node.incarnation == from.1);
        let target =
            self.node(to).filter(|_| is_alive && !self.broken_links.lock().contains(&(from.0, to)));
        match target.filter(|_| !is_lost) {
            Some(target) => Ok(target),
            None => {
                SimRuntime::sleep(ms(100)).await;
                Err(Unreachable::from_string("nothing came back"))
            }
        }
    }

    /// Sends a server a request, and returns the reply if it gets through.
    async fn call<T, F: Future<Output = Result<T, E>>, E: std::fmt::Display>(
        &self,
        from: (u64, u64),
        to: u64,
        request: impl FnOnce(RaftHandle) -> F,
    ) -> Result<T, RPCError<RaftTypes>> {
        let target = self.deliver(from, to).await?;
        let answer = request(target.raft.clone()).await;
        self.deliver((to, target.incarnation), from.0).await?;
        answer.map_err(|error| Unreachable::from_string(error).into())
    }
}

#[derive(Clone)]
struct SimNetwork {
    world: Arc<World>,
    me: (u64, u64),
}

struct SimPeer {
    network: SimNetwork,
    to: u64,
}

impl RaftNetworkFactory<RaftTypes> for SimNetwork {
    type Network = SimPeer;

    async fn new_client(&mut self, to: u64, _place: &ClusterNode) -> SimPeer {
        SimPeer { network: self.clone(), to }
    }
}

impl RaftNetworkV2<RaftTypes> for SimPeer {
    type SnapshotData = StoreSnapshot;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<RaftTypes>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<RaftTypes>, RPCError<RaftTypes>> {
        let SimNetwork { world, me } = &self.network;
        world.call(*me, self.to, |raft| async move { raft.append_entries(rpc).await }).await
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<RaftTypes>,
        _: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        let SimNetwork { world, me } = &self.network;
        world.call(*me, self.to, |raft| async move { raft.vote(rpc).await }).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<RaftTypes>,
        _: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        let SimNetwork { world, me } = &self.network;
        world.call(*me, self.to, |raft| async move { raft.pre_vote(rpc).await }).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<RaftTypes>,
        snapshot: SnapshotOf<RaftTypes, StoreSnapshot>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<RaftTypes>, StreamingError<RaftTypes>> {
        let SimNetwork { world, me } = &self.network;
        let install =
            |raft: RaftHandle| async move { raft.install_full_snapshot(vote, snapshot).await };
        let answer = world.call(*me, self.to, install).await;
        answer.map_err(|error| Unreachable::from_string(error).into())
    }
}

/// Steps the engine's background jobs with random delays for as long as the store is open.
pub(super) fn run_threads(
    lab: &TestEnv,
    db: &Arc<Db>,
    below: impl Fn(u64) -> u64 + Send + 'static,
) {
    let (runtime, alive) = (lab.runtime.clone(), Arc::downgrade(db));
    drop(SimRuntime::spawn(async move {
        while alive.strong_count() > 0 {
            for _ in 0..below(8) {
                runtime.step_one(below(100) as usize);
            }
            SimRuntime::sleep(Duration::from_micros(50 + below(2000))).await;
        }
    }));
}

/// Starts a server on a disk.
async fn boot(world: &Arc<World>, number: u64, disk: SimVfs, is_new: bool) -> io::Result<()> {
    let incarnation = {
        let mut lives = world.incarnations.lock();
        *lives += 1;
        *lives
    };
    let lab = TestEnv::on(disk.clone());
    let db = lab.options().clock(Clock::Written).open(Path::new("node")).map_err(io_error)?;
    let db = Arc::new(db);
    let mut log = RaftLog::open(Path::new("node/raft"), lab.options()).map_err(io_error)?;
    let timing = Arc::clone(world);
    run_threads(&lab, &db, move |most| timing.below(most));
    if is_new {
        let all = (1..=world.node_count).map(|number| (number, ClusterNode::default()));
        let voters = vec![(1..=world.node_count).collect::<BTreeSet<u64>>()];
        let members = Membership::new(voters, all.collect::<BTreeMap<_, _>>()).map_err(io_error)?;
        let first = StoredLogId { term: 0, leader: 0, index: 0 };
        let members = Members::of(Some(&first.id()), &members);
        StateMachine::bootstrap(&db, &members, first).map_err(io_error)?;
        log.purge(first.id()).await?;
    }
    let machine = StateMachine::recover(Arc::clone(&db), &log)?;
    let network = SimNetwork { world: Arc::clone(world), me: (number, incarnation) };
    let config = raft_config("simulated", Timing { election: ELECTION_TIMEOUT })?;
    let raft = Raft::new(number, config, network, log, machine).await;
    let raft = raft.map_err(io_error)?;
    world.nodes.lock().insert(number, SimNode { incarnation, disk, db, raft });
    Ok(())
}

/// Crashes a server with a power loss or a process kill, and returns the resulting disk.
fn crash_node(world: &World, number: u64) -> Option<SimVfs> {
    let node = world.nodes.lock().remove(&number)?;
    let plans: Vec<CrashPlan> = CrashPlan::all(world.below(1 << 20)).collect();
    let left = match world.below(3) {
        0 => node.disk.kill(),
        _ => node.disk.crash(&plans[world.below(plans.len() as u64) as usize]),
    };
    // The old Raft instance can no longer reach other servers, so it may shut down in the
    // background.
    drop(SimRuntime::spawn(async move {
        let _ = node.raft.shutdown().await;
    }));
    Some(left)
}

/// Returns the term in which a server considers itself the leader and has applied all committed
/// entries.
async fn term_of(world: &World, node: &SimNode) -> Option<u64> {
    let (leads, term) = {
        let now = node.raft.server_metrics().borrow_watched().clone();
        (now.state.is_leader(), now.vote.leader_id.term)
    };
    if !leads || world.ready_leaders.lock().contains(&(node.incarnation, term)) {
        return leads.then_some(term);
    }
    let upto = node.raft.ensure_linearizable(ReadPolicy::ReadIndex).await.ok()?;
    let term = upto.committed_leader_id().term;
    world.ready_leaders.lock().insert((node.incarnation, term));
    Some(term)
}

/// Performs an action as a server would. Returns whether it was acknowledged, and its result.
/// Returns `None` if it certainly had no effect.
async fn act(
    world: &World,
    number: u64,
    key: &str,
    action: KeyAction,
) -> Option<(bool, KeyAction)> {
    let node = world.node(number)?;
    let term = term_of(world, &node).await?;
    let name = key.to_owned();
    let evaluate = move |tx: &mut Transaction| {
        let after = tx.without_giving_way(last_proposal)?;
        let found = tx.without_giving_way(|tx| tx.get(&name))?;
        let found = found.and_then(|it| str::from_utf8(&it).ok()?.parse::<i64>().ok());
        let done = match action {
            KeyAction::Read(_) => KeyAction::Read(found),
            KeyAction::Write(value) => {
                match value {
                    Some(value) => tx.put(&name, value.to_string()),
                    None => tx.delete(&name),
                };
                action
            }
            KeyAction::WriteNew(value, _) => {
                if found.is_none() {
                    tx.put(&name, value.to_string());
                }
                KeyAction::WriteNew(value, Some(found.is_none()))
            }
            KeyAction::Increment(_) => {
                let sum = found.unwrap_or(0) + 1;
                tx.put(&name, sum.to_string());
                KeyAction::Increment(Some(sum))
            }
        };
        Ok::<_, Error>((done, Proposal { after: Some(after), batch: Arc::new(tx.take_batch()) }))
    };
    let (done, proposal) = node.db.transact_with(Durability::Buffered, evaluate).ok()?;
    if world.below(20) == 0 {
        // Simulate a busy server, which pauses between evaluating the request and proposing it.
        SimRuntime::sleep(ms(world.below(5000))).await;
    }
    let end = match proposal.batch.is_empty() {
        true => confirm_read(&node.raft, term).await,
        false => {
            let proposed = propose(&node.raft, number, term, proposal);
            match SimRuntime::timeout(ms(3000), proposed).await {
                Ok(end) => end.map(drop),
                Err(_) => Err(CommitFailure::Unknown(String::new())),
            }
        }
    };
    // If the server has crashed meanwhile, the client gets no acknowledgement.
    let is_alive = world.node(number).is_some_and(|now| now.incarnation == node.incarnation);
    match end {
        Ok(()) if is_alive => Some((true, done)),
        Err(CommitFailure::NotWritten(_)) => None,
        _ => Some((false, action)),
    }
}

async fn run_client(world: Arc<World>, client: u64, until: u64) {
    let mut count = 0;
    while now() < until {
        let key = format!("r{}:k{}", now() / 2_000_000_000, world.below(KEYS));
        count += 1;
        let value = (client * 10_000 + count) as i64;
        let action = match world.below(8) {
            0..3 => KeyAction::Read(None),
            3..5 => KeyAction::Write(Some(value)),
            5 => KeyAction::Write(None),
            6 => KeyAction::WriteNew(value, None),
            _ => KeyAction::Increment(None),
        };
        let began = now();
        let done = act(&world, 1 + world.below(world.node_count), &key, action).await;
        let ended = now();
        let (is_acknowledged, action) = done.unwrap_or((false, KeyAction::Read(None)));
        if is_acknowledged || !matches!(action, KeyAction::Read(_)) {
            let ended = is_acknowledged.then_some(ended);
            let action = ClientAction { client, began, ended, action };
            world.histories.lock().entry(key).or_default().push(action);
        }
        SimRuntime::sleep(ms(world.below(20))).await;
    }
}

/// Makes random servers purge their applied entries, so that lagging servers need a snapshot.
async fn purge_logs(world: &World) {
    for number in (1..=world.node_count).filter(|_| world.below(2) == 0) {
        let Some(node) = world.node(number) else { continue };
        let last = node.raft.metrics().borrow_watched().last_applied;
        let _ = node.raft.trigger().snapshot().await;
        SimRuntime::sleep(ms(30)).await;
        let _ = node.raft.trigger().purge_log(last.map_or(0, |last| last.index)).await;
    }
}

/// Breaks links, crashes servers and purges Raft logs until the time `until`.
async fn inject_faults(world: Arc<World>, until: u64) -> io::Result<()> {
    while now() < until {
        SimRuntime::sleep(ms(world.below(800))).await;
        let victim = 1 + world.below(world.node_count);
        match world.below(6) {
            0..2 => {
                let is_hit = |it: &u64| *it == victim || world.below(3) == 0;
                let victims: Vec<u64> = (1..=world.node_count).filter(is_hit).collect();
                let left: Vec<_> =
                    victims.iter().filter_map(|it| Some((*it, crash_node(&world, *it)?))).collect();
                for (number, disk) in left {
                    SimRuntime::sleep(ms(world.below(1500))).await;
                    purge_logs(&world).await;
                    boot(&world, number, disk, false).await?;
                }
            }
            2 => purge_logs(&world).await,
            _ => {
                // Usually isolate the leader, and often from all others.
                let leads = |it: &u64| {
                    let node = world.node(*it);
                    node.is_some_and(|it| {
                        it.raft.server_metrics().borrow_watched().state.is_leader()
                    })
                };
                let leader = (1..=world.node_count).find(leads).filter(|_| world.below(4) > 0);
                let (victim, is_alone) = (leader.unwrap_or(victim), world.below(2) == 0);
                for other in (1..=world.node_count).filter(|it| *it != victim) {
                    let ways = [(victim, other), (other, victim)];
                    let cut = ways.into_iter().filter(|_| is_alone || world.below(3) > 0);
                    world.broken_links.lock().extend(cut.collect::<Vec<_>>());
                }
                SimRuntime::sleep(ms(world.below(4000))).await;
                purge_logs(&world).await;
                world.broken_links.lock().clear();
                if let Some(node) = world.node(victim).filter(|_| world.below(2) == 0) {
                    // Make the formerly isolated server run for leader again, after other servers
                    // have led.
                    SimRuntime::sleep(ms(400)).await;
                    let _ = node.raft.trigger().elect(false).await;
                }
            }
        }
    }
    Ok(())
}

/// Returns all pairs of a store except the last applied log id.
fn content(db: &Db) -> Vec<(Vec<u8>, Vec<u8>)> {
    let own = Keyspace::SYSTEM.key("raft applied").stored().into_owned();
    let pairs = db.everything().map(|pair| pair.expect("a pair"));
    pairs.map(|(key, value)| (key, value.to_vec())).filter(|(key, _)| *key != own).collect()
}

async fn start_cluster(seed: u64, node_count: u64) -> Arc<World> {
    let world = Arc::new(World {
        node_count,
        rng: Mutex::new(SeededRng::new(seed, 0)),
        nodes: Mutex::default(),
        incarnations: Mutex::default(),
        broken_links: Mutex::default(),
        ready_leaders: Mutex::default(),
        histories: Mutex::default(),
    });
    for number in 1..=world.node_count {
        boot(&world, number, SimVfs::new(), true).await.expect("it begins");
    }
    world
}

/// Waits until one of the selected servers is the leader.
async fn leader_of(world: &World, numbers: impl Fn(u64) -> bool) -> (SimNode, u64, u64) {
    loop {
        for number in (1..=world.node_count).filter(|it| numbers(*it)) {
            let Some(node) = world.node(number) else { continue };
            if let Some(term) = term_of(world, &node).await {
                return (node, number, term);
            }
        }
        SimRuntime::sleep(ms(20)).await;
    }
}

/// A re-elected leader has missed the entries that other leaders committed in between, so its reads
/// from the earlier term are stale.
#[test]
fn reads_from_an_earlier_term_are_not_confirmed() {
    SimRuntime::with_seed(1).block_on(async {
        let world = start_cluster(1, 3).await;
        let (first, number, term) = leader_of(&world, |_| true).await;
        assert_eq!(confirm_read(&first.raft, term).await, Ok(()));
        for other in (1..=world.node_count).filter(|it| *it != number) {
            world.broken_links.lock().extend([(number, other), (other, number)]);
        }
        leader_of(&world, |it| it != number).await;
        world.broken_links.lock().clear();
        let again = loop {
            SimRuntime::sleep(ms(300)).await;
            let _ = first.raft.trigger().elect(false).await;
            SimRuntime::sleep(ms(300)).await;
            let leads = first.raft.server_metrics().borrow_watched().state.is_leader();
            if let Some(now) = term_of(&world, &first).await.filter(|now| leads && *now > term) {
                break now;
            }
        };
        assert!(confirm_read(&first.raft, term).await.is_err());
        assert_eq!(confirm_read(&first.raft, again).await, Ok(()));
    });
}

/// One of five servers is down, and the leader reaches only one follower. That follower is part of
/// the only connected majority.
#[test]
fn a_connected_majority_elects_a_leader_in_a_partial_partition() {
    SimRuntime::with_seed(1).block_on(async {
        let world = start_cluster(1, 5).await;
        let (_, leader, _) = leader_of(&world, |_| true).await;
        SimRuntime::sleep(ms(1000)).await;
        let others: Vec<u64> = (1..=5).filter(|it| *it != leader).collect();
        crash_node(&world, others[0]);
        for other in &others[2..] {
            world.broken_links.lock().extend([(leader, *other), (*other, leader)]);
        }
        let elected = SimRuntime::timeout(ms(10_000), leader_of(&world, |it| it != leader)).await;
        assert!(elected.is_ok(), "{}", world.describe());
    });
}

async fn simulate(seed: u64) {
    let world = start_cluster(seed, if seed % 3 == 2 { 5 } else { 3 }).await;
    let until = now() + WORKLOAD_TIME.as_nanos() as u64;
    let clients =
        (0..CLIENTS).map(|it| SimRuntime::spawn(run_client(Arc::clone(&world), it, until)));
    let clients: Vec<_> = clients.collect();
    let injected = inject_faults(Arc::clone(&world), until).await;
    injected.unwrap_or_else(|why| panic!("seed {seed}: a server does not begin again: {why}"));
    for task in clients {
        task.await.expect("it ends");
    }
    // From here on every read must return the latest value, and the servers must soon converge.
    let keys: Vec<String> = world.histories.lock().keys().cloned().collect();
    for key in keys {
        let began = now();
        let last = loop {
            let number = 1 + world.below(world.node_count);
            let asked = now();
            if let Some((true, action)) = act(&world, number, &key, KeyAction::Read(None)).await {
                break ClientAction { client: CLIENTS, began: asked, ended: Some(now()), action };
            }
            let is_late = now() > began + 4 * CONVERGE_TIME.as_nanos() as u64;
            assert!(!is_late, "seed {seed}: nobody leads: {}", world.describe());
            SimRuntime::sleep(ms(20)).await;
        };
        let history = world.histories.lock().entry(key.clone()).or_default().clone();
        let history = [history, vec![last]].concat();
        assert!(is_linearizable(&history), "seed {seed}: {key} was seen so: {history:#?}");
    }
    SimRuntime::sleep(CONVERGE_TIME).await;
    let nodes: Vec<SimNode> = world.nodes.lock().values().cloned().collect();
    let first = content(&nodes[0].db);
    assert!(nodes.iter().all(|node| content(&node.db) == first), "seed {seed}: they differ");
    for node in nodes {
        let _ = node.raft.shutdown().await;
    }
    world.nodes.lock().clear();
}

#[test]
fn client_histories_are_linearizable_under_faults() {
    let number = |name: &str| std::env::var(name).ok().and_then(|it| it.parse::<u64>().ok());
    let seeds = match number("SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("SEEDS").unwrap_or(by_tier(1, 24)),
    };
    for seed in seeds {
        SimRuntime::with_seed(seed).block_on(simulate(seed));
    }
}
