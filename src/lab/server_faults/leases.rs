//! Tests expiry with *leases*: counters whose TTLs are about as long as a commit.
//!
//! The model trusts no clock. A lease with a TTL may expire between any two requests, but it never
//! expires within a request, and an expired lease never returns.
//!
//! Every second lease has two keys, which all requests treat alike. These keys must always be equal,
//! because each request runs at one instant.

use std::path::Path;

use super::clients::{ClientWorkload, number};
use super::databases::transact;
use crate::lab::SeededRng;
use crate::lab::model::linearizability::{Operation, has_valid_order};
use crate::server::{RespClient, RespValue};

/// The number of clients that compete for each lease.
const CLIENTS: u64 = 4;
/// The number of requests that each client sends for one lease.
const REQUESTS: usize = 25;
const TTL_MS_MAX: u64 = 30;

const READ_SCRIPT: &str =
    "local all = {} for i, key in ipairs(KEYS) do all[i] = redis.call('GET', key) end return all";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Lease {
    count: i64,
    has_ttl: bool,
}

#[derive(Clone, Copy, Debug)]
enum Write {
    /// `SET` with this value and a TTL.
    Set(i64),
    /// A rate limiter's `SET NX` with a TTL, followed by `INCR`.
    Count,
    Renew,
    Persist,
}

impl Write {
    fn apply(self, before: Option<Lease>) -> Option<Lease> {
        match (self, before) {
            (Write::Set(count), _) => Some(Lease { count, has_ttl: true }),
            (Write::Count, None) => Some(Lease { count: 1, has_ttl: true }),
            (Write::Count, Some(lease)) => Some(Lease { count: lease.count + 1, ..lease }),
            (Write::Renew, _) => before.map(|lease| Lease { has_ttl: true, ..lease }),
            (Write::Persist, _) => before.map(|lease| Lease { has_ttl: false, ..lease }),
        }
    }

    fn name(self) -> String {
        match self {
            Write::Set(count) => format!("SET {count}"),
            Write::Count => "SET NX and INCR".to_owned(),
            Write::Renew => "PEXPIRE".to_owned(),
            Write::Persist => "PERSIST".to_owned(),
        }
    }

    fn commands(self, key: &str, ttl_ms: u64) -> Vec<String> {
        match self {
            Write::Set(count) => vec![format!("SET {key} {count} PX {ttl_ms}")],
            Write::Count => vec![format!("SET {key} 0 PX {ttl_ms} NX"), format!("INCR {key}")],
            Write::Renew => vec![format!("PEXPIRE {key} {ttl_ms}")],
            Write::Persist => vec![format!("PERSIST {key}")],
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Outcome {
    /// A read returned this count.
    Read(Option<i64>),
    /// A write left this lease.
    Wrote(Write, Option<Lease>),
    /// A write may have taken effect.
    Unknown(Write),
}

#[derive(Clone, Copy, Debug)]
struct Request {
    began: u64,
    ended: u64,
    outcome: Outcome,
}

impl Request {
    fn found_nothing(&self) -> bool {
        matches!(self.outcome, Outcome::Read(None) | Outcome::Wrote(_, None))
    }

    /// Formats the request as a line of a saved history.
    fn line(&self) -> String {
        let what = match self.outcome {
            Outcome::Read(Some(count)) => format!("read {count}"),
            Outcome::Read(None) => "read no value".to_owned(),
            Outcome::Wrote(write, Some(Lease { count, has_ttl })) => {
                let ttl = if has_ttl { "with" } else { "without" };
                format!("{} left {count} {ttl} a TTL", write.name())
            }
            Outcome::Wrote(write, None) => format!("{} left no value", write.name()),
            Outcome::Unknown(write) => format!("{} got no reply", write.name()),
        };
        format!("{:>14} {:>14}  {what}\n", self.began, self.ended)
    }
}

impl Operation for Request {
    type State = Option<Lease>;

    fn began(&self) -> u64 {
        self.began
    }

    fn ended(&self) -> Option<u64> {
        if matches!(self.outcome, Outcome::Unknown(_)) { None } else { Some(self.ended) }
    }

    fn has_read(&self, lease: Option<Lease>) -> bool {
        matches!(self.outcome, Outcome::Read(count) if count == lease.map(|it| it.count))
    }

    fn states_after(&self, before: Option<Lease>) -> impl Iterator<Item = Option<Lease>> {
        let after_expiry = before.filter(|lease| !lease.has_ttl);
        [before, after_expiry].into_iter().filter_map(|found| match self.outcome {
            Outcome::Read(_) => self.has_read(found).then_some(found),
            Outcome::Wrote(write, left) => (write.apply(found) == left).then_some(left),
            Outcome::Unknown(write) => Some(write.apply(found)),
        })
    }
}

/// Tests one lease after another until the workload ends. Returns how many expiries the clients saw.
pub(super) fn run(workload: &ClientWorkload, dir: &Path, seed: u64) -> u64 {
    let mut expiries = 0;
    for lease in (0..u64::MAX).take_while(|_| !workload.is_over()) {
        let keys: Vec<_> = (0..=lease % 2).map(|copy| format!("lease{lease}:{copy}")).collect();
        let mut histories = vec![Vec::new(); CLIENTS as usize];
        std::thread::scope(|scope| {
            for (stream, history) in (lease * CLIENTS..).zip(&mut histories) {
                let client = Client { workload, keys: &keys, rng: SeededRng::new(!seed, stream) };
                scope.spawn(move || *history = client.run());
            }
        });

        for pair in histories.iter().flat_map(|history| history.windows(2)) {
            expiries += u64::from(!pair[0].found_nothing() && pair[1].found_nothing());
        }

        let mut history = histories.concat();
        if !has_valid_order(&history) {
            history.sort_by_key(|request| request.began);
            let lines: String = history.iter().map(|request| request.line()).collect();
            let file = dir.join("lease.txt");
            let place = match std::fs::write(&file, lines) {
                Ok(()) => format!("it is in {}", file.display()),
                Err(error) => format!("it could not be saved: {error}"),
            };
            let key = &keys[0];
            workload
                .report_violation(format!("the history of {key} is not linearizable ({place})"));
            break;
        }
    }
    expiries
}

struct Client<'a> {
    workload: &'a ClientWorkload,
    keys: &'a [String],
    rng: SeededRng,
}

impl Client<'_> {
    /// Sends requests to a random server, and stops early if one of them fails.
    fn run(mut self) -> Vec<Request> {
        let mut history = Vec::new();
        let Some(mut connection) = self.workload.connect(&mut self.rng) else { return history };
        while history.len() < REQUESTS && !self.workload.is_over() {
            let _running = self.workload.running.read();
            let began = self.workload.now();
            let outcome = match self.rng.below(16) {
                0 => self.write(&mut connection, Write::Set(began.cast_signed())),
                1..4 => self.write(&mut connection, Write::Count),
                4..7 => self.write(&mut connection, Write::Renew),
                7 => self.write(&mut connection, Write::Persist),
                _ => match self.read(&mut connection) {
                    Some(outcome) => outcome,
                    None => break,
                },
            };

            history.push(Request { began, ended: self.workload.now(), outcome });
            if matches!(outcome, Outcome::Unknown(_)) {
                break;
            }
        }
        history
    }

    /// Writes each key, and reads it back in the same transaction.
    fn write(&mut self, connection: &mut RespClient, write: Write) -> Outcome {
        let ttl_ms = 1 + self.rng.below(TTL_MS_MAX);
        let mut lines = Vec::new();
        for key in self.keys {
            lines.extend(write.commands(key, ttl_ms));
            lines.extend([format!("GET {key}"), format!("PTTL {key}")]);
        }
        let words: Vec<Vec<&str>> = lines.iter().map(|line| line.split(' ').collect()).collect();
        let commands: Vec<&[&str]> = words.iter().map(Vec::as_slice).collect();
        let Some(replies) = transact(connection, &commands) else { return Outcome::Unknown(write) };

        let by_key: Vec<_> = replies.chunks(lines.len() / self.keys.len()).collect();
        self.expect_equal(&by_key, &replies);
        let Some([.., value, ttl]) = by_key.first() else { return Outcome::Unknown(write) };
        let has_ttl = number(ttl) != Some(-1);
        Outcome::Wrote(write, number(value).map(|count| Lease { count, has_ttl }))
    }

    /// Reads all keys with a lookup, a script or a scan. Returns `None` if the request fails.
    fn read(&mut self, connection: &mut RespClient) -> Option<Outcome> {
        let keys: Vec<&str> = self.keys.iter().map(String::as_str).collect();
        let key_count = keys.len().to_string();
        let words = match self.rng.below(4) {
            0 => vec!["RANGE", "", "", "PREFIX", keys[0].trim_end_matches('0')],
            1 => [&["EVAL_RO", READ_SCRIPT, &key_count][..], &keys].concat(),
            _ => [&["MGET"][..], &keys].concat(),
        };
        let RespValue::List(Some(reply)) = connection.call(&words).ok()? else { return None };

        // The values are the only numbers in each of these replies.
        let mut counts: Vec<_> = reply.iter().map(number).filter(Option::is_some).collect();
        counts.resize(keys.len(), None);
        self.expect_equal(&counts, &reply);
        Some(Outcome::Read(counts[0]))
    }

    fn expect_equal<T: PartialEq>(&self, by_key: &[T], replies: &[RespValue]) {
        if by_key.first() != by_key.last() {
            let keys = self.keys.join(" and ");
            let replies = RespValue::List(Some(replies.to_vec())).describe();
            let what = format!("one request saw {keys} at different times: {replies}");
            self.workload.report_violation(what);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges requests that ran one after another, after a lease was set to 7.
    fn is_valid(outcomes: &[Outcome]) -> bool {
        let all = [&[wrote(Write::Set(7), 7, true)], outcomes].concat();
        let request = |(time, outcome)| Request { began: time, ended: time, outcome };
        has_valid_order(&(0..).zip(all).map(request).collect::<Vec<_>>())
    }

    fn wrote(write: Write, count: i64, has_ttl: bool) -> Outcome {
        Outcome::Wrote(write, Some(Lease { count, has_ttl }))
    }

    #[test]
    fn a_lease_may_expire_only_between_requests_and_for_good() {
        assert!(is_valid(&[wrote(Write::Count, 8, true), wrote(Write::Count, 1, true)]));
        assert!(is_valid(&[wrote(Write::Renew, 7, true), Outcome::Read(None)]));

        assert!(!is_valid(&[wrote(Write::Count, 1, false)]));
        assert!(!is_valid(&[Outcome::Read(None), wrote(Write::Renew, 7, true)]));
        assert!(!is_valid(&[wrote(Write::Persist, 7, false), Outcome::Read(None)]));
    }
}
