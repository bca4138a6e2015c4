//! Names the moments at which a program is killed.

use std::fmt;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::output::LineCounts;
use crate::crash::command_line::CommandLine;
use crate::crash::name_mask::mask_name;
use crate::crash::tracer::SystemCall;

/// A report shows this many calls before a kill.
pub(super) const CALLS_BEFORE_KILL: usize = 3;

/// When to kill the program: at the `trigger`, after the program has printed `ok` a total of `oks`
/// times. With `--check`, every printed line counts as an `ok`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KillPoint {
    pub(crate) oks: u64,
    pub(crate) trigger: KillTrigger,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KillTrigger {
    /// Before the n-th system call (from 1) with this name, or with any name if `None`.
    Call(Option<&'static str>, u64),
    /// Halfway through the n-th system call with this name, which is a large write.
    Halfway(&'static str, u64),
    /// After this time.
    Delay(Duration),
}

impl KillPoint {
    pub(super) fn is_at_call(&self) -> bool {
        !matches!(self.trigger, KillTrigger::Delay(_))
    }
}

impl Serialize for KillPoint {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for KillPoint {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<KillPoint, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// Formats as `12:fdatasync:2`, `12:write:2:half` or `12:350us`.
impl fmt::Display for KillPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.trigger {
            KillTrigger::Call(name, number) => {
                write!(f, "{}:{}:{number}", self.oks, name.unwrap_or("any"))
            }
            KillTrigger::Halfway(name, number) => write!(f, "{}:{name}:{number}:half", self.oks),
            KillTrigger::Delay(delay) => write!(f, "{}:{}us", self.oks, delay.as_micros()),
        }
    }
}

impl FromStr for KillPoint {
    type Err = String;

    fn from_str(text: &str) -> Result<KillPoint, String> {
        const FORMS: &str =
            "expected OKS:CALL:N, like 12:fdatasync:1, or OKS:MICROSECONDS, like 12:350us";
        let (oks, rest) = text.split_once(':').ok_or(FORMS)?;
        let trigger = match rest.split_once(':') {
            Some((name, number)) => {
                let names = SystemCall::names();
                let known = names.iter().copied().find(|it| *it == name);
                if known.is_none() && name != "any" {
                    return Err(format!(
                        "unknown system call {name:?}; expected one of: any, {}",
                        names.join(", ")
                    ));
                }
                let parse = |number: &str| number.parse().ok().filter(|it| *it > 0).ok_or(FORMS);
                match number.strip_suffix(":half") {
                    Some(number) => KillTrigger::Halfway(known.ok_or(FORMS)?, parse(number)?),
                    None => KillTrigger::Call(known, parse(number)?),
                }
            }
            None => {
                let micros = rest.strip_suffix("us").and_then(|it| it.parse().ok());
                KillTrigger::Delay(Duration::from_micros(micros.ok_or(FORMS)?))
            }
        };
        Ok(KillPoint { oks: oks.parse().map_err(|_| FORMS)?, trigger })
    }
}

/// A system call, as reports show it.
#[derive(Clone, Debug)]
pub(crate) struct ShownCall {
    pub(crate) name: &'static str,
    pub(crate) file: Option<CallFile>,
    pub(crate) process: CommandLine,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CallFile {
    /// A path inside the test's directory is relative.
    Path(String),
    StandardOutput,
    Pipe,
    Socket,
}

impl ShownCall {
    /// `dir` is the test's directory.
    pub(super) fn of(call: &SystemCall, dir: &Path) -> ShownCall {
        let file = call.file.as_deref().map(|file| {
            match &*file.strip_prefix(dir).unwrap_or(file).to_string_lossy() {
                _ if call.is_standard_output => CallFile::StandardOutput,
                name if name.starts_with("pipe:[") => CallFile::Pipe,
                name if name.starts_with("socket:[") => CallFile::Socket,
                "" => CallFile::Path(".".to_owned()),
                path => CallFile::Path(path.to_owned()),
            }
        });
        ShownCall { name: call.name, file, process: call.process.clone() }
    }

    /// Returns a text that is equal for calls with the same name on files with similar names.
    pub(super) fn kind(&self) -> String {
        let file = self.file.as_ref().map_or_else(String::new, CallFile::to_string);
        format!("{} {}", self.name, mask_name(&file))
    }
}

impl fmt::Display for CallFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            CallFile::Path(path) => path,
            CallFile::StandardOutput => "standard output",
            CallFile::Pipe => "a pipe",
            CallFile::Socket => "a socket",
        })
    }
}

impl fmt::Display for ShownCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)?;
        if let Some(file) = &self.file {
            write!(f, " ({file})")?;
        }
        Ok(())
    }
}

/// Where a kill has happened, or could have happened.
#[derive(Clone, Debug)]
pub(crate) struct KillSite {
    pub(crate) place: SitePlace,
    /// The call that the kill has prevented. For a timed kill, the last call that had started.
    pub(crate) call: Option<ShownCall>,
    pub(super) lines: LineCounts,
    /// The calls around the kill, in order. Without tracing, there are none.
    pub(crate) nearby: Vec<NearbyCall>,
}

/// A call shortly before or after a kill.
#[derive(Clone, Debug)]
pub(crate) struct NearbyCall {
    /// The call's position in the record, or among the calls at which a real kill can fall.
    pub(crate) index: usize,
    pub(crate) description: String,
    pub(crate) process: CommandLine,
    pub(crate) progress: CallProgress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CallProgress {
    Made,
    Interrupted,
    NotMade,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum SitePlace {
    /// For a timed kill of a traced program, `next_call` is the position of the next system call.
    Real { point: KillPoint, next_call: Option<KillPoint> },
    /// The state with this index in the record of its start.
    #[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux records"))]
    Recorded { index: usize, is_halfway: bool },
}

impl KillSite {
    /// Returns the points that repeat a real kill.
    pub(crate) fn points(&self) -> Vec<KillPoint> {
        match self.place {
            SitePlace::Real { point, next_call } => [point].into_iter().chain(next_call).collect(),
            SitePlace::Recorded { .. } => Vec::new(),
        }
    }

    /// Describes the kill in a few words, as in `at write total`.
    pub(crate) fn brief(&self) -> String {
        let Some(call) = &self.call else { return "by the clock".to_owned() };
        let place = match self.delay() {
            Some(_) => "after",
            None if self.is_halfway() => "in",
            None => "at",
        };
        let name = match &call.file {
            Some(CallFile::StandardOutput) => "stdout".to_owned(),
            Some(CallFile::Path(path)) => path.rsplit('/').next().unwrap_or(path).to_owned(),
            Some(other) => other.to_string(),
            None => String::new(),
        };
        format!("{place} {} {name}", call.name)
    }

    fn delay(&self) -> Option<Duration> {
        let KillTrigger::Delay(delay) = self.points().first()?.trigger else { return None };
        Some(delay)
    }

    fn is_halfway(&self) -> bool {
        match self.place {
            SitePlace::Real { point, .. } => matches!(point.trigger, KillTrigger::Halfway(..)),
            SitePlace::Recorded { is_halfway, .. } => is_halfway,
        }
    }
}

impl fmt::Display for KillSite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let oks = self.lines.oks;
        let unit = if self.lines.in_flight.is_some() { "ok" } else { "line" };
        let position = match oks {
            0 => format!("before its first {unit}"),
            _ => format!("after {unit} number {oks}"),
        };

        if let Some(delay) = self.delay() {
            let origin = if oks == 0 { "after it started, " } else { "" };
            write!(f, "{} {origin}{position}", format_delay(delay))?;
            if let Some(call) = &self.call {
                write!(f, ", when its last system call was {call}")?;
            }
            return Ok(());
        }
        match &self.call {
            Some(ShownCall { name: "store", file: Some(file), .. }) => {
                write!(f, "at a store to the mapped file {file}, {position}")
            }
            Some(call) if self.is_halfway() => {
                write!(f, "halfway through the system call {call}, {position}")
            }
            Some(call) => write!(f, "at the system call {call}, {position}"),
            None => f.write_str(&position),
        }
    }
}

fn format_delay(delay: Duration) -> String {
    match delay.as_micros() {
        micros @ 0..1000 => format!("{micros} us"),
        1000..1_000_000 => format!("{:.1} ms", delay.as_secs_f64() * 1000.0),
        _ => format!("{:.1} s", delay.as_secs_f64()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timed_kill_is_described_in_a_suitable_unit() {
        for (point, expected) in [
            ("3:350us", "350 us after ok number 3"),
            ("3:2947us", "2.9 ms after ok number 3"),
            ("0:2000017us", "2.0 s after it started, before its first ok"),
        ] {
            let point: KillPoint = point.parse().unwrap();
            let place = SitePlace::Real { point, next_call: None };
            let lines = LineCounts { oks: point.oks, acknowledged: 0, in_flight: Some(0) };
            let site = KillSite { place, call: None, lines, nearby: Vec::new() };
            assert_eq!(site.to_string(), expected);
        }
    }
}
