//! A state is the contents of the test's directory, together with the lines that the program has printed.

use std::cell::Cell;
use std::process::ExitStatus;
use std::rc::Rc;
use std::time::Duration;

use super::kill_point::KillSite;
use super::output::LineCounts;
use crate::crash::tester::criterion::Method;
use crate::crash::tester::judge::{Contents, Observed, Printed};
use crate::crash::tester::snapshot::Snapshot;
use crate::crash::tester::trial::Trial;

/// The most starts that a description names one by one.
const DESCRIBED_MAX: usize = 3;

pub(super) struct State {
    pub(super) contents: Contents,
    /// The program's `TMPDIR`, which only a real kill preserves.
    pub(super) temporary_files: Option<Snapshot>,
    pub(super) printed: Printed,
    /// The starts that have led from the starting contents to this state.
    pub(super) starts: Vec<Rc<Start>>,
    /// Whether these are the files that a job has left when it succeeded.
    pub(super) is_finished: bool,
    /// Whether the judge has accepted this state or an earlier one. Until then, the program may not have
    /// created the files that the check needs.
    pub(super) was_accepted: Cell<bool>,
    /// The judge's observations, once it has accepted this state.
    pub(super) observed: Cell<Option<Observed>>,
}

/// One start of the program.
#[derive(Clone)]
pub(crate) struct Start {
    pub(crate) seed: u64,
    pub(crate) pid: u32,
    pub(crate) ending: Ending,
    pub(crate) lines: LineCounts,
    pub(super) has_changed_file: bool,
    /// The number of changes of a file and writes to standard output.
    pub(super) step_count: u64,
    /// The number of steps up to the last `ok`.
    pub(super) last_ok_step: u64,
    pub(super) duration: Duration,
    /// The end of the program's standard error, formatted for a message.
    pub(super) errors: String,
    /// The message about a server that has not come up.
    pub(super) server_failure: Option<String>,
    /// The output after the last newline, if the program has exited.
    pub(super) unfinished_line: Vec<u8>,
    pub(super) seems_buffered: bool,
}

/// How a start has ended. The test has killed the program unless it has exited.
#[derive(Clone)]
pub(crate) enum Ending {
    Exited(ExitStatus),
    /// The program has succeeded, and the test has then killed its server.
    ServerKilled,
    Killed(KillSite),
    /// The program has shown that it works.
    Stopped,
    /// The program has changed no file for `--wait`.
    Idle,
    /// The program has used up its time, or its steps.
    Late,
    /// The program has succeeded, but one of its descendants has used up the time.
    LeftProcess,
}

impl State {
    pub(super) fn starting(trial: &Trial<'_>) -> State {
        let mut printed = Printed::default();
        if let Method::Check(_) = *trial.method {
            printed.text.clone_from(&trial.starting_lines);
        }
        State {
            contents: Contents::Copied(Rc::clone(&trial.starting)),
            temporary_files: None,
            printed,
            starts: Vec::new(),
            is_finished: false,
            was_accepted: Cell::new(false),
            observed: Cell::new(None),
        }
    }

    /// Returns the state after one more start, which has printed these lines.
    pub(super) fn followed_by(&self, start: Start, contents: Contents, lines: &[u8]) -> State {
        let is_finished = start.has_succeeded();
        let mut starts = self.starts.clone();
        starts.push(Rc::new(start));
        State {
            contents,
            temporary_files: None,
            printed: self.printed.followed_by(lines),
            starts,
            is_finished,
            was_accepted: self.was_accepted.clone(),
            observed: Cell::new(None),
        }
    }

    /// Returns the start that has left this state, which must not be the starting one.
    pub(super) fn last_start(&self) -> &Rc<Start> {
        self.starts.last().expect("a start has left this state")
    }

    /// Whether a kill of the program or of its server has contributed to this state.
    pub(super) fn follows_kill(&self) -> bool {
        self.starts.iter().any(|start| !matches!(start.ending, Ending::Exited(_)))
    }
}

impl Start {
    pub(super) fn has_succeeded(&self) -> bool {
        match self.ending {
            Ending::Exited(status) => status.success(),
            Ending::ServerKilled => true,
            _ => false,
        }
    }

    /// Whether the program itself has exited, with any status.
    pub(crate) fn has_exited(&self) -> bool {
        matches!(self.ending, Ending::Exited(_) | Ending::ServerKilled)
    }

    pub(crate) fn site(&self) -> Option<&KillSite> {
        let Ending::Killed(site) = &self.ending else { return None };
        Some(site)
    }
}

/// Describes the starts that have led to a state, for the beginning of a message.
pub(crate) fn describe(starts: &[Rc<Start>]) -> String {
    let earlier_count = starts.len().saturating_sub(DESCRIBED_MAX);
    let mut parts = Vec::new();
    if earlier_count > 0 {
        let earlier = crate::text::units::plural(earlier_count as u64, "earlier start");
        parts.push(format!("{earlier}, in which a kill may have done the harm too"));
    }

    for (index, start) in starts.iter().enumerate().skip(earlier_count) {
        let name = if index == 0 { "the first start" } else { "the next start" };
        parts.push(match &start.ending {
            Ending::Killed(site) => format!("{name}, killed {site}"),
            Ending::Exited(_) => format!("{name}, in which the program exited by itself"),
            Ending::ServerKilled => {
                format!("{name}, in which the program finished and its server was killed")
            }
            Ending::Stopped => format!("{name}, killed once it had shown that it works"),
            Ending::Idle | Ending::Late | Ending::LeftProcess => {
                format!("{name}, killed at the end of its time")
            }
        });
    }
    parts.join(";\n  then ")
}
