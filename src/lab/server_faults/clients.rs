//! Clients of a cluster, which record their requests and replies.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{fmt, io};

use parking_lot::{Mutex, RwLock, RwLockWriteGuard};

use super::reports::wait_until;
use super::{ClusterTestError, Histories, RECOVERY_TIMEOUT, databases};
use crate::lab::SeededRng;
use crate::lab::model::linearizability::{ClientAction, KeyAction};
use crate::runtime::waiting;
use crate::server::cluster_client::RequestOutcome::{self, Refused, Replied, Unknown};
use crate::server::{RespClient, RespValue};

/// The number of concurrent clients.
pub(super) const CLIENTS: u64 = 8;

/// The client number under which the change feed's consumer appears in a history.
const CONSUMER: u64 = CLIENTS + 1;

/// A script with the effect of `INCR`.
const INCREMENT_SCRIPT: &str =
    "local sum = (redis.call('GET', KEYS[1]) or 0) + 1 redis.call('SET', KEYS[1], sum) return sum";

/// The number of new keys in each round. It is small, because long histories are slow to check.
const KEYS: u64 = 16;
/// The approximate number of requests per key. It is small, because long histories are slow to
/// check.
const ACTIONS: u64 = 100;

/// The most requests that a client sends before it reads the first reply.
const PIPELINE_MAX: u64 = 8;

/// The number of bank accounts.
const ACCOUNTS: u64 = 6;
/// The sum of all account balances.
const MONEY: i64 = 600;

/// How long a client waits for a reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(6);

/// Whenever a majority of fit servers is connected, a write must succeed within this time.
pub(super) const SERVICE_TIMEOUT: Duration = Duration::from_secs(15);

/// How long the check for service waits for one server, before it tries the next.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// A key, which is only used during one round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RoundKey {
    round: u64,
    key: u64,
}

impl RoundKey {
    pub(super) fn parse(name: &str) -> Option<RoundKey> {
        let (round, key) = name.strip_prefix('r')?.split_once(":k")?;
        Some(RoundKey { round: round.parse().ok()?, key: key.parse().ok()? })
    }
}

impl fmt::Display for RoundKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "r{}:k{}", self.round, self.key)
    }
}

/// A request that becomes part of a key's history.
struct KeyRequest {
    key: RoundKey,
    words: Vec<String>,
    action: KeyAction,
}

/// The state shared by all clients.
#[derive(Debug)]
pub(super) struct ClientWorkload {
    addresses: Vec<SocketAddr>,
    began: Instant,
    actions: AtomicU64,
    /// Selects the round of the next request. It counts the requests, but may skip the rest of a round.
    position: AtomicU64,
    unknown: AtomicU64,
    /// The number of requests for keys that got a reply.
    answered: AtomicU64,
    is_over: AtomicBool,
    /// Whether a server has corrupt files, so that a request may fail.
    has_corruption: AtomicBool,
    /// Each client shares this lock during a request.
    pub(super) running: RwLock<()>,
    histories: Mutex<Histories>,
    /// The histories of the rounds before this one have been taken.
    first_open_round: AtomicU64,
    violation: Mutex<Option<String>>,
}

pub(super) fn number(reply: &RespValue) -> Option<i64> {
    match reply {
        RespValue::Bytes(Some(bytes)) => str::from_utf8(bytes).ok()?.parse().ok(),
        RespValue::Number(number) => Some(*number),
        _ => None,
    }
}

/// Whether a reply has the type that the request for this action must get.
fn is_possible_reply(action: KeyAction, reply: &RespValue) -> bool {
    let is_ok = matches!(reply, RespValue::Word(word) if word == "OK");
    match action {
        KeyAction::Read(_) => matches!(reply, RespValue::Bytes(_)),
        KeyAction::Write(Some(_)) => is_ok,
        KeyAction::WriteNew(..) => is_ok || *reply == RespValue::Bytes(None),
        KeyAction::Write(None) | KeyAction::Increment(_) => matches!(reply, RespValue::Number(_)),
    }
}

impl ClientWorkload {
    pub(super) fn new(addresses: Vec<SocketAddr>) -> ClientWorkload {
        ClientWorkload {
            addresses,
            began: waiting::now(),
            actions: AtomicU64::new(0),
            position: AtomicU64::new(0),
            unknown: AtomicU64::new(0),
            answered: AtomicU64::new(0),
            is_over: AtomicBool::new(false),
            has_corruption: AtomicBool::new(false),
            running: RwLock::default(),
            histories: Mutex::default(),
            first_open_round: AtomicU64::new(0),
            violation: Mutex::default(),
        }
    }

    /// Nanoseconds since the workload began.
    pub(super) fn now(&self) -> u64 {
        self.began.elapsed().as_nanos() as u64
    }

    pub(super) fn end(&self) {
        self.is_over.store(true, Ordering::Release);
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Acquire)
    }

    /// Waits for the clients' requests, and holds further requests back until the guard is dropped.
    pub(super) fn pause(&self) -> RwLockWriteGuard<'_, ()> {
        self.running.write()
    }

    pub(super) fn report_violation(&self, what: String) {
        *self.violation.lock() = Some(what);
    }

    pub(super) fn round(&self) -> u64 {
        self.position.load(Ordering::Acquire) / (KEYS * ACTIONS)
    }

    /// Adds a read to the history of each recent key, and begins a new round. The clients must be paused.
    pub(super) fn end_round(&self) -> Result<(), ClusterTestError> {
        let round = self.round();
        self.position.store((round + 1) * KEYS * ACTIONS, Ordering::Release);

        // The previous round may have ended only a moment ago.
        let first = RoundKey { round: round.saturating_sub(1), key: 0 };
        let keys: Vec<RoundKey> =
            self.histories.lock().range(first..).map(|(key, _)| *key).collect();
        for (key, read) in keys.iter().zip(self.read_all(&keys)?) {
            self.record(*key, read);
        }
        Ok(())
    }

    pub(super) fn counts(&self) -> (u64, u64) {
        (self.actions.load(Ordering::Acquire), self.unknown.load(Ordering::Acquire))
    }

    pub(super) fn answered(&self) -> u64 {
        self.answered.load(Ordering::Acquire)
    }

    /// Takes the violation that a client has found, if any, and returns it as an error.
    pub(super) fn check_no_violation(&self) -> Result<(), ClusterTestError> {
        match self.violation.lock().take() {
            Some(violation) => Err(violation.into()),
            None => Ok(()),
        }
    }

    /// Removes and returns the histories of the keys of all rounds before `round`.
    pub(super) fn take_before(&self, round: u64) -> Histories {
        let mut histories = self.histories.lock();
        self.first_open_round.store(round, Ordering::Release);
        let later = histories.split_off(&RoundKey { round, key: 0 });
        std::mem::replace(&mut histories, later)
    }

    pub(super) fn allow_corruption_errors(&self, is_allowed: bool) {
        self.has_corruption.store(is_allowed, Ordering::Release);
    }

    /// Interprets a reply. A request that fails on a corrupt SSTable must have had no effect.
    fn outcome(&self, reply: io::Result<RespValue>) -> RequestOutcome {
        match RequestOutcome::of(reply) {
            Replied(RespValue::Refusal(why))
                if why.contains(".sst") && self.has_corruption.load(Ordering::Acquire) =>
            {
                Refused
            }
            outcome => outcome,
        }
    }

    pub(super) fn connect_to(&self, number: u64) -> Option<RespClient> {
        RespClient::connect_with_timeout(self.addresses[number as usize], REPLY_TIMEOUT).ok()
    }

    pub(super) fn connect(&self, rng: &mut SeededRng) -> Option<RespClient> {
        let connection = self.connect_to(rng.below(self.addresses.len() as u64));
        if connection.is_none() {
            // This server is down. Pause only briefly: the caller retries, and another server may
            // be up.
            waiting::pause(Duration::from_millis(10));
        }
        connection
    }

    /// Sends requests until the workload is stopped.
    pub(super) fn run_client(&self, client: u64, mut rng: SeededRng) {
        let mut connection = None;
        while !self.is_over() {
            let _running = self.running.read();
            if connection.is_none() {
                connection = self.connect(&mut rng);
            }
            let Some(connected) = &mut connection else { continue };
            let is_usable = match rng.below(16) {
                0 => self.transfer(connected, &mut rng),
                1 => self.check_total(connected),
                2 if rng.below(20) == 0 => databases::create(connected),
                3 => databases::check(self, connected),
                4 => self.request_keys(client, 1 + rng.below(PIPELINE_MAX), connected, &mut rng),
                _ => self.request_keys(client, 1, connected, &mut rng),
            };
            // Occasionally switch to another server.
            if !is_usable || rng.below(200) == 0 {
                connection = None;
            }
        }
    }

    /// Sends `count` requests for random keys in one pipeline, and records them. Returns whether the
    /// connection is still usable.
    fn request_keys(
        &self,
        client: u64,
        count: u64,
        connection: &mut RespClient,
        rng: &mut SeededRng,
    ) -> bool {
        let requests: Vec<KeyRequest> = (0..count).map(|_| self.random_request(rng)).collect();
        self.send(client, connection, &requests)
    }

    fn random_request(&self, rng: &mut SeededRng) -> KeyRequest {
        self.actions.fetch_add(1, Ordering::AcqRel);
        let count = self.position.fetch_add(1, Ordering::AcqRel);
        let key = RoundKey { round: count / (KEYS * ACTIONS), key: rng.below(KEYS) };
        let name = key.to_string();
        let value = count as i64;
        let text = value.to_string();
        let (words, action) = match rng.below(11) {
            0..4 => (vec!["GET", &name], KeyAction::Read(None)),
            4..7 => (vec!["SET", &name, &text], KeyAction::Write(Some(value))),
            7 => (vec!["DEL", &name], KeyAction::Write(None)),
            8 => (vec!["SET", &name, &text, "NX"], KeyAction::WriteNew(value, None)),
            9 => (vec!["INCR", &name], KeyAction::Increment(None)),
            _ => (vec!["EVAL", INCREMENT_SCRIPT, "1", &name], KeyAction::Increment(None)),
        };
        KeyRequest { key, words: words.into_iter().map(str::to_owned).collect(), action }
    }

    /// Reads a key for the change feed's consumer. Returns whether the connection is still usable.
    pub(super) fn read_key(&self, key: RoundKey, connection: &mut RespClient) -> bool {
        let words = vec!["GET".to_owned(), key.to_string()];
        self.send(CONSUMER, connection, &[KeyRequest { key, words, action: KeyAction::Read(None) }])
    }

    /// Records that the change feed has just delivered a value. The key had it at some earlier time.
    pub(super) fn record_delivery(&self, key: RoundKey, value: i64) {
        let action = KeyAction::Read(Some(value));
        self.record(
            key,
            ClientAction { client: CONSUMER, began: 0, ended: Some(self.now()), action },
        );
    }

    fn record(&self, key: RoundKey, action: ClientAction) {
        let mut histories = self.histories.lock();
        // The feed of a server that lags can deliver a key whose history has been checked already.
        if key.round >= self.first_open_round.load(Ordering::Acquire) {
            histories.entry(key).or_default().push(action);
        }
    }

    /// Sends requests, and records their outcomes. Returns whether the connection is still usable.
    fn send(&self, client: u64, connection: &mut RespClient, requests: &[KeyRequest]) -> bool {
        for request in requests {
            connection.add(&request.words);
        }
        let began = self.now();
        let mut is_usable = connection.send().is_ok();

        for request in requests {
            let outcome = if is_usable { self.outcome(connection.answer()) } else { Unknown };
            is_usable = !matches!(outcome, Unknown);
            self.record_outcome(client, began, request, &outcome);
        }
        is_usable
    }

    fn record_outcome(
        &self,
        client: u64,
        began: u64,
        request: &KeyRequest,
        outcome: &RequestOutcome,
    ) {
        let ended = self.now();
        let action = match (outcome, request.action) {
            (Refused, _) => return,
            // A read without a reply does not constrain the history.
            (Unknown, KeyAction::Read(_)) => return,
            (Replied(reply), KeyAction::Read(_)) => KeyAction::Read(number(reply)),
            (Replied(reply), KeyAction::Increment(_)) => KeyAction::Increment(number(reply)),
            (Replied(reply), KeyAction::WriteNew(value, _)) => {
                KeyAction::WriteNew(value, Some(*reply == RespValue::Word("OK".to_owned())))
            }
            (_, action) => action,
        };
        if let Replied(reply) = outcome
            && !is_possible_reply(action, reply)
        {
            let request = request.words.join(" ");
            self.report_violation(format!(
                "the server answered {request} with {}",
                reply.describe()
            ));
        }

        let ended = matches!(outcome, Replied(_)).then_some(ended);
        let counter = if ended.is_some() { &self.answered } else { &self.unknown };
        counter.fetch_add(1, Ordering::AcqRel);
        self.record(request.key, ClientAction { client, began, ended, action });
    }

    /// Transfers money between two accounts, unless another client changes one of them meanwhile.
    fn transfer(&self, connection: &mut RespClient, rng: &mut SeededRng) -> bool {
        let from = rng.below(ACCOUNTS);
        let to = (from + 1 + rng.below(ACCOUNTS - 1)) % ACCOUNTS;
        let [from, to] = [from, to].map(|account| format!("account{account}"));

        if !matches!(connection.call(&["WATCH", &from, &to]), Ok(RespValue::Word(_))) {
            return false;
        }
        let Ok(RespValue::List(Some(held))) = connection.call(&["MGET", &from, &to]) else {
            return false;
        };
        let [Some(left), Some(right)] = [number(&held[0]), number(&held[1])] else { return false };

        let sum = 1 + rng.below(20) as i64;
        connection.add(&["MULTI"]);
        connection.add(&["SET", &from, &(left - sum).to_string()]);
        connection.add(&["SET", &to, &(right + sum).to_string()]);
        connection.add(&["EXEC"]);
        connection.send().is_ok() && (0..4).all(|_| connection.answer().is_ok())
    }

    fn check_total(&self, connection: &mut RespClient) -> bool {
        let accounts = (0..ACCOUNTS).map(|account| format!("account{account}"));
        let words: Vec<String> = std::iter::once("MGET".to_owned()).chain(accounts).collect();
        let Ok(RespValue::List(Some(held))) = connection.call(&words) else { return false };
        let sum: i64 = held.iter().filter_map(number).sum();
        if sum != MONEY {
            let held = RespValue::List(Some(held)).describe();
            self.report_violation(format!("the accounts hold {sum} instead of {MONEY}: {held}"));
        }
        true
    }

    /// Sends a request to random servers, until one of them answers it.
    pub(super) fn retry_until_reply<W: AsRef<[u8]>>(
        &self,
        words: &[W],
    ) -> Result<RespValue, ClusterTestError> {
        let mut rng = SeededRng::new(0, 0);
        let began = waiting::now();
        loop {
            if let Some(mut connection) = self.connect(&mut rng)
                && let Replied(reply) = self.outcome(connection.call(words))
            {
                return Ok(reply);
            }
            if began.elapsed() > RECOVERY_TIMEOUT {
                let secs = RECOVERY_TIMEOUT.as_secs();
                return Err(format!("the cluster has no leader after {secs} s").into());
            }
            waiting::pause(Duration::from_millis(10));
        }
    }

    /// Removes a member from the cluster.
    pub(super) fn remove_member(&self, node: u64) -> Result<(), ClusterTestError> {
        let node = node.to_string();
        let mut reply = None;
        let removed = wait_until(&format!("the removal of server {node}"), || {
            reply = self.retry_until_reply(&["RAFT", "REMOVE", &node]).ok();
            match &reply {
                // An earlier attempt has succeeded, but its reply was lost.
                Some(RespValue::Refusal(why)) => why.contains(crate::cluster::NO_SUCH_MEMBER),
                other => matches!(other, Some(RespValue::Word(_))),
            }
        });
        let reply = reply.map_or("lost".to_owned(), |reply| reply.describe());
        Ok(removed.map_err(|why| format!("{why}; the last reply was {reply}"))?)
    }

    /// Sends a command to one server, if it is up.
    pub(super) fn send_to(&self, number: u64, words: &[&str]) {
        if let Some(mut connection) = self.connect_to(number) {
            let _ = connection.call(words);
        }
    }

    /// Writes through these servers in turn, and returns how long it took until a write succeeded.
    pub(super) fn expect_service(&self, servers: &[u64]) -> Result<Duration, ClusterTestError> {
        let began = waiting::now();
        for number in servers.iter().cycle() {
            if began.elapsed() >= SERVICE_TIMEOUT {
                break;
            }
            let connection =
                RespClient::connect_with_timeout(self.addresses[*number as usize], ATTEMPT_TIMEOUT);
            if let Ok(RespValue::Word(_)) =
                connection.and_then(|mut it| it.call(&["SET", "served", "yes"]))
            {
                return Ok(began.elapsed());
            }
            waiting::pause(Duration::from_millis(10));
        }
        Err(format!("a fit majority accepted no write for {} s", SERVICE_TIMEOUT.as_secs()).into())
    }

    pub(super) fn wait_for_leader(&self) -> Result<(), ClusterTestError> {
        self.retry_until_reply(&["SET", "healed", "yes"]).map(drop)
    }

    pub(super) fn open_accounts(&self) -> Result<(), ClusterTestError> {
        for account in 0..ACCOUNTS {
            let money = (MONEY / ACCOUNTS as i64).to_string();
            self.retry_until_reply(&["SET", &format!("account{account}"), &money])?;
        }
        Ok(())
    }

    /// Reads the current values of these keys.
    pub(super) fn read_all(
        &self,
        keys: &[RoundKey],
    ) -> Result<Vec<ClientAction>, ClusterTestError> {
        let mut found = Vec::new();
        for keys in keys.chunks(100) {
            let names = keys.iter().map(RoundKey::to_string);
            let words: Vec<String> = std::iter::once("MGET".to_owned()).chain(names).collect();
            let began = self.now();
            let RespValue::List(Some(held)) = self.retry_until_reply(&words)? else {
                return Err("unexpected reply to MGET".into());
            };
            let ended = Some(self.now());
            found.extend(held.iter().map(|held| {
                let action = KeyAction::Read(number(held));
                ClientAction { client: CLIENTS, began, ended, action }
            }));
        }
        Ok(found)
    }
}
