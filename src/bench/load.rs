//! A load generator for servers. All clients run on one thread, which leaves CPU time for the
//! server.
//!
//! Without a rate, each client sends its next requests as soon as it has received its replies
//! (closed loop). With a rate, requests are scheduled at fixed times regardless of replies, and
//! latency is measured from the scheduled time (open loop). If the server pauses for a second, all
//! requests scheduled in that second show the delay.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::time::Duration;

use clap::builder::RangedU64ValueParser;
use mio::event::Event;
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};

use super::metrics::{Latency, Percentiles};
use super::stream::{Values, lane_rng};
use crate::runtime::Runtime;
use crate::runtime::random::SplitMix64;
use crate::text::parse_duration;

/// The options of `bench` that apply only to a store in this process.
const LOCAL_OPTIONS: [&str; 14] = [
    "workloads",
    "key_size",
    "threads",
    "batch",
    "sync",
    "cache",
    "memtable",
    "memory",
    "strategy",
    "compression",
    "sample",
    "no_verify",
    "compare",
    "trace",
];

/// The options for load-testing a server.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "With --server")]
pub(crate) struct LoadSettings {
    /// Load-test the BeachDB or Redis server at this address; --num, --ops, --duration, --value-size, --seed and --use-existing apply too
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = LOCAL_OPTIONS)]
    pub server: Option<SocketAddr>,
    /// Number of connections
    #[arg(long, value_name = "N", default_value = "50", requires = "server")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..))]
    pub clients: usize,
    /// Number of requests that a client sends before it waits for replies
    #[arg(long, value_name = "N", default_value = "1", requires = "server")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..))]
    pub pipeline: usize,
    /// Send this many requests per second, on a fixed schedule [default: each client sends as soon
    /// as it has its replies]
    #[arg(long, value_name = "N", requires = "server")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=1_000_000_000))]
    pub rate: Option<u64>,
    /// With --rate, drop a request if no client is free within SECS seconds of its scheduled time
    #[arg(long, value_name = "SECS", value_parser = parse_duration, requires = "rate")]
    pub give_up: Option<Duration>,
    /// Relative frequencies of the commands get, set and incr
    #[arg(long, value_name = "SHARES", default_value = "get=50,set=50", value_parser = CommandMix::parse)]
    #[arg(requires = "server")]
    pub mix: CommandMix,
    /// The distribution of the requested keys
    #[arg(long, value_name = "HOW", default_value = "uniform", requires = "server")]
    pub draw: KeyDraw,
}

/// How keys are drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum KeyDraw {
    /// Request all keys equally often
    Uniform,
    /// Request a few hot keys most often, as most applications do (Zipf distribution with exponent
    /// 0.99)
    Zipf,
    /// Request the keys in order
    Sequential,
}

/// The relative frequency of each command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommandMix(Vec<(LoadCommand, u64)>);

/// The commands to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, strum::EnumString)]
#[strum(serialize_all = "lowercase")]
pub(crate) enum LoadCommand {
    Get,
    Set,
    Incr,
}

impl CommandMix {
    fn parse(text: &str) -> Result<CommandMix, String> {
        let mut shares = Vec::new();
        for part in text.split(',') {
            let (name, share) = part.split_once('=').unwrap_or((part, "1"));
            let command = name
                .parse()
                .map_err(|_| format!("unknown command {name:?}: use get, set or incr"))?;
            let share = share.parse().map_err(|_| {
                format!("invalid share {share:?}: use a whole number, as in get=50")
            })?;
            shares.push((command, share));
        }

        let mix = CommandMix(shares);
        if mix.sum() == 0 {
            return Err("at least one share must be greater than 0".to_owned());
        }
        Ok(mix)
    }

    pub(crate) fn writes(&self) -> bool {
        self.0.iter().any(|(command, share)| *command != LoadCommand::Get && *share > 0)
    }

    fn sum(&self) -> u64 {
        self.0.iter().map(|(_, share)| share).sum()
    }

    fn draw(&self, random: &mut SplitMix64) -> LoadCommand {
        let mut at = random.below(self.sum());
        for (command, share) in &self.0 {
            if at < *share {
                return *command;
            }
            at -= share;
        }
        LoadCommand::Get
    }
}

impl std::fmt::Display for CommandMix {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let shares: Vec<_> = self.0.iter().map(|(name, share)| format!("{name}={share}")).collect();
        f.write_str(&shares.join(","))
    }
}

/// Generates key numbers with the chosen distribution.
#[derive(Debug)]
struct KeyGenerator {
    how: KeyDraw,
    count: u64,
    next: u64,
    zeta: f64,
    random: SplitMix64,
}

/// The exponent of the Zipf distribution.
const THETA: f64 = 0.99;

impl KeyGenerator {
    fn new(how: KeyDraw, count: u64, seed: u64) -> KeyGenerator {
        let terms = if how == KeyDraw::Zipf { count } else { 0 };
        let zeta = (1..=terms).map(|rank| (rank as f64).powf(-THETA)).sum();
        KeyGenerator { how, count, next: 0, zeta, random: lane_rng(seed, 0) }
    }

    /// Zipf ranks are drawn as in "Quickly generating billion-record synthetic databases" by Gray et al.
    fn draw(&mut self) -> u64 {
        match self.how {
            KeyDraw::Uniform => self.random.below(self.count),
            KeyDraw::Sequential => {
                self.next += 1;
                (self.next - 1) % self.count
            }
            KeyDraw::Zipf => {
                let share = self.random.next_u64() as f64 / u64::MAX as f64;
                let scaled = share * self.zeta;
                let count = self.count as f64;
                let second = 0.5f64.powf(THETA);
                let eta =
                    (1.0 - (2.0 / count).powf(1.0 - THETA)) / (1.0 - (1.0 + second) / self.zeta);
                let rank = match scaled {
                    ..1.0 => 0.0,
                    scaled if scaled < 1.0 + second => 1.0,
                    _ => count * (eta * share - eta + 1.0).powf(1.0 / (1.0 - THETA)),
                };
                // Hash the rank, so that hot keys are scattered over the key space.
                SplitMix64::new(rank as u64).next_u64() % self.count
            }
        }
    }
}

/// The result of a load test.
#[derive(Clone, Debug, Default)]
pub(crate) struct LoadReport {
    pub seconds: f64,
    pub answers: u64,
    /// The number of requests dropped because all clients were waiting for replies.
    pub unsent: u64,
    pub latency: Option<Percentiles>,
}

/// One client connection.
#[derive(Debug)]
struct LoadClient {
    stream: TcpStream,
    output: Vec<u8>,
    input: Vec<u8>,
    /// The scheduled send time of each pending request.
    due_ns: VecDeque<u64>,
    is_writable: bool,
}

/// Generates the requests for all connections.
struct Sender<'a> {
    settings: &'a LoadSettings,
    drawer: KeyGenerator,
    random: SplitMix64,
    values: Values,
}

impl Sender<'_> {
    fn request(&mut self, output: &mut Vec<u8>) {
        let command = self.settings.mix.draw(&mut self.random);
        let key = format!("key:{:012}", self.drawer.draw());
        let size = key.len();
        let _ = match command {
            LoadCommand::Get => write!(output, "*2\r\n$3\r\nGET\r\n${size}\r\n{key}\r\n"),
            LoadCommand::Incr => {
                write!(output, "*2\r\n$4\r\nINCR\r\n${size}\r\nn{}\r\n", &key[1..])
            }
            LoadCommand::Set => {
                let value = self.values.take();
                let begun =
                    write!(output, "*3\r\n$3\r\nSET\r\n${size}\r\n{key}\r\n${}\r\n", value.len());
                output.extend_from_slice(value);
                output.extend_from_slice(b"\r\n");
                begun
            }
        };
    }
}

/// The load test fails if no reply arrives for this long.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// Puts load on a server until `duration` has passed or `requests` requests have been answered.
///
/// # Errors
/// When a connection is refused or ends, and at the first error reply.
pub(crate) fn load(
    settings: &LoadSettings,
    (address, keys, value_size, seed): (SocketAddr, u64, usize, u64),
    duration: Option<Duration>,
    requests: u64,
    runtime: &dyn Runtime,
    progress: &mut dyn FnMut(u64) -> bool,
) -> io::Result<LoadReport> {
    let mut poll = Poll::new()?;
    let mut clients = Vec::new();
    for index in 0..settings.clients {
        let stream = std::net::TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        let mut stream = TcpStream::from_std(stream);
        let both = Interest::READABLE | Interest::WRITABLE;
        poll.registry().register(&mut stream, Token(index), both)?;
        clients.push(LoadClient {
            stream,
            output: Vec::new(),
            input: Vec::new(),
            due_ns: VecDeque::new(),
            is_writable: true,
        });
    }

    let drawer = KeyGenerator::new(settings.draw, keys, seed);
    let mut sender =
        Sender { settings, drawer, random: lane_rng(seed, 1), values: Values::new(value_size) };
    let mut latency = Latency::default();
    let mut report = LoadReport::default();
    let step_ns = settings.rate.map(|rate| 1_000_000_000 / rate);
    let began_ns = runtime.monotonic_ns();
    let end_ns = duration.map_or(u64::MAX, |it| began_ns + it.as_nanos() as u64);
    let mut sent = 0;
    // When the next request is scheduled, and when the last reply arrived.
    let mut next_ns = began_ns;
    let mut answered_ns = began_ns;
    let mut events = Events::with_capacity(1024);

    loop {
        let now_ns = runtime.monotonic_ns();
        let is_over = now_ns >= end_ns || sent >= requests;

        // Drop the scheduled requests that have waited too long for a free client.
        if let Some(step_ns) = step_ns
            && let Some(give_up) = settings.give_up
        {
            let late_ns = now_ns.saturating_sub(next_ns + give_up.as_nanos() as u64);
            report.unsent += late_ns / step_ns;
            next_ns += late_ns / step_ns * step_ns;
        }

        // Send the requests that are due.
        for client in &mut clients {
            while !is_over && client.due_ns.len() < settings.pipeline && sent < requests {
                let due_ns = match step_ns {
                    None if client.due_ns.is_empty() || !client.output.is_empty() => now_ns,
                    // The client waits for all replies before it sends more.
                    None => break,
                    Some(_) if next_ns > now_ns => break,
                    Some(step_ns) => {
                        next_ns += step_ns;
                        next_ns - step_ns
                    }
                };
                sender.request(&mut client.output);
                client.due_ns.push_back(due_ns);
                sent += 1;
            }
            client.write()?;
        }

        let waiting: usize = clients.iter().map(|client| client.due_ns.len()).sum();
        if is_over && waiting == 0 {
            break;
        }
        if now_ns > answered_ns + REPLY_TIMEOUT.as_nanos() as u64 {
            return Err(ErrorKind::TimedOut.into());
        }

        // Shorten the timeout to the next scheduled request only if a client is free to send it.
        // The timeout is rounded down to milliseconds, the resolution of `poll`, because many
        // requests may become due within one millisecond.
        let is_free = |client: &LoadClient| client.due_ns.len() < settings.pipeline;
        let wait = if step_ns.is_some() && !is_over && clients.iter().any(is_free) {
            Duration::from_millis(next_ns.saturating_sub(now_ns) / 1_000_000)
        } else {
            Duration::from_millis(100)
        };
        if let Err(error) = poll.poll(&mut events, Some(wait))
            && error.kind() != ErrorKind::Interrupted
        {
            return Err(error);
        }

        for event in &events {
            let client = &mut clients[event.token().0];
            client.on_event(event)?;
            let now_ns = runtime.monotonic_ns();
            while client.take_reply()? {
                let due_ns = client.due_ns.pop_front().unwrap_or(now_ns);
                latency.record(now_ns.saturating_sub(due_ns));
                report.answers += 1;
                answered_ns = now_ns;
            }
        }
        if !progress(report.answers) {
            break;
        }
    }

    report.seconds = (answered_ns - began_ns) as f64 / 1e9;
    report.latency = latency.percentiles();
    Ok(report)
}

impl LoadClient {
    fn write(&mut self) -> io::Result<()> {
        while self.is_writable && !self.output.is_empty() {
            match self.stream.write(&self.output) {
                Ok(size) => {
                    self.output.drain(..size);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.is_writable = false,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Handles a readiness event, and reads all available input.
    fn on_event(&mut self, event: &Event) -> io::Result<()> {
        self.is_writable |= event.is_writable();
        let mut chunk = [0; 16 << 10];
        while event.is_readable() {
            match self.stream.read(&mut chunk) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(size) => {
                    self.input.extend_from_slice(&chunk[..size]);
                    if size < chunk.len() {
                        break;
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Removes the first reply if it is complete, and returns whether it was. Fails for an error reply.
    fn take_reply(&mut self) -> io::Result<bool> {
        let Some(end) = self.input.iter().position(|byte| *byte == b'\n') else { return Ok(false) };
        let line = end + 1;
        let text = str::from_utf8(&self.input[1..line]).unwrap_or_default().trim_end();
        let size = match (self.input[0], text.parse::<i64>()) {
            (b'-', _) => {
                return Err(io::Error::other(format!("the server refused a request: {text}")));
            }
            (b'$', Ok(length @ 0..)) => line + length as usize + 2,
            _ => line,
        };
        if self.input.len() < size {
            return Ok(false);
        }
        self.input.drain(..size);
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the draws per key: sequential and uniform draws are even, and Zipf draws favour a few
    /// keys.
    #[test]
    fn keys_follow_the_chosen_distribution() {
        let counts = |how| {
            let mut drawer = KeyGenerator::new(how, 100, 7);
            let mut counts = vec![0; 100];
            for _ in 0..100_000 {
                counts[drawer.draw() as usize] += 1;
            }
            counts.sort_unstable_by(|a, b| b.cmp(a));
            counts
        };
        assert_eq!(counts(KeyDraw::Sequential), [1000; 100]);
        let uniform = counts(KeyDraw::Uniform);
        assert!(uniform[0] < 1200 && uniform[99] > 800);
        let zipf = counts(KeyDraw::Zipf);
        assert!(
            (15_000..25_000).contains(&zipf[0]) && (8000..13_000).contains(&zipf[1]),
            "{zipf:?}"
        );
    }

    #[test]
    fn a_command_mix_is_parsed_and_followed() {
        let mix = CommandMix::parse("get=3,set").unwrap();
        let mut random = lane_rng(1, 1);
        let mut gets = 0;
        for _ in 0..10_000 {
            gets += u64::from(mix.draw(&mut random) == LoadCommand::Get);
        }
        assert!((7300..7700).contains(&gets), "{gets}");
        assert!(
            ["", "get=0", "put=1", "get=x"].iter().all(|text| CommandMix::parse(text).is_err())
        );
    }
}
