//! Classifies a program's system calls into kinds of step, and counts the kills at each kind.
//!
//! A *step* is a system call together with the event before it, which is the previous call or an
//! `ok`. Two steps are of the same kind if their calls have the same names and similar files. A
//! kill at a step happens between its two events.

use std::collections::HashMap;
use std::time::Duration;

use super::kill_point::ShownCall;
use crate::lab::name_mask::mask_name;

/// Further kinds are not counted. A program that names its files after its keys has unlimited
/// kinds.
const KINDS_MAX: usize = 10_000;

/// An index into [`StepCoverage::kinds`].
pub(crate) type StepId = usize;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum StepEvent {
    Start,
    /// A write to standard output that completed an `ok` line.
    Acknowledgment,
    /// Any other write to standard output.
    Output,
    /// The name of a system call, and its masked file name.
    Call(&'static str, String),
    /// The second half of a large write.
    RestOfWrite,
}

impl StepEvent {
    pub(crate) fn of(call: &ShownCall) -> StepEvent {
        StepEvent::Call(call.name, call.file.as_deref().map(mask_name).unwrap_or_default())
    }

    /// Whether this is a call on a pipe or a POSIX semaphore, which is no step. Such a call changes
    /// no data, and the processes of a pool make these calls in ever new orders.
    pub(super) fn is_coordination(&self) -> bool {
        let StepEvent::Call(_, file) = self else { return false };
        file == "a pipe" || file.starts_with("/dev/shm/sem.")
    }

    /// Whether this is a call that cannot be a log line on standard output or standard error.
    pub(super) fn is_on_file(&self) -> bool {
        matches!(self, StepEvent::Call(_, file) if file != "a socket") && !self.is_coordination()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Step {
    /// Whether the program had printed no operation yet. Recovery often makes the same calls as
    /// normal writing, and this field keeps the two apart.
    pub(crate) is_startup: bool,
    /// In the first start, the last call on a file. Without it, log lines would make different
    /// steps look alike.
    pub(crate) last_on_file: Option<StepEvent>,
    pub(crate) previous: StepEvent,
    pub(crate) call: StepEvent,
}

/// The observations of one kind of step in the cycles so far.
#[derive(Debug, Default)]
pub(crate) struct StepKind {
    pub(crate) is_startup: bool,
    /// Whether the call writes to standard output.
    pub(crate) is_output: bool,
    /// The lowest number of `ok` lines after which the step has occurred.
    pub(crate) first_oks: u64,
    /// The highest such number.
    pub(crate) last_oks: u64,
    /// How long the program had been working when the step was first seen.
    pub(crate) first_seen_after: Duration,
    /// The most occurrences between two consecutive `ok` lines.
    pub(crate) repeats: u64,
    /// The number of occurrences in the undisturbed start.
    pub(crate) learned: u64,
    pub(crate) kills: u64,
    /// Whether the data was checked directly after a kill at this step. A restart before the check
    /// can overwrite the damage, so such a kill does not count here.
    pub(crate) is_tried: bool,
    /// The number of executions that waited for this step in vain.
    pub(crate) misses: u64,
}

/// The kinds of step that all executions so far have made.
#[derive(Debug, Default)]
pub(crate) struct StepCoverage {
    ids: HashMap<Step, StepId>,
    pub(crate) kinds: Vec<StepKind>,
}

impl StepCoverage {
    /// Records an occurrence of a step. Returns `None` if there are too many kinds already.
    pub(crate) fn record(&mut self, step: Step, oks: u64, after: Duration) -> Option<StepId> {
        if let Some(&id) = self.ids.get(&step) {
            let kind = &mut self.kinds[id];
            kind.first_oks = kind.first_oks.min(oks);
            kind.last_oks = kind.last_oks.max(oks);
            return Some(id);
        }

        let id = self.kinds.len();
        if id == KINDS_MAX {
            return None;
        }
        self.kinds.push(StepKind {
            is_startup: step.is_startup,
            is_output: step.call == StepEvent::Output,
            first_oks: oks,
            last_oks: oks,
            first_seen_after: after,
            repeats: 1,
            ..StepKind::default()
        });
        self.ids.insert(step, id);
        Some(id)
    }

    /// The number of kinds at which the program was killed.
    pub(crate) fn killed_count(&self) -> u64 {
        self.kinds.iter().filter(|kind| kind.kills > 0).count() as u64
    }
}
