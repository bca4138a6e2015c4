//! One life of the user's program: when it is to end, running it until then, and where the kill came.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, PipeReader, Read};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Stdio};
use std::str::FromStr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::transcript::Transcript;
use crate::cli::{CommandError, Orderly, Outcome, waiting};
use crate::lab::SeededDice;
use crate::runtime::processes::{Supervisor, SystemCall};
use crate::runtime::streams::{await_any, impatient_pipe};

/// How often signals and the clock are looked at.
const LOOK: Duration = Duration::from_millis(5);
/// Lives get longer until they last this long from their first `ok`; and a call is awaited no longer.
const LONG: Duration = Duration::from_millis(500);
/// Up to this many lines `ok`, a program that repeats itself is killed after each.
const STEPS: u64 = 40;
/// The most that a pipe holds: one read empties it.
const PIPE_SIZE: usize = 1 << 20;
/// How much of the end of standard error is kept.
const ERRORS_SIZE: usize = 2000;

/// When a program is killed: after so many lines `ok`, and then at a trigger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KillPoint {
    pub(super) oks: u64,
    pub(super) trigger: KillTrigger,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KillTrigger {
    /// Before the call with this number, from 1, of those with this name or of all.
    Call(Option<&'static str>, u64),
    /// After this time.
    Delay(Duration),
}

/// `12:fdatasync:2`, `12:350us`.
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
                        "unknown call {name:?}; there are any, {}",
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

/// The time and the number of calls from the start or an `ok` to the next `ok` or the end.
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

/// Chooses where to kill, from what earlier lives have shown.
///
/// Each life goes a little further than all before it, until they get long or the program ends: if it writes the same
/// each time, only there can a loss show.
#[derive(Debug, Default)]
pub(super) struct KillPlanner {
    furthest: u64,
    /// Whether a life has been long, and whether one has stopped short of its point.
    was_long: bool,
    has_end: bool,
    /// Whether the program writes what is there already.
    is_repeating: bool,
    /// The largest gaps so far: before the first `ok`, and after it.
    gaps: [OkGap; 2],
}

impl KillPlanner {
    pub(super) fn plan(&self, cycle: u64, dice: &mut SeededDice, is_tracing: bool) -> KillPoint {
        // Such a program has each write for the first time only once: none of the first ones is skipped.
        if self.is_repeating && !self.has_end && self.furthest < STEPS {
            let at_once = KillTrigger::Delay(Duration::ZERO);
            let trigger =
                if is_tracing && cycle % 2 == 1 { KillTrigger::Call(None, 1) } else { at_once };
            return KillPoint { oks: self.furthest + 1, trigger };
        }
        let oks = match (cycle % 12, self.was_long || self.has_end) {
            // While it starts, and recovers from the last kill.
            (0 | 5 | 11, _) => 0,
            (_, true) => 1 + dice.below(self.furthest.max(1)),
            (_, false) => self.furthest + 1 + dice.below(self.furthest / 4 + 1),
        };
        let OkGap { length, calls } = self.gaps[usize::from(oks > 0)];
        let trigger = match cycle % 6 {
            1 | 3 | 5 if is_tracing => KillTrigger::Call(None, 1 + dice.below(calls.max(1))),
            1 | 2 => KillTrigger::Delay(Duration::ZERO),
            _ => KillTrigger::Delay(Duration::from_micros(
                dice.below(length.min(LONG).as_micros() as u64 + 1),
            )),
        };
        KillPoint { oks, trigger }
    }

    pub(super) fn learn(&mut self, life: &ProgramLife, is_repeating: bool) {
        self.is_repeating = is_repeating;
        self.furthest = self.furthest.max(life.transcript.oks);
        self.was_long |= life.first_ok.is_some_and(|first| life.last_ok - first > LONG);
        self.has_end |= life.transcript.oks < life.point.oks;
        self.gaps.iter_mut().zip(life.gaps).for_each(|(known, seen)| known.widen(seen));
    }
}

/// Where a kill came.
#[derive(Debug)]
pub(super) struct KillSite {
    /// What does the same again.
    pub(super) point: KillPoint,
    /// The call that was not made any more; for a kill after a delay, the last one that was begun.
    pub(super) call: Option<SystemCall>,
}

impl KillSite {
    pub(super) fn is_at_call(&self) -> bool {
        matches!(self.point.trigger, KillTrigger::Call(..))
    }

    /// The file of the call, from the current directory if it is in there.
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

/// A command's standard output and standard error, read without waiting.
pub(super) struct CommandPipes {
    pipes: [PipeReader; 2],
    /// Without a writer, waiting for a pipe would return at once.
    _writers: [io::PipeWriter; 2],
    /// A buffer, and the end of standard error.
    read: Mutex<(Vec<u8>, Vec<u8>)>,
}

impl CommandPipes {
    pub(super) fn of(command: &mut Command) -> io::Result<CommandPipes> {
        let ((output, to_output), (errors, to_errors)) = (impatient_pipe()?, impatient_pipe()?);
        command.stdin(Stdio::null()).stdout(to_output.try_clone()?).stderr(to_errors.try_clone()?);
        let read = Mutex::new((vec![0; PIPE_SIZE], Vec::new()));
        Ok(CommandPipes { pipes: [output, errors], _writers: [to_output, to_errors], read })
    }

    /// Waits for something to arrive, but not for long, and takes what has on standard error.
    pub(super) fn wait(&self, longest: Duration) {
        await_any(&self.pipes, longest.min(LOOK));
        let (buffer, errors) = &mut *self.read.lock();
        let size = (&self.pipes[1]).read(buffer).unwrap_or(0);
        errors.extend_from_slice(&buffer[..size]);
        errors.drain(..errors.len().saturating_sub(ERRORS_SIZE));
    }

    /// Passes on what has arrived on standard output.
    pub(super) fn take<T>(&self, hear: impl FnOnce(&[u8]) -> T) -> T {
        let (buffer, _) = &mut *self.read.lock();
        let size = (&self.pipes[0]).read(buffer).unwrap_or(0);
        hear(&buffer[..size])
    }

    /// The end of standard error, to follow a message.
    pub(super) fn errors(&self) -> String {
        self.wait(Duration::ZERO);
        match String::from_utf8_lossy(&self.read.lock().1).trim() {
            "" => String::new(),
            text => format!("; its last words:\n  {}", text.replace('\n', "\n  ")),
        }
    }
}

/// A program from its start to its end.
#[derive(Debug)]
pub(super) struct ProgramLife {
    pub(super) transcript: Transcript,
    /// Where it was killed, unless it has ended by itself.
    pub(super) site: Option<KillSite>,
    pub(super) status: ExitStatus,
    /// See [`CommandPipes::errors`].
    pub(super) errors: String,
    pub(super) point: KillPoint,
    /// How long it may go without an `ok`: before it has printed enough of them, and afterwards.
    patience: [Duration; 2],
    bad_line: Option<String>,
    first_ok: Option<Instant>,
    /// The time of the last `ok`, or of the start; and how often each call has come since.
    last_ok: Instant,
    calls: BTreeMap<&'static str, u64>,
    last_call: Option<SystemCall>,
    gaps: [OkGap; 2],
    /// When there were enough lines `ok`, and how many calls have counted since.
    armed: Option<(Instant, u64)>,
}

impl ProgramLife {
    /// Runs the command until the point, or until it has printed no `ok` for as long as `wait`. A point that was not
    /// `is_given` by the user may not exist, and is not awaited for long.
    pub(super) fn run(
        (supervisor, orderly): (Supervisor, &Orderly),
        mut command: Command,
        (point, is_given): (KillPoint, bool),
        wait: Duration,
    ) -> Outcome<ProgramLife> {
        let failed = CommandError::trying(format!("start {}", command.get_program().display()));
        let pipes = CommandPipes::of(&mut command).map_err(&failed)?;
        let life = Mutex::new(ProgramLife {
            transcript: Transcript::default(),
            site: None,
            status: ExitStatus::default(),
            errors: String::new(),
            point,
            patience: [wait, if is_given { wait } else { LONG }],
            bad_line: None,
            first_ok: None,
            last_ok: waiting::now(),
            calls: BTreeMap::new(),
            last_call: None,
            gaps: Default::default(),
            armed: (point.oks == 0).then(|| (waiting::now(), 0)),
        });
        // The output is read while the thread stands still, so the same calls follow the same `ok` each time.
        let at_call = |call| life.lock().goes_on(&pipes, call);
        let meanwhile = || {
            let left = life.lock().time_left();
            pipes.wait(left);
            life.lock().goes_on(&pipes, None) && orderly.check().is_ok()
        };
        let status = supervisor.run(command, at_call, meanwhile).map_err(&failed)?;
        orderly.check()?;
        let mut life = life.into_inner();
        life.listen(&pipes);
        if let Some(why) = life.bad_line {
            return Err(CommandError::Usage(why));
        }
        // It may have ended just before the kill.
        life.site.take_if(|_| status.signal() != Some(libc::SIGKILL));
        if life.site.is_none() {
            life.end_gap(life.transcript.oks);
        }
        Ok(ProgramLife { status, errors: pipes.errors(), ..life })
    }

    fn listen(&mut self, pipes: &CommandPipes) {
        let oks = self.transcript.oks;
        let heard = pipes.take(|bytes| self.transcript.hear(bytes));
        self.bad_line = self.bad_line.take().or(heard.err());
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

    /// How long it lives unless something happens.
    fn time_left(&self) -> Duration {
        match (self.armed, self.point.trigger) {
            (None, _) => self.patience[0].saturating_sub(self.last_ok.elapsed()),
            (Some((at, _)), KillTrigger::Delay(delay)) => delay.saturating_sub(at.elapsed()),
            (Some((at, _)), KillTrigger::Call(..)) => self.patience[1].saturating_sub(at.elapsed()),
        }
    }

    /// Whether it may live on, and make this call.
    fn goes_on(&mut self, pipes: &CommandPipes, call: Option<SystemCall>) -> bool {
        if self.site.is_some() {
            return false;
        }
        self.listen(pipes);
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

    /// Counts a call. If it is the one to kill at, returns how to find it from the last `ok`.
    fn count(&mut self, call: SystemCall) -> Option<KillTrigger> {
        let name = self.last_call.insert(call).name;
        *self.calls.entry(name).or_default() += 1;
        let (KillTrigger::Call(wanted, number), Some((_, counted))) =
            (self.point.trigger, &mut self.armed)
        else {
            return None;
        };
        *counted += u64::from(wanted.is_none_or(|wanted| wanted == name));
        (*counted == number).then_some(KillTrigger::Call(Some(name), self.calls[name]))
    }
}
