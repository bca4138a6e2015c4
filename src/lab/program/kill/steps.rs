//! Classifies a program's system calls into kinds of step, and counts the kills at each kind.
//!
//! A *step* is a system call together with the event before it, which is the previous call or an
//! `ok`. Two steps are of the same kind if their calls have the same names and similar files. A
//! kill at a step happens between its two events.

use std::collections::HashMap;
use std::time::Duration;

use super::kill_point::{CallFile, ShownCall};
use crate::lab::name_mask::mask_name;

/// Further kinds are not counted. A program that names its files after its keys has unlimited kinds.
pub(crate) const KINDS_MAX: usize = 100_000;
/// A step or a call that occurs more often than this belongs to a loop.
pub(super) const OCCURRENCES_MAX: u64 = 4;
/// The usual wait for the call of a planned kill. An execution counts as long if it runs for this time
/// after its first `ok`.
pub(super) const LONG_EXECUTION: Duration = Duration::from_millis(500);

/// An index into [`StepCoverage::kinds`].
pub(crate) type StepId = usize;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum StepEvent {
    #[default]
    Start,
    /// A write to standard output that completed an `ok` line.
    Acknowledgment,
    /// Any other write to standard output.
    Output,
    /// The name of a system call, and its masked file name.
    OnFile(&'static str, String),
    OnSocket(&'static str),
    /// A call on a pipe or a POSIX semaphore.
    Coordination(&'static str),
    /// The second half of a large write.
    RestOfWrite,
}

impl StepEvent {
    /// An open that `truncates` its file destroys data, so it differs from any other open.
    pub(super) fn of(call: &ShownCall, truncates: bool) -> StepEvent {
        let name = if truncates { "open and truncate" } else { call.name };
        match &call.file {
            Some(CallFile::StandardOutput) => StepEvent::Output,
            Some(CallFile::Socket) => StepEvent::OnSocket(call.name),
            Some(CallFile::Pipe | CallFile::Semaphore) => StepEvent::Coordination(call.name),
            Some(CallFile::Path(path)) => StepEvent::OnFile(name, mask_name(path)),
            None => StepEvent::OnFile(name, String::new()),
        }
    }

    /// Coordination changes no data, and the processes of a pool make its calls in ever new orders.
    pub(super) fn is_step(&self) -> bool {
        !matches!(self, StepEvent::Coordination(_))
    }

    /// Whether this is a call that cannot be a log line on standard output or standard error.
    pub(super) fn is_on_file(&self) -> bool {
        matches!(self, StepEvent::OnFile(..))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Step {
    /// Whether the program had printed no operation yet. Recovery often makes the same calls as
    /// normal writing, and this field keeps the two apart.
    pub(super) is_startup: bool,
    /// In the first start, the last call on a file. Without it, log lines would make different
    /// steps look alike.
    pub(super) last_on_file: Option<StepEvent>,
    pub(super) previous: StepEvent,
    pub(super) call: StepEvent,
}

/// How far a program had come before a step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    pub(super) oks: u64,
    pub(super) change_count: u64,
    pub(super) step_count: u64,
    pub(super) working_time: Duration,
}

/// The observations of one kind of step.
#[derive(Debug)]
pub(crate) struct StepKind {
    pub(super) step: Step,
    /// The positions of the first occurrences, up to one more than [`OCCURRENCES_MAX`].
    pub(super) positions: Vec<Position>,
    /// The lowest number of `ok` lines after which the step has occurred.
    pub(super) first_oks: u64,
    /// The highest such number.
    pub(super) last_oks: u64,
    /// The most occurrences between two consecutive `ok` lines.
    pub(super) repeats: u64,
    pub(super) kills: u64,
    /// Whether the data was checked directly after a kill at this step. A restart before the check
    /// can overwrite the damage, so such a kill does not count here.
    pub(super) is_tried: bool,
    /// The number of executions that waited for this step in vain.
    pub(super) misses: u64,
}

impl StepKind {
    pub(super) fn is_output(&self) -> bool {
        self.step.call == StepEvent::Output
    }

    /// Notes that the step has occurred `count` times since an `ok`, which lies `since_ok` back.
    pub(super) fn note_repeats(&mut self, count: u64, since_ok: Duration) {
        // An ordinary execution does not wait long enough for later occurrences.
        if since_ok < LONG_EXECUTION {
            self.repeats = self.repeats.max(count);
        }
    }
}

/// The executions whose steps a [`StepCoverage`] gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum StepSource {
    #[default]
    Cycles,
    FirstRun,
    /// Starts that repeat the first run, and so add nothing.
    Repetitions,
}

/// The kinds of step that a series of executions has made.
#[derive(Debug, Default)]
pub(crate) struct StepCoverage {
    pub(super) source: StepSource,
    ids: HashMap<Step, StepId>,
    pub(super) kinds: Vec<StepKind>,
}

impl StepCoverage {
    /// Records an occurrence of a step. Returns `None` if its kind is new and cannot be added.
    pub(super) fn record(&mut self, mut step: Step, at: Position) -> Option<StepId> {
        match self.source {
            StepSource::Cycles => step.last_on_file = None,
            StepSource::FirstRun => {}
            StepSource::Repetitions => return self.ids.get(&step).copied(),
        }

        if let Some(&id) = self.ids.get(&step) {
            let kind = &mut self.kinds[id];
            kind.first_oks = kind.first_oks.min(at.oks);
            kind.last_oks = kind.last_oks.max(at.oks);
            if kind.positions.len() as u64 <= OCCURRENCES_MAX {
                kind.positions.push(at);
            }
            return Some(id);
        }

        let id = self.kinds.len();
        if id == KINDS_MAX {
            return None;
        }
        self.ids.insert(step.clone(), id);
        self.kinds.push(StepKind {
            step,
            positions: vec![at],
            first_oks: at.oks,
            last_oks: at.oks,
            repeats: 1,
            kills: 0,
            is_tried: false,
            misses: 0,
        });
        Some(id)
    }

    /// The number of kinds at which the program was killed.
    pub(super) fn killed_count(&self) -> u64 {
        self.kinds.iter().filter(|kind| kind.kills > 0).count() as u64
    }
}
