//! The same commands sent to BeachDB and to Redis get the same replies, byte for byte. That holds for
//! a single server, and for the leader and a follower of a cluster.
//!
//! `BEACH_COMPARED` sets the number of commands, and `BEACH_SEED` seeds their generator. If
//! `redis-server` is not installed, the tests report that they are skipped. `BEACH_MODELS` is a
//! colon-separated list of newer Redis and Valkey executables to compare with as well.

mod scripts;

use std::path::Path;

use beachdb::runtime::Runtime;
use beachdb::runtime::random::SplitMix64;
use beachdb::runtime::threads::ThreadRuntime;

use super::cluster::TestCluster;
use super::{Connection, ServerProcess, free_port, read_reply, request, start_listener};
use crate::support::by_tier;
use crate::support::process::{Child, Command};
use crate::support::skips::{Need, skip};

/// The keys that the random commands use.
const KEYS: [&str; 10] = ["a", "b", "c", "n", "f", "bits", "long", "", "\u{1f3d6}", "a\r\nb"];

/// Starts Redis without persistence, and returns its process and port.
fn redis(program: &Path, dir: &Path) -> Option<(Child, u16)> {
    let port = free_port();
    let mut command = Command::new(program);
    command.args([
        "--bind",
        "127.0.0.1",
        "--port",
        &port.to_string(),
        "--save",
        "",
        "--appendonly",
        "no",
    ]);
    command.args(["--databases", "100", "--enable-debug-command", "yes", "--dir"]).arg(dir);
    let process = start_listener(Need::Redis, &mut command, port)?;
    // Disable active expiry: Redis would remove expired keys at unpredictable times, and may notify
    // watchers only then.
    Connection::to(port).call(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"]);
    Some((process, port))
}

type Words = Vec<Vec<u8>>;

/// Generates commands of all kinds, valid and invalid, on few keys, so that they interact.
struct CommandGenerator {
    random: SplitMix64,
    now_ms: u64,
}

impl CommandGenerator {
    fn below(&mut self, count: u64) -> u64 {
        self.random.below(count)
    }

    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[self.below(choices.len() as u64) as usize]
    }

    fn key(&mut self) -> String {
        self.pick(&KEYS).to_owned()
    }

    fn integer(&mut self) -> String {
        match self.below(12) {
            0 => self
                .pick(&["9223372036854775807", "-9223372036854775808", "x", "", "1.5", "01", "+1"])
                .to_owned(),
            1 => (self.random.next_u64() as i64).to_string(),
            2..6 => (self.below(41) as i64 - 20).to_string(),
            _ => self.below(12).to_string(),
        }
    }

    fn value(&mut self) -> Vec<u8> {
        match self.below(10) {
            0..3 => self.integer().into_bytes(),
            3 => self.fraction().into_bytes(),
            4 => (0..self.below(40)).map(|_| self.random.next_u64() as u8).collect(),
            5 => vec![b'x'; self.below(3000) as usize],
            6 => Vec::new(),
            _ => {
                self.pick(&["low", "high tide", "ohmytext", "mynewtext", "foobar", "abcdef"]).into()
            }
        }
    }

    fn fraction(&mut self) -> String {
        match self.below(6) {
            0 => self
                .pick(&[
                    "inf",
                    "-inf",
                    "nan",
                    "1e400",
                    "1e-400",
                    "0x10",
                    " 1",
                    "1e5000",
                    "5000000.1",
                ])
                .to_owned(),
            1 => format!("{}e{}", self.below(1000), self.below(40) as i64 - 20),
            _ => format!("{}{}.{}", self.pick(&["", "-"]), self.below(2000), self.below(100_000)),
        }
    }

    /// Returns a time argument that is invalid, in the past or far in the future, so that the
    /// duration of the test does not matter.
    fn time(&mut self, is_absolute: bool, unit_ms: u64) -> String {
        let far = 1_000_000 + self.below(1000);
        match self.below(8) {
            0 => self.pick(&["x", "", "-7", "1.5", "9223372036854775807"]).to_owned(),
            1 => self.pick(&["0", "-1", "1"]).to_owned() + if is_absolute { "" } else { "000000" },
            _ if is_absolute => (self.now_ms / unit_ms + far * 1000 / unit_ms).to_string(),
            _ => (far * 1000 / unit_ms).to_string(),
        }
    }

    fn ttl_option(&mut self, kept: &'static str) -> Vec<String> {
        match self.below(6) {
            0 => vec![kept.to_owned()],
            1 => vec!["EX".into(), self.time(false, 1000)],
            2 => vec!["px".into(), self.time(false, 1)],
            3 => vec!["EXAT".into(), self.time(true, 1000)],
            4 => vec!["PXAT".into(), self.time(true, 1)],
            _ => Vec::new(),
        }
    }

    fn words(&mut self) -> Words {
        let text = |words: &[&str]| words.iter().map(|word| word.as_bytes().to_vec()).collect();
        let mut words: Words = match self.below(64) {
            0..6 => {
                let mut words: Words = text(&["SET", &self.key()]);
                words.push(self.value());
                for option in ["NX", "XX", "GET"] {
                    if self.below(5) == 0 {
                        words.push(option.into());
                    }
                }
                words.extend(self.ttl_option("KEEPTTL").into_iter().map(String::into_bytes));
                words
            }
            6..10 => text(&["GET", &self.key()]),
            10 => {
                let name = self.pick(&["SETNX", "GETSET", "APPEND", "append"]);
                [text(&[name, &self.key()]), vec![self.value()]].concat()
            }
            11 => {
                let (name, unit) = if self.below(2) == 0 { ("SETEX", 1000) } else { ("PSETEX", 1) };
                let time = self.time(false, unit);
                [text(&[name, &self.key(), &time]), vec![self.value()]].concat()
            }
            12 => text(&[self.pick(&["GETDEL", "STRLEN", "TYPE", "PERSIST"]), &self.key()]),
            13 => {
                let lifetime = self.ttl_option("PERSIST");
                let words: Words = text(&["GETEX", &self.key()]);
                words.into_iter().chain(lifetime.into_iter().map(String::into_bytes)).collect()
            }
            14 => text(&["MGET", &self.key(), &self.key(), &self.key()]),
            15 | 16 => {
                let name = self.pick(&["MSET", "MSETNX"]);
                let mut words = text(&[name]);
                for _ in 0..1 + self.below(3) {
                    words.push(self.key().into_bytes());
                    words.push(self.value());
                }
                words
            }
            17 => text(&[
                self.pick(&["GETRANGE", "SUBSTR"]),
                &self.key(),
                &self.integer(),
                &self.integer(),
            ]),
            18 => {
                let offset = self.integer();
                let offset = if offset.len() > 6 { "70".to_owned() } else { offset };
                [text(&["SETRANGE", &self.key(), &offset]), vec![self.value()]].concat()
            }
            19..23 => text(&[self.pick(&["INCR", "DECR"]), self.pick(&["n", "a", "f"])]),
            23..25 => {
                text(&[self.pick(&["INCRBY", "DECRBY"]), self.pick(&["n", "a"]), &self.integer()])
            }
            25..28 => text(&["INCRBYFLOAT", self.pick(&["f", "f", "n", "a"]), &self.fraction()]),
            28 => {
                let mut words = text(&["LCS", &self.key(), &self.key()]);
                for option in ["LEN", "IDX", "WITHMATCHLEN"] {
                    if self.below(3) == 0 {
                        words.push(option.into());
                    }
                }
                if self.below(4) == 0 {
                    words.extend([b"MINMATCHLEN".to_vec(), self.integer().into_bytes()]);
                }
                words
            }
            29 => text(&[
                "SETBIT",
                self.pick(&["bits", "a"]),
                &self.below(200).to_string(),
                self.pick(&["0", "1", "1", "2"]),
            ]),
            30 => text(&["GETBIT", self.pick(&["bits", "a"]), &self.integer()]),
            31..33 => {
                let mut words =
                    text(&[self.pick(&["BITCOUNT", "BITPOS"]), self.pick(&["bits", "a", "long"])]);
                if words[0] == b"BITPOS" {
                    words.push(self.pick(&["0", "1", "1", "2"]).into());
                }
                for _ in 0..self.below(3) {
                    words.push(self.integer().into_bytes());
                }
                if self.below(3) == 0 {
                    words.push(self.pick(&["BIT", "BYTE", "bit", "x"]).into());
                }
                words
            }
            33 => text(&[
                "BITOP",
                self.pick(&["AND", "OR", "xor", "NOT", "NOT"]),
                &self.key(),
                &self.key(),
            ]),
            34 => text(&[
                "BITOP",
                self.pick(&["AND", "OR", "xor", "NOT"]),
                &self.key(),
                &self.key(),
                &self.key(),
            ]),
            35..38 => self.bit_fields(),
            38 => text(&[self.pick(&["DEL", "UNLINK"]), &self.key()]),
            39 => text(&[
                self.pick(&["DEL", "EXISTS", "TOUCH"]),
                &self.key(),
                &self.key(),
                &self.key(),
            ]),
            40 => text(&[self.pick(&["RENAME", "RENAMENX"]), &self.key(), &self.key()]),
            41 => {
                let mut words = text(&["COPY", &self.key(), &self.key()]);
                if self.below(3) == 0 {
                    words.extend([b"DB".to_vec(), self.pick(&["0", "1", "2", "16", "x"]).into()]);
                }
                if self.below(2) == 0 {
                    words.push(b"REPLACE".to_vec());
                }
                words
            }
            42 => text(&["MOVE", &self.key(), self.pick(&["0", "1", "2", "99"])]),
            43..46 => {
                let (name, is_absolute, unit) = [
                    ("EXPIRE", false, 1000),
                    ("PEXPIRE", false, 1),
                    ("EXPIREAT", true, 1000),
                    ("pexpireat", true, 1),
                ][self.below(4) as usize];
                let mut words = text(&[name, &self.key(), &self.time(is_absolute, unit)]);
                for option in ["NX", "XX", "GT", "lt", "no"] {
                    if self.below(8) == 0 {
                        words.push(option.into());
                    }
                }
                words
            }
            46..49 => {
                text(&[self.pick(&["TTL", "PTTL", "EXPIRETIME", "PEXPIRETIME"]), &self.key()])
            }
            49 => text(&["SELECT", self.pick(&["0", "0", "0", "1", "2", "20", "-1", "x"])]),
            50 => text(&["MULTI"]),
            51..54 => text(&["EXEC"]),
            54 => text(&["DISCARD"]),
            55 => text(&["WATCH", &self.key(), &self.key()]),
            56 => text(&[self.pick(&["UNWATCH", "PING", "FLUSHDB", "MULTI"])]),
            57 => text(&["KEYS", self.pick(&["*", "*a*", "[a-c]", "?", "\\*", "[^a]"])]),
            58 => text(&["ECHO", &self.key()]),
            59 => text(&[
                self.pick(&["HELLO", "NOSUCH", "GET", "SET", "CONFIG", "CLIENT"]),
                self.pick(&["x", "4"]),
            ]),
            60 => text(&["DBSIZE"]),
            61 => text(&["OBJECT", self.pick(&["FREQ", "NOSUCH"]), &self.key()]),
            _ => text(&["GET", &self.key()]),
        };

        if self.below(100) == 0 {
            words.pop();
        }
        if words.is_empty() { text(&["PING"]) } else { words }
    }

    fn bit_fields(&mut self) -> Words {
        let mut words: Words = vec![b"BITFIELD".to_vec(), self.pick(&["bits", "a"]).into()];
        for _ in 0..1 + self.below(3) {
            let kind = format!("{}{}", self.pick(&["i", "u", "u", "x"]), 1 + self.below(65));
            let offset = format!("{}{}", self.pick(&["", "#"]), self.below(90));
            let operation = match self.below(5) {
                0 => vec!["GET".to_owned(), kind, offset],
                1 | 2 => vec!["SET".to_owned(), kind, offset, self.integer()],
                3 => vec!["INCRBY".to_owned(), kind, offset, self.integer()],
                _ => {
                    vec!["OVERFLOW".to_owned(), self.pick(&["WRAP", "SAT", "fail", "x"]).to_owned()]
                }
            };
            words.extend(operation.into_iter().map(String::into_bytes));
        }
        words
    }
}

/// Whether two replies to this command are equivalent.
fn are_same(words: &Words, ours: &[u8], theirs: &[u8]) -> bool {
    if ours == theirs {
        return true;
    }

    let name = String::from_utf8_lossy(&words[0]).to_uppercase();
    match name.as_str() {
        // The remaining time differs, since each server reads its own clock.
        "TTL" | "PTTL" | "EXPIRETIME" | "PEXPIRETIME" => {
            let number = |answer: &[u8]| {
                let text = str::from_utf8(answer).ok()?.trim_end().strip_prefix(':')?;
                text.parse::<i64>().ok().filter(|number| *number > 0)
            };
            let tolerance = if name.starts_with('P') { 20_000 } else { 20 };
            number(ours).zip(number(theirs)).is_some_and(|(a, b)| a.abs_diff(b) <= tolerance)
        }
        // `GT` and `LT` also depend on the clock, if both expiry times were set in the same
        // millisecond.
        "EXPIRE" | "PEXPIRE" => {
            let is_compared = |word: &Vec<u8>| matches!(&word[..], b"GT" | b"lt");
            words.iter().any(is_compared) && ours.starts_with(b":") && theirs.starts_with(b":")
        }
        // The reply contains the connection's id.
        "HELLO" => !ours.starts_with(b"-") && !theirs.starts_with(b"-"),
        // The order is undefined.
        "KEYS" => sorted(ours) == sorted(theirs),
        _ => false,
    }
}

/// Whether this difference is a known change since Redis 7.0. After such a difference, the
/// comparison restarts with empty databases.
fn is_known_version_difference(words: &Words, ours: &[u8], theirs: &[u8]) -> bool {
    let refuse = (ours.starts_with(b"-"), theirs.starts_with(b"-"));
    match &words[0].to_ascii_uppercase()[..] {
        // Valkey accepts a start without an end.
        b"BITCOUNT" if words.len() == 3 => true,
        // Newer versions validate the arguments even if the key does not exist.
        b"BITCOUNT" | b"BITPOS" | b"GETEX" => refuse.1,
        // Valkey's Lua iterates over the keys of a table in a different order.
        b"EVAL" | b"EVAL_RO" => words[1].windows(5).any(|word| word == b"'IDX'"),
        // The same error has a different message.
        b"MULTI" | b"WATCH" | b"NOSUCH" => refuse == (true, true),
        _ => false,
    }
}

/// A client's connections to both servers.
struct Pair {
    ours: Connection,
    theirs: Connection,
    /// Commands queued for `EXEC`.
    queued: Vec<Words>,
}

impl Pair {
    /// Reads both servers' replies to a command. If they differ, returns the command and both
    /// replies. For `EXEC`, returns the first queued command whose replies differ.
    fn difference(&mut self, words: &Words) -> Option<(Words, Vec<u8>, Vec<u8>)> {
        let (ours, theirs) = (self.ours.read_reply(), self.theirs.read_reply());
        if theirs == b"+QUEUED\r\n" {
            self.queued.push(words.clone());
        }
        let is_run = words[0] == b"EXEC" && ours.starts_with(b"*") && theirs.starts_with(b"*");
        if matches!(&words[0][..], b"EXEC" | b"DISCARD") {
            let queued = std::mem::take(&mut self.queued);
            let (ours, theirs) = (elements(&ours), elements(&theirs));
            if is_run && ours.len() == queued.len() && theirs.len() == queued.len() {
                let answers = queued.into_iter().zip(ours.into_iter().zip(theirs));
                let mut answers = answers.map(|(words, (ours, theirs))| (words, ours, theirs));
                return answers.find(|(words, ours, theirs)| !are_same(words, ours, theirs));
            }
        }
        (!are_same(words, &ours, &theirs)).then(|| (words.clone(), ours, theirs))
    }
}

/// Splits a RESP array into its elements.
fn elements(array: &[u8]) -> Vec<Vec<u8>> {
    let begin = array.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1);
    let (mut elements, mut rest) = (Vec::new(), &array[begin..]);
    while !rest.is_empty() {
        let element = read_reply(&mut rest);
        elements.push(element);
    }
    elements
}

fn sorted(answer: &[u8]) -> Vec<Vec<u8>> {
    let mut lines: Vec<_> = answer.split(|byte| *byte == b'$').map(<[u8]>::to_vec).collect();
    lines.sort();
    lines
}

fn shown(words: &Words) -> String {
    let words: Vec<_> = words.iter().map(|word| format!("\"{}\"", word.escape_ascii())).collect();
    words.join(" ")
}

/// Three clients send the same pipelines of random commands to both servers, and compare the
/// replies.
#[test]
fn replies_match_redis() {
    compare(CommandGenerator::words, by_tier(5000, 100_000));
}

/// Compares the replies to random Lua scripts. Other commands between the scripts observe the
/// scripts' writes.
#[test]
fn script_replies_match_redis() {
    compare(CommandGenerator::script, by_tier(500, 10_000));
}

fn compare(generate: fn(&mut CommandGenerator) -> Words, count: u64) {
    let further = std::env::var_os("BEACH_MODELS");
    if further.is_none() {
        skip(Need::OtherRedisVersions);
    }
    let further = further.iter().flat_map(std::env::split_paths);
    let home = tempfile::tempdir().expect("a directory");
    let server = ServerProcess::start(&home.path().join("sand"), &["--durability", "none"]);
    compare_with(&|| server.connect(), Path::new("redis-server"), false, generate, count);
    for program in further {
        compare_with(&|| server.connect(), &program, true, generate, count);
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn replies_of_a_leader_and_a_follower_match_redis() {
    let servers = TestCluster::stable(3);
    let redis = Path::new("redis-server");
    for number in [1, 2] {
        let connect = || servers.connect(number);
        compare_with(&connect, redis, false, CommandGenerator::words, by_tier(3000, 50_000));
        compare_with(&connect, redis, false, CommandGenerator::script, by_tier(300, 5000));
    }
}

fn compare_with(
    connect: &dyn Fn() -> Connection,
    program: &Path,
    is_later: bool,
    generate: fn(&mut CommandGenerator) -> Words,
    count: u64,
) {
    let home = tempfile::tempdir().expect("a directory");
    let Some(redis) = redis(program, home.path()) else { return };

    let number = |name: &str, or: u64| {
        std::env::var(name).ok().map_or(or, |text| text.parse().expect("a number"))
    };
    let (count, seed) = (number("BEACH_COMPARED", count), number("BEACH_SEED", 1));

    assert_eq!(connect().call(&["FLUSHALL"]), "+OK\r\n");
    let now_ms = ThreadRuntime::default().now_ms();
    let mut generator = CommandGenerator { random: SplitMix64::new(seed), now_ms };

    let connect = |_| Pair { ours: connect(), theirs: Connection::to(redis.1), queued: Vec::new() };
    let mut clients: Vec<_> = (0..3).map(connect).collect();
    for pair in &mut clients[2..] {
        pair.ours.call(&["HELLO", "3"]);
        pair.theirs.call(&["HELLO", "3"]);
    }

    let (mut compared, mut history) = (0, Vec::<(usize, Words)>::new());
    while compared < count {
        let client = generator.below(3) as usize;
        let mut batch = Vec::new();
        for _ in 0..1 + generator.below(40) {
            let words = generate(&mut generator);
            if words[0] == b"DBSIZE" {
                // Redis counts an expired key until a command touches it.
                batch.push(
                    ["EXISTS"].iter().chain(&KEYS).map(|it| it.as_bytes().to_vec()).collect(),
                );
            }
            batch.push(words);
        }
        let bytes: Vec<u8> = batch.iter().flat_map(|words| request(words)).collect();
        let pair = &mut clients[client];
        pair.ours.send(&bytes);
        pair.theirs.send(&bytes);

        let mut have_parted = false;
        for words in batch {
            let difference = pair.difference(&words);
            history.push((client, words));
            if let Some((words, ours, theirs)) = difference.filter(|_| !have_parted) {
                let may_differ = is_later || scripts::names_unknown_command(&ours);
                let is_script = may_differ && words[0].starts_with(b"EVAL");
                if is_script && scripts::without_names(&ours) == scripts::without_names(&theirs) {
                    compared += 1;
                    continue;
                }
                if is_later && is_known_version_difference(&words, &ours, &theirs) {
                    have_parted = true;
                    continue;
                }

                for (client, words) in history.iter().rev().take(60).rev() {
                    eprintln!("{client}: {}", shown(words));
                }
                let [ours, theirs] = [ours, theirs].map(|it| it.escape_ascii().to_string());
                panic!(
                    "seed {seed}, command {compared}: {}\nours:  {ours}\nredis: {theirs}",
                    shown(&words)
                );
            }
            compared += u64::from(!have_parted);
        }

        for Pair { ours, theirs, queued } in clients.iter_mut().filter(|_| have_parted) {
            queued.clear();
            for words in [&["DISCARD"][..], &["UNWATCH"], &["SELECT", "0"], &["FLUSHALL"]] {
                drop((ours.call(words), theirs.call(words)));
            }
        }

        let kept = history.len().saturating_sub(200);
        history.drain(..kept);
    }

    println!("compared {compared} commands");
}
