//! Kills a server under load, restarts it, and checks that every acknowledged write survived.
//!
//! Each client records which writes to its own keys were acknowledged, and which were only sent.
//! After a kill:
//! - a key holds its last acknowledged `SET`, or a later `SET` of the same client;
//! - the counter is at least its highest acknowledged value, and at most the number of increments
//!   sent;
//! - a `MULTI` took effect completely or not at all;
//! - the key of an answered `SET NX` exists.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use super::SeededRng;
use super::error::{Interrupt, TestError, TestResult};
use crate::runtime::processes::{ChildProcess, own_executable};
use crate::runtime::waiting;
use crate::server::{RespClient, RespValue};

/// The number of clients that write concurrently.
const CLIENTS: u64 = 6;

/// Keys per client.
const KEYS: u64 = 40;

/// The maximum number of requests that a client sends before it reads the first reply.
const PIPELINE: u64 = 8;

/// The numbers of the last acknowledged write and the last sent write to a key. 0 means none.
#[derive(Clone, Copy, Debug, Default)]
struct LastWrites {
    acknowledged: u64,
    sent: u64,
}

impl LastWrites {
    /// Checks the number of the write that was found after a kill. That write must survive later
    /// kills too, so it becomes the only allowed one.
    fn confirm(&mut self, what: &str, found: u64) -> Result<(), ViolationMessage> {
        let LastWrites { acknowledged, sent } = *self;
        if !(acknowledged..=sent).contains(&found) {
            return Err(format!(
                "{what}: write {acknowledged} was acknowledged and write {sent} was sent, but write {found} was found"
            ));
        }
        *self = LastWrites { acknowledged: found, sent: found };
        Ok(())
    }
}

/// One client's record of its writes.
#[derive(Clone, Debug, Default)]
struct ClientRecord {
    keys: Vec<LastWrites>,
    /// The last writes to the pair of keys that is always written in one `MULTI`.
    pair: LastWrites,
    /// The highest value that `INCR` returned to this client.
    counter: i64,
    /// The number of `INCR` requests that this client sent.
    added: i64,
    /// The write number of this client's last `SET NX` that got a reply. The number is also part of
    /// the name of that key.
    race: u64,
    number: u64,
    answered: u64,
}

/// A request in flight.
#[derive(Clone, Copy, Debug)]
enum Sent {
    Set {
        key: u64,
        number: u64,
    },
    Pair {
        number: u64,
    },
    /// A command of a `MULTI` before its `EXEC`.
    Begun,
    Add,
    Race {
        number: u64,
    },
}

impl Sent {
    fn command(self) -> &'static str {
        match self {
            Sent::Set { .. } => "SET",
            Sent::Pair { .. } => "EXEC",
            Sent::Begun => "a command before EXEC",
            Sent::Add => "INCR",
            Sent::Race { .. } => "SET NX",
        }
    }
}

fn key(client: u64, key: u64) -> String {
    format!("client{client}:key{key:03}")
}

/// Returns a value that starts with `number`. It is padded, so that memtables fill up quickly.
fn value(number: u64) -> String {
    format!("{number} {}", "x".repeat((number % 7 * 60) as usize))
}

fn number(bytes: &[u8]) -> u64 {
    let digits = bytes.split(|byte| *byte == b' ').next().unwrap_or_default();
    str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok()).unwrap_or(u64::MAX)
}

/// A description of a violated guarantee.
type ViolationMessage = String;

/// Sends writes until the connection to the server fails.
fn write(
    client: u64,
    address: SocketAddr,
    records: &mut ClientRecord,
    rng: &mut SeededRng,
) -> Result<(), ViolationMessage> {
    records.keys.resize(KEYS as usize, LastWrites::default());
    let Ok(mut connection) = RespClient::connect(address) else { return Ok(()) };
    loop {
        let mut sent = Vec::new();
        for _ in 0..1 + rng.below(PIPELINE) {
            records.number += 1;
            let number = records.number;
            match rng.below(10) {
                0 | 1 => {
                    connection.add(&["MULTI"]);
                    for half in ["left", "right"] {
                        connection.add(&["SET", &format!("client{client}:{half}"), &value(number)]);
                    }
                    connection.add(&["EXEC"]);
                    records.pair.sent = number;
                    sent.extend([Sent::Begun; 3]);
                    sent.push(Sent::Pair { number });
                }
                2 | 3 => {
                    connection.add(&["INCR", "counter"]);
                    records.added += 1;
                    sent.push(Sent::Add);
                }
                4 => {
                    // All clients race for the same keys.
                    connection.add(&[
                        "SET",
                        &format!("race{number:08}"),
                        &client.to_string(),
                        "NX",
                    ]);
                    sent.push(Sent::Race { number });
                }
                _ => {
                    let at = rng.below(KEYS);
                    connection.add(&["SET", &key(client, at), &value(number)]);
                    records.keys[at as usize].sent = number;
                    sent.push(Sent::Set { key: at, number });
                }
            }
        }
        if connection.send().is_err() {
            return Ok(());
        }

        for sent in sent {
            let Ok(reply) = connection.answer() else { return Ok(()) };
            records.answered += 1;
            let is_ok = reply == RespValue::Word("OK".to_owned());
            match (sent, &reply) {
                (Sent::Begun, RespValue::Word(_)) => {}
                (Sent::Set { key, number }, _) if is_ok => {
                    records.keys[key as usize].acknowledged = number
                }
                (Sent::Pair { number }, RespValue::List(Some(_))) => {
                    records.pair.acknowledged = number
                }
                (Sent::Add, RespValue::Number(sum)) if *sum > records.counter => {
                    records.counter = *sum
                }
                (Sent::Race { number }, RespValue::Bytes(None) | RespValue::Word(_)) => {
                    records.race = number;
                }
                _ => {
                    return Err(format!(
                        "unexpected reply to {}: {}",
                        sent.command(),
                        reply.describe()
                    ));
                }
            }
        }
    }
}

/// Checks a restarted server against all clients' records.
fn check(address: SocketAddr, records: &mut [ClientRecord]) -> Result<(), ViolationMessage> {
    let mut connection = RespClient::connect(address).map_err(|error| error.to_string())?;
    let mut get = |key: &str| match connection.call(&["GET", key]) {
        Ok(RespValue::Bytes(value)) => Ok(value),
        Ok(other) => Err(format!("unexpected reply to GET {key}: {}", other.describe())),
        Err(error) => Err(format!("no reply to GET {key}: {error}")),
    };

    for (client, records) in (0..).zip(&mut *records) {
        for (at, known) in (0..).zip(&mut records.keys) {
            let key = key(client, at);
            let found = get(&key)?.map_or(0, |value| number(&value));
            known.confirm(&key, found)?;
        }

        let left = get(&format!("client{client}:left"))?;
        let right = get(&format!("client{client}:right"))?;
        if left != right {
            return Err(format!("a MULTI of client {client} was only partially applied"));
        }
        let found = left.map_or(0, |value| number(&value));
        records.pair.confirm(&format!("the pair of client {client}"), found)?;

        if records.race > 0 && get(&format!("race{:08}", records.race))?.is_none() {
            return Err(format!(
                "the key of SET NX number {} is missing, although that request got a reply",
                records.race
            ));
        }
    }

    let counter = get("counter")?.map_or(0, |value| number(&value) as i64);
    let acknowledged = records.iter().map(|records| records.counter).max().unwrap_or(0);
    let added = records.iter().map(|records| records.added).sum::<i64>();
    if !(acknowledged..=added).contains(&counter) {
        return Err(format!(
            "the counter is {counter}, but {acknowledged} was acknowledged and {added} increments were sent"
        ));
    }

    // The value just read must survive later kills, too.
    for records in records {
        records.counter = counter;
    }
    Ok(())
}

/// Starts a server in its own process, and returns the process and its address.
fn start(dir: &Path) -> io::Result<(ChildProcess, SocketAddr)> {
    let mut command = Command::new(own_executable()?);
    let mut process = ChildProcess::start(command.args(["serve", "--dir"]).arg(dir))?;
    let address = process.line()?.parse().map_err(io::Error::other)?;
    Ok((process, address))
}

/// The settings of one run.
pub(crate) struct ServerTest<'a> {
    /// The directory of the store.
    pub(crate) dir: &'a Path,
    pub(crate) cycles: u64,
    pub(crate) duration_secs: Option<u64>,
    pub(crate) seed: u64,
    pub(crate) interrupt: Interrupt,
}

/// The result of one run.
pub(crate) struct ServerReport {
    pub(crate) kills: u64,
    /// The number of requests that got a reply.
    pub(crate) answered: u64,
    pub(crate) violation: Option<ViolationMessage>,
}

/// Repeatedly kills and restarts a server, and checks its data each time. `progress` receives the
/// number of kills.
pub(crate) fn run(
    test: &ServerTest<'_>,
    mut progress: impl FnMut(u64),
) -> TestResult<ServerReport> {
    let ServerTest { dir, cycles, duration_secs, seed, interrupt } = *test;
    let mut records = vec![ClientRecord::default(); CLIENTS as usize];
    let began = waiting::now();
    let mut kills = 0;

    let wrong = loop {
        let is_late = duration_secs.is_some_and(|seconds| began.elapsed().as_secs() >= seconds);
        let started = start(dir);
        // Ctrl-C also stops the server. Do not report that as a server failure.
        interrupt.check()?;
        let (server, address) = started.map_err(TestError::trying("run the server"))?;
        let wrong = check(address, &mut records).err();
        if wrong.is_some() || kills == cycles || is_late {
            break wrong;
        }

        let delay = Duration::from_micros(SeededRng::new(seed, kills).below(60_000));
        let broken = std::thread::scope(|scope| {
            let mut clients = Vec::new();
            for (client, records) in (0..).zip(&mut records) {
                let mut rng = SeededRng::new(seed, (kills + 1) * 1000 + client);
                clients.push(scope.spawn(move || write(client, address, records, &mut rng).err()));
            }
            waiting::pause(delay);
            drop(server);
            clients.into_iter().find_map(|client| client.join().ok().flatten())
        });
        kills += 1;
        progress(kills);
        if broken.is_some() {
            break broken;
        }
    };

    interrupt.check()?;
    let answered = records.iter().map(|records| records.answered).sum();
    Ok(ServerReport { kills, answered, violation: wrong })
}
