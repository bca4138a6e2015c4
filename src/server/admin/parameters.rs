//! The parameters of `CONFIG GET` and `CONFIG SET`, under their Redis names.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::RwLock;

use crate::server::number::parse_integer;
use crate::text::glob;

/// The allowed values of a parameter.
#[derive(Clone, Copy, Debug)]
enum Setting {
    /// Read-only: it describes the server.
    Fixed,
    Number(i64, i64),
    Choice(&'static [&'static str]),
    Text,
    /// The value of `save`: pairs of numbers. They are accepted but ignored, because no data is
    /// lost between checkpoints.
    Saves,
}

/// Each parameter's name, default value and allowed values.
const PARAMETERS: &[(&str, &str, Setting)] = &[
    ("appendfsync", "always", Setting::Choice(&["everysec", "always", "no"])),
    ("appendonly", "yes", Setting::Fixed),
    ("backup-dir", "", Setting::Fixed),
    ("bind", "127.0.0.1", Setting::Fixed),
    ("databases", "16", Setting::Fixed),
    ("dir", "", Setting::Fixed),
    ("latency-monitor-threshold", "0", Setting::Number(0, i64::MAX)),
    ("lua-time-limit", "5000", Setting::Number(1, 3_600_000)),
    ("maxclients", "10000", Setting::Number(1, 1_000_000)),
    ("maxmemory", "0", Setting::Fixed),
    ("maxmemory-policy", "noeviction", Setting::Fixed),
    ("notify-keyspace-events", "", Setting::Choice(&[""])),
    ("port", "0", Setting::Fixed),
    ("proto-max-bulk-len", "267386880", Setting::Fixed),
    ("requirepass", "", Setting::Text),
    ("save", "", Setting::Saves),
    ("slowlog-log-slower-than", "10000", Setting::Number(-1, i64::MAX)),
    ("slowlog-max-len", "128", Setting::Number(0, 1_000_000)),
    ("tcp-keepalive", "300", Setting::Number(0, i32::MAX as i64)),
    ("timeout", "0", Setting::Number(0, i32::MAX as i64)),
];

/// The parameters of a running server.
#[derive(Debug)]
pub(crate) struct Parameters {
    values: RwLock<BTreeMap<&'static str, String>>,
    // These atomics cache frequently read parameters. `is_synced` is derived from `appendfsync`.
    is_synced: AtomicBool,
    slower_than_us: AtomicI64,
    clients_max: AtomicU64,
    timeout_s: AtomicU64,
    latency_ms: AtomicI64,
    has_password: AtomicBool,
}

impl Default for Parameters {
    fn default() -> Parameters {
        let values = PARAMETERS.iter().map(|(name, value, _)| (*name, (*value).to_owned()));
        let parameters = Parameters {
            values: RwLock::new(values.collect()),
            is_synced: AtomicBool::new(true),
            slower_than_us: AtomicI64::new(0),
            clients_max: AtomicU64::new(0),
            timeout_s: AtomicU64::new(0),
            latency_ms: AtomicI64::new(0),
            has_password: AtomicBool::new(false),
        };
        parameters.refresh_cached();
        parameters
    }
}

impl Parameters {
    /// Sets a parameter at startup, even a read-only one.
    #[must_use]
    pub(crate) fn with(self, name: &'static str, value: impl ToString) -> Parameters {
        self.values.write().insert(name, value.to_string());
        self.refresh_cached();
        self
    }

    /// Returns a parameter's value, or an empty string if there is no such parameter.
    pub(crate) fn get(&self, name: &str) -> String {
        self.values.read().get(name).cloned().unwrap_or_default()
    }

    /// Parameters whose names match one of the patterns.
    pub(crate) fn matching(&self, patterns: &[&[u8]]) -> Vec<(&'static str, String)> {
        let patterns: Vec<_> = patterns.iter().map(|it| it.to_ascii_lowercase()).collect();
        let matches = |name: &str| patterns.iter().any(|it| glob::matches(it, name.as_bytes()));
        let values = self.values.read();
        let found = values.iter().filter(|(name, _)| matches(name));
        found.map(|(name, value)| (*name, value.clone())).collect()
    }

    /// Sets parameters atomically.
    ///
    /// # Errors
    /// The error message that Redis would give.
    pub(crate) fn set(&self, pairs: &[(&[u8], &[u8])]) -> Result<(), String> {
        let mut changed = Vec::new();
        for (name, value) in pairs {
            let known =
                PARAMETERS.iter().find(|(known, ..)| name.eq_ignore_ascii_case(known.as_bytes()));
            let Some((name, _, setting)) = known else {
                let name = String::from_utf8_lossy(name);
                return Err(format!(
                    "Unknown option or number of arguments for CONFIG SET - '{name}'"
                ));
            };
            if changed.iter().any(|(other, _)| other == name) {
                return Err(format!(
                    "CONFIG SET failed (possibly related to argument '{name}') - duplicate parameter"
                ));
            }
            let value = setting.validate(value).map_err(|why| {
                format!("CONFIG SET failed (possibly related to argument '{name}') - {why}")
            })?;
            changed.push((*name, value));
        }

        self.values.write().extend(changed);
        self.refresh_cached();
        Ok(())
    }

    fn refresh_cached(&self) {
        let number = |name| self.get(name).parse::<i64>().unwrap_or(0);
        self.is_synced.store(self.get("appendfsync") == "always", Ordering::Release);
        self.slower_than_us.store(number("slowlog-log-slower-than"), Ordering::Release);
        self.clients_max.store(number("maxclients").unsigned_abs(), Ordering::Release);
        self.timeout_s.store(number("timeout").unsigned_abs(), Ordering::Release);
        self.latency_ms.store(number("latency-monitor-threshold"), Ordering::Release);
        self.has_password.store(!self.get("requirepass").is_empty(), Ordering::Release);
    }

    /// Whether writes are durable when they are acknowledged.
    pub(crate) fn is_synced(&self) -> bool {
        self.is_synced.load(Ordering::Acquire)
    }

    /// The slow log threshold in microseconds. A negative value disables the slow log.
    pub(crate) fn slower_than_us(&self) -> i64 {
        self.slower_than_us.load(Ordering::Acquire)
    }

    /// The maximum number of connected clients.
    pub(crate) fn clients_max(&self) -> u64 {
        self.clients_max.load(Ordering::Acquire)
    }

    /// Seconds until an idle client is disconnected; 0 means never.
    pub(crate) fn timeout_s(&self) -> u64 {
        self.timeout_s.load(Ordering::Acquire)
    }

    /// The idle time before TCP keepalive probes start. Zero disables them.
    pub(crate) fn keep_alive(&self) -> Duration {
        Duration::from_secs(self.get("tcp-keepalive").parse().unwrap_or_default())
    }

    /// The time limit of a script, in milliseconds.
    pub(crate) fn script_ms(&self) -> u64 {
        self.get("lua-time-limit").parse().unwrap_or_default()
    }

    /// The latency monitor's threshold in milliseconds. 0 disables the monitor.
    pub(crate) fn latency_ms(&self) -> i64 {
        self.latency_ms.load(Ordering::Acquire)
    }

    /// Whether clients need a password.
    pub(crate) fn has_password(&self) -> bool {
        self.has_password.load(Ordering::Acquire)
    }

    /// Whether `given` is the server's password.
    pub(crate) fn is_password(&self, given: &[u8]) -> bool {
        let password = self.get("requirepass");
        // The comparison takes the same time however many bytes match.
        let differences = password.bytes().zip(given).fold(0, |sum, (a, b)| sum | (a ^ b));
        differences == 0 && password.len() == given.len()
    }
}

impl Setting {
    fn validate(self, value: &[u8]) -> Result<String, String> {
        let text = || String::from_utf8_lossy(value).into_owned();
        match self {
            Setting::Fixed => Err("can't set immutable config".to_owned()),
            Setting::Text => Ok(text()),
            Setting::Saves => {
                let words: Vec<&[u8]> =
                    value.split(|it| *it == b' ').filter(|it| !it.is_empty()).collect();
                let is_number = |word: &&[u8]| parse_integer(word).is_some_and(|it| it > 0);
                if !words.len().is_multiple_of(2) || !words.iter().all(is_number) {
                    return Err("Invalid save parameters".to_owned());
                }
                Ok(text())
            }
            Setting::Number(from, to) => match parse_integer(value) {
                None => Err("argument couldn't be parsed into an integer".to_owned()),
                Some(number) if !(from..=to).contains(&number) => {
                    Err(format!("argument must be between {from} and {to} inclusive"))
                }
                Some(_) => Ok(text()),
            },
            Setting::Choice(choices) => {
                let chosen = choices.iter().find(|it| value.eq_ignore_ascii_case(it.as_bytes()));
                chosen.map(|choice| (*choice).to_owned()).ok_or_else(|| {
                    format!("argument(s) must be one of the following: {}", choices.join(", "))
                })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_set_all_or_none() {
        let parameters = Parameters::default();
        assert!(parameters.is_synced());

        let wrong = parameters.set(&[(b"AppendFsync", b"no"), (b"timeout", b"soon")]);
        assert!(wrong.unwrap_err().contains("'timeout'"));
        assert!(parameters.is_synced());

        parameters.set(&[(b"AppendFsync", b"No"), (b"timeout", b"5")]).unwrap();
        assert_eq!((parameters.is_synced(), parameters.timeout_s()), (false, 5));
        assert!(parameters.set(&[(b"port", b"1")]).is_err());
        assert_eq!(parameters.matching(&[b"time*", b"dir"]).len(), 2);
    }
}
