//! One execution of the user's program: chooses a kill point, runs the program up to it, and
//! records where the kill happened.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, PipeReader, Read};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Stdio};
use std::str::FromStr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::transcript::Transcript;
use crate::cli::{CliResult, CommandError, ShutdownGuard, waiting};
use crate::lab::SeededRng;
use crate::runtime::processes::{Supervisor, SystemCall};
use crate::runtime::streams::{await_any, nonblocking_pipe};

/// How often to check for signals and timeouts.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// An execution counts as long if it runs for this time after its first `ok`. Until there has been
/// a long execution, each is killed later than the previous ones. This is also the longest wait for
/// the system call of a planned kill.
const LONG_EXECUTION: Duration = Duration::from_millis(500);
/// If a program repeats the same writes in every execution, it is killed after its first `ok`, then
/// after its second, and so on up to this number.
const STEPWISE_OKS_MAX: u64 = 40;
/// The maximum capacity of a pipe, so that one read empties it.
const PIPE_SIZE: usize = 1 << 20;
/// The number of bytes kept from the end of standard error.
const ERRORS_SIZE: usize = 2000;

/// When to kill the program: at the `trigger`, after the program has printed `ok` a total of `oks`
/// times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KillPoint {
    pub(super) oks: u64,
    pub(super) trigger: KillTrigger,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KillTrigger {
    /// Before the n-th system call (from 1) with this name, or with any name if `None`.
    Call(Option<&'static str>, u64),
    /// After this time.
    Delay(Duration),
}

/// Formats as `12:fdatasync:2` or `12:350us`.
impl fmt::Display for KillPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.trigger {
            KillTrigger::Call(name, number) => {
                write!(f, "{}:{}:{number}", self.oks, name.unwrap_or("any"))
            }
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
                KillTrigger::Call(known, number.parse().ok().filter(|it| *it > 0).ok_or(FORMS)?)
            }
            None => {
                let micros = rest.strip_suffix("us").and_then(|it| it.parse().ok());
                KillTrigger::Delay(Duration::from_micros(micros.ok_or(FORMS)?))
            }
        };
        Ok(KillPoint { oks: oks.parse().map_err(|_| FORMS)?, trigger })
    }
}

/// The time and the number of system calls between two consecutive `ok` lines. The intervals before
/// the first `ok` and after the last `ok` are gaps too.
#[derive(Clone, Copy, Debug, Default)]
struct OkGap {
    length: Duration,
    calls: u64,
}

impl OkGap {
    fn widen(&mut self, other: OkGap) {
        *self = OkGap { length: self.length.max(other.length), calls: self.calls.max(other.calls) };
    }
}

/// Chooses kill points, based on earlier executions.
///
/// Each execution runs a little further than all earlier ones, until executions get long or the
/// program exits. If the program writes the same data each time, a loss is detectable only in
/// writes that no earlier execution reached.
#[derive(Debug, Default)]
pub(super) struct KillPlanner {
    furthest: u64,
    /// Whether an execution has lasted longer than `LONG_EXECUTION`.
    was_long: bool,
    /// Whether an execution has ended before its kill point.
    has_end: bool,
    /// Whether the program rewrites values that the store already holds.
    is_repeating: bool,
    /// The largest gaps between `ok` lines so far. Index 0 is for the gap before the first `ok`,
    /// and index 1 for all later gaps.
    gaps: [OkGap; 2],
}

impl KillPlanner {
    pub(super) fn plan(&self, cycle: u64, rng: &mut SeededRng, is_tracing: bool) -> KillPoint {
        // If the program repeats the same writes in every execution, a lost write is detectable
        // only the first time it is made. So kill the program after the first `ok`, then after the
        // second, and so on.
        if self.is_repeating && !self.has_end && self.furthest < STEPWISE_OKS_MAX {
            let at_once = KillTrigger::Delay(Duration::ZERO);
            let trigger =
                if is_tracing && cycle % 2 == 1 { KillTrigger::Call(None, 1) } else { at_once };
            return KillPoint { oks: self.furthest + 1, trigger };
        }
        let oks = match (cycle % 12, self.was_long || self.has_end) {
            // Kill the program while it starts and recovers from the previous kill.
            (0 | 5 | 11, _) => 0,
            (_, true) => 1 + rng.below(self.furthest.max(1)),
            (_, false) => self.furthest + 1 + rng.below(self.furthest / 4 + 1),
        };
        let OkGap { length, calls } = self.gaps[usize::from(oks > 0)];
        let trigger = match cycle % 6 {
            1 | 3 | 5 if is_tracing => KillTrigger::Call(None, 1 + rng.below(calls.max(1))),
            1 | 2 => KillTrigger::Delay(Duration::ZERO),
            _ => KillTrigger::Delay(Duration::from_micros(
                rng.below(length.min(LONG_EXECUTION).as_micros() as u64 + 1),
            )),
        };
        KillPoint { oks, trigger }
    }

    pub(super) fn learn(&mut self, execution: &ProgramExecution, is_repeating: bool) {
        self.is_repeating = is_repeating;
        self.furthest = self.furthest.max(execution.transcript.oks);
        self.was_long |=
            execution.first_ok.is_some_and(|first| execution.last_ok - first > LONG_EXECUTION);
        self.has_end |= execution.transcript.oks < execution.point.oks;
        self.gaps.iter_mut().zip(execution.gaps).for_each(|(known, seen)| known.widen(seen));
    }
}

/// Where a kill actually happened.
#[derive(Debug)]
pub(super) struct KillSite {
    /// The kill point that reproduces this kill.
    pub(super) point: KillPoint,
    /// The system call that the kill prevented. For a kill after a delay, the last call that had
    /// started.
    pub(super) call: Option<SystemCall>,
}

impl KillSite {
    pub(super) fn is_at_call(&self) -> bool {
        matches!(self.point.trigger, KillTrigger::Call(..))
    }

    /// Returns the path of the system call's file. A path below the current directory is made
    /// relative.
    pub(super) fn file(&self) -> Option<String> {
        let file = self.call.as_ref()?.file.as_ref()?;
        let inside = std::env::current_dir().ok().and_then(|here| file.strip_prefix(here).ok());
        let text = inside.unwrap_or(file).to_string_lossy();
        Some(match text.split_once(":[") {
            Some((kind @ ("pipe" | "socket"), _)) => format!("a {kind}"),
            _ if text.is_empty() => ".".to_owned(),
            _ => text.into_owned(),
        })
    }
}

impl fmt::Display for KillSite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let after = match self.point.oks {
            0 => "its start".to_owned(),
            oks => format!("ok number {oks}"),
        };
        let file = self.file().map(|file| format!(" ({file})")).unwrap_or_default();
        let call = self.call.as_ref().map(|call| format!("{}{file}", call.name));
        match (self.point.trigger, call) {
            (KillTrigger::Call(..), call) => {
                write!(f, "at the system call {}, after {after}", call.unwrap_or_default())
            }
            (KillTrigger::Delay(delay), call) => {
                write!(f, "{} us after {after}", delay.as_micros())?;
                call.map_or(Ok(()), |call| write!(f, ", when its last system call was {call}"))
            }
        }
    }
}

/// Non-blocking pipes for a command's standard output and standard error.
pub(super) struct CommandPipes {
    pipes: [PipeReader; 2],
    /// Keeps the write ends open. Without a writer, waiting for a pipe would return immediately.
    _writers: [io::PipeWriter; 2],
    /// The read buffer, and the last bytes of standard error.
    read: Mutex<(Vec<u8>, Vec<u8>)>,
}

impl CommandPipes {
    pub(super) fn of(command: &mut Command) -> io::Result<CommandPipes> {
        let ((output, to_output), (errors, to_errors)) = (nonblocking_pipe()?, nonblocking_pipe()?);
        command.stdin(Stdio::null()).stdout(to_output.try_clone()?).stderr(to_errors.try_clone()?);
        let read = Mutex::new((vec![0; PIPE_SIZE], Vec::new()));
        Ok(CommandPipes { pipes: [output, errors], _writers: [to_output, to_errors], read })
    }

    /// Waits briefly for output on either pipe, then reads any available standard error.
    pub(super) fn wait(&self, longest: Duration) {
        await_any(&self.pipes, longest.min(POLL_INTERVAL));
        let (buffer, errors) = &mut *self.read.lock();
        let size = (&self.pipes[1]).read(buffer).unwrap_or(0);
        errors.extend_from_slice(&buffer[..size]);
        errors.drain(..errors.len().saturating_sub(ERRORS_SIZE));
    }

    /// Passes the available bytes of standard output to `consume`.
    pub(super) fn take<T>(&self, consume: impl FnOnce(&[u8]) -> T) -> T {
        let (buffer, _) = &mut *self.read.lock();
        let size = (&self.pipes[0]).read(buffer).unwrap_or(0);
        consume(&buffer[..size])
    }

    /// Returns the end of standard error, formatted for appending to an error message.
    pub(super) fn errors(&self) -> String {
        self.wait(Duration::ZERO);
        match String::from_utf8_lossy(&self.read.lock().1).trim() {
            "" => String::new(),
            text => format!("; the end of its standard error:\n  {}", text.replace('\n', "\n  ")),
        }
    }
}

/// One execution of the program, from its start to its exit or kill.
#[derive(Debug)]
pub(super) struct ProgramExecution {
    pub(super) transcript: Transcript,
    /// Where the program was killed. `None` if it exited by itself.
    pub(super) site: Option<KillSite>,
    pub(super) status: ExitStatus,
    /// The end of the program's standard error: see [`CommandPipes::errors`].
    pub(super) errors: String,
    pub(super) point: KillPoint,
    /// Index 0 is how long to wait for the next `ok`. Index 1 is how long to wait for the kill
    /// point's system call after the last required `ok`.
    timeouts: [Duration; 2],
    bad_line: Option<String>,
    first_ok: Option<Instant>,
    /// The time of the last `ok`, or the start time if there has been no `ok`.
    last_ok: Instant,
    /// The number of system calls since `last_ok`, by name.
    calls: BTreeMap<&'static str, u64>,
    last_call: Option<SystemCall>,
    gaps: [OkGap; 2],
    /// Set once the program has printed as many `ok` lines as the kill point requires. Holds the
    /// time of that moment, and the number of matching system calls since then.
    armed: Option<(Instant, u64)>,
}

impl ProgramExecution {
    /// Runs the command until the kill point, or until it has printed no `ok` for the duration
    /// `wait`. `is_given` is whether the user chose the kill point. An automatically chosen point
    /// may never be reached, so it gets a short timeout.
    pub(super) fn run(
        (supervisor, shutdown): (Supervisor, &ShutdownGuard),
        mut command: Command,
        (point, is_given): (KillPoint, bool),
        wait: Duration,
    ) -> CliResult<ProgramExecution> {
        let failed = CommandError::trying(format!("start {}", command.get_program().display()));
        let pipes = CommandPipes::of(&mut command).map_err(&failed)?;
        let execution = Mutex::new(ProgramExecution {
            transcript: Transcript::default(),
            site: None,
            status: ExitStatus::default(),
            errors: String::new(),
            point,
            timeouts: [wait, if is_given { wait } else { LONG_EXECUTION }],
            bad_line: None,
            first_ok: None,
            last_ok: waiting::now(),
            calls: BTreeMap::new(),
            last_call: None,
            gaps: Default::default(),
            armed: (point.oks == 0).then(|| (waiting::now(), 0)),
        });
        // Read the output while the traced thread is stopped at its system call, so that the same
        // system calls follow the same `ok` in each execution.
        let at_call = |call| execution.lock().may_continue(&pipes, call);
        let meanwhile = || {
            let left = execution.lock().time_left();
            pipes.wait(left);
            execution.lock().may_continue(&pipes, None) && shutdown.check().is_ok()
        };
        let status = supervisor.run(command, at_call, meanwhile).map_err(&failed)?;
        shutdown.check()?;
        let mut execution = execution.into_inner();
        execution.read_output(&pipes);
        if let Some(why) = execution.bad_line {
            return Err(CommandError::Usage(why));
        }
        // The program may have exited just before the kill.
        execution.site.take_if(|_| status.signal() != Some(libc::SIGKILL));
        if execution.site.is_none() {
            execution.end_gap(execution.transcript.oks);
        }
        Ok(ProgramExecution { status, errors: pipes.errors(), ..execution })
    }

    fn read_output(&mut self, pipes: &CommandPipes) {
        let oks = self.transcript.oks;
        let parsed = pipes.take(|bytes| self.transcript.feed(bytes));
        self.bad_line = self.bad_line.take().or(parsed.err());
        if self.transcript.oks > oks {
            self.end_gap(oks);
            (self.last_ok, self.calls) = (waiting::now(), BTreeMap::new());
            self.first_ok.get_or_insert(self.last_ok);
            self.armed =
                self.armed.or((self.transcript.oks >= self.point.oks).then_some((self.last_ok, 0)));
        }
    }

    fn end_gap(&mut self, oks: u64) {
        let calls = self.calls.values().sum();
        self.gaps[usize::from(oks > 0)].widen(OkGap { length: self.last_ok.elapsed(), calls });
    }

    /// The time until the program is killed, unless an `ok` or a system call comes first.
    fn time_left(&self) -> Duration {
        match (self.armed, self.point.trigger) {
            (None, _) => self.timeouts[0].saturating_sub(self.last_ok.elapsed()),
            (Some((at, _)), KillTrigger::Delay(delay)) => delay.saturating_sub(at.elapsed()),
            (Some((at, _)), KillTrigger::Call(..)) => self.timeouts[1].saturating_sub(at.elapsed()),
        }
    }

    /// Returns whether the program may keep running and make `call`.
    fn may_continue(&mut self, pipes: &CommandPipes, call: Option<SystemCall>) -> bool {
        if self.site.is_some() {
            return false;
        }
        self.read_output(pipes);
        let trigger = match call {
            Some(call) => self.count(call),
            None if self.time_left().is_zero() => Some(match self.point.trigger {
                KillTrigger::Delay(delay) if self.transcript.oks == self.point.oks => {
                    KillTrigger::Delay(delay)
                }
                _ => KillTrigger::Delay(self.last_ok.elapsed()),
            }),
            None => None,
        };
        let point = trigger.map(|trigger| KillPoint { oks: self.transcript.oks, trigger });
        self.site = point.map(|point| KillSite { point, call: self.last_call.take() });
        self.site.is_none() && self.bad_line.is_none()
    }

    /// Counts a system call. If the program is to be killed at this call, returns a trigger that
    /// identifies it relative to the last `ok`.
    fn count(&mut self, call: SystemCall) -> Option<KillTrigger> {
        let name = self.last_call.insert(call).name;
        *self.calls.entry(name).or_default() += 1;
        let (KillTrigger::Call(target, number), Some((_, counted))) =
            (self.point.trigger, &mut self.armed)
        else {
            return None;
        };
        *counted += u64::from(target.is_none_or(|target| target == name));
        (*counted == number).then_some(KillTrigger::Call(Some(name), self.calls[name]))
    }
}
