//! Clients of a cluster, which record their requests and replies.

use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::{Complaint, HEALED_MAX, Histories};
use crate::cli::crew::RequestOutcome::{self, Refused, Replied, Unknown};
use crate::cli::waiting;
use crate::lab::SeededDice;
use crate::lab::linear::{ClientAction, KeyAction};
use crate::server::{Answer, Caller};

/// The number of concurrent clients.
pub(super) const CLIENTS: u64 = 8;

/// The number of keys per round, and roughly how many requests each key gets. Long histories are
/// slow to check.
const KEYS: u64 = 16;
const ACTIONS: u64 = 100;

/// The number of accounts, and the total of the money in them.
const ACCOUNTS: u64 = 6;
const MONEY: i64 = 600;

/// How long a client waits for a reply.
const PATIENCE: Duration = Duration::from_secs(6);

/// A key, which is only used during one round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeyOfRound {
    round: u64,
    key: u64,
}

impl fmt::Display for KeyOfRound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "r{}:k{}", self.round, self.key)
    }
}

/// The state shared by all clients.
#[derive(Debug)]
pub(super) struct Game {
    addresses: Vec<SocketAddr>,
    began: Instant,
    actions: AtomicU64,
    unknown: AtomicU64,
    is_over: AtomicBool,
    histories: Mutex<Histories>,
    complaint: Mutex<Option<String>>,
}

fn number(answer: &Answer) -> Option<i64> {
    match answer {
        Answer::Bytes(Some(bytes)) => str::from_utf8(bytes).ok()?.parse().ok(),
        Answer::Number(number) => Some(*number),
        _ => None,
    }
}

impl Game {
    pub(super) fn new(addresses: Vec<SocketAddr>) -> Game {
        Game {
            addresses,
            began: waiting::now(),
            actions: AtomicU64::new(0),
            unknown: AtomicU64::new(0),
            is_over: AtomicBool::new(false),
            histories: Mutex::default(),
            complaint: Mutex::default(),
        }
    }

    /// Nanoseconds since the workload began.
    fn now(&self) -> u64 {
        self.began.elapsed().as_nanos() as u64
    }

    pub(super) fn end(&self) {
        self.is_over.store(true, Ordering::Release);
    }

    pub(super) fn round(&self) -> u64 {
        self.actions.load(Ordering::Acquire) / (KEYS * ACTIONS)
    }

    pub(super) fn counts(&self) -> (u64, u64) {
        (self.actions.load(Ordering::Acquire), self.unknown.load(Ordering::Acquire))
    }

    pub(super) fn complaint(&self) -> Option<String> {
        self.complaint.lock().take()
    }

    /// Removes and returns the histories of the keys of all rounds before `round`.
    pub(super) fn take_before(&self, round: u64) -> Histories {
        let mut histories = self.histories.lock();
        let later = histories.split_off(&KeyOfRound { round, key: 0 });
        std::mem::replace(&mut histories, later)
    }

    fn connect(&self, dice: &mut SeededDice) -> Option<Caller> {
        let address = self.addresses[dice.below(self.addresses.len() as u64) as usize];
        let caller = Caller::connect_with_patience(address, PATIENCE);
        // If this server is down, another may be up.
        caller.inspect_err(|_| waiting::pause(Duration::from_millis(10))).ok()
    }

    /// Sends requests until the workload is stopped.
    pub(super) fn play(&self, client: u64, mut dice: SeededDice) {
        let mut caller = None;
        while !self.is_over.load(Ordering::Acquire) {
            caller = caller.or_else(|| self.connect(&mut dice));
            let Some(asked) = &mut caller else { continue };
            let goes_on = match dice.below(12) {
                0 => self.move_money(asked, &mut dice),
                1 => self.count_money(asked),
                _ => self.ask_for_key(client, asked, &mut dice),
            };
            // Occasionally switch to another server.
            if !goes_on || dice.below(200) == 0 {
                caller = None;
            }
        }
    }

    /// Sends a request for a random key, and records it. Returns whether the connection is still
    /// usable.
    fn ask_for_key(&self, client: u64, caller: &mut Caller, dice: &mut SeededDice) -> bool {
        let count = self.actions.fetch_add(1, Ordering::AcqRel);
        let key = KeyOfRound { round: count / (KEYS * ACTIONS), key: dice.below(KEYS) };
        let (name, value) = (key.to_string(), count as i64);
        let text = value.to_string();
        let (words, action) = match dice.below(10) {
            0..4 => (vec!["GET", &name], KeyAction::Read(None)),
            4..7 => (vec!["SET", &name, &text], KeyAction::Write(Some(value))),
            7 => (vec!["DEL", &name], KeyAction::Write(None)),
            8 => (vec!["SET", &name, &text, "NX"], KeyAction::WriteNew(value, None)),
            _ => (vec!["INCR", &name], KeyAction::Increment(None)),
        };
        let began = self.now();
        let outcome = RequestOutcome::of(caller.ask(&words));
        let ended = self.now();
        let action = match (&outcome, action) {
            (Refused, _) => return true,
            // A read without a reply does not constrain the history.
            (Unknown, KeyAction::Read(_)) => return false,
            (Replied(answer), KeyAction::Read(_)) => KeyAction::Read(number(answer)),
            (Replied(answer), KeyAction::Increment(_)) => KeyAction::Increment(number(answer)),
            (Replied(answer), KeyAction::WriteNew(value, _)) => {
                KeyAction::WriteNew(value, Some(*answer == Answer::Word("OK".to_owned())))
            }
            (_, action) => action,
        };
        if let Replied(Answer::Refusal(why)) = &outcome {
            *self.complaint.lock() = Some(format!("{words:?} was refused: {why}"));
        }
        let ended = matches!(outcome, Replied(_)).then_some(ended);
        self.unknown.fetch_add(ended.is_none().into(), Ordering::AcqRel);
        let action = ClientAction { client, began, ended, action };
        self.histories.lock().entry(key).or_default().push(action);
        ended.is_some()
    }

    /// Transfers money between two accounts, unless another client changes one of them meanwhile.
    fn move_money(&self, caller: &mut Caller, dice: &mut SeededDice) -> bool {
        let from = dice.below(ACCOUNTS);
        let to = (from + 1 + dice.below(ACCOUNTS - 1)) % ACCOUNTS;
        let [from, to] = [from, to].map(|account| format!("account{account}"));
        if !matches!(caller.ask(&["WATCH", &from, &to]), Ok(Answer::Word(_))) {
            return false;
        }
        let Ok(Answer::List(Some(held))) = caller.ask(&["MGET", &from, &to]) else { return false };
        let [Some(left), Some(right)] = [number(&held[0]), number(&held[1])] else { return false };
        let sum = 1 + dice.below(20) as i64;
        caller.add(&["MULTI"]);
        caller.add(&["SET", &from, &(left - sum).to_string()]);
        caller.add(&["SET", &to, &(right + sum).to_string()]);
        caller.add(&["EXEC"]);
        caller.send().is_ok() && (0..4).all(|_| caller.answer().is_ok())
    }

    fn count_money(&self, caller: &mut Caller) -> bool {
        let accounts = (0..ACCOUNTS).map(|account| format!("account{account}"));
        let words: Vec<String> = std::iter::once("MGET".to_owned()).chain(accounts).collect();
        let Ok(Answer::List(Some(held))) = caller.ask(&words) else { return false };
        let sum: i64 = held.iter().filter_map(number).sum();
        if sum != MONEY {
            *self.complaint.lock() =
                Some(format!("the accounts hold {sum} instead of {MONEY}: {held:?}"));
        }
        true
    }

    /// Sends a request to random servers, until one of them answers it.
    fn insist<W: AsRef<[u8]>>(&self, words: &[W]) -> Result<Answer, Complaint> {
        let (mut dice, began) = (SeededDice::new(0, 0), waiting::now());
        loop {
            let asked =
                self.connect(&mut dice).map(|mut caller| RequestOutcome::of(caller.ask(words)));
            match asked {
                Some(Replied(answer)) => return Ok(answer),
                _ if began.elapsed() > HEALED_MAX => {
                    return Err(format!("no server leads after {} s", HEALED_MAX.as_secs()).into());
                }
                _ => waiting::pause(Duration::from_millis(10)),
            }
        }
    }

    /// Repeats a request until it succeeds.
    pub(super) fn insist_on(&self, words: &[&str]) -> Result<(), Complaint> {
        let began = waiting::now();
        loop {
            match self.insist(words)? {
                Answer::Word(_) => return Ok(()),
                other if began.elapsed() > HEALED_MAX => {
                    return Err(format!("{words:?} was answered {other:?}").into());
                }
                _ => waiting::pause(Duration::from_millis(50)),
            }
        }
    }

    /// Sends a command to one server, if it is up.
    pub(super) fn tell(&self, number: u64, words: &[&str]) {
        let address = self.addresses[number as usize];
        let _ = Caller::connect_with_patience(address, PATIENCE).map(|mut it| it.ask(words));
    }

    pub(super) fn wait_for_leader(&self) -> Result<(), Complaint> {
        self.insist(&["SET", "healed", "yes"]).map(drop)
    }

    pub(super) fn open_accounts(&self) -> Result<(), Complaint> {
        for account in 0..ACCOUNTS {
            let money = (MONEY / ACCOUNTS as i64).to_string();
            self.insist(&["SET", &format!("account{account}"), &money])?;
        }
        Ok(())
    }

    /// Reads the current values of these keys.
    pub(super) fn read_all(&self, keys: &[KeyOfRound]) -> Result<Vec<ClientAction>, Complaint> {
        let mut found = Vec::new();
        for keys in keys.chunks(100) {
            let names = keys.iter().map(KeyOfRound::to_string);
            let words: Vec<String> = std::iter::once("MGET".to_owned()).chain(names).collect();
            let began = self.now();
            let Answer::List(Some(held)) = self.insist(&words)? else {
                return Err("MGET got an unexpected answer".into());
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
